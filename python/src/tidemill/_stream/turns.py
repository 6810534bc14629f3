"""Takes turns with the other processes that append to a partition (internal/stream/source/nats/take_turns.go).

The queue only decides who tries next. Offsets and keys rely on the sequence condition alone.
"""

from __future__ import annotations

import asyncio
import contextlib
import secrets
import time
from collections.abc import AsyncIterator
from typing import Any

import nats.errors

LONGEST_TURN = 1.0  # seconds after which the first writer in a queue is passed over, because it may have died
IMPOSSIBLE = {"Nats-Expected-Last-Sequence": str(10**18)}  # the condition of a signal, which the server must refuse
INBOX = "_INBOX."


class Queue:
    """The order in which writers may try to append to a partition."""

    def __init__(self) -> None:
        self.writers: list[str] = []
        self.since = 0.0  # time at which the first writer's turn began
        self.changed = asyncio.Event()  # is set and replaced after each signal

    def at(self, now: float) -> list[str]:
        """Removes the writers whose turns have expired, and returns the others."""
        while self.writers and now - self.since >= LONGEST_TURN:
            self.writers, self.since = self.writers[1:], self.since + LONGEST_TURN
        return self.writers

    def step(self, writer: str, signal: str, now: float) -> None:
        if not self.at(now) or self.writers[0] == writer:
            self.since = now
        self.writers = [w for w in self.writers if w != writer] + ([writer] if signal == "join" else [])
        self.changed.set()
        self.changed = asyncio.Event()

    async def wait(self, seconds: float) -> None:
        """Waits for the next signal, but at most for the given time."""
        with contextlib.suppress(asyncio.TimeoutError):
            await asyncio.wait_for(self.changed.wait(), seconds)


class Turn:
    """The place of one append in a partition's queue."""

    def __init__(self, nc: Any, partition: str, queue: Queue) -> None:
        self.nc, self.partition, self.queue = nc, partition, queue
        self.writer = ""  # name in the queue; empty if the append has not joined it

    async def signal(self, signal: str) -> None:
        with contextlib.suppress(nats.errors.Error, OSError):  # a lost signal only delays the writers
            reply = f"{INBOX}{self.partition}.{self.writer}.{signal}"
            await self.nc.publish(self.partition + ".-", b"", reply=reply, headers=IMPOSSIBLE)

    async def wait(self, lost: bool) -> bool:
        """Joins the queue if the last try has lost or others wait, and returns when the append may try. Reports whether it
        has joined."""
        if not lost and not self.queue.at(time.monotonic()):
            return False
        await self.leave()
        self.writer, q = secrets.token_hex(8), self.queue
        await self.signal("join")
        end = time.monotonic() + LONGEST_TURN
        while self.writer not in q.writers and time.monotonic() < end:
            await q.wait(end - time.monotonic())
        while self.writer in q.at(time.monotonic())[1:]:
            await q.wait(q.since + LONGEST_TURN - time.monotonic())
        return True

    async def leave(self) -> None:
        if self.writer:
            await self.signal("leave")
            self.writer = ""


class Turns:
    """Keeps one connection's copies of the queues."""

    def __init__(self, nc: Any) -> None:
        self.nc = nc
        self.queues: dict[str, Queue] = {}  # by the partition's subject without its last token

    async def receive(self, msg: Any) -> None:
        parts = msg.subject.removeprefix(INBOX).rsplit(".", 2)
        if parts[0] in self.queues:
            self.queues[parts[0]].step(parts[1], parts[2], time.monotonic())

    @contextlib.asynccontextmanager
    async def of(self, partition: str) -> AsyncIterator[Turn]:
        """Yields the turn of one append, which leaves the queue afterwards."""
        first = not self.queues
        turn = Turn(self.nc, partition, self.queues.setdefault(partition, Queue()))
        if first:
            with contextlib.suppress(nats.errors.Error, OSError):  # the append then fails too, and reports why
                await self.nc.subscribe(INBOX + "tm.>", cb=self.receive)
        try:
            yield turn
        finally:
            await turn.leave()
