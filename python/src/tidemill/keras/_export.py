"""Exports a Keras model as a graph file."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping
from typing import Any

import keras
import tensorflow as tf

from .._graphfile import Choice, Features, Values, optional, refuse
from .._graphfile import optimizer as training
from .._graphfile.compare import complete
from .._graphfile.exported import Exported, weight_parts, write
from .._graphfile.file import format_of
from .._graphfile.losses import own_loss_member
from .._graphfile.text import Texts, tokenize
from .._graphfile.values import drops_vectors
from .._version import __version__
from ..errors import InvalidError
from ._check import check
from ._lookups import find_lookups
from ._manifest import describe
from ._model import Reading, array, check_model
from ._optimizer import read_training
from ._outputs import own_methods, read_losses, read_outputs
from ._own_model import choose_list_ends, drop_non_finite_rows, raw_rows
from ._precision import in_float32, refuse_float16
from ._probe import Probe, add_padding_rows
from ._read import read
from ._tables import attach_values, check_tables, keep_own_ids, stored_rows
from ._trace import trace
from ._training import has_initial_rows, has_new_layers, has_trained_layers, was_fitted_with_weights
from ._whole_loss import of_compute_loss, of_user, read_objective


def export(
    model: Any,
    path: str | os.PathLike[str],
    *,
    example: Any = None,
    targets: Any = None,
    objective: Callable[[Any, Any], Any] | None = None,
    likelihood: bool = False,
    tokenizer: Any = None,
    features: Features | None = None,
    values: Values | None = None,
    embeddings: str | None = None,
    trained: bool | None = None,
    judge: str | None = None,
    label: Choice = None,
    loss: Any = None,
    prediction: Choice = None,
    class_weight: Mapping[int, float] | None = None,
    padding: Choice = None,
    truncating: Choice = None,
    batch_size: int | None = None,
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

    `tokenizer`, of the BERT family, turns the example's columns of texts into ids, and the job then reads raw text.

    A job offers the weights of a trained model as its first version. The export detects training from the optimizer's steps
    and from biases and statistics that have changed. A model with `embeddings="fresh"` is not trained, and one with new
    layers on trained ones is fine-tuned. `trained` overrides that.

    A model may have several outputs, each with a loss or None, and `loss_weights`. The gate judges the output `judge`, by
    default the first one with a loss. `loss` replaces the compiled losses. The label's type and the kind of prediction are
    inferred from the loss. `label` (binary, regression, multiclass) and `prediction` (probability, value, classes) override
    them for the judged output, or by output name if they are dicts.

    `targets` holds the labels of the example, as for `fit`. It is needed for labels of several numbers that do not have the
    output's shape, and for an autoencoder, whose targets are its example. A model's own `compute_loss` is its loss.
    `objective(outputs, columns)` replaces both. It gets what the model returns and the example's columns of numbers by name, and
    returns a loss for each row or one for the batch.

    The gate judges by the model's loss. If the job has no formula for it, the outputs are served as they are. Such a loss must
    not be negative, unless `likelihood` says that it is a negative log-likelihood. `class_weight` is that of `fit`, for the
    judged output. The compiled optimizer trains the dense weights. `batch_size` is the number of rows in a step; by default it
    is 32 for fine-tuning and for a schedule, and otherwise the job's.

    The graph is compared with Keras on `rows` random rows, and on empty lists, missing values, large integers and the boundaries
    of buckets. The result is printed if `verbose` is set. If rounding puts a unit on the other side of a ReLU, the comparison is
    repeated on fewer rows.

    Raises InvalidError for a model that a graph file cannot represent. The error names the layer, the reason and a remedy.
    """
    if rows < 2:
        raise InvalidError(f"rows={rows} (compare 2 rows or more)")
    fresh = drops_vectors(embeddings)
    training.check_batch_size(batch_size)
    check_model(model)
    texts = tokenize(example, tokenizer)
    values = texts.values(values)
    made = read(model, features, texts.example, stays_table=lambda layer, column: fresh or column.name in values)
    read_outputs(made)
    if objective is not None:
        if any(x is not None for x in (loss, label, prediction, class_weight)):
            raise refuse("objective replaces loss, label, prediction and class_weight", "leave them out")
        read_objective(made, of_user(made, objective, texts.example, targets), "the objective", judge)
    elif loss is None and "compute_loss" in own_methods(model):
        function, adds_penalties = of_compute_loss(made, targets)
        read_objective(made, function, "compute_loss", judge, adds_penalties)
    else:
        read_losses(made, loss, targets, judge, label, prediction, class_weight)
        check_class_weight(made, class_weight)
    if example is not None:
        drop_non_finite_rows(made)
    find_lookups(made)
    attach_values(made, values)
    stage = stage_of(made, fresh, trained)
    if trained is None:
        trained = not fresh and has_trained_layers(made, trainable=True)
    if example is not None and not fresh:
        keep_own_ids(made, trained)
    check_tables(made, trained, fresh)
    add_padding_rows(made)
    mark_texts(made, texts)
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
        manifest |= optional(compares_rows=probe.compares_rows(), trained=stage is training.Stage.TRAINED)
        row_by_row = format_of(manifest) == 1
        notes = training.describe(manifest, read_training(made, stage), stage, batch_size)
        manifest["check"], least_loss = check(made, graph, rows, seed, probe.takes_empty_lists(), row_by_row)
        if made.given:
            manifest["own_loss"] = own_loss_member(graph.fetches["own_loss", None], least_loss, likelihood)
        parts = {"graph.pb": graph.definition, **weights, **texts.parts()}
        made.notes += complete(manifest, parts, raw_rows(made), "lookups of one input must agree on their mask_token")
    exported = write(path, manifest, parts, made.notes + further_notes(made) + notes)
    if verbose:
        print(exported)
    return exported


def check_class_weight(made: Reading, class_weight: Mapping[int, float] | None) -> None:
    """Refuses a model that may have been fitted with class weights. Keras takes them only for a single output."""
    model, has_classes = made.original, [output.label in ("binary", "multiclass") for output in made.outputs] == [True]
    if class_weight is None and has_classes and was_fitted_with_weights(model):
        raise refuse(
            f"model {model.name!r} was fitted with class_weight or sample_weight, and a job without them would change its scores",
            "give the same class_weight=; or give class_weight={} if the job has a column of weights, or is to do without",
        )


def stage_of(made: Reading, fresh: bool, trained: bool | None) -> training.Stage:
    has_new = has_new_layers(made)
    has_vectors = any(table.values is not None and not has_initial_rows(table.layer) for table in made.tables)
    has_own = has_trained_layers(made, trainable=True)
    has_base = has_new and (has_trained_layers(made, trainable=False) or (has_vectors and not made.vocabularies))
    return training.stage_of(not fresh and (has_own or has_base), has_new, trained)


def mark_texts(made: Reading, texts: Texts) -> None:
    for source in (source for source in made.sources if source.name in texts.names):
        if texts.padding:
            raise refuse(f"the tokenizer pads with id {texts.padding}, and Keras with 0", "use a tokenizer that pads with 0")
        source.is_text = True


def further_notes(made: Reading) -> list[str]:
    """Returns notes on the parts of the model that a job does not take over."""
    masked = [source.name for source in made.sources if source.inspected and source.padded and source.positions == (1,)]
    notes = [f"The model masks id 0 of input {name!r}. The job does so only if the feature is a list." for name in masked]
    methods = [name for name in own_methods(made.original) if name == "train_step" or not made.objective]
    return notes + [f"The model's own {name} is not exported: the job trains with the given loss." for name in methods]
