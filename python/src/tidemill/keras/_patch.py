"""Replaces the behaviour of some layers while a model is traced.

Dropout layers derive their masks from the examples' keys, so that an example drops the same units on every worker. Batch
normalization can use its stored statistics in training. The mean of an empty list is 0.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from typing import Any

import keras
import numpy as np
import tensorflow as tf

from .._ids import mix
from ._model import Reading


def mix_tensor(x: Any) -> Any:
    shift = tf.bitwise.right_shift
    x = tf.bitwise.bitwise_xor(x, shift(x, tf.constant(30, tf.uint64)))
    x = x * tf.constant(0xBF58476D1CE4E5B9, tf.uint64)
    x = tf.bitwise.bitwise_xor(x, shift(x, tf.constant(27, tf.uint64)))
    x = x * tf.constant(0x94D049BB133111EB, tf.uint64)
    return tf.bitwise.bitwise_xor(x, shift(x, tf.constant(31, tf.uint64)))


def kept(keys: Any, layer: int, units: int, rate: float) -> Any:
    """Returns an [N, units] bool mask of the units that each example keeps. `layer` numbers the dropout call."""
    salts = tf.constant(np.array([mix((layer + 1) << 32 | u) for u in range(units)], np.uint64))
    drawn = mix_tensor(tf.bitwise.bitwise_xor(keys[:, None], salts[None, :]))
    top = tf.cast(tf.bitwise.right_shift(drawn, tf.constant(40, tf.uint64)), tf.float32)
    return top * (1 / (1 << 24)) >= np.float32(rate)


@contextlib.contextmanager
def replaced(layer: Any, **methods: Callable[..., Any]) -> Iterator[None]:
    """Temporarily replaces methods of one layer, bypassing Keras' attribute tracking."""
    for name, method in methods.items():
        object.__setattr__(layer, name, method)
    try:
        yield
    finally:
        for name in methods:
            object.__delattr__(layer, name)


@contextlib.contextmanager
def dropping(layers: list[Any], keys: Any) -> Iterator[None]:
    """Makes dropout layers and recurrent cells derive their training masks from `keys` in a `with` statement."""
    uses = 0

    def drop(layer: Any, inputs: Any, rate: float) -> Any:
        nonlocal uses
        shape = inputs.shape[1:]
        if shape.rank is None or None in shape.as_list():
            raise ValueError(f"layer {layer.name!r} drops units of a layer of shape {inputs.shape}: their number is not known")
        mask = kept(keys, uses, shape.num_elements(), rate)
        uses += 1
        mask = tf.reshape(mask, [-1, *shape.as_list()])
        return tf.where(mask, inputs / tf.cast(1 - rate, inputs.dtype), tf.zeros_like(inputs))

    def call_of(layer: Any) -> Callable[..., Any]:
        return lambda inputs, training=False: drop(layer, inputs, layer.rate) if training else inputs

    def masks_of(cell: Any) -> Callable[..., Any]:
        def masks(step: Any, rate: float) -> Any:
            count = getattr(cell, "dropout_mask_count", None)
            made = [drop(cell, tf.ones_like(step), rate) for _ in range(count or 1)]
            return made if count else made[0]

        return masks

    with contextlib.ExitStack() as stack:
        for layer in layers:
            if isinstance(layer, keras.layers.Dropout):
                stack.enter_context(replaced(layer, call=call_of(layer)))
            else:
                stack.enter_context(replaced(layer, _create_dropout_mask=masks_of(layer)))
        yield


@contextlib.contextmanager
def stored_statistics(norms: list[Any]) -> Iterator[None]:
    """Makes BatchNormalization layers use their moving statistics in training too, and leave them unchanged."""

    def call_of(own: Callable[..., Any]) -> Callable[..., Any]:
        return lambda inputs, training=None, mask=None: own(inputs, training=False, mask=mask)

    with contextlib.ExitStack() as stack:
        for layer in norms:
            stack.enter_context(replaced(layer, call=call_of(layer.call)))
        yield


@contextlib.contextmanager
def averaging_empty_lists(made: Reading) -> Iterator[None]:
    """Makes GlobalAveragePooling1D give zeros for a list without ids, such as a new user's history. Keras divides 0 by 0."""

    def call_of(own: Callable[..., Any]) -> Callable[..., Any]:
        def call(inputs: Any, mask: Any = None) -> Any:
            if mask is None:
                return own(inputs)
            mask = tf.cast(keras.tree.flatten(mask)[0], tf.bool)
            empty = ~tf.reduce_any(mask, axis=1, keepdims=True)
            return own(tf.where(empty[:, :, None], tf.zeros_like(inputs), inputs), mask=mask | empty)

        return call

    with contextlib.ExitStack() as stack:
        if any(source.padded for source in made.sources):
            for layer in made.layers:
                if type(layer) is keras.layers.GlobalAveragePooling1D:
                    stack.enter_context(replaced(layer, call=call_of(layer.call)))
        yield
