"""Examines and mends the GraphDef of a finished trace."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterable, Mapping
from typing import Any

import numpy as np
import tensorflow as tf

from .file import REST

SHAPE_READERS = ("Shape", "ShapeN", "Size", "Rank", "ZerosLike", "OnesLike")
"""The ops whose result does not depend on their input's values."""

STEPS = ("Floor", "Ceil", "Round", "Rint", "FloorDiv", "FloorMod", "Mod", "TruncateDiv", "TruncateMod", "Bucketize")
STEPS_BY_COMPARISON = ("Less", "LessEqual", "Greater", "GreaterEqual")
FLOAT = tf.float32.as_datatype_enum


def node_of(tensor: str) -> str:
    return tensor.removeprefix("^").split(":")[0]


def is_integer(dtype: int) -> bool:
    return bool(tf.as_dtype(dtype).is_integer)


class Nodes:
    """The nodes of a GraphDef, each with the placeholders on whose values it depends."""

    def __init__(self, definition: bytes) -> None:
        self.definition = tf.compat.v1.GraphDef.FromString(definition)
        self.by_name = {node.name: node for node in self.definition.node}
        self.reads: dict[str, frozenset[str]] = {}  # in an order in which each node follows its inputs
        stack = list(self.by_name)
        while stack:
            node = self.by_name[stack[-1]]
            inputs = self.inputs_of(node)
            if missing := [name for name in inputs if name not in self.reads]:
                stack += missing
                continue
            own = frozenset([node.name] if node.op == "Placeholder" else [])
            self.reads.setdefault(stack.pop(), own.union(*(self.reads[name] for name in inputs)))

    def inputs_of(self, node: Any) -> list[str]:
        return [] if node.op in SHAPE_READERS else [node_of(tensor) for tensor in node.input]

    def readers(self, name: str) -> list[Any]:
        return [node for node in self.definition.node if name in self.inputs_of(node)]

    def add(self, name: str, op: str, *inputs: str, **types: int) -> str:
        node = self.definition.node.add(name=name, op=op, input=inputs)
        for attr, dtype in types.items():
            node.attr[attr].type = dtype
        return name

    def replace(self, node: Any, op: str, *inputs: str, dtype: int) -> None:
        """Gives a node another op, whose only attribute is T."""
        node.op, node.input[:] = op, inputs
        node.ClearField("attr")
        node.attr["T"].type = dtype

    def store(self, manifest: dict[str, Any], parts: dict[str, bytes]) -> None:
        manifest["ops"] = sorted({node.op for node in self.definition.node})
        parts["graph.pb"] = self.definition.SerializeToString(deterministic=True)

    def keep_integers_exact(self, one: Mapping[str, Any]) -> dict[str, Any] | None:
        """Mends the casts of a numeric input that the model takes as integers. If the model computes with them, it returns a
        second input for what a float32 loses of them. If it only casts them back, they stay as they are fed."""
        name = node_of(one["tensor"])
        casts = [node for node in self.readers(name) if node.op == "Cast" and is_integer(node.attr["DstT"].type)]
        readers = [reader for cast in casts for reader in self.readers(cast.name)]
        if all(reader.op == "Cast" and reader.attr["DstT"].type == FLOAT for reader in readers):
            for reader in readers:
                self.replace(reader, "Identity", name, dtype=FLOAT)
            return None
        rest = self.definition.node.add()
        rest.CopyFrom(self.by_name[name])
        rest.name = f"{name}_rest"
        for cast in casts:
            dtype = cast.attr["DstT"].type
            terms = [
                self.add(f"{cast.name}_{x}", "Cast", x, SrcT=FLOAT, DstT=tf.int64.as_datatype_enum) for x in (name, rest.name)
            ]
            total = self.add(f"{cast.name}_exact", "AddV2", *terms, T=tf.int64.as_datatype_enum)
            cast.input[:], cast.attr["SrcT"].type, cast.attr["DstT"].type = [total], tf.int64.as_datatype_enum, dtype
        return {**one, "tensor": f"{rest.name}:0", "features": [feature + REST for feature in one["features"]]}

    def mend_empty_lists(self, present: Iterable[str]) -> None:
        """Makes the mean of no ids 0, and so the attention to none. The tensors `present` mark the positions with an id."""
        masks = frozenset(map(node_of, present))
        for node in [node for node in self.by_name.values() if self.reads[node.name] & masks]:
            dtype = node.attr["T"].type if "T" in node.attr else None
            if node.op == "RealDiv" and frozenset() < self.reads[node_of(node.input[1])] <= masks:
                node.op = "DivNoNan"
            elif node.op == "Softmax" and dtype == FLOAT:
                plain = self.add(f"{node.name}_plain", "Softmax", *node.input, T=FLOAT)
                zeros = self.add(f"{node.name}_zeros", "ZerosLike", plain, T=FLOAT)
                is_masked = self.add(f"{node.name}_masked", "IsInf", *node.input, T=FLOAT)
                self.replace(node, "SelectV2", is_masked, zeros, plain, dtype=FLOAT)

    def tests_for_nan(self, tensor: str) -> bool:
        """Reports whether the graph asks if values that come from a placeholder are NaN."""
        return any(
            node_of(tensor) in self.reads[node.name]
            for node in self.by_name.values()
            if node.op in ("IsNan", "IsFinite") or (node.op in ("Equal", "NotEqual") and node.input[0] == node.input[1])
        )

    def thresholds(self, tensor: str, parameters: Iterable[str]) -> Any:
        """Returns the constants with which the graph rounds or compares the numbers of a placeholder, before any weight."""
        weights = frozenset(map(node_of, parameters))
        before = [n for n in self.by_name.values() if node_of(tensor) in self.reads[n.name] and not self.reads[n.name] & weights]
        is_step = [n.op in STEPS + STEPS_BY_COMPARISON or (n.op == "Cast" and is_integer(n.attr["DstT"].type)) for n in before]
        found = [np.ones(1)] if any(is_step) else []
        for node in before if found else ():
            constants = [self.by_name[name] for name in self.inputs_of(node) if self.by_name[name].op == "Const"]
            found += [tf.make_ndarray(c.attr["value"].tensor).ravel() for c in constants if c.attr["dtype"].type == FLOAT]
            found += [np.array(node.attr["boundaries"].list.f)] if node.op == "Bucketize" else []
        return np.unique(np.concatenate([np.zeros(0), *found]))

    def formula(self, tensor: str, manifest: Mapping[str, Any]) -> str:
        """Returns a hash of how a tensor is computed, which does not depend on the names of nodes or on the rest of the graph."""
        fed = {node_of(p["tensor"]): p["name"] for p in manifest["parameters"]}
        fed |= {node_of(i["tensor"]): [i["kind"], i.get("features"), i.get("feature"), i.get("name")] for i in manifest["inputs"]}
        needed = {node_of(tensor)}
        hashes: dict[str, str] = {}
        for name in reversed(self.reads):
            needed.update(self.inputs_of(self.by_name[name]) if name in needed else ())
        for name in (name for name in self.reads if name in needed):
            node = self.by_name[name]
            attrs = sorted((key, value.SerializeToString(deterministic=True).hex()) for key, value in node.attr.items())
            inputs = [(hashes[node_of(x)], x.partition(":")[2] or "0") for x in node.input if node.op not in SHAPE_READERS]
            hashes[name] = hashlib.sha256(json.dumps([node.op, attrs, inputs, fed.get(name)]).encode()).hexdigest()
        return hashes[node_of(tensor)][:32]
