"""Serves a Keras model with several outputs: by name, in a pipe, in evaluations, from an exported file, and with live updates."""

from __future__ import annotations

import json
import os
import subprocess
import time
import urllib.request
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

L = keras.layers
PATIENCE = 240.0  # time limit for each wait, in seconds
OUTPUTS = ["clicked", "bought", "vector"]


def views(n: int, seed: int) -> pa.Table:
    """Returns rows whose even items are clicked often. Only clicked rows have the label bought, which is true for cheap items."""
    rng = np.random.default_rng(seed)
    item, price = rng.integers(0, 20, n), rng.normal(size=n)
    clicked = rng.random(n) < np.where(item % 2 == 0, 0.8, 0.2)
    bought = pa.array((price < 0).astype(int), mask=~clicked)
    return pa.table({"item": item, "price": price, "clicked": clicked.astype(int), "bought": bought})


def model() -> Any:
    keras.utils.set_random_seed(1)
    item, price = keras.Input((), name="item", dtype="int32"), keras.Input((1,), name="price")
    vector = L.Dense(4, name="vector")(L.Concatenate()([L.Embedding(20, 4, name="items")(item), price]))
    clicked, bought = (L.Dense(1, activation="sigmoid", name=name)(vector) for name in OUTPUTS[:2])
    made = keras.Model([item, price], [clicked, bought, vector])
    made.compile(loss=["binary_crossentropy", "binary_crossentropy", None])
    return made


def until(true: Callable[[], Any], what: str) -> None:
    end = time.monotonic() + PATIENCE
    while not true():
        assert time.monotonic() < end, f"after {PATIENCE:g} s it is not true that {what}"
        time.sleep(0.05)


