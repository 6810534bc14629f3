"""The cases of features.py: what Tidemill does, and what the tool does that its users would pick otherwise.

A peer is a function that prepares its inputs, and returns the work to measure. It runs on one thread.
"""

import dataclasses
import functools
import importlib
import json
import shutil
from collections.abc import Callable
from typing import Any

import duckdb
import feature_inputs as inputs
import lightgbm
import numpy as np
import pandas as pd
import pyarrow.csv
import python_calamine
import scipy.sparse
from feature_inputs import Size
from feature_session import LEARN, Session
from sklearn.ensemble import IsolationForest
from sklearn.metrics import log_loss, roc_auc_score

Work = Callable[[], object]


@dataclasses.dataclass(frozen=True)
class Case:
    feature: str
    interface: str
    size: Size  # the small input
    grows: str  # the dimensions that the feature has besides its rows
    run: Callable[[Session, Size], None]
    peer_name: str = ""
    peer: Callable[[Size], Work] | None = None


def sql(query: str) -> Work:
    db = duckdb.connect(config={"threads": 1})
    return lambda: db.execute(query)


def frame(name: str) -> pd.DataFrame:
    options = pyarrow.csv.ConvertOptions(auto_dict_encode=True, auto_dict_max_cardinality=10**6)
    return pyarrow.csv.read_csv(name, pyarrow.csv.ReadOptions(use_threads=False), convert_options=options).to_pandas()


def fit(rows: pd.DataFrame, label: str, objective: str = "binary") -> Any:
    features = rows.drop(columns=label).select_dtypes(["number", "category"])
    return lightgbm.train({"objective": objective, "verbose": -1, "num_threads": 1}, lightgbm.Dataset(features, rows[label]), 100)


@functools.cache
def booster(table: str) -> Any:
    return fit(frame(table), "y")


def scorer(size: Size, **options: bool) -> Callable[[pd.DataFrame], Any]:
    model = booster(inputs.training_table(size))
    return lambda rows: model.predict(rows.drop(columns="y"), num_threads=1, **options)


# Storing rows.


def produce(extension: str) -> Case:
    def run(s: Session, size: Size) -> None:
        s.start()
        s.command("produce", "t", inputs.log(size) if extension == "log" else inputs.table(size, extension))

    def peer(size: Size) -> Work:
        if extension == "log":
            return sql(f"CREATE TABLE t AS {parsed_log(size)}")
        name = inputs.table(size, extension)
        if extension == "xlsx":
            return lambda: python_calamine.CalamineWorkbook.from_path(name).get_sheet_by_index(0).to_python()
        return sql(f"CREATE TABLE t AS FROM '{name}'")

    rows, tool = (2000, "calamine") if extension == "xlsx" else (10_000, "DuckDB")
    return Case(f"produce-{extension}", "cli", Size(rows), "keys" if extension == "log" else "columns keys", run, tool, peer)


def parsed_log(size: Size) -> str:
    return rf"""SELECT strptime('2026 ' || f.ts, '%Y %b %-d %H:%M:%S') AS ts, f.host, f.program, f.pid, f.message,
            regexp_extract(f.message, '\d+\.\d+\.\d+\.\d+') AS address, regexp_extract(f.message, 'for (\S+)', 1) AS name
        FROM (SELECT regexp_extract(line, '^(.{{15}}) (\S+) ([^\[]+)\[(\d+)\]: (.*)',
                  ['ts', 'host', 'program', 'pid', 'message']) f
              FROM read_csv('{inputs.log(size)}', columns = {{'line': 'TEXT'}}, delim = '|', header = false))"""


def produce_over_http(s: Session, size: Size) -> None:
    with open(inputs.table(size, "jsonl"), "rb") as file:
        lines = file.readlines()
    s.start()
    with s.node_measured():
        for at in range(0, len(lines), 1000):
            s.request("/v1/topics/t/rows", b"".join(lines[at : at + 1000]))


def with_frame(size: Size) -> str:
    """Returns Python code that loads the package and the rows."""
    return (
        f"import pandas\nfrom tidemill import connect, learn, load\nrows = pandas.read_parquet('{inputs.table(size, 'parquet')}')"
    )


