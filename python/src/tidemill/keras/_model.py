"""Inspects a Keras model's inputs and layers, and refuses those that a graph file cannot describe."""

from __future__ import annotations

import contextlib
import math
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

import keras
import numpy as np
import numpy.typing as npt
import tensorflow as tf

from .._graphfile import Features, feature_names, refuse

GIVE_EXAMPLE = "give example=, with a few example rows of what model.predict takes"


@dataclass(eq=False)
class Source:
    """One input of the model."""

    name: str
    shape: tuple[int, ...]  # shape without the batch dimension
    dtype: str
    features: list[str]
    inspected: bool = False  # whether the model reads the shape of the input's ids, or compares them with 0
    padded: bool = False  # whether the model's id 0 stands for an empty position
    example: Any = None  # the example rows of the input's column, or None
    is_looked_up: bool = False  # whether the ids are a lookup layer's indices for the column's values
    padding: str | None = None  # the value of empty positions, if a lookup layer decides it
    splits_text: bool = False  # whether the ids are those of the words of a text
    keeps_last: bool = False  # whether a long list keeps its last ids instead of its first
    pads_front: bool = False  # whether the empty positions of a short list come before its ids
    is_text: bool = False  # whether the ids are those of a tokenizer
    is_target: bool = False  # whether only the objective gets the input; it then has example rows

    @property
    def is_list(self) -> bool:
        return self.splits_text or self.shape not in ((), (1,))

    @property
    def needs_presence(self) -> bool:
        """Whether the graph is told which positions hold an id."""
        return self.inspected or self.padded

    @property
    def positions(self) -> tuple[int, ...]:
        """The shape in which an example's ids are fed. A single id that can be absent is a list of length 1."""
        if self.needs_presence and not self.shape:
            return (1,)
        return self.shape


@dataclass(eq=False)
class Table:
    """An Embedding layer that looks up the ids of inputs. The job holds its rows, and feeds them to the graph."""

    layer: Any
    name: str
    sources: list[Source] = field(default_factory=list)
    values: Any = None  # a pyarrow array with the text of each row's value, or None if the rows are not exported
    padding_row: Any = None  # a variable with the row of empty positions, or None if they get zeros
    unknown: int | None = None  # the id of values outside the vocabulary, if there is one
    unknown_row: Any = None  # a variable with that id's row; the job's rows are differences from it

    @property
    def frozen(self) -> bool:
        return not self.layer.embeddings.trainable or not self.layer.trainable

    @property
    def padding_row_name(self) -> str:
        return f"{self.name}/padding_row"

    @property
    def unknown_row_name(self) -> str:
        return f"{self.name}/unknown_row"


@dataclass(frozen=True)
class Lookup:
    """One call of a table's layer."""

    table: Table
    source: Source


@dataclass(eq=False)
class Output:
    """One output of the model."""

    name: str
    index: int  # position among the model's flattened outputs
    shape: tuple[int, ...]  # of one row in the model
    kind: str = "value"  # kind of prediction: probability, value or classes
    activation: str = "none"  # function that turns the output into a prediction: none, sigmoid or softmax
    loss: Any = None  # a keras.losses.Loss, or None for an output without a label
    loss_weight: float = 1.0
    label: str = ""  # binary, regression or multiclass
    one_hot: bool = False  # whether the loss expects one-hot labels instead of class numbers
    is_sparse: bool = False  # whether it expects class numbers without a further axis
    per_row: bool = True  # whether the loss gives a value for each row, instead of one for the batch
    positive_labels: bool = False  # whether the loss is defined only for positive labels
    objective: dict[str, Any] = field(default_factory=dict)  # the formula of the loss; empty for log loss and squared error

    @property
    def width(self) -> int:
        return math.prod(self.shape)


@dataclass
class Objective:
    """A loss of all outputs and columns, which replaces the losses of single outputs."""

    losses: Callable[[Sequence[Any], Mapping[Source, Any]], Any]
    """Returns the loss of each row, [N], given the model's flattened outputs and a tensor for each source."""
    per_row: bool  # whether these are the rows' own losses, instead of that of the batch
    adds_penalties: bool = True  # whether training adds the terms of regularizers and add_loss


