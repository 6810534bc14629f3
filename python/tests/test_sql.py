"""`tidemill features` and DuckDB agree on random statements in the SQL subset of docs/guide/sql.md."""

from __future__ import annotations

import contextlib
import datetime
import math
import os
import random
import re
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

import tidemill

duckdb = pytest.importorskip("duckdb") if not os.environ.get("TIDEMILL_REQUIRE") else __import__("duckdb")

STATEMENTS = int(os.environ.get("TIDEMILL_TEST_STATEMENTS") or 300)
PIPES = 100
CHANGES = STATEMENTS // 30
ROWS = 200

ZONES = ["Europe/Berlin", "America/New_York", "Asia/Kolkata", "UTC"]
PATTERNS = [r"(\d)(\d)?", r"^(\w+) (.*)$", "(E)|(t)", "ü|(s.*?)p", "", "."]
GROUPS = ["", ", 0", ", 1", ", 2", ", 9"]
OPTIONS = ["", "", ", 'i'", ", 'l'", ", 'ic'"]
INT, FLOAT, BOOL, TEXT, TIME = "int", "float", "bool", "text", "time"


def chosen_seed() -> int:
    """Returns TIDEMILL_TEST_SEED if it is set; otherwise 1, or a random seed with TIDEMILL_TEST_LONG=1."""
    long = os.environ.get("TIDEMILL_TEST_LONG") == "1"
    seed = int(os.environ.get("TIDEMILL_TEST_SEED") or (random.randrange(1 << 32) if long else 1))
    print(f"TIDEMILL_TEST_SEED={seed}")
    return seed


def payments(r: random.Random) -> pa.Table:
    """Returns rows in time order. Times are whole hours, at which windows are exact. Some rows share a time."""

    def some(values: list[Any], missing: float = 0.15) -> list[Any]:
        return [None if r.random() < missing else v for v in values]

    hours = sorted(r.choices(range(3 * ROWS), k=ROWS))
    start = datetime.datetime(2025, 12, 28)
    return pa.table(
        {
            "id": pa.array(range(ROWS), pa.int64()),
            "card": pa.array(some([r.randrange(8) for _ in range(ROWS)]), pa.int64()),
            "n": pa.array(some([r.randrange(-50, 50) for _ in range(ROWS)]), pa.int64()),
            "amount": pa.array(some([r.randrange(-400, 4000) / 4 for _ in range(ROWS)]), pa.float64()),
            "rate": pa.array(some([r.randrange(1, 64) / 8 for _ in range(ROWS)]), pa.float64()),
            "small": pa.array(some([r.randrange(1, 90) / 10 for _ in range(ROWS)]), pa.float32()),
            "moment": pa.array([start + datetime.timedelta(hours=h) for h in hours], pa.timestamp("us", tz="UTC")),
            "flag": pa.array(some([r.random() < 0.5 for _ in range(ROWS)]), pa.bool_()),
            "country": pa.array(
                some([r.choice(["de", "fr", "test", " at ", "", "Überall", "it's"]) for _ in range(ROWS)]), pa.string()
            ),
            "merchant": pa.array(some([f"shop {r.randrange(30)}" for _ in range(ROWS)]), pa.string()),
            "ts": pa.array([start + datetime.timedelta(hours=h) for h in hours], pa.timestamp("us")),
            "fraud": pa.array([r.randrange(2) for _ in range(ROWS)], pa.int64()),
        }
    )


