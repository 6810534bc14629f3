from __future__ import annotations

import os
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest
from conftest import clicks, trained

import tidemill
from tidemill._program import find_binary


def alive(pid: int) -> bool:
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return False
    status = Path(f"/proc/{pid}/status")
    return not (status.exists() and "\nState:\tZ" in status.read_text())


def gone(pid: int) -> bool:
    end = time.monotonic() + 60
    while alive(pid) and time.monotonic() < end:
        time.sleep(0.05)
    return not alive(pid)


def node_pid(data: Path) -> int:
    import json

    return int(json.loads((data / "node.json").read_text())["pid"])


def test_a_node_ends_with_its_block_and_leaves_nothing(binary: Path, tmp_path: Path) -> None:
    with tidemill.local(binary=binary) as n:
        pid, data = node_pid(n.data_dir), n.data_dir
        assert n.client.jobs() == []
    assert not n.running
    assert gone(pid)
    assert not data.exists()
    with tidemill.local(tmp_path / "kept", binary=binary) as n:
        n.client.produce("t", {"a": [1]})
    with tidemill.local(tmp_path / "kept", binary=binary) as n:
        assert n.client.topics() == ["t"]


@pytest.mark.parametrize("how", ["exit", "kill"])
def test_a_node_ends_with_its_process(binary: Path, how: str) -> None:
    script = (
        "import tidemill, sys, time\nn = tidemill.local()\nprint(n.data_dir, flush=True)\n"
        "if sys.argv[1] == 'kill': time.sleep(600)\n"
    )
    env = {**os.environ, "TIDEMILL_BINARY": str(binary)}
    with subprocess.Popen([sys.executable, "-c", script, how], stdout=subprocess.PIPE, text=True, env=env) as p:
        assert p.stdout is not None
        data = Path(p.stdout.readline().strip())
        if how == "kill":
            pid = node_pid(data)
            p.send_signal(signal.SIGKILL)
            p.wait()
            assert gone(pid)
        else:
            assert p.wait(60) == 0
            assert not data.exists()


def test_what_is_wrong_is_said(binary: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "file").write_text("")
    with pytest.raises(tidemill.InvalidError, match="not a directory"):
        tidemill.local(tmp_path / "file")
    with tidemill.local(tmp_path / "d", binary=binary), pytest.raises(tidemill.UnavailableError, match="exited during startup"):
        tidemill.local(tmp_path / "d", binary=binary)
    monkeypatch.setenv("TIDEMILL_BINARY", str(tmp_path / "none"))
    with pytest.raises(tidemill.NotFoundError, match="which is not an executable file"):
        find_binary()
    monkeypatch.delenv("TIDEMILL_BINARY")
    monkeypatch.setattr("tidemill._program.places", lambda: iter([str(tmp_path)]))  # the package may contain the program
    with pytest.raises(tidemill.NotFoundError, match="go build"):
        find_binary()


def test_a_second_node_is_refused_and_the_first_one_stays(binary: Path, tmp_path: Path) -> None:
    with tidemill.local(tmp_path, binary=binary) as first:
        first.client.append("t", {"a": 1})
        with pytest.raises(tidemill.UnavailableError, match=r"in use by another process.*tidemill\.connect\("):
            tidemill.local(tmp_path, binary=binary)
        assert first.running
        with tidemill.connect(tmp_path) as other:
            assert other.topics() == ["t"]


def test_clients_find_a_node_that_was_started_again(binary: Path, tmp_path: Path) -> None:
    with tidemill.local(tmp_path, binary=binary) as node:
        client = tidemill.connect(tmp_path)
        trained(client, "t", 1000)
        assert client.append("t", clicks(3)).rows == 3
        before = client.addresses
        assert node.client.jobs()
    with pytest.raises(tidemill.UnavailableError):
        client.jobs()
    with tidemill.local(tmp_path, binary=binary):
        assert client.addresses != before
        assert [j.job for j in client.jobs()] == ["t"]
        assert sum(client.append("t", clicks(2)).next) == 1005
        client.job("t").wait(champion=1, timeout=30)
        assert len(client.predict("t", clicks(4))) == 4
    client.close()


def test_a_fork_has_connections_of_its_own(binary: Path, tmp_path: Path) -> None:
    script = (
        "import os, sys, tidemill\n"
        "c = tidemill.connect(sys.argv[1])\n"
        "c.append('f', {'i': 0})\n"
        "pid = os.fork()\n"
        "c.append('f', {'i': 1 if pid else 2})\n"
        "if not pid: os._exit(0)\n"
        "assert os.waitpid(pid, 0)[1] == 0\n"
        "print(c.append('f', {'i': 3}).next)\n"
    )
    with tidemill.local(tmp_path, binary=binary):
        done = subprocess.run([sys.executable, "-c", script, str(tmp_path)], capture_output=True, text=True, timeout=60)
        assert (done.stdout, done.returncode) == ("[4]\n", 0), done.stderr
