"""Nodes of a TensorFlow graph for a batch of a fixed size, and functions that build them."""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import Any

import numpy as np
import torch

from ._place import refuse_here

I32 = torch.int32
BOOL = torch.bool

WITHOUT_T = frozenset(("All", "Any", "Cast", "GatherNd", "GatherV2", "LogicalAnd", "LogicalNot", "LogicalOr", "Range"))
"""The ops that have no attribute T for their type."""


class Node:
    """One op. `shape` is known for every node that stands for a tensor of PyTorch, and may be None for others."""

    def __init__(self, op: str, inputs: Sequence[Node], dtype: Any, attrs: dict[str, Any], shape: Any = None) -> None:
        self.op = op
        self.inputs = tuple(inputs)
        self.dtype = dtype
        self.attrs = attrs
        self.shape = shape
        self.value: Any = None  # the array of a Const, or the name of a Placeholder
        self.place = ""  # where the model has computed it
        self.fed: bool = op == "Placeholder" or any(x.fed for x in inputs)  # whether it depends on rows or on trained weights
        # The next three fields follow ids through the model; see _ids.py.
        self.ids: frozenset[Any] = frozenset().union(*(x.ids for x in inputs))
        self.changes: frozenset[str] = frozenset().union(*(x.changes for x in inputs))
        self.changed_at: str = next((x.changed_at for x in inputs if x.changes), "")


def numpy_type(dtype: Any) -> np.dtype[Any]:
    if dtype in (torch.float16, torch.bfloat16) or dtype.is_complex:
        raise refuse_here(f"the model computes in {dtype}", "export it in float32, without autocast")
    return np.dtype(str(dtype).removeprefix("torch."))


def op(name: str, *inputs: Node, to: Any = None, shape: Any = None, **attrs: Any) -> Node:
    """Returns a node of the type `to`, or of that of its first input."""
    dtype = to or inputs[0].dtype
    if name not in WITHOUT_T:
        attrs.setdefault("T", dtype)
    return Node(name, inputs, dtype, attrs, shape)


def const(value: Any, dtype: Any = I32) -> Node:
    array = np.array(value).astype(numpy_type(dtype))
    node = Node("Const", (), dtype, {}, array.shape)
    node.value = array
    return node


def placeholder(name: str, dtype: Any, shape: tuple[int, ...], batched: bool) -> Node:
    node = Node("Placeholder", (), dtype, {"shape": (-1, *shape[1:]) if batched else shape}, shape)
    node.value = name
    return node


def needed(*roots: Node) -> set[Node]:
    """Returns the nodes on which some nodes depend, and these themselves."""
    seen = set(roots)
    stack = list(roots)
    while stack:
        new = set(stack.pop().inputs) - seen
        seen |= new
        stack += new
    return seen


def cast(x: Any, dtype: Any) -> Node:
    """Converts a node or a number."""
    if not isinstance(x, Node):
        return const(x, dtype)
    if x.dtype == dtype:
        return x
    numpy_type(dtype)
    if x.op == "Const":
        return const(x.value, dtype)
    return op("Cast", x, to=dtype, shape=x.shape, SrcT=x.dtype, DstT=dtype)


def reshape(x: Node, shape: Sequence[int]) -> Node:
    if x.op == "Reshape" and x.shape != tuple(shape):
        x = x.inputs[0]
    return x if x.shape == tuple(shape) else op("Reshape", x, const(list(shape)), shape=tuple(shape))


def flatten(x: Node) -> Node:
    return reshape(x, [math.prod(x.shape)])


def permute(x: Node, order: Sequence[int]) -> Node:
    order = [d % len(order) for d in order]
    shape = x.shape and tuple(x.shape[d] for d in order)
    if x.op == "Transpose":
        order = [int(x.inputs[1].value[d]) for d in order]
        x = x.inputs[0]
    return x if order == sorted(order) else op("Transpose", x, const(order), shape=shape)


def swap(x: Node, a: int, b: int) -> Node:
    order = list(range(len(x.shape)))
    if order:
        order[a], order[b] = order[b], order[a]
    return permute(x, order)


def broadcast(x: Node, shape: Sequence[int]) -> Node:
    if x.shape == tuple(shape):
        return x
    if x.shape == ():
        return op("Fill", const(list(shape)), x, to=x.dtype, shape=tuple(shape))
    return op("BroadcastTo", x, const(list(shape)), shape=tuple(shape))


def count_to(n: int) -> Node:
    return op("Range", const(0), const(n), const(1), shape=(n,), Tidx=I32)


def positions(shape: Sequence[int]) -> Node:
    """Returns the row-major position of each element of a tensor."""
    return reshape(count_to(math.prod(shape)), shape)


def take(x: Node, at: Node, axis: int = 0) -> Node:
    axis %= len(x.shape)
    shape = None if at.shape is None else (*x.shape[:axis], *at.shape, *x.shape[axis + 1 :])
    return op("GatherV2", x, at, const(axis), shape=shape, Tparams=x.dtype, Tindices=at.dtype, Taxis=I32)


def put(x: Node, at: Node, values: Node, add: bool = False) -> Node:
    """Returns x with `values` written or added at the row-major positions `at`."""
    name = "TensorScatterAdd" if add else "TensorScatterUpdate"
    flat = op(name, flatten(x), reshape(at, [-1, 1]), reshape(cast(values, x.dtype), [-1]), Tindices=I32)
    return reshape(flat, x.shape)


def cut(x: Node, dim: int, start: int, size: int) -> Node:
    dim %= len(x.shape)
    if size == x.shape[dim]:
        return x
    begin = [start if d == dim else 0 for d in range(len(x.shape))]
    sizes = [size if d == dim else -1 for d in range(len(x.shape))]
    return op("Slice", x, const(begin), const(sizes), Index=I32, shape=(*x.shape[:dim], size, *x.shape[dim + 1 :]))


def pad(x: Node, dim: int, before: int, after: int) -> Node:
    widths = [[before, after] if d == dim % len(x.shape) else [0, 0] for d in range(len(x.shape))]
    return op("Pad", x, const(widths)) if before or after else x


def where(condition: Node, a: Any, b: Any, dtype: Any) -> Node:
    return op("SelectV2", cast(condition, BOOL), cast(a, dtype), cast(b, dtype), to=dtype)


def times(x: Node, factor: Any) -> Node:
    return x if factor == 1 else op("Mul", x, const(factor, x.dtype))


def reduce(name: str, x: Node, dim: Any, keepdim: bool) -> Node:
    dims = [dim] if isinstance(dim, int) else list(dim or range(len(x.shape)))
    return op(name, x, const(dims), keep_dims=bool(keepdim)) if x.shape else x
