"""Translates the optimizer of `compile` into the job's optimizer for dense weights."""

from __future__ import annotations

import math
from typing import Any

import keras
import numpy as np

from .._graphfile import optional
from .._graphfile.optimizer import SMALL_MODEL, dense_member
from ._model import Reading

OPTIMIZERS = keras.optimizers
UNSUPPORTED = ("weight_decay", "clipvalue", "amsgrad", "nesterov", "centered", "use_ema", "gradient_accumulation_steps")


def describe_optimizer(made: Reading, trained: bool, batch_size: int) -> dict[str, Any]:
    """Returns the manifest's member `optimizer`, which is empty if the job keeps its own. Notes what the job does."""
    optimizer = getattr(made.original, "optimizer", None)
    optimizer = getattr(optimizer, "inner_optimizer", optimizer)  # a mixed-precision model wraps it
    if optimizer is None:
        made.notes.append("The model is not compiled, so the job trains with its own optimizer.")
        return {}
    if not trained and is_left_to_the_job(made, optimizer):
        made.notes.append("The job trains with its own optimizer, because that of compile is the default RMSprop.")
        return {}
    dropped = [name for name in UNSUPPORTED if getattr(optimizer, name, None)]
    rate, schedule = rate_and_schedule(optimizer, batch_size, dropped)
    dense, note = dense_member(dense_optimizer(optimizer, rate, dropped), bool(made.tables))
    made.notes.append(note)
    if dropped:
        made.notes.append(f"Of the compiled optimizer, the job has dropped: {', '.join(dropped)}.")
    if schedule:
        made.notes.append(f"A step of the schedule counts as {batch_size} rows: give batch_size= if that is wrong.")
    if schedule.get("factor") == 0:
        made.notes.append(f"The schedule ends at 0, so the dense weights stop learning after {schedule['over']} rows.")
    if optimizer.clipnorm:
        made.notes.append("The job applies clipnorm to all weights together, as global_clipnorm does.")
    clip = float(optimizer.global_clipnorm or optimizer.clipnorm or 0)
    return optional(dense=dense | optional(schedule=schedule), clip_norm=clip)


def is_left_to_the_job(made: Reading, optimizer: Any) -> bool:
    """Reports whether a small model has only the default of `compile`, which cannot be told from RMSprop()."""
    is_default = optimizer.get_config() == OPTIMIZERS.RMSprop(name=optimizer.name).get_config()
    return bool(is_default) and sum(math.prod(v.shape) for v in made.weights.values()) < SMALL_MODEL


def dense_optimizer(o: Any, rate: float, dropped: list[str]) -> dict[str, Any]:
    """Returns the job's nearest optimizer, and adds to `dropped` what it lacks."""
    kind = type(o)
    if kind is OPTIMIZERS.SGD:
        return {"kind": "momentum" if o.momentum else "sgd", "lr": rate} | optional(momentum=o.momentum)
    if kind is OPTIMIZERS.Adagrad:
        return {"kind": "adagrad", "lr": rate, "initial": o.initial_accumulator_value + o.epsilon}
    if kind is OPTIMIZERS.RMSprop:
        dropped += ["momentum"] if o.momentum else []
        return {"kind": "rmsprop", "lr": rate, "rho": o.rho, "epsilon": math.sqrt(o.epsilon)}  # Keras adds it under the root
    if kind is OPTIMIZERS.Ftrl and o.learning_rate_power == -0.5:
        dropped += ["l2_shrinkage_regularization_strength"] if o.l2_shrinkage_regularization_strength else []
        penalties = optional(l1=o.l1_regularization_strength, l2=2 * o.l2_regularization_strength)
        return {"kind": "ftrl", "lr": rate, "beta": o.beta + math.sqrt(o.initial_accumulator_value)} | penalties
    if kind not in (OPTIMIZERS.Adam, OPTIMIZERS.AdamW):
        dropped.append(f"the update rule of {kind.__name__}")
    if isinstance(o, (OPTIMIZERS.Adam, OPTIMIZERS.Nadam, OPTIMIZERS.Adamax, OPTIMIZERS.Lamb)):
        return {"kind": "adam", "lr": rate, "beta1": o.beta_1, "beta2": o.beta_2, "epsilon": o.epsilon}
    return {"kind": "adam", "lr": min(rate, 0.001)}  # the rates of other rules can be far too high for Adam


def rate_and_schedule(optimizer: Any, batch_size: int, dropped: list[str]) -> tuple[float, dict[str, Any]]:
    """Returns the learning rate and the job's schedule from the optimizer's present step on. Adds to `dropped` what they lack."""
    s, now = optimizer._learning_rate, float(optimizer.learning_rate)
    if isinstance(s, keras.Variable):
        return now, {}
    has_begun = int(optimizer.iterations) > 0
    if type(s) is OPTIMIZERS.schedules.ExponentialDecay and 0 < s.decay_rate <= 1:
        dropped += ["the schedule's staircase"] if s.staircase else []
        return now, {"kind": "exponential", "over": int(s.decay_steps * batch_size), "factor": float(s.decay_rate)}
    if type(s) is OPTIMIZERS.schedules.CosineDecay and not has_begun:
        cosine = {"kind": "cosine", "over": int(s.decay_steps * batch_size), "factor": float(s.alpha)}
        if s.warmup_target is None:
            return now, cosine
        dropped += ["the warm-up's initial rate"] if now else []
        return float(s.warmup_target), cosine | {"warmup": int(s.warmup_steps * batch_size)}
    dropped.append(f"the schedule {type(s).__name__}")
    if isinstance(s, OPTIMIZERS.schedules.LearningRateSchedule) and not (has_begun and now):  # the rate may begin or end at 0
        now = max(float(s(np.float32(step))) for step in np.geomspace(1, 1e5, 100).round())
    return now, {}
