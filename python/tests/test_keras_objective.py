"""Exports of models with several outputs, and the objectives that graphs train."""

from __future__ import annotations

import functools
import re
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from conftest import REPOSITORY
from keras_worker import L, Worker, compiled, keras, sigmoid

import tidemill
from tidemill._graphfile.outputs import RESERVED
from tidemill.keras import load_weights

X = np.random.default_rng(0).normal(size=(6, 3)).astype(np.float32)
COLUMNS: dict[str, Any] = {f"x[{i}]": X[:, i] for i in range(3)} | {"weight": np.ones(6), "keys": np.arange(6)}
ops = keras.ops


@pytest.fixture(autouse=True)
def _seeded() -> None:
    keras.utils.set_random_seed(5)


def numbers() -> Any:
    return keras.Input((3,), name="x")


def esmm() -> Any:
    x = numbers()
    hidden = L.Dense(4, activation="tanh")(x)
    ctr, cvr = sigmoid(hidden), sigmoid(hidden)
    outputs = {"ctr": ctr, "cvr": cvr, "bought": ctr * cvr, "vector": hidden}
    return compiled(x, outputs, {"ctr": "bce", "bought": "bce"}, loss_weights={"ctr": 1.0, "bought": 0.25})


def towers(loss: Any, names: tuple[str, str] = ("click", "time"), **options: Any) -> Any:
    x = numbers()
    return compiled(x, [sigmoid(x, names[0]), L.Dense(1, name=names[1])(x)], loss, **options)


def gradient(worker: Worker, name: str, columns: dict[str, Any], member: str = "gradient") -> Any:
    return worker.run(next(p[member] for p in worker.manifest["parameters"] if p["name"] == name), COLUMNS | columns)


def test_each_output_is_described_and_computed(tmp_path: Path) -> None:
    model = esmm()
    worker = Worker(model, tmp_path)
    m = worker.manifest
    assert (m["format"], m["prediction"]["name"]) == (2, "ctr")
    assert [(o["name"], o["kind"], o["width"], o.get("label")) for o in m["outputs"]] == [
        ("cvr", "value", 1, None),
        ("bought", "probability", 1, {"type": "binary"}),
        ("vector", "value", 4, None),
    ]
    for kind in ("label", "known"):
        assert [one.get("name") for one in worker.inputs(kind)] == [None, "bought"]
    got = worker.run({o["name"]: o["tensor"] for o in [m["prediction"], *m["outputs"]]}, COLUMNS)
    for name, want in model(X).items():
        np.testing.assert_allclose(got[name], want, atol=1e-6)
    assert (worker.exported.outputs, worker.exported.labels) == (("ctr", "cvr", "bought", "vector"), ("bought",))
    assert "judges output 'ctr'" in str(worker.exported)


def test_the_objective_weighs_the_known_labels(tmp_path: Path) -> None:
    model = towers(["bce", "mse"], loss_weights=[1.0, 0.5])
    worker = Worker(model, tmp_path, judge="time")
    known, weight = np.array([1, 0, 1, 1, 0, 0]), np.arange(1, 7)
    columns = {"label": 2 * known, "known": known, "weight": weight}
    error = model(X)[1].numpy()[:, 0] - 2
    np.testing.assert_allclose(worker.run(worker.manifest["loss"], COLUMNS | columns), known * error**2, rtol=1e-5)
    got = gradient(worker, "time/bias", columns | {"label click": known, "known click": known})
    np.testing.assert_allclose(got, 0.5 * (weight * known * 2 * error).sum() / 6, rtol=1e-5)
    assert worker.manifest["label"] == {"type": "regression"}


@pytest.mark.parametrize("known", [[1, 0, 1, 0, 0, 1], [0] * 6])
def test_a_missing_label_does_not_poison_gradients(tmp_path: Path, known: list[int]) -> None:
    worker = Worker(towers(["bce", lambda y, p: ops.mean((p / y - 1) ** 2, axis=-1)]), tmp_path)
    columns = {"label": np.ones(6), "known": np.ones(6), "label time": known, "known time": known}
    got = gradient(worker, "time/kernel", columns)
    assert np.isfinite(got).all()
    assert got.any() == any(known)


def test_one_label_needs_no_known_input(tmp_path: Path) -> None:
    x = numbers()
    hidden = L.Dense(4, name="vector")(x)
    worker = Worker(compiled(x, [hidden, sigmoid(hidden, "click")], [None, "bce"]), tmp_path)
    assert worker.manifest["prediction"]["name"] == "click"
    assert worker.inputs("known") == []


def test_label_types_by_output(tmp_path: Path) -> None:
    worker = Worker(towers("mse"), tmp_path, label={"time": "binary"})
    assert worker.manifest["label"] == {"type": "regression"}
    assert worker.manifest["outputs"][0]["label"] == {"type": "binary"}


def test_classes_as_a_further_output(tmp_path: Path) -> None:
    x = numbers()
    losses = {"click": "bce", "kind": keras.losses.SparseCategoricalCrossentropy(from_logits=True)}
    worker = Worker(compiled(x, [sigmoid(x, "click"), L.Dense(3, name="kind")(x)], losses), tmp_path)
    (kind,) = worker.manifest["outputs"]
    assert kind["label"] == {"type": "multiclass", "classes": 3}
    np.testing.assert_allclose(worker.run(kind["tensor"], COLUMNS).sum(1), 1, rtol=1e-5)


