from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path

import pyarrow as pa
from conftest import direct

import tidemill
from tidemill._stream.history import folded_if_long


def test_the_program_reads_rows_of_folded_schemas(
    node: tidemill.LocalNode, topic: str, command: Callable[..., str], tmp_path: Path
) -> None:
    with direct(node) as client:
        stream = client._stream()
        for i, value in enumerate([1, 2, 2.5, 3, 4]):
            if isinstance(value, float):  # only the program widens a column
                (tmp_path / "row.csv").write_text(f"x,c{i}\n{value},{i}\n")
                command("produce", topic, str(tmp_path / "row.csv"))
            else:
                client.produce(topic, pa.table({"x": [value], f"c{i}": [i]}), partitions=1)
            record = client._loop.run(stream.load(topic))
            assert record is not None
            assert len(record.schemas) == min(i + 1, 3)
            if i == 2:
                assert folded_if_long(record.schemas, 1 << 20) == record.schemas
                record.schemas = folded_if_long(record.schemas, 0)
                client._loop.run(stream.store(topic, record))
    rows = [json.loads(line) for line in command("topic", topic, "--head", "9", "--json").splitlines()]
    assert [(r["x"], r[f"c{i}"]) for i, r in enumerate(rows)] == [(1, 0), (2, 1), (2.5, 2), (3, 3), (4, 4)]
