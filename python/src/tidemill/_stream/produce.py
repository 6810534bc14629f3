"""Writes tables directly to a topic, each row exactly once.

A repeated run resumes the earlier one. Every append carries a key: the input's identity, and the number of the input row that
follows the append. A run first reads each partition's last key under that identity, and skips the rows before it. No row is
therefore duplicated or missing, however the earlier run ended and however the new run batches its rows.
"""

from __future__ import annotations

import asyncio
import itertools
import sys
import time
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import numpy as np
import numpy.typing as npt
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.ipc
import pyarrow.parquet

from .. import columns
from .._loop import Loop
from ..errors import InvalidError, NotFoundError
from . import identity, schema
from .topic import Stream, Topic, check_name
from .write import Write, begin

BATCH_ROWS = 4096  # maximum number of rows in one append
BATCH_BYTES = 512 << 10  # target size of one encoded append, in bytes
MAX_APPEND = 900 << 10  # largest message body, in bytes
GROUP = 16_384  # maximum number of an iterator's rows that are grouped into one table
GROUP_SECONDS = 0.5


@dataclass(frozen=True)
class Progress:
    """The progress of a call of `produce`."""

    rows: int  # number of rows appended by this call
    skipped: int  # number of rows that were already stored
    total: int | None  # number of rows in the input; None if unknown


@dataclass
class Produced:
    """The result of `produce` or `append`."""

    topic: str
    rows: int = 0  # number of rows appended by this call
    skipped: int = 0  # number of rows that were already stored
    appends: int = 0
    next: list[int] = field(default_factory=list)
    """The offset after this call's last row in each partition; 0 for a partition that received no rows."""
    left_out: list[str] = field(default_factory=list)
    """Columns that were omitted because they held only nulls and the topic does not have them."""
    odd: dict[str, str] = field(default_factory=dict)
    """Columns of a file that were omitted because topics do not support their type, with the reason for each."""

    def add(self, more: Produced) -> None:
        """Adds the result of a later append to this one."""
        self.rows, self.skipped, self.appends = self.rows + more.rows, self.skipped + more.skipped, self.appends + more.appends
        pairs = itertools.zip_longest(self.next, more.next, fillvalue=0)
        self.next = [max(a, b) for a, b in pairs]

    def remarks(self, ident: str | None) -> list[str]:
        """Returns warnings about omitted columns and skipped rows."""
        out = [f"left out: {why}" for why in self.odd.values()]
        if self.left_out:
            names = ", ".join(map(repr, self.left_out))
            out.append(f"no row has a value in column {names}, which topic {self.topic!r} does not have: left out")
        if self.skipped:
            several = "rows were" if self.skipped > 1 else "row was"
            if ident is None:
                why = "the same rows were produced before"
                way = "use client.append for events that may repeat"
            else:
                why = f"they were produced before under id {ident!r}"
                way = "use another id for different rows, or client.append for events"
            out.append(
                f"{self.skipped:,} of {self.rows + self.skipped:,} {several} in topic {self.topic!r} already and not added: "
                f"{why} ({way})"
            )
        return out


@dataclass
class Input:
    """Rows with an identity. `tables` must yield them in the same order in every run."""

    prefix: str
    tables: Iterator[pa.Table]
    total: int | None
    former: str = ""
    """The identity that earlier releases gave this input, if it differs."""
    odd: dict[str, str] = field(default_factory=dict)


def as_input(data: Any, ident: str | None, key: str | None) -> Input:
    if ident is not None and (not ident or len(ident.encode()) > 512 or any(c in ident for c in "\0\r\n")):
        raise InvalidError("the id is empty, too long or spans lines (use up to 512 bytes in one line)")
    if isinstance(data, (str, Path)):
        return file_input(Path(data), ident, key)
    if isinstance(data, pa.RecordBatchReader):
        data = iter(data)
    if isinstance(data, Iterator):
        if ident is None:
            raise InvalidError(
                "an iterator needs an id, so that an interrupted call can resume (give id=…, or add events with client.append)"
            )
        return Input(f"{ident}/0", grouped(data), None)
    table = columns.to_table(data)
    if ident is not None:
        return Input(f"{ident}/0", iter([table]), len(table))
    by = identity.by(key)
    source = Input(f"table:{identity.of_table(table)}{by}", iter([table]), len(table))
    if levels := columns.index_columns(data):
        source.former = f"table:{identity.of_table(table.drop_columns(levels))}{by}"
    return source


