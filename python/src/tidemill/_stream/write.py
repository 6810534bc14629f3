"""The header that records the order of rows across partitions: docs/format/stream-message.md."""

from __future__ import annotations

import base64
import struct
import threading
import time
import zlib
from dataclasses import dataclass

import numpy as np
import numpy.typing as npt

HEADER = "Tidemill-Write"
VERSION = 1

_lock = threading.Lock()
_last_time = 0  # time of this process's latest write, in Unix nanoseconds


@dataclass(frozen=True)
class Write:
    """Consecutive rows of an input that are distributed to several partitions at once."""

    time: int  # time of the write, in Unix nanoseconds
    of: int  # the number of rows in all appends of the write
    numbers: npt.NDArray[np.int64]  # position of each table row within the write

    def encode(self, rows: npt.NDArray[np.int64]) -> str:
        """Returns the header's value for an append of these rows of the table. Up to 8,192 rows always fit."""
        steps = np.diff(self.numbers[rows], prepend=0)
        if (steps[2:] == steps[1:-1]).all():
            steps = steps[:2]
        data = bytearray(struct.pack("<Bq", VERSION, self.time))
        for v in (self.of, len(rows), *steps.tolist()):
            while v >= 0x80:
                data.append(v & 0x7F | 0x80)
                v >>= 7
            data.append(v)
        data += struct.pack("<I", zlib.crc32(data))
        value = base64.b64encode(data).decode().rstrip("=")
        # The padding keeps the headers at a multiple of 8 bytes, so that readers find column values aligned.
        return value + "=" * (-len(f"{HEADER}: {value}\r\n") & 7)


def begin(included: npt.NDArray[np.bool_]) -> Write:
    """Returns a Write for the table rows that `included` selects. Its time is later than that of every earlier write."""
    global _last_time
    with _lock:
        _last_time = now = max(_last_time + 1, time.time_ns())
    return Write(now, int(included.sum()), np.cumsum(included, dtype=np.int64) - 1)
