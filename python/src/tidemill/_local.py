"""Runs a local node: the command `tidemill start`, with its own ports and data directory."""

from __future__ import annotations

import atexit
import contextlib
import os
import shutil
import subprocess
import tempfile
import threading
import time
from collections.abc import Sequence
from datetime import timedelta
from pathlib import Path
from types import TracebackType
from typing import Any

from ._address import stamp
from ._deadline import limited
from ._joins import Join
from ._program import SCRIPT, environment
from ._program import find_binary as find_binary
from .client import Client, connect
from .errors import InvalidError, TidemillError, UnavailableError
from .learned import Learned

START_TIMEOUT = 60.0  # seconds that a node may take to become ready
STOP_TIMEOUT = 20.0  # seconds that a node may take to drain


_lock = threading.Lock()
_shared: dict[int, LocalNode | Client] = {}  # keyed by process id, so that a forked child gets its own node


def shared() -> Client:
    """Returns a client of this process's default node, and starts that node on first use. After `adopt`, the default is the
    node of another process."""
    with _lock:
        node = _shared.get(os.getpid())
        if node is None or (isinstance(node, LocalNode) and not node.running):
            node = _shared[os.getpid()] = local()
        return node.client if isinstance(node, LocalNode) else node


def started() -> Client | None:
    """Like `shared`, but returns None instead of starting a node."""
    with _lock:
        node = _shared.get(os.getpid())
        if isinstance(node, LocalNode):
            return node.client if node.running else None
        return node


def adopt(folder: str) -> None:
    """Makes `shared` use another process's node in `folder`, if that node is running and this process has none yet."""
    with _lock:
        if _shared.get(os.getpid()) is None:
            with contextlib.suppress(TidemillError):
                client = connect(Path(folder))
                client._jobs.members()
                _shared[os.getpid()] = client


@limited
def learn(
    data: Any,
    *,
    label: str = "",
    model: str = "",
    task: str = "",
    ignore: Sequence[str] = (),
    seed: int = 1,
    progress: bool | None = None,
    delay: str | timedelta | None = None,
    zone: str = "",
    anomalies: bool = False,
    by: str | Sequence[str] = (),
    alerts: str | None = None,
    fill_zeros: bool | None = None,
    recommend: str = "",
    join: Join = None,
    time: str = "",
    sum: bool = False,  # noqa: A002 (the name of the flag)
    step: str | timedelta | None = None,
    timeout: float | None = None,
) -> Learned:
    """Like `Client.learn`, on a node that starts and ends with this process. To keep the model, save or pickle it, or use a
    permanent node: `tidemill.connect(…).learn(…)`."""
    return shared().learn(
        data,
        label=label,
        model=model,
        task=task,
        ignore=ignore,
        seed=seed,
        progress=progress,
        delay=delay,
        zone=zone,
        anomalies=anomalies,
        by=by,
        alerts=alerts,
        fill_zeros=fill_zeros,
        recommend=recommend,
        join=join,
        time=time,
        sum=sum,
        step=step,
    )


class LocalNode:
    """A node that this process started. It ends on `stop`, at the end of a `with` statement, or when the process exits or is
    killed."""

    def __init__(self, data_dir: str | os.PathLike[str] | None = None, binary: str | os.PathLike[str] | None = None) -> None:
        program = Path(binary) if binary is not None else find_binary()
        self._own = data_dir is None
        self.data_dir = Path(tempfile.mkdtemp(prefix="tidemill-")) if data_dir is None else Path(data_dir)
        self.pid = os.getpid()
        self._client: Client | None = None
        self._lock = threading.Lock()
        self.data_dir.mkdir(parents=True, exist_ok=True)
        log = self.data_dir / "node.log"
        info = self.data_dir / "node.json"
        # An existing node.json is kept, because another node may still be running here. Its stamp shows when the new node has
        # replaced it.
        self._before = stamp(info)
        with log.open("ab") as out:
            self._log_start = out.tell()
            self._process = subprocess.Popen(
                [
                    "/bin/sh", "-c", SCRIPT, "tidemill", str(program), "start", "--listen", "127.0.0.1:0",
                    "--gossip", "-", "--data-dir", str(self.data_dir), "--log-level", "warn",
                ],
                stdin=subprocess.PIPE,
                stdout=subprocess.DEVNULL,
                stderr=out,
                env=environment(),
                start_new_session=True,  # Ctrl-C at the terminal must reach only Python
            )  # fmt: skip
        atexit.register(self.stop)
        try:
            self._await(info, log)
        except BaseException:
            self.stop()
            raise

    def _await(self, info: Path, log: Path) -> None:
        end = time.monotonic() + START_TIMEOUT
        while True:
            if self._process.poll() is not None:
                reason = last_line(log, self._log_start)
                taken = (
                    f" (tidemill.connect({str(self.data_dir)!r}) reaches the node that runs there)"
                    if "in use by" in reason
                    else ""
                )
                raise UnavailableError(f"the node exited during startup: {reason}{taken}")
            if stamp(info) not in (None, self._before):
                try:
                    self.client._jobs.members()
                    return
                except UnavailableError:
                    pass
                except TidemillError as e:
                    if time.monotonic() > end:
                        raise UnavailableError(f"the node did not become ready: {e}") from e
            if time.monotonic() > end:
                raise UnavailableError(f"the node is not ready after {START_TIMEOUT:g} s: {last_line(log, self._log_start)}")
            time.sleep(0.05)

    @property
    def client(self) -> Client:
        """A client of the node. It is closed when the node stops."""
        with self._lock:
            if self._client is None:
                self._client = connect(self.data_dir)
            return self._client

    @property
    def running(self) -> bool:
        return self._process.poll() is None

    def stop(self) -> None:
        """Drains and stops the node. A temporary data directory is deleted; a directory given by the caller is kept."""
        if os.getpid() != self.pid:
            return  # this is a forked child, and the node belongs to the parent
        atexit.unregister(self.stop)
        with self._lock:
            client, self._client = self._client, None
        if client is not None:
            client.close()
        if self._process.stdin is not None:
            with contextlib.suppress(OSError):
                self._process.stdin.close()
        try:
            self._process.wait(STOP_TIMEOUT)
        except subprocess.TimeoutExpired:
            with contextlib.suppress(OSError):
                os.killpg(self._process.pid, 9)
            self._process.wait()
        if self._own:
            shutil.rmtree(self.data_dir, ignore_errors=True)

    def __enter__(self) -> LocalNode:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self.stop()

    def __repr__(self) -> str:
        return f"<tidemill local node, {'running' if self.running else 'ended'}>"


def last_line(log: Path, at: int) -> str:
    """Returns the last line that was written to a log after byte offset `at`."""
    lines: list[str] = []
    with contextlib.suppress(OSError), log.open("rb") as f:
        f.seek(at)
        lines = f.read().decode(errors="replace").strip().splitlines()
    return lines[-1] if lines else "its log is empty"


def local(data_dir: str | os.PathLike[str] | None = None, *, binary: str | os.PathLike[str] | None = None) -> LocalNode:
    """Starts a node with all roles on free ports, and returns it once it is ready. The node uses a temporary directory unless
    `data_dir` is given. `binary` names the program; see `find_binary`."""
    if data_dir is not None and Path(data_dir).exists() and not Path(data_dir).is_dir():
        raise InvalidError(f"{Path(data_dir).name!r} is not a directory")
    return LocalNode(data_dir, binary)
