"""Trains a model of `bench quality` once, in its framework or on a node, and prints the rows per CPU second as a line of JSON.

Both sides start from the same seed. The first WARM_ROWS rows load and compile the model, and are not timed. The node gets the
others as a backlog, in a job without settings. Its time is that of all its processes until it is idle again, so it includes
snapshots, versions, the gate and serving. The AUC is that of the rows that follow. The node's time is read from /proc.
"""

import contextlib
import functools
import importlib
import os
import tempfile
import time
from pathlib import Path

import numpy as np
import peer
import tidemill
from own_models import TRAINED_ROWS, as_table, auc, node, read_ratings

WARM_ROWS = 10_240
PATIENCE = 600  # limit for each wait, in seconds


class Keras:
    """A Keras model, trained by model.fit."""

    def __init__(self, name, columns, seed, batch):
        self.models = importlib.import_module("keras_models")
        threads = importlib.import_module("tensorflow").config.threading
        threads.set_intra_op_parallelism_threads(1)
        threads.set_inter_op_parallelism_threads(1)
        self.build = {"dcn": self.models.dcn, "transformer": self.models.transformer}[name]
        self.model = self.models.compiled(self.build, columns, seed)
        self.batch = batch
        self.version = self.models.keras.__version__

    def inputs(self, rows):
        return [rows[x.name] for x in self.model.inputs]

    def fit(self, rows):
        self.model.fit(self.inputs(rows), {"liked": rows["liked"]}, batch_size=self.batch, shuffle=False, verbose=0)

    def predict(self, rows):
        return self.model.predict(self.inputs(rows), batch_size=1024, verbose=0)["liked"]


class Torch:
    """A PyTorch model, trained by a plain loop."""

    def __init__(self, name, columns, seed, batch):
        self.models = importlib.import_module("torch_models")
        torch = self.models.torch
        torch.set_num_threads(1)
        self.build = {"dcn": self.models.DCN, "transformer": self.models.Transformer}[name]
        self.model = self.models.built(self.build, columns, seed)
        self.optimizer = torch.optim.Adam(self.model.parameters(), lr=self.models.RATES[batch])
        self.batch = batch
        self.version = torch.__version__

    def fit(self, rows):
        self.models.one_pass(self.model, self.optimizer, rows, self.batch)

    def predict(self, rows):
        return self.models.predict(self.model, rows)


# Each class imports its framework, so that the other need not be installed. It uses one thread, because more cost more CPU time.
FRAMEWORKS = {"keras": Keras, "torch": Torch}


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


def on_node(export, program, warm, timed, tested):
    """Returns the node's CPU time for the timed rows, the last champion's predictions, and the node's peak memory."""
    with tempfile.TemporaryDirectory() as folder, node(program, Path(folder, "node")) as info:
        exported = export(Path(folder, "model.graph"))
        request = as_table({name: tested[name] for name in exported.features})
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
    p.set_defaults(batch=256)
    a = p.parse_args()
    columns = read_ratings(Path(a.rows))
    parts = (slice(WARM_ROWS), slice(WARM_ROWS, TRAINED_ROWS), slice(TRAINED_ROWS, None))
    warm, timed, tested = ({name: x[part] for name, x in columns.items()} for part in parts)
    model = FRAMEWORKS[a.framework](a.model, columns, a.seed, a.batch)
    if a.program:
        export = functools.partial(model.models.export, model.build, columns, a.seed)
        cpu, predictions, peak = on_node(export, a.program, warm, timed, tested)
        more = {"max_rss_bytes": peak}
    else:
        model.fit(warm)
        clock = peer.Clock()
        model.fit(timed)
        _, cpu = clock.read()
        predictions = model.predict(tested)
        more = {"threads": 1, "version": model.version}
    peer.say(TRAINED_ROWS - WARM_ROWS, (cpu, cpu), auc(tested["liked"], predictions), **more)


if __name__ == "__main__":
    main()
