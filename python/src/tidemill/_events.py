"""Matches the members of events to a model's inputs, as a topic matches them to its columns."""

from __future__ import annotations

import json
import unicodedata
from collections.abc import Mapping, Sequence
from typing import Any

from ._pb import inference_pb2
from .columns import Rows, absent, as_mapping, is_row

SCALARS = {str, int, float, bool}
FITTING: dict[str, set[type]] = {"BYTES": {str}, "BOOL": {bool}}  # the kinds of values that a datatype takes, unless numbers


def spelling(name: str, columns: Sequence[str], others: Sequence[str]) -> str | None:
    """Returns the column that matches the input `name`, by the server's rule: the column with the same name, or else the only
    one that differs just in case, surrounding spaces or Unicode normalization. Columns named like the model's other inputs
    (`others`) never match."""
    if name in columns:
        return name

    def fold(text: str) -> str:
        return unicodedata.normalize("NFC", text.strip()).casefold()

    alike = [c for c in columns if fold(c) == fold(name) and c not in others]
    return alike[0] if len(alike) == 1 else None


def flat_events(rows: Rows, inputs: Sequence[inference_pb2.ModelMetadataResponse.TensorMetadata]) -> list[dict[Any, Any]] | None:
    """Returns a row or a list of rows without nested objects; None for a table. If an input has values of another kind than it
    takes, all its values become text, which the server converts."""
    given = [rows] if is_row(rows) else rows
    if not isinstance(given, (list, tuple)) or not given:
        return None
    events = []
    for row in given:
        if (members := as_mapping(row)) is None:
            return None
        events.append(flattened(members))
    columns = list({c: None for event in events for c in event if isinstance(c, str)})
    names = [i.name for i in inputs]
    for i in inputs:
        column = spelling(i.name, columns, names)
        kinds = {type(v) for event in events if not absent(v := event.get(column))}
        if len(i.shape) == 1 and kinds <= SCALARS and not kinds <= FITTING.get(i.datatype, {int, float}):
            for event in events:
                if not isinstance(v := event.get(column), str):
                    event[column] = None if absent(v) else json.dumps(v)
    return events


def flattened(members: Mapping[Any, Any]) -> dict[Any, Any]:
    """Returns a copy in which the member `b` of an object `a` is named `a.b`."""
    flat = {}
    for name, value in members.items():
        if isinstance(value, dict):
            flat.update({f"{name}.{inner}": v for inner, v in flattened(value).items()})
        else:
            flat[name] = value
    return flat
