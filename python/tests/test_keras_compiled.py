"""The optimizer and the loss of `compile` reach the job, and the gate judges a model by what it is trained for."""

from __future__ import annotations

import functools
import pathlib
from collections.abc import Iterator
from typing import Any

import numpy as np
import pyarrow as pa
import pytest
from conftest import with_engine
from keras_worker import L, Worker, compiled, ids, keras, sigmoid

import tidemill
from tidemill.keras import export

OPTIMIZERS, LOSSES, ops = keras.optimizers, keras.losses, keras.ops
ADAM = {"kind": "adam", "lr": 0.001, "beta1": 0.9, "beta2": 0.999, "epsilon": 1e-7}


def linear(loss: Any, activation: str | None = None, width: int = 1, **options: Any) -> Any:
    keras.utils.set_random_seed(1)
    x = keras.Input((1,), name="x")
    return compiled(x, L.Dense(width, activation)(x), loss, **options)


def pinball(y: Any, p: Any) -> Any:
    return 2 * ops.maximum(0.9 * (y - p), -0.1 * (y - p))


def smooth_pinball(y: Any, p: Any) -> Any:
    return 0.9 * (y - p) + 0.01 * ops.softplus((p - y) / 0.01)


def on_logits(y: Any, z: Any) -> Any:
    return 5 * y * ops.softplus(-z) + (1 - y) * ops.softplus(z)


def logistic(**cross_entropy: Any) -> dict[str, Any]:
    return {"loss": "logistic", "cross_entropy": cross_entropy}


OBJECTIVES: list[tuple[Any, str | None, int, dict[str, Any] | None]] = [
    ("mse", None, 1, None),
    ("binary_crossentropy", "sigmoid", 1, None),
    ("kl_divergence", "softmax", 3, None),
    ("mae", None, 1, {"loss": "absolute"}),
    (LOSSES.Huber(500.0), None, 1, {"loss": "huber", "huber_delta": 500}),
    (functools.partial(LOSSES.huber, delta=2.0), None, 1, {"loss": "huber", "huber_delta": 2}),
    (LOSSES.LogCosh(), None, 1, {"loss": "log_cosh"}),
    ("poisson", "exponential", 1, {"loss": "poisson"}),
    ("msle", None, 1, {"loss": "squared_log"}),
    ("mape", None, 1, {"loss": "percentage"}),
    ("hinge", None, 1, {"loss": "hinge"}),
    ("squared_hinge", None, 1, {"loss": "squared_hinge"}),
    (pinball, None, 1, {"loss": "quantile", "quantile": 0.9}),
    (on_logits, None, 1, logistic(class_weights=[1, 5])),
    (LOSSES.BinaryCrossentropy(label_smoothing=0.1), "sigmoid", 1, logistic(smoothing=0.1)),
    (LOSSES.BinaryFocalCrossentropy(True, 0.8, 1.3, from_logits=True), None, 1, logistic(gamma=1.3, class_weights=[1, 4])),
    (LOSSES.CategoricalFocalCrossentropy(), "softmax", 3, {"loss": "softmax", "cross_entropy": {"gamma": 2}}),
]


@pytest.mark.parametrize(("loss", "activation", "width", "want"), OBJECTIVES)
def test_the_formula_of_a_loss_is_found(loss: Any, activation: str | None, width: int, want: Any, tmp_path: pathlib.Path) -> None:
    assert Worker(linear(loss, activation, width), tmp_path).manifest["prediction"].get("objective") == want


@pytest.mark.parametrize(("loss", "activation", "width"), [("categorical_hinge", "softmax", 3), (smooth_pinball, None, 1)])
def test_a_loss_without_a_formula_is_computed_by_the_graph(
    loss: Any, activation: str | None, width: int, tmp_path: pathlib.Path
) -> None:
    manifest = Worker(linear(loss, activation, width), tmp_path).manifest
    assert (manifest["format"], "own_loss" in manifest) == (4, True)


