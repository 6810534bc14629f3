"""Loads a snapshot's weights back into a PyTorch model."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import torch

from .._graphfile import Features, refuse
from .._graphfile.load import fill
from .._graphfile.text import tokenize
from ..snapshot import Snapshot
from ._example import Forward, call_with_text
from ._model import Reading, Table, restoring
from ._private import check_version, unwrapped
from ._read import find_tables, start_reading
from ._tables import attach_values, tables_of

INIT_KINDS = ("zero", "normal", "uniform", "constant")  # by their numbers in a snapshot


def load_weights(
    model: Any,
    snapshot: Snapshot,
    values: Mapping[str, Sequence[Any]] | None = None,
    *,
    example: Any,
    features: Features | None = None,
    forward: Forward | None = None,
    tokenizer: Any = None,
) -> None:
    """Copies a snapshot's weights into an exported model: its parameters, its moving statistics and its embedding rows.
    If the job averages its weights, the model gets the averages, with which the job's versions predict.

    `values` maps an input's name to the feature values that the model's ids stand for. With `{"user": user_ids}`, the row of
    id i receives the trained row of `user_ids[i]`. None leaves a row unchanged. A value that was never trained gets its initial
    row. Each table that the job trains needs values.

    `example`, `features`, `forward` and `tokenizer` are as in `export`. Raises InvalidError if the snapshot does not match the
    model, which then does not change.
    """
    check_version()
    model, texts = unwrapped(model), tokenize(example, tokenizer)
    values = texts.values(values)
    made = start_reading(model, texts.example, features, forward or call_with_text(model, texts.names, texts.padding))
    with restoring(made.model):
        find_tables(made)
    attach_values(made, values)
    matrices = {}
    for name, given in values.items():
        for table in tables_of(made, name, len(given)):
            if table.name in snapshot.tables and not table.frozen:
                matrices[table] = trained_rows(snapshot, table, name, list(given))
    dense = made.dense()
    check_match(made, snapshot, dense)
    with torch.no_grad():
        for table, matrix in matrices.items():
            table.rows.copy_(torch.tensor(matrix[table.ids.start :]))
        for name, x in snapshot.served.items():
            dense[name].copy_(torch.tensor(x).reshape(dense[name].shape))


def trained_rows(snapshot: Snapshot, table: Table, name: str, values: list[Any]) -> Any:
    """Returns the table's matrix with the snapshot's rows for some values of the named input."""
    matrix = table.matrix()
    unknown_row = None
    if table.unknown is not None:
        unknown_row = snapshot.served.get(table.special_rows[table.unknown], matrix[table.unknown].copy())
    if table.empty is not None and table.empty < len(values) and table.empty != table.unknown:
        values[table.empty] = None  # the row of empty positions is a dense weight or a constant
    feature = next(column.features[0] for column in table.columns if column.name == name)
    init = next(one["init"] for one in snapshot.manifest["layout"]["tables"] if one["name"] == table.name)
    fill(matrix, snapshot, table.name, feature, values, init | {"kind": INIT_KINDS[init["kind"]]}, unknown_row)
    return matrix


def check_match(made: Reading, snapshot: Snapshot, dense: Mapping[str, Any]) -> None:
    """Refuses a snapshot that has weights which the model would not get."""
    for name, x in snapshot.served.items():
        if name not in dense or x.size != dense[name].numel() or x.shape[1:] != tuple(dense[name].shape[1:]):
            raise refuse(
                f"the snapshot has {name!r} of shape {x.shape}, and the model has not",
                "give the model and the values of the export",
            )
    tables = {table.name: table for table in made.tables}
    for name in snapshot.tables:
        if name not in tables:
            raise refuse(f"the snapshot has a table {name!r}, and the model has not", "give the model that was exported")
        if tables[name].values is None and not tables[name].frozen:
            raise refuse(
                f"embedding {name!r} has no values, so it would keep rows that do not fit the loaded weights",
                f'give values={{"{tables[name].columns[0].name}": [the value of each row]}}',
            )
