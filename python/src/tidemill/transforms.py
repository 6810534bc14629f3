"""Reads the learned state of a job's features, and computes the ids of values. See docs/format/transform-state.md."""

from __future__ import annotations

import bisect
import datetime as dt
import math
import struct
import unicodedata
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np
import xxhash

from ._ids import GOLDEN, MASK, mix
from .columns import absent
from .errors import CorruptError, InvalidError

NULL, OTHER, UNKNOWN = 0xD1B54A32D192ED03, 0x8CB92BA72F3D8DD7, 0xABC98388FB8FAC03
FLOAT, UINT, CROSS = 0x139408DCBBF7A44D, 0x2545F4914F6CDD1D, 0xFF51AFD7ED558CCD


@dataclass(frozen=True)
class Moments:
    """The state of `standardize`. A number x becomes (x - mean) / deviation, or 0 if the deviation is 0."""

    rows: float
    mean: float
    deviation: float


@dataclass(frozen=True)
class Edges:
    """The state of `bucketize` with quantiles. Bucket k holds the numbers x with edges[k-1] <= x < edges[k]."""

    edges: tuple[float, ...] | None
    """The bucket edges; None while they are still being learned."""


@dataclass(frozen=True)
class Words:
    """The state of a learned `vocabulary`."""

    ids: frozenset[int] | None
    """The ids of the vocabulary's values; None while they are still being learned."""


Learned = Moments | Edges | Words


@dataclass(frozen=True)
class Start:
    """A model's initial scores, estimated from the labels of up to 100,000 rows."""

    rows: float
    mean: float
    """The mean label for regression, or the share of positive labels for a binary model."""
    unit: float
    """For regression: the scale. If the model's raw output is z, it predicts mean + unit * z. It is 1 for classifiers."""
    bias: tuple[float, ...]
    """For classifiers: the log-odds or log-shares of the classes, which initialize the tensor `bias`. Empty for regression."""


class Reader:
    def __init__(self, data: bytes) -> None:
        self.data, self.at = data, 0

    def take(self, n: int) -> bytes:
        out = self.data[self.at : self.at + n]
        if len(out) < n:
            raise CorruptError("the transform state is corrupt: it is truncated")
        self.at += n
        return out

    def byte(self) -> int:
        return self.take(1)[0]

    def unsigned(self) -> int:
        return int.from_bytes(self.take(8), "little")

    def float(self) -> float:
        return float(struct.unpack("<d", self.take(8))[0])

    def count(self) -> int:
        out = shift = 0
        while True:
            b = self.byte()
            out |= (b & 0x7F) << shift
            if b < 0x80:
                return out
            shift += 7


def begin(data: bytes) -> tuple[Reader, int, bool]:
    """Checks the header of a state. Returns a reader positioned after the header, the format version, and whether the state has
    the samples of rows, which that of an exported model lacks."""
    r = Reader(data)
    if r.take(4) != b"TMtf":
        raise CorruptError("the transform state is corrupt: it does not begin with TMtf")
    version, form = r.byte(), r.byte()
    if version not in (1, 2) or form not in (0, 1):
        raise InvalidError(f"the transform state has version {version}, and this package reads 1 and 2 (upgrade it)")
    r.unsigned()  # skip the fingerprint
    return r, version, form == 0


def start(data: bytes, spec: Mapping[str, Any]) -> Start | None:
    """Reads the initial scores. Returns None if scores start from 0, or if the architecture learns its own start."""
    r, version, _ = begin(data)
    arch = spec.get("architecture") or {}
    if version == 1 or arch.get("kind") in ("graph", "auto"):
        return None
    rows, weight, mean, squares = (r.float() for _ in range(4))
    label = (spec.get("label") or {}).get("type")
    if label == "regression":
        own = arch.get("loss") == "huber" and spec.get("engine") not in (None, "", "native")
        return Start(rows, mean, 1.0 if own or not squares > 0 else math.sqrt(squares / weight), ())
    if label != "multiclass":
        ones = mean * rows
        return Start(rows, mean, 1.0, (math.log((ones + 0.5) / (max(0.0, rows - ones) + 0.5)),))
    counts = [r.float() for _ in spec["label"]["classes"]]
    shares = [((n / weight * rows if weight else 0.0) + 0.5) / (rows + 0.5 * len(counts)) for n in counts]
    return Start(rows, mean, 1.0, tuple(map(math.log, shares)))


