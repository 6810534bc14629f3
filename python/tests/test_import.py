"""Imports of models that other libraries trained."""

import re
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

import tidemill

FILE = Path(__file__).parents[2] / "internal" / "compute" / "foreign" / "testdata" / "lightgbm_binary.txt"


def payments(n: int, seed: int) -> pd.DataFrame:
    """Returns rows like the training data of the model file, with labels that follow the model's largest effects."""
    rng = np.random.default_rng(seed)
    frame: pd.DataFrame = pd.DataFrame(
        {"amount": rng.lognormal(3, 1, n), "age": rng.integers(18, 80, n).astype(float), "score": rng.normal(size=n)}
    )
    frame["country"], frame["plan"] = rng.choice(["de", "fr", "it", "us"], n), rng.choice([1, 2, 5], n)
    frame["y"] = (np.log(frame.amount) - 3 + frame.score + 2 * (frame.country == "it") > 0.5).astype(int)
    return frame


def test_a_file_becomes_a_version_that_serves(client: tidemill.Client, command: Callable[..., str]) -> None:
    client.append("imported", payments(500, 1))
    made = client.import_model("from-file", FILE, topic="imported", label="y")
    assert (made.model, made.version, made.against) == ("from-file", 1, 0)
    assert made.joins["amount"] == "amount"
    assert len(made.answers) == 3
    client.append("imported", payments(1500, 2))
    end = time.monotonic() + 60
    while not any(v.serves for v in client.versions("from-file")):
        assert time.monotonic() < end, client.versions("from-file")
        time.sleep(0.1)
    assert client.versions("from-file")[0].decision == "published"
    while not ((recent := client.versions("from-file")[0].recent) and recent.rows == 1500):
        assert time.monotonic() < end, recent
        time.sleep(0.1)
    assert re.search(rf"AUC\n\S*1 +1,500 +{recent.loss:.4g} ", command("versions", "from-file"))
    with pytest.raises(tidemill.InvalidError, match="has versions"):
        client.import_model("from-file", FILE, topic="imported", label="y")
    with pytest.raises(tidemill.InvalidError, match="cannot be imported as it is"):
        client.import_model("from-file", object())


def test_a_rival_is_listed_beside_the_job(client: tidemill.Client, command: Callable[..., str]) -> None:
    client.append("contested", payments(1000, 3))
    job = {"model": "contested", "stream": {"topic": "contested"}, "label": {"column": "y"}, "architecture": {"kind": "logistic"}}
    client.submit(job | {"features": [{"column": "score"}]}, until_end=True).wait(timeout=120)
    rival = client.submit({k: v for k, v in job.items() if k != "architecture"}, until_end=True, rival_of="contested")
    assert rival.name == "contested-rival"
    rival.wait(timeout=120)
    end = time.monotonic() + 120
    while not any(c.kind == "rival" and c.version == rival.status().champion for c in client.rivals("contested")):
        assert time.monotonic() < end, client.rivals("contested")
        time.sleep(0.1)
    client.append("contested", payments(2000, 4))
    while not any(c.kind == "rival" and c.serves and c.recent for c in client.rivals("contested")):
        assert time.monotonic() < end, client.rivals("contested")
        time.sleep(0.1)
    own, other = client.rivals("contested")
    assert own.recent is not None
    assert other.recent is not None
    assert other.recent.loss < own.recent.loss
    assert client.explain("contested").copy_of == other.version
    assert re.search(r"contested-rival ← +rival .* serves as version", command("rivals", "contested"))


def test_figures_of_a_booster_that_does_not_serve(client: tidemill.Client) -> None:
    lightgbm, metrics = pytest.importorskip("lightgbm"), pytest.importorskip("sklearn.metrics")
    old, new, columns = payments(2000, 5), payments(3000, 6), ["amount", "age"]
    client.append("followed", old)
    client.submit({"model": "followed", "stream": {"topic": "followed"}, "label": {"column": "y"}}, until_end=True).wait()
    booster = lightgbm.LGBMClassifier(n_jobs=1, verbose=-1).fit(old[columns], old.y)
    made = client.import_model("followed", booster)
    client.append("followed", new)
    began = time.monotonic()
    while not ((v := client.explain("followed", made.version)).recent and v.recent.rows == len(new)):
        assert time.monotonic() < began + 120, v
        time.sleep(0.1)
    print(f"after {time.monotonic() - began:.1f} s: {v.recent}")
    p = booster.predict_proba(new[columns])[:, 1]
    assert (v.serves, v.decision) == (False, "rejected")
    assert v.recent.loss == pytest.approx(metrics.log_loss(new.y, p), rel=1e-5)
    assert v.recent.auc == pytest.approx(metrics.roc_auc_score(new.y, p), rel=1e-5)


def test_the_nightly_example(binary: Path) -> None:
    pytest.importorskip("lightgbm")
    pytest.importorskip("sklearn")
    script = Path(__file__).parents[2] / "examples" / "nightly" / "run.py"
    out = subprocess.run([sys.executable, str(script)], check=True, capture_output=True, text=True, timeout=600).stdout
    print(out)
    night, rows, _, corrected = out.splitlines()[-1].split()
    assert (night, rows) == ("5", "30,208")
    assert float(corrected) < 0.315


def test_a_fitted_pipeline_with_texts(client: tidemill.Client) -> None:
    pytest.importorskip("skl2onnx")
    from sklearn.compose import make_column_transformer
    from sklearn.linear_model import LogisticRegression
    from sklearn.pipeline import make_pipeline
    from sklearn.preprocessing import OneHotEncoder, StandardScaler

    rows = payments(500, 7)
    x = rows.drop(columns="y")
    encode = make_column_transformer((StandardScaler(), ["amount", "score"]), (OneHotEncoder(), ["country", "plan"]))
    pipeline = make_pipeline(encode, LogisticRegression()).fit(x, rows.y)
    client.append("piped", rows)
    made = client.import_model("piped", pipeline, topic="piped", label="y")
    assert list(made.joins.values()) == ["amount", "score", "country", "plan"]
    assert made.answers == pytest.approx(pipeline.predict_proba(x[:3])[:, 1], abs=1e-5)


def test_a_fitted_xgboost_model(client: tidemill.Client) -> None:
    xgboost = pytest.importorskip("xgboost")
    rows = payments(500, 8)
    x = rows[["score", "country"]].astype({"country": "category"})
    model = xgboost.XGBClassifier(n_estimators=5, enable_categorical=True, n_jobs=1).fit(x, rows.y)
    client.append("boosted", rows)
    made = client.import_model("boosted", model, topic="boosted", label="y")
    assert made.answers == pytest.approx(model.predict_proba(x[:3])[:, 1], abs=1e-5)
