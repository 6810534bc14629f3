"""Measures `learn --delay 7d` and LightGBM on card payments whose labels are a week late, and prints both as a line of JSON.

Both train on the first four weeks. Their last label arrives a week later, so the payments from the sixth week on are scored.
LightGBM gets features by hand, for each key: the payments and their mean amount in 1, 7 and 30 days, the amount divided by
the last mean, and the number and mean of the labels in 1, 7, 30 and 365 days that end one delay before the payment.
"""

import argparse
import json
import subprocess
from pathlib import Path

import lightgbm
import numpy as np
import pandas as pd

DAY = 86_400
DELAY_DAYS, TRAINED_DAYS = 7, 28
KEYS = ("customer", "terminal")
TREES = 150
SETTINGS = {"learning_rate": 0.05, "num_leaves": 15, "min_child_samples": 50, "lambda_l2": 10, "max_bin": 1023}


def window(rows, key, column, days, skipped_days=0):
    """Returns the count and the mean of a column over each key's rows in some days, which end skipped_days before the row."""
    position = pd.factorize(rows[key])[0] * 2**32 + rows.second.to_numpy()
    order = np.argsort(position, kind="stable")
    sums = np.concatenate([[0], np.cumsum(rows[column].to_numpy()[order])])
    end = np.searchsorted(position[order], position - skipped_days * DAY, side="right")
    first = np.searchsorted(position[order], position - (skipped_days + days) * DAY)
    count = end - first
    return count, (sums[end] - sums[first]) / np.where(count > 0, count, np.nan)


def features_by_hand(rows):
    table = {"amount": rows.amount, "hour": rows.second % DAY // 3600, "weekday": rows.second // DAY % 7}
    for key in KEYS:
        for days in (1, 7, 30):
            table[f"{key}_rows_{days}"], table[f"{key}_mean_{days}"] = window(rows, key, "amount", days)
        for days in (1, 7, 30, 365):
            table[f"{key}_labels_{days}"], table[f"{key}_risk_{days}"] = window(rows, key, "fraud", days, DELAY_DAYS)
        table[f"{key}_ratio"] = rows.amount / table[f"{key}_mean_30"]
    return pd.DataFrame(table)


def learn_and_replay(program, folder, trained, later):
    """Returns the predictions of `learn` for the later rows. Their windows see only labels that are one delay old."""
    trained.to_csv(folder / "trained.csv", index=False)
    later.to_csv(folder / "later.csv", index=False)
    node = ["--data-dir", "node"]
    command = [program, "learn", "trained.csv", "--label", "fraud", "--delay", f"{DELAY_DAYS}d", "--json", *node]
    with subprocess.Popen(command, cwd=folder, stdout=subprocess.PIPE) as learner:
        try:
            model = json.loads(learner.stdout.readline())["model"]
            replay = [program, "predict", model, "--file", "later.csv", "--replay", "--output", "answers.csv", *node]
            subprocess.run(replay, cwd=folder, check=True, stdout=subprocess.DEVNULL)
        finally:
            learner.terminate()
    return pd.read_csv(folder / "answers.csv").prediction.to_numpy()


def figures(name, labels, predictions):
    _, rank = np.unique(-predictions, return_inverse=True)  # equal predictions share a threshold
    hits = np.bincount(rank, labels)
    precision = np.cumsum(hits) / np.cumsum(np.bincount(rank))
    likelihood = np.maximum(np.where(labels > 0, predictions, 1 - predictions), 1e-7)
    return {"learner": name, "average_precision": hits @ precision / hits.sum(), "log_loss": -np.log(likelihood).mean()}


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("folder", type=Path)
    parser.add_argument("--program", required=True)
    parser.add_argument("--payments", required=True)
    args = parser.parse_args()

    job, table = args.folder / "copy.sql", args.folder / "payments.csv"
    job.write_text("CREATE MODEL m AS SELECT amount, fraud AS label FROM payments")
    subprocess.run([args.program, "features", job, args.payments, "--output", table], check=True, stdout=subprocess.DEVNULL)
    raw = pd.read_csv(table)
    times = pd.to_datetime(raw.time)
    rows = raw.assign(second=(times - times.min().floor("D")).dt.total_seconds().astype("int64"))
    day = rows.second.to_numpy() // DAY
    trained, scored = day < TRAINED_DAYS, day >= TRAINED_DAYS + DELAY_DAYS
    labels = rows.fraud.to_numpy()

    own = learn_and_replay(args.program, args.folder, raw[trained], raw[~trained])[scored[~trained]]
    inputs = features_by_hand(rows)
    full = trained & (day >= DELAY_DAYS)  # earlier rows have no labels in their windows
    settings = {"objective": "binary", "num_threads": 1, "verbose": -1, **SETTINGS}
    peer = lightgbm.train(settings, lightgbm.Dataset(inputs[full], labels[full]), TREES).predict(inputs[scored])
    print(json.dumps([figures("learn", labels[scored], own), figures("LightGBM", labels[scored], peer)]))


if __name__ == "__main__":
    main()
