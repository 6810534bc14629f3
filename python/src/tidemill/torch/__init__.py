"""PyTorch models for Tidemill.

    import tidemill.torch

    tidemill.torch.export(model, "ratings.graph", loss=nn.BCEWithLogitsLoss(), example={"user": users, "item": items})
    client.submit({..., "architecture": {"kind": "graph", "file": "ratings.graph"}})
    tidemill.torch.load_weights(model, tidemill.load_snapshot("data"), values, example=example)

`export` records the forward and the backward pass of a torch.nn.Module, and writes them as a graph file
(docs/format/graph.md). `load_weights` copies the trained weights back into the model. Both need the extra `torch`. Nodes
compute the graph with TensorFlow's library, and need neither Python nor PyTorch.
"""

try:
    import tensorflow as _tensorflow  # noqa: F401
    import torch as _torch  # noqa: F401
except ModuleNotFoundError as e:
    raise ModuleNotFoundError(
        f"tidemill.torch needs PyTorch and TensorFlow: pip install 'tidemill[torch]' ({e})", name=e.name
    ) from e

from .._graphfile.exported import Exported
from ._export import export
from ._load import load_weights

__all__ = ["Exported", "export", "load_weights"]
