"""Translates PyTorch's ops that create, copy and index tensors. See _lower.py for the arguments of a translation."""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import Any

import numpy as np
import torch

from ._lower import LOWER, lower_family, lowers
from ._nodes import (
    BOOL,
    I32,
    Node,
    broadcast,
    cast,
    const,
    count_to,
    cut,
    flatten,
    op,
    pad,
    permute,
    positions,
    put,
    reshape,
    swap,
    take,
    times,
    where,
)
from ._place import refuse_here

__all__ = ["LOWER", "RESHAPES"]

RESHAPES = ("view", "_unsafe_view", "squeeze", "unsqueeze", "alias", "detach", "clone", "lift_fresh")
"""The ops that keep all elements in their order."""


@lowers(*RESHAPES)
def same_elements(out: Any, x: Node, *_: Any, **__: Any) -> Node:
    return reshape(x, out.shape)


@lowers("_to_copy", "expand")
def convert(out: Any, x: Any, *_: Any, **__: Any) -> Node:
    return broadcast(cast(x, out.dtype), out.shape)


@lowers("copy", "fill")
def overwrite(out: Any, old: Node, new: Any, *_: Any) -> Node:
    return convert(out, new)


def filled(value: int, out: Any, *_: Any, **__: Any) -> Node:
    return convert(out, value)


lower_family(filled, zeros=0, zeros_like=0, new_zeros=0, zero=0, ones=1, ones_like=1, new_ones=1)
lower_family(filled, empty=0, empty_like=0, new_empty=0, empty_strided=0, new_empty_strided=0, empty_permuted=0)


@lowers("full", "full_like", "new_full", "scalar_tensor")
def full(out: Any, *arguments: Any, **_: Any) -> Node:
    return convert(out, arguments[-1])


@lowers("arange")
def arange(out: Any, *bounds: Any, **_: Any) -> Node:
    start = bounds[0] if len(bounds) > 1 else 0
    steps = times(cast(count_to(len(out)), out.dtype), bounds[2] if len(bounds) > 2 else 1)
    return op("AddV2", steps, const(start, out.dtype)) if start else steps


@lowers("permute")
def reorder(out: Any, x: Node, dims: Sequence[int]) -> Node:
    return permute(x, dims)


@lowers("transpose", "t")
def transpose(out: Any, x: Node, a: int = 0, b: int = -1) -> Node:
    return swap(x, a, b)


@lowers("flip")
def flip(out: Any, x: Node, dims: Sequence[int]) -> Node:
    return op("ReverseV2", x, const(dims))


@lowers("repeat")
def repeat(out: Any, x: Node, counts: Sequence[int]) -> Node:
    return op("Tile", reshape(x, (1,) * (len(counts) - len(x.shape)) + x.shape), const(counts))


@lowers("select")
def select(out: Any, x: Node, dim: int, i: int) -> Node:
    return reshape(cut(x, dim, i % x.shape[dim], 1), out.shape)


@lowers("select_backward")
def select_backward(out: Any, gradient: Node, sizes: Sequence[int], dim: int, i: int) -> Node:
    dim %= len(sizes)
    i %= sizes[dim]
    return pad(reshape(gradient, (*sizes[:dim], 1, *sizes[dim + 1 :])), dim, i, sizes[dim] - i - 1)


@lowers("unbind")
def unbind(out: Any, x: Node, dim: int = 0) -> list[Node]:
    return [select(part, x, dim, i) for i, part in enumerate(out)]


@lowers("slice")
def slice_of(out: Any, x: Node, dim: int = 0, start: int | None = None, end: int | None = None, step: int = 1) -> Node:
    at = range(x.shape[dim])[start:end:step]
    return cut(x, dim, at.start, len(at)) if step == 1 else take(x, const(list(at)), dim)


@lowers("slice_backward")
def slice_backward(out: Any, gradient: Node, sizes: Sequence[int], dim: int, start: int, end: int, step: int) -> Node:
    at = range(sizes[dim])[start:end:step]
    if step == 1:
        return pad(gradient, dim, at.start, sizes[dim] - at.start - len(at))
    return put(convert(out, 0), take(positions(sizes), const(list(at)), dim), gradient)


@lowers("split", "split_with_sizes", "unsafe_split", "unsafe_split_with_sizes")
def split(out: Any, x: Node, _: Any, dim: int = 0) -> list[Node]:
    sizes = [part.shape[dim] for part in out]
    return [cut(x, dim, sum(sizes[:i]), size) for i, size in enumerate(sizes)]


@lowers("stack")
def stack(out: Any, xs: Sequence[Node], dim: int = 0) -> Node:
    return op("Pack", *(cast(x, out.dtype) for x in xs), N=len(xs), axis=dim)


@lowers("cat")
def concatenate(out: Any, xs: Sequence[Node], dim: int = 0) -> Node:
    parts = [cast(x, out.dtype) for x in xs if math.prod(x.shape)] or xs[:1]
    return op("ConcatV2", *parts, const(dim), N=len(parts)) if len(parts) > 1 else parts[0]


