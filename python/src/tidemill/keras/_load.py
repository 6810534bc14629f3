"""Loads a snapshot's weights back into a Keras model."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import keras

from .._graphfile import Features, refuse
from .._graphfile.load import fill
from .._graphfile.text import tokenize
from .._graphfile.values import UNKNOWN
from ..columns import absent
from ..snapshot import Snapshot
from ._lookups import find_lookups, table_name
from ._model import Reading, Table, array
from ._read import read
from ._tables import init, tables_of, vocabulary_of


def load_weights(
    model: Any,
    snapshot: Snapshot,
    values: Mapping[str, Sequence[Any]] | None = None,
    *,
    features: Features | None = None,
    example: Any = None,
    tokenizer: Any = None,
) -> None:
    """Copies a snapshot's weights into an exported model: its variables, its moving statistics and its embedding rows.
    If the job averages its weights, the model gets the averages, with which the job's versions predict.

    `values` maps an input's name to the feature values that the model's ids stand for. With `{"user": user_ids}`, row i of
    the embedding for `user` receives the trained row of `user_ids[i]`. Values are integers or text. None leaves a row
    unchanged. A value that was never trained gets its initial row. If a list is padded with id 0, row 0 receives the row that
    the job gives to empty positions.

    `features`, `example` and `tokenizer` are as in `export`. With `example`, the values default to the vocabularies of lookup
    layers, and to the model's own ids. Raises InvalidError if the snapshot does not match the model.
    """
    texts = tokenize(example, tokenizer)
    made = read(model, features, texts.example, stays_table=lambda layer, column: table_name(layer) in snapshot.tables)
    if example is not None:  # the embeddings that only the loss calls are dense weights
        others = [x for x in made.layers if isinstance(x, keras.layers.Embedding) and x.built and x not in made.table_layers]
        made.dense_embeddings += [layer for layer in others if layer.embeddings.path in snapshot.served]
    find_lookups(made)
    assigned: list[tuple[Any, Any]] = []
    for name, v in made.parameters.items():
        x = snapshot.served.get(name)
        if x is None or x.shape != tuple(v.shape):
            has = "no tensor" if x is None else f"shape {x.shape} of"
            raise refuse(f"the snapshot has {has} {name!r}, and the model {tuple(v.shape)}", "give the model that was exported")
        assigned.append((v, x))
    matrices: dict[Table, Any] = {}
    for table, name, given in wanted_rows(made, texts.values(values)):
        rows = matrices.setdefault(table, array(table.layer.embeddings))
        feature = next(source.features[0] for source in table.sources if source.name == name)
        table.unknown = given.index(UNKNOWN) if UNKNOWN in given else None
        unknown_row = snapshot.served.get(table.unknown_row_name, None if table.unknown is None else rows[table.unknown].copy())
        if table.unknown is not None and not table.frozen and table.unknown_row_name not in snapshot.served:
            unknown_row = table.unknown = None  # the export did not know that row
        fill(rows, snapshot, table.name, feature, given, init(table), unknown_row)
        if reads_lists(snapshot, table) and table.unknown != 0 and pads_with_zeros(table, given):
            rows[0] = 0
    for table in made.tables:
        if reads_lists(snapshot, table) and table.padding_row_name in snapshot.served:
            matrices.setdefault(table, array(table.layer.embeddings))[0] = snapshot.served[table.padding_row_name]
    assigned += [(table.layer.embeddings, rows) for table, rows in matrices.items()]
    for v, x in assigned:
        v.assign(x)


def wanted_rows(made: Reading, values: Mapping[str, Sequence[Any]]) -> list[tuple[Table, str, list[Any]]]:
    """Returns each table whose rows are loaded, with the name of one of its inputs and the value of each row."""
    wanted = []
    ids = {source.name for table in made.tables for source in table.sources}
    for name, sequence in values.items():
        if name in ids or not any(source.name == name for source in made.sources) or not made.dense_embeddings:
            given = list(sequence)
            wanted += [(table, name, given) for table in tables_of(made, name, len(given))]
    if made.example is not None:
        own = list(made.original._flatten_layers())
        for table in made.tables:
            if table.layer in own and all(table is not named for named, _, _ in wanted):
                given = vocabulary_of(made, table) if table.layer in made.vocabularies else list(range(table.layer.input_dim))
                wanted.append((table, table.sources[0].name, given))
    return wanted


def reads_lists(snapshot: Snapshot, table: Table) -> bool:
    """Reports whether a table's inputs can have empty positions. A feature that is not a list always has an id."""
    singles = {f.get("name") for f in snapshot.spec.get("features") or () if f.get("multi_hot") is None}
    return any(source.positions and source.features[0] not in singles for source in table.sources)


def pads_with_zeros(table: Table, values: Sequence[Any]) -> bool:
    """Reports whether row 0 stands only for empty positions. Unless the job has a padding row, it gives them zeros."""
    if table.frozen or not values:
        return False
    return absent(values[0]) or all(source.padded for source in table.sources)
