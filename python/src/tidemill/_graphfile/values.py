"""Reads the argument `values`, which names the column's value for each row of an embedding."""

from __future__ import annotations

from collections.abc import Mapping, Sequence, Set
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from ..errors import InvalidError
from . import refuse

UNKNOWN = "[UNK]"
"""The name of the row for values outside a vocabulary."""

SMALL_ROWS = {"kind": "uniform", "scale": 0.05}
"""The initializer for the rows of new ids, if the model has none that a table can use."""

MAX_DENSE = 2_000_000
"""The number of values in the largest embedding that is trained as a dense weight."""


def as_text(name: str, given: Any) -> pa.Array:
    """Returns distinct integers or strings as an array of text. None and NaN become nulls."""
    if isinstance(given, (str, bytes, Mapping, Set)):
        raise refuse(
            f"the values of {name!r} are a {type(given).__name__}", "give a list whose element i is the value of the model's id i"
        )
    if isinstance(given, range):
        given = np.arange(given.start, given.stop, given.step)
    try:
        found = pa.array(given, from_pandas=True)
    except (pa.ArrowException, OverflowError):  # integers and text are mixed, or an integer needs 64 bits without a sign
        found = pa.array([text_of(name, value) for value in given], pa.large_string())
    if isinstance(found, pa.ChunkedArray):
        found = found.combine_chunks()
    if pa.types.is_dictionary(found.type):
        found = found.dictionary_decode()
    if pa.types.is_floating(found.type) and pc.all(pc.equal(found, pc.floor(found))).as_py():
        found = found.cast(pa.int64())  # pandas holds integers with missing values as floats
    if found.null_count == len(found):
        raise refuse(f"the values of {name!r} are empty", "give the value of each of the model's ids")
    text_of(name, found.drop_null()[0].as_py())
    texts = found.cast(pa.large_string())
    counts = pc.value_counts(texts.drop_null())
    repeated = counts.field("values").filter(pc.greater(counts.field("counts"), 1))
    if len(repeated):
        raise refuse(
            f"the values of {name!r} have {repeated[0].as_py()!r} more than once",
            "give each value one row, and None for the other rows",
        )
    return texts


def text_of(name: str, value: Any) -> str | None:
    if value is None:
        return None
    if isinstance(value, bool) or not isinstance(value, (str, int, np.integer)):
        raise refuse(f"the values of {name!r} include a {type(value).__name__}", "give integers or text, and None to skip a row")
    return str(value)


def split_unknown(texts: pa.Array) -> tuple[pa.Array, int | None]:
    """Returns the values with a null in place of UNKNOWN, and its index if there is one."""
    at = pc.index(texts, UNKNOWN).as_py()
    return pc.if_else(pc.equal(texts, UNKNOWN), None, texts), None if at < 0 else at


def drops_vectors(embeddings: str | None) -> bool:
    """Reads the argument `embeddings`."""
    if embeddings not in (None, "fresh"):
        raise refuse('embeddings takes only the text "fresh"', "give it that, or name the rows to keep with values=")
    return embeddings == "fresh"


def lost_vectors(what: str, name: str, count: int, frozen: bool) -> InvalidError:
    """Returns the error for an embedding of input `name` that has vectors to keep, and no values."""
    keep = (
        f'give values={{"{name}": [the value of each row]}}, which is values={{"{name}": range({count})}} '
        "if the column holds the model's ids themselves"
    )
    if frozen:
        return refuse(f"{what} is not trainable and has no values, so the job would have none of its vectors", keep)
    return refuse(
        f"{what} has trained or pretrained vectors, which the export would lose",
        f'to keep them, {keep}; to drop them, give embeddings="fresh"',
    )


def left_out_notes(what: str, count: int, values: pa.Array, unknown: int | None) -> list[str]:
    """Returns a note if some of an embedding's `count` rows have no value."""
    left_out = count - count_of(values) - (unknown is not None)
    note = f"{left_out} of the {count} rows of {what} have no value, and were left out."
    if unknown is None and not values[0].is_valid:
        note += f' If one is for unknown values, give it the value "{UNKNOWN}".'
    return [note] if left_out else []


def count_of(values: pa.Array | None) -> int:
    """Returns the number of a table's rows that the file holds."""
    return 0 if values is None else len(values) - int(values.null_count)


def rows_of(what: str, values: pa.Array | None, matrix: Any, unknown: int | None) -> tuple[pa.Array, Any]:
    """Returns the values and the rows that the file stores for an embedding. They are differences from row `unknown`."""
    if values is None:
        return pa.array([], pa.large_string()), matrix[:0]
    rows = matrix[np.flatnonzero(values.is_valid().to_numpy(zero_copy_only=False))]
    if unknown is not None:
        rows -= matrix[unknown]
    if not np.isfinite(rows).all():
        raise refuse(f"{what} has rows that are not finite", "give None as the values of these rows")
    return values.drop_null(), rows


def padding_of(name: str, lists: Sequence[pa.Array], empty: int = 0) -> str:
    """Returns the value of a list element that counts as an empty position, or "" if there is none. `lists` are the values of
    the tables of input `name`, and the model has the id `empty` at such a position."""
    named = {values[empty].as_py() if empty < len(values) else None for values in lists}
    if len(named) > 1:
        raise refuse(f"the layers of input {name!r} have different values for id {empty}", f"give the values of {name!r} only")
    value: str | None = named.pop() if named else None
    if value is not None:
        return value
    has_own_row = any(pc.any(pc.equal(values, str(empty))).as_py() for values in lists)
    return "" if has_own_row else str(empty)


def text_of_id(values: pa.Array | None, i: int) -> str:
    """Returns the value that an id stands for. An id without a stored row gets a text that is no stored value."""
    value = values[i].as_py() if values is not None and 0 <= i < len(values) else None
    return f"id {i} of the model" if value is None else str(value)


def rows_with_ids(what: str, values: pa.Array | None, matrix: Any, unknown: int | None, ids: Set[int]) -> tuple[pa.Array, Any]:
    """Returns what `rows_of` returns, and the model's rows for those of `ids` that are not stored."""
    stored, rows = rows_of(what, values, matrix, unknown)
    at = sorted(i for i in ids if i != unknown)
    texts = pa.array([text_of_id(values, i) for i in at], pa.large_string())
    more = matrix[at] - (0 if unknown is None else matrix[unknown])
    # The first of two equal values counts, so a stored row takes precedence.
    return pa.concat_arrays([stored, texts]), np.vstack([rows, more])