class Grammar:
    """Generates random expressions. DOUBLE expressions are exact in both engines, so rounding never decides a comparison."""

    def __init__(self, r: random.Random) -> None:
        self.r = r

    def of(self, kind: str, depth: int) -> str:
        r, pick = self.r, self.r.choice
        if depth == 0 or r.random() < 0.15:
            return str(
                pick(
                    {
                        INT: ["card", "n", "id"],
                        FLOAT: ["amount", "rate"],
                        BOOL: ["flag", "country IS NULL", "n > 0", "amount <= rate"],
                        TEXT: ["country", "merchant"],
                        TIME: ["ts"],
                    }[kind]
                )
            )

        def e(kind: str) -> str:
            return self.of(kind, depth - 1)

        if r.random() < 0.3:
            return pick(
                [
                    f"CASE WHEN {e(BOOL)} THEN {e(kind)} WHEN {e(BOOL)} THEN {e(kind)} ELSE {e(kind)} END",
                    f"CASE WHEN {e(BOOL)} THEN {e(kind)} END",
                    f"COALESCE({e(kind)}, {e(kind)})",
                    f"NULLIF({e(kind)}, {e(kind)})",
                ]
            )
        any_kind = pick([INT, FLOAT, TEXT, TIME])
        part = pick(["YEAR", "QUARTER", "MONTH", "WEEK", "DAY", "DOW", "ISODOW", "DOY", "HOUR", "MINUTE", "SECOND"])
        if kind == INT:
            return pick(
                [
                    f"({e(INT)} {pick('+-')} {e(INT)})",
                    f"({e(INT)}) % {r.randrange(2, 9)}",
                    f"ABS({e(INT)})",
                    f"-({e(INT)})",
                    f"LENGTH({e(TEXT)})",
                    f"EXTRACT({part} FROM {e(TIME)})",
                    f"CAST({e(pick([INT, FLOAT, BOOL]))} AS BIGINT)",
                    f"EXTRACT({part} FROM moment AT TIME ZONE '{pick(ZONES)}')",
                    f"EXTRACT({part} FROM ts AT TIME ZONE '{pick(ZONES)}')",
                ]
            )
        if kind == FLOAT:
            return pick(
                [
                    f"({e(FLOAT)} {pick('+-')} {e(pick([INT, FLOAT]))})",
                    f"(amount * {e(pick([INT, FLOAT]))})",
                    f"({e(pick([INT, FLOAT]))}) / (1 + ABS({e(pick([INT, FLOAT]))}))",
                    f"{pick(['FLOOR', 'CEIL', 'ROUND', 'ABS'])}({e(FLOAT)})",
                    f"SQRT(ABS({e(FLOAT)}))",
                    f"(rate + {pick(['0.5', '2', '.25', '1e2'])})",
                    f"CAST(small {pick('+-*')} {pick(['0.1', '2', 'small', 'n'])} AS DOUBLE)",
                    f"ROUND({e(INT)} * {pick(['1.005', '0.25', '0.1'])}, 2)",
                    f"CAST({e(INT)} AS DOUBLE)",
                ]
            )
        if kind == BOOL:
            return pick(
                [
                    f"({e(BOOL)} {pick(['AND', 'OR'])} {e(BOOL)})",
                    f"NOT {e(BOOL)}" if depth == 1 else f"(NOT ({e(BOOL)}))",
                    f"(({e(any_kind)}) IS {pick(['', 'NOT '])}NULL)",
                    f"(({e(any_kind)}) {pick(['', 'NOT '])}BETWEEN ({e(any_kind)}) AND ({e(any_kind)}))",
                    f"(({e(any_kind)}) {pick(['', 'NOT '])}IN ({e(any_kind)}, {e(any_kind)}))",
                    f"({e(TEXT)} {pick(['', 'NOT '])}IN ('de', 'it''s', 'shop 3'))",
                    f"({e(TEXT)} {pick(['', 'NOT '])}LIKE {pick(['%e%', 'shop _', '_e', 'shop 1%', '%', ''])!r})",
                    f"REGEXP_MATCHES({e(TEXT)}, '{pick(PATTERNS)}'{pick(OPTIONS)})",
                    f"(ts {pick(['<', '>='])} '2026-01-0{r.randrange(1, 9)}')",
                    f"(small {pick(['=', '<', '>=', '<>'])} {r.randrange(1, 90) / 10})",
                    f"(({e(any_kind)}) {pick(['=', '<>', '<', '<=', '>', '>='])} ({e(any_kind)}))",
                ]
            )
        if kind == TEXT:
            return pick(
                [
                    f"({e(TEXT)} || {pick([e(TEXT), repr('-')])})",
                    f"{pick(['LOWER', 'UPPER', 'TRIM'])}({e(TEXT)})",
                    f"SUBSTRING({e(TEXT)}, {pick([1, 2, 3, 0, -2])}, {pick([0, 1, 2, 5])})",
                    f"CAST({e(pick([INT, BOOL, FLOAT]))} AS VARCHAR)",
                    f"REGEXP_EXTRACT({e(TEXT)}, '{pick(PATTERNS)}'{pick(GROUPS)}{pick(OPTIONS)})",
                ]
            )
        return f"EPOCH_MS(1000 * ({e(INT)}))"

    def smooth(self) -> str:
        """Returns a call of a function whose last bits may differ between the engines."""
        x = self.of(FLOAT, 1)
        return str(self.r.choice([f"LN(1 + ABS({x}))", f"EXP(-ABS({x}))", f"POWER(1 + ABS({x}), 0.3)", f"POWER({x}, 2)"]))

    def measure(self) -> str:
        """Returns a count or sum over an expression. Summed numbers have few digits, so sums are exact in both engines."""
        r, when = self.r, self.of(BOOL, 1)
        return str(
            r.choice(
                [
                    f"COUNT({self.of(r.choice([INT, FLOAT, BOOL, TIME]), 2)})",
                    f"COUNT(NULLIF({self.of(TEXT, 2)}, ''))",  # unlike DuckDB, a window counts no empty text
                    f"SUM({r.choice(['amount * rate', 'amount-rate', 'ABS(n) + card', '-n', 'n * 2 - 1', 'ROUND(amount)'])})",
                    f"AVG({r.choice(['amount + rate', 'n % 7', 'COALESCE(amount, 0)', 'LENGTH(merchant)'])})",
                    f"SUM(CASE WHEN {when} THEN {r.choice(['n', 'amount', '1'])} END)",
                    f"{r.choice(['MIN', 'MAX', 'FIRST_VALUE', 'LAST_VALUE'])}({self.of(r.choice([INT, FLOAT]), 1)})",
                    f"{r.choice(['FIRST_VALUE', 'LAST_VALUE'])}({r.choice(['n', 'amount', 'small'])} IGNORE NULLS)",
                    f"COUNT(DISTINCT {r.choice(['country', 'merchant', 'n % 7', 'small'])})",
                ]
            )
        )

    def window(self) -> tuple[str, str]:
        """Returns a window's PARTITION BY clause, and its whole definition."""
        by = self.r.choice(["", "PARTITION BY card ", "PARTITION BY card, country ", "PARTITION BY merchant "])
        span = self.r.choice(["'1' HOUR", "'6' HOUR", "'12' HOUR", "'1' DAY", "'720' MINUTE"])
        return by, f"({by}ORDER BY ts RANGE BETWEEN INTERVAL {span} PRECEDING AND CURRENT ROW)"

    def aggregate(self) -> str:
        return self.r.choice(["COUNT(*)", "COUNT(amount)", "SUM(n)", "SUM(amount)", "AVG(rate)", "AVG(n)"] + [self.measure()] * 4)

    def query(self) -> str:
        r = self.r
        items = ["id"]
        for i in range(r.randrange(1, 5)):
            kind = r.choice([INT, FLOAT, BOOL, TEXT, TIME])
            text = self.smooth() if r.random() < 0.2 else self.of(kind, r.randrange(1, 4))
            if text.isidentifier():  # an alias of a topic column is visible to the model, but is not in the output
                text = f"COALESCE({text}, {text})"
            items.append(f"{text} AS c{i}")
        windows = []
        for i in range(r.choice([0, 0, 1, 2])):
            by, window = self.window()
            windows.append(f"w{i} AS {window}")
            items.append(f"{self.aggregate()} OVER w{i} AS m{i}")
            if r.random() < 0.4:
                windows.append(f"l{i} AS ({by}ORDER BY ts)")
                items.append(f"LAG({r.choice(['n', 'amount', 'amount IGNORE NULLS', 'n + card'])}) OVER l{i} AS before{i}")
                items.append(f"EXTRACT(EPOCH FROM ts - LAG(ts) OVER l{i}) AS gap{i}")
        where = f"\nWHERE {self.of(BOOL, r.randrange(1, 4))}" if r.random() < 0.6 else ""
        named = "\nWINDOW " + ",\n       ".join(windows) if windows else ""
        return f"SELECT {', '.join(items)}, fraud AS label\nFROM payments{where}{named}\n"


