"""Exports a PyTorch model as a graph file."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Mapping, Sequence
from typing import Any

import tensorflow as tf
import torch

from .._graphfile import Choice, Features, Values, optional, refuse
from .._graphfile import optimizer as training
from .._graphfile.compare import complete
from .._graphfile.exported import Exported, weight_parts, write
from .._graphfile.lists import check_list_choices, list_ends, pads_in_front
from .._graphfile.losses import own_loss_member
from .._graphfile.outputs import LABEL, targets_by_output
from .._graphfile.text import Texts, tokenize
from .._graphfile.values import drops_vectors, rows_of
from .._version import __version__
from ..errors import InvalidError
from ._check import check, check_example, raw_rows
from ._example import Forward, call_with_text
from ._manifest import describe
from ._model import Reading, array, names_of, restoring
from ._objective import of_user, read_objective
from ._optimizer import freezing_others, read_optimizers, read_training
from ._outputs import read_losses, read_outputs
from ._private import check_version, unwrapped
from ._read import find_tables, start_reading
from ._tables import attach_values, check_tables, warn_of_wide_rows
from ._trace import trace
from ._training import looks_random, read_history


def export(
    model: Any,
    path: str | os.PathLike[str],
    *,
    example: Any,
    loss: Any = None,
    objective: Callable[[Any, Any], Any] | None = None,
    targets: Any = None,
    likelihood: bool = False,
    tokenizer: Any = None,
    forward: Forward | None = None,
    optimizer: Any = None,
    scheduler: Any = None,
    batch_size: int | None = None,
    features: Features | None = None,
    values: Values | None = None,
    embeddings: str | None = None,
    trained: bool | None = None,
    loss_weights: Mapping[str, float] | Sequence[float] | None = None,
    judge: str | None = None,
    label: Choice = None,
    prediction: Choice = None,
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

    `tokenizer`, of the BERT family, turns the example's columns of texts into ids, and the job then reads raw text. A model with
    the parameters `input_ids` and `attention_mask` gets them. Its `model_max_length` is the number of pieces.

    A job offers the weights of a trained model as its first version. The export detects training from gradients, from the
    optimizer's steps, and from linear and normalization layers. A model with `embeddings="fresh"` is not trained, and one with
    new layers on trained ones is fine-tuned. `trained` overrides that.

    `loss` is a module such as nn.BCEWithLogitsLoss(), or any function of an output and its label. For a model that returns a
    dict or a tuple, it may be a dict by output name, and so may `loss_weights`. The keys name a tuple's outputs, and None is
    for an output that is only served. The gate judges the output `judge`, by default the first one with a loss. The label's
    type and the kind of prediction are inferred from the loss. `label` (binary, regression, multiclass) and `prediction`
    (probability, value, classes) override them for the judged output, or by output name if they are dicts. `class_weight` weighs
    the classes of the judged output. If a label has several numbers, `targets` shows some rows of it.

    `objective(outputs, columns)` replaces `loss`. It gets what the model returns and a dict of all columns of the example, and
    returns a loss for each row or one for the batch. The columns that only it reads are targets, which requests may omit.

    The gate judges by the model's loss. If the job has no formula for it, the outputs are served as they are. Such a loss must
    not be negative, unless `likelihood` says that it is a negative log-likelihood.

    `optimizer`, of torch.optim, trains the dense weights from its present rate on, and parameters that it lacks are frozen. It
    may be a list. `scheduler` steps after each batch. `batch_size` is the number of rows in a step; by default it is 32 for
    fine-tuning and for the scheduler, and otherwise the job's.

    The graph is compared with PyTorch on the example, on `rows` random rows, on a large batch, and on empty lists, missing
    values, large integers and the boundaries of buckets. The result is printed if `verbose` is set.

    Raises InvalidError for a model that a graph file cannot represent. The error names the place, the reason and a remedy.
    """
    check_version()
    if rows < 2:
        raise InvalidError(f"rows={rows} (compare 2 rows or more)")
    if objective is not None and any(x is not None for x in (loss, loss_weights, label, prediction, class_weight)):
        raise refuse("objective replaces loss, loss_weights, label, prediction and class_weight", "leave them out")
    training.check_batch_size(batch_size)
    fresh = drops_vectors(embeddings)
    optimizers = read_optimizers(optimizer)
    model = unwrapped(model)
    names_of(model)  # refuses what is no module
    texts = tokenize(example, tokenizer)
    forward = forward or call_with_text(model, texts.names, texts.padding)
    with freezing_others(model, optimizers), restoring(model):
        made = start_reading(model, texts.example, features, forward, keeps_all=objective is not None)
        find_tables(made)
        read_outputs(made, list(loss) if isinstance(loss, Mapping) else [])
        if objective is None:
            read_losses(made, loss, loss_weights, targets, judge, label, prediction, class_weight)
        else:
            for name, x in targets_by_output(targets, LABEL).items():
                made.example.add_target(name, x)
            read_objective(made, of_user(made, objective), judge)
        attach_values(made, texts.values(values))
        history = read_history(model, optimizers, made.used_weights())
        has_vectors = any(t.values is not None and not looks_random(t.rows) for t in made.tables)
        has_trained = not fresh and bool(history.has_trained or (history.new and (history.has_frozen_trained or has_vectors)))
        stage = training.stage_of(has_trained, bool(history.new), trained)
        trained = (not fresh and history.has_trained) if trained is None else trained
        check_tables(made, trained, fresh)
        choose_list_ends(made, padding, truncating, texts)
        graph = trace(made)
        check_example(made)
        manifest = {
            "name": type(model).__name__,
            "made": {"tidemill": __version__, "torch": str(torch.__version__), "tensorflow": tf.__version__},
            **describe(made, graph, bool(trained)),
            **optional(trained=stage is training.Stage.TRAINED),
        }
        dense = [p["name"] for p in manifest["parameters"]]
        notes = training.describe(
            manifest, read_training(made, optimizers, scheduler, stage, history.new, dense), stage, batch_size
        )
        manifest["check"], least_loss = check(made, graph, rows, seed)
        if made.given:
            manifest["own_loss"] = own_loss_member(graph.fetches["own_loss", None], least_loss, likelihood)
        parts = {
            "graph.pb": graph.definition.SerializeToString(deterministic=True),
            **stored_weights(made, manifest),
            **texts.parts(),
        }
        made.notes += complete(manifest, parts, raw_rows(made), "give the same values for all embeddings of one input") + notes
        warn_of_wide_rows(made, bool(trained))
    exported = write(path, manifest, parts, made.notes + own_method_notes(model))
    if verbose:
        print(exported)
    return exported


def choose_list_ends(made: Reading, padding: Choice, truncating: Choice, texts: Texts) -> None:
    """Sets where each list of ids is padded and cut."""
    for column in (column for column in made.example.columns if column.name in texts.names):
        if column.empty != texts.padding:
            raise refuse(
                f"the tokenizer pads with id {texts.padding}, and the embedding with {column.empty}", "set its padding_idx"
            )
        column.is_text = True
    lists = [column for column in made.example.columns if column.is_list and not column.is_text]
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
