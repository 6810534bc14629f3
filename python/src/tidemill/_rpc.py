"""Manages gRPC channels to nodes, and converts gRPC statuses to this package's exceptions."""

from __future__ import annotations

import asyncio
import random
import threading
import time
import weakref
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any, Protocol, TypeVar

import grpc
import grpc.aio

from . import _deadline, _owner
from ._address import TLS
from ._pb import inference_pb2, status_pb2
from .errors import (
    KINDS,
    ConflictError,
    CorruptError,
    DeniedError,
    ExistsError,
    FullError,
    InvalidError,
    NotFoundError,
    NotReadyError,
    TidemillError,
    UnavailableError,
)

T = TypeVar("T")

MAX_MESSAGE = 64 << 20  # largest message in bytes; the servers have the same limit
PROTOCOLS = "1"  # versions of the cluster protocol that this package supports
CALL_TIMEOUT = 120.0  # time limit of one request in seconds; pauses and savepoints wait for a barrier
GREETING_TIMEOUT = 10.0  # seconds that a port may take to say where its token is
READY_TIMEOUT = 20.0  # seconds that a cluster may take to elect its leader

OPTIONS = [
    ("grpc.max_receive_message_length", MAX_MESSAGE),
    ("grpc.max_send_message_length", MAX_MESSAGE),
    ("grpc.enable_http_proxy", 0),
    ("grpc.keepalive_time_ms", 20_000),
    ("grpc.keepalive_timeout_ms", 5_000),
    ("grpc.initial_reconnect_backoff_ms", 50),
    ("grpc.min_reconnect_backoff_ms", 50),
    ("grpc.max_reconnect_backoff_ms", 2_000),
]

METADATA = (
    "/inference.GRPCInferenceService/ModelMetadata",
    inference_pb2.ModelMetadataRequest.SerializeToString,
    inference_pb2.ModelMetadataResponse.FromString,
)
INFER = (
    "/inference.GRPCInferenceService/ModelInfer",
    inference_pb2.ModelInferRequest.SerializeToString,
    inference_pb2.ModelInferResponse.FromString,
)

BY_CODE: dict[grpc.StatusCode, type[TidemillError]] = {
    grpc.StatusCode.INVALID_ARGUMENT: InvalidError,
    grpc.StatusCode.OUT_OF_RANGE: InvalidError,
    grpc.StatusCode.UNIMPLEMENTED: InvalidError,
    grpc.StatusCode.NOT_FOUND: NotFoundError,
    grpc.StatusCode.ALREADY_EXISTS: ExistsError,
    grpc.StatusCode.ABORTED: ConflictError,
    grpc.StatusCode.DATA_LOSS: CorruptError,
    grpc.StatusCode.RESOURCE_EXHAUSTED: FullError,
    grpc.StatusCode.UNAVAILABLE: UnavailableError,
    grpc.StatusCode.DEADLINE_EXCEEDED: UnavailableError,
    grpc.StatusCode.PERMISSION_DENIED: DeniedError,
    grpc.StatusCode.UNAUTHENTICATED: DeniedError,
}


class Metadata(Protocol):
    """The methods that the synchronous and the asyncio variant of grpc.RpcError share."""

    def code(self) -> grpc.StatusCode: ...
    def details(self) -> str | None: ...
    def trailing_metadata(self) -> Any: ...


class Channel:
    """A gRPC channel, and the metadata that its calls carry. `kind` is grpc or grpc.aio."""

    def __init__(self, kind: Any, ticket: _owner.Ticket, tls: TLS) -> None:
        self.ticket = ticket
        self.metadata = (("tidemill-protocol", PROTOCOLS), *([("tidemill-token", ticket.token)] if ticket.token else []))
        if tls:
            self.grpc = kind.secure_channel(ticket.address, grpc.ssl_channel_credentials(*tls.read()), OPTIONS)
        else:
            self.grpc = kind.insecure_channel(ticket.address, OPTIONS)

    def method(self, m: tuple[str, Any, Any], form: str = "unary_unary") -> Any:
        """Returns the function that calls a method. `m` holds the method's name, request serializer and response parser."""
        call = getattr(self.grpc, form)(m[0], request_serializer=m[1], response_deserializer=m[2])
        return partial(call, metadata=self.metadata)

    def may_be_outdated(self, e: TidemillError) -> bool:
        """Reports whether a call that failed with e may succeed on a new channel, because the server has come back."""
        return (isinstance(e, UnavailableError) and e.absent) or (isinstance(e, DeniedError) and self.ticket.file is not None)


