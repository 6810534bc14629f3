"""Converts rows from pandas, polars, pyarrow, numpy and dicts to Arrow tables."""

from __future__ import annotations

import contextlib
import dataclasses
import datetime
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from decimal import Decimal
from pathlib import Path
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from ._stream.schema import check_unit_and_zone, holds_only_nulls, kept_metadata, type_name
from .errors import InvalidError

Rows = Any
"""A pyarrow Table or RecordBatch, a pandas or polars DataFrame, any other object with `__arrow_c_stream__`, a mapping of
columns, or a sequence of such tables. A sequence of rows is accepted too; each row is a mapping, a named tuple or a
dataclass."""

ACCEPTED = "pandas, polars or pyarrow tables, a dict of columns, or a list of dicts"

EXACT = 2.0**53  # from this magnitude on, a float64 cannot represent every integer
FLOAT_DIGITS = 15  # number of decimal digits that a float64 always preserves

COMMON_TYPES = frozenset(t.id for t in (pa.bool_(), pa.int64(), pa.float64(), pa.string()))  # these need no conversion

WRONG = (pa.ArrowInvalid, pa.ArrowTypeError, pa.ArrowNotImplementedError, OverflowError, TypeError, ValueError)


def write_arrow(table: pa.Table, path: Path) -> None:
    """Writes a table to an Arrow file, as input for the program `tidemill`."""
    with pa.OSFile(str(path), "wb") as out, pa.ipc.new_file(out, table.schema) as writer:
        writer.write_table(table, max_chunksize=65_536)


def to_table(data: Rows, names: Sequence[str] = (), odd: dict[str, str] | None = None, *, empty_lists: bool = False) -> pa.Table:
    """Returns rows as a table of plain types, without dictionaries, views or 64-bit offsets. Of the metadata, only units and
    zones stay. Struct members become columns named `a.b`, and a list of structs becomes one list per member.

    `names` are the column names for a two-dimensional numpy array. A column whose type topics do not support is refused; if
    `odd` is given, the column is omitted instead and `odd` receives the reason under its name. `empty_lists` keeps list
    columns that have no elements.
    """
    try:
        t = convert(data, names, odd)
    except InvalidError:
        raise
    except WRONG as e:
        raise InvalidError(f"the rows cannot be converted to a table: {e}") from e
    is_plain = not t.schema.metadata and all(f.type.id in COMMON_TYPES and not f.metadata for f in t.schema)
    while not is_plain and any(has_members(f.type) for f in t.schema):
        t = with_split_lists(t).flatten()
    seen: set[str] = set()
    for name in t.column_names:
        if name == "":
            raise InvalidError("a column has no name (name it)")
        if name in seen:
            raise InvalidError(f"column {name!r} appears twice (rename one)")
        seen.add(name)
    if is_plain:
        return t
    fields, columns = [], []
    for f, c in zip(t.schema, t.columns, strict=True):
        try:
            column = simple(f, c)
            if odd is not None and not pa.types.is_null(column.type) and not (empty_lists and column.type == pa.list_(pa.null())):
                type_name(f.name, column.type)
        except InvalidError as e:
            if odd is None:
                raise
            odd[f.name] = str(e)
            continue
        fields.append(pa.field(f.name, column.type, f.nullable, kept_metadata(f)))
        columns.append(column)
    return pa.table(columns, schema=pa.schema(fields))


def has_members(t: pa.DataType) -> bool:
    """Reports whether t is a struct with members, or a list of such structs."""
    return has_members(t.value_type) if is_list(t) else bool(pa.types.is_struct(t) and t.num_fields)


def with_split_lists(table: pa.Table) -> pa.Table:
    """Replaces each list of structs by a struct of lists."""
    for i, f in enumerate(table.schema):
        if is_list(f.type) and has_members(f.type):
            table = table.set_column(i, f.name, struct_of_lists(table.column(i).combine_chunks()))
    return table


def struct_of_lists(values: Any) -> Any:
    """Returns an array of structs, or of lists of them, as a struct with one list per member."""
    if not is_list(values.type):
        return values
    items = struct_of_lists(values.flatten())
    offsets = pa.array(np.cumsum(np.append(0, pc.list_value_length(values).fill_null(0))), pa.int32())
    lists = [pa.ListArray.from_arrays(offsets, member, mask=values.is_null()) for member in items.flatten()]
    return pa.StructArray.from_arrays(lists, [f.name for f in items.type])


