"""Rows from Python are stored as what they mean, or refused."""

import datetime as dt
from decimal import Decimal
from pathlib import Path

import pandas as pd
import pyarrow as pa
import pytest

import tidemill
from tidemill import columns
from tidemill._stream import schema
from tidemill._stream.produce import file_input


@pytest.mark.parametrize(
    ("values", "scale", "want"),
    [
        (["712345678901234001", "7"], 0, [712345678901234001, 7]),
        (["712345678901234001", "7"], 9, [712345678901234001, 7]),
        (["71234567890123400100001", "7"], 0, ["71234567890123400100001", "7"]),
        (["0.1", "7"], 9, [0.1, 7.0]),
    ],
)
def test_decimals_keep_their_digits(values: list[str], scale: int, want: list[object]) -> None:
    kind, decimals = pa.decimal128(38, scale), [Decimal(v) for v in values]
    got = columns.to_table({"id": pa.array(decimals, kind), "ids": pa.array([decimals, None], pa.list_(kind))})
    assert got.to_pydict() == {"id": want, "ids": [want, None]}


@pytest.mark.parametrize("suffix", ["parquet", "feather"])
def test_a_range_index_in_a_file_is_a_column(suffix: str, tmp_path: Path) -> None:
    frame, path = pd.DataFrame({"x": [1, 2, 3]}, index=pd.RangeIndex(10, 15, 2, name="id")), tmp_path / f"t.{suffix}"
    getattr(frame, f"to_{suffix}")(path)
    assert pa.concat_tables(file_input(path, None, None).tables).to_pydict() == {"x": [1, 2, 3], "id": [10, 12, 14]}


def test_a_list_of_objects_is_one_list_per_member(client: tidemill.Client, topic: str) -> None:
    client.append(topic, [{"id": 1, "items": [{"sku": "a", "size": {"w": 2}}, {"sku": "b"}]}, {"id": 2, "items": None}])
    client.append(topic, {"id": 3, "items": []})
    want = {"id": [1, 2, 3], "items.sku": [["a", "b"], None, []], "items.size.w": [[2, None], None, []]}
    assert client.read(topic).to_pydict() == want


def test_a_topic_keeps_its_units_and_zones(client: tidemill.Client, topic: str) -> None:
    noon = dt.datetime(2026, 1, 1, 12)
    fields = [
        pa.field("at", pa.timestamp("us", "UTC"), metadata={schema.ZONE: "none"}),
        pa.field("weight", pa.float64(), metadata={schema.UNIT: "kg"}),
    ]
    client.append(topic, pa.table([[noon], [2.5]], pa.schema(fields)))
    client.append(topic, {"at": noon, "weight": 3.0, "exact": noon.replace(tzinfo=dt.timezone.utc)})
    with pytest.raises(tidemill.InvalidError, match="column 'at' have a zone"):
        client.append(topic, {"at": noon.replace(tzinfo=dt.timezone.utc)})
    with pytest.raises(tidemill.InvalidError, match="column 'exact' have no zone"):
        client.append(topic, {"exact": noon})
    with pytest.raises(tidemill.InvalidError, match=r"is in kg .* and in g here"):
        client.append(topic, pa.table([[2500.0]], pa.schema([fields[1].with_metadata({schema.UNIT: "g"})])))
    assert client.read(topic)["weight"].to_pylist() == [2.5, 3.0]
