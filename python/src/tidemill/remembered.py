"""Adds a job's computed columns, such as windowed aggregates, to rows."""

from __future__ import annotations

import dataclasses
import json
import tempfile
import warnings
from pathlib import Path
from typing import Any

import pyarrow as pa

from . import _deadline
from ._joins import Join, join_flags, tables_of
from ._node import Node
from ._program import failure, find_binary
from .errors import InvalidError
from .evaluated import rows_file
from .spec import Document


def remembered(client: Node, doc: Document, data: Any, *, join: Join = None, labels: Any = None) -> pa.Table:
    """Runs `tidemill features` and returns the table that it writes."""
    with tempfile.TemporaryDirectory(prefix="tidemill-features-") as name:
        out = Path(name) / "table.arrow"
        flags = stream_flags(client)  # for a topic of rows, or a joined table that is not given
        source = rows_file(data, name)
        if labels is not None:
            flags.append("--labels=" + rows_file(labels, name, "labels"))
        flags += join_flags(tables_of(join), name)
        done = _deadline.run([str(find_binary()), "features", "-", source, "--json", "--output", str(out), *flags], doc.text)
        if done.returncode:
            e = failure(done.returncode, done.stderr.splitlines(), done.stdout)
            raise dataclasses.replace(doc, file="-").explain(e) if isinstance(e, InvalidError) else e
        for note in json.loads(done.stdout).get("notes", ()):
            if note.startswith(("left out: ", "odd labels: ")):
                warnings.warn(note, RuntimeWarning, stacklevel=4)  # the caller of Client.features
        with pa.OSFile(str(out)) as f:
            return pa.ipc.open_file(f).read_all()


def plain(topic: str) -> Document:
    """Returns a spec without computed columns, for which `tidemill features` returns the topic's rows unchanged."""
    return Document(json.dumps({"model": "read", "stream": {"topic": topic}, "label": {"column": "(none)"}}), "read")


def stream_flags(client: Node) -> list[str]:
    """Returns the client's flags without --server, because reading the stream does not need the RPC address."""
    flags = client.flags()
    if "--server" in flags:
        at = flags.index("--server")
        del flags[at : at + 2]
    return flags
