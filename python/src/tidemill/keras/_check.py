"""Compares an exported graph with Keras on random rows."""

from __future__ import annotations

import operator
from typing import Any

import numpy as np
import tensorflow as tf

from .._graphfile import refuse, replay
from .._graphfile.replay import TOLERANCE, difference
from ._model import Reading, Table, array
from ._outputs import predicted, select_rows, targets
from ._reference import Batch, Reference, loss, random_batch
from ._trace import Graph, Key

Tensors = dict[str, Any]
"""Results by the name that an error message gives them."""

ROLES = {"gradient": "", "small_gradient": " with stored statistics"}

KINK_TOLERANCE = 0.01
"""The largest `rms_difference` of a gradient that rounding explains, when it puts a few units on the other side of a ReLU."""

SMALLER_BATCHES = (16, 8, 4, 4, 2, 2, 2, 2)
"""The numbers of rows to try after such a difference. A large model has a unit at the kink of its ReLU in most batches. That
becomes unlikely with fewer rows, whereas a fault remains."""


def check(made: Reading, graph: Graph, rows: int, seed: int, empty_lists: bool, row_by_row: bool) -> tuple[dict[str, Any], float]:
    """Returns the manifest's member `check`, and the lowest loss of a row. Raises InvalidError if the graph differs from Keras.

    With `row_by_row`, Keras computes each example's loss alone, which is what files of format 1 record."""
    rng = np.random.default_rng(seed)
    for size in (rows, *SMALLER_BATCHES):
        batch = random_batch(made, min(size, rows), rng, empty_lists)
        reference = Reference(made, rng)
        forward = keras_forward(reference, batch, row_by_row)
        backward = keras_backward(reference, batch, "gradient")
        if made.statistics:
            backward |= keras_backward(reference, batch, "small_gradient")
        got = by_graph(reference, graph, batch)
        # A gradient that is zero apart from rounding, such as that of a bias before a normalization layer, is compared on the
        # scale of the other gradients.
        least = max([1e-6, *(0.01 * float(np.abs(x).max()) for x in backward.values() if x.size)])
        losses = compare(made, "losses", got, forward, 1e-6)
        if not may_differ_at_kinks(got, backward, least):
            break
    gradient = compare(made, "gradients", got, backward, least)
    return {"rows": len(batch), "loss": losses, "gradient": gradient}, float(forward["the loss"].min())


def may_differ_at_kinks(got: Tensors, want: Tensors, least: float) -> bool:
    """Reports whether some gradients differ, but each by so little that the sides of a few ReLUs can explain it."""
    differing = [name for name, x in want.items() if difference(got[name], x, least) > TOLERANCE]
    return bool(differing) and all(rms_difference(got[name], want[name], least) <= KINK_TOLERANCE for name in differing)


def rms_difference(a: Any, b: Any, least: float) -> float:
    """Is like `difference`, with root mean squares in place of the largest values."""
    if np.isinf(difference(a, b, least)):
        return float("inf")
    return float(np.sqrt(np.mean(np.square(a - b)) / max(np.mean(np.square(b)), least**2)))


def compare(made: Reading, what: str, got: Tensors, want: Tensors, least: float) -> float:
    """Returns the largest difference, and refuses one above the tolerance."""
    largest, name = max(((difference(got[name], x, least), name) for name, x in want.items()), default=(0.0, ""))
    if not largest <= TOLERANCE:
        raise refuse(
            f"the graph's {what} differ from Keras' by {largest:.1e} of the largest, at {name}",
            made.remedy("a layer that behaves differently on each call can cause this; export the model without it"),
        )
    return largest


def require_finite(made: Reading, what: str, value: Any) -> None:
    if not np.isfinite(value).all():
        remedy = made.remedy("fix the loss or the initializers; training could not start")
        raise refuse(f"the {what} of the model is not finite on random rows", remedy)


def keras_forward(reference: Reference, batch: Batch, row_by_row: bool) -> Tensors:
    """Computes the predictions, and each example's loss for the judged output."""
    outputs = reference.made.outputs
    judged = outputs[0]
    call = reference.call(batch, training=False)
    found: Tensors = {f"output {o.name!r}": array(predicted(o, call.outputs[o.index])) for o in outputs}
    rows = len(batch)
    if reference.made.objective:
        each = reference.made.objective_losses(reference.values, call)
    elif row_by_row:
        label, tensor = targets(judged, tf.constant(batch.labels[judged])), call.outputs[judged.index]
        each = [judged.loss(label[i : i + 1], select_rows(operator.itemgetter(slice(i, i + 1)), tensor)) for i in range(rows)]
    else:
        each = [loss(judged, batch, call, np.float32(rows) * (np.arange(rows) == i)) for i in range(rows)]
    found["the loss"] = found["the loss of given outputs"] = np.array(each, np.float32)
    require_finite(reference.made, "loss", found["the loss"])
    return found


