"""The unit in which people read a loss."""

from __future__ import annotations

import math
from dataclasses import dataclass


@dataclass(frozen=True)
class LossUnit:
    """A regression's loss is half the squared error, and is shown as the RMSE."""

    regression: bool
    other: str = ""  # the name of a loss that is neither log loss nor squared error

    @property
    def name(self) -> str:
        return "RMSE" if self.regression else self.other or "loss"

    def of(self, loss: float) -> float:
        """Converts a mean loss."""
        return math.sqrt(2 * max(0.0, loss)) if self.regression else loss
