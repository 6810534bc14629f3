"""Exports a Keras model as a graph file."""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import Any

import keras
import tensorflow as tf

from .._graphfile import Choice, Features, Values, optional
from .._graphfile.exported import Exported, weight_parts, write
from .._graphfile.file import format_of
from .._graphfile.losses import quantile_objective, unknown_loss_notes
from .._graphfile.values import drops_vectors
from .._version import __version__
from ..errors import InvalidError
from ._check import check
from ._lookups import find_lookups
from ._manifest import describe
from ._model import Reading, array, check_model
from ._optimizer import describe_optimizer
from ._outputs import check_own_objective, own_methods, read_outputs
from ._own_model import choose_list_ends, compare_with_own_model, drop_non_finite_rows
from ._precision import in_float32, refuse_float16
from ._probe import Probe, add_padding_rows
from ._read import read
from ._tables import attach_values, check_tables, keep_own_ids, stored_rows
from ._trace import trace
from ._training import is_trained


def export(
    model: Any,
    path: str | os.PathLike[str],
    *,
    example: Any = None,
    features: Features | None = None,
    values: Values | None = None,
    embeddings: str | None = None,
    trained: bool | None = None,
    judge: str | None = None,
    label: Choice = None,
    loss: Any = None,
    prediction: Choice = None,
    quantile: float | None = None,
    class_weight: Mapping[int, float] | None = None,
    padding: Choice = None,
    truncating: Choice = None,
    batch_size: int = 32,
    rows: int = 64,
    seed: int = 0,
    verbose: bool = True,
) -> Exported:
    """Writes a compiled Keras model as a graph file, and returns a description of it.

    `example` holds a few rows of what `model.predict` takes, or a table with a column for each input. With it, the export
    takes subclassed models, lookup layers, computed ids and regularized embeddings, and compares the file with the model on
    these rows. The inputs of a subclassed model are named by the keys of a dict, or else x, or x0, x1 and so on.

    Each input of the model reads the job's feature of the same name. `features` overrides that: `{"user": "user_id"}`, or
    `{"numbers": ["price", "age"]}` for an input of several numbers. With one name, such an input reads a vector feature.
    Each `Embedding` layer of an input becomes a table of the job. The table uses the feature's ids, has no limit on their
    number, and initializes new rows with the layer's initializer. `trainable=False` freezes it.

    `values` keeps the layers' vectors. With `{"user": user_ids}`, row i of the embedding for `user` belongs to the value
    `user_ids[i]`, an integer or text; None skips a row, and "[UNK]" names the row from which other values start. One input
    of a shared layer is enough. A lookup layer supplies the values. Without one, `example` makes them the model's own ids.
    Otherwise trained or pretrained vectors need values, unless `embeddings="fresh"` allows the export to drop them.

    `padding` and `truncating` are "pre" or "post" as in `pad_sequences`, for all lists of ids or by input name. By default
    both are "pre" if the example's lists are padded in front, and otherwise "post".

    A job offers the weights of a trained model as its first version. The export detects training from the optimizer's steps
    and from biases and statistics that have changed. A model with `embeddings="fresh"` is not trained. `trained` overrides both.

    A model may have several outputs, each with a loss or None, and `loss_weights`. The gate judges the output `judge`, by
    default the first one with a loss. `loss` replaces the compiled losses. The label's type and the kind of prediction are
    inferred from the loss. `label` (binary, regression, multiclass) and `prediction` (probability, value, classes) override
    them for the judged output, or by output name if they are dicts.

    The gate judges by the model's own loss if it has a formula for it. `quantile` names the level of a quantile loss that the
    export does not recognize. `class_weight` is that of `fit`, for the judged output. The compiled optimizer trains the dense
    weights. `batch_size` converts the steps of its schedule to rows.

    The graph is compared with Keras on `rows` random rows, and the result is printed if `verbose` is set. If rounding puts a
    unit on the other side of a ReLU, the comparison is repeated on fewer rows.

    Raises InvalidError for a model that a graph file cannot represent. The error names the layer, the reason and a remedy.
    """
    if rows < 2:
        raise InvalidError(f"rows={rows} (compare 2 rows or more)")
    fresh = drops_vectors(embeddings)
    if batch_size < 1:
        raise InvalidError(f"batch_size={batch_size} (give 1 or more rows)")
    check_model(model)
    check_own_objective(model, loss)
    made = read(model, features, example, stays_table=lambda layer, column: fresh or column.name in (values or {}))
    read_outputs(made, judge, loss, label, prediction, class_weight)
    if quantile is not None:
        judged = made.outputs[0]
        judged.objective = quantile_objective(judged.name, judged.label, judged.loss.name, judged.objective, quantile)
    if example is not None:
        drop_non_finite_rows(made)
    find_lookups(made)
    attach_values(made, values or {})
    if trained is None:
        trained = not fresh and is_trained(made)
    if example is not None and not fresh:
        keep_own_ids(made, trained)
    check_tables(made, trained, fresh)
    add_padding_rows(made)
    choose_list_ends(made, padding, truncating)
    weights = weight_parts({name: array(v) for name, v in made.parameters.items()}, stored_rows(made.tables))

    # A GPU would round products to TF32, which exceeds the tolerances of the checks.
    with tf.device("/CPU:0"), in_float32(made) as mixed:
        graph = trace(made)
        if mixed:
            refuse_float16(graph)
        manifest = {
            "name": model.name,
            "made": {"tidemill": __version__, "keras": keras.__version__, "tensorflow": tf.__version__},
            **describe(made, graph),
        }
        probe = Probe(made)
        probe.check_predictions()
        manifest |= optional(compares_rows=probe.compares_rows(), trained=bool(trained))
        empty_lists = probe.takes_empty_lists()
        manifest["check"] = check(made, graph, rows, seed, empty_lists, row_by_row=format_of(manifest) == 1)
        parts = {"graph.pb": graph.definition, **weights}
        if example is not None:
            compare_with_own_model(made, manifest, parts)
    add_notes(made, empty_lists)
    manifest |= optional(optimizer=describe_optimizer(made, trained, batch_size))

    exported = write(path, manifest, parts, made.notes)
    if verbose:
        print(exported)
    return exported


def add_notes(made: Reading, empty_lists: bool) -> None:
    """Notes the parts of the model's training that a job does not take over."""
    if not empty_lists:
        made.notes.append(
            "The model's output is not finite for a list without ids, such as a new user's history: "
            "divide by the number of ids with keras.ops.divide_no_nan."
        )
    for source in made.sources:
        if source.inspected and source.padded and source.positions == (1,):
            made.notes.append(f"The model masks id 0 of input {source.name!r}. The job does so only if the feature is a list.")
    for method in own_methods(made.original):
        made.notes.append(f"The model's own {method} is not exported: the job trains with the losses of compile.")
    made.notes += unknown_loss_notes(made.outputs[0].objective)
