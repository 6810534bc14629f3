"""Topics on JetStream, as docs/format/stream-message.md specifies them. The next offset is read from the last message, and an
append is published on the condition that this message is still the last one."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import json
import re
import secrets
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Any, TypeVar

import nats
import nats.errors
import pyarrow as pa
import xxhash

from ..errors import (
    ConflictError,
    CorruptError,
    DeniedError,
    FullError,
    InvalidError,
    NotFoundError,
    TidemillError,
    UnavailableError,
)
from . import schema as schemas
from .ends import End, Notes, after
from .frame import Frame, parse, parse_key
from .history import SEGMENTS, entry, folded_if_long
from .turns import Turn, Turns
from .write import HEADER as WRITE_HEADER

T = TypeVar("T")

BUCKET = "TIDEMILL_TOPICS"
KV_STREAM = "KV_" + BUCKET
ATTEMPT = 5.0  # seconds to wait for one request before retrying it
FIRST_RESERVE, LEAST_RESERVE, MOST_STEP = 16 << 20, 64 << 10, 512 << 20  # storage reserved per partition, in bytes
MESSAGE_BYTES = 2 << 20  # upper bound on the size of a message with its subject and headers
HEADER_BYTES = 128  # upper bound on the size of a message's headers, without the value of its Write

WRONG_LAST = {10071, 10164}
FULL = {10002, 10005, 10023, 10027, 10047, 10122}
NO_LEADER = 10008
NO_PEERS, NOT_CLUSTERED = 10005, 10074
IN_CLUSTER = 3  # number of replicas if there are enough servers, as in internal/net/broker/bucket
STORE_FAILED = 10077
TOO_LARGE = 10054
NOT_FOUND, STREAM_NOT_FOUND, STREAM_IN_USE = 10037, 10059, 10058


class ApiError(Exception):
    """An error response from the JetStream API."""

    def __init__(self, code: int, text: str) -> None:
        super().__init__(text)
        self.code = code

    @property
    def full(self) -> bool:
        text = str(self)
        return self.code in FULL or (self.code == STORE_FAILED and ("maximum bytes" in text or "no space left" in text))


class TransientError(Exception):
    """A temporary failure. A retry may succeed, and the failed request may have taken effect."""


@dataclass
class Record:
    """A topic's record in the topics bucket. It is changed only by compare-and-set."""

    identity: str
    partitions: int
    state: str
    schemas: list[dict[str, str]]
    former: list[int] = field(default_factory=list)
    floor: list[int] = field(default_factory=list)
    revision: int = 0

    @classmethod
    def read(cls, topic: str, data: bytes, revision: int) -> Record:
        try:
            o = json.loads(data)
            r = cls(
                o["identity"],
                o["partitions"],
                o["state"],
                o["schemas"],
                o.get("former") or [],
                o.get("floor") or [],
                revision,
            )
            if r.partitions < 1 or not r.identity or not r.schemas:
                raise ValueError
        except (ValueError, KeyError, TypeError) as e:
            raise CorruptError(f"the record of topic {topic!r} cannot be read: corrupt") from e
        return r

    def write(self) -> bytes:
        o: dict[str, Any] = {"identity": self.identity, "partitions": self.partitions}
        if self.former:
            o["former"] = self.former
        o |= {"state": self.state, "schemas": self.schemas}
        if self.floor:
            o["floor"] = self.floor
        return json.dumps(o).encode()

    def schema(self) -> tuple[pa.Schema, int]:
        """Returns the current schema and its fingerprint."""
        last = self.schemas[-1]
        return schemas.decode(base64.b64decode(last["schema"])), int(last["fingerprint"], 16)

    def add(self, schema: pa.Schema) -> None:
        self.schemas.append(entry(f"{schemas.fingerprint(schema):016x}", schemas.encode(schema)))

    def usable(self) -> int:
        """Returns the number of partitions that exist. While the topic is growing, this is the former number."""
        return self.former[-1] if self.state == "growing" and self.former else self.partitions


def escape(name: str) -> str:
    return name.replace(".", "=")


