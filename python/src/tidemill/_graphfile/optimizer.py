"""Describes the job's optimizer for dense weights."""

from __future__ import annotations

from typing import Any

TINY = 1e-12  # stands for 0, which selects a default in a job

SMALL_MODEL = 50_000
"""The number of dense weights from which the job's own rate is unsafe. It ruins a transformer of 600,000 weights, whereas a
logistic regression does not beat a constant after 6,000 rows at the default rate of Keras."""


def dense_member(dense: dict[str, Any], has_tables: bool) -> tuple[dict[str, Any], str]:
    """Returns the manifest's `optimizer.dense` for a kind and its settings, and a note that describes it."""
    dense = {key: float(f"{max(value, TINY):.6g}") if key != "kind" else value for key, value in dense.items()}
    note = f"The job trains the dense weights with {dense['kind']} at a rate of {dense['lr']:g}"
    return dense, note + (", and the tables with its own optimizer." if has_tables else ".")
