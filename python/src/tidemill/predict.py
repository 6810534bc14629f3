"""Requests predictions over the Open Inference Protocol."""

from __future__ import annotations

import contextlib
import datetime
import json
import math
import time
import warnings
from collections.abc import Generator, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, ClassVar

import numpy as np
import numpy.typing as npt
import pyarrow as pa
import pyarrow.compute as pc

from . import _row, _rpc
from ._address import TLS
from ._events import flat_events, spelling
from ._pb import inference_pb2
from .columns import Rows, to_table, with_empty_member_lists
from .contributions import OUTPUT, WORDS, Contributions, contributed
from .errors import CorruptError, InvalidError, NotFoundError

WHO = "serving node"
KNOWN_FOR = 5.0  # seconds for which calls that need one request reuse a model's metadata
MOST_DECLARED = 4096  # maximum number of names in the parameter other_columns
MOST_LOGGED = 256  # maximum number of columns that are sent only for the request log
QUANTILE, STALE = "quantile_", "stale"  # prefix of a quantile's output, and the output that marks stale rows
SERIES_STATE = "series_state"  # the output that marks paused and new series
BEYOND = ".steps_beyond"  # suffix of an optional input that only a forecast has
HISTORY = "history"  # the optional input of a model that recommends, which takes the place of the user
ELEMENT_TYPES = {
    "BOOL": pa.bool_(),
    "BYTES": pa.string(),
    "FP32": pa.float32(),
    "FP64": pa.float64(),
    "INT64": pa.int64(),
    "UINT64": pa.uint64(),
}
FEW_ROWS, MANY_ROWS, REQUEST_BYTES = 256, 2048, 2 << 20  # bounds of the default size of a request
MOST_KNOWN = 256  # maximum number of (model, version) pairs in the metadata cache


@dataclass(frozen=True, eq=False)
class Predictions:
    """Predictions of one version, in the order of the rows."""

    model: str
    version: int
    """The version that answered; 0 if the constant baseline answered because no version beats it."""
    values: npt.NDArray[np.floating[Any]]
    """Probabilities of the positive class or predicted numbers, with shape `[rows]`; `[rows, classes]` for a multiclass
    model. The type is float32, or float64 for a model with `label.offset`."""
    index: Any = None
    """The index of the request's rows if they were a pandas DataFrame, else None."""
    made: pa.Table | None = None
    """With `explain=True`: the computed columns of each row, such as windowed aggregates and expressions."""
    memory_through: datetime.datetime | None = None
    """The append time of the newest row that the windowed aggregates include; None if the model has no aggregates."""
    contributions: Contributions | None = None
    """The contribution of each column, if contributions were requested."""
    classes: tuple[str, ...] = field(default=(), kw_only=True)
    """For a multiclass model: the classes along the last axis of `values`. A later version may append further classes."""
    outputs: pa.Table | None = field(default=None, kw_only=True)
    """The further outputs: a column such as `quantile_0.9` for each of `quantiles`, and `stale`, if they were requested. A model
    of anomalies always has `tail`, `alert` and `why`, one that recommends has the lists `items`, `probabilities` and `why`, and
    a forecast has `series_state`. A graph with several outputs has each under its name, as a list if it has several values."""
    steps: pa.Table | None = field(default=None, kw_only=True)
    """With `next`: the key and the time of each prediction."""

    @property
    def quantiles(self) -> npt.NDArray[np.float64]:
        """The requested quantiles of the label, with shape `[rows, quantiles]`. They are NaN if the model has none yet."""
        table = pa.table({}) if self.outputs is None else self.outputs
        columns = [table[name].to_numpy() for name in table.column_names if name.startswith(QUANTILE)]
        return np.column_stack(columns) if columns else np.zeros((len(self), 0))

    def __len__(self) -> int:
        return len(self.values)

    def __iter__(self) -> Iterator[Any]:
        return iter(self.values)

    def __getitem__(self, i: Any) -> Any:
        return self.values[i]

    def __array__(self, dtype: Any = None, copy: bool | None = None) -> npt.NDArray[Any]:
        if copy is False and dtype is not None and dtype != self.values.dtype:
            raise ValueError("converting to another dtype requires a copy")
        return np.array(self.values, dtype=dtype) if copy else np.asarray(self.values, dtype=dtype)

    def names(self) -> list[str]:
        """Returns the names of the columns of `to_arrow` and `to_pandas`."""
        if self.values.ndim == 1:
            return ["prediction"]
        return [f"prediction_{k}" for k in range(self.values.shape[1])]

    def to_arrow(self) -> pa.Table:
        """Returns the columns of `steps`, the predictions, the columns of `outputs`, and a column `version`."""
        columns = self.values.reshape(len(self.values), len(self.names()))
        arrays = [pa.array(np.ascontiguousarray(columns[:, k])) for k in range(columns.shape[1])]
        table = dict(zip(self.names(), arrays, strict=True))
        if self.outputs is not None:
            table.update(zip(self.outputs.column_names, self.outputs.columns, strict=True))
        table["version"] = pa.array(np.full(len(self.values), self.version, dtype=np.int64))
        if self.steps is None:
            return pa.table(table)
        keys = self.steps.column_names
        return pa.table([*self.steps.columns, *table.values()], names=[*keys, *(n + "_" * (n in keys) for n in table)])

    def to_pandas(self) -> Any:
        """Returns the columns of `to_arrow` as a DataFrame, with the index of the request's rows."""
        df = self.to_arrow().to_pandas()
        if self.index is not None:
            df.index = self.index
        return df