def through_client(work: str, *, model: bool = True, client: bool = True) -> Callable[[Session, Size], None]:
    def run(s: Session, size: Size) -> None:
        s.start(size if model else None)
        s.python(with_frame(size) + "\nclient = connect()", work, client=client)

    return run


def stored_frame(size: Size) -> Work:
    db = duckdb.connect(config={"threads": 1})
    db.register("frame", inputs.mixed(size))
    return lambda: db.execute("CREATE TABLE t AS FROM frame")


def backup(s: Session, size: Size) -> None:
    s.start()
    s.run("produce", "t", inputs.table(size, "parquet"))
    s.command("backup", s.path("backup"))
    s.stop()
    s.command("restore", s.path("backup"), "--data-dir", s.path("restored"))


def copied(size: Size) -> Work:
    """Exports a database and imports it again."""
    db, again = duckdb.connect(config={"threads": 1}), duckdb.connect(config={"threads": 1})
    db.execute(f"CREATE TABLE t AS FROM '{inputs.table(size, 'parquet')}'")
    shutil.rmtree("exported", ignore_errors=True)
    return lambda: (db.execute("EXPORT DATABASE 'exported' (FORMAT parquet)"), again.execute("IMPORT DATABASE 'exported'"))


# Using a model.


def with_export(command: str, *flags: str) -> Callable[[Session, Size], None]:
    def run(s: Session, size: Size) -> None:
        rows = [inputs.table(size, "csv")] if command == "evaluate" else ["--file", inputs.table(size, "csv")]
        output = ["--output", s.path("scored.csv")] if command == "predict" else []
        s.command(command, s.exported(size), *rows, *output, *flags)

    return run


def with_loaded(method: str) -> Callable[[Session, Size], None]:
    return lambda s, size: s.python(with_frame(size), f"model = load('{s.exported(size)}')\nmodel.{method}(rows)")


def scored_file(size: Size) -> Work:
    name, score = inputs.table(size, "csv"), scorer(size)

    def work() -> None:
        rows = pyarrow.csv.read_csv(name, pyarrow.csv.ReadOptions(use_threads=False))
        answers = score(rows.to_pandas(strings_to_categorical=True))
        pyarrow.csv.write_csv(rows.append_column("prediction", pyarrow.array(answers)), "scored.csv")

    return work


def scored_frame(**options: bool) -> Callable[[Size], Work]:
    def peer(size: Size) -> Work:
        rows, score = frame(inputs.table(size, "csv")), scorer(size, **options)
        return lambda: score(rows)

    return peer


def evaluated(*, by: bool = False, importance: bool = False) -> Callable[[Size], Work]:
    def peer(size: Size) -> Work:
        name, score = inputs.table(size, "csv"), scorer(size)

        def work() -> None:
            rows = frame(name)
            scored = rows.assign(p=score(rows))
            for part in [scored, *(group for _, group in scored.groupby("c3", observed=True) if by)]:
                log_loss(part.y, part.p, labels=[0, 1])
                roc_auc_score(part.y, part.p)
            some = rows.head(2000)
            for column in some.columns.drop("y") if importance else []:
                log_loss(some.y, score(some.assign(**{column: some[column].sample(frac=1).array})))

        return work

    return peer


def predict_over_http(rows_each: int) -> Callable[[Session, Size], None]:
    def run(s: Session, size: Size) -> None:
        rows = inputs.mixed(size).drop(columns="y").to_dict("records")
        bodies = [json.dumps({"instances": rows[at : at + rows_each]}).encode() for at in range(0, len(rows), rows_each)]
        s.start(size)
        with s.node_measured():
            for body in bodies:
                s.request("/v1/models/m:predict", body)

    return run


def scored_one_by_one(size: Size) -> Work:
    """Predicts from arrays of numbers, which leaves out the request and the categories' names."""
    model, rows = booster(inputs.training_table(size)), frame(inputs.table(size, "csv")).drop(columns="y")
    numbers = np.column_stack([rows[c].cat.codes if c[0] == "c" else rows[c] for c in rows])
    return lambda: [model.predict(row[None], num_threads=1) for row in numbers]