def with_empty_member_lists(table: pa.Table, lists: Sequence[str]) -> pa.Table:
    """Adds those of the list columns `lists` that are members of a list without objects, such as `items.sku` for `items`."""
    for f, column in zip(table.schema, table.columns, strict=True):
        if is_list(f.type) and holds_only_nulls(f.type):
            for name in lists:
                if name.startswith(f.name + ".") and name not in table.column_names:
                    table = table.append_column(name, column)
    return table


def with_range_index(batches: Iterable[pa.RecordBatch], count: Callable[[], int]) -> Iterator[pa.RecordBatch]:
    """Yields the batches of a file, with a named pandas index that is stored only as a range in the metadata. `count` returns the
    number of the file's rows. A range of another length is ignored, as pandas does."""
    name, ids = None, range(0)
    for i, batch in enumerate(batches):
        if i == 0:
            name, ids = range_index(batch.schema)
            name = name if name and len(ids) == count() else None
        own, ids = ids[: len(batch)], ids[len(batch) :]
        yield batch.append_column(name, pa.array(own, pa.int64())) if name else batch


def range_index(schema: pa.Schema) -> tuple[str | None, range]:
    """Returns the name and the values of the pandas index in a schema's metadata. The name is None unless it is a new column."""
    for index in (schema.pandas_metadata or {}).get("index_columns", []):
        if isinstance(index, dict) and isinstance(index["name"], str) and index["name"] not in schema.names:
            return index["name"], range(index["start"], index["stop"], index["step"])
    return None, range(0)


def exact_decimals(column: Any, want: pa.DataType) -> Any:
    """Casts decimals to `want`, or to the type that keeps the digits of whole numbers which `want` would alter."""
    texts = column.cast(with_leaf(want, pa.string()))  # text parses to the nearest float; a direct cast is less exact
    values = column
    while is_list(values.type):
        values = pc.list_flatten(values)
    if values.type.precision - values.type.scale <= FLOAT_DIGITS or beyond(texts.cast(with_leaf(want, pa.float64()))) is None:
        return column.cast(want) if whole(want) else texts.cast(want)
    with contextlib.suppress(pa.ArrowInvalid):
        return column.cast(with_leaf(want, pa.int64()))
    return texts


def with_leaf(t: pa.DataType, leaf: pa.DataType) -> pa.DataType:
    """Returns t with another type for the values within its lists."""
    return pa.list_(with_leaf(t.value_type, leaf)) if is_list(t) else leaf


def holds_decimals(t: pa.DataType) -> bool:
    return holds_decimals(t.value_type) if is_list(t) else bool(pa.types.is_decimal(t))


def simple(f: pa.Field, column: Any) -> Any:
    """Casts a column to its plain type; see `plain`."""
    want = plain(f.name, f.type)
    if want == f.type:
        return column
    try:
        if pa.types.is_run_end_encoded(f.type):
            column = pa.chunked_array([pc.run_end_decode(c) for c in column.chunks], f.type.value_type)
        if isinstance(f.type, pa.UuidType):
            return pa.chunked_array([[None if v is None else str(v) for v in column.to_pylist()]], want)
        if pa.types.is_list_view(f.type) or pa.types.is_large_list_view(f.type):
            return pa.chunked_array([column.to_pylist()], want)
        if holds_decimals(column.type):
            return exact_decimals(column, want)
        return column.cast(want)
    except WRONG as e:
        raise InvalidError(f"column {f.name!r} cannot be converted to {want}: {e}") from e


def convert(data: Rows, names: Sequence[str], odd: dict[str, str] | None) -> pa.Table:
    if isinstance(data, pa.Table):
        return data
    if isinstance(data, pa.RecordBatch):
        return pa.Table.from_batches([data])
    if isinstance(data, Mapping):
        return from_columns(data, odd)
    if isinstance(data, np.ndarray):
        return from_array(data, names)
    kind = type(data).__module__.partition(".")[0]
    if kind == "pandas":
        return from_pandas(data, odd)
    if kind == "polars" and hasattr(data, "collect"):
        raise InvalidError("a LazyFrame has no rows yet (give frame.collect())")
    if kind == "polars" and hasattr(data, "columns"):
        return pa.table(arrays({name: data[name] for name in data.columns}, odd))
    if kind == "polars":
        raise InvalidError("a Series is not a table (give a DataFrame, such as series.to_frame())")
    if hasattr(data, "__arrow_c_stream__") and not hasattr(data, "__arrow_c_array__"):
        return pa.table(data)
    if isinstance(data, Sequence) and not isinstance(data, (str, bytes)):
        if data and as_mapping(data[0]) is None and hasattr(data[0], "columns"):
            return pa.concat_tables([to_table(piece, names, odd) for piece in data], promote_options="permissive")
        return from_rows(data, odd)
    raise InvalidError(f"{type(data).__name__} is not a table (give {ACCEPTED})")


