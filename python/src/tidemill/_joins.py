"""Passes the argument `join` to the program, as its flag --join."""

from __future__ import annotations

import hashlib
import os
import re
import tempfile
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TypeAlias

from ._stream import schema
from .columns import to_table, write_arrow
from .errors import InvalidError

Join: TypeAlias = Mapping[str, Any] | None
"""Maps the name of each table to its rows or its file, or to a pair of these and a clause such as "ON t.id = customer"."""


@dataclass(frozen=True)
class JoinedTable:
    """A table of the argument `join`. It can be pickled."""

    name: str
    rows: bytes | str
    """The contents of an Arrow file, or the absolute path of the caller's file."""
    clause: str


def tables_of(join: Join) -> tuple[JoinedTable, ...]:
    if join is None:
        return ()
    if not isinstance(join, Mapping):
        raise InvalidError('join must map names to tables (write join={"customers": frame})')
    return tuple(table_of(name, given) for name, given in join.items())


def table_of(name: str, given: Any) -> JoinedTable:
    if not isinstance(name, str) or not re.fullmatch(r"\w[\w.-]*", name, re.ASCII):
        raise InvalidError(f"{name!r} cannot be the name of a table (use letters, digits, _ . and -)")
    data, clause = given if isinstance(given, tuple) and len(given) == 2 and isinstance(given[1], str) else (given, "")
    if clause and not re.match(r"\s*(ON|USING)\b", clause, re.IGNORECASE):
        raise InvalidError(f"the clause for table {name} must begin with ON (write ON {name}.id = customer)")
    if isinstance(data, (str, os.PathLike)):
        return JoinedTable(name, str(data if "://" in str(data) else Path(data).absolute()), clause)
    table = to_table(data)
    with tempfile.TemporaryDirectory(prefix="tidemill-join-") as folder:
        path = Path(folder) / "table.arrow"
        write_arrow(table.select(schema.filled(table.schema).names), path)
        return JoinedTable(name, path.read_bytes(), clause)


def join_flags(tables: Sequence[JoinedTable], folder: str | Path) -> list[str]:
    """Returns the flags for the tables, and writes those that are in memory below `folder`."""
    flags = []
    for t in tables:
        path = Path(folder) / "tables" / f"{t.name}.arrow"
        if isinstance(t.rows, bytes):
            path.parent.mkdir(exist_ok=True)
            path.write_bytes(t.rows)
        flags.append(f'--join={path if isinstance(t.rows, bytes) else t.rows} AS "{t.name}" {t.clause}'.strip())
    return flags


def digest(tables: Sequence[JoinedTable]) -> str:
    """Returns a text that changes with the tables, or "" if there are none."""
    h = hashlib.sha256()
    for t in tables:
        h.update(repr((t.name, t.clause)).encode())
        h.update(t.rows if isinstance(t.rows, bytes) else t.rows.encode())
    return h.hexdigest() if tables else ""
