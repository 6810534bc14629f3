"""Compares an exported graph with PyTorch: on the user's rows, on random rows, on empty lists and on a large batch."""

from __future__ import annotations

import contextlib
import warnings
from collections.abc import Callable, Iterator, Sequence
from typing import Any

import numpy as np
import torch

from .._graphfile import refuse, replay
from .._graphfile.compare import Numbers, Rows
from .._graphfile.replay import TOLERANCE, difference
from .._graphfile.values import rows_with_ids, text_of_id
from ..errors import InvalidError
from ._example import Batch
from ._manifest import number_features
from ._model import Reading, array, restoring
from ._place import failing
from ._reference import Results, Trial
from ._trace import Graph

LARGEST_BATCH = 10_007
LARGE_BATCH_VALUES = 400_000_000
"""The number of values that the graph may compute for the large batch, which has at least 600 rows."""

ATTEMPTS = 3
"""Rounding can put a unit on the other side of a ReLU, but hardly in so many batches."""

ROWS_ALONE = 16
"""The number of rows that are also predicted singly. One row may happen to agree, as the first does in a running sum."""

REMEDY = "compute each row from its own inputs, in the same way for any number of rows and on each call"


@contextlib.contextmanager
def without_fast_path() -> Iterator[None]:
    """Makes PyTorch's transformers compute in inference as they do in training."""
    before = torch.backends.mha.get_fastpath_enabled()
    torch.backends.mha.set_fastpath_enabled(False)
    try:
        yield
    finally:
        torch.backends.mha.set_fastpath_enabled(before)


def predictions(made: Reading, batch: Batch) -> list[Any]:
    with failing("the model fails in inference", "let it take any number of rows"):
        return [array(output.activation(x)) for output, x in made.values(batch, training=False).items()]


def check_example(made: Reading) -> None:
    """Removes the example rows for which the model has no finite output, and refuses outputs that depend on other rows."""
    n = len(made.example)
    twice = made.example.rows(torch.arange(2 * n) % n)  # many models fail for a single row
    with without_fast_path():
        whole = np.hstack(predictions(made, twice))[:n]
    good = np.isfinite(whole).all(axis=1)
    if not good.any():
        raise refuse("the model's output is not finite for any of the example rows", "give rows that the model can predict")
    if not good.all():
        warn(made, f"The model's output is not finite for {(~good).sum()} of the example rows, which were not compared.")
    if any(isinstance(module, torch.nn.MultiheadAttention) for module in made.model.modules()):
        with torch.no_grad():
            fast = np.hstack(predictions(made, twice))[:n]
        if difference(fast[good], whole[good], 0.01) > TOLERANCE:
            made.notes.append("PyTorch's fast path for transformers gives other predictions than the job, which does not use it.")
    for column in made.example.columns:
        column.rows = column.rows[torch.tensor(good)]


def warn(made: Reading, note: str) -> None:
    made.notes.append(note)
    warnings.warn(note, stacklevel=4)


