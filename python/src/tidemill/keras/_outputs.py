"""Reads a model's outputs: their names, their losses and the labels that they learn."""

from __future__ import annotations

import dataclasses
import functools
from collections import OrderedDict
from collections.abc import Mapping
from typing import Any

import keras
import numpy as np
import tensorflow as tf

from .._graphfile import Choice, refuse
from .._graphfile.file import OWN
from .._graphfile.losses import find_cross_entropy, find_formula
from .._graphfile.outputs import (
    check_names,
    check_width,
    choices,
    judged_output,
    label_and_kind,
    own_label_and_kind,
    targets_by_output,
)
from ._model import Output, Reading, array, functional
from ._objective import ClassWeighted, settings_of
from ._routes import like
from ._whole_loss import ROWS, of_labels, read_objective


def own_methods(model: Any) -> list[str]:
    """Returns the names of the methods for training that a model overrides."""
    return [name for name in ("train_step", "compute_loss") if getattr(type(model), name) is not getattr(keras.Model, name)]


def read_outputs(made: Reading) -> None:
    """Sets the outputs of `made` in the order in which they are written, without losses."""
    names = output_names(made)
    structure = getattr(functional(made.original), "_outputs_struct", made.output_structure)
    # Keras flattens a dict in the order of its sorted keys.
    written = list(structure) if isinstance(structure, Mapping) and set(structure) == set(names) else names
    for index, (name, tensor) in enumerate(zip(names, keras.tree.flatten(made.output_structure), strict=True)):
        if None in tensor.shape[1:]:
            raise refuse(
                f"output {name!r} has shape {tuple(tensor.shape)}, so a row's prediction depends on the other rows of its batch, "
                "as with in-batch negatives",
                "return the vectors of both towers, and multiply them in a function objective=",
            )
        made.outputs.append(Output(name, index, tuple(tensor.shape[1:])))
        check_width(name, made.outputs[-1].width)
    made.outputs.sort(key=lambda output: written.index(output.name))


def read_losses(
    made: Reading,
    loss: Any,
    targets: Any,
    judge: str | None,
    label: Choice,
    prediction: Choice,
    class_weight: Mapping[int, float] | None,
) -> None:
    """Gives the outputs of `made` their losses. The arguments are those of `export`."""
    model = made.original
    names = output_names(made)
    losses = by_output(names, "loss", getattr(model, "loss", None) if loss is None else loss)
    weights = by_output(names, "loss_weights", getattr(getattr(model, "_compile_loss", None), "_user_loss_weights", None))
    with_loss = [output.name for output in made.outputs if losses[output.name] is not None]
    if not with_loss:
        where = "in its own train_step, which a job cannot run" if own_methods(model) else "nowhere"
        raise refuse(f"model {model.name!r} has its loss {where}", "compile it with a loss, or give loss= or objective=")
    judged = judged_output(judge, with_loss)
    labels, predictions = choices("label", label, judged, with_loss), choices("prediction", prediction, judged, with_loss)
    examples = targets_by_output(dict(zip(names, targets, strict=True)) if is_list_of_arrays(targets) else targets, judged)
    made.outputs.sort(key=lambda output: output.name != judged)
    samples = sample_outputs(made)
    vectors = {}
    for output in (output for output in made.outputs if output.name in with_loss):
        output.loss_weight = 1.0 if weights[output.name] is None else float(weights[output.name])
        kind, logits = read_loss(output, losses[output.name])
        sample = samples[output.index]
        vectors[output] = vector_label(output, kind, labels.get(output.name), examples.get(output.name), array(sample))
        if vectors[output] is None:
            has_own_activation = getattr(sample, "_keras_logits", None) is not None
            own_weights = class_weight if output.name == judged else None
            describe_label(output, kind, logits, own_weights, labels.get(output.name), predictions.get(output.name), sample)
            output.activation = "none" if has_own_activation else output.activation
    if any(rows is not None for rows in vectors.values()):
        read_vector_labels(made, vectors, bool(class_weight))
    elif made.outputs[0].objective == OWN:
        made.outputs[0].objective, made.given = {}, made.outputs[:1]


def is_list_of_arrays(targets: Any) -> bool:
    return isinstance(targets, (list, tuple)) and all(hasattr(part, "shape") and part.shape for part in targets)


def sample_outputs(made: Reading) -> list[Any]:
    """Returns the flattened outputs of the user's model for its example, or for rows of ones."""
    if made.example is not None:
        argument = made.example.argument()
    else:
        ones = [tf.ones([2, *source.shape], source.dtype) for source in made.sources]
        argument = keras.tree.pack_sequence_as(functional(made.original)._inputs_struct, ones)
    return list(keras.tree.flatten(like(made.output_structure, made.original(argument, training=False))))


