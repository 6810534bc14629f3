"""Adds class weights to a loss, and reads its settings."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import keras
import tensorflow as tf

from .._graphfile.losses import weights_of_classes


class ClassWeighted(keras.losses.Loss):  # type: ignore[misc]
    """A loss in which each row has the weight of its class, as with `class_weight` in `fit`."""

    def __init__(self, loss: Any, weights: Mapping[int, float], classes: int) -> None:
        super().__init__(name=loss.name, dtype=loss.dtype)
        self.loss = loss
        self.weights = weights_of_classes(weights, classes)

    def call(self, y_true: Any, y_pred: Any) -> Any:
        is_one_hot = y_true.shape.rank == 2 and y_true.shape[1] > 1
        classes = tf.argmax(y_true, 1) if is_one_hot else tf.cast(tf.reshape(y_true, [-1]), tf.int64)
        values = self.loss.call(y_true, y_pred)
        weights = tf.cast(tf.gather(self.weights, classes), values.dtype)
        return values * tf.reshape(weights, [-1] + [1] * (values.shape.rank - 1))


def settings_of(loss: Any) -> dict[str, Any]:
    """Returns the attributes of a loss, and the arguments that it gives to its function."""
    loss = getattr(loss, "loss", loss)
    keywords = getattr(getattr(loss, "function", None), "keywords", {})
    return {**vars(loss), **getattr(loss, "_fn_kwargs", {}), **keywords}
