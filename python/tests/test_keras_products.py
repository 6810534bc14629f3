"""Products with a matrix of weights are exported as plain matrix products. The export compares their values with Keras."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from keras_worker import L, compiled, keras, sigmoid, tf

from tidemill._graphfile.file import unpack
from tidemill.keras import export


class Mixing(L.Layer):  # type: ignore[misc]
    """Multiplies its input with a square matrix of weights in a given way."""

    def __init__(self, product: Callable[[Any, Any], Any]) -> None:
        super().__init__()
        self.product = product
        self.w = self.add_weight(shape=(4, 4))

    def call(self, x: Any) -> Any:
        return self.product(x, tf.convert_to_tensor(self.w))


def batched_products(layer: Callable[[Any], Any], folder: Path) -> int:
    """Exports a model that applies a layer to sequences, and counts the batched products in its graph."""
    keras.utils.set_random_seed(5)
    tags = keras.Input((4,), name="tags", dtype="int32")
    export(compiled(tags, sigmoid(L.Flatten()(layer(L.Embedding(30, 4)(tags))))), folder / "m.graph", verbose=False)
    _, parts = unpack((folder / "m.graph").read_bytes())
    return sum(n.op == "BatchMatMulV2" for n in tf.compat.v1.GraphDef.FromString(parts["graph.pb"]).node)


@pytest.mark.parametrize(
    "layer",
    [
        pytest.param(lambda x: L.Dense(3)(x), id="dense"),
        pytest.param(lambda x: L.MultiHeadAttention(2, 3)(x, x), id="attention"),
        pytest.param(lambda x: L.Dense(3)(L.Reshape((2, 2, 4))(x)), id="four axes"),
        pytest.param(lambda x: Mixing(lambda x, w: tf.matmul(x, w, transpose_b=True))(x), id="transposed weights"),
    ],
)
def test_products_with_weights_are_plain(layer: Callable[[Any], Any], tmp_path: Path) -> None:
    assert batched_products(layer, tmp_path) == 0


@pytest.mark.parametrize(
    "product",
    [
        pytest.param(lambda x, w: tf.matmul(w, x), id="weights first"),
        pytest.param(lambda x, w: tf.matmul(x, w, transpose_a=True), id="transposed sequence"),
    ],
)
def test_other_products_stay_batched(product: Callable[[Any, Any], Any], tmp_path: Path) -> None:
    assert batched_products(lambda x: Mixing(product)(x), tmp_path) > 0
