"""Trains and serves a model, given a table and the name of its label."""

from __future__ import annotations

import contextlib
import functools
import hashlib
import json
import os
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace
from datetime import timedelta
from pathlib import Path
from typing import Any, Protocol

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from . import _deadline
from ._deadline import limited
from ._jobs import Jobs
from ._joins import Join, JoinedTable, digest, join_flags, tables_of
from ._node import Node
from ._program import failure, find_binary
from ._status import Alerts
from ._stream import identity, schema
from .columns import to_table, write_arrow
from .contributions import Contributions
from .errors import InvalidError, NotReadyError
from .evaluated import Evaluation, Importance
from .exported import ExportedModel, fetch
from .figures import Figure, figures_of
from .job import Job
from .models import ServedLoss
from .predict import Predictions
from .recommended import Recommendations

LOAD_TIMEOUT = 60.0  # seconds that serving may take to load the version
TASKS = ("", "binary", "regression", "multiclass")
SCORES = ["prediction", "tail", "alert", "why"]  # the last columns of the output of learn --anomalies


class _Cluster(Node, Protocol):
    """The methods of `Client` that this module calls. client.py imports this module, so it cannot be imported here."""

    _jobs: Jobs

    def job(self, name: str) -> Job: ...

    def loaded(self, model: str, version: int) -> bool: ...

    def predict(
        self,
        model: str,
        rows: Any,
        *,
        quantiles: Sequence[float] | None,
        stale: bool,
        next: int | None,  # noqa: A002
    ) -> Predictions: ...

    def recommend(
        self,
        model: str,
        users: Any,
        *,
        history: Iterable[Any] | None,
        top: int | None,
        exclude: Iterable[Any] | None,
        among: Iterable[Any] | None,
        repeats: bool,
    ) -> Recommendations: ...

    def contributions(self, model: str, rows: Any, *, words: bool) -> Contributions: ...

    def evaluate(
        self,
        model: str,
        data: Any,
        *,
        by: str | None,
        bins: int | None,
        label: str | None,
        precision: float | None,
        recall: float | None,
        share: float | None,
        threshold: float | None,
        join: Join,
        all_rows: bool,
    ) -> Evaluation: ...

    def importance(self, model: str, data: Any, *, label: str | None) -> Importance: ...

    def plot(self, model: str, data: Any, *, label: str | None) -> dict[str, Any]: ...


class NoClient:
    """The client of an unpickled model, which has no node."""

    def __getattr__(self, name: str) -> Any:
        if name.startswith("__"):
            raise AttributeError(name)
        raise InvalidError("an unpickled model has no node or job (use predict, classify, evaluate, importance or contributions)")


