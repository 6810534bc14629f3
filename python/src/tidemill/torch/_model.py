"""Holds what an export has found out about a model."""

from __future__ import annotations

import contextlib
import math
import urllib.parse
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

import numpy as np
import torch

from .._graphfile import refuse
from ._example import Batch, Column, Example

Loss = Callable[[Any, Any], Any]
"""Returns the loss of each row, [N], given the values of an output, [N, width], and the labels, [N]."""

Objective = Callable[[Mapping["Output", Any], Batch], Any]
"""Returns the loss of each row, [N], given the values of all outputs and the columns."""


def array(t: Any) -> Any:
    return t.detach().to_dense().float().numpy().copy()


@dataclass(eq=False)
class Table:
    """The rows of a weight that some columns look up. If a model adds an offset to each column's ids, each has a table."""

    weight: Any
    offset: int  # the row of id 0
    padding_idx: int | None  # the row that PyTorch does not train
    columns: list[Column] = field(default_factory=list)
    name: str = ""
    ids: range = range(0)  # the ids that have a row
    values: Any = None  # a pyarrow array with the text of each id's value, or None if the rows are not exported
    unknown: int | None = None  # the id of values outside the vocabulary, if there is one

    @property
    def frozen(self) -> bool:
        return not self.weight.requires_grad

    @property
    def rows(self) -> Any:
        """A view of the table's part of the weight, as a matrix."""
        return self.weight.detach().view(len(self.weight), -1)[self.ids.start + self.offset : self.ids.stop + self.offset]

    def matrix(self) -> Any:
        """Returns a copy of the rows, in which row i is that of id i."""
        return np.pad(array(self.rows), [(self.ids.start, 0), (0, 0)])

    def trains(self, i: int) -> bool:
        return not self.frozen and i + self.offset != self.padding_idx

    @property
    def empty(self) -> int | None:
        """The id at the empty positions of the table's lists, if they have a row."""
        return next((column.empty for column in self.columns if column.is_list and column.empty in self.ids), None)

    @property
    def special_rows(self) -> dict[int, str]:
        """The ids whose rows the graph adds to the fed ones, each with the name that it has if it is trained."""
        named = {self.empty: f"{self.name}/padding_row", self.unknown: f"{self.name}/unknown_row"}
        return {i: name for i, name in named.items() if i is not None}


@dataclass
class Lookup:
    """One call of an embedding. `sources` has the table, the column and the position in it for each of a row's ids."""

    axis: int  # the dimension of the ids that has the batch's rows
    sources: list[tuple[Table, Column, int]]


@dataclass(eq=False)
class Output:
    """One output of the model."""

    name: str
    shape: tuple[int, ...]  # of one row in the model
    loss: Loss | None = None
    loss_name: str = ""
    loss_weight: float = 1.0
    compares_rows: bool = False  # whether a row's loss depends on the other rows; the first output has that of an Objective
    label: str = ""  # binary, regression or multiclass; empty without a loss
    kind: str = "value"
    activation: Callable[[Any], Any] = torch.clone  # turns the model's values into the prediction
    objective: dict[str, Any] = field(default_factory=dict)

    @property
    def width(self) -> int:
        return math.prod(self.shape)


