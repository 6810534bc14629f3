"""Completes a graph file, and compares it with the framework's own predictions on the example and on the edges of its columns."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np
import pyarrow as pa
import tensorflow as tf

from . import optional, refuse, replay
from .graphdef import Nodes
from .replay import TOLERANCE, difference

LARGE_INTEGERS = (2**24 + 1, 1_700_000_001, 1_700_000_000_001)
"""Integers that a float32 cannot hold: the least one, and Unix times."""

MOST_ROWS = 512
"""The number of rows in a batch of edge cases."""


@dataclass
class Numbers:
    """A numeric input of the model or of its loss."""

    features: list[str]
    rows: Any  # the example's array, of the type that the model takes


@dataclass
class Rows:
    """The example in the form of a topic's columns, and the model that predicts it."""

    numbers: list[Numbers]
    texts: dict[str, list[list[str]]]  # for each feature with ids, the values in each row
    tables: dict[str, tuple[pa.Array, Any]]  # the values and the rows of each table
    predict: Callable[[Any, Sequence[Any]], list[Any]]
    """Returns the framework's outputs in the manifest's order, for some indexes of rows and with other arrays for `numbers`."""

    def __len__(self) -> int:
        return len(self.numbers[0].rows) if self.numbers else len(next(iter(self.texts.values())))


def complete(manifest: dict[str, Any], parts: dict[str, bytes], rows: Rows, remedy: str) -> list[str]:
    """Adds to a file what it needs for integers, missing numbers and lists, and returns notes. Raises InvalidError unless it then
    predicts as the model does. `remedy` is for a difference on the example itself."""
    nodes = Nodes(parts["graph.pb"])
    inputs = {i: one for i, own in enumerate(rows.numbers) for one in manifest["inputs"] if one.get("features") == own.features}
    integers = {i: nodes.keep_integers_exact(one) for i, one in inputs.items() if rows.numbers[i].rows.dtype.kind in "iu"}
    manifest["inputs"] += [rest for rest in integers.values() if rest]
    nodes.store(manifest, parts)
    notes = take_empty_lists(manifest, parts, rows)
    nodes = Nodes(parts["graph.pb"])
    if "own_loss" in manifest:
        manifest["own_loss"]["formula"] = nodes.formula(manifest["own_loss"]["tensor"], manifest)
    with opened(manifest, parts, rows) as file:
        file.compare("the example rows", remedy, Batch(rows, np.arange(len(rows))), may_fail=False)
        file.mark_ordered_lists()
        for i, one in inputs.items():
            if integers.get(i):
                file.compare_large_integers(i)
            elif i not in integers:
                file.compare_boundaries(i, nodes.thresholds(one["tensor"], (p["tensor"] for p in manifest["parameters"])))
                one |= optional(takes_nan=nodes.tests_for_nan(one["tensor"]) and file.features_that_take_nan(i))
    return notes


class Batch:
    """Copies of some example rows, which may be changed."""

    def __init__(self, rows: Rows, at: Any) -> None:
        self.at = at % len(rows)
        self.numbers = [own.rows[self.at] for own in rows.numbers]
        self.texts = {feature: [lists[i] for i in self.at] for feature, lists in rows.texts.items()}

    def matrix(self, i: int) -> Any:
        """Returns a view of a numeric input, with a column for each feature."""
        return self.numbers[i].reshape(len(self.at), -1)


@contextlib.contextmanager
def opened(manifest: Mapping[str, Any], parts: Mapping[str, bytes], rows: Rows) -> Iterator[File]:
    with replay.session_of(tf.compat.v1.GraphDef.FromString(parts["graph.pb"])) as session:
        yield File(manifest, parts, rows, session)


