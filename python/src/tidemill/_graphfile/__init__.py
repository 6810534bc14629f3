"""The parts of an export that are the same for Keras and PyTorch: they write a graph file, check it, and load weights back."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from ..errors import InvalidError

Features = Mapping[str, str | Sequence[str]]
Values = Mapping[str, Any]
Choice = str | Mapping[str, str] | None

EXAMPLE_ROWS = 256
"""The number of example rows that an export reads."""


def optional(**members: Any) -> dict[str, Any]:
    """Returns the members that are not empty, zero or false."""
    return {name: value for name, value in members.items() if value}


def refuse(what: str, remedy: str) -> InvalidError:
    return InvalidError(f"{what} ({remedy})")


def feature_names(names: list[str], features: Features) -> dict[str, list[str]]:
    """Returns the features of each named input."""
    for given in features:
        if given not in names:
            raise refuse(f"features names an input {given!r} that the model does not have", f"it has {', '.join(names)}")
    named = {name: features.get(name, name) for name in names}
    return {name: [given] if isinstance(given, str) else [str(n) for n in given] for name, given in named.items()}
