"""Trains two PyTorch models on MovieLens, with PyTorch and with Tidemill, and prints their AUCs as a line of JSON.

Both make one pass over the same rows in time order, with the same initializers, and predict the rows that follow. PyTorch uses
Adam, with the batch size and rate that are best on those very rows. The export gets Adam at its default rate, and the job has no
settings. It runs on two workers and a parameter server, each a process of its own, and the version that serves in the end answers.
"""

import os

os.environ.setdefault("TF_CPP_MIN_LOG_LEVEL", "2")

import itertools

import tidemill.torch
import torch
from own_models import CATEGORIES, DIM, HISTORY, auc, compare, split
from torch import nn

LOSS = nn.BCEWithLogitsLoss()
RATES = {32: 0.001, 256: 0.01}  # the better of these two rates for each batch size


def embeddings(columns):
    tables = nn.ModuleDict({name: nn.Embedding(int(columns[name].max()) + 1, DIM) for name in CATEGORIES})
    for table in tables.values():
        nn.init.normal_(table.weight, std=0.03)
    return tables


class DCN(nn.Module):
    """Deep & Cross Network V2, with batch normalization and dropout in its deep part."""

    inputs = (*CATEGORIES, "age")

    def __init__(self, columns):
        super().__init__()
        width = DIM * len(CATEGORIES) + 1
        self.tables = embeddings(columns)
        self.cross = nn.ModuleList(nn.Linear(width, width) for _ in range(2))
        self.deep = nn.Sequential()
        for before, units in itertools.pairwise((width, 64, 32)):
            self.deep.extend([nn.Linear(before, units), nn.BatchNorm1d(units), nn.ReLU(), nn.Dropout(0.1)])
        self.out = nn.Linear(width + 32, 1)

    def forward(self, age, **ids):
        x = cross = torch.cat([*(table(ids[name]) for name, table in self.tables.items()), age], 1)
        for layer in self.cross:
            cross = x * layer(cross) + cross
        return self.out(torch.cat([cross, self.deep(x)], 1))[:, 0]


class Transformer(nn.Module):
    """A transformer block over the user's last items, which share their embeddings with the candidate."""

    inputs = (*CATEGORIES, "age", "history")

    def __init__(self, columns):
        super().__init__()
        self.tables = embeddings(columns)
        self.block = nn.TransformerEncoderLayer(DIM, 2, 2 * DIM, batch_first=True)
        self.top = nn.Sequential(nn.Linear(DIM * (len(CATEGORIES) + 2) + 1, 64), nn.ReLU(), nn.Linear(64, 1))

    def forward(self, age, history, **ids):
        parts = {name: table(ids[name]) for name, table in self.tables.items()}
        x = self.block(self.tables["item_id"](history), src_key_padding_mask=(history == 0) * -1e9)
        taste = (x * (history != 0)[:, :, None]).sum(1) / HISTORY
        return self.top(torch.cat([*parts.values(), age, taste, parts["item_id"] * taste], 1))[:, 0]


def built(build, columns, seed):
    torch.manual_seed(seed)
    return build(columns)


def export(build, columns, seed, path):
    model = built(build, columns, seed)
    example = {name: columns[name][:64] for name in model.inputs}
    optimizer = torch.optim.Adam(model.parameters())
    return tidemill.torch.export(model, path, loss=LOSS, example=example, optimizer=optimizer, verbose=False)


def one_pass(model, optimizer, rows, batch):
    inputs = {name: torch.from_numpy(rows[name]) for name in model.inputs}
    labels = torch.from_numpy(rows["liked"]).float()
    model.train()
    for start in range(0, len(labels), batch):
        part = slice(start, start + batch)
        optimizer.zero_grad()
        LOSS(model(**{name: x[part] for name, x in inputs.items()}), labels[part]).backward()
        optimizer.step()


def predict(model, rows):
    torch.backends.mha.set_fastpath_enabled(False)  # that path gives NaN for an empty history, unlike the one that trains
    with torch.no_grad():
        return model.eval()(**{name: torch.from_numpy(rows[name]) for name in model.inputs}).numpy()


def by_torch(build, columns, seed, batch):
    """Returns the AUC after one pass."""
    model = built(build, columns, seed)
    trained, tested = split(columns)
    one_pass(model, torch.optim.Adam(model.parameters(), lr=RATES[batch]), trained, batch)
    return {"liked": auc(tested["liked"], predict(model, tested))}


if __name__ == "__main__":
    torch.set_num_threads(1)
    compare("torch", {"dcn": DCN, "transformer": Transformer}, export, by_torch)
