from __future__ import annotations

import pickle
from pathlib import Path

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

import tidemill

KEYS, ORDERS, CHANGE = 200, 2000, 1000


def minutes(values: np.ndarray) -> pa.Array:
    return pa.array(1_770_000_000_000 + 60_000 * values, pa.timestamp("ms", "UTC"))


def tier_of(customer: np.ndarray, minute: np.ndarray) -> np.ndarray:
    """Every customer changes to the other tier in the minute CHANGE."""
    return np.where((customer % 2 == 0) == (minute < CHANGE), "basic", "gold")


def shop() -> tuple[pa.Table, pa.Table, np.ndarray]:
    """Returns orders, the history of their customers, and each order's tier. Basic customers return most orders."""
    rng = np.random.default_rng(1)
    ids, changed = np.tile(np.arange(KEYS), 2), np.repeat([0, CHANGE], KEYS)
    customers = pa.table({"id": ids, "changed": minutes(changed), "tier": tier_of(ids, changed)})
    buyer, minute = rng.integers(0, KEYS, ORDERS), np.arange(ORDERS)
    tiers = tier_of(buyer, minute)
    returned = (tiers == "basic") ^ (rng.random(ORDERS) < 0.05)
    return pa.table({"ts": minutes(minute), "buyer": buyer, "returned": returned}), customers, tiers


def test_learn_evaluate_and_load(client: tidemill.Client, topic: str, tmp_path: Path) -> None:
    orders, customers, tiers = shop()
    model = client.learn(
        orders, label="returned", model=topic, join={"people": (customers, "ON people.id = buyer AND ts >= people.changed")}
    )
    asked, sample = orders.drop_columns("returned").slice(CHANGE - 50, 100), slice(CHANGE - 50, CHANGE + 50)
    served = client.predict(topic, asked, version="champion", explain=True)
    assert served.made is not None
    assert served.made["people.tier"].to_pylist() == list(tiers[sample])
    assert np.array_equal(np.asarray(served) > 0.5, tiers[sample] == "basic")

    flipped = customers.set_column(2, "tier", pa.array(tier_of(customers["id"].to_numpy() + 1, np.repeat([0, CHANGE], KEYS))))
    assert client.evaluate(topic, orders).auc == pytest.approx(1, abs=0.1)
    assert client.evaluate(topic, orders, join={"people": flipped}).auc == pytest.approx(0, abs=0.1)

    path = tmp_path / "model.tidemill"
    model.save(path)
    pq.write_table(customers, tmp_path / "any.parquet")
    with tidemill.load(path, join={"people": tmp_path / "any.parquet"}) as loaded:
        assert np.array_equal(loaded.predict(asked), served)
        assert np.array_equal(pickle.loads(pickle.dumps(model)).predict(asked), served)
        assert loaded.evaluate(orders).auc == pytest.approx(1, abs=0.1)
    with tidemill.load(path) as bare:
        with pytest.raises(tidemill.InvalidError, match="join="):
            bare.predict(asked)
        assert np.array_equal(bare.predict(asked.append_column("people.tier", pa.array(tiers[sample]))), served)


def test_features_and_backtest_of_a_statement(client: tidemill.Client) -> None:
    orders, customers, tiers = shop()
    statement = """CREATE MODEL m WITH (architecture.kind = 'logistic') AS SELECT c.tier, o.returned AS label
        FROM orders o ASOF LEFT JOIN people c ON c.id = o.buyer AND o.ts >= c.changed"""
    assert client.features(statement, orders, join={"people": customers})["c.tier"].to_pylist() == list(tiers)
    result = tidemill.backtest(statement, orders, start="50%", join={"people": customers})
    assert result.figures["all"]["contenders"][0]["loss"] < 0.4


@pytest.mark.parametrize(
    ("join", "advice"),
    [([1], "join must map"), ({"a b": {}}, "cannot be the name"), ({"c": ({"id": [1]}, "c.id = buyer")}, "must begin with ON")],
)
def test_wrong_join(client: tidemill.Client, join: dict[str, object], advice: str) -> None:
    with pytest.raises(tidemill.InvalidError, match=advice):
        client.learn(shop()[0], label="returned", join=join)
