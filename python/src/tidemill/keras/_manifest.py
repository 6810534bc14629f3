"""Describes a traced graph in the terms of a graph file's manifest. See docs/format/graph.md."""

from __future__ import annotations

import math
from typing import Any

from .._graphfile import optional, refuse
from .._graphfile.outputs import label_member, output_members
from .._graphfile.values import count_of
from ._model import GIVE_EXAMPLE, Reading, Source, Table
from ._tables import init, padding_value
from ._trace import Graph, Key


def describe(made: Reading, graph: Graph) -> dict[str, Any]:
    """Returns the members of the manifest that describe tensors."""
    prediction, further = output_members(made.outputs, [graph.fetches["prediction", output] for output in made.outputs])
    manifest = {
        **optional(label=label_member(made.outputs[0])),
        "inputs": [*numbers(made, graph), *labels(made, graph), *lookups(made, graph), *given(made, graph)],
        "tables": [table_of(table) for table in made.tables],
        "parameters": parameters(made, graph),
        "prediction": prediction,
        "loss": graph.fetches["loss", None],
        "ops": graph.ops,
    }
    return manifest | optional(outputs=further)


def table_of(table: Table) -> dict[str, Any]:
    described = {"name": table.name, "dim": int(table.layer.output_dim), "init": init(table)}
    return described | optional(frozen=table.frozen, rows=count_of(table.values))


def gradients_of(graph: Graph, key: Key) -> dict[str, Any]:
    return optional(gradient=graph.fetches["gradient", key], small_gradient=graph.fetches.get(("small_gradient", key)))


def numbers(made: Reading, graph: Graph) -> list[dict[str, Any]]:
    """Returns the inputs of kind numbers."""
    looked_up = {lookup.source for lookup in made.lookups}
    inputs = []
    for source in made.sources:
        if source in looked_up:
            continue
        tensor = graph.feeds.get(("input", source))
        if tensor is None and (
            made.example is not None or source.is_target
        ):  # an example may have more columns than the model reads
            continue
        if tensor is None:
            raise refuse(f"the prediction does not depend on input {source.name!r}", "leave it out of the model")
        features = number_features(source)
        if source.dtype != "float32":
            raise refuse(
                f"input {source.name!r} is {source.dtype}",
                f"make it keras.Input(..., dtype='float32'), as numbers are fed as float32; or {GIVE_EXAMPLE}",
            )
        inputs.append({"kind": "numbers", "tensor": tensor, "shape": [-1, *source.shape], "features": features})
    return inputs


def number_features(source: Source) -> list[str]:
    """Returns one feature name for each of an input's numbers. A single name for several numbers is that of a vector."""
    count = math.prod(source.shape)
    if len(source.features) == count:
        return source.features
    if len(source.features) == 1:
        return [f"{source.features[0]}[{i}]" for i in range(count)]
    raise refuse(
        f"input {source.name!r} has {count} values for an example, and {len(source.features)} feature names",
        f"give features={{{source.name!r}: [{count} names]}}, or the one name of a feature that is a vector",
    )


def labels(made: Reading, graph: Graph) -> list[dict[str, Any]]:
    """Returns the inputs that only the losses read: label, known, weight and keys."""
    keys: list[Key] = []
    for output in made.labelled:
        if ("label", output) not in graph.feeds:
            raise refuse(f"loss {output.loss.name!r} does not depend on the label", "write a loss that does")
        keys += [("label", output), ("known", output)]
    inputs = []
    for kind, subject in [*keys, ("weight", None), ("keys", None)]:
        if (kind, subject) in graph.feeds:
            name = subject in made.outputs[1:] and subject.name
            inputs.append({"kind": kind, "tensor": graph.feeds[kind, subject], "shape": [-1]} | optional(name=name))
    return inputs


def given(made: Reading, graph: Graph) -> list[dict[str, Any]]:
    """Returns the inputs of kind given."""
    return [
        {
            "kind": "given",
            "tensor": graph.feeds["given", o],
            "shape": [-1, o.width],
            "gradient": graph.fetches["gradient", ("given", o)],
        }
        | optional(name=o is not made.outputs[0] and o.name)
        for o in made.given
    ]


def lookups(made: Reading, graph: Graph) -> list[dict[str, Any]]:
    """Returns the inputs of kinds rows and present."""

    def of_feature(key: Key, source: Source, *dim: int) -> dict[str, Any]:
        if len(source.features) != 1:
            raise refuse(f"input {source.name!r} takes ids, and has {len(source.features)} feature names", "name one feature")
        described = {"tensor": graph.feeds[key], "shape": [-1, *source.positions, *dim], "feature": source.features[0]}
        ends = optional(keep_last=source.keeps_last, pad_front=source.pads_front, strip_punctuation=source.splits_text)
        ends |= optional(wordpiece=source.is_text)
        return described | {"kind": key[0]} | optional(padding=padding_value(made, source)) | ends

    inputs = []
    for i, lookup in enumerate(made.lookups):
        described = of_feature(("rows", i), lookup.source, int(lookup.table.layer.output_dim))
        inputs.append(described | {"table": lookup.table.name} | gradients_of(graph, ("rows", i)))
    for source in made.sources:
        if ("present", source) in graph.feeds:
            inputs.append(of_feature(("present", source), source))
    return inputs


def parameters(made: Reading, graph: Graph) -> list[dict[str, Any]]:
    described = []
    for name, v in made.parameters.items():
        key = ("parameter", name)
        if key not in graph.feeds:
            raise refuse(f"the prediction does not depend on {name!r}", "leave the layer out")
        kind = "weight" if name in made.weights else "moving"
        one: dict[str, Any] = {"name": name, "kind": kind, "tensor": graph.feeds[key], "shape": list(v.shape)}
        if kind == "weight":
            one |= gradients_of(graph, key)
        else:
            one |= {"momentum": float(made.norm_of(v).momentum), "contribution": graph.fetches["contribution", name]}
        described.append(one)
    return described
