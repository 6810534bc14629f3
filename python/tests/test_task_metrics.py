from __future__ import annotations

import math
from pathlib import Path

import tidemill

JOB = "model: ring\nstream: {topic: ring, from: earliest}\nrecommend: {column: item, by: [user]}\n"


def ring(path: Path, first: int, end: int) -> Path:
    """Writes a log in which each of 20 users walks along a ring of 50 items."""
    rows = (f"{1767225600 + 20 * k},u{k % 20},i{(k // 20 + 7 * (k % 20)) % 50}\n" for k in range(first, end))
    path.write_text("time,user,item\n" + "".join(rows), encoding="utf-8")
    return path


def test_results_have_the_metrics_of_recommendations(node: tidemill.LocalNode, tmp_path: Path) -> None:
    log = ring(tmp_path / "ring.csv", 0, 2000)
    model = node.client.learn(log, recommend="item", by="user")
    evaluation = node.client.evaluate(model.model, ring(tmp_path / "later.csv", 2000, 2200))
    backtest = tidemill.backtest(JOB, log, start="70%").all
    (contender,) = backtest.contenders.values()
    served = model.job.status().served
    assert served is not None
    assert model.served is not None
    for metrics in (model.served.metrics, served.metrics, evaluation.metrics, contender.metrics):
        assert metrics["hit_rate_at_10"].value > 0.95 > 0.5 > metrics["hit_rate_at_10"].baseline
        assert {"ndcg_at_10", "catalogue_coverage"} <= metrics.keys()
    assert evaluation.accuracy is None
    assert evaluation.log_loss is not None
    assert evaluation.baseline_log_loss is not None
    assert evaluation.log_loss < evaluation.baseline_log_loss
    assert list(contender.against) == ["recent popularity"]
    assert backtest.baseline == backtest.constant
    assert math.isnan(backtest.last_label)