# Computing features.

DAYS = "ORDER BY ts RANGE INTERVAL '30' DAY PRECEDING"
WINDOWS = f"COUNT(*) OVER w AS n, AVG(amount) OVER w AS a, fraud AS label FROM payments WINDOW w AS (PARTITION BY card {DAYS})"
AS_OF = "o.total, p.fraud AS label FROM payments p ASOF LEFT JOIN orders o ON o.shop = p.shop AND p.ts >= o.ts"
LATE = """EXISTS (SELECT 1 FROM chargebacks c WHERE c.payment = p.id AND c.ts BETWEEN p.ts AND p.ts + INTERVAL '7' DAY) AS label
    FROM payments p"""
RECENT = "FROM orders o WHERE o.shop = p.shop AND o.ts BETWEEN p.ts - INTERVAL '30' DAY AND p.ts"
SUBQUERIES = f"(SELECT AVG(o.total) {RECENT}) AS usual, (SELECT MAX(o.total) {RECENT}) AS most, p.fraud AS label FROM payments p"
# DuckDB's plan for the subqueries pairs all rows of a shop, so it gets a window over both tables.
AS_WINDOW = f"""* FROM (SELECT *, AVG(total) OVER w AS usual, MAX(total) OVER w AS most
    FROM (FROM payments UNION ALL BY NAME FROM orders) WINDOW w AS (PARTITION BY shop {DAYS})) WHERE id IS NOT NULL"""


def features(name: str, select: str, for_peer: str = "") -> Case:
    def run(s: Session, size: Size) -> None:
        more = ["--join", f"{inputs.orders(size)} AS orders"] if "orders" in select else []
        more += ["--labels", inputs.chargebacks(size)] if "chargebacks" in select else []
        job = s.write("job.sql", f"CREATE MODEL m AS SELECT amount, {select}")
        s.command("features", job, inputs.payments(size), *more, "--output", s.path("table.parquet"))

    def peer(size: Size) -> Work:
        files = {"payments": inputs.payments(size), "orders": inputs.orders(size), "chargebacks": inputs.chargebacks(size)}
        views = "".join(f"CREATE VIEW {table} AS FROM '{file}';" for table, file in files.items() if table in select)
        all_columns = "" if for_peer else "p.*, " if "payments p" in select else "*, "
        return sql(f"{views} COPY (SELECT {all_columns}{for_peer or select}) TO 'table.parquet'")

    return Case(f"features-{name}", "cli", Size(20_000), "keys", run, "DuckDB", peer)


# Training.


def learn(table: Callable[[Size], str], *flags: str) -> Callable[[Session, Size], None]:
    return lambda s, size: s.command("learn", table(size), *flags, *LEARN)


def csv_table(size: Size) -> str:
    return inputs.table(size, "csv")


def fitted(table: Callable[[Size], str], label: str) -> Callable[[Size], Work]:
    def peer(size: Size) -> Work:
        name = table(size)
        return lambda: fit(frame(name), label)

    return peer


def learn_with_join(s: Session, size: Size) -> None:
    s.command("learn", inputs.payments(size), "--label", "fraud", "--join", f"{inputs.orders(size)} AS orders", *LEARN)


def backtest(s: Session, size: Size) -> None:
    job = s.write("job.sql", f"CREATE MODEL m WITH (label.delay = '1d') AS SELECT amount, shop, {WINDOWS}")
    s.command("backtest", job, inputs.payments(size))


def fitted_with_lags(size: Size) -> Work:
    name = inputs.sales(size)

    def work() -> None:
        rows = frame(name)
        earlier = rows.groupby("item", observed=True).sold
        fit(rows.assign(**{f"lag{k}": earlier.shift(k) for k in (1, 2, 3, 7, 14, 21, 28)}), "sold", "regression")

    return work


def isolated(size: Size) -> Work:
    db = duckdb.connect(config={"threads": 1})
    counts = ", ".join(f"COUNT(*) OVER (PARTITION BY {key})" for key in ("address", "name", "host", "address, name"))
    query = f"SELECT hour(ts), {counts} FROM ({parsed_log(size)})"

    def work() -> None:
        rows = db.sql(query).df().to_numpy()
        IsolationForest().fit(rows).score_samples(rows)

    return work


