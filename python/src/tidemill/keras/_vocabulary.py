"""Translates the layers that look up values into tables of the job, and into ops that a graph file allows."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

import keras
import numpy as np
import tensorflow as tf

from .._graphfile import refuse
from .._graphfile.values import UNKNOWN

LOOKUPS = (keras.layers.StringLookup, keras.layers.IntegerLookup, keras.layers.TextVectorization)

BAG_WORDS = 512
"""The number of words of a text that a TextVectorization counts, unless its output is a sequence."""

MAX_COMPARED = 10_000
"""The size of the largest vocabulary that a graph searches itself."""

MAX_CROSSED = 1 << 22


@dataclass
class Vocabulary:
    """The values of a lookup layer."""

    values: list[Any]  # the value of each index; UNKNOWN stands for all other values
    mask: Any  # the value of empty positions, or None
    mode: str  # the layer's output_mode
    depth: int  # the width of an encoded output
    weights: Any  # the factor for the count of each index in the mode tf_idf, otherwise None

    def index_of(self, value: Any) -> int:
        """Returns the layer's index for a value. It is -1 for a value that the layer drops or refuses."""
        if value == self.mask and self.mode != "int":
            return -1
        return next((self.values.index(v) for v in (value, UNKNOWN) if v in self.values), -1)


def read_vocabulary(layer: Any) -> Vocabulary:
    """Reads a layer of LOOKUPS. Raises InvalidError if a job cannot repeat it."""
    what = f"layer {layer.name!r}"
    if isinstance(layer, keras.layers.TextVectorization):
        check_text(layer)
        layer = layer._lookup_layer
    if layer.invert:
        raise refuse(f"{what} turns indices into values", "export the model without it: a job serves numbers")
    if layer.num_oov_indices > 1:
        raise refuse(f"{what} hashes unknown values into {layer.num_oov_indices} rows", "give it num_oov_indices=1")
    values = [np.asarray(v).item() for v in layer.get_vocabulary()]
    if layer.num_oov_indices:
        values[int(layer.mask_token is not None and layer.output_mode == "int")] = UNKNOWN
    depth = layer.max_tokens if layer.pad_to_max_tokens else len(values)
    weights = np.array(layer.idf_weights_const, np.float32) if layer.output_mode == "tf_idf" else None
    return Vocabulary(values, layer.mask_token, layer.output_mode, depth, weights)


def check_text(layer: Any) -> None:
    remedy = "prepare the text before it enters the topic, or in a column of the job, and give the layer its default settings"
    if callable(layer._standardize) or callable(layer._split):
        raise refuse(f"layer {layer.name!r} has a function of your own for text, which a job cannot run", remedy)
    if (layer._standardize, layer._split, layer._ngrams) != ("lower_and_strip_punctuation", "whitespace", None):
        raise refuse(f"layer {layer.name!r} does not standardize and split text in the default way, or makes n-grams", remedy)
    if layer._output_mode == "int" and not layer._output_sequence_length:
        raise refuse(f"layer {layer.name!r} gives sequences of any length", "give it an output_sequence_length")


def index_table(name: str, vocabulary: Vocabulary, is_text: bool) -> tuple[Any, list[Any]]:
    """Returns a frozen Embedding whose rows hold the lookup's index plus 1, and the value of each row. Row 0 is for empty
    positions."""
    v = vocabulary
    listed = {value: i for i, value in enumerate(v.values) if value != v.mask}
    empty = v.mask if v.mask is not None else "" if is_text else 0
    rows = np.array([v.index_of(empty), *listed.values()], np.float32)[:, None] + 1
    return keras.layers.Embedding(len(rows), 1, weights=[rows], trainable=False, name=name, dtype="float32"), [v.mask, *listed]


def search(vocabulary: Vocabulary, numbers: Any) -> Any:
    """Returns the index of each integer in a tensor, by comparing it with all values."""
    v = vocabulary
    known = {value: i for i, value in enumerate(v.values) if value != UNKNOWN}
    if v.mask is not None:
        known[v.mask] = v.index_of(v.mask)
    other = v.index_of(UNKNOWN)
    matches = tf.equal(tf.cast(numbers, tf.int64)[..., None], np.array(list(known), np.int64))
    return other + tf.reduce_sum(tf.cast(matches, tf.int32) * (np.array(list(known.values()), np.int32) - other), -1)


def cross(layer: Any, sizes: list[int], inputs: Any) -> Any:
    """Returns the bins of a HashedCrossing of two tensors of indices, from a constant that holds the bin of each pair."""
    with tf.init_scope():
        pairs = [tf.constant(x.ravel(), tf.int64) for x in np.indices(sizes)]
        bins = np.array(keras.layers.HashedCrossing(layer.num_bins)(pairs), np.int32)
    first, second = (tf.maximum(tf.cast(x, tf.int32), 0) for x in inputs)
    return tf.gather(bins, first * sizes[1] + second)


def encode(index: Any, mode: str, depth: int) -> Any:
    """Returns indices in an output_mode of Keras. An index of -1 is left out."""
    index = tf.cast(index, tf.int32)
    if mode == "int":
        return index
    if mode == "one_hot":
        return tf.one_hot(index[..., 0] if index.shape.rank > 1 and index.shape[-1] == 1 else index, depth)
    rows = tf.shape(index)[0]
    index = tf.reshape(index, [-1, index.shape[1:].num_elements()])
    cells = tf.where((index >= 0) & (index < depth), index + depth * tf.range(rows)[:, None], -1)
    counts = tf.reshape(tf.math.unsorted_segment_sum(tf.ones_like(cells, tf.float32), cells, rows * depth), [-1, depth])
    return tf.minimum(counts, 1.0) if mode == "multi_hot" else counts
