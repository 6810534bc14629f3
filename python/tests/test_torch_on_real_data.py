"""Trains models with losses of their own on public data, on two workers, without settings and with the gate on."""

from __future__ import annotations

import functools
import itertools
import os
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
import pytest
from cluster import PATIENCE, Cluster
from conftest import with_engine
from torch_worker import LOGITS, module, nn, torch

import tidemill
from tidemill.torch import export

DATA = Path(os.environ.get("TIDEMILL_TEST_DATA", Path(__file__).parents[3] / "shared" / "data"))
LONG = os.environ.get("TIDEMILL_TEST_LONG") == "1"
pytestmark = pytest.mark.skipif(not DATA.is_dir(), reason="the public data sets are not here: set TIDEMILL_TEST_DATA")
names = (f"m{i}" for i in itertools.count())


@dataclass
class Case:
    graph: Any
    train: pd.DataFrame
    target: str  # the column that is shuffled for noise
    check: Callable[[tidemill.Client, str], None]
    keys: dict[str, Any] = field(default_factory=dict)


def auc(liked: Any, scores: Any) -> float:
    ranks, n = pd.Series(np.ravel(scores)).rank().to_numpy(), int(np.sum(liked))
    return float((ranks[np.asarray(liked)].sum() - n * (n + 1) / 2) / (n * (len(ranks) - n)))


def small(embedding: Any) -> Any:
    nn.init.normal_(embedding.weight[embedding.padding_idx == 0 :], std=0.1)
    return embedding


@functools.cache
def movies() -> Any:
    rows = pd.read_csv(DATA / "ml-100k-events.csv").rename(columns={"user_id": "user", "item_id": "item"})[:65_000]
    seen: dict[int, list[int]] = {}
    histories = []
    for user, item in zip(rows["user"], rows["item"], strict=True):
        histories.append(seen.setdefault(user, [])[:-11:-1])
        seen[user].append(item)
    return rows[["user", "item", "rating"]].assign(history=histories)


def padded(lists: Any) -> Any:
    return torch.tensor([row + [0] * (10 - len(row)) for row in lists])


def horizons(path: Path) -> Case:
    oil = pd.read_csv(DATA / "streams/data/oil.csv.gz")["OT"].to_numpy("float32")
    windows = np.lib.stride_tricks.sliding_window_view((oil - oil.mean()) / oil.std(), 30)[:8000].copy()
    rows = pd.DataFrame({"past": list(windows[:, :24]), "next6": list(windows[:, 24:])})
    model = module(lambda m, past: {"ahead": m.net(past)}, net=nn.Sequential(nn.Linear(24, 32), nn.ReLU(), nn.Linear(32, 6)))
    graph = export(
        model,
        path,
        example=rows[:64],
        objective=lambda out, rows: ((out["ahead"] - rows["next6"]) ** 2).mean(1),
        optimizer=torch.optim.Adam(model.parameters(), 0.003),
    )

    def check(client: tidemill.Client, name: str) -> None:
        errors = np.sqrt(np.mean((np.asarray(client.predict(name, rows[6000:][["past"]])) - windows[6000:, 24:]) ** 2, axis=0))
        print("RMSE by horizon:", errors)
        assert errors.max() <= 0.37

    return Case(graph, rows[:6000], "next6", check)


def pairwise(path: Path) -> Case:
    def loss(scores: Any, ratings: Any) -> Any:
        better = (ratings[:, None] > ratings[None, :]).float()
        return (better * nn.functional.softplus(scores[None, :] - scores[:, None])).sum() / better.sum().clamp(min=1)

    rows = movies()[["user", "item", "rating"]][:8000]
    model = module(
        lambda m, user, item: m.top(torch.cat([m.users(user), m.items(item)], 1))[:, 0],
        users=small(nn.Embedding(944, 8)),
        items=small(nn.Embedding(1683, 8)),
        top=nn.Sequential(nn.Linear(16, 16), nn.ReLU(), nn.Linear(16, 1)),
    )
    graph = export(model, path, example=rows[:64], loss=loss, optimizer=torch.optim.Adam(model.parameters(), 0.01))

    def check(client: tidemill.Client, name: str) -> None:
        found = auc(rows["rating"][6000:] >= 4, client.predict(name, rows[6000:][["user", "item"]]))
        print("AUC:", found)
        assert found >= 0.69

    return Case(graph, rows[:6000], "rating", check, {"label": {"column": "rating"}})


