"""Exports a PyTorch model as a graph file."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping, Sequence
from typing import Any

import tensorflow as tf
import torch

from .._graphfile import Choice, Features, Values, optional
from .._graphfile.exported import Exported, weight_parts, write
from .._graphfile.lists import check_list_choices, list_ends, pads_in_front
from .._graphfile.losses import quantile_objective, unknown_loss_notes
from .._graphfile.values import drops_vectors, rows_of
from .._version import __version__
from ..errors import InvalidError
from ._check import check, check_example, check_file
from ._example import Forward
from ._manifest import describe
from ._model import Reading, array, restoring
from ._optimizer import check_optimizer, describe_optimizer
from ._outputs import read_outputs
from ._private import check_version, unwrapped
from ._read import find_tables, start_reading
from ._tables import attach_values, check_tables, warn_of_wide_rows
from ._trace import trace
from ._training import is_trained


def export(
    model: Any,
    path: str | os.PathLike[str],
    *,
    loss: Any,
    example: Any,
    forward: Forward | None = None,
    optimizer: Any = None,
    features: Features | None = None,
    values: Values | None = None,
    embeddings: str | None = None,
    trained: bool | None = None,
    loss_weights: Mapping[str, float] | Sequence[float] | None = None,
    judge: str | None = None,
    label: Choice = None,
    prediction: Choice = None,
    quantile: float | None = None,
    class_weight: Mapping[int, float] | None = None,
    padding: Choice = None,
    truncating: Choice = None,
    rows: int = 64,
    seed: int = 0,
    verbose: bool = True,
) -> Exported:
    """Writes a torch.nn.Module as a graph file, and returns a description of it. The model does not change.

    `example` holds a few rows of what the model takes: a tensor, a tuple or a dict of tensors or arrays, or a table. The model
    is called with them, unless `forward(model, example)` calls it. The inputs have the names of the dict's keys, of the table's
    columns, or of the parameters of the model's method `forward`.

    Each input reads the job's feature of the same name. `features` overrides that: `{"user": "user_id"}`, or
    `{"x": ["user", "item", "price"]}` for the columns of a matrix. An input that an embedding looks up holds ids, and the
    embedding becomes a table of the job, which has no limit on its rows. Several ids in a row are a list, whose empty positions
    have the embedding's padding_idx, or else id 0. `requires_grad=False` freezes a table.

    `values` keeps the vectors. With `{"user": user_ids}`, the row of the model's id i belongs to the value `user_ids[i]`, an
    integer or text; None skips a row, and "[UNK]" names the row from which other values start. One input of a shared embedding
    is enough. Trained or pretrained vectors need values, unless `embeddings="fresh"` allows the export to drop them.

    `padding` and `truncating` are "pre" or "post", for all lists or by input name: the end at which a short list is padded and
    a long one cut. By default both are "pre" if the example's lists are padded in front, and otherwise "post".

    A job offers the weights of a trained model as its first version. The export detects training from gradients, from the
    optimizer's steps, and from biases and normalization layers. A model with `embeddings="fresh"` is not trained. `trained`
    overrides both.

    `loss` is a module such as nn.BCEWithLogitsLoss(), or any function of an output and its label. For a model that returns a
    dict or a tuple, it may be a dict by output name, and so may `loss_weights`. The keys name a tuple's outputs, and None is
    for an output that is only served. The gate judges the output `judge`, by default the first one with a loss. The label's
    type and the kind of prediction are inferred from the loss. `label` (binary, regression, multiclass) and `prediction`
    (probability, value, classes) override them for the judged output, or by output name if they are dicts. `quantile` names
    the level of a quantile loss that the export does not recognize. `class_weight` weighs the classes of the judged output.

    `optimizer`, of torch.optim, trains the dense weights.

    The graph is compared with PyTorch on the example, on `rows` random rows, on empty lists and on a large batch. The result is
    printed if `verbose` is set.

    Raises InvalidError for a model that a graph file cannot represent. The error names the place, the reason and a remedy.
    """
    check_version()
    if rows < 2:
        raise InvalidError(f"rows={rows} (compare 2 rows or more)")
    fresh = drops_vectors(embeddings)
    check_optimizer(optimizer)
    model = unwrapped(model)
    made = start_reading(model, example, features, forward)
    if trained is None:
        trained = False if fresh else is_trained(model, optimizer)
    with restoring(model):
        find_tables(made)
        read_outputs(made, loss, loss_weights, judge, label, prediction, class_weight)
        judged = made.outputs[0]
        if quantile is not None:
            judged.objective = quantile_objective(judged.name, judged.label, judged.loss_name, judged.objective, quantile)
        attach_values(made, values or {})
        check_tables(made, trained, fresh)
        choose_list_ends(made, padding, truncating)
        graph = trace(made)
        check_example(made)
        manifest = {
            "name": type(model).__name__,
            "made": {"tidemill": __version__, "torch": str(torch.__version__), "tensorflow": tf.__version__},
            **describe(made, graph, bool(trained)),
            "check": check(made, graph, rows, seed),
        }
        parts = {"graph.pb": graph.definition.SerializeToString(deterministic=True), **stored_weights(made, manifest)}
        check_file(made, manifest, parts)
    weights = [t for name, t in made.weights().items() if ("parameter", name) in graph.feeds]
    manifest |= optional(optimizer=describe_optimizer(made, optimizer, weights, bool(trained)))
    warn_of_wide_rows(made, bool(trained))
    made.notes += own_method_notes(model) + unknown_loss_notes(judged.objective)
    exported = write(path, manifest, parts, made.notes)
    if verbose:
        print(exported)
    return exported


def choose_list_ends(made: Reading, padding: Choice, truncating: Choice) -> None:
    """Sets where each list of ids is padded and cut."""
    lists = [column for column in made.example.columns if column.is_list]
    check_list_choices([column.name for column in lists], padding, truncating)
    for column in lists:
        in_front = pads_in_front((column.rows == column.empty).numpy())
        column.pads_front, column.keeps_last, note = list_ends(column.name, column.length, in_front, padding, truncating)
        made.notes += [note] if note else []


def stored_weights(made: Reading, manifest: Mapping[str, Any]) -> dict[str, bytes]:
    """Returns the parts that hold the weights which a manifest lists."""
    dense = made.dense()
    listed = {table["name"] for table in manifest["tables"]}
    tables = [table for table in made.tables if table.name in listed and table.values is not None]
    return weight_parts(
        {one["name"]: array(dense[one["name"]]) for one in manifest["parameters"]},
        [rows_of(f"embedding {table.name!r}", table.values, table.matrix(), table.unknown) for table in tables],
    )


def own_method_notes(model: Any) -> list[str]:
    """Returns a note if the model has methods with which a training loop may add to its loss."""
    names = [name for name in dir(type(model)) if re.fullmatch(r"training_step|[a-z]\w*(loss|regulari[sz]ation|penalty)", name)]
    return [f"The job does not call the model's {', '.join(names)}: it trains with the given loss alone."] if names else []
