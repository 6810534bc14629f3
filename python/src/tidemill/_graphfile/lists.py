"""Reads the arguments `padding` and `truncating`, which say at which end a list of ids is padded and cut."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Any

from . import Choice, refuse


def check_list_choices(lists: Collection[str], padding: Choice, truncating: Choice) -> None:
    """Validates the arguments. `lists` are the names of the inputs that take several ids."""
    for what, given in (("padding", padding), ("truncating", truncating)):
        by_name = given if isinstance(given, Mapping) else {}
        if not set(by_name) <= set(lists):
            raise refuse(f"{what} names an input that is no list of ids", "name only inputs that take several ids")
        if not set(by_name.values() if isinstance(given, Mapping) else [given]) <= {None, "pre", "post"}:
            raise refuse(f"{what}={given!r} is not valid", 'give "pre" for the front of a list, or "post" for its end')


def pads_in_front(empty: Any) -> bool:
    """Reports whether some lists are padded in front, and none at their end. `empty` marks the empty positions, [N, length]."""
    return bool((empty[:, 0] & ~empty[:, -1]).any() and not (empty[:, -1] & ~empty[:, 0]).any())


def list_ends(name: str, length: int, in_front: bool, padding: Choice, truncating: Choice) -> tuple[bool, bool, str]:
    """Returns whether an input's short lists are padded in front, whether its long lists keep their last ids, and a note unless
    the user has chosen the latter. `in_front` is the default of both."""
    pads, cuts = (given.get(name) if isinstance(given, Mapping) else given for given in (padding, truncating))
    pads_front = pads == "pre" if pads else in_front
    if cuts:
        return pads_front, cuts == "pre", ""
    where, kept, other = ("in front", "last", "post") if pads_front else ("at its end", "first", "pre")
    note = (
        f"A short list of input {name!r} is padded {where}, and a long "
        f'one keeps its {kept} {length} values: give truncating="{other}" to keep its other end.'
    )
    return pads_front, pads_front, note
