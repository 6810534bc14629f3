"""A folder is the same table in Python as in the commands."""

from __future__ import annotations

from pathlib import Path

import pyarrow as pa
import pyarrow.dataset
import pytest

import tidemill
from tidemill.errors import InvalidError


def write_lake(folder: Path, days: list[int]) -> None:
    rows = [{"ts": 100 * day + second, "day": day, "country": "a/b"} for day in days for second in (2, 1)]
    pyarrow.dataset.write_dataset(
        pa.Table.from_pylist(rows),
        folder,
        format="parquet",
        partitioning=["day", "country"],
        partitioning_flavor="hive",
        existing_data_behavior="overwrite_or_ignore",
    )


def test_a_folder_has_its_partition_columns(client: tidemill.Client, topic: str, tmp_path: Path) -> None:
    write_lake(tmp_path, [10, 2])
    assert client.produce(topic, tmp_path).rows == 4
    assert client.read(topic).to_pydict() == {"ts": [202, 201, 1002, 1001], "day": [2, 2, 10, 10], "country": ["a/b"] * 4}
    assert client.produce(topic, next(tmp_path.rglob("*.parquet"))).skipped == 2


def test_a_second_run_by_time_appends_the_new_day(client: tidemill.Client, topic: str, tmp_path: Path) -> None:
    write_lake(tmp_path, [1])
    client.produce(topic, tmp_path, time="ts")
    write_lake(tmp_path, [2])
    done = client.produce(topic, str(tmp_path), time="ts")
    assert (done.rows, done.skipped) == (2, 2)
    assert client.read(topic)["ts"].to_pylist() == [101, 102, 201, 202]


def test_a_table_is_sorted_by_time(client: tidemill.Client, topic: str) -> None:
    client.produce(topic, {"ts": [3, 1, 2]}, time="ts")
    assert client.read(topic)["ts"].to_pylist() == [1, 2, 3]


def test_a_delta_table_is_refused(client: tidemill.Client, topic: str, tmp_path: Path) -> None:
    write_lake(tmp_path, [1])
    (tmp_path / "_delta_log").mkdir()
    (tmp_path / "_delta_log" / "0.json").write_text("{}")
    with pytest.raises(InvalidError, match="export its current rows"):
        client.produce(topic, tmp_path)
