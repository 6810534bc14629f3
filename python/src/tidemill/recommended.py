"""Requests the items of a model that recommends."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np
import pyarrow as pa

from ._events import spelling
from .columns import array, as_mapping, is_row, one_value, to_table
from .errors import InvalidError
from .predict import HISTORY, Predictor, Question

BATCH_ROWS = 256


@dataclass(frozen=True, eq=False)
class Recommendations:
    """The most probable items for each row of a request, in descending order. Indexing and iteration give each row's items."""

    model: str
    version: int
    """The version that answered; 0 if recent popularity answered because no version beats it."""
    users: pa.Table
    """The columns of the request that identify the users. It has none if the rows brought only their histories."""
    items: list[list[Any]]
    """Text or integers, as in the job's topic."""
    probabilities: list[list[float]]
    """The probability that each item is the user's next one."""
    why: list[list[str]]
    """The reason for each item: "seen before", "popular", or "follows" and an item of the history. It is "" for a client
    that may not read the topic."""

    def __len__(self) -> int:
        return len(self.items)

    def __iter__(self) -> Iterator[list[Any]]:
        return iter(self.items)

    def __getitem__(self, row: int) -> list[Any]:
        return self.items[row]

    def to_arrow(self) -> pa.Table:
        """Returns a row for each item: `row`, the position of its request; the columns of `users`; `rank`, from 1; `item`,
        `probability` and `why`. A column of `users` that has one of these names gets an underscore after it."""
        rows = pa.array([i for i, items in enumerate(self.items) for _ in items], pa.int64())
        own = {
            "rank": pa.array([k + 1 for items in self.items for k in range(len(items))], pa.int64()),
            "item": array("item", [item for items in self.items for item in items]),
            "probability": pa.array([p for row in self.probabilities for p in row], pa.float32()),
            "why": pa.array([why for row in self.why for why in row], pa.string()),
        }
        users = {n + "_" * (n in own or n == "row"): self.users[n].take(rows) for n in self.users.column_names}
        return pa.table({"row": rows, **users, **own})

    def to_pandas(self) -> Any:
        """Returns the columns of `to_arrow` as a DataFrame."""
        return self.to_arrow().to_pandas()


def recommend(
    predictor: Predictor,
    model: str,
    version: int | str | None,
    users: Any,
    *,
    history: Iterable[Any] | None,
    top: int | None,
    exclude: Iterable[Any] | None,
    among: Iterable[Any] | None,
    repeats: bool,
    request_id: str | int | None = None,
) -> Recommendations:
    """Implements `Client.recommend`."""
    if (users is None) == (history is None):
        raise InvalidError("give either users, or the history of one user")
    meta = predictor.inputs(model, version)
    optional = {i.name: i.datatype for i in meta.optional_inputs}
    if "(top)" not in optional:
        raise InvalidError(f"model {model!r} does not recommend items (use predict)")
    keys = [i.name for i in meta.inputs if i.name not in optional]
    kind = optional["(among)"]
    table = request_table(users, keys) if history is None else pa.table({HISTORY: item_list("history", history, kind)})
    filters: dict[str, Any] = {} if top is None else {"(top)": top}
    if not repeats:
        filters["(repeats)"] = False
    for name, items in {"exclude": exclude, "among": among}.items():
        if items is not None:
            filters[f"({name})"] = item_values(name, items, kind)
    answer = predictor.ask(Question(model, version, table, BATCH_ROWS, context=filters, request_id=request_id))
    assert answer.outputs is not None
    given = [c for name in keys if (c := spelling(name, table.column_names, keys)) is not None]
    found, probabilities = answer.outputs["items"].to_pylist(), answer.outputs["probabilities"].to_pylist()
    why = answer.outputs["why"].to_pylist() if "why" in answer.outputs.column_names else [[""] * len(row) for row in found]
    return Recommendations(model, answer.version, table.select(given), found, probabilities, why)


def request_table(users: Any, keys: Sequence[str]) -> pa.Table:
    """Returns the rows of a request, given rows, one user, or a sequence of users."""
    if isinstance(users, Mapping):
        return to_table([users] if is_row(users) else users, keys, empty_lists=True)
    if hasattr(users, "columns") or getattr(users, "ndim", 1) == 2:
        return to_table(users, keys, {}, empty_lists=True)
    if one_value(users):
        users = [users]
    elif not hasattr(users, "__len__") or isinstance(users, (set, frozenset)):
        users = list(users)
    if isinstance(users, Sequence) and users and as_mapping(users[0]) is not None:
        return to_table(users, keys, empty_lists=True)
    if len(keys) != 1:
        raise InvalidError(f"the model identifies a user by {', '.join(keys)} (give a table with these columns)")
    return to_table({keys[0]: users})


def item_values(name: str, items: Iterable[Any], datatype: str) -> Any:
    """Converts the argument `name`, a collection of items, to an array."""
    if one_value(items):
        raise InvalidError(f"{name} is one value (give a list of items)")
    values = array(name, items if hasattr(items, "dtype") or hasattr(items, "type") else list(items))
    if not len(values):
        return np.zeros(0, np.int64)
    if pa.types.is_integer(values.type) and datatype == "BYTES":  # an item is identified by its text
        return np.asarray(values.cast(pa.string()))
    return np.asarray(values)


def item_list(name: str, items: Iterable[Any], datatype: str) -> Any:
    """Like `item_values`, as a column of one row."""
    return pa.array([item_values(name, items, datatype)])
