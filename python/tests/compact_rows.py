"""Decodes the rows of a compact message, as docs/format/stream-message.md describes them."""

from __future__ import annotations

from typing import Any

import pyarrow as pa

from tidemill._stream.frame import uvarint


class Reader:
    def __init__(self, data: bytes) -> None:
        self.data, self.at = data, 0

    def take(self, n: int) -> bytes:
        self.at += n
        return self.data[self.at - n : self.at]

    def number(self) -> int:
        value, self.at = uvarint(self.data, self.at)
        return value

    def values(self, types: list[pa.DataType]) -> list[Any]:
        valid = int.from_bytes(self.take((len(types) + 7) // 8), "little")
        return [self.value(t) if valid >> k & 1 else None for k, t in enumerate(types)]

    def value(self, t: pa.DataType) -> Any:
        if pa.types.is_int64(t) or pa.types.is_timestamp(t):
            zigzag = self.number()
            return zigzag >> 1 ^ -(zigzag & 1)
        if pa.types.is_boolean(t):
            return self.take(1) != b"\0"
        if t in (pa.string(), pa.large_string(), pa.binary(), pa.large_binary()):
            return self.take(self.number())
        if pa.types.is_struct(t):
            return dict(zip([f.name for f in t], self.values([f.type for f in t]), strict=True))
        if pa.types.is_nested(t):
            return self.values([t.value_type] * self.number())
        return pa.Array.from_buffers(t, 1, [None, pa.py_buffer(self.take(t.bit_width // 8))])[0].as_py()


def decode_compact(data: bytes, schema: pa.Schema) -> pa.RecordBatch:
    r = Reader(data)
    r.take(6)
    r.number()
    rows = left = r.number()
    r.take(12)
    while left:
        head = r.number()
        left -= head >> 3
        if head & 3:
            r.take(8 if head & 1 else r.number())
            r.number()
        if head & 4:
            r.take(r.number())
    values = [dict(zip(schema.names, r.values(schema.types), strict=True)) for _ in range(rows)]
    assert r.at == len(data)
    return pa.RecordBatch.from_pylist(values, schema)
