"""The part of a client that is needed to run the program `tidemill` against its node.

client.py imports the modules that run the program, so they depend on this protocol and not on `Client`."""

from __future__ import annotations

import os
from typing import Protocol

from ._address import Addresses


class Node(Protocol):
    """A connection to a node. `Client` implements it, and documents the methods."""

    @property
    def addresses(self) -> Addresses: ...

    def flags(self) -> list[str]: ...

    def _tls_flags(self) -> list[str]: ...

    def export(self, model: str, path: str | os.PathLike[str], *, version: int | None = None) -> int: ...
