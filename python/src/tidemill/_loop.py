"""An asyncio event loop in a background thread, for synchronous callers."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Coroutine
from typing import Any, TypeVar

from . import _deadline

T = TypeVar("T")


class Loop:
    """Runs coroutines for other threads until it is closed. The loop starts on first use."""

    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.loop: asyncio.AbstractEventLoop | None = None
        self.thread: threading.Thread | None = None

    def started(self) -> asyncio.AbstractEventLoop:
        with self.lock:
            if self.loop is None:
                self.loop = asyncio.new_event_loop()
                self.thread = threading.Thread(target=self.loop.run_forever, name="tidemill", daemon=True)
                self.thread.start()
            return self.loop

    def start(self, c: Coroutine[Any, Any, Any]) -> None:
        """Runs c without waiting for it."""
        asyncio.run_coroutine_threadsafe(c, self.started())

    def run(self, c: Coroutine[Any, Any, T]) -> T:
        """Runs c and returns its result. If the caller is interrupted, c is cancelled."""
        future = asyncio.run_coroutine_threadsafe(c, self.started())
        try:
            with _deadline.aborting(future.cancel):
                return future.result()
        except BaseException:
            future.cancel()
            raise

    def close(self) -> None:
        with self.lock:
            loop, thread, self.loop, self.thread = self.loop, self.thread, None, None
        if loop is not None and thread is not None:
            loop.call_soon_threadsafe(loop.stop)
            thread.join()
            loop.close()
