"""Trains Keras models in jobs without settings. Their losses, batches, lists and labels must mean what they do in Keras."""

from __future__ import annotations

import os
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import numpy as np
import pyarrow as pa
import pytest
from conftest import with_engine

os.environ.setdefault("KERAS_BACKEND", "tensorflow")
os.environ.setdefault("TF_CPP_MIN_LOG_LEVEL", "2")
pytest.importorskip("tensorflow", reason="the export needs TensorFlow: pip install './python[keras]'")
keras = pytest.importorskip("keras")

import tidemill  # noqa: E402
import tidemill.keras  # noqa: E402

L = keras.layers
PATIENCE = 240.0  # time limit for each wait, in seconds


@pytest.fixture(scope="module")
def own_node(binary: Path) -> Iterator[tidemill.LocalNode]:
    with_engine(binary)
    with tidemill.local(binary=binary) as n:
        yield n


def job_spec(name: str, model: Any, folder: Path, values: Any = None, **more: Any) -> dict[str, Any]:
    architecture = tidemill.keras.export(model, folder / f"{name}.graph", values=values).architecture
    return {"model": name, "stream": {"topic": name}, "label": {"column": "y"}, "architecture": architecture, **more}


@pytest.mark.parametrize("scale", [0.01, 1, 100])
def test_the_reported_loss_comes_from_the_prediction(scale: float, own_node: tidemill.LocalNode, tmp_path: Path) -> None:
    name, rng = f"scaled_{scale}", np.random.default_rng(1)
    x = keras.Input((1,), name="x")
    model = keras.Model([x], L.Dense(1, kernel_initializer="zeros")(x))
    model.compile(loss=lambda y, p: scale * keras.ops.square(y - p))
    numbers = rng.normal(size=8000)
    own_node.client.produce(name, pa.table({"x": numbers, "y": 0.7 * numbers + rng.normal(size=8000)}))
    spec = job_spec(name, model, tmp_path, optimizer={"dense": {"adam": {"lr": 0.003}}})
    status = own_node.client.submit(spec, until_end=True).wait(timeout=PATIENCE)
    assert status.served is not None
    assert status.served.ratio == pytest.approx(1 / 1.49, abs=0.03)
    assert status.progress.loss / status.progress.prior_loss == pytest.approx(1 / 1.49, abs=0.06)


@pytest.mark.parametrize("partitions", [1, 2])
def test_small_batches_train_with_the_stored_statistics(partitions: int, own_node: tidemill.LocalNode, tmp_path: Path) -> None:
    name, client, rng = f"quiet_{partitions}", own_node.client, np.random.default_rng(1)
    x = keras.Input((1,), name="x")
    hidden = L.ReLU()(L.BatchNormalization(name="norm")(L.Dense(8, name="hidden")(x)))
    model = keras.Model([x], L.Dense(1, activation="sigmoid")(hidden))
    model.compile(loss="binary_crossentropy")
    produced = 0

    def train(*batches: int) -> dict[str, Any]:
        """Appends batches of rows, each after the job has trained the last, and returns the weights."""
        nonlocal produced
        for rows in batches:
            numbers = rng.normal(size=rows)
            client.produce(name, pa.table({"x": numbers, "y": (numbers > 0).astype(int)}), partitions=partitions)
            if not produced:
                client.submit(job_spec(name, model, tmp_path, train={"linger": "2ms", "snapshot": {"every": "1 rows"}}))
            produced += rows
            end = time.monotonic() + PATIENCE
            while client.job(name).status().snapshot_examples < produced:
                assert time.monotonic() < end
                time.sleep(0.05)
        return dict(tidemill.load_snapshot(own_node.data_dir, job=name).weights)

    before = train(320)
    after = train(1, 5, 31)
    for statistic in ("norm/moving_mean", "norm/moving_variance"):
        assert np.array_equal(before[statistic], after[statistic])
    assert not np.array_equal(before["hidden/kernel"], after["hidden/kernel"])
    assert not np.array_equal(after["norm/moving_mean"], train(64)["norm/moving_mean"])
    client.job(name).cancel()