def in_log_order(query: str) -> str:
    """Rewrites a query so that DuckDB treats rows with equal times as Tidemill does: each sees only earlier rows of the log."""
    query = query.replace("ORDER BY ts)", "ORDER BY ts, id)")
    return re.sub(
        r"ORDER BY ts RANGE BETWEEN (INTERVAL \S+ \w+)",
        r"ORDER BY ts + to_microseconds(id) RANGE BETWEEN (\1 + INTERVAL 1 SECOND)",
        query,
    )


def same(a: Any, b: Any) -> bool:
    if isinstance(a, float) or isinstance(b, float):
        return a is not None and b is not None and math.isclose(a, b, rel_tol=1e-9, abs_tol=1e-9)
    if isinstance(a, datetime.datetime) and isinstance(b, datetime.datetime):
        return a.replace(tzinfo=None) == b.replace(tzinfo=None)
    return bool(a == b)


def register(db: Any, rows: pa.Table) -> None:
    """Gives DuckDB the table payments as Tidemill reads it, with null for an empty text."""
    countries = pa.array([text or None for text in rows["country"].to_pylist()], pa.string())
    db.register("payments", rows.set_column(rows.column_names.index("country"), "country", countries))


class Both:
    """Runs statements in Tidemill and in DuckDB, on the same rows."""

    def __init__(self, binary: Path, folder: Path, rows: pa.Table) -> None:
        self.binary, self.folder = binary, folder
        pq.write_table(rows, folder / "payments.parquet")
        self.db = duckdb.connect()
        self.db.execute("SET TimeZone = 'UTC'")
        register(self.db, rows)

    def features(self, name: str, query: str) -> pa.Table:
        """Returns the table that `tidemill features` writes."""
        job, out = self.folder / f"{name}.sql", self.folder / f"{name}.parquet"
        job.write_text("CREATE MODEL fraud AS\n" + query)
        run = subprocess.run(
            [str(self.binary), "features", str(job), str(self.folder / "payments.parquet"), "--output", str(out)],
            capture_output=True,
            text=True,
            timeout=120,
        )
        assert run.returncode == 0, f"{query}\n{run.stderr}"
        return pq.read_table(out)

    def compare(self, query: str, table: pa.Table) -> int:
        """Compares the table with DuckDB's result, matching rows by the column id. Returns the number of values compared."""
        answer = self.db.execute(in_log_order(query))
        names = ["fraud" if d[0] == "label" else d[0] for d in answer.description]
        want = sorted((dict(zip(names, row, strict=True)) for row in answer.fetchall()), key=lambda row: int(row["id"]))
        got = table.select(names).to_pylist()
        assert [row["id"] for row in got] == [row["id"] for row in want], f"other rows pass\n{query}"
        filled = 0
        for a, b in zip(got, want, strict=True):
            for name in names:
                filled += a[name] is not None
                assert same(a[name], b[name]), f"{name} of row {a['id']} is {a[name]!r}, in DuckDB {b[name]!r}\n{query}"
        return filled


