"""Reads the files that are held in memory whole. Each kind has a size limit."""

from __future__ import annotations

import errno
import os
from pathlib import Path

JOB_LIMIT = 2 << 20  # largest job file, in bytes
MODEL_LIMIT = 512 << 20  # largest graph file or model file, in bytes


def read_whole(path: Path, limit: int) -> bytes:
    """Returns a file of at most `limit` bytes. A larger regular file is refused unread, and a pipe or a device as soon as it
    passes the limit; the error is an OSError with EFBIG."""
    with path.open("rb") as f:
        if os.fstat(f.fileno()).st_size <= limit:
            parts, size = [], 0
            while size <= limit and (part := f.read(1 << 20)):
                parts.append(part)
                size += len(part)
            if size <= limit:
                return b"".join(parts)
    raise OSError(errno.EFBIG, f"it has more than {limit >> 20} MiB")
