"""Reads the example rows, calls a model with them, and makes random rows like them."""

from __future__ import annotations

import inspect
import math
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any

import numpy as np
import pyarrow as pa
import torch

from .._graphfile import EXAMPLE_ROWS, Features, feature_names, refuse

Forward = Callable[[Any, Any], Any]
AS_MODEL = "give a few rows of what the model takes, as tensors or arrays"


@dataclass(eq=False)
class Column:
    """An input of the model, or one column of a matrix whose columns are different features."""

    name: str
    rows: Any  # the example's tensor
    features: list[str]
    ids: range = range(0)  # the ids that have a row in all of its tables; empty for numbers
    empty: int = 0  # the id at the empty positions of a list
    pads_front: bool = False
    keeps_last: bool = False
    is_text: bool = False  # whether the ids are those of a tokenizer

    @property
    def length(self) -> int:
        return math.prod(self.rows.shape[1:])

    @property
    def is_list(self) -> bool:
        return bool(self.ids) and self.length > 1

    @property
    def is_whole(self) -> bool:
        return not self.rows.is_floating_point() or bool((self.rows == self.rows.round()).all())


Batch = dict[Column, Any]


@dataclass
class Example:
    """Some rows of a model's inputs."""

    inputs: dict[str, list[Column]]
    call: Callable[[dict[str, Any]], Any]  # calls the model, given a tensor for each input
    targets: set[str] = field(default_factory=set)  # the inputs that the model does not get

    def __len__(self) -> int:
        return len(self.columns[0].rows)

    @property
    def columns(self) -> list[Column]:
        return [column for columns in self.inputs.values() for column in columns]

    def rows(self, at: Any = slice(None)) -> Batch:
        return {column: column.rows[at] for column in self.columns}

    def run(self, batch: Batch) -> Any:
        """Returns the model's result."""
        return self.call({name: x for name, x in self.tensors(batch).items() if name not in self.targets})

    def tensors(self, batch: Batch) -> dict[str, Any]:
        """Returns a tensor for each input. They are copies, because the model may write to them."""
        parts = {name: [batch[column] for column in columns] for name, columns in self.inputs.items()}
        return {name: torch.stack(x, 1) if len(x) > 1 else x[0].clone() for name, x in parts.items()}

    def add_target(self, name: str, rows: Any) -> str:
        """Returns the name of the input that has the rows of a target. That is a new one, unless the model gets the same rows."""
        rows = as_tensor(name, rows)
        for own, x in self.tensors(self.rows()).items():
            if x.shape == rows.shape and x.dtype == rows.dtype and bool((x == rows).all()):
                return own
        if name in self.inputs:
            raise refuse(f"target {name!r} has the name of an input, and other values", "rename one of them")
        self.inputs[name] = [Column(name, rows[torch.arange(len(self)) % len(rows)], [name])]
        self.targets.add(name)
        return name

    def join_numbers(self) -> None:
        """Makes one column of each matrix that has no ids."""
        for name, columns in self.inputs.items():
            if len(columns) > 1 and not any(column.ids for column in columns):
                self.inputs[name] = [Column(name, torch.stack([c.rows for c in columns], 1), [c.name for c in columns])]

    def sample(self, n: int) -> Batch:
        return self.rows(torch.randint(len(self), (n,)))

    def random_rows(self, n: int, shortest: int | None = None) -> Batch:
        """Returns rows of the example with other ids, and with noise in their fractions. With `shortest`, lists have any length
        from it on."""
        batch = self.sample(n)
        for column, x in batch.items():
            if column.ids:
                batch[column] = random_ids(column, x, shortest)
            elif not column.is_whole:
                batch[column] = x * (1 - 0.1 * torch.rand(x.shape))
        return batch


def random_ids(column: Column, like: Any, shortest: int | None) -> Any:
    ids = torch.randint(column.ids.start, column.ids.stop, like.shape).to(like.dtype)
    ids = torch.where(ids == column.empty, like, ids)
    filled = like != column.empty
    if column.is_list and shortest is not None:
        filled = torch.arange(column.length) < torch.linspace(shortest, column.length, len(like)).round()[:, None]
        filled = filled.flip(1) if column.pads_front else filled
        ids[ids == column.empty] = column.ids[-1] if column.ids[-1] != column.empty else column.ids[0]
    return torch.where(filled, ids, column.empty)


