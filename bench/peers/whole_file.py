"""Trains LightGBM, CatBoost or Vowpal Wabbit on a CSV or Parquet file, and prints the cost as one line of JSON.

The time runs from opening the file to the trained model, on all cores. Python's start and the imports are not timed. The
model is then scored on the rows of a second file. Arrow reads the files, because it is the fastest reader that Python has.
"""

import argparse
import json
import os
import resource
import sys
import tempfile
from collections.abc import Callable
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.csv
import pyarrow.dataset
import pyarrow.parquet

import peer

TREES = 100  # LightGBM's default; for two classes, CatBoost adapts its learning rate to the number
WORDS = 5000  # number of words per text that LightGBM gets
BITS = 22  # Vowpal Wabbit has 2**BITS weights

# A Predict returns the probability of each class for each row of a table.
Predict = Callable[[Any], Any]


class Stages:
    """Records the wall time and CPU time of consecutive stages."""

    def __init__(self) -> None:
        self.done: list[dict[str, Any]] = []
        self.clock = peer.Clock()

    def end(self, name: str) -> None:
        seconds, cpu = self.clock.read()
        self.done.append({"name": name, "seconds": seconds, "cpu_seconds": cpu})
        self.clock = peer.Clock()


def read(name: str) -> Any:
    """Returns the rows of a file as an Arrow table."""
    if name.endswith(".parquet"):
        return pyarrow.parquet.read_table(name)
    return pyarrow.csv.read_csv(name, convert_options=pyarrow.csv.ConvertOptions(strings_can_be_null=True))


class Columns:
    """A table's columns by their use. Times are left out, since the generated tables have no trend."""

    def __init__(self, table: Any, label: str, texts: list[str]) -> None:
        self.label, self.texts = label, texts
        self.classes = pc.unique(table[label])
        others = [f for f in table.schema if f.name != label and f.name not in texts]
        self.categories = [f.name for f in others if pa.types.is_string(f.type)]
        self.numbers = [f.name for f in others if pa.types.is_integer(f.type) or pa.types.is_floating(f.type)]

    def labels(self, table: Any) -> Any:
        """Returns the index of each row's class."""
        return pc.index_in(table[self.label], self.classes).to_numpy()


def light_gbm() -> Callable[[Any, Columns, Stages], Predict]:
    """Categories are codes, and texts are the TF-IDF weights of their words."""
    import lightgbm
    from scipy import sparse
    from sklearn.feature_extraction.text import TfidfVectorizer

    def fit(table: Any, c: Columns, stages: Stages) -> Predict:
        known = {name: pc.unique(table[name]).drop_null() for name in c.categories}
        words = {name: TfidfVectorizer(sublinear_tf=True, max_features=WORDS, dtype=np.float32) for name in c.texts}

        def inputs(rows: Any, first: bool) -> Any:
            columns = [pc.index_in(rows[name], known[name]) for name in c.categories] + [rows[name] for name in c.numbers]
            x = np.column_stack([a.to_numpy().astype(np.float32) for a in columns])
            weights = [(v.fit_transform if first else v.transform)(rows[name].to_pylist()) for name, v in words.items()]
            return sparse.hstack([sparse.csr_matrix(x), *weights], format="csr") if weights else x

        x = inputs(table, True)
        stages.end("prepare")
        model = lightgbm.LGBMClassifier(n_estimators=TREES, reg_lambda=1, min_child_weight=0.05, random_state=0, verbose=-1)
        model.set_params(n_jobs=os.cpu_count())
        model.fit(x, c.labels(table), categorical_feature=list(range(len(known))))
        return lambda rows: model.predict_proba(inputs(rows, False))

    return fit


def cat_boost() -> Callable[[Any, Columns, Stages], Predict]:
    """Categories and texts use the library's own handling. Statistics of pairs of categories are off, as they take minutes."""
    import catboost

    def fit(table: Any, c: Columns, stages: Stages) -> Predict:
        def pool(rows: Any, labels: Any = None) -> Any:
            columns = {name: pc.fill_null(rows[name], "").dictionary_encode() for name in c.categories}
            frame = pa.table(columns | {name: rows[name] for name in c.numbers + c.texts}).to_pandas()
            return catboost.Pool(frame, labels, cat_features=c.categories, text_features=c.texts or None)

        rows = pool(table, c.labels(table))
        stages.end("prepare")
        model = catboost.CatBoostClassifier(iterations=TREES, max_ctr_complexity=1, verbose=0, allow_writing_files=False)
        if len(c.classes) > 2:  # the default adds 2,000 features per text, each with a sum per class
            model.set_params(feature_calcers=["NaiveBayes"], learning_rate=0.3)
        model.fit(rows)
        return lambda later: model.predict_proba(pool(later))

    return fit


