"""Reads a model's outputs: their names, their losses and the labels that they learn."""

from __future__ import annotations

import functools
import math
import re
from collections import OrderedDict
from collections.abc import Mapping
from typing import Any

import keras
import tensorflow as tf

from ._model import Output, Reading, refuse

Choice = str | Mapping[str, str] | None

RESERVED = (
    "prediction",
    "baseline_prediction",
    "stale",
    "series_state",
    "tail",
    "alert",
    "why",
    "incident",
    "incident_start",
    "incident_rows",
    "incident_usual_rows",
    "items",
    "probabilities",
    "baseline_items",
    "catalogue_size",
    "version",
    "row",
    "cut",
)
"""The names of the server's own outputs. Those of quantiles, such as quantile_0.9, are not identifiers."""

MAX_WIDTH = 4096


def read_outputs(made: Reading, judge: str | None, loss: Any, label: Choice, prediction: Choice) -> None:
    """Sets the outputs of `made`. The arguments are those of `export`."""
    model = made.model
    names = output_names(made)
    losses = by_output(names, "loss", getattr(model, "loss", None) if loss is None else loss)
    weights = by_output(names, "loss_weights", getattr(getattr(model, "_compile_loss", None), "_user_loss_weights", None))
    structure = made.functional._outputs_struct
    # Keras flattens a dict in the order of its sorted keys.
    written = list(structure) if isinstance(structure, Mapping) and set(structure) == set(names) else names
    with_loss = [name for name in written if losses[name] is not None]
    if not with_loss:
        raise refuse(f"model {model.name!r} has no loss", "compile it: model.compile(loss=…), or give loss=")
    judged = with_loss[0] if judge is None else judge
    if judged not in with_loss:
        raise refuse(f"judge={judge!r} is not an output with a loss", f"name one of {', '.join(with_loss)}")
    labels = choices("label", label, judged, with_loss)
    predictions = choices("prediction", prediction, judged, with_loss)
    for index, (name, tensor) in enumerate(zip(names, model.outputs, strict=True)):
        output = Output(name, index, width_of(name, tuple(tensor.shape), name in with_loss))
        if name in with_loss:
            output.loss_weight = 1.0 if weights[name] is None else float(weights[name])
            choose_loss(output, losses[name], labels.get(name), predictions.get(name))
        made.outputs.append(output)
    made.outputs.sort(key=lambda output: (output.name != judged, written.index(output.name)))


def output_names(made: Reading) -> list[str]:
    """Returns the names of the model's flattened outputs."""
    structure = made.functional._outputs_struct
    names = [t._keras_history.operation.name for t in made.model.outputs]
    if isinstance(structure, Mapping) and len(structure) == len(names):
        names = [str(key) for key in (structure if isinstance(structure, OrderedDict) else sorted(structure))]
    if len(names) == 1:  # the file does not name a single output
        return names
    remedy = "rename it: give its layer another name=, or give keras.Model a dict of outputs with other keys"
    for name in names:
        if not re.fullmatch(r"[A-Za-z_][A-Za-z0-9_]*", name):
            raise refuse(f"the name of output {name!r} is not made of letters, digits and _", remedy)
        if name in RESERVED:
            raise refuse(f"output {name!r} has the name of one of the server's own outputs", remedy)
        if names.count(name) > 1:
            raise refuse(f"two outputs are named {name!r}", remedy)
    return names


def by_output(names: list[str], what: str, given: Any) -> dict[str, Any]:
    """Returns each output's part of an argument of `compile`, which is one value for all, a list or a dict."""
    if not isinstance(given, (Mapping, list, tuple)):
        return dict.fromkeys(names, given)
    if isinstance(given, Mapping) and len(names) > 1:
        for name in given:
            if name not in names:
                raise refuse(f"{what} names an output {name!r} that the model does not have", f"it has {', '.join(names)}")
        flat = [part for name in names for part in keras.tree.flatten(given.get(name))]
    else:
        flat = keras.tree.flatten(given)
    if len(flat) != len(names):
        raise refuse(
            f"{what} has {len(flat)} entries for {len(names)} outputs",
            f"give one for each of {', '.join(names)}; add several losses of one output in one function",
        )
    return dict(zip(names, flat, strict=True))


def choices(what: str, given: Choice, judged: str, with_loss: list[str]) -> Mapping[str, str | None]:
    """Returns the argument `label` or `prediction` by output name."""
    if not isinstance(given, Mapping):
        return {judged: given}
    for name in given:
        if name not in with_loss:
            raise refuse(f"{what} names {name!r}, which is not an output with a loss", f"name one of {', '.join(with_loss)}")
    return given