def read(data: bytes, spec: Mapping[str, Any]) -> dict[str, Learned]:
    """Reads the state of a spec's transforms, by feature. The elements of a vector are `name[0]`, `name[1]` and so on."""
    r, version, has_samples = begin(data)
    weighs = version == 2 and bool(spec.get("weight"))
    label = spec.get("label") or {}
    if version == 2:  # skip the label statistics, which `start` reads
        r.take(8 * (4 + (len(label.get("classes") or ()) if label.get("type") == "multiclass" else 0)))
    features = spec.get("features") or ()
    out: dict[str, Learned] = {}
    for f in features:
        if f.get("standardize") is None:
            continue
        for name in [f"{f['name']}[{k}]" for k in range(f.get("length", 0))] or [f["name"]]:
            rows: float = r.float() if version == 2 else r.unsigned()
            weight = r.float() if version == 2 else rows
            mean, squares = r.float(), r.float()
            out[name] = Moments(rows, mean, math.sqrt(squares / weight) if weight else 0.0)
    for f in features:
        if (f.get("bucketize") or {}).get("quantiles"):
            frozen = r.byte()
            n = r.count() if frozen or has_samples else 0
            values = [r.float() for _ in range(n * (2 if weighs and not frozen else 1))]
            out[f["name"]] = Edges(tuple(values) if frozen else None)
    for f in features:
        if (f.get("vocabulary") or {}).get("learn_rows"):
            if r.byte():
                out[f["name"]] = Words(frozenset(r.unsigned() for _ in range(r.count())))
                continue
            out[f["name"]] = Words(None)
            if not has_samples:
                continue
            r.count()  # skip the row count
            for _ in range(r.count()):
                r.unsigned()
                if weighs:
                    r.float()
                else:
                    r.count()
    if r.at != len(data):
        raise CorruptError("the transform state is corrupt: it has trailing bytes")
    return out


def special(seed: int, tag: int) -> int:
    return mix(mix(seed ^ tag) + tag & MASK)


def number_id(seed: int, c: int) -> int:
    return mix(seed + c * GOLDEN & MASK)


def canonical(x: float) -> int:
    """Returns the 64 bits under which a number is hashed. Equal numbers give equal bits, whatever their type."""
    if math.isfinite(x) and x == int(x) and -(2**63) <= x < 2**64:
        return int(x) & MASK if x < 2**63 else mix(int(x) ^ UINT)
    return mix(struct.unpack("<Q", struct.pack("<d", x))[0] ^ FLOAT)


def composed(v: Any) -> Any:
    """Returns text in Unicode normalization form C, also inside tuples. Other values are returned unchanged."""
    if isinstance(v, tuple):
        return tuple(composed(x) for x in v)
    return unicodedata.normalize("NFC", v) if isinstance(v, str) else v


def value_id(seed: int, v: Any) -> int:
    """Returns the id of a value before it is put into a bucket or looked up in a vocabulary."""
    if absent(v):
        return special(seed, NULL)
    if isinstance(v, (str, bytes)):
        return xxhash.xxh3_64_intdigest(v.encode() if isinstance(v, str) else v, seed)
    if isinstance(v, (dt.datetime, dt.date, np.datetime64)):
        return number_id(seed, unix_ms(v) & MASK)
    if isinstance(v, (int, float, np.integer, np.floating, np.bool_)):
        return number_id(seed, canonical(v.item() if isinstance(v, np.generic) else v))
    raise InvalidError(f"{v!r} is not a valid value for a feature with ids (give text, numbers or times)")


