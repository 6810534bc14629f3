"""Windows have their SQL meaning whatever their names, and their rounding does not show. DuckDB is the reference."""

from __future__ import annotations

import datetime
import os
import random
import subprocess
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

duckdb = pytest.importorskip("duckdb") if not os.environ.get("TIDEMILL_REQUIRE") else __import__("duckdb")

FRAME = "PARTITION BY card ORDER BY ts RANGE BETWEEN INTERVAL '{}' DAY PRECEDING AND CURRENT ROW"
WINDOWS = f"WINDOW w AS ({FRAME.format(7)}), long AS ({FRAME.format(30)}), e AS ({FRAME.format(7)} EXCLUDE CURRENT ROW)"


def payments() -> pa.Table:
    r, n = random.Random(1), 300
    start = datetime.datetime(2026, 1, 1, tzinfo=datetime.timezone.utc)
    return pa.table(
        {
            "ts": [start + datetime.timedelta(minutes=10 * i) for i in range(n)],
            "seen": [start + datetime.timedelta(days=40 * i / 50) for i in range(n)],
            "card": [r.randrange(40) for _ in range(n)],
            "shop": [r.choice("abcd") for _ in range(n)],
            "amount": [round(r.lognormvariate(3, 1), 2) for _ in range(n)],
            "refund": [r.choice([0, 20, None]) for _ in range(n)],
            "fee": [0.1] * n,
            "rate": pa.array([0.3] * n, pa.float32()),
            "big": [2**55 + r.randrange(9) for _ in range(n)],
            "y": [r.randrange(2) for _ in range(n)],
        }
    )


def features(binary: Path, folder: Path, select: str) -> pa.Table:
    return run_features(binary, folder, f"CREATE MODEL m AS SELECT {select}, y AS label FROM p {WINDOWS}")


def run_features(binary: Path, folder: Path, statement: str) -> pa.Table:
    pq.write_table(payments(), folder / "p.parquet")
    (folder / "job.sql").write_text(f"```sql\n{statement}\n```\n")
    command = [str(binary), "features", "job.sql", "p.parquet", "--output", "out.parquet"]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return pq.read_table(folder / "out.parquet")


@pytest.mark.parametrize(
    "select",
    [
        "LAG(refund) OVER w AS refund, refund + 1 AS more, SUM(refund) OVER w AS refunds",
        "SUM(amount) OVER w AS amount, amount AS own, amount / AVG(amount) OVER w AS unusual",
        "COUNT(*) OVER w AS card, COUNT(*) OVER e AS amount, LAG(shop) OVER w AS shop",
        "amount * 2 AS amount, amount AS own",
        "fee * 2 AS amount, amount AS own, fee * 3 AS thrice, thrice AS again",
        "EXTRACT(EPOCH FROM seen) AS ts, COUNT(*) OVER w AS n",
        "SUM(amount) OVER w AS Amount, Amount + 1 AS more",
        "COUNT(*) OVER w AS ts, SUM(amount) OVER w AS spent",
        "EXTRACT(MINUTE FROM ts) AS ts, COUNT(*) OVER w AS n",
        "LAG(y) OVER w AS y",
        "SUM(amount) OVER W AS y",
        "EXTRACT(EPOCH FROM seen) - LAG(EXTRACT(EPOCH FROM seen)) OVER w AS a",
        "LAG(rate) OVER w = 0.3 AS a, MAX(rate) OVER w > 0.3 AS b, SUM(0.1) OVER w = 0.3 AS c",
        "MAX(card * 0.1) OVER w + 0.2 = 0.9 AS a",
        "MAX_BY(shop, ts, 3) OVER e AS shop",
        "STDDEV(amount) OVER w AS a, STDDEV_SAMP(amount) OVER e AS b, AVG(amount) OVER e AS c, MIN(amount) OVER e AS d",
        "COUNT(DISTINCT shop) OVER e AS a, FIRST_VALUE(shop) OVER e AS b, LAST_VALUE(shop) OVER e AS c, "
        "FIRST_VALUE(amount) OVER e AS d, LAST_VALUE(refund) OVER e AS f, LAG(amount) OVER e AS g, COUNT(refund) OVER e AS h",
        "amount / NULLIF(SUM(amount) OVER w - amount, 0) AS a, amount > MAX(amount) OVER e AS b, SUM(big) OVER w - big AS c",
        "GREATEST(refund, amount, 10) AS a, LEAST(refund, NULL) AS b, GREATEST(shop, 'b') AS c, LEAST(card, 2.5) AS d, "
        "EXTRACT(EPOCH FROM GREATEST(ts, '2026-01-02')) AS f",
    ],
)
def test_windows_and_duckdb_agree(binary: Path, tmp_path: Path, select: str) -> None:
    got, db = features(binary, tmp_path, select), duckdb.connect()
    db.execute("SET TimeZone = 'UTC'")
    db.register("p", payments())
    result = db.execute(f"SELECT {select} FROM p {WINDOWS} ORDER BY p.ts")
    names = [column[0] for column in result.description]
    for name, want in zip(names, zip(*result.fetchall(), strict=True), strict=True):
        for row, (a, b) in enumerate(zip(got[name].to_pylist(), want, strict=True)):
            assert a == (pytest.approx(b, rel=1e-9) if isinstance(b, float) else b), (name, row)


def test_lag_without_a_frame_looks_back_any_distance(binary: Path, tmp_path: Path) -> None:
    over = "OVER (PARTITION BY card ORDER BY seen)"
    select = f"LAG(amount) {over} AS a, LAG(shop) {over} AS b, EXTRACT(EPOCH FROM seen - LAG(seen) {over}) AS c"
    got, db = features(binary, tmp_path, select), duckdb.connect()
    db.execute("SET TimeZone = 'UTC'")
    db.register("p", payments())
    want = db.execute(f"SELECT {select} FROM p ORDER BY seen").fetchall()
    assert max(row[2] or 0 for row in want) > 60 * 86400
    assert [tuple(row.values()) for row in got.select(["a", "b", "c"]).to_pylist()] == want


def test_rounding_does_not_show(binary: Path, tmp_path: Path) -> None:
    zeros = [
        "fee - AVG(fee) OVER w",
        "rate - AVG(rate) OVER w",
        "rate - MAX(rate) OVER w",
        "COALESCE(STDDEV(fee + 1e9) OVER w, 0)",
        "SUM(amount) OVER w - SUM(amount) OVER long",
        "AVG(amount) OVER w - AVG(amount) OVER long",
        "COALESCE(STDDEV(amount) OVER w - STDDEV(amount) OVER long, 0)",
        "SUM(amount) OVER w + SUM(-amount) OVER long",
    ]
    got = features(binary, tmp_path, ", ".join(f"{text} AS z{i}" for i, text in enumerate(zeros)))
    assert {text: set(got[f"z{i}"].to_pylist()) for i, text in enumerate(zeros)} == {text: {0} for text in zeros}


def test_a_pipes_window_may_be_named_like_a_column(binary: Path, tmp_path: Path) -> None:
    select = f"SELECT LAG(refund) OVER w AS refund, refund AS own, EXTRACT(HOUR FROM ts) AS ts FROM p {WINDOWS}"
    got, db = run_features(binary, tmp_path, f"INSERT INTO out {select}"), duckdb.connect()
    db.execute("SET TimeZone = 'UTC'")
    db.register("p", payments())
    assert [tuple(row.values()) for row in got.to_pylist()] == db.execute(f"{select} ORDER BY p.ts").fetchall()
