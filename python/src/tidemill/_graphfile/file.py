"""Reads and writes the bytes of a graph file. See docs/format/graph.md."""

from __future__ import annotations

import hashlib
import io
import json
import zipfile
from collections.abc import Sequence
from typing import Any

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from . import refuse

LIMIT = 512 << 20
MAX_NODES = 100_000

REST = ".rest"
"""Follows the name of an integer feature, in the name of what a float32 loses of it."""

OWN = {"loss": "own"}
"""The `objective` of an output whose loss the job has no formula for."""

ADDED_MEMBERS = {
    1: set(),
    2: {"outputs", "compares_rows", "trained", "small_gradient", "padding", "frozen", "rows"},
    3: {"optimizer", "objective", "keep_last", "pad_front", "strip_punctuation", "torch"},
    4: {"own_loss", "group", "wordpiece", "ordered", "takes_nan"},
}


def check_nodes(count: int) -> None:
    if count > MAX_NODES:
        raise refuse(
            f"the graph has {count} nodes, and the limit is {MAX_NODES}",
            "use shorter sequences or fewer layers: a recurrent layer adds nodes for each step",
        )


def parameters(values: Sequence[npt.NDArray[np.float32]]) -> bytes:
    """Returns the contents of the part parameters.bin."""
    return b"".join(np.ascontiguousarray(v, "<f4").tobytes() for v in values)


def table_rows(values: pa.Array, rows: npt.NDArray[np.float32]) -> bytes:
    """Returns one table's section of the part rows.bin. `values` is an array of large_string without nulls."""
    _, offset_buffer, text_buffer = values.buffers()
    offsets = np.frombuffer(offset_buffer, np.int64)[values.offset : values.offset + len(values) + 1]
    text = np.frombuffer(text_buffer or b"", np.uint8)[offsets[0] : offsets[-1]]
    lengths = np.diff(offsets).astype("<u4").view(np.uint8)
    starts = offsets[:-1] - offsets[0] + 4 * np.arange(len(values))
    is_length = np.zeros(len(lengths) + len(text), bool)
    for k in range(4):
        is_length[starts + k] = True
    section = np.empty(len(is_length), np.uint8)
    section[is_length] = lengths
    section[~is_length] = text
    return section.tobytes() + parameters([rows])


def format_of(manifest: dict[str, Any]) -> int:
    """Returns the lowest format that can hold a manifest."""
    described = [manifest, manifest["made"], *manifest["inputs"], *manifest["tables"], *manifest["parameters"]]
    members = {name for one in (*described, manifest["prediction"], *manifest.get("outputs", ())) for name in one}
    optimizer = manifest.get("optimizer", {})
    dense = optimizer.get("dense", {})
    has_rest = any(name.endswith(REST) for one in manifest["inputs"] for name in one.get("features", ()))
    has_own = any(one.get("objective") == OWN for one in manifest.get("outputs", ()))
    if has_rest or has_own or {"tables", "batch"} & set(optimizer) or {"weight_decay", "schedule"} & set(dense):
        return 4
    return max(number for number, added in ADDED_MEMBERS.items() if number == 1 or added & members)


def pack(manifest: dict[str, Any], parts: dict[str, bytes]) -> bytes:
    """Returns the bytes of a graph file. It adds the members `format` and `parts` to the stored manifest."""
    listed = [{"name": n, "bytes": len(b), "sha256": hashlib.sha256(b).hexdigest()} for n, b in parts.items()]
    head = {"format": format_of(manifest), **manifest, "parts": listed}
    entries = {"manifest.json": json.dumps(head, ensure_ascii=True, allow_nan=False, indent=1).encode(), **parts}
    sink = io.BytesIO()
    with zipfile.ZipFile(sink, "w", zipfile.ZIP_STORED) as archive:
        for name, data in entries.items():
            info = zipfile.ZipInfo(name, (1980, 1, 1, 0, 0, 0))  # a fixed time, so that the same model gives the same bytes
            info.external_attr = 0o644 << 16
            archive.writestr(info, data)
    return sink.getvalue()


def unpack(data: bytes) -> tuple[dict[str, Any], dict[str, bytes]]:
    """Returns the manifest and the parts of a graph file that `pack` wrote."""
    with zipfile.ZipFile(io.BytesIO(data)) as archive:
        parts = {name: archive.read(name) for name in archive.namelist()}
    manifest: dict[str, Any] = json.loads(parts.pop("manifest.json"))
    return manifest, parts