def test_features_and_duckdb_agree(binary: Path, tmp_path: Path) -> None:
    seed = chosen_seed()
    r = random.Random(seed)
    both = Both(binary, tmp_path, payments(r))
    queries = [Grammar(r).query() for _ in range(STATEMENTS)]
    with ThreadPoolExecutor(4) as pool:
        tables = pool.map(lambda i: both.features(str(i), queries[i]), range(STATEMENTS))
        assert sum(both.compare(q, t) for q, t in zip(queries, tables, strict=True)) > 10_000


def test_patterns_and_duckdb_agree(binary: Path, tmp_path: Path) -> None:
    """Every pattern is tried with every group and option, also on texts with line breaks."""
    r = random.Random(chosen_seed())
    texts = [None if i % 20 == 0 else "".join(r.choices("aAbe.E\n 12üÜſt", k=r.randrange(1, 9))) for i in range(ROWS)]
    rows = payments(r)
    rows = rows.set_column(rows.column_names.index("merchant"), "merchant", pa.array(texts, pa.string()))
    both = Both(binary, tmp_path, rows)
    options = ["", *(f", '{letters}'" for letters in ["", "i", "c", "l", "s", "m", "sn", "sp", "i c", "li", "si"])]
    patterns = [*PATTERNS, "a.(.)", "^(b)|(a)$", "(?m)^(.)$", r"\b(?P<x>\pL+)", "([^a])(S)", "(a|ab|A)*(e)?"]
    for i, pattern in enumerate([f"'{p}'" for p in patterns] + ["NULL", "'(a' || ')'"]):
        calls = [f"REGEXP_MATCHES(merchant, {pattern}{o})" for o in options]
        calls += [f"REGEXP_EXTRACT(merchant, {pattern}{g}{o})" for g in [*GROUPS, ", NULL"] for o in [*options, ", 'k'"]]
        query = f"SELECT id, {', '.join(f'{call} AS c{k}' for k, call in enumerate(calls))}, fraud AS label FROM payments"
        assert both.compare(query, both.features(str(i), query)) >= 2 * ROWS


