"""Computes the same results for a batch in two ways: with the unchanged model in PyTorch, and with its graph in TensorFlow."""

from __future__ import annotations

import contextlib
from dataclasses import dataclass
from typing import Any

import numpy as np
import torch

from ._dropout import KeyedDropout
from ._example import Batch
from ._layers import StoredStatistics
from ._model import Reading, array
from ._trace import Graph, Key, judged_losses, objective

MIN_BATCH = 32
"""The default of train.min_batch. Smaller batches are normalized with the stored statistics."""


@dataclass
class Results:
    """Tensors by the name that an error message gives them."""

    forward: dict[str, Any]
    gradients: dict[str, Any]

    def are_finite(self) -> bool:
        return all(np.isfinite(x).all() for x in (*self.forward.values(), *self.gradients.values()))


class Trial:
    """A batch with random labels, weights and keys."""

    def __init__(self, made: Reading, graph: Graph, batch: Batch) -> None:
        self.made = made
        self.graph = graph
        self.batch = batch
        n = len(next(iter(batch.values())))
        self.is_small = bool(made.momenta) and n < MIN_BATCH
        self.keys = torch.randint(-(2**63), 2**63 - 1, (n,)).numpy().view(np.uint64)
        self.fed: dict[Key, Any] = {("weight", None): torch.rand(n) + 0.5}
        for output in made.labelled:
            classes = output.width if output.label == "multiclass" else 2
            labels = torch.rand(n) * 3 if output.label == "regression" else torch.randint(classes, (n,)).float()
            self.fed["label", output] = labels
            if len(made.labelled) > 1:
                self.fed["known", output] = (torch.rand(n) < 0.8).float()
                labels *= self.fed["known", output]

    def by_model(self) -> Results:
        made = self.made
        values = made.values(self.batch, training=False)
        forward = {f"output {o.name!r}": array(o.activation(values[o])) for o in made.outputs}
        forward["loss"] = array(judged_losses(made, values, self.batch, self.fed))
        forward["loss of given outputs"] = forward["loss"]
        before = {t: t.clone() for t in made.momenta}
        with KeyedDropout(self.keys, self.graph.dropouts), StoredStatistics() if self.is_small else contextlib.nullcontext():
            values = made.values(self.batch, training=True)
        trained = [t for t in made.names if t.requires_grad]
        total = objective(made, values, self.batch, self.fed)
        found = dict(zip(trained, torch.autograd.grad(total, trained, allow_unused=True), strict=True))
        for t, value in before.items():
            if not self.is_small:
                forward[f"statistic {made.names[t]}"] = array(t)
            t.copy_(value)
        return Results(forward, {f"gradient of {made.names[t]}": array(g) for t, g in found.items() if g is not None})

    def by_graph(self, session: Any) -> Results:
        made = self.made
        role = "small_gradient" if self.is_small else "gradient"
        feeds = self.feeds()
        given = {tensor: subject for (kind, subject), tensor in self.graph.feeds.items() if kind == "given"}
        if given:
            feeds |= session.run({tensor: self.graph.fetches["prediction", output] for tensor, output in given.items()}, feeds)
        got = session.run(self.graph.fetches, feeds)
        forward = {f"output {output.name!r}": got["prediction", output] for output in made.outputs}
        forward |= {"loss": got["loss", None], "loss of given outputs": got.get(("own_loss", None), got["loss", None])}
        for name, t in made.statistics().items():
            forward[f"statistic {name}"] = made.momenta[t] * array(t) + got["contribution", name]
        sums = {t: torch.zeros_like(t) for t in made.names if t.requires_grad}
        for name, t in made.weights().items():
            sums[t] += torch.as_tensor(got.get((role, ("parameter", name)), 0))
        for kind, subject in self.graph.feeds:
            if kind == "rows" and not subject[0].frozen:
                table, column = subject
                at = self.batch[column].long().flatten() + table.offset
                rows = torch.as_tensor(got[role, (kind, subject)]).reshape(len(at), *table.weight.shape[1:])
                is_trained = at != (-1 if table.padding_idx is None else table.padding_idx)
                sums[table.weight].index_add_(0, at[is_trained], rows[is_trained])
        return Results(forward, {f"gradient of {made.names[t]}": g.numpy() for t, g in sums.items()})

    def feeds(self) -> dict[str, Any]:
        """Returns what a worker feeds."""
        dense = self.made.dense()
        found: dict[str, Any] = {}
        for (kind, subject), tensor in self.graph.feeds.items():
            if kind == "keys":
                found[tensor] = self.keys
            elif kind == "rows":
                found[tensor] = array(self.fed_rows(*subject)).reshape(self.graph.shapes[kind, subject])
            elif kind == "present":
                found[tensor] = array(self.batch[subject] != subject.empty)
            elif kind == "numbers":
                found[tensor] = array(self.batch[subject])
            elif kind != "given":
                found[tensor] = array(dense[subject] if kind == "parameter" else self.fed[kind, subject])
        return found

    def fed_rows(self, table: Any, column: Any) -> Any:
        ids = self.batch[column].long()
        rows = table.rows[ids - table.ids.start]
        if table.unknown is not None:
            rows -= table.rows[table.unknown - table.ids.start]
        return rows * (ids != column.empty).unsqueeze(-1) if column.is_list else rows
