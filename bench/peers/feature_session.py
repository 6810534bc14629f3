"""Runs one Tidemill program for features.py, and measures its CPU time."""

import contextlib
import functools
import http.client
import json
import os
import resource
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator

import feature_inputs as inputs

LEARN = ["--exit", "--no-job-file"]

# The script prints the CPU time of its work, with that of its descendants.
SCRIPT = """
import contextlib, glob, os

def used(pid):
    ticks = sum(map(int, open(f"/proc/{{pid}}/stat").read().rsplit(")", 1)[1].split()[11:15]))
    children = ""
    for name in glob.glob(f"/proc/{{pid}}/task/*/children"):
        with contextlib.suppress(OSError):  # the thread has ended
            children += open(name).read()
    return ticks / os.sysconf("SC_CLK_TCK") + sum(map(used, children.split()))

{setup}
before = used(os.getpid())
{work}
print(used(os.getpid()) - before)
"""


class Session:
    """One run of one case. The attribute cpu holds the seconds of its measured parts."""

    def __init__(self, program: str, package: str) -> None:
        self.program, self.package, self.cpu = program, package, 0.0
        self.folder = os.path.abspath(tempfile.mkdtemp(dir="."))
        self.data = self.path("node")
        self.env = {**os.environ, "TIDEMILL_DATA_DIR": self.data, "TIDEMILL_BINARY": program, "PYTHONPATH": package}
        self.node: subprocess.Popen[bytes] | None = None
        self.connection: http.client.HTTPConnection | None = None

    def close(self) -> None:
        self.stop()
        shutil.rmtree(self.folder)

    def path(self, name: str) -> str:
        return os.path.join(self.folder, name)

    def write(self, name: str, text: str) -> str:
        with open(self.path(name), "w") as out:
            out.write(text)
        return self.path(name)

    def output_of(self, *command: str) -> str:
        done = subprocess.run(command, env=self.env, capture_output=True, text=True, check=False)
        if done.returncode:
            raise RuntimeError(done.stderr.strip().rpartition("\n")[2])
        return done.stdout

    def run(self, *args: str) -> str:
        """Runs a command without measuring it."""
        return self.output_of(self.program, *args)

    def start(self, model: inputs.Size | None = None) -> None:
        """Starts a node. If a size is given, the node serves the model m for it."""
        if model:
            shutil.copytree(os.path.join(trained(self.program, inputs.training_table(model)), "node"), self.data)
        with contextlib.suppress(FileNotFoundError):
            os.remove(os.path.join(self.data, "node.json"))  # it has the addresses of an earlier node
        command = [self.program, "start", "--listen", "127.0.0.1:0"]
        self.node = subprocess.Popen(command, env=self.env, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        deadline = time.monotonic() + 60
        while True:
            try:
                self.request("/v2/models/m/ready" if model else "/v2/health/ready")
                return
            except (OSError, ValueError):
                self.connection = None
                if time.monotonic() > deadline:
                    raise
                time.sleep(0.05)

    def stop(self) -> None:
        if self.connection:
            self.connection.close()
        if self.node:
            self.node.terminate()
            self.node.wait()
            self.node = None

    def request(self, path: str, body: bytes | None = None) -> None:
        """Sends a request on a connection that stays open."""
        if not self.connection:
            with open(os.path.join(self.data, "node.json")) as info:
                self.connection = http.client.HTTPConnection(json.load(info)["http"])
        self.connection.request("POST" if body else "GET", path, body, {"Content-Type": "application/json"})
        answer = self.connection.getresponse()
        text = answer.read()
        if answer.status >= http.HTTPStatus.BAD_REQUEST:
            raise OSError(f"{path}: {text.decode()}")

    def exported(self, size: inputs.Size) -> str:
        return os.path.join(trained(self.program, inputs.training_table(size)), "m.tidemill")

    @contextlib.contextmanager
    def node_measured(self) -> Iterator[None]:
        """Measures the node, if one runs."""

        def used() -> float:
            if not self.node:
                return 0
            with open(f"/proc/{self.node.pid}/stat") as stat:
                return sum(map(int, stat.read().rsplit(")", 1)[1].split()[11:13])) / os.sysconf("SC_CLK_TCK")

        before = used()
        yield
        self.cpu += used() - before

    def command(self, *args: str) -> None:
        """Measures a command and the node."""
        before = resource.getrusage(resource.RUSAGE_CHILDREN)
        with self.node_measured():
            self.run(*args)
        after = resource.getrusage(resource.RUSAGE_CHILDREN)
        self.cpu += after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime

    def python(self, setup: str, work: str, *, client: bool = True) -> None:
        """Measures the node, and some Python code unless client is false."""
        with self.node_measured():
            seconds = float(self.output_of(sys.executable, "-c", SCRIPT.format(setup=setup, work=work)).split()[-1])
        self.cpu += seconds * client


@functools.cache
def trained(program: str, table: str) -> str:
    """Returns a folder with the data directory and the export of the model m, which the program has learned from a table."""
    s = Session(program, "")
    s.run("learn", table, "--label", "y", "--model", "m", *LEARN)
    s.start()
    try:
        s.run("export", "m", s.path("m.tidemill"))
    finally:
        s.stop()
    return s.folder
