"""Compares a graph file with the user's own model on the example rows, and reads from them how lists are padded."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import keras
import numpy as np
import pyarrow as pa

from . import _replay
from ._check import TOLERANCE, difference
from ._manifest import number_features
from ._model import Reading, Source, Table, array, refuse
from ._outputs import Choice, predicted
from ._tables import padding_value, stored_rows


def own_outputs(made: Reading) -> list[Any]:
    """Returns the flattened outputs of the user's model for the example."""
    # In a table whose rows begin anew, the row of empty positions is zero.
    blank = [t.layer.embeddings for t in made.tables if t.values is None and any(source.padded for source in t.sources)]
    with keras.StatelessScope([(v, array(v) * (np.arange(v.shape[0]) > 0)[:, None]) for v in blank]):
        outputs = keras.tree.flatten(made.original(made.example.argument(), training=False))
    return [array(t).reshape(len(made.example), -1) for t in outputs]


def drop_non_finite_rows(made: Reading) -> None:
    """Removes the example rows for which the user's model has no finite output."""
    good = np.isfinite(np.hstack(own_outputs(made))).all(axis=1)
    if not good.any():
        raise refuse("the model's output is not finite for any of the example rows", "give rows that the model can predict")
    if good.all():
        return
    made.notes.append(f"The model's output is not finite for {(~good).sum()} of the example rows, which were not compared.")
    for column in made.example.columns:
        column.rows = column.rows[good]
    for source in made.sources:
        source.example = source.example[good]


def choose_list_ends(made: Reading, padding: Choice, truncating: Choice) -> None:
    """Sets where each list of ids is padded and cut. The arguments are those of `export`."""
    lists = list(dict.fromkeys(lookup.source for lookup in made.lookups if lookup.source.is_list))
    for what, given in (("padding", padding), ("truncating", truncating)):
        by_name = given if isinstance(given, Mapping) else {}
        if not set(by_name) <= {source.name for source in lists}:
            raise refuse(f"{what} names an input that is no list of ids", "name only inputs that take several ids")
        if not set(by_name.values() if isinstance(given, Mapping) else [given]) <= {None, "pre", "post"}:
            raise refuse(f"{what}={given!r} is not valid", 'give "pre" or "post", as for pad_sequences')
    for source in lists:
        if source.example is not None and not source.is_looked_up and (source.example == 0).any():
            source.padded = True
        pads, cuts = (given.get(source.name) if isinstance(given, Mapping) else given for given in (padding, truncating))
        source.pads_front = pads == "pre" if pads else is_padded_in_front(made, source)
        source.keeps_last = cuts == "pre" if cuts else source.pads_front
        if not cuts and not source.splits_text and (made.example is not None or source.pads_front):
            where = "in front" if source.pads_front else "at its end"
            kept, other = ("last", "post") if source.keeps_last else ("first", "pre")
            made.notes.append(
                f"A short list of input {source.name!r} is padded {where}, and a long "
                f'one keeps its {kept} {source.shape[0]} values: give truncating="{other}" to keep its other end.'
            )


def is_padded_in_front(made: Reading, source: Source) -> bool:
    """Reports whether the example has lists that are padded in front, and none that are padded at their end."""
    if source.example is None or source.splits_text or not source.padded:
        return False
    empty = np.isin(texts_of(made, source), ["", padding_value(made, source)])
    return bool((empty[:, 0] & ~empty[:, -1]).any() and not (empty[:, -1] & ~empty[:, 0]).any())


def texts_of(made: Reading, source: Source) -> Any:
    """Returns the values that a client sends for the example rows of an input with ids, as texts, [N, values]."""
    rows = source.example.reshape(len(source.example), -1)
    if source.is_looked_up:
        return rows if rows.dtype == object else rows.astype(np.int64).astype(str).astype(object)
    table = next(t for t in made.tables if source in t.sources)
    texts = np.array([text_of_id(table, i) for i in rows.astype(np.int64).ravel()], object).reshape(rows.shape)
    return np.where(rows == 0, "", texts) if source.padded and source.is_list else texts


def text_of_id(table: Table, i: int) -> str:
    """Returns the value that an id stands for. An id without a stored row gets a text that is no stored value."""
    value = table.values[i].as_py() if table.values is not None and 0 <= i < len(table.values) else None
    return f"id {i} of the model" if value is None else str(value)


def compare_with_own_model(made: Reading, manifest: dict[str, Any], parts: dict[str, bytes]) -> None:
    """Raises InvalidError unless the file predicts the example's raw columns as the user's model does."""
    columns: dict[str, Any] = {}
    for source in made.sources:
        if any(source in table.sources for table in made.tables):
            columns[source.features[0]] = texts_of(made, source).tolist()
        else:
            numbers = source.example.astype(np.float32).reshape(len(source.example), -1)
            columns |= dict(zip(number_features(source), numbers.T, strict=True))
    got = _replay.predict(manifest, parts, {table.name: rows_for_example(table) for table in made.tables}, columns)
    outputs = own_outputs(made)
    for output, values in zip(made.outputs, got, strict=True):
        want = array(predicted(output, keras.ops.convert_to_tensor(outputs[output.index])))
        off = difference(values.reshape(want.shape), want, 1e-2)
        if not off <= TOLERANCE:
            raise refuse(
                f"on the example rows, output {output.name!r} of the graph differs from the model's by {off:.1e} of the largest",
                "a job feeds numbers as float32, so look up integers above 16 million with an IntegerLookup of their own; "
                "lookups of one input must agree on their mask_token",
            )


def rows_for_example(table: Table) -> tuple[pa.Array, Any]:
    """Returns a table's stored values and rows, and the model's rows for those ids of the example that are not stored."""
    values, rows = (stored_rows([table]) or [(pa.array([], pa.large_string()), np.zeros((0, table.layer.output_dim)))])[0]
    ids = sorted({int(i) for source in table.sources if not source.is_looked_up for i in source.example.ravel()})
    ids = [i for i in ids if i != table.unknown]
    matrix = array(table.layer.embeddings)
    more = matrix[ids] - (0 if table.unknown is None else matrix[table.unknown])
    # The first of two equal values counts, so a stored row takes precedence.
    return pa.concat_arrays([values, pa.array([text_of_id(table, i) for i in ids], pa.large_string())]), np.vstack([rows, more])
