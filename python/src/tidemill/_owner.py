"""Finds the token with which a node without certificates admits its owner. Go's package owner describes the protocol."""

from __future__ import annotations

import base64
import contextlib
import hmac
import ipaddress
import json
import os
import socket
import stat
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import unquote_to_bytes, urlsplit

from ._address import DEFAULT_STREAM, join, split, stamp

QUESTION = b"? where are the tokens\r\n\r\n"
NAME_PREFIX = "tidemill:"
MAX_TEXT = 64 << 10  # limit on a greeting and on a file of tokens, in bytes


@dataclass(frozen=True)
class Ticket:
    """A token, which may be "", and the address to send it to. Only a connection that is opened after the ticket was found may
    carry it."""

    address: str
    token: str = ""
    reached: bool = True  # whether the listener has answered
    file: Path | None = None
    seen: tuple[int, int] | None = None  # the file's stamp

    def current(self) -> bool:
        """Reports whether the ticket still holds. A node that starts replaces its file."""
        return self.reached and stamp(self.file) == self.seen


def find(address: str, timeout: float, *, stream: bool = False) -> Ticket:
    """Asks the listener at HOST:PORT where its token is, and reads it. Raises TimeoutError if the listener stays silent."""
    try:
        conn = socket.create_connection(split(address, 0, "address"), timeout)
    except OSError:
        return Ticket(address, reached=False)  # the caller's own connection reports the cause
    with conn, conn.makefile("rb") as answer:
        try:
            host, port = conn.getpeername()[:2]
            local = ipaddress.ip_address(host).is_loopback or host == conn.getsockname()[0]
            if not stream and not local:
                return Ticket(address, shared_token())
            if not stream:  # NATS greets without being asked
                conn.sendall(QUESTION)
            first = answer.read(1)
            folder = named_folder(answer.readline(MAX_TEXT) if first == b"I" else b"")
        except TimeoutError:
            raise
        except OSError:
            return Ticket(address, reached=False)
    if folder is None:
        return Ticket(address, reached=bool(first))
    if not local:
        return Ticket(address, shared_token())
    file, address = folder / "tokens", join(host, port)
    seen = stamp(file)
    return Ticket(address, read_token(file, address), True, file, seen)


def find_for_stream(url: str, timeout: float) -> Ticket:
    """Like `find`, for the URL of a stream. The ticket's address is a URL too."""
    if not url.startswith("nats://") or "," in url or "@" in url:
        return Ticket(url)  # an external NATS cluster, or one with a login
    found = find(join(*split(urlsplit(url).netloc, DEFAULT_STREAM, "stream")), timeout, stream=True)
    return Ticket("nats://" + found.address, found.token)


def named_folder(greeting: bytes) -> Path | None:
    """Returns the data directory that a greeting names, or None if the listener is no node without certificates."""
    try:
        name = json.loads(greeting.partition(b" ")[2])["server_name"]
        folder = Path(os.fsdecode(unquote_to_bytes(name.removeprefix(NAME_PREFIX))))
    except (ValueError, KeyError, TypeError, AttributeError):
        return None
    on_network = len(folder.drive) > len("C:")  # Windows would sign in to such a path's host
    usable = folder.is_absolute() and not on_network and "\0" not in str(folder)
    return folder if name.startswith(NAME_PREFIX) and usable else None


def read_token(file: Path, address: str) -> str:
    """Returns the token that a file lists for an address, or "". A listener has named the file, so it may be anything."""

    def opener(name: str, flags: int) -> int:
        return os.open(name, flags | getattr(os, "O_NOFOLLOW", 0) | getattr(os, "O_NONBLOCK", 0))

    with contextlib.suppress(OSError), open(file, encoding="ascii", errors="replace", opener=opener) as f:
        if stat.S_ISREG(os.fstat(f.fileno()).st_mode):
            lines = [line.split() for line in f.read(MAX_TEXT).split("\n")[:-1]]
            return next((fields[1] for fields in lines if address in fields[2:]), "")
    return ""


def shared_token() -> str:
    """Returns the token that follows from $TIDEMILL_GOSSIP_KEY, for nodes on other machines, or "" if there is no key."""
    text = os.environ.get("TIDEMILL_GOSSIP_KEY", "")
    with contextlib.suppress(OSError, ValueError):
        text = Path(text).read_text().strip()
    for decode in (bytes.fromhex, base64.b64decode):
        with contextlib.suppress(ValueError):
            if len(key := decode(text)) in (16, 24, 32):
                return hmac.new(key, b"tidemill token", "sha256").hexdigest()
    return ""
