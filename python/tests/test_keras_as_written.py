"""Exports models as their authors write them, given example rows. A job's first version must predict raw columns as Keras does,
the job must train on, and its weights must go back into Keras."""

from __future__ import annotations

import pathlib
import time
from collections.abc import Callable, Iterator
from typing import Any

import numpy as np
import pandas as pd
import pyarrow as pa
import pytest
from conftest import with_engine
from keras_worker import L, Worker, compiled, ids, keras, sigmoid, tf

import tidemill
from tidemill.keras import export, load_weights

ROWS = 200
SHOPS, PLANS = [f"shop {i}" for i in range(12)], ["free", "plus", "team"]
Case = tuple[Any, dict[str, Any]]


def draw(values: Any, *shape: int) -> Any:
    """Returns random rows. Different values or shapes give independent rows."""
    return np.random.default_rng([len(values), *shape]).choice(values, (ROWS, *shape))


def numbers(*shape: int) -> Any:
    return np.random.default_rng(len(shape)).gamma(2, 1, (ROWS, *shape)).astype(np.float32)


def padded(rows: Any, empty: Any, front: bool = False) -> Any:
    """Empties the end or the front of each row, and leaves at least one value."""
    is_empty = np.arange(rows.shape[1]) > (np.arange(ROWS) % rows.shape[1])[:, None]
    return np.where(is_empty[:, ::-1] if front else is_empty, empty, rows)


def text(name: str, *shape: int) -> Any:
    return keras.Input(shape, name=name, dtype="string")


def head(inputs: dict[str, Any], *parts: Any) -> Any:
    joined = L.Concatenate()([keras.ops.cast(L.Flatten()(part), "float32") for part in parts])
    return compiled(inputs, sigmoid(L.Dense(4, activation="tanh")(joined)), optimizer=keras.optimizers.Adam(0.01))


class Affinity(keras.Model):  # type: ignore[misc]
    """Has one table and one regularized embedding, and an output without a last axis."""

    def __init__(self) -> None:
        super().__init__()
        self.readers = L.Embedding(30, 4, embeddings_regularizer=keras.regularizers.L2(1e-3))
        self.books = L.Embedding(40, 4, embeddings_initializer="he_normal")
        self.drop = L.Dropout(0.2)

    def call(self, row: Any) -> Any:
        return keras.ops.sigmoid(keras.ops.sum(self.drop(self.readers(row["reader"])) * self.books(row["book"]), axis=1))


def subclassed() -> Case:
    model = Affinity()
    model.compile("adam", loss="binary_crossentropy")
    return model, {"reader": draw(range(30)), "book": draw(range(40)), "unread": draw(SHOPS)}


def lookups() -> Case:
    given = {"shop": text("shop", 1), "plan": text("plan"), "floor": ids("floor", 1), "tags": text("tags", 3)}
    given["floors"] = ids("floors", 2)
    model = head(
        given,
        L.Embedding(13, 3)(L.StringLookup(vocabulary=SHOPS)(given["shop"])),
        L.StringLookup(vocabulary=SHOPS[:5], output_mode="one_hot")(given["shop"]),
        L.StringLookup(vocabulary=PLANS, output_mode="one_hot", num_oov_indices=0)(given["plan"]),
        L.IntegerLookup(vocabulary=[10, 2**30 + 1], output_mode="multi_hot")(given["floor"]),
        L.StringLookup(vocabulary=PLANS, output_mode="count", mask_token="")(given["tags"]),
        L.IntegerLookup(vocabulary=[10, 20], mask_token=0)(given["floors"]),
    )
    floors = draw([-1, 0, 10, 2**30, 2**30 + 1], 1)
    return model, {
        "shop": draw([*SHOPS, "new"], 1),
        "plan": draw(PLANS),
        "floor": floors,
        "floors": draw([0, 10, 20, 30], 2),
        "tags": padded(draw([*PLANS, "0"], 3), ""),
    }


def history(mask_token: str | None) -> Case:
    """Looks up a list and a single value in one table."""
    given = {"seen": text("seen", 4), "shop": text("shop")}
    lookup = L.StringLookup(vocabulary=SHOPS, mask_token=mask_token)
    embedding = L.Embedding(lookup.vocabulary_size(), 3, mask_zero=mask_token is not None)
    model = head(given, L.GlobalAveragePooling1D()(embedding(lookup(given["seen"]))), embedding(lookup(given["shop"])))
    return model, {"seen": padded(draw([*SHOPS, "new"], 4), ""), "shop": draw([*SHOPS, "new"])}


