"""Backtests: the predictions that jobs and model files would have served on past rows."""

from __future__ import annotations

import json
import math
import os
import re
import tempfile
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import date, datetime, timedelta
from pathlib import Path
from typing import Any, TypeAlias

from . import _deadline
from ._joins import Join, join_flags, tables_of
from ._program import failure, find_binary
from ._stream import schema
from .columns import to_table, write_arrow
from .evaluated import Threshold, coverage_of, threshold
from .series_errors import SeriesErrors
from .spec import JobSpec, Spec, document
from .task_metrics import TaskMetric, metrics_of


@dataclass(frozen=True)
class Difference:
    """A contender's loss minus that of another predictor on the same rows. Below 0 the contender is better."""

    mean: float
    interval: tuple[float, float] | None
    """A 95 % confidence interval that allows for correlated rows; None for fewer than 256 rows."""


@dataclass(frozen=True)
class BacktestLoss:
    """The result of one job or model file on a range of rows."""

    loss: float
    """The loss of the predictions that clients would have received."""
    ungated: float
    """The loss of the newest state of the model, whatever the gate decided."""
    constant_share: float
    """The share of the rows that the constant baseline answered."""
    against: dict[str, Difference]
    """The differences to `"constant"`, to `"last known label"`, and to each earlier contender by its name. For a job that
    recommends, `"recent popularity"` takes the place of the first two."""
    coverage: dict[float, float] = field(default_factory=dict, kw_only=True)
    """For a model with quantiles: the share of the labels in the prediction intervals of 0.8 and 0.95."""
    series: SeriesErrors | None = field(default=None, kw_only=True)
    """In `Backtest.all`, if a job has series: the scaled error, and the worst series."""
    metrics: dict[str, TaskMetric] = field(default_factory=dict, kw_only=True)
    """In `Backtest.all`, for a job that recommends: the same metrics as in `ServedLoss.metrics`."""
    positives: int | None = field(default=None, kw_only=True)
    """For a binary label: the number of positive rows."""
    average_precision: float | None = field(default=None, kw_only=True)
    """None unless the label is binary and both classes occur, like `auc`."""
    auc: float | None = field(default=None, kw_only=True)
    alerts: dict[float, Threshold | None] = field(default_factory=dict, kw_only=True)
    """For a binary label and each `share`: the lowest threshold that flags at most that share of these rows, with its precision
    and recall. It is None if no threshold flags so few rows."""


@dataclass(frozen=True)
class BacktestScore:
    """The mean losses on a range of rows."""

    first: datetime | int
    """The time of the first row, or its number if the rows have no time."""
    last: datetime | int
    rows: int
    constant: float
    """For a job that recommends it equals `baseline`, and `last_label` is NaN."""
    last_label: float
    contenders: dict[str, BacktestLoss]
    """The result of each contender by name, in the order in which they were given."""
    seasonal_naive: float | None = field(default=None, kw_only=True)
    """For series with a period: the loss of the label from one season earlier."""
    baseline: float | None = field(default=None, kw_only=True)
    """The loss of the baseline that a task supplies: recent popularity, or the simple forecast of each series."""


@dataclass(frozen=True)
class Backtest:
    """The result of a backtest."""

    metric: str
    """`log_loss` or `squared_error`."""
    delay: str
    all: BacktestScore
    periods: tuple[BacktestScore, ...]
    notes: tuple[str, ...]
    figures: dict[str, Any] = field(default_factory=dict, repr=False)
    """The full output of `tidemill backtest --json`, including the gate's decisions in `replays`."""


Contenders: TypeAlias = Spec | os.PathLike[str] | Sequence[Spec | os.PathLike[str]]
Position: TypeAlias = str | int | date | None
Length: TypeAlias = str | int | timedelta | None


