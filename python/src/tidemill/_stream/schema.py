"""Computes the fingerprint of a topic's schema, and fits rows to the schema."""

from __future__ import annotations

import difflib

import pyarrow as pa
import pyarrow.compute as pc
import xxhash

from ..errors import CorruptError, InvalidError

MAX_COLUMNS = 4096

UNIT, ZONE = b"tidemill.unit", b"tidemill.zone"  # keys of a column's metadata; see docs/format/stream-message.md

NAMES = {
    pa.bool_(): "bool",
    pa.int8(): "int8",
    pa.int16(): "int16",
    pa.int32(): "int32",
    pa.int64(): "int64",
    pa.uint8(): "uint8",
    pa.uint16(): "uint16",
    pa.uint32(): "uint32",
    pa.uint64(): "uint64",
    pa.float16(): "float16",
    pa.float32(): "float32",
    pa.float64(): "float64",
    pa.string(): "utf8",
    pa.large_string(): "large_utf8",
    pa.binary(): "binary",
    pa.large_binary(): "large_binary",
    pa.date32(): "date32",
    pa.date64(): "date64",
}


def type_name(column: str, t: pa.DataType) -> str:
    """Returns the type's name as fingerprints spell it. An unsupported type is an InvalidError that names the column."""
    name = NAMES.get(t)
    if name is not None:
        return name
    if pa.types.is_timestamp(t):
        return f"timestamp[{t.unit}, tz={t.tz}]" if t.tz else f"timestamp[{t.unit}]"
    if pa.types.is_list(t) or pa.types.is_large_list(t) or pa.types.is_fixed_size_list(t):
        of = "large_list" if pa.types.is_large_list(t) else "list"
        size = ""
        if pa.types.is_fixed_size_list(t):
            of, size = "fixed_size_list", f"[{t.list_size}]"
        nullable = ", nullable" if t.value_field.nullable else ""
        return f"{of}<{t.value_field.name}: {type_name(column, t.value_type)}{nullable}>{size}"
    if pa.types.is_null(t):
        raise InvalidError(f"column {column!r} holds no values, so its type is unknown (cast it, or leave it out)")
    raise InvalidError(f"column {column!r} has type {t}, which topics do not support (cast it to a plain type, such as string)")


def quote(s: str) -> str:
    """Quotes a string as Go's strconv.Quote does, because fingerprints are computed from names quoted in that way."""
    short = {
        '"': '\\"',
        "\\": "\\\\",
        "\a": "\\a",
        "\b": "\\b",
        "\f": "\\f",
        "\n": "\\n",
        "\r": "\\r",
        "\t": "\\t",
        "\v": "\\v",
    }
    out = []
    for ch in s:
        code = ord(ch)
        if ch in short:
            out.append(short[ch])
        elif ch.isprintable():
            out.append(ch)
        elif code < 0x20 or code == 0x7F:
            out.append(f"\\x{code:02x}")
        elif code < 0x10000:
            out.append(f"\\u{code:04x}")
        else:
            out.append(f"\\U{code:08x}")
    return '"' + "".join(out) + '"'


def fingerprint(schema: pa.Schema) -> int:
    """Returns a hash of the columns' names, types and nullability, in order. The hash is never 0."""
    text = "".join(f"{quote(f.name)} {type_name(f.name, f.type)} {'true' if f.nullable else 'false'}\n" for f in schema)
    return max(xxhash.xxh3_64_intdigest(text.encode()), 1)


def encode(schema: pa.Schema) -> bytes:
    """Returns the schema as one Arrow IPC message."""
    return bytes(bare(schema).serialize())


def decode(data: bytes) -> pa.Schema:
    try:
        return bare(pa.ipc.read_schema(pa.py_buffer(data)))
    except (pa.ArrowInvalid, OSError) as e:
        raise CorruptError(f"corrupt: schema: {e}") from e


def bare(schema: pa.Schema) -> pa.Schema:
    """Returns the schema without the metadata that a topic does not store."""
    return pa.schema([pa.field(f.name, f.type, f.nullable, kept_metadata(f)) for f in schema])


