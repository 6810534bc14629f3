"""Evaluation agrees with scikit-learn, and explanations name classes and words."""

from __future__ import annotations

from typing import Any

import numpy as np
import pytest

import tidemill

pd = pytest.importorskip("pandas")
metrics = pytest.importorskip("sklearn.metrics")


def trained(client: tidemill.Client, topic: str, frame: Any, **spec: Any) -> int:
    """Trains a model on a frame, labels its last version `last`, and returns that version's number."""
    client.produce(topic, frame, partitions=3)
    job = client.submit({"model": topic, "stream": {"topic": topic}, "gate": {"mode": "off"}, **spec}, until_end=True)
    job.wait()
    version = job.versions()[-1].number
    client.label(topic, "last", version)
    return version


def test_rare_events(client: tidemill.Client, topic: str) -> None:
    rng = np.random.default_rng(3)
    frame = pd.DataFrame({"x": rng.normal(size=30000).round(2)})
    frame["y"] = (2 * frame.x - 7 + rng.logistic(size=len(frame)) > 0).astype(int)
    spec = {"label": {"column": "y"}, "features": [{"column": "x"}], "architecture": {"kind": "logistic"}}
    version = trained(client, topic, frame[:20000], **spec)
    later = frame[20000:].rename(columns={"y": "truth"})
    got = client.evaluate(topic, later, version=version, label="truth", by="x", precision=0.3, recall=0.9, share=0.01)
    y, p = later.truth.to_numpy(), client.predict(topic, later, version="last").values.astype(float)

    assert got.auc == pytest.approx(metrics.roc_auc_score(y, p), abs=1e-12)
    assert got.average_precision == pytest.approx(metrics.average_precision_score(y, p), abs=1e-12)
    precision, recall, at = metrics.precision_recall_curve(y, p)
    rate, _, roc_at = metrics.roc_curve(y, p, drop_intermediate=False)
    assert 20 < len(got.curve) <= 202
    for t in got.curve:
        i, k = list(at).index(t.at), list(roc_at).index(t.at)
        assert (t.precision, t.recall, t.false_positive_rate) == pytest.approx((precision[i], recall[i], rate[k]), abs=1e-12)
    for t in (t for t in got.chosen.values() if t is not None):
        flagged = p >= t.at
        assert (t.precision, t.recall, t.share) == pytest.approx((y[flagged].mean(), flagged[y == 1].mean(), flagged.mean()))
    by_precision, by_recall, by_share = (got.chosen[name] for name in ("precision", "recall", "share"))
    assert by_precision
    assert by_precision.recall == pytest.approx(recall[precision >= 0.3].max())
    assert by_recall
    assert by_recall.at < 0.1
    assert by_recall.recall == pytest.approx(recall[recall >= 0.9].min())
    assert by_share
    assert 0.008 < by_share.share <= 0.01

    assert len(got.figures["slices"]) == 10
    for group in got.figures["slices"]:
        inside = later.x.between(group["from"], group["to"]).to_numpy()
        assert (group["rows"], group["positives"]) == (inside.sum(), y[inside].sum())
        assert group["log_loss"] == pytest.approx(metrics.log_loss(y[inside], p[inside], labels=[0, 1]))
        constant = np.full(inside.sum(), y[inside].mean())
        assert group["constant_log_loss"] == pytest.approx(metrics.log_loss(y[inside], constant, labels=[0, 1]), abs=1e-12)