def arrays(data: Mapping[str, Any], odd: dict[str, str] | None, missing: bool = False) -> dict[str, Any]:
    """Converts columns to Arrow arrays. If `odd` is given, unconvertible columns are omitted and recorded in it."""
    out = {}
    for name, values in data.items():
        try:
            out[name] = array(name, values, missing)
        except InvalidError as e:
            if odd is None:
                raise
            odd[name] = str(e)
    return out


def from_columns(data: Mapping[Any, Any], odd: dict[str, str] | None = None) -> pa.Table:
    for name, values in data.items():
        if not isinstance(name, str):
            raise InvalidError(f"column name {name!r} is not text")
        if one_value(values):
            raise InvalidError(f"column {name!r} is one value (give a list, one value for each row)")
    columns = arrays(data, odd)
    sizes = {name: len(a) for name, a in columns.items()}
    if len(set(sizes.values())) > 1:
        raise InvalidError("columns of different lengths: " + ", ".join(f"{n!r} has {k}" for n, k in sizes.items()))
    return pa.table(columns)


def one_value(v: Any) -> bool:
    """Reports whether v is a single value, not a collection of values."""
    return (
        isinstance(v, (str, bytes, Mapping))
        or getattr(v, "ndim", 1) == 0
        or not (hasattr(v, "__len__") or hasattr(v, "__iter__"))
    )


def array(name: str, values: Any, missing: bool = False) -> Any:
    """Converts a column's values to an Arrow array. In non-numeric columns, NaN, NaT and pandas' NA become null. In numeric
    columns, NaN becomes null if `missing` is set. Integers too large for int64 become uint64."""
    if isinstance(values, (pa.Array, pa.ChunkedArray)):
        return values
    if type(values).__module__.startswith("polars"):
        if str(values.dtype) in ("Object", "Int128", "UInt128"):  # Arrow lacks these polars types
            return array(name, values.to_list(), missing)
        return values.to_arrow()
    if str(getattr(values, "dtype", "")).startswith("Sparse"):
        values = np.asarray(values)
    if not hasattr(values, "__len__"):
        values = list(values)
    if isinstance(values, np.ndarray) and values.dtype.kind in "iuf" and not values.dtype.isnative:
        values = values.astype(values.dtype.newbyteorder("="))
    if getattr(values, "dtype", None) == np.longdouble:
        values = values.astype(np.float64)
    if getattr(values, "ndim", 1) == 2:  # each row is a vector
        return pa.FixedSizeListArray.from_arrays(array(name, np.ascontiguousarray(values).reshape(-1)), values.shape[1])
    check_one_kind_of_times(name, values)
    for from_pandas in (missing, True):
        with contextlib.suppress(*WRONG):
            return pa.array(values, from_pandas=True if from_pandas else None)
    kinds = {type(v) for v in values if not absent(v)}
    with contextlib.suppress(*WRONG):
        if kinds == {np.datetime64}:
            return pa.array(np.array([np.datetime64("NaT") if absent(v) else v for v in values]))
        if kinds <= {int}:
            return pa.array([None if absent(v) else v for v in values], pa.uint64())
        if kinds <= {int, float, Decimal} and not any(loses_digits(v) for v in values):
            return pa.array([None if absent(v) else float(v) for v in values], pa.float64())
    raise InvalidError(f"column {name!r} {mixture(values)}")


def loses_digits(v: Any) -> bool:
    """Reports whether v is a whole number that a float would alter."""
    return isinstance(v, (int, Decimal)) and v == round(v, 0) and float(v) != v


def check_one_kind_of_times(name: str, values: Any) -> None:
    """Refuses Python's times if some have a zone and others have none. Arrow would take the latter for UTC."""
    if not isinstance(values, (list, tuple)) and getattr(values, "dtype", None) != np.dtype(object):
        return
    if not isinstance(next((v for v in values if not absent(v)), None), datetime.datetime):
        return
    if len({v.tzinfo is None for v in values if isinstance(v, datetime.datetime) and not absent(v)}) > 1:
        raise InvalidError(f"column {name!r} has times with a zone and times without one (give all of them their zone)")


