"""A node without certificates admits its owner, and a listener that is not the node gets no token."""

from __future__ import annotations

import socket
import subprocess
import threading
import time
from pathlib import Path
from urllib.parse import quote

import pyarrow as pa
import pytest

import tidemill
from tidemill import _owner


def test_an_address_is_enough(node: tidemill.LocalNode, topic: str) -> None:
    at = node.client.addresses
    with tidemill.connect(at.rpc.replace("127.0.0.1", "localhost"), stream=at.stream) as c:
        c.produce(topic, pa.table({"a": [1, 2]}))
        assert c.read(topic).num_rows == 2
        assert isinstance(c.jobs(), list)


def test_a_caller_without_the_token_is_refused(node: tidemill.LocalNode, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_owner, "read_token", lambda *_: "")
    with tidemill.connect(node.data_dir, stream=node.client.addresses.stream) as c:
        with pytest.raises(tidemill.DeniedError, match="data directory"):
            c.jobs()
        with pytest.raises(tidemill.DeniedError):
            c.produce("any", pa.table({"a": [1]}))


def test_another_listener_gets_no_token(node: tidemill.LocalNode) -> None:
    with socket.create_server(("127.0.0.1", 0)) as other:

        def greet() -> None:
            with other.accept()[0] as conn:
                conn.recv(100)
                conn.sendall(f'INFO {{"server_name":"tidemill:{quote(str(node.data_dir))}"}}\r\n'.encode())

        threading.Thread(target=greet).start()
        ticket = _owner.find(f"127.0.0.1:{other.getsockname()[1]}", 60)
    assert (ticket.file, ticket.token) == (node.data_dir / "tokens", "")


def test_a_client_outlives_the_tokens(binary: Path, tmp_path: Path) -> None:
    with tidemill.local(tmp_path, binary=binary) as first:
        at = first.client.addresses
        c = tidemill.connect(at.rpc, stream=at.stream)
        c.produce("t", pa.table({"a": [1]}))
        assert c.jobs() == []
    ports = ["--listen", "127.0.0.1:0", "--rpc", at.rpc, "--stream-listen", at.stream.removeprefix("nats://")]
    with subprocess.Popen([binary, "start", "--json", "--data-dir", tmp_path, *ports], stdout=subprocess.PIPE) as second, c:
        try:
            assert second.stdout is not None
            assert second.stdout.readline()  # the node is ready
            assert c.jobs() == []
            end = time.monotonic() + 60
            while not c._nc.is_connected and time.monotonic() < end:
                c.jobs()
            assert c._nc.is_connected
            c.produce("t", pa.table({"a": [2]}))
            assert c.read("t").num_rows == 2
        finally:
            second.terminate()


def test_the_shared_token_is_that_of_the_nodes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TIDEMILL_GOSSIP_KEY", b"0123456789abcdef".hex())
    assert _owner.shared_token() == "8b85013c49888e67b9ded22083556270b5fe690428442ee7b6d2cd50930927c6"