def test_windows_of_a_frame(client: tidemill.Client, topic: str) -> None:
    """A frame gives the same result as the topic, whatever the order of its rows and the types of its columns."""
    rng = np.random.default_rng(4)
    n = 3000
    frame = pd.DataFrame({"card": rng.integers(40, size=n).astype(str), "amount": rng.integers(1, 9, size=n).astype(float)})
    frame["ts"] = pd.Timestamp("2026-01-01", tz="UTC") + pd.to_timedelta(np.arange(n) * 60, unit="s")
    frame["y"] = (frame.groupby("card").ts.diff() < pd.Timedelta("20min")).astype(int)
    version = trained(
        client,
        topic,
        frame[:2000],
        label={"column": "y"},
        time={"column": "ts"},
        columns=[
            {"name": "n", "count": "*", "by": ["card"], "within": "20m"},
            {"name": "spent", "sum": "amount * 2", "by": ["card"], "within": "1h"},
        ],
        features=[{"column": "n"}, {"column": "spent"}],
        architecture={"kind": "logistic"},
    )
    later = frame[2000:]
    client.produce(topic, later)
    want = client.evaluate(topic, topic, version=version)
    assert want.rows == 1000
    assert want.auc
    assert want.auc > 0.9
    other_types = later.assign(amount=later.amount.astype(int), ts=later.ts.dt.strftime("%Y-%m-%dT%H:%M:%SZ"))
    for rows in later, other_types, later.sample(frac=1, random_state=1):
        assert client.evaluate(topic, rows, version=version).log_loss == pytest.approx(want.log_loss, abs=1e-9)
    importance = {c.column: c.importance for c in client.importance(topic, later, version=version).columns}
    assert importance["card"] > 0.05
    assert importance["n"] > 0.05


def test_classes_and_words(client: tidemill.Client, topic: str) -> None:
    rng = np.random.default_rng(5)
    keys = {"billing": "invoice", "shipping": "parcel", "login": "password"}
    teams = rng.choice(list(keys), size=3000)
    texts = [" ".join(rng.permutation([keys[t], *(f"w{k}" for k in rng.integers(30, size=4))])) for t in teams]
    trained(
        client,
        topic,
        pd.DataFrame({"text": texts, "team": teams}),
        label={"column": "team", "type": "multiclass", "classes": list(keys)},
        features=[{"column": "text", "multi_hot": {"words": True}}],
        architecture={"kind": "softmax"},
    )
    got = client.contributions(topic, pd.DataFrame({"text": ["w1, my PARCEL w2 w1!", ""]}), version="last", words=True)
    assert got.classes == tuple(keys)
    assert sorted(word for _, word, _ in got.words[0]) == ["my", "parcel", "w1", "w2"]
    assert got.words[1] == ()
    column, word, by_class = got.words[0][0]
    assert (column, word, got.classes[np.argmax(by_class)]) == ("text", "parcel", "shipping")
    assert np.sum([c for _, _, c in got.words[0]], axis=0) == pytest.approx(got.scores[0] - got.scores[1], abs=1e-4)


@pytest.mark.parametrize("label", ["liked", "stars"])
def test_ndcg_equals_scikit_learns(client: tidemill.Client, label: str) -> None:
    rng = np.random.default_rng(3)
    item = rng.integers(0, 40, 6000)
    stars = np.clip(item / 10 + rng.normal(0, 1, 6000), 0, 5).round(1)
    labels = {"stars": stars, "liked": (stars > 3.5).astype(int)}
    rows = pd.DataFrame({"user_id": rng.integers(0, 100, 6000), "item": [f"i{i}" for i in item], label: labels[label]})
    model, new = client.learn(rows[:4000], label=label), rows[4000:]
    new = new.assign(model=model.predict(new).values)
    new["popular"] = new.groupby("item")[label].transform("sum") - new.groupby(["item", "user_id"])[label].transform("sum")
    groups = [g for _, g in new.groupby("user_id") if len(g) > 1 and g[label].any()]

    got = model.evaluate(new, by="user_id")
    ranking = got.figures["ranking"]
    assert len(got.figures["slices"]) == 100, "ids are not binned"
    assert (ranking["groups"], ranking["item"], ranking["ndcg"]) == (len(groups), "item", got.ndcg)
    for scores, own in (("model", ranking), ("popular", ranking["most_popular"])):
        for key, k in (("ndcg", None), ("ndcg_at_10", 10)):
            want = np.mean([metrics.ndcg_score([g[label]], [g[scores]], k=k) for g in groups])
            assert own[key] == pytest.approx(want, abs=1e-9 if scores == "model" else 1e-3)