def absent(v: Any) -> bool:
    """Reports whether a value is missing: None, NaN, NaT or pandas' NA."""
    if isinstance(v, (float, np.floating, np.datetime64)):
        return bool(v != v)
    return v is None or type(v).__name__ in ("NAType", "NaTType")


def mixture(values: Any) -> str:
    """Returns the reason why values cannot form one Arrow column, for an error message."""
    firsts: dict[str, tuple[int, Any]] = {}
    numbers = []
    for i, v in enumerate(values):
        if isinstance(v, int):
            numbers.append(v)
            if not -(2**63) <= v < 2**64:
                return f"has {v} in row {i}, which does not fit in 64 bits (make it text)"
        if not absent(v):
            firsts.setdefault(type(v).__name__, (i, v))
    if len(firsts) > 1:
        seen = ", ".join(f"{kind} ({str(v)[:40]!r} in row {i})" for kind, (i, v) in list(firsts.items())[:3])
        return f"holds values of different types: {seen} (convert them to one type, for example with astype(str))"
    if numbers:
        return f"has numbers from {min(numbers)} to {max(numbers)}, which no single 64-bit type can hold (make them text)"
    return f"holds values that Arrow has no type for: {', '.join(firsts) or 'none'} (make them numbers, text or times)"


def from_rows(data: Sequence[Any], odd: dict[str, str] | None) -> pa.Table:
    names: dict[str, None] = {}
    rows = []
    for i, given in enumerate(data):
        row = as_mapping(given)
        if row is None:
            raise InvalidError(
                f"row {i} is a {type(given).__name__}, not a dict ({NAMED if is_bare(given) else f'give {ACCEPTED}'})"
            )
        rows.append(row)
        names.update(dict.fromkeys(row))
    for name in names:
        if not isinstance(name, str):
            raise InvalidError(f"column name {name!r} is not text")
    return pa.table(arrays({n: [row.get(n) for row in rows] for n in names}, odd, missing=True))


NAMED = "its values have no column names: give dicts or named tuples; with polars, use iter_rows(named=True)"


def is_bare(row: Any) -> bool:
    """Whether a row is a tuple or list of values without names."""
    return isinstance(row, (tuple, list)) and bool(row) and as_mapping(row) is None and all(map(one_value, row))


def as_mapping(row: Any) -> Mapping[Any, Any] | None:
    """Returns a row as a mapping from column names to values, or None if its values have no names."""
    if isinstance(row, Mapping):
        return row
    if isinstance(row, tuple) and len(row) == 2 and type(row[1]).__name__ == "Series" and hasattr(row[1], "items"):
        return dict(row[1].items())  # pandas' iterrows() yields (index, Series)
    if isinstance(row, tuple) and hasattr(row, "_asdict"):
        named: dict[Any, Any] = row._asdict()
        if type(row).__name__ == "Pandas":  # pandas' itertuples() adds the index as a field
            named.pop("Index", None)
        return named
    if dataclasses.is_dataclass(row) and not isinstance(row, type):
        return {f.name: getattr(row, f.name) for f in dataclasses.fields(row)}
    return None


def is_row(v: Any) -> bool:
    """Reports whether v is one row and not a table. A mapping is a row if it is empty or has a scalar value."""
    row = as_mapping(v)
    return row is not None and (not isinstance(v, Mapping) or not row or any(map(one_value, row.values())))


def from_array(data: np.ndarray[Any, Any], names: Sequence[str]) -> pa.Table:
    if data.dtype.names:
        return from_columns({n: data[n] for n in data.dtype.names})
    if data.ndim != 2:
        raise InvalidError(f"an array of {data.ndim} dimensions is not a table (give one of shape [rows, columns])")
    if not names:
        raise InvalidError(f"an array has no column names (give {ACCEPTED})")
    if data.shape[1] != len(names):
        raise InvalidError(f"the array has {data.shape[1]} columns, but {len(names)} are expected: {', '.join(names)}")
    return from_columns({n: np.ascontiguousarray(data[:, i]) for i, n in enumerate(names)})


