"""Ranking models from end to end: a history, shared ids, attention, a vector, and one user with many candidates."""

from __future__ import annotations

import os
import statistics
import time
from pathlib import Path

import numpy as np
import pyarrow as pa
import pytest

import tidemill

JOB = """
model: {name}
stream: {{topic: {name}}}
label: {{column: clicked}}
time: {{column: ts}}
columns: [{{name: history, recent: item, n: {n}, by: [user], within: 30d}}]
features:
  - {{column: item, hash: {{}}}}
  - {{column: history, multi_hot: {{attend: item}}, ids: item}}
  - {{column: taste}}
architecture: {{kind: deepfm, dim: 32}}
gate: {{mode: "off"}}
"""
BEGIN, ROWS, USERS = 1_777_000_000, 12_000, 40
TASTE = [0.5, 0.25, -1.0]


def train(client: tidemill.Client, folder: Path, name: str, n: int, items: int) -> tuple[pa.Table, list[list[str]]]:
    """Trains on users who click their last `n` items, more so if `taste[0]` is high. Returns the rows and the histories."""
    r = np.random.default_rng(63)
    seen: list[list[str]] = [[] for _ in range(USERS)]
    rows = []
    for i in range(ROWS):
        user, item, taste = int(r.integers(USERS)), f"i{r.integers(items)}", r.normal(size=3)
        logit = (2 if item in seen[user] else -2) + taste[0]
        rows.append(
            {"ts": BEGIN + i, "user": f"u{user}", "item": item, "taste": taste.tolist(), "clicked": int(r.logistic() < logit)}
        )
        seen[user] = [item, *seen[user]][:n]
    table = pa.Table.from_pylist(rows)
    client.produce(name, table, partitions=4)
    (folder / "job.yaml").write_text(JOB.format(name=name, n=n))
    client.submit(folder / "job.yaml", until_end=True).wait(timeout=120)
    return table, seen


def test_one_user_and_many_candidates(client: tidemill.Client, topic: str, tmp_path: Path) -> None:
    table, seen = train(client, tmp_path, topic, 5, 20)
    items = [f"i{k}" for k in range(20)]
    context = {"user": "u3", "ts": BEGIN + ROWS, "taste": TASTE}
    once = client.predict(topic, pa.table({"item": items}), context=context, explain=True)
    each = client.predict(topic, [{"item": item, **context} for item in items])
    np.testing.assert_array_equal(once.values, each.values)
    assert once.made is not None
    assert once.made["history"].to_pylist() == [seen[3]] * len(items)
    best = [items[k] for k in np.argsort(-once.values)]
    assert set(best[: len(set(seen[3]))]) == set(seen[3])

    low = client.predict(topic, pa.table({"item": items}), context={**context, "taste": [-2.0, 0.25, -1.0]})
    assert (low.values < once.values).all()
    with pytest.raises(tidemill.InvalidError, match="3"):
        client.predict(topic, pa.table({"item": items}), context={**context, "taste": [1.0, 2.0]})
    with pytest.raises(tidemill.InvalidError, match="both have a column 'user'"):
        client.predict(topic, pa.table({"item": ["i1"], "user": ["u1"]}), context=context)

    got = client.evaluate(topic, table, by="user")
    assert got.group_auc is not None
    assert got.group_auc > 0.85

    client.export(topic, tmp_path / "model.tidemill")
    with tidemill.load(tmp_path / "model.tidemill") as exported:
        given = exported.predict(pa.table({"item": items}), context={**context, "history": seen[3]})
    np.testing.assert_allclose(given.values, once.values, rtol=1e-5)


@pytest.mark.skipif(os.environ.get("TIDEMILL_TEST_LONG") != "1", reason="it measures time; make full runs it")
def test_500_candidates_take_10_ms_on_one_core(binary: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("GOMAXPROCS", "1")
    with tidemill.local(binary=binary) as node:
        train(node.client, tmp_path, "rank", 50, 1000)
        candidates, took = pa.table({"item": [f"i{k}" for k in range(500)]}), []
        for k in range(300):
            began = time.perf_counter()
            node.client.predict(
                "rank", candidates, context={"user": f"u{k % USERS}", "ts": BEGIN + ROWS, "taste": TASTE}, batch_rows=500
            )
            took.append(1000 * (time.perf_counter() - began))
    print(f"median {statistics.median(took):.1f} ms, 99th percentile {np.percentile(took, 99):.1f} ms")
    assert statistics.median(took) <= 10