def check_name(name: str) -> None:
    if not re.fullmatch(r"[A-Za-z0-9_.-]{1,128}", name) or name in (".", ".."):
        raise InvalidError(f"the topic name {name!r} is invalid (use 1 to 128 characters of A-Z a-z 0-9 _ . -)")


def token(prefix: str) -> str:
    """Returns the last subject token for messages whose append keys have this prefix. Messages without a key use ""."""
    if not prefix:
        return "-"
    return base64.urlsafe_b64encode(xxhash.xxh3_64_digest(prefix.encode())).rstrip(b"=").decode()


@dataclass
class Stored:
    """A stored message with its JetStream sequence number."""

    seq: int
    frame: Frame


class Stream:
    """A connection to the stream. Use it only in one event loop."""

    def __init__(self, nc: Any, url: str) -> None:
        self.nc, self.url = nc, url
        self.notes = Notes(self)
        self.turns = Turns(nc)

    def link(self) -> int:
        """Returns a number that changes with each reconnect. After a reconnect the stream may have been restored from a
        backup, so cached state is no longer valid."""
        return int(self.nc.stats["reconnects"])

    async def call(self, subject: str, request: dict[str, Any] | None = None) -> dict[str, Any]:
        """Sends one request to the JetStream API, without retries."""
        data = b"" if request is None else json.dumps(request).encode()
        return await self.send("$JS.API." + subject, data, None)

    async def send(self, subject: str, data: bytes, headers: dict[str, str] | None) -> dict[str, Any]:
        try:
            msg = await self.nc.request(subject, data, timeout=ATTEMPT, headers=headers)
        except (nats.errors.Error, asyncio.TimeoutError, OSError) as e:
            if isinstance(e, nats.errors.MaxPayloadError):
                raise InvalidError(f"a message of {len(data)} bytes exceeds the stream's size limit") from e
            raise TransientError(str(e) or type(e).__name__) from e
        try:
            answer: dict[str, Any] = json.loads(msg.data)
        except ValueError as e:
            raise CorruptError("the stream's answer cannot be read: corrupt") from e
        if "error" in answer:
            code, text = int(answer["error"].get("err_code", 0)), str(answer["error"].get("description", ""))
            if code == NO_LEADER or (code == NO_PEERS and "offline" in text):  # an offline server may come back
                raise TransientError(text)
            raise ApiError(code, text)
        return answer

    async def persist(self, what: str, f: Callable[[], Awaitable[T]], timeout: float = 60.0) -> T:
        """Retries `f` with back-off after transient errors, until `timeout`. The request must be idempotent."""
        end, wait = time.monotonic() + timeout, 0.01
        while True:
            try:
                return await f()
            except TransientError as e:
                if time.monotonic() > end:
                    raise UnavailableError(f"{what}: the stream at {self.url} does not answer: {e}") from e
                self.check_refused()
                await asyncio.sleep(wait)
                wait = min(2 * wait, 1.0)

    def check_refused(self) -> None:
        last = str(getattr(self.nc, "last_error", "") or "").lower()
        if "permissions violation" in last or "authorization" in last:
            raise DeniedError(f"the stream denied this request for the client's certificate: {last}")

    async def message(self, stream: str, request: dict[str, Any]) -> tuple[int, str, bytes] | None:
        """Returns sequence, headers and data of a stored message, or None."""
        try:
            got = await self.persist("read the stream", lambda: self.call("STREAM.MSG.GET." + stream, request))
        except ApiError as e:
            if e.code in (NOT_FOUND, STREAM_NOT_FOUND):
                return None
            raise
        m = got["message"]
        return (
            int(m["seq"]),
            base64.b64decode(m.get("hdrs", "")).decode(errors="replace"),
            base64.b64decode(m.get("data", "")),
        )

    async def value(self, key: str) -> tuple[int, bytes] | None:
        """Returns the revision and value of an entry in the topics bucket, or None if it does not exist."""
        got = await self.message(KV_STREAM, {"last_by_subj": f"$KV.{BUCKET}.{key}"})
        return None if got is None or "KV-Operation: " in got[1] else (got[0], got[2])

    async def raise_to(self, link: int, key: str, value: dict[str, Any], enough: Callable[[dict[str, Any]], bool]) -> None:
        """Writes an entry of the topics bucket, unless the stored value is at least as new or connection `link` was lost."""
        while True:
            old = await self.message(KV_STREAM, {"last_by_subj": f"$KV.{BUCKET}.{key}"})
            if self.link() != link or not self.nc.is_connected:
                return
            if old is not None and "KV-Operation: " not in old[1] and enough(json.loads(old[2])):
                return
            expect = {"Nats-Expected-Last-Subject-Sequence": str(old[0] if old else 0)}
            try:
                await self.send(f"$KV.{BUCKET}.{key}", json.dumps(value).encode(), expect)
                return
            except ApiError as e:
                if e.code not in WRONG_LAST:
                    raise

    async def load(self, topic: str) -> Record | None:
        got = await self.message(KV_STREAM, {"last_by_subj": f"$KV.{BUCKET}.t.{escape(topic)}"})
        if got is None or "KV-Operation: " in got[1]:
            return None
        return Record.read(topic, got[2], got[0])

    async def store(self, topic: str, r: Record) -> None:
        """Replaces the record if it still has r's revision; a lost race is a ConflictError."""
        subject = f"$KV.{BUCKET}.t.{escape(topic)}"
        expect = r.revision
        if expect == 0:
            # A deleted key still has a last message, which is its delete marker.
            left = await self.message(KV_STREAM, {"last_by_subj": subject})
            if left and "KV-Operation: " not in left[1]:
                raise ConflictError(f"write the record of topic {topic!r}: another client has created it")
            expect = left[0] if left else 0
        try:
            ack = await self.send(subject, r.write(), {"Nats-Expected-Last-Subject-Sequence": str(expect)})
        except ApiError as e:
            if e.code in WRONG_LAST:
                raise ConflictError(f"write the record of topic {topic!r}: another client changed it (try again)") from e
            raise api_error(e, f"write the record of topic {topic!r}") from e
        except TransientError as e:
            # The write may have succeeded. The caller finds out when it reads the record again.
            raise ConflictError(f"write the record of topic {topic!r}: {e}") from e
        r.revision = int(ack["seq"])

    async def make_bucket(self) -> None:
        config = {
            "name": KV_STREAM,
            "description": "Tidemill's topics and what their readers still need",
            "subjects": [f"$KV.{BUCKET}.>"],
            "max_msgs_per_subject": 1,
            "max_bytes": -1,
            "max_age": 0,
            "max_msg_size": -1,
            "storage": "file",
            "retention": "limits",
            "discard": "new",
            "num_replicas": IN_CLUSTER,
            "duplicate_window": 120_000_000_000,
            "allow_rollup_hdrs": True,
            "deny_delete": True,
            "allow_direct": True,
            "max_consumers": -1,
            "max_msgs": -1,
        }
        while True:
            try:
                await self.persist("make the bucket of topics", lambda: self.call("STREAM.CREATE." + KV_STREAM, config))
                return
            except ApiError as e:
                if e.code == STREAM_IN_USE:
                    return
                too_few = e.code in (NOT_CLUSTERED, NO_PEERS)
                if not too_few or config["num_replicas"] == 1:
                    raise api_error(e, "make the bucket of topics") from e
                config["num_replicas"] = 1

    async def replicas(self) -> int:
        """Returns the number of replicas for a partition, which is the same as for the topics bucket."""
        try:
            info = await self.persist("open the bucket of topics", lambda: self.call("STREAM.INFO." + KV_STREAM))
        except ApiError as e:
            raise api_error(e, "open the bucket of topics") from e
        return max(1, int(info["config"]["num_replicas"]))

    async def has_bucket(self) -> bool:
        try:
            await self.persist("open the bucket of topics", lambda: self.call("STREAM.INFO." + KV_STREAM))
        except ApiError as e:
            if e.code == STREAM_NOT_FOUND:
                return False
            raise api_error(e, "open the bucket of topics") from e
        return True

    async def names(self) -> list[str]:
        """Returns the names of all topics."""
        subjects = f"$KV.{BUCKET}.t.*"
        try:
            info = await self.persist(
                "list the topics", lambda: self.call("STREAM.INFO." + KV_STREAM, {"subjects_filter": subjects})
            )
        except ApiError as e:
            if e.code == STREAM_NOT_FOUND:
                return []
            raise api_error(e, "list the topics") from e
        found = []
        for s in info["state"].get("subjects") or {}:
            name = s.rsplit(".", 1)[1].replace("=", ".")
            r = await self.load(name)
            if r is not None and r.state in ("ready", "growing"):
                found.append(name)
        return sorted(found)

    async def create(self, name: str, partitions: int, schema: pa.Schema) -> Topic:
        """Opens a topic, and creates it if it does not exist."""
        if not await self.has_bucket():
            await self.make_bucket()
        while True:
            r = await self.load(name)
            if r is None:
                r = Record(identity(), max(1, partitions), "making", [])
                r.add(schema)
                try:
                    await self.store(name, r)
                except ConflictError:
                    continue
            if r.state == "deleting":
                raise ConflictError(f"topic {name!r} is being deleted (try again when that is done)")
            if partitions and r.partitions != partitions:
                raise InvalidError(
                    f"topic {name!r} has {r.partitions} partitions, not {partitions} (keep its number, or use another topic)"
                )
            try:
                await self.finish(name, r)
            except ConflictError:
                continue
            return Topic(self, name, r)

    async def open(self, name: str) -> Topic | None:
        while True:
            r = await self.load(name)
            if r is None or r.state == "deleting":
                return None
            try:
                await self.finish(name, r)
            except ConflictError:
                continue
            return Topic(self, name, r)

    async def delete(self, name: str) -> None:
        """Deletes a topic with its rows, or completes an interrupted deletion."""
        while True:
            r = await self.load(name) if await self.has_bucket() else None
            if r is None:
                raise NotFoundError(f"topic {name!r} was not found")
            try:
                if r.state != "deleting":
                    r.state = "deleting"
                    await self.store(name, r)
                for p in range(r.partitions):
                    await self.drop(f"TIDEMILL_{escape(name)}_{p}")
                for kind in ("h", "k", "e", "r"):
                    await self.forget(f"$KV.{BUCKET}.{kind}.{escape(name)}.{r.identity}.>")
                await self.send(
                    f"$KV.{BUCKET}.t.{escape(name)}",
                    b"",
                    {"KV-Operation": "DEL", "Nats-Expected-Last-Subject-Sequence": str(r.revision)},
                )
                if any(e["fingerprint"] == SEGMENTS for e in r.schemas):
                    with contextlib.suppress(nats.errors.Error, asyncio.TimeoutError):  # the node then finds them by itself
                        await self.nc.request("tm-segments.write.sweep", b"{}", timeout=ATTEMPT)
                return
            except (ConflictError, TransientError):
                continue  # another client is deleting the topic too, or a reply was lost
            except ApiError as e:
                if e.code not in WRONG_LAST:
                    raise api_error(e, f"delete topic {name!r}") from e

    async def drop(self, stream: str) -> None:
        try:
            await self.persist("delete a partition", lambda: self.call("STREAM.DELETE." + stream))
        except ApiError as e:
            if e.code != STREAM_NOT_FOUND:
                raise

    async def forget(self, subjects: str) -> None:
        """Purges the entries of the topics bucket that match `subjects`: a topic's holds, keys or partition ends."""
        info = await self.persist(
            "list a topic's entries in the topics bucket",
            lambda: self.call("STREAM.INFO." + KV_STREAM, {"subjects_filter": subjects}),
        )
        for s in info["state"].get("subjects") or {}:
            await self.persist(
                "remove a topic's entries from the topics bucket",
                partial(self.send, s, b"", {"KV-Operation": "PURGE", "Nats-Rollup": "sub"}),
            )

    async def finish(self, name: str, r: Record) -> None:
        """Creates the partitions of a topic whose record is not yet in the state "ready", and marks it ready."""
        if r.state == "ready":
            return
        replicas = await self.replicas()
        for p in range(r.partitions):
            await self.make_partition(name, r.identity, p, replicas)
        r.state = "ready"
        await self.store(name, r)

    async def make_partition(self, name: str, ident: str, p: int, replicas: int) -> None:
        stream = f"TIDEMILL_{escape(name)}_{p}"
        config: dict[str, Any] = {
            "name": stream,
            "description": f"Tidemill topic {name}, partition {p}",
            "subjects": [f"tm.{escape(name)}.{ident}.{p}.*"],
            "retention": "limits",
            "discard": "new",
            "storage": "file",
            "num_replicas": replicas,
            "max_msgs": -1,
            "max_consumers": -1,
            "max_msg_size": -1,
            "max_age": 0,
            "duplicate_window": 100_000_000,
            "allow_direct": False,
            "metadata": {"tidemill-topic": name, "tidemill-identity": ident, "tidemill-partition": str(p)},
        }
        reserve = FIRST_RESERVE
        while True:
            config["max_bytes"] = reserve
            try:
                await self.persist(f"make partition {p} of topic {name!r}", lambda: self.call("STREAM.CREATE." + stream, config))
                return
            except ApiError as e:
                if e.code == STREAM_IN_USE:
                    info = await self.persist("open a partition", lambda: self.call("STREAM.INFO." + stream))
                    if info["config"].get("metadata", {}).get("tidemill-identity") != ident:
                        raise InvalidError(
                            f"partition {p} of an earlier topic {name!r} is still there, without that topic's record"
                        ) from e
                    return
                if e.full and reserve > LEAST_RESERVE:
                    reserve = max(LEAST_RESERVE, reserve // 4)
                    continue
                raise api_error(e, f"make partition {p} of topic {name!r}") from e


def identity() -> str:
    digits = "0123456789abcdefghijklmnopqrstuvwxyz"
    return "".join(secrets.choice(digits) for _ in range(8))


def api_error(e: ApiError, what: str) -> TidemillError:
    if e.full:
        return FullError(f"{what}: full: {e}")
    if e.code in (STREAM_NOT_FOUND, NOT_FOUND):
        return NotFoundError(f"{what}: not found: {e}")
    return TidemillError(f"{what}: {e}")


@dataclass
class Tail:
    """The end of a partition: its last sequence, and the offset that the next row gets."""

    seq: int
    next: int


class Topic:
    """An open topic."""

    def __init__(self, stream: Stream, name: str, record: Record) -> None:
        self.stream, self.name, self.record = stream, name, record
        self.schema, self.print = record.schema()
        self.tails: dict[int, Tail] = {}
        self.link = stream.link()  # number of the connection for which the cached tails are valid

    async def refresh(self) -> None:
        r = await self.stream.load(self.name)
        if r is None or r.identity != self.record.identity or r.state == "deleting":
            raise NotFoundError(f"topic {self.name!r} was deleted")
        self.record = r
        self.schema, self.print = r.schema()

    async def evolve(self, rows: pa.Schema) -> None:
        """Adds the columns that rows has and the topic lacks."""
        while True:
            want = schemas.grown(self.schema, rows)
            if want.equals(self.schema):
                return
            self.record.add(want)
            self.record.schemas = folded_if_long(self.record.schemas, self.stream.nc.max_payload // 2)
            with contextlib.suppress(ConflictError):
                await self.stream.store(self.name, self.record)
            await self.refresh()

    def stream_name(self, p: int) -> str:
        return f"TIDEMILL_{escape(self.name)}_{p}"

    def subject(self, p: int, of: str) -> str:
        return f"tm.{escape(self.name)}.{self.record.identity}.{p}.{of}"

    async def announce(self, link: int, p: int, end: End) -> None:
        """Tells an embedded server's process the end of a partition, unless connection `link` was lost."""
        if link == self.stream.link() and self.stream.nc.is_connected:
            data = json.dumps({"seq": end.seq, "next": end.next}).encode()
            with contextlib.suppress(nats.errors.Error, OSError):  # the bucket still gets the end
                await self.stream.nc.publish(self.subject(p, "end.known"), data)

    async def stored(self, p: int, request: dict[str, Any]) -> Stored | None:
        got = await self.stream.message(self.stream_name(p), request)
        if got is None:
            return None
        try:
            return Stored(got[0], parse(got[2]))
        except CorruptError as e:
            raise CorruptError(f"topic {self.name!r} partition {p} sequence {got[0]}: {e}") from e

    def kept(self, kind: str, p: int, prefix: str = "") -> str:
        """Returns the key in the topics bucket for a partition's entry of the given kind, or for one key prefix in it."""
        key = f"{kind}.{escape(self.name)}.{self.record.identity}.{p}"
        return f"{key}.{token(prefix)}" if prefix else key

    async def state(self, p: int) -> dict[str, Any]:
        try:
            info = await self.stream.persist(
                "read the end of a partition", lambda: self.stream.call("STREAM.INFO." + self.stream_name(p))
            )
        except ApiError as e:
            raise api_error(e, f"read topic {self.name!r} partition {p}") from e
        return dict(info["state"])

    async def read_tail(self, p: int) -> Tail:
        state = await self.state(p)
        if int(state["last_seq"]) == 0:
            return Tail(0, 0)
        last = await self.stored(p, {"last_by_subj": self.subject(p, "*")})
        if last is not None and last.seq >= int(state["last_seq"]):
            return Tail(last.seq, last.frame.next)
        have = End(last.seq, last.frame.next) if last else End()
        return Tail(int(state["last_seq"]), await after(self, p, have, state))

    async def last_key(self, p: int, prefix: str) -> int:
        """Returns the number in the last append key under a prefix, or 0 if there is none. It is the index of the input row
        that follows that append."""
        last = await self.stored(p, {"last_by_subj": self.subject(p, token(prefix))})
        if last is not None:
            got, number = parse_key(last.frame.key)
            if got != prefix:
                raise CorruptError(f"topic {self.name!r} partition {p} sequence {last.seq} has key {last.frame.key!r}: corrupt")
        else:
            number = 0
        noted = await self.stream.value(self.kept("k", p, prefix))
        if noted is None:
            return number
        try:
            o = json.loads(noted[1])
            if o["prefix"] != prefix:
                raise ValueError
            later, end = int(o["number"]), int(o["rows"]["next"])
        except (ValueError, KeyError, TypeError) as e:
            raise CorruptError(f"the stored entry for key prefix {prefix!r} is corrupt") from e
        return later if later > number and await self.may_have_lost(p, end) else number

    async def may_have_lost(self, p: int, end: int) -> bool:
        """Reports whether a message whose rows ended at offset `end` may have been purged or deleted. If not, its entry in
        the topics bucket describes a stream that was since replaced by a backup."""
        state = await self.state(p)
        first, last, held = int(state["first_seq"]), int(state["last_seq"]), int(state["messages"])
        if last == 0:
            return False
        if held == 0 or held <= last - first:  # the partition is empty, or has a gap in its sequence numbers
            return True
        oldest = await self.stored(p, {"seq": first, "next_by_subj": self.subject(p, "*")})
        return oldest is None or end <= oldest.frame.first

    async def append(
        self, p: int, rows: int, body: bytes, prefix: str, number: int, before: int, timeout: float, write: str = ""
    ) -> int | None:
        """Appends rows under the key PREFIX/NUMBER, provided that the prefix's last number is still `before`. Returns the
        offset after the rows, or None if another writer has advanced the prefix. Without a prefix, the rows have no key and
        are appended unconditionally. `write` is an encoded Write; it is omitted if it would make the message too large."""
        frame = Frame(0, rows, self.print, secrets.randbits(64), f"{prefix}/{number}" if prefix else "", body)
        async with self.stream.turns.of(self.subject(p, "").rstrip(".")) as turn:
            return await self.publish(p, turn, frame, prefix, number, before, timeout, write)

    async def publish(
        self, p: int, turn: Turn, frame: Frame, prefix: str, number: int, before: int, timeout: float, write: str
    ) -> int | None:
        """Tries to store a frame until the outcome is final, as `append` describes."""
        rows, unsure = frame.rows, list[int]()
        end, wait, growths = time.monotonic() + timeout, 0.001, 0
        lost = False
        while True:
            if await turn.wait(lost):
                self.tails.pop(p, None)  # others have appended meanwhile
            link = self.stream.link()
            if link != self.link:
                self.link, self.tails = link, {}
            tail = self.tails.get(p)
            if tail is None:
                tail = self.tails[p] = await self.read_tail(p)
                for exp in [u for u in unsure if tail.seq > u]:
                    # If the earlier attempt succeeded, its message directly follows the sequence that it expected.
                    m = await self.stored(p, {"seq": exp + 1, "next_by_subj": self.subject(p, "*")})
                    if m is not None and m.seq == exp + 1 and m.frame.mark == frame.mark:
                        return m.frame.next
                    unsure.remove(exp)
                # The key is read after the tail, so any append in between makes the publish fail.
                if prefix and await self.last_key(p, prefix) != before:
                    return None
            data, headers = frame.at(tail.next).seal(), {"Nats-Expected-Last-Sequence": f"{tail.seq:013d}"}
            if write and len(data) + len(write) + HEADER_BYTES <= self.stream.nc.max_payload:
                headers[WRITE_HEADER] = write
            try:
                ack = await self.stream.send(self.subject(p, token(prefix)), data, headers)
                self.tails[p] = Tail(int(ack["seq"]), tail.next + rows)
                reached = End(int(ack["seq"]), tail.next + rows)
                self.stream.notes.record(link, self, p, reached, prefix, number, rows)
                await self.announce(link, p, reached)
                return tail.next + rows
            except ApiError as e:
                self.tails.pop(p, None)
                if lost := e.code in WRONG_LAST:
                    continue
                await turn.leave()
                if e.code == TOO_LARGE and write:
                    write = ""
                    continue
                if e.full and growths < 64 and await self.grow(p, e):
                    growths += 1
                    continue
                raise (
                    self.full(p, len(frame.body), e) if e.full else api_error(e, f"append to topic {self.name!r} partition {p}")
                ) from e
            except TransientError as e:
                lost = False
                await turn.leave()
                self.tails.pop(p, None)
                if tail.seq not in unsure:
                    unsure.append(tail.seq)
                if time.monotonic() > end:
                    again = "repeating the call resumes without duplicates" if prefix else "repeating the call may add them twice"
                    raise UnavailableError(
                        f"append to topic {self.name!r} partition {p}: the rows may or may not be stored; {again}: {e}"
                    ) from e
                self.stream.check_refused()
                await self.refresh()
                await asyncio.sleep(wait)
                wait = min(2 * wait, 1.0)

    async def grow(self, p: int, cause: ApiError) -> bool:
        """Reserves more of the server's store for a partition that is full."""
        if cause.code != STORE_FAILED:
            return False
        name = self.stream_name(p)
        info = await self.stream.persist("measure a partition", lambda: self.stream.call("STREAM.INFO." + name))
        config, have = info["config"], int(info["config"].get("max_bytes", -1))
        if have <= 0 or have > int(info["state"]["bytes"]) + MESSAGE_BYTES:
            return have > 0  # another producer has grown it
        step = min(max(have, LEAST_RESERVE), MOST_STEP)
        while step >= LEAST_RESERVE:
            more = {**config, "max_bytes": have + step}
            try:
                await self.stream.persist("grow a partition", partial(self.stream.call, "STREAM.UPDATE." + name, more))
                return True
            except ApiError as e:
                if not e.full:
                    raise api_error(e, f"grow topic {self.name!r} partition {p}") from e
            step //= 4
        return False

    def full(self, p: int, size: int, cause: ApiError) -> FullError:
        return FullError(
            f"append {size} bytes to topic {self.name!r} partition {p}: the server's storage is full; rows stored "
            f"earlier are intact: {cause}"
        )
