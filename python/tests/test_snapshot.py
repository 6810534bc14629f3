from __future__ import annotations

import hashlib
import random
import shutil
import time
from pathlib import Path
from typing import Any

import numpy as np
import pyarrow as pa
import pytest
import xxhash
from conftest import clicks, spec

import tidemill
from tidemill._ids import id_of
from tidemill.snapshot import merge, read_record, row_ids, was_taken
from tidemill.transforms import UNKNOWN, Moments, special

LAYOUT = {"dim": 2, "state": 1, "average": True}


@pytest.fixture(scope="module")
def store(node: tidemill.LocalNode, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A copy of a store with a job of many snapshots, most of which are incremental."""
    client, name = node.client, "layers"
    rng = np.random.default_rng(1)
    first = clicks(6000).append_column("wide", pa.array([f"w{i}" for i in range(6000)]))
    rest = clicks(3000, seed=2).append_column("wide", pa.array([f"w{i}" for i in rng.integers(0, 8000, 3000)]))
    client.produce(name, pa.concat_tables([first, rest]), partitions=3)
    s = spec(name, name)
    s.features = [*(s.features or []), tidemill.Feature("wide", hash={})]
    s.architecture = tidemill.Architecture("deepfm", dim=3, hidden=[160, 120])
    s.optimizer = tidemill.Optimizers(sparse={"adagrad": {"lr": 0.1}}, average={"decay": 0.999})
    s.train = tidemill.Train(batch=64, staleness=0, snapshot={"every": "500 rows"})
    s.tables = {"factors": {"expire": {"every": 2000, "uses": 2}}}
    s.gate = None
    job = client.submit(s, until_end=True)
    job.wait("finished", timeout=120)
    deadline = time.monotonic() + 120
    while job.status().judging:  # old snapshots may be deleted until judging ends
        assert time.monotonic() < deadline
        time.sleep(0.02)
    to = tmp_path_factory.mktemp("copy") / "store"
    shutil.copytree(node.data_dir / "store" / "jobs" / name, to / "jobs" / name)
    return to


def kept(store: Path) -> list[int]:
    """Returns the numbers of the snapshots in a store, without fences and garbage-collected snapshots."""
    folder = store / "jobs" / "layers"
    numbers = [int(m.parent.name) for m in sorted(folder.glob("snapshot/*/manifest.json"))]
    fences = {n for n in numbers if read_record(folder / "snapshot" / f"{n:09d}" / "manifest.json", "manifest").get("fence")}
    return [n for n in numbers if n not in fences and not was_taken(folder, n)]


def test_every_snapshot_has_the_digest_that_it_names(store: Path, client: tidemill.Client) -> None:
    last = tidemill.load_snapshot(store)
    status = client.job("layers").status()
    assert (last.number, last.digest, last.examples, last.cut) == (status.snapshot, status.digest, 9000, status.cut)
    layered = 0
    for n in kept(store):
        s = tidemill.load_snapshot(store, number=n)
        assert s.compute_digest() == s.digest
        layered += any(b["name"].split("/")[3] != f"{n:09d}" for p in s.manifest["parts"] for b in p["blobs"])
    assert layered > 1
    ids, weights = last.table_weights(next(iter(last.tables)))
    assert len(np.unique(ids)) == len(ids) == len(weights)
    assert (np.diff(ids.astype(object)) > 0).all()
    assert {w.shape for w in last.weights.values()} >= {(160, 120)} or any(w.size == 160 * 120 for w in last.weights.values())
    assert set(last.averages) == set(last.weights)
    assert set(last.aux) >= {"transforms", "progress"}
    assert last.spec["model"] == "layers"


def test_a_snapshot_can_be_named_in_all_ways(store: Path, node: tidemill.LocalNode) -> None:
    n = kept(store)[-1]
    s = tidemill.load_snapshot(store, number=n)
    folder = store / "jobs" / "layers" / "snapshot" / f"{n:09d}"
    assert tidemill.load_snapshot(folder).digest == s.digest
    assert tidemill.load_snapshot(node.data_dir, job="layers").digest == s.digest
    fence = store / "jobs" / "other" / "snapshot" / "000000001" / "manifest.json"
    fence.parent.mkdir(parents=True)
    rest = b',"format":2,"fence":{"generation":1,"holder":"x"},"job":"other","number":1}'
    fence.write_bytes(b'{"checksum":"' + hashlib.sha256(rest).hexdigest().encode() + b'"' + rest)
    with pytest.raises(tidemill.NotFoundError, match="fences"):
        tidemill.load_snapshot(store, job="other", number=1)
    with pytest.raises(tidemill.NotFoundError, match="no snapshot yet"):
        tidemill.load_snapshot(store, job="other")
    with pytest.raises(tidemill.NotFoundError, match="choose one with job="):
        tidemill.load_snapshot(store)
    shutil.rmtree(store / "jobs" / "other")
    with pytest.raises(tidemill.NotFoundError, match="no snapshot 999"):
        tidemill.load_snapshot(store, number=999)
    with pytest.raises(tidemill.NotFoundError, match="no job 'x'.*there are: layers"):
        tidemill.load_snapshot(store, job="x")
    with pytest.raises(tidemill.NotFoundError, match="no savepoint"):
        tidemill.load_snapshot(store, savepoint="x")
    with pytest.raises(tidemill.InvalidError, match="already names one snapshot"):
        tidemill.load_snapshot(folder, number=3)
    with pytest.raises(tidemill.InvalidError, match="there is no store"):
        tidemill.load_snapshot(store.parent.parent)
    with pytest.raises(tidemill.NotFoundError, match="not found"):
        tidemill.load_snapshot(store / "nowhere")


def test_a_snapshot_that_was_let_go_is_not_called_corrupt(store: Path, tmp_path: Path) -> None:
    shutil.copytree(store, tmp_path / "store")
    folder = tmp_path / "store" / "jobs" / "layers"
    n = kept(store)[0]
    own = [b["name"] for p in tidemill.load_snapshot(store, number=n).manifest["parts"] for b in p["blobs"]]
    (tmp_path / "store" / own[-1]).unlink()
    with pytest.raises(tidemill.CorruptError, match="missing"):
        tidemill.load_snapshot(tmp_path / "store", number=n)
    rest = b',"format":1,"job":"layers","below":0,"snapshots":[%d]}' % n
    record = folder / "collected" / "000000999.json"
    record.parent.mkdir(exist_ok=True)
    record.write_bytes(b'{"checksum":"' + hashlib.sha256(rest).hexdigest().encode() + b'"' + rest)
    with pytest.raises(tidemill.NotFoundError, match="no longer kept"):
        tidemill.load_snapshot(tmp_path / "store", number=n)


def test_an_archived_snapshot_is_read(store: Path, tmp_path: Path) -> None:
    copy = tmp_path / "store"
    shutil.copytree(store, copy)
    n = kept(store)[0]
    want = tidemill.load_snapshot(store, number=n)
    for name in {b["name"] for p in want.manifest["parts"] for b in p["blobs"]}:
        (copy / name).rename(copy / f"{name}.archived")
    folder = copy / "jobs" / "layers" / "snapshot" / f"{n:09d}"
    (folder / "manifest.json").rename(folder / "archived.json")
    assert tidemill.load_snapshot(copy, number=n).tables == want.tables


@pytest.mark.parametrize("seed", range(25))
def test_damage_is_found(store: Path, seed: int) -> None:
    rng = random.Random(seed)
    s = tidemill.load_snapshot(store)
    names = [b["name"] for p in s.manifest["parts"] for b in p["blobs"]]
    names.append(f"jobs/layers/snapshot/{s.number:09d}/manifest.json")
    victim = store / rng.choice(names)
    whole = victim.read_bytes()
    data = bytearray(whole)
    kind = rng.randrange(3)
    if kind == 0:
        data[rng.randrange(len(data))] ^= 1 << rng.randrange(8)
    elif kind == 1:
        data = data[: rng.randrange(len(data))]
    victim.unlink()
    try:
        if kind < 2:
            victim.write_bytes(data)
        elif victim.name == "manifest.json":
            victim.write_bytes(b"")
        with pytest.raises(tidemill.CorruptError):
            tidemill.load_snapshot(store)
    finally:
        victim.write_bytes(whole)


@pytest.mark.parametrize("seed", range(40))
def test_layers_are_put_together_as_one_would_by_hand(seed: int) -> None:
    rng = np.random.default_rng(seed)
    want: dict[int, float] = {}
    layers = []
    for n in range(int(rng.integers(0, 7))):
        removed = n > 0 and rng.random() < 0.3
        ids = np.sort(rng.choice(40, int(rng.integers(0, 20)), replace=False)).astype(np.uint64)
        values = rng.normal(size=len(ids)).astype(np.float32)
        columns = {"id": pa.array(ids)}
        if not removed:
            columns |= {
                "weight": pa.FixedSizeListArray.from_arrays(pa.array(np.repeat(values, 2)), 2),
                "state": pa.FixedSizeListArray.from_arrays(pa.array(values), 1),
                "average": pa.FixedSizeListArray.from_arrays(pa.array(np.repeat(values, 2)), 2),
                "average_at": pa.array(np.full(len(ids), n, np.uint64)),
            }
        layers.append((f"{n:09d}", pa.table(columns), removed))
        for i, v in zip(ids.tolist(), values.tolist(), strict=True):
            if removed:
                want.pop(i, None)
            else:
                want[i] = v
    order = rng.permutation(len(layers))
    got = merge([layers[i] for i in order], LAYOUT)
    assert row_ids(got).tolist() == sorted(want)
    assert [row[0] for row in got["state"].to_pylist()] == [want[i] for i in sorted(want)]


def test_ids_are_those_of_the_server(client: tidemill.Client, node: tidemill.LocalNode, topic: str) -> None:
    rows = pa.table(
        {"user": pa.array(["a", "b", "ä"] * 20), "item": pa.array([-1, 0, 7] * 20), "clicked": pa.array([0, 1, 1] * 20)}
    )
    client.produce(topic, rows)
    job = spec(topic, topic)
    job.features = [tidemill.Feature("user", hash={"buckets": 1000}), tidemill.Feature("item", hash={})]
    client.submit(job, until_end=True).wait(timeout=120)
    ids, _ = tidemill.load_snapshot(node.data_dir, job=topic).table_weights("weights")
    want = {id_of("user", u, 1000) for u in ("a", "b", "ä")} | {id_of("item", i) for i in (-1, 0, 7)}
    assert set(ids.tolist()) == want


@pytest.mark.parametrize("partitions", [1, 3])
def test_the_state_of_windows_is_left_out(client: tidemill.Client, node: tidemill.LocalNode, topic: str, partitions: int) -> None:
    client.produce(topic, clicks(300).append_column("ts", pa.array(1_700_000_000 + np.arange(300))), partitions=partitions)
    job = {
        "model": topic,
        "stream": {"topic": topic},
        "label": {"column": "clicked", "positive": [1]},
        "time": {"column": "ts"},
        "columns": [{"name": "history", "recent": "user", "n": 3, "by": ["hour"], "within": "1d"}],
        "features": [{"column": "user", "hash": {}}, {"column": "history", "multi_hot": {}, "ids": "user"}],
        "architecture": {"kind": "logistic"},
        "gate": {"mode": "off"},
    }
    client.submit(job, until_end=True).wait(timeout=120)
    s = tidemill.load_snapshot(node.data_dir, job=topic)
    assert list(s.tables) == ["weights"]
    assert np.isfinite(s.weights_of("history", ["u1"])).all()
    assert s.compute_digest() == s.digest


def test_ids_and_transforms_have_names(client: tidemill.Client, node: tidemill.LocalNode, topic: str) -> None:
    """For every transform that has ids, each id in the table is the id of a value in the rows."""
    pd = pytest.importorskip("pandas")
    rng = np.random.default_rng(0)
    n = 2000
    rows = pd.DataFrame(
        {
            "cat": rng.choice(np.array(["a", "b", "ü", None], dtype=object), n),
            "num": rng.normal(3, 2, n),
            "k": rng.integers(-5, 50, n),
            "big": rng.integers(2**63, 2**63 + 9, n, dtype=np.uint64),
            "part": rng.integers(0, 9, n) / 4,
            "at": pd.date_range("1969-12-01", periods=n, freq="37min"),
            "y": rng.random(n) < 0.5,
        }
    )
    columns: dict[str, dict[str, Any]] = {
        "cat": {"hash": {}},
        "few": {"column": "cat", "hash": {"buckets": 7}},
        "given": {"column": "cat", "vocabulary": {"values": ["a"]}},
        "learned": {"column": "k", "vocabulary": {"learn_rows": 50, "max_size": 5}},
        "quantiles": {"column": "num", "bucketize": {"quantiles": 5, "learn_rows": 100}},
        "uniform": {"column": "num", "clip": [0, 4], "bucketize": {"uniform": [0, 5, 7]}},
        "geometric": {"column": "k", "bucketize": {"geometric": [1, 40, 6]}},
        "edges": {"column": "num", "log1p": True, "bucketize": {"edges": [0.5, 1]}},
        "k": {"hash": {}},
        "big": {"hash": {}},
        "part": {"hash": {}},
        "hour": {"column": "at", "part": "hour"},
        "day": {"column": "at", "part": "weekday"},
        "week": {"column": "at", "part": "week"},
        "month": {"column": "at", "part": "month"},
    }
    features = [{"name": name, "column": name} | f for name, f in columns.items()]
    features += [{"name": "num", "column": "num", "standardize": {}}, {"name": "both", "cross": ["cat", "k"]}]
    client.produce(topic, rows)
    job = {
        "model": topic,
        "stream": {"topic": topic},
        "label": {"column": "y"},
        "features": features,
        "architecture": {"kind": "logistic"},
        "train": {"batch": 50, "staleness": 0},
        "gate": {"mode": "off"},
    }
    client.submit(job, until_end=True).wait(timeout=60)
    s = tidemill.load_snapshot(node.data_dir, job=topic)
    moments = s.transforms["num"]
    assert isinstance(moments, Moments)
    assert (moments.rows, moments.mean, moments.deviation) == pytest.approx((n, rows.num.mean(), rows.num.std(ddof=0)))
    found = {int(i) for f in features[:-2] for i in s.ids(f["name"], list(rows[f["column"]]))}
    found |= {int(i) for i in s.ids("both", list(zip(rows.cat, rows.k, strict=True)))}
    learning = {special(xxhash.xxh3_64_intdigest(name.encode()), UNKNOWN) for name in ("learned", "quantiles")}
    assert found | learning == set(s.table_weights(next(iter(s.tables)))[0].tolist())
    got = s.weights_of("cat", ["a", "never"])
    assert got.shape == (2, 1)
    assert np.isnan(got[:, 0]).tolist() == [False, True]
    with pytest.raises(tidemill.InvalidError, match="'num' is a number"):
        s.ids("num", [1.0])
    with pytest.raises(tidemill.InvalidError, match="no feature 'cats'"):
        s.ids("cats", [1.0])


@pytest.mark.parametrize("kind", ["binary", "multiclass", "regression"])
def test_a_snapshot_predicts_by_hand_what_is_served(
    client: tidemill.Client, node: tidemill.LocalNode, topic: str, kind: str
) -> None:
    pd = pytest.importorskip("pandas")
    rng = np.random.default_rng(3)
    n = 3000
    rows = pd.DataFrame({"cat": rng.choice(["a", "b"], n), "num": rng.normal(3, 2, n)})
    score = rows.num - 1 + (rows["cat"] == "a") + rng.logistic(size=n)
    rows["y"] = {"binary": (score > 0).astype(int), "multiclass": np.digitize(score, [0, 4]), "regression": 500 + 20 * score}[
        kind
    ]
    client.produce(topic, rows)
    label = {"column": "y", "type": kind} | ({"classes": ["0", "1", "2"]} if kind == "multiclass" else {})
    job = {
        "model": topic,
        "stream": {"topic": topic},
        "label": label,
        "features": [{"column": "cat"}, {"column": "num", "standardize": {}}],
        "architecture": {"kind": {"binary": "logistic", "multiclass": "softmax", "regression": "linear"}[kind]},
        "optimizer": {"average": {"decay": 0.99}} if kind == "binary" else {},
        "train": {"batch": 8, "staleness": 0},
        "gate": {"mode": "off"},
    }
    client.submit(job, until_end=True).wait(champion=1, timeout=60)
    version = client.versions(topic)[-1]
    s = tidemill.load_snapshot(node.data_dir, job=topic, number=version.snapshot)
    head = rows.head(20)
    served = client.predict(topic, head, version=version.number).values
    scale = s.transforms["num"]
    assert isinstance(scale, Moments)
    z: Any = s.served["bias"] + np.outer((head.num - scale.mean) / scale.deviation, s.served["dense"])
    z = z + s.weights_of("cat", list(head["cat"]), served=True)
    start = s.start
    assert start is not None
    if kind == "binary":
        mine = 1 / (1 + np.exp(-z[:, 0]))
    elif kind == "multiclass":
        mine = np.exp(z) / np.exp(z).sum(axis=1, keepdims=True)
    else:
        mine = start.mean + start.unit * z[:, 0]
    np.testing.assert_allclose(mine, served, rtol=1e-4)
