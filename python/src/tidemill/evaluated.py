"""Evaluates a model's predictions on labelled rows."""

from __future__ import annotations

import json
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass, field, fields
from pathlib import Path
from typing import Any

from . import _deadline
from ._joins import JoinedTable, join_flags
from ._node import Node
from ._program import failure, find_binary
from ._stream import schema
from .columns import to_table, write_arrow
from .errors import InvalidError
from .series_errors import SeriesErrors
from .task_metrics import TaskMetric, metrics_of


@dataclass(frozen=True)
class Threshold:
    """The result of flagging the rows whose probability is `at` or more."""

    at: float
    precision: float
    recall: float
    false_positive_rate: float
    share: float
    """The share of all rows that are flagged."""


@dataclass(frozen=True)
class Evaluation:
    """The metrics of a version on a set of rows. A metric is None if it does not apply to the label, or cannot be computed
    from these rows."""

    model: str
    version: int
    rows: int
    log_loss: float | None = None
    auc: float | None = None
    accuracy: float | None = None
    precision: float | None = None
    recall: float | None = None
    rmse: float | None = None
    mae: float | None = None
    r2: float | None = None
    figures: dict[str, Any] = field(default_factory=dict, repr=False)
    """The full output of `tidemill evaluate --json`, including `confusion_matrix`, `calibration` and `slices`."""
    average_precision: float | None = field(default=None, kw_only=True)
    curve: tuple[Threshold, ...] = field(default=(), repr=False, kw_only=True)
    """About 200 points of the precision-recall and ROC curves, from the highest threshold to the lowest."""
    chosen: dict[str, Threshold | None] = field(default_factory=dict, kw_only=True)
    """The threshold for each of the arguments `precision`, `recall`, `share` and `threshold`; None if none meets it."""
    notes: tuple[str, ...] = field(default=(), kw_only=True)
    """Warnings about the rows, such as windows that had no history."""
    group_auc: float | None = field(default=None, kw_only=True)
    """With `by`: the mean of the AUCs within each group of equal values, weighted by the groups' row counts."""
    coverage: dict[float, float] = field(default_factory=dict, kw_only=True)
    """For a model with quantiles: the share of the labels in the prediction intervals of 0.8 and 0.95."""
    ndcg: float | None = field(default=None, kw_only=True)
    """With `by`: the mean NDCG within each group. `figures["ranking"]` also has the metrics of the most popular items."""
    mrr: float | None = field(default=None, kw_only=True)
    """With `by`: the mean reciprocal rank of each group's first row with a label above 0."""
    baseline_rmse: float | None = field(default=None, kw_only=True)
    """The RMSE of the baseline: a simple forecast of each series, or else the mean of the earlier labels."""
    series: SeriesErrors | None = field(default=None, kw_only=True)
    """For a job with series: the scaled error, and the worst series."""
    baseline_log_loss: float | None = field(default=None, kw_only=True)
    """The log loss of the baseline: recent popularity, or else the earlier frequencies of the classes."""
    loss: float | None = field(default=None, kw_only=True)
    """The loss by which the gate judges the model."""
    baseline_loss: float | None = field(default=None, kw_only=True)
    """The same loss of the baseline."""
    metrics: dict[str, TaskMetric] = field(default_factory=dict, kw_only=True)
    """For a model that recommends: the same metrics as in `ServedLoss.metrics`, on all rows."""
    left_out: dict[str, int] = field(default_factory=dict, kw_only=True)
    """The number of rows that the job would not train on, by reason, such as `excluded` or `outage`."""
    odd_labels: dict[str, int] = field(default_factory=dict, kw_only=True)
    """The number of joined labels that had no effect, by reason, such as `lone`."""


@dataclass(frozen=True)
class ColumnImportance:
    """The permutation importance of one column."""

    column: str
    importance: float
    """The mean increase in loss when the column's values are shuffled among the rows."""
    spread: float
    """The standard deviation of that increase over the repeated shuffles."""
    dependence: tuple[tuple[Any, tuple[float, ...]], ...] = ()
    """The partial dependence, for the most important columns only: pairs of a value and the mean prediction per output if all
    rows had that value."""


@dataclass(frozen=True)
class Importance:
    """The permutation importance of a model's columns, most important first."""

    model: str
    version: int
    loss: str
    """`log_loss`, or `rmse` in the label's own unit."""
    value: float
    """The loss on the sampled rows without shuffling."""
    rows: int
    columns: tuple[ColumnImportance, ...]


