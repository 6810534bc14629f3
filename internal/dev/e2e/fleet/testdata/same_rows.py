"""Compares the inputs that `tidemill features` wrote with a dump of the table, as DuckDB reads it."""

import sys

import duckdb

dump, inputs = sys.argv[1:]
db = duckdb.connect()
db.execute("SET TimeZone = 'UTC'")
times = ["opened", "valid_to", "valid_tz", "due"]
numbers = ["amount", "score"]
others = "id::BIGINT, account::VARCHAR, body, escalated"
types = dict.fromkeys(times, "TIMESTAMPTZ") | dict.fromkeys(numbers, "DOUBLE") | {"account": "VARCHAR"}
finite = ", ".join(f"CASE WHEN isfinite({c}) THEN {c} END" for c in times + numbers)
want = f"SELECT {others}, {finite} FROM read_csv('{dump}', types = {types})"
cast = ", ".join([f"{c}::TIMESTAMPTZ" for c in times] + numbers)
got = f"SELECT {others}, {cast} FROM '{inputs}'"
for a, b, what in (want, got, "lack"), (got, want, "have in excess"):
    rows = db.execute(f"SELECT left(COLUMNS(*)::VARCHAR, 30) FROM ({a} EXCEPT ALL {b})").fetchall()
    if rows:
        sys.exit(f"the inputs {what} {len(rows)} rows, such as {rows[0]}; they begin with {db.sql(got).limit(5)}")
print(db.execute(f"SELECT count(*) FROM ({got})").fetchall()[0][0], "equal rows")