def vector_label(output: Output, kind: str, label: str | None, example: Any, sample: Any) -> Any:
    """Returns some rows of an output's label if that has several numbers, and otherwise None. Without an example of the label,
    it has the output's shape unless the loss is for classes, or is the user's own and takes one number."""
    if example is not None:
        return example if example[0].size > 1 else None
    is_of_classes = len(output.shape) == 1 and (label or "categorical" in kind or adds_up(sample) or is_cross_entropy(output))
    is_built_in = getattr(output.loss, "function", type(output.loss)).__module__.startswith("keras")
    if output.width == 1 or is_of_classes or (not is_built_in and len(output.shape) == 1 and takes_one_number(output)):
        return None
    shape = output.shape[:-1] if "sparse" in kind else output.shape
    return np.random.default_rng(0).integers(0, 2, (ROWS, *shape)).astype(np.float32)


def adds_up(values: Any) -> bool:
    return bool(values.min() >= 0 and np.allclose(values.sum(axis=-1), 1, atol=1e-2))


def is_cross_entropy(output: Output) -> bool:
    as_classes = dataclasses.replace(output, one_hot=True)
    return find_cross_entropy(functools.partial(losses_of, as_classes), output.width, settings_of(output.loss)) is not None


def takes_one_number(output: Output) -> bool:
    try:
        output.loss.call(tf.ones([ROWS, 1]), tf.fill([ROWS, output.width], 0.5))
    except (ValueError, IndexError, tf.errors.InvalidArgumentError):
        return False
    return True


def read_vector_labels(made: Reading, vectors: Mapping[Output, Any], has_class_weight: bool) -> None:
    """Turns the outputs' losses into one objective, of which all labels are targets."""
    if has_class_weight:
        raise refuse("class_weight does not fit a label of several numbers", "weigh the classes in the loss")
    own = {output: dataclasses.replace(output) for output in vectors}
    labels = {output: np.arange(ROWS, dtype=np.float32) % 2 if rows is None else rows for output, rows in vectors.items()}
    for output in vectors:
        output.loss, output.label, output.kind, output.activation, output.objective = None, "", "value", "none", {}

    def losses(output: Output, label: Any, tensor: Any) -> Any:
        if vectors[output] is None:
            return row_losses(own[output], label, tensor)
        values = tf.cast(own[output].loss.call(label, tensor), tf.float32)
        return tf.reduce_mean(values, axis=list(range(1, values.shape.rank)))

    read_objective(made, of_labels(made, labels, losses), f"loss {own[made.outputs[0]].loss.name!r}", made.outputs[0].name)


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


def read_loss(output: Output, given: Any) -> tuple[str, bool]:
    """Sets an output's loss, and returns the result of `describe_loss`."""
    loss = keras.losses.get(given)
    if isinstance(loss, type):
        loss = loss()
    described = describe_loss(loss)
    if not isinstance(loss, keras.losses.Loss):
        loss = FunctionLoss(loss)
    if loss.reduction not in ("sum_over_batch_size", "mean"):
        raise refuse(
            f"loss {loss.name!r} has reduction {loss.reduction!r}",
            "use sum_over_batch_size: a job's gradients are of the mean of weight·loss over the batch's rows",
        )
    output.loss = without_branches(loss)
    return described


def describe_label(
    output: Output,
    kind: str,
    logits: bool,
    class_weight: Mapping[int, float] | None,
    label: str | None,
    prediction: str | None,
    sample: Any,
) -> None:
    """Sets the type of an output's label of one number, the kind of its prediction and the formula of its loss."""
    name, values = output.loss.name, array(sample).reshape(-1, output.width)
    if len(output.shape) != 1:
        raise refuse(
            f"output {output.name!r} has shape {(None, *output.shape)}", "end it with Dense(1), Dense(k) or Reshape((1,))"
        )
    has_classes = output.width > 1 and (
        label == "multiclass" or (label is None and ("categorical" in kind or adds_up(values) or is_cross_entropy(output)))
    )
    output.one_hot = has_classes and "sparse" not in kind
    output.is_sparse = has_classes and "sparse" in kind
    output.per_row = gives_row_values(output)
    if class_weight and output.per_row:
        output.loss = ClassWeighted(output.loss, class_weight, max(output.width, 2))
    cross_entropy = None
    if has_classes or output.width == 1:
        cross_entropy = find_cross_entropy(functools.partial(losses_of, output), output.width, settings_of(output.loss))
    variations, logits = cross_entropy or (None, logits)
    is_binary = "binary" in kind or cross_entropy is not None
    if has_classes or output.width == 1:
        output.label, output.kind = label_and_kind(output.width, is_binary, label, prediction)
        output.objective = objective_of(output, variations, logits)
    if output.objective == OWN or not output.label:
        natural = output.label or label or "regression"
        as_is = prediction or (output.kind if values.min() >= 0 and values.max() <= 1 and not logits else None)
        output.label, output.kind = own_label_and_kind(output.width, natural, as_is, values)
        output.objective = OWN
    elif logits and output.kind != "value":
        output.activation = "sigmoid" if output.kind == "probability" else "softmax"
    if class_weight and (output.label == "regression" or not output.per_row):
        raise refuse(f"class_weight does not fit loss {name!r}", "use it with a loss for each row of a label with classes")
    at_negative_labels = losses_of(output, [-2, -3], np.repeat([[1], [2]], output.width, 1))
    output.positive_labels = output.label == "regression" and not np.isfinite(at_negative_labels).all()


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
        return OWN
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
    return label if output.is_sparse else label[:, None]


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
