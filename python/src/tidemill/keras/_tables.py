"""Decides which embedding rows an export stores, and how the rows of new ids begin."""

from __future__ import annotations

from collections.abc import Mapping, Sequence, Set
from typing import Any

import keras
import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from ..errors import InvalidError
from ._model import UNKNOWN, Reading, Source, Table, array, refuse
from ._training import has_initial_rows

Values = Mapping[str, Any]

KERAS_DEFAULT = {"kind": "uniform", "scale": 0.05}


def tables_of(made: Reading, name: str, count: int) -> list[Table]:
    """Returns the tables in which the named input is looked up. Each must have rows for `count` values."""
    tables = [table for table in made.tables if any(source.name == name for source in table.sources)]
    if not tables:
        raise InvalidError(f"values names an input {name!r} that is not looked up in an embedding")
    for table in tables:
        if count > table.layer.input_dim:
            raise refuse(
                f"{count} values of {name!r}, and layer {table.layer.name!r} has {table.layer.input_dim} rows",
                "give one value for each row, in the order of the model's ids",
            )
    return tables


def attach_values(made: Reading, values: Values) -> None:
    """Sets the values of the tables that the named inputs or lookup layers supply with ids."""
    for name, given in values.items():
        if any(source.name == name and source.is_looked_up for source in made.sources):
            raise refuse(f"values names input {name!r}, whose lookup layer has a vocabulary", "leave it out")
        texts, unknown = split_unknown(as_text(name, given))
        for table in tables_of(made, name, len(texts)):
            if table.values is not None and not table.values.equals(texts):
                inputs = " and ".join(repr(source.name) for source in table.sources)
                raise refuse(
                    f"inputs {inputs} share layer {table.layer.name!r}, and values gives them different lists",
                    "name only one of them, with the values of all of the layer's rows",
                )
            table.values, table.unknown = texts, unknown
    for table in made.tables:
        if table.layer in made.vocabularies:
            vocabulary = vocabulary_of(made, table)
            table.values, table.unknown = split_unknown(pa.array([text_of(table.name, v) for v in vocabulary], pa.large_string()))
        if table.unknown is not None:
            table.unknown_row = keras.Variable(array(table.layer.embeddings)[table.unknown], name="unknown_row")
            if not table.frozen:
                made.weights[table.unknown_row_name] = table.unknown_row


def vocabulary_of(made: Reading, table: Table) -> list[Any]:
    """Returns the value of each row of a table that follows a lookup layer. A list has no empty text among its values."""
    vocabulary = made.vocabularies[table.layer][: table.layer.input_dim]
    only_lists = all(source.is_list for source in table.sources)
    return [None if only_lists and value == "" else value for value in vocabulary]


def split_unknown(texts: pa.Array) -> tuple[pa.Array, int | None]:
    """Returns the values with a null in place of UNKNOWN, and its index if there is one."""
    at = pc.index(texts, UNKNOWN).as_py()
    return pc.if_else(pc.equal(texts, UNKNOWN), None, texts), None if at < 0 else at


def keep_own_ids(made: Reading, trained: bool) -> None:
    """Gives the values 0, 1, 2 … to each table that would lose something without values. The example shows that the columns
    hold the model's own ids."""
    for table in made.tables:
        layer = table.layer
        if table.values is None and (trained or table.frozen or not has_initial_rows(layer) or own_init(layer) is None):
            table.values = as_text(table.name, range(layer.input_dim))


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


