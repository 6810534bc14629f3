"""Runs the statements in a file with DuckDB, and prints the rows of the last one as JSON."""

import json
import sys
from pathlib import Path

import duckdb

db = duckdb.connect()
db.execute("SET TimeZone = 'UTC'")
db.execute("SET asof_loop_join_threshold = 0")  # the plan for few rows skips nulls
cursor = db.execute(Path(sys.argv[1]).read_text())
names = [column[0] for column in cursor.description]
print(json.dumps([dict(zip(names, row, strict=True)) for row in cursor.fetchall()]))
