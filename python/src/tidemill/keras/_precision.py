"""Exports the layers of a mixed-precision policy in float32.

Keras keeps small gradients in float16 from vanishing by a loss scale, which it adapts from step to step. A graph has no such
state. In 16 bits, machines would also round predictions too differently for a replica to accept the trainer's versions.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

import keras
import tensorflow as tf

from .._graphfile import refuse
from ._model import Reading
from ._trace import Graph

MIXED = ("mixed_float16", "mixed_bfloat16")


@contextlib.contextmanager
def in_float32(made: Reading) -> Iterator[bool]:
    """Temporarily gives such layers the policy float32, and yields whether there are any."""
    policies = [(layer, layer.dtype_policy) for layer in [made.model, *made.layers] if layer.dtype_policy.name in MIXED]
    if not policies:
        yield False
        return
    made.notes.append(f"The job computes the layers of the policy {policies[0][1].name} in float32, without a loss scale.")
    # A nested model casts its arguments to the types of its input tensors and InputLayers.
    nested = [layer for layer in made.layers if isinstance(layer, keras.Model)]
    tensors = [t for model in nested for t in getattr(model, "inputs", None) or () if f"mixed_{t.dtype}" in MIXED]
    inputs = [(given, t.dtype) for t in tensors for given in (t, t._keras_history.operation)]
    try:
        for layer, _ in policies:
            layer.dtype_policy = "float32"
        for given, _ in inputs:
            given._dtype = "float32"
        yield True
    finally:
        for layer, policy in policies:
            layer.dtype_policy = policy
        for given, dtype in inputs:
            given._dtype = dtype


def refuse_float16(graph: Graph) -> None:
    """Refuses a graph that computes in float16 whatever the policies of its layers are."""
    for node in tf.compat.v1.GraphDef.FromString(graph.definition).node:
        if node.op == "Cast" and node.attr["DstT"].type == tf.float16.as_datatype_enum:
            raise refuse(
                f"the model has mixed precision, and node {node.name!r} casts to float16 by itself",
                "cast to the layer's compute_dtype instead, or remove the cast",
            )