@dataclass
class Reading:
    """The properties of a Keras model that the export needs."""

    model: Any  # the user's model, or with example rows a layer that wraps it
    sources: list[Source]
    layers: list[Any]
    original: Any  # the user's model
    output_structure: Any  # its outputs as KerasTensors
    example: Any = None  # an Example, or None
    dense_embeddings: list[Any] = field(default_factory=list)  # Embedding layers that read inputs, but are no tables
    table_layers: list[Any] = field(default_factory=list)  # the Embedding layers that an example has shown to be tables
    unregularized: list[Any] = field(default_factory=list)  # the layers of tables whose regularizer is dropped
    vocabularies: dict[Any, list[Any]] = field(default_factory=dict)  # each row's value, by Embedding after a lookup layer
    dropouts: list[Any] = field(default_factory=list)
    norms: list[Any] = field(default_factory=list)
    tables: list[Table] = field(default_factory=list)
    lookups: list[Lookup] = field(default_factory=list)  # in the order of a call of the model
    weights: dict[str, Any] = field(default_factory=dict)  # trainable dense variables, by parameter name
    statistics: dict[str, Any] = field(default_factory=dict)  # moving statistics, by parameter name
    outputs: list[Output] = field(default_factory=list)  # the judged output comes first
    objective: Objective | None = None
    given: list[Output] = field(
        default_factory=list
    )  # the outputs that the judged loss reads, unless the job has a formula for it
    notes: list[str] = field(default_factory=list)  # differences from Keras that the summary reports

    @property
    def labelled(self) -> list[Output]:
        return [o for o in self.outputs if o.loss is not None]

    @property
    def parameters(self) -> dict[str, Any]:
        return self.weights | self.statistics

    def remedy(self, with_example: str) -> str:
        """Returns the remedy for a failure that random inputs can cause."""
        return (
            with_example
            if self.example is not None
            else f"if random numbers do not suit the model, {GIVE_EXAMPLE}; else {with_example}"
        )

    def norm_of(self, statistic: Any) -> Any:
        """Returns the BatchNormalization layer that owns a moving statistic."""
        return next(n for n in self.norms if statistic is n.moving_mean or statistic is n.moving_variance)

    def call(self, given: Mapping[int, Any], inputs: Sequence[Any], training: bool) -> Call:
        """Calls the model with one tensor per input, and leaves it unchanged. `given` overrides variables, keyed by id."""

        def value(v: Any) -> Any:
            return given[id(v)] if id(v) in given else tf.convert_to_tensor(v.value)

        variables = self.model.non_trainable_variables
        trainable = [value(v) for v in self.model.trainable_variables]
        before = [value(v) for v in variables]
        packed = [x for source, x in zip(self.sources, inputs, strict=True) if not source.is_target]
        if self.example is None:
            packed = keras.tree.pack_sequence_as(functional(self.model)._inputs_struct, packed)
        with contextlib.ExitStack() as stack:
            for layer in self.layers:
                if isinstance(layer, keras.layers.RNN):  # a graph file has no loops
                    stack.enter_context(overridden(layer, "unroll", True))
            for layer in self.unregularized:
                stack.enter_context(overridden(layer.embeddings, "regularizer", None))
            found = self.model.stateless_call(trainable, before, packed, training=training, return_losses=training)
        changed = [(v, new) for v, old, new in zip(variables, before, found[1], strict=True) if new is not old]
        has_penalties = training and (self.objective is None or self.objective.adds_penalties)
        return Call(keras.tree.flatten(found[0]), changed, found[2] if has_penalties else [], list(inputs))

    def objective_losses(self, given: Mapping[int, Any], call: Call) -> Any:
        """Returns the objective's loss for each row of a call, [N]. `given` is as in `call`."""
        assert self.objective is not None
        variables = [*self.model.variables, *self.original.metrics_variables]
        with keras.StatelessScope([(v, given[id(v)] if id(v) in given else tf.convert_to_tensor(v.value)) for v in variables]):
            return self.objective.losses(call.outputs, dict(zip(self.sources, call.inputs, strict=True)))


@dataclass
class Call:
    """The results of one call of a model."""

    outputs: list[Any]
    changed: list[tuple[Any, Any]]  # each variable that the call assigned, with its new value
    penalties: list[Any]  # the terms of regularizers and add_loss; empty in inference mode
    inputs: list[Any]  # a tensor for each source


@contextlib.contextmanager
def overridden(owner: Any, name: str, value: Any) -> Iterator[None]:
    """Temporarily gives an attribute another value."""
    before = getattr(owner, name)
    setattr(owner, name, value)
    try:
        yield
    finally:
        setattr(owner, name, before)


def functional(model: Any) -> Any:
    """Returns the functional model that declares a model's inputs and outputs, or None for a subclass with its own `call`."""
    inner = getattr(model, "_functional", None) or model
    return inner if isinstance(inner, keras.Function) else None


