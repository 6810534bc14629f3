"""Reads a model's outputs: their names, their losses and the labels that they learn."""

from __future__ import annotations

import copy
import functools
from collections.abc import Callable, Mapping
from typing import Any

import numpy as np
import torch

from .._graphfile import Choice, refuse
from .._graphfile.losses import find_cross_entropy, find_formula, weights_of_classes
from .._graphfile.outputs import check_names, check_width, choices, judged_output, label_and_kind, several_numbers
from ._model import Loss, Output, Reading, array, restoring
from ._place import failing

RETURN_DICT = "give a function forward= that returns the outputs that the job needs, as a tensor or a dict of tensors"
ROWS = 7  # the size of the batch on which a loss is tried


def read_outputs(
    made: Reading, loss: Any, loss_weights: Any, judge: str | None, label: Choice, prediction: Choice, class_weight: Any
) -> None:
    """Sets the outputs of `made`. The arguments are those of `export`."""
    n = made.sizes[0]
    made.output_names = list(loss) if isinstance(loss, Mapping) else []
    tensors = made.run(made.example.sample(n), training=False)
    names = list(tensors)
    for name, t in tensors.items():
        if not isinstance(t, torch.Tensor) or t.shape[:1] != (n,):
            found = f"has the shape {tuple(t.shape)}" if isinstance(t, torch.Tensor) else f"is a {type(t).__name__}"
            raise refuse(f"for {n} rows, output {name!r} {found}", f"{RETURN_DICT} with a row for each example")
        check_width(name, t[0].numel())
    check_names(names, f"rename it: {RETURN_DICT}")
    losses, weights = by_output(names, "loss", loss), by_output(names, "loss_weights", loss_weights)
    with_loss = [name for name in names if losses[name] is not None]
    if not with_loss:
        raise refuse("the model has no loss", "give one, as in loss=nn.BCEWithLogitsLoss()")
    judged = judged_output(judge, with_loss)
    labels, predictions = choices("label", label, judged, with_loss), choices("prediction", prediction, judged, with_loss)
    for name in sorted(names, key=lambda name: name != judged):
        output = Output(name, tensors[name][0].numel())
        made.outputs.append(output)
        if name in with_loss:
            output.loss_weight = 1.0 if weights[name] is None else float(weights[name])
            read_loss(made, output, losses[name], tensors[name].shape[1:], class_weight if name == judged else None)
            choose_prediction(made, output, losses[name], tensors[name], labels.get(name), predictions.get(name))
    if class_weight and (made.outputs[0].label == "regression" or made.outputs[0].compares_rows):
        raise refuse(
            f"class_weight does not fit loss {made.outputs[0].loss_name!r}",
            "use it with a loss for each row of a label with classes",
        )
    if len(with_loss) > 1 and any(output.compares_rows for output in made.outputs):
        raise refuse(
            "a loss compares rows, and a row may lack one of several labels", "return one loss for each row, from that row alone"
        )


def by_output(names: list[str], what: str, given: Any) -> dict[str, Any]:
    """Returns each output's part of an argument that is one value for all, a list or a dict."""
    if isinstance(given, Mapping):
        parts = list(given.values()) if len(names) == 1 else [given.get(name) for name in names]
        fits = len(names) == 1 or set(given) <= set(names)
    else:
        parts = list(given) if isinstance(given, (list, tuple)) else [given] * len(names)
        fits = True
    if not fits or len(parts) != len(names):
        raise refuse(f"{what} does not match the model's outputs, which are {', '.join(names)}", f"name these, or {RETURN_DICT}")
    return dict(zip(names, parts, strict=True))


def read_loss(made: Reading, output: Output, given: Any, shape: Any, class_weight: Any) -> None:
    """Sets the function that gives each row's loss. `shape` is that of one row of the output."""
    given = given() if isinstance(given, type) else given
    output.loss_name = getattr(getattr(given, "func", given), "__name__", type(given).__name__)
    unreduced = given
    if isinstance(getattr(given, "reduction", None), str):
        unreduced = copy.copy(given)
        unreduced.reduction = "none"

    def call(loss: Any, values: Any, labels: Any) -> Any:
        values = values.reshape(len(values), *shape)
        return loss(values, labels.reshape(values.shape) if output.width == 1 else labels.long())

    def each(values: Any, labels: Any) -> Any:
        return call(unreduced, values, labels).reshape(len(values), -1).mean(1)

    def alone(values: Any, labels: Any) -> Any:
        return torch.vmap(lambda v, y: call(unreduced, v[None], y[None]).sum())(values, labels)

    def together(values: Any, labels: Any) -> Any:
        return call(unreduced, values, labels).expand(len(values))

    values = (0.1 + 0.8 * torch.rand(ROWS, output.width)).requires_grad_()
    labels = (torch.arange(ROWS) % max(2, output.width)).float()
    if output.width > 1 and (len(shape) > 1 or is_elementwise(given, values)):
        raise several_numbers(output.name, f"{output.width} values for a row")
    remedy = (
        'give a function of the output and the label that returns a loss for each row, as reduction="none" does, or give None'
    )
    with failing(f"loss {output.loss_name!r} fails on output {output.name!r}", remedy), torch.no_grad():
        has_rows = call(unreduced, values, labels).shape[:1] == (ROWS,)
        whole = call(given, values, labels).mean()
        apart = torch.stack([call(unreduced, values[i : i + 1], labels[i : i + 1]).mean() for i in range(ROWS)])
        is_sum = torch.allclose(whole, apart.sum(), rtol=1e-4)
        is_mean = torch.allclose(whole, apart.mean(), rtol=1e-4)
        output.compares_rows = not (torch.allclose(each(values, labels), apart, rtol=1e-4) if has_rows else is_sum or is_mean)
        output.loss = each if has_rows else together if output.compares_rows else alone
        output.loss(values, labels)
    if not is_mean and not output.compares_rows:
        made.notes.append(f"Loss {output.loss_name!r} is not the mean of its rows' losses, but the job trains on that mean.")
    if class_weight:
        output.loss = functools.partial(
            weighted, output.loss, torch.tensor(weights_of_classes(class_weight, max(2, output.width)))
        )