def backtest(
    jobs: Contenders,
    data: Any = None,
    *,
    start: Position = None,
    until: Position = None,
    delay: Length = None,
    period: Length = None,
    time: str | None = None,
    labels: Any = None,
    join: Join = None,
    label: str | None = None,
    columns: Sequence[str] | None = None,
    positive: str | None = None,
    step: int | None = None,
    html: str | os.PathLike[str] | None = None,
    share: float | Sequence[float] = (),
    output: str | os.PathLike[str] | None = None,
    flags: Sequence[str] = (),
) -> Backtest:
    """Replays labelled rows in event time, and measures the predictions that clients would have received. It does not change
    a cluster, and needs none for files and tables. `Client.backtest` also accepts the names of jobs and topics.

    `jobs` is one contender or a list of them. A contender is a spec as for `Client.submit`, the path of a job file, or the
    path of a model file. A spec that is not a file is named job1.yaml or job1.sql after its position, and must refer to other
    files by absolute paths. `data` is a table or the path of a file.

    Rows from `start` up to `until` are scored, and earlier rows are only trained on. Each bound is a time, a number of rows,
    or a share such as "70%". `delay` is how late labels arrive, such as "7d" or a number of rows; it defaults to the jobs'
    own setting. `labels` holds the labels for a statement's label join, and `join` maps the names of joined topics to tables or
    files. `html` names a file for the charts, and `output` a table for the scored rows with their predictions. The other
    arguments are the flags of `tidemill backtest` with the same names, and `flags` adds further flags.
    """
    given = [jobs] if isinstance(jobs, (str, os.PathLike, JobSpec, Mapping)) else list(jobs)
    with tempfile.TemporaryDirectory(prefix="tidemill-backtest-") as name:
        folder = Path(name)
        options = {
            "rows": source(data, folder / "rows.arrow"),
            "labels": source(labels, folder / "labels.arrow"),
            "from": position(start),
            "until": position(until),
            "delay": length(delay),
            "period": length(period),
            "time": time,
            "label": label,
            "columns": None if columns is None else ",".join(columns),
            "positive": positive,
            "step": step,
            "html": html,
            "share": ",".join(map(str, [share] if isinstance(share, (int, float)) else share)) or None,
            "output": output,
        }
        command = [str(find_binary()), "backtest", "--json", *flags, *(f"--{k}={v}" for k, v in options.items() if v is not None)]
        arguments = [job_argument(job, folder / f"job{i + 1}") for i, job in enumerate(given)]
        done = _deadline.run([*command, *join_flags(tables_of(join), folder), "--", *arguments])
    if done.returncode:
        raise failure(done.returncode, done.stderr.splitlines(), done.stdout)
    o = json.loads(done.stdout)
    return Backtest(o["metric"], o["delay"], score(o["all"]), tuple(score(p) for p in o["periods"]), tuple(o.get("notes", ())), o)


def job_argument(job: Spec | os.PathLike[str], stem: Path) -> str:
    """Returns a job as a command-line argument. A path or name is returned unchanged; a spec is written to a file."""
    statement = isinstance(job, str) and re.match(r"(\s|--.*\n)*create\s", job, re.IGNORECASE) is not None
    if isinstance(job, os.PathLike) or (isinstance(job, str) and not statement and "\n" not in job and ": " not in job):
        return os.fspath(job)
    path = stem.with_suffix(".sql" if statement else ".yaml")
    path.write_text(document(job).text, encoding="utf-8")
    return str(path)


def source(data: Any, path: Path) -> str | None:
    """Returns rows as a command-line argument. A path or topic name is returned unchanged; a table is written to `path`."""
    if data is None or isinstance(data, (str, os.PathLike)):
        return None if data is None else str(os.fspath(data))
    table = to_table(data)
    write_arrow(table.select(schema.filled(table.schema).names), path)
    return str(path)


def position(value: Position) -> str | None:
    if isinstance(value, date):
        return value.isoformat()
    return f"{value} rows" if isinstance(value, int) else value


def length(value: Length) -> str | None:
    if isinstance(value, timedelta):
        return f"{value // timedelta(milliseconds=1)}ms"
    return f"{value} rows" if isinstance(value, int) else value


def place(o: dict[str, Any]) -> datetime | int:
    if "time" not in o:
        return int(o["row"])
    whole, _, fraction = o["time"].removesuffix("Z").partition(".")
    return datetime.fromisoformat(f"{whole}.{fraction:0<6}+00:00")


def score(o: dict[str, Any]) -> BacktestScore:
    contenders = {}
    for c in o["contenders"]:
        against = {d["against"]: Difference(d["mean"], d["interval"] and tuple(d["interval"])) for d in c["differences"]}
        contenders[c["name"]] = BacktestLoss(
            c["loss"],
            c["ungated"],
            c["constant_share"],
            against,
            coverage=coverage_of(c),
            series=SeriesErrors.of(c.get("series")),
            metrics=metrics_of(c),
            positives=c.get("positives"),
            average_precision=c.get("average_precision"),
            auc=c.get("auc"),
            alerts={x["wanted"]: x["threshold"] and threshold(x["threshold"]) for x in c.get("choices", ())},
        )
    first, last, naive = place(o["first"]), place(o["last"]), o.get("seasonal_naive")
    last_label, baseline = o.get("last_label", math.nan), o.get("baseline")
    return BacktestScore(first, last, o["rows"], o["constant"], last_label, contenders, seasonal_naive=naive, baseline=baseline)
