"""A job's spec as dataclasses, and its conversion to the YAML that the server validates.

The dataclasses have the same keys as the YAML. Fields that are None are omitted, and the server fills in their defaults. The
server does all validation, so every client gets the same errors. If a spec was not given as text, its errors name the field,
such as `features[2].clip`.
"""

from __future__ import annotations

import dataclasses
import json
import math
import re
from collections.abc import Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, field
from typing import Any, TypeAlias

import numpy as np

from .errors import InvalidError, Problem, problems_of

Optimizer: TypeAlias = str | Mapping[str, Mapping[str, Any] | None]
"""`"adam"`, or a name with parameters: `{"adam": {"lr": 0.001}}`."""


@dataclass
class Stream:
    """The topic that a job reads, and its start position."""

    topic: str
    from_: str | None = None
    """The start position: earliest (the default), latest, or an RFC 3339 time."""
    offsets: Sequence[int] | None = None
    """The start offset of each partition. It overrides from_."""
    kafka: Mapping[str, Any] | None = None
    follow: str | None = None
    _: KW_ONLY
    from_event_time: str | None = None


@dataclass
class Label:
    """The column that the model predicts."""

    column: str
    type: str | None = None
    """One of binary (the default), regression or multiclass."""
    positive: Sequence[Any] | Any = None
    negative: Sequence[Any] | Any = None
    at_least: float | None = None
    classes: Sequence[Any] | None = None
    """For multiclass: the classes, in the order of the predictions."""
    missing: str | None = None
    """With "skip", rows without a label are skipped. Otherwise they are bad rows."""
    _: KW_ONLY
    offset: float | None = None
    """For regression on labels far from 0: a number close to them. The model learns the difference from it."""
    delay: str | int | None = None
    """How late labels arrive: 0, a duration such as 7d, a number of rows such as 50 rows, or forever."""
    max_classes: int | None = None
    """For multiclass: new label values become additional classes, up to this many classes."""


@dataclass
class Time:
    """The event time. Without it, an example's time is its arrival time."""

    column: str
    max_out_of_order: str | None = None
    """How far event times may be out of order, as a duration such as `"5s"`."""
    _: KW_ONLY
    zone: str | None = None


@dataclass
class Memory:
    """A computed column: either an expression over the row (`expr`), or a windowed aggregate such as a count, sum or mean
    over the rows with the same key."""

    name: str
    by: Sequence[str] | str | None = None
    within: str | None = None
    """The length of the window, such as `"1h"` or `"7d"`."""
    count: str | None = None
    """`"*"` to count rows, or the column whose values are counted."""
    sum: str | None = None
    mean: str | None = None
    tile: str | None = None
    """The time resolution of the window, such as `"1m"`."""
    expr: str | None = None
    """An expression over the row, such as `"ln(1 + amount)"`."""
    _: KW_ONLY
    min: str | None = None
    max: str | None = None
    first: str | None = None
    last: str | None = None
    lag: str | None = None
    """The column whose value is taken from the key's previous row."""
    since: str | None = None
    distinct: str | None = None
    """The column whose distinct values are counted, approximately."""
    score: str | None = None
    class_: str | None = None
    """For a multiclass model in `score`: the class whose log-odds are the score."""
    inputs: Sequence[str] | None = None
    """The input columns of the model in `score`, in order, if its file does not name them."""
    rows: int | None = None
    """Replaces `within` in a window over the label: the number of rows whose labels the window holds."""
    recent: str | None = None
    """A column or expression. Its history is the key's last `n` values before the row, newest first."""
    n: int | None = None
    max_bytes: int | None = None
    """The longest text that `recent`, `lag`, `first` or `last` keeps, in bytes; 64 by default."""
    period: str | None = None
    stddev: str | None = None
    """The column or expression whose sample standard deviation is computed."""
    exclude_current: bool | None = None
    """Leaves the current row out of the window."""


@dataclass
class Feature:
    """One input of the model. Without a transform a number is used as it is, and text is hashed.
    A transform without parameters is `{}`."""

    column: str | None = None
    name: str | None = None
    impute: float | None = None
    subtract: float | None = None
    clip: tuple[float, float] | None = None
    log1p: bool | None = None
    standardize: Mapping[str, Any] | bool | None = None
    """Numbers are standardized unless this is False."""
    raw: bool | None = None
    """True is the same as standardize=False."""
    bucketize: Mapping[str, Any] | None = None
    hash: Mapping[str, Any] | None = None
    vocabulary: Mapping[str, Any] | None = None
    multi_hot: Mapping[str, Any] | None = None
    part: str | None = None
    """The part of a time to use: hour, weekday, week (of the year) or month."""
    cross: Sequence[str] | None = None
    _: KW_ONLY
    zone: str | None = None
    ids: str | None = None
    """Features with the same `ids` share their embeddings. The default is the feature's name."""
    length: int | None = None
    """The number of elements of a vector. For a list of floats, submit infers it."""
    steps: Sequence[float] | None = None
    serve: str | float | bool | None = None
    """For a column that only training has, such as the position on a page: its value in requests that omit it."""


