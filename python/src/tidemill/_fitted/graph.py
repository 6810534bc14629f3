"""Builds an ONNX graph over columns of 64-bit floats."""

from __future__ import annotations

import itertools
from dataclasses import dataclass
from typing import Any

import numpy as np
import onnx
from onnx import helper, numpy_helper

OPSETS = {"": 18, "ai.onnx.ml": 4}
DOUBLE, FLOAT, STRING = onnx.TensorProto.DOUBLE, onnx.TensorProto.FLOAT, onnx.TensorProto.STRING


@dataclass(frozen=True)
class Column:
    """One column of a tensor. If `tensor` is empty, it is the model's input at `position`, whose type is not yet decided."""

    tensor: str
    position: int
    width: int = 1
    fill: Any = None
    """For an input: the value with which an imputer replaces missing values."""


class Graph:
    """A graph under construction."""

    def __init__(self) -> None:
        self.nodes: list[Any] = []
        self.constants: list[Any] = []
        self.inputs: dict[tuple[int, int], str] = {}
        """The name of each input, by its position and type."""

    def op(self, kind: str, *inputs: Any, **attributes: Any) -> str:
        """Adds a node, and returns the name of its output. An input is a tensor's name or a constant."""
        names = []
        for value in inputs:
            if not isinstance(value, str):
                self.constants.append(numpy_helper.from_array(np.asarray(value), f"constant{len(self.constants)}"))
            names.append(value if isinstance(value, str) else self.constants[-1].name)
        out = f"tensor{len(self.nodes)}"
        self.nodes.append(helper.make_node(kind, names, [out], **attributes))
        return out

    def input(self, position: int, kind: int) -> str:
        """Declares a graph input of the given type, and returns its tensor's name."""
        return self.inputs.setdefault((position, kind), f"input{position}_{kind}")

    def matrix(self, columns: list[Column]) -> str:
        """Returns a tensor with these columns."""
        parts = []
        for tensor, group in itertools.groupby(columns, lambda c: c.tensor):
            run = list(group)
            positions = [c.position for c in run]
            if not tensor:
                parts += [self.filled(self.input(c.position, DOUBLE), c.fill) for c in run]
            elif positions == list(range(run[0].width)):
                parts.append(tensor)
            else:
                parts.append(self.op("Gather", tensor, np.array(positions, np.int64), axis=1))
        return parts[0] if len(parts) == 1 else self.op("Concat", *parts, axis=1)

    def filled(self, tensor: str, fill: Any) -> str:
        """Replaces missing values, unless `fill` is None."""
        return tensor if fill is None else self.op("Where", self.op("IsNaN", tensor), np.asarray(fill, float), tensor)

    def embed(self, model: Any, tensor: str) -> list[Any]:
        """Adds a model that reads one matrix of float32, and returns its outputs."""
        narrow = self.op("Cast", tensor, to=FLOAT)
        inner = onnx.compose.add_prefix(model, f"part{len(self.nodes)}_").graph
        self.nodes += [helper.make_node("Identity", [narrow], [inner.input[0].name]), *inner.node]
        self.constants += inner.initializer
        return list(inner.output)

    def write(self, outputs: list[Any], names: list[str], metadata: dict[str, str]) -> bytes:
        """Returns the serialized ONNX model. Its inputs are ordered by position. Without `names` they form one matrix."""
        ports: list[Any] = []
        first = []
        for k, ((position, kind), tensor) in enumerate(sorted(self.inputs.items())):
            if names:
                name = names[position] + "_" * any(p.name == names[position] for p in ports)
                ports.append(helper.make_tensor_value_info(name, kind, [None, 1]))
                first.append(helper.make_node("Identity", [name], [tensor]))
            else:
                ports = [helper.make_tensor_value_info("X", DOUBLE, [None, k + 1])]
                self.constants.append(numpy_helper.from_array(np.array([k], np.int64), tensor + "_at"))
                first.append(helper.make_node("Gather", ["X", tensor + "_at"], [tensor], axis=1))
        graph = helper.make_graph(first + self.nodes, "pipeline", ports, outputs, self.constants)
        model = helper.make_model(
            graph, producer_name="skl2onnx", opset_imports=[helper.make_opsetid(*o) for o in OPSETS.items()]
        )
        helper.set_model_props(model, metadata)
        return bytes(model.SerializeToString())


def columns_of(tensor: str, width: int) -> list[Column]:
    """Returns all columns of a tensor."""
    return [Column(tensor, k, width) for k in range(width)]
