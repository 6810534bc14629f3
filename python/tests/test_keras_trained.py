"""Exports of trained models and of pretrained embeddings."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import numpy as np
import pytest
from keras_worker import L, Worker, compiled, ids, keras, sigmoid

import tidemill
from tidemill._graphfile import file
from tidemill.keras import load_weights

VECTORS = np.random.default_rng(1).uniform(-0.04, 0.04, (6, 3)).astype(np.float32)  # within the default initializer's range
ALL = {"item": range(6)}


@pytest.fixture(autouse=True)
def _seeded() -> None:
    keras.utils.set_random_seed(5)


def items(**options: Any) -> Any:
    item = ids("item")
    return compiled(item, sigmoid(L.Embedding(6, 3, name="items", **options)(item)), optimizer="adam")


def fitted() -> Any:
    model = items()
    model.train_on_batch(np.arange(4), np.array([0, 1, 1, 1]))
    return model


def reloaded(model: Any, folder: Path) -> Any:
    model.save(folder / "m.keras")
    return keras.saving.load_model(folder / "m.keras", compile=False)


def test_a_trained_model_predicts_as_in_keras(tmp_path: Path) -> None:
    model = fitted()
    with pytest.raises(tidemill.InvalidError, match=r'values=\{"item": range\(6\)\}.*embeddings="fresh"'):
        Worker(model, tmp_path)
    worker = Worker(model, tmp_path, values=ALL)
    assert worker.manifest["trained"] is worker.exported.trained is True
    assert [part["name"] for part in worker.manifest["parts"]] == ["graph.pb", "parameters.bin", "rows.bin"]
    np.testing.assert_allclose(worker.predict(item=range(6)), model(np.arange(6)), atol=1e-6)


def test_fresh_embeddings_are_not_trained(tmp_path: Path) -> None:
    worker = Worker(fitted(), tmp_path, embeddings="fresh")
    assert "trained" not in worker.manifest
    assert "rows.bin" not in worker.parts
    assert "vectors of layer 'items' were dropped" in str(worker.exported)
    with pytest.raises(tidemill.InvalidError, match="fresh"):
        Worker(fitted(), tmp_path, embeddings="new")


def test_training_is_detected_without_the_optimizer(tmp_path: Path) -> None:
    model = reloaded(fitted(), tmp_path)
    assert Worker(model, tmp_path, values=ALL, loss="bce").exported.trained
    assert not Worker(model, tmp_path, values=ALL, loss="bce", trained=False).exported.trained
    assert Worker(items(), tmp_path, values=ALL, trained=True).manifest["trained"] is True


def test_an_untrained_model_from_a_file_needs_no_values(tmp_path: Path) -> None:
    assert Worker(reloaded(items(), tmp_path), tmp_path, loss="bce").manifest["format"] == 1


@pytest.mark.parametrize("way", ["weights", "one row", "constant", "file", "normal"])
def test_pretrained_vectors_are_kept_or_refused(tmp_path: Path, way: str) -> None:
    if way == "constant":
        model = items(embeddings_initializer=keras.initializers.Constant(VECTORS))
    elif way == "one row":
        model = items()
        rows = model.get_layer("items").get_weights()[0]
        rows[2] = VECTORS[2]
        model.get_layer("items").set_weights([rows])
    else:
        model = items(weights=[VECTORS], embeddings_initializer="random_normal" if way == "normal" else "uniform")
    if way == "file":
        model = reloaded(model, tmp_path)
    with pytest.raises(tidemill.InvalidError, match="pretrained vectors") as refused:
        Worker(model, tmp_path, loss="bce")
    assert "0." not in str(refused.value)
    worker = Worker(model, tmp_path, loss="bce", values=ALL)
    assert np.array_equal(worker.tables["items"]["2"], VECTORS[2])
    assert "trained" not in worker.manifest
    assert "rows.bin" not in Worker(model, tmp_path, loss="bce", embeddings="fresh").parts


def test_a_frozen_table(tmp_path: Path) -> None:
    model = items(weights=[VECTORS], trainable=False)
    for options in ({}, {"embeddings": "fresh"}):
        with pytest.raises(tidemill.InvalidError, match=r"not trainable and has no values.*range\(6\)"):
            Worker(model, tmp_path, **options)
    worker = Worker(model, tmp_path, values=ALL)
    assert worker.manifest["tables"] == [{"name": "items", "dim": 3, "init": {"kind": "zero"}, "frozen": True, "rows": 6}]
    assert worker.inputs("rows")[0]["gradient"]
    load_weights(model, worker.snapshot({"items": "item"}), {"item": [5, 77]})
    assert np.array_equal(model.get_layer("items").get_weights()[0][:3], [VECTORS[5], np.zeros(3), VECTORS[2]])


def test_kinds_of_values(tmp_path: Path) -> None:
    pd = pytest.importorskip("pandas")
    model = items(weights=[VECTORS])
    for given, want in [
        (["ä", None, "", 7], {"ä": 0, "": 2, "7": 3}),
        ([2**64 - 1, -1], {str(2**64 - 1): 0, "-1": 1}),
        (np.array([9, 8, 7])[::2], {"9": 0, "7": 1}),
        (np.array(["b", "a"]), {"b": 0, "a": 1}),
        (pd.Series([None, 4, 5], index=[2, 1, 0]), {"4": 1, "5": 2}),
        (pd.Index(["x", "y"]), {"x": 0, "y": 1}),
        (pd.Categorical(["z", "y"]), {"z": 0, "y": 1}),
    ]:
        worker = Worker(model, tmp_path, values={"item": given})
        assert {value: row.tolist() for value, row in worker.tables["items"].items()} == {
            value: VECTORS[i].tolist() for value, i in want.items()
        }
        assert f"{6 - len(want)} of the 6 rows of layer 'items' have no value" in str(worker.exported)


@pytest.mark.parametrize(
    ("values", "want"),
    [
        ({"item": [1, "1"]}, "'1' more than once"),
        ({"item": range(7)}, "has 6 rows"),
        ({"item": [0.5]}, "include a float"),
        ({"item": [True]}, "include a bool"),
        ({"item": [None]}, "are empty"),
        ({"item": {"a": 0}}, "are a dict"),
        ({"items": [1]}, "not looked up"),
    ],
)
def test_refused_values(tmp_path: Path, values: dict[str, Any], want: str) -> None:
    with pytest.raises(tidemill.InvalidError, match=want):
        Worker(items(), tmp_path, values=values)


def test_one_input_names_the_values_of_a_shared_layer(tmp_path: Path) -> None:
    a, b = ids("a"), ids("b")
    shared = L.Embedding(6, 3, weights=[VECTORS], name="items")
    model = compiled([a, b], sigmoid(shared(a) * shared(b)))
    for values in ({"b": range(6)}, {"a": list("012345"), "b": range(6)}):
        assert Worker(model, tmp_path, values=values).exported.embedding_rows == 6
    with pytest.raises(tidemill.InvalidError, match="share layer 'items'.*different lists"):
        Worker(model, tmp_path, values={"a": range(6), "b": range(1, 7)})


def test_a_file_that_is_too_large(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(file, "LIMIT", 1 << 20)
    item = ids("item")
    model = compiled(item, sigmoid(L.Embedding(5000, 64)(item)))
    with pytest.raises(tidemill.InvalidError, match="limit is 1 MiB.*None in values"):
        Worker(model, tmp_path, values={"item": range(5000)})
    assert Worker(model, tmp_path, values={"item": [None if i % 2 else i for i in range(5000)]}).exported.embedding_rows == 2500
