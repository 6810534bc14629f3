"""Appends events directly to the stream. Every call adds its rows, regardless of earlier calls.

These appends have no append key, so they are not deduplicated. Topics stay open between calls, so one event costs one message
and its acknowledgement.
"""

from __future__ import annotations

import asyncio
import random
import time
from typing import Any

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from .. import columns
from ..errors import ConflictError, InvalidError, NotFoundError
from . import identity, schema
from .produce import BATCH_ROWS, Produced, check_sizes, encoded
from .topic import Stream, Topic, check_name
from .write import Write, begin

KNOWN = 5.0  # seconds for which a topic's record is cached; other clients may add columns and partitions


class Appender:
    """Appends events over one connection. Use it only in the event loop of its stream."""

    def __init__(self, stream: Stream) -> None:
        self.stream = stream
        self.topics: dict[str, Topic] = {}
        self.read: dict[str, float] = {}
        """The time at which each topic's record was last read."""
        self.turns: dict[str, int] = {}
        self.locks: dict[tuple[str, int], asyncio.Lock] = {}

    async def append(self, name: str, rows: pa.Table, partitions: int, key: str | None) -> Produced:
        """Appends all rows, and creates the topic if it does not exist."""
        check_name(name)
        if len(rows.schema) == 0:
            schema.check(rows.schema)
        if key is not None and key not in rows.column_names:
            raise InvalidError(f"there is no key column {key!r} (name one of {', '.join(rows.column_names)})")
        known = name in self.topics
        try:
            return await self.put(await self.topic(name, rows, partitions), rows, key)
        except NotFoundError:
            self.topics.pop(name, None)
            if not known:
                raise
        # The topic was deleted since the last call, and perhaps created again.
        return await self.put(await self.topic(name, rows, partitions), rows, key)

    async def topic(self, name: str, rows: pa.Table, partitions: int) -> Topic:
        t = self.topics.get(name)
        if t is None:
            t = await self.stream.open(name) if await self.stream.has_bucket() else None
            if t is None:
                made = schema.filled(rows.schema)
                schema.check(made if len(made) else rows.schema)
                t = await self.stream.create(name, partitions, schema.bare(made))
            self.topics[name], self.read[name] = t, time.monotonic()
        elif time.monotonic() - self.read[name] > KNOWN:
            await t.refresh()
            self.read[name] = time.monotonic()
        if partitions and t.record.usable() != partitions:
            raise InvalidError(f"topic {name!r} has {t.record.usable()} partitions, not {partitions} (leave the number out)")
        return t

    async def put(self, t: Topic, rows: pa.Table, key: str | None) -> Produced:
        fitted = columns.fit(rows, t.schema, t.name)
        fitted = fitted.select(schema.filled(fitted.schema, t.schema).names)
        new = schema.grown(t.schema, fitted.schema)
        check_sizes(schema.align(fitted, new, t.name))  # refuse oversized rows before any row is stored
        if len(new) > len(t.schema):
            schema.check(new)
            await t.evolve(fitted.schema)
        n = t.record.usable()
        out = Produced(t.name, next=[0] * n)
        if key is None:
            turn = self.turns.get(t.name, random.randrange(n))
            self.turns[t.name] = (turn + len(fitted)) % n
            of = (np.arange(len(fitted), dtype=np.int64) + turn) % n
        else:
            of = np.asarray(identity.key_hashes(key, fitted.column(key)) % np.uint64(n), dtype=np.int64)
        write = begin(np.ones(len(fitted), dtype=np.bool_)) if n > 1 else None
        await asyncio.gather(*(self.part(t, int(p), fitted, np.flatnonzero(of == p), write, out) for p in np.unique(of)))
        return out

    async def part(
        self, t: Topic, p: int, table: pa.Table, mine: npt.NDArray[np.int64], write: Write | None, out: Produced
    ) -> None:
        rows = table.take(pa.array(mine))
        async with self.locks.setdefault((t.name, p), asyncio.Lock()):
            while len(rows):
                fp = t.print
                aligned = schema.align(rows.slice(0, BATCH_ROWS), t.schema, t.name)
                n, body = encoded(aligned, 0)
                if t.print != fp:
                    continue
                next_ = await t.append(p, n, body, "", 0, 0, 60.0, write.encode(mine[:n]) if write else "")
                if next_ is None:
                    raise ConflictError(
                        f"append to topic {t.name!r} partition {p}: other producers kept changing its end (try again)"
                    )
                out.rows, out.appends, out.next[p] = out.rows + n, out.appends + 1, next_
                rows, mine = rows.slice(n), mine[n:]


def as_rows(data: Any) -> pa.Table:
    """Converts one row, or any input that `columns.to_table` accepts, to a table."""
    return columns.to_table([data] if columns.is_row(data) else data)
