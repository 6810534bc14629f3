"""Predicts raw columns from the parts of a graph file, as a job's first version does."""

from __future__ import annotations

import re
import string
from collections.abc import Mapping
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
import tensorflow as tf

STANDARDIZE = str.maketrans(string.ascii_uppercase, string.ascii_lowercase, string.punctuation)

TOLERANCE = 1e-4
"""The largest accepted relative difference. A model and its graph compute the same float32 formulas in nearly the same order."""


def difference(a: Any, b: Any, least: float) -> float:
    """Returns the largest difference between two tensors, divided by the largest magnitude in b or by `least`, whichever is
    greater."""
    a, b = np.asarray(a, np.float64), np.asarray(b, np.float64)
    if a.shape != b.shape or not np.isfinite(a).all() or not np.isfinite(b).all():
        return float("inf")
    return float(np.abs(a - b).max() / max(np.abs(b).max(), least)) if a.size else 0.0


def run(definition: bytes, fetches: list[str], feeds: Mapping[str, Any]) -> list[Any]:
    """Evaluates tensors of a serialized GraphDef on the CPU."""
    with tf.Graph().as_default() as g:
        tf.import_graph_def(tf.compat.v1.GraphDef.FromString(definition), name="")
        with tf.compat.v1.Session(graph=g, config=tf.compat.v1.ConfigProto(device_count={"GPU": 0})) as session:
            return list(session.run(fetches, feeds))


def predict(
    manifest: Mapping[str, Any],
    parts: Mapping[str, bytes],
    tables: Mapping[str, tuple[pa.Array, Any]],
    columns: Mapping[str, Any],
) -> list[Any]:
    """Returns the outputs in the manifest's order. `tables` holds each table's values and rows; other values get zeros.
    `columns` holds a number for each row of a numeric feature, and a list of texts for each row of a feature with ids."""
    feeds = {}
    flat = np.frombuffer(parts.get("parameters.bin", b""), "<f4")
    for p in manifest["parameters"]:
        values, flat = np.split(flat, [int(np.prod(p["shape"]))])
        feeds[p["tensor"]] = values.reshape(p["shape"])
    for one in manifest["inputs"]:
        if one["kind"] == "numbers":
            feeds[one["tensor"]] = np.stack([columns[name] for name in one["features"]], 1).reshape(one["shape"])
        elif "feature" in one:
            # All inputs of a feature share its padding, which is that of the first input with one.
            padding = next(
                (i["padding"] for i in manifest["inputs"] if i.get("feature") == one["feature"] and "padding" in i), ""
            )
            texts = pa.array(
                [text for row in columns[one["feature"]] for text in positions(one, row, padding)], pa.large_string()
            )
            feeds[one["tensor"]] = looked_up(texts, tables.get(one.get("table"))).reshape(one["shape"])
    return run(parts["graph.pb"], [o["tensor"] for o in (manifest["prediction"], *manifest.get("outputs", ()))], feeds)


def positions(one: Mapping[str, Any], texts: list[str], padding: str) -> list[str | None]:
    """Returns the value at each position of an input in one row. An empty position has None."""
    length = one["shape"][1] if one["kind"] == "present" or len(one["shape"]) == 3 else 1
    if one.get("strip_punctuation"):
        texts = re.findall(r"\S+", texts[0].translate(STANDARDIZE), re.ASCII)
    elif length == 1:
        return list(texts)
    kept = [None if text in ("", padding) else text for text in (texts[-length:] if one.get("keep_last") else texts[:length])]
    empty = [None] * (length - len(kept))
    return [*empty, *kept] if one.get("pad_front") else [*kept, *empty]


def looked_up(texts: pa.Array, table: tuple[pa.Array, Any] | None) -> Any:
    """Returns the row of each text, or without a table whether there is a text."""
    if table is None:
        return texts.is_valid().to_numpy(zero_copy_only=False)
    values, rows = table
    at = pc.index_in(texts, values, skip_nulls=True).fill_null(-1).to_numpy()
    return np.where(at[:, None] < 0, 0, rows[at])
