"""Writes the inputs of features.py into the working directory. Each is made on first use, from the seed and its size alone."""

import dataclasses
import functools
import time

import numpy as np
import pandas as pd

START = 1_772_323_200  # 2026-03-01
DAY = 86_400


@dataclasses.dataclass(frozen=True)
class Size:
    """The dimensions of an input. keys is the number of cards, series, addresses or items, or the most values of a category."""

    rows: int
    columns: int = 40
    keys: int = 300
    seed: int = 1

    def chance(self, stream: int) -> np.random.Generator:
        return np.random.default_rng([self.seed, stream])

    def file(self, name: str) -> str:
        return f"{self.rows}-{self.columns}-{self.keys}-{name}"


def skewed(r: np.random.Generator, prefix: str, rows: int, values: int) -> pd.Series:
    """Returns names of which the first are the most frequent."""
    return prefix + pd.Series((r.random(rows) ** 2 * values).astype(int)).astype(str)


def moments(r: np.random.Generator, rows: int) -> pd.DatetimeIndex:
    """Returns ascending times within 60 days."""
    return pd.to_datetime(START + np.sort(r.integers(0, 60 * DAY, rows)), unit="s")


def mixed(size: Size, stream: int = 1) -> pd.DataFrame:
    """Returns as many numbers as categories, and a label y that depends on a few of both."""
    r, score, columns = size.chance(stream), np.zeros(size.rows), {}
    for i in range(size.columns // 2):
        x, names = r.normal(size=size.rows), skewed(r, "v", size.rows, max(3, size.keys >> 2 * (i % 4)))
        columns[f"x{i}"], columns[f"c{i}"] = np.round(x * 10 ** (i % 3), 1 + i % 4), names
        if i < 6:
            score += 0.4 * x * (-1) ** i + 0.6 * (names.str[-1] < "3")
    score += 0.7 * np.sign(columns["x0"] * columns["x1"]) - 1
    return pd.DataFrame({**columns, "y": (r.random(size.rows) < 1 / (1 + np.exp(-score))).astype(int)})


@functools.cache
def table(size: Size, extension: str, stream: int = 1) -> str:
    rows, name = mixed(size, stream), size.file(f"table{stream}.{extension}")
    if extension == "csv":
        rows.to_csv(name, index=False)
    elif extension == "jsonl":
        rows.to_json(name, orient="records", lines=True)
    elif extension == "xlsx":
        rows.to_excel(name, index=False)
    else:
        rows.to_parquet(name)
    return name


def training_table(size: Size) -> str:
    """Returns the rows on which the models for a size are trained."""
    return table(dataclasses.replace(size, rows=10_000), "csv", 2)


@functools.cache
def payments(size: Size) -> str:
    r, n = size.chance(3), size.rows
    amount = np.round(r.lognormal(3, 1, n), 2)
    fraud = (r.random(n) < 0.01 + 0.1 * (amount > 100)).astype(int)
    keys = {"card": skewed(r, "c", n, size.keys), "shop": skewed(r, "s", n, size.keys // 30)}
    rows = pd.DataFrame({"id": np.arange(n), "ts": moments(r, n), **keys, "amount": amount, "fraud": fraud})
    rows.to_csv(size.file("payments.csv"), index=False)
    charged = rows[rows.fraud == 1]
    late = pd.DataFrame(
        {"payment": charged.id, "ts": charged.ts + pd.to_timedelta(r.integers(1, 9 * DAY, len(charged)), unit="s")}
    )
    late.sort_values("ts").to_csv(size.file("chargebacks.csv"), index=False)
    return size.file("payments.csv")


def chargebacks(size: Size) -> str:
    payments(size)
    return size.file("chargebacks.csv")


@functools.cache
def orders(size: Size) -> str:
    r, n = size.chance(4), size.rows
    rows = {"ts": moments(r, n), "shop": skewed(r, "s", n, size.keys // 30), "total": np.round(r.lognormal(3, 1, n), 2)}
    pd.DataFrame(rows).to_csv(size.file("orders.csv"), index=False)
    return size.file("orders.csv")


@functools.cache
def sales(size: Size) -> str:
    """Returns daily series with a weekly rhythm."""
    r, days = size.chance(5), size.rows // size.keys
    level = np.outer(1 + 0.3 * np.sin(np.arange(days) * 2 * np.pi / 7), r.lognormal(3, 1, size.keys))
    day = pd.to_datetime(START + DAY * np.repeat(np.arange(days), size.keys), unit="s")
    rows = {"day": day, "item": [f"i{k}" for k in range(size.keys)] * days, "sold": np.round(r.gamma(20, level / 20), 1).ravel()}
    pd.DataFrame(rows).to_csv(size.file("sales.csv"), index=False)
    return size.file("sales.csv")


@functools.cache
def plays(size: Size) -> str:
    """Returns users who prefer a tenth of the songs."""
    r, n = size.chance(6), size.rows
    user, song = r.integers(0, size.keys, n), (r.random(n) ** 2 * size.keys).astype(int)
    song = np.where(r.random(n) < 0.7, song // 10 * 10 + user % 10, song)
    rows = {"ts": moments(r, n), "user": [f"u{k}" for k in user], "song": [f"s{k}" for k in song]}
    pd.DataFrame(rows).to_csv(size.file("plays.csv"), index=False)
    return size.file("plays.csv")


@functools.cache
def log(size: Size) -> str:
    """Returns lines of sshd."""
    r, n = size.chance(7), size.rows
    times, addresses = np.sort(r.integers(0, 60 * DAY, n)), (r.random(n) ** 3 * size.keys).astype(int)
    verbs = r.choice(["Accepted publickey", "Failed password"], n, p=[0.8, 0.2])
    users = r.choice(["root", "admin", "deploy", "git", "backup", "oracle", "ubuntu", "www-data"], n)
    with open(size.file("auth.log"), "w") as out:
        for t, a, verb, user, port in zip(times, addresses, verbs, users, r.integers(1024, 60_000, n), strict=True):
            stamp, source = time.strftime("%b %e %H:%M:%S", time.gmtime(START + t)), f"10.1.{a // 250}.{a % 250}"
            out.write(f"{stamp} web{a % 3} sshd[{port}]: {verb} for {user} from {source} port {port} ssh2\n")
    return size.file("auth.log")
