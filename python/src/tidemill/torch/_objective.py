"""Reads a loss of all outputs and columns: the argument `objective`, or losses whose labels have several numbers."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

import torch

from .._graphfile import refuse
from ._example import Batch
from ._layers import Layers
from ._model import Output, Reading
from ._place import failing
from ._row_losses import ROWS, row_losses

Function = Callable[[Mapping[Output, Any], Mapping[str, Any]], Any]
"""Returns a loss, given each output in the model's shape, and each input by name."""


def read_objective(made: Reading, function: Function, judge: str | None) -> None:
    """Sets the objective of `made`, and makes the first output that it reads the prediction, unless `judge` names another."""
    outputs, columns = list(made.outputs), made.example.columns

    def flat(*arguments: Any) -> Any:
        values = {o: x.reshape(len(x), *o.shape) for o, x in zip(outputs, arguments, strict=False)}
        return function(values, made.example.tensors(dict(zip(columns, arguments[len(outputs) :], strict=True))))

    batch = made.example.sample(ROWS)
    values = [x.detach().requires_grad_() for x in made.values(batch, training=False).values()]
    remedy = "write a function of the outputs and the columns that takes any number of rows"
    with failing("the objective fails on the example", remedy):
        with Layers(made.names, lambda _, weight, __: refuse_lookup(made.names[weight]), batch_statistics=False):
            total = flat(*values, *batch.values()).sum()
        found = row_losses(flat, flat, [*values, *batch.values()])
    gradients = torch.autograd.grad(total, values, allow_unused=True) if total.requires_grad else [None] * len(values)
    read = [output for output, gradient in zip(outputs, gradients, strict=True) if gradient is not None]
    if not read:
        raise refuse("the objective does not depend on the model's outputs", "compute it from its first argument")
    first = next((output for output in read if judge in (None, output.name)), None)
    if first is None:
        raise refuse(f"judge={judge!r} is no output that the objective reads", f"name one of {', '.join(o.name for o in read)}")
    if not found.is_mean:
        made.notes.append("The objective is not the mean of its rows' losses, but the job trains on that mean.")

    def objective(given: Mapping[Output, Any], rows: Batch) -> Any:
        return found.call(*(given[output] for output in outputs), *(rows[column] for column in columns))

    first.compares_rows = found.compares_rows
    made.outputs.sort(key=lambda output: output is not first)
    made.objective, made.given = objective, [output for output in made.outputs if output in read]


def refuse_lookup(name: str) -> None:
    raise refuse(f"the objective looks up rows of {name}", "look them up in the model, and return them as an output")


def of_user(made: Reading, objective: Callable[[Any, Any], Any]) -> Function:
    """Returns the Function of the argument `objective`, which takes the outputs as the model returns them."""
    made.model.eval()
    like = made.example.run(made.example.sample(ROWS))

    def function(values: Mapping[Output, Any], rows: Mapping[str, Any]) -> Any:
        by_name = {output.name: x for output, x in values.items()}
        if isinstance(like, (tuple, list)):
            rest = iter(by_name.values())
            parts: Any = [None if part is None else next(rest) for part in like]
            return objective(type(like)(*parts) if hasattr(like, "_asdict") else type(like)(parts), rows)
        if isinstance(like, Mapping):
            return objective(by_name if type(like) is dict or not hasattr(like, "to_tuple") else type(like)(**by_name), rows)
        return objective(by_name["output"], rows)

    return function