@lowers("constant_pad_nd")
def constant_pad(out: Any, x: Node, widths: Sequence[int], value: Any = 0) -> Node:
    pairs = np.zeros((len(x.shape), 2), int)
    pairs[len(x.shape) - len(widths) // 2 :] = np.reshape(widths, (-1, 2))[::-1]
    for dim, (before, after) in enumerate(np.minimum(pairs, 0).tolist()):  # a negative width cuts
        x = cut(x, dim, -before, x.shape[dim] + before + after)
    return op("PadV2", x, const(np.maximum(pairs, 0)), const(value, x.dtype))


@lowers("unfold")
def windows(out: Any, x: Node, dim: int, size: int, step: int) -> Node:
    dim %= len(x.shape)
    found = take(x, const(step * np.arange(out.shape[dim])[:, None] + np.arange(size)), dim)
    return permute(found, [d for d in range(out.dim()) if d != dim + 1] + [dim + 1])


@lowers("diagonal")
def diagonal(out: Any, x: Node, offset: int = 0, a: int = 0, b: int = 1) -> Node:
    a, b = a % len(x.shape), b % len(x.shape)
    rest = [d for d in range(len(x.shape)) if d not in (a, b)]
    matrices = reshape(permute(x, [*rest, a, b]), (*out.shape[:-1], x.shape[a] * x.shape[b]))
    first = offset if offset >= 0 else -offset * x.shape[b]
    at = op("AddV2", times(count_to(out.shape[-1]), x.shape[b] + 1), const(first))
    return take(matrices, at, -1)


@lowers("diagonal_backward")
def diagonal_backward(out: Any, gradient: Node, sizes: Sequence[int], *settings: int) -> Node:
    return put(convert(out, 0), diagonal(torch.empty(gradient.shape), positions(sizes), *settings), gradient)


# Indexing. A write is a `put` at the positions that the corresponding read would take.


def within(at: Node, size: int, wraps: bool = False) -> Node:
    """Returns indices between 0 and size - 1. With `wraps`, negative ones count from the end. Where PyTorch raises an IndexError,
    the graph fails too, and the job leaves that row out."""
    if at.op == "Const" and at.value.min(initial=0) >= 0:
        return cast(at, I32)
    first = size if wraps else 0
    near = op("Minimum", op("Maximum", cast(at, torch.int64), const(-first - 1, torch.int64)), const(size, torch.int64))
    shifted = op("AddV2", cast(near, I32), const(first), shape=at.shape)
    return take(op("FloorMod", count_to(first + size), const(size), shape=(first + size,)), shifted)


@lowers("index_select")
def index_select(out: Any, x: Node, dim: int, at: Node) -> Node:
    return reshape(take(x, within(at, x.shape[dim]), dim), out.shape)


@lowers("embedding")
def embedding(out: Any, weight: Node, at: Node, *_: Any) -> Node:
    return index_select(out, weight, 0, at)


@lowers("index", "_unsafe_index")
def index(out: Any, x: Node, indices: Sequence[Node | None]) -> Node:
    given = {d: at for d, at in enumerate(indices) if at is not None}
    if any(at.dtype in (BOOL, torch.uint8) for at in given.values()):
        raise refuse_here("the model selects with a mask, so that a shape depends on the data", "use torch.where")
    dims = list(given)
    inside = [within(at, x.shape[d], wraps=True) for d, at in given.items()]
    if len(dims) == 1:
        return take(x, inside[0], dims[0])
    shape = tuple(torch.broadcast_shapes(*(at.shape for at in inside)))
    rest = [d for d in range(len(x.shape)) if d not in given]
    at = op("Pack", *(broadcast(at, shape) for at in inside), N=len(dims), axis=-1)
    found = op("GatherNd", permute(x, dims + rest), at, Tparams=x.dtype, Tindices=I32)
    found.shape = (*shape, *(x.shape[d] for d in rest))
    ahead = dims[0] if dims[-1] - dims[0] == len(dims) - 1 else 0  # adjacent indices keep their place
    k = len(shape)
    return permute(found, [*range(k, k + ahead), *range(k), *range(k + ahead, k + len(rest))])


@lowers("index_put", "_unsafe_index_put", "_index_put_impl")
def index_put(out: Any, x: Node, indices: Sequence[Any], values: Node, accumulate: bool = False, unsafe: bool = False) -> Node:
    mask = indices[0]
    if len(indices) == 1 and mask.dtype == BOOL and values.shape == () and not accumulate:
        return where(reshape(mask, mask.shape + (1,) * (len(x.shape) - len(mask.shape))), values, x, out.dtype)
    at = index(None, positions(x.shape), indices)
    return put(x, at, broadcast(values, at.shape), accumulate)


def along(shape: Sequence[int], dim: int, at: Node) -> Node:
    """Returns the row-major positions that torch.gather reads in a tensor of the given shape."""
    dim %= len(shape)
    first = positions(shape)
    for d, size in enumerate(at.shape):
        first = cut(first, d, 0, 1 if d == dim else size)
    return op("AddV2", first, times(within(at, shape[dim]), math.prod(shape[dim + 1 :])))


@lowers("gather")
def gather(out: Any, x: Node, dim: int, at: Node, sparse_grad: bool = False) -> Node:
    return take(flatten(x), along(x.shape, dim, at))


def scatter(add: bool, out: Any, x: Node, dim: int, at: Node, values: Any, reduce: str | None = None) -> Node:
    if reduce is not None:
        raise refuse_here("scatter has the argument reduce", "use scatter_add")
    values = cast(values, x.dtype)
    for d, size in enumerate(at.shape if values.shape else ()):  # PyTorch ignores values beyond the indices
        values = cut(values, d, 0, size)
    return put(x, along(x.shape, dim, at), broadcast(values, at.shape), add)


lower_family(scatter, scatter=False, scatter_add=True)
