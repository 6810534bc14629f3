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
SCHEDULES = OPTIMIZERS.schedules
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
    ("categorical_hinge", "softmax", 3, {"unknown_loss": "categorical_hinge"}),
    (lambda y, p: (y - p) ** 4, None, 1, {"unknown_loss": "<lambda>"}),
]


@pytest.mark.parametrize(("loss", "activation", "width", "want"), OBJECTIVES)
def test_the_formula_of_a_loss_is_found(loss: Any, activation: str | None, width: int, want: Any, tmp_path: pathlib.Path) -> None:
    assert Worker(linear(loss, activation, width), tmp_path).manifest["prediction"].get("objective") == want


def test_a_quantile_can_be_named_only_for_a_loss_that_may_train_it(tmp_path: pathlib.Path) -> None:
    named = Worker(linear(smooth_pinball), tmp_path, quantile=0.9).manifest["prediction"]["objective"]
    assert named == {"loss": "quantile", "quantile": 0.9}
    for loss in ("mse", pinball):
        with pytest.raises(tidemill.InvalidError, match="does not train the 0.8 quantile"):
            Worker(linear(loss), tmp_path, quantile=0.8)


COMPILED: list[tuple[Any, dict[str, Any], str]] = [
    (lambda: "adam", {"dense": ADAM}, ""),
    (
        lambda: OPTIMIZERS.SGD(0.1, 0.8, global_clipnorm=2),
        {"dense": {"kind": "momentum", "lr": 0.1, "momentum": 0.8}, "clip_norm": 2},
        "",
    ),
    (lambda: OPTIMIZERS.AdamW(clipvalue=1), {"dense": ADAM}, "dropped: weight_decay, clipvalue."),
    (lambda: OPTIMIZERS.Adadelta(1.0), {"dense": {"kind": "adam", "lr": 0.001}}, "dropped: the update rule of Adadelta."),
    (lambda: OPTIMIZERS.Adam(SCHEDULES.PolynomialDecay(0.001, 10**9)), {"dense": ADAM}, "dropped: the schedule PolynomialDecay."),
    (
        lambda: OPTIMIZERS.Adam(SCHEDULES.CosineDecay(0.0, 100, 0.1, warmup_target=0.001, warmup_steps=10)),
        {"dense": ADAM | {"schedule": {"kind": "cosine", "over": 3200, "factor": 0.1, "warmup": 320}}},
        "",
    ),
]


@pytest.mark.parametrize(("make", "want", "dropped"), COMPILED)
def test_the_optimizer_is_stored(make: Any, want: dict[str, Any], dropped: str, tmp_path: pathlib.Path) -> None:
    worker = Worker(linear("mse", optimizer=make()), tmp_path)
    assert (worker.manifest["format"], worker.manifest["optimizer"]) == (3, want)
    assert dropped in str(worker.exported) if dropped else "dropped" not in str(worker.exported)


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
    status = train(own_node, "unweighted", export(model, tmp_path / "a.graph", verbose=False), X[6000:], RARE[6000:])
    assert not status.champion
    assert "class_weight" in str(status.problems)
    assert "lower optimizer" not in str(status.problems)
    exported = export(model, tmp_path / "b.graph", class_weight={1: 20}, verbose=False)
    status = train(own_node, "weighted", exported, X[6000:], RARE[6000:])
    assert status.champion
    assert not status.problems


def test_the_advice_on_an_unknown_loss_works(own_node: tidemill.LocalNode, tmp_path: pathlib.Path) -> None:
    exported = export(linear(smooth_pinball, optimizer=OPTIMIZERS.Adam(0.05)), tmp_path / "m.graph", verbose=False)
    status = train(own_node, "unknown", exported, X, SKEWED)
    assert "no formula" in str(status.problems)
    assert "mode: off" in str(status.problems)
    status = train(own_node, "untested", exported, X, SKEWED, gate={"mode": "off"})
    assert (np.ravel(own_node.client.predict("untested", pa.table({"x": X}))) > SKEWED).mean() == pytest.approx(0.9, abs=0.03)
    assert not status.problems


def test_one_row_without_a_prediction_rejects_no_version(own_node: tidemill.LocalNode, tmp_path: pathlib.Path) -> None:
    x = keras.Input((1,), name="x")
    model = compiled(x, L.Dense(1)(x * x / x), "mse")
    rows = np.where(np.arange(len(X)) == 3, 0, X)
    assert train(own_node, "nan", export(model, tmp_path / "m.graph", verbose=False), rows, SKEWED - 7).champion
