"""Decides which embedding rows an export stores, and how the rows of new ids begin."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import keras
import numpy as np
import pyarrow as pa

from .._graphfile import Values, refuse
from .._graphfile.values import (
    SMALL_ROWS,
    as_text,
    count_of,
    left_out_notes,
    lost_vectors,
    padding_of,
    rows_of,
    split_unknown,
    text_of,
)
from ..errors import InvalidError
from ._model import Reading, Source, Table, array
from ._training import has_initial_rows


def tables_of(made: Reading, name: str, count: int) -> list[Table]:
    """Returns the tables in which the named input is looked up. Each must have rows for `count` values."""
    tables = [table for table in made.tables if any(source.name == name for source in table.sources)]
    if not tables:
        raise InvalidError(f"values names an input {name!r} that is not looked up in an embedding")
    for table in tables:
        if count > table.layer.input_dim:
            raise refuse(
                f"{count} values of {name!r}, and layer {table.layer.name!r} has {table.layer.input_dim} rows",
                "give one value for each row, in the order of the model's ids",
            )
    return tables


def attach_values(made: Reading, values: Values) -> None:
    """Sets the values of the tables that the named inputs or lookup layers supply with ids."""
    for name, given in values.items():
        if any(source.name == name and source.is_looked_up for source in made.sources):
            raise refuse(f"values names input {name!r}, whose lookup layer has a vocabulary", "leave it out")
        texts, unknown = split_unknown(as_text(name, given))
        for table in tables_of(made, name, len(texts)):
            if table.values is not None and not table.values.equals(texts):
                inputs = " and ".join(repr(source.name) for source in table.sources)
                raise refuse(
                    f"inputs {inputs} share layer {table.layer.name!r}, and values gives them different lists",
                    "name only one of them, with the values of all of the layer's rows",
                )
            table.values, table.unknown = texts, unknown
    for table in made.tables:
        if table.layer in made.vocabularies:
            vocabulary = vocabulary_of(made, table)
            table.values, table.unknown = split_unknown(pa.array([text_of(table.name, v) for v in vocabulary], pa.large_string()))
        if table.unknown is not None:
            table.unknown_row = keras.Variable(array(table.layer.embeddings)[table.unknown], name="unknown_row")
            if not table.frozen:
                made.weights[table.unknown_row_name] = table.unknown_row


def vocabulary_of(made: Reading, table: Table) -> list[Any]:
    """Returns the value of each row of a table that follows a lookup layer. A list has no empty text among its values."""
    vocabulary = made.vocabularies[table.layer][: table.layer.input_dim]
    only_lists = all(source.is_list for source in table.sources)
    return [None if only_lists and value == "" else value for value in vocabulary]


def keep_own_ids(made: Reading, trained: bool) -> None:
    """Gives the values 0, 1, 2 … to each table that would lose something without values. The example shows that the columns
    hold the model's own ids."""
    for table in made.tables:
        layer = table.layer
        if table.values is None and (trained or table.frozen or not has_initial_rows(layer) or own_init(layer) is None):
            table.values = as_text(table.name, range(layer.input_dim))


def check_tables(made: Reading, trained: bool, fresh: bool) -> None:
    """Refuses tables whose vectors would be lost, unless `fresh` allows that, and notes the rows that are left out."""
    for table in made.tables:
        layer = table.layer
        what = f"layer {layer.name!r}"
        if table.values is not None:
            if layer not in made.vocabularies:
                made.notes += left_out_notes(what, layer.input_dim, table.values, table.unknown)
        elif fresh and not table.frozen:
            made.notes.append(f"The vectors of {what} were dropped: its rows are initialized anew.")
        elif table.frozen or trained or not has_initial_rows(layer):
            raise lost_vectors(what, table.sources[0].name, layer.input_dim, table.frozen)
        elif own_init(layer) is None:
            raise refuse(
                f"layer {layer.name!r} initializes its rows with {describe_initializer(layer.embeddings_initializer)}",
                "a table grows, so use RandomUniform(-a, a), RandomNormal(0, s), Zeros, Ones or Constant",
            )


def describe_initializer(initializer: Any) -> str:
    config = initializer.get_config() if hasattr(initializer, "get_config") else {}
    numbers = ", ".join(f"{key}={value}" for key, value in config.items() if isinstance(value, (int, float)))
    return f"{getattr(initializer, '__name__', type(initializer).__name__)}({numbers})"


def init(table: Table) -> dict[str, Any]:
    """Returns the initializer for the rows of new ids. In a frozen table they stay as they begin, so they are zeros. So
    are the differences from a row for unknown values."""
    if table.frozen or table.unknown is not None:
        return {"kind": "zero"}
    return own_init(table.layer) or SMALL_ROWS


def own_init(layer: Any) -> dict[str, Any] | None:
    """Returns a layer's initializer in the manifest's form, or None if a table cannot use it."""
    given = layer.embeddings_initializer
    name = type(given).__name__
    if name == "RandomUniform" and given.minval == -given.maxval:
        return {"kind": "uniform", "scale": float(given.maxval)}
    if name == "RandomNormal" and given.mean == 0:
        return {"kind": "normal", "scale": float(given.stddev)}
    if name == "Zeros":
        return {"kind": "zero"}
    if name == "Ones":
        return {"kind": "constant", "scale": 1.0}
    if name == "Constant" and np.ndim(given.value) == 0:
        return {"kind": "constant", "scale": float(given.value)} if given.value else {"kind": "zero"}
    return None


def padding_value(made: Reading, source: Source) -> str:
    """Returns the value of a list element that counts as an empty position, or "" if there is none."""
    if not source.padded:
        return ""
    if source.padding is not None:
        return source.padding
    return padding_of(source.name, [t.values for t in made.tables if source in t.sources and t.values is not None])


def stored_rows(tables: Sequence[Table]) -> list[tuple[pa.Array, Any]]:
    """Returns the values and the rows of each table that has values, as the file stores them."""
    stored = [table for table in tables if count_of(table.values)]
    return [rows_of(f"layer {t.layer.name!r}", t.values, array(t.layer.embeddings), t.unknown) for t in stored]
