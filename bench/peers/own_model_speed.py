"""Trains a model of `bench quality` once, in its framework or on a node, and prints the rows per CPU second as a line of JSON.

Both sides start from the same weights. The first WARM_ROWS rows load and compile the model, and are not timed. The node gets the
others as a backlog, in a job without settings. Its time is that of all its processes until it is idle again, so it includes
snapshots, versions, the gate and serving. The AUC is that of the rows that follow. The node's time is read from /proc.
"""

import contextlib
import os
import tempfile
import time
from pathlib import Path

import keras_models
import numpy as np
import peer
import tidemill
from keras_models import TRAINED_ROWS, as_table, auc, node, read_ratings

WARM_ROWS = 10_240
PATIENCE = 600  # limit for each wait, in seconds


class Keras:
    """A Keras model, trained by model.fit."""

    def __init__(self, name, columns, seed):
        import tensorflow as tf

        tf.config.threading.set_intra_op_parallelism_threads(1)  # more threads take more CPU time
        tf.config.threading.set_inter_op_parallelism_threads(1)
        self.model = keras_models.compiled(getattr(keras_models, name), columns, seed)
        self.inputs = [x.name for x in self.model.inputs]
        self.version = keras_models.keras.__version__

    def fit(self, rows, batch):
        self.model.fit([rows[name] for name in self.inputs], {"liked": rows["liked"]}, batch_size=batch, shuffle=False, verbose=0)

    def predict(self, rows):
        return self.model.predict([rows[name] for name in self.inputs], batch_size=1024, verbose=0)["liked"]

    def export(self, path, rows):
        return tidemill.keras.export(self.model, path, verbose=False)


FRAMEWORKS = {"keras": Keras}


def processes(pid):
    """Returns the ids of a process and of its children."""
    found = [pid]
    for thread in Path(f"/proc/{pid}/task").iterdir():
        with contextlib.suppress(OSError):  # the thread has ended
            found += map(int, (thread / "children").read_text().split())
    return found


def cpu_seconds(pid):
    """Returns the CPU time of a process and of its children, also of those that have ended."""
    ticks = 0
    for one in processes(pid):
        with contextlib.suppress(OSError):
            ticks += sum(map(int, Path(f"/proc/{one}/stat").read_text().rpartition(")")[2].split()[11:15]))
    return ticks / os.sysconf("SC_CLK_TCK")


def peak_bytes(pid):
    return sum(1024 * int(Path(f"/proc/{one}/status").read_text().partition("VmHWM:")[2].split()[0]) for one in processes(pid))


def cpu_seconds_when_idle(pid):
    """Waits for a second in which the node uses less than a twentieth of a core."""
    before = cpu_seconds(pid)
    for _ in range(PATIENCE):
        time.sleep(1)
        now = cpu_seconds(pid)
        if now - before < 0.05:
            return now
        before = now
    raise TimeoutError("the node does not become idle")


def on_node(model, program, warm, timed, tested):
    """Returns the node's CPU time for the timed rows, the predictions of the version that serves in the end, and its peak memory."""
    with tempfile.TemporaryDirectory() as folder, node(program, Path(folder, "node")) as info:
        exported = model.export(Path(folder, "model.graph"), warm)
        request = as_table({name: tested[name] for name in model.inputs})
        with tidemill.connect(Path(folder, "node")) as client:
            client.produce("ratings", as_table(warm), partitions=2)
            spec = {"model": "m", "stream": {"topic": "ratings"}, "label": {"column": "liked"}}
            job = client.submit(spec | {"architecture": exported.architecture})
            job.wait(examples=WARM_ROWS, timeout=PATIENCE)
            job.pause()
            client.produce("ratings", as_table(timed), partitions=2)
            before = cpu_seconds_when_idle(info["pid"])
            job.resume()
            job.wait(examples=TRAINED_ROWS, timeout=PATIENCE)
            cpu = cpu_seconds_when_idle(info["pid"]) - before
            job.finish()
            job.wait(timeout=PATIENCE)
            return cpu, np.asarray(client.predict("m", request, version="champion")), peak_bytes(info["pid"])


def main():
    p = peer.arguments(__doc__, "dcn", "transformer")
    p.add_argument("--framework", choices=FRAMEWORKS, required=True)
    p.add_argument("--program", help="train on a node of this program, not in the framework")
    p.add_argument("--seed", type=int, default=1)
    a = p.parse_args()
    columns = read_ratings(Path(a.rows))
    parts = (slice(WARM_ROWS), slice(WARM_ROWS, TRAINED_ROWS), slice(TRAINED_ROWS, None))
    warm, timed, tested = ({name: x[part] for name, x in columns.items()} for part in parts)
    model = FRAMEWORKS[a.framework](a.model, columns, a.seed)
    if a.program:
        cpu, predictions, peak = on_node(model, a.program, warm, timed, tested)
        more = {"max_rss_bytes": peak}
    else:
        model.fit(warm, a.batch)
        clock = peer.Clock()
        model.fit(timed, a.batch)
        _, cpu = clock.read()
        predictions = model.predict(tested)
        more = {"threads": 1, "version": model.version}
    peer.say(TRAINED_ROWS - WARM_ROWS, (cpu, cpu), auc(tested["liked"], predictions), **more)


if __name__ == "__main__":
    main()