def from_pandas(data: Any, odd: dict[str, str] | None) -> pa.Table:
    """Converts a pandas DataFrame to a table. Named index levels become the first columns."""
    if not hasattr(data, "columns"):
        raise InvalidError(
            "a Series is not a table (give a DataFrame: series.to_frame(), or df.iloc[[0]] for one row of a frame)"
        )
    for name in data.columns:
        if not isinstance(name, str):
            join = 'df.columns = ["_".join(map(str, c)) for c in df.columns]' if isinstance(name, tuple) else "df.columns = …"
            raise InvalidError(f"column name {name!r} is not text (rename it: {join})")
    if not data.columns.is_unique:
        raise InvalidError(f"column {data.columns[data.columns.duplicated()][0]!r} appears twice (rename one)")
    levels = {name: array(name, data.index.get_level_values(name).to_series()) for name in index_columns(data)}
    try:
        for name, dtype in data.dtypes.items():
            if dtype == np.dtype(object):
                check_one_kind_of_times(name, data[name])
        table = pa.Table.from_pandas(data, preserve_index=False)
    except WRONG:
        table = pa.table(arrays({name: data[name] for name in data.columns}, odd))
    return pa.table([*levels.values(), *table.columns], names=[*levels, *table.column_names])


def index_columns(data: Any) -> list[str]:
    """Returns the index levels of a pandas frame that become columns: named levels whose name no column has."""
    if type(data).__module__.partition(".")[0] != "pandas" or not hasattr(data, "columns"):
        return []
    out = [name for name in data.index.names if name is not None and name not in data.columns]
    for name in out:
        if not isinstance(name, str):
            raise InvalidError(
                f"index name {name!r} is not text (rename it: df.index.name = …, or leave it out: df.reset_index(drop=True))"
            )
        if out.count(name) > 1:
            raise InvalidError(f"index name {name!r} appears twice (rename one: df.index.names = …)")
    return out


def plain(column: str, t: pa.DataType) -> pa.DataType:
    """Returns the simplest type that topics support for the values of type t, such as string for a string dictionary."""
    if pa.types.is_dictionary(t):
        return plain(column, t.value_type)
    if pa.types.is_large_string(t) or t == pa.string_view():
        return pa.string()
    if pa.types.is_large_binary(t) or t == pa.binary_view():
        return pa.binary()
    if pa.types.is_run_end_encoded(t):
        return plain(column, t.value_type)
    if pa.types.is_large_list(t) or pa.types.is_list(t) or pa.types.is_list_view(t) or pa.types.is_large_list_view(t):
        return pa.list_(pa.field("item", plain(column, t.value_type)))
    if pa.types.is_decimal(t):
        return pa.int64() if t.scale <= 0 else pa.float64()
    if isinstance(t, pa.UuidType):
        return pa.string()
    if pa.types.is_struct(t) or pa.types.is_map(t) or pa.types.is_union(t):
        raise InvalidError(f"column {column!r} has type {t}, which cannot be a feature or label (cast it, or leave it out)")
    if pa.types.is_duration(t):
        raise InvalidError(f"column {column!r} holds durations (make them seconds: df[{column!r}].dt.total_seconds())")
    if isinstance(t, pa.BaseExtensionType):
        raise InvalidError(
            f"column {column!r} has type {t.extension_name}, which cannot be a feature or label (make it text or numbers)"
        )
    return t


def fit(table: pa.Table, schema: pa.Schema, topic: str, *, widen: bool = False) -> pa.Table:
    """Casts the table's columns to the types in `schema`. A cast that would change a value raises an error that names the
    column. With `widen`, fractional values for a column of integers, or of lists of them, stay float64, and the topic's
    column is widened later."""
    table = with_empty_member_lists(table, [f.name for f in schema if is_list(f.type)])
    fields, columns = [], []
    for f, c in zip(table.schema, table.columns, strict=True):
        at = schema.get_field_index(f.name)
        stored = schema.field(at) if at >= 0 else f
        check_unit_and_zone(stored, f, topic)
        want = stored.type
        if widen and whole(want) and decimals(c, want):
            want = widened(want)
        if f.type != want:
            c = recast(f.name, c, want, topic)
        fields.append(pa.field(f.name, want, f.nullable, stored.metadata))
        columns.append(c)
    return pa.Table.from_arrays(columns, schema=pa.schema(fields))


def widened(t: pa.DataType) -> pa.DataType:
    """Returns the type with float64 in place of its integers."""
    if not is_list(t):
        return pa.float64()
    element = t.value_field.with_type(widened(t.value_type))
    if pa.types.is_large_list(t):
        return pa.large_list(element)
    return pa.list_(element, t.list_size if pa.types.is_fixed_size_list(t) else -1)


