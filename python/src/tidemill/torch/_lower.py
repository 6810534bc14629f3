"""Translates PyTorch's arithmetic ops to TensorFlow ops. PyTorch's own decompositions reduce others to these.

A translation gets PyTorch's result, for its shape and type, and then the op's arguments with nodes in place of tensors.
Keyword arguments keep the names that PyTorch gives them.
"""

from __future__ import annotations

import functools
import math
from collections.abc import Callable
from typing import Any, TypeVar

import torch

from ._nodes import BOOL, I32, Node, cast, const, flatten, op, permute, reduce, reshape, swap, times, where
from ._place import refuse_here

Translation = TypeVar("Translation", bound=Callable[..., Any])

LOWER: dict[str, Callable[..., Any]] = {}
"""The translations by the name of the op."""


def lowers(*names: str) -> Callable[[Translation], Translation]:
    def register(translation: Translation) -> Translation:
        LOWER.update(dict.fromkeys(names, translation))
        return translation

    return register


def lower_family(translation: Callable[..., Any], **ops: Any) -> None:
    """Registers a translation for several ops. Its first argument is the op's entry in `ops`."""
    LOWER.update({name: functools.partial(translation, entry) for name, entry in ops.items()})


# Elementwise ops.


def elementwise(name: str, out: Any, *xs: Any) -> Node:
    return op(name, *(cast(x, out.dtype) for x in xs))


SAME_NAME = "abs acos asin atan atan2 ceil cos cosh digamma erf erfc exp expm1 floor lgamma log log1p maximum minimum neg"
SAME_NAME += " reciprocal relu round rsqrt sigmoid sign sin sinh sqrt tan tanh xlogy"
lower_family(elementwise, **{name: name.capitalize() for name in SAME_NAME.split()})
lower_family(elementwise, polygamma="Polygamma")
lower_family(elementwise, sgn="Sign", clamp_min="Maximum", clamp_max="Minimum", remainder="FloorMod")


def logical(name: str, out: Any, *xs: Any) -> Node:
    return cast(op(name, *(cast(x, BOOL) for x in xs)), out.dtype)


lower_family(logical, logical_not="LogicalNot", logical_and="LogicalAnd", logical_or="LogicalOr")


def by_type(names: tuple[str, str], out: Any, *xs: Any) -> Node:
    """Translates an op that has one name for numbers, and another for booleans."""
    return elementwise(names[out.dtype == BOOL], out, *xs)


lower_family(by_type, mul=("Mul", "LogicalAnd"), bitwise_and=("BitwiseAnd", "LogicalAnd"), bitwise_or=("BitwiseOr", "LogicalOr"))
lower_family(by_type, bitwise_xor=("BitwiseXor", "NotEqual"), bitwise_not=("Invert", "LogicalNot"))


def compare(name: str, out: Any, a: Any, b: Any) -> Node:
    like = [torch.empty((1,) * len(x.shape), dtype=x.dtype) if isinstance(x, Node) else x for x in (a, b)]
    dtype = torch.promote_types(torch.result_type(*like), I32)
    return op(name, cast(a, dtype), cast(b, dtype), to=BOOL, T=dtype)


lower_family(compare, eq="Equal", ne="NotEqual", lt="Less", le="LessEqual", gt="Greater", ge="GreaterEqual")


def classify(name: str, out: Any, x: Node) -> Node:
    return op(name, cast(x, torch.float64), to=BOOL, T=torch.float64)


lower_family(classify, isnan="IsNan", isinf="IsInf")


def from_result(name: str, out: Any, gradient: Node, result: Node) -> Node:
    return op(name, result, gradient)


lower_family(from_result, sigmoid_backward="SigmoidGrad", tanh_backward="TanhGrad")


@lowers("add")
def add(out: Any, a: Any, b: Any, alpha: Any = 1) -> Node:
    return by_type(("AddV2", "LogicalOr"), out, a, times(cast(b, out.dtype), alpha))


@lowers("sub")
def subtract(out: Any, a: Any, b: Any, alpha: Any = 1) -> Node:
    return elementwise("Sub", out, a, times(cast(b, out.dtype), alpha))


