"""Backtests of tables, and of a cluster's jobs and topics."""

from __future__ import annotations

from datetime import datetime, timedelta, timezone
from pathlib import Path
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

import tidemill

BEGIN = datetime(2026, 5, 4, tzinfo=timezone.utc)


def stream(n: int = 6000) -> pa.Table:
    rng = np.random.default_rng(1)
    x, noise = rng.normal(size=n), rng.normal(size=n)
    times = pa.array([BEGIN + timedelta(minutes=i) for i in range(n)], pa.timestamp("us", "UTC"))
    return pa.table({"ts": times, "x": x, "noise": noise, "y": (rng.random(n) < 1 / (1 + np.exp(-3 * x))).astype(np.int64)})


def job(name: str, column: str, kind: str = "logistic") -> dict[str, Any]:
    features = [{"column": column}]
    return {
        "model": name,
        "stream": {"topic": name},
        "label": {"column": "y"},
        "features": features,
        "architecture": {"kind": kind},
    }


def test_alerts_are_those_of_the_written_predictions(binary: Path, tmp_path: Path) -> None:
    output = tmp_path / "scored.parquet"
    r = tidemill.backtest(job("m", "x"), stream(), start="50%", delay="1h", share=[0.05, 0.2], output=output)
    scored = pq.read_table(output)
    y, p = scored["y"].to_numpy(), scored["prediction"].to_numpy()
    c = r.all.contenders["job1.yaml"]
    assert (len(y), y.sum()) == (r.all.rows, c.positives)
    assert c.auc == pytest.approx((p[y == 1, None] > p[y == 0]).mean(), abs=1e-3)
    assert list(c.alerts) == [0.05, 0.2]
    alerts = c.alerts[0.2]
    assert alerts is not None
    assert alerts.precision == pytest.approx(y[p >= alerts.at].mean(), abs=5e-3)
    assert all(period.contenders["job1.yaml"].average_precision for period in r.periods)


def test_a_table_needs_no_node(binary: Path, tmp_path: Path) -> None:
    page = tmp_path / "backtest.html"
    statement = "CREATE MODEL m AS SELECT x, y AS label FROM t"
    start = BEGIN + timedelta(days=1)
    r = tidemill.backtest([job("m", "noise"), statement], stream(), start=start, delay=timedelta(hours=2), period="1d", html=page)
    assert (r.metric, r.delay, r.all.first, r.all.rows) == ("log_loss", "2h", start, 6000 - 1440)
    assert [p.rows for p in r.periods] == [1440, 1440, 1440, 240]
    blind, good = r.all.contenders["job1.yaml"], r.all.contenders["job2.sql"]
    assert blind.constant_share > 0.9
    assert good.loss < 0.6 * r.all.constant
    interval = good.against["job1.yaml"].interval
    assert interval is not None
    assert interval[0] < good.loss - blind.loss < interval[1] < 0
    assert r.periods[-1].contenders["job2.sql"].against["constant"].interval is None
    assert "<svg" in page.read_text(encoding="utf-8")
    with pytest.raises(tidemill.InvalidError, match="not a label delay"):
        tidemill.backtest(statement, stream(), delay="soon")


@pytest.mark.parametrize("kind", ["logistic", "auto"])
def test_a_backtest_trains_as_a_node_does(client: tidemill.Client, topic: str, kind: str) -> None:
    table = stream()
    client.produce(topic, table[:4000])
    client.submit(job(topic, "x", kind), until_end=True).wait()
    served = client.evaluate(topic, table[4000:], version=client.versions(topic)[-1].number).log_loss
    r = client.backtest(topic, table, start=4000, delay="forever")
    assert r.all.contenders[topic].loss == pytest.approx(served, rel=1e-5)
    assert client.backtest(topic, start="50%").all.rows == 2000