def width_of(name: str, shape: tuple[Any, ...], has_loss: bool) -> int:
    if None in shape[1:]:
        raise refuse(
            f"output {name!r} has shape {shape}, so a row's prediction depends on the other rows of its batch",
            "this is not supported: output one score for each row, and compute in-batch terms in a layer's add_loss",
        )
    if has_loss and len(shape) != 2:
        raise refuse(f"output {name!r} has shape {shape}", "end it with Dense(1), Dense(k) or Reshape((1,))")
    width = int(math.prod(shape[1:]))
    if width > MAX_WIDTH:
        raise refuse(f"output {name!r} has {width} values for an example", f"give it at most {MAX_WIDTH}")
    return width


def choose_loss(output: Output, given: Any, label: str | None, prediction: str | None) -> None:
    """Sets an output's loss, the type of its label and the kind of its prediction."""
    loss = keras.losses.get(given)
    if isinstance(loss, type):
        loss = loss()
    kind, logits = describe_loss(loss)
    if not isinstance(loss, keras.losses.Loss):
        loss = FunctionLoss(loss)
    if loss.reduction not in ("sum_over_batch_size", "mean"):
        raise refuse(
            f"loss {loss.name!r} has reduction {loss.reduction!r}",
            "use sum_over_batch_size: a job's gradients are of the mean of weight·loss over the batch's rows",
        )
    natural = "multiclass" if output.width > 1 else "binary" if "binary" in kind else "regression"
    learned = label or natural
    if learned not in ("binary", "regression", "multiclass") or (learned == "multiclass") != (output.width > 1):
        raise refuse(
            f"label={label!r} does not fit an output of width {output.width}",
            "use binary or regression with 1, multiclass with more",
        )
    fits = {"binary": ("probability", "value"), "regression": ("value",), "multiclass": ("classes",)}[learned]
    chosen = prediction or (fits[0] if learned == natural else fits[-1])
    if chosen not in fits:
        raise refuse(f"prediction={chosen!r} does not fit a {learned} label", f"use {' or '.join(fits)}")
    output.loss = loss
    output.label = learned
    output.kind = chosen
    output.one_hot = learned == "multiclass" and "sparse" not in kind
    if logits and chosen != "value":
        output.activation = "sigmoid" if chosen == "probability" else "softmax"
    output.per_row = gives_row_values(output)


class FunctionLoss(keras.losses.Loss):  # type: ignore[misc]
    """A loss that was given as a function."""

    def __init__(self, function: Any) -> None:
        super().__init__(name=getattr(function, "__name__", "loss"))
        self.function = function

    def call(self, y_true: Any, y_pred: Any) -> Any:
        return self.function(y_true, y_pred)


def describe_loss(loss: Any) -> tuple[str, bool]:
    """Returns the lower-case names of a loss's function, or of its class and base classes, and whether it takes logits."""
    if isinstance(loss, functools.partial):
        return describe_loss(loss.func)[0], bool(loss.keywords.get("from_logits"))
    names = [getattr(loss, "__name__", ""), *(c.__name__ for c in type(loss).__mro__)]
    logits = getattr(loss, "_fn_kwargs", {}).get("from_logits", getattr(loss, "from_logits", False))
    return " ".join(names).lower(), bool(logits)


def targets(output: Output, label: Any) -> Any:
    """Returns labels, [N], in the form that the output's loss takes."""
    if output.one_hot:
        return tf.one_hot(tf.cast(label, tf.int32), output.width)
    return label[:, None] if output.width == 1 else label


def gives_row_values(output: Output) -> bool:
    """Reports whether the first dimension of a loss's result is the batch, by calling it with two batch sizes."""
    for rows in (5, 7):
        label = tf.cast(targets(output, tf.range(rows) % 2), output.loss.dtype)
        halves = tf.cast(tf.fill([rows, output.width], 0.5), output.loss.dtype)
        try:
            values = output.loss.call(label, halves)
        except (ValueError, tf.errors.InvalidArgumentError) as e:
            raise refuse(
                f"loss {output.loss.name!r} fails on {rows} rows with labels of shape {tuple(label.shape)}: {e}",
                "write a loss that takes any number of rows, and one label for each",
            ) from e
        if tuple(tf.shape(values)[:1]) != (rows,):
            return False
    return True


def predicted(output: Output, tensor: Any) -> Any:
    """Returns the prediction that the file gives for one of the model's output tensors."""
    activation = {"none": tf.identity, "sigmoid": tf.sigmoid, "softmax": tf.nn.softmax}[output.activation]
    if tensor.shape.rank != 2:
        tensor = tf.reshape(tensor, [-1, output.width])
    return tf.cast(activation(tensor), tf.float32)


def select_rows(select: Any, tensor: Any) -> Any:
    """Applies `select` to an output, and to the logits that Keras attaches to it for the cross-entropy."""
    selected = select(tensor)
    logits = getattr(tensor, "_keras_logits", None)
    if logits is not None:
        selected._keras_logits = select(logits)
    return selected
