"""The export's comparison with Keras accepts what rounding explains, and nothing else."""

from __future__ import annotations

import pathlib
from collections.abc import Callable
from typing import Any

import pytest
from keras_worker import L, compiled, keras, sigmoid, tf

import tidemill
from tidemill.keras import export


def differing_in_the_graph(change: Callable[[Any], Any]) -> Any:
    """Returns a model with many ReLUs. The graph applies `change` to their inputs, and Keras does not."""

    class Changed(L.Layer):  # type: ignore[misc]
        def call(self, x: Any) -> Any:
            return x if tf.executing_eagerly() else change(x)

        def compute_output_shape(self, shape: Any) -> Any:
            return shape

    keras.utils.set_random_seed(5)
    x = keras.Input((1,), name="x")
    return compiled(x, sigmoid(L.ReLU()(Changed()(L.Dense(16384)(x)))))


def scaling_the_gradient(factor: Callable[[Any], Any]) -> Callable[[Any], Any]:
    return lambda x: x + (factor(x) - 1) * (x - tf.stop_gradient(x))


def test_units_at_the_kink_of_a_relu(tmp_path: pathlib.Path) -> None:
    exported = export(differing_in_the_graph(lambda x: x + 1e-6), tmp_path / "m.graph", verbose=False)
    assert 2 <= exported.rows < 64


@pytest.mark.parametrize(
    "factor",
    [lambda _: 1.003, lambda x: tf.where(tf.range(tf.shape(x)[0])[:, None] == 40, 9.0, 1.0)],
    ids=["slightly wrong in all rows", "wrong in one row of a large batch"],
)
def test_wrong_gradients_are_refused(factor: Callable[[Any], Any], tmp_path: pathlib.Path) -> None:
    with pytest.raises(tidemill.InvalidError, match="gradients differ from Keras'"):
        export(differing_in_the_graph(scaling_the_gradient(factor)), tmp_path / "m.graph", verbose=False)