def towers(path: Path) -> Case:
    rows = movies()[["history", "item"]]
    model = module(
        lambda m, history, item: {"query": m.top(m.seen(history).sum(1) / 3), "vector": m.items(item)},
        seen=small(nn.Embedding(1683, 16, padding_idx=0)),
        items=small(nn.Embedding(1683, 16)),
        top=nn.Linear(16, 16),
    )
    graph = export(
        model,
        path,
        example={"history": padded(rows["history"][:64]), "item": torch.tensor(rows["item"][:64].to_numpy())},
        objective=lambda out, _: nn.functional.cross_entropy(out["query"] @ out["vector"].T, torch.arange(len(out["query"]))),
        optimizer=torch.optim.Adam(model.parameters(), 0.01),
        batch_size=256,
    )

    def check(client: tidemill.Client, name: str) -> None:
        test = rows[60_000:]
        queries = np.asarray(client.predict(name, test[["history"]], output="query"))
        vectors = np.asarray(client.predict(name, pd.DataFrame({"item": range(1683)}), output="vector"))
        scores = queries @ vectors.T + np.log(np.bincount(rows["item"][40_000:60_000], minlength=1683) + 0.5)
        for row, history in zip(scores, test["history"], strict=True):
            row[[0, *history]] = -np.inf
        found = (np.argpartition(-scores, 10)[:, :10] == test["item"].to_numpy()[:, None]).any(1).mean()
        print("hit rate:", found)
        assert found >= 0.12

    return Case(graph, rows[:60_000], "item", check)


def fine_tuning(path: Path) -> Case:
    if not LONG:
        pytest.skip("it downloads a model: make full-more runs it")
    import transformers

    name = "sentence-transformers/all-MiniLM-L6-v2"
    rows = pd.read_csv(DATA / "streams/data/sms.csv.gz")[:2720]
    rows = pd.DataFrame({"text": rows["message"], "spam": rows["kind"] == "spam"})

    def forward(m: Any, input_ids: Any, attention_mask: Any) -> Any:
        mask = attention_mask[..., None]
        return m.head((m.encoder(input_ids, attention_mask).last_hidden_state * mask).sum(1) / mask.sum(1))

    model = module(forward, encoder=transformers.AutoModel.from_pretrained(name, num_hidden_layers=1), head=nn.Linear(384, 1))
    graph = export(
        model,
        path,
        example=rows[["text"]][:32],
        tokenizer=transformers.AutoTokenizer.from_pretrained(name, model_max_length=20),
        loss=LOGITS,
        optimizer=torch.optim.AdamW(model.parameters(), 1e-4),
    )

    def check(client: tidemill.Client, name: str) -> None:
        found = auc(rows["spam"][1920:], client.predict(name, rows[["text"]][1920:]))
        print("AUC:", found)
        assert found >= 0.985

    return Case(graph, rows[:1920], "spam", check, {"label": {"column": "spam"}})


@pytest.fixture(scope="module", params=[horizons, pairwise, towers, fine_tuning])
def case(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Case:
    torch.manual_seed(1)
    built: Case = request.param(tmp_path_factory.mktemp("graph") / "m.graph")
    return built


class TwoWorkers(Cluster):
    """A cluster with a node for all other roles."""

    def __init__(self, program: Path, folder: Path) -> None:
        super().__init__(program, folder)
        self.gossip = self.start("main", "--role", "stream,trainer,ps,serving")["gossip"]
        self.client = tidemill.connect(folder / "main")
        self.workers = [self.add_worker() for _ in range(2)]

    def add_worker(self) -> str:
        name = f"worker-{next(names)}"
        self.start(name, "--role", "worker", "--join", self.gossip)
        self.until(lambda: len(self.client._jobs.members()) >= len(self.nodes), "the worker is known")
        return name

    def submit(self, case: Case, rows: pd.DataFrame | None, topic: str, seed: int = 0) -> tuple[str, tidemill.Job]:
        if rows is not None:
            self.client.produce(topic, rows, partitions=2)
        name = next(names)
        job = {"model": name, "stream": {"topic": topic}, "architecture": case.graph.architecture, "seed": seed} | case.keys
        return name, self.client.submit(job, until_end=True)


@pytest.fixture(scope="module")
def cluster(binary: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[TwoWorkers]:
    with_engine(binary)
    c = TwoWorkers(binary, tmp_path_factory.mktemp("cluster"))
    yield c
    c.client.close()
    c.stop()


def test_one_pass_is_as_good_as_in_pytorch_and_a_kill_changes_no_bit(case: Case, cluster: TwoWorkers) -> None:
    topic = next(names)
    name, job = cluster.submit(case, case.train, topic)
    status = job.wait(timeout=PATIENCE)
    assert (status.examples, status.bad_rows) == (len(case.train), 0)
    assert status.champion
    cluster.until(lambda: cluster.client.loaded(name, status.champion), "the champion is loaded")
    case.check(cluster.client, name)

    again, job = cluster.submit(case, None, topic)
    while not (trained := job.status().examples):
        pass
    cluster.kill(cluster.workers.pop(0))
    print(f"killed a worker after {trained} rows")
    cluster.workers.append(cluster.add_worker())
    job.wait(timeout=PATIENCE)
    first, second = (tidemill.load_snapshot(cluster.folder / "main", job=job).digest for job in (name, again))
    assert first == second


def test_noise_does_not_serve(case: Case, cluster: TwoWorkers) -> None:
    seeds, served = range(20 if LONG else 4), []
    for seed in seeds:
        rows = case.train[:6000]
        noise = rows.assign(**{case.target: rows[case.target].sample(frac=1, random_state=seed).to_numpy()})
        if cluster.submit(case, noise, next(names), seed)[1].wait(timeout=PATIENCE).champion:
            served.append(seed)
    print(f"of {len(seeds)} runs, these served: {served}")
    assert len(served) <= 1
