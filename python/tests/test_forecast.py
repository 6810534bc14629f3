from __future__ import annotations

import json
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import numpy as np
import pytest

import tidemill
from tidemill.errors import InvalidError

pd = pytest.importorskip("pandas")

DAYS = 300


def sales(first: int, end: int) -> Any:
    """Returns growing daily series of three stores, one series after another."""
    day, store = np.tile(np.arange(first, end), 3), np.repeat(np.arange(3), end - first)
    sold = 100 * (store + 1) + 30 * (day % 7) + day + np.random.default_rng(first).normal(0, 3, len(day))
    return pd.DataFrame({"day": pd.Timestamp("2024-01-01") + pd.to_timedelta(day, "D"), "store": store, "sold": sold})


def test_every_entrance_gives_the_same_forecast(client: tidemill.Client, command: Callable[..., str], tmp_path: Path) -> None:
    past, week, later = sales(0, DAYS), sales(DAYS, DAYS + 7), sales(DAYS + 7, DAYS + 8)
    model = client.learn(past, label="sold", delay="7d")
    plan = week.drop(columns="sold")
    served = model.predict(plan, quantiles=[0.1, 0.9])
    assert np.sqrt(np.mean((served.values - week.sold) ** 2)) < 6
    assert (served.quantiles[:, 0] < served.values).all()
    assert (served.values < served.quantiles[:, 1]).all()
    assert list(served.to_pandas()) == ["prediction", "quantile_0.1", "quantile_0.9", "series_state", "version"]

    with pytest.raises(InvalidError, match="forecasts up to 2024-11-02"):
        model.predict(later)
    assert model.predict(pd.concat([plan, later]), stale=True).to_pandas().stale.tolist() == [False] * 21 + [True] * 3

    model.save(tmp_path / "sales.tidemill")
    with tidemill.load(tmp_path / "sales.tidemill") as exported:
        replayed = exported.predict(pd.concat([past, plan]), replay=True, quantiles=[0.1, 0.9])
        np.testing.assert_allclose(replayed.quantiles[-21:], served.quantiles, rtol=1e-5)
        with pytest.raises(InvalidError, match="forecasts up to 2024-11-02"):
            exported.predict(pd.concat([past, later.drop(columns="sold")]), replay=True)

    # A pipe on another topic reads the labels from the model's own.
    pd.concat([plan, later.drop(columns="sold")]).to_csv(tmp_path / "plan.csv", index=False)
    command("produce", "plan", str(tmp_path / "plan.csv"), "--partitions", "1")
    calls = f'PREDICT("{model.model}") AS sold, PREDICT("{model.model}", 0.9) AS high'
    (tmp_path / "pipe.sql").write_text(f"INSERT INTO planned SELECT *, {calls} FROM plan")
    command("submit", str(tmp_path / "pipe.sql"))
    deadline = time.monotonic() + 30
    while len(lines := command("topic", "planned", "--head", "24", "--json").splitlines()) < 24:
        assert time.monotonic() < deadline
        time.sleep(0.05)
    piped = pd.DataFrame(map(json.loads, lines))
    np.testing.assert_allclose(piped.high[:21], served.quantiles[:, 1], rtol=1e-5)
    assert set(piped.sold_series_state) == {"live"}
    assert piped.sold_stale.tolist() == [False] * 21 + [True] * 3

    measured = model.evaluate(sales(DAYS, DAYS + 100))
    assert 0.7 < measured.coverage[0.8] < 0.92
    assert "stale" not in measured.figures
    assert measured.baseline_rmse == measured.figures["baseline_rmse"] < measured.figures["constant_rmse"] / 5
    assert model.served is not None
    for errors in (measured.series, model.served.series):
        assert errors is not None
        assert errors.series == 3
        assert 0 < errors.scaled_error < 0.03
        assert errors.worst[0].key == "store 0"
    assert model.evaluate(sales(DAYS + 20, DAYS + 40)).figures["stale"] == 21


def test_next_steps(client: tidemill.Client) -> None:
    past, week = sales(0, DAYS), sales(DAYS, DAYS + 7)
    ended = sales(0, 100).query("store == 0").assign(store=9)
    model = client.learn(pd.concat([past, ended]), label="sold", delay="7d")
    with pytest.warns(UserWarning, match="left out: 1 of 4 series"):
        table = model.predict(next=7).to_pandas()
    assert list(table)[:5] == ["store", "day", "prediction", "quantile_0.1", "quantile_0.9"]
    assert table.day.dt.date.tolist() == week.day.dt.date.tolist()
    np.testing.assert_array_equal(table.prediction, model.predict(week).values)
    with pytest.raises(InvalidError, match="that is 7 of the 8 steps"):
        model.predict(next=8)
    with pytest.raises(InvalidError, match="no rows to predict"):
        model.predict()


