"""Models of the PyTorch tests, and rows for them."""

from __future__ import annotations

from typing import Any

import numpy as np
import pandas as pd
from torch_worker import LOGITS, module, nn, torch

USERS, ITEMS, LENGTH = 30, 20, 5
VALUES = {"user": ["[UNK]", *(f"u{i}" for i in range(1, USERS))], "item": [None, *range(101, 100 + ITEMS)]}


def events(n: int, seed: int = 1) -> pd.DataFrame:
    """Returns rows as a topic holds them. A purchase is known only after a click."""
    rng, fixed = np.random.default_rng(seed), np.random.default_rng(0)
    user, item, price = rng.integers(1, USERS, n), rng.integers(1, ITEMS, n), rng.normal(size=n).astype(np.float32)
    score = fixed.normal(size=USERS)[user] + 1.5 * fixed.normal(size=ITEMS)[item] - price / 2 + rng.logistic(size=n) / 2
    history = [(100 + rng.integers(1, ITEMS, k)).tolist() for k in rng.integers(0, LENGTH + 1, n)]
    labels = {"clicked": (score > 0).astype(int), "bought": np.where(score > 0, score > 1, np.nan)}
    rows: pd.DataFrame = pd.DataFrame(
        {"user": [f"u{u}" for u in user], "item": 100 + item, "price": price, "history": history, **labels}
    )
    return rows


def tensors(rows: pd.DataFrame) -> dict[str, Any]:
    """Returns the inputs of all models. An unknown user gets id 0."""
    return {
        "user": torch.tensor([VALUES["user"].index(u) if u in VALUES["user"] else 0 for u in rows.user]),
        "item": torch.tensor(rows.item.to_numpy() - 100),
        "price": torch.tensor(rows.price.to_numpy()),
        "history": torch.tensor([[i - 100 for i in h] + [0] * (LENGTH - len(h)) for h in rows.history]),
    }


def with_ids(summary: Any, width: int, padding_idx: int | None = None, **parts: Any) -> Any:
    """Returns a model that joins the user, the item and the price with what `summary` makes of the history's rows."""

    def forward(self: Any, user: Any, item: Any, price: Any, history: Any) -> Any:
        taste = summary(self, self.items(history), history)
        return self.top(torch.cat([self.users(user), self.items(item), price[:, None], taste], 1))[:, 0]

    parts.setdefault("top", nn.Sequential(nn.Linear(9 + width, 8), nn.Tanh(), nn.Linear(8, 1)))
    return module(forward, users=nn.Embedding(USERS, 4), items=nn.Embedding(ITEMS, 4, padding_idx), **parts)


def attention(dropout: float = 0) -> Any:
    def summary(self: Any, rows: Any, history: Any) -> Any:
        x = self.block(rows + self.places(torch.arange(LENGTH)), src_key_padding_mask=(history == 0) * -1e9)
        return (x * (history != 0)[..., None]).sum(1)

    block = nn.TransformerEncoderLayer(4, 2, 8, dropout, "gelu", batch_first=True)
    return with_ids(summary, 4, 0, block=block, places=nn.Embedding(LENGTH, 4))


def recurrent(layer: Any = nn.GRU) -> Any:
    def summary(self: Any, rows: Any, history: Any) -> Any:
        last = (history.bool().sum(1) - 1).clamp(min=0)
        return self.layer(rows)[0].gather(1, last.view(-1, 1, 1).expand(-1, 1, 6))[:, 0]

    return with_ids(summary, 6, layer=layer(4, 3, num_layers=2, batch_first=True, bidirectional=True))


def convolution() -> Any:
    layers = nn.Sequential(nn.Conv1d(4, 6, 3, padding=1), nn.Tanh(), nn.Conv1d(6, 6, 2, dilation=2, groups=3), nn.AvgPool1d(3))
    return with_ids(lambda self, rows, _: self.layers(rows.mT)[..., 0], 6, layers=layers)


class Reversed(torch.autograd.Function):  # type: ignore[misc]
    @staticmethod
    def forward(ctx: Any, x: Any) -> Any:
        return x.clone()

    @staticmethod
    def backward(ctx: Any, gradient: Any) -> Any:
        return -0.5 * gradient


def own_backward() -> Any:
    return with_ids(
        lambda self, rows, history: Reversed.apply(rows.sum(1)) + self.bag(history),
        4,
        bag=nn.EmbeddingBag(ITEMS, 4, padding_idx=0),
    )


def normalized(dropout: float = 0) -> Any:
    top = nn.Sequential(nn.Linear(13, 8), nn.BatchNorm1d(8), nn.ReLU(inplace=True), nn.Dropout(dropout), nn.Linear(8, 1))
    return with_ids(lambda self, rows, _: rows.mean(1), 4, top=top)


def two_labels() -> Any:
    def forward(self: Any, user: Any, item: Any, price: Any, history: Any) -> Any:
        x = self.body(torch.cat([self.users(user), self.items(item), self.items(history).sum(1), price[:, None]], 1)).tanh()
        return {"clicked": self.heads(x)[:, 0], "bought": self.heads(x)[:, 1], "vector": x}

    return module(
        forward, users=nn.Embedding(USERS, 4), items=nn.Embedding(ITEMS, 4), body=nn.Linear(13, 6), heads=nn.Linear(6, 2)
    )


TWO_LOSSES = {"loss": {"clicked": LOGITS, "bought": LOGITS}, "loss_weights": {"bought": 0.5}}


def loss_of(model: Any, rows: pd.DataFrame) -> Any:
    """Returns the training loss as the model's author would compute it."""
    out = model.train()(**tensors(rows))
    clicked, bought = (torch.tensor(rows[name].to_numpy(), dtype=torch.float32) for name in ("clicked", "bought"))
    if not isinstance(out, dict):
        return LOGITS(out, clicked)
    known = ~bought.isnan()
    return LOGITS(out["clicked"], clicked) + 0.5 * LOGITS(out["bought"][known], bought[known]) * known.float().mean()


def train(model: Any, rows: pd.DataFrame, optimizer: Any, batch: int = 64) -> None:
    for start in range(0, len(rows), batch):
        optimizer.zero_grad()
        loss_of(model, rows[start : start + batch]).backward()
        optimizer.step()
