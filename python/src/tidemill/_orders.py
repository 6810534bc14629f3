"""Supports dataclasses whose field order changed between two releases, because new fields were inserted.

The types of the positional arguments determine which order a call uses, so that code written for either release keeps its
meaning. Fields added since then are keyword-only.
"""

from __future__ import annotations

import functools
import numbers
from collections.abc import Callable, Mapping, Sequence
from typing import Any, TypeVar

C = TypeVar("C")
Fits = Callable[[Any], bool]


def flag(v: Any) -> bool:
    return isinstance(v, bool) or type(v).__name__ in ("bool_", "bool")


def number(v: Any) -> bool:
    return isinstance(v, numbers.Real) and not flag(v)


def text(v: Any) -> bool:
    return isinstance(v, str)


def several(v: Any) -> bool:
    return not isinstance(v, (str, Mapping)) and hasattr(v, "__len__")


def one_of(*words: str) -> Fits:
    return lambda v: v in words


def keys(*names: str, least: int = 0) -> Fits:
    """Returns a predicate that accepts a mapping with at least `least` keys, all of which are among `names`."""
    return lambda v: isinstance(v, Mapping) and set(v) <= set(names) and len(v) >= least


def released(first: Sequence[str], then: Sequence[str], fits: Mapping[str, Fits]) -> Callable[[type[C]], type[C]]:
    """Returns a decorator for a dataclass whose field order was `first` in one release and `then` in a later one. Arguments
    that fit both orders are read in the order `first`."""

    def decorate(cls: type[C]) -> type[C]:
        init = cls.__init__

        @functools.wraps(init)
        def by_position(self: Any, *args: Any, **named: Any) -> None:
            for order in (first, then):
                places = dict(zip(order, args, strict=False))
                if len(args) <= len(order) and all(v is None or n not in fits or fits[n](v) for n, v in places.items()):
                    twice = places.keys() & named.keys()
                    if not twice:
                        return init(self, **places, **named)
            return init(self, *args, **named)

        cls.__init__ = by_position  # type: ignore[method-assign]
        return cls

    return decorate
