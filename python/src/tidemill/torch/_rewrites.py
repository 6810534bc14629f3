"""Replaces functions of PyTorch whose own kernels have no translation by formulas, while a model is traced."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Callable, Iterator
from typing import Any
from unittest import mock

import numpy as np
import torch
from torch.nn import functional
from torch.nn.attention import SDPBackend, sdpa_kernel
from torch.overrides import TorchFunctionMode

from ._place import refuse_here
from ._private import WEIGHT_NORM, original_views

NUMPY_PADDING: dict[str, Any] = {"reflect": "reflect", "replicate": "edge", "circular": "wrap"}


@contextlib.contextmanager
def plain_ops() -> Iterator[None]:
    """Turns fused kernels off, and tells libraries that they are being traced, so that they skip shortcuts that look at data."""
    with contextlib.ExitStack() as stack:
        stack.enter_context(sdpa_kernel(SDPBackend.MATH))
        stack.enter_context(original_views())
        stack.enter_context(mock.patch.object(torch.compiler, "is_compiling", return_value=True))
        stack.callback(setattr, torch.backends.mkldnn, "enabled", torch.backends.mkldnn.enabled)
        torch.backends.mkldnn.enabled = False
        yield


def call(function: Callable[..., Any], args: Any, kwargs: Any) -> Any:
    """Calls the replacement of a function whose first parameter is named input."""
    named = dict(kwargs or {})
    return function(named.pop("input"), **named) if "input" in named else function(*args, **named)


def each(setting: Any, dims: int) -> list[int]:
    """Returns a setting such as a stride for each dimension."""
    return [setting] * dims if isinstance(setting, int) else (list(setting) * dims)[:dims]


def one_hot(ids: Any, num_classes: int = -1) -> Any:
    if num_classes < 0:
        raise refuse_here("the width of one_hot depends on the data", "give it num_classes")
    return (ids.unsqueeze(-1) == torch.arange(num_classes)).long()


def convolution(
    plain: Any, x: Any, weight: Any, bias: Any = None, stride: Any = 1, padding: Any = 0, dilation: Any = 1, groups: int = 1
) -> Any:
    """Puts zeros between the taps of a dilated kernel, and between the groups of channels."""
    for dim, gap in enumerate(each(dilation, weight.dim() - 2), 2):
        if gap > 1:
            spread = torch.stack([weight, *[torch.zeros_like(weight)] * (gap - 1)], dim + 1).flatten(dim, dim + 1)
            weight = spread.narrow(dim, 0, spread.shape[dim] - gap + 1)
    if groups > 1:
        own_group = torch.eye(groups).repeat_interleave(len(weight) // groups, 0)
        weight = (weight.unsqueeze(1) * own_group.view(*own_group.shape, *[1] * (weight.dim() - 1))).flatten(1, 2)
    return plain(x, weight, bias, stride, padding)


def windows(dims: int, x: Any, size: Any, stride: Any, padding: Any, fill: float) -> Any:
    """Returns the elements of each window of a pooling layer in a further dimension."""
    x = functional.pad(x, [width for width in reversed(each(padding, dims)) for _ in range(2)], value=fill)
    for own_size, own_stride in zip(each(size, dims), each(stride or size, dims), strict=True):
        x = x.unfold(-dims, own_size, own_stride)
    return x.flatten(-dims)


def max_pool(
    dims: int, x: Any, kernel_size: Any, stride: Any = None, padding: Any = 0, dilation: Any = 1, *rest: Any, **more: Any
) -> Any:
    if set(each(dilation, dims)) != {1} or any((*rest, *more.values())):
        raise refuse_here("a pooling layer has dilation, ceil_mode or return_indices", "leave that setting out")
    return windows(dims, x, kernel_size, stride, padding, -torch.inf).max(-1).values


def average_pool(
    dims: int,
    x: Any,
    kernel_size: Any,
    stride: Any = None,
    padding: Any = 0,
    ceil_mode: bool = False,
    count_include_pad: bool = True,
    divisor_override: int | None = None,
) -> Any:
    if ceil_mode or divisor_override:
        raise refuse_here("a pooling layer has ceil_mode or divisor_override", "leave that setting out")
    means = windows(dims, x, kernel_size, stride, padding, 0).mean(-1)
    return means if count_include_pad else means / windows(dims, torch.ones_like(x), kernel_size, stride, padding, 0).mean(-1)


def adaptive_pool(largest: bool, x: Any, output_size: Any, return_indices: bool = False) -> Any:
    if return_indices:
        raise refuse_here("a pooling layer has return_indices", "leave that setting out")
    length, count = x.shape[-1], each(output_size, 1)[0]
    parts = [x[..., i * length // count : -(-(i + 1) * length // count)] for i in range(count)]
    return torch.stack([part.max(-1).values if largest else part.mean(-1) for part in parts], -1)


def bucketize(x: Any, boundaries: Any, *, out_int32: bool = False, right: bool = False) -> Any:
    beyond = ~(x.unsqueeze(-1) < boundaries if right else x.unsqueeze(-1) <= boundaries)  # NaN is beyond all
    return beyond.sum(-1, dtype=torch.int32 if out_int32 else torch.int64)


def bilinear(a: Any, b: Any, weight: Any, bias: Any = None) -> Any:
    return functional.linear((a.unsqueeze(-1) * b.unsqueeze(-2)).flatten(-2), weight.flatten(1), bias)


def weight_norm(direction: Any, length: Any, dim: int = 0) -> Any:
    others = [d for d in range(direction.dim()) if d != dim]
    return direction * (length / direction.square().sum(others, keepdim=True).sqrt())


def padded(x: Any, pad: Any, mode: str = "constant", value: Any = None) -> Any:
    if mode == "constant":
        return functional.pad(x, pad, value=value)
    for dim, widths in enumerate(np.reshape(pad, (-1, 2)), 1):
        x = x.index_select(-dim, torch.tensor(np.pad(np.arange(x.shape[-dim]), widths, NUMPY_PADDING[mode])))
    return x


REWRITES: dict[Any, Callable[..., Any]] = {
    functional.one_hot: one_hot,
    functional.conv1d: functools.partial(convolution, functional.conv1d),
    functional.conv2d: functools.partial(convolution, functional.conv2d),
    functional.max_pool1d: functools.partial(max_pool, 1),
    functional.max_pool2d: functools.partial(max_pool, 2),
    functional.avg_pool1d: functools.partial(average_pool, 1),
    functional.avg_pool2d: functools.partial(average_pool, 2),
    functional.adaptive_max_pool1d: functools.partial(adaptive_pool, True),
    functional.adaptive_avg_pool1d: functools.partial(adaptive_pool, False),
    functional.bilinear: bilinear,
    functional.pad: padded,
    WEIGHT_NORM: weight_norm,
    torch.bucketize: bucketize,
}


class Rewriting(TorchFunctionMode):  # type: ignore[misc]
    """Applies REWRITES, and refuses the ways in which data escape a trace. `varies` is that of the Recorder."""

    def __init__(self, varies: Callable[[Any], bool]) -> None:
        super().__init__()
        self.varies = varies

    def __torch_function__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        if func in (torch.Tensor.numpy, torch.Tensor.__array__, torch.Tensor.tolist) and self.varies(args[0]):
            raise refuse_here("data leave PyTorch, for NumPy or a list", "compute with torch")
        if getattr(func, "__name__", "") == "_pack_padded_sequence":
            raise refuse_here(
                "the shape of a packed sequence depends on the data",
                "run the layer on the padded list, and take the output at each list's last position with gather",
            )
        return call(REWRITES[func], args, kwargs) if func in REWRITES else func(*args, **(kwargs or {}))
