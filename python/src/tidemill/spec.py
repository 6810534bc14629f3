"""A job's spec as dataclasses, and as the YAML that the server checks.

The dataclasses have the keys of the YAML; what is left None is left out, and the server fills in its
defaults. What is wrong is found by the server, for every client the same: errors of a spec that was
not given as text name the field, as `features[2].clip`."""

from __future__ import annotations

import dataclasses
import json
import math
import re
from collections.abc import Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, field
from typing import Any, TypeAlias

import numpy as np

from . import _orders
from .errors import InvalidError, Problem, problems_of

Optimizer: TypeAlias = str | Mapping[str, Mapping[str, Any] | None]
"""`"adam"`, or a name with parameters: `{"adam": {"lr": 0.001}}`."""


@dataclass
class Stream:
    """What a job reads, and from where."""

    topic: str
    from_: str | None = None
    """earliest (the default), latest, or an RFC 3339 time"""
    offsets: Sequence[int] | None = None
    """One per partition; wins over from_."""
    kafka: Mapping[str, Any] | None = None
    follow: str | None = None
    _: KW_ONLY
    from_event_time: str | None = None


@dataclass
class Label:
    """What the model predicts."""

    column: str
    type: str | None = None
    """binary (the default), regression or multiclass"""
    positive: Sequence[Any] | Any = None
    negative: Sequence[Any] | Any = None
    at_least: float | None = None
    classes: Sequence[Any] | None = None
    """multiclass: in the order of the predictions."""
    missing: str | None = None
    """skip: rows without a label are passed over; else they are bad rows"""
    _: KW_ONLY
    offset: float | None = None
    """regression: a number near labels that lie far from 0; the model learns their difference from it"""
    delay: str | int | None = None
    """how late labels arrive: 0, a duration such as 7d, a number of rows such as 50 rows, or forever"""
    max_classes: int | None = None
    """multiclass: new values of the label become further classes until there are so many"""


@dataclass
class Time:
    """The event time; without it an example's time is its arrival."""

    column: str
    max_out_of_order: str | None = None
    """a duration such as "5s" """
    _: KW_ONLY
    zone: str | None = None


@dataclass
class Memory:
    """A column that the job makes: of the row itself by `expr`, or a count, a sum or a mean over the rows of one key within a
    time."""

    name: str
    by: Sequence[str] | str | None = None
    within: str | None = None
    """how far it looks back, such as `"1h"` or `"7d"`"""
    count: str | None = None
    """`"*"` for rows, or a column whose values are counted"""
    sum: str | None = None
    mean: str | None = None
    tile: str | None = None
    """what time is counted in, such as `"1m"`"""
    expr: str | None = None
    """`"ln(1 + amount)"`"""
    _: KW_ONLY
    min: str | None = None
    max: str | None = None
    first: str | None = None
    last: str | None = None
    lag: str | None = None
    """of the key's row before"""
    since: str | None = None
    distinct: str | None = None
    """about how many different values"""
    score: str | None = None
    class_: str | None = None
    """whose log-odds the score is, of a model with several"""
    inputs: Sequence[str] | None = None
    """the columns that it reads, in order, where the file does not name them"""
    rows: int | None = None
    """replaces `within` in a window over the label: the number of rows whose labels it holds"""
    recent: str | None = None
    """a history: the key's last `n` values of a column or an expression before the row, newest first"""
    n: int | None = None
    max_bytes: int | None = None
    """the longest text that `recent`, `lag`, `first` or `last` keeps; 64 by default"""


