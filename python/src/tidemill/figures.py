"""The measurements of a model, as the node has prepared them for display."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True)
class Figure:
    """One measurement of a model. The web page and the commands show the same."""

    name: str
    """Such as `served_loss`, `served_auc`, `scaled_error`, `alert_rate` or `progressive_loss`."""
    title: str = ""
    unit: str = ""
    """Such as `log loss`, `RMSE` or `share`."""
    value: float | None = None
    """None while the figure is withheld."""
    baseline: float | None = None
    """In the same unit, on the same rows."""
    gain: float | None = None
    """The share by which a loss is below the baseline's."""
    version: int = 0
    """The serving version; 0 for the baseline, and for the model in training."""
    rows: int = 0
    at: str = ""
    """The time of the measurement; empty if it is the present."""
    text: str = ""
    baseline_text: str = ""
    basis: str = ""
    """The versions and rows that were measured, and how certain the figure is."""

    def __str__(self) -> str:
        return f"{self.title} {self.text}" + (f", baseline {self.baseline_text}" if self.gain is not None else "")


def figures_of(o: Mapping[str, Any]) -> dict[str, Figure]:
    """Returns the figures of a reply by name, the headline first."""
    return {f["name"]: Figure(**{k: f[k] for k in Figure.__dataclass_fields__ if k in f}) for f in o.get("figures") or ()}
