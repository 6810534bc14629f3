"""Tells a trained model from a new one. PyTorch does not keep initializers, so the weights themselves must show it."""

from __future__ import annotations

import math
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import Any

import torch
from torch import nn

NORMS = (nn.BatchNorm1d, nn.BatchNorm2d, nn.GroupNorm, nn.LayerNorm, nn.RMSNorm)


@dataclass
class History:
    """What a model's weights show of its training."""

    has_trained: bool | None  # whether some weights that the job trains are trained; None if nothing shows it
    has_frozen_trained: bool  # the same for the frozen ones
    new: set[Any]  # the weights of the linear layers that are still as they were initialized


def read_history(model: Any, optimizers: Sequence[Any], used: Collection[Any]) -> History:
    """Examines the layers of a model. `used` are the weights on which its outputs depend, because others are never trained."""
    weights = [p for p in model.parameters() if p.requires_grad]
    if any(float(state.get("step", 1)) for optimizer in optimizers for state in optimizer.state.values()):
        return History(True, False, set())
    initial = {module: found for module in model.modules() if (found := is_initial(module)) is not None}
    trainable = {module: found for module, found in initial.items() if module.weight in used}
    new = {p for module, found in trainable.items() if found and isinstance(module, nn.Linear) for p in module.parameters()}
    has_trained = not all(trainable.values()) if trainable else False if any(not p.any() for p in weights) else None
    if not new and any(p.grad is not None for p in weights):
        has_trained = True
    return History(has_trained, any(not found for module, found in initial.items() if not module.weight.requires_grad), new)


def is_initial(module: Any) -> bool | None:
    """Reports whether a layer is as it was initialized, or returns None if its weights do not show that."""
    if isinstance(module, NORMS) and module.weight is not None:
        return is_constant(module.weight)
    if not isinstance(module, nn.Linear):
        return None
    if is_uniform_draw(module.weight.flatten()[:1000], 1 / math.sqrt(module.in_features)) and module.weight.numel() > 1:
        return True
    if module.bias is not None and module.bias.numel() > 1:
        return is_constant(module.bias) or is_uniform_draw(module.bias, 1 / math.sqrt(module.in_features))
    return True if module.bias is not None and not module.bias.any() else None


def is_constant(t: Any) -> bool:
    return bool(t.min() == t.max())


def is_uniform_draw(t: Any, bound: float) -> bool:
    """Reports whether values came from uniform_(-bound, bound). It gives -bound + k / 2²⁴ · 2 · bound with a whole k, rounded
    once or twice. Trained weights have values between these steps."""
    values = t.detach()
    bound = float(torch.tensor(bound))
    nearest = ((values.double() + bound) / (2 * bound) * 2**24).round()
    steps = (nearest + torch.tensor([[-1], [0], [1]])) / 2**24 * (2 * bound)
    is_drawn = ((steps - bound).float() == values) | (steps.float() - bound == values)
    return bool(is_drawn.any(0).all() and values.abs().max() <= bound)


def looks_random(rows: Any) -> bool:
    """Reports whether the values of a matrix could be independent draws from one distribution. Pretrained vectors have
    directions that stand out, so their largest singular value exceeds the bound for such draws."""
    rows = rows[rows.any(1)][:10_000].double()
    if rows.numel() < 2 or is_constant(rows):
        return True
    largest = torch.linalg.matrix_norm((rows - rows.mean()) / rows.std(), 2)
    return bool(largest < math.sqrt(rows.shape[0]) + math.sqrt(rows.shape[1]) + 5)
