"""Replacing files atomically and durably."""

from __future__ import annotations

import contextlib
import os
import pathlib
import uuid


def replace_file(path: str | os.PathLike[str], data: bytes) -> None:
    """Writes a file. A reader, or a process that starts after a power failure, finds either the old or the new contents."""
    target = pathlib.Path(path)
    if target.exists() and not target.is_file():  # a pipe or a device must stay what it is
        target.write_bytes(data)
        return
    target = target.resolve()
    scratch = target.with_name(f".{target.name}.{uuid.uuid4().hex}")
    try:
        with scratch.open("xb") as f:
            with contextlib.suppress(FileNotFoundError):
                scratch.chmod(target.stat().st_mode)
            f.write(data)
            f.flush()
            os.fsync(f.fileno())
        scratch.replace(target)
    finally:
        scratch.unlink(missing_ok=True)
    with contextlib.suppress(OSError):  # not every system can sync a directory
        folder = os.open(target.parent, os.O_RDONLY)
        try:
            os.fsync(folder)
        finally:
            os.close(folder)
