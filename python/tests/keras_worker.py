"""Helpers of the Keras tests. Worker runs a graph file from its bytes alone, as docs/format/graph.md describes."""

from __future__ import annotations

import os
import pathlib
import struct
from collections.abc import Mapping, Sequence
from typing import Any

import numpy as np
import pyarrow as pa
import pytest

os.environ.setdefault("KERAS_BACKEND", "tensorflow")
os.environ.setdefault("TF_CPP_MIN_LOG_LEVEL", "2")
tf = pytest.importorskip("tensorflow", reason="the export needs TensorFlow: pip install './python[keras]'")
keras = pytest.importorskip("keras")

import tidemill  # noqa: E402
from tidemill._graphfile.file import unpack  # noqa: E402
from tidemill._ids import id_of  # noqa: E402
from tidemill.keras import export  # noqa: E402

L = keras.layers


def compiled(inputs: Any, output: Any, loss: Any = "binary_crossentropy", **options: Any) -> Any:
    model = keras.Model(inputs, output)
    model.compile(loss=loss, **options)
    return model


def sigmoid(x: Any, name: str | None = None) -> Any:
    return L.Dense(1, activation="sigmoid", name=name)(x)


def ids(name: str, *shape: int) -> Any:
    return keras.Input(shape, name=name, dtype="int32")


class Worker:
    """Exports a model, and evaluates the file."""

    def __init__(self, model: Any, folder: pathlib.Path, **options: Any) -> None:
        self.exported = export(model, folder / "m.graph", **({"rows": 8, "verbose": False} | options))
        self.manifest, self.parts = unpack((folder / "m.graph").read_bytes())
        self.weights = {}
        flat = np.frombuffer(self.parts.get("parameters.bin", b""), "<f4")
        for p in self.manifest["parameters"]:
            size = int(np.prod(p["shape"]))
            self.weights[p["name"]] = flat[:size].reshape(p["shape"])
            flat = flat[size:]
        self.tables = self.read_rows(self.parts.get("rows.bin", b""))

    def read_rows(self, data: bytes) -> dict[str, dict[str, Any]]:
        tables = {}
        at = 0
        for table in self.manifest["tables"]:
            values = []
            for _ in range(table.get("rows", 0)):
                (size,) = struct.unpack_from("<I", data, at)
                values.append(data[at + 4 : at + 4 + size].decode())
                at += 4 + size
            rows = np.frombuffer(data, "<f4", len(values) * table["dim"], at).reshape(-1, table["dim"])
            at += rows.nbytes
            tables[table["name"]] = dict(zip(values, rows, strict=True))
        assert at == len(data)
        return tables

    def inputs(self, kind: str) -> list[dict[str, Any]]:
        return [one for one in self.manifest["inputs"] if one["kind"] == kind]

    def run(self, fetches: Any, columns: Mapping[str, Any]) -> Any:
        """Evaluates tensors. `columns` holds features, and other inputs under keys such as `label` and `known bought`."""
        feeds = {p["tensor"]: self.weights[p["name"]] for p in self.manifest["parameters"]}
        for one in self.manifest["inputs"]:
            key = f"{one['kind']} {one.get('name', '')}".strip()
            if one["kind"] == "numbers":
                feeds[one["tensor"]] = np.stack([columns[name] for name in one["features"]], 1).reshape(one["shape"])
            elif "feature" in one:
                feeds[one["tensor"]] = self.looked_up(one, columns[one["feature"]])
            elif key in columns:
                feeds[one["tensor"]] = columns[key]
        with tf.Graph().as_default() as g:
            tf.import_graph_def(tf.compat.v1.GraphDef.FromString(self.parts["graph.pb"]), name="")
            with tf.compat.v1.Session(graph=g) as session:
                return session.run(fetches, feeds)

    def looked_up(self, one: Mapping[str, Any], column: Sequence[Any]) -> Any:
        fed = np.zeros((len(column), *one["shape"][1:]), np.float32)
        if one["kind"] == "rows" and fed.ndim == 2:
            return [self.tables[one["table"]][str(value)] for value in column]
        for i, values in enumerate(column):
            for k, value in enumerate(np.atleast_1d(values)):
                if str(value) != one.get("padding"):
                    fed[i, k] = self.tables[one["table"]][str(value)] if one["kind"] == "rows" else 1
        return fed

    def predict(self, **columns: Any) -> Any:
        return self.run(self.manifest["prediction"]["tensor"], columns)

    def snapshot(self, features: Mapping[str, str], shift: float = 0) -> tidemill.Snapshot:
        """Returns the file's weights plus `shift` as a snapshot. `features` names each table's feature of integers."""
        tables = {}
        for name, feature in features.items():
            rows = sorted((id_of(feature, int(value)), (row + shift).tolist()) for value, row in self.tables[name].items())
            weight = pa.array([row for _, row in rows], pa.list_(pa.float32(), len(rows[0][1])))
            tables[name] = pa.table({"id": pa.array([i for i, _ in rows], pa.uint64()), "weight": weight})
        lists = {one["feature"] for one in self.inputs("rows") if len(one["shape"]) == 3 and one["shape"][1] > 1}
        spec = {"features": [{"name": name, "multi_hot" if name in lists else "hash": {}} for name in features.values()]}
        weights = {name: x + np.float32(shift) for name, x in self.weights.items()}
        return tidemill.Snapshot("j", 1, "m", (), 0, "", spec, tables, weights, {}, {}, {}, (), ())