def kept_metadata(f: pa.Field) -> dict[bytes, bytes] | None:
    """Returns a column's unit and its marker of local times, or None if it has neither."""
    return {k: v for k, v in (f.metadata or {}).items() if k in (UNIT, ZONE)} or None


def is_local(f: pa.Field) -> bool:
    """Reports whether a column of timestamps holds local times, and not instants."""
    marker = (f.metadata or {}).get(ZONE)
    return bool(marker == b"none" if marker else not f.type.tz)


def check_unit_and_zone(stored: pa.Field, f: pa.Field, topic: str) -> None:
    """Raises InvalidError if the values of column f would mean something else in the topic's column `stored`."""
    was, now = ((c.metadata or {}).get(UNIT, b"").decode() for c in (stored, f))
    if was and now and was != now:
        raise InvalidError(f"column {f.name!r} is in {was} in topic {topic!r} and in {now} here (convert the values)")
    if not (pa.types.is_timestamp(stored.type) and pa.types.is_timestamp(f.type)) or is_local(stored) == is_local(f):
        return
    if is_local(stored):
        raise InvalidError(
            f"the times in column {f.name!r} have a zone, and those of topic {topic!r} have none (make them local times of the "
            "topic's zone: .dt.tz_convert(ZONE).dt.tz_localize(None))"
        )
    raise InvalidError(
        f"the times in column {f.name!r} have no zone, and those of topic {topic!r} have one (add it: .dt.tz_localize(ZONE))"
    )


def holds_only_nulls(t: pa.DataType) -> bool:
    """Reports whether t is the type of a column without values, or of lists without values."""
    return holds_only_nulls(t.value_type) if pa.types.is_list(t) else bool(pa.types.is_null(t))


def check(schema: pa.Schema) -> None:
    """Raises InvalidError if a topic cannot be created with this schema."""
    if len(schema) == 0:
        raise InvalidError("the rows have no columns (name at least one)")
    if len(schema) > MAX_COLUMNS:
        raise InvalidError(f"the rows have {len(schema)} columns, more than {MAX_COLUMNS} (put wide features into list columns)")
    for f in schema:
        type_name(f.name, f.type)


def grown(topic: pa.Schema, rows: pa.Schema) -> pa.Schema:
    """Returns the topic's schema, extended by the columns of `rows` that it lacks. The new columns are nullable."""
    have = set(topic.names)
    new = [pa.field(f.name, f.type, metadata=kept_metadata(f)) for f in rows if f.name not in have]
    return pa.schema([*topic, *new]) if new else topic


def filled(rows: pa.Schema, topic: pa.Schema | None = None) -> pa.Schema:
    """Returns the schema `rows` without the all-null columns that the topic lacks. Their type is unknown, and they can be
    added later, since a new column is null in older rows."""
    have = set() if topic is None else set(topic.names)
    return pa.schema([f for f in rows if f.name in have or not holds_only_nulls(f.type)])


def align(table: pa.Table, schema: pa.Schema, topic: str) -> pa.Table:
    """Returns the table with the topic's columns in the topic's order, filling absent columns with nulls. The table's columns
    must already have the topic's types."""
    columns = []
    for f in schema:
        at = table.schema.get_field_index(f.name)
        if at < 0 and not f.nullable:
            near = difflib.get_close_matches(f.name, table.column_names, 1)
            hint = f"; is it {near[0]!r}?" if near else ""
            raise InvalidError(f"column {f.name!r} of topic {topic!r} is missing and not nullable (give it{hint})")
        column = table.column(at) if at >= 0 else pa.nulls(len(table), f.type)
        if not f.nullable and column.null_count:
            raise InvalidError(
                f"column {f.name!r} of topic {topic!r} is not nullable and has no value in {column.null_count} of "
                f"{len(table)} rows, such as row {pc.index(column.is_null(), True).as_py()} (fill it)"
            )
        columns.append(column)
    return pa.Table.from_arrays(columns, schema=schema)