def factorized(size: Size) -> Work:
    name, als = inputs.plays(size), importlib.import_module("implicit.cpu.als")

    def work() -> None:
        rows = frame(name)
        played = scipy.sparse.csr_matrix((np.ones(len(rows)), (rows.user.cat.codes, rows.song.cat.codes)))
        als.AlternatingLeastSquares(num_threads=1).fit(played, show_progress=False)

    return work


TABLE, BOTH, ONE_BY_ONE = Size(10_000), "columns keys", "for row in rows.to_dict('records'): "
ALL = [
    *map(produce, ["csv", "jsonl", "parquet", "xlsx", "log"]),
    Case("produce", "http", TABLE, BOTH, produce_over_http, "DuckDB", produce("jsonl").peer),
    Case("produce", "python", TABLE, BOTH, through_client("client.produce('t', rows)", model=False), "DuckDB", stored_frame),
    Case("append-one", "python", Size(50), "columns", through_client(ONE_BY_ONE + "client.append('t', row)", model=False)),
    Case("backup", "cli", TABLE, "columns", backup, "DuckDB", copied),
    Case("predict", "cli", TABLE, BOTH, with_export("predict"), "LightGBM", scored_file),
    Case("predict", "http", TABLE, BOTH, predict_over_http(1000), "LightGBM", scored_frame()),
    Case("predict", "grpc", TABLE, BOTH, through_client("client.predict('m', rows)", client=False), "LightGBM", scored_frame()),
    Case("predict", "python", TABLE, BOTH, with_loaded("predict"), "LightGBM", scored_frame()),
    Case("predict-one", "http", Size(200), "columns", predict_over_http(1), "LightGBM", scored_one_by_one),
    Case("predict-one", "python", Size(200), "columns", through_client(ONE_BY_ONE + "client.predict('m', row)")),
    Case("evaluate", "cli", TABLE, BOTH, with_export("evaluate"), "LightGBM", evaluated()),
    Case("evaluate-by", "cli", TABLE, BOTH, with_export("evaluate", "--by", "c3"), "LightGBM", evaluated(by=True)),
    Case("importance", "cli", TABLE, "columns", with_export("evaluate", "--importance"), "LightGBM", evaluated(importance=True)),
    Case("explain", "cli", Size(10), "columns", with_export("explain"), "LightGBM", scored_frame(pred_contrib=True)),
    Case("explain", "python", Size(10), "columns", with_loaded("contributions"), "LightGBM", scored_frame(pred_contrib=True)),
    features("windows", WINDOWS),
    features("asof", AS_OF),
    features("labels", LATE),
    features("subqueries", SUBQUERIES, AS_WINDOW),
    Case("backtest", "cli", Size(20_000), "keys", backtest, "LightGBM", fitted(inputs.payments, "fraud")),
    Case("learn", "cli", Size(2000), BOTH, learn(csv_table, "--label", "y"), "LightGBM", fitted(csv_table, "y")),
    Case(
        "learn",
        "python",
        Size(2000),
        "",
        lambda s, size: s.python(with_frame(size), "learned = learn(rows, label='y')"),
        "LightGBM",
        fitted(csv_table, "y"),
    ),
    Case(
        "learn-delay",
        "cli",
        Size(20_000),
        "keys",
        learn(inputs.payments, "--label", "fraud", "--delay", "7d"),
        "LightGBM",
        fitted(inputs.payments, "fraud"),
    ),
    Case("learn-join", "cli", Size(5000), "keys", learn_with_join),
    Case(
        "forecast",
        "cli",
        Size(12_000, keys=20),
        "keys",
        learn(inputs.sales, "--label", "sold", "--delay", "1d"),
        "LightGBM",
        fitted_with_lags,
    ),
    Case("anomalies", "cli", TABLE, "keys", learn(inputs.log, "--anomalies", "--by", "address"), "IsolationForest", isolated),
    Case("recommend", "cli", Size(5000), "keys", learn(inputs.plays, "--recommend", "song", "--by", "user"), "ALS", factorized),
]