COMPILED: list[tuple[Any, dict[str, Any]]] = [
    (lambda: "adam", {"dense": ADAM}),
    (
        lambda: OPTIMIZERS.SGD(0.1, 0.8, global_clipnorm=2),
        {"dense": {"kind": "momentum", "lr": 0.1, "momentum": 0.8}, "clip_norm": 2},
    ),
]


@pytest.mark.parametrize(("make", "want"), COMPILED)
def test_the_optimizer_is_stored(make: Any, want: dict[str, Any], tmp_path: pathlib.Path) -> None:
    worker = Worker(linear("mse", optimizer=make()), tmp_path)
    assert (worker.manifest["format"], worker.manifest["optimizer"]) == (3, want)


@pytest.mark.parametrize(
    ("make", "what"), [(lambda: OPTIMIZERS.AdamW(clipvalue=1), "clipvalue"), (OPTIMIZERS.Adadelta, "Adadelta")]
)
def test_an_optimizer_that_a_job_cannot_keep_is_refused(make: Any, what: str, tmp_path: pathlib.Path) -> None:
    with pytest.raises(tidemill.InvalidError, match=what):
        Worker(linear("mse", optimizer=make()), tmp_path)


def test_only_a_large_model_gets_the_default_optimizer_of_keras(tmp_path: pathlib.Path) -> None:
    assert "optimizer" not in Worker(linear("mse"), tmp_path).manifest
    x = keras.Input((1,), name="x")
    assert Worker(compiled(x, sigmoid(L.Dense(20_000)(x))), tmp_path).manifest["optimizer"]["dense"]["kind"] == "rmsprop"


@pytest.fixture(scope="module")
def own_node(binary: pathlib.Path) -> Iterator[tidemill.LocalNode]:
    with_engine(binary)
    with tidemill.local(binary=binary) as n:
        yield n


def train(node: tidemill.LocalNode, name: str, exported: Any, x: Any, y: Any, **more: Any) -> Any:
    node.client.produce(name, pa.table({"x": x, "y": y}))
    spec = {"model": name, "stream": {"topic": name}, "label": {"column": "y"}, "architecture": exported.architecture}
    return node.client.submit(spec | more, until_end=True).wait(timeout=240)


RNG = np.random.default_rng(1)
X = RNG.normal(size=12_000)
SKEWED = 5 + X + RNG.exponential(2, len(X))
RARE = (RNG.random(len(X)) < 1 / (1 + np.exp(4 - 1.5 * X))).astype(int)


@pytest.mark.parametrize(
    "make", [lambda: OPTIMIZERS.SGD(0.05, 0.9, global_clipnorm=1), OPTIMIZERS.Adagrad, lambda: OPTIMIZERS.RMSprop(0.01)]
)
def test_a_job_takes_the_steps_of_keras(make: Any, own_node: tidemill.LocalNode, tmp_path: pathlib.Path) -> None:
    model = linear("mse", optimizer=make())
    name, x, y = model.optimizer.name.lower(), X[:320], SKEWED[:320]
    exported = export(model, tmp_path / "m.graph", verbose=False)
    train(
        own_node,
        name,
        exported,
        x,
        y,
        train={"round": 32, "first_batch": 32, "lanes": 1 if model.optimizer.global_clipnorm else 2},
    )
    model.fit(x, y, batch_size=32, shuffle=False, verbose=0)
    tensors = tidemill.load_snapshot(own_node.data_dir, job=name).weights
    for v in model.weights:
        np.testing.assert_allclose(tensors[v.path], v.numpy(), atol=1e-4)


def test_tables_learn_as_without_a_compiled_optimizer(own_node: tidemill.LocalNode, tmp_path: pathlib.Path) -> None:
    rows = []
    for name in ("rmsprop", "sgd"):
        keras.utils.set_random_seed(1)
        x = ids("x")
        model = compiled(x, L.Embedding(4, 1, name="rows")(x), "mse", optimizer=name)
        exported = export(model, tmp_path / "m.graph", verbose=False)
        train(own_node, f"t_{name}", exported, np.arange(320) % 4, X[:320], train={"round": 32, "first_batch": 32, "lanes": 2})
        rows.append(tidemill.load_snapshot(own_node.data_dir, job=f"t_{name}").weights_of("x", [0, 1, 2, 3], "rows"))
    np.testing.assert_array_equal(rows[0], rows[1])


