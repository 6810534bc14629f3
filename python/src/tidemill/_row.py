"""Encodes a request of one row without Arrow, whose fixed costs would take most of such a request's time.

Only plain values of the expected type are encoded here. All other values take the general path, which also reports errors.
"""

from __future__ import annotations

import datetime
import struct
from typing import Any

import numpy as np

BLANK = {"BYTES": bytes(4), "BOOL": bytes(1)}  # placeholder bytes for a missing value, by datatype


def single(rows: Any) -> dict[str, Any] | None:
    """Returns the values of a dict, of a list of one dict, or of a DataFrame of one row; otherwise None."""
    if type(rows) is list and len(rows) == 1 and type(rows[0]) is dict:
        rows = rows[0]
    elif type(rows).__module__.partition(".")[0] == "pandas" and getattr(rows, "ndim", 0) == 2 and len(rows) == 1:
        if rows.index.names != [None] or not rows.columns.is_unique:
            return None
        first = rows.iloc[0]  # iloc is faster, but turns integers into floats in an all-numeric frame
        values = first.tolist() if first.dtype == object else rows.to_numpy(dtype=object)[0]
        rows = dict(zip(rows.columns.tolist(), values, strict=True))
    return rows if type(rows) is dict and all(type(name) is str for name in rows) else None


def encode(value: Any, datatype: str) -> tuple[str, bytes, bool] | None:
    """Returns the datatype to send, the bytes and whether the value is missing; None if the general path is needed."""
    if isinstance(value, (np.float64, np.float32, np.int64, np.int32, np.bool_)):
        value = value.item()
    kind = type(value)
    if value is None or (kind is float and value != value and datatype in ("FP32", "FP64")):
        return (datatype, BLANK[datatype], True) if datatype in BLANK else ("INT64", bytes(8), True)
    try:
        if kind is float and datatype in ("FP32", "FP64"):
            return datatype, struct.pack("<f" if datatype == "FP32" else "<d", value), False
        if kind is int and datatype in ("FP32", "FP64", "INT64"):
            return "INT64", struct.pack("<q", value), False
        if kind is bool and datatype == "BOOL":
            return datatype, bytes([value]), False
        if isinstance(value, datetime.datetime) and value == value and datatype == "INT64":  # the self-comparison excludes NaT
            moment = value if value.tzinfo is None else value.astimezone(datetime.timezone.utc)
            value, kind = moment.isoformat().replace("+00:00", "Z"), str
        if kind is str:  # the server converts text as a topic does
            data = value.encode()
            return "BYTES", len(data).to_bytes(4, "little") + data, False
    except (struct.error, OverflowError, ValueError):
        pass
    return None