def feature_space() -> Case:
    x = {"age": numbers() * 20, "fare": numbers() + 1, "plan": draw(PLANS), "floor": draw([1, 2, 3, 4])}
    F = keras.utils.FeatureSpace
    features = {
        "age": F.float_discretized(4),
        "fare": "float_normalized",
        "plan": "string_categorical",
        "floor": "integer_categorical",
    }
    space = F(features, crosses=[("age", "plan"), ("plan", "floor")], crossing_dim=8)
    space.adapt(tf.data.Dataset.from_tensor_slices(x).batch(ROWS))
    return compiled(space.get_inputs(), sigmoid(space.get_encoded_features()), optimizer="adam"), x


def computed_ids() -> Case:
    given = {"pair": ids("pair", 2), "amount": keras.Input((1,), name="amount"), "floor": ids("floor", 1)}
    model = head(
        given,
        L.Embedding(5, 2)(keras.ops.clip(given["pair"][:, 0], 0, 4)),
        L.Embedding(3, 2)(L.IntegerLookup(vocabulary=[7, 3])(given["pair"][:, 1])),
        L.Embedding(3, 2)(L.Discretization([1.0, 2.0])(given["amount"])),
        keras.ops.log1p(given["amount"]),
        L.Embedding(6, 2)(given["floor"]),
        given["floor"],
    )
    return model, {"pair": draw(range(9), 2), "amount": numbers(1), "floor": draw(range(6), 1)}


def recurrent() -> Case:
    given = {"words": keras.Input((None,), name="words", dtype="int32"), "window": keras.Input((3, 2), name="window")}
    words = L.Bidirectional(L.LSTM(2, dropout=0.2))(L.Embedding(20, 3, mask_zero=True)(given["words"]))
    model = head(given, words, L.GRU(2, recurrent_dropout=0.1)(given["window"]))
    return model, {"words": padded(draw(range(1, 20), 3), 0, front=True), "window": numbers(3, 2)}


def texts() -> Case:
    given = {"title": text("title", 1), "body": text("body")}
    words = ["the", "cat's", "Dog,", "ÉTÉ", "a+b", "...", "0", "two\twords", "rare"]
    x = {name: np.array([" ".join(row) for row in padded(draw(words, n), "")]) for name, n in (("title", 6), ("body", 5))}
    sequence, bag = L.TextVectorization(7, output_sequence_length=4), L.TextVectorization(7, output_mode="tf_idf")
    sequence.adapt(x["title"])
    bag.adapt(x["body"])
    model = head(given, L.Conv1D(2, 2)(L.Embedding(7, 3)(sequence(given["title"]))), bag(given["body"]))
    return model, x | {"title": x["title"][:, None]}


MODELS: dict[str, Callable[[], Case]] = {
    "subclassed": subclassed,
    "lookups": lookups,
    "masked_history": lambda: history(""),
    "unmasked_history": lambda: history(None),
    "feature_space": feature_space,
    "computed_ids": computed_ids,
    "recurrent": recurrent,
    "texts": texts,
}


@pytest.fixture(scope="module")
def own_node(binary: pathlib.Path) -> Iterator[tidemill.LocalNode]:
    with_engine(binary)
    with tidemill.local(binary=binary) as n:
        yield n


def table(columns: dict[str, Any]) -> pa.Table:
    return pa.table({k: v.reshape(len(v), -1).tolist() if v[0].size > 1 else v.ravel().tolist() for k, v in columns.items()})


def by_keras(model: Any, x: dict[str, Any]) -> Any:
    return np.ravel(model({name: tf.constant(v) for name, v in x.items()}))


def by_version(client: tidemill.Client, name: str, version: int, rows: pa.Table) -> Any:
    end = time.monotonic() + 120
    while not client.loaded(name, version):
        assert time.monotonic() < end, f"version {version} is not loaded"
        time.sleep(0.1)
    return np.ravel(client.predict(name, rows, version=version))


def start(client: tidemill.Client, name: str, exported: Any, rows: pa.Table, **more: Any) -> Any:
    """Submits a job that trains only the rows that follow, and waits for its first version."""
    client.produce(name, rows)
    spec = {"model": name, "stream": {"topic": name, "from": "latest"}, "label": {"column": "y"}, "gate": {"mode": "off"}}
    job = client.submit(spec | {"architecture": exported.architecture} | more)
    job.wait(champion=1, timeout=240)
    return job


