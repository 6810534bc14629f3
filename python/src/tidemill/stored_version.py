"""Reads versions from an object store in a directory, or from an exported file. See docs/format/version.md."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from ._weights import Ids, Weights, choose_table, feature_ids, rows_of_ids
from .errors import CorruptError, InvalidError, NotFoundError
from .snapshot import blob_bytes, find_store, matrix, read_blob, read_record, row_ids, tensor

FORMATS = (1, 2, 3, 4)


@dataclass(frozen=True, eq=False)
class StoredVersion:
    """The weights of a version, as serving loads them."""

    model: str
    number: int
    cut: tuple[int, ...]
    examples: int
    spec: Mapping[str, Any]
    tables: Mapping[str, tuple[Ids, Weights]]
    """The sparse tables by name: ascending ids with shape `[rows]`, and their weights with shape `[rows, dim]`."""
    tensors: Mapping[str, Weights]
    """The dense tensors by name, in their shape."""
    manifest: Mapping[str, Any] = field(repr=False)
    transform_state: bytes = field(default=b"", repr=False)

    def weights_of(self, feature: str, values: Sequence[Any], table: str = "") -> Weights:
        """Like `Snapshot.weights_of` with `served=True`."""
        want = feature_ids(self.spec, self.transform_state, feature, values, has_rules=self.manifest["format"] <= 3)
        return rows_of_ids(want, *self.tables[choose_table(table, self.tables)])


def load_version(path: Any, *, model: str = "", number: int | None = None) -> StoredVersion:
    """Reads a version. `path` is a node's data directory or a store's directory. Without a number it
    reads the newest version, which need not be the one that serves. `model` is needed if the store
    holds several. Every file is verified before it is used; a mismatch is a CorruptError."""
    root, _ = find_store(Path(path))
    models = sorted(p.name for p in root.glob("models/*"))
    if not model and len(models) == 1:
        model = models[0]
    if model not in models:
        raise NotFoundError(f"no model {model!r} in the store (give model=, one of: {', '.join(models)})")
    folder = root / "models" / model / "version"
    numbers = sorted(int(p.parent.name) for p in folder.glob("*/manifest.json"))
    if number is None and numbers:
        number = numbers[-1]
    if number is None or number not in numbers:
        raise NotFoundError(f"model {model!r} has no version{'' if number is None else f' {number}'}")
    what = f"version {number} of model {model!r}"
    m = read_record(folder / f"{number:09d}" / "manifest.json", f"manifest of {what}")
    if m.get("format") not in FORMATS:
        raise InvalidError(f"{what} has format {m.get('format')}, and this package reads 1 to 4 (upgrade it)")
    try:
        return assemble(root, m)
    except CorruptError as e:
        if not (folder / f"{number:09d}" / "retired.json").exists():
            raise
        raise NotFoundError(f"the files of {what} are no longer retained") from e


def from_exported(data: bytes) -> StoredVersion:
    """Reads the version in an exported file whose checksum has been verified. See docs/format/export.md."""
    header, checksum = 12, 32
    files, at = {}, header
    while at < len(data) - checksum:
        name_end = at + 8 + int.from_bytes(data[at : at + 8], "little")
        name = data[at + 8 : name_end].decode()
        at = name_end + 8 + int.from_bytes(data[name_end : name_end + 8], "little")
        files[name] = data[name_end + 8 : at]
    return assemble(files, json.loads(next(iter(files.values()))))


def assemble(root: Path | Mapping[str, bytes], m: Mapping[str, Any]) -> StoredVersion:
    blobs = m.get("blobs") or ()
    tables = {}
    for spec in m["tables"]:
        whole = {"blobs": [b for b in blobs if b["kind"] == "table" and b["table"] == spec["name"]]}
        layers = [layer for layer in m.get("layers") or () if layer["table"] == spec["name"]]
        tables[spec["name"]] = read_table(root, layers or [whole], spec["dim"])
    blocks = [
        {"tensor": name.as_py(), "first": first.as_py(), "weight": weight.values.to_numpy()}
        for t in (read_blob(root, b) for b in blobs if b["kind"] == "dense")
        for name, first, weight in zip(t["tensor"], t["first"], t["weight"], strict=True)
    ]
    v = m["version"]
    return StoredVersion(
        model=v["model"],
        number=v["version"],
        cut=tuple(v.get("cut") or ()),
        examples=v.get("examples", 0),
        spec=m["spec"],
        tables=tables,
        tensors={t["name"]: tensor(blocks, t, "weight") for t in m["tensors"]},
        manifest=m,
        transform_state=b"".join(blob_bytes(root, b) for b in blobs if b["kind"] == "transforms"),
    )


def read_table(root: Path | Mapping[str, bytes], layers: Sequence[Mapping[str, Any]], dim: int) -> tuple[Ids, Weights]:
    """Merges a table's layers, which are given oldest first. For each id, the newest layer that has it wins."""
    ids, weights, live = [np.zeros(0, np.uint64)], [np.zeros((0, dim), np.float32)], [np.zeros(0, bool)]
    for layer in reversed(layers):
        for blob in layer["blobs"]:
            t = read_blob(root, blob)
            has_rows = blob["kind"] == "table"
            ids.append(row_ids(t))
            weights.append(unpack(t, layer.get("values", ""), dim) if has_rows else np.zeros((len(t), dim), np.float32))
            live.append(np.full(len(t), has_rows))
    distinct, newest = np.unique(np.concatenate(ids), return_index=True)
    kept = np.concatenate(live)[newest]
    return distinct[kept], np.concatenate(weights)[newest[kept]]


def unpack(t: pa.Table, values: str, dim: int) -> Weights:
    """Returns the weights of a layer's file as float32."""
    if not values:
        return matrix(t, "weight")
    words = np.ascontiguousarray(pc.list_flatten(t["packed"]).to_numpy(), dtype="<u4").reshape(len(t), -1)
    out: Weights
    if values == "float16":
        out = words.view("<f2")[:, :dim].astype(np.float32)
    elif values == "bfloat16":
        out = (words.view("<u2")[:, :dim].astype(np.uint32) << np.uint32(16)).view(np.float32)
    elif values == "int8":
        out = words.view("<f4")[:, :1] * words.view(np.int8)[:, 4 : 4 + dim].astype(np.float32)
    else:
        raise InvalidError(f"a layer has values {values!r}, which this package does not read (upgrade it)")
    return out
