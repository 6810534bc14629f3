"""Reads a model's outputs: their names, their losses and the labels that they learn."""

from __future__ import annotations

import functools
import math
from collections import OrderedDict
from collections.abc import Mapping
from typing import Any

import keras
import numpy as np
import tensorflow as tf

from .._graphfile import Choice, refuse
from .._graphfile.losses import find_cross_entropy, find_formula
from .._graphfile.outputs import check_names, check_width, choices, judged_output, label_and_kind, several_numbers
from ._model import Output, Reading, array, functional
from ._objective import ClassWeighted, settings_of


def check_own_objective(model: Any, loss: Any) -> None:
    """Refuses a model whose objective is in its own methods, unless a loss stands in for it."""
    has_loss = loss is not None or (functional(model) is not None and getattr(model, "loss", None) is not None)
    for method in own_methods(model):
        if not has_loss:
            raise refuse(
                f"model {model.name!r} computes its loss in its own {method}, which a job cannot run. Retrieval with "
                "in-batch negatives does so, and has no prediction for a row that the gate could judge",
                "for retrieval, use a job with the key recommend; if each row has a label and a prediction, give loss=",
            )


def own_methods(model: Any) -> list[str]:
    """Returns the names of the methods for training that a model overrides."""
    return [name for name in ("train_step", "compute_loss") if getattr(type(model), name) is not getattr(keras.Model, name)]


def read_outputs(
    made: Reading, judge: str | None, loss: Any, label: Choice, prediction: Choice, class_weight: Mapping[int, float] | None
) -> None:
    """Sets the outputs of `made`. The arguments are those of `export`."""
    model = made.original
    names = output_names(made)
    losses = by_output(names, "loss", getattr(model, "loss", None) if loss is None else loss)
    weights = by_output(names, "loss_weights", getattr(getattr(model, "_compile_loss", None), "_user_loss_weights", None))
    structure = getattr(functional(model), "_outputs_struct", made.output_structure)
    # Keras flattens a dict in the order of its sorted keys.
    written = list(structure) if isinstance(structure, Mapping) and set(structure) == set(names) else names
    with_loss = [name for name in written if losses[name] is not None]
    if not with_loss:
        raise refuse(f"model {model.name!r} has no loss", "compile it: model.compile(loss=…), or give loss=")
    judged = judged_output(judge, with_loss)
    labels = choices("label", label, judged, with_loss)
    predictions = choices("prediction", prediction, judged, with_loss)
    for index, (name, tensor) in enumerate(zip(names, keras.tree.flatten(made.output_structure), strict=True)):
        output = Output(name, index, width_of(name, tuple(tensor.shape), name in with_loss))
        if name in with_loss:
            output.loss_weight = 1.0 if weights[name] is None else float(weights[name])
            choose_loss(output, losses[name], labels.get(name), predictions.get(name), class_weight if name == judged else None)
        made.outputs.append(output)
    made.outputs.sort(key=lambda output: (output.name != judged, written.index(output.name)))


def output_names(made: Reading) -> list[str]:
    """Returns the names of the model's flattened outputs."""
    declared = functional(made.original)
    structure = declared._outputs_struct if declared else made.output_structure
    tensors = keras.tree.flatten(structure)
    names = [t._keras_history.operation.name if declared else f"output_{i + 1}" for i, t in enumerate(tensors)]
    if isinstance(structure, Mapping) and len(structure) == len(names):
        names = [str(key) for key in (structure if isinstance(structure, OrderedDict) else sorted(structure))]
    check_names(names, "rename it: give its layer another name=, or give keras.Model a dict of outputs with other keys")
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


def width_of(name: str, shape: tuple[Any, ...], has_loss: bool) -> int:
    if None in shape[1:]:
        raise refuse(
            f"output {name!r} has shape {shape}, so a row's prediction depends on the other rows of its batch, as in retrieval "
            "with in-batch negatives",
            "this is not supported: output one score for each row, and compute in-batch terms in a layer's add_loss",
        )
    if has_loss and len(shape) > 2 and math.prod(shape[1:]) > 1:
        raise several_numbers(name, f"shape {shape}")
    if has_loss and len(shape) != 2:
        raise refuse(f"output {name!r} has shape {shape}", "end it with Dense(1), Dense(k) or Reshape((1,))")
    width = int(math.prod(shape[1:]))
    check_width(name, width)
    return width