@_orders.released(
    ("column", "name", "impute", "clip", "log1p", "standardize", "bucketize", "hash", "vocabulary", "multi_hot", "cross"),
    (
        *("column", "name", "impute", "subtract", "clip", "log1p", "standardize"),
        *("raw", "bucketize", "hash", "vocabulary", "multi_hot", "part", "cross"),
    ),
    {
        "name": _orders.text,
        "impute": _orders.number,
        "subtract": _orders.number,
        "clip": _orders.several,
        "log1p": _orders.flag,
        "standardize": lambda v: _orders.flag(v) or _orders.keys()(v),
        "raw": _orders.flag,
        "bucketize": _orders.keys("edges", "geometric", "uniform", "quantiles", "learn_rows", least=1),
        "hash": _orders.keys("buckets"),
        "vocabulary": _orders.keys("values", "learn_rows", "max_size"),
        "multi_hot": _orders.keys("separator", "max", "words", "attend"),
        "part": _orders.text,
        "cross": _orders.several,
    },
)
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
    """numbers are, unless this is False"""
    raw: bool | None = None
    """the same as standardize=False"""
    bucketize: Mapping[str, Any] | None = None
    hash: Mapping[str, Any] | None = None
    vocabulary: Mapping[str, Any] | None = None
    multi_hot: Mapping[str, Any] | None = None
    part: str | None = None
    """of a time: hour, weekday, week (of the year) or month"""
    cross: Sequence[str] | None = None
    _: KW_ONLY
    zone: str | None = None
    ids: str | None = None
    """features with the same ids share their embeddings; the default is the feature's name"""
    length: int | None = None
    """the number of elements of a vector; submit finds it for a list of floats"""


@dataclass
class Architecture:
    """What computes a prediction."""

    kind: str
    """linear, logistic, softmax, fm, mlp, wide_deep, deepfm, dlrm, dcn, graph or auto"""
    file: str | None = None
    """graph: what tidemill.keras.export wrote"""
    dim: int | None = None
    hidden: Sequence[int] | None = None
    bottom: Sequence[int] | None = None
    cross_layers: int | None = None
    rank: int | None = None
    layer_norm: bool | None = None
    dropout: float | None = None
    precision: str | None = None
    """float32 or bfloat16"""
    loss: str | None = None
    huber_delta: float | None = None
    init: str | None = None
    """normal or uniform"""
    init_scale: float | None = None
    _: KW_ONLY


@dataclass
class Optimizers:
    """How gradients become parameters."""

    sparse: Optimizer | None = None
    dense: Optimizer | None = None
    tables: Mapping[str, Optimizer] | None = None
    clip_norm: float | None = None
    average: Mapping[str, float] | None = None
    _: KW_ONLY


@_orders.released(
    (
        *("batch", "linger", "reduction", "staleness", "hot_rows", "hot_batches"),
        *("snapshot", "max_rows", "max_bad_rows", "parallelism", "ps", "until_end"),
    ),
    (
        *("batch", "first_batch", "linger", "reduction", "staleness", "hot_rows", "hot_batches"),
        *("snapshot", "max_rows", "max_bad_rows", "parallelism", "ps", "until_end"),
    ),
    {
        "batch": _orders.number,
        "first_batch": _orders.number,
        "linger": lambda v: _orders.text(v) and v not in ("mean", "sum"),
        "reduction": _orders.one_of("mean", "sum"),
        "staleness": _orders.number,
        "hot_rows": _orders.number,
        "hot_batches": _orders.number,
        "snapshot": lambda v: isinstance(v, Mapping),
        "max_rows": _orders.number,
        "max_bad_rows": lambda v: _orders.number(v) or _orders.text(v),
        "parallelism": _orders.number,
        "ps": _orders.number,
        "until_end": _orders.flag,
    },
)
@dataclass
class Train:
    """How the job is run."""

    batch: int | None = None
    first_batch: int | None = None
    """rows of the first batches, which grow to `batch`; default 1"""
    linger: str | None = None
    reduction: str | None = None
    """`mean` or `sum` of a batch's losses; default: the sum for optimizers that scale gradients"""
    staleness: int | None = None
    hot_rows: int | None = None
    """rows that a worker may use again within the staleness"""
    hot_batches: int | None = None
    snapshot: Mapping[str, str] | None = None
    """`{"every": "500 rows"}` or `{"every": "2s"}`"""
    max_rows: int | None = None
    max_bad_rows: int | str | None = None
    parallelism: int | None = None
    ps: int | None = None
    until_end: bool | None = None
    _: KW_ONLY
    order: str | None = None
    lanes: int | None = None
    round: int | None = None