@dataclass(frozen=True)
class Learned:
    """A model that was learned from a table, with its metrics. They are what clients get, on the rows of `served`. A metric
    that does not apply to the label, or that rests on too few rows, is None."""

    model: str
    rows: int
    served: ServedLoss | None = field(default=None, kw_only=True)
    """The headline figure; None if the rows were too few to score a version."""
    loss: float | None
    constant_loss: float | None
    """The loss of the constant baseline."""
    accuracy: float | None
    auc: float | None
    relative_error: float | None
    """For regression: the squared error divided by that of the constant baseline."""
    served_version: int
    """The serving version; 0 if none has passed the gate yet. `client.explain(model)` shows the reason."""
    decision: str
    reason: str
    """The reason for the gate's decision."""
    columns: dict[str, str]
    """The inferred type of each column."""
    notes: list[str]
    task: str
    classes: list[Any]
    """The label's values in the order of predictions."""
    client: Any = field(repr=False)
    """The `Client` that learned the model."""
    progressive: dict[str, float | None] = field(default_factory=dict, kw_only=True, repr=False)
    """The same five metrics over all rows, each predicted just before it was learned."""
    figures: dict[str, Figure] = field(default_factory=dict, kw_only=True, repr=False)
    """The measurements as the web page and the commands show them, by name, the headline first."""
    _file: ExportedModel | None = field(default=None, kw_only=True, repr=False, compare=False)
    """The exported model that answers instead of the node after unpickling."""
    _tables: tuple[JoinedTable, ...] = field(default=(), repr=False, compare=False, kw_only=True)
    """The tables given to `learn`, which a pickle needs."""
    alerts: Alerts | None = field(default=None, kw_only=True)
    """For a model of anomalies: the alerts among the table's rows."""
    scores: pa.Table | None = field(default=None, kw_only=True, repr=False, compare=False)
    """For a model of anomalies: `prediction`, `tail`, `alert` and `why` of each of the table's rows, in its order. No row
    has its own count in its score, which it would have if it were passed to `predict`."""
    incidents: tuple[dict[str, Any], ...] = field(default=(), kw_only=True, repr=False)
    """For a model of anomalies: the ten most unusual incidents, each with `id`, `key`, `start`, `end`, `rows`, `alerts`, `why`,
    `messages` and `lines`, and for a burst `usual_rows`.
    The first three are absent if the rows have no key in common, or no time."""

    @property
    def _cluster(self) -> _Cluster:
        """`client`, with a type that checks this module's calls. The field is Any, so that callers may use all of `Client`."""
        cluster: _Cluster = self.client
        return cluster

    def __getstate__(self) -> dict[str, Any]:
        """Returns the state to pickle. It contains the serving version, so that the pickle needs no node, but not `scores`,
        `incidents` or `notes`, which may quote rows."""
        return {**self.__dict__, "client": NoClient(), "scores": None, "incidents": (), "notes": [], "_file": self._exported()}

    def __copy__(self) -> Learned:
        return replace(self)

    def _exported(self) -> ExportedModel:
        if self._file is not None:
            return self._file
        self.check()
        return fetch(self._cluster, self.model, tables=self._tables)

    @limited
    def save(self, path: str | os.PathLike[str], *, timeout: float | None = None) -> None:
        """Exports the serving version to a file for `tidemill.load`. The file holds no row of the table."""
        self._exported().save(path)

    @property
    def job(self) -> Job:
        """The job that trained the model."""
        return self._cluster.job(self.model)

    @property
    def spec(self) -> str:
        """The job's spec as YAML with all choices filled in, which can be edited and submitted."""
        return self._cluster._jobs.spec(self.model)

    @limited
    def predict(
        self,
        rows: Any = None,
        *,
        replay: bool = False,
        quantiles: Sequence[float] | None = None,
        stale: bool = False,
        next: int | None = None,  # noqa: A002 (named like predict --next)
        timeout: float | None = None,
    ) -> Predictions:
        """Returns the predicted numbers for a regression, the probability of the second of two `classes`, or the
        probabilities of all classes. With `replay`, windowed aggregates are computed from these rows alone; see
        `ExportedModel.predict`. `quantiles`, `stale` and `next` are as for `Client.predict`."""
        if self._file is not None or replay:
            return self._exported().predict(rows, replay=replay, quantiles=quantiles, stale=stale, next=next)
        if not self.served_version and not self._baseline_serves():
            self.check()
        return self._cluster.predict(self.model, rows, quantiles=quantiles, stale=stale, next=next)

    @limited
    def recommend(
        self,
        users: Any = None,
        *,
        history: Iterable[Any] | None = None,
        top: int | None = None,
        exclude: Iterable[Any] | None = None,
        among: Iterable[Any] | None = None,
        repeats: bool = True,
        timeout: float | None = None,
    ) -> Recommendations:
        """Returns each user's most probable next items; see `Client.recommend`. An unpickled model has no histories; see
        `ExportedModel.recommend`."""
        if self._file is not None:
            return self._file.recommend(users, history=history, top=top, exclude=exclude, among=among, repeats=repeats)
        if not self.served_version and not self._baseline_serves():
            self.check()
        return self._cluster.recommend(self.model, users, history=history, top=top, exclude=exclude, among=among, repeats=repeats)

    def _baseline_serves(self) -> bool:
        """Reports whether the baseline answers in place of a version, as that of a forecast does until a version beats it."""
        return any(v.constant for v in self.job.versions())

    def check(self) -> None:
        """Raises NotReadyError with the reason if no version serves."""
        versions = self.job.versions()
        if any(v.serves for v in versions):
            return
        if not versions:
            raise NotReadyError(f"{self.rows:,} rows are too few for a version of model {self.model!r} (learn from more)")
        v = versions[-1]
        raise NotReadyError(
            f"no version of model {self.model!r} serves: version {v.number} is {v.decision}: {v.reason} (learn from more "
            f"rows, or serve it anyway with client.promote({self.model!r}, {v.number}, why=…))"
        )

    @limited
    def evaluate(
        self,
        data: Any,
        *,
        by: str | None = None,
        bins: int | None = None,
        label: str | None = None,
        precision: float | None = None,
        recall: float | None = None,
        share: float | None = None,
        threshold: float | None = None,
        join: Join = None,
        all_rows: bool = False,
        timeout: float | None = None,
    ) -> Evaluation:
        """Measures the predictions on rows whose labels are known; see `Client.evaluate`."""
        if self._file is not None:
            return self._file.evaluate(
                data,
                by=by,
                bins=bins,
                label=label,
                precision=precision,
                recall=recall,
                share=share,
                threshold=threshold,
                join=join,
                all_rows=all_rows,
            )
        return self._cluster.evaluate(
            self.model,
            data,
            by=by,
            bins=bins,
            label=label,
            precision=precision,
            recall=recall,
            share=share,
            threshold=threshold,
            join=join,
            all_rows=all_rows,
        )

    @limited
    def importance(self, data: Any, *, label: str | None = None, timeout: float | None = None) -> Importance:
        """Measures each column's permutation importance on labelled rows; see `Client.importance`."""
        if self._file is not None:
            return self._file.importance(data, label=label)
        return self._cluster.importance(self.model, data, label=label)

    @limited
    def contributions(self, rows: Any, *, words: bool = False, timeout: float | None = None) -> Contributions:
        """Returns each column's contribution to the predictions; see `Client.contributions`."""
        if self._file is not None:
            return self._file.contributions(rows, words=words)
        return self._cluster.contributions(self.model, rows, words=words)

    @limited
    def plot(self, data: Any = None, *, label: str | None = None, timeout: float | None = None) -> dict[str, Any]:
        """Draws the model's performance so far, and column importance if labelled rows are given; see `Client.plot`."""
        return self._cluster.plot(self.model, data, label=label)

    @limited
    def classify(self, rows: Any, *, replay: bool = False, timeout: float | None = None) -> npt.NDArray[Any]:
        """Returns the most likely class of each row, as a value of the label's own type."""
        if not self.classes:
            raise InvalidError(
                f"model {self.model!r} predicts {'numbers' if self.task == 'regression' else 'no named classes'} (use predict)"
            )
        answer = self.predict(rows, replay=replay)
        values, classes = answer.values, self.classes
        if added := list(answer.classes[len(classes) :]):  # a later job that continued this one added classes
            with contextlib.suppress(pa.ArrowInvalid, pa.ArrowNotImplementedError):  # if the cast fails, the classes stay text
                added = pa.array(added, pa.string()).cast(pa.array(classes).type).to_pylist()
            classes = [*classes, *added]
        index = (values > 0.5).astype(np.intp) if values.ndim == 1 else values.argmax(axis=1)
        out: npt.NDArray[Any] = np.asarray(classes)[index]
        return out


