"""Reads a model's outputs: their names, their losses and the labels that they learn."""

from __future__ import annotations

import copy
import functools
import warnings
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

import numpy as np
import torch

from .._graphfile import Choice, refuse
from .._graphfile.file import OWN
from .._graphfile.losses import find_cross_entropy, find_formula, weights_of_classes
from .._graphfile.outputs import (
    LABEL,
    check_names,
    check_width,
    choices,
    judged_output,
    label_and_kind,
    own_label_and_kind,
    targets_by_output,
)
from ..errors import InvalidError
from ._model import Loss, Output, Reading, array, restoring
from ._objective import read_objective
from ._place import failing
from ._row_losses import ROWS, Function, RowLosses, row_losses

RETURN_DICT = "give a function forward= that returns the outputs that the job needs, as a tensor or a dict of tensors"


def read_outputs(made: Reading, names: list[str]) -> None:
    """Sets the outputs of `made`, without losses. `names` are for a tuple of as many outputs."""
    made.output_names = names
    n, m = made.sizes[:2]
    tensors, others = (made.run(made.example.sample(rows), training=False) for rows in (n, m))
    for name, t in tensors.items():
        if not isinstance(t, torch.Tensor) or t.shape[:1] != (n,):
            found = f"has the shape {tuple(t.shape)}" if isinstance(t, torch.Tensor) else f"is a {type(t).__name__}"
            raise refuse(f"for {n} rows, output {name!r} {found}", f"{RETURN_DICT} with a row for each example")
        if t.shape[1:] != others[name].shape[1:]:
            raise refuse(
                f"output {name!r} has a value for each pair of rows, as with in-batch negatives",
                "return the vectors of both towers, and multiply them in a function objective=",
            )
        check_width(name, t[0].numel())
        made.outputs.append(Output(name, tuple(t.shape[1:])))
    check_names(list(tensors), f"rename it: {RETURN_DICT}")


def read_losses(
    made: Reading,
    loss: Any,
    loss_weights: Any,
    targets: Any,
    judge: str | None,
    label: Choice,
    prediction: Choice,
    class_weight: Any,
) -> None:
    """Gives the outputs of `made` their losses. The arguments are those of `export`."""
    names = [output.name for output in made.outputs]
    losses, weights = by_output(names, "loss", loss), by_output(names, "loss_weights", loss_weights)
    with_loss = [name for name in names if losses[name] is not None]
    if not with_loss:
        raise refuse("the model has no loss", "give one, as in loss=nn.BCEWithLogitsLoss(), or a function objective=")
    judged = judged_output(judge, with_loss)
    labels, predictions = choices("label", label, judged, with_loss), choices("prediction", prediction, judged, with_loss)
    examples = targets_by_output(targets, judged)
    made.outputs.sort(key=lambda output: output.name != judged)
    samples = made.values(made.example.sample(ROWS), training=False)
    forms = {}
    for output in (output for output in made.outputs if output.name in with_loss):
        given = losses[output.name]() if isinstance(losses[output.name], type) else losses[output.name]
        output.loss_name = getattr(getattr(given, "func", given), "__name__", type(given).__name__)
        output.loss_weight = 1.0 if weights[output.name] is None else float(weights[output.name])
        forms[output] = read_loss(made, output, given, labels.get(output.name), examples.get(output.name))
    has_vectors = any(form.is_vector for form in forms.values())
    if class_weight and has_vectors:
        raise refuse("class_weight does not fit a label of several numbers", "weigh the classes in the loss")
    if has_vectors:
        read_objective(made, of_targets(made, forms), judged)
        return
    for output, form in forms.items():
        output.loss, output.compares_rows = form.losses.call, form.losses.compares_rows
        if class_weight and output.name == judged:
            output.loss = functools.partial(
                weighted, output.loss, torch.tensor(weights_of_classes(class_weight, max(2, output.width)))
            )
        choose_prediction(made, output, form, array(samples[output]), labels.get(output.name), predictions.get(output.name))
    check_labels(made, bool(class_weight))


def check_labels(made: Reading, has_class_weight: bool) -> None:
    """Refuses losses that do not go together, and makes that of the judged output the graph's own unless it has a formula."""
    judged = made.outputs[0]
    if has_class_weight and (judged.label == "regression" or judged.compares_rows):
        raise refuse(
            f"class_weight does not fit loss {judged.loss_name!r}", "use it with a loss for each row of a label with classes"
        )
    if len(made.labelled) > 1 and any(output.compares_rows for output in made.outputs):
        raise refuse("a loss compares rows, and a row may lack one of several labels", "add the losses in a function objective=")
    if judged.objective == OWN:
        judged.objective, made.given = {}, [judged]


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


