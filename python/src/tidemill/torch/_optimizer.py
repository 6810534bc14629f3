"""Reads an optimizer and a scheduler of torch.optim."""

from __future__ import annotations

import contextlib
import copy
import warnings
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any

import numpy as np
import torch
from torch import optim

from .._graphfile import optional, refuse
from .._graphfile.optimizer import SMALL_MODEL, Group, Stage, Training, refuse_settings
from ._model import Reading

ADAM_RATE = 0.001
TUNING_RATE = 0.00005
"""Without an optimizer, the rates of new layers and of trained layers below them."""

UNSUPPORTED = ("lr_decay", "dampening", "nesterov", "amsgrad", "centered", "maximize")

SCHEDULE_STEPS = 100_000
"""The number of steps for which a scheduler is run. The job then keeps the last rate."""


def read_optimizers(given: Any) -> list[Any]:
    """Reads the argument `optimizer`, which may be a list."""
    optimizers = [] if given is None else list(given) if isinstance(given, (list, tuple)) else [given]
    for optimizer in optimizers:
        if not isinstance(optimizer, optim.Optimizer):
            raise refuse(f"optimizer is a {type(optimizer).__name__}", "give one such as torch.optim.Adam(model.parameters())")
    return optimizers


@contextlib.contextmanager
def freezing_others(model: Any, optimizers: Sequence[Any]) -> Iterator[None]:
    """Temporarily freezes the parameters that no optimizer has, other than sparse embeddings, which need one of their own."""
    trained = {p for optimizer in optimizers for group in optimizer.param_groups for p in group["params"]}
    if optimizers and trained.isdisjoint(model.parameters()):
        raise refuse("the optimizer has none of the model's weights", "give the one that trains this model")
    trained |= {p for module in model.modules() if getattr(module, "sparse", False) is True for p in module.parameters()}
    others = [p for p in model.parameters() if optimizers and p.requires_grad and p not in trained]
    try:
        for p in others:
            p.requires_grad_(False)
        yield
    finally:
        for p in others:
            p.requires_grad_(True)


def read_training(
    made: Reading, optimizers: Sequence[Any], scheduler: Any, stage: Stage, new: Collection[Any], dense: Collection[str]
) -> Training | None:
    """Returns how the model is trained, or None if the job keeps its own optimizer. `new` are the weights of new layers, and
    `dense` names the graph's dense weights."""
    weights = {name: t for name, t in made.weights().items() if name in dense}
    tables = {name: t.weight for t in made.tables for name in (t.name, *t.special_rows.values())}
    if not optimizers:
        if scheduler is not None:
            raise refuse("scheduler is given without its optimizer", "give optimizer= too")
        if not weights or (stage is Stage.NEW and sum(t.numel() for t in weights.values()) < SMALL_MODEL):
            return None
        rates = {
            name: TUNING_RATE if stage is Stage.TUNING and t not in new else ADAM_RATE for name, t in (weights | tables).items()
        }
        return Training({"kind": "adam"}, {name: Group(rate) for name, rate in rates.items()})
    owners = [optimizer for optimizer in optimizers if not set(weights.values()).isdisjoint(groups_by_weight(optimizer))]
    if len(owners) > 1:
        raise refuse("several optimizers have dense weights", "give them to one optimizer, in groups")
    return training_of(owners[0], scheduler, weights, tables) if owners else None


def groups_by_weight(optimizer: Any) -> dict[Any, int]:
    return {p: k for k, group in enumerate(optimizer.param_groups) for p in group["params"]}


