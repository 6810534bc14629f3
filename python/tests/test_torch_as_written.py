"""Checks that a PyTorch model keeps its own loss, optimizer and inputs."""

from __future__ import annotations

import copy
import json
import pathlib
import zipfile
from collections.abc import Callable
from typing import Any

import numpy as np
import pandas as pd
import pytest
from conftest import with_engine
from torch_worker import LOGITS, module, nn, torch

import tidemill
from tidemill.torch import export, load_weights

PATIENCE = 240.0
SCHEDULERS = torch.optim.lr_scheduler


@pytest.fixture(autouse=True)
def seeded() -> None:
    torch.manual_seed(1)


@pytest.fixture
def run(binary: pathlib.Path, client: tidemill.Client, topic: str, tmp_path: pathlib.Path) -> Callable[..., Any]:
    """Returns a function that exports a model, trains it on rows, and returns the job's status."""
    with_engine(binary)

    def train(model: Any, rows: pd.DataFrame, keys: dict[str, Any] | None = None, **options: Any) -> Any:
        graph = export(model, tmp_path / "m.graph", verbose=False, **options)
        client.produce(topic, rows, partitions=1)
        job = {"model": topic, "stream": {"topic": topic}, "architecture": graph.architecture} | (keys or {})
        status = client.submit(job, until_end=True).wait(timeout=PATIENCE)
        while status.champion and not client.loaded(topic, status.champion):
            pass
        return status

    return train


def manifest_of(model: Any, folder: pathlib.Path, **options: Any) -> Any:
    export(model, folder / "m.graph", verbose=False, **({"example": torch.randn(16, 4)} | options))
    return json.loads(zipfile.ZipFile(folder / "m.graph").read("manifest.json"))


def mlp(outputs: int = 1) -> Any:
    return nn.Sequential(nn.Linear(4, 16), nn.Tanh(), nn.Linear(16, outputs))


def numbers(n: int, **labels: Callable[[Any], Any]) -> Any:
    x = torch.randn(n, 4)
    return pd.DataFrame({"input": x.tolist()} | {name: label(x).tolist() for name, label in labels.items()})


def adam(model: Any, rate: float = 0.01) -> Any:
    return torch.optim.Adam(model.parameters(), rate)


Y = {"label": {"column": "y"}}


def test_a_label_of_several_numbers_is_learned_and_evaluated(run: Any, client: tidemill.Client, topic: str) -> None:
    model, rows = mlp(3), numbers(4000, y=lambda x: x[:, :3] * 2 + 5)
    rows.loc[::100, "y"] = None
    status = run(model, rows, Y, loss=nn.MSELoss(), example=torch.randn(16, 4), optimizer=adam(model))
    assert (status.examples, status.bad_rows) == (3960, 0)
    test = numbers(500, y=lambda x: x[:, :3] * 2 + 5)
    predicted, labels = np.asarray(client.predict(topic, test[["input"]])), np.array(test["y"].tolist())
    measured = client.evaluate(topic, test)
    assert measured.loss == pytest.approx(((predicted - labels) ** 2).mean(), rel=1e-4)
    assert measured.baseline_loss == pytest.approx(labels.var(axis=0).mean(), rel=0.01)  # each request has its own constant
    assert np.float64(measured.loss) < labels.var(axis=0).mean() / 5


def test_an_autoencoder_needs_no_label(run: Any) -> None:
    model, x = mlp(4), torch.randn(16, 4)
    assert run(model, numbers(3000), loss=nn.MSELoss(), example=x, targets=x, optimizer=adam(model)).champion


def test_a_likelihood_may_be_negative(run: Any, tmp_path: pathlib.Path) -> None:
    def gaussian(out: Any, y: Any) -> Any:
        return out[:, 1] - 3 + ((y - out[:, 0]) / out[:, 1].exp()) ** 2 / 2

    model = mlp(2)
    with pytest.raises(tidemill.InvalidError, match="likelihood=True"):
        manifest_of(model, tmp_path, loss=gaussian)
    rows = numbers(4000, y=lambda x: x[:, 0] + 0.1 * torch.randn(len(x)))
    assert run(model, rows, Y, loss=gaussian, likelihood=True, example=torch.randn(16, 4), optimizer=adam(model)).champion


