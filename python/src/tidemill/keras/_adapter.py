"""Wraps a user's model in a layer whose inputs a job can feed: numbers in float32, and ids that only Embedding layers read.

A lookup layer that reads a column gets an input of ids. If only Embedding layers read its result, they become tables with the
lookup's vocabulary. Otherwise a frozen table of one number gives the graph the lookup's index, and Keras's own code does the
rest. An Embedding that cannot be a table is a dense weight.
"""

from __future__ import annotations

import contextlib
import math
from collections.abc import Callable, Mapping
from typing import Any

import keras
import numpy as np
import tensorflow as tf

from .._graphfile import refuse
from .._graphfile.values import MAX_DENSE, UNKNOWN
from ._example import AS_PREDICT, Column, Example
from ._lookups import COPIES, RESHAPES, depends_on_inputs
from ._model import Reading, Source, unused_name
from ._outputs import select_rows
from ._patch import replaced
from ._routes import Routes, Step, like
from ._vocabulary import BAG_WORDS, LOOKUPS, MAX_COMPARED, MAX_CROSSED, cross, encode, index_table, read_vocabulary, search

L = keras.layers

StaysTable = Callable[[Any, Column], bool]
"""Reports whether the user wants a regularized Embedding of a column to be a table."""


def adapt(model: Any, example: Example, stays_table: StaysTable) -> Reading:
    """Returns a Reading whose model is the wrapped one."""
    for layer in model._flatten_layers():
        if isinstance(layer, L.Hashing):
            raise refuse(
                f"layer {layer.name!r} hashes values with a function that a job does not have",
                "use a StringLookup or an IntegerLookup: in a job, values outside the vocabulary get rows of their own",
            )
    outputs = output_shapes(model, example)
    plan = Plan(model, example, stays_table, outputs)
    adapter = Adapter(model, plan, outputs)
    made = Reading(
        adapter, list(plan.sources), list(adapter._flatten_layers(include_self=False)), model, outputs, example=example
    )
    made.dense_embeddings, made.table_layers = list(plan.dense), plan.tables
    made.unregularized = [layer for layer in plan.tables if is_regularized(layer)]
    made.vocabularies = plan.values
    made.notes += plan.notes
    return made


def output_shapes(model: Any, example: Example) -> Any:
    """Returns the model's outputs as KerasTensors. A dimension is None if it depends on the number of rows."""
    try:
        few, more = (model(example.argument(np.arange(rows) % len(example)), training=False) for rows in (5, 7))
    except Exception as e:  # the model is the user's code
        raise refuse(f"model {model.name!r} fails on the example rows: {e}", AS_PREDICT) from e

    def shape(a: Any, b: Any) -> Any:
        if (tuple(a.shape[:1]), tuple(b.shape[:1])) != ((5,), (7,)):
            raise refuse(f"the model gives an output of shape {tuple(a.shape)} for 5 rows", "output one prediction for each row")
        own = [n if n == m else None for n, m in zip(a.shape[1:], b.shape[1:], strict=True)]
        return keras.KerasTensor((None, 1) if set(own) <= {1} else (None, *own))

    if isinstance(few, Mapping):  # ranked items are for clients that have the model's table
        trained = model_in_training(model, example)
        few = {name: x for name, x in few.items() if name in trained or keras.backend.is_float_dtype(x.dtype)}
    return keras.tree.map_structure(shape, few, like(few, more))


def model_in_training(model: Any, example: Example) -> Any:
    """Returns what a model gives in training, and leaves it unchanged."""
    with keras.StatelessScope():
        return model(example.argument(np.arange(5) % len(example)), training=True)


def is_regularized(layer: Any) -> bool:
    return layer.embeddings_regularizer is not None and bool(layer.trainable)


def size_of(layer: Any) -> int:
    return int(layer.input_dim * layer.output_dim)


