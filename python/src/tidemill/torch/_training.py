"""Tells a trained model from a new one. PyTorch does not keep initializers, so the weights themselves must show it."""

from __future__ import annotations

import math
from typing import Any

import torch
from torch import nn

NORMS = (nn.BatchNorm1d, nn.BatchNorm2d, nn.GroupNorm, nn.LayerNorm, nn.RMSNorm)


def is_trained(model: Any, optimizer: Any) -> bool | None:
    """Reports whether a model is trained, or returns None if nothing shows it. Frozen layers do not count, because a pretrained
    part can lie under layers that are still untrained."""
    weights = [p for p in model.parameters() if p.requires_grad]
    has_steps = optimizer is not None and any(float(state.get("step", 1)) for state in optimizer.state.values())
    if has_steps or any(p.grad is not None for p in weights):
        return True
    initial = []
    for module in model.modules():
        if isinstance(module, NORMS) and is_weight(module.weight):
            initial.append(is_constant(module.weight))
        elif isinstance(module, nn.Linear) and is_weight(module.bias) and module.bias.numel() > 1:
            initial.append(is_constant(module.bias) or is_uniform_draw(module.bias, 1 / math.sqrt(module.in_features)))
    if initial:
        return not all(initial)
    return False if any(not p.any() for p in weights) else None


def is_weight(t: Any) -> bool:
    return t is not None and bool(t.requires_grad)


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