def check_model(model: Any) -> None:
    if keras.backend.backend() != "tensorflow":
        raise refuse(
            f"Keras uses the backend {keras.backend.backend()}",
            "set KERAS_BACKEND=tensorflow before building the model; graph files are TensorFlow graphs",
        )
    if not isinstance(model, keras.Model):
        raise refuse(f"a {type(model).__name__} is not a Keras model", "give a keras.Model")


def read_declared(model: Any, features: Features) -> Reading:
    """Reads a model whose keras.Input layers a job can feed as they are."""
    if not model.built or functional(model) is None:
        raise refuse(f"model {model.name!r} does not declare its inputs, as a functional or Sequential model does", GIVE_EXAMPLE)
    layers = list(model._flatten_layers(include_self=False, recursive=True))
    sources = inputs(model, features)
    for layer in layers:
        counts = isinstance(layer, keras.layers.CategoryEncoding) and layer.output_mode != "one_hot"
        if counts or isinstance(layer, (keras.layers.IntegerLookup, keras.layers.HashedCrossing)):
            raise refuse(f"layer {layer.name!r} is a {type(layer).__name__}, which random inputs do not suit", GIVE_EXAMPLE)
    return Reading(model, sources, layers, model, functional(model)._outputs_struct)


def inspect_layers(made: Reading) -> None:
    """Finds the layers that behave differently in training. Raises InvalidError with the layer, the reason and a remedy."""
    for layer in made.layers:
        if type(layer) is keras.layers.Dropout:
            if layer.noise_shape is not None:
                raise refuse(f"layer {layer.name!r} has a noise_shape", "use Dropout without it")
            if layer.rate >= 1:
                raise refuse(f"layer {layer.name!r} drops everything", "use a rate below 1")
            if layer.rate > 0:
                made.dropouts.append(layer)
        elif isinstance(layer, keras.layers.BatchNormalization):
            if type(layer) is not keras.layers.BatchNormalization or getattr(layer, "synchronized", False):
                raise refuse(
                    f"layer {layer.name!r} is a {type(layer).__name__}", "use keras.layers.BatchNormalization, not synchronized"
                )
            made.norms.append(layer)
        elif hasattr(layer, "_create_dropout_mask") and (layer.dropout or layer.recurrent_dropout):  # a recurrent cell
            made.dropouts.append(layer)


def name_parameters(made: Reading, excluded: Iterable[Any]) -> None:
    """Sets the weights and the statistics of `made` to the model's variables, except the `excluded` ones."""
    skipped = {id(v) for v in excluded}

    for v in made.model.trainable_variables:
        if id(v) in skipped:
            continue
        if str(v.dtype) != "float32":
            raise refuse(
                f"variable {v.path!r} is {v.dtype}", "parameters are float32: use the dtype policy float32 or mixed_float16"
            )
        if getattr(v, "constraint", None) is not None:
            raise refuse(
                f"variable {v.path!r} has a constraint",
                "remove it: the job's optimizer does not support constraints, but offers l2 and clip_norm",
            )
        made.weights[unused_name(v.path, made.parameters)] = v
    for norm in made.norms:
        if norm.trainable:
            for v in (norm.moving_mean, norm.moving_variance):
                made.statistics[unused_name(v.path, made.parameters)] = v


def unused_name(wanted: str, taken: Collection[str]) -> str:
    """Returns `wanted`, with the suffix _2, _3 and so on if it is taken."""
    name, k = wanted, 1
    while name in taken:
        k += 1
        name = f"{wanted}_{k}"
    return name


def array(variable: Any) -> npt.NDArray[np.float32]:
    """Returns a copy of the value of a variable or tensor."""
    return np.array(keras.ops.convert_to_numpy(variable), np.float32)


def inputs(model: Any, features: Features) -> list[Source]:
    sources: list[Source] = []
    named = feature_names([t.name for t in model.inputs], features)
    for t in model.inputs:
        shape = tuple(t.shape[1:])
        if "string" in str(t.dtype):
            raise refuse(f"input {t.name!r} takes text", f"to keep its StringLookup or TextVectorization, {GIVE_EXAMPLE}")
        if any(d is None for d in shape):
            raise refuse(
                f"input {t.name!r} has shape {(None, *shape)}", f"give every dimension but the first a length, or {GIVE_EXAMPLE}"
            )
        sources.append(Source(t.name, shape, str(t.dtype), named[t.name]))
    return sources
