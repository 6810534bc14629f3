"""Prints the losses of other online learners in one pass over a table, each row predicted before it is learned.

The table is a csv file that `tidemill bench quality` writes. Its column `label` is 0 or 1, a number, or a class index from 0.
Empty fields are missing values. Vowpal Wabbit runs in three configurations, and River runs if it is installed.
"""

import argparse
import csv
import json
import math
import os
import tempfile

RIVER_ROWS = 50_000  # River is skipped for larger tables, because it would take minutes


def read(name):
    """Yields rows as (label, numbers by column, words by column). A column is numeric if all its values are numbers."""
    with open(name, newline="", encoding="utf-8") as f:
        rows = csv.reader(f)
        names = next(rows)
        table = list(rows)
    at = names.index("label")
    numeric = set()
    for i in range(len(names)):
        try:
            if i != at and all(math.isfinite(float(r[i])) for r in table if r[i]):
                numeric.add(i)
        except ValueError:
            pass
    for r in table:
        numbers = {i: float(r[i]) for i in numeric if r[i]}
        words = {i: r[i] for i in range(len(names)) if i != at and i not in numeric and r[i]}
        yield float(r[at]), numbers, words


def losses(task, classes):
    """Returns the task's loss function: log loss or squared error."""
    if task == "regression":
        return lambda y, p: (y - p) ** 2
    if task == "binary":
        return lambda y, p: -math.log(min(max(p if y > 0 else 1 - p, 1e-6), 1 - 1e-6))
    return lambda y, p: -math.log(min(max(p[int(y)] / max(sum(p), 1e-9), 1e-4), 1))


def example(y, numbers, words, task):
    """Formats a row in Vowpal Wabbit's text format."""
    label = {"binary": "1" if y > 0 else "-1", "regression": repr(y), "multiclass": str(int(y) + 1)}[task]
    inputs = [f"n{i}:{x!r}" for i, x in numbers.items() if x]
    inputs += [f"c{i}={''.join(ch if ch.isalnum() else '_' for ch in w)}" for i, w in words.items()]
    return f"{label} | {' '.join(inputs)}"


def vw(rows, task, classes):
    """Returns the mean losses of three configurations of Vowpal Wabbit."""
    import vowpalwabbit

    how = {
        "binary": ["--loss_function", "logistic", "--link", "logistic"],
        "regression": ["--loss_function", "squared"],
        "multiclass": ["--oaa", str(classes), "--loss_function", "logistic", "--probabilities"],
    }[task]
    loss = losses(task, classes)
    out = {}
    with tempfile.TemporaryDirectory() as folder:
        here = os.getcwd()
        os.chdir(folder)  # VW splits its command line at spaces, and the folder's path may contain some
        with open("rows.vw", "w", encoding="utf-8") as f:
            for y, numbers, words in rows:
                f.write(example(y, numbers, words, task) + "\n")
        for name, extra in {"default": [], "ftrl": ["--ftrl"], "coin": ["--coin"]}.items():
            args = [*how, *extra, "-b", "22", "--quiet", "--no_stdin", "-d", "rows.vw", "-p", "predictions"]
            vowpalwabbit.Workspace(" ".join(args)).finish()
            total, n = 0.0, 0
            with open("predictions", encoding="utf-8") as f:
                lines = (line for line in f if line.strip())
                for (y, _, _), line in zip(rows, lines, strict=True):
                    if task == "multiclass":
                        p = [0.0] * classes
                        for pair in line.split():
                            k, _, x = pair.partition(":")
                            p[int(k) - 1] = float(x)
                    else:
                        p = float(line.split()[0])
                    if n or task != "regression":  # skip the first row: the label's level is still unknown
                        total += loss(y, p)
                    n += 1
            out[f"vw {name}"] = total / n
        os.chdir(here)
    return out


def river(rows, task, classes):
    """The mean loss of River's linear model on standardized numbers."""
    from river import linear_model, multiclass, preprocessing

    model = linear_model.LinearRegression() if task == "regression" else linear_model.LogisticRegression()
    if task == "multiclass":
        model = multiclass.OneVsRestClassifier(model)
    scale = preprocessing.StandardScaler()
    loss = losses(task, classes)
    total, n = 0.0, 0
    for y, numbers, words in rows:
        x = {f"n{i}": v for i, v in numbers.items()}
        scale.learn_one(x)
        x = scale.transform_one(x) | {f"c{i}={w}": 1.0 for i, w in words.items()}
        if task == "regression":
            p = model.predict_one(x)
            if n:
                total += loss(y, p)
            model.learn_one(x, y)
        else:
            q = model.predict_proba_one(x)
            if task == "binary":
                total += loss(y, q.get(True, 0.5))
                model.learn_one(x, y > 0)
            else:
                total += loss(y, [q.get(k, 0.0) or 0.0 for k in range(classes)] if q else [1.0] * classes)
                model.learn_one(x, int(y))
        n += 1
    return {"river": total / n}


def main():
    p = argparse.ArgumentParser(description=__doc__)
    p.add_argument("table")
    p.add_argument("--task", choices=["binary", "regression", "multiclass"], required=True)
    p.add_argument("--classes", type=int, default=2)
    a = p.parse_args()
    rows = list(read(a.table))
    out, missing = {}, {}
    for name, run in {"vw": vw, "river": river}.items():
        if name == "river" and len(rows) > RIVER_ROWS:
            missing[name] = f"more than {RIVER_ROWS} rows"
            continue
        try:
            out |= run(rows, a.task, a.classes)
        except ImportError as e:
            missing[name] = str(e)
    print(json.dumps({"losses": out, "missing": missing}))


if __name__ == "__main__":
    main()