def error_of(e: Metadata, who: str, address: str) -> TidemillError:
    """Converts a failed call to an exception of this package, keeping the server's message."""
    text = e.details() or str(e.code().name).lower().replace("_", " ")
    reason = ""
    for key, value in e.trailing_metadata() or ():
        if key == "grpc-status-details-bin":
            reason = kind_of(value)
    for kind in KINDS:
        if reason == kind.reason:
            return kind(text)
    if e.code() == grpc.StatusCode.UNAVAILABLE:
        return unreachable(text, who, address)
    if e.code() == grpc.StatusCode.DEADLINE_EXCEEDED:
        return UnavailableError(f"the {who} at {address} has not answered in time")
    return BY_CODE.get(e.code(), TidemillError)(text)


def kind_of(details: bytes) -> str:
    """Returns the reason from the status's ErrorInfo with the domain "tidemill", or "" if it has none."""
    try:
        for d in status_pb2.Status.FromString(details).details:
            if d.type_url.endswith("/google.rpc.ErrorInfo"):
                info = status_pb2.ErrorInfo.FromString(d.value)
                if info.domain == "tidemill":
                    return str(info.reason)
    except ValueError:  # protobuf's DecodeError
        pass
    return ""


def unresponsive(who: str, address: str) -> UnavailableError:
    """Returns the error for a process that accepts connections and stays silent."""
    return UnavailableError(
        f"the {who} at {address} does not answer in time; check whether its process is suspended or its machine is overloaded"
    )


def unreachable(text: str, who: str, address: str) -> UnavailableError:
    """Returns the error for a connection that could not be established, with a remedy."""
    low = text.lower()
    silent = ("before receiving settings", "handshake timed out", "handshaker shutdown", "read failed (endpoint closing)")
    if any(w in low for w in silent):
        e = unresponsive(who, address)
        e.absent = True
        return e
    if "ping timeout" in low or "keepalive" in low:
        return unresponsive(who, address)
    absent = ("refused", "no route", "unreachable", "dns", "resol", "not known", "timed out", "deadline")
    if any(w in low for w in absent):
        e = UnavailableError(f"no {who} answers at {address}; start one with `tidemill start`, or connect to another address")
        e.absent = True
        return e
    why = text.split("last error: ", 1)[-1]
    return UnavailableError(f"cannot connect to the {who} at {address}: {why}; check tls_ca, tls_cert and tls_key")


