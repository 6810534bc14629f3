"""Starts jobs from models that Keras has trained. The first version must predict as Keras does, serve, and stay in service
while the job's later versions are worse."""

from __future__ import annotations

import contextlib
import json
import os
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.csv
import pytest
from conftest import with_engine

os.environ.setdefault("KERAS_BACKEND", "tensorflow")
os.environ.setdefault("TF_CPP_MIN_LOG_LEVEL", "2")
pytest.importorskip("tensorflow", reason="the export needs TensorFlow: pip install './python[keras]'")
keras = pytest.importorskip("keras")

import tidemill  # noqa: E402
import tidemill.keras  # noqa: E402
from tidemill._program import environment  # noqa: E402

L = keras.layers
PATIENCE = 240.0  # time limit for each wait, in seconds
USERS = [f"u{i}" for i in range(200)]
ITEMS = [1000 + 7 * i for i in range(100)]
TASTE, APPEAL = np.random.default_rng(1).normal(size=len(USERS)), np.random.default_rng(2).normal(size=len(ITEMS))


def events(rows: int, seed: int) -> pa.Table:
    """Returns new events. The columns u and i hold the indices that Keras reads."""
    rng = np.random.default_rng(seed)
    u, i, price = rng.integers(0, len(USERS), rows), rng.integers(0, len(ITEMS), rows), rng.normal(size=rows)
    chance = 1 / (1 + np.exp(-(TASTE[u] + APPEAL[i] - price)))
    return pa.table(
        {
            "user": np.array(USERS)[u],
            "item": np.array(ITEMS)[i],
            "price": price,
            "clicked": (rng.random(rows) < chance).astype(int),
            "bought": (rng.random(rows) < chance**2).astype(int),
            "u": u,
            "i": i,
        }
    )


def inputs(rows: pa.Table) -> list[Any]:
    return [rows["u"].to_numpy(), rows["i"].to_numpy(), rows["price"].to_numpy().astype(np.float32)[:, None]]


@pytest.fixture(scope="module")
def trained() -> Any:
    keras.utils.set_random_seed(1)
    user, item = keras.Input((), name="user", dtype="int32"), keras.Input((), name="item", dtype="int32")
    price = keras.Input((1,), name="price")
    x = L.Concatenate()([L.Embedding(len(USERS), 4, name="users")(user), L.Embedding(len(ITEMS), 4, name="items")(item), price])
    x = L.Activation("relu")(L.BatchNormalization(momentum=0.9)(L.Dense(16)(x)))
    made = keras.Model([user, item, price], [L.Dense(1, activation="sigmoid", name=name)(x) for name in ("clicked", "bought")])
    made.compile(optimizer=keras.optimizers.Adam(0.01), loss=["binary_crossentropy"] * 2)
    rows = events(20_000, 0)
    made.fit(inputs(rows), [rows["clicked"].to_numpy(), rows["bought"].to_numpy()], batch_size=256, epochs=3, verbose=0)
    return made


@pytest.fixture(scope="module")
def architecture(trained: Any, tmp_path_factory: pytest.TempPathFactory) -> Any:
    path = tmp_path_factory.mktemp("graph") / "clicks.graph"
    return tidemill.keras.export(trained, path, values={"user": USERS, "item": ITEMS}, judge="clicked").architecture


@pytest.fixture(scope="module")
def own_node(binary: Path) -> Iterator[tidemill.LocalNode]:
    with_engine(binary)
    with tidemill.local(binary=binary) as n:
        yield n


def job_spec(name: str, architecture: Any, **more: Any) -> dict[str, Any]:
    return {"model": name, "stream": {"topic": name}, "label": {"column": "clicked"}, "architecture": architecture, **more}


def until(true: Callable[[], Any], what: str) -> None:
    end = time.monotonic() + PATIENCE
    while not true():
        assert time.monotonic() < end, f"after {PATIENCE:g} s it is not true that {what}"
        time.sleep(0.2)


def run(binary: Path, node: tidemill.LocalNode, *args: str) -> str:
    """Runs a command with the node's TensorFlow library. `rebuild` refuses a library of another version."""
    command = [str(binary), *args, "--data-dir", str(node.data_dir)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE, env=environment())
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def assert_equals_keras(predict: Callable[[pa.Table], Any], trained: Any) -> None:
    rows = events(300, 9)
    answer = predict(rows.select(["user", "item", "price"]))
    assert np.abs(np.asarray(answer) - trained.predict(inputs(rows), verbose=0)[0][:, 0]).max() < 1e-5


def test_the_trained_model_outlasts_worse_versions(
    binary: Path, own_node: tidemill.LocalNode, trained: Any, architecture: Any, tmp_path: Path
) -> None:
    client = own_node.client
    client.produce("backlog", events(10_000, 1), partitions=2)
    optimizer = {"sparse": {"adam": {"lr": 0.5}}, "dense": {"adam": {"lr": 0.05}}, "tables": {"items": "frozen"}}
    job = client.submit(job_spec("backlog", architecture, optimizer=optimizer), until_end=True)
    status = job.wait(timeout=PATIENCE)
    assert status.examples == 10_000
    assert status.champion == 1
    assert_equals_keras(lambda rows: client.predict("backlog", rows), trained)
    assert "loss of output bought" in run(binary, own_node, "job", "backlog")

    newest = max(v.number for v in job.versions())
    run(binary, own_node, "rebuild", "backlog@1")
    run(binary, own_node, "rebuild", f"backlog@{newest}")
    run(binary, own_node, "rebuild", f"backlog@{newest}", "--since", "0")
    run(binary, own_node, "backup", str(tmp_path / "backup"))
    subprocess.run([str(binary), "restore", str(tmp_path / "backup"), "--data-dir", str(tmp_path / "restored")], check=True)
    with node_to_kill(binary, tmp_path / "restored") as restored:
        until(lambda: restored.loaded("backlog", 1), "the restored node serves")
        assert_equals_keras(lambda rows: restored.predict("backlog", rows), trained)