@pytest.mark.parametrize("name", MODELS)
def test_a_model_moves_in_trains_on_and_goes_back(name: str, own_node: tidemill.LocalNode, tmp_path: pathlib.Path) -> None:
    keras.utils.set_random_seed(1)
    model, x = MODELS[name]()
    by_keras(model, x)
    for v in model.trainable_variables:
        v.assign_add(np.random.default_rng(2).normal(0, 0.3, v.shape).astype(np.float32))
    before = by_keras(model, x)
    example = {k: v[:16] for k, v in x.items()}
    exported = export(model, tmp_path / "m.graph", example=example, trained=True, rows=8, verbose=False)
    np.testing.assert_array_equal(by_keras(model, x), before)

    client, rows = own_node.client, table(x | {"y": draw([0, 1])})
    optimizer = {"dense": {"adam": {"lr": 0.01}}, "sparse": {"adagrad": {}}}  # without a warm-up
    job = start(client, name, exported, rows, optimizer=optimizer, train={"batch": 50, "snapshot": {"every": f"{ROWS} rows"}})
    np.testing.assert_allclose(by_version(client, name, 1, table(x)), before, atol=1e-5)

    client.produce(name, table(x | {"y": 1 - draw([0, 1])}))  # the same rows would be taken for a repeated append
    job.wait(champion=2, timeout=240)
    after = by_version(client, name, 2, table(x))
    assert np.abs(after - before).max() > 1e-3
    snapshot = tidemill.load_snapshot(own_node.data_dir, job=name)
    job.cancel()
    load_weights(model, snapshot, example=example)
    # The job has given a row to each unknown value, for which Keras has no place.
    unknown = sum((v.reshape(ROWS, -1) == "new").any(axis=1) for v in x.values() if v.dtype.kind == "U") + np.zeros(ROWS) > 0
    if name == "texts":
        vocabulary = next(layer for layer in model.layers if layer.name.startswith("text_vec") and layer._output_mode == "int")
        unknown = (vocabulary(x["title"]).numpy() == 1).any(axis=1)
    assert (~unknown).sum() > 10
    np.testing.assert_allclose(by_keras(model, x)[~unknown], after[~unknown], atol=1e-5)


