"""A pipe, `features`, `backtest` and training see the same rows of a random stream, and the pipe's rows equal DuckDB's."""

from __future__ import annotations

import datetime
import math
import os
import random
import zoneinfo
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from test_sql import chosen_seed, duckdb, same

import tidemill

STREAMS = int(os.environ.get("TIDEMILL_TEST_STREAMS") or (1000 if os.environ.get("TIDEMILL_TEST_LONG") == "1" else 20))
FIRST = int(os.environ.get("TIDEMILL_TEST_FIRST_STREAM") or 0)
EVENTS = 240
START = datetime.datetime(2026, 3, 2, tzinfo=datetime.timezone.utc)  # daylight saving time begins in Los Angeles on 8 March
MINUTE, HOUR, DAY = datetime.timedelta(minutes=1), datetime.timedelta(hours=1), datetime.timedelta(days=1)
SPAN = 12 * DAY

Row = dict[str, Any]


@dataclass
class Stream:
    """Events and their labels, in the order of their arrival. Each `ts` is an instant, which `table` converts."""

    events: list[Row]
    labels: list[Row]
    zone: str
    dates: bool  # whether events have only a date
    partitions: int
    key: str | None
    repeats: bool
    plain: bool  # whether times are present, distinct and rising, so that the order of arrival does not matter
    gap: tuple[datetime.datetime, datetime.datetime] | None  # the labels of this period are lost
    positive: set[int]  # the ids of the events that have a label, lost or not

    @classmethod
    def draw(cls, r: random.Random) -> Stream:
        plain, zone = r.random() < 0.25, r.choice(["", "", "America/Los_Angeles", "Asia/Kolkata"])
        dates, repeats, late = (not plain and r.random() < share for share in (0.15, 0.3, 0.5))
        step = MINUTE if plain else r.choice([MINUTE, 30 * MINUTE, 2 * HOUR])
        steps = r.sample(range(SPAN // step), EVENTS) if plain else r.choices(range(SPAN // step), k=EVENTS)
        labels: list[Row] = []
        arrivals, positive = [], set()
        for i, k in enumerate(sorted(steps)):
            ts = START + k * step
            if dates:
                ts = ts.astimezone(zoneinfo.ZoneInfo(zone or "UTC")).replace(hour=0, minute=0).astimezone(START.tzinfo)
            row: Row = {"id": i, "ts": ts, "card": f"c{r.randrange(6)}", "shop": f"s{r.randrange(40)}", "n": r.randrange(-20, 50)}
            row["amount"] = r.choice([9.99, round(r.uniform(-50, 900), 2)])
            if r.random() < 0.3:
                positive.add(i)
                labels.append({"payment": i, "ts": ts + r.choice([0, 360, r.randrange(360)]) * MINUTE})
            elif r.random() < 0.1:
                labels.append({"payment": i, "ts": ts + 361 * MINUTE})  # too late
            if r.random() < 0.2:
                row[r.choice(["card", "shop", "n", "amount", "amount"] + ([] if plain else ["ts"]))] = None
            arrivals.append((ts + (r.randrange(180) * MINUTE if late and r.random() < 0.15 else 0 * MINUTE), row))
            if repeats and r.random() < 0.1:
                arrivals.append((ts + r.randrange(120) * MINUTE, row))
        events = [row for _, row in sorted(arrivals, key=lambda a: a[0])]
        events = [{**row, "sent": k} for k, row in enumerate(events)]
        # Labels of another kind show that their topic works.
        labels = [{**label, "kind": "fraud"} for label in labels]
        labels += [{"payment": r.randrange(EVENTS), "ts": START - DAY + k * 20 * MINUTE, "kind": "note"} for k in range(72 * 14)]
        begin = START + r.choice([-2 * DAY, SPAN - 3 * DAY, r.randrange(48, 160) * HOUR])
        gap = (begin, begin + (2 * DAY if START < begin < START + 8 * DAY else 5 * DAY)) if r.random() < 0.6 else None
        labels = sorted((x for x in labels if not (gap and gap[0] <= x["ts"] < gap[1])), key=lambda x: x["ts"])
        return cls(
            events, labels, zone, dates, r.choice([1, 2, 4]), r.choice([None, "card", "shop"]), repeats, plain, gap, positive
        )

    def table(self, rows: list[Row], dates: bool = False) -> pa.Table:
        """Returns the rows with local times if the stream has a zone."""
        times = [row["ts"] and row["ts"].astimezone(zoneinfo.ZoneInfo(self.zone or "UTC")) for row in rows]
        if dates:
            column = pa.array([t and t.date() for t in times], pa.date32())
        elif self.zone:
            column = pa.array([t and t.replace(tzinfo=None) for t in times], pa.timestamp("us"))
        else:
            column = pa.array(times, pa.timestamp("us", tz="UTC"))
        table = pa.Table.from_pylist(rows)
        return table.set_column(table.column_names.index("ts"), "ts", column)


# Each window function, and DuckDB's aggregate over the rows b of its frame.
FUNCTIONS = {
    "COUNT(*)": "count(*)",
    "COUNT(amount)": "count(b.amount)",
    "SUM(amount)": "sum(b.amount)",
    "SUM(n * 2)": "sum(b.n * 2)",
    "AVG(amount)": "avg(b.amount)",
    "MIN(n)": "min(b.n)",
    "MAX(GREATEST(amount, n))": "max(greatest(b.amount, b.n))",
    "STDDEV(amount)": "stddev(b.amount)",
    "SUM(LEAST(amount, 100))": "sum(least(b.amount, 100))",
    "COUNT(DISTINCT shop)": "count(DISTINCT b.shop)",
    "FIRST_VALUE(n)": "first(b.n ORDER BY b.ts, b.position)",
    "LAG(amount)": "last(b.amount ORDER BY b.ts, b.position)",
}


@dataclass
class Window:
    """A window function, and the same as a subquery that sees only the rows which have arrived."""

    name: str
    sql: str
    clock: str  # the column that measures the frame in DuckDB; whole days are counted on the wall clock
    reference: str

    @classmethod
    def draw(cls, r: random.Random, name: str) -> Window:
        function, keys = r.choice(list(FUNCTIONS)), r.choice([[], ["card"], ["card"], ["shop"], ["card", "shop"]])
        conditions = [f"b.{key} IS NOT DISTINCT FROM a.{key}" for key in keys] + ["b.ts <= a.ts", "b.position <= a.position"]
        over = f"PARTITION BY {', '.join(keys)} ORDER BY ts" if keys else "ORDER BY ts"
        excludes = function.startswith("LAG") or ("VALUE" not in function and r.random() < 0.3)
        clock = "ts"
        if not function.startswith("LAG"):
            hours = r.choice([2, 6, 24, 96])
            clock = "ts" if hours % 24 else "wall"
            over += f" RANGE BETWEEN INTERVAL '{hours}' HOUR PRECEDING AND CURRENT ROW{' EXCLUDE CURRENT ROW' * excludes}"
            conditions.append(f"b.{clock} >= a.{clock} - INTERVAL {hours} HOUR")
        conditions += ["b.position <> a.position"] * excludes
        reference = f"(SELECT {FUNCTIONS[function]} FROM kept b WHERE {' AND '.join(conditions)})"
        return cls(name, f"{function} OVER ({over})", clock, reference)


class Case:
    """One stream in two topics, and the parts of the statements over it."""

    def __init__(self, r: random.Random, client: tidemill.Client, name: str) -> None:
        self.client, self.name, self.stream = client, name, Stream.draw(r)
        s = self.stream
        client.produce(name, s.table(s.events, s.dates), partitions=s.partitions, key=s.key)
        client.produce(f"{name}_labels", s.table(s.labels), partitions=r.choice([1, 3]))
        self.windows = [Window.draw(r, w) for w in ["w0", "w1", r.choice(["w2", "amount"])]]
        self.where = r.choice(["", "", "n > -5", "card <> 'c0' OR amount > 100"])
        self.options = ["time.column = 'ts'", "time.max_out_of_order = '3h'"]
        self.options += [f"time.zone = '{s.zone}'"] * bool(s.zone) + ["dedup.column = 'id'", "dedup.within = '1h'"] * s.repeats
        self.label = (
            f"EXISTS (SELECT 1 FROM {name}_labels c WHERE c.payment = e.id AND c.kind = 'fraud'"
            " AND c.ts BETWEEN e.ts AND e.ts + INTERVAL '6' HOUR) AS label"
        )

    def statement(self, head: str, items: list[str], options: tuple[str, ...] = ()) -> str:
        where = f" WHERE {self.where}" if self.where else ""
        text = f"{head} WITH ({', '.join([*self.options, *options])}) AS SELECT {', '.join(items)} FROM {self.name} e{where}"
        return text.replace(") AS SELECT", ") SELECT", 1) if head.startswith("INSERT") else text

    def columns(self) -> list[str]:
        return [f"{w.sql} AS {w.name}" for w in self.windows]

    def run(self, sql: str) -> tidemill.JobStatus:
        print(sql)
        status = self.client.submit(sql=sql, until_end=True).wait(timeout=120)
        assert status.state == "finished"
        return status

    def pipe(self, target: str, items: list[str]) -> dict[int, Row]:
        """Returns the rows that a pipe writes, by their number in the stream."""
        self.run(self.statement(f"INSERT INTO {self.name}_{target}", ["sent", *items]))
        return by_number(self.client.read(f"{self.name}_{target}"))

    def merged_order(self) -> list[int]:
        """Returns the numbers of the rows with a time, in the order in which a job reads them."""
        if self.stream.partitions == 1 or self.stream.plain:
            return [row["sent"] for row in self.stream.events if row["ts"]]
        options = ", ".join(o for o in self.options if o.startswith("time."))
        count = "COUNT(*) OVER (ORDER BY ts RANGE INTERVAL '1' DAY PRECEDING) AS w"
        job = f"CREATE MODEL m WITH ({options}) AS SELECT {count}, id AS label FROM {self.name}"
        return list(self.client.features(job, self.name)["sent"].to_pylist())

    def by_duckdb(self) -> dict[int, Row]:
        """Returns the windows of the rows with a time. Of rows with one id, the first counts."""
        events = [{**self.stream.events[sent], "position": k} for k, sent in enumerate(self.merged_order())]
        db = duckdb.connect()
        db.execute("SET TimeZone = 'UTC'; SET threads = 1")
        db.register("events", pa.Table.from_pylist(events))
        first = "SELECT * FROM events QUALIFY row_number() OVER (PARTITION BY id ORDER BY position) = 1"
        wall = f"ts AT TIME ZONE '{self.stream.zone or 'UTC'}' AS wall"
        db.execute(f"CREATE TABLE kept AS SELECT *, {wall} FROM ({first}) WHERE {self.where or 'true'}")
        items = [
            f"{w.sql.replace('ORDER BY ts', f'ORDER BY {w.clock}') if self.stream.plain else w.reference} AS {w.name}"
            for w in self.windows
        ]
        return by_number(pa.table(db.sql(f"SELECT sent, {', '.join(items)} FROM kept a")))


def by_number(table: pa.Table) -> dict[int, Row]:
    rows = {row["sent"]: row for row in table.to_pylist()}
    assert len(rows) == table.num_rows, "a row was written twice"
    return rows


def assert_same(got: dict[int, Row], want: dict[int, Row], columns: list[str]) -> None:
    assert sorted(got) == sorted(want)
    for sent, row in want.items():
        for name in columns:
            assert same(got[sent][name], row[name]), f"{name} of row {sent}: {got[sent]} against {row}"


def check_labels(stream: Stream, labelled: dict[int, Row], candidates: dict[int, Row]) -> None:
    """Checks that no label is false, and that rows are left out only at the gap and at the end."""
    for sent, row in labelled.items():
        assert row["label"] == (stream.events[sent]["id"] in stream.positive), stream.events[sent]
    for sent in candidates.keys() - labelled.keys():
        ts = stream.events[sent]["ts"]
        at_gap = stream.gap and stream.gap[0] - 12 * HOUR <= ts <= stream.gap[1] + 6 * HOUR
        assert at_gap or ts > START + SPAN - DAY, f"{stream.events[sent]} is left out"


@pytest.mark.filterwarnings("ignore:(left out|odd labels):RuntimeWarning")
@pytest.mark.parametrize("number", range(FIRST, FIRST + STREAMS))
def test_all_see_the_same_rows(client: tidemill.Client, command: Callable[..., str], tmp_path: Path, number: int) -> None:
    case = Case(random.Random(f"{chosen_seed()} {number}"), client, f"same{number}")
    stream, name, windows = case.stream, case.name, [w.name for w in case.windows]

    want = case.by_duckdb()
    written = case.pipe("windows", case.columns())
    assert_same({sent: row for sent, row in written.items() if stream.events[sent]["ts"]}, want, windows)

    labelled = case.pipe("labelled", [case.label])
    check_labels(stream, labelled, want)

    learner = ("architecture.kind = 'logistic'", "gate.mode = 'off'", "shards = 1", "train.batch = 1", "train.lanes = 1")
    job = case.statement(f"CREATE MODEL {name}_m", [*case.columns(), case.label], learner)
    table = case.client.features(job, name)
    table = table.filter(table["label"].is_valid())
    assert_same(by_number(table), labelled, ["label"])

    (tmp_path / "job.sql").write_text(job)
    command("backtest", str(tmp_path / "job.sql"), "--from", "1 rows", "--output", str(tmp_path / "scored.parquet"))
    scored = by_number(pq.read_table(tmp_path / "scored.parquet"))
    assert len(scored) >= len(labelled) - 1
    assert_same(scored, {sent: row for sent, row in by_number(table).items() if sent in scored}, ["label"])

    trained = case.run(job)
    assert trained.examples == len(labelled)
    rows = by_number(case.client.read(f"{name}_m.rows"))
    assert_same({sent: row for sent, row in rows.items() if sent in labelled}, labelled, ["label"])

    # A job that is given the values of `features` has the same loss as the job that computes them. Both skip the same offsets.
    values = by_number(table)
    aligned = pa.Table.from_pylist([values.get(sent, {}) for sent in case.merged_order() if sent in rows], table.schema)
    client.produce(f"{name}_table", aligned.select([*windows, "label"]), partitions=1)
    options = ", ".join([*learner, "label.missing = 'skip'"])
    given = case.run(f"CREATE MODEL {name}_g WITH ({options}) AS SELECT {', '.join(windows)}, label FROM {name}_table")
    assert given.examples == len(labelled)
    assert math.isclose(trained.progress.loss, given.progress.loss, rel_tol=1e-6)


@pytest.mark.parametrize("rows", [1, 2])
def test_a_local_time_in_a_request_is_that_of_the_event(client: tidemill.Client, topic: str, rows: int) -> None:
    times = [datetime.datetime(2026, 3, 2) + k * 7 * HOUR for k in range(2000)]
    client.produce(topic, pa.table({"ts": times, "label": [t.hour < 12 for t in times]}))
    options = "time.column = 'ts', time.zone = 'America/Los_Angeles', gate.mode = 'off'"
    job = f"""CREATE MODEL "{topic}" WITH ({options}) AS SELECT EXTRACT(HOUR FROM ts) AS hour, label FROM "{topic}" """
    client.submit(sql=job, until_end=True).wait("finished", champion=1, timeout=120)
    assert client.predict(topic, [{"ts": datetime.datetime(2026, 3, 2, 3)}] * rows).values[0] > 0.5
    assert client.predict(topic, [{"ts": datetime.datetime(2026, 3, 2, 15)}] * rows).values[0] < 0.5
