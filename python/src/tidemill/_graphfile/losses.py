"""Finds out by experiment which of the server's formulas a loss computes, so that the gate can judge a model by its own loss."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

import numpy as np

from . import optional, refuse

RowLosses = Callable[[Any, Any], Any]
"""Returns the loss of each row, [N], given labels, [N], and the values of an output, [N, width]."""

EPSILON = 1e-7

# The loss of each row, given its label y and its prediction p. Both are positive.
FORMULAS: dict[str, Callable[[Any, Any], Any]] = {
    "squared": lambda y, p: (y - p) ** 2,
    "absolute": lambda y, p: abs(y - p),
    "huber": lambda y, p: huber(y - p, 1),
    "log_cosh": lambda y, p: np.logaddexp(y - p, p - y) - np.log(2),
    "poisson": lambda y, p: p - y * np.log(p + EPSILON),
    "squared_log": lambda y, p: (np.log1p(y) - np.log1p(p)) ** 2,
    "percentage": lambda y, p: 100 * abs(y - p) / y,
    "hinge": lambda y, p: np.maximum(1 - y * p, 0),
    "squared_hinge": lambda y, p: np.maximum(1 - y * p, 0) ** 2,
}


def huber(miss: Any, delta: float) -> Any:
    return np.where(abs(miss) <= delta, miss**2 / 2, delta * (abs(miss) - delta / 2))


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
    y, p = y[:, 0].astype(np.float64), p[:, 0].astype(np.float64)
    miss = y - p
    candidates: list[tuple[dict[str, Any], Any]] = [({"loss": name}, formula(y, p)) for name, formula in FORMULAS.items()]
    if "delta" in settings:
        delta = float(settings["delta"])
        candidates.insert(0, ({"loss": "huber", "huber_delta": delta}, huber(miss, delta)))
    too_low, too_high = got[miss.argmax()] / miss.max(), got[miss.argmin()] / -miss.min()
    if too_low > 0 and too_high > 0:
        q = rounded(too_low / (too_low + too_high))
        candidates.append(({"loss": "quantile", "quantile": q}, np.maximum(q * miss, (q - 1) * miss)))
    for objective, want in candidates:
        scale = np.sum(got * want) / np.sum(want * want)
        if scale > 0 and np.allclose(got, scale * want, rtol=2e-3, atol=1e-4 * scale):
            return objective
    return None


def weights_of_classes(weights: Mapping[int, float], classes: int) -> Any:
    """Returns the argument `class_weight` as an array."""
    if not set(weights) <= set(range(classes)) or not all(0 < weight < np.inf for weight in weights.values()):
        raise refuse(f"class_weight is {weights}", f"give positive weights to some of the classes 0 to {classes - 1}")
    return np.array([weights.get(k, 1) for k in range(classes)], np.float32)


def own_loss_member(tensor: str, least: float, likelihood: bool) -> dict[str, Any]:
    """Returns the manifest's `own_loss`, without its formula. `least` is the lowest loss of a row that the export has seen."""
    if least < -1e-6 and not likelihood:
        raise refuse(
            f"the loss can be negative, such as {least:.3g}, so the gate cannot tell its unit",
            "give likelihood=True if it is a negative log-likelihood; or else add a constant, so that a perfect prediction has 0",
        )
    return {"tensor": tensor} | optional(likelihood=likelihood)
