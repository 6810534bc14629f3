"""Keras models for Tidemill.

    import tidemill.keras

    model.compile(optimizer="adam", loss="binary_crossentropy")
    tidemill.keras.export(model, "ratings.graph", example=rows)
    client.submit({..., "architecture": {"kind": "graph", "file": "ratings.graph"}})
    tidemill.keras.load_weights(model, tidemill.load_snapshot("data"), example=rows)

`export` writes a compiled Keras 3 model (TensorFlow backend) as a graph file (docs/format/graph.md). `load_weights` copies
the trained weights back into the model. Both need the extra `keras`. No other module imports Keras.
"""

try:
    import keras as _keras  # noqa: F401
    import tensorflow as _tensorflow  # noqa: F401
except ModuleNotFoundError as e:
    raise ModuleNotFoundError(
        f"tidemill.keras needs Keras and TensorFlow: pip install 'tidemill[keras]' ({e})", name=e.name
    ) from e

from .._graphfile.exported import Exported
from ._export import export
from ._load import load_weights

__all__ = ["Exported", "export", "load_weights"]
