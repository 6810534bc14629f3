"""The exceptions of this package. Each docstring states how the caller should react. Messages come from the server."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass, replace


class TidemillError(Exception):
    """The base class of all exceptions of this package."""

    reason = ""  # name of the error class in gRPC status details


class InvalidError(TidemillError, ValueError):
    """The input is wrong and will be wrong again. Fix it; do not retry."""

    reason = "INVALID"

    def __init__(self, message: str, problems: Sequence[Problem] = ()) -> None:
        super().__init__(message)
        self.problems = tuple(problems)


class NotFoundError(TidemillError, LookupError):
    """No such topic, job, model or version. Check the name, or wait for it."""

    reason = "NOT_FOUND"


class ExistsError(TidemillError):
    """An object with this name already exists. Read it before deciding what to do."""

    reason = "EXISTS"


class FencedError(TidemillError):
    """Another process has taken over ownership. Read the current state again."""

    reason = "FENCED"


class NotReadyError(TidemillError):
    """The request is valid but too early: the node is starting, or the model has no version yet. Retry."""

    reason = "NOT_READY"


class ConflictError(TidemillError):
    """A concurrent change came first. Read the current state again before retrying."""

    reason = "CONFLICT"


class CorruptError(TidemillError):
    """Stored bytes do not match their checksum or format. Never use them."""

    reason = "CORRUPT"


class FullError(TidemillError):
    """A limit has been reached. Free space or raise the limit; existing data is intact."""

    reason = "FULL"


class UnavailableError(TidemillError, ConnectionError):
    """The server cannot be reached. Retry, but note that the request may have been carried out."""

    reason = "UNAVAILABLE"
    absent = False  # True if no connection was made, so that the request had no effect


class DeniedError(TidemillError, PermissionError):
    """The certificate does not allow this. Use another one."""

    reason = "DENIED"


class JobFailedError(TidemillError):
    """A job did not reach the condition that `Job.wait` waited for. `job.status()` returns its status."""


KINDS: tuple[type[TidemillError], ...] = (
    FencedError,
    CorruptError,
    DeniedError,
    InvalidError,
    NotFoundError,
    ExistsError,
    ConflictError,
    FullError,
    NotReadyError,
    UnavailableError,
)


@dataclass(frozen=True)
class Problem:
    """One problem that was found in a spec."""

    text: str  # description of the problem, with a remedy
    field: str = ""  # path of the field, such as `features[2].clip`; "" if the spec was given as text
    line: int = 0  # 1-based line in the given text; 0 if unknown
    column: int = 0  # 1-based column, counted in characters

    def __str__(self) -> str:
        if self.field:
            return f"{self.field}: {self.text}"
        if self.line:
            return f"line {self.line}:{self.column}: {self.text}"
        return self.text


def problems_of(message: str, file: str) -> list[Problem]:
    """Parses the server's list of problems with a spec. Each has one line of the form `FILE:LINE:COLUMN: TEXT`."""
    found: list[Problem] = []
    place = re.compile(re.escape(file) + r":(\d+)(?::(\d+))?: (.*)$")
    for line in message.split("\n"):
        m = place.match(line)
        if m:
            found.append(Problem(m[3], line=int(m[1]), column=int(m[2] or 0)))
        elif found:
            found[-1] = replace(found[-1], text=f"{found[-1].text}\n{line}")
        elif line.strip():
            found.append(Problem(line))
    return found
