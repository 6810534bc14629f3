"""Compares a graph file with the user's own model on the example rows, and reads from them how lists are padded."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import keras
import numpy as np
import pyarrow as pa
import tensorflow as tf

from .._graphfile import Choice, refuse
from .._graphfile.compare import Numbers, Rows
from .._graphfile.lists import check_list_choices, list_ends, pads_in_front
from .._graphfile.values import rows_with_ids, text_of_id
from ._manifest import number_features
from ._model import Reading, Source, Table, array, functional
from ._outputs import predicted
from ._reference import random_batch
from ._routes import like
from ._tables import padding_value

RANDOM_ROWS = 32


def own_outputs(made: Reading, argument: Any) -> list[Any]:
    """Returns the flattened outputs of the user's model, as `predict` computes them."""
    # In a table whose rows begin anew, the row of empty positions is zero.
    blank = [t.layer.embeddings for t in made.tables if t.values is None and any(source.padded for source in t.sources)]
    with keras.StatelessScope([(v, array(v) * (np.arange(v.shape[0]) > 0)[:, None]) for v in blank]):
        outputs = keras.tree.flatten(like(made.output_structure, made.original(argument, training=False)))
    return [array(t).reshape(len(t), -1) for t in outputs]


def drop_non_finite_rows(made: Reading) -> None:
    """Removes the example rows for which the user's model has no finite output."""
    good = np.isfinite(np.hstack(own_outputs(made, made.example.argument()))).all(axis=1)
    if not good.any():
        raise refuse("the model's output is not finite for any of the example rows", "give rows that the model can predict")
    if good.all():
        return
    made.notes.append(f"The model's output is not finite for {(~good).sum()} of the example rows, which were not compared.")
    for column in made.example.columns:
        column.rows = column.rows[good]
    for source in made.sources:
        source.example = source.example[good] if len(source.example) == len(good) else source.example


def choose_list_ends(made: Reading, padding: Choice, truncating: Choice) -> None:
    """Sets where each list of ids is padded and cut. The arguments are those of `export`."""
    lists = list(dict.fromkeys(lookup.source for lookup in made.lookups if lookup.source.is_list and not lookup.source.is_text))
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
    return pads_in_front(np.isin(texts_of(made, source, source.example), ["", padding_value(made, source)]))


def texts_of(made: Reading, source: Source, rows: Any) -> Any:
    """Returns the values that a client sends for some rows of an input with ids, as texts, [N, values]."""
    rows = rows.reshape(len(rows), -1)
    if source.is_looked_up:
        return rows if rows.dtype == object else rows.astype(np.int64).astype(str).astype(object)
    table = next(t for t in made.tables if source in t.sources)
    texts = np.array([text_of_id(table.values, i) for i in rows.astype(np.int64).ravel()], object).reshape(rows.shape)
    return np.where(rows == 0, "", texts) if source.padded and source.is_list else texts


def raw_rows(made: Reading) -> Rows:
    """Returns the example in the form of a topic's columns. A model without an example gets random rows."""
    count = RANDOM_ROWS if made.example is None else len(made.example)
    drawn = random_batch(made, count, np.random.default_rng(0), empty_lists=False).inputs if made.example is None else {}
    rows = {s: drawn[s] if s.example is None else s.example[np.arange(count) % len(s.example)] for s in made.sources}
    with_ids = [source for source in made.sources if any(source in table.sources for table in made.tables)]
    numeric = [source for source in made.sources if source not in with_ids]

    def predict(at: Any, numbers: Sequence[Any]) -> list[Any]:
        changed = {source.name: x for source, x in zip(numeric, numbers, strict=True) if not source.is_target}
        if made.example is None:
            inputs = [tf.constant(changed.get(s.name, rows[s][at])) for s in made.sources if not s.is_target]
            argument = keras.tree.pack_sequence_as(functional(made.original)._inputs_struct, inputs)
        else:
            argument = made.example.pack([tf.constant(changed.get(c.name, c.rows[at]), c.dtype) for c in made.example.columns])
        outputs = own_outputs(made, argument)
        return [array(predicted(output, tf.constant(outputs[output.index]))) for output in made.outputs]

    return Rows(
        [Numbers(number_features(source), rows[source]) for source in numeric],
        {source.features[0]: texts_of(made, source, rows[source]).tolist() for source in with_ids},
        {table.name: rows_for_example(table, rows) for table in made.tables},
        predict,
    )


def rows_for_example(table: Table, rows: Mapping[Source, Any]) -> tuple[pa.Array, Any]:
    """Returns a table's stored values and rows, and the model's rows for those ids of the example that are not stored."""
    ids = {int(i) for source in table.sources if not source.is_looked_up for i in rows[source].ravel()}
    return rows_with_ids(f"layer {table.layer.name!r}", table.values, array(table.layer.embeddings), table.unknown, ids)