def test_scores_of_a_chosen_and_another_item_serve(run: Any) -> None:
    """Separate constants for the two scores would have no loss at all."""
    model = module(lambda m, good, other: {"good": m.items(good)[:, 0], "other": m.items(other)[:, 0]}, items=nn.Embedding(20, 1))
    pairs = torch.randint(20, (3000, 2)).sort().values.numpy()
    rows = pd.DataFrame({"good": pairs[:, 1], "other": pairs[:, 0]})
    options = {"example": rows[:64], "embeddings": "fresh"}
    assert run(model, rows, objective=lambda out, _: nn.functional.softplus(out["other"] - out["good"]), **options).champion


def test_a_loss_that_compares_rows_is_judged_on_a_slow_stream(
    binary: pathlib.Path, client: tidemill.Client, topic: str, tmp_path: pathlib.Path
) -> None:
    with_engine(binary)

    def listwise(out: Any, rows: Any) -> Any:
        return -(rows["y"].softmax(0) * out[:, 0].log_softmax(0)).sum()

    model, rows = mlp(), numbers(3000, y=lambda x: 3 * x[:, 0])
    graph = export(model, tmp_path / "m.graph", example=rows[:32], objective=listwise, optimizer=adam(model), verbose=False)
    client.produce(topic, rows[:1], partitions=1)
    job = {"model": topic, "stream": {"topic": topic}, "architecture": graph.architecture, "train": {"snapshot": {"every": "1s"}}}
    running = client.submit(job)
    for i in range(1, len(rows)):
        client.produce(topic, rows[i : i + 1])
        if i % 100 == 0 and running.status().champion:
            break
    assert running.wait(champion=1, timeout=30).champion
    running.cancel()


def test_groups_decay_schedule_and_frozen_layers_train_as_in_pytorch(run: Any, node: tidemill.LocalNode, topic: str) -> None:
    model = nn.Sequential(nn.Linear(4, 8), nn.Tanh(), nn.Linear(8, 8), nn.Tanh(), nn.Linear(8, 1))
    groups = [{"params": model[2].parameters(), "lr": 0.002}, {"params": [model[4].weight]}]
    optimizer = torch.optim.AdamW([*groups, {"params": [model[4].bias], "weight_decay": 0}], 0.02, weight_decay=0.5)
    scheduler = SCHEDULERS.LambdaLR(optimizer, lambda step: min(step / 5, max(0.2, 1.5 - step / 10)))
    rows = numbers(640, y=lambda x: x[:, 0] > 0)
    options = {"loss": LOGITS, "example": torch.randn(16, 4), "optimizer": optimizer, "scheduler": scheduler, "batch_size": 32}
    run(model, rows, Y, **options)
    loaded = copy.deepcopy(model)
    load_weights(loaded, tidemill.load_snapshot(node.data_dir, job=topic), example=torch.randn(16, 4))
    for x, y in zip(torch.tensor(rows["input"]).split(32), torch.tensor(rows["y"]).float().split(32), strict=True):
        optimizer.zero_grad()
        LOGITS(model(x)[:, 0], y).backward()
        optimizer.step()
        scheduler.step()
    for name, want in model.state_dict().items():
        np.testing.assert_allclose(loaded.state_dict()[name], want, atol=2e-5, err_msg=name)


@pytest.mark.parametrize(
    "build",
    [
        lambda o: SCHEDULERS.OneCycleLR(o, 0.01, total_steps=3000, cycle_momentum=False),
        lambda o: SCHEDULERS.CosineAnnealingLR(o, 3000),
        lambda o: SCHEDULERS.StepLR(o, 500, 0.3),
        lambda o: SCHEDULERS.LambdaLR(o, lambda t: min((t + 1) ** -0.5, (t + 1) * 400**-1.5)),
    ],
)
def test_any_scheduler_becomes_points(build: Callable[[Any], Any], tmp_path: pathlib.Path) -> None:
    model = mlp()
    optimizer = adam(model)
    scheduler = build(optimizer)
    dense = manifest_of(model, tmp_path, loss=LOGITS, optimizer=optimizer, scheduler=scheduler)["optimizer"]["dense"]
    rows, factors = np.array(dense["schedule"]["points"]).T
    for step in range(2999):
        assert dense["lr"] * np.interp(32 * step, rows, factors) == pytest.approx(scheduler.get_last_lr()[0], rel=0.02, abs=2e-6)
        optimizer.step()
        scheduler.step()


