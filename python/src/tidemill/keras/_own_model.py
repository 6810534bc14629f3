"""Compares a graph file with the user's own model on the example rows, and reads from them how lists are padded."""

from __future__ import annotations

from typing import Any

import keras
import numpy as np
import pyarrow as pa

from .._graphfile import Choice, refuse, replay
from .._graphfile.lists import check_list_choices, list_ends, pads_in_front
from .._graphfile.replay import TOLERANCE, difference
from .._graphfile.values import rows_with_ids, text_of_id
from ._manifest import number_features
from ._model import Reading, Source, Table, array
from ._outputs import predicted
from ._tables import padding_value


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
    check_list_choices([source.name for source in lists], padding, truncating)
    for source in lists:
        if source.example is not None and not source.is_looked_up and (source.example == 0).any():
            source.padded = True
        in_front = is_padded_in_front(made, source)
        source.pads_front, source.keeps_last, note = list_ends(source.name, source.shape[0], in_front, padding, truncating)
        if note and not source.splits_text and (made.example is not None or source.pads_front):
            made.notes.append(note)


def is_padded_in_front(made: Reading, source: Source) -> bool:
    """Reports whether the example has lists that are padded in front, and none that are padded at their end."""
    if source.example is None or source.splits_text or not source.padded:
        return False
    return pads_in_front(np.isin(texts_of(made, source), ["", padding_value(made, source)]))


def texts_of(made: Reading, source: Source) -> Any:
    """Returns the values that a client sends for the example rows of an input with ids, as texts, [N, values]."""
    rows = source.example.reshape(len(source.example), -1)
    if source.is_looked_up:
        return rows if rows.dtype == object else rows.astype(np.int64).astype(str).astype(object)
    table = next(t for t in made.tables if source in t.sources)
    texts = np.array([text_of_id(table.values, i) for i in rows.astype(np.int64).ravel()], object).reshape(rows.shape)
    return np.where(rows == 0, "", texts) if source.padded and source.is_list else texts


def compare_with_own_model(made: Reading, manifest: dict[str, Any], parts: dict[str, bytes]) -> None:
    """Raises InvalidError unless the file predicts the example's raw columns as the user's model does."""
    columns: dict[str, Any] = {}
    for source in made.sources:
        if any(source in table.sources for table in made.tables):
            columns[source.features[0]] = texts_of(made, source).tolist()
        else:
            numbers = source.example.astype(np.float32).reshape(len(source.example), -1)
            columns |= dict(zip(number_features(source), numbers.T, strict=True))
    got = replay.predict(manifest, parts, {table.name: rows_for_example(table) for table in made.tables}, columns)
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
    ids = {int(i) for source in table.sources if not source.is_looked_up for i in source.example.ravel()}
    return rows_with_ids(f"layer {table.layer.name!r}", table.values, array(table.layer.embeddings), table.unknown, ids)
