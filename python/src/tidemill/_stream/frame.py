"""Encodes and decodes one message of a topic. See docs/format/stream-message.md."""

from __future__ import annotations

import struct
from dataclasses import dataclass, replace

import xxhash

from ..errors import CorruptError

HEADER = struct.Struct("<2sHIQqQQ")
MAGIC = b"T\x01"
COMPACT_MAGIC = b"T\x02"
REFERENCE_MAGIC = b"T\x03"  # the same header as MAGIC, but the body refers to a segment in the object store
HAS_OTHER_KEY = 2  # flag of an append in a compact message whose key is not that of a request
MAX_KEY = 1024  # longest append key, in bytes


@dataclass(frozen=True)
class Frame:
    """A decoded message. Its rows stay encoded in `body`."""

    first: int  # offset of the first row
    rows: int  # number of rows, 1 to 2^32-1
    fingerprint: int  # fingerprint of the body's schema
    mark: int  # random number by which a retried append recognizes its own message
    key: str  # append key: "" or PREFIX/NUMBER
    body: bytes

    @property
    def next(self) -> int:
        """The offset after the last row."""
        return self.first + self.rows

    def at(self, first: int) -> Frame:
        return replace(self, first=first)

    def seal(self) -> bytes:
        """Returns the encoded message, including its checksum."""
        key = self.key.encode()
        tail = key + b"\0" * (-len(key) & 7) + self.body
        head = bytearray(HEADER.pack(MAGIC, len(key), self.rows, 0, self.first, self.fingerprint, self.mark))
        struct.pack_into("<Q", head, 8, checksum(bytes(head[:8]), bytes(head[16:]) + tail))
        return bytes(head) + tail


def checksum(seed: bytes, rest: bytes) -> int:
    return xxhash.xxh3_64_intdigest(rest, seed=int.from_bytes(seed, "little"))


def parse(data: bytes) -> Frame:
    """Decodes a message that `seal` encoded. Raises CorruptError for any other data, except for formats 2 and 3."""
    if data.startswith(COMPACT_MAGIC):
        return parse_compact(data)
    if len(data) < HEADER.size:
        raise CorruptError(f"corrupt: message has {len(data)} bytes, fewer than its header")
    magic, k, rows, check, first, fingerprint, mark = HEADER.unpack_from(data)
    if magic not in (MAGIC, REFERENCE_MAGIC):
        raise CorruptError(f"corrupt: message is of kind {data[0]:#x} version {data[1]}")
    if checksum(data[:8], data[16:]) != check:
        raise CorruptError("corrupt: message does not match its checksum")
    end = HEADER.size + k + (-k & 7)
    if k > MAX_KEY or end > len(data):
        raise CorruptError(f"corrupt: message has a key of {k} bytes")
    if rows == 0 or not 0 <= first <= 1 << 62:
        raise CorruptError(f"corrupt: message has {rows} rows from offset {first}")
    try:
        key = data[HEADER.size : HEADER.size + k].decode()
    except UnicodeDecodeError as e:
        raise CorruptError("corrupt: message has a key that is not text") from e
    if key:
        parse_key(key)
    return Frame(first, rows, fingerprint, mark, key, data[end:])


def parse_compact(data: bytes) -> Frame:
    """Decodes the header of a compact message, which is all that a producer needs. Its body is the whole message."""
    if xxhash.xxh3_64_intdigest(data[6:]) & 0xFFFFFFFF != int.from_bytes(data[2:6], "little"):
        raise CorruptError("corrupt: message does not match its checksum")
    try:
        first, at = uvarint(data, 6)
        rows, at = uvarint(data, at)
        fingerprint, mark = struct.unpack_from("<QI", data, at)
        flags, at = uvarint(data, at + 12)
        key = ""
        if flags & HAS_OTHER_KEY:
            size, at = uvarint(data, at)
            key = f"{data[at : at + size].decode()}/{uvarint(data, at + size)[0]}"
    except (IndexError, struct.error, UnicodeDecodeError) as e:
        raise CorruptError("corrupt: message has a malformed header") from e
    return Frame(first, rows, fingerprint, mark, key, data)


def uvarint(data: bytes, at: int) -> tuple[int, int]:
    """Returns the unsigned varint at a position, and the position after it."""
    value = shift = 0
    while data[at] & 0x80:
        value |= (data[at] & 0x7F) << shift
        at += 1
        shift += 7
    return value | data[at] << shift, at + 1


def parse_key(key: str) -> tuple[str, int]:
    """Splits an append key of the form PREFIX/NUMBER."""
    prefix, slash, digits = key.rpartition("/")
    if not slash or not (digits.isascii() and digits.isdigit()) or str(int(digits)) != digits:
        raise CorruptError(f"corrupt: append key {key!r} does not end in a decimal number")
    return prefix, int(digits)
