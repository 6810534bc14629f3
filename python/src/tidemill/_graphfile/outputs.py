"""Validates the names of a model's outputs, and chooses the type of their labels and the kind of their predictions."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any

import numpy as np

from . import EXAMPLE_ROWS, Choice, optional, refuse

RESERVED = (
    "prediction",
    "baseline_prediction",
    "stale",
    "series_state",
    "tail",
    "alert",
    "why",
    "incident",
    "incident_start",
    "incident_rows",
    "incident_usual_rows",
    "items",
    "probabilities",
    "baseline_items",
    "catalogue_size",
    "version",
    "row",
    "cut",
    "own_loss",
    "constant_loss",
)
"""The names of the server's own outputs. Those of quantiles, such as quantile_0.9, are not identifiers."""

MAX_WIDTH = 4096


LABEL = "label"
"""The name of the target that comes from the column in the job's key `label`."""


def targets_by_output(targets: Any, judged: str) -> dict[str, Any]:
    """Reads the argument `targets`, which is an array for the judged output, or a dict or a table by output name."""
    if hasattr(targets, "columns"):
        targets = {str(name): targets[name] for name in getattr(targets, "column_names", targets.columns)}
    by_name = {} if targets is None else targets if isinstance(targets, Mapping) else {judged: targets}
    found = {}
    for name, given in by_name.items():
        rows = given.to_numpy() if hasattr(given, "to_numpy") else given.detach() if hasattr(given, "detach") else given
        rows = np.asarray(rows[:EXAMPLE_ROWS])
        found[name] = np.stack(list(rows)) if rows.dtype == object else rows
    return found


def check_names(names: list[str], remedy: str) -> None:
    """Refuses names that a server cannot give to outputs. `remedy` says how to rename one."""
    if len(names) == 1:  # the file does not name a single output
        return
    for name in names:
        if not re.fullmatch(r"[A-Za-z_][A-Za-z0-9_]*", name):
            raise refuse(f"the name of output {name!r} is not made of letters, digits and _", remedy)
        if name in RESERVED:
            raise refuse(f"output {name!r} has the name of one of the server's own outputs", remedy)
        if names.count(name) > 1:
            raise refuse(f"two outputs are named {name!r}", remedy)


def check_width(name: str, width: int) -> None:
    if width > MAX_WIDTH:
        raise refuse(f"output {name!r} has {width} values for an example", f"give it at most {MAX_WIDTH}")


def judged_output(judge: str | None, with_loss: list[str]) -> str:
    """Reads the argument `judge`."""
    if judge is not None and judge not in with_loss:
        raise refuse(f"judge={judge!r} is not an output with a loss", f"name one of {', '.join(with_loss)}")
    return with_loss[0] if judge is None else judge


def choices(what: str, given: Choice, judged: str, with_loss: list[str]) -> Mapping[str, str | None]:
    """Returns the argument `label` or `prediction` by output name."""
    if not isinstance(given, Mapping):
        return {judged: given}
    for name in given:
        if name not in with_loss:
            raise refuse(f"{what} names {name!r}, which is not an output with a loss", f"name one of {', '.join(with_loss)}")
    return given


def own_label_and_kind(width: int, label: str, prediction: str | None, values: Any) -> tuple[str, str]:
    """Is like `label_and_kind` for a loss without a formula. Its output is served as it is, and `values` has some of its rows."""
    if label not in ("binary", "regression", "multiclass") or (label == "multiclass" and width == 1):
        raise refuse(f"label={label!r} does not fit an output of width {width}", "use binary, regression or multiclass")
    as_probabilities = {("binary", False): "probability", ("multiclass", True): "classes"}.get((label, width > 1), "value")
    if prediction not in (None, "value", as_probabilities):
        raise refuse(f"prediction={prediction!r} does not fit a {label} label", f"use {as_probabilities}")
    adds_up = width == 1 or np.allclose(values.sum(axis=1), 1, atol=1e-2)
    if prediction not in (None, "value") and not (values.min() >= 0 and values.max() <= 1 and adds_up):
        raise refuse(
            f"prediction={prediction!r} does not fit the output's values, which are served as they are",
            "end the model with sigmoid or softmax, and let the loss take that; or leave prediction out",
        )
    return label, prediction or "value"


def label_and_kind(width: int, is_binary: bool, label: str | None, prediction: str | None) -> tuple[str, str]:
    """Returns the type of an output's label and the kind of its prediction. `is_binary` is true for a loss of two classes."""
    natural = "multiclass" if width > 1 else "binary" if is_binary else "regression"
    learned = label or natural
    if learned not in ("binary", "regression", "multiclass") or (learned == "multiclass") != (width > 1):
        raise refuse(
            f"label={label!r} does not fit an output of width {width}",
            "use binary or regression with 1, multiclass with more",
        )
    fits = {"binary": ("probability", "value"), "regression": ("value",), "multiclass": ("classes",)}[learned]
    chosen = prediction or (fits[0] if learned == natural else fits[-1])
    if chosen not in fits:
        raise refuse(f"prediction={chosen!r} does not fit a {learned} label", f"use {' or '.join(fits)}")
    return learned, chosen


def label_member(output: Any) -> dict[str, Any]:
    """Returns the manifest's description of an output's label, which is empty if it has none."""
    return optional(type=output.label) | optional(classes=output.label == "multiclass" and output.width)


def output_members(outputs: Sequence[Any], tensors: Sequence[str]) -> tuple[dict[str, Any], list[dict[str, Any]]]:
    """Returns the manifest's members `prediction` and `outputs`, given the tensor of each output. The judged one comes first."""
    described = [
        optional(name=len(outputs) > 1 and output.name)
        | {"tensor": tensor, "kind": output.kind, "width": output.width}
        | optional(objective=output.objective, label=output is not outputs[0] and output.label and label_member(output))
        for output, tensor in zip(outputs, tensors, strict=True)
    ]
    return described[0], described[1:]
