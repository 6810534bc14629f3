"""Folds the earlier schemas of a topic's record into their differences (docs/format/stream-message.md#the-record)."""

from __future__ import annotations

import base64
from itertools import pairwise

import pyarrow as pa

from . import schema as schemas

FOLDED = "(the topic is intact, but has a record of format 3, which needs a newer release)"
SEGMENTS = "(the topic is intact, but has messages of format 3, which need a newer release)"
DIFFERENCES = "differences"

Entry = dict[str, str]


def entry(fingerprint: str, data: bytes) -> Entry:
    return {"fingerprint": fingerprint, "schema": base64.b64encode(data).decode()}


def varint(n: int) -> bytes:
    return bytes([n]) if n < 0x80 else bytes([n & 0x7F | 0x80]) + varint(n >> 7)


def folded_if_long(entries: list[Entry], most: int) -> list[Entry]:
    """Returns the entries folded, if they are already, or if the earlier schemas take more than `most` bytes. Earlier releases
    cannot read a folded record."""
    stored = [(e["fingerprint"], base64.b64decode(e["schema"] or "")) for e in entries]
    whole = [(name, data) for name, data in stored if name != DIFFERENCES and not name.startswith("(")]
    differences = dict(stored).get(DIFFERENCES)
    if differences is None and sum(len(data) for _, data in whole[:-1]) <= most:
        return entries
    out = bytearray(differences or b"")
    for (name, earlier), (_, later) in pairwise((name, schemas.decode(data)) for name, data in whole):
        changed = [f for i, f in enumerate(earlier) if not f.equals(later.field(i), check_metadata=True)]
        narrower = schemas.encode(pa.schema(changed)) if changed else b""
        out += int(name, 16).to_bytes(8, "little") + varint(len(earlier)) + varint(len(narrower)) + narrower
    markers = [e for e in entries if e["fingerprint"].startswith("(") and e["fingerprint"] != FOLDED]
    placeholder = schemas.encode(pa.schema([("-", pa.bool_())]))
    return [*markers, entry(FOLDED, placeholder), entry(DIFFERENCES, bytes(out)), entries[-1]]
