"""Trains and serves PyTorch models with the engine tensorflow, and loads their weights back."""

from __future__ import annotations

import copy
import dataclasses
import pathlib
import time
from collections.abc import Callable
from typing import Any

import numpy as np
import pytest
import torch_models as models
from conftest import with_engine
from torch_models import TWO_LOSSES, VALUES, events, tensors
from torch_worker import LOGITS, torch

import tidemill
from tidemill.torch import export, load_weights

EXAMPLE = tensors(events(32))
PATIENCE = 240.0  # time limit for each wait, in seconds


@pytest.fixture(autouse=True)
def engine(binary: pathlib.Path) -> None:
    with_engine(binary)
    torch.manual_seed(1)


def run_job(client: tidemill.Client, topic: str, graph: Any, rows: Any, **settings: Any) -> None:
    client.produce(topic, rows, partitions=1)
    job = {"model": topic, "stream": {"topic": topic}, "label": {"column": "clicked"}, "architecture": graph.architecture}
    client.submit(job | settings, until_end=True).wait(timeout=PATIENCE)


def served(client: tidemill.Client, model: str, rows: Any, **options: Any) -> Any:
    end = time.monotonic() + PATIENCE
    while True:
        try:
            return client.predict(model, rows[list(EXAMPLE)], **options)
        except (tidemill.NotFoundError, tidemill.NotReadyError):
            assert time.monotonic() < end
            time.sleep(0.1)


def predicted(model: Any, rows: Any, output: str | None = None) -> Any:
    out = model.eval()(**tensors(rows))
    return (out[output] if output else out).sigmoid().detach().numpy()


@pytest.mark.parametrize(
    "build", [models.attention, models.recurrent, models.convolution, models.own_backward, models.normalized, models.two_labels]
)
def test_a_job_trains_as_pytorch_does(
    build: Callable[[], Any], node: tidemill.LocalNode, topic: str, tmp_path: pathlib.Path
) -> None:
    model, rows = build(), events(640)
    values = VALUES | {"user": [None, *VALUES["user"][1:]], "history": VALUES["item"]}
    losses: dict[str, Any] = TWO_LOSSES if build is models.two_labels else {"loss": LOGITS}
    graph = export(model, tmp_path / "m.graph", example=EXAMPLE, values=values, verbose=False, **losses)
    sgd = {"sgd": {"lr": 0.1}}
    train = {"round": 64, "first_batch": 64, "reduction": "mean"}
    run_job(node.client, topic, graph, rows, optimizer={"sparse": sgd, "dense": sgd}, train=train)
    loaded = copy.deepcopy(model)
    snapshot = dataclasses.replace(tidemill.load_snapshot(node.data_dir, job=topic), averages={})
    load_weights(loaded, snapshot, values, example=EXAMPLE)
    models.train(model, rows, torch.optim.SGD(model.parameters(), lr=0.1))
    for name, want in model.state_dict().items():
        if want.is_floating_point():
            np.testing.assert_allclose(loaded.state_dict()[name], want, atol=2e-5, err_msg=name)


def test_a_trained_model_serves_and_trains_on(node: tidemill.LocalNode, topic: str, tmp_path: pathlib.Path) -> None:
    model = models.two_labels()
    optimizer = torch.optim.Adam(model.parameters(), lr=0.02)
    models.train(model, events(3000, 2), optimizer)
    options: dict[str, Any] = {"example": EXAMPLE, "values": VALUES, "optimizer": optimizer, **TWO_LOSSES}
    graph = export(model, tmp_path / "m.graph", verbose=False, **options)
    assert (graph.trained, graph.outputs, graph.labels) == (True, ("clicked", "bought", "vector"), ("bought",))
    run_job(node.client, topic, graph, events(2000, 3))
    rows = events(100, 4)
    rows.loc[::7, "user"] = "stranger"
    first = served(node.client, topic, rows, version=1)
    for output in ("clicked", "bought"):
        np.testing.assert_allclose(np.ravel(first.outputs[output]), predicted(model, rows, output), atol=1e-6)
    np.testing.assert_allclose(served(node.client, topic, rows[:1], version=1), np.asarray(first)[:1], atol=1e-6)


def test_loaded_weights_predict_as_the_version(node: tidemill.LocalNode, topic: str, tmp_path: pathlib.Path) -> None:
    """The items begin anew, and the last of them never occurs. The users have a row for unknown values."""
    model, rows = models.normalized(dropout=0.2), events(4000)
    graph = export(model, tmp_path / "m.graph", loss=LOGITS, example=EXAMPLE, values={"user": VALUES["user"]}, verbose=False)
    unseen = VALUES["item"][-1]
    run_job(
        node.client, topic, graph, rows[[i != unseen and unseen not in h for i, h in zip(rows.item, rows.history, strict=True)]]
    )
    new = events(300, 5)
    new.loc[::7, "user"] = "stranger"
    answer = served(node.client, topic, new, version=served(node.client, topic, new).version)
    snapshot = tidemill.load_snapshot(node.data_dir, job=topic, number=node.client.explain(topic, answer.version).snapshot)
    before = copy.deepcopy(model.state_dict())
    with pytest.raises(tidemill.InvalidError, match="embedding 'items' has no values"):
        load_weights(model, snapshot, {"user": VALUES["user"]}, example=EXAMPLE)
    with pytest.raises(tidemill.InvalidError, match="give the model and the values of the export"):
        load_weights(models.convolution(), snapshot, VALUES, example=EXAMPLE)
    assert all(torch.equal(t, before[name]) for name, t in model.state_dict().items())
    load_weights(model, snapshot, VALUES, example=EXAMPLE)
    np.testing.assert_allclose(answer, predicted(model, new), atol=1e-5)
    assert ((np.asarray(answer) > 0.5) == new.clicked).mean() > 0.75
