"""Reads a model in the same way for the export and for loading weights."""

from __future__ import annotations

from typing import Any

from .._graphfile import Features
from ._adapter import StaysTable, adapt
from ._example import read_example
from ._model import Reading, check_model, inspect_layers, read_declared


def read(model: Any, features: Features | None, example: Any, stays_table: StaysTable) -> Reading:
    """Inspects a model's inputs and layers. `example` is None, or rows of what the model takes."""
    check_model(model)
    if example is None:
        made = read_declared(model, features or {})
    else:
        made = adapt(model, read_example(model, example, features or {}), stays_table)
    inspect_layers(made)
    return made