def evaluate(
    client: Node | None,
    model: str,
    data: Any,
    version: int | str | None,
    by: str | None,
    tables: Sequence[JoinedTable] = (),
    labels: Any = None,
    all_rows: bool = False,
    /,
    **options: str | float | None,
) -> Evaluation:
    """Runs `tidemill evaluate` against the client's node. The options are its flags."""
    o = measured(client, model, data, version, flags(by=by, **options) + ["--all"] * all_rows, tables=tables, labels=labels)
    names = ("log_loss", "auc", "accuracy", "precision", "recall", "rmse", "mae", "r2", "average_precision", "group_auc")
    return Evaluation(
        model=o["model"],
        version=o["version"],
        rows=o["rows"],
        **{k: o.get(k) for k in names},
        figures=o,
        curve=tuple(threshold(p) for p in o.get("curve", ())),
        chosen={c["metric"]: threshold(c["threshold"]) if c["threshold"] else None for c in o.get("chosen_thresholds", ())},
        notes=tuple(o.get("notes", ())),
        coverage=coverage_of(o),
        baseline_rmse=o.get("baseline_rmse"),
        series=SeriesErrors.of(o.get("series")),
        baseline_log_loss=o.get("baseline_log_loss"),
        loss=o.get("own_loss", {}).get("value"),
        baseline_loss=o.get("own_loss", {}).get("baseline"),
        metrics=metrics_of(o),
        left_out=o.get("left_out", {}),
        odd_labels=o.get("odd_labels", {}),
        **{k: o.get("ranking", {}).get(k) for k in ("ndcg", "mrr")},
    )


def coverage_of(figures: dict[str, Any]) -> dict[float, float]:
    """Returns the coverage of each prediction interval in the figures of an evaluation or a backtest."""
    return {i["share"]: i["coverage"] for i in figures.get("quantiles", {}).get("intervals", ())}


def threshold(point: dict[str, float]) -> Threshold:
    return Threshold(**{f.name: point[f.name] for f in fields(Threshold)})


def flags(**options: str | float | None) -> list[str]:
    """Returns the options that are not None as flags of the program."""
    return [f"--{name}={value}" for name, value in options.items() if value is not None]


def importance(
    client: Node | None,
    model: str,
    data: Any,
    version: int | str | None,
    *,
    label: str | None = None,
    tables: Sequence[JoinedTable] = (),
) -> Importance:
    """Runs `tidemill evaluate --importance` against the client's node."""
    is_topic = isinstance(data, str) and not Path(data).exists()
    more = ["--importance", *flags(label=label)] + ["--all"] * (not is_topic)  # the label delay leaves out no row of a table
    o = measured(client, model, data, version, more, tables=tables)
    i = o["importance"]
    columns = tuple(
        ColumnImportance(
            column=c["column"],
            importance=c["importance"],
            spread=c["spread"],
            dependence=tuple((p["value"], tuple(p["mean_prediction"])) for p in c.get("dependence", ())),
        )
        for c in i["columns"]
    )
    return Importance(model=o["model"], version=o["version"], loss=i["loss"], value=i["value"], rows=i["rows"], columns=columns)


def rows_file(data: Any, folder: str, name: str = "rows") -> str:
    """Returns rows as a command-line argument. A table is written to a file in `folder`."""
    if isinstance(data, (str, Path)):
        return str(data)
    table, path = to_table(data), Path(folder) / f"{name}.arrow"
    write_arrow(table.select(schema.filled(table.schema).names), path)
    return str(path)


def measured(
    client: Node | None,
    model: str,
    data: Any,
    version: int | str | None,
    more: list[str],
    verb: str = "evaluate",
    *,
    tables: Sequence[JoinedTable] = (),
    labels: Any = None,
) -> dict[str, Any]:
    """Runs `tidemill evaluate --json`, or another `verb` that takes labelled rows, and returns the parsed output. With a
    client, `data` may be None. Without a client, `model` is the path of an exported model."""
    if client is not None and not client.addresses.serving and data is not None:
        raise InvalidError(
            f"the node of {client.addresses.source} does not serve predictions (pass a serving node's address as serving=…)"
        )
    with tempfile.TemporaryDirectory(prefix="tidemill-evaluate-") as folder:
        command = [str(find_binary()), verb, model if version is None else f"{model}@{version}", "--json", *more]
        command += join_flags(tables, folder)
        if labels is not None:
            command += flags(labels=rows_file(labels, folder, "labels"))
        if client is not None:
            command += client.flags()
            if client.addresses.serving:
                command += ["--serving", client.addresses.serving]
        if data is not None:
            command += ["--", rows_file(data, folder)]
        done = _deadline.run(command)
    if done.returncode:
        raise failure(done.returncode, done.stderr.splitlines(), done.stdout)
    out: dict[str, Any] = json.loads(done.stdout)
    return out