def grouped(items: Iterator[Any]) -> Iterator[pa.Table]:
    """Yields the iterator's tables. Single rows are grouped into tables of up to GROUP rows or GROUP_SECONDS seconds."""
    rows: list[Any] = []
    began = 0.0
    try:
        for item in items:
            if columns.is_bare(item):
                raise InvalidError(f"a row is a {type(item).__name__}: {columns.NAMED}")
            if columns.is_row(item):
                began = began if rows else time.monotonic()
                rows.append(item)
                if len(rows) < GROUP and time.monotonic() - began < GROUP_SECONDS:
                    continue
                ready, rows = rows, []
                yield columns.to_table(ready)
            else:
                if rows:
                    ready, rows = rows, []
                    yield columns.to_table(ready)
                yield columns.to_table(item)
    except Exception:
        if rows:  # keep the rows that were read before the input failed
            yield columns.to_table(rows)
        raise
    if rows:
        yield columns.to_table(rows)


def file_input(path: Path, ident: str | None, key: str | None) -> Input:
    """Opens a file as an Input. It gets the same identity as `tidemill produce` gives it."""
    suffix = path.suffix.lower()
    name = {".parquet": "parquet", ".arrow": "arrow", ".ipc": "arrow", ".feather": "arrow"}.get(suffix)
    if name is None:
        raise InvalidError(
            f"{path.name}: a file {suffix or 'without a suffix'} is not read here "
            "(give a .parquet or .arrow file, a table, or use the command `tidemill produce`)"
        )
    try:
        prefix = f"{ident}/0" if ident is not None else identity.of_file(path, name, key)
        if name == "parquet":
            f = pyarrow.parquet.ParquetFile(path)
            total = f.metadata.num_rows
            batches = columns.with_range_index(f.iter_batches(batch_size=65_536), lambda: f.metadata.num_rows)
        else:
            batches, total = columns.with_range_index(arrow_batches(path), lambda: sum(map(len, arrow_batches(path)))), None
    except FileNotFoundError as e:
        raise NotFoundError(f"file {path.name} was not found") from e
    except (OSError, pa.ArrowInvalid) as e:
        raise InvalidError(f"{path.name} cannot be read: {e}") from e
    odd: dict[str, str] = {}
    return Input(prefix, (columns.to_table(b, odd=odd) for b in batches), total, odd=odd)


def arrow_batches(path: Path) -> Iterable[Any]:
    source = pa.memory_map(str(path))
    try:
        f = pyarrow.ipc.open_file(source)
        return (f.get_batch(i) for i in range(f.num_record_batches))
    except pa.ArrowInvalid:
        source.seek(0)
        batches: Iterable[Any] = pyarrow.ipc.open_stream(source)
        return batches


class Bar:
    """A progress line on the terminal."""

    def __init__(self, topic: str) -> None:
        self.topic, self.began, self.last, self.shown = topic, time.monotonic(), 0.0, False

    def __call__(self, p: Progress) -> None:
        now = time.monotonic()
        if now - self.last < 0.1:
            return
        self.last, self.shown = now, True
        part = f" of {p.total:,}" if p.total else ""
        rate = int(p.rows / max(now - self.began, 1e-9))
        sys.stderr.write(f"\r{self.topic}: {p.rows + p.skipped:,}{part} rows, {rate:,}/s\x1b[K")
        sys.stderr.flush()

    def done(self) -> None:
        if self.shown:
            sys.stderr.write("\r\x1b[K")
            sys.stderr.flush()


