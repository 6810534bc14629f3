"""Tells trained variables from those in their initial state."""

from __future__ import annotations

from typing import Any

import keras
import numpy as np

from ._model import Reading, array

CONSTANTS = (keras.initializers.Zeros, keras.initializers.Ones, keras.initializers.Constant)


def is_trained(made: Reading) -> bool:
    """Reports whether the model's optimizer has taken a step, or a variable that began at a constant has left it.

    Frozen layers do not count, because a pretrained part can lie under layers that are still untrained."""
    optimizer = getattr(made.original, "optimizer", None)
    if optimizer is not None and int(keras.ops.convert_to_numpy(optimizer.iterations)) > 0:
        return True
    return any(has_left_constants(layer) for layer in made.layers if layer.trainable)


def has_left_constants(layer: Any) -> bool:
    if getattr(layer, "unit_forget_bias", False):  # an LSTM's bias does not begin as its bias_initializer says
        return False
    for name in ("bias", "beta", "gamma", "moving_mean", "moving_variance"):
        variable = getattr(layer, name, None)
        initializer = getattr(layer, f"{name}_initializer", None)
        if not isinstance(variable, keras.Variable) or not isinstance(initializer, CONSTANTS):
            continue
        if not np.array_equal(array(variable), array(initializer(variable.shape, variable.dtype))):
            return True
    return False


def has_initial_rows(layer: Any) -> bool:
    """Reports whether an Embedding layer holds only what its initializer drew. A constant matrix counts as pretrained."""
    initializer = layer.embeddings_initializer
    if isinstance(initializer, keras.initializers.Constant) and np.ndim(initializer.value) > 0:
        return False
    rows = array(layer.embeddings)
    if isinstance(initializer, keras.initializers.RandomUniform) and is_uniform_draw(rows, initializer):
        return True
    if isinstance(getattr(initializer, "seed", None), keras.random.SeedGenerator):  # a call would advance the generator
        return False
    # An initializer fixes its seed when it is created, so that a second call repeats the first.
    return np.array_equal(rows, array(initializer(rows.shape, dtype=layer.embeddings.dtype)))


def is_uniform_draw(rows: Any, initializer: Any) -> bool:
    """Reports whether rows came from a RandomUniform with any seed. A .keras file does not store the seed.

    TensorFlow draws minval + k / 2²³ · (maxval − minval) with a whole k. Other vectors have values between these steps."""
    low = np.float32(initializer.minval)
    span = np.float32(initializer.maxval) - low
    if not span:
        return False
    steps = np.round((rows.astype(np.float64) - low) / span * (1 << 23))
    drawn = (steps / (1 << 23)).astype(np.float32) * span + low
    return bool(np.array_equal(rows, drawn) and steps.min() >= 0 and steps.max() < 1 << 23 and np.ptp(steps) > 0)
