from __future__ import annotations

import shutil
import time
from pathlib import Path

import numpy as np
import pyarrow as pa
import pytest

import tidemill


def train(node: tidemill.LocalNode, name: str, values: str, rows: int, to: Path) -> Path:
    """Trains a job with a version every 100 rows near its end, and returns a copy of its part of the store."""
    rng = np.random.default_rng(1)
    columns = {f"c{i}": pa.array([f"v{v}" for v in rng.integers(0, 1 << 40, rows)]) for i in range(10)}
    node.client.produce(name, pa.table({**columns, "y": rng.integers(0, 2, rows)}))
    job = node.client.submit(
        {
            "model": name,
            "stream": {"topic": name},
            "label": {"column": "y", "positive": 1},
            "features": [{"column": c, "hash": {}} for c in columns],
            "architecture": {"kind": "fm", "dim": 63},
            "tables": {"factors": {"values": values, "expire": {"every": 1500, "uses": 1}}},
            "train": {"batch": 50, "first_batch": 50, "snapshot": {"every": "100 rows"}},
            "gate": {"mode": "off"},
        },
        until_end=True,
    )
    job.wait("finished", timeout=120)
    deadline = time.monotonic() + 120
    while job.status().judging:
        assert time.monotonic() < deadline
        time.sleep(0.02)
    for kind in ("jobs", "models"):
        shutil.copytree(node.data_dir / "store" / kind / name, to / kind / name)
    return to


@pytest.mark.parametrize(
    ("values", "rows"), [("float32", 100), ("float32", 3600), ("float16", 3600), ("bfloat16", 3600), ("int8", 3600)]
)
def test_a_version_has_the_weights_of_its_snapshot(node: tidemill.LocalNode, tmp_path: Path, values: str, rows: int) -> None:
    store = train(node, f"stored-{values}-{rows}", values, rows, tmp_path)
    version, snapshot = tidemill.load_version(store), tidemill.load_snapshot(store)
    assert (version.examples, "layers" in version.manifest) == (rows, rows != 100)
    for name, (ids, weights) in version.tables.items():
        want_ids, want = snapshot.table_weights(name)
        assert np.array_equal(ids, want_ids)
        assert weights.tobytes() == want.tobytes()
    assert version.tensors.keys() == snapshot.weights.keys()

    layers = [layer for layer in version.manifest.get("layers", ()) if layer["table"] == "factors"]
    assert all(layer.get("values", "float32") == values for layer in layers)
    first = (layers[0] if layers else version.manifest)["blobs"][0]
    (store / first["name"]).write_bytes(b"damaged")
    with pytest.raises(tidemill.CorruptError, match="checksum"):
        tidemill.load_version(store)
    with pytest.raises(tidemill.NotFoundError, match="no version 999"):
        tidemill.load_version(store, number=999)
