"""Finds out how a model uses its ids: which Embedding layers are tables, and which inputs have padding."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Callable, Iterable
from typing import Any

import keras
import numpy as np
import tensorflow as tf

from .._graphfile import refuse
from ._model import GIVE_EXAMPLE, Lookup, Reading, Source, Table, name_parameters, unused_name
from ._patch import replaced

COPIES = ("Identity", "Cast", "StopGradient")
RESHAPES = ("Reshape", "ExpandDims", "Squeeze")
SHAPE_READERS = ("Shape", "Size", "ZerosLike", "OnesLike")  # ops whose result does not depend on their input's values
COMPARISONS = {
    "Equal": np.equal,
    "NotEqual": np.not_equal,
    "Greater": np.greater,
    "GreaterEqual": np.greater_equal,
    "Less": np.less,
    "LessEqual": np.less_equal,
}


def find_lookups(made: Reading) -> None:
    """Sets the tables, the lookups and the parameters of `made`, and marks the inputs that have padding.

    An Embedding layer whose ids are constants, such as positions, is not a table. Its matrix is a dense parameter."""
    survey = Survey(made)
    specs = [tf.TensorSpec([None, *s.shape], s.dtype) for s in made.sources]
    tf.function(survey.run, autograph=False).get_concrete_function(*specs)
    name_parameters(made, [layer.embeddings for layer in survey.embeddings if layer not in survey.dense])


class Survey:
    """Traces a model once in each mode, and examines the ops that its ids reach."""

    def __init__(self, made: Reading) -> None:
        self.made = made
        embeddings = [layer for layer in made.layers if isinstance(layer, keras.layers.Embedding)]
        self.embeddings = [layer for layer in embeddings if layer not in made.dense_embeddings]
        self.dense: list[Any] = []  # layers that were called with constant ids
        self.calls: list[tuple[Any, Source]] = []  # the layer and the input of each lookup
        self.inputs: tuple[Any, ...] = ()

    def run(self, *inputs: Any) -> None:
        made = self.made
        self.inputs = inputs
        for layer in self.embeddings:
            check_embedding(layer)
        matrices = {id(layer.embeddings): tf.zeros(layer.embeddings.shape, layer.embeddings.dtype) for layer in self.embeddings}
        with contextlib.ExitStack() as stack:
            for layer in self.embeddings:
                stack.enter_context(replaced(layer, call=self.call(layer), compute_mask=mask_of_lists(layer)))
            inference = made.call(matrices, inputs, training=False)
            calls, self.calls = self.calls, []
            training = made.call(matrices, inputs, training=True)
        if calls != self.calls:
            raise refuse("the Embedding layers are called in a different order in training", "call layers in the same order")
        results = [*inference.outputs, *training.outputs, *training.penalties]
        used = ancestors(t.op for t in results if tf.is_symbolic_tensor(t))
        self.add_tables()
        for table in made.tables:
            check_trainable(table, drops_regularizer=table.layer in made.unregularized)
            if table.layer in self.dense or matrices[id(table.layer.embeddings)].op in used:
                raise refuse(
                    f"layer {table.layer.name!r} looks up an input, and the model also reads its rows in another way",
                    "a graph gets only the rows of its inputs' ids: use a second layer for the other purpose",
                )
        for source, tensor in zip(made.sources, inputs, strict=True):
            layers = [layer for layer, s in calls if s is source]
            if layers:
                classify_uses(source, tensor, used)
                if source.shape and any(layer.mask_zero for layer in layers):
                    source.padded = True

    def add_tables(self) -> None:
        made = self.made
        names: list[str] = []
        for layer in self.embeddings:
            names.append(unused_name(table_name(layer), names))
            sources = list(dict.fromkeys(source for called, source in self.calls if called is layer))
            if sources:
                made.tables.append(Table(layer, names[-1], sources))
        tables = {id(table.layer): table for table in made.tables}
        made.lookups = [Lookup(tables[id(layer)], source) for layer, source in self.calls]

    def call(self, layer: Any) -> Callable[..., Any]:
        own = layer.call

        def call(inputs: Any) -> Any:
            if not depends_on_inputs(inputs):
                self.dense.append(layer)
                return own(inputs)
            source = self.source(layer, inputs)
            if len(source.shape) > 1:
                raise refuse(
                    f"layer {layer.name!r} is given ids of shape {(None, *source.shape)}", "give it Input(()) or Input((length,))"
                )
            self.calls.append((layer, source))
            return tf.compat.v1.placeholder(layer.compute_dtype, [None, *source.shape, layer.output_dim])

        return call

    def source(self, layer: Any, ids: Any) -> Source:
        """Returns the input whose ids a layer receives."""
        while ids.op.type in COPIES:
            ids = ids.op.inputs[0]
        for source, tensor in zip(self.made.sources, self.inputs, strict=True):
            if ids is tensor:
                return source
        raise refuse(
            f"layer {layer.name!r} looks up ids that the model computes (op {ids.op.type})",
            f"{GIVE_EXAMPLE}; or give it an Input, and make the ids with the feature's hash, vocabulary or bucketize",
        )


def table_name(layer: Any) -> str:
    return re.sub(r"[^A-Za-z0-9_.-]", "_", layer.name)


def check_embedding(layer: Any) -> None:
    if type(layer).__name__ != "Embedding":
        raise refuse(f"layer {layer.name!r} is a {type(layer).__name__}", "use keras.layers.Embedding itself")
    if getattr(layer, "lora_enabled", False) or getattr(layer, "quantization_mode", None):
        raise refuse(f"layer {layer.name!r} is quantized or has LoRA weights", "export the plain model")


def check_trainable(table: Table, drops_regularizer: bool) -> None:
    """Refuses a table whose training in Keras changes rows that a batch does not touch."""
    layer = table.layer
    if table.frozen:
        return
    if layer.embeddings_regularizer is not None and not drops_regularizer:
        raise refuse(
            f"layer {layer.name!r} has an embeddings_regularizer, which would change every row in every batch",
            f"{GIVE_EXAMPLE}; or remove it, and use l2 of the job's optimizer.tables, which acts on the rows of a batch",
        )
    if layer.embeddings_constraint is not None:
        raise refuse(f"layer {layer.name!r} has an embeddings_constraint", "leave it out")


def mask_of_lists(layer: Any) -> Callable[..., Any]:
    """Returns a replacement for an Embedding's compute_mask that gives single ids no mask, which would mask whole examples."""
    own = layer.compute_mask

    def compute_mask(inputs: Any, mask: Any = None) -> Any:
        return own(inputs, mask) if len(inputs.shape) > 1 else None

    return compute_mask