def series_flags(fill_zeros: bool | None, sums: bool, by: str | Sequence[str], step: str | timedelta | None) -> list[str]:
    """Returns the flags of `tidemill learn` for the series of a forecast, apart from --fill-zeros."""
    if not fill_zeros and not sums:
        if step is not None:
            raise InvalidError("step needs sum=True or fill_zeros=True (add one of them, or leave it out)")
        return []
    flags = ["--sum"] if sums else []
    if step is not None:
        flags.append(f"--step={delay_text(step)}")
    return flags + [f"--by={listed(name)}" for name in ([by] if isinstance(by, str) else by)]


def learn(
    client: _Cluster,
    data: Any,
    label: str,
    model: str,
    task: str,
    ignore: Sequence[str],
    seed: int,
    progress: bool | None,
    *,
    delay: str | timedelta | None = None,
    zone: str = "",
    unlabelled: Sequence[str] = (),
    fill_zeros: bool | None = None,
    series: Sequence[str] = (),
    join: Join = None,
    time: str = "",
) -> Learned:
    """Runs `tidemill learn` on a table or file, using the client's node. `unlabelled` is the result of `unlabelled_flags`."""
    if task not in TASKS:
        raise InvalidError(f"unknown task {task!r} (use binary, regression or multiclass, or leave it out)")
    if isinstance(ignore, str):
        ignore = [ignore]
    late = delay_text(delay)
    flags = list(series) if fill_zeros is None else [f"--fill-zeros={bool(fill_zeros)}", *series]
    if time:
        flags.append(f"--time={time}")
    tables = tables_of(join)
    start = functools.partial(run, delay=late, zone=zone, unlabelled=unlabelled, tables=tables)
    if isinstance(data, (str, Path)):
        return start(client, [str(data), *flags], label, pa.string(), model, task, ignore, seed, progress)
    odd: dict[str, str] = {}
    table = to_table(data, odd=odd)
    if label in odd:
        raise InvalidError(odd[label])
    ignore = [name for name in ignore if name not in odd]
    for name in ignore if unlabelled else (label, *ignore):
        if name not in table.column_names and not any(name.startswith(t.name + ".") for t in tables):
            raise InvalidError(f"there is no column {name!r} (name one of {', '.join(table.column_names)})")
    table = table.select(schema.filled(table.schema).names)
    if not unlabelled and label not in table.column_names:
        raise InvalidError(f"column {label!r} holds no values, so there is nothing to learn")
    settings = " ".join([task, *unlabelled[1:], zone, *flags, digest(tables)]).strip()
    model = model or name_of(table, label or unlabelled[0].removeprefix("--"), settings, ignore, seed, delay=late)
    with tempfile.TemporaryDirectory(prefix="tidemill-learn-") as folder:
        path = Path(folder) / "table.arrow"
        write_arrow(table, path)
        kind = pa.string() if unlabelled else table.schema.field(label).type
        done = start(client, [str(path), *flags], label, kind, model, task, ignore, seed, progress)
        done.columns.update(dict.fromkeys(odd, "left out"))
        done.notes.extend(f"left out: {why}" for why in odd.values())
        return done


