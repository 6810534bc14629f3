"""Follows ids through a model, to prove that it does nothing with them that a graph cannot do.

A graph gets rows of tables in place of ids, and knows only which positions of a list are empty. A model may therefore move ids,
add offsets before a lookup, and test whether a position is empty. Random rows could not prove that, since they miss rare ids.

A node's `ids` are the columns whose ids it may hold. Its `changes` say what was done to them, and `changed_at` says where.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import torch

from .._graphfile import refuse
from ..errors import InvalidError
from ._lower_moves import RESHAPES
from ._nodes import Node
from ._place import place

FIRST_MARKER = 28_657
"""The ids of the first column have this value in a trace, and those of the next ones the following values. That shows which
columns a slice of a matrix has taken."""

SHIFTED, SUMMED, CHOSEN, COMPUTED = "shifted", "summed", "chosen", "computed"

SELECTIONS = {"select", "slice", "unbind", "split", "split_with_sizes", "index", "index_select", "gather"}
CHOICES = {"index", "index_select", "gather", "where", "masked_fill", "index_put"}  # the data may decide what these ops move
MOVES = {*RESHAPES, *SELECTIONS, *CHOICES, "_to_copy", "expand", "copy", "permute", "transpose", "t", "flip", "repeat"}
MOVES |= {"stack", "cat", "constant_pad_nd", "unfold"}
COMPARISONS = {"eq", "ne", "lt", "le", "gt", "ge"}
TESTS_FOR_ZERO = {"_to_copy", "logical_not", "any", "all", "sign"}  # the first only if it converts to bool


class Tracker:
    """Updates the ids of each op's results."""

    def __init__(self) -> None:
        self.markers: dict[Any, int] = {}  # by column
        self.tested: dict[Node, frozenset[Any]] = {}  # the tests for empty positions, with the columns that they read

    def mark(self, column: Any, like: Any, node: Node) -> Any:
        """Makes a node that of a column's ids, and returns the tensor that stands for them."""
        node.ids = frozenset([column])
        self.markers[column] = FIRST_MARKER + len(self.markers)
        return torch.full(like.shape, self.markers[column]).to(like.dtype)

    def follow(self, name: str, arguments: Sequence[Any], sources: Sequence[Node], result: Any, node: Node) -> None:
        """`arguments` are the op's real ones, `sources` the nodes of their tensors, and `node` is that of `result`."""
        node.ids &= frozenset().union(*(x.ids for x in sources))
        if name in SELECTIONS and not node.changes and result.element_size() > 1:
            node.ids = frozenset(column for column in node.ids if (result == self.markers[column]).any())
        if not node.ids:
            forget(node)
        elif is_test(name, arguments, sources, result, node):
            self.tested[node] = node.ids if name not in COMPARISONS or torch.as_tensor(arguments[1]).max() >= 0 else frozenset()
            forget(node)
        elif change := change_of(name, sources, result):
            node.changed_at = node.changed_at if COMPUTED in node.changes else place()
            node.changes |= {change}


def forget(node: Node) -> None:
    node.ids = frozenset()
    node.changes = frozenset()


def change_of(name: str, sources: Sequence[Node], result: Any) -> str:
    """Returns what an op does to ids, or "" if it only moves them."""
    if name in CHOICES and any(x.fed and not x.ids for x in sources):
        return CHOSEN
    if name in MOVES and result.dtype != torch.bool:
        return ""
    if name in ("add", "sub") and sum(bool(x.ids or x.fed) for x in sources) == 1:
        return SHIFTED
    return SUMMED if name in ("sum", "amax", "abs") else COMPUTED


def is_test(name: str, arguments: Sequence[Any], sources: Sequence[Node], result: Any, node: Node) -> bool:
    """Reports whether an op gives the same result for all ids other than that of an empty position."""
    empty = {column.empty for column in node.ids}
    if not node.changes <= ({CHOSEN, SUMMED} if empty == {0} else {CHOSEN}):
        return False
    if name in TESTS_FOR_ZERO:
        return empty == {0} and (name != "_to_copy" or result.dtype == torch.bool)
    if name not in COMPARISONS or any(x.fed or x.ids for x in sources[1:]):
        return False
    bound = torch.as_tensor(arguments[1])
    if name in ("eq", "ne"):
        return bool(((bound < 0) | ((bound == min(empty)) & (len(empty) == 1))).all())
    lowest = int(empty == {0})  # the lowest id that the graph cannot tell from others
    return bool((bound <= lowest if name in ("lt", "ge") else bound < lowest).all())


def names_of(node: Node) -> str:
    return " and ".join(sorted(repr(column.name) for column in node.ids))


def computed_ids(node: Node, what: str) -> InvalidError:
    """Returns the error for a lookup in `what` whose ids the model has computed or selected."""
    return refuse(
        f"{node.changed_at or place()}{what} is read with ids that the model computes or selects from those of {names_of(node)}",
        "look ids up as they are, since a table has a row for each value; give other ids an input and a column of their own",
    )


def check_result(node: Node) -> None:
    """Refuses a result of the graph that depends on the values of ids."""
    if node.ids:
        raise refuse(
            f"{node.changed_at}the model uses the ids of {names_of(node)} as numbers, but a graph gets only their rows, and "
            "knows which positions of a list are empty",
            "give the model that number or comparison as an input, from a column of its own",
        )