def write_examples(name: str, table: Any, c: Columns) -> None:
    """Writes rows in Vowpal Wabbit's text format. Numbers become their logarithms, as for Tidemill's linear models."""
    y = c.labels(table)
    parts = [pa.array(y + 1 if len(c.classes) > 2 else 2 * y - 1).cast(pa.string())]
    for column in c.numbers:
        value = pc.round(pc.log1p(table[column].cast(pa.float64())), 3).cast(pa.string())
        parts.append(pc.binary_join_element_wise(f"|n {column}:", value, ""))
    parts += [pc.binary_join_element_wise(f"|{column}", table[column], " ") for column in c.categories + c.texts]
    lines = pc.binary_join_element_wise(*parts, " ", null_handling="skip")
    pyarrow.csv.write_csv(pa.table({"line": lines}), name, pyarrow.csv.WriteOptions(include_header=False, quoting_style="none"))


def vowpal_wabbit() -> Callable[[Any, Columns, Stages], Predict]:
    """The library reads neither Parquet nor words in CSV, so the rows are first written in its own format."""
    import vowpalwabbit

    def run(*args: str) -> None:
        vowpalwabbit.Workspace(" ".join([*args, "--quiet", "--no_stdin", "--loss_function", "logistic"])).finish()

    def fit(table: Any, c: Columns, stages: Stages) -> Predict:
        many = len(c.classes) > 2
        write_examples("rows.vw", table, c)
        stages.end("prepare")
        # Each rate is the best of 0.1, 0.3 and 1 on the generated tables.
        task = ["--oaa", str(len(c.classes)), "--ftrl_alpha", "1"] if many else ["--ftrl_alpha", "0.1"]
        run("-d", "rows.vw", "-f", "model", "-b", str(BITS), "--ftrl", "--ftrl_beta", "1", *task)

        def predict(rows: Any) -> Any:
            write_examples("later.vw", rows, c)
            run("-d", "later.vw", "-i", "model", "-t", "-p", "scores", *(["--probabilities"] if many else []))
            with open("scores", encoding="utf-8") as f:
                p = np.array([[float(pair.rpartition(":")[2]) for pair in line.split()] for line in f if line.strip()])
            return p if many else 1 / (1 + np.exp(np.hstack([p, -p])))

        return predict

    return fit


SYSTEMS = {"lightgbm": light_gbm, "catboost": cat_boost, "vw": vowpal_wabbit}


def measure(a: argparse.Namespace) -> dict[str, Any]:
    """Trains and scores the system that the arguments name."""
    fit = SYSTEMS[a.system]()
    pa.array(np.zeros(1))  # makes Arrow import pandas, if that is installed
    stages = Stages()
    table = read(a.train)
    stages.end("read")
    columns = Columns(table, a.label, [name for name in a.texts.split(",") if name])
    predict = fit(table, columns, stages)
    stages.end("train")
    peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    later = read(a.test)
    p = predict(later)[np.arange(later.num_rows), columns.labels(later)]
    return {
        "seconds": sum(s["seconds"] for s in stages.done),
        "cpu_seconds": sum(s["cpu_seconds"] for s in stages.done),
        "max_rss_bytes": peak if sys.platform == "darwin" else peak * 1024,
        "loss": float(-np.log(np.maximum(p, 1e-6)).mean()),
        "stages": stages.done,
    }


def main() -> None:
    p = argparse.ArgumentParser(description=__doc__)
    p.add_argument("system", choices=SYSTEMS)
    p.add_argument("train", type=os.path.abspath)
    p.add_argument("test", type=os.path.abspath)
    p.add_argument("--label", required=True)
    p.add_argument("--texts", default="", help="columns of free text, separated by commas")
    a = p.parse_args()
    with tempfile.TemporaryDirectory(dir=os.path.dirname(a.train)) as folder:
        os.chdir(folder)  # VW splits its command line at spaces, and the folder's path may contain some
        print(json.dumps(measure(a)), flush=True)


if __name__ == "__main__":
    main()