class Run:
    """One run of `Client.produce` that writes directly to the stream, driven from the caller's thread."""

    def __init__(self, loop: Loop, stream: Stream, name: str, source: Input, partitions: int, key: str | None) -> None:
        check_name(name)
        if not 0 <= partitions <= 1024:
            raise InvalidError(f"topic {name!r}: {partitions} partitions (use 1 to 1024)")
        self.loop, self.stream, self.name, self.input = loop, stream, name, source
        self.partitions, self.key = partitions, key
        self.result = Produced(name)
        self.topic: Topic | None = None
        self.begun = False
        self.prefix = source.prefix
        self.frm: list[int] = []

    def run(self, progress: Callable[[Progress], None] | None) -> Produced:
        first = 0
        self.result.odd = self.input.odd
        for table in self.input.tables:
            t = self.loop.run(self.opened(table.schema))
            fitted = columns.fit(table, t.schema, self.name)
            fitted = fitted.select(schema.filled(fitted.schema, t.schema).names)
            gone = set(table.column_names) - set(fitted.column_names) - set(self.result.left_out)
            self.result.left_out += [n for n in table.column_names if n in gone] if gone else []
            if self.input.total == len(fitted):
                check_sizes(fitted)
            self.loop.run(self.prepare(t, fitted.schema))
            step = BATCH_ROWS * max(1, len(self.frm))
            for at in range(0, len(fitted), step):
                self.loop.run(self.put(t, fitted.slice(at, step), first + at))
                if progress is not None:
                    progress(Progress(self.result.rows, self.result.skipped, self.input.total))
            first += len(table)
        if self.topic is not None:
            self.result.left_out = [n for n in self.result.left_out if n not in self.topic.schema.names]
        return self.result

    async def opened(self, rows: pa.Schema) -> Topic:
        """Opens the topic, or creates it with these columns."""
        if len(rows) == 0:
            schema.check(rows)
        if self.key is not None and self.key not in rows.names:
            raise InvalidError(f"there is no key column {self.key!r} (name one of {', '.join(rows.names)})")
        if self.topic is None and await self.stream.has_bucket():
            self.topic = await self.stream.open(self.name)
        if self.topic is None:
            made = schema.filled(rows)
            schema.check(made if len(made) else rows)
            self.topic = await self.stream.create(self.name, self.partitions, schema.bare(made))
        return self.topic

    async def prepare(self, t: Topic, rows: pa.Schema) -> None:
        """Adds the columns that the topic lacks. On the first call, also finds the position at which to resume."""
        r = t.record
        if self.partitions and r.usable() != self.partitions:
            raise InvalidError(
                f"topic {self.name!r} has {r.usable()} partitions, not {self.partitions} (keep its number, or "
                f"raise it with `tidemill topic {self.name} --partitions {self.partitions}`)"
            )
        new = schema.grown(t.schema, rows)
        if len(new) > len(t.schema):
            schema.check(new)
            await t.evolve(rows)
        if not self.begun:
            await self.resume(t)
            self.begun = True

    async def resume(self, t: Topic) -> None:
        """Finds the position at which the input resumes in each partition. An input that began before the topic gained
        partitions continues with its original partition count. An input that an earlier release began under another identity
        keeps that identity."""
        if self.input.former:
            prefix, self.input.prefix, self.input.former = self.input.prefix, self.input.former, ""
            await self.resume(t)
            if any(self.frm):
                return
            self.input.prefix = prefix
        sizes = [*t.record.former, t.record.partitions]
        if t.record.state == "growing" and t.record.former:
            sizes.pop()
        for i in range(len(sizes) - 1, -1, -1):
            self.prefix = self.input.prefix if i == 0 else f"{self.input.prefix}:of={sizes[i]}"
            self.frm = [await t.last_key(p, self.prefix) for p in range(sizes[i])]
            if any(self.frm):
                break
        else:
            await self.check_text(t, sizes)
            self.frm = [0] * sizes[-1]
            self.prefix = self.input.prefix if len(sizes) == 1 else f"{self.input.prefix}:of={sizes[-1]}"
        self.result.next = [0] * sizes[-1]

    async def check_text(self, t: Topic, sizes: list[int]) -> None:
        """Refuses an id that `tidemill produce` has used for a text file. The command compares the text of records, which
        tables lack, so the rows would be appended again."""
        if not self.input.prefix.endswith("/0"):
            return
        for i, n in enumerate(sizes):
            prefix = f"{self.input.prefix}:rows" if i == 0 else f"{self.input.prefix}:rows:of={n}"
            for p in range(n):
                if await t.last_key(p, prefix):
                    raise InvalidError(
                        f"id {self.input.prefix[:-2]!r} belongs to a text file that `tidemill produce` has begun to add "
                        f"to topic {self.name!r} (continue with that command, or give another id)"
                    )

    def deal(self, table: pa.Table, first: int) -> npt.NDArray[np.int64]:
        """Returns the partition of each row."""
        n = len(self.frm)
        if self.key is None:
            return (np.arange(first, first + len(table), dtype=np.int64)) % n
        hashes = identity.key_hashes(self.key, table.column(self.key))
        return np.asarray(hashes % np.uint64(n), dtype=np.int64)

    async def put(self, t: Topic, table: pa.Table, first: int) -> None:
        """Appends the rows of a table. `first` is the index of its first row in the input."""
        of = self.deal(table, first)
        index = np.arange(len(table), dtype=np.int64)
        write = begin(index + first >= np.asarray(self.frm)[of]) if t.record.usable() > 1 else None
        tasks = [asyncio.ensure_future(self.part(t, p, table, first, index[of == p], write)) for p in range(len(self.frm))]
        try:
            await asyncio.gather(*tasks)
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)

    async def part(self, t: Topic, p: int, table: pa.Table, first: int, mine: npt.NDArray[np.int64], write: Write | None) -> None:
        while True:
            left = mine[mine + first >= self.frm[p]]
            self.result.skipped += len(mine) - len(left)
            mine = left
            if not len(mine):
                return
            n = min(len(mine), BATCH_ROWS)
            piece = table.take(pa.array(mine[:n])) if n < len(table) else table
            schema_now, fp = t.schema, t.print
            aligned = schema.align(piece, schema_now, self.name)
            n, body = encoded(aligned, first + int(mine[0]))
            number = first + int(mine[n - 1]) + 1
            if t.print != fp:
                continue
            next_ = await t.append(p, n, body, self.prefix, number, self.frm[p], 60.0, write.encode(mine[:n]) if write else "")
            if next_ is None:
                # Another run is writing the same input. Continue from its position.
                self.frm[p] = await t.last_key(p, self.prefix)
                continue
            self.frm[p] = number
            self.result.appends += 1
            self.result.rows += n
            self.result.next[p] = max(self.result.next[p], next_)
            mine = mine[n:]