@lowers("rsub")
def subtract_from(out: Any, a: Any, b: Any, alpha: Any = 1) -> Node:
    return subtract(out, b, a, alpha)


@lowers("div")
def divide(out: Any, a: Any, b: Any, rounding_mode: str | None = None) -> Node:
    if rounding_mode == "floor":
        return floor_divide(out, a, b)
    return elementwise("TruncateDiv" if rounding_mode else "RealDiv", out, a, b)


@lowers("floor_divide")
def floor_divide(out: Any, a: Any, b: Any) -> Node:
    """Divides as Python does, for which 0.5 // 0.1 is 4. TensorFlow floors the rounded quotient, and gets 5."""
    if not out.dtype.is_floating_point:
        return elementwise("FloorDiv", out, a, b)
    multiple = elementwise("Sub", out, a, elementwise("FloorMod", out, a, b))
    return elementwise("Round", out, elementwise("RealDiv", out, multiple, b))


@lowers("pow")
def power(out: Any, a: Any, b: Any) -> Node:
    if b == 1:
        return cast(a, out.dtype)
    return elementwise("Square", out, a) if b == 2 else elementwise("Pow", out, a, b)


@lowers("clamp")
def clamp(out: Any, x: Node, low: Any = None, high: Any = None) -> Node:
    for name, bound in (("Maximum", low), ("Minimum", high)):
        if bound is not None:
            x = elementwise(name, out, x, bound)
    return x


@lowers("where")
def choose(out: Any, condition: Node, a: Any, b: Any) -> Node:
    return where(condition, a, b, out.dtype)


@lowers("masked_fill")
def masked_fill(out: Any, x: Node, mask: Node, value: Any) -> Node:
    return where(mask, value, x, out.dtype)


@lowers("threshold_backward")
def threshold_backward(out: Any, gradient: Node, x: Node, threshold: float) -> Node:
    if threshold == 0:
        return op("ReluGrad", gradient, x)
    return where(compare("LessEqual", out, x, threshold), 0, gradient, out.dtype)


# Products and reductions.


@lowers("mm", "bmm")
def product(out: Any, a: Node, b: Node) -> Node:
    name, flags, last_two = "MatMul", ("transpose_a", "transpose_b"), [1, 0]
    if len(a.shape) == 3:
        name, flags, last_two = "BatchMatMulV2", ("adj_x", "adj_y"), [0, 2, 1]
    turned = [x.op == "Transpose" and x.inputs[1].value.tolist() == last_two for x in (a, b)]
    factors = [x.inputs[0] if is_turned else x for x, is_turned in zip((a, b), turned, strict=True)]
    return op(name, *factors, **dict(zip(flags, turned, strict=True)))


@lowers("addmm", "baddbmm")
def add_product(out: Any, bias: Node, a: Node, b: Node, beta: Any = 1, alpha: Any = 1) -> Node:
    result = times(product(out, a, b), alpha)
    if not beta:
        return result
    return op("BiasAdd" if bias.shape == out.shape[-1:] else "AddV2", result, times(bias, beta))


def reduction(name: str, out: Any, x: Node, dim: Any = None, keepdim: bool = False, dtype: Any = None) -> Node:
    return reduce(name, cast(x, out.dtype), dim, keepdim)


lower_family(reduction, sum="Sum", mean="Mean", prod="Prod", amax="Max", amin="Min", any="Any", all="All")


def position_of_extreme(name: str, out: Any, x: Node, dim: int | None = None, keepdim: bool = False) -> Node:
    x = flatten(x) if dim is None else x
    return reshape(op("Arg" + name, x, const(dim or 0), to=torch.int64, T=x.dtype), out.shape)


def extreme(name: str, out: Any, x: Node, dim: int | None = None, keepdim: bool = False) -> Any:
    value = reduce(name, x, dim, keepdim)
    return value if dim is None else (value, position_of_extreme(name, out[1], x, dim))


lower_family(position_of_extreme, argmax="Max", argmin="Min")
lower_family(extreme, max="Max", min="Min")