def test_submit_says_what_becomes_of_the_trained_weights(
    binary: Path, own_node: tidemill.LocalNode, architecture: Any, tmp_path: Path
) -> None:
    client = own_node.client
    client.produce("notes", events(500, 5))

    def said(*command: str, **keys: Any) -> str:
        path = tmp_path / "job.yaml"
        path.write_text(json.dumps(job_spec("notes", architecture, **keys)))
        args = [str(binary), command[0], str(path), *command[1:], "--data-dir", str(own_node.data_dir)]
        done = subprocess.run(args, capture_output=True, text=True, timeout=PATIENCE)
        return " ".join((done.stdout + done.stderr).split())

    assert "not unseen" in said("submit", "--until-end")
    client.job("notes").wait(timeout=PATIENCE)
    assert "its trained rows are not used" in said("submit", "--until-end", "--from", "notes@1", model="warm")
    assert client.job("warm").wait(timeout=PATIENCE).examples == 500
    pyarrow.csv.write_csv(events(500, 5), tmp_path / "rows.csv")
    assert "cannot start from the trained embeddings" in said("backtest", str(tmp_path / "rows.csv"))

    client.export("notes", tmp_path / "notes.model", version=1)  # it contains the graph file that the job refers to
    exported = (tmp_path / "notes.model").read_bytes()
    assert b"graph.pb" in exported
    assert b"rows.bin" not in exported


def test_the_first_version_exists_before_any_row(
    binary: Path, own_node: tidemill.LocalNode, trained: Any, architecture: Any, tmp_path: Path
) -> None:
    client = own_node.client
    client.produce("live", events(500, 0))
    job = client.submit(job_spec("live", architecture, stream={"topic": "live", "from": "latest"}))
    until(job.versions, "there is a version")
    assert job.status().examples == 0
    client.export("live", tmp_path / "first.model", version=1)
    with tidemill.load(tmp_path / "first.model") as first:
        assert_equals_keras(first.predict, trained)

    rows = events(3000, 2)
    inverted = pa.array(1 - rows["bought"].to_numpy())
    client.produce("live", rows.set_column(rows.column_names.index("bought"), "bought", inverted))
    until(lambda: job.status().champion > 0, "a version serves")
    assert any(d.decision == "published" for d in client.explain("live", 1).decisions)
    until(lambda: "output bought is worse than a constant" in run(binary, own_node, "job", "live"), "the output is reported")
    job.cancel()


def test_a_job_with_windows_starts_from_a_trained_model(binary: Path, own_node: tidemill.LocalNode, architecture: Any) -> None:
    client = own_node.client

    def timed(rows: pa.Table, first: int) -> pa.Table:
        return rows.append_column(
            "ts", pa.array(1_700_000_000_000 + 1000 * (first + np.arange(rows.num_rows)), pa.timestamp("ms", "UTC"))
        )

    client.produce("windows", timed(events(1000, 0), 0))
    spec = job_spec(
        "windows",
        architecture,
        stream={"topic": "windows", "from": "latest"},
        time={"column": "ts"},
        columns=[{"name": "usual", "mean": "price", "by": ["user"], "within": "1h"}],
        features=[{"column": "user", "hash": {}}, {"column": "item", "hash": {}}, {"name": "price", "column": "usual"}],
    )
    job = client.submit(spec)
    until(job.versions, "there is a version")
    client.produce("windows", timed(events(2000, 3), 1000))
    until(lambda: job.status().champion > 0, "a version serves")
    until(lambda: job.status().examples == 2000, "all rows are trained")
    job.finish()
    job.wait(timeout=PATIENCE)
    run(binary, own_node, "rebuild", f"windows@{max(v.number for v in job.versions())}")


@contextlib.contextmanager
def node_to_kill(binary: Path, data: Path) -> Iterator[tidemill.Client]:
    """Runs a node on a data directory, and kills it at the end."""
    info = data / "node.json"
    info.unlink(missing_ok=True)
    command = [str(binary), "start", "--listen", "127.0.0.1:0", "--data-dir", str(data), "--log-level", "error"]
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL) as process:
        try:
            until(lambda: info.exists() and info.stat().st_size > 0, "the node has started")
            with tidemill.connect(data) as client:
                yield client
        finally:
            process.kill()


def test_a_kill_changes_nothing(binary: Path, trained: Any, architecture: Any, tmp_path: Path) -> None:
    with_engine(binary)
    spec = job_spec("killed", architecture)
    with node_to_kill(binary, tmp_path / "node") as client:
        client.produce("killed", events(5000, 4))
        job = client.submit(spec, until_end=True)
        until(lambda: job.status().snapshot_examples > 0, "rows are trained")
    with node_to_kill(binary, tmp_path / "node") as client:
        digest = client.job("killed").wait(timeout=PATIENCE).digest
        assert_equals_keras(lambda rows: client.predict("killed", rows, version=1), trained)
        assert client.submit({**spec, "model": "whole"}, until_end=True).wait(timeout=PATIENCE).digest == digest
