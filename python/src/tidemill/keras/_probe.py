"""Finds out by experiment what a model's results depend on: the row of empty positions, and the other rows of a batch."""

from __future__ import annotations

from typing import Any

import keras
import numpy as np
import tensorflow as tf

from .._graphfile import refuse
from ._model import Reading, array
from ._outputs import predicted
from ._reference import Batch, Reference, loss, random_batch

ROWS = 8


def add_padding_rows(made: Reading) -> None:
    """Gives a padding row to each table with values whose row 0 affects the model at the empty positions of a list.

    Keras pads with id 0 even if the model has no mask, so such a table's lists count as padded."""
    tables = [table for table in made.tables if table.values is not None]
    for table in tables:
        for source in table.sources:
            if source.is_list:
                source.padded = True
    tables = [table for table in tables if table.unknown != 0 and any(source.padded for source in table.sources)]
    if not tables:
        return
    rng = np.random.default_rng(0)
    reference = Reference(made, rng)
    batch = random_batch(made, ROWS, rng)

    def results() -> list[Any]:
        inference, training = reference.call(batch, training=False), reference.call(batch, training=True)
        return [array(t) for t in (*inference.outputs, *training.outputs, *training.penalties)]

    before = results()
    for table in tables:
        key = id(table.layer.embeddings)
        rows = reference.values[key]
        reference.values[key] = tf.tensor_scatter_nd_add(rows, [[0]], rng.normal(size=(1, rows.shape[1])).astype(np.float32))
        after = results()
        reference.values[key] = rows
        may_hold_indices = table.frozen and table.layer in made.vocabularies  # rounding hides a small change of an index
        if may_hold_indices or not all(np.array_equal(a, b, equal_nan=True) for a, b in zip(before, after, strict=True)):
            table.padding_row = keras.Variable(array(rows[0]), name="padding_row")
            if not table.frozen:
                made.weights[table.padding_row_name] = table.padding_row


class Probe:
    """A few random rows of weight 1 whose labels are all known and differ, and the model to try them on."""

    def __init__(self, made: Reading) -> None:
        self.made = made
        self.reference = Reference(made, np.random.default_rng(0))
        full_precision = all(layer.compute_dtype not in ("float16", "bfloat16") for layer in made.layers)
        self.tolerance = 1e-5 if full_precision else 1e-2
        self.batch = self.rows(empty_lists=False)

    def rows(self, empty_lists: bool) -> Batch:
        batch = random_batch(self.made, ROWS, np.random.default_rng(1), empty_lists)
        batch.weight[:] = 1
        for output in self.made.labelled:
            batch.known[output][:] = True
            batch.labels[output][:] = np.arange(ROWS) + 1 if output.label == "regression" else np.arange(ROWS) % 2
        return batch

    def differ(self, a: Any, b: Any, scale: float) -> bool:
        return not np.allclose(a, b, rtol=0, atol=self.tolerance * scale, equal_nan=True)

    def takes_empty_lists(self) -> bool:
        """Reports whether the model's outputs are finite if a list has no ids."""
        if not any(source.padded for source in self.made.sources):
            return True
        outputs = self.reference.call(self.rows(empty_lists=True), training=False).outputs
        return all(np.isfinite(array(t)).all() for t in outputs)

    def check_predictions(self) -> None:
        """Refuses a model whose prediction for a row depends on other rows. Notes predictions that are not of their kind."""
        whole = self.reference.call(self.batch, training=False).outputs
        alone = [self.reference.call(self.batch.row(i), training=False).outputs for i in range(ROWS)]
        for output in self.made.outputs:
            together = array(predicted(output, whole[output.index]))
            if not np.isfinite(together).all():
                remedy = self.made.remedy("fix the layers or the initializers")
                raise refuse(f"output {output.name!r} is not finite on random rows", remedy)
            apart = np.concatenate([array(predicted(output, outputs[output.index])) for outputs in alone])
            if apart.shape != together.shape or self.differ(apart, together, 10 * max(1.0, np.abs(together).max())):
                raise refuse(
                    f"a row's value of output {output.name!r} depends on the other rows of its batch",
                    "compute each output from one row, and in-batch terms in a function objective=",
                )
            in_range = together.min() >= 0 and together.max() <= 1
            adds_up = output.kind != "classes" or np.allclose(together.sum(axis=1), 1, atol=1e-2)
            if output.kind != "value" and not (in_range and adds_up):
                self.made.notes.append(
                    f"Output {output.name!r} is served as the probabilities of one {output.label} label, which its values "
                    "are not: end it with sigmoid or softmax, or give its loss from_logits=True."
                )

    def compares_rows(self) -> bool:
        """Reports whether the objective of a batch differs from the mean of what its rows give alone."""
        batches = [self.batch, *(self.batch.row(i) for i in range(ROWS))]
        calls = [self.reference.call(batch, training=True, stored=True) for batch in batches]

        def differs(values: list[Any]) -> bool:
            whole, *alone = (float(value) for value in values)
            return self.differ(np.mean(alone), whole, np.abs(np.nan_to_num(alone)).mean())

        found = differs([sum(tf.reduce_sum(array(penalty)) for penalty in call.penalties) for call in calls])
        if objective := self.made.objective:
            means = [np.mean(self.made.objective_losses(self.reference.values, call)) for call in calls]
            found = found or not objective.per_row or differs(means)
        for output in self.made.labelled:
            values = [loss(output, batch, call, batch.weight) for batch, call in zip(batches, calls, strict=True)]
            if differs(values):
                found = True
            elif not output.per_row:
                raise refuse(
                    f"loss {output.loss.name!r} gives one value for a batch, so it cannot weigh examples",
                    "return a loss for each example, [N]; the mean is taken outside",
                )
            if np.isfinite(values[0]) and not np.isfinite(values).all():
                self.made.notes.append(
                    f"Loss {output.loss.name!r} is not finite for a single row, which the batch of a quiet stream can be: "
                    "divide with keras.ops.divide_no_nan."
                )
        return found
