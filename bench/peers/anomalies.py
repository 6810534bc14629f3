"""Writes tables with labelled anomalies as csv files, and prints how well other detectors rank their rows, as a line of JSON.

IsolationForest is fitted to the whole table. River's HalfSpaceTrees scores each row and then learns it. Both get scales and
frequencies from the whole table, and count with the best of their encodings. The logs with attacks come from the Go package
attacklog; for each of them the JSON also has the scores of all rows.
"""

import argparse
import json
from pathlib import Path

import numpy as np
import pandas as pd
import river.anomaly
import river.datasets
import sklearn.datasets
from sklearn.ensemble import IsolationForest
from sklearn.metrics import average_precision_score, roc_auc_score

SKIP = 500  # the first rows are learned but not measured


def from_river(data):
    rows, labels = zip(*data, strict=True)
    return pd.DataFrame(rows), np.array(labels)


def thinned(table, odd):
    """Returns the shuffled table with so few of the rows that odd marks that they are 3 % of it."""
    table = table.assign(label=odd.astype(int)).sample(frac=1, random_state=1)
    usual = table[table.label == 0]
    return pd.concat([usual, table[table.label == 1].head(len(usual) * 3 // 97)]).sample(frac=1, random_state=2)


def digits():
    d = sklearn.datasets.load_digits(as_frame=True)
    return thinned(d.data, d.target.to_numpy() == 4)


def segments():
    table, kinds = from_river(river.datasets.ImageSegments())
    return thinned(table, kinds == "grass")


def shuttle():
    table, odd = from_river(river.datasets.Shuttle().take(20_000))
    return thinned(table.add_prefix("x"), odd == 1)


def logins():
    """Returns generated logins. One in 200 has a country, a device or a size that is common, but not for its user."""
    r, n, users = np.random.default_rng(1), 30_000, 300
    user = r.integers(0, users, n)
    odd = np.where(r.random(n) < 0.005, r.integers(1, 4, n), 0) * (np.arange(n) > n // 6)
    day = np.arange(n) * 56 // n
    away = (r.random((users, 28)) < 0.01)[user, day // 2]  # trips and second devices are not anomalies
    country = r.integers(0, 8, users)[user] + np.where(odd == 1, r.integers(1, 8, n), away * (1 + day // 2 % 7))
    device = r.integers(0, 10, users)[user] + np.where(odd == 2, r.integers(2, 10, n), r.random(n) < 0.2)
    size = r.normal(9, 1.3, users)[user] + np.where(odd == 3, 3, r.normal(0, 0.5, n))
    columns = {"user": user, "country": country % 8, "device": device % 10, "app": r.zipf(2, n) % 20}
    table = pd.DataFrame({name: [f"{name[0]}{v}" for v in values] for name, values in columns.items()})
    return table.assign(bytes=np.exp(size).round(), label=(odd > 0).astype(int))


# Each set has its table, its key, and whether the peers get hand-made features that compare a row with its key's past.
SETS = {
    "digits": (digits, "", False),
    "segments": (segments, "", False),
    "shuttle": (shuttle, "", False),
    "logins": (logins, "user", False),
    "logins-by-hand": (logins, "user", True),
}


def encode(table, how, key):
    """Returns the columns as numbers from 0 to 1."""
    out = []
    for name, x in table.items():
        if pd.api.types.is_numeric_dtype(x):
            skewed = how != "plain" and abs(x.skew()) > 2 and x.nunique() > 2
            spread = (x - x.median()).abs()
            z = np.arcsinh((x - x.median()) / spread[spread > 0].median()) if skewed else x
            own = z.groupby(table[key]) if how == "own" else None
            out.append(z if own is None else z - (own.cumsum() - z + z.mean()) / (own.cumcount() + 1))
        elif how == "plain":
            out += [x == value for value in x.value_counts().index[:16]]
        elif how == "frequency":
            out.append(np.log(x.map(x.value_counts())))
        elif name != key:
            out.append(np.log((x.groupby([table[key], x]).cumcount() + 0.1) / (x.groupby(table[key]).cumcount() + 1)))
    x = np.column_stack(out).astype(float)
    x = x[:, np.ptp(x, axis=0) > 0]
    return (x - x.min(axis=0)) / np.ptp(x, axis=0)


def forest(x):
    return -IsolationForest(random_state=1).fit(x).score_samples(x)


def half_space_trees(x):
    model, scores = river.anomaly.HalfSpaceTrees(n_trees=25, height=8, window_size=250, seed=1), []
    for values in x.tolist():
        row = dict(enumerate(values))
        scores.append(model.score_one(row))
        model.learn_one(row)
    return np.array(scores)


def run_peers(table, labels, key, encodings):
    """Returns each peer's result and scores with its best encoding. The labels belong to the table's last rows."""
    inputs = [encode(table, how, key) for how in encodings]
    peers, scores = {}, {}
    for peer, detect in {"IsolationForest": forest, "River": half_space_trees}.items():
        best = max((detect(x)[-len(labels) :] for x in inputs), key=lambda s: average_precision_score(labels, s))
        peers[peer] = {"auc": roc_auc_score(labels, best), "average_precision": average_precision_score(labels, best)}
        scores[peer] = best.tolist()
    return peers, scores


def measure(name, folder):
    load, key, by_hand = SETS[name]
    table, path = load(), folder / f"{name}.csv"
    table.to_csv(path, index=False)
    labels = table.pop("label").to_numpy()[SKIP:]
    peers, _ = run_peers(table, labels, key, ["own"] if by_hand else ["plain", "frequency"])
    return {"set": name, "file": str(path), "by": key, "skipped": SKIP, "rows": len(labels), "peers": peers}


def measure_log(name, folder, key):
    """Measures all rows of a log, because an attack may come early. The peers get the hour, and the key's rows in ten minutes."""
    path = folder / f"{name}.csv"
    table = pd.read_csv(path, dtype={"status": str}, parse_dates=["ts"]).drop(columns=["kind", "incident"])
    labels, times = table.pop("label").to_numpy(), table.pop("ts")
    counts = times.groupby(table[key]).transform(lambda t: pd.Series(1, index=t).rolling("10min").sum().to_numpy())
    peers, scores = run_peers(table.assign(hour=times.dt.hour, count=counts), labels, key, ["frequency", "own"])
    return {"set": name, "file": str(path), "by": key, "rows": len(labels), "peers": peers, "scores": scores}


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path, help="where the files are written")
    parser.add_argument("--log", nargs=2, action="append", default=[], metavar=("NAME", "KEY"), help="add the log NAME.csv of the folder")
    parser.add_argument("--sets", nargs="+")
    args = parser.parse_args()
    logs = dict(args.log)
    known = [*SETS, *logs]
    names = args.sets or known
    for name in names:
        if name not in known:
            parser.error(f"there is no set {name}; choose from {', '.join(known)}")
    print(json.dumps([measure_log(name, args.folder, logs[name]) if name in logs else measure(name, args.folder) for name in names]))