class Plan:
    """Decides which inputs the wrapped model has, and which Embedding layers are tables."""

    def __init__(self, model: Any, example: Example, stays_table: StaysTable, outputs: Any) -> None:
        self.example = example
        lookups = [layer for layer in model._flatten_layers() if isinstance(layer, LOOKUPS)]
        self.vocabularies = {layer: read_vocabulary(layer) for layer in lookups}
        self.routes = routes = Routes(model, example, outputs)
        self.sources: list[Source] = []
        self.source_of: dict[Column | Step, Source] = {}
        self.index_tables: dict[Step, Any] = {}
        self.values: dict[Any, list[Any]] = {}  # the value of each row of an Embedding that a lookup supplies with ids
        self.notes: list[str] = []
        steps = [step for step in routes.steps if step.result.op in routes.used]
        embeddings = [step for step in steps if isinstance(step.layer, L.Embedding)]
        self.tables = self.find_tables(embeddings, stays_table)
        computed = dict.fromkeys(step.layer for step in embeddings if depends_on_inputs(step.inputs))
        self.dense = [layer for layer in computed if layer not in self.tables]
        for layer in computed:
            self.check_embedding(layer)
        for column in example.columns:
            self.add_column(column)
        for step in steps:
            if step.layer in self.vocabularies:
                self.add_lookup(step)
        if not self.sources:
            raise refuse("the prediction depends on none of the inputs in example", AS_PREDICT)

    def find_tables(self, embeddings: list[Step], stays_table: StaysTable) -> list[Any]:
        """Returns the layers that read only columns or only one vocabulary, and whose ids nothing but such layers reads."""
        routes = self.routes
        origins: dict[Any, list[Any]] = {}
        for step in embeddings:
            origins.setdefault(step.layer, []).append(routes.origin(step.inputs) if step.inputs.shape.rank <= 2 else None)

        def can_be_table(layer: Any) -> bool:
            first = origins[layer][0]
            if all(isinstance(origin, Column) for origin in origins[layer]):
                columns = origins[layer]
            elif all(self.gives_ids(origin) and self.values_of(origin) == self.values_of(first) for origin in origins[layer]):
                columns = [routes.column_of(origin) for origin in origins[layer]]
                if layer.mask_zero and self.values_of(first)[0] == UNKNOWN:
                    return False  # it masks unknown values, which a table cannot tell from the others
            else:
                return False
            return not is_regularized(layer) or size_of(layer) > MAX_DENSE or any(stays_table(layer, c) for c in columns)

        def is_alone(layer: Any) -> bool:
            readers = [step for origin in origins[layer] for step in routes.readers(origin, masks=False)]
            return all(step and step.layer in tables for step in readers)

        tables = [layer for layer in origins if can_be_table(layer)]
        while not all(is_alone(layer) for layer in tables):
            tables = [layer for layer in tables if is_alone(layer)]
        return tables

    def gives_ids(self, origin: Any) -> bool:
        """Reports whether `origin` looks up a column, and gives indices."""
        is_lookup = isinstance(origin, Step) and origin.layer in self.vocabularies
        return is_lookup and self.vocabularies[origin.layer].mode == "int" and self.routes.column_of(origin) is not None

    def values_of(self, lookup: Step) -> list[Any]:
        return self.vocabularies[lookup.layer].values

    def check_embedding(self, layer: Any) -> None:
        what = f"layer {layer.name!r}"
        why = "has a regularizer, or the model computes its ids or uses them in another way too"
        if layer in self.tables:
            if is_regularized(layer):
                self.notes.append(f"The regularizer of {what} was dropped: use l2 in the job's optimizer.tables instead.")
        elif layer.trainable and size_of(layer) > MAX_DENSE:
            raise refuse(
                f"{what} {why}, so it would be a dense weight of {size_of(layer)} values, and the limit is {MAX_DENSE}",
                "give it an input or a lookup layer of its own, which nothing else reads",
            )
        elif layer.trainable:
            self.notes.append(f"The rows of {what} are a dense weight, because it {why}. New ids get no rows of their own.")

    def add_column(self, column: Column) -> None:
        """Adds the input of a column that is read as ids or as numbers."""
        readers = self.routes.readers(column, masks=True)
        if readers and all(step and step.layer in self.vocabularies for step in readers):
            return
        if column.dtype == "string":
            if readers:
                raise refuse(
                    f"the model works on the text of input {column.name!r} with a function of your own, which a job cannot run",
                    "prepare the text before the topic or in a column of the job, and give it straight to a lookup layer",
                )
            return
        is_ids = any(step and step.layer in self.tables for step in readers)
        self.add_source(column, column, column.rows.shape[1:], column.dtype if is_ids else "float32")

    def add_lookup(self, step: Step) -> None:
        vocabulary, column = self.vocabularies[step.layer], self.routes.column_of(step)
        if column is None:
            if step.inputs.dtype == tf.string or len(vocabulary.values) > MAX_COMPARED:
                raise refuse(
                    f"layer {step.layer.name!r} looks up values that the model computes, or uses in another way too",
                    f"give it an input of its own; only up to {MAX_COMPARED} integers can be looked up inside the graph",
                )
            return
        is_text = isinstance(step.layer, L.TextVectorization)
        shape = (step.layer._output_sequence_length or BAG_WORDS,) if is_text else tuple(step.inputs.shape[1:])
        if is_text and vocabulary.mode != "int":
            self.notes.append(f"The job counts only the first {BAG_WORDS} words of input {column.name!r}.")
        source = self.add_source(step, column, shape if len(shape) < 2 else (math.prod(shape),), "int64")
        source.splits_text = is_text
        tables = [reader.layer for reader in self.routes.readers(step, masks=False) if reader and reader.layer in self.tables]
        values = vocabulary.values
        if not tables:
            taken = [layer.name for layer in (*self.routes.layers, *self.index_tables.values())]
            name = unused_name(f"{column.name.replace('/', '_')}_index", taken)
            self.index_tables[step], values = index_table(name, vocabulary, column.dtype == "string")
            tables = [self.index_tables[step]]
        source.padding = "" if values[0] in (None, UNKNOWN) else str(values[0])
        source.is_looked_up = True
        self.values |= dict.fromkeys(tables, values)

    def add_source(self, origin: Column | Step, column: Column, shape: tuple[int, ...], dtype: str) -> Source:
        self.source_of[origin] = Source(column.name, shape, dtype, column.features, example=column.rows)
        self.sources.append(self.source_of[origin])
        return self.source_of[origin]

    def sizes_of(self, crossing: Step) -> list[int]:
        """Returns the number of values of each input of a HashedCrossing."""
        sizes = []
        for tensor in crossing.inputs:
            layer = getattr(self.routes.origin(tensor, COPIES + RESHAPES), "layer", None)
            if isinstance(layer, L.Discretization):
                sizes.append(len(layer.bin_boundaries) + 1)
            elif layer in self.vocabularies:
                sizes.append(len(self.vocabularies[layer].values))
        if len(sizes) != 2 or math.prod(sizes) > MAX_CROSSED:
            raise refuse(
                f"layer {crossing.layer.name!r} hashes pairs of values that cannot all be listed",
                f"cross the results of lookup layers or of Discretization, with at most {MAX_CROSSED} pairs",
            )
        return sizes


