"""Helpers of the PyTorch tests. Worker runs a graph file from its bytes alone, as docs/format/graph.md describes."""

from __future__ import annotations

import os
import pathlib
from collections.abc import Callable, Mapping
from typing import Any

import numpy as np
import pytest

os.environ.setdefault("TF_CPP_MIN_LOG_LEVEL", "2")
if not os.environ.get("TIDEMILL_REQUIRE_TORCH"):
    pytest.importorskip("torch", reason="the export needs PyTorch: pip install './python[torch]'")
    pytest.importorskip("tensorflow", reason="the export needs TensorFlow: pip install './python[torch]'")

import tensorflow as tf
import torch
from torch import nn

from tidemill._graphfile import replay
from tidemill._graphfile.file import unpack
from tidemill.torch import export

__all__ = ["LOGITS", "Worker", "module", "nn", "torch"]

torch.set_num_threads(1)  # its threads spin while they wait, which is slow on a busy machine

LOGITS = nn.BCEWithLogitsLoss()


def module(forward: Callable[..., Any], **parts: Any) -> Any:
    """Returns a model with some layers, which `forward` gets as its first argument. Embeddings begin with small rows."""
    model = type("Model", (nn.Module,), {"forward": forward})()
    for name, part in parts.items():
        setattr(model, name, part)
        if isinstance(part, (nn.Embedding, nn.EmbeddingBag)) and part.weight.requires_grad:
            part.weight.data *= 0.3
    return model


class Worker:
    """Exports a model, and evaluates the file. Each embedding's rows belong to one table, which has its name."""

    def __init__(self, model: Any, folder: pathlib.Path, example: Any, **options: Any) -> None:
        self.model = model
        self.exported = export(model, folder / "m.graph", example=example, **({"loss": LOGITS, "verbose": False} | options))
        self.manifest, self.parts = unpack((folder / "m.graph").read_bytes())
        self.notes = " ".join(self.exported.notes)

    def inputs(self, kind: str) -> list[dict[str, Any]]:
        return [one for one in self.manifest["inputs"] if one["kind"] == kind]

    def run(self, fetches: list[str], columns: Mapping[str, Any]) -> list[Any]:
        """Evaluates tensors. `columns` holds the model's inputs, and others under keys such as `label` and `known bought`."""
        n = len(next(iter(columns.values())))
        columns = {"weight": torch.ones(n), **columns}
        feeds = {}
        flat = np.frombuffer(self.parts.get("parameters.bin", b""), "<f4")
        for p in self.manifest["parameters"]:
            values, flat = np.split(flat, [int(np.prod(p["shape"]))])
            feeds[p["tensor"]] = values.reshape(p["shape"])
        for one in self.manifest["inputs"]:
            x = columns.get(f"{one['kind']} {one.get('name', '')}".strip())
            if one["kind"] == "numbers":
                name = one["features"][0]
                x = columns[name.removesuffix(".rest").removesuffix("[0]")]
                x = x - x.float().to(x.dtype) if name.endswith(".rest") else x
            elif one["kind"] == "present":
                x = columns[one["feature"]] != 0
            elif one["kind"] == "rows":
                ids = columns[one["feature"]]
                x = self.model.get_submodule(one["table"]).weight[ids] * ((ids != 0)[..., None] if ids.dim() > 1 else 1)
            if x is not None:
                feeds[one["tensor"]] = x.detach().numpy()
        with replay.session_of(tf.compat.v1.GraphDef.FromString(self.parts["graph.pb"])) as session:
            return list(session.run(fetches, feeds))

    def assert_gradients(self, columns: Mapping[str, Any], loss: Any) -> None:
        """Asserts that the file's gradients for some rows are those of a loss that PyTorch has computed."""
        owners = [*(p for p in self.manifest["parameters"] if "gradient" in p), *self.inputs("rows")]
        got = {name: torch.zeros_like(p) for name, p in self.model.named_parameters()}
        for one, values in zip(owners, self.run([one["gradient"] for one in owners], columns), strict=True):
            gradient = torch.tensor(values)
            if one["kind"] == "rows":
                ids = columns[one["feature"]]
                present = (ids != 0) | (ids.dim() == 1)
                got[f"{one['table']}.weight"].index_add_(0, ids[present], gradient[present])
            elif one["name"].endswith("/padding_row"):
                got[one["name"].replace("/padding_row", ".weight")][0] += gradient
            else:
                got[one["name"]] += gradient
        wanted = torch.autograd.grad(loss, list(self.model.parameters()))
        assert any(want.any() for want in wanted)
        for (name, gradient), want in zip(got.items(), wanted, strict=True):
            np.testing.assert_allclose(gradient, want, rtol=1e-4, atol=1e-6 + 1e-5 * float(want.abs().max()), err_msg=name)
