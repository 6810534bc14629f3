"""Windowed aggregates in predictions are computed as of the row's event time, or as of now if it has none."""

from __future__ import annotations

import datetime
from typing import Any

import pyarrow as pa
import pytest

import tidemill

JOB = """
model: {topic}
stream: {{topic: {topic}}}
label: {{column: fraud}}
time: {{column: ts}}
columns:
  - {{name: card_1h, count: "*", by: [card], within: 1h}}
features:
  - {{name: often, column: card_1h, bucketize: {{edges: [3]}}}}
architecture: {{kind: logistic}}
train: {{batch: 16}}
gate: {{mode: "off"}}
"""


def test_time_of_a_row(client: tidemill.Client, topic: str) -> None:
    start = datetime.datetime(2026, 5, 1, tzinfo=datetime.timezone.utc)
    rows: list[dict[str, Any]] = []
    for hour in range(298):  # each hour has its own card; every third card pays five times, and is stolen
        for n in range(5 if hour % 3 == 0 else 1):
            rows.append({"ts": start + datetime.timedelta(hours=hour, minutes=10 * n), "card": f"c{hour}", "fraud": int(n > 1)})
    client.produce(topic, pa.Table.from_pylist(rows))
    client.submit(JOB.format(topic=topic), until_end=True).wait(champion=1, timeout=60)
    last = max(r["ts"] for r in rows if r["fraud"])
    card = next(r["card"] for r in rows if r["ts"] == last)
    then = client.predict(topic, {"card": [card, "nobody"], "ts": [last + datetime.timedelta(minutes=1)] * 2}).values
    now = client.predict(topic, {"card": [card, "nobody"]}).values
    assert then[0] > then[1] + 0.1
    assert now[0] == now[1] == then[1]
    table = {"card": ["x", "x"], "card_1h": [1, 9]}  # aggregates supplied by the caller, as `tidemill features` writes them
    assert client.predict(topic, table).values.tolist() == [then[1], then[0]]
    seen = client.predict(topic, {"card": [card, "nobody"], "ts": [last + datetime.timedelta(minutes=1)] * 2}, explain=True)
    assert seen.values.tolist() == then.tolist()
    assert seen.made is not None
    assert seen.made.to_pydict() == {"card_1h": [6, 1]}  # the counts include the row itself
    assert seen.memory_through is not None
    assert seen.memory_through > datetime.datetime(2026, 1, 1, tzinfo=datetime.timezone.utc)
    assert client.predict(topic, {"card": ["x"]}).made is None


STATEMENT = """
CREATE MODEL "{topic}" WITH (gate.mode = 'off', train.snapshot.every = '100 rows', train.batch = 20) AS
SELECT amount, COUNT(*) OVER (PARTITION BY card ORDER BY ts RANGE BETWEEN INTERVAL '1' DAY PRECEDING AND CURRENT ROW) AS card_1d,
  EXISTS (SELECT 1 FROM "{topic}_back" c WHERE c.payment = p.id AND c.ts BETWEEN p.ts AND p.ts + INTERVAL '1' DAY) AS label
FROM "{topic}" p
"""


def test_late_labels_and_past_events(client: tidemill.Client, topic: str) -> None:
    start = datetime.datetime(2026, 5, 1, tzinfo=datetime.timezone.utc)
    times = [start + datetime.timedelta(hours=i) for i in range(424)]
    rows = pa.table(
        {"id": range(424), "ts": times, "card": [f"c{i % 5}" for i in range(424)], "amount": [i % 4 for i in range(424)]}
    )
    back = pa.table({"payment": range(3, 424, 4), "ts": times[3::4]})
    client.produce(topic, rows)
    client.produce(f"{topic}_back", back)
    statement = STATEMENT.format(topic=topic)
    client.submit(statement, until_end=True).wait(champion=4, timeout=60)

    with pytest.warns(RuntimeWarning, match="left out: 24 rows"):
        table = client.features(statement, rows, labels=back)
    assert table["label"].to_pylist() == [i % 4 == 3 if i < 400 else None for i in range(424)]
    of_topic, of_tables = client.evaluate(topic, share=0.3), client.evaluate(topic, rows, labels=back, share=0.3)
    assert of_topic.version == of_tables.version < 4
    assert (of_topic.rows, of_topic.chosen) == (of_tables.rows, of_tables.chosen)
    of_all = client.evaluate(topic, rows, all_rows=True)
    assert (of_all.rows, of_all.left_out) == (400, {"young": 24})

    with pytest.raises(tidemill.InvalidError, match="is a past event"):
        client.contributions(topic, rows.slice(100, 1))
    made = client.predict(topic, table.slice(100, 1), explain=True).made  # follows the error's advice
    assert made is not None
    assert made["card_1d"].to_pylist() == [5]
