"""Sends rows to topics through a node. The node skips the rows of an input that are already stored."""

from __future__ import annotations

import queue
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

import grpc
import pyarrow as pa
import pyarrow.ipc

from .. import _deadline, _rpc, columns
from .._pb import topics_pb2 as pb
from ..errors import InvalidError, NotFoundError
from . import schema
from .produce import Input, Produced, Progress, check_sizes
from .topic import check_name

PIECE_ROWS, PIECE_BYTES = 65_536, 8 << 20  # size limits of one gRPC message
KNOWN = 5.0  # seconds for which a topic's schema is cached; other clients may add columns and partitions


def method(name: str, request: Any, answer: Any) -> tuple[str, Any, Any]:
    return f"/tidemill.topics.v1.Topics/{name}", request.SerializeToString, answer.FromString


LIST = method("List", pb.ListRequest, pb.TopicList)
DESCRIBE = method("Describe", pb.TopicRequest, pb.Topic)
DELETE = method("Delete", pb.TopicRequest, pb.Deleted)
PRODUCE = method("Produce", pb.Rows, pb.Stored)


class Topics:
    """The topics of the stream that a node is connected to. Safe for use by several threads."""

    def __init__(self, line: Callable[[], _rpc.Line]) -> None:
        self.line = line
        self.lock = threading.Lock()
        self.events: dict[tuple[str, int, str | None], Events] = {}

    def names(self) -> list[str]:
        return list(self.line().call(LIST, pb.ListRequest()).topics)

    def delete(self, name: str) -> None:
        check_name(name)
        self.line().call(DELETE, pb.TopicRequest(topic=name))

    def schema(self, name: str) -> pa.Schema | None:
        """Returns a topic's schema, or None if the topic does not exist."""
        check_name(name)
        try:
            return schema.decode(self.line().call(DESCRIBE, pb.TopicRequest(topic=name)).schema)
        except NotFoundError:
            return None

    def append(self, name: str, rows: pa.Table, partitions: int, key: str | None) -> Produced:
        """Appends events, reusing the open call for this topic, partition count and key."""
        with self.lock:
            e = self.events.setdefault((name, partitions, key), Events(self, name, partitions, key))
        return e.append(rows)

    def close(self) -> None:
        with self.lock:
            events, self.events = self.events, {}
        for e in events.values():
            e.close()


class Feed:
    """A streaming Produce call that appends the rows of one input."""

    def __init__(self, line: _rpc.Line, what: Any) -> None:
        self.line = line
        self.given: queue.SimpleQueue[Any] = queue.SimpleQueue()
        self.given.put(pb.Rows(input=what))
        self.answers = line.exchange(PRODUCE, iter(self.given.get, None))

    def put(self, rows: pa.Table) -> Any:
        """Sends rows and waits until they are stored. Returns the running totals of the call."""
        out = pa.BufferOutputStream()
        with pa.ipc.new_stream(out, rows.schema) as w:
            w.write_table(rows.combine_chunks())
        self.given.put(pb.Rows(rows=out.getvalue().to_pybytes()))
        try:
            with _deadline.aborting(self.answers.cancel, self.line.timeout):
                return next(self.answers)
        except grpc.RpcError as e:
            raise _rpc.error_of(e, self.line.who, self.line.address) from None

    def close(self) -> None:
        self.given.put(None)


class Fitted:
    """Tracks a topic's schema as incoming rows add columns to it."""

    def __init__(self, name: str, topic: pa.Schema | None) -> None:
        self.name, self.topic = name, topic
        self.exact: pa.Schema | None = None  # the schema of the last rows, if such rows fit as they are

    def fit(self, rows: pa.Table, key: str | None) -> pa.Table:
        """Casts rows to the topic's types, and drops all-null columns that the topic lacks."""
        if self.exact is not None and rows.schema.equals(self.exact, check_metadata=True):
            return rows
        if len(rows.schema) == 0:
            schema.check(rows.schema)
        if key is not None and key not in rows.column_names:
            raise InvalidError(f"there is no key column {key!r} (name one of {', '.join(rows.column_names)})")
        if self.topic is None:
            made = schema.filled(rows.schema)
            schema.check(made if len(made) else rows.schema)
            self.topic = schema.bare(made)
        fitted = columns.fit(rows, self.topic, self.name, widen=True)
        fitted = fitted.select(schema.filled(fitted.schema, self.topic).names)
        grown = schema.grown(self.topic, fitted.schema)
        if len(grown) > len(self.topic):
            schema.check(grown)
        schema.align(fitted.schema.empty_table(), grown, self.name)
        is_unchanged = fitted.schema.equals(rows.schema, check_metadata=True)
        is_exact = is_unchanged and all(f.type == grown.field(f.name).type for f in rows.schema)  # widening depends on the values
        self.topic, self.exact = grown, rows.schema if is_exact else None
        return fitted


