from __future__ import annotations

import json
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import pyarrow as pa
import pytest
from conftest import clicks, trained

import tidemill


@pytest.fixture
def logging_client(binary: Path, tmp_path: Path) -> Iterator[tidemill.Client]:
    flags = [
        "--listen",
        "127.0.0.1:0",
        "--gossip",
        "-",
        "--data-dir",
        str(tmp_path),
        "--log-requests",
        "served",
        "--log-share",
        "1",
    ]
    with subprocess.Popen([binary, "start", *flags], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as node:
        try:
            assert node.stdout is not None
            assert any("web page" in line for line in node.stdout)
            yield tidemill.connect(tmp_path)
        finally:
            node.kill()


def test_rows_are_logged_under_their_request_and_position(logging_client: tidemill.Client) -> None:
    client = logging_client
    client.produce("views", clicks(1).append_column("id", pa.array(["first"])), partitions=2)
    trained(client, "views", 400)
    rows = clicks(5).append_column("id", pa.array([f"i{k}" for k in range(5)])).append_column("note", pa.array(["x"] * 5))
    many = client.predict("views", rows, request_id="page", batch_rows=2)
    one = client.predict("views", rows.to_pylist()[3], request_id=7)

    deadline = time.monotonic() + 60
    while len(logged := [r for r in client.read("served").to_pylist() if r["request"]]) < 6:
        assert time.monotonic() < deadline
        time.sleep(0.05)
    want = [("page", k, f"i{k}", many.version) for k in range(5)] + [("7", 0, "i3", one.version)]
    assert [(r["request"], r["row"], json.loads(r["features"])["id"], r["version"]) for r in logged] == want
    assert [float(r["prediction"]) for r in logged] == pytest.approx([*many, *one])
    assert "note" not in logged[0]["features"]  # the topic has no such column
