"""Reads example rows: the names, shapes and types of the columns that a model takes."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import keras
import numpy as np
import pyarrow as pa
import tensorflow as tf

from .._graphfile import EXAMPLE_ROWS, Features, feature_names, refuse
from ._model import functional

AS_PREDICT = "give a few rows of what model.predict takes"


@dataclass(eq=False)
class Column:
    """One input of the user's model."""

    name: str
    rows: Any  # a numpy array; text is held as objects of type str
    features: list[str]

    @property
    def dtype(self) -> str:
        return "string" if self.rows.dtype == object else str(self.rows.dtype)


@dataclass
class Example:
    """Some rows of a model's inputs."""

    columns: list[Column]
    structure: Any  # the structure of the model's argument, whose leaves are in the order of the columns

    def __len__(self) -> int:
        return len(self.columns[0].rows)

    def pack(self, tensors: Sequence[Any]) -> Any:
        """Returns the model's argument, given a tensor for each column."""
        return keras.tree.pack_sequence_as(self.structure, list(tensors))

    def argument(self, rows: Any = slice(None)) -> Any:
        """Returns the model's argument for some of the rows."""
        return self.pack([tf.constant(c.rows[rows], c.dtype) for c in self.columns])


def without_table(given: Any) -> Any:
    """Returns a table as a dict of its columns, and other arguments as they are."""
    if isinstance(given, (pa.Table, pa.RecordBatch)):
        return {name: given[name].to_numpy(zero_copy_only=False) for name in given.column_names}
    return {str(name): given[name].to_numpy() for name in given.columns} if hasattr(given, "columns") else given


def read_example(model: Any, given: Any, features: Features) -> Example:
    """Reads arrays in the structure that the model takes, or a table with a column for each input."""
    declared = getattr(model, "inputs", None) if model.built and functional(model) else None
    given = without_table(given)
    if declared:
        structure = functional(model)._inputs_struct
        names = keys_of(structure) or [t.name for t in declared]
    elif isinstance(given, Mapping):
        names = sorted(given)
        structure = dict.fromkeys(names, 0)
    else:
        several = isinstance(given, (list, tuple)) and all(hasattr(part, "shape") for part in given)
        names = [f"x{i}" for i in range(len(given))] if several else ["x"]
        structure = type(given)(names) if several else "x"
    if isinstance(given, Mapping):
        parts = [part_of(given, name, features) for name in names]
    else:
        is_list = isinstance(given, (list, tuple)) and (len(names) > 1 or (len(given) == 1 and hasattr(given[0], "shape")))
        parts = list(given) if is_list else [given]
    if len(parts) != len(names):
        raise refuse(f"example has {len(parts)} arrays, and the model has the inputs {', '.join(names)}", AS_PREDICT)
    tensors = declared or [None] * len(names)
    arrays = [as_array(name, part, tensor) for name, part, tensor in zip(names, parts, tensors, strict=True)]
    if len({len(rows) for rows in arrays}) != 1:
        raise refuse("the inputs in example have different numbers of rows", AS_PREDICT)
    named = feature_names(names, features)
    return Example([Column(name, rows, named[name]) for name, rows in zip(names, arrays, strict=True)], structure)


def keys_of(structure: Any) -> list[str]:
    """Returns the keys of a flat dict in the order in which Keras flattens it, and no keys for another structure."""
    if not isinstance(structure, Mapping) or len(structure) != len(keras.tree.flatten(structure)):
        return []
    key_of = {id(leaf): key for key, leaf in structure.items()}
    return [key_of[id(leaf)] for leaf in keras.tree.flatten(structure)]


def part_of(given: Mapping[str, Any], name: str, features: Features) -> Any:
    """Returns an input's rows, which can also be under the names of its features."""
    if name in given:
        return given[name]
    named = features.get(name, name)
    named = [named] if isinstance(named, str) else named
    if not all(feature in given for feature in named):
        raise refuse(
            f"example has no rows for input {name!r}",
            f"it has {', '.join(given)}; name the input's columns with features={{{name!r}: [...]}}",
        )
    return given[named[0]] if len(named) == 1 else np.column_stack([given[feature] for feature in named])


def as_array(name: str, part: Any, declared: Any) -> Any:
    """Returns the first rows of an input, with the shape and type that the model has declared, if it has."""
    try:
        rows = np.asarray(part[:EXAMPLE_ROWS])
        if rows.dtype == object:
            rows = np.array([np.asarray(row).tolist() for row in rows])
        if rows.dtype.kind in "SU":
            rows = np.vectorize(lambda text: text.decode() if isinstance(text, bytes) else str(text), [object])(rows)
        elif rows.dtype == object or not len(rows):
            raise ValueError("it is empty, or has missing values that are not NaN")
        elif rows.dtype.kind == "f":
            rows = rows.astype(np.float32)
        if declared is None:
            return rows
        if (rows.dtype == object) != (declared.dtype == "string"):
            raise ValueError(f"the input takes {declared.dtype}")
        if None not in declared.shape[1:]:
            rows = rows.reshape(len(rows), *declared.shape[1:])
        return rows if rows.dtype == object else rows.astype(declared.dtype)
    except (TypeError, ValueError) as e:
        raise refuse(f"the example of input {name!r} cannot be used: {e}", f"{AS_PREDICT}, with lists of one length") from e