class Sending:
    """One run of `Client.produce` that sends its rows through a node."""

    def __init__(self, topics: Topics, name: str, source: Input, partitions: int, key: str | None) -> None:
        if not 0 <= partitions <= 1024:
            raise InvalidError(f"topic {name!r}: {partitions} partitions (use 1 to 1024)")
        self.fitted = Fitted(name, topics.schema(name))  # fails before any row is read if the node lacks the service
        self.topics, self.name, self.input, self.key = topics, name, source, key
        self.what = pb.Input(topic=name, partitions=partitions, key=key or "", id=source.prefix, former=source.former)

    def run(self, progress: Callable[[Progress], None] | None) -> Produced:
        done = Produced(self.name, odd=self.input.odd)
        feed = Feed(self.topics.line(), self.what)
        try:
            for table in self.input.tables:
                rows = self.fitted.fit(table, self.key)
                gone = set(table.column_names) - set(rows.column_names) - set(done.left_out)
                done.left_out += [n for n in table.column_names if n in gone] if gone else []
                if self.input.total == len(rows):
                    check_sizes(rows)
                for piece in pieces(rows):
                    s = feed.put(piece)
                    done.rows, done.skipped, done.appends, done.next = s.rows, s.skipped, s.appends, list(s.next)
                    if progress is not None:
                        progress(Progress(done.rows, done.skipped, self.input.total))
        finally:
            feed.close()
        if self.fitted.topic is not None:
            done.left_out = [n for n in done.left_out if n not in self.fitted.topic.names]
        return done


def pieces(rows: pa.Table) -> Iterator[pa.Table]:
    """Splits rows into pieces that fit one message. An empty table gives one empty piece, which creates the topic."""
    if len(rows) <= 1:
        yield rows
        return
    step = max(1, min(PIECE_ROWS, len(rows) * PIECE_BYTES // max(1, rows.nbytes)))
    for at in range(0, len(rows), step):
        yield rows.slice(at, step)


class Events:
    """Appends this process's events to one topic, with one partition count and key.

    The streaming call stays open, so one event costs one message and its reply.
    """

    def __init__(self, topics: Topics, name: str, partitions: int, key: str | None) -> None:
        self.topics, self.name, self.partitions, self.key = topics, name, partitions, key
        self.lock = threading.Lock()
        self.feed: Feed | None = None
        self.fitted = Fitted(name, None)
        self.schema_read_at = 0.0
        self.had: Any = pb.Stored()

    def append(self, rows: pa.Table) -> Produced:
        with _deadline.holding(self.lock):
            again = self.feed is not None
            try:
                return self.put(rows)
            except NotFoundError:
                if not again:
                    raise
            return self.put(rows)  # the topic was deleted since the last call, and perhaps created again

    def put(self, rows: pa.Table) -> Produced:
        if self.feed is None or not self.feed.answers.is_active() or time.monotonic() - self.schema_read_at > KNOWN:
            self.close()
            self.fitted, self.schema_read_at = Fitted(self.name, self.topics.schema(self.name)), time.monotonic()
        fitted = self.fitted.fit(rows, self.key)
        check_sizes(fitted)  # refuse oversized rows before any row is stored
        if self.feed is None:
            what = pb.Input(topic=self.name, partitions=self.partitions, key=self.key or "")
            self.feed, self.had = Feed(self.topics.line(), what), pb.Stored()
        done = Produced(self.name)
        try:
            for piece in pieces(fitted):
                s, had = self.feed.put(piece), self.had
                ends = [b if b > a else 0 for a, b in zip([*had.next, *[0] * len(s.next)], s.next, strict=False)]
                done.add(Produced(self.name, s.rows - had.rows, 0, s.appends - had.appends, ends))
                self.had = s
        except BaseException:
            self.close()
            raise
        return done

    def close(self) -> None:
        if self.feed is not None:
            self.feed.close()
            self.feed = None
