"""The parts of an export that are the same for Keras and PyTorch: they write a graph file, check it, and load weights back."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from ..errors import InvalidError

Features = Mapping[str, str | Sequence[str]]
Values = Mapping[str, Any]
Choice = str | Mapping[str, str] | None


def optional(**members: Any) -> dict[str, Any]:
    """Returns the members that are not empty, zero or false."""
    return {name: value for name, value in members.items() if value}


def refuse(what: str, remedy: str) -> InvalidError:
    return InvalidError(f"{what} ({remedy})")