@pytest.mark.parametrize(
    ("build", "message"),
    [
        (lambda p: (torch.optim.SGD(p, 0.1, momentum=0.9, nesterov=True), None), "no nesterov"),
        (lambda p: (torch.optim.Adadelta(p), None), "no update rule of Adadelta"),
        (lambda p: (o := torch.optim.Adam(p), SCHEDULERS.CyclicLR(o, 1e-5, 0.1, 50, cycle_momentum=False)), "does not cycle"),
        (lambda p: (SCHEDULERS.StepLR(torch.optim.Adam(p), 5).optimizer, None), "give it as scheduler="),
        (lambda p: (torch.optim.Adam(p, 0), None), "rate is 0"),
    ],
)
def test_what_a_job_cannot_keep_is_refused(build: Callable[[Any], Any], message: str, tmp_path: pathlib.Path) -> None:
    model = mlp()
    optimizer, scheduler = build(model.parameters())
    with pytest.raises(tidemill.InvalidError, match=message):
        manifest_of(model, tmp_path, loss=LOGITS, optimizer=optimizer, scheduler=scheduler)


def test_a_new_head_is_fine_tuned(tmp_path: pathlib.Path) -> None:
    encoder = mlp(8)
    for p in encoder.parameters():
        p.data += 0.01 * torch.randn_like(p)
    manifest = manifest_of(nn.Sequential(encoder, nn.Linear(8, 1)), tmp_path, loss=LOGITS)
    assert "trained" not in manifest
    assert manifest["optimizer"] == {"batch": 32, "dense": {"kind": "adam", "lr": 0.001}}
    assert [p.get("group", {}).get("rate") for p in manifest["parameters"]] == [0.05] * 4 + [None] * 2


OFF = Y | {"gate": {"mode": "off"}}


def test_integers_are_exact(run: Any, client: tidemill.Client, topic: str) -> None:
    model = module(lambda m, ts: m.seconds(ts % 60)[:, 0], seconds=nn.Embedding(60, 1))
    rows = pd.DataFrame({"ts": 1_700_000_000_000 + np.arange(60), "y": np.arange(60) % 2})
    run(model, rows, OFF, loss=nn.MSELoss(), example={"ts": torch.arange(0, 900, 31)}, trained=True)
    np.testing.assert_allclose(client.predict(topic, rows[["ts"]]), model(torch.tensor(rows["ts"])).detach(), atol=1e-3)
    with pytest.raises(tidemill.InvalidError, match="not a whole number up to"):
        client.predict(topic, {"ts": 2**50})


