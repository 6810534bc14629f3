"""Translates an optimizer of torch.optim into the job's optimizer for dense weights."""

from __future__ import annotations

from collections.abc import Collection
from typing import Any

import torch
from torch import optim

from .._graphfile import optional, refuse
from .._graphfile.optimizer import SMALL_MODEL, dense_member
from ._model import Reading

ADAM_RATE = 0.001
UNSUPPORTED = ("weight_decay", "lr_decay", "dampening", "nesterov", "amsgrad", "centered")


def check_optimizer(optimizer: Any) -> None:
    if optimizer is not None and not isinstance(optimizer, torch.optim.Optimizer):
        raise refuse(f"optimizer is a {type(optimizer).__name__}", "give one such as torch.optim.Adam(model.parameters())")


def describe_optimizer(made: Reading, optimizer: Any, weights: Collection[Any], trained: bool) -> dict[str, Any]:
    """Returns the manifest's member `optimizer`, which is empty if the job keeps its own. `weights` are the dense ones."""
    own = set(weights)
    if not own or (optimizer is None and not trained and sum(p.numel() for p in own) < SMALL_MODEL):
        made.notes.append("The job trains with its own optimizer.")
        return {}
    dense, dropped = {"kind": "adam", "lr": ADAM_RATE}, list[str]()
    if optimizer is not None:
        groups = [group for group in optimizer.param_groups if own.intersection(group["params"])]
        if not groups:
            raise refuse("the optimizer has none of the model's dense weights", "give the one that trains this model")
        group = max(groups, key=lambda group: sum(p.numel() for p in own.intersection(group["params"])))
        dropped = [name for name in UNSUPPORTED if group.get(name)]
        dense = dense_optimizer(type(optimizer), group, dropped)
        if any(other["lr"] != group["lr"] for other in groups):
            dropped.append("the rates of other groups of parameters")
        if "initial_lr" in group:
            dropped.append("the scheduler, which optimizer.dense.schedule in the job can replace")
        if missing := sorted(made.names[p] for p in own.difference(*(group["params"] for group in groups))):
            made.notes.append(f"The job also trains {', '.join(missing)}: set requires_grad to False to prevent that.")
    dense, note = dense_member(dense, bool(made.tables))
    made.notes.append(note)
    if dropped:
        made.notes.append(f"Of the optimizer, the job has dropped: {', '.join(dropped)}.")
    return {"dense": dense}


def dense_optimizer(kind: type, group: dict[str, Any], dropped: list[str]) -> dict[str, Any]:
    """Returns the job's nearest optimizer for a group of parameters, and adds to `dropped` what it lacks."""
    if group.get("maximize"):
        raise refuse("the optimizer has maximize=True", "leave it out, and negate the loss")
    rate = float(group.get("initial_lr", group["lr"]))
    if kind is optim.SGD:
        return {"kind": "momentum" if group["momentum"] else "sgd", "lr": rate} | optional(momentum=group["momentum"])
    if kind is optim.Adagrad:
        return {"kind": "adagrad", "lr": rate, "initial": group["initial_accumulator_value"], "epsilon": group["eps"]}
    if kind is optim.RMSprop:
        dropped += ["momentum"] if group["momentum"] else []
        return {"kind": "rmsprop", "lr": rate, "rho": group["alpha"], "epsilon": group["eps"]}
    if kind not in (optim.Adam, optim.AdamW):
        dropped.append(f"the update rule of {kind.__name__}")
    if kind in (optim.Adam, optim.AdamW, optim.NAdam, optim.RAdam, optim.Adamax):
        beta1, beta2 = (float(beta) for beta in group["betas"])
        return {"kind": "adam", "lr": rate, "beta1": beta1, "beta2": beta2, "epsilon": group["eps"]}
    return {"kind": "adam", "lr": min(rate, ADAM_RATE)}  # the rates of other rules can be far too high for Adam