def test_pipes_and_duckdb_agree(client: tidemill.Client, topic: str, binary: Path, tmp_path: Path) -> None:
    """The rows that pipes write to their topics equal DuckDB's results."""
    seed = chosen_seed()
    r = random.Random(seed)
    rows = payments(r)
    client.produce(topic, rows)
    both = Both(binary, tmp_path, rows)
    queries = [Grammar(r).query() for _ in range(PIPES)]
    jobs = [
        client.submit(sql=f'INSERT INTO "{topic}-{i}"\n' + q.replace("FROM payments", f'FROM "{topic}"'), until_end=True)
        for i, q in enumerate(queries)
    ]
    filled = 0
    for i, (q, job) in enumerate(zip(queries, jobs, strict=True)):
        assert job.wait(timeout=60).examples == ROWS
        filled += both.compare(q, client.read(f"{topic}-{i}").rename_columns({"label": "fraud"}))
    assert filled > 30 * PIPES


def test_changed_jobs_and_duckdb_agree(client: tidemill.Client, topic: str) -> None:
    """Each job continues the previous one with some windows redefined under the same names. It is paused while rows arrive."""
    seed = chosen_seed()
    r = random.Random(seed)
    grammar, db, steps = Grammar(r), duckdb.connect(), 5
    db.execute("SET TimeZone = 'UTC'")
    for change in range(CHANGES):
        if change % steps == 0:
            name, rows, start_from, produced = f"{topic}-{change}", payments(r), "", 0
            cuts = iter(sorted(r.sample(range(20, ROWS), 2 * steps)))
            columns: dict[str, str] = {}
        for column in r.sample(["m0", "m1", "m2"], r.randrange(1, 3)):
            columns[column] = f"{grammar.aggregate()} OVER {grammar.window()[1]} AS {column}"
        query = f"SELECT id, {', '.join(columns.values())}, fraud AS label FROM payments"
        model, before, after = f"{name}-{change % steps}", next(cuts), next(cuts)

        client.append(name, rows.slice(produced, before - produced))
        options = "architecture.kind = 'logistic', gate.mode = 'off', train.linger = '10ms'"
        sql = f'CREATE MODEL "{model}" WITH ({options}) AS ' + query.replace("FROM payments", f'FROM "{name}"')
        job = client.submit(sql=sql, start_from=start_from, yes=True)
        job.pause()
        client.append(name, rows.slice(before, after - before))
        job.resume()
        job.wait(examples=after, timeout=60)
        job.finish()
        job.wait(timeout=60)
        job.savepoint("end")
        start_from, produced = f"{model}/end", after

        register(db, rows.slice(0, after + 1))
        want = dict(zip(columns, db.execute(in_log_order(query) + " ORDER BY id").fetchall()[-1][1:-1], strict=True))
        got = served_columns(client, model, rows.slice(after, 1), want)
        assert all(same(got[c], want[c]) for c in want), f"row {after} has {got}, in DuckDB {want}\n{sql}"


def served_columns(client: tidemill.Client, model: str, row: pa.Table, want: dict[str, Any]) -> dict[str, Any]:
    """Returns the columns that serving computes for a row, once they equal `want` or the deadline has passed."""
    deadline = time.monotonic() + 30
    while True:
        late = time.monotonic() > deadline
        with contextlib.suppress(*(() if late else (tidemill.NotFoundError, tidemill.NotReadyError))):
            made = client.predict(model, row, explain=True).made
            assert made is not None
            got: dict[str, Any] = made.to_pylist()[0]
            if late or all(same(got[c], want[c]) for c in want):
                return got
        time.sleep(0.05)


def test_a_whole_job_runs_unchanged_in_duckdb(binary: Path, tmp_path: Path) -> None:
    query = """
SELECT id, CAST(card AS VARCHAR) AS card, merchant, LN(1 + ABS(amount)) AS amount, EXTRACT(HOUR FROM ts) AS hour,
       COUNT(*) OVER h AS card_1h, SUM(amount) OVER d AS card_1d, fraud AS label
FROM payments WHERE COALESCE(country, '') <> 'test'
WINDOW h AS (PARTITION BY card ORDER BY ts RANGE BETWEEN INTERVAL '1' HOUR PRECEDING AND CURRENT ROW),
       d AS (PARTITION BY card ORDER BY ts RANGE BETWEEN INTERVAL '1' DAY PRECEDING AND CURRENT ROW)
"""
    both = Both(binary, tmp_path, payments(random.Random(1)))
    assert both.compare(query, both.features("job", query)) > ROWS