def test_a_row_that_breaks_the_graph_fails_alone(run: Any, client: tidemill.Client, topic: str) -> None:
    model = module(lambda m, a, b: m.top((a // b)[:, None] / 10)[:, 0], top=nn.Linear(1, 1))
    rows = pd.DataFrame({"a": np.arange(4000) % 97, "b": np.where(np.arange(4000) % 200, 2, 0)})
    status = run(model, rows.assign(y=rows["a"] > 50), Y, loss=LOGITS, example=rows[1:32], optimizer=adam(model, 0.05))
    assert (status.examples, status.bad_rows) == (3980, 20)
    assert client.predict(topic, {"a": 90, "b": 2})[0] > 0.6
    with pytest.raises(tidemill.InvalidError, match="row 1 is not finite"):
        client.predict(topic, pd.DataFrame({"a": [5, 5], "b": [1, 0]}))


def test_attention_to_an_empty_list_is_zero_and_its_maximum_is_refused(tmp_path: pathlib.Path) -> None:
    def pooled(pool: Callable[[Any, Any], Any]) -> Any:
        def forward(m: Any, seen: Any) -> Any:
            return m.top(pool(m.items(seen), m.items(seen).masked_fill((seen == 0)[..., None], -torch.inf)))

        return module(forward, items=nn.Embedding(9, 4, padding_idx=0), top=nn.Linear(4, 1))

    options = {"loss": LOGITS, "example": torch.tensor([[1, 2, 0], [3, 4, 5]]), "embeddings": "fresh"}
    assert "IsInf" in manifest_of(pooled(lambda x, masked: (x * masked.softmax(1)).sum(1)), tmp_path, **options)["ops"]
    with pytest.raises(tidemill.InvalidError, match="as for a new user"):
        manifest_of(pooled(lambda _, masked: masked.amax(1)), tmp_path, **options)


def test_a_trained_sequence_model_must_say_the_order_of_a_history(
    run: Any, client: tidemill.Client, topic: str, tmp_path: Any
) -> None:
    model = module(lambda m, seen: m.items(seen)[:, 0, 0], items=nn.Embedding(9, 1, padding_idx=0))
    rows = pd.DataFrame({"ts": 1_750_000_000 + np.arange(3), "user": 1, "item": [3, 4, 5], "y": 0.5})
    seen = {"name": "seen", "recent": "item", "n": 3, "by": ["user"], "within": "30d"}
    keys = OFF | {"time": {"column": "ts"}, "columns": [seen]}
    options = {
        "loss": nn.MSELoss(),
        "example": torch.tensor([[1, 2, 0], [3, 4, 5]]),
        "values": {"seen": range(9)},
        "trained": True,
    }
    with pytest.raises(tidemill.InvalidError, match=r"multi_hot: \{reverse: true\}"):
        run(model, rows, keys, **options)
    keys |= {"features": [{"column": "seen", "multi_hot": {"reverse": True}}]}
    job = {"model": topic, "stream": {"topic": topic}, "architecture": {"kind": "graph", "file": str(tmp_path / "m.graph")}}
    status = client.submit(job | keys, until_end=True).wait(timeout=PATIENCE)
    while not client.loaded(topic, status.champion):
        pass
    served = client.predict(topic, {"user": 1, "item": 1, "ts": 1_750_000_009})[0]
    assert served == pytest.approx(model.items.weight[3].item(), abs=1e-3)


def test_raw_text_gets_the_ids_of_the_tokenizer(run: Any, client: tidemill.Client, topic: str, tmp_path: pathlib.Path) -> None:
    tokenizers = pytest.importorskip("tokenizers")
    pieces = ["[PAD]", "[UNK]", "[CLS]", "[SEP]", "[MASK]", *"!,'s東a", "un", "##believ", "##able", "cafe", "##a"]
    tokenizer = tokenizers.BertWordPieceTokenizer({piece: i for i, piece in enumerate(pieces)})
    tokenizer.enable_truncation(8)
    model = module(lambda m, ids: m.top(m.pieces(ids).flatten(1))[:, 0], pieces=nn.Embedding(16, 2), top=nn.Linear(16, 1))
    texts = ["Unbelievable, CAFÉ's!", "", "aaa [MASK] 東京 unable", "a " * 20]
    options = {"loss": nn.MSELoss(), "example": texts, "trained": True}
    run(model, pd.DataFrame({"text": texts, "y": 0.5}), OFF, tokenizer=tokenizer, **options)
    tokenizer.enable_padding(length=8)
    wanted = model(torch.tensor([e.ids for e in tokenizer.encode_batch([*texts, ""])])).detach()
    np.testing.assert_allclose(client.predict(topic, pd.DataFrame({"text": [*texts, None]})), wanted, atol=1e-3)

    other = tokenizers.Tokenizer(tokenizers.models.BPE())
    other.enable_truncation(8)
    with pytest.raises(tidemill.InvalidError, match="made of BPE"):
        manifest_of(model, tmp_path, tokenizer=other, **options)
