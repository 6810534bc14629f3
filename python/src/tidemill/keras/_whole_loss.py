"""Reads a loss of all outputs and columns: `objective`, the model's compute_loss, or losses with labels of several numbers."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any

import keras
import numpy as np
import tensorflow as tf

from .._graphfile import refuse
from .._graphfile.outputs import LABEL, targets_by_output
from .._graphfile.values import MAX_DENSE
from ..errors import InvalidError
from ._example import as_array, without_table
from ._model import Objective, Output, Reading, Source, overridden

Function = Callable[[Sequence[Any], Mapping[Source, Any]], Any]
"""Returns a loss for each row or for the batch, given the model's flattened outputs and a tensor for each source."""

ROWS = 7  # the size of the batch on which a loss is tried


def add_target(made: Reading, name: str, given: Any) -> Source:
    """Returns the source that has the rows of a target. That is a new one, unless the model gets the same numbers."""
    rows = as_array(name, given, None)
    if rows.dtype == object:
        raise refuse(f"target {name!r} holds text", "give numbers, and compute them in a column of the job if the topic has text")
    for source in made.sources:
        is_number = source.dtype == "float32" and not source.is_looked_up
        if is_number and source.example is not None and np.array_equal(source.example, rows):
            return source
    feature = name if all(name not in source.features for source in made.sources) else f"{name}_target"
    made.sources.append(Source(name, rows.shape[1:], "float32", [feature], example=rows, is_target=True))
    return made.sources[-1]


def typed(source: Source, given: Mapping[Source, Any]) -> Any:
    """Returns a source's tensor in the type of its example."""
    return given[source] if source.example is None else tf.cast(given[source], source.example.dtype)


class Columns(Mapping[str, Any]):
    """The numeric inputs and the targets by name."""

    def __init__(self, given: Mapping[Source, Any]) -> None:
        self.given = given
        self.sources = {source.name: source for source in given if source.dtype == "float32" and not source.is_looked_up}

    def __getitem__(self, name: str) -> Any:
        if name not in self.sources:
            raise refuse(
                f"the loss reads {name!r}, and the columns with numbers are {', '.join(self.sources) or 'none'}",
                "add it to example or targets; for ids that the model looks up, use a second column",
            )
        return typed(self.sources[name], self.given)

    def __iter__(self) -> Any:
        return iter(self.sources)

    def __len__(self) -> int:
        return len(self.sources)


def of_user(made: Reading, objective: Callable[[Any, Any], Any], example: Any, targets: Any) -> Function:
    """Returns the Function of the argument `objective`. The example's columns that the model does not take become targets."""
    columns = without_table(example)
    taken = {name for source in made.sources for name in (source.name, *source.features)}
    others = {name: x for name, x in columns.items() if name not in taken} if isinstance(columns, Mapping) else {}
    for name, rows in (targets_by_output(others, "") | targets_by_output(targets, LABEL)).items():
        if rows.dtype.kind in "biuf":
            add_target(made, name, rows)
    return lambda outputs, given: objective(keras.tree.pack_sequence_as(made.output_structure, list(outputs)), Columns(given))


def of_compute_loss(made: Reading, targets: Any) -> tuple[Function, bool]:
    """Returns the Function of the model's own compute_loss, and whether that adds the penalties. Without `targets`, it gets the
    first that it takes of no label, a number, and a number for each value of the output."""
    model = made.original

    def function_of(labels: Any, penalty: float = 0.0) -> Function:
        def function(outputs: Sequence[Any], given: Mapping[Source, Any]) -> Any:
            y = keras.tree.map_structure(lambda source: source and typed(source, given), labels)
            predictions = keras.tree.pack_sequence_as(made.output_structure, list(outputs))
            with overridden(model, "_losses_override", [tf.constant(penalty)]):
                return model._compute_loss(x=argument(made, given), y=y, y_pred=predictions, sample_weight=None, training=False)

        return function

    rng = np.random.default_rng(0)
    tried = [None, rng.random(ROWS), rng.random((ROWS, *made.outputs[0].shape))] if targets is None else [targets]
    errors, sources = [], list(made.sources)
    for y in tried:
        made.sources[:] = sources
        by_name = {name: add_target(made, name, rows) for name, rows in targets_by_output(y, LABEL).items()}
        labels = by_name.get(LABEL) if set(by_name) <= {LABEL} and not isinstance(y, Mapping) else by_name
        try:
            plain, with_penalty = (attempt(made, function_of(labels, x), "compute_loss", ROWS) for x in (0.0, 1e6))
            return function_of(labels), bool(np.mean(with_penalty) > np.mean(plain) + 1)
        except InvalidError as e:
            errors.append(e)
    raise errors[-1]


