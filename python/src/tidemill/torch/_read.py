"""Finds a model's tables by experiment, in the same way for the export and for loading weights.

The model runs on random whole numbers. The ids that an embedding gets then show which column and offset it reads, so the model
may stack, slice, cast and shift them as it likes.
"""

from __future__ import annotations

from typing import Any

import torch

from .._graphfile import Features, refuse
from ._example import AS_MODEL, Batch, Column, Forward, read_example
from ._layers import Layers
from ._model import Lookup, Reading, Table, names_of
from ._place import failing
from ._rewrites import Rewriting, plain_ops

PRIMES = (37, 41, 43, 47, 53, 59, 61, 67, 71, 73, 79, 83, 89, 97, 101, 103)
"""Batch sizes. A dimension that such a size divides is taken to be that of the batch."""


def start_reading(
    model: Any, example: Any, features: Features | None, forward: Forward | None, keeps_all: bool = False
) -> Reading:
    """Validates a model and its example, without running it."""
    names = names_of(model)
    rows = read_example(model, example, features or {}, forward, keeps_all)
    shapes = [*(t.shape[1:] for t in rows.rows().values()), *(t.shape for t in names)]
    sizes = sorted(PRIMES, key=lambda n: any(size % n == 0 for shape in shapes for size in shape))
    return Reading(model, rows, names, sizes[:3])


def find_tables(made: Reading) -> None:
    """Sets the tables, the lookups and the momenta of `made`, and the ids of its columns."""
    with failing("the model fails on the example", f"{AS_MODEL}, or a function forward= that calls the model"):
        made.run(made.example.sample(len(made.example) + 1), training=False)
    batch = probe_rows(made)
    for training in (False, True):
        calls: list[tuple[Any, Any, int | None]] = []

        def watch(ids: Any, weight: Any, padding_idx: int | None, calls: Any = calls) -> Any:
            calls.append((ids.clone(), weight, padding_idx))
            return weight.view(len(weight), -1)[ids.clamp(0, len(weight) - 1)]

        remedy = "let it take any number of rows, in training too, with any whole numbers between those of the example"
        with failing("the model fails on random rows", remedy), plain_ops(), Rewriting(lambda _: False):
            layers = Layers(made.names, watch, batch_statistics=True)
            with layers:
                made.run(batch, training)
        made.lookups[training] = [match(made, batch, *call) for call in calls]
    made.momenta = {t: momentum for t, (momentum, _) in layers.moving.items()}
    for table in made.tables:
        bound_table(made, table)
    for column in made.example.columns:
        bound_column(made, column)
    made.example.join_numbers()


def probe_rows(made: Reading) -> Batch:
    """Returns rows in which all whole numbers are independent, and lie between those that the example has at their position."""
    batch = made.example.sample(made.sizes[2])
    for column, x in batch.items():
        if column.is_whole:
            low, high = column.rows.amin(0).double(), column.rows.amax(0).double()
            low = torch.where((low == high) & (low > 0), low - 1, low)
            batch[column] = (low + torch.rand(x.shape, dtype=torch.float64) * (high - low + 1).clamp(min=2)).floor().to(x.dtype)
    return batch


def match(made: Reading, batch: Batch, ids: Any, weight: Any, padding_idx: int | None) -> Lookup | None:
    """Returns where a lookup's ids come from, and adds its tables. It is None unless all of them are a column's."""
    n = made.sizes[2]
    axis = next((d for d, size in enumerate(ids.shape) if size % n == 0), None)
    if axis is None or not ids.numel():
        return None
    known = {}
    for column, x in batch.items():
        for position, own in enumerate(x.long().reshape(n, -1).T if column.is_whole else ()):
            known[tuple((own - own[0]).tolist())] = (column, position, int(own[0]))
    per_position = ids.movedim(axis, 0).reshape(n, -1).T
    patterns = [tuple((one - one[0]).tolist()) for one in per_position]
    if not all(pattern in known for pattern in patterns):
        return None
    sources = []
    for one, pattern in zip(per_position, patterns, strict=True):
        column, position, first = known[pattern]
        offset = int(one[0]) - first
        table = next((t for t in made.tables if t.weight is weight and t.offset == offset), None)
        if table is None:
            table = Table(weight, offset, padding_idx)
            made.tables.append(table)
        if column not in table.columns:
            table.columns.append(column)
        sources.append((table, column, position))
    return Lookup(axis, sources)


def bound_table(made: Reading, table: Table) -> None:
    """Sets a table's name and ids. Its rows end where those of the weight's next table begin."""
    offsets = [t.offset for t in made.tables if t.weight is table.weight]
    table.name = made.names[table.weight].removesuffix(".weight")
    if len(offsets) > 1:
        table.name += f".{sorted(offsets).index(table.offset)}"
    end = min((offset for offset in offsets if offset > table.offset), default=len(table.weight))
    table.ids = range(max(0, -table.offset), end - table.offset)


def bound_column(made: Reading, column: Column) -> None:
    """Sets a column's ids, if it has any."""
    positions: dict[Table, set[int]] = {}
    for lookup in (*made.lookups[False], *made.lookups[True]):
        for table, source, position in lookup.sources if lookup else ():
            if source is column:
                positions.setdefault(table, set()).add(position)
    if not positions:
        return
    if column.rows.dim() > 2 or (len(positions) > 1 and not set.intersection(*positions.values())):
        raise refuse(
            f"input {column.name!r} has the shape {tuple(column.rows.shape)}, and is not one list of ids",
            f"give a matrix with a name for each column, as in features={{{column.name!r}: ['user', 'item', …]}}",
        )
    column.ids = range(max(t.ids.start for t in positions), min(t.ids.stop for t in positions))
    paddings = [t.padding_idx - t.offset for t in positions if t.padding_idx is not None]
    column.empty = next((i for i in paddings if i in column.ids), 0)
    if int(column.rows.min()) not in column.ids or int(column.rows.max()) not in column.ids:
        raise refuse(
            f"the ids of input {column.name!r} leave its own rows in {' and '.join(t.name for t in positions)}",
            "use ids from 0 on, and give each input rows of its own or the same rows as another",
        )