@dataclass
class File:
    """Computes a graph file from raw columns, as a job's first version does."""

    manifest: Mapping[str, Any]
    parts: Mapping[str, bytes]
    rows: Rows
    session: Any

    @property
    def outputs(self) -> list[Mapping[str, Any]]:
        return [self.manifest["prediction"], *self.manifest.get("outputs", ())]

    def run(self, batch: Batch, tensors: Sequence[str] = ()) -> list[Any]:
        """Returns some tensors, by default the outputs, with a row for each of the batch's."""
        columns: dict[str, Any] = dict(batch.texts)
        for i, own in enumerate(self.rows.numbers):
            columns |= dict(zip(own.features, batch.matrix(i).T, strict=True))
        fed = replay.feeds(self.manifest, self.parts, self.rows.tables, columns)
        return list(self.session.run(list(tensors) or [output["tensor"] for output in self.outputs], fed))

    def compare(self, what: str, remedy: str, batch: Batch, may_fail: bool = True) -> None:
        """Refuses a file that differs from the model on the rows for which that has finite outputs."""
        n = len(batch.at)
        try:
            wanted = [x.reshape(n, -1) for x in self.rows.predict(batch.at, batch.numbers)]
        except Exception:  # the model is the user's code, and need not take such values
            if may_fail:
                return
            raise
        good = np.isfinite(np.hstack(wanted)).all(axis=1)
        try:
            found = self.run(batch)
        except tf.errors.InvalidArgumentError as e:
            raise refuse(f"on {what}, the file fails although the model does not: {e.message.splitlines()[-1]}", remedy) from e
        for output, got, want in zip(self.outputs, found, wanted, strict=True):
            if not (off := difference(got.reshape(n, -1)[good], want[good], 0.01)) <= TOLERANCE:
                name = output.get("name", "output")
                raise refuse(
                    f"on {what}, output {name!r} of the file differs from the model's by {off:.1e} of the largest", remedy
                )

    def name(self, i: int) -> str:
        features = self.rows.numbers[i].features
        return repr(features[0]) + " …" * (len(features) > 1)

    def compare_large_integers(self, i: int) -> None:
        for large in LARGE_INTEGERS:
            batch = Batch(self.rows, np.arange(16))
            if large + int(batch.numbers[i].max()) <= np.iinfo(batch.numbers[i].dtype).max:
                batch.numbers[i] += large
                self.compare(f"integers near {large} in {self.name(i)}", "compute with them in a column of the job", batch)

    def compare_boundaries(self, i: int, thresholds: Any) -> None:
        """Compares the numbers at which a bucket may end: the thresholds, and their multiples as people write them."""
        own = self.rows.numbers[i].rows
        constants = thresholds[np.isfinite(thresholds) & (thresholds != 0)]
        steps = np.outer(np.concatenate([constants, 1 / constants]), np.arange(-20, 101)).ravel()
        edges = np.concatenate([thresholds, [float(f"{x:.6g}") for x in steps[: 100 * MOST_ROWS]]]).astype(np.float32)
        edges = edges[(edges >= np.nanmin(own)) & (edges <= np.nanmax(own))]
        edges = np.array(list(dict.fromkeys(edges))[:MOST_ROWS])
        if len(edges):
            batch = Batch(self.rows, np.arange(max(2, len(edges))))
            batch.matrix(i)[:] = edges[:, None]
            self.compare(f"the boundaries of buckets of {self.name(i)}", "compute the bucket in a column of the job", batch)

    def features_that_take_nan(self, i: int) -> list[str]:
        """Returns the features of an input for which a NaN gives finite outputs and a finite loss. It compares these outputs."""
        features = self.rows.numbers[i].features
        is_vector = features[0].endswith("[0]")
        taken = []
        for at in [slice(None)] if is_vector else [slice(k, k + 1) for k in range(len(features))]:
            batch = Batch(self.rows, np.arange(4))
            batch.matrix(i)[:2, at] = np.nan
            if self.is_finite(batch, [self.manifest["loss"], *(output["tensor"] for output in self.outputs)]):
                self.compare(
                    f"missing values of {self.name(i)}", "replace them with where(isnan(x), …) before other steps", batch
                )
                taken += features[at]
        return taken

    def is_finite(self, batch: Batch, tensors: Sequence[str]) -> bool | None:
        """Reports whether some tensors are finite. It is None if the graph fails on the batch."""
        try:
            return all(np.isfinite(x).all() for x in self.run(batch, tensors))
        except tf.errors.InvalidArgumentError:
            return None

    def lists(self) -> dict[str, list[dict[str, Any]]]:
        """Returns the inputs of each feature that is a list of values."""
        found: dict[str, list[dict[str, Any]]] = {}
        for one in self.manifest["inputs"]:
            if one["kind"] == "present" or (one["kind"] == "rows" and len(one["shape"]) == 3):
                found.setdefault(one["feature"], []).append(one)
        return {feature: inputs for feature, inputs in found.items() if inputs[0]["shape"][1] > 1}

    def mark_ordered_lists(self) -> None:
        """Marks the lists whose order changes an output."""
        for feature, inputs in self.lists().items():
            if inputs[0].get("strip_punctuation") or inputs[0].get("wordpiece"):
                continue
            batch = Batch(self.rows, np.arange(len(self.rows)))
            lists = [[text for text in row if text not in ("", inputs[0].get("padding"))] for row in batch.texts[feature]]
            batch.texts[feature] = lists
            before = self.run(batch)
            batch.texts[feature] = [row[::-1] for row in lists]
            if any(TOLERANCE < difference(a, b, 0.01) < np.inf for a, b in zip(self.run(batch), before, strict=True)):
                for one in inputs:
                    one["ordered"] = True

    def takes_empty(self, feature: str) -> bool | None:
        """Reports whether the outputs and the gradients are finite if a feature has no values in some rows; see `is_finite`."""
        batch = Batch(self.rows, np.arange(4))
        batch.texts[feature][:2] = [[""], [""]]
        gradients = [one["gradient"] for one in self.manifest["parameters"] if "gradient" in one]
        return self.is_finite(batch, [*(output["tensor"] for output in self.outputs), *gradients])


def take_empty_lists(manifest: dict[str, Any], parts: dict[str, bytes], rows: Rows) -> list[str]:
    """Mends a graph that is not finite for a list without ids, such as a new user's history, and returns notes."""
    with opened(manifest, parts, rows) as file:
        lists = {feature: inputs[0] for feature, inputs in file.lists().items() if not inputs[0].get("wordpiece")}
        broken = [feature for feature in lists if not file.takes_empty(feature)]
    if not broken:
        return []
    nodes = Nodes(parts["graph.pb"])
    nodes.mend_empty_lists(one["tensor"] for one in manifest["inputs"] if one["kind"] == "present")
    nodes.store(manifest, parts)
    notes = []
    with opened(manifest, parts, rows) as file:
        for feature in broken:
            is_finite = file.takes_empty(feature)
            is_padded = any(text in ("", lists[feature].get("padding")) for row in rows.texts[feature] for text in row)
            if is_finite is False and is_padded:
                raise refuse(
                    f"the model's output or gradient is not finite if {feature!r} has no values, as for a new user",
                    "mask with -1e9 and not with -inf, and give such a list a value of its own with where",
                )
            said = "the mean of its values, and the attention to them, are 0" if is_finite else "the row fails, as in the model"
            notes.append(f"If {feature!r} has no values, {said}.")
    return notes
