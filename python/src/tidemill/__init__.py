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

import importlib
from typing import TYPE_CHECKING

from ._version import __version__

if TYPE_CHECKING:
    from ._local import LocalNode, learn, local
    from ._stream.produce import Produced, Progress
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

# The module of each public name but the exceptions. It is imported at the name's first use, because pyarrow, gRPC and NATS
# are slow to load.
_MODULES = {
    "_local": "LocalNode learn local",
    "_stream.produce": "Produced Progress",
    "backtests": "Backtest BacktestLoss BacktestScore Difference backtest",
    "client": "Client connect",
    "contributions": "Contributions",
    "evaluated": "ColumnImportance Evaluation Importance Threshold",
    "exported": "ExportedModel load",
    "figures": "Figure",
    "job": "Alerts Job JobStatus LabelJoin Report",
    "learned": "Learned",
    "models": "Champion Check Contender Decision Explanation Quality ServedLoss Version",
    "predict": "Predictions",
    "recommended": "Recommendations",
    "series_errors": "SeriesError SeriesErrors",
    "snapshot": "Snapshot load_snapshot",
    "spec": "Architecture Feature Gate JobSpec Label Memory Optimizers Serve Stream Time Train",
    "stored_version": "StoredVersion load_version",
    "task_metrics": "TaskMetric",
}

if not TYPE_CHECKING:

    def __getattr__(name: str) -> object:
        if name in __all__:
            module = next((m for m, names in _MODULES.items() if name in names.split()), "errors")
            value = globals()[name] = getattr(importlib.import_module(f".{module}", __name__), name)
            return value
        if name in _MODULES or name == "errors":
            return importlib.import_module(f".{name}", __name__)
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")

    def __dir__() -> list[str]:
        return sorted({*globals(), *__all__})