def decimals(column: Any, want: pa.DataType) -> bool:
    """Reports whether a column has fractional values that justify widening `want`, an integer type or a list of integers. NaN,
    infinities and values from 2^53 on do not."""
    if is_list(column.type) and is_list(want):
        return decimals(pc.list_flatten(column), want.value_type)
    if is_list(want) or not pa.types.is_floating(column.type):
        return False
    if kept(column, want) is not None or beyond(column) is not None:
        return False
    return bool(pc.all(pc.is_finite(column.drop_null())).as_py())


def recast(name: str, column: Any, want: pa.DataType, topic: str) -> Any:
    have = column.type
    wrong = f"column {name!r} is {want} in topic {topic!r} and {have} here"
    numeric = pa.types.is_integer(have) or pa.types.is_floating(have)
    to_number = pa.types.is_integer(want) or pa.types.is_floating(want)
    moments = pa.types.is_timestamp(have) and pa.types.is_timestamp(want)
    if not (pa.types.is_null(have) or (numeric and to_number) or moments or same_kind(have, want)):
        raise InvalidError(f"{wrong} (cast it, or use another column name)")
    if whole(want) and (large := beyond(column)) is not None:
        raise InvalidError(
            f"{wrong}: {large[1]:.0f} in row {large[0]} may have lost digits, because floats are inexact from 2^53 on ({KEEP})"
        )
    out = kept(column, want)
    if out is not None:
        return out
    at = first_lost(column, want)
    value = column[at].as_py()
    nan = ", or use None for missing values" if value != value else ""
    raise InvalidError(f"{wrong}: {value!r} in row {at} cannot be converted (cast the column, or use another name{nan})")


def kept(column: Any, want: pa.DataType) -> Any | None:
    """Casts a column to type `want`. Returns None if the cast would change a value."""
    try:
        out = column.cast(want, safe=True)
        # Arrow silently rounds when it casts to a narrower float, so cast back and compare.
        rounds = pa.types.is_floating(want) and not pa.types.is_null(column.type)
        return None if rounds and not same(out.cast(column.type, safe=True), column) else out
    except pa.ArrowInvalid:
        return None


def first_lost(column: Any, want: pa.DataType) -> int:
    """Returns the first row whose value a cast to `want` would change. The column must have such a row."""
    at, end = 0, len(column)
    while end - at > 1:
        middle = (at + end) // 2
        # Use take, not a slice: for a slice of lists, Arrow also casts the values outside the slice.
        if kept(column.take(pa.array(range(at, middle))), want) is None:
            end = middle
        else:
            at = middle
    return at


KEEP = (
    'pandas turns whole numbers into floats where a value is missing: read the column as "Int64", '
    'as in read_csv(…, dtype={"id": "Int64"}), or as text'
)


def same(a: Any, b: Any) -> bool:
    """Reports whether two numeric columns are equal, treating NaN as equal to NaN."""
    equal = pc.equal(a, b)
    if pa.types.is_floating(b.type):
        equal = pc.or_(equal, pc.is_nan(b))
    return bool(pc.all(equal, min_count=0).as_py())


def whole(t: pa.DataType) -> bool:
    """Reports whether t is an integer type or a list of integers."""
    return bool(pa.types.is_integer(t) or (is_list(t) and whole(t.value_type)))


def beyond(column: Any) -> tuple[int, float] | None:
    """Returns the row and value of the first float of magnitude 2^53 or more, which may be a rounded integer; else None."""
    if is_list(column.type):
        found = beyond(pc.list_flatten(column))
        return found and (pc.list_parent_indices(column.combine_chunks())[found[0]].as_py(), found[1])
    if not pa.types.is_floating(column.type):
        return None
    at = pc.index(pc.greater_equal(pc.abs(column), pa.scalar(EXACT, pa.float64())), True).as_py()
    return None if at < 0 or not np.isfinite(column[at].as_py()) else (at, column[at].as_py())


def is_list(t: pa.DataType) -> bool:
    return bool(pa.types.is_list(t) or pa.types.is_large_list(t) or pa.types.is_fixed_size_list(t))


def same_kind(have: pa.DataType, want: pa.DataType) -> bool:
    def texts(t: pa.DataType) -> bool:
        return bool(pa.types.is_string(t) or pa.types.is_large_string(t))

    def blobs(t: pa.DataType) -> bool:
        return bool(pa.types.is_binary(t) or pa.types.is_large_binary(t))

    return (texts(have) and texts(want)) or (blobs(have) and blobs(want)) or (is_list(have) and is_list(want))
