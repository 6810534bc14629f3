"""The package refuses the same NATS servers as a node, also at a reconnect."""

from __future__ import annotations

import asyncio
import json

import pytest

import tidemill
from tidemill._address import TLS
from tidemill.client import dial


async def connect_to(*versions: str) -> None:
    """Dials a server with the first version. If there is a second, it replaces the server, and the connection must close."""
    remaining = list(versions)

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"INFO %s\r\n" % json.dumps({"version": remaining[0], "max_payload": 1 << 20}).encode())
        while (line := await reader.readline()) and not line.startswith(b"PUB"):
            if line.startswith(b"PING"):
                writer.write(b"PONG\r\n")
        if line:
            del remaining[0]
        writer.close()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        nc = await dial(f"nats://127.0.0.1:{server.sockets[0].getsockname()[1]}", TLS(), {})
        if len(versions) > 1:
            await nc.publish("end")
            while not nc.is_closed:
                await asyncio.sleep(0.01)
        await nc.close()
    assert remaining == [versions[-1]]


@pytest.mark.parametrize("version", ["2.10.29", "2.11.0", "2.11.1-binary", "2.11.2-RC.1"])
def test_an_old_server_is_refused(version: str) -> None:
    with pytest.raises(tidemill.InvalidError, match=rf"{version}.*2\.11\.2 or later"):
        asyncio.run(connect_to(version))


@pytest.mark.parametrize("versions", [["2.11.2"], ["2.11.10"], ["2.12.0-RC.1"], ["custom"], ["2.11.2", "2.11.1"]])
def test_a_connection_lasts_while_the_server_is_new_enough(versions: list[str]) -> None:
    asyncio.run(asyncio.wait_for(connect_to(*versions), 30))
