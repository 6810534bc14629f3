"""Decides which rows of the tables an export stores, and how the rows of new ids begin."""

from __future__ import annotations

import warnings
from typing import Any

import pyarrow as pa

from .._graphfile import Values, refuse
from .._graphfile.values import SMALL_ROWS, as_text, left_out_notes, lost_vectors, padding_of, split_unknown
from ._example import Column
from ._model import Reading, Table
from ._training import looks_random


def tables_of(made: Reading, name: str, count: int) -> list[Table]:
    """Returns the tables in which the named input is looked up. Each must have rows for `count` values."""
    tables = [table for table in made.tables if any(column.name == name for column in table.columns)]
    if not tables:
        looked_up = ", ".join(column.name for column in made.example.columns if column.ids) or "no input"
        raise refuse(
            f"values names an input {name!r} that is not looked up in an embedding",
            f"the model looks up {looked_up}; ids that it computes need an input and a column of their own",
        )
    for table in tables:
        if count > table.ids.stop:
            raise refuse(
                f"{count} values of {name!r}, and embedding {table.name!r} has {table.ids.stop} rows",
                "give one value for each row, in the order of the model's ids",
            )
    return tables


def attach_values(made: Reading, values: Values) -> None:
    """Sets the values of the tables that the named inputs look up."""
    for name, given in values.items():
        texts, unknown = split_unknown(as_text(name, given))
        for table in tables_of(made, name, len(texts)):
            own = pa.concat_arrays([pa.nulls(table.ids.start, texts.type), texts[table.ids.start :]])
            if table.values is not None and not (table.values.equals(own) and table.unknown == unknown):
                inputs = " and ".join(repr(column.name) for column in table.columns)
                raise refuse(
                    f"inputs {inputs} share embedding {table.name!r}, and values gives them different lists",
                    "name only one of them, with the values of all of the embedding's rows",
                )
            table.values, table.unknown = own, unknown


def check_tables(made: Reading, trained: bool | None, fresh: bool) -> None:
    """Refuses tables whose vectors would be lost, unless `fresh` allows that. `trained` is None if that is not known."""
    for table in made.tables:
        what = f"embedding {table.name!r}"
        name = table.columns[0].name
        if table.values is not None:
            made.notes += left_out_notes(what, table.ids.stop, table.values, table.unknown)
        elif fresh and not table.frozen:
            made.notes.append(f"The vectors of {what} were dropped: its rows are initialized anew.")
        elif table.frozen or trained or not looks_random(table.rows):
            raise lost_vectors(what, name, table.ids.stop, table.frozen)
        elif trained is None:
            raise refuse(
                f"the export cannot tell whether {what} is trained, and would lose its vectors",
                f'to keep them, give values={{"{name}": [the value of each row]}}; to drop them, give embeddings="fresh"',
            )
        for column in table.columns:
            if not column.is_list and not table.frozen and not table.trains(column.empty) and (column.rows == column.empty).any():
                made.notes.append(f"Id {column.empty} of input {column.name!r} is the padding_idx, but the job trains its row.")


def warn_of_wide_rows(made: Reading, trained: bool) -> None:
    """Warns of tables that begin with the deviation of nn.Embedding, which one pass does not make up for."""
    wide = [table.name for table in made.tables if not table.frozen and float(table.rows.std()) > 0.7]
    if wide and not trained:
        made.notes.append(
            f"The rows of {', '.join(wide)} begin with a deviation of about 1, the default of nn.Embedding. That has cost 0.04 "
            "AUC after one pass: initialize them with nn.init.normal_(embedding.weight, std=0.03)."
        )
        warnings.warn(made.notes[-1], stacklevel=3)


def init(table: Table, trained: bool) -> dict[str, Any]:
    """Returns the initializer for the rows of new ids. PyTorch does not keep one, so it is measured. Rows of a frozen table
    stay as they begin, so they are zeros. So are the differences from a row for unknown values."""
    rows = table.rows[table.rows.any(1)]  # without a row for padding
    if table.frozen or table.unknown is not None or not len(rows):
        return {"kind": "zero"}
    if rows.min() == rows.max():
        return {"kind": "constant", "scale": float(rows.max())}
    if trained or not looks_random(rows):
        return SMALL_ROWS
    return {"kind": "normal", "scale": float(f"{rows.std():.2g}")}


def padding_value(made: Reading, column: Column) -> str:
    """Returns the value of a list element that counts as an empty position, or "" if there is none."""
    lists = [table.values for table in made.tables if column in table.columns and table.values is not None]
    return padding_of(column.name, lists, column.empty) if column.is_list else ""