def unlabelled_flags(label: str, anomalies: bool, recommend: str, by: str | Sequence[str], alerts: str | None) -> list[str]:
    """Returns the flags of `tidemill learn` for a model without a label, beginning with that of its task; for a model with a
    label, an empty list."""
    if bool(label) + bool(anomalies) + bool(recommend) != 1:
        raise InvalidError(
            "give either label, the column to predict; anomalies=True, to find unusual rows; or recommend, the column of items"
        )
    if label:
        if by or alerts is not None:
            raise InvalidError("by and alerts are for a model without a label (leave them out, or use anomalies=True)")
        return []
    if recommend and not by:
        raise InvalidError('recommend needs the column of the user or session (name it, as in by="user")')
    if recommend and alerts is not None:
        raise InvalidError("alerts has no meaning with recommend (leave it out)")
    task = ["--recommend", recommend] if recommend else ["--anomalies"]
    key = [f"--by={listed(name)}" for name in ([by] if isinstance(by, str) else by)]
    return [*task, *key, *([] if alerts is None else [f"--alerts={alerts}"])]


def anomaly_flags(label: str, anomalies: bool, by: str | Sequence[str], alerts: str | None) -> list[str]:
    """Like `unlabelled_flags` without `recommend`."""
    return unlabelled_flags(label, anomalies, "", by, alerts)


def listed(name: str) -> str:
    """Quotes a column's name for a flag that takes a list."""
    return f'"{name}"' if "," in name else name


def delay_text(delay: str | timedelta | None) -> str:
    """Formats a label delay for the flag --delay; None becomes ""."""
    if isinstance(delay, timedelta):
        return f"{delay // timedelta(milliseconds=1)}ms"
    return "" if delay is None else str(delay)


