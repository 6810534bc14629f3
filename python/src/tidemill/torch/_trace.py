"""Traces a model into one graph that holds the forward pass, the loss and the gradients."""

from __future__ import annotations

import itertools
import math
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

import torch

from .._graphfile import refuse
from .._graphfile.file import check_nodes
from .._graphfile.values import MAX_DENSE
from ._dropout import U64
from ._example import Batch, Column
from ._ids import SHIFTED, check_result, computed_ids
from ._layers import Layers
from ._merge import Merger
from ._model import Lookup, Output, Reading, Table
from ._nodes import Node, broadcast, cast, const, needed, op, placeholder, where
from ._place import failing
from ._record import Recorder, Value
from ._rewrites import Rewriting, plain_ops

Key = tuple[str, Any]
"""Identifies a tensor of the graph by its role and its subject.

Fed tensors: ("numbers", column), ("present", column), ("rows", (table, column)), ("label", output), ("known", output),
("weight", None), ("keys", None), ("given", output) and ("parameter", name).

Fetched tensors: ("prediction", output), ("loss", None), ("own_loss", None) and ("contribution", name); also ("gradient", key) and
("small_gradient", key), with the key of a parameter, of rows or of a given output."""


@dataclass
class Graph:
    """A GraphDef, with the names of its tensors."""

    definition: Any
    feeds: dict[Key, str]  # only the placeholders that the graph uses
    shapes: dict[Key, list[int]]  # of the feeds, with -1 for the batch
    fetches: dict[Key, str]
    dropouts: list[int]  # the batch's axis in each dropout call
    values_per_row: int  # the number of values that the graph computes for each row


def trace(made: Reading) -> Graph:
    """Traces a model into a Graph. Raises InvalidError with the reason if the model is unsupported."""
    sizes = (made.sizes[0], made.sizes[1])
    with failing("the model cannot be traced", "write that part of the model with other ops"):
        first, second = (Tracer(made, n) for n in sizes)
        results, others = first.results(), second.results()
    for node in results.values():
        check_result(node)
    nodes = needed(*results.values())
    # A weight that no result reads has a gradient of zeros, and is left out.
    feeds = {key: node for key, node in first.feeds.items() if node in nodes or key[1] in made.statistics()}
    kept = [key for key in results if "gradient" not in key[0] or key[1] in feeds]
    read = needed(results["prediction", made.outputs[0]])
    batched = [node for key, node in feeds.items() if key[0] != "parameter" and node in read]
    if not batched:
        raise refuse("the prediction depends on no input", "give the model's inputs in example")
    merger = Merger(sizes, batched[0])
    fetches = {key: merger.merge(fetchable(results[key]), fetchable(others[key])) for key in kept}
    names = {key: merger.merge(node, node) for key, node in feeds.items()}
    check_nodes(len(merger.definition.node))
    note_limits(made, first.recorder, nodes)
    counts = [sum(math.prod(node.shape or ()) for node in found) for found in (nodes, needed(*others.values()))]
    shapes = {key: list(node.attrs["shape"]) for key, node in feeds.items()}
    return Graph(
        merger.definition, names, shapes, fetches, first.recorder.dropouts, (counts[1] - counts[0]) // (sizes[1] - sizes[0])
    )


def fetchable(node: Node) -> Node:
    """Returns a node with the same value that is not fed, because TensorFlow cannot fetch such a one."""
    return op("Identity", node) if node.op == "Placeholder" else node


def note_limits(made: Reading, recorder: Recorder, nodes: set[Node]) -> None:
    """Notes the weights that do not grow although they are indexed, and the single ids that the model tests for padding."""
    for name, t in recorder.indexed.items():
        if t.requires_grad and t.numel() > MAX_DENSE:
            raise refuse(
                f"{name} is read at computed positions, so it would be a dense weight of {t.numel()} values, "
                f"and the limit is {MAX_DENSE}",
                "compute the positions in a column, and look that input up as it is in an nn.Embedding",
            )
        made.notes.append(f"{name} is read at computed positions, so it does not grow. A row that reads beyond its end fails.")
    tested = {column for node, columns in recorder.tracker.tested.items() if node in nodes for column in columns}
    for column in made.example.columns:
        if column in tested and not column.is_list:
            made.notes.append(
                f"The model tests input {column.name!r} for id {column.empty}. In the job, no value of it has that id."
            )


