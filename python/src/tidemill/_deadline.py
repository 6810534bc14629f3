"""The `timeout=` of a call, as one deadline for all requests and programs that the call waits for."""

from __future__ import annotations

import contextlib
import functools
import numbers
import subprocess
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextvars import ContextVar
from typing import Any, ParamSpec, TypeVar

from ._program import environment
from .errors import InvalidError, UnavailableError

P = ParamSpec("P")
T = TypeVar("T")

LONGEST = 1e6  # longest timeout in seconds; the operating system cannot wait much longer

_end: ContextVar[float | None] = ContextVar("tidemill deadline", default=None)  # a time.monotonic value


def checked(timeout: Any) -> float | None:
    """Returns a timeout in seconds, or None if none was given."""
    if timeout is None:
        return None
    if isinstance(timeout, bool) or not isinstance(timeout, numbers.Real) or not float(timeout) > 0:
        raise InvalidError(f"timeout={timeout!r} (give a number of seconds above 0, or None)")
    return min(float(timeout), LONGEST)


@contextlib.contextmanager
def within(timeout: Any) -> Iterator[None]:
    """Sets the deadline of this thread or task. An earlier deadline stays in force."""
    seconds, end = checked(timeout), _end.get()
    if seconds is not None:
        own = time.monotonic() + seconds
        end = own if end is None else min(end, own)
    token = _end.set(end)
    try:
        yield
    finally:
        _end.reset(token)


def limited(f: Callable[P, T]) -> Callable[P, T]:
    """Runs a function within its keyword argument `timeout`."""

    @functools.wraps(f)
    def call(*args: P.args, **kwargs: P.kwargs) -> T:
        with within(kwargs.get("timeout")):
            return f(*args, **kwargs)

    return call


def left(default: float | None = None) -> float | None:
    """Returns the seconds until the deadline, or `default` if there is none."""
    end = _end.get()
    return default if end is None else max(0.0, end - time.monotonic())


def expired() -> UnavailableError:
    return UnavailableError("the call did not finish in time; it may still take effect (check the node, or raise timeout=)")


@contextlib.contextmanager
def aborting(abort: Callable[[], Any], default: float | None = None) -> Iterator[None]:
    """Calls `abort` at the deadline and then raises UnavailableError. `abort` must unblock the body of the `with`."""
    seconds = left(default)
    if seconds is None:
        yield
        return
    fired = threading.Event()

    def fire() -> None:
        fired.set()
        abort()

    timer = threading.Timer(seconds, fire)
    timer.start()
    try:
        yield
    finally:
        timer.cancel()
        if fired.is_set():
            raise expired() from None


@contextlib.contextmanager
def holding(lock: threading.Lock) -> Iterator[None]:
    """Holds a lock, and waits for it only until the deadline."""
    seconds = left()
    if not lock.acquire(timeout=-1 if seconds is None else seconds):
        raise expired()
    try:
        yield
    finally:
        lock.release()


def run(command: Sequence[str], stdin: str | None = None) -> subprocess.CompletedProcess[str]:
    """Runs a program and captures its output. The program is killed at the deadline."""
    try:
        return subprocess.run(
            command, input=stdin, capture_output=True, text=True, encoding="utf-8", timeout=left(), env=environment()
        )
    except subprocess.TimeoutExpired:
        raise expired() from None