def keras_backward(reference: Reference, batch: Batch, role: str) -> Tensors:
    """Computes the gradients of one of the ROLES, and the moving statistics after the batch."""
    made = reference.made
    variables = {f"variable {name!r}": v for name, v in made.weights.items()}
    variables |= {rows_name(table): table.layer.embeddings for table in made.tables}
    watched = {name: reference.values[id(v)] for name, v in variables.items()}
    with tf.GradientTape() as tape:
        tape.watch(watched)
        call = reference.call(batch, training=True, stored=role == "small_gradient")
        total = reference.objective(batch, call)
    require_finite(made, "training loss", total)
    gradients = {name: g for name, g in tape.gradient(total, watched).items() if g is not None}
    for table in made.tables:
        if rows_name(table) not in gradients:
            continue
        rows = array(tf.gather(tf.convert_to_tensor(gradients[rows_name(table)]), compared_ids(table, batch)))
        if table.unknown_row_name in made.weights:  # the graph adds this row to all others
            gradients[f"variable {table.unknown_row_name!r}"] = rows[0 if table.unknown == 0 else 1 :].sum(axis=0)
        if any(source.padded for source in table.sources) and (table.values is None or table.frozen or table.unknown == 0):
            rows[0] = 0  # the job does not train the row of empty positions
        gradients[rows_name(table)] = rows
    found = {name + ROLES[role]: array(tf.convert_to_tensor(g)) for name, g in gradients.items()}
    changed = {id(v): new for v, new in call.changed}
    return found | {f"statistic {name!r}": array(changed[id(v)]) for name, v in made.statistics.items() if id(v) in changed}


def rows_name(table: Table) -> str:
    return f"the rows of table {table.name!r}"


def compared_ids(table: Table, batch: Batch) -> Any:
    """Returns 0 and the ids that a batch looks up in a table, in ascending order. Other rows have no gradient."""
    return np.unique(np.concatenate([[0], *(batch.inputs[source].ravel() for source in table.sources)])).astype(np.int64)


def by_graph(reference: Reference, graph: Graph, batch: Batch) -> Tensors:
    """Computes predictions, losses and gradients with the exported graph, feeding it as a worker does."""
    made = reference.made
    feeds = {tensor: fed_value(reference, batch, key) for key, tensor in graph.feeds.items() if key[0] != "given"}
    with replay.session_of(tf.compat.v1.GraphDef.FromString(graph.definition)) as session:
        if made.given:
            feeds |= session.run({graph.feeds["given", o]: graph.fetches["prediction", o] for o in made.given}, feeds)
        fetched = session.run(graph.fetches, feeds)
    found: Tensors = {f"output {o.name!r}": fetched["prediction", o] for o in made.outputs}
    found["the loss"] = fetched["loss", None]
    found["the loss of given outputs"] = fetched.get(("own_loss", None), found["the loss"])
    for name, v in made.statistics.items():
        kept = float(made.norm_of(v).momentum) * array(reference.values[id(v)])
        found[f"statistic {name!r}"] = kept + fetched["contribution", name]
    for role in ROLES if made.statistics else ["gradient"]:
        for name in made.weights:
            found[f"variable {name!r}{ROLES[role]}"] = fetched[role, ("parameter", name)]
        for table in made.tables:
            found[rows_name(table) + ROLES[role]] = table_gradient(made, table, batch, fetched, role)
    return found


def fed_value(reference: Reference, batch: Batch, key: Key) -> Any:
    made = reference.made
    kind, subject = key
    if kind == "parameter":
        return array(reference.values[id(made.parameters[subject])])
    if kind == "present":
        return batch.inputs[subject].reshape(-1, *subject.positions) != 0
    if kind == "rows":
        lookup = made.lookups[subject]
        ids = batch.inputs[lookup.source].astype(np.int64).reshape(-1, *lookup.source.positions)
        rows = array(tf.gather(reference.values[id(lookup.table.layer.embeddings)], ids)) - reference.unknown_row(lookup.table)
        if lookup.source.padded:
            rows[ids == 0] = 0
        return rows
    if kind in ("weight", "keys"):
        return getattr(batch, kind)
    return {"input": batch.inputs, "label": batch.labels, "known": batch.known}[kind][subject]  # type: ignore[index]


def table_gradient(made: Reading, table: Table, batch: Batch, fetched: dict[Key, Any], role: str) -> Any:
    """Returns the gradient of a table's compared rows: the sum over the positions that hold an id, and over the padding row."""
    compared = compared_ids(table, batch)
    total = np.zeros((len(compared), table.layer.output_dim), np.float32)
    for i, lookup in enumerate(made.lookups):
        if lookup.table is table:
            ids = batch.inputs[lookup.source].astype(np.int64).reshape(-1)
            present = ids > 0 if lookup.source.padded else np.ones(len(ids), bool)
            gradient = fetched[role, ("rows", i)].reshape(len(ids), -1)
            np.add.at(total, np.searchsorted(compared, ids[present]), gradient[present])
    total[0] += fetched.get((role, ("parameter", table.padding_row_name)), 0)
    return total