def training_of(optimizer: Any, scheduler: Any, weights: Mapping[str, Any], tables: Mapping[str, Any]) -> Training:
    by_weight = groups_by_weight(optimizer)
    used = {name: by_weight[t] for name, t in {**weights, **tables}.items() if t in by_weight}
    groups = {k: optimizer.param_groups[k] for k in used.values()}
    rules = [rule_of(type(optimizer), group) for group in groups.values()]
    if any(rule != rules[0] for rule in rules):
        raise refuse(
            "the optimizer's groups differ in more than their rates and weight decay", "give them the same other settings"
        )
    rates = future_rates(optimizer, scheduler)[:, list(groups)]
    peaks = rates.max(axis=0)
    factors = rates[:, peaks.argmax()] / (peaks.max() or 1)
    if not np.allclose(rates, np.outer(factors, peaks), atol=0.01 * peaks.max(), rtol=0.01):
        raise refuse(
            "the scheduler changes the rates of the optimizer's groups in different ways", "give all groups one schedule"
        )
    found = {k: Group(float(peak), float(group["weight_decay"])) for (k, group), peak in zip(groups.items(), peaks, strict=True)}
    by_name = {name: found[k] for name, k in used.items()}
    # The special rows of a table are dense weights, also if another optimizer has the table.
    by_name |= {name: found[used[next(iter(weights))]] for name in tables if "/" in name and name not in used}
    is_decoupled = type(optimizer) is optim.AdamW or next(iter(groups.values())).get("decoupled_weight_decay")
    return Training(rules[0], by_name, "weight_decay" if is_decoupled else "l2", range(len(factors)), factors.tolist())


def rule_of(kind: type, group: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the job's optimizer for a group of parameters, without its rate and its decay."""
    refuse_settings([name for name in UNSUPPORTED if group.get(name)])
    if kind is optim.SGD:
        return {"kind": "momentum" if group["momentum"] else "sgd"} | optional(momentum=group["momentum"])
    if kind is optim.Adagrad:
        return {"kind": "adagrad", "initial": group["initial_accumulator_value"], "epsilon": group["eps"]}
    if kind is optim.RMSprop:
        refuse_settings(["RMSprop with momentum"] if group["momentum"] else [])
        return {"kind": "rmsprop", "rho": group["alpha"], "epsilon": group["eps"]}
    refuse_settings([] if kind in (optim.Adam, optim.AdamW) else [f"update rule of {kind.__name__}"])
    return {"kind": "adam", "beta1": float(group["betas"][0]), "beta2": float(group["betas"][1]), "epsilon": group["eps"]}


def future_rates(optimizer: Any, scheduler: Any) -> Any:
    """Returns each group's rate in each step from now on, [steps, groups]. Without a scheduler, they stay as they are."""
    rates = [[float(group["lr"]) for group in optimizer.param_groups]]
    if scheduler is None:
        if "initial_lr" in optimizer.param_groups[0] and not (optimizer.state or getattr(optimizer, "_opt_called", False)):
            raise refuse(
                "the optimizer has a scheduler that has not begun, so its present rate says little",
                "give it as scheduler= if it steps after each batch; or else give an optimizer without one",
            )
        return np.array(rates)
    owner: Any = getattr(scheduler, "optimizer", None)
    if owner is not optimizer:
        raise refuse("the scheduler does not belong to the optimizer of the dense weights", "give that optimizer's scheduler")
    if isinstance(scheduler, optim.lr_scheduler.ReduceLROnPlateau):
        raise refuse("ReduceLROnPlateau needs a validation loss", "leave scheduler out: the job then keeps the present rate")
    refuse_settings(["momentum that a scheduler changes (cycle_momentum)"] if getattr(scheduler, "cycle_momentum", False) else [])
    shared = {id(x): x for x in (*groups_by_weight(optimizer), optimizer.state)}  # the copy needs only the rates
    own = copy.deepcopy(scheduler, shared)
    with warnings.catch_warnings(), torch.no_grad():
        warnings.simplefilter("ignore")  # about steps of the scheduler without those of the optimizer
        for _ in range(min(SCHEDULE_STEPS, getattr(own, "total_steps", np.inf) - own.last_epoch - 1)):
            own.step()
            rates.append([max(0.0, float(group["lr"])) for group in own.optimizer.param_groups])
            if own.last_epoch == getattr(own, "T_max", None):  # CosineAnnealingLR would rise again
                break
    return np.array(rates)