def check(made: Reading, graph: Graph, rows: int, seed: int) -> tuple[dict[str, Any], float]:
    """Returns the manifest's `check`, and the lowest loss of a row. Raises InvalidError if the graph differs from PyTorch."""
    example = made.example
    large = min(max(LARGE_BATCH_VALUES // max(1, graph.values_per_row), 600), LARGEST_BATCH)
    with restoring(made.model) as restore, without_fast_path(), replay.session_of(graph.definition) as session:
        torch.default_generator.manual_seed(seed)
        checker = Checker(made, graph, session)
        disturb(made, 1)
        if not Trial(made, graph, example.random_rows(rows)).by_model().are_finite():
            restore()
        checker.require("the example rows", lambda: example.rows(torch.arange(max(2, len(example))) % len(example)))
        checker.require("random rows", lambda: example.random_rows(rows))
        checker.check_rows_alone(example.random_rows(rows))
        checker.require("2 rows", lambda: example.random_rows(2))
        checker.require(f"{large} rows", lambda: example.random_rows(large), is_large=True)
        if any(column.is_list for column in example.columns):
            checker.compare_short_lists(rows)
    return {"rows": rows, "loss": checker.forward, "gradient": checker.gradient}, checker.least_loss


def disturb(made: Reading, strength: float) -> None:
    """Adds noise to the weights and statistics, because initial zeros and ones hide faults."""
    fixed = {table.weight: table.padding_idx for table in made.tables}
    with torch.no_grad():
        for t in made.names:
            if t.requires_grad:
                noise = strength * torch.randn_like(t) * max(0.02, 0.2 * float(t.std()) if t.numel() > 1 else 0)
                if fixed.get(t) is not None:
                    noise[fixed[t]] = 0
                t += noise
        for t in made.momenta:
            t += strength * 0.2 * torch.rand_like(t)


class Checker:
    """Compares batches, and keeps the largest differences."""

    def __init__(self, made: Reading, graph: Graph, session: Any) -> None:
        self.made = made
        self.graph = graph
        self.session = session
        self.forward = 0.0
        self.gradient = 0.0
        self.least_loss = np.inf

    def require(self, what: str, draw: Callable[[], Batch], is_large: bool = False) -> None:
        if not self.compare(what, draw, is_large):
            raise refuse(f"the model's loss or gradient is not finite for {what}", "fix the loss or the initial weights")

    def compare(self, what: str, draw: Callable[[], Batch], is_large: bool = False) -> bool:
        """Refuses a graph that differs from PyTorch. It returns false if PyTorch's own results are not finite."""
        error: InvalidError | None = None
        tolerance = 10 * TOLERANCE if is_large else TOLERANCE  # long sums lose more digits
        for _ in range(ATTEMPTS):
            trial = Trial(self.made, self.graph, draw())
            with failing(f"the model fails for {what}", "let it take any number of rows, and any ids that have a row"):
                want = trial.by_model()
            if not want.are_finite():
                continue
            self.least_loss = min(self.least_loss, float(want.forward["loss"].min()))
            with failing(f"the graph fails for {what}", REMEDY):
                got = trial.by_graph(self.session)
            forward = {name: difference(got.forward[name], x, 0.01) for name, x in want.forward.items()}
            gradients = large_differences(got, want) if is_large else self.gradient_differences(trial, got, want)
            name, off = next(((name, off) for name, off in (forward | gradients).items() if off > tolerance), ("", 0))
            if not name and not is_large:
                self.forward = max(self.forward, *forward.values())
                self.gradient = max(self.gradient, *gradients.values())
            if not name:
                return True
            disturb(self.made, 0.01)
            error = refuse(f"for {what}, the graph's {name} differs from PyTorch's by {off:.1e} of the largest", REMEDY)
        if error:
            raise error
        return False

    def gradient_differences(self, trial: Trial, got: Results, want: Results) -> dict[str, float]:
        """Returns the relative difference of each gradient. Even a tiny one is compared on its own scale, unless rounding changes
        it as much in PyTorch itself, as it does that of a bias before a normalization layer."""
        largest = max(float(np.abs(x).max(initial=1e-30)) for x in want.gradients.values())
        least = 1e-4 * largest
        found = {name: difference(got.gradients[name], x, least) for name, x in want.gradients.items()}
        if max(found.values()) <= TOLERANCE:
            return found
        with restoring(self.made.model):
            with torch.no_grad():
                for t in self.made.names:
                    if t.requires_grad:
                        t *= 1 + 3e-7 * torch.randn_like(t)
            again = trial.by_model()
        for name, x in want.gradients.items():
            noise = float(np.abs(again.gradients[name] - x).max()) if x.any() else 1e-6 * largest
            found[name] = difference(got.gradients[name], x, max(least, 10 * noise / TOLERANCE))
        return found

    def check_rows_alone(self, batch: Batch) -> None:
        """Refuses a graph whose prediction for a row depends on the other rows."""
        whole = Trial(self.made, self.graph, batch).by_graph(self.session)
        for i in range(min(ROWS_ALONE, len(next(iter(batch.values()))))):
            row = {column: x[i : i + 1] for column, x in batch.items()}
            with failing("the graph fails for one row", REMEDY):
                alone = Trial(self.made, self.graph, row).by_graph(self.session)
            for name in (f"output {output.name!r}" for output in self.made.outputs):
                together = whole.forward[name]
                if difference(alone.forward[name], together[i : i + 1], max(0.01, float(np.abs(together).max()))) > TOLERANCE:
                    raise refuse(
                        f"a row's value of {name} depends on the other rows of its batch",
                        "compute it from one row alone; if the rows are the first dimension, attention needs batch_first=True",
                    )

    def compare_short_lists(self, rows: int) -> None:
        """Compares lists of all lengths, including those without ids if the model can use them."""
        example = self.made.example
        try:
            predictions(self.made, example.random_rows(rows, shortest=0))
        except InvalidError:
            return
        if not self.compare("empty lists", lambda: example.random_rows(rows, shortest=0)):
            self.compare("short lists", lambda: example.random_rows(rows, shortest=1))


def large_differences(got: Results, want: Results) -> dict[str, float]:
    """Returns the difference of all gradients of a large batch together, if it is far above what the sides of ReLUs explain."""
    off = sum(np.sum((got.gradients[name] - x) ** 2) for name, x in want.gradients.items())
    relative = float(np.sqrt(off / max(1e-30, sum(np.sum(x**2) for x in want.gradients.values()))))
    return {} if relative < 0.01 else {"gradient": np.nan_to_num(relative, nan=np.inf)}


def raw_rows(made: Reading) -> Rows:
    """Returns the example in the form of a topic's columns."""
    n = len(made.example)
    numeric = [column for column in made.example.columns if not column.ids]
    texts = {}
    for column in (column for column in made.example.columns if column.ids):
        values = next((t.values for t in made.tables if column in t.columns and t.values is not None), None)
        empty = column.empty if column.is_list else None
        rows = column.rows.reshape(n, -1).long().tolist()
        texts[column.features[0]] = [["" if i == empty else text_of_id(values, i) for i in row] for row in rows]
    tables = {}
    for table in made.tables:
        ids = {i for column in table.columns for i in column.rows.long().flatten().tolist()}
        tables[table.name] = rows_with_ids(f"embedding {table.name!r}", table.values, table.matrix(), table.unknown, ids)

    def predict(at: Any, numbers: Sequence[Any]) -> list[Any]:
        batch = made.example.rows(torch.tensor(at)) | {c: torch.tensor(x) for c, x in zip(numeric, numbers, strict=True)}
        twice = {column: torch.cat([x, x]) for column, x in batch.items()}  # many models fail for a single row
        with without_fast_path():
            return [x[: len(at)] for x in predictions(made, twice)]

    return Rows([Numbers(number_features(column), column.rows.numpy()) for column in numeric], texts, tables, predict)
