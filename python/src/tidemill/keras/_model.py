"""Inspects a Keras model's inputs and layers, and refuses those that a graph file cannot describe."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

import keras
import numpy as np
import numpy.typing as npt
import tensorflow as tf

from ..errors import InvalidError

Features = Mapping[str, str | Sequence[str]]


def refuse(what: str, remedy: str) -> InvalidError:
    return InvalidError(f"{what} ({remedy})")


@dataclass(eq=False)
class Source:
    """One input of the model."""

    name: str
    shape: tuple[int, ...]  # shape without the batch dimension
    dtype: str
    features: list[str]
    inspected: bool = False  # whether the model reads the shape of the input's ids, or compares them with 0
    padded: bool = False  # whether the model's id 0 stands for an empty position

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

    @property
    def frozen(self) -> bool:
        return not self.layer.embeddings.trainable or not self.layer.trainable

    @property
    def padding_row_name(self) -> str:
        return f"{self.name}/padding_row"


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
    width: int
    kind: str = "value"  # kind of prediction: probability, value or classes
    activation: str = "none"  # function that turns the output into a prediction: none, sigmoid or softmax
    loss: Any = None  # a keras.losses.Loss, or None for an output without a label
    loss_weight: float = 1.0
    label: str = ""  # binary, regression or multiclass
    one_hot: bool = False  # whether the loss expects one-hot labels instead of class numbers
    per_row: bool = True  # whether the loss gives a value for each row, instead of one for the batch


@dataclass
class Reading:
    """The properties of a Keras model that the export needs."""

    model: Any
    sources: list[Source]
    layers: list[Any]
    dropouts: list[Any] = field(default_factory=list)
    norms: list[Any] = field(default_factory=list)
    tables: list[Table] = field(default_factory=list)
    lookups: list[Lookup] = field(default_factory=list)  # in the order of a call of the model
    weights: dict[str, Any] = field(default_factory=dict)  # trainable dense variables, by parameter name
    statistics: dict[str, Any] = field(default_factory=dict)  # moving statistics, by parameter name
    outputs: list[Output] = field(default_factory=list)  # the judged output comes first
    notes: list[str] = field(default_factory=list)  # differences from Keras that the summary reports

    @property
    def labelled(self) -> list[Output]:
        return [o for o in self.outputs if o.loss is not None]

    @property
    def parameters(self) -> dict[str, Any]:
        return self.weights | self.statistics

    @property
    def functional(self) -> Any:
        return getattr(self.model, "_functional", None) or self.model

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
        packed = keras.tree.pack_sequence_as(self.functional._inputs_struct, list(inputs))
        found = self.model.stateless_call(trainable, before, packed, training=training, return_losses=training)
        changed = [(v, new) for v, old, new in zip(variables, before, found[1], strict=True) if new is not old]
        return Call(keras.tree.flatten(found[0]), changed, found[2] if training else [])


@dataclass
class Call:
    """The results of one call of a model."""

    outputs: list[Any]
    changed: list[tuple[Any, Any]]  # each variable that the call assigned, with its new value
    penalties: list[Any]  # the terms of regularizers and add_loss; empty in inference mode


def read(model: Any, features: Features | None) -> Reading:
    """Inspects a model's inputs and layers. Raises an InvalidError that names the layer, the reason and a remedy."""
    if keras.backend.backend() != "tensorflow":
        raise refuse(
            f"Keras uses the backend {keras.backend.backend()}",
            "set KERAS_BACKEND=tensorflow before building the model; graph files are TensorFlow graphs",
        )
    if not isinstance(model, keras.Model):
        raise refuse(f"a {type(model).__name__} is not a Keras model", "give a keras.Model")
    if not model.built or not getattr(model, "inputs", None):
        raise refuse(
            f"model {model.name!r} does not declare its inputs",
            "make it a functional or Sequential model that begins with keras.Input",
        )
    layers = list(model._flatten_layers(include_self=False, recursive=True))
    made = Reading(model, inputs(model, features or {}), layers)
    for layer in layers:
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
    return made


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
    names = [t.name for t in model.inputs]
    for given in features:
        if given not in names:
            raise refuse(f"features names an input {given!r} that the model does not have", f"it has {', '.join(names)}")
    for t in model.inputs:
        shape = tuple(t.shape[1:])
        if "string" in str(t.dtype):
            raise refuse(
                f"input {t.name!r} takes text",
                "remove text layers such as StringLookup: a feature's hash or vocabulary makes the ids",
            )
        if any(d is None for d in shape):
            raise refuse(f"input {t.name!r} has shape {(None, *shape)}", "give every dimension but the first a length")
        named = features.get(t.name, t.name)
        sources.append(Source(t.name, shape, str(t.dtype), [named] if isinstance(named, str) else [str(n) for n in named]))
    return sources
