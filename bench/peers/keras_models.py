"""Trains three Keras models on MovieLens, with Keras and with Tidemill, and prints their AUCs as a line of JSON.

Both make one pass over the same rows in time order, from the same initial weights, and predict the rows that follow. Keras uses
Adam at its default rate, with the batch size that is best on those very rows. The job has no settings. It runs on two workers
and a parameter server, each a process of its own, and the version that serves in the end answers.
"""

import os

os.environ.setdefault("KERAS_BACKEND", "tensorflow")
os.environ.setdefault("TF_CPP_MIN_LOG_LEVEL", "2")

import argparse
import collections
import contextlib
import csv
import json
import subprocess
import sys
import time
from pathlib import Path

import keras
import numpy as np
import pyarrow as pa
import tidemill
import tidemill.keras
from keras import layers

TRAINED_ROWS, TESTED_ROWS = 60_000, 10_000
KERAS_BATCHES = (32, 256)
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


def embed(columns, categories, numbers):
    """Returns the inputs of some columns, and the list of their embeddings and numbers."""
    ids = [keras.Input((), name=name, dtype="int32") for name in categories]
    values = [keras.Input((1,), name=name) for name in numbers]
    vectors = [layers.Embedding(int(columns[x.name].max()) + 1, DIM)(x) for x in ids]
    return ids + values, vectors + values


def dcn(columns, categories=CATEGORIES, numbers=("age",)):
    """Deep & Cross Network V2, with batch normalization in its deep part."""
    inputs, parts = embed(columns, categories, numbers)
    x = cross = deep = layers.Concatenate()(parts)
    for _ in range(2):
        cross = x * layers.Dense(x.shape[-1])(cross) + cross
    for units in (64, 32):
        deep = layers.ReLU()(layers.BatchNormalization()(layers.Dense(units)(deep)))
    liked = layers.Dense(1, activation="sigmoid", name="liked")(layers.Concatenate()([cross, deep]))
    return keras.Model(inputs, {"liked": liked})


def mmoe(columns, categories=CATEGORIES, numbers=("age",)):
    """Multi-gate Mixture-of-Experts with four experts and two labels."""
    inputs, parts = embed(columns, categories, numbers)
    x = layers.Concatenate()(parts)
    experts = keras.ops.stack([layers.Dense(32, activation="relu")(x) for _ in range(4)], axis=1)
    outputs = {}
    for name in ("liked", "loved"):
        mixed = layers.Dot(axes=1)([layers.Dense(4, activation="softmax")(x), experts])
        outputs[name] = layers.Dense(1, activation="sigmoid", name=name)(layers.Dense(16, activation="relu")(mixed))
    return keras.Model(inputs, outputs)


def transformer(columns, categories=("user_id", "gender", "occupation", "year"), numbers=("age",)):
    """A transformer block over the user's last items, which share their embeddings with the candidate."""
    inputs, parts = embed(columns, categories, numbers)
    item = keras.Input((), name="item_id", dtype="int32")
    history = keras.Input((HISTORY,), name="history", dtype="int32")
    items = layers.Embedding(int(columns["item_id"].max()) + 1, DIM, mask_zero=True)
    candidate, x = items(item), items(history)
    x = layers.LayerNormalization()(x + layers.MultiHeadAttention(2, DIM // 2)(x, x))
    x = layers.LayerNormalization()(x + layers.Dense(DIM)(layers.Dense(2 * DIM, activation="relu")(x)))
    present = keras.ops.expand_dims(keras.ops.cast(keras.ops.not_equal(history, 0), "float32"), -1)
    taste = keras.ops.sum(x * present, axis=1) / HISTORY
    x = layers.Dense(64, activation="relu")(layers.Concatenate()([*parts, candidate, taste, candidate * taste]))
    return keras.Model([*inputs, item, history], {"liked": layers.Dense(1, activation="sigmoid", name="liked")(x)})


def compiled(build, columns, seed):
    keras.backend.clear_session()
    keras.utils.set_random_seed(seed)
    model = build(columns)
    model.compile(optimizer="adam", loss=dict.fromkeys(model.output, "binary_crossentropy"))
    return model


def auc(labels, scores):
    _, position, counts = np.unique(np.ravel(scores), return_inverse=True, return_counts=True)
    ranks = (np.cumsum(counts) - (counts - 1) / 2)[position]
    positive = int(labels.sum())
    return float((ranks[labels == 1].sum() - positive * (positive + 1) / 2) / positive / (len(labels) - positive))


def by_keras(model, trained, tested, batch):
    """Returns the AUC of each output after one pass."""
    labels = {name: trained[name] for name in model.output}
    model.fit([trained[x.name] for x in model.inputs], labels, batch_size=batch, shuffle=False, verbose=0)
    predicted = model.predict([tested[x.name] for x in model.inputs], batch_size=1024, verbose=0)
    return {name: auc(tested[name], scores) for name, scores in predicted.items()}


def as_table(columns):
    def column(x):
        return pa.array(x.tolist()) if x.ndim > 1 and x.shape[1] > 1 else pa.array(x.ravel())

    return pa.table({name: column(x) for name, x in columns.items()})


def by_tidemill(client, name, model, tested, folder):
    """Returns the AUC of each output of the version that serves after one pass over the topic."""
    exported = tidemill.keras.export(model, folder / f"{name}.graph", verbose=False)
    job = {"model": name, "stream": {"topic": "ratings"}, "label": {"column": "liked"}, "architecture": exported.architecture}
    client.submit(job, until_end=True).wait()
    answer = client.predict(name, as_table({x.name: tested[x.name] for x in model.inputs}))
    if len(model.output) == 1:
        return {"liked": auc(tested["liked"], np.asarray(answer))}
    return {output: auc(tested[output], np.asarray(answer.outputs[output])) for output in model.output}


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


def main():
    p = argparse.ArgumentParser(description=__doc__)
    p.add_argument("--program", required=True)
    p.add_argument("--data", type=Path, required=True)
    p.add_argument("--out", type=Path, required=True)
    p.add_argument("--seeds", type=int, nargs="+", required=True)
    a = p.parse_args()
    columns = read_ratings(a.data)
    trained = {name: x[:TRAINED_ROWS] for name, x in columns.items()}
    tested = {name: x[TRAINED_ROWS:] for name, x in columns.items()}
    results = []
    with cluster(a.program, a.out) as client:
        client.produce("ratings", as_table(trained), partitions=2)
        for build in (dcn, mmoe, transformer):
            name = build.__name__
            own = mean_by_output([by_tidemill(client, f"{name}-{s}", compiled(build, columns, s), tested, a.out) for s in a.seeds])
            peer = {
                batch: mean_by_output([by_keras(compiled(build, columns, s), trained, tested, batch) for s in a.seeds])
                for batch in KERAS_BATCHES
            }
            for output, value in own.items():
                best, batch = max((aucs[output], batch) for batch, aucs in peer.items())
                results.append({"model": name, "output": output, "auc": value, "keras_auc": best, "keras_batch": batch})
    print(json.dumps(results))


if __name__ == "__main__":
    main()
