"""Tells trained variables from those in their initial state."""

from __future__ import annotations

import inspect
from typing import Any

import keras
import numpy as np

from ._model import Reading, array

CONSTANTS = (keras.initializers.Zeros, keras.initializers.Ones, keras.initializers.Constant)


def has_trained_layers(made: Reading, trainable: bool) -> bool:
    """Reports whether a variable of the trainable or of the frozen layers has left the constant at which it began. The steps of
    the optimizer show it too."""
    return (trainable and has_steps(made)) or any(has_left_constants(x) for x in made.layers if x.trainable == trainable)


def has_steps(made: Reading) -> bool:
    optimizer = getattr(made.original, "optimizer", None)
    return optimizer is not None and int(keras.ops.convert_to_numpy(optimizer.iterations)) > 0


def has_new_layers(made: Reading) -> bool:
    """Reports whether a trainable Dense layer is still as it was initialized."""
    layers = [layer for layer in made.layers if isinstance(layer, keras.layers.Dense) and layer.trainable and layer.built]
    return not has_steps(made) and any(is_initial(layer) for layer in layers)


def is_initial(layer: Any) -> bool:
    if layer.bias is not None and isinstance(layer.bias_initializer, CONSTANTS):
        return not has_left_constants(layer)
    return is_first_draw(array(layer.kernel), layer.kernel_initializer, layer.kernel.dtype)


def is_first_draw(values: Any, initializer: Any, dtype: str) -> bool:
    if isinstance(getattr(initializer, "seed", None), keras.random.SeedGenerator):  # a call would advance the generator
        return False
    # An initializer fixes its seed when it is created, so that a second call repeats the first.
    return bool(np.array_equal(values, array(initializer(values.shape, dtype=dtype))))


def was_fitted_with_weights(model: Any) -> bool:
    """Reports whether `fit` has given the rows weights. Keras keeps them nowhere, but its traced step has a third input."""
    pending, seen = [getattr(model, "train_function", None)], set()
    while pending:
        function = pending.pop()
        if id(function) in seen or not callable(function) or isinstance(function, keras.Layer):
            continue
        seen.add(id(function))
        traced: Any = getattr(getattr(function, "_function_cache", None), "values", list)()
        if any(has_weights(concrete.structured_input_signature[0]) for concrete in traced):
            return True
        inner = inspect.unwrap(getattr(function, "python_function", function))
        pending += [cell.cell_contents for cell in getattr(inner, "__closure__", None) or ()]
    return False


def has_weights(arguments: Any) -> bool:
    data = getattr(arguments[0], "_element_spec", arguments[0]) if arguments else None
    return isinstance(data, tuple) and len(data) == 3 and data[2] is not None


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
    return is_first_draw(rows, initializer, layer.embeddings.dtype)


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
