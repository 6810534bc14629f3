"""The errors of a forecast on each series."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True, kw_only=True)
class SeriesError:
    """The scaled error of one series: its RMSE divided by the root mean square of its labels."""

    key: str
    rows: int
    scaled_error: float
    baseline_scaled_error: float


@dataclass(frozen=True, kw_only=True)
class SeriesErrors:
    """The errors of a forecast, in which each series counts equally."""

    rows: int
    series: int
    """The number of series that have a scaled error."""
    scaled_error: float
    """The mean of their scaled errors, each limited to 2."""
    baseline_scaled_error: float
    zero_series: int
    """The number of series whose labels are all 0. They have no scaled error."""
    zero_rmse: float
    """The RMSE on their rows."""
    worst: tuple[SeriesError, ...]
    """The series with the largest scaled errors, the largest first."""

    @classmethod
    def of(cls, o: Mapping[str, Any] | None) -> SeriesErrors | None:
        if not o:
            return None
        worst = tuple(SeriesError(**{k: s[k] for k in SeriesError.__dataclass_fields__}) for s in o.get("worst") or ())
        return cls(**{k: o.get(k, 0) for k in cls.__dataclass_fields__ if k != "worst"}, worst=worst)
