"""The unit in which people read a loss."""

from __future__ import annotations

import math
from dataclasses import dataclass


@dataclass(frozen=True)
class LossUnit:
    """A regression's loss is half the squared error, and is shown as the RMSE."""

    regression: bool

    @property
    def name(self) -> str:
        return "RMSE" if self.regression else "loss"

    def of(self, loss: float) -> float:
        """Converts a mean loss."""
        return math.sqrt(2 * max(0.0, loss)) if self.regression else loss