@dataclass
class Gate:
    """What a candidate has to prove."""

    mode: str | None = None
    prove: str | None = None
    margin: float | None = None
    alpha: float | None = None
    clip: float | None = None
    """without effect: losses count whole"""
    min_examples: int | None = None
    max_examples: int | None = None
    every: str | None = None
    """time between candidates, at least, such as `"10m"`; else each snapshot is one"""
    _: KW_ONLY
    history: str | None = None


@dataclass
class Serve:
    """How the model is served."""

    max_batch: int | None = None
    keep: int | None = None
    _: KW_ONLY
    every: str | None = None
    """least time between two updates of what serves, such as `"1s"`; else as often as their cost allows"""


@dataclass
class JobSpec:
    """A job. Without features and architecture both are chosen from the topic's rows."""

    model: str
    stream: Stream
    label: Label
    features: Sequence[Feature] | None = None
    architecture: Architecture | None = None
    engine: str | None = None
    """native (the default) or tensorflow, which graphs need"""
    time: Time | None = None
    weight: str | None = None
    optimizer: Optimizers | None = None
    tables: Mapping[str, Mapping[str, Any]] | None = None
    """which rows tables have, by name: `{"embeddings": {"admit": {"after": 3}}}`"""
    train: Train | None = None
    gate: Gate | None = None
    serve: Serve | None = None
    seed: int | None = None
    shards: int | None = None
    ignore: Sequence[str] | None = None
    """columns that a job without features leaves out"""
    rules: int | None = None
    """how a model learns where no other key says it: 0 starts from 0 on the numbers as they are, 1 (the default) from what
    the labels say"""
    device: str | None = None
    """what computes gradients: cpu (the default), cuda, cuda:N or auto"""
    columns: Sequence[Memory] | None = None
    """that the job makes; `client.features` writes the table that it is trained on"""
    where: str | None = None
    """a condition, such as `"country <> 'test'"`: other rows are passed over"""
    _: KW_ONLY
    dedup: Mapping[str, Any] | None = None

    def to_dict(self) -> dict[str, Any]:
        """Returns the spec as its YAML has it, without what is None."""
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
    """A spec as text, and which field each of its lines is about."""

    text: str
    file: str
    fields: list[str] = field(default_factory=list)
    """By line, from 0; empty for a text that somebody wrote."""

    def explain(self, e: InvalidError) -> InvalidError:
        """Returns the server's error with its problems, and with fields for places."""
        problems = problems_of(str(e), self.file)
        if self.fields:
            problems = [Problem(p.text, self.fields[p.line - 1] if 0 < p.line <= len(self.fields) else "") for p in problems]
            return InvalidError("\n".join(str(p) for p in problems), problems)
        return InvalidError(str(e), problems)


Spec: TypeAlias = JobSpec | Mapping[str, Any] | str


def document(spec: Spec, file: str = "spec") -> Document:
    """Returns a spec as a document. Text is YAML, and is sent as it is."""
    if isinstance(spec, str):
        return Document(spec, file)
    if isinstance(spec, JobSpec):
        spec = spec.to_dict()
    if not isinstance(spec, Mapping):
        raise InvalidError(f"{type(spec).__name__} is no spec (give a JobSpec, a dict, or YAML)")
    d = Document("", file)
    lines: list[str] = []
    write(lines, d.fields, spec, "", 0)
    d.text = "\n".join(lines) + "\n"
    return d


KEY = re.compile(r"[A-Za-z_][A-Za-z0-9_-]*")


def write(lines: list[str], fields: list[str], v: Any, path: str, depth: int) -> None:
    """Writes a mapping or a list in block style, a value on each line, so that a line is a field."""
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
    """Quotes as JSON does, but for characters that YAML takes for the end of a line."""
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
        f"{path}: a {type(v).__name__} is no value of a spec (give text, numbers, lists and dicts)",
        [Problem(f"a {type(v).__name__} is no value of a spec", path)],
    )
