"""Evaluates a model on random rows, with Keras' own layers, losses and reductions."""

from __future__ import annotations

import contextlib
from dataclasses import dataclass
from typing import Any

import numpy as np
import tensorflow as tf

from ._model import Call, Output, Reading, Source, Table, array
from ._outputs import select_rows, targets
from ._patch import averaging_empty_lists, dropping, stored_statistics


@dataclass
class Batch:
    """A batch of rows in the model's input format."""

    keys: Any
    weight: Any
    labels: dict[Output, Any]
    known: dict[Output, Any]  # bool
    inputs: dict[Source, Any]  # ids for inputs that are looked up, numbers for the others

    def __len__(self) -> int:
        return len(self.keys)

    def row(self, i: int) -> Batch:
        """Returns the batch that consists of row i."""

        def of(columns: dict[Any, Any]) -> dict[Any, Any]:
            return {key: column[i : i + 1] for key, column in columns.items()}

        return Batch(self.keys[i : i + 1], self.weight[i : i + 1], of(self.labels), of(self.known), of(self.inputs))


def random_batch(made: Reading, rows: int, rng: np.random.Generator, empty_lists: bool = True) -> Batch:
    """Returns random rows. If the model has several labels, some of them are not known. Numbers come from the
    example, if there is one."""
    batch = Batch(rng.integers(0, 1 << 63, rows, dtype=np.uint64), rng.uniform(0.5, 2, rows).astype(np.float32), {}, {}, {})
    for output in made.labelled:
        label = (
            rng.normal(size=rows)
            if output.label == "regression"
            else rng.integers(0, output.width if output.label == "multiclass" else 2, rows)
        )
        if output.positive_labels:
            label = np.abs(label)
        known = np.ones(rows, bool)
        if len(made.labelled) > 1:
            known[1:] = rng.random(rows - 1) < 0.75
        batch.labels[output] = np.where(known, label, 0).astype(np.float32)
        batch.known[output] = known
    drawn = None if made.example is None else rng.permutation(max(rows, len(made.example)))[:rows] % len(made.example)
    for source in made.sources:
        shape = (rows, *source.shape)
        sizes = [table.layer.input_dim for table in made.tables if source in table.sources]
        if source.is_target:
            batch.inputs[source] = source.example[(np.arange(rows) if drawn is None else drawn) % len(source.example)].astype(
                np.float32
            )
            continue
        if not sizes:
            batch.inputs[source] = (rng.normal(size=shape) if drawn is None else source.example[drawn]).astype(source.dtype)
            continue
        ids = np.minimum(rng.integers(1, max(2, min(sizes)), shape), min(sizes) - 1)
        if source.padded:
            ids *= filled_positions(rows, source.positions[0], rng, empty_lists).reshape(shape)
        batch.inputs[source] = ids.astype(source.dtype)
    return batch


def filled_positions(rows: int, length: int, rng: np.random.Generator, empty_lists: bool) -> Any:
    """Returns a [rows, length] mask. Even rows are padded after their ids and odd rows before them. Row 1 can be empty."""
    counts = rng.integers(1, length + 1, rows)
    if empty_lists:
        counts[1] = 0
    filled = np.arange(length)[None, :] < counts[:, None]
    filled[1::2] = filled[1::2, ::-1]
    return filled


class Reference:
    """A model with noise added to its dense variables, so that variables that begin at zero do not hide errors."""

    def __init__(self, made: Reading, rng: np.random.Generator) -> None:
        self.made = made
        values = {}
        for v in made.weights.values():
            values[id(v)] = array(v) + rng.normal(scale=0.05, size=v.shape).astype(np.float32)
        for v in made.statistics.values():
            noise = rng.uniform(0.1, 0.5, v.shape).astype(np.float32)
            values[id(v)] = array(v) + (noise if v is made.norm_of(v).moving_variance else noise - 0.3)
        for table in made.tables:
            rows = array(table.layer.embeddings)
            if table.padding_row is not None:
                rows[0] = values.get(id(table.padding_row), rows[0])
            elif table.unknown == 0:
                rows[0] = values.get(id(table.unknown_row), rows[0])
            elif table.values is None and any(source.padded for source in table.sources):
                rows[0] = 0  # all rows of this table begin anew, and that of empty positions begins and stays at zero
            values[id(table.layer.embeddings)] = rows
        self.values: dict[int, Any] = {key: tf.constant(x) for key, x in values.items()}  # by the id of the variable

    def unknown_row(self, table: Table) -> Any:
        """Returns the row that the graph adds to the fed rows of a table."""
        return 0 if table.unknown_row is None else array(self.values.get(id(table.unknown_row), table.unknown_row))

    def call(self, batch: Batch, training: bool, stored: bool = False) -> Call:
        """Calls the model. With `stored`, batch normalization uses its moving statistics in training too."""
        made = self.made
        with contextlib.ExitStack() as stack:
            stack.enter_context(averaging_empty_lists(made))
            stack.enter_context(dropping(made.dropouts, tf.constant(batch.keys)))
            stack.enter_context(stored_statistics(made.norms if stored else []))
            return made.call(self.values, [tf.constant(batch.inputs[source]) for source in made.sources], training)

    def objective(self, batch: Batch, call: Call) -> Any:
        """Returns the training objective of a batch, given the model's call on it."""
        terms = [output.loss_weight * loss(output, batch, call, batch.weight) for output in self.made.labelled]
        if self.made.objective:
            terms.append(tf.reduce_mean(batch.weight * self.made.objective_losses(self.values, call)))
        return sum(terms) + sum(tf.cast(tf.reduce_sum(penalty), tf.float32) for penalty in call.penalties)


def loss(output: Output, batch: Batch, call: Call, weight: Any) -> Any:
    """Returns Σ weight·loss / N for an output, over the rows whose label is known."""
    at = np.flatnonzero(batch.known[output])
    if not len(at):
        return tf.constant(0.0)
    label = targets(output, tf.constant(batch.labels[output][at]))
    selected = select_rows(lambda x: tf.gather(x, at), call.outputs[output.index])
    if output.per_row:
        mean = output.loss(label, selected, sample_weight=tf.constant(weight[at, None]))
    else:
        mean = output.loss(label, selected) * weight[at].mean()
    return tf.cast(mean, tf.float32) * (len(at) / len(batch))
