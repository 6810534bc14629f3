"""Reads the optimizer of `compile`."""

from __future__ import annotations

import math
from typing import Any

import keras
import numpy as np
import tensorflow as tf

from .._graphfile import optional
from .._graphfile.optimizer import SMALL_MODEL, Group, Stage, Training, refuse_settings
from ._model import Reading

OPTIMIZERS = keras.optimizers
UNSUPPORTED = ("clipvalue", "amsgrad", "nesterov", "centered", "use_ema", "gradient_accumulation_steps")

STEPS = np.unique(np.concatenate([np.arange(2000), np.geomspace(2000, 1e8, 4000).round()]))
"""The steps from now on at which a schedule is read."""


def read_training(made: Reading, stage: Stage) -> Training | None:
    """Returns how the model is trained, or None if the job keeps its own optimizer."""
    optimizer = getattr(made.original, "optimizer", None)
    optimizer = getattr(optimizer, "inner_optimizer", optimizer)  # a mixed-precision model wraps it
    if optimizer is None or (stage is Stage.NEW and is_left_to_the_job(made, optimizer)):
        return None
    refuse_settings([name for name in UNSUPPORTED if getattr(optimizer, name, None)])
    refuse_settings(["clipnorm for each single variable (but they have global_clipnorm)"] if optimizer.clipnorm else [])
    rates = future_rates(optimizer)
    peak = float(rates.max())
    variables = made.weights | {table.name: table.layer.embeddings for table in made.tables}
    variables |= {name: t.layer.embeddings for t in made.tables for name in (t.padding_row_name, t.unknown_row_name)}
    groups = {name: Group(peak, (optimizer.weight_decay or 0) * decays(optimizer, v)) for name, v in variables.items()}
    steps, factors = STEPS[: len(rates)].astype(int).tolist(), (rates / (peak or 1)).tolist()
    return Training(rule_of(optimizer), groups, steps=steps, factors=factors, clip_norm=float(optimizer.global_clipnorm or 0))


def is_left_to_the_job(made: Reading, optimizer: Any) -> bool:
    """Reports whether a small model has only the default of `compile`, which cannot be told from RMSprop()."""
    is_default = optimizer.get_config() == OPTIMIZERS.RMSprop(name=optimizer.name).get_config()
    return bool(is_default) and sum(math.prod(v.shape) for v in made.weights.values()) < SMALL_MODEL


def decays(optimizer: Any, variable: Any) -> bool:
    """Reports whether `exclude_from_weight_decay` has left a variable its decay. Keras says so only after the first step."""
    pattern = getattr(optimizer, "_exclude_from_weight_decay_pattern", None)
    is_listed = optimizer._var_key(variable) in getattr(optimizer, "_exclude_from_weight_decay", ())
    return not is_listed and not (pattern and pattern.search(variable.name))


def rule_of(o: Any) -> dict[str, Any]:
    """Returns the job's optimizer, without its rate and its decay."""
    kind = type(o)
    if kind is OPTIMIZERS.SGD:
        return {"kind": "momentum" if o.momentum else "sgd"} | optional(momentum=o.momentum)
    if kind is OPTIMIZERS.Adagrad:
        return {"kind": "adagrad", "initial": o.initial_accumulator_value + o.epsilon}
    if kind is OPTIMIZERS.RMSprop:
        refuse_settings(["RMSprop with momentum"] if o.momentum else [])
        return {"kind": "rmsprop", "rho": o.rho, "epsilon": math.sqrt(o.epsilon)}  # Keras adds it under the root
    if kind is OPTIMIZERS.Ftrl and o.learning_rate_power == -0.5:
        refuse_settings(
            [f"Ftrl with {name}" for name in ("l2_shrinkage_regularization_strength", "weight_decay") if getattr(o, name)]
        )
        penalties = optional(l1=o.l1_regularization_strength, l2=2 * o.l2_regularization_strength)
        return {"kind": "ftrl", "beta": o.beta + math.sqrt(o.initial_accumulator_value)} | penalties
    refuse_settings([] if kind in (OPTIMIZERS.Adam, OPTIMIZERS.AdamW) else [f"update rule of {kind.__name__}"])
    return {"kind": "adam", "beta1": o.beta_1, "beta2": o.beta_2, "epsilon": o.epsilon}


def future_rates(optimizer: Any) -> Any:
    """Returns the rate at each of STEPS, or only the present one if it stays."""
    schedule = optimizer._learning_rate
    if not isinstance(schedule, OPTIMIZERS.schedules.LearningRateSchedule):
        return np.array([float(optimizer.learning_rate)])
    steps = tf.constant(STEPS + int(optimizer.iterations), optimizer.iterations.dtype)
    rates = tf.function(lambda: tf.map_fn(lambda step: tf.cast(schedule(step), tf.float32), steps, tf.float32))()
    return np.nan_to_num(rates.numpy().astype(np.float64), posinf=0).clip(min=0)