@dataclass
class Reading:
    """A model, and what the export has found out about it."""

    model: Any
    example: Example
    names: dict[Any, str]  # the model's parameters and buffers
    sizes: list[int]  # three batch sizes that divide no other dimension
    output_names: list[str] = field(default_factory=list)  # the names of the outputs in a tuple
    outputs: list[Output] = field(default_factory=list)  # the judged one comes first
    objective: Objective | None = None  # if set, it replaces the losses of the outputs
    given: list[Output] = field(
        default_factory=list
    )  # the outputs that the judged loss reads, unless the job has a formula for it
    tables: list[Table] = field(default_factory=list)
    lookups: dict[bool, list[Lookup | None]] = field(default_factory=dict)  # in training, and not; None for a dense weight
    momenta: dict[Any, float] = field(default_factory=dict)  # of the moving statistics
    notes: list[str] = field(default_factory=list)

    @property
    def labelled(self) -> list[Output]:
        return [output for output in self.outputs if output.loss]

    def weights(self) -> dict[str, Any]:
        """Returns the trained parameters that are no tables."""
        tables = {table.weight for table in self.tables}
        return {name: t for t, name in self.names.items() if t.requires_grad and t not in tables}

    def used_weights(self) -> set[Any]:
        """Returns the trained parameters on which the outputs depend."""
        weights = [t for t in self.names if t.requires_grad]
        outputs = [x.sum() for x in self.values(self.example.sample(2), training=False).values() if x.requires_grad]
        found = torch.autograd.grad(outputs, weights, allow_unused=True) if outputs else []
        return {t for t, gradient in zip(weights, found, strict=False) if gradient is not None}

    def statistics(self) -> dict[str, Any]:
        return {self.names[t]: t for t in self.momenta}

    def dense(self) -> dict[str, Any]:
        """Returns all tensors that can be dense parameters of the graph. They share their memory with the model."""
        special = {name: t.rows[i - t.ids.start] for t in self.tables for i, name in t.special_rows.items() if t.trains(i)}
        return self.weights() | special | self.statistics()

    def run(self, batch: Batch, training: bool) -> dict[str, Any]:
        """Returns the model's outputs by name, as they are shaped in the model."""
        self.model.train(training)
        result = self.example.run(batch)
        if hasattr(result, "_asdict"):  # a named tuple
            result = result._asdict()
        elif isinstance(result, (tuple, list)):
            numbered = [f"output_{i + 1}" for i in range(len(result))]
            result = dict(zip(self.output_names if len(self.output_names) == len(result) else numbered, result, strict=True))
        elif not isinstance(result, Mapping):
            result = {"output": result}
        return {str(name): t for name, t in result.items() if t is not None}

    def values(self, batch: Batch, training: bool) -> dict[Output, Any]:
        """Returns the values of each output, [N, width]."""
        tensors = self.run(batch, training)
        return {output: tensors[output.name].reshape(-1, output.width).float() for output in self.outputs}


def names_of(model: Any) -> dict[Any, str]:
    """Returns the model's parameters and buffers with their names in the file. Refuses a model that cannot be traced."""
    if not isinstance(model, torch.nn.Module):
        raise refuse(f"the model is a {type(model).__name__}", "give a torch.nn.Module")
    named = [*model.named_parameters(), *model.named_buffers()]
    for name, t in named:
        if torch.nn.parameter.is_lazy(t):
            raise refuse(f"{name} has no shape yet", "call the model once before the export")
        if t.device.type != "cpu" or (t.requires_grad and t.dtype != torch.float32):
            raise refuse(f"{name} is {t.dtype} on {t.device}", "export model.cpu().float()")
    for name, module in model.named_modules():
        if isinstance(module, torch.jit.ScriptModule):
            raise refuse(f"module {name or 'of the model'} is TorchScript, which hides its layers", "export the original module")
        if getattr(module, "running_mean", None) is not None and not getattr(module, "momentum", 1):
            raise refuse(f"module {name} has momentum={module.momentum}", "give it a number above 0")
    return {t: urllib.parse.quote(name, safe="") for name, t in named}


@contextlib.contextmanager
def restoring(model: Any) -> Iterator[Callable[[], None]]:
    """Seeds the random generator. In the end it restores the generator and the model. It yields a function that restores the
    model earlier."""
    values = [(t, t.detach().clone()) for t in (*model.parameters(), *model.buffers())]
    modes = [(module, module.training) for module in model.modules()]

    def restore() -> None:
        for t, value in values:
            t.data.copy_(value)
        for module, mode in modes:
            module.training = mode

    with contextlib.ExitStack() as stack, torch.random.fork_rng([]), torch.enable_grad():
        stack.callback(restore)
        torch.default_generator.manual_seed(0)
        yield restore