@pytest.fixture(scope="module")
def shop(binary: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[tidemill.LocalNode]:
    """A node whose job shop has trained the model on a backlog, and keeps running."""
    with_engine(binary)
    graph = tidemill.keras.export(model(), tmp_path_factory.mktemp("graph") / "shop.graph", verbose=False)
    with tidemill.local(binary=binary) as node:
        node.client.produce("views", views(20_000, 1), partitions=1)
        job = node.client.submit(
            {
                "model": "shop",
                "stream": {"topic": "views"},
                "label": {"column": "clicked"},
                "features": [{"column": "item", "hash": {}}, {"column": "price"}],
                "architecture": graph.architecture,
            }
        )
        job.wait(examples=20_000, champion=1, timeout=PATIENCE)
        yield node


def outputs_of(answer: tidemill.Predictions) -> dict[str, Any]:
    assert answer.outputs is not None
    return {name: np.array(answer.outputs[name].to_pylist()) for name in answer.outputs.column_names}


def test_each_output_has_its_own_values(shop: tidemill.LocalNode) -> None:
    rows = views(600, 2).select(["item", "price"])
    answer = shop.client.predict("shop", rows)
    got = outputs_of(answer)
    assert list(got) == OUTPUTS
    assert np.array_equal(got["clicked"], answer.values)
    assert np.mean((got["bought"] > 0.5) == (rows["price"].to_numpy() < 0)) > 0.9
    # The logit of bought is a linear function of the vector, so both must belong to the same rows.
    sure = np.abs(got["bought"] - 0.5) < 0.49
    features = np.column_stack([got["vector"], np.ones(len(rows))])[sure]
    logits = np.log(got["bought"][sure] / (1 - got["bought"][sure]))
    assert np.abs(features @ np.linalg.lstsq(features, logits, rcond=None)[0] - logits).max() < 1e-2


def test_all_entrances_agree(shop: tidemill.LocalNode, binary: Path, tmp_path: Path) -> None:
    rows = views(3, 3)
    version = shop.client.export("shop", tmp_path / "shop.tidemill")
    with tidemill.load(tmp_path / "shop.tidemill") as exported:
        want = outputs_of(exported.predict(rows))
        replayed = outputs_of(exported.predict(rows, replay=True))
    pyarrow.csv.write_csv(rows, tmp_path / "rows.csv")
    command = [str(binary), "predict", f"shop@{version}", "--file", str(tmp_path / "rows.csv"), "--data-dir", str(shop.data_dir)]
    printed = subprocess.run([*command, "--json"], check=True, capture_output=True, text=True).stdout
    table = subprocess.run(command, check=True, capture_output=True, text=True).stdout.splitlines()
    assert table[0].split() == ["PREDICTION", "CLICKED", "BOUGHT", "VECTOR", "VERSION"]
    assert len(table) == 4

    http = json.loads((Path(shop.data_dir) / "node.json").read_text())["http"]
    body = json.dumps({"instances": rows.select(["item", "price"]).to_pylist()}).encode()
    with urllib.request.urlopen(f"http://{http}/v1/models/shop/versions/{version}:predict", body) as response:
        posted = json.load(response)["predictions"]
    for name in OUTPUTS:
        assert np.allclose(replayed[name], want[name], atol=1e-5)
        assert np.allclose([json.loads(line)[name] for line in printed.splitlines()], want[name], atol=1e-5)
        assert np.allclose([row[name] for row in posted], want[name], atol=1e-5)


def test_a_pipe_writes_each_output(shop: tidemill.LocalNode) -> None:
    rows = views(200, 4).select(["item", "price"])
    shop.client.produce("requests", rows, partitions=1)
    pipe = shop.client.submit("INSERT INTO scored SELECT price, PREDICT(shop) AS p FROM requests", until_end=True)
    pipe.wait(timeout=PATIENCE)
    scored = shop.client.read("scored")
    assert scored["p_clicked"] == scored["p"]
    assert np.mean((scored["p_bought"].to_numpy() > 0.5) == (scored["price"].to_numpy() < 0)) > 0.9
    assert np.shape(scored["p_vector"].to_pylist()) == (200, 4)


def test_an_output_is_evaluated_by_its_own_label(shop: tidemill.LocalNode) -> None:
    rows = views(1000, 5)
    judged = shop.client.evaluate("shop", rows.drop_columns(["bought"]))
    assert judged.rows == 1000
    assert any("bought" in note for note in judged.notes)
    bought = shop.client.evaluate("shop", rows.drop_columns(["clicked"]), output="bought")
    assert bought.rows == 1000 - rows["bought"].null_count
    assert bought.auc is not None
    assert bought.auc > 0.95
    with pytest.raises(tidemill.InvalidError, match="clicked, bought, vector"):
        shop.client.evaluate("shop", rows, output="sold")


def test_new_rows_change_the_answers_before_the_next_version(shop: tidemill.LocalNode) -> None:
    row = {"item": 2, "price": 0.1}

    def differs_from_the_stored_version() -> bool:
        shop.client.append("views", views(50, 6))
        live = shop.client.predict("shop", row)
        stored = shop.client.predict("shop", row, version="champion")
        return live.version == stored.version and outputs_of(live)["bought"][0] != outputs_of(stored)["bought"][0]

    until(differs_from_the_stored_version, "live updates answer")


@pytest.mark.parametrize("waiter", ["python", "program"])
def test_the_last_version_answers_after_a_wait(waiter: str, shop: tidemill.LocalNode, binary: Path, tmp_path: Path) -> None:
    graph = tidemill.keras.export(model(), tmp_path / "shop.graph", verbose=False)
    spec = {"model": waiter, "stream": {"topic": "views"}, "label": {"column": "clicked"}, "architecture": graph.architecture}
    job = shop.client.submit(spec, until_end=True)
    if waiter == "python":
        job.wait(timeout=PATIENCE)
    else:
        subprocess.run([str(binary), "job", waiter, "wait", "--data-dir", str(shop.data_dir)], check=True, capture_output=True)
    assert shop.client.predict(waiter, {"item": 2, "price": 0.1}).version == job.status().champion
