"""Writes the file of a finished export, and describes it."""

from __future__ import annotations

import hashlib
import math
import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np
import pyarrow as pa

from .._replace_file import replace_file
from . import file, optional, refuse


@dataclass(frozen=True)
class Exported:
    """A description of an exported graph file."""

    path: str
    hash: str
    """The SHA-256 of the file."""
    features: tuple[str, ...]
    """The job features that the graph reads, including the targets of its loss."""
    tables: tuple[str, ...]
    parameters: int
    """The total number of values in the dense tensors."""
    rows: int
    """The number of random rows on which the graph was compared with the model."""
    loss_difference: float
    gradient_difference: float
    """The largest difference from the model, relative to the largest value of the tensor."""
    outputs: tuple[str, ...] = ()
    """The names of the outputs, beginning with the judged one; empty if the model has one output."""
    labels: tuple[str, ...] = ()
    """The names of the further outputs that have a label. The job's `more_labels` can name their columns."""
    trained: bool = False
    """Whether the job starts from trained weights, and offers them as its first version."""
    embedding_rows: int = 0
    """The number of embedding rows in the file."""
    notes: tuple[str, ...] = ()
    """The ways in which the job differs from the model, one sentence each."""
    own_loss: bool = False
    """Whether the graph computes the loss by which the gate judges it, because the job has no formula for it."""

    @property
    def architecture(self) -> dict[str, Any]:
        """The value for the spec's key `architecture`."""
        return {"kind": "graph", "file": self.path}

    def __str__(self) -> str:
        tables = ", ".join(self.tables) or "none"
        lines = [
            f"{self.path}: {self.parameters} values in dense tensors, tables: {tables}; on {self.rows} random rows the losses "
            f"differ from the model's by {self.loss_difference:.1e} at most, the gradients by {self.gradient_difference:.1e}"
        ]
        if self.own_loss:
            lines.append("The gate judges by the model's own loss, and the outputs are served as they are.")
        if self.outputs:
            first = "The prediction is" if self.own_loss else "The gate judges"
            lines.append(f"{first} output {self.outputs[0]!r}. Further outputs: {', '.join(self.outputs[1:])}.")
        if self.labels:
            lines.append(f"Further labels, by default from the columns of these names: {', '.join(self.labels)}.")
        if self.trained:
            lines.append("The model is trained: the job offers these weights as its first version.")
        if self.embedding_rows:
            lines.append(f"The file holds {self.embedding_rows} embedding rows.")
        return "\n".join([*lines, *self.notes])


def weight_parts(parameters: Mapping[str, Any], tables: Sequence[tuple[pa.Array, Any]]) -> dict[str, bytes]:
    """Returns the parts parameters.bin and rows.bin, given the dense tensors by name, and each table's values and rows."""
    for name, x in parameters.items():
        if not np.isfinite(x).all():
            raise refuse(f"variable {name!r} is not finite", "build the model again, or load finite weights")
    rows = b"".join(file.table_rows(*table) for table in tables)
    check_size(len(rows), bool(rows))
    return {"parameters.bin": file.parameters(list(parameters.values())), "rows.bin": rows}


def check_size(size: int, has_rows: bool) -> None:
    if size <= file.LIMIT:
        return
    remedy = "use smaller dense layers"
    if has_rows:
        remedy = f"give None in values for rare ids, whose rows then begin anew, or {remedy}"
    raise refuse(f"the file would have {size} bytes or more, and the limit is {file.LIMIT >> 20} MiB", remedy)


def write(path: str | os.PathLike[str], manifest: dict[str, Any], parts: dict[str, bytes], notes: Sequence[str]) -> Exported:
    """Writes a graph file. Empty parts are left out."""
    data = file.pack(manifest, optional(**parts))
    check_size(len(data), bool(parts["rows.bin"]))
    replace_file(path, data)
    named = [name for one in manifest["inputs"] for name in one.get("features", [one.get("feature")]) if name]
    named = [name for name in named if not name.endswith(file.REST)]
    further = manifest.get("outputs", [])
    return Exported(
        os.fspath(path),
        hashlib.sha256(data).hexdigest(),
        tuple(dict.fromkeys(named)),
        tuple(table["name"] for table in manifest["tables"]),
        sum(math.prod(p["shape"]) for p in manifest["parameters"]),
        manifest["check"]["rows"],
        manifest["check"]["loss"],
        manifest["check"]["gradient"],
        outputs=tuple(output["name"] for output in (manifest["prediction"], *further)) if further else (),
        labels=tuple(output["name"] for output in further if "label" in output),
        trained=manifest.get("trained", False),
        embedding_rows=sum(table.get("rows", 0) for table in manifest["tables"]),
        notes=tuple(notes),
        own_loss="own_loss" in manifest,
    )
