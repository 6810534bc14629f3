"""Turns a user's loss into a function that gives each row's loss."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

import torch

ROWS = 7  # the size of the batch on which a loss is tried

Function = Callable[..., Any]
"""A loss. The first dimension of each argument has the rows."""


@dataclass
class RowLosses:
    """What `row_losses` has found."""

    call: Function  # returns [N]
    compares_rows: bool  # whether a row's loss depends on the other rows
    is_mean: bool  # whether the user's loss is the mean of these losses


def row_losses(whole: Function, unreduced: Function, sample: Sequence[Any]) -> RowLosses:
    """Examines a loss on ROWS rows. `unreduced` is the same loss, but may give a value for each row. A loss that has only one
    value for rows that it compares gives it to each of them."""

    def each(*arguments: Any) -> Any:
        return unreduced(*arguments).reshape(len(arguments[0]), -1).mean(1)

    def alone(*arguments: Any) -> Any:
        return torch.vmap(lambda *row: unreduced(*(x[None] for x in row)).sum())(*arguments)

    def together(*arguments: Any) -> Any:
        return unreduced(*arguments).mean().expand(len(arguments[0]))

    with torch.no_grad():
        has_rows = unreduced(*sample).shape[:1] == (ROWS,)
        total = whole(*sample).mean()
        apart = torch.stack([unreduced(*(x[i : i + 1] for x in sample)).mean() for i in range(ROWS)])
        is_mean = torch.allclose(total, apart.mean(), rtol=1e-4)
        is_sum = torch.allclose(total, apart.sum(), rtol=1e-4)
        compares_rows = not (torch.allclose(each(*sample), apart, rtol=1e-4) if has_rows else is_sum or is_mean)
        call = each if has_rows else together if compares_rows else alone
        call(*sample)
    return RowLosses(call, compares_rows, is_mean or compares_rows)