def check_sizes(table: pa.Table) -> None:
    """Raises InvalidError if a row is too large for one append. Call it before storing any row of the table."""
    if table.get_total_buffer_size() <= 4096:  # a few events, whose columns would take longer to measure than to send
        return
    at = 0 if sum(map(widest, table.columns)) > BATCH_BYTES else len(table)
    while at < len(table):
        at += encoded(table.slice(at, BATCH_ROWS), at)[0]


def widest(column: Any) -> int:
    """Returns an upper bound on the size of one value of the column, in bytes."""
    t = column.type
    if pa.types.is_string(t) or pa.types.is_binary(t):
        return (pc.max(pc.binary_length(column)).as_py() or 0) + 8
    if columns.is_list(t):
        return (pc.max(pc.list_value_length(column)).as_py() or 0) * widest(pc.list_flatten(column)) + 8
    return 16


def encoded(table: pa.Table, first: int) -> tuple[int, bytes]:
    """Encodes as many leading rows as fit in one append. Returns their number and the Arrow message. `first` is the index of
    the first row in the input, for error messages."""
    n = len(table)
    while n > 1 and table.slice(0, n).nbytes > BATCH_BYTES:
        n = (n + 1) // 2
    while True:
        part = table.slice(0, n).combine_chunks()
        arrays = [c.chunk(0) if c.num_chunks else pa.array([], c.type) for c in part.columns]
        body = bytes(pa.RecordBatch.from_arrays(arrays, schema=table.schema).serialize())
        if len(body) <= BATCH_BYTES or (n == 1 and len(body) <= MAX_APPEND):
            return n, body
        if n == 1:
            largest = max(table.column_names, key=lambda name: widest(table.column(name).slice(0, 1)))
            raise InvalidError(
                f"row {first} takes {len(body)} bytes, more than {MAX_APPEND}, most of them in column {largest!r} "
                "(shorten the value, or leave the column out)"
            )
        n = max(1, min(n - 1, n * BATCH_BYTES // len(body)))