@dataclass
class Architecture:
    """The architecture of the model."""

    kind: str
    """One of linear, logistic, softmax, fm, mlp, wide_deep, deepfm, dlrm, dcn, graph or auto."""
    file: str | None = None
    """For the kind graph: the file that tidemill.keras.export or tidemill.torch.export wrote."""
    dim: int | None = None
    hidden: Sequence[int] | None = None
    bottom: Sequence[int] | None = None
    cross_layers: int | None = None
    rank: int | None = None
    layer_norm: bool | None = None
    dropout: float | None = None
    precision: str | None = None
    """The numeric precision: float32 or bfloat16."""
    loss: str | None = None
    huber_delta: float | None = None
    init: str | None = None
    """The distribution of initial parameters: normal or uniform."""
    init_scale: float | None = None
    _: KW_ONLY
    quantile: float | None = None
    """The level of the quantile loss, between 0 and 1."""


@dataclass
class Optimizers:
    """The optimizers that apply gradients to the parameters."""

    sparse: Optimizer | None = None
    dense: Optimizer | None = None
    tables: Mapping[str, Optimizer] | None = None
    clip_norm: float | None = None
    average: Mapping[str, float] | None = None
    _: KW_ONLY


@dataclass
class Train:
    """The training settings of a job."""

    batch: int | None = None
    first_batch: int | None = None
    """The size of the first batches, in rows; 1 by default. Batches then grow to `batch`."""
    linger: str | None = None
    reduction: str | None = None
    """How a batch's losses are combined: `mean` or `sum`. The default is `sum` for optimizers that scale gradients."""
    negatives: str | None = None
    """The share of the negative rows to train on, such as `"1 in 20"`. Predictions stay calibrated."""
    staleness: int | None = None
    hot_rows: int | None = None
    """The number of frequently used parameter rows that a worker may cache within the staleness bound."""
    hot_batches: int | None = None
    snapshot: Mapping[str, str] | None = None
    """The snapshot interval, such as `{"every": "500 rows"}` or `{"every": "2s"}`."""
    max_rows: int | None = None
    max_bad_rows: int | str | None = None
    parallelism: int | None = None
    ps: int | None = None
    until_end: bool | None = None
    _: KW_ONLY
    order: str | None = None
    lanes: int | None = None
    round: int | None = None
    min_batch: int | None = None
    """The number of rows that a graph with batch normalization needs in a batch; 32 by default."""


@dataclass
class Gate:
    """The tests that a candidate must pass before it serves."""

    mode: str | None = None
    prove: str | None = None
    margin: float | None = None
    alpha: float | None = None
    clip: float | None = None
    """Has no effect, because losses are not clipped."""
    min_examples: int | None = None
    max_examples: int | None = None
    every: str | None = None
    """The minimum time between candidates, such as `"10m"`. By default every snapshot is a candidate."""
    _: KW_ONLY
    history: str | None = None
    slices: Sequence[str] | None = None
    """Columns whose frequent values the gate protects one by one."""


@dataclass
class Serve:
    """How the model is served."""

    max_batch: int | None = None
    keep: int | None = None
    _: KW_ONLY
    every: str | None = None
    """The minimum time between live updates, such as `"1s"`. By default they are as frequent as their cost allows."""


@dataclass
class JobSpec:
    """The spec of a job. If features and architecture are omitted, they are inferred from the topic's rows."""

    model: str
    stream: Stream
    label: Label | None = None
    """The column to predict. A job has one of `label`, `anomalies` and `recommend`."""
    features: Sequence[Feature] | None = None
    architecture: Architecture | None = None
    engine: str | None = None
    """The engine: native (the default), or tensorflow, which graph files need."""
    time: Time | None = None
    weight: str | None = None
    optimizer: Optimizers | None = None
    tables: Mapping[str, Mapping[str, Any]] | None = None
    """Admission, expiry and storage settings by table name, such as `{"embeddings": {"admit": {"after": 3}}}`."""
    train: Train | None = None
    gate: Gate | None = None
    serve: Serve | None = None
    seed: int | None = None
    shards: int | None = None
    ignore: Sequence[str] | None = None
    """The columns to leave out when features are inferred."""
    rules: int | None = None
    """Has no effect: leave it out. The number 7, which job files of release 85f9f36 have, is accepted."""
    device: str | None = None
    """The device that computes gradients: cpu (the default), cuda, cuda:N or auto."""
    columns: Sequence[Memory] | None = None
    """The computed columns. `client.features` returns rows with these columns, as the job trains on them."""
    where: str | None = None
    """A condition, such as `"country <> 'test'"`. Rows that do not meet it are skipped."""
    _: KW_ONLY
    dedup: Mapping[str, Any] | None = None
    updates: Mapping[str, Any] | None = None
    anomalies: Mapping[str, Any] | None = None
    """Scores how unusual each row is, without a label: `{}`, or such as `{"by": ["user"], "alerts": "1 in 1000"}`."""
    series: Mapping[str, Any] | None = None
    recommend: Mapping[str, Any] | None = None
    """Predicts each user's next item, without a label: such as `{"column": "item", "by": ["user"]}`."""
    more_labels: Sequence[Mapping[str, Any]] | None = None
    """The labels of a graph's further outputs, such as `[{"name": "bought", "column": "amount", "at_least": 1}]`."""
    joins: str | None = None

    def to_dict(self) -> dict[str, Any]:
        """Returns the spec as a dict with the keys of its YAML, omitting fields that are None."""
        out: dict[str, Any] = bare(self)
        return out


