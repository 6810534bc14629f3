"""A request gets the inputs that training computes for its row, behind any chain of pipes. DuckDB is the reference."""

from __future__ import annotations

import datetime
import os
import random
import time
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pyarrow as pa
import pytest
from test_sql import chosen_seed

import tidemill

duckdb = pytest.importorskip("duckdb") if not os.environ.get("TIDEMILL_REQUIRE") else __import__("duckdb")

CHAINS = int(os.environ.get("TIDEMILL_TEST_CHAINS") or 8)
TRAINED, ASKED = 500, 60  # numbers of events before the job starts, and of events that are requested
START, HOUR = datetime.datetime(2026, 1, 5, tzinfo=datetime.timezone.utc), datetime.timedelta(hours=1)
EVENTS = pa.schema(
    {"id": pa.int64(), "card": pa.string(), "shop": pa.string(), "amount": pa.int64(), "ts": pa.timestamp("us", tz="UTC")}
)
LABELS = pa.schema({"payment": pa.int64(), "ts": pa.timestamp("us", tz="UTC")})

CONDITIONS = ["amount > 15", "shop <> 's1'", "amount % 7 <> 0", "card IS NOT NULL", "shop IN ('s0', 's1', 's2') OR amount > 50"]
CHANGES = {
    "card": ["UPPER(card)", "COALESCE(card, 'none')", "card || 'x'"],
    "shop": ["SUBSTRING(shop, 1, 2)", "CASE WHEN amount > 80 THEN 's0' ELSE shop END"],
    "amount": ["amount * 2", "amount + 3", "ABS(amount - 40)"],
}
# Each window function, whether it sees its own row, and DuckDB's aggregate over the rows of its window.
FUNCTIONS = [
    ("COUNT(*)", True, "count(*)"),
    ("SUM(amount)", True, "sum(b.amount)"),
    ("MAX(amount)", True, "max(b.amount)"),
    ("COUNT(DISTINCT shop)", True, "count(DISTINCT b.shop)"),
    ("SUM(CASE WHEN shop = 's0' THEN amount END)", True, "sum(CASE WHEN b.shop = 's0' THEN b.amount END)"),
    ("MAX_BY(shop, ts, 3)", False, "list(b.shop ORDER BY b.ts DESC)[1:3]"),
]


def events(r: random.Random, repeats: bool) -> list[dict[str, Any]]:
    """Returns one event per hour, at which windows are exact. With `repeats`, some are sent twice."""
    out = []
    for i in range(TRAINED + ASKED):
        card = None if r.random() < 0.05 else f"c{r.randrange(4)}"
        out.append({"id": i, "card": card, "shop": f"s{r.randrange(5)}", "amount": r.randrange(1, 100), "ts": START + i * HOUR})
        if repeats and r.random() < 0.15:
            out.append(out[-1])
    return out


@dataclass
class Chain:
    """The statements of some pipes and of the job behind them, and DuckDB's query for the job's inputs."""

    name: str
    repeats: bool = False
    pipes: list[str] = field(default_factory=list)
    job: str = ""
    windows: list[str] = field(default_factory=list)
    query: str = ""

    @classmethod
    def draw(cls, r: random.Random, name: str) -> Chain:
        chain, length = cls(name, repeats=r.random() < 0.5), r.randrange(1, 4)
        joins, drops = r.randrange(length), r.randrange(length) if chain.repeats else -1
        topic, rows = name, "SELECT * FROM events"
        for k in range(length):
            items = [f"{r.choice(CHANGES[c])} AS {c}" if r.random() < 0.3 else c for c in CHANGES]
            select = f"id, {', '.join(items)}, ts"
            where = f" WHERE {r.choice(CONDITIONS)}" if r.random() < 0.6 else ""
            rows = f"SELECT {select} FROM (SELECT {'DISTINCT' if k == drops else ''} * FROM ({rows})){where}"
            options = ["dedup.column = 'id'", "time.column = 'ts'"] if k == drops else []
            if k == joins:
                select += (
                    f", EXISTS (SELECT 1 FROM {name}_labels c WHERE c.payment = {topic}.id"
                    f" AND c.ts BETWEEN {topic}.ts AND {topic}.ts + INTERVAL '5' HOUR) AS label"
                )
            elif k > joins:
                select += ", label"
            if k >= joins and r.random() < 0.3:
                options += ["key = 'id'", "partitions = 2"]
            chain.pipes.append(
                f"INSERT INTO {name}_{k} {'WITH (' + ', '.join(options) + ')' if options else ''} "
                f"SELECT {select} FROM {topic}{where}"
            )
            topic = f"{name}_{k}"
        where = f" WHERE {r.choice(CONDITIONS)}" if r.random() < 0.3 else ""
        columns, references = [], []
        for k, (function, own, reference) in enumerate(r.sample(FUNCTIONS, 3)):
            key, hours = r.choice(["card", "shop"]), r.choice([12, 24])
            frame = f"RANGE BETWEEN INTERVAL '{hours}' HOUR PRECEDING AND CURRENT ROW{'' if own else ' EXCLUDE CURRENT ROW'}"
            columns.append(f"{function} OVER (PARTITION BY {key} ORDER BY ts {frame}) AS w{k}")
            references.append(
                f"(SELECT {reference} FROM t b WHERE b.{key} IS NOT DISTINCT FROM a.{key}"
                f" AND b.ts >= a.ts - INTERVAL {hours} HOUR AND b.ts {'<=' if own else '<'} a.ts) AS w{k}"
            )
            chain.windows.append(f"w{k}")
        options = ["architecture.kind = 'logistic'", "gate.mode = 'off'", "train.linger = '10ms'", "train.snapshot.every = '1s'"]
        chain.job = f"CREATE MODEL {name}_m WITH ({', '.join(options)}) AS SELECT {', '.join(columns)}, label FROM {topic}{where}"
        chain.query = f"WITH t AS (SELECT * FROM ({rows}){where}) SELECT *, {', '.join(references)} FROM t a"
        return chain


