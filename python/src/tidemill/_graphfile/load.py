"""Reads the rows of an embedding from a snapshot."""

from __future__ import annotations

import base64
import re
from collections.abc import Mapping, Sequence
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.ipc

from .._ids import first_row
from ..columns import absent
from ..errors import InvalidError
from ..snapshot import Snapshot
from .values import UNKNOWN


def fill(
    rows: Any, snapshot: Snapshot, table: str, feature: str, values: Sequence[Any], init: Mapping[str, Any], unknown_row: Any
) -> None:
    """Overwrites rows[i] with the snapshot's row for values[i]. A value that was never trained gets its row from `init`.
    Unless `unknown_row` is None, the snapshot holds differences from it."""
    if table not in snapshot.tables:
        raise InvalidError(f"the snapshot has no table {table!r} (it has {', '.join(snapshot.tables) or 'none'})")
    at = [i for i, value in enumerate(values) if not absent(value) and value != UNKNOWN]
    wanted = as_in_column(snapshot, feature, [values[i] for i in at])
    found = snapshot.weights_of(feature, wanted, table, served=True)
    if unknown_row is not None:
        rows[at] = np.nan_to_num(found) + unknown_row
        rows[[i for i, value in enumerate(values) if not absent(value) and value == UNKNOWN]] = unknown_row
        return
    seed = int(snapshot.spec.get("seed", 0))
    untrained = np.flatnonzero(np.isnan(found[:, 0]))
    for k, row in zip(untrained, snapshot.ids(feature, [wanted[k] for k in untrained]), strict=True):
        found[k] = first_row(init, rows.shape[1], seed, table, int(row))
    rows[at] = found


def as_in_column(snapshot: Snapshot, feature: str, values: list[Any]) -> list[Any]:
    """Returns values in the type of the feature's column. The number 7 and the text "7" have different ids, although a graph
    file stores both as text."""
    if not snapshot.manifest.get("schema"):
        return values
    schema = pyarrow.ipc.open_stream(base64.b64decode(snapshot.manifest["schema"])).schema
    column = next((f.get("column") for f in snapshot.spec.get("features") or () if f.get("name") == feature), None)
    if column not in schema.names:
        return values
    kind = schema.field(column).type
    while hasattr(kind, "value_type"):  # lists and dictionaries
        kind = kind.value_type
    if pa.types.is_integer(kind):
        return [int(v) if isinstance(v, str) and re.fullmatch(r"-?[0-9]+", v) else v for v in values]
    if pa.types.is_string(kind) or pa.types.is_large_string(kind):
        return [str(v) if isinstance(v, (int, np.integer)) else v for v in values]
    return values
