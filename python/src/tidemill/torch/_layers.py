"""Intercepts a model's lookups and its batch normalization."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Collection
from typing import Any

import torch
from torch.nn import functional
from torch.overrides import TorchFunctionMode

from ._place import refuse_here

LookUp = Callable[[Any, Any, int | None], Any]
"""Given ids, a weight and its padding_idx, returns the rows, or None if the weight is no table."""


def arguments_of(func: Any, args: Any, kwargs: Any) -> dict[str, Any]:
    bound = inspect.signature(func).bind(*args, **(kwargs or {}))
    bound.apply_defaults()
    return dict(bound.arguments)


class Layers(TorchFunctionMode):  # type: ignore[misc]
    """Passes lookups to a function, and computes batch normalization without changing its statistics."""

    def __init__(self, state: Collection[Any], look_up: LookUp, batch_statistics: bool) -> None:
        """`state` holds the model's parameters and buffers."""
        super().__init__()
        self.state = state
        self.look_up = look_up
        self.batch_statistics = batch_statistics
        self.moving: dict[Any, tuple[float, Any]] = {}  # the momentum and the contribution of each statistic

    def __torch_function__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        if func in (functional.embedding, functional.embedding_bag, functional.batch_norm):
            named = arguments_of(func, args, kwargs)
            return getattr(self, func.__name__)(named.pop("input"), **named)
        if func is torch.Tensor.__getitem__ and self.is_lookup(*args):
            weight, ids = args
            rows = self.look_up(ids, weight, None)
            if rows is not None:
                return rows.reshape(*ids.shape, *weight.shape[1:])
        return func(*args, **(kwargs or {}))

    def is_lookup(self, weight: Any, ids: Any) -> bool:
        is_index = isinstance(ids, torch.Tensor) and ids.dtype in (torch.int32, torch.int64)
        return is_index and weight in self.state and weight.is_floating_point()

    def embedding(self, ids: Any, weight: Any, padding_idx: Any, max_norm: Any, scale_grad_by_freq: bool, **_: Any) -> Any:
        if max_norm is not None or scale_grad_by_freq:
            raise refuse_here("an embedding has max_norm or scale_grad_by_freq", "leave it out")
        padding_idx = None if padding_idx is None else padding_idx % len(weight)
        rows = self.look_up(ids, weight, padding_idx) if weight in self.state else None
        return functional.embedding(ids, weight, padding_idx) if rows is None else rows

    def embedding_bag(self, ids: Any, mode: str, per_sample_weights: Any, padding_idx: Any, **rest: Any) -> Any:
        if ids.dim() != 2:
            raise refuse_here("an EmbeddingBag is called with offsets", "give it the ids as [N, length], with padding_idx=0")
        rows = self.embedding(ids, padding_idx=padding_idx, **rest)
        present = (ids != (-1 if padding_idx is None else padding_idx % len(rest["weight"]))).unsqueeze(-1)
        if mode == "max":
            return rows.masked_fill(~present, -torch.inf).max(1).values.masked_fill(~present.any(1), 0)
        total = (rows * (present if per_sample_weights is None else present * per_sample_weights.unsqueeze(-1))).sum(1)
        return total if mode == "sum" else total / present.sum(1).clamp(min=1)

    def batch_norm(
        self, x: Any, running_mean: Any, running_var: Any, weight: Any, bias: Any, training: bool, momentum: float, eps: float
    ) -> Any:
        if running_mean is None:
            raise refuse_here(
                "batch normalization keeps no statistics, so rows depend on each other", "set track_running_stats=True"
            )
        dims = [0, *range(2, x.dim())]
        shape = (-1,) + (1,) * (x.dim() - 2)
        if training and self.batch_statistics:
            mean = x.mean(dims)
            centred = x - mean.view(shape)
            variance = (centred * centred).mean(dims)
            n = torch.full((), float(x.numel() // x.shape[1]))
            self.move(running_mean, mean, momentum)
            self.move(running_var, variance * (n / (n - 1).clamp(min=1)), momentum)
        else:
            centred = x - running_mean.view(shape)
            variance = running_var
        scale = torch.rsqrt(variance + eps)
        scaled = centred * (scale if weight is None else scale * weight).view(shape)
        return scaled if bias is None else scaled + bias.view(shape)

    def move(self, statistic: Any, value: Any, share: float) -> None:
        """Adds a share of a batch's value to a statistic's contribution. A layer may be called several times."""
        kept, added = self.moving.get(statistic, (1.0, None))
        new = share * value.detach()
        self.moving[statistic] = (kept * (1 - share), new if added is None else added * (1 - share) + new)


class StoredStatistics(TorchFunctionMode):  # type: ignore[misc]
    """Makes PyTorch's own batch normalization use its stored statistics in training too."""

    def __torch_function__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        if func is functional.batch_norm:
            return func(**arguments_of(func, args, kwargs) | {"training": False})
        return func(*args, **(kwargs or {}))