class Adapter(keras.layers.Layer):  # type: ignore[misc]
    """Calls a model with one tensor for each source of a Plan."""

    def __init__(self, model: Any, plan: Plan, outputs: Any) -> None:
        super().__init__(name="adapter", dtype="float32")
        self.model = model
        self.index_tables = list(plan.index_tables.values())
        self.plan = plan
        self.like: Callable[[Any], Any] = lambda found: like(outputs, found)
        self.shapes = tuple(tuple(t.shape[1:]) for t in keras.tree.flatten(outputs))
        self.built = True

    def call(self, inputs: list[Any], training: bool | None = None) -> list[Any]:
        plan = self.plan
        given = dict(zip(plan.sources, inputs, strict=True))
        with contextlib.ExitStack() as stack:
            for layer in plan.routes.layers:
                if not isinstance(layer, (L.Embedding, L.Discretization)):
                    stack.enter_context(replaced(layer, call=self.replacement(layer, given)))
            outputs = self.model(plan.example.pack([self.stand_in(c, given) for c in plan.example.columns]), training=training)
        flat = keras.tree.flatten(self.like(outputs))
        rows = tf.shape(inputs[0])[0]
        return [tf.zeros([rows, *shape]) if x is None else shaped(x, shape) for x, shape in zip(flat, self.shapes, strict=True)]

    def stand_in(self, column: Column, given: dict[Source, Any]) -> Any:
        """Returns the model's argument for a column. It has only the right shape and type if nothing but lookups reads it."""
        if column in self.plan.source_of:
            return tf.cast(given[self.plan.source_of[column]], column.dtype)
        other = next((tensor for source, tensor in given.items() if source.name == column.name), given[self.plan.sources[0]])
        return tf.zeros([tf.shape(other)[0], *column.rows.shape[1:]], column.dtype)

    def replacement(self, layer: Any, given: dict[Source, Any]) -> Callable[..., Any]:
        """Returns a call for a lookup, a HashedCrossing or a CategoryEncoding that needs no strings and no lookup tables."""
        plan = self.plan
        steps = (step for step in plan.routes.steps if step.layer is layer)

        def call(inputs: Any) -> Any:
            step = next(steps)
            if step.result.op not in plan.routes.used:
                return tf.zeros([tf.shape(keras.tree.flatten(inputs)[0])[0], *step.result.shape[1:]], step.result.dtype)
            if isinstance(layer, L.HashedCrossing):
                result = encode(cross(layer, plan.sizes_of(step), inputs), layer.output_mode, layer.num_bins)
            elif isinstance(layer, L.CategoryEncoding):
                result = encode(inputs, layer.output_mode, layer.num_tokens)
            else:
                v = plan.vocabularies[layer]
                result = encode(self.indices(step, inputs, given), v.mode, v.depth)
                result = result if v.weights is None else result * v.weights
            return tf.cast(result, step.result.dtype)

        return call

    def indices(self, lookup: Step, inputs: Any, given: dict[Source, Any]) -> Any:
        plan = self.plan
        source = plan.source_of.get(lookup)
        if source is None:
            return search(plan.vocabularies[lookup.layer], inputs)
        if lookup not in plan.index_tables:
            return given[source]
        shape = source.shape if source.splits_text else lookup.inputs.shape[1:]
        return tf.reshape(tf.cast(plan.index_tables[lookup](given[source]), tf.int32) - 1, [-1, *shape])


def shaped(output: Any, shape: tuple[Any, ...]) -> Any:
    if None in shape or (output.shape.rank is not None and tuple(output.shape[1:]) == shape):
        return output
    return select_rows(lambda x: tf.reshape(x, [-1, *shape]), output)
