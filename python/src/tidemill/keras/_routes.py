"""Traces a model on the shapes of an example, and finds out where each of its columns goes."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

import keras
import tensorflow as tf

from .._graphfile import refuse
from ._example import Column, Example
from ._lookups import COPIES, RESHAPES, SHAPE_READERS, ancestors, is_mask
from ._patch import replaced
from ._vocabulary import LOOKUPS

L = keras.layers
WATCHED = (*LOOKUPS, L.Embedding, L.Discretization, L.HashedCrossing, L.CategoryEncoding)


def like(structure: Any, outputs: Any) -> Any:
    """Returns a model's outputs with the keys of the exported ones. One that exists only in inference is None in training."""
    if not isinstance(structure, Mapping) or set(structure) == set(outputs):
        return outputs
    return {name: outputs.get(name) for name in structure}


@dataclass(eq=False)
class Step:
    """One call of a WATCHED layer."""

    layer: Any
    inputs: Any  # an Identity of each argument, which only this call reads
    result: Any


class Routes:
    """The graph of one call of a model, with the steps in it."""

    def __init__(self, model: Any, example: Example, structure: Any) -> None:
        self.steps: list[Step] = []  # in the order of the calls
        self.tensors: dict[Column, Any] = {}
        self.used: set[Any] = set()  # the ops on which the outputs and the penalties depend
        watched = [layer for layer in model._flatten_layers() if isinstance(layer, WATCHED)]
        inner = [layer._lookup_layer for layer in watched if isinstance(layer, L.TextVectorization)]
        self.layers = [layer for layer in watched if layer not in inner]

        def run(*tensors: Any) -> None:
            self.tensors = dict(zip(example.columns, tensors, strict=True))
            with contextlib.ExitStack() as stack:
                for layer in self.layers:
                    stack.enter_context(replaced(layer, call=self.watch(layer)))
                scope = stack.enter_context(keras.StatelessScope(collect_losses=True))
                outputs = keras.tree.flatten(like(structure, model(example.pack(tensors), training=False)))
            self.used = ancestors(t.op for t in (*outputs, *scope.losses) if tf.is_symbolic_tensor(t))

        specs = [tf.TensorSpec([None, *c.rows.shape[1:]], c.dtype) for c in example.columns]
        self.function = tf.function(run, autograph=False).get_concrete_function(*specs)  # keeps the graph alive
        self.makers: dict[Any, Column | Step] = {t.op: column for column, t in self.tensors.items()}
        self.makers |= {step.result.op: step for step in self.steps}
        self.entries = {t.op: step for step in self.steps for t in keras.tree.flatten(step.inputs)}

    def watch(self, layer: Any) -> Callable[..., Any]:
        own = layer.call

        def call(inputs: Any) -> Any:
            inputs = keras.tree.map_structure(tf.identity, inputs)
            result = own(inputs)
            if not isinstance(result, tf.Tensor):
                raise refuse(f"layer {layer.name!r} has a sparse or ragged output", "give it sparse=False and ragged=False")
            self.steps.append(Step(layer, inputs, tf.identity(result)))
            return self.steps[-1].result

        return call

    def origin(self, tensor: Any, through: tuple[str, ...] = COPIES) -> Column | Step | None:
        """Returns the column or the step that a tensor comes from, by way of some kinds of op. It is None for other tensors."""
        while tensor.op not in self.makers and tensor.op.type in through:
            tensor = tensor.op.inputs[0]
        return self.makers.get(tensor.op)

    def readers(self, origin: Column | Step, masks: bool) -> list[Step | None]:
        """Returns the steps that read the values of a column or of a step's result, and None for each other op that does.
        Without `masks`, it omits the ops that only compare them with 0."""

        def of(tensor: Any) -> Iterator[Step | None]:
            for op in tensor.consumers():
                if op not in self.used or op.type in SHAPE_READERS or (not masks and is_mask(op)):
                    continue
                if op not in self.entries and op.type in COPIES + RESHAPES:
                    yield from of(op.outputs[0])
                else:
                    yield self.entries.get(op)

        return list(of(self.tensors[origin] if isinstance(origin, Column) else origin.result))

    def column_of(self, lookup: Step) -> Column | None:
        """Returns the column that a lookup reads, if only lookups read it."""
        column = self.origin(lookup.inputs, COPIES + RESHAPES)
        if not isinstance(column, Column):
            return None
        return column if all(step and isinstance(step.layer, LOOKUPS) for step in self.readers(column, masks=True)) else None