def unix_ms(v: Any) -> int:
    if isinstance(v, dt.datetime):
        moment = v if v.tzinfo is not None else v.replace(tzinfo=dt.timezone.utc)
        return (moment - dt.datetime(1970, 1, 1, tzinfo=dt.timezone.utc)) // dt.timedelta(milliseconds=1)
    return int(np.datetime64(v, "ms").astype(np.int64))


def part_of(part: str, v: Any) -> int:
    days, ms = divmod(unix_ms(v), 24 * 3_600_000)
    if part == "hour":
        return ms // 3_600_000
    if part == "weekday":
        return (days + 4) % 7
    shown = dt.datetime(1970, 1, 1) + dt.timedelta(days=days)
    return shown.month if part == "month" else (shown.timetuple().tm_yday - 1) // 7


def id_in(features: Mapping[str, Mapping[str, Any]], learned: Mapping[str, Learned], name: str, v: Any) -> int:
    """Returns the id of a feature's value. For a cross, the value is a tuple with one element per part."""
    f = features.get(name)
    if f is None:
        raise InvalidError(f"the job has no feature {name!r} (it has {', '.join(features)})")
    seed = xxhash.xxh3_64_intdigest((f.get("ids") or name).encode())
    state = learned.get(name)
    if parts := f.get("cross"):
        if not isinstance(v, (tuple, list)) or len(v) != len(parts):
            raise InvalidError(f"feature {name!r} crosses {' and '.join(parts)} (give tuples of {len(parts)} values)")
        h = special(seed, CROSS)
        for part, x in zip(parts, v, strict=True):
            h = mix(h * GOLDEN + id_in(features, learned, part, x) & MASK)
    elif b := f.get("bucketize"):
        return bucket_id(seed, f, b, state, v)
    elif f.get("part"):
        h = special(seed, NULL) if absent(v) else number_id(seed, part_of(f["part"], v))
    elif any(f.get(key) is not None for key in ("standardize", "clip", "log1p", "impute", "length")):
        raise InvalidError(f"feature {name!r} is a number, which has no id (its weight is among the dense ones)")
    else:
        h = value_id(seed, v)
    if h == special(seed, NULL):
        return h
    if buckets := int((f.get("hash") or {}).get("buckets", 0)):
        return number_id(seed, h * buckets >> 64)
    if isinstance(state, Words):
        if state.ids is None:
            return special(seed, UNKNOWN)
        return h if h in state.ids else other_id(seed, state.ids)
    if words := (f.get("vocabulary") or {}).get("values"):
        known = {value_id(seed, w) for w in words} | {value_id(seed, x) for x in map(as_number, words) if x is not None}
        return h if h in known else special(seed, OTHER)
    return h


def other_id(seed: int, known: frozenset[int]) -> int:
    """Returns the id for values outside a learned vocabulary. The id depends on the vocabulary's contents."""
    h = special(seed, OTHER)
    for i in sorted(known):
        h = mix(h * GOLDEN + i & MASK)
    return h


def as_number(word: str) -> float | int | None:
    for kind in (int, float):
        try:
            return kind(word)
        except ValueError:
            continue
    return None


def bucket_id(seed: int, f: Mapping[str, Any], b: Mapping[str, Any], state: Learned | None, v: Any) -> int:
    if absent(v):
        return special(seed, NULL)
    x = float(v) - float(f.get("subtract") or 0)
    if clip := f.get("clip"):
        x = min(max(x, clip[0]), clip[1])
    if f.get("log1p"):
        x = math.copysign(math.log1p(abs(x)), x)
    edges: Sequence[float]
    if isinstance(state, Edges):
        if state.edges is None:
            return special(seed, UNKNOWN)
        edges = state.edges
        seed = mix(seed ^ xxhash.xxh3_64_intdigest(struct.pack(f"<{len(edges)}d", *edges)))
    elif b.get("edges"):
        edges = b["edges"]
    else:
        first, last, n = b.get("uniform") or b["geometric"]
        steps = [i / (int(n) - 1) for i in range(int(n))]
        edges = [first * (1 - t) + last * t if b.get("uniform") else first * (last / first) ** t for t in steps]
        edges[0], edges[-1] = first, last
    return number_id(seed, bisect.bisect_right(edges, x))