def test_unknown_values_start_from_their_row_and_submit_counts_them(
    own_node: tidemill.LocalNode, tmp_path: pathlib.Path, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("INFO", "tidemill")
    shop = ids("shop")
    model = compiled({"shop": shop}, sigmoid(L.Embedding(4, 2, weights=[np.arange(8.0).reshape(4, 2)])(shop)))
    exported = export(model, tmp_path / "m.graph", values={"shop": ["a", "[UNK]", "b", "c"]}, trained=True, verbose=False)
    assert not any("left out" in note for note in exported.notes)
    job = start(own_node.client, "unk", exported, pa.table({"shop": ["a", "x", "y", "z"] * 10, "y": [0, 1] * 20}))
    got = by_version(own_node.client, "unk", 1, pa.table({"shop": ["a", "never seen", "c"]}))
    job.cancel()
    np.testing.assert_allclose(got, by_keras(model, {"shop": np.array([0, 1, 3])}), atol=1e-6)
    assert "find a stored row: shop 25 %" in caplog.text
    assert 'warning: few values of feature "shop"' in caplog.text


@pytest.mark.parametrize(("padding", "truncating"), [("pre", "pre"), ("post", "pre"), ("pre", "post")])
def test_lists_are_cut_as_by_pad_sequences(
    padding: str, truncating: str, own_node: tidemill.LocalNode, tmp_path: pathlib.Path
) -> None:
    seen = ids("seen", 3)
    model = compiled({"seen": seen}, sigmoid(L.Flatten()(L.Embedding(9, 2, embeddings_initializer="he_normal")(seen))))
    lists = [[1, 2, 3, 4, 5], [6], [], [7, 8, 1]]
    x = {"seen": keras.utils.pad_sequences(lists, 3, padding=padding, truncating=truncating)}
    exported = export(model, tmp_path / "m.graph", example=x, truncating=truncating, trained=True, verbose=False)
    name = f"cut_{padding}_{truncating}"
    job = start(own_node.client, name, exported, pa.table({"seen": lists, "y": [0, 1, 0, 1]}))
    got = by_version(own_node.client, name, 1, pa.table({"seen": lists}))
    job.cancel()
    np.testing.assert_allclose(got, by_keras(model, x), atol=1e-6)


def test_an_untrained_model_learns_its_padding_from_the_example(tmp_path: pathlib.Path) -> None:
    model = on(ids("x", 3), L.Embedding(9, 2), L.Flatten(), L.Dense(1))
    (rows,) = Worker(model, tmp_path, example=np.array([[0, 0, 1], [2, 3, 4]])).inputs("rows")
    assert (rows["padding"], rows["pad_front"], rows["keep_last"]) == ("0", True, True)


def test_an_example_can_be_a_table_or_one_array(tmp_path: pathlib.Path) -> None:
    model = keras.Sequential([L.Lambda(keras.ops.sqrt), L.Dense(1)])
    model.compile(loss="mse")
    assert Worker(model, tmp_path, example=numbers(2)).exported.features == ("x[0]", "x[1]")
    frame = pd.DataFrame({"a": [1, 2, 3], "b": [0.5, -1, 2], "label": ["p", "q", "r"]})
    exported = Worker(model, tmp_path, example=frame, features={model.inputs[0].name: ["a", "b"]}).exported
    assert exported.features == ("a", "b")
    assert "not finite for 1 of the example rows" in str(exported)


def test_a_regularized_embedding_with_values_stays_a_table(tmp_path: pathlib.Path) -> None:
    model, x = subclassed()
    exported = Worker(model, tmp_path, example=x, values={"reader": [f"r{i}" for i in range(30)]}).exported
    assert len(exported.tables) == 2
    assert "was dropped: use l2" in str(exported)
    assert model.readers.embeddings.regularizer is not None


class Retrieval(keras.Model):  # type: ignore[misc]
    def __init__(self) -> None:
        super().__init__()
        self.users, self.items = L.Embedding(9, 2), L.Embedding(9, 2)

    def call(self, row: Any) -> Any:
        return keras.ops.matmul(self.users(row["id"]), keras.ops.transpose(self.items(row["id"])))


class OwnLoss(Retrieval):
    def compute_loss(self, x: Any, y: Any, y_pred: Any, **more: Any) -> Any:
        return keras.losses.sparse_categorical_crossentropy(keras.ops.arange(len(y)), y_pred, from_logits=True)


def on(given: Any, *layers: Any, loss: Any = "mse") -> Any:
    model = keras.Sequential([given, *layers])
    model.compile(loss=loss)
    return model


def lower(texts: Any) -> Any:
    return tf.strings.lower(texts)


def vectorized(**options: Any) -> Any:
    words = L.TextVectorization(vocabulary=PLANS, output_sequence_length=2, **options)
    return on(text("x", 1), words, L.Embedding(5, 2), L.Flatten(), L.Dense(1))


NUMBERS, TEXTS, IDS = numbers(2), draw(PLANS, 1), draw(range(9))
ONE_HOT = {"vocabulary": PLANS, "output_mode": "one_hot"}
REFUSED: dict[str, tuple[Callable[[], Any], dict[str, Any], str]] = {
    "in-batch scores": (
        Retrieval,
        {"example": {"id": IDS}, "loss": "categorical_crossentropy"},
        "in-batch negatives.*both towers",
    ),
    "own compute_loss": (OwnLoss, {"example": {"id": IDS}}, "in-batch negatives.*both towers"),
    "own standardization": (lambda: vectorized(standardize=lower), {"example": TEXTS}, "function of your own for text"),
    "n-grams": (lambda: vectorized(ngrams=2), {"example": TEXTS}, "n-grams"),
    "text op": (
        lambda: on(text("x", 1), L.Lambda(lower, output_shape=(1,), dtype="string"), L.StringLookup(**ONE_HOT), L.Dense(1)),
        {"example": TEXTS},
        "text of input 'x' with a function of your own",
    ),
    "hashing": (lambda: on(text("x", 1), L.Hashing(4, output_mode="one_hot"), L.Dense(1)), {"example": TEXTS}, "hashes values"),
    "text without rows": (vectorized, {}, "takes text.*example="),
    "root without rows": (lambda: on(keras.Input((2,)), L.Lambda(keras.ops.sqrt), L.Dense(1)), {}, "example rows"),
    "large computed ids": (
        lambda: on(ids("x"), L.Lambda(lambda x: x + 1), L.Embedding(2_000_001, 1), L.Dense(1)),
        {"example": IDS},
        "dense weight of 2000001 values",
    ),
    "missing input": (vectorized, {"example": {"y": TEXTS}}, "no rows for input 'x'"),
    "ragged example": (lambda: on(ids("x", 2), L.Dense(1)), {"example": {"x": [[1], [1, 2]]}}, "lists of one length"),
}


@pytest.mark.parametrize("name", REFUSED)
def test_a_refusal_names_the_true_cause(name: str, tmp_path: pathlib.Path) -> None:
    make, options, want = REFUSED[name]
    with pytest.raises(tidemill.InvalidError, match=f"(?s){want}"):
        export(make(), tmp_path / "m.graph", rows=8, verbose=False, **options)
    assert list(tmp_path.iterdir()) == []