@pytest.mark.parametrize("first", [0, None])
@pytest.mark.parametrize("mask_zero", [True, False])
def test_lists_keep_repeats_and_padding(mask_zero: bool, first: int | None, own_node: tidemill.LocalNode, tmp_path: Path) -> None:
    name, rng = f"lists_{mask_zero}_{first}", np.random.default_rng(1)
    keras.utils.set_random_seed(1)
    item, seen = keras.Input((), name="item", dtype="int32"), keras.Input((4,), name="seen", dtype="int32")
    items = L.Embedding(6, 4, mask_zero=mask_zero)
    state = L.GRU(4, unroll=True)(items(seen))
    model = keras.Model([item, seen], L.Dense(1, activation="sigmoid")(L.Concatenate()([state, items(item)])))
    model.compile(optimizer=keras.optimizers.Adam(0.05), loss="binary_crossentropy")
    candidates, histories = rng.integers(1, 6, 500), rng.integers(0, 6, (500, 4))
    labels = (histories == candidates[:, None]).any(1).astype(int)
    model.fit([candidates, histories], labels, verbose=0)
    rows = pa.table({"item": candidates, "seen": [np.trim_zeros(h, "b").tolist() for h in histories], "y": labels})
    own_node.client.produce(name, rows)
    spec = job_spec(name, model, tmp_path, values={"item": [first, *range(1, 6)]}, gate={"mode": "off"})
    own_node.client.submit(spec, until_end=True).wait(timeout=PATIENCE)
    want = model.predict([candidates, histories], verbose=0)[:, 0]
    for seen_lists in (rows["seen"], pa.array(histories.tolist())):
        got = own_node.client.predict(name, pa.table({"item": candidates, "seen": seen_lists}), version=1)
        assert np.abs(np.asarray(got) - want).max() < 1e-5


def two_outputs(*inputs: str) -> Any:
    keras.utils.set_random_seed(1)
    numbers = [keras.Input((1,), name=name) for name in inputs]
    x = L.Concatenate()(numbers)
    model = keras.Model(numbers, [L.Dense(1, activation="sigmoid", name="y")(x), L.Dense(1, name="amount")(x)])
    model.compile(loss=["binary_crossentropy", "mse"])
    return model


def test_a_row_trains_the_outputs_whose_labels_it_has(own_node: tidemill.LocalNode, tmp_path: Path) -> None:
    rng, client = np.random.default_rng(1), own_node.client
    a, b, has = rng.normal(size=9000), rng.normal(size=9000), np.arange(9000) % 3
    labels = {"y": pa.array((a > 0).astype(int), mask=has != 0), "amount": pa.array(1 + b, mask=has != 1)}
    client.produce("apart", pa.table({"a": a, "b": b, "w": 1 + has, **labels}), partitions=2)
    status = client.submit(job_spec("apart", two_outputs("a", "b"), tmp_path, weight="w"), until_end=True).wait(timeout=PATIENCE)
    assert (status.examples, status.progress.examples) == (6000, 3000)
    answer = client.predict("apart", pa.table({"a": [2.0, -2.0], "b": [1.0, -1.0]}))
    assert np.asarray(answer).round().tolist() == [1, 0]
    assert answer.outputs is not None
    assert answer.outputs["amount"].to_pylist() == pytest.approx([2, 0], abs=0.1)


def test_a_window_hides_the_further_label_of_its_own_row(own_node: tidemill.LocalNode, tmp_path: Path) -> None:
    rng, client = np.random.default_rng(1), own_node.client
    a = rng.normal(size=3000)
    rows = {"ts": 1_700_000_000 + 60 * np.arange(3000), "user": np.arange(3000) % 100, "a": a, "y": (a > 0).astype(int)}
    client.produce("window", pa.table({**rows, "amount": rng.normal(size=3000)}))
    spec = job_spec("window", two_outputs("a", "last"), tmp_path, time={"column": "ts"}, label={"column": "y", "delay": 0})
    with pytest.raises(tidemill.InvalidError, match="leak the label"):
        client.submit({**spec, "columns": [{"name": "last", "count": "*", "by": ["amount"], "within": "1d"}]})
    window = {"name": "last", "last": "amount", "by": ["user"], "within": "1d"}
    client.submit({**spec, "columns": [window]}, until_end=True).wait(timeout=PATIENCE)
    kernel = tidemill.load_snapshot(own_node.data_dir, job="window").weights["amount/kernel"]
    assert abs(kernel[1, 0]) < 0.2  # the weight would be 1 if the window held the row's own amount
    assert len(client.predict("window", pa.table({"ts": [1_700_180_000], "user": [1], "a": [1.0]}))) == 1
