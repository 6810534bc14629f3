"""The measures of quality that only one task has, such as the hit rate of recommendations."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True, kw_only=True)
class TaskMetric:
    """One measure of a model's answers, and of the baseline's answers to the same rows."""

    title: str
    rows: int
    value: float
    baseline: float
    interval: tuple[float, float] | None = None
    """The 95 % confidence interval of `value`, if it is known."""


def metrics_of(o: Mapping[str, Any]) -> dict[str, TaskMetric]:
    """Returns the metrics in a served loss, an evaluation or a backtest's contender, by name."""
    return {
        v["name"]: TaskMetric(
            title=v["title"],
            rows=v["rows"],
            value=v["value"],
            baseline=v["baseline"],
            interval=(v.get("low", 0.0), v["high"]) if v.get("high") else None,
        )
        for v in (o.get("metrics") or {}).get("values") or ()
    }