def is_elementwise(loss: Any, values: Any) -> bool:
    """Reports whether a loss takes a label for each value of a row, and not a class."""

    def takes(labels: Any) -> bool:
        try:
            loss(values, labels)
        except (RuntimeError, ValueError, IndexError):
            return False
        return True

    return takes(torch.rand(values.shape)) and not takes(torch.zeros(len(values), dtype=torch.long))


def weighted(loss: Loss, weights: Any, values: Any, labels: Any) -> Any:
    return loss(values, labels) * weights[labels.long().clamp(0, len(weights) - 1)]


def losses_of(output: Output, inverse: Callable[[Any], Any], labels: Any, values: Any) -> Any:
    """Returns each row's loss for some labels and for the inverse of some values. They are NaN if the loss does not take them."""
    assert output.loss is not None
    try:
        return array(output.loss(inverse(torch.tensor(values).float()), torch.tensor(labels).float())).astype(np.float64)
    except (RuntimeError, ValueError, IndexError):
        return np.full(len(labels), np.nan)


def softmax(values: Any) -> Any:
    return values.softmax(1)


def recognize(output: Output, loss: Any) -> tuple[Any, Any, Any, bool]:
    """Returns what a loss is: a cross-entropy, one of log-probabilities, another formula, or Poisson's loss of a log-rate."""
    settings = getattr(loss, "keywords", None) or dict(getattr(loss, "__dict__", {}))
    if "beta" in settings:  # SmoothL1Loss is a multiple of Huber's loss
        settings = settings | {"delta": settings["beta"]}
    plain, of_logarithms = (functools.partial(losses_of, output, inverse) for inverse in (torch.clone, torch.log))
    with np.errstate(all="ignore"):
        return (
            find_cross_entropy(plain, output.width, settings),
            find_cross_entropy(of_logarithms, output.width, settings),
            output.width == 1 and find_formula(plain, settings),
            output.width == 1 and find_formula(of_logarithms, {}) == {"loss": "poisson"},
        )


def choose_prediction(made: Reading, output: Output, loss: Any, sample: Any, label: str | None, prediction: str | None) -> None:
    """Sets the type of an output's label, the kind of its prediction and the formula of its loss. `sample` has some values."""
    from_logits = softmax if output.width > 1 else torch.sigmoid
    found = recognize(output, loss)
    if not any(found):
        with restoring(made.model):  # a penalty on the weights hides the formula, unless they are zero
            for t in made.weights().values():
                t.data.zero_()
            found = recognize(output, loss)
    direct, of_logarithms, formula, takes_log_rate = found
    cross_entropy = direct or of_logarithms
    output.label, output.kind = label_and_kind(output.width, bool(cross_entropy), label, prediction)
    output.objective = {"unknown_loss": output.loss_name}
    if cross_entropy and output.kind != "value":
        variations, takes_logits = cross_entropy
        output.activation = torch.exp if not direct else from_logits if takes_logits else torch.clone
        output.objective = variations and {"loss": "softmax" if output.width > 1 else "logistic", "cross_entropy": variations}
    elif takes_log_rate:
        output.activation, output.objective = torch.exp, {"loss": "poisson"}
    elif formula:
        output.objective = {} if formula == {"loss": "squared"} else formula
    elif output.kind != "value" and not are_probabilities(output, sample):
        output.activation = from_logits
        made.notes.append(f"Output {output.name!r} is taken for logits, and served as their {from_logits.__name__}.")
    elif output.label == "regression" and label is None:
        made.notes.append(
            f'Output {output.name!r} learns a number. If its label is 0 or 1, give label="binary", prediction="probability".'
        )


def are_probabilities(output: Output, sample: Any) -> bool:
    """Reports whether an output with a loss that is not known holds probabilities already."""
    if output.width > 1:
        return bool(sample.min() >= 0 and torch.allclose(sample.sum(1), torch.ones(())))
    ends_in_sigmoid = "Sigmoid" in type(sample.grad_fn).__name__
    return (
        ends_in_sigmoid
        or not np.isfinite(losses_of(output, torch.clone, [0.0, 1.0, 0.0, 1.0], [[-3.0], [-3.0], [3.0], [3.0]])).all()
    )