def choose_loss(
    output: Output, given: Any, label: str | None, prediction: str | None, class_weight: Mapping[int, float] | None
) -> None:
    """Sets an output's loss and its formula, the type of its label and the kind of its prediction."""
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
    output.loss = without_branches(loss)
    output.one_hot = output.width > 1 and "sparse" not in kind
    output.per_row = gives_row_values(output)
    if class_weight and output.per_row:
        output.loss = ClassWeighted(output.loss, class_weight, max(output.width, 2))
    cross_entropy = find_cross_entropy(functools.partial(losses_of, output), output.width, settings_of(output.loss))
    variations, logits = cross_entropy or (None, logits)
    is_binary = "binary" in kind or cross_entropy is not None
    learned, chosen = label_and_kind(output.width, is_binary, label, prediction)
    if class_weight and (learned == "regression" or not output.per_row):
        raise refuse(f"class_weight does not fit loss {loss.name!r}", "use it with a loss for each row of a label with classes")
    output.label = learned
    output.kind = chosen
    output.is_class_loss = output.width == 1 or bool(label or cross_entropy) or "categorical" in kind
    output.positive_labels = learned == "regression" and not np.isfinite(losses_of(output, [-2, -3], [[1], [2]])).all()
    if logits and chosen != "value":
        output.activation = "sigmoid" if chosen == "probability" else "softmax"
    output.objective = objective_of(output, variations, logits)


def objective_of(output: Output, cross_entropy: dict[str, Any] | None, logits: bool) -> dict[str, Any]:
    """Returns the manifest's `objective` of an output. `cross_entropy` is None unless its loss is one."""
    found = None
    if cross_entropy and output.kind != "value":
        found = {"loss": "softmax" if output.width > 1 else "logistic", "cross_entropy": cross_entropy}
    elif cross_entropy == {} and (output.kind != "value" or not logits):
        found = {}
    elif output.width == 1 and not isinstance(output.loss, ClassWeighted):
        found = find_formula(functools.partial(losses_of, output), settings_of(output.loss))
    if found is None:
        return {"unknown_loss": output.loss.name}
    return {} if found == {"loss": "squared"} else found


def losses_of(output: Output, labels: Any, values: Any) -> Any:
    """Returns each row's loss for some labels and values of an output. They are NaN if the loss does not take them."""
    try:
        return array(row_losses(output, tf.constant(labels, tf.float32), tf.constant(values, tf.float32))).astype(np.float64)
    except tf.errors.InvalidArgumentError:
        return np.full(len(labels), np.nan)


class FunctionLoss(keras.losses.Loss):  # type: ignore[misc]
    """A loss that was given as a function."""

    def __init__(self, function: Any) -> None:
        super().__init__(name=getattr(function, "__name__", "loss"))
        self.function = function

    def call(self, y_true: Any, y_pred: Any) -> Any:
        return self.function(y_true, y_pred)


def without_branches(loss: Any) -> Any:
    """Replaces a hinge loss of Keras, which has a branch, by one that always takes the label 0 for -1."""
    power = {keras.losses.hinge: 1, keras.losses.squared_hinge: 2}.get(getattr(loss, "fn", getattr(loss, "function", None)))

    def hinge(y: Any, p: Any) -> Any:
        return tf.reduce_mean(tf.nn.relu(1 - tf.where(y == 0, -1.0, y) * p) ** power, axis=-1)

    return FunctionLoss(hinge) if power else loss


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


def row_losses(output: Output, label: Any, tensor: Any) -> Any:
    """Returns the loss of each example, [N]. A loss with one value for the batch gives it to every example."""
    dtype = output.loss.dtype
    values = tf.convert_to_tensor(output.loss.call(tf.cast(targets(output, label), dtype), tf.cast(tensor, dtype)))
    if not output.per_row:
        mean = tf.math.divide_no_nan(tf.reduce_sum(values), tf.cast(tf.size(values), values.dtype))
        values = tf.broadcast_to(mean, tf.shape(label))
    elif values.shape.rank > 1:
        values = tf.reduce_mean(values, axis=list(range(1, values.shape.rank)))
    return tf.cast(values, tf.float32)