@pytest.mark.parametrize(("name", "loss", "level"), [("upper", pinball, 0.9), ("median", "mae", 0.5)])
def test_a_quantile_serves_and_stays_one(
    name: str, loss: Any, level: float, own_node: tidemill.LocalNode, tmp_path: pathlib.Path
) -> None:
    exported = export(linear(loss, optimizer=OPTIMIZERS.Adam(0.05)), tmp_path / "m.graph", verbose=False)
    status = train(own_node, name, exported, X, SKEWED)
    served = np.ravel(own_node.client.predict(name, pa.table({"x": X})))
    assert status.champion
    assert (served > SKEWED).mean() == pytest.approx(level, abs=0.03)

    def mean_loss(p: Any) -> float:
        return float(np.maximum(level * (SKEWED - p), (level - 1) * (SKEWED - p)).mean()) * (2 if loss == "mae" else 1)

    assert str(status.served).startswith("absolute loss" if loss == "mae" else "0.9 quantile loss")
    assert status.served.baseline_loss == pytest.approx(mean_loss(np.quantile(SKEWED, level)), rel=0.05)
    assert status.served.loss == pytest.approx(mean_loss(served), rel=0.1)
    assert np.sqrt(2 * status.recent.loss) == pytest.approx(np.sqrt(np.mean((served - SKEWED) ** 2)), rel=0.1)
    assert not status.problems


@pytest.mark.parametrize(
    ("name", "loss", "activation"), [("focal", LOSSES.BinaryFocalCrossentropy(), "sigmoid"), ("logits", on_logits, None)]
)
def test_a_model_for_rare_events_serves(
    name: str, loss: Any, activation: str | None, own_node: tidemill.LocalNode, tmp_path: pathlib.Path
) -> None:
    exported = export(linear(loss, activation, optimizer=OPTIMIZERS.Adam(0.02)), tmp_path / "m.graph", verbose=False)
    status = train(own_node, name, exported, X, RARE)
    assert status.champion
    assert status.recent.loss < status.recent.prior_loss
    assert status.recent.prior_loss == pytest.approx(status.served.baseline_loss, rel=0.2)
    assert not status.problems


def test_the_advice_on_class_weights_works(own_node: tidemill.LocalNode, tmp_path: pathlib.Path) -> None:
    model = linear("binary_crossentropy", "sigmoid", optimizer=OPTIMIZERS.Adam(0.02))
    model.fit(X[:6000], RARE[:6000], class_weight={0: 1, 1: 20}, batch_size=100, epochs=4, verbose=0)
    status = train(
        own_node, "unweighted", export(model, tmp_path / "a.graph", class_weight={}, verbose=False), X[6000:], RARE[6000:]
    )
    assert not status.champion
    assert "class_weight" in str(status.problems)
    assert "lower optimizer" not in str(status.problems)
    exported = export(model, tmp_path / "b.graph", class_weight={1: 20}, verbose=False)
    status = train(own_node, "weighted", exported, X[6000:], RARE[6000:])
    assert status.champion
    assert not status.problems


def test_a_loss_without_a_formula_serves(own_node: tidemill.LocalNode, tmp_path: pathlib.Path) -> None:
    exported = export(linear(smooth_pinball, optimizer=OPTIMIZERS.Adam(0.05)), tmp_path / "m.graph", verbose=False)
    status = train(own_node, "unknown", exported, X, SKEWED)
    assert (np.ravel(own_node.client.predict("unknown", pa.table({"x": X}))) > SKEWED).mean() == pytest.approx(0.9, abs=0.03)
    assert not status.problems


def test_one_row_without_a_prediction_rejects_no_version(own_node: tidemill.LocalNode, tmp_path: pathlib.Path) -> None:
    x = keras.Input((1,), name="x")
    model = compiled(x, L.Dense(1)(x * x / x), "mse")
    rows = np.where(np.arange(len(X)) == 3, 0, X)
    assert train(own_node, "nan", export(model, tmp_path / "m.graph", verbose=False), rows, SKEWED - 7).champion