def read_example(model: Any, given: Any, features: Features, forward: Forward | None, keeps_all: bool) -> Example:
    """Reads a tensor, a tuple or a dict of tensors, or a table. The arguments are those of `export`. A model whose parameters
    have the names of some columns gets only those, and the other columns of a table are dropped unless `keeps_all` is set."""
    parameters = inspect.signature(model.forward).parameters.values()
    named = [p.name for p in parameters if p.kind not in (p.VAR_POSITIONAL, p.VAR_KEYWORD)]
    takes_any = any(p.kind == p.VAR_KEYWORD for p in parameters)
    if isinstance(given, (pa.Table, pa.RecordBatch)) or hasattr(given, "columns"):
        given = columns_of(given, features)
        if forward is None and not takes_any and not keeps_all and set(named) & set(given):
            given = {name: given[name] for name in named if name in given}
    is_keyed = isinstance(given, Mapping)
    several = isinstance(given, (list, tuple)) and all(hasattr(part, "shape") for part in given)
    if not is_keyed:
        parts = list(given) if several else [given]
        given = {named[i] if i < len(named) else f"x{i}": part for i, part in enumerate(parts)}
    tensors = {name: as_tensor(name, part) for name, part in given.items()}
    if len({len(rows) for rows in tensors.values()}) != 1:
        raise refuse("the inputs in example have different numbers of rows", AS_MODEL)

    def call(batch: dict[str, Any]) -> Any:
        if forward is not None:
            return forward(model, batch if is_keyed else tuple(batch.values()) if several else next(iter(batch.values())))
        if not is_keyed:
            return model(*batch.values())
        if takes_any or set(named) & set(batch):
            return model(**{name: x for name, x in batch.items() if takes_any or name in named})
        return model(batch)

    names = feature_names(list(tensors), features)
    return Example({name: split(name, rows, names[name]) for name, rows in tensors.items()}, call)


def columns_of(table: Any, features: Features) -> dict[str, Any]:
    """Returns the columns of a table, and under an input's name those that `features` gives it. Text is left out, because no
    model takes it."""
    is_arrow = isinstance(table, (pa.Table, pa.RecordBatch))
    found = {}
    for name in table.column_names if is_arrow else table.columns:
        rows = table[name].to_numpy(zero_copy_only=False) if is_arrow else table[name].to_numpy()
        if rows.dtype.kind in "biuf" or (len(rows) and np.asarray(rows[0]).dtype.kind in "biuf"):
            found[str(name)] = rows[:EXAMPLE_ROWS]
    for name, own in features.items():
        if name not in found and isinstance(own, str) and own in found:
            found[name] = found.pop(own)
        elif name not in found and not isinstance(own, str) and set(own) <= set(found):
            found[name] = np.column_stack([found.pop(feature) for feature in own])
    return found


def as_tensor(name: str, part: Any) -> Any:
    try:
        rows = part[:EXAMPLE_ROWS]
        if not isinstance(rows, torch.Tensor):
            rows = np.asarray(rows)
            rows = torch.tensor(np.array([np.asarray(row).tolist() for row in rows]) if rows.dtype == object else rows.copy())
        if not len(rows) or rows.isinf().any():
            raise ValueError("it is empty, or has infinite values")
    except (TypeError, ValueError, IndexError, KeyError) as e:
        raise refuse(f"the example of input {name!r} cannot be used: {e}", f"{AS_MODEL}, with lists of one length") from e
    rows = rows.detach().cpu()
    return rows.float() if rows.is_floating_point() else rows


def split(name: str, rows: Any, features: list[str]) -> list[Column]:
    """Returns the columns of an input."""
    if len(features) == 1:
        return [Column(name, rows, features)]
    if tuple(rows.shape[1:]) != (len(features),):
        raise refuse(
            f"input {name!r} has the shape {tuple(rows.shape)}, and {len(features)} feature names",
            "give a name for each column of a matrix, or the one name of a feature that is a list",
        )
    return [Column(feature, rows[:, i], [feature]) for i, feature in enumerate(features)]


def call_with_text(model: Any, names: list[str], padding: int) -> Forward | None:
    """Returns the function that gives the ids of one text to a model with the parameter `input_ids`, or to one without a
    parameter of the text's name. It is None for other models."""
    parameters = inspect.signature(model.forward).parameters
    if len(names) != 1 or names[0] in parameters:
        return None

    def forward(model: Any, batch: dict[str, Any]) -> Any:
        ids = batch[names[0]]
        given = batch | {"input_ids": ids, "attention_mask": (ids != padding).long()}
        named = {name: x for name, x in given.items() if name in parameters}
        return model(**named) if "input_ids" in named else model(ids, **named)

    return forward