def argument(made: Reading, given: Mapping[Source, Any]) -> Any:
    """Returns the model's argument, with None for the columns that hold ids or text."""
    numbers = Columns(given)
    inputs = [source for source in made.sources if not source.is_target]
    if made.example is None:
        return keras.tree.pack_sequence_as(made.original._inputs_struct, [numbers.get(source.name) for source in inputs])
    return made.example.pack([numbers[c.name] if c.name in numbers.sources else None for c in made.example.columns])


def of_labels(made: Reading, labels: Mapping[Output, Any], row_losses: Callable[[Output, Any, Any], Any]) -> Function:
    """Returns the sum of the outputs' losses, given some rows of each one's label."""
    first = made.outputs[0]
    sources = {output: add_target(made, LABEL if output is first else output.name, rows) for output, rows in labels.items()}

    def total(outputs: Sequence[Any], given: Mapping[Source, Any]) -> Any:
        return tf.add_n([o.loss_weight * row_losses(o, given[source], outputs[o.index]) for o, source in sources.items()])

    return total


def some_rows(made: Reading, n: int) -> tuple[list[Any], dict[Source, Any]]:
    """Returns values between 0 and 1 in place of the outputs, and inputs."""
    rng = np.random.default_rng(0)
    outputs = [tf.constant(rng.uniform(0.1, 0.9, (n, *o.shape)), tf.float32) for o in sorted(made.outputs, key=lambda o: o.index)]
    numeric = [source for source in made.sources if source.dtype == "float32" and not source.is_looked_up]
    rows = {s: np.ones((n, *s.shape)) if s.example is None else s.example[np.arange(n) % len(s.example)] for s in numeric}
    return outputs, {source: tf.constant(x, tf.float32) for source, x in rows.items()}


def attempt(made: Reading, function: Function, what: str, n: int, outputs: Sequence[Any] = ()) -> Any:
    """Returns a function's result for n rows, and refuses a function that fails."""
    own, given = some_rows(made, n)
    try:
        with keras.StatelessScope():
            return tf.convert_to_tensor(function(outputs or own, given))
    except InvalidError:
        raise
    except Exception as e:  # the function is the user's code
        remedy = "give some labels as targets=; or write a function objective= of the outputs and the columns"
        raise refuse(f"{what} fails on {n} rows: {e}", remedy) from e


def read_objective(made: Reading, function: Function, what: str, judge: str | None, adds_penalties: bool = True) -> None:
    """Sets the objective of `made`, and makes the first output that it reads the prediction, unless `judge` names another."""
    per_row = all(attempt(made, function, what, n).shape[:1] == (n,) for n in (5, ROWS))
    outputs, _ = some_rows(made, ROWS)
    with tf.GradientTape() as tape:
        tape.watch(outputs)
        total = tf.reduce_sum(attempt(made, function, what, ROWS, outputs))
    embeddings = [layer for layer in made.layers if isinstance(layer, keras.layers.Embedding) and layer.built]
    gradients, of_rows = tape.gradient(total, [outputs, [layer.embeddings.value for layer in embeddings]])
    read = [output for output in made.outputs if gradients[output.index] is not None]
    if not read:
        raise refuse(f"{what} does not depend on the model's outputs", "compute it from them, or give loss=")
    first = next((output for output in read if judge in (None, output.name)), None)
    if first is None:
        raise refuse(f"judge={judge!r} is no output that {what} reads", f"name one of {', '.join(o.name for o in read)}")
    for layer, gradient in zip(embeddings, of_rows, strict=True):
        if gradient is not None:
            keep_dense(made, layer, what)

    def losses(found: Sequence[Any], given: Mapping[Source, Any]) -> Any:
        values = tf.cast(function(found, given), tf.float32)
        if per_row:
            return tf.reduce_mean(values, axis=list(range(1, values.shape.rank)))
        return tf.broadcast_to(tf.reduce_mean(values), tf.shape(found[first.index])[:1])

    made.outputs.sort(key=lambda output: output is not first)
    made.objective, made.given = Objective(losses, per_row, adds_penalties), [o for o in made.outputs if o in read]


def keep_dense(made: Reading, layer: Any, what: str) -> None:
    """Makes an Embedding that the loss calls a dense weight."""
    if layer in made.dense_embeddings:
        return
    if layer.input_dim * layer.output_dim > MAX_DENSE or any(layer is table for table in made.table_layers):
        raise refuse(f"{what} looks up rows of layer {layer.name!r}", "look them up in the model, and return them as an output")
    made.dense_embeddings.append(layer)
    made.notes.append(f"The rows of layer {layer.name!r} are a dense weight, because {what} reads them. New ids get no rows.")