def bare(v: Any) -> Any:
    if dataclasses.is_dataclass(v) and not isinstance(v, type):
        pairs = ((f.name.rstrip("_"), getattr(v, f.name)) for f in dataclasses.fields(v))
        return {k: bare(x) for k, x in pairs if x is not None}
    if isinstance(v, Mapping):
        return {k: bare(x) for k, x in v.items()}
    if isinstance(v, (list, tuple)):
        return [bare(x) for x in v]
    return v


@dataclass
class Document:
    """A spec as text, with the field that each line describes."""

    text: str
    file: str
    fields: list[str] = field(default_factory=list)
    """The field path of each line, indexed from 0. Empty if the caller gave the spec as text."""

    def explain(self, e: InvalidError) -> InvalidError:
        """Returns the server's error with its `problems` parsed. For generated YAML, field paths replace line numbers."""
        problems = problems_of(str(e), self.file)
        if self.fields:
            problems = [Problem(p.text, self.fields[p.line - 1] if 0 < p.line <= len(self.fields) else "") for p in problems]
            return InvalidError("\n".join(str(p) for p in problems), problems)
        return InvalidError(str(e), problems)


Spec: TypeAlias = JobSpec | Mapping[str, Any] | str


def document(spec: Spec, file: str = "spec") -> Document:
    """Converts a spec to a Document. A spec that is already text is kept unchanged."""
    if isinstance(spec, str):
        return Document(spec, file)
    if isinstance(spec, JobSpec):
        spec = spec.to_dict()
    if not isinstance(spec, Mapping):
        raise InvalidError(f"{type(spec).__name__} is not a spec (give a JobSpec, a dict, or YAML)")
    d = Document("", file)
    lines: list[str] = []
    write(lines, d.fields, spec, "", 0)
    d.text = "\n".join(lines) + "\n"
    return d


KEY = re.compile(r"[A-Za-z_][A-Za-z0-9_-]*")


def write(lines: list[str], fields: list[str], v: Any, path: str, depth: int) -> None:
    """Writes a mapping or a list in YAML block style, one value per line, so that each line maps to one field."""
    pad = "  " * depth
    if isinstance(v, Mapping):
        items: list[tuple[str, str, Any]] = []
        for k, x in v.items():
            if not isinstance(k, str):
                raise InvalidError(f"{path or 'the spec'}: key {k!r} is not text", [Problem(f"key {k!r} is not text", path)])
            key = k if KEY.fullmatch(k) else quoted(k)
            items.append((f"{pad}{key}:", f"{path}.{k}" if path else k, x))
    else:
        items = [(f"{pad}-", f"{path}[{i}]", x) for i, x in enumerate(v)]
    for head, at, value in items:
        if isinstance(value, np.ndarray):
            value = value.tolist()
        if isinstance(value, (Mapping, list, tuple)):
            if len(value) == 0:
                lines.append(f"{head} {'{}' if isinstance(value, Mapping) else '[]'}")
                fields.append(at)
                continue
            lines.append(head)
            fields.append(at)
            write(lines, fields, value, at, depth + 1)
        else:
            lines.append(f"{head} {scalar(value, at)}")
            fields.append(at)


BREAKS = re.compile("[\x7f-\x9f\u2028\u2029\ufeff]")


def quoted(text: str) -> str:
    """Quotes text as JSON does, and also escapes the characters that YAML would treat as line breaks or reject."""
    return BREAKS.sub(lambda m: f"\\u{ord(m[0]):04x}", json.dumps(text, ensure_ascii=False))


def scalar(v: Any, path: str) -> str:
    if isinstance(v, np.generic):
        v = v.item()
    if v is None:
        return "null"
    if isinstance(v, bool):
        return "true" if v else "false"
    if isinstance(v, int):
        return str(v)
    if isinstance(v, float):
        if not math.isfinite(v):
            raise InvalidError(f"{path}: {v} is not a finite number", [Problem(f"{v} is not a finite number", path)])
        return repr(v)
    if isinstance(v, str):
        return quoted(v)
    raise InvalidError(
        f"{path}: a {type(v).__name__} is not allowed in a spec (give text, numbers, lists and dicts)",
        [Problem(f"a {type(v).__name__} is not allowed in a spec", path)],
    )
