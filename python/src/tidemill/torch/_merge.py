"""Merges the traces of two batch sizes into one GraphDef for any size."""

from __future__ import annotations

import hashlib
import math
from typing import Any

import numpy as np
import tensorflow as tf
import torch

from .._graphfile import refuse
from ._nodes import BOOL, I32, Node, cast, const, numpy_type, op

PRODUCER = 1882  # the version of the GraphDefs of TensorFlow 2.17
POWERS = {1: "Mul", 2: "Mul", -1: "RealDiv", -2: "RealDiv"}  # those of the batch's size that a constant may have


class Merger:
    """Writes a GraphDef. The traces may differ only in constants, which become functions of the batch's size. Equal nodes are
    written once, so that inference and training share what they can."""

    def __init__(self, sizes: tuple[int, int], batched: Node) -> None:
        """`sizes` are those of the two batches, and `batched` is an input that the prediction reads."""
        self.definition = tf.compat.v1.GraphDef(versions={"producer": PRODUCER})
        self.sizes = sizes
        shape = op("Shape", batched, to=I32, T=batched.dtype)
        self.size = op("GatherV2", shape, const(0), const(0), Tparams=I32, Tindices=I32, Taxis=I32)
        self.written: dict[Any, str] = {}
        self.merged: dict[tuple[Node, Node], str] = {}

    def merge(self, first: Node, second: Node) -> str:
        """Writes a tensor with all that it depends on, and returns its name."""
        stack = [(first, second, first.place)]
        while stack:
            a, b, place = stack[-1]
            if (a.op, a.dtype, a.attrs, len(a.inputs)) != (b.op, b.dtype, b.attrs, len(b.inputs)):
                raise refuse(
                    f"{place}the model's steps depend on the size of the batch",
                    "compute all rows at once, without a loop over rows or over parts of the batch; "
                    'in a loss, give reduction="none"',
                )
            if a.op == "Reshape":
                free_dimension(a, b)
            inputs = list(zip(a.inputs, b.inputs, strict=True))
            missing = [(x, y, x.place or place) for x, y in inputs if (x, y) not in self.merged]
            if missing:
                stack += missing
                continue
            stack.pop()
            if (a, b) in self.merged:
                continue
            if a.op == "Const" and not np.array_equal(a.value, b.value, equal_nan=True):
                formula = self.formula(a, b, place)
                self.merged[a, b] = self.merge(formula, formula)
            else:
                self.merged[a, b] = self.write(a, [self.merged[pair] for pair in inputs])
        return self.merged[first, second]

    def write(self, a: Node, inputs: list[str]) -> str:
        if a.op == "Output":  # a further result of its input
            return f"{inputs[0].split(':')[0]}:{a.attrs['index']}"
        content = (a.value.shape, hashlib.sha256(a.value.tobytes()).digest()) if a.op == "Const" else a.value
        key = (a.op, a.dtype, content, tuple(inputs), repr(sorted(a.attrs.items())))
        if key not in self.written:
            name = a.value if a.op == "Placeholder" else f"n{len(self.written)}"
            node = self.definition.node.add(name=name, op=a.op, input=inputs)
            for attr, value in (a.attrs if inputs else {**a.attrs, "dtype": a.dtype}).items():
                set_attr(node.attr[attr], value)
            if a.op == "Const":
                node.attr["value"].tensor.CopyFrom(tf.make_tensor_proto(a.value))
            self.written[key] = f"{name}:0"
        return self.written[key]

    def formula(self, a: Node, b: Node, place: str) -> Node:
        """Returns the node that gives a constant for any batch size N: k·N + c in whole numbers, or k times a power of N."""
        m, n = self.sizes
        x, y = a.value, b.value
        has_rows = x.ndim and (len(x), len(y)) == self.sizes and x.shape[1:] == y.shape[1:]
        if has_rows and (x == x[0]).all() and (y == x[0]).all():  # equal rows, as from numpy.tile
            return op("BroadcastTo", const(x[0], a.dtype), self.formula(const(x.shape), const(y.shape), place))
        if x.shape == y.shape and x.size <= 16 and a.dtype != BOOL:
            size = cast(self.size, a.dtype)
            for power, name in POWERS.items() if x.size == 1 else ():
                factor = x.item() / m**power
                if math.isclose(factor, y.item() / n**power, rel_tol=1e-6):
                    scale = size if abs(power) == 1 else op("Mul", size, size)
                    return op(name, const(np.full(x.shape, factor), a.dtype), scale)
            if np.all(x % 1 == 0) and np.all((y - x) % (n - m) == 0):
                slope = (y - x) // (n - m)
                return op("AddV2", op("Mul", size, const(slope, a.dtype)), const(x - slope * m, a.dtype))
        raise refuse(
            f"{place}a value of shape {x.shape} is made outside PyTorch, and differs between batches",
            "compute it with torch from the model's inputs, or give it as an input",
        )


def free_dimension(a: Node, b: Node) -> None:
    """Lets two Reshape nodes infer the dimension in which they differ, if there is only one."""
    differs = a.inputs[1].value != b.inputs[1].value
    if differs.sum() == 1 and 0 not in a.inputs[1].value:
        shape = const(np.where(differs, -1, a.inputs[1].value))
        a.inputs = (a.inputs[0], shape)
        b.inputs = (b.inputs[0], shape)


def set_attr(attr: Any, value: Any) -> None:
    if isinstance(value, torch.dtype):
        attr.type = tf.as_dtype(numpy_type(value)).as_datatype_enum
    elif isinstance(value, tuple):
        attr.shape.CopyFrom(tf.TensorShape([None if d < 0 else d for d in value]).as_proto())
    elif isinstance(value, list):
        attr.list.i.extend(value)
    elif isinstance(value, str):
        attr.s = value.encode()
    else:
        setattr(attr, {bool: "b", int: "i", float: "f"}[type(value)], value)
