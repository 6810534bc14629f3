"""Checks that a Keras model keeps its own loss and optimizer."""

from __future__ import annotations

import json
import pathlib
import zipfile
from collections.abc import Callable
from typing import Any

import numpy as np
import pandas as pd
import pytest
from conftest import with_engine
from keras_worker import keras

import tidemill
import tidemill.keras

L, ops = keras.layers, keras.ops
X = np.random.default_rng(1).normal(size=(4000, 4)).astype(np.float32)
ROWS = pd.DataFrame({"x": list(X), "y": 2 * X[:, 0], "ys": list(X[:, :3] + 5), "ranks": list(X[:, :3].argsort().argsort() * 1.0)})
PAIRS = pd.DataFrame({"user": np.arange(4000) % 37, "item": np.arange(4000) % 37 % 13})


def mlp(outputs: int, loss: Any, optimizer: Any = None) -> Any:
    keras.utils.set_random_seed(1)
    x = keras.Input((4,), name="x")
    model = keras.Model(x, L.Dense(outputs)(L.Dense(16, activation="tanh")(x)))
    model.compile(optimizer or keras.optimizers.Adam(0.01), loss)
    return model


def pinball(y: Any, p: Any) -> Any:
    levels = np.array([0.1, 0.5, 0.9], np.float32)
    return ops.mean(ops.maximum(levels * (y - p), (levels - 1) * (y - p)), axis=1)


def listwise(y: Any, p: Any) -> Any:
    return -ops.sum(ops.softmax(y) * ops.log_softmax(p), axis=1)


class Retrieval(keras.Model):  # type: ignore[misc]
    """Two towers, of which the loss calls one. It ranks all items when it predicts."""

    def __init__(self) -> None:
        super().__init__()
        self.users, self.items = L.Embedding(37, 8), L.Embedding(13, 8)
        self.items.build(None)
        self.compile(keras.optimizers.Adam(0.02))

    def call(self, user: Any, training: bool = False) -> Any:
        query = self.users(user)
        return {"query": query} | ({} if training else {"best": ops.top_k(query @ ops.transpose(self.items.embeddings), 3)[1]})

    def compute_loss(self, x: Any, y: Any, y_pred: Any, sample_weight: Any, training: bool = True) -> Any:
        scores = y_pred["query"] @ ops.transpose(self.items(y))
        return ops.mean(ops.logsumexp(scores, axis=1) - ops.diagonal(scores))


def squared(out: Any, rows: Any) -> Any:
    return (out - rows["ys"]) ** 2


CASES: dict[str, tuple[Callable[[], Any], dict[str, Any], pd.DataFrame, str | None]] = {
    "horizons": (lambda: mlp(3, "mse"), {}, ROWS, "ys"),
    "quantiles": (lambda: mlp(3, pinball), {}, ROWS, "y"),
    "list": (lambda: mlp(3, listwise), {"example": X[:16], "targets": X[:16, :3] + 1}, ROWS, "ranks"),
    "autoencoder": (lambda: mlp(4, "mse"), {"example": X[:16], "targets": X[:16]}, ROWS, None),
    "objective": (lambda: mlp(3, None), {"example": ROWS[:16], "objective": squared}, ROWS, None),
    "retrieval": (
        Retrieval,
        {"example": PAIRS["user"][:16].to_numpy(), "targets": PAIRS["item"][:16], "features": {"x": "user"}},
        PAIRS,
        "item",
    ),
}


@pytest.mark.parametrize("name", CASES)
def test_a_model_serves_by_its_own_loss(
    name: str, binary: pathlib.Path, client: tidemill.Client, topic: str, tmp_path: pathlib.Path
) -> None:
    with_engine(binary)
    build, options, rows, label = CASES[name]
    graph = tidemill.keras.export(build(), tmp_path / "m.graph", verbose=False, **options)
    assert graph.own_loss
    client.produce(topic, rows, partitions=1)
    job = {"model": topic, "stream": {"topic": topic}, "architecture": graph.architecture}
    status = client.submit(job | ({"label": {"column": label}} if label else {}), until_end=True).wait(timeout=240)
    assert (status.examples, status.bad_rows) == (len(rows), 0)
    assert status.champion
    while not client.loaded(topic, status.champion):
        pass
    measured = client.evaluate(topic, rows[:512])
    assert measured.loss is not None
    assert measured.baseline_loss is not None
    assert measured.loss < 0.85 * measured.baseline_loss


def test_the_optimizer_keeps_its_decay_and_its_schedule(tmp_path: pathlib.Path) -> None:
    schedule = keras.optimizers.schedules.CosineDecay(0.0, 5000, alpha=0.1, warmup_target=0.01, warmup_steps=100)
    optimizer = keras.optimizers.AdamW(schedule, weight_decay=0.05)
    optimizer.exclude_from_weight_decay(var_names=["bias"])
    tidemill.keras.export(mlp(1, "mse", optimizer), tmp_path / "m.graph", batch_size=10, verbose=False)
    manifest = json.loads(zipfile.ZipFile(tmp_path / "m.graph").read("manifest.json"))
    dense = manifest["optimizer"]["dense"]
    assert (dense["weight_decay"], manifest["optimizer"]["batch"]) == (0.05, 10)
    assert [p.get("group") for p in manifest["parameters"]] == [None, {"rate": 1, "decay": 0}] * 2
    rows, factors = np.array(dense["schedule"]["points"]).T
    for step in (0, 50, 100, 1000, 4000, 5100, 9000):
        assert dense["lr"] * np.interp(10 * step, rows, factors) == pytest.approx(float(schedule(step)), rel=0.02)


def test_class_weights_of_fit_must_be_given_again(tmp_path: pathlib.Path) -> None:
    model = mlp(1, keras.losses.BinaryCrossentropy(from_logits=True))
    model.fit(X[:64], X[:64, 0] > 1, class_weight={0: 1, 1: 5}, verbose=0)
    with pytest.raises(tidemill.InvalidError, match="give the same class_weight="):
        tidemill.keras.export(model, tmp_path / "m.graph")
    assert tidemill.keras.export(model, tmp_path / "m.graph", class_weight={0: 1, 1: 5}, verbose=False).trained
