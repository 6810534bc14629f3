"""Runs several nodes for a test."""

from __future__ import annotations

import contextlib
import json
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

PATIENCE = 240.0  # time limit for each wait, in seconds


class Cluster:
    """A cluster of nodes on this machine, each in its own process."""

    def __init__(self, program: Path, folder: Path) -> None:
        self.program, self.folder = program, folder
        self.nodes: dict[str, subprocess.Popen[bytes]] = {}

    def start(self, name: str, *flags: str) -> dict[str, Any]:
        data = self.folder / name
        data.mkdir()
        with (self.folder / f"{name}.log").open("wb") as log:
            self.nodes[name] = subprocess.Popen(
                [str(self.program), "start", "--listen", "127.0.0.1:0", "--data-dir", str(data), "--log-level", "warn", *flags],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )
        info = data / "node.json"
        self.until(lambda: info.exists() and info.stat().st_size > 0, f"{name} is there")
        out: dict[str, Any] = json.loads(info.read_text())
        return out

    def until(self, true: Callable[[], Any], what: str) -> None:
        end = time.monotonic() + PATIENCE
        while not true():
            for name, p in self.nodes.items():
                assert p.poll() is None, f"{name} has ended: {(self.folder / f'{name}.log').read_text()[-2000:]}"
            assert time.monotonic() < end, f"after {PATIENCE:g} s it is not true that {what}: " + "\n".join(
                (self.folder / f"{name}.log").read_text()[-1000:] for name in self.nodes
            )
            time.sleep(0.1)

    def kill(self, name: str) -> None:
        p = self.nodes.pop(name)
        p.kill()
        p.wait()

    def stop(self) -> None:
        for p in reversed(self.nodes.values()):
            p.terminate()
        for p in self.nodes.values():
            with contextlib.suppress(subprocess.TimeoutExpired):
                p.wait(20)
            p.kill()
            p.wait()
