"""Contributions equal those of the package shap, on the same model and background. Skipped if shap is not installed."""

from __future__ import annotations

from typing import Any

import numpy as np
import pytest

import tidemill

shap = pytest.importorskip("shap")
pd = pytest.importorskip("pandas")

COLUMNS = ["age", "income", "visits", "noise", "debt"]
OTHERS = 64  # number of background rows


def people(rows: int) -> Any:
    """Returns rows whose label depends on a sum of columns and on a product of two columns."""
    rng = np.random.default_rng(7)
    frame = pd.DataFrame(rng.normal(size=(rows, len(COLUMNS))), columns=COLUMNS)
    score = 2 * frame.age - frame.income + 1.5 * frame.visits * frame.debt
    frame["buys"] = (score + rng.logistic(size=rows) > 0).astype(int)
    return frame


@pytest.mark.parametrize(
    ("architecture", "within"),
    [({"kind": "logistic"}, 1e-4), ({"kind": "mlp", "hidden": [32, 16]}, 0.03)],
    ids=["linear", "deep"],
)
def test_contributions_are_those_of_shap(client: tidemill.Client, topic: str, architecture: Any, within: float) -> None:
    frame = people(6000)
    client.produce(topic, frame, partitions=1)
    spec = {
        "model": topic,
        "stream": {"topic": topic},
        "label": {"column": "buys"},
        "features": [{"name": c, "column": c} for c in COLUMNS],
        "architecture": architecture,
    }
    job = client.submit(spec, until_end=True)
    job.wait()
    # Warm-start the model on a topic with so few rows that all of them form the background.
    trained, topic = f"{topic}@{job.versions()[-1].number}", f"{topic}-few"
    client.produce(topic, frame.head(OTHERS), partitions=1)
    job = client.submit(
        {**spec, "model": topic, "stream": {"topic": topic, "from": "earliest"}}, until_end=True, start_from=trained, yes=True
    )
    job.wait()
    client.label(topic, "asked", job.versions()[-1].number)  # a labelled version stays loaded even if it does not serve
    asked = frame[COLUMNS].iloc[-40:]
    got = client.contributions(topic, asked, version="asked")

    def score(x: Any) -> Any:
        p = client.predict(topic, pd.DataFrame(x, columns=COLUMNS), version="asked").values.astype(float)
        return np.log(p) - np.log1p(-p)

    masker = shap.maskers.Independent(frame[COLUMNS].head(OTHERS).to_numpy(), max_samples=OTHERS)
    want = shap.explainers.Exact(score, masker)(asked.to_numpy())
    assert got.base == pytest.approx(want.base_values[0], abs=1e-4)
    scale = np.abs(want.values).max()
    assert np.abs(got.values - want.values).max() < within * scale
    total, reference = np.abs(got.values).mean(axis=0), np.abs(want.values).mean(axis=0)
    assert list(np.argsort(-total)) == list(np.argsort(-reference))
    first = np.abs(got.values).argmax(axis=1) == np.abs(want.values).argmax(axis=1)
    close = np.diff(np.sort(np.abs(want.values), axis=1)[:, -2:], axis=1)[:, 0] < 2 * within * scale
    assert np.all(first | close)