class Tracer:
    """Runs a model on a batch of n rows: in inference, in training, and in training with the stored statistics."""

    def __init__(self, made: Reading, n: int) -> None:
        self.made = made
        self.n = n
        self.feeds: dict[Key, Node] = {("keys", None): placeholder("keys", U64, (n,), True)}
        self.recorder = Recorder(self.feeds["keys", None], made.names, {table.weight for table in made.tables})
        self.fed: dict[Key, Any] = {}
        self.feed(("weight", None), torch.ones(n))
        for output in made.labelled:
            self.feed(("label", output), torch.ones(n))
            if len(made.labelled) > 1:
                self.feed(("known", output), torch.ones(n))
        for output in made.given:
            self.feed(("given", output), torch.rand(n, output.width, requires_grad=True))
        self.ids = {column: self.add_column(column, x) for column, x in made.example.sample(n).items()}
        own = made.weights() | made.statistics()
        for name, t in made.dense().items():
            self.feed(("parameter", name), t if name in own else t.clone().requires_grad_())
        self.constant_rows = {
            (t, i): t.rows[i - t.ids.start].clone() for t in made.tables for i in t.special_rows if not t.trains(i)
        }
        for table in made.tables:
            for column in table.columns:
                shape = (n, *[column.length] * column.is_list, table.rows.shape[1])
                self.feed(("rows", (table, column)), torch.randn(shape, requires_grad=not table.frozen))

    def feed(self, key: Key, t: Any) -> None:
        self.feeds[key] = placeholder(f"{key[0]}_{len(self.feeds)}", torch.float32, tuple(t.shape), key[0] != "parameter")
        self.recorder.bind(t, Value(self.feeds[key]))
        self.fed[key] = t

    def add_column(self, column: Column, x: Any) -> Any:
        """Feeds a column. For ids, it returns the tensor that the model gets. In the graph, all of them are the same."""
        if not column.ids:
            self.feed(("numbers", column), x.float())
            return None
        other = 2 if column.empty == 1 else 1
        node = broadcast(const(other, x.dtype), x.shape)
        if column.is_list:
            self.feed(("present", column), torch.ones(x.shape))
            node = where(self.feeds["present", column], other, column.empty, x.dtype)
        ids = self.recorder.tracker.mark(column, x, node)
        self.recorder.bind(ids, Value(node))
        return ids

    def results(self) -> dict[Key, Node]:
        made = self.made
        results: dict[Key, Any] = {}
        with plain_ops(), self.recorder, Rewriting(self.recorder.varies):
            values, _ = self.run(training=False, batch_statistics=False)
            results |= {("prediction", output): output.activation(values[output]) for output in made.outputs}
            results["loss", None] = judged_losses(made, values, self.batch(), self.fed)
            results |= self.own_loss(values) if made.given else {}
            values, layers = self.run(training=True, batch_statistics=True)
            results |= self.gradients("gradient", values)
            results |= {("contribution", name): layers.moving[t][1] for name, t in made.statistics().items()}
            if made.momenta:
                results |= self.gradients("small_gradient", self.run(training=True, batch_statistics=False)[0])
        return {key: cast(self.recorder.node(t), torch.float32) for key, t in results.items()}

    def own_loss(self, values: Mapping[Output, Any]) -> dict[Key, Any]:
        """Returns the judged loss on given outputs, and the gradients of its weighted sum."""
        given = {output: self.fed["given", output] for output in self.made.given}
        loss = judged_losses(self.made, {**values, **given}, self.batch(), self.fed)
        found = torch.autograd.grad((loss * self.fed["weight", None]).sum(), list(given.values()))
        return {("own_loss", None): loss} | {("gradient", ("given", o)): g for o, g in zip(given, found, strict=True)}

    def batch(self) -> Batch:
        return {c: self.fed["numbers", c].to(c.rows.dtype) if ids is None else ids for c, ids in self.ids.items()}

    def run(self, training: bool, batch_statistics: bool) -> tuple[dict[Output, Any], Layers]:
        made = self.made
        rows = {(table, column): self.rows(table, column) for table in made.tables for column in table.columns}
        lookups = iter(made.lookups[training])
        self.recorder.training = training
        self.recorder.dropouts = []
        with Layers(made.names, lambda ids, weight, _: self.look_up(lookups, rows, ids, weight), batch_statistics) as layers:
            return made.values(self.batch(), training), layers

    def rows(self, table: Table, column: Column) -> Any:
        """Returns the rows that the model gets for a column, [N, length, dim]. A worker feeds zeros at empty positions."""

        def special(i: int) -> Any:
            return self.fed["parameter", table.special_rows[i]] if table.trains(i) else self.constant_rows[table, i]

        rows = self.fed["rows", (table, column)]
        present = self.fed["present", column].unsqueeze(-1) if column.is_list else 1
        if table.unknown is not None:
            rows = rows + present * special(table.unknown)
        if (
            column.is_list
            and table.empty is not None
            and (table.trains(table.empty) or special(table.empty).tolist() != [0] * rows.shape[-1])
        ):
            rows = rows + (1 - present) * special(table.empty)
        return rows.view(self.n, column.length, -1)

    def look_up(self, lookups: Iterator[Lookup | None], rows: Mapping[tuple[Table, Column], Any], ids: Any, weight: Any) -> Any:
        """Answers the model's next lookup with fed rows."""
        lookup = next(lookups)
        node = self.recorder.node(ids)
        if node.ids and (lookup is None or not node.changes <= {SHIFTED}):
            raise computed_ids(node, self.made.names[weight])
        if lookup is None:
            return None
        parts = []
        # Neighbouring positions of one column are taken in one slice.
        for (table, column, _), run in itertools.groupby(enumerate(lookup.sources), lambda x: (*x[1][:2], x[1][2] - x[0])):
            at = [position for _, (_, _, position) in run]
            own = rows[table, column]
            parts.append(own if len(at) == column.length else own[:, at[0] : at[-1] + 1])
        return torch.cat(parts, 1).reshape(*ids.movedim(lookup.axis, 0).shape, -1).movedim(0, lookup.axis)

    def gradients(self, role: str, values: Mapping[Output, Any]) -> dict[Key, Any]:
        total = objective(self.made, values, self.batch(), self.fed)
        if not total.requires_grad:
            raise refuse("the loss depends on no trained weight", "set requires_grad, and do not detach the output")
        trained = {key: t for key, t in self.fed.items() if t.requires_grad and key[0] != "given"}
        found = dict(zip(trained, torch.autograd.grad(total, list(trained.values()), allow_unused=True), strict=True))
        keys = [key for key in self.fed if key in trained or key[0] == "rows"]
        return {(role, key): torch.zeros_like(self.fed[key]) if found.get(key) is None else found[key] for key in keys}


def losses(output: Output, values: Any, fed: Mapping[Key, Any]) -> Any:
    """Returns each example's loss for an output, [N]. It is 0 where the label is not known."""
    assert output.loss is not None
    if ("known", output) not in fed:
        return output.loss(values, fed["label", output])
    known = fed["known", output] > 0.5
    # The loss of a row without a label may be NaN, which must not reach the gradients.
    found = output.loss(torch.where(known[:, None], values, values.detach()), fed["label", output])
    return torch.where(known, found, 0)


def judged_losses(made: Reading, values: Mapping[Output, Any], batch: Batch, fed: Mapping[Key, Any]) -> Any:
    """Returns the loss of each example by which the gate judges, [N]."""
    return made.objective(values, batch) if made.objective else losses(made.outputs[0], values[made.outputs[0]], fed)


def objective(made: Reading, values: Mapping[Output, Any], batch: Batch, fed: Mapping[Key, Any]) -> Any:
    """Returns what training minimizes."""
    weight = fed["weight", None]
    if made.objective:
        return (made.objective(values, batch) * weight).sum() / len(weight)
    terms = [(losses(output, x, fed) * weight).sum() * output.loss_weight for output, x in values.items() if output.loss]
    return sum(terms[1:], terms[0]) / len(weight)
