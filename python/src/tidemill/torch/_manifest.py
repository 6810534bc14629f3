"""Describes a traced graph in the terms of a graph file's manifest. See docs/format/graph.md."""

from __future__ import annotations

from typing import Any

from .._graphfile import optional, refuse
from .._graphfile.outputs import label_member, output_members
from .._graphfile.values import count_of
from ._example import Column
from ._model import Reading
from ._tables import init, padding_value
from ._trace import Graph, Key


def describe(made: Reading, graph: Graph, trained: bool) -> dict[str, Any]:
    """Returns the members of the manifest that describe tensors. `trained` is true if the tables may be trained."""
    for output in made.labelled:
        if ("label", output) not in graph.feeds:
            raise refuse(f"loss {output.loss_name!r} does not depend on the label", "write a loss that does")
    read = {subject[0] for kind, subject in graph.feeds if kind == "rows"}
    prediction, further = output_members(made.outputs, [graph.fetches["prediction", output] for output in made.outputs])
    manifest = {
        **optional(label=label_member(made.outputs[0])),
        "inputs": [input_of(made, graph, key) for key in graph.feeds if key[0] != "parameter"],
        "tables": [
            {"name": t.name, "dim": t.rows.shape[1], "init": init(t, trained)}
            | optional(frozen=t.frozen, rows=count_of(t.values))
            for t in made.tables
            if t in read
        ],
        "parameters": [parameter_of(made, graph, key) for key in graph.feeds if key[0] == "parameter"],
        "prediction": prediction,
        "loss": graph.fetches["loss", None],
        "ops": sorted({node.op for node in graph.definition.node}),
    }
    return manifest | optional(outputs=further, compares_rows=any(o.compares_rows for o in made.outputs))


def gradients_of(graph: Graph, key: Key) -> dict[str, Any]:
    return optional(gradient=graph.fetches["gradient", key], small_gradient=graph.fetches.get(("small_gradient", key)))


def number_features(column: Column) -> list[str]:
    """Returns one feature name for each of a column's numbers. A single name for several numbers is that of a vector."""
    if len(column.features) == column.length:
        return column.features
    return [f"{column.features[0]}[{i}]" for i in range(column.length)]


def input_of(made: Reading, graph: Graph, key: Key) -> dict[str, Any]:
    kind, subject = key
    described = {"kind": kind, "tensor": graph.feeds[key], "shape": graph.shapes[key]}
    if kind == "numbers":
        return described | {"features": number_features(subject)}
    if kind == "given":
        described |= {"gradient": graph.fetches["gradient", key]}
    if kind not in ("rows", "present"):
        return described | optional(name=subject in made.outputs[1:] and subject.name)
    column = subject
    if kind == "rows":
        table, column = subject
        described |= {"table": table.name} | gradients_of(graph, key)
    ends = optional(
        padding=padding_value(made, column), keep_last=column.keeps_last, pad_front=column.pads_front, wordpiece=column.is_text
    )
    return described | {"feature": column.features[0]} | ends


def parameter_of(made: Reading, graph: Graph, key: Key) -> dict[str, Any]:
    name = key[1]
    described = {"name": name, "kind": "weight", "tensor": graph.feeds[key], "shape": graph.shapes[key]}
    if ("contribution", name) not in graph.fetches:
        return described | gradients_of(graph, key)
    momentum = made.momenta[made.statistics()[name]]
    return described | {"kind": "moving", "momentum": momentum, "contribution": graph.fetches["contribution", name]}
