"""Finds out by experiment which of the server's formulas a loss computes, so that the gate can judge a model by its own loss."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

import keras
import numpy as np
import tensorflow as tf

from ._model import optional, refuse

RowLosses = Callable[[Any, Any], Any]
"""Returns the loss of each row, [N], given labels, [N], and the values of an output, [N, width]."""

FORMULAS = {
    "squared": keras.losses.mean_squared_error,
    "absolute": keras.losses.mean_absolute_error,
    "huber": keras.losses.huber,
    "log_cosh": keras.losses.log_cosh,
    "poisson": keras.losses.poisson,
    "squared_log": keras.losses.mean_squared_logarithmic_error,
    "percentage": keras.losses.mean_absolute_percentage_error,
    "hinge": keras.losses.hinge,
    "squared_hinge": keras.losses.squared_hinge,
}


class ClassWeighted(keras.losses.Loss):  # type: ignore[misc]
    """A loss in which each row has the weight of its class, as with `class_weight` in `fit`."""

    def __init__(self, loss: Any, weights: Mapping[int, float], classes: int) -> None:
        super().__init__(name=loss.name, dtype=loss.dtype)
        if not set(weights) <= set(range(classes)) or not all(0 < weight < np.inf for weight in weights.values()):
            raise refuse(f"class_weight is {weights}", f"give positive weights to some of the classes 0 to {classes - 1}")
        self.loss = loss
        self.weights = np.array([weights.get(k, 1) for k in range(classes)], np.float32)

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


def rounded(x: float) -> float:
    """Removes the noise of float32 from a measured number."""
    return float(f"{x:.4g}")


def find_cross_entropy(losses: RowLosses, width: int, settings: Mapping[str, Any]) -> tuple[dict[str, Any], bool] | None:
    """Returns the manifest's `cross_entropy` for a loss, and whether the loss takes logits. It is None for another loss."""
    classes = max(width, 2)
    labels = np.arange(max(2 * classes, 32)) % classes
    p = np.random.default_rng(0).uniform(0.1, 1, (len(labels), classes))
    p /= p.sum(axis=1, keepdims=True)
    smoothing = float(settings.get("label_smoothing", 0))
    target = np.eye(classes)[labels] * (1 - smoothing) + smoothing / classes
    missed = 1 - p if width > 1 else 1 - (target * p).sum(axis=1, keepdims=True)
    outputs = (p, np.log(p) + 1) if width > 1 else (p[:, 1:], np.log(p[:, 1:] / p[:, :1]))
    for takes_logits, output in enumerate(outputs):
        got = losses(labels, output)
        for gamma in (float(settings.get("gamma", 0)), *np.arange(0, 5.5, 0.5).tolist()):
            ratios = got / -(target * missed**gamma * np.log(p)).sum(axis=1)
            if (ratios > 0).all() and np.allclose(ratios, ratios[labels], rtol=1e-3, atol=0):
                relative = ratios[:classes] / ratios.min()  # the gate's tests need losses of about the size of log loss
                weights = [] if relative.max() < 1.001 else [rounded(w) for w in relative]
                return optional(class_weights=weights, gamma=gamma, smoothing=smoothing), bool(takes_logits)
    return None


def find_formula(losses: RowLosses, settings: Mapping[str, Any]) -> dict[str, Any] | None:
    """Returns the manifest's `objective` for the loss of one number, or None if it is no multiple of a known formula."""
    y, p = np.exp(np.random.default_rng(0).uniform(-3, 5, (2, 64, 1))).astype(np.float32)
    got = losses(y[:, 0], p)
    miss = (y - p)[:, 0]
    candidates: list[tuple[dict[str, Any], Any]] = [({"loss": name}, formula(y, p)) for name, formula in FORMULAS.items()]
    if "delta" in settings:
        delta = float(settings["delta"])
        candidates.insert(0, ({"loss": "huber", "huber_delta": delta}, keras.losses.huber(y, p, delta)))
    too_low, too_high = got[miss.argmax()] / miss.max(), got[miss.argmin()] / -miss.min()
    if too_low > 0 and too_high > 0:
        q = rounded(too_low / (too_low + too_high))
        candidates.append(({"loss": "quantile", "quantile": q}, np.maximum(q * miss, (q - 1) * miss)))
    for objective, values in candidates:
        want = np.asarray(values, np.float64)
        scale = np.sum(got * want) / np.sum(want * want)
        if scale > 0 and np.allclose(got, scale * want, rtol=2e-3, atol=1e-4 * scale):
            return objective
    return None