class Line:
    """A gRPC connection to one address. Safe for use by several threads.

    A channel that failed to connect backs off for up to a few seconds, and fails all calls meanwhile. The server may be back
    by then, so a call that fails in this way is retried once on a new channel. So is a call with the token of the
    server's previous process.
    """

    def __init__(self, who: str, address: str, tls: TLS, *, timeout: float | None = None) -> None:
        self.timeout = timeout  # seconds for each request of a call without a deadline; None means CALL_TIMEOUT
        self.who, self.address, self.tls = who, address, tls
        self.lock = threading.Lock()
        self.channel: Channel | None = None
        self.loops: weakref.WeakKeyDictionary[Any, Channel] = weakref.WeakKeyDictionary()

    def find_ticket(self) -> _owner.Ticket:
        if self.tls:
            return _owner.Ticket(self.address)
        try:
            return _owner.find(self.address, min(_deadline.left(self.timeout) or GREETING_TIMEOUT, GREETING_TIMEOUT))
        except TimeoutError:
            raise unresponsive(self.who, self.address) from None

    def open(self, failed: Channel | None = None) -> Channel:
        """Returns the channel, and first replaces it if it is `failed` or its ticket has ended. The old channel stays open,
        because other threads may still use it."""
        old = self.channel
        if old is not None and old is not failed and old.ticket.current():
            return old
        ticket = self.find_ticket()
        with self.lock:
            if self.channel is None or self.channel is old:
                self.channel = Channel(grpc, ticket, self.tls)
            return self.channel

    def call(self, m: tuple[str, Any, Any], request: Any, *, unlimited: bool = False) -> Any:
        """Calls a unary method. `unlimited` lifts the default time limit."""
        timeout = self.timeout or (None if unlimited else CALL_TIMEOUT)
        before = self.channel
        used = self.open()
        try:
            return calling(used.method(m), request, self.who, self.address, timeout)
        except TidemillError as e:
            if used is not before or not used.may_be_outdated(e):
                raise
            return calling(self.open(used).method(m), request, self.who, self.address, timeout)

    async def call_async(self, m: tuple[str, Any, Any], request: Any) -> Any:
        """Like `call`, but runs in the caller's event loop. Each event loop has its own channel."""
        loop, timeout = asyncio.get_running_loop(), self.timeout or CALL_TIMEOUT
        used = self.loops.get(loop)
        if used is not None and used.ticket.current():
            try:
                return await calling_async(used.method(m), request, self.who, self.address, timeout)
            except TidemillError as e:
                if not used.may_be_outdated(e):
                    raise
        ticket = await asyncio.to_thread(self.find_ticket)
        if (now := self.loops.get(loop)) is None or now is used:
            now = self.loops[loop] = Channel(grpc.aio, ticket, self.tls)
        return await calling_async(now.method(m), request, self.who, self.address, timeout)

    def send(self, m: tuple[str, Any, Any], requests: Callable[[], Any]) -> Any:
        """Makes a client-streaming call and returns its response. `requests` returns a fresh iterator for each attempt."""
        call = self.open().method(m, "stream_unary")
        return calling(lambda _, **more: call(requests(), **more), None, self.who, self.address, self.timeout or CALL_TIMEOUT)

    def follow(self, m: tuple[str, Any, Any], request: Any) -> Any:
        """Starts a server-streaming call, which yields responses until it is cancelled."""
        return self.open().method(m, "unary_stream")(request)

    def exchange(self, m: tuple[str, Any, Any], requests: Any) -> Any:
        """Starts a bidirectional streaming call that sends the messages of `requests`."""
        return self.open().method(m, "stream_stream")(requests)

    def close(self) -> None:
        with self.lock:
            used, self.channel = self.channel, None
            self.loops.clear()
        if used is not None:
            used.grpc.close()


class Pauses:
    """Exponential back-off with jitter, for at most `most` seconds in total."""

    def __init__(self, most: float = READY_TIMEOUT) -> None:
        self.end = time.monotonic() + most
        self.wait = 0.02

    def next(self) -> float | None:
        """Returns the next pause in seconds, or None when time is up."""
        left = _deadline.left()
        if time.monotonic() > self.end or (left is not None and left <= self.wait):
            return None
        wait, self.wait = self.wait, min(2 * self.wait, 1.0)
        return wait * random.uniform(0.8, 1.0)


def retrying(call: Callable[[], T], most: float = READY_TIMEOUT) -> T:
    """Retries `call` with back-off while it raises NotReadyError, for at most `most` seconds."""
    pauses = Pauses(most)
    while True:
        try:
            return call()
        except NotReadyError:
            wait = pauses.next()
            if wait is None:
                raise
            time.sleep(wait)


def calling(method: Callable[..., T], request: Any, who: str, address: str, timeout: float | None = CALL_TIMEOUT) -> T:
    def once() -> T:
        try:
            return method(request, timeout=_deadline.left(timeout))
        except grpc.RpcError as e:
            raise error_of(e, who, address) from None

    return retrying(once, min(timeout or READY_TIMEOUT, READY_TIMEOUT))


async def calling_async(
    method: Callable[..., Awaitable[T]], request: Any, who: str, address: str, timeout: float = CALL_TIMEOUT
) -> T:
    pauses = Pauses(min(timeout, READY_TIMEOUT))
    while True:
        try:
            return await method(request, timeout=_deadline.left(timeout))
        except grpc.RpcError as e:
            err = error_of(e, who, address)
        if not isinstance(err, NotReadyError):
            raise err
        wait = pauses.next()
        if wait is None:
            raise err
        await asyncio.sleep(wait)
