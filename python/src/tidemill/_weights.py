"""Finds the rows of a feature's values in the tables of a snapshot or a version."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Any

import numpy as np
import numpy.typing as npt

from . import transforms
from .errors import InvalidError

Ids = npt.NDArray[np.uint64]
Weights = npt.NDArray[np.float32]


def feature_ids(spec: Mapping[str, Any], state: bytes, feature: str, values: Sequence[Any], *, has_rules: bool) -> Ids:
    """Returns the table ids for values of a feature. `state` is the transform state. `has_rules` is true for the formats whose
    spec has the number `rules` instead of `former`."""
    if (spec.get("architecture") or {}).get("kind") == "auto":
        raise InvalidError("architecture auto has no weights per value (choose an architecture with embeddings, such as deepfm)")
    features = {f["name"]: f for f in spec.get("features") or ()}
    raw_accents = spec.get("rules", 0) < 2 if has_rules else spec.get("former", {}).get("raw_accents", False)
    if not raw_accents:  # composed and decomposed accents get the same id
        values = [transforms.composed(v) for v in values]
    learned = transforms.read(state, spec) if state else {}
    return np.array([transforms.id_in(features, learned, feature, v) for v in values], dtype=np.uint64)


def choose_table(table: str, names: Collection[str]) -> str:
    """Returns the named table, or the only one if the name is empty."""
    if table in names:
        return table
    if table or len(names) != 1:
        raise InvalidError(f"there is no table {table!r} (name one of {', '.join(names)})")
    return next(iter(names))


def rows_of_ids(want: Ids, have: Ids, weights: Weights) -> Weights:
    """Returns the weights of each wanted id, or NaN if it is not among the ascending ids `have`."""
    at = np.minimum(np.searchsorted(have, want), max(0, len(have) - 1))
    out = np.full((len(want), weights.shape[1]), np.nan, np.float32)
    if len(have):
        found = have[at] == want
        out[found] = weights[at[found]]
    return out
