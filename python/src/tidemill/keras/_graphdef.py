"""Prunes a traced graph, and refuses the ops that a graph file may not have."""

from __future__ import annotations

from typing import Any

import tensorflow as tf

from .._graphfile import refuse
from .._graphfile.file import check_nodes
from ._ops import OPS, REFUSED


def needed(definition: Any, fetches: list[str]) -> Any:
    """Returns the subgraph that the outputs `fetches` depend on."""
    nodes = {n.name: n for n in definition.node}
    wanted = {name.split(":")[0] for name in fetches}
    stack = list(wanted)
    while stack:
        for given in nodes[stack.pop()].input:
            name = given.removeprefix("^").split(":")[0]
            if name not in wanted:
                wanted.add(name)
                stack.append(name)
    kept = tf.compat.v1.GraphDef(versions=definition.versions, library=definition.library)
    kept.node.extend(nodes[name] for name in sorted(wanted))  # TensorFlow's node order is not deterministic
    return kept


def strip(definition: Any) -> None:
    """Removes device placements, debug information and private attributes from the nodes."""
    for n in definition.node:
        n.device = ""
        n.ClearField("experimental_debug_info")
        n.ClearField("experimental_type")
        for name in [a for a in n.attr if a.startswith("_")]:
            del n.attr[name]


def allowed(definition: Any) -> None:
    check_nodes(len(definition.node))
    for n in definition.node:
        if n.op in OPS:
            if n.op == "GatherV2" and n.attr["batch_dims"].i != 0:
                raise refuse(
                    f"node {n.name!r}: op GatherV2 gathers by batch, which can crash the process",
                    "multiply with keras.ops.one_hot of the positions instead",
                )
            continue
        for parts, what, remedy in REFUSED:
            if any(p in n.op for p in parts):
                raise refuse(f"node {n.name!r}: op {n.op} {what}", remedy)
        raise refuse(f"node {n.name!r}: op {n.op} is not known to be safe", "write that part of the model with other layers")
    if definition.library.function:
        raise refuse(
            f"the graph calls functions such as {definition.library.function[0].signature.name!r}",
            "write loops in Python, and branches with keras.ops.where",
        )