def declare(req: inference_pb2.ModelInferRequest, columns: Sequence[object]) -> None:
    """Names the columns that the rows have and the model does not read, so that a rival that reads them may take over."""
    names = [c for c in columns if isinstance(c, str) and c.isprintable() and "," not in c][:MOST_DECLARED]
    if names:
        req.parameters["other_columns"].string_param = ",".join(names)


def for_log(meta: inference_pb2.ModelMetadataResponse, others: Sequence[str]) -> list[str]:
    """Returns the columns that the model does not read, if the node logs requests. Those with text or integers are sent too,
    because one of them may be the row's id."""
    if "logged" not in meta.parameters:
        return []
    inputs = [i.name for i in (*meta.inputs, *meta.optional_inputs)]
    return [c for c in others[:MOST_LOGGED] if c.isprintable() and spelling(c, inputs, ()) is None]


def rows_per_request(meta: inference_pb2.ModelMetadataResponse, table: pa.Table) -> int:
    allowed = meta.parameters["max_rows"].int64_param if "max_rows" in meta.parameters else FEW_ROWS
    return int(max(1, min(allowed, MANY_ROWS, max(FEW_ROWS, REQUEST_BYTES * len(table) // max(1, table.nbytes)))))


class Question:
    """One call of `predict` with any number of rows. The rows are sent in chunks. The version that answers the first chunk
    answers all of them, even if another version takes over meanwhile."""

    def __init__(
        self,
        model: str,
        version: int | str | None,
        rows: Rows,
        batch_rows: int | None,
        explain: bool = False,
        contributions: bool = False,
        *,
        words: bool = False,
        context: Mapping[str, Any] | None = None,
        named: Sequence[str] = (),
        request_id: str | int | None = None,
        only: str | None = None,
    ) -> None:
        self.only = only
        self.named, self.id = list(named), "" if request_id is None else str(request_id)
        self.contributions, self.words, self.context = contributions, words, dict(context or {})
        if batch_rows is not None and batch_rows < 1:
            raise InvalidError(f"batch_rows is {batch_rows} (give 1 or more)")
        self.explain = explain
        self.model, self.rows, self.batch_rows = model, rows, batch_rows
        self.wanted = "" if version is None else str(version)
        self.number = int(self.wanted) if self.wanted.isdigit() else 0  # 0 for a label, which may move between versions

    def further(self, meta: inference_pb2.ModelMetadataResponse) -> list[str]:
        """Returns the names of the outputs that accompany the predictions: the model's usual ones, and those asked for."""
        names = [] if self.contributions or self.only else [*(o.name for o in meta.outputs[1:]), *self.named]
        return sorted(names, key=lambda name: name == SERIES_STATE)  # it comes last, as in `tidemill predict`

    def about(self) -> inference_pb2.ModelMetadataRequest:
        return inference_pb2.ModelMetadataRequest(name=self.model, version=self.wanted)

    def only_request(self, meta: inference_pb2.ModelMetadataResponse) -> inference_pb2.ModelInferRequest | None:
        """Returns the request for all rows, or None unless they are known to fit into one. It may be called again with other
        metadata."""
        if (req := self.row_request(meta)) is not None:
            return req
        requests = self.requests(meta) if 0 < known_row_count(self.rows) <= (self.batch_rows or FEW_ROWS) else []
        return requests[0] if requests else None

    def row_request(self, meta: inference_pb2.ModelMetadataResponse) -> inference_pb2.ModelInferRequest | None:
        """Returns the request for one row of plain values, or None if `requests` is needed."""
        row = None if self.explain or self.contributions or self.context or self.named else _row.single(self.rows)
        if row is None:
            return None
        inputs = {i.name: i for i in (*meta.inputs, *meta.optional_inputs)}
        fills, others = {i.name for i in meta.optional_inputs}, [c for c in row if c not in inputs]
        req = inference_pb2.ModelInferRequest(model_name=self.model, model_version=self.wanted, id=self.id)
        sent = set()
        for name, i in inputs.items():
            given = name if name in row else spelling(name, others, ())
            if given is None and name in fills:
                continue
            if given is None or len(i.shape) != 1 or (encoded := _row.encode(row[given], i.datatype)) is None:
                return None
            sent.add(given)
            datatype, data, missing = encoded
            tensor = req.inputs.add(name=name, datatype=datatype, shape=(1,))
            if missing:
                tensor.parameters["nulls"].string_param = "0"
            req.raw_input_contents.append(data)
        if not req.inputs:
            return None
        others = [c for c in others if c not in sent and row[c] is not None]
        declare(req, others)
        for c in for_log(meta, others):
            value = row[c].item() if isinstance(row[c], (np.integer, np.str_)) else row[c]
            if isinstance(value, (str, int)) and (encoded := _row.encode(value, "INT64")) is not None:
                req.inputs.add(name=c, datatype=encoded[0], shape=(1,)).parameters["for_log"].bool_param = True
                req.raw_input_contents.append(encoded[1])
        return req

    def requests(self, meta: inference_pb2.ModelMetadataResponse) -> list[inference_pb2.ModelInferRequest]:
        """Returns one request per chunk of rows, each for the wanted version. Without rows the list is empty."""
        fills = [i.name for i in meta.optional_inputs]  # the server computes these unless the rows have them
        wants = [i for i in meta.inputs if i.name not in fills]  # the event time is listed as required and as optional
        names = [i.name for i in wants]
        refuse_omitted_inputs(self.rows, meta)
        odd: dict[str, str] = {}  # errors of unconvertible columns, raised only if the model uses the column
        own = [name for name in names if spelling(name, list(self.context), names) is None]
        events = flat_events(self.rows, [*meta.inputs, *meta.optional_inputs])
        table = to_table(self.rows if events is None else events, own, odd, empty_lists=True)
        table = with_empty_member_lists(table, [i.name for i in meta.inputs if len(i.shape) == 2])
        shared = to_table([self.context], [], odd, empty_lists=True) if self.context else pa.table({})
        if both := [c for c in shared.column_names if c in table.column_names]:
            raise InvalidError(f"the rows and the context both have a column {both[0]!r} (give it in one of them)")
        columns = [*table.column_names, *shared.column_names]
        taken, given = [*names, *fills], [*columns, *(c for c in odd if c not in columns)]
        have = {name: c for name in taken if (c := spelling(name, given, taken)) is not None}
        for c in have.values():
            if c in odd:
                raise InvalidError(odd[c])
        if self.only or (HISTORY in have and "(top)" in fills):
            wants = [i for i in wants if i.name in have]
        missing = [i.name for i in wants if i.name not in have]
        if missing and (events is None or not given or is_forecast(meta)):
            raise InvalidError(f"the rows have no column {missing[0]!r} (the model needs {', '.join(names)})")
        for name in missing:
            table, have[name] = table.append_column(name, pa.nulls(len(table))), name
        inputs = [*wants, *(i for i in meta.optional_inputs if i.name in have)]
        once = {i.name for i in inputs if have[i.name] in shared.column_names}  # the server repeats these for each row
        if len(once) == len(inputs) and len(table) > 1:
            raise InvalidError("the context contains all of the model's columns (keep the candidates' columns in the rows)")
        tensors = [Tensor(i.name, i.datatype, column_of(shared if i.name in once else table, have[i.name], i)) for i in inputs]
        sent = set(have.values())
        others = [c for t in (table, shared) for c in t.column_names if c not in sent and t[c].null_count < len(t)]
        if missing and missing == names:  # the rows have no input, so the server checks that the topic has their members
            tensors += [Tensor(c, "BYTES", pa.nulls(len(table))) for c in others]
        logged = [] if missing == names else for_log(meta, others)
        for c in logged:
            values = (shared if c in shared.column_names else table).column(c)
            if pa.types.is_string(values.type) or pa.types.is_integer(values.type):
                tensors.append(Tensor(c, "INT64", values))
        once.update(c for c in logged if c in shared.column_names)
        out, size = [], self.batch_rows or rows_per_request(meta, table)
        for begin in range(0, len(table), size):
            req = inference_pb2.ModelInferRequest(model_name=self.model, model_version=self.wanted, id=self.id)
            if begin:
                req.parameters["first_row"].int64_param = begin
            declare(req, others)
            for t in tensors:
                at, n = (0, 1) if t.name in once else (begin, min(size, len(table) - begin))
                data = t.rows(at, n)
                tensor = inference_pb2.ModelInferRequest.InferInputTensor(name=t.name, datatype=t.datatype, shape=t.shape(n, at))
                if lengths := t.lengths(at, n):
                    tensor.parameters["lengths"].string_param = lengths
                if nulls := t.missing(at, n):
                    tensor.parameters["nulls"].string_param = nulls
                if t.name in missing:
                    tensor.parameters["omitted"].bool_param = True
                if t.name in logged:
                    tensor.parameters["for_log"].bool_param = True
                req.inputs.append(tensor)
                req.raw_input_contents.append(data)
            if self.only:
                req.outputs.add(name=self.only)
            if self.explain or self.named:
                for name in ["prediction", *(o.name for o in meta.optional_outputs if self.explain), *self.further(meta)]:
                    req.outputs.add(name=name)
            if self.contributions:
                req.outputs.add(name="prediction")
                if self.words:
                    req.outputs.add(name=WORDS)
                req.outputs.add(name=OUTPUT)
            out.append(req)
        return out

    def answer(
        self,
        meta: inference_pb2.ModelMetadataResponse,
        answers: Sequence[inference_pb2.ModelInferResponse],
        version: int,
    ) -> Predictions:
        if any("beyond_data_ms" in a.parameters for a in answers):
            warnings.warn(
                "rows without a time get the current time, which lies long after the newest event, "
                "so their aggregates count few rows or none; give them a time",
                RuntimeWarning,
                stacklevel=2,
            )
        parts = [decode(a) for a in answers]
        if not parts:
            shape = list(meta.outputs[0].shape) if meta.outputs else [-1]
            values: npt.NDArray[np.floating[Any]] = np.zeros([0, *shape[1:]], dtype=np.float32)
        else:
            values = np.concatenate(parts)
        index = getattr(self.rows, "index", None) if is_pandas(self.rows) else None
        made = None
        if self.explain:
            names = [o.name for o in meta.optional_outputs]
            chunks = [[column(a, i + 1, len(p)) for a, p in zip(answers, parts, strict=True)] for i in range(len(names))]
            made = pa.table({name: pa.chunked_array(c) for name, c in zip(names, chunks, strict=True) if c})
        through = [a.parameters["memory_through_ms"].int64_param for a in answers if "memory_through_ms" in a.parameters]
        memory = datetime.datetime.fromtimestamp(through[-1] / 1000, datetime.timezone.utc) if through else None
        words = [w for a, p in zip(answers, parts, strict=True) for w in column(a, 1, len(p)).to_pylist()] if self.words else []
        adds = contributed(self.model, version, answers, index, words=words) if self.contributions else None
        outputs = answers[0].outputs if answers else meta.outputs
        named = outputs[0].parameters["classes"].string_param if outputs and "classes" in outputs[0].parameters else "[]"
        classes = tuple(json.loads(named))
        further = outputs_of(meta, answers, self.further(meta))
        return Predictions(self.model, version, values, index, made, memory, adds, classes=classes, outputs=further)


def outputs_of(
    meta: inference_pb2.ModelMetadataResponse, answers: Sequence[inference_pb2.ModelInferResponse], names: Sequence[str]
) -> pa.Table | None:
    """Returns the named outputs of the answers."""
    if not names:
        return None
    listed = {o.name: o for o in meta.outputs[1:]}
    columns = {}
    for name in names:
        kind, ragged = pa.bool_() if name == STALE else pa.float64(), False
        if (o := listed.get(name)) is not None:
            kind = pa.list_(ELEMENT_TYPES[o.datatype]) if len(o.shape) == 2 else ELEMENT_TYPES[o.datatype]
            ragged = o.shape[-1] < 0
        columns[name] = pa.chunked_array([named_column(a, name, kind, empty_lists=ragged) for a in answers], kind)
    return pa.table(columns)


def named_column(a: inference_pb2.ModelInferResponse, name: str, kind: pa.DataType, *, empty_lists: bool) -> Any:
    """Decodes a named output of a response. It is null if a version without it has taken over since the metadata was read."""
    rows, places = a.outputs[0].shape[0], {o.name: i for i, o in enumerate(a.outputs)}
    return column(a, places[name], rows, empty_lists=empty_lists) if name in places else pa.nulls(rows, kind)


def named_outputs(quantiles: Iterable[float] | None, stale: bool) -> list[str]:
    """Returns the names of the outputs that the arguments `quantiles` and `stale` of `predict` ask for."""
    levels = [] if quantiles is None else [float(level) for level in quantiles]
    if not all(0 < level < 1 for level in levels) or len(set(levels)) < len(levels):
        raise InvalidError(f"quantiles is {levels} (give different shares between 0 and 1, such as [0.1, 0.9])")
    return [QUANTILE + np.format_float_positional(level) for level in levels] + [STALE] * stale


def output_flags(named: Sequence[str]) -> list[str]:
    """Returns the flags of `tidemill predict` that ask for the results of `named_outputs`."""
    return [f"--{STALE}" if name == STALE else f"--quantiles={name.removeprefix(QUANTILE)}" for name in named]


def is_forecast(meta: inference_pb2.ModelMetadataResponse) -> bool:
    return any(i.name.endswith(BEYOND) for i in meta.optional_inputs)


def refuse_omitted_inputs(rows: Rows | None, meta: inference_pb2.ModelMetadataResponse) -> None:
    """Refuses a list of rows for a forecast if some have an input and others omit it. It would be sent as a missing value."""
    if not isinstance(rows, (list, tuple)) or not is_forecast(meta):
        return
    optional = {i.name for i in meta.optional_inputs}  # the event time is listed as required and as optional
    names = [i.name for i in meta.inputs if i.name not in optional]
    given = [[c for c in row if isinstance(c, str)] for row in rows if isinstance(row, Mapping)]
    for name in names:
        omitting = [i for i, columns in enumerate(given) if spelling(name, columns, names) is None]
        if 0 < len(omitting) < len(given):
            raise InvalidError(
                f"row {omitting[0]} omits {name!r} (a forecast needs the key and the planned columns of each row; "
                "write None for an unknown planned value)"
            )


def known_row_count(rows: Rows) -> int:
    """Returns the number of rows of a table, a frame, a two-dimensional array or a list of mappings. For other rows it returns
    0, because they may come from an iterator, which can be read only once."""
    if isinstance(rows, (list, tuple)):
        return len(rows) if rows and isinstance(rows[0], Mapping) else 0
    shape: Sequence[int] = getattr(rows, "shape", ())
    return int(shape[0]) if len(shape) == 2 else 0


def is_pandas(rows: Rows) -> bool:
    return type(rows).__module__.partition(".")[0] == "pandas"


def decode(a: inference_pb2.ModelInferResponse) -> npt.NDArray[np.floating[Any]]:
    if not a.outputs or len(a.raw_output_contents) != len(a.outputs) or a.outputs[0].datatype not in ("FP32", "FP64"):
        raise CorruptError(f"the answer has {len(a.outputs)} outputs")
    wide = a.outputs[0].datatype == "FP64"
    values = np.frombuffer(a.raw_output_contents[0], dtype="<f8" if wide else "<f4")
    shape = tuple(a.outputs[0].shape)
    if len(shape) not in (1, 2) or math.prod(shape) != len(values):
        raise CorruptError(f"the answer has {len(values)} numbers of shape {list(shape)}")
    return values.reshape(shape).astype(np.float64 if wide else np.float32)


def column(a: inference_pb2.ModelInferResponse, i: int, rows: int, *, empty_lists: bool = False) -> Any:
    """Decodes output i of a response. A list without elements is null, unless `empty_lists` is set."""
    if i >= len(a.outputs):
        raise CorruptError(f"the answer has {len(a.outputs)} outputs")
    out, raw = a.outputs[i], a.raw_output_contents[i]
    if len(out.shape) != 2:
        return elements(out, raw, rows)
    padded = elements(out, raw, rows * out.shape[1])  # each row is padded with nulls to the greatest length
    lengths = np.asarray(padded.is_valid(), dtype=bool).reshape(rows, out.shape[1]).sum(axis=1)
    offsets = pa.array(np.append(0, lengths.cumsum()), pa.int32())
    return pa.ListArray.from_arrays(offsets, padded.drop_null(), mask=None if empty_lists else pa.array(lengths == 0))


def elements(out: inference_pb2.ModelInferResponse.InferOutputTensor, raw: bytes, rows: int) -> Any:
    """Decodes the raw bytes of an output that has `rows` elements."""
    nulls = out.parameters["nulls"].string_param if "nulls" in out.parameters else ""
    missing = np.zeros(rows, dtype=bool)
    missing[[int(at) for at in nulls.split(",") if at]] = True
    if out.datatype == "BYTES":
        texts, at = [], 0
        for _ in range(rows):
            size = int.from_bytes(raw[at : at + 4], "little")
            texts.append(raw[at + 4 : at + 4 + size].decode(errors="replace"))
            at += 4 + size
        return pa.array(texts, pa.string(), mask=missing)
    kind = "?" if out.datatype == "BOOL" else Tensor.NUMBERS.get(out.datatype)
    if kind is None or len(raw) != rows * np.dtype(kind).itemsize:
        raise CorruptError(f"output {out.name!r} has {len(raw)} bytes for {rows} rows of {out.datatype}")
    return pa.array(np.frombuffer(raw, dtype=kind), mask=missing)


def answered(a: inference_pb2.ModelInferResponse) -> int:
    if not a.model_version.isdigit():
        raise CorruptError(f"the answer names version {a.model_version!r}")
    return int(a.model_version)


def first(q: Question, requests: Sequence[inference_pb2.ModelInferRequest]) -> str:
    """Returns the version to request for the first chunk. Live updates change the serving model continuously, so a call with
    several requests pins the stored champion."""
    return q.wanted or ("champion" if len(requests) > 1 else "")


def one(answers: Sequence[inference_pb2.ModelInferResponse]) -> bool:
    """Reports whether one version made all answers. The constant baseline cannot be pinned, so a version may replace it
    between two chunks."""
    return len({a.model_version for a in answers}) <= 1


# The type of a column without any value, by datatype; the others are int64.
BLANK = {"BYTES": pa.string(), "BOOL": pa.bool_()}


def is_list(t: pa.DataType) -> bool:
    return bool(pa.types.is_list(t) or pa.types.is_fixed_size_list(t))


def column_of(table: pa.Table, column: str, spec: inference_pb2.ModelMetadataResponse.TensorMetadata) -> Any:
    """Returns a table's column for an input. An all-null column is given a list type if the input expects lists."""
    values = table.column(column).combine_chunks()
    if len(spec.shape) == 2 and not is_list(values.type) and values.null_count == len(values):
        return pa.nulls(len(values), pa.list_(BLANK.get(spec.datatype, pa.int64())))
    return values


class Tensor:
    """A column converted to a tensor of the Open Inference Protocol."""

    NUMBERS: ClassVar = {
        "FP64": "<f8",
        "FP32": "<f4",
        "INT64": "<i8",
        "UINT64": "<u8",
    }

    def __init__(self, name: str, datatype: str, column: Any) -> None:
        self.name, self.datatype = name, datatype
        self.sizes: Any = None  # the length of each row's list, or -1 for a missing one; None for a column without lists
        self.offsets: Any = None  # start of each row's list in data, plus the end of the last list
        if isinstance(column, pa.ChunkedArray):
            column = pa.concat_arrays(column.chunks) if column.num_chunks else pa.array([], column.type)
        if is_list(column.type):
            self.sizes = np.asarray(pc.list_value_length(column).fill_null(-1), dtype=np.int64)
            self.offsets = np.concatenate([[0], np.cumsum(np.maximum(self.sizes, 0))])
            column = column.flatten()
            if not len(column):
                column = pa.array([], BLANK.get(datatype, pa.int64()))
        if pa.types.is_floating(column.type) and datatype in ("FP32", "FP64") and pc.any(pc.is_nan(column)).as_py():
            column = pc.if_else(pc.is_nan(column), pa.scalar(None, column.type), column)  # models do not accept NaN, so send null
        self.nulls = np.flatnonzero(np.asarray(column.is_null())) if column.null_count else np.empty(0, dtype=np.int64)
        t = column.type
        if column.null_count or pa.types.is_null(t):
            column = filled(column, datatype)
            t = column.type
        self.data: Any
        if pa.types.is_temporal(t):
            self.datatype, self.data = "BYTES", with_lengths(moments(column))
        elif pa.types.is_string(t) or pa.types.is_binary(t):  # the server converts text as a topic does
            self.datatype, self.data = "BYTES", with_lengths(column)
        elif datatype == "BYTES":
            raise self.wrong(t, "text")
        elif datatype == "BOOL":
            if not pa.types.is_boolean(t):
                raise self.wrong(t, "true or false")
            self.data = np.asarray(column.cast(pa.uint8()))
        elif not (pa.types.is_integer(t) or pa.types.is_floating(t)):
            raise self.wrong(t, "a number")
        else:
            self.data = self.numbers(column, t)

    def numbers(self, column: Any, t: pa.DataType) -> Any:
        """Converts a numeric column to the tensor's data. Floats for an integer input stay floats: the server converts them,
        and reports the row if a value does not fit."""
        if pa.types.is_floating(t) and self.datatype in ("INT64", "UINT64"):
            self.datatype = "FP64"
        if pa.types.is_integer(t) and self.datatype in ("FP32", "FP64"):
            self.datatype = "UINT64" if t == pa.uint64() else "INT64"
        if self.datatype == "INT64" and t == pa.uint64():
            self.datatype = "UINT64"
        if self.datatype == "UINT64" and t != pa.uint64():
            self.datatype = "INT64"
        return np.asarray(column).astype(self.NUMBERS[self.datatype])

    def wrong(self, t: pa.DataType, want: str) -> InvalidError:
        return InvalidError(f"column {self.name!r} has values of type {t}, but the model expects {want}")

    def shape(self, rows: int, at: int = 0) -> list[int]:
        return [rows] if self.sizes is None else [rows, int(self.sizes[at : at + rows].max(initial=0))]

    def lengths(self, at: int, n: int) -> str:
        """Returns the request parameter `lengths` if the rows' lists differ in length or some are missing; otherwise ""."""
        if self.sizes is None or np.all(self.sizes[at : at + n] == self.shape(n, at)[1]):
            return ""
        return comma_separated(self.sizes[at : at + n])

    def span(self, at: int, n: int) -> tuple[int, int]:
        """Returns the start and end in `data` of the n rows from row `at`."""
        return (at, at + n) if self.offsets is None else (int(self.offsets[at]), int(self.offsets[at + n]))

    def missing(self, at: int, n: int) -> str:
        """Returns the request parameter `nulls`: the positions of missing values in the n rows from row `at`."""
        first, end = self.span(at, n)
        lo, hi = np.searchsorted(self.nulls, [first, end])
        return comma_separated(self.nulls[lo:hi] - first) if lo < hi else ""

    def rows(self, at: int, n: int) -> bytes:
        first, end = self.span(at, n)
        part = self.data[first:end]
        if isinstance(part, np.ndarray):
            return part.tobytes()
        if not len(part):
            return b""
        _, offsets, values = part.buffers()
        start, stop = np.frombuffer(offsets, np.int64)[[part.offset, part.offset + len(part)]]
        return bytes(values[start:stop])


def comma_separated(numbers: npt.NDArray[np.int64]) -> str:
    texts = pa.ListArray.from_arrays([0, len(numbers)], pa.array(numbers).cast(pa.string()))
    return str(pc.binary_join(texts, ",")[0].as_py())


def with_lengths(column: Any) -> Any:
    """Returns the values of a text column as the protocol has them: each after its length in four bytes."""
    values = column.cast(pa.large_binary())
    lengths = np.asarray(pc.binary_length(values)).astype("<u4")
    prefixes = pa.FixedSizeBinaryArray.from_buffers(pa.binary(4), len(values), [None, pa.py_buffer(lengths)])
    return pc.binary_join_element_wise(prefixes.cast(values.type), values, pa.scalar(b"", values.type))


def filled(column: Any, datatype: str) -> Any:
    """Replaces a column's nulls with placeholder values. The request lists the null positions separately."""
    t = column.type
    if pa.types.is_null(t):
        t = BLANK.get(datatype, pa.int64())
        column = column.cast(t)
    empty = "" if pa.types.is_string(t) or pa.types.is_large_string(t) else b"" if pa.types.is_binary(t) else 0
    return column.fill_null(pa.scalar(False if pa.types.is_boolean(t) else empty, type=t))


def moments(column: Any) -> Any:
    """Formats times as text, which the server converts to the unit of its column. It reads those without a zone in the job's."""
    t = column.type
    instants = pa.types.is_timestamp(t) and t.tz is not None
    clock = column.cast(pa.timestamp(t.unit if pa.types.is_timestamp(t) else "ms"))  # an instant gets its time in UTC
    return pc.strftime(clock, format="%Y-%m-%dT%H:%M:%S" + "Z" * instants)


class Predictor:
    """Requests predictions from one serving node. Safe for concurrent use."""

    def __init__(self, address: str, tls: TLS, *, timeout: float | None = None) -> None:
        self.line = _rpc.Line(WHO, address, tls, timeout=timeout)
        # The metadata cache, keyed by model and wanted version. An entry holds the metadata, the version that answered, and the
        # expiry time.
        self.known: dict[tuple[str, str], tuple[inference_pb2.ModelMetadataResponse, int, float]] = {}

    def inputs(self, model: str, version: int | str | None) -> inference_pb2.ModelMetadataResponse:
        got: inference_pb2.ModelMetadataResponse = self.line.call(_rpc.METADATA, Question(model, version, [], 1).about())
        return got

    def steps(self, q: Question) -> Generator[tuple[Any, Any], Any, Predictions]:
        """Yields each (method, request) pair that `q` needs. The caller sends in the reply, or throws in the error."""
        key = (q.model, q.wanted)
        sent = reply = None
        if known := self.known.get(key):
            meta, version, expires = known
            with contextlib.suppress(InvalidError):  # a new version may need other columns
                if time.monotonic() < expires and (sent := q.only_request(meta)) is not None:
                    reply = yield _rpc.INFER, sent
                    if answered(reply) == version:
                        return q.answer(meta, [reply], version)
        meta = yield _rpc.METADATA, q.about()
        if (req := q.only_request(meta)) is None:
            return (yield from self.chunks(q, meta))
        if reply is None or req != sent:
            reply = yield _rpc.INFER, req
        if len(self.known) >= MOST_KNOWN:
            self.known.clear()
        self.known[key] = (meta, answered(reply), time.monotonic() + KNOWN_FOR)
        return q.answer(meta, [reply], answered(reply))

    def chunks(self, q: Question, meta: inference_pb2.ModelMetadataResponse) -> Generator[tuple[Any, Any], Any, Predictions]:
        """Like `steps`, for any number of rows and without the metadata cache."""
        requests = q.requests(meta)
        while True:
            answers: list[inference_pb2.ModelInferResponse] = []
            wanted, version = first(q, requests), q.number
            try:
                for req in requests:
                    req.model_version = wanted
                    answers.append((yield _rpc.INFER, req))
                    version = answered(answers[-1])
                    wanted = str(version or "")
                if one(answers):
                    return q.answer(meta, answers, version)
            except NotFoundError:
                # The version that answered the first chunk has been unloaded. Start again with the current version.
                if q.number or not answers:
                    raise

    def ask(self, q: Question) -> Predictions:
        steps = self.steps(q)
        try:
            call = next(steps)
            while True:
                try:
                    reply = self.line.call(*call)
                except (InvalidError, NotFoundError) as e:
                    call = steps.throw(e)
                else:
                    call = steps.send(reply)
        except StopIteration as done:
            answer: Predictions = done.value
            return answer

    async def ask_async(self, q: Question) -> Predictions:
        steps = self.steps(q)
        try:
            call = next(steps)
            while True:
                try:
                    reply = await self.line.call_async(*call)
                except (InvalidError, NotFoundError) as e:
                    call = steps.throw(e)
                else:
                    call = steps.send(reply)
        except StopIteration as done:
            answer: Predictions = done.value
            return answer

    def close(self) -> None:
        self.line.close()