@dataclass
class Form:
    """The form in which a loss takes its labels."""

    given: Any  # the user's loss
    labels: Any  # some rows of labels
    losses: RowLosses  # takes an output's values, [N, width], and labels of any type
    takes_classes: bool

    @property
    def is_vector(self) -> bool:
        return bool(self.labels.dim() > 1)


def read_loss(made: Reading, output: Output, given: Any, label: str | None, example: Any) -> Form:
    """Finds the labels that a loss takes: those of the example, or else the first of a number, a class, and a number for each
    of the output's values."""
    unreduced = given
    if isinstance(getattr(given, "reduction", None), str):
        unreduced = copy.copy(given)
        unreduced.reduction = "none"

    def form_for(labels: Any, takes_classes: bool) -> Form:
        def call(loss: Any, values: Any, y: Any) -> Any:
            values = values.reshape(len(values), *output.shape)
            y = y.reshape(values.shape) if output.width == 1 and labels.dim() == 1 else y
            return loss(values, y.long() if takes_classes else y.float())

        values = 0.1 + 0.8 * torch.rand(ROWS, output.width)
        sample = [values, labels[torch.arange(ROWS) % len(labels)]]
        with warnings.catch_warnings():
            warnings.filterwarnings("error", "Using a target size")  # PyTorch would broadcast the labels
            found = row_losses(functools.partial(call, given), functools.partial(call, unreduced), sample)
        return Form(given, labels, found, takes_classes)

    classes = (torch.arange(ROWS) % max(2, output.width)).float()
    tried = [(classes, False)] * (label != "multiclass") + [(classes, True)] * (output.width > 1)
    tried += [(torch.rand(made.sizes[0], *output.shape), False)] * (output.width > 1 and label is None)
    if example is not None and example[0].size > 1:
        tried = [(torch.tensor(example), False), (torch.tensor(example), True)]
    remedy = (
        'give a function of the output and the label that returns a loss for each row, as reduction="none" does, '
        "with some labels as targets=; or give None"
    )
    errors = []
    for labels, takes_classes in tried or [(classes, False)]:
        try:
            with failing(f"loss {output.loss_name!r} fails on output {output.name!r}", remedy):
                form = form_for(labels, takes_classes)
        except InvalidError as e:
            errors.append(e)
            continue
        if not form.losses.is_mean:
            made.notes.append(f"Loss {output.loss_name!r} is not the mean of its rows' losses, but the job trains on that mean.")
        return form
    raise errors[0]


def of_targets(made: Reading, forms: Mapping[Output, Form]) -> Function:
    """Returns the sum of the outputs' losses, and adds their labels to the example as targets."""
    names = {o: made.example.add_target(LABEL if o is made.outputs[0] else o.name, form.labels) for o, form in forms.items()}

    def total(values: Mapping[Output, Any], rows: Mapping[str, Any]) -> Any:
        terms = [o.loss_weight * form.losses.call(values[o], rows[names[o]]) for o, form in forms.items()]
        return sum(terms[1:], terms[0])

    return total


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


def choose_prediction(made: Reading, output: Output, form: Form, sample: Any, label: str | None, prediction: str | None) -> None:
    """Sets the type of an output's label, the kind of its prediction and the formula of its loss. `sample` has some values."""
    found = recognize(output, form.given)
    if not any(found):
        with restoring(made.model):  # a penalty on the weights hides the formula, unless they are zero
            for t in made.weights().values():
                t.data.zero_()
            found = recognize(output, form.given)
    direct, of_logarithms, formula, takes_log_rate = found
    cross_entropy = direct or of_logarithms
    if not any(found) or output.compares_rows or (cross_entropy and prediction == "value"):
        natural = "multiclass" if form.takes_classes else "binary" if cross_entropy else "regression"
        output.label, output.kind = own_label_and_kind(output.width, label or natural, prediction, sample)
        output.objective = OWN
        return
    output.label, output.kind = label_and_kind(output.width, bool(cross_entropy), label, prediction)
    if cross_entropy and output.kind != "value":
        variations, takes_logits = cross_entropy
        output.activation = (
            torch.exp if not direct else (softmax if output.width > 1 else torch.sigmoid) if takes_logits else torch.clone
        )
        output.objective = variations and {"loss": "softmax" if output.width > 1 else "logistic", "cross_entropy": variations}
    elif takes_log_rate:
        output.activation, output.objective = torch.exp, {"loss": "poisson"}
    else:
        output.objective = {} if formula == {"loss": "squared"} else formula or OWN