def ancestors(ops: Iterable[Any], opaque: Callable[[Any], bool] = lambda op: False) -> set[Any]:
    """Returns the ops and all ops that they depend on. The inputs of `opaque` ops are not followed."""
    found = set(ops)
    stack = list(found)
    while stack:
        op = stack.pop()
        if opaque(op):
            continue
        for tensor in op.inputs:
            if tensor.op not in found:
                found.add(tensor.op)
                stack.append(tensor.op)
    return found


def depends_on_inputs(ids: Any) -> bool:
    """Reports whether ids depend on more than the shapes and the masks of the model's inputs."""
    if not tf.is_symbolic_tensor(ids):
        return False
    found = ancestors([ids.op], lambda op: op.type in SHAPE_READERS or is_mask(op))
    return any(op.type == "Placeholder" for op in found)


def is_mask(op: Any) -> bool:
    """Reports whether an op only tells 0 from positive ids, as `ids != 0`, `ids > 0` and `ids >= 1` do."""
    if op.type == "Cast":
        return bool(op.outputs[0].dtype == tf.bool)
    if op.type not in COMPARISONS:
        return False
    left, right = (tf.get_static_value(t) for t in op.inputs)
    constant = right if left is None else left
    if constant is None or np.size(constant) != 1 or op.inputs[0].dtype == tf.string:
        return False
    ids = np.array([0, 1, 2])
    bound = np.ravel(constant)[0]
    zero, one, two = COMPARISONS[op.type](ids, bound) if left is None else COMPARISONS[op.type](bound, ids)
    return bool(zero != one and one == two)


def classify_uses(source: Source, ids: Any, used: set[Any]) -> None:
    """Records what the `used` ops read of an input's ids. The graph never gets ids, so it refuses ops that need their values."""
    for op in ids.consumers():
        if op not in used:
            continue
        if is_mask(op):
            source.inspected = True
            source.padded = True
        elif op.type in SHAPE_READERS:
            source.inspected = True
        elif op.type in COPIES + RESHAPES:
            classify_uses(source, op.outputs[0], used)
        else:
            raise refuse(
                f"input {source.name!r} is looked up and used as a number too (op {op.type})",
                f"compute a mask as keras.ops.not_equal(ids, 0); for a number, {GIVE_EXAMPLE}",
            )
