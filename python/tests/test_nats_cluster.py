"""Topics that the package creates in a NATS cluster have as many replicas as topics that a node creates."""

from __future__ import annotations

import asyncio
import contextlib
import os
import shutil
import socket
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import nats
import nats.aio.client
import nats.errors
import pytest

import tidemill


def free_ports(n: int) -> list[int]:
    with contextlib.ExitStack() as stack:
        return [stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(n)]


@contextlib.contextmanager
def servers(n: int, folder: Path) -> Iterator[str]:
    """Runs n servers, as a cluster if there are several, and yields the URL of one once JetStream has a leader."""
    program = shutil.which("nats-server")
    if program is None:
        assert not os.environ.get("TIDEMILL_REQUIRE"), "nats-server is not on the PATH"
        pytest.skip("nats-server is not on the PATH: go install github.com/nats-io/nats-server/v2")
    ports = free_ports(2 * n)
    routes = [f"nats://127.0.0.1:{port}" for port in ports[n:]]
    log = folder / "log"
    log.touch()
    with contextlib.ExitStack() as stack:
        for i in range(n):
            args = ["-js", "-n", f"s{i}", "-a", "127.0.0.1", "-p", str(ports[i]), "-sd", str(folder / str(i)), "-l", str(log)]
            if n > 1:
                args += ["--cluster_name", "c", "--cluster", routes[i], "--routes", ",".join(routes)]
            stack.callback(stack.enter_context(subprocess.Popen([program, *args])).kill)
        deadline, ready = time.monotonic() + 60, "Server is ready" if n == 1 else "metadata leader"
        while log.read_text().count(ready) < n:
            assert time.monotonic() < deadline, log.read_text()
            time.sleep(0.05)
        url = f"nats://127.0.0.1:{ports[0]}"
        asyncio.run(wait_for_peers(url, n))
        yield url


async def wait_for_peers(url: str, n: int) -> None:
    """Waits until a stream can have n replicas. A new leader may not be in contact with all servers yet."""
    deadline = time.monotonic() + 60
    async with await nats.connect(url) as nc:
        js = nc.jetstream(timeout=10)
        while True:
            try:
                await js.add_stream(name="probe", num_replicas=n)
                break
            except nats.errors.Error:
                if time.monotonic() > deadline:
                    raise
                await asyncio.sleep(0.1)


async def replicas(url: str) -> list[int]:
    async with await nats.connect(url) as nc:
        streams = await nc.jetstream(timeout=30).streams_info()
        return [stream.config.num_replicas or 0 for stream in streams if stream.config.name != "probe"]


@pytest.mark.parametrize(("n", "want"), [(1, 1), (3, 3)])
def test_topics_have_three_replicas_in_a_cluster(n: int, want: int, tmp_path: Path) -> None:
    with servers(n, tmp_path) as url, tidemill.connect(f"127.0.0.1:{free_ports(1)[0]}", stream=url) as client:
        client.produce("t", {"x": [1, 2, 3]}, partitions=2)
        assert sorted(client.read("t")["x"].to_pylist()) == [1, 2, 3]
        assert asyncio.run(replicas(url)) == [want] * 3  # the topics bucket and two partitions


def test_a_server_that_is_offline_for_a_moment_is_waited_for(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    request, refused = nats.aio.client.Client.request, set()

    async def refuse_once(nc: nats.aio.client.Client, subject: str, *args: Any, **kwargs: Any) -> Any:
        if ".STREAM.CREATE." in subject and subject not in refused:
            refused.add(subject)
            return SimpleNamespace(data=b'{"error": {"err_code": 10005, "description": "no suitable peers, peer offline"}}')
        return await request(nc, subject, *args, **kwargs)

    with servers(1, tmp_path) as url, tidemill.connect(f"127.0.0.1:{free_ports(1)[0]}", stream=url) as client:
        monkeypatch.setattr(nats.aio.client.Client, "request", refuse_once)
        assert client.produce("t", {"x": [1, 2, 3]}, partitions=2).rows == 3
    assert len(refused) == 3  # the topics bucket and two partitions