def test_forecasts_print_without_exponents_or_negative_zero(client: tidemill.Client, command: Callable[..., str]) -> None:
    past = sales(0, DAYS)
    fading = (past.day.max() - past.day).dt.days  # reaches 0 on the last day, so its trend leads below 0
    model = client.learn(past.assign(sold=100 * fading.where(past.store == 0, past.sold)), label="sold", delay="7d")
    forecasts = model.predict(next=7).to_pandas()[["prediction", "quantile_0.1", "quantile_0.9"]]
    assert (forecasts.prediction == 0).any()
    assert not np.signbit(forecasts.to_numpy()).any()
    assert "e+" not in command("predict", model.model, "--next", "7")


def test_planned_columns(client: tidemill.Client, command: Callable[..., str], topic: str, tmp_path: Path) -> None:
    rows = sales(0, DAYS + 7)
    rows["price"] = np.random.default_rng(5).integers(1, 9, len(rows))
    rows["sold"] -= 5 * rows.price
    past, plan = rows[rows.day < "2024-10-27"], rows[rows.day >= "2024-10-27"].drop(columns="sold")
    model = client.learn(past, label="sold", delay="7d")
    np.testing.assert_array_equal(model.predict(plan[::-1], next=7).values, model.predict(plan).values)
    with pytest.raises(InvalidError, match="not in its topic: price"):
        model.predict(next=7)
    with pytest.raises(InvalidError, match="the plan has no row for store 2 at 2024-11-02"):
        model.predict(plan[:-1], next=7)

    row = {"day": "2024-10-27", "store": 1}
    with pytest.raises(InvalidError, match="row 1 omits 'price'"):
        model.predict([{**row, "price": 3}, row])
    assert len(model.predict({"store": 1, "price": 3}, stale=True)) == 1  # the time defaults to the present
    assert len(model.predict([{**row, "price": 3}, {**row, "price": None}])) == 2

    # A pipe takes a row without a time to be for the present, which is beyond the horizon.
    (tmp_path / "plan.csv").write_text("day,store,price\n2024-10-27,1,3\n,1,3\n")
    command("produce", topic, str(tmp_path / "plan.csv"), "--partitions", "1")
    (tmp_path / "pipe.sql").write_text(f'INSERT INTO "{topic}-out" SELECT *, PREDICT("{model.model}") AS sold FROM "{topic}"')
    command("submit", str(tmp_path / "pipe.sql"))
    deadline = time.monotonic() + 30
    while len(lines := command("topic", f"{topic}-out", "--head", "2", "--json").splitlines()) < 2:
        assert time.monotonic() < deadline
        time.sleep(0.05)
    assert [json.loads(line)["sold_stale"] for line in lines] == [False, True]


def test_quantiles_of_a_plain_regression(client: tidemill.Client) -> None:
    x = np.random.default_rng(1).uniform(1, 10, 6000)
    table = pd.DataFrame({"x": x, "y": 1e9 + 10 * x + x * np.random.default_rng(2).normal(size=len(x)), "large": x > 5})
    model = client.learn(table[:4000], label="y")
    low, high = model.predict(table[4000:], quantiles=[0.05, 0.95]).quantiles.T
    inside = (low <= table.y[4000:]) & (table.y[4000:] <= high)
    assert inside.groupby(table.large).mean().between(0.85, 0.95).all()
    with pytest.raises(InvalidError, match="has no quantiles, because it predicts a class"):
        client.learn(table[["x", "large"]], label="large").predict(table[:1], quantiles=[0.5])


def test_backtest_has_seasonal_naive_and_coverage() -> None:
    job = "model: sales\nstream: {topic: sales}\nlabel: {column: sold, delay: 7d}\n"
    score = tidemill.backtest(job, sales(0, DAYS), start="50%").all
    (own,) = score.contenders.values()
    assert score.seasonal_naive == pytest.approx(7**2 + 2 * 3**2, rel=0.15)
    assert own.loss < (score.seasonal_naive or 0) / 3
    assert 0.9 < own.coverage[0.95] <= 1
