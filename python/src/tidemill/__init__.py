"""The Python client of Tidemill: append rows, run jobs, manage versions and request predictions.

    import tidemill

    with tidemill.connect() as client:
        client.produce("clicks", table)
        job = client.submit("job.yaml", until_end=True)
        job.wait(champion=1)
        print(client.predict("clicks", table))

`learn` trains and serves a model, given a table and the name of its label. `connect` connects to a node, and `local` starts a
node for this process. `load` reads an exported model, and `load_snapshot` reads trained parameters. `tidemill.sklearn`
provides estimators, and `tidemill.errors` defines the exceptions.
"""

from ._stream.produce import Produced, Progress
from ._version import __version__
from .backtests import Backtest, BacktestLoss, BacktestScore, Difference, backtest
from .client import Client, connect
from .contributions import Contributions
from .errors import (
    ConflictError,
    CorruptError,
    DeniedError,
    ExistsError,
    FencedError,
    FullError,
    InvalidError,
    JobFailedError,
    NotFoundError,
    NotReadyError,
    Problem,
    TidemillError,
    UnavailableError,
)
from .evaluated import ColumnImportance, Evaluation, Importance, Threshold
from .exported import ExportedModel, load
from .figures import Figure
from .job import Alerts, Job, JobStatus, LabelJoin, Report
from .learned import Learned
from .local import LocalNode, learn, local
from .models import Champion, Check, Contender, Decision, Explanation, Quality, ServedLoss, Version
from .predict import Predictions
from .recommended import Recommendations
from .series_errors import SeriesError, SeriesErrors
from .snapshot import Snapshot, load_snapshot
from .spec import Architecture, Feature, Gate, JobSpec, Label, Memory, Optimizers, Serve, Stream, Time, Train
from .stored_version import StoredVersion, load_version
from .task_metrics import TaskMetric

__all__ = [
    "Alerts",
    "Architecture",
    "Backtest",
    "BacktestLoss",
    "BacktestScore",
    "Champion",
    "Check",
    "Client",
    "ColumnImportance",
    "ConflictError",
    "Contender",
    "Contributions",
    "CorruptError",
    "Decision",
    "DeniedError",
    "Difference",
    "Evaluation",
    "ExistsError",
    "Explanation",
    "ExportedModel",
    "Feature",
    "FencedError",
    "Figure",
    "FullError",
    "Gate",
    "Importance",
    "InvalidError",
    "Job",
    "JobFailedError",
    "JobSpec",
    "JobStatus",
    "Label",
    "LabelJoin",
    "Learned",
    "LocalNode",
    "Memory",
    "NotFoundError",
    "NotReadyError",
    "Optimizers",
    "Predictions",
    "Problem",
    "Produced",
    "Progress",
    "Quality",
    "Recommendations",
    "Report",
    "SeriesError",
    "SeriesErrors",
    "Serve",
    "ServedLoss",
    "Snapshot",
    "StoredVersion",
    "Stream",
    "TaskMetric",
    "Threshold",
    "TidemillError",
    "Time",
    "Train",
    "UnavailableError",
    "Version",
    "__version__",
    "backtest",
    "connect",
    "learn",
    "load",
    "load_snapshot",
    "load_version",
    "local",
]
