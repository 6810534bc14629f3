from __future__ import annotations

import json
import pickle
import subprocess
import sys
import time
import urllib.request
from pathlib import Path
from typing import Any

import numpy as np
import pyarrow as pa
import pytest
from conftest import REPOSITORY, await_version, clicks

import tidemill

FRAUD = REPOSITORY / "serving" / "modelfile" / "testdata" / "fraud.tidemill"


@pytest.fixture(autouse=True)
def _no_data_directory(binary: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TIDEMILL_DATA_DIR", str(tmp_path / "none"))


def payments(rows: int) -> pa.Table:
    """Returns payments. Each card pays one to four times in a row, and from the third payment on it is fraud."""
    rng = np.random.default_rng(1)
    turns = [(visit, k) for visit in range(rows) for k in range(rng.integers(1, 5))][:rows]
    ts = pa.array([1_700_000_000_000 + 600_000 * visit + 1000 * k for visit, k in turns], pa.timestamp("ms", "UTC"))
    cards, fraud = [f"c{visit % 20}" for visit, _ in turns], [int(k > 1) for _, k in turns]
    return pa.table({"ts": ts, "card": cards, "amount": rng.uniform(1, 30, rows) + 5 * np.array(fraud), "fraud": fraud})


@pytest.mark.parametrize("kind", ["auto", "linear", "logistic", "softmax", "fm", "mlp", "wide_deep", "deepfm", "dlrm", "dcn"])
def test_served_bits(client: tidemill.Client, binary: Path, topic: str, tmp_path: Path, kind: str) -> None:
    label = {
        "linear": "hour, type: regression, offset: 10",
        "softmax": f"hour, type: multiclass, classes: {list(range(24))}",
    }.get(kind, "clicked")
    features = (
        "{column: user}, {column: price}" if kind == "auto" else "{column: user, hash: {}}, {column: price, standardize: {}}"
    )
    client.produce(topic, clicks(300))
    job = f"model: {topic}\nstream: {{topic: {topic}}}\nlabel: {{column: {label}}}\nfeatures: [{features}]\n"
    client.submit(job + f"architecture: {{kind: {kind}}}\ngate: {{mode: off}}", until_end=True).wait(timeout=60)
    await_version(client, topic, 300)
    path, rows = tmp_path / "m.tidemill", clicks(50, seed=2)
    want = client.predict(topic, rows, version=client.export(topic, path))
    with tidemill.load(path) as model:
        for got in (model.predict(rows), model.predict(rows, replay=True)):  # the second runs `tidemill predict FILE`
            assert (got.values.tobytes(), got.values.shape) == (want.values.tobytes(), want.values.shape)
            assert (got.version, got.classes) == (want.version, want.classes)
    assert not (tmp_path / "none").exists()


def test_windows(client: tidemill.Client) -> None:
    rows = payments(200)
    with tidemill.load(FRAUD) as model:
        with pytest.raises(tidemill.InvalidError, match="aggregates are missing: card_1h.*replay=True"):
            model.predict(rows)
        given = client.features(FRAUD.with_suffix(".yaml"), rows)
        assert np.array_equal(model.predict(given), model.predict(rows, replay=True))
        assert model.evaluate(rows).auc == model.evaluate(given).auc == 1
        assert "card_1h" in model.contributions(given[:1]).columns
        server = model._server()
    assert server.process.poll() is not None
    assert not server.path.exists()


def test_bad_files(client: tidemill.Client, tmp_path: Path) -> None:
    path = tmp_path / "cut.tidemill"
    with pytest.raises(tidemill.NotFoundError, match='no version of model "absent" serves'):
        client.export("absent", path)
    with pytest.raises(tidemill.NotFoundError, match="cut.tidemill"):
        tidemill.load(path)
    path.write_bytes(FRAUD.read_bytes()[:-1])
    with pytest.raises(tidemill.CorruptError, match="^cut.tidemill: .*checksum"):
        tidemill.load(path)
    with pytest.raises(tidemill.InvalidError, match="not an exported model"):
        tidemill.load(__file__)


def test_serve_over_http(binary: Path) -> None:
    row = {"card": "c1", "amount": 12.5, "card_1h": 3}
    command = [str(binary), "serve", str(FRAUD), "--listen=127.0.0.1:0", "--serve-grace=0", "--json"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as p, tidemill.load(FRAUD) as model:
        try:
            assert p.stdout is not None
            url = "http://" + json.loads(p.stdout.readline())["http"]
            with urllib.request.urlopen(url + "/v1/models/fraud:predict", json.dumps({"instances": [row]}).encode()) as answer:
                assert np.float32(json.load(answer)["predictions"][0]) == model.predict(row)[0]
            for route in ("/v2/health/ready", "/v2/models/fraud", "/v1/models/fraud", "/metrics"):
                with urllib.request.urlopen(url + route) as answer:
                    assert answer.status == 200
        finally:
            p.terminate()
    assert p.returncode == 0


def test_an_import_with_its_own_windows_takes_over(client: tidemill.Client, topic: str) -> None:
    rows = payments(6000)
    client.produce(topic, rows[:2000], partitions=2)
    spec: dict[str, Any] = {"model": topic, "stream": {"topic": topic}, "label": {"column": "fraud", "positive": 1}}
    spec |= {"features": [{"column": "amount"}], "architecture": {"kind": "auto"}}
    client.submit(spec, until_end=True).wait(timeout=60)
    with pytest.raises(tidemill.InvalidError, match="is an exported model"):
        client.import_model(topic, FRAUD, scale="log-odds")
    version = client.import_model(topic, FRAUD).version
    assert client.explain(topic).number != version
    client.append(topic, rows[2000:])
    end = time.monotonic() + 30
    while not client.loaded(topic, version):
        assert time.monotonic() < end, client.explain(topic, version)
        time.sleep(0.05)
    served = client.predict(topic, rows[-1:], explain=True)
    assert served.made is not None
    assert served.made["card_1h"][0].as_py() > 1
    with tidemill.load(FRAUD) as model:
        assert served[0] == model.predict(rows[-1:].append_column("card_1h", served.made["card_1h"]))[0]
    client.produce(topic + "-other", rows[:10].drop_columns("amount"))
    with pytest.raises(tidemill.InvalidError, match='reads column "amount", which topic .* lacks'):
        client.import_model(topic + "-other", FRAUD, topic=topic + "-other")


def test_pickles_outlive_their_process(tmp_path: Path) -> None:
    pytest.importorskip("sklearn")
    code = """
import pickle, sys, numpy as np, tidemill
from tidemill.sklearn import TidemillRegressor
X = np.random.default_rng(1).normal(size=(800, 1))
learned = tidemill.learn({"x": X[:, 0], "y": np.where(X[:, 0] > 0, "up", "down")}, label="y")
fitted = TidemillRegressor(epochs=1).fit(X, 5 * X[:, 0] + 100)
learned.save("learned.tidemill")
fitted.save("fitted.tidemill")
pickle.dump((X, learned, learned.predict(X).values, fitted, fitted.predict(X)), sys.stdout.buffer)
"""
    done = subprocess.run([sys.executable, "-c", code], cwd=tmp_path, check=True, stdout=subprocess.PIPE, timeout=120)
    X, learned, probabilities, fitted, numbers = pickle.loads(pickle.dumps(pickle.loads(done.stdout)))
    assert np.array_equal(learned.predict(X), probabilities)
    assert np.array_equal(tidemill.load(tmp_path / "learned.tidemill").predict(X), probabilities)
    assert list(learned.classify({"x": [-2.0, 2.0]})) == ["down", "up"]
    assert np.array_equal(fitted.predict(X), numbers)
    assert np.allclose(tidemill.load(tmp_path / "fitted.tidemill").predict(X).values * fitted.y_scale_ + fitted.y_mean_, numbers)
    with pytest.raises(tidemill.InvalidError, match="has no node"):
        learned.job.status()
    with pytest.raises(tidemill.NotFoundError, match="another process"):
        fitted.partial_fit(X, X[:, 0])


@pytest.mark.parametrize("learn_rows", [100, 100_000])
def test_weights_of_a_file(
    client: tidemill.Client, node: tidemill.LocalNode, topic: str, tmp_path: Path, learn_rows: int
) -> None:
    """The file has the snapshot's rows, also for features whose ids depend on what they have learned, or are still learning."""
    client.produce(topic, clicks(600))
    features = [
        {"column": "user"},
        {"column": "price", "bucketize": {"quantiles": 4, "learn_rows": learn_rows}},
        {"column": "hour", "vocabulary": {"learn_rows": learn_rows}},
    ]
    job = {"model": topic, "stream": {"topic": topic}, "label": {"column": "clicked"}, "features": features}
    client.submit(job | {"architecture": {"kind": "deepfm", "dim": 4}, "gate": {"mode": "off"}}, until_end=True).wait(timeout=120)
    await_version(client, topic, 600)
    client.export(topic, tmp_path / "m.tidemill")
    snapshot = tidemill.load_snapshot(node.data_dir, job=topic)
    with tidemill.load(tmp_path / "m.tidemill") as model:
        asked: dict[str, list[Any]] = {"user": ["u1", "u2"], "price": [-2.0, 2.0], "hour": [3, 4]}
        for feature, values in asked.items():
            got = model.weights_of(feature, values)
            assert got.shape == (2, 5)
            assert np.isfinite(got).all()
            assert np.array_equal(got, snapshot.weights_of(feature, values, served=True))
        assert np.isnan(model.weights_of("user", ["never"])).all()
        with pytest.raises(tidemill.InvalidError, match="no feature"):
            model.weights_of("shop", ["a"])


def test_auto_has_no_weights_per_value(client: tidemill.Client) -> None:
    model = client.learn(clicks(2000), label="clicked", model="no-embeddings")._exported()
    with model, pytest.raises(tidemill.InvalidError, match="auto"):
        model.weights_of("user", ["u1"])
