"""Describes how the job trains a model: with the rule, the rates and the batch size that its framework would use."""

from __future__ import annotations

import enum
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

import numpy as np

from . import optional, refuse

TINY = 1e-12  # stands for 0, which selects a default in a job

SMALL_MODEL = 50_000
"""The number of dense weights from which the job's own rate is unsafe. It ruins a transformer of 600,000 weights, whereas a
logistic regression does not beat a constant after 6,000 rows at the default rate of Keras."""

BATCH_SIZE = 32
"""The default batch size of Keras."""

WARMUP_ROWS = 200_000
"""The length of a job's warm-up for a trained model."""

MAX_POINTS = 64


class Stage(enum.Enum):
    """How far a model's training has come."""

    NEW = enum.auto()
    TUNING = enum.auto()  # some layers are trained, and others are new
    TRAINED = enum.auto()


def stage_of(has_trained: bool, has_new: bool, told: bool | None) -> Stage:
    """Returns the stage of a model with trained or new layers. `told` is the argument `trained`."""
    if told or (told is None and has_trained and not has_new):
        return Stage.TRAINED
    return Stage.TUNING if has_trained and has_new else Stage.NEW


@dataclass
class Group:
    """The settings in which the parameters of one optimizer may differ."""

    rate: float
    decay: float = 0.0


@dataclass
class Training:
    """An optimizer of a framework."""

    rule: dict[str, Any]  # the job's `kind`, and its settings other than those of a Group
    groups: dict[str, Group]  # by the name of a dense parameter or a table; a table may have none
    decay_key: str = "weight_decay"  # or l2, if the decay is added to the gradient
    steps: Sequence[int] = (0,)  # the steps from now on for which `factors` has an entry
    factors: Sequence[float] = (1.0,)  # of all groups' rates
    clip_norm: float = 0.0
    notes: list[str] = field(default_factory=list)


def check_batch_size(batch_size: int | None) -> None:
    if batch_size is not None and batch_size < 1:
        raise refuse(f"batch_size={batch_size}", "give 1 or more rows")


def refuse_settings(names: Sequence[str]) -> None:
    """Refuses the settings of an optimizer that a job lacks, if there are any."""
    if names:
        raise refuse(
            f"the job's optimizers have no {', '.join(names)}, so it would train the model in another way",
            "export it with SGD, Adagrad, RMSprop, Adam or AdamW without that",
        )


def describe(manifest: dict[str, Any], training: Training | None, stage: Stage, batch_size: int | None) -> list[str]:
    """Adds the members for training to a manifest, and returns notes. Without `training`, the job keeps its own optimizer."""
    rows = batch_size or BATCH_SIZE
    member = optional(batch=(batch_size or stage is Stage.TUNING) and rows)
    notes = [f"A step has {rows} rows."] if member else []
    if stage is Stage.TRAINED:
        notes.append(f"Its rates rise from 0 over the first {WARMUP_ROWS:,} rows, because the model is trained.")
    if training is None:
        manifest |= optional(optimizer=member)
        return ["The job trains with its own optimizer.", *notes]
    weights = [p for p in manifest["parameters"] if p["kind"] == "weight"]
    groups = [training.groups[p["name"]] for p in weights] or list(training.groups.values())
    largest = Group(max(group.rate for group in groups), max(group.decay for group in groups))
    if not largest.rate * max(training.factors) > 0:
        raise refuse("the optimizer's rate is 0 from now on", "set the rate at which the job is to go on")
    for p, group in zip(weights, groups, strict=False):
        if group != largest:
            p["group"] = {"rate": short(group.rate / largest.rate), "decay": short(group.decay / (largest.decay or 1))}
    dense = choice(training, largest, rows)
    tuned = [t["name"] for t in manifest["tables"] if stage is Stage.TUNING and t.get("rows") and not t.get("frozen")]
    tables = {name: choice(training, training.groups[name], rows) for name in tuned if name in training.groups}
    manifest["optimizer"] = member | optional(dense=dense, tables=tables, clip_norm=training.clip_norm)
    others = [t for t in manifest["tables"] if t["name"] not in tables and not t.get("frozen")]
    said = f"The job trains the dense weights with {dense['kind']} at a rate of {dense['lr']:g}"
    notes = [said + (", and the tables with its own optimizer." if others else "."), *training.notes, *notes]
    if "schedule" in dense:
        notes.append(f"A step of the schedule counts as {rows} rows: give batch_size= if that is wrong.")
        end, factor = dense["schedule"]["points"][-1]
        notes += [] if factor else [f"The schedule ends at 0, so the dense weights stop learning after {end} rows."]
    return notes


def short(x: float) -> float:
    return float(f"{x:.6g}")


def choice(training: Training, group: Group, rows: int) -> dict[str, Any]:
    """Returns the job's optimizer for a group. A step has `rows` rows."""
    peak = max(training.factors)
    settings: Mapping[str, Any] = training.rule | {"lr": group.rate * peak} | optional(**{training.decay_key: group.decay})
    found = {key: value if key == "kind" else short(max(value, TINY)) for key, value in settings.items()}
    points = [
        [step * rows, short(factor)] for step, factor in corners(np.array(training.steps), np.array(training.factors) / peak)
    ]
    return found | optional(schedule=len(points) > 1 and {"kind": "points", "points": points})


def corners(steps: Any, factors: Any) -> list[tuple[int, float]]:
    """Returns few points between which a schedule is linear, within 1 %. After the last it is constant."""
    end = int(np.flatnonzero(np.append(True, np.abs(factors[:-1] - factors[-1]) > 1e-6))[-1])
    kept = sorted({0, end})
    while True:
        errors = np.abs(np.interp(steps, steps[kept], factors[kept]) - factors) / np.maximum(factors, 0.01)
        if errors.max() < 0.01 or len(kept) == MAX_POINTS:
            break
        kept = sorted([*kept, int(errors.argmax())])
    if np.abs(np.interp(steps, steps[kept], factors[kept]) - factors).max() > 0.05:
        raise refuse(f"the schedule changes too often for the job's {MAX_POINTS} points", "use one that does not cycle")
    return [(int(steps[i]), float(factors[i])) for i in kept]
