"""Records the end of each partition in the topics bucket.

The next offset of a partition is normally read from its last message. On an external NATS server, a purge or an age limit can
remove that message, but offsets must still continue. Each writer therefore
records the end shortly after an append. Only closing the connection waits for that write.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Protocol

from ..errors import TidemillError

EVERY = 0.1  # minimum seconds between two writes of a partition's end
WAIT = 5 * EVERY  # seconds to wait for a writer that may still be running to record the end
MOST_ROWS = 8 * (900 << 10)  # upper bound on the number of rows in one message


class Bucket(Protocol):
    """Reads and writes the topics bucket. `topic.Stream` implements it."""

    async def value(self, key: str) -> tuple[int, bytes] | None: ...

    async def raise_to(self, link: int, key: str, value: dict[str, Any], enough: Callable[[dict[str, Any]], bool]) -> None: ...


class Entries(Protocol):
    """Locates a topic's entries in the topics bucket. `topic.Topic` implements it."""

    @property
    def stream(self) -> Bucket: ...

    def kept(self, kind: str, p: int, prefix: str = "") -> str: ...


@dataclass(frozen=True)
class End:
    """The sequence number of a partition's last message, and the offset after that message."""

    seq: int = 0
    next: int = 0


class Notes:
    """Queues one connection's updates of partition ends and append keys, and writes them to the topics bucket."""

    def __init__(self, stream: Bucket) -> None:
        self.stream = stream
        self.new: dict[str, tuple[int, int, dict[str, Any]]] = {}
        """Pending updates by bucket key: the number of the connection that got the acknowledgement, the sequence or append
        number, and the value."""
        self.writer: asyncio.Task[None] | None = None

    def record(self, link: int, topic: Entries, p: int, end: End, prefix: str, number: int, rows: int) -> None:
        """Queues an update of a partition's end, and of the last append key under `prefix` if there is one."""
        if prefix:
            last = {"prefix": prefix, "number": number, "rows": {"first": end.next - rows, "next": end.next}}
            self.new[topic.kept("k", p, prefix)] = (link, number, last)
        self.new[topic.kept("e", p)] = (link, end.seq, {"seq": end.seq, "next": end.next})
        if self.writer is None or self.writer.done():
            self.writer = asyncio.get_running_loop().create_task(self.write())

    async def write(self) -> None:
        while self.new:
            new, self.new = self.new, {}
            # Append keys are written first, because a recorded end implies that its keys are recorded.
            for key, (link, age, value) in sorted(new.items(), reverse=True):
                with contextlib.suppress(TidemillError, Exception):
                    await asyncio.wait_for(self.stream.raise_to(link, key, value, newer(age)), 2.0)
            await asyncio.sleep(EVERY)

    async def written(self) -> None:
        """Waits until all pending updates are written, for at most two seconds."""
        if self.writer is not None:
            with contextlib.suppress(asyncio.TimeoutError):
                await asyncio.wait_for(asyncio.shield(self.writer), 2.0)


def newer(age: int) -> Callable[[dict[str, Any]], bool]:
    """Returns a predicate that reports whether a stored value's sequence or append number is at least `age`."""
    return lambda old: int(old.get("seq", old.get("number", 0))) >= age


async def after(topic: Entries, p: int, last: End, state: dict[str, Any]) -> int:
    """Returns the next offset of a partition whose newest message has been removed. `last` is the newest remaining message."""
    want, end = int(state["last_seq"]), last
    until = asyncio.get_running_loop().time() + WAIT
    while end.seq != want:
        value = await topic.stream.value(topic.kept("e", p))
        if value is not None:
            with contextlib.suppress(ValueError, KeyError, TypeError):
                o = json.loads(value[1])
                if end.seq < int(o["seq"]) <= want:
                    end = End(int(o["seq"]), int(o["next"]))
        if end.seq == want or asyncio.get_running_loop().time() > until:
            break
        await asyncio.sleep(EVERY / 5)
    if end.seq < want and not int(state["messages"]):
        # The row counts of the lost messages are unknown. Skip the largest possible number, so that no offset is reused.
        return end.next + (want - end.seq) * MOST_ROWS
    return max(last.next, end.next)
