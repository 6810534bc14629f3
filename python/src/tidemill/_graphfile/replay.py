"""Predicts raw columns from the parts of a graph file, as a job's first version does."""

from __future__ import annotations

import contextlib
import re
import string
from collections.abc import Mapping
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
import tensorflow as tf

from .file import REST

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


def session_of(definition: Any) -> contextlib.closing[Any]:
    """Returns a session that computes a GraphDef on the CPU as it is written, as a node does."""
    with tf.Graph().as_default() as imported:
        tf.import_graph_def(definition, name="")
    config = tf.compat.v1.ConfigProto(device_count={"GPU": 0})
    config.graph_options.optimizer_options.opt_level = tf.compat.v1.OptimizerOptions.L0
    config.graph_options.rewrite_options.disable_meta_optimizer = True
    return contextlib.closing(tf.compat.v1.Session(graph=imported, config=config))


def feeds(
    manifest: Mapping[str, Any],
    parts: Mapping[str, bytes],
    tables: Mapping[str, tuple[pa.Array, Any]],
    columns: Mapping[str, Any],
) -> dict[str, Any]:
    """Returns what a worker feeds for some rows, with labels and weights of 1. `tables` holds each table's values and rows; other
    values get zeros. `columns` holds a number for each row of a numeric feature, and a list of texts for each row of a feature
    with ids."""
    fed = {}
    flat = np.frombuffer(parts.get("parameters.bin", b""), "<f4")
    for p in manifest["parameters"]:
        values, flat = np.split(flat, [int(np.prod(p["shape"]))])
        fed[p["tensor"]] = values.reshape(p["shape"])
    for one in manifest["inputs"]:
        if one["kind"] == "numbers":
            fed[one["tensor"]] = np.stack([numbers(columns, name) for name in one["features"]], 1).reshape(one["shape"])
        elif "feature" in one:
            # All inputs of a feature share its padding, which is that of the first input with one.
            padding = next(
                (i["padding"] for i in manifest["inputs"] if i.get("feature") == one["feature"] and "padding" in i), ""
            )
            texts = pa.array(
                [text for row in columns[one["feature"]] for text in positions(one, row, padding)], pa.large_string()
            )
            fed[one["tensor"]] = looked_up(texts, tables.get(one.get("table"))).reshape(one["shape"])
        elif one["kind"] != "given":
            fed[one["tensor"]] = np.ones(len(next(iter(columns.values()))))
    return fed


def numbers(columns: Mapping[str, Any], name: str) -> Any:
    """Returns a feature's numbers in float32."""
    if name in columns:
        return columns[name].astype(np.float32)
    whole = columns[name.removesuffix(REST)]
    return (whole - whole.astype(np.float32).astype(np.float64)).astype(np.float32)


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