def check_tables(made: Reading, trained: bool, fresh: bool) -> None:
    """Refuses tables whose vectors would be lost, unless `fresh` allows that, and notes the rows that are left out."""
    for table in made.tables:
        layer = table.layer
        what = f"layer {layer.name!r}"
        if table.values is not None:
            left_out = layer.input_dim - stored_count(table) - (table.unknown is not None)
            if left_out and layer not in made.vocabularies:
                made.notes.append(f"{left_out} of the {layer.input_dim} rows of {what} have no value, and were left out.")
            if left_out and table.unknown is None and layer not in made.vocabularies and not table.values[0].is_valid:
                made.notes[-1] += f' If one is for unknown values, give it the value "{UNKNOWN}".'
            continue
        name = table.sources[0].name
        keep = (
            f'give values={{"{name}": [the value of each row]}}, which is values={{"{name}": range({layer.input_dim})}} '
            "if the column holds the model's ids themselves"
        )
        if table.frozen:
            raise refuse(f"{what} is not trainable and has no values, so the job would have none of its vectors", keep)
        if fresh:
            made.notes.append(f"The vectors of {what} were dropped: its rows are initialized anew.")
        elif trained or not has_initial_rows(layer):
            raise refuse(
                f"{what} has trained or pretrained vectors, which the export would lose",
                f'to keep them, {keep}; to drop them, give embeddings="fresh"',
            )
        elif own_init(layer) is None:
            raise refuse(
                f"layer {layer.name!r} initializes its rows with {describe_initializer(layer.embeddings_initializer)}",
                "a table grows, so use RandomUniform(-a, a), RandomNormal(0, s), Zeros, Ones or Constant",
            )


def describe_initializer(initializer: Any) -> str:
    config = initializer.get_config() if hasattr(initializer, "get_config") else {}
    numbers = ", ".join(f"{key}={value}" for key, value in config.items() if isinstance(value, (int, float)))
    return f"{getattr(initializer, '__name__', type(initializer).__name__)}({numbers})"


def init(table: Table) -> dict[str, Any]:
    """Returns the initializer for the rows of new ids. In a frozen table they stay as they begin, so they are zeros. So
    are the differences from a row for unknown values."""
    if table.frozen or table.unknown is not None:
        return {"kind": "zero"}
    return own_init(table.layer) or KERAS_DEFAULT


def own_init(layer: Any) -> dict[str, Any] | None:
    """Returns a layer's initializer in the manifest's form, or None if a table cannot use it."""
    given = layer.embeddings_initializer
    name = type(given).__name__
    if name == "RandomUniform" and given.minval == -given.maxval:
        return {"kind": "uniform", "scale": float(given.maxval)}
    if name == "RandomNormal" and given.mean == 0:
        return {"kind": "normal", "scale": float(given.stddev)}
    if name == "Zeros":
        return {"kind": "zero"}
    if name == "Ones":
        return {"kind": "constant", "scale": 1.0}
    if name == "Constant" and np.ndim(given.value) == 0:
        return {"kind": "constant", "scale": float(given.value)} if given.value else {"kind": "zero"}
    return None


def padding_value(made: Reading, source: Source) -> str:
    """Returns the value of a list element that counts as an empty position, or "" if there is none."""
    if not source.padded:
        return ""
    if source.padding is not None:
        return source.padding
    lists = [t.values for t in made.tables if source in t.sources and t.values is not None]
    firsts = {values[0].as_py() for values in lists}
    if len(firsts) > 1:
        raise refuse(
            f"the layers of input {source.name!r} have different values for id 0", f"give the values of {source.name!r} only"
        )
    first: str | None = firsts.pop() if firsts else None
    if first is not None:
        return first
    zero_is_an_id = any(pc.any(pc.equal(values, "0")).as_py() for values in lists)
    return "" if zero_is_an_id else "0"


def stored_count(table: Table) -> int:
    """Returns the number of a table's rows that the file holds."""
    return 0 if table.values is None else len(table.values) - int(table.values.null_count)


def stored_rows(tables: Sequence[Table]) -> list[tuple[pa.Array, Any]]:
    """Returns the values and the rows of each table that has values, as the file stores them."""
    stored = []
    for table in tables:
        if not stored_count(table):
            continue
        rows = array(table.layer.embeddings)[np.flatnonzero(table.values.is_valid().to_numpy(zero_copy_only=False))]
        if table.unknown_row is not None:
            rows -= array(table.unknown_row)
        if not np.isfinite(rows).all():
            raise refuse(f"layer {table.layer.name!r} has rows that are not finite", "give None as the values of these rows")
        stored.append((table.values.drop_null(), rows))
    return stored
