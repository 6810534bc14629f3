"""Loads folders and buckets with `tidemill produce`, so that they are the same table in Python as in the commands."""

from __future__ import annotations

import json
import os
import tempfile
import warnings
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from . import _deadline
from ._program import failure, find_binary
from ._stream.produce import Produced
from .evaluated import rows_file


def is_folder(rows: Any) -> bool:
    """Reports whether `rows` names a folder, a pattern, anything in a bucket, or a file that has partition columns."""
    if not isinstance(rows, (str, os.PathLike)):
        return False
    path = Path(rows)
    if path.is_file():
        return any(name.find("=") > 0 for name in path.parent.parts)
    return path.is_dir() or any(mark in str(rows) for mark in ("://", "*", "?", "["))


def produce_with_program(topic: str, rows: Any, flags: Sequence[str], **options: str | int | None) -> Produced:
    """Runs `tidemill produce`. `flags` select the node, and each of `options` that has a value becomes a flag."""
    flags = [*flags, *(f"--{name}={value}" for name, value in options.items() if value)]
    with tempfile.TemporaryDirectory(prefix="tidemill-produce-") as folder:
        done = _deadline.run([str(find_binary()), "produce", "--json", *flags, "--", topic, rows_file(rows, folder)])
    if done.returncode:
        raise failure(done.returncode, done.stderr.splitlines(), done.stdout)
    for note in done.stderr.splitlines():
        warnings.warn(note, stacklevel=4)  # the caller of Client.produce
    said = json.loads(done.stdout)
    return Produced(topic, said["rows"], said["skipped"], said["appends"], said.get("next", []))