def test_histories_and_duckdb_agree(client: tidemill.Client, topic: str, binary: Path, tmp_path: Path) -> None:
    """Histories, and LAG, FIRST_VALUE and LAST_VALUE of text, from `features` and from a pipe."""
    query = """
SELECT id, MAX_BY(merchant, ts, 5) OVER e AS shops, MAX_BY(country, ts, 3) OVER e AS countries,
       ARG_MAX(n, ts, 50) OVER e AS numbers, MAX_BY(id + 9007199254740993, ts, 2) OVER e AS large,
       MAX_BY(CASE WHEN flag THEN merchant END, ts, 4) OVER e AS flagged,
       LAG(country) OVER d AS before, LAG(country IGNORE NULLS) OVER d AS known, FIRST_VALUE(merchant) OVER d AS oldest,
       FIRST_VALUE(merchant IGNORE NULLS) OVER d AS oldest_known, LAST_VALUE(country IGNORE NULLS) OVER d AS newest,
       fraud AS label
FROM payments
WINDOW e AS (PARTITION BY card ORDER BY ts RANGE BETWEEN INTERVAL '7' DAY PRECEDING AND CURRENT ROW EXCLUDE CURRENT ROW),
       d AS (PARTITION BY card ORDER BY ts RANGE BETWEEN INTERVAL '30' DAY PRECEDING AND CURRENT ROW)
"""
    rows = payments(random.Random(chosen_seed()))
    both = Both(binary, tmp_path, rows)
    in_order = query.replace(", ts, ", ", ts + to_microseconds(id), ")  # DuckDB does not order values with equal times
    assert both.compare(in_order, both.features("job", query)) > 8 * ROWS
    client.produce(topic, rows)
    pipe = client.submit(sql=f'INSERT INTO "{topic}-out"' + query.replace("FROM payments", f'FROM "{topic}"'), until_end=True)
    assert pipe.wait(timeout=60).examples == ROWS
    assert both.compare(in_order, client.read(f"{topic}-out").rename_columns({"label": "fraud"})) > 8 * ROWS


def test_a_history_of_labels_and_duckdb_agree(binary: Path, tmp_path: Path) -> None:
    """A history that reads the label omits the rows with the current row's time."""
    query = """
SELECT id, MAX_BY(CASE WHEN fraud = 1 THEN merchant END, ts, 4) OVER e AS frauds, fraud AS label
FROM payments
WINDOW e AS (PARTITION BY card ORDER BY ts RANGE BETWEEN INTERVAL '7' DAY PRECEDING AND CURRENT ROW EXCLUDE CURRENT ROW)
"""
    both = Both(binary, tmp_path, payments(random.Random(chosen_seed())))
    without_ties = query.replace(", ts, ", ", ts + to_microseconds(id), ").replace("ts RANGE", "ts ASC RANGE")
    assert both.compare(without_ties.replace("EXCLUDE CURRENT ROW", "EXCLUDE GROUP"), both.features("job", query)) > 2 * ROWS


def test_a_client_takes_statements(client: tidemill.Client, topic: str, tmp_path: Path) -> None:
    rows = payments(random.Random(1))
    statement = f'CREATE MODEL "{topic}" AS\nSELECT LN(1 + rate) AS rate, country, fraud AS label\nFROM "{topic}" WHERE n > 0'
    table = client.features(statement, rows)
    assert 0 < table.num_rows < ROWS
    assert math.isclose(
        table["rate"].drop_null()[0].as_py(),
        math.log1p(next(v for v, n in zip(rows["rate"].to_pylist(), rows["n"].to_pylist(), strict=True) if v and (n or 0) > 0)),
    )
    client.produce(topic, rows)
    (tmp_path / "job.sql").write_text(statement)
    with pytest.raises(tidemill.InvalidError, match="spec:2:15: there is no column") as e:
        client.submit(statement.replace("rate)", "rte)"))
    assert (e.value.problems[0].line, e.value.problems[0].column) == (2, 15)
    job = client.submit(tmp_path / "job.sql", until_end=True)
    assert job.wait(timeout=60).examples == table.num_rows


def test_a_statement_fills_a_topic(client: tidemill.Client, topic: str) -> None:
    client.produce(topic, payments(random.Random(1)))
    job = client.submit(sql=f'INSERT INTO "{topic}-n" SELECT id, LN(1 + rate) AS rate FROM "{topic}" WHERE n > 0', until_end=True)
    assert job.name == f"{topic}-n"
    status = job.wait(timeout=60)
    assert status.examples == ROWS
    assert 0 < status.raw["pipe"]["written"] < ROWS
    with pytest.raises(TypeError, match="one of them"):
        client.submit()