def inputs(row: dict[str, Any], chain: Chain) -> list[Any]:
    return [None if row[w] == [] else row[w] for w in chain.windows]


def request(client: tidemill.Client, chain: Chain, row: dict[str, Any], seen: datetime.datetime | None) -> list[Any]:
    """Returns the inputs that a request gets. Earlier events may still be on their way, so it waits for the expected ones."""
    deadline = time.monotonic() + 20
    ask = pa.Table.from_pylist([row], EVENTS)
    while True:
        answer = client.predict(f"{chain.name}_m", ask, explain=True)
        assert answer.made is not None
        got = inputs(answer.made.to_pylist()[0], chain)
        through = answer.memory_through
        current = seen is None or (through is not None and through >= seen)
        if (got == inputs(row, chain) and current) or time.monotonic() > deadline:
            return got
        time.sleep(0.005)


def test_requests_get_the_inputs_of_training(binary: Path, tmp_path: Path) -> None:
    seed = chosen_seed()
    compared = 0
    for number in range(CHAINS):
        r = random.Random(f"{seed} {number}")
        chain = Chain.draw(r, f"chain{number}")
        print(*chain.pipes, chain.job, sep="\n")
        compared += check(r, chain, binary, tmp_path / chain.name)
    assert compared > CHAINS * ASKED / 4


def check(r: random.Random, chain: Chain, binary: Path, data: Path) -> int:
    """Runs a chain with a restart of its node, and returns the number of requests that it has compared."""
    log = events(r, chain.repeats)
    db = duckdb.connect()
    db.execute("SET TimeZone = 'UTC'")
    db.register("events", pa.Table.from_pylist(log, EVENTS))
    want = {row["id"]: row for row in pa.table(db.sql(chain.query)).to_pylist()}
    end = TRAINED + ASKED + 300
    labels = [{"payment": i if r.random() < 0.3 else -1, "ts": START + (i + 1) * HOUR} for i in range(end)]
    live = [e for e in log if e["id"] >= TRAINED]
    restart, asked = r.randrange(5, len(live) - 5), set()

    def play(client: tidemill.Client, some: list[dict[str, Any]]) -> None:
        client.job(f"{chain.name}_m").wait(champion=1, timeout=60)
        (join,) = client.job(f"{chain.name}_m").status().label_joins
        assert (join.labels, join.state) == (f"{chain.name}_labels", "running")
        seen = None
        for event in some:
            if (row := want.get(event["id"])) is not None and event["id"] not in asked:
                asked.add(event["id"])
                assert request(client, chain, row, seen) == inputs(row, chain), f"request for {row}"
            time.sleep(0.002)
            if "EXISTS" in chain.pipes[0]:  # replicas then read every event, including those that a pipe drops
                seen = datetime.datetime.now(datetime.timezone.utc) - datetime.timedelta(milliseconds=1)
            client.append(chain.name, pa.Table.from_pylist([event], EVENTS))

    with tidemill.local(data, binary=binary) as node:
        node.client.append(chain.name, pa.Table.from_pylist(log[: -len(live)], EVENTS))
        node.client.append(f"{chain.name}_labels", pa.Table.from_pylist(labels, LABELS))
        for statement in chain.pipes:
            pipe = node.client.submit(sql=statement)
            pipe.wait(examples=1, timeout=60)
        wait_for_rows(node.client, chain, 20)
        node.client.submit(sql=chain.job)
        play(node.client, live[:restart])
    with tidemill.local(data, binary=binary) as node:
        play(node.client, live[restart:])
        # Later events close the label windows of the requested ones.
        later = [{**e, "id": e["id"] + TRAINED + ASKED, "ts": e["ts"] + (TRAINED + ASKED) * HOUR} for e in log[:250]]
        node.client.append(chain.name, pa.Table.from_pylist(later, EVENTS))
        deadline = time.monotonic() + 60
        while True:
            table = {row["id"]: row for row in node.client.features(chain.job, last_topic(chain)).to_pylist()}
            if set(want) <= set(table) or time.monotonic() > deadline:
                break
            time.sleep(0.1)
        assert {i: inputs(table[i], chain) for i in want} == {i: inputs(row, chain) for i, row in want.items()}
        notices = node.client.job(f"{chain.name}_m").status().raw.get("notices") or []
        assert [n for n in notices if n["kind"] in ("windows", "requests")] == []
    return len(asked)


def last_topic(chain: Chain) -> str:
    return f"{chain.name}_{len(chain.pipes) - 1}"


def wait_for_rows(client: tidemill.Client, chain: Chain, rows: int) -> None:
    deadline = time.monotonic() + 60
    while len(client.read(last_topic(chain))) < rows:
        assert time.monotonic() < deadline
        time.sleep(0.05)
