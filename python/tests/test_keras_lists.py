"""Exports of models that read lists of ids: padding, masks and positions."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from keras_worker import L, Worker, compiled, ids, keras, sigmoid

import tidemill
from tidemill.keras import load_weights

pytestmark = pytest.mark.filterwarnings("ignore:.*does not support masking")

ops = keras.ops
LISTS = [[3, 1, 4, 2], [5, 2], [0, 0, 7, 1], [2, 0, 3], []]
PADDED = np.array([[*values, 0, 0, 0, 0][:4] for values in LISTS])
ALL = {"seen": range(8)}


@pytest.fixture(autouse=True)
def _seeded() -> None:
    keras.utils.set_random_seed(5)


class Positions(L.Layer):  # type: ignore[misc]
    """Adds an embedding of positions to rows."""

    def __init__(self) -> None:
        super().__init__()
        self.positions = L.Embedding(4, 3, name="positions")
        self.positions.build()

    def call(self, rows: Any, seen: Any) -> Any:
        return rows + self.positions(ops.zeros_like(seen) + ops.arange(4))


def model_of(reduce: Callable[[Any, Any], Any], **options: Any) -> Any:
    seen = ids("seen", 4)
    vectors = np.random.default_rng(2).normal(size=(8, 3))
    return compiled(seen, sigmoid(reduce(L.Embedding(8, 3, name="items", weights=[vectors], **options)(seen), seen)))


def flattened(rows: Any, seen: Any) -> Any:
    return L.Flatten()(rows)


def masked_sum(mask: Callable[[Any], Any]) -> Callable[[Any, Any], Any]:
    return lambda rows, seen: ops.sum(rows * ops.expand_dims(ops.cast(mask(seen), "float32"), -1), axis=1)


def attended(rows: Any, seen: Any) -> Any:
    return L.GlobalMaxPooling1D()(L.MultiHeadAttention(2, 3)(rows, rows))


MASKED = {"mask_zero": True}
# The reduction, the Embedding's options, and whether row 0 matters; None if that depends on the version of Keras.
CASES: dict[str, tuple[Callable[[Any, Any], Any], dict[str, Any], bool | None]] = {
    "no mask": (flattened, {}, True),
    "ignored mask": (flattened, MASKED, True),
    "frozen": (flattened, {"trainable": False}, False),
    "attention": (attended, MASKED, None),
    "gru": (lambda rows, _: L.GRU(3, unroll=True)(rows), MASKED, False),
    "not equal": (masked_sum(lambda seen: ops.not_equal(seen, 0)), {}, False),
    "greater": (masked_sum(lambda seen: seen > 0), {}, False),
    "at least": (masked_sum(lambda seen: seen >= 1), {}, False),
    "equal": (masked_sum(lambda seen: ops.logical_not(ops.equal(seen, 0))), {}, False),
    "inside a layer": (masked_sum(lambda seen: L.Lambda(lambda t: t > 0)(seen)), {}, False),
    "positions": (lambda rows, seen: L.Flatten()(Positions()(rows, seen)), {}, True),
}


@pytest.mark.parametrize("name", CASES)
def test_padded_lists_are_predicted_as_in_keras(tmp_path: Path, name: str) -> None:
    reduce, options, has_padding_row = CASES[name]
    model = model_of(reduce, **options)
    worker = Worker(model, tmp_path, values=ALL)
    np.testing.assert_allclose(worker.predict(seen=LISTS), model(PADDED), atol=1e-6)
    assert {one["padding"] for one in worker.inputs("rows") + worker.inputs("present")} == {"0"}
    assert has_padding_row in (None, "items/padding_row" in worker.weights)


def test_the_mean_of_an_empty_list_is_zero(tmp_path: Path) -> None:
    model = model_of(lambda rows, _: L.GlobalAveragePooling1D()(rows), mask_zero=True)
    got = Worker(model, tmp_path, values=ALL).predict(seen=LISTS)
    np.testing.assert_allclose(got[:-1], model(PADDED[:-1]), atol=1e-6)
    assert got[-1] == 0.5


def test_an_own_mean_of_an_empty_list_is_zero(tmp_path: Path) -> None:
    def mean(rows: Any, seen: Any) -> Any:
        return masked_sum(lambda t: t > 0)(rows, seen) / ops.sum(ops.cast(seen > 0, "float32"), axis=1, keepdims=True)

    model = model_of(mean)
    got = Worker(model, tmp_path, values=ALL).predict(seen=LISTS)
    np.testing.assert_allclose(got[:-1], model(PADDED[:-1]), atol=1e-6)
    assert got[-1] == 0.5


def test_the_value_of_padding(tmp_path: Path) -> None:
    def padding(model: Any, **options: Any) -> Any:
        return Worker(model, tmp_path, **options).inputs("rows")[0].get("padding")

    model = model_of(flattened, mask_zero=True)
    assert padding(model, embeddings="fresh") == "0"
    assert padding(model, values={"seen": ["<pad>", "a"]}) == "<pad>"
    assert padding(model, values={"seen": [None, "a"]}) == "0"
    assert padding(model, values={"seen": [None, 7, 3]}) == "0"
    assert padding(model, values={"seen": [None, 7, 0]}) is None
    assert padding(model_of(flattened), embeddings="fresh") is None


def test_a_single_id_that_is_masked(tmp_path: Path) -> None:
    user = ids("user")
    model = compiled(user, sigmoid(L.Embedding(5, 3)(user) * ops.expand_dims(ops.cast(user > 0, "float32"), -1)))
    worker = Worker(model, tmp_path, values={"user": range(5)})
    np.testing.assert_allclose(worker.predict(user=[0, 3]), model(np.array([0, 3])), atol=1e-6)
    assert "only if the feature is a list" in str(worker.exported)


def test_row_0_of_a_feature_that_is_not_a_list_is_loaded(tmp_path: Path) -> None:
    user = ids("user", 1)
    model = compiled(user, sigmoid(L.Flatten()(L.Embedding(5, 3, mask_zero=True, name="users")(user))))
    worker = Worker(model, tmp_path, values={"user": range(5)})
    worker.tables["users"]["0"] = np.full(3, 7, np.float32)
    load_weights(model, worker.snapshot({"users": "user"}), {"user": range(5)})
    assert model.get_layer("users").get_weights()[0][0].tolist() == [7, 7, 7]


def test_other_comparisons_of_ids_are_refused(tmp_path: Path) -> None:
    with pytest.raises(tidemill.InvalidError, match=r"used as a number too \(op Greater\).*not_equal\(ids, 0\)"):
        Worker(model_of(masked_sum(lambda seen: seen > 1)), tmp_path, values=ALL)


def test_a_table_that_is_also_read_whole_is_refused(tmp_path: Path) -> None:
    item, table = ids("item"), L.Embedding(5, 3)

    class Scores(L.Layer):  # type: ignore[misc]
        def call(self, x: Any) -> Any:
            return x @ ops.transpose(table.embeddings)

    with pytest.raises(tidemill.InvalidError, match="reads its rows in another way.*second layer"):
        Worker(compiled(item, sigmoid(Scores()(table(item)))), tmp_path)


@pytest.mark.parametrize("name", ["ignored mask", "positions"])
def test_the_padding_row_and_positions_go_back_into_the_model(tmp_path: Path, name: str) -> None:
    model = model_of(CASES[name][0], **CASES[name][1])
    before = model.get_weights()
    values: dict[str, Any] = {"seen": [None, *range(1, 8)]}
    worker = Worker(model, tmp_path, values=values)
    assert worker.exported.tables == ("items",)
    load_weights(model, worker.snapshot({"items": "seen"}, shift=1), values)
    for old, new in zip(before, model.get_weights(), strict=True):
        assert np.array_equal(old + 1, new)


def test_a_job_without_a_padding_row_gives_back_zeros(tmp_path: Path) -> None:
    model = model_of(flattened, mask_zero=True)
    worker = Worker(model, tmp_path, values=ALL)
    del worker.weights["items/padding_row"]
    load_weights(model, worker.snapshot({"items": "seen"}), ALL)
    assert not model.get_layer("items").get_weights()[0][0].any()
