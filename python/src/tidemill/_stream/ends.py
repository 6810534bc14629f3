"""Where partitions end, noted in the bucket of topics.

A partition's last message says which offset the next row gets. On a server that somebody else runs it
can go, by a purge or a limit of age, and offsets go on nevertheless
(docs/design/nats.md#offsets-survive-a-purge). Whoever appends
notes the end a moment later; nothing waits for that but the end of a connection."""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from ..errors import TidemillError

if TYPE_CHECKING:
    from .topic import Stream, Topic

EVERY = 0.1  # seconds between two notes of a partition
WAIT = 5 * EVERY  # for the note of a writer that may live
MOST_ROWS = 8 * (900 << 10)  # more than a message holds


@dataclass(frozen=True)
class End:
    """A partition's last message and the offset after it."""

    seq: int = 0
    next: int = 0


class Notes:
    """What the bucket has yet to be told by one connection."""

    def __init__(self, stream: Stream) -> None:
        self.stream = stream
        self.new: dict[str, tuple[int, int, dict[str, Any]]] = {}
        """By key: the connection over which a value was acknowledged, how new it is, and it."""
        self.writer: asyncio.Task[None] | None = None

    def tell(self, link: int, topic: Topic, p: int, end: End, prefix: str, number: int, rows: int) -> None:
        """Has the bucket told, soon, that a partition ends there, and with which last key."""
        if prefix:
            last = {"prefix": prefix, "number": number, "rows": {"first": end.next - rows, "next": end.next}}
            self.new[topic.kept("k", p, prefix)] = (link, number, last)
        self.new[topic.kept("e", p)] = (link, end.seq, {"seq": end.seq, "next": end.next})
        if self.writer is None or self.writer.done():
            self.writer = asyncio.get_running_loop().create_task(self.write())

    async def write(self) -> None:
        while self.new:
            new, self.new = self.new, {}
            # Keys first: an end says that they are there.
            for key, (link, age, value) in sorted(new.items(), reverse=True):
                with contextlib.suppress(TidemillError, Exception):
                    await asyncio.wait_for(self.stream.raise_to(link, key, value, newer(age)), 2.0)
            await asyncio.sleep(EVERY)

    async def written(self) -> None:
        """Returns when the bucket knows all, or after a moment."""
        if self.writer is not None:
            with contextlib.suppress(asyncio.TimeoutError):
                await asyncio.wait_for(asyncio.shield(self.writer), 2.0)


def newer(age: int) -> Callable[[dict[str, Any]], bool]:
    """Tells whether a value is at least so new."""
    return lambda old: int(old.get("seq", old.get("number", 0))) >= age


async def after(topic: Topic, p: int, last: End, state: dict[str, Any]) -> int:
    """Returns the offset of the next row in a partition whose newest message is not there. `last` is
    the newest that is."""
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
        # Nobody knows how many rows were in those: an offset is never given twice.
        return end.next + (want - end.seq) * MOST_ROWS
    return max(last.next, end.next)
