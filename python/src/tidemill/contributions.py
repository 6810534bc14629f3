"""Shapley values: the contribution of each column to a prediction."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

import numpy as np
import numpy.typing as npt

from ._pb import inference_pb2
from .errors import CorruptError

OUTPUT = "contributions"
WORDS = "word_contributions"
BATCH_ROWS = 16
"""The number of rows per request. It is small because each row costs as much as thousands of predictions."""


@dataclass(frozen=True, eq=False)
class Contributions:
    """Shapley values of one version, in the order of the rows. Together with `base` they add up to `scores`.

    A score is the log-odds for a binary model, the log-probability minus the mean over all classes for a multiclass model,
    and the predicted number for a regression.
    """

    model: str
    version: int
    columns: tuple[str, ...]
    values: npt.NDArray[np.float64]
    """The contributions, with shape `[rows, columns]`, or `[rows, columns, classes]` for a multiclass model."""
    base: Any
    """The mean score of the background, which is a sample of the topic's recent rows: one number, or one per class."""
    index: Any = None
    """The index of the request's rows if they were a pandas DataFrame, else None."""
    classes: tuple[str, ...] = field(default=(), kw_only=True)
    """The classes along the last axis of `values`. For a binary model these are the negative and the positive class, and
    `values` refers to the log-odds of the positive one. Empty for regression."""
    words: tuple[tuple[tuple[str, str, Any], ...], ...] = field(default=(), repr=False, kw_only=True)
    """With `words=True`, for each row: `(column, word, contribution)` for each word of its texts, compared with an empty text.
    A multiclass model has one contribution for each class."""

    @property
    def scores(self) -> npt.NDArray[np.float64]:
        """The score of each row: the sum of its contributions and `base`."""
        out: npt.NDArray[np.float64] = self.values.sum(axis=1) + self.base
        return out

    def __len__(self) -> int:
        return len(self.values)

    def to_pandas(self) -> Any:
        """Returns a DataFrame with one column per model column, or one per (column, class) pair for a multiclass model."""
        import pandas as pd

        if self.values.ndim == 2:
            return pd.DataFrame(self.values, columns=list(self.columns), index=self.index)
        pairs = pd.MultiIndex.from_product([self.columns, range(self.values.shape[2])], names=["column", "class"])
        return pd.DataFrame(self.values.reshape(len(self.values), -1), columns=pairs, index=self.index)


def contributed(
    model: str, version: int, answers: Sequence[inference_pb2.ModelInferResponse], index: Any, *, words: Sequence[str] = ()
) -> Contributions:
    """Builds Contributions from the last output of each response. `words` holds the output `WORDS` of each row."""
    parts, columns, classes = [], (), ()
    for a in answers:
        out, raw = a.outputs[-1], a.raw_output_contents[-1]
        shape = tuple(out.shape)
        if out.name != OUTPUT or len(raw) != 8 * int(np.prod(shape)) or len(shape) < 2:
            raise CorruptError(f"output {out.name!r} has {len(raw)} bytes for the shape {list(shape)}")
        columns = tuple(json.loads(out.parameters["columns"].string_param))
        classes = tuple(json.loads(out.parameters["classes"].string_param or "[]"))
        parts.append(np.frombuffer(raw, dtype="<f8").reshape(shape))
    if not parts:
        return Contributions(model, version, (), np.zeros([0, 0]), 0.0, index)
    both = np.concatenate(parts).astype(np.float64)
    base = both[0, -1]
    by_row = tuple(tuple((w["column"], w["word"], w["contribution"]) for w in json.loads(row)) for row in words)
    return Contributions(
        model, version, columns, both[:, :-1], float(base) if base.ndim == 0 else base, index, classes=classes, words=by_row
    )