@pytest.mark.parametrize(
    ("names", "options", "want"),
    [
        (("click", "prediction"), {}, "server's own outputs.*rename"),
        (("click", "watch-time"), {}, "letters, digits.*rename"),
        (("click", "time"), {"judge": "clicks"}, "not an output with a loss.*click, time"),
        (("click", "time"), {"loss": {"clicks": "bce"}}, "does not have.*click, time"),
        (("click", "time"), {"loss": ["bce"]}, "1 entries for 2 outputs"),
        (("click", "time"), {"label": {"times": "binary"}}, "'times', which is not an output"),
    ],
)
def test_refusals(tmp_path: Path, names: tuple[str, str], options: dict[str, Any], want: str) -> None:
    with pytest.raises(tidemill.InvalidError, match=want):
        Worker(towers("mse", names), tmp_path, **options)


def test_the_reserved_names_are_those_of_the_server() -> None:
    files = [*(REPOSITORY / "internal/rules/task").glob("*.go"), *(REPOSITORY / "internal/model/predict").glob("*.go")]
    found = {name for file in files for name in re.findall(r'\w+Output += "(\w+)"', file.read_text())}
    beside_outputs = {"prediction", "version", "row", "cut"}  # the other members of a row of predict --json
    assert found | beside_outputs == set(RESERVED)


def test_the_weight_of_a_single_loss(tmp_path: Path) -> None:
    x = numbers()
    model = compiled(x, L.Dense(1, name="out")(x), "mse", loss_weights=[3.0])
    got = gradient(Worker(model, tmp_path), "out/bias", {"label": np.zeros(6)})
    np.testing.assert_allclose(got, 3 * 2 * model(X).numpy().mean(), rtol=1e-5)


class Focal(keras.losses.BinaryCrossentropy):  # type: ignore[misc]
    pass


@pytest.mark.parametrize("loss", [Focal(from_logits=True), functools.partial(keras.losses.binary_crossentropy, from_logits=True)])
def test_derived_losses_keep_their_meaning(tmp_path: Path, loss: Any) -> None:
    x = numbers()
    model = keras.Model(x, L.Dense(1)(x))
    worker = Worker(model, tmp_path, loss=loss)
    assert worker.manifest["label"] == {"type": "binary"}
    np.testing.assert_allclose(worker.predict(**COLUMNS), ops.sigmoid(model(X)), rtol=1e-5)


def test_the_summary_names_what_is_not_taken_over(tmp_path: Path) -> None:
    class Own(keras.Model):  # type: ignore[misc]
        def train_step(self, data: Any) -> Any:
            return {}

    x = numbers()
    said = str(Worker(Own(x, L.Dense(1)(x)), tmp_path, loss="bce").exported)
    assert "own train_step is not exported" in said
    assert "from_logits=True" in said
    assert "its own optimizer" in said


def test_small_gradients_use_the_stored_statistics(tmp_path: Path) -> None:
    x = numbers()
    model = compiled(x, L.Dense(1, name="out")(L.BatchNormalization(moving_mean_initializer="ones")(x)), "mse")
    worker = Worker(model, tmp_path)
    assert [("small_gradient" in p) for p in worker.manifest["parameters"]] == [True] * 4 + [False] * 2
    got = gradient(worker, "out/bias", {"label": np.zeros(6)}, "small_gradient")
    np.testing.assert_allclose(got, 2 * model(X).numpy().mean(), rtol=1e-5)
    assert "compares_rows" not in worker.manifest


def pairs(y: Any, p: Any) -> Any:
    return ops.relu(y - ops.transpose(y)) * ops.softplus(ops.transpose(p) - p)


@pytest.mark.parametrize(
    "loss",
    [pairs, lambda y, p: ops.sum(pairs(y, p)), lambda y, p: -y[:, 0] * ops.log_softmax(p[:, 0])],
    ids=["matrix", "scalar", "listwise"],
)
@pytest.mark.parametrize("outputs", [1, 2])
def test_losses_that_compare_rows(tmp_path: Path, loss: Any, outputs: int) -> None:
    x = numbers()
    model = compiled(x, L.Dense(1, name="time")(x), loss) if outputs == 1 else towers(["bce", loss])
    assert Worker(model, tmp_path, label={"time": "binary"}).manifest["compares_rows"] is True


def test_a_loss_that_fails_on_one_row_is_reported(tmp_path: Path) -> None:
    x = numbers()
    model = compiled(x, L.Dense(1)(x), lambda y, p: ops.sum(pairs(y, p)) / ops.sum(ops.abs(y - ops.transpose(y))))
    assert "not finite for a single row" in str(Worker(model, tmp_path).exported)


def test_in_batch_negatives(tmp_path: Path) -> None:
    class Negatives(L.Layer):  # type: ignore[misc]
        def call(self, a: Any, b: Any) -> Any:
            matched = ops.sum(a * b, axis=1)
            self.add_loss(ops.mean(ops.logsumexp(a @ ops.transpose(b), axis=1) - matched))
            return matched[:, None]

    x = numbers()
    a, b = L.Dense(2)(x), L.Dense(2)(x)
    for output in (a @ ops.transpose(b), sigmoid(a - ops.mean(a, axis=0, keepdims=True))):
        with pytest.raises(tidemill.InvalidError, match="other rows of its batch.*objective="):
            Worker(compiled(x, output, "mse"), tmp_path)
    assert Worker(compiled(x, Negatives()(a, b), "mse"), tmp_path).manifest["compares_rows"] is True


def test_weights_go_back_into_a_model_with_several_outputs(tmp_path: Path) -> None:
    model = esmm()
    before = model.get_weights()
    load_weights(model, Worker(model, tmp_path).snapshot({}, shift=1))
    for old, new in zip(before, model.get_weights(), strict=True):
        assert np.array_equal(old + 1, new)