@lowers("var", "var_mean")
def variance(out: Any, x: Node, dim: Any = None, correction: Any = 1, keepdim: bool = False) -> Any:
    shape = (out[0] if isinstance(out, tuple) else out).shape
    mean = reduce("Mean", x, dim, True)
    squares = reduce("Sum", op("SquaredDifference", x, mean, shape=x.shape), dim, keepdim)
    count = math.prod(x.shape) // math.prod(shape) - (1 if correction is None else correction)
    result = op("RealDiv", squares, const(count, x.dtype))
    return (result, reshape(mean, shape)) if isinstance(out, tuple) else result


@lowers("cumsum")
def running_sum(out: Any, x: Node, dim: int, dtype: Any = None) -> Node:
    return op("Cumsum", cast(x, out.dtype), const(dim))


def softmax(name: str, out: Any, x: Node, dim: int, half_to_float: bool) -> Node:
    last = swap(x, dim, -1)
    return swap(op(name, last, shape=last.shape), dim, -1)


lower_family(softmax, _softmax="Softmax", _log_softmax="LogSoftmax")


@lowers("topk")
def top(out: Any, x: Node, k: int, dim: int = -1, largest: bool = True, is_sorted: bool = True) -> tuple[Node, Node]:
    def signed(y: Node) -> Node:
        return y if largest else op("Neg", y, shape=y.shape)

    last = swap(x, dim, -1)
    both = op("TopKV2", signed(last), const(k))
    values, at = (Node("Output", [both], dtype, {"index": i}, (*last.shape[:-1], k)) for i, dtype in enumerate((x.dtype, I32)))
    return swap(signed(values), dim, -1), swap(cast(at, torch.int64), dim, -1)


@lowers("sort")
def sort(out: Any, x: Node, dim: int = -1, descending: bool = False, stable: Any = None) -> tuple[Node, Node]:
    return top(out, x, x.shape[dim], dim, descending)


# Convolutions in one or two dimensions. TensorFlow's CPU kernels take the channels last.

KERNEL = (2, 3, 1, 0)


def image(x: Node, order: tuple[int, ...] = (0, 2, 3, 1)) -> Node:
    return permute(reshape(x, (*x.shape[:2], 1, x.shape[2])) if len(x.shape) == 3 else x, order)


def window(weight: Node, stride: Any, padding: Any, dilation: Any, transposed: bool, _: Any, groups: int) -> dict[str, Any]:
    """Returns the attributes of a Conv2D. _rewrites.py has removed the groups and the dilation of Conv1d and Conv2d."""
    if transposed or groups != 1 or len(weight.shape) > 4 or set(dilation) != {1}:
        raise refuse_here("a convolution is transposed or has three dimensions", "use Conv1d or Conv2d")
    if len(weight.shape) == 3:
        stride, padding = [1, *stride], [0, *padding]
    down, across = (list(stride) * 2)[:2]
    above, left = (list(padding) * 2)[:2]
    return {"strides": [1, down, across, 1], "padding": "EXPLICIT", "explicit_paddings": [0, 0, above, above, left, left, 0, 0]}


@lowers("convolution")
def convolution(out: Any, x: Node, weight: Node, bias: Node | None, *settings: Any) -> Node:
    attrs = window(weight, *settings)
    y = op("Conv2D", image(x), image(weight, KERNEL), **attrs)
    return reshape(permute(y if bias is None else op("BiasAdd", y, bias), (0, 3, 1, 2)), out.shape)


@lowers("convolution_backward")
def convolution_backward(out: Any, gradient: Node, x: Node, weight: Node, bias_sizes: Any, *settings: Any) -> list[Node]:
    attrs = window(weight, *settings[:-1])
    g, pixels, kernel = image(gradient), image(x), image(weight, KERNEL)
    of_x = op("Conv2DBackpropInput", const(pixels.shape), kernel, g, to=x.dtype, **attrs)
    of_weight = op("Conv2DBackpropFilter", pixels, const(kernel.shape), g, **attrs)
    return [
        reshape(permute(of_x, (0, 3, 1, 2)), x.shape),
        reshape(permute(of_weight, (3, 2, 0, 1)), weight.shape),
        reduce("Sum", g, [0, 1, 2], False),
    ]
