from __future__ import annotations

import asyncio
import json
import os
import signal
import socket
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from conftest import clicks

import tidemill


def test_calls_to_a_hung_node_end(binary: Path) -> None:
    row, limit = {"x": 1.0}, 0.1
    with tidemill.local(binary=binary) as node, tidemill.connect(node.data_dir, timeout=limit) as hasty:
        c = node.client
        calls: list[Callable[[], Any]] = [
            lambda: c.append("t", row, timeout=limit),
            lambda: c.predict("m", row, timeout=limit),
            lambda: asyncio.run(c.predict_async("m", row, timeout=limit)),
            lambda: c.job("m").status(timeout=limit),
            lambda: c.evaluate("m", clicks(5), timeout=limit),
            lambda: c.learn(clicks(50), label="clicked", timeout=limit),
            lambda: hasty.predict("m", row),
            hasty.jobs,
        ]
        c.append("t", row)
        pid = json.loads((node.data_dir / "node.json").read_text())["pid"]
        os.kill(pid, signal.SIGSTOP)
        try:
            for call in calls:
                start = time.monotonic()
                with pytest.raises(tidemill.UnavailableError, match="in time|node answers at"):
                    call()
                assert time.monotonic() - start < 5
        finally:
            os.kill(pid, signal.SIGCONT)
        assert c.append("t", row).rows == 1


@pytest.mark.parametrize("timeout", [0, -1, float("nan"), "2s", True])
def test_bad_timeouts(client: tidemill.Client, timeout: Any) -> None:
    with pytest.raises(tidemill.InvalidError, match="number of seconds"):
        client.topics(timeout=timeout)


def test_a_silent_port_is_not_called_absent() -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        address = f"127.0.0.1:{silent.getsockname()[1]}"
        with tidemill.connect(address) as c, pytest.raises(tidemill.UnavailableError, match="does not answer in time"):
            c.jobs()