def name_of(table: pa.Table, label: str, task: str, ignore: Sequence[str], seed: int, *, delay: str = "") -> str:
    """Returns the default name of a model. The name depends on the table and the settings, because under an unchanged name a
    version that was trained with old settings could keep serving."""
    name = f"{re.sub(r'[^A-Za-z0-9_.-]+', '-', label).strip('-._')[:60] or 'model'}-{identity.of_table(table)[:8]}"
    late = [] if delay in ("", "forever") else [delay]
    if task or ignore or seed != 1 or late:
        name += "-" + hashlib.sha256(json.dumps([task, sorted(set(ignore)), int(seed), *late]).encode()).hexdigest()[:6]
    return name


def run(
    client: _Cluster,
    args: Sequence[str],
    label: str,
    kind: pa.DataType,
    model: str,
    task: str,
    ignore: Sequence[str],
    seed: int,
    progress: bool | None,
    *,
    delay: str = "",
    zone: str = "",
    unlabelled: Sequence[str] = (),
    tables: Sequence[JoinedTable] = (),
) -> Learned:
    """Runs `tidemill learn`. `args` has the files and further flags, and `kind` is the type of the caller's label column."""
    command = [str(find_binary()), "learn", *args, *(unlabelled or ["--label", label]), "--exit", "--json", "--seed", str(seed)]
    command += client.flags()
    if model:
        command += ["--model", model]
    if task:
        command += ["--task", task]
    if delay:
        command += [f"--delay={delay}"]
    if zone:
        command += [f"--zone={zone}"]
    for name in ignore:
        command += ["--ignore", listed(name)]
    scores = None
    with tempfile.TemporaryDirectory(prefix="tidemill-scores-") as folder:
        command += join_flags(tables, folder)
        path = str(Path(folder) / "scores.arrow")
        scored = "--anomalies" in unlabelled[:1]
        o = follow([*command, "--output", path] if scored else command, progress)
        if scored:
            with pa.OSFile(path) as f:
                scores = pa.table(pa.ipc.open_file(f).read_all().columns[-len(SCORES) :], names=SCORES)
    classes = list(o.get("classes") or [])
    with contextlib.suppress(pa.ArrowInvalid, pa.ArrowNotImplementedError):  # if the cast fails, the classes stay text
        classes = pa.array(classes, pa.string()).cast(kind).to_pylist()
    done = Learned(
        **{k: o[k] for k in ("model", "rows", "loss", "constant_loss", "accuracy", "auc", "relative_error", "served_version")},
        **{k: o[k] for k in ("decision", "columns", "notes", "task")},
        reason=o.get("reason", ""),
        classes=classes,
        client=client,
        served=ServedLoss.of(o.get("served")),
        progressive=o["progressive"],
        figures=figures_of(o),
        alerts=Alerts.of(o.get("alerts")),
        scores=scores,
        incidents=tuple(o.get("incidents") or ()),
        _tables=tuple(tables),
    )
    until = time.monotonic() + LOAD_TIMEOUT
    answers = done.served_version or (done.task in ("regression", "recommend") and done._baseline_serves())
    while answers and not client.loaded(done.model, done.served_version) and time.monotonic() < until:
        time.sleep(0.05)
    return done


def follow(command: Sequence[str], progress: bool | None) -> Any:
    """Runs the program, shows its progress if that is wanted, and returns its JSON output."""
    show = progress if progress is not None else sys.stderr is not None and sys.stderr.isatty()
    stderr_lines: list[str] = []
    with (
        subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, encoding="utf-8") as p,
        _deadline.aborting(p.kill),
    ):
        assert p.stdout is not None
        assert p.stderr is not None
        try:
            for line in p.stderr:
                stderr_lines.append(line.rstrip())
                if show and not line.startswith("tidemill: "):
                    print(line, end="", file=sys.stderr)
            answer = p.stdout.read()
        except BaseException:
            p.terminate()
            raise
    if p.returncode:
        raise failure(p.returncode, stderr_lines, answer)
    return json.loads(answer)
