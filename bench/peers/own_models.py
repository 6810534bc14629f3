"""The parts that keras_models.py and torch_models.py share: the ratings of MovieLens, a cluster, and the comparison."""

import argparse
import collections
import contextlib
import csv
import json
import subprocess
import sys
import time
from pathlib import Path

import numpy as np
import pyarrow as pa
import tidemill

TRAINED_ROWS, TESTED_ROWS = 60_000, 10_000
PEER_BATCHES = (32, 256)
CATEGORIES = ("user_id", "item_id", "gender", "occupation", "year")
HISTORY = 8
DIM = 16


def encode(values):
    """Numbers the distinct values from 1 on. 0 is left for padding."""
    return np.unique(values, return_inverse=True)[1].astype(np.int32) + 1


def read_ratings(path):
    """Returns the columns that the models read, by name."""
    with path.open(newline="") as f:
        rows = list(csv.DictReader(f))[: TRAINED_ROWS + TESTED_ROWS]
    columns = {name: encode([row[name] for row in rows]) for name in CATEGORIES}
    columns["age"] = np.array([[float(row["age"]) / 50] for row in rows], np.float32)
    rating = np.array([int(row["rating"]) for row in rows])
    columns["liked"] = (rating >= 4).astype(np.int32)
    columns["loved"] = (rating == 5).astype(np.int32)
    columns["history"] = np.zeros((len(rows), HISTORY), np.int32)
    earlier = collections.defaultdict(list)
    for i, (user, item) in enumerate(zip(columns["user_id"], columns["item_id"], strict=True)):
        newest = earlier[user][: -HISTORY - 1 : -1]
        columns["history"][i, : len(newest)] = newest
        earlier[user].append(item)
    return columns


def split(columns):
    """Returns the rows to train on, and those to predict."""
    return {name: x[:TRAINED_ROWS] for name, x in columns.items()}, {name: x[TRAINED_ROWS:] for name, x in columns.items()}


def auc(labels, scores):
    _, position, counts = np.unique(np.ravel(scores), return_inverse=True, return_counts=True)
    ranks = (np.cumsum(counts) - (counts - 1) / 2)[position]
    positive = int(labels.sum())
    return float((ranks[labels == 1].sum() - positive * (positive + 1) / 2) / positive / (len(labels) - positive))


def as_table(columns):
    def column(x):
        return pa.array(x.tolist()) if x.ndim > 1 and x.shape[1] > 1 else pa.array(x.ravel())

    return pa.table({name: column(x) for name, x in columns.items()})


@contextlib.contextmanager
def node(program, folder, *flags):
    """Runs a node, and yields its addresses once it is ready."""
    command = [program, "start", "--listen", "127.0.0.1:0", "--data-dir", str(folder), "--log-level", "error", *flags]
    process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL)
    try:
        info = folder / "node.json"
        while not (info.exists() and info.stat().st_size):
            if process.poll() is not None:
                sys.exit(f"node {folder.name} did not start")
            time.sleep(0.1)
        yield json.loads(info.read_text())
    finally:
        process.terminate()
        process.wait()


@contextlib.contextmanager
def cluster(program, folder):
    """Yields a client of a cluster with two workers and a parameter server."""
    with contextlib.ExitStack() as stack:
        main = stack.enter_context(node(program, folder / "main", "--role", "stream,trainer,serving"))
        for name, role in (("ps", "ps"), ("worker1", "worker"), ("worker2", "worker")):
            stack.enter_context(node(program, folder / name, "--role", role, "--join", main["gossip"]))
        yield stack.enter_context(tidemill.connect(folder / "main"))


def mean_by_output(runs):
    return {output: float(np.mean([run[output] for run in runs])) for output in runs[0]}


def by_tidemill(client, name, graph, tested):
    """Returns the AUC of each output of the version that serves after one pass over the topic."""
    job = {"model": name, "stream": {"topic": "ratings"}, "label": {"column": "liked"}, "architecture": graph.architecture}
    client.submit(job, until_end=True).wait()
    answer = client.predict(name, as_table({feature: tested[feature] for feature in graph.features}))
    if not graph.outputs:
        return {"liked": auc(tested["liked"], np.asarray(answer))}
    return {output: auc(tested[output], np.asarray(answer.outputs[output])) for output in graph.outputs}


def compare(framework, builds, export, by_peer):
    """Runs the comparison that the command line asks for, and prints it as a line of JSON.

    export(build, columns, seed, path) exports a new model. by_peer(build, columns, seed, batch) trains the same model in its
    framework, and returns the AUC of each output."""
    p = argparse.ArgumentParser()
    p.add_argument("--program", required=True)
    p.add_argument("--data", type=Path, required=True)
    p.add_argument("--out", type=Path, required=True)
    p.add_argument("--seeds", type=int, nargs="+", required=True)
    a = p.parse_args()
    columns = read_ratings(a.data)
    trained, tested = split(columns)
    results = []
    with cluster(a.program, a.out) as client:
        client.produce("ratings", as_table(trained), partitions=2)
        for name, build in builds.items():
            graphs = {f"{name}-{s}": export(build, columns, s, a.out / f"{name}-{s}.graph") for s in a.seeds}
            own = mean_by_output([by_tidemill(client, job, graph, tested) for job, graph in graphs.items()])
            peer = {batch: mean_by_output([by_peer(build, columns, s, batch) for s in a.seeds]) for batch in PEER_BATCHES}
            for output, value in own.items():
                best, batch = max((aucs[output], batch) for batch, aucs in peer.items())
                results.append({"model": name, "output": output, "auc": value, f"{framework}_auc": best, f"{framework}_batch": batch})
    print(json.dumps(results))
