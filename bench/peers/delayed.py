"""Code that the distributed peers of `tidemill bench network` share.

The benchmark starts each task of a peer as a process. A task writes one JSON object per line to standard output:

    {"proxy": "IP:PORT"}   asks for a delay proxy in front of that address; the answer on standard input is the proxy's address
    {"clock": "start"}     task 0 begins its timed pass; "stop" ends it; the answer is an empty line

Task 0 ends with the result (peer.say). The benchmark then kills the other tasks.
"""

import argparse
import json
import sys
import time
from pathlib import Path

import peer

WORKERS = 2
# Adagrad's rate and initial accumulator for the table, and Adam's rate for the dense part. Over 500,000 rows in batches of
# 2,048, they gave both peers an AUC within 0.0002 of the best setting that was tried.
SPARSE_RATE, SPARSE_INITIAL, DENSE_RATE = 0.02, 1.0, 0.00025


def arguments(about: str | None) -> argparse.ArgumentParser:
    """Returns a task's argument parser. --batch is the number of rows per optimizer step, and --threads is per process."""
    p: argparse.ArgumentParser = peer.arguments(about, "deepfm")
    p.add_argument("--task", type=int, required=True, help="number of this task, from 0")
    p.add_argument("--shared", type=Path, required=True, help="empty folder that all tasks share")
    return p


def ask(**request: str) -> str:
    """Sends a request to the benchmark and returns its answer."""
    print(json.dumps(request), flush=True)
    answer = sys.stdin.readline()
    if not answer:
        raise SystemExit("standard input is closed; run this script with `tidemill bench network`")
    return answer.strip()


def proxy_port(host: str, port: int) -> int:
    """Requests a delay proxy in front of host:port, and returns the proxy's port on the same host."""
    return int(ask(proxy=f"{host}:{port}").rpartition(":")[2])


def publish(path: Path, data: bytes) -> None:
    """Writes a file atomically, for another task to read."""
    part = path.with_name(path.name + ".part")
    part.write_bytes(data)
    part.rename(path)


def receive(path: Path) -> bytes:
    """Waits for a file that another task publishes."""
    while not path.exists():
        time.sleep(0.05)
    return path.read_bytes()


def idle() -> None:
    """Keeps this task alive until the benchmark ends it."""
    sys.stdin.read()
