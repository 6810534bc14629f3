"""PyTorch: a DeepFM over user, item and the user's last liked items, which attend to the item. Predict, then learn.

The model and its optimizer are those of bench/peer_attention_model.go. --rows names a CSV file of ratings in time order. It is read,
and the histories are made, before the clock starts. The model is compiled by torch.compile, which is not timed either.
The table is so small that one fused, dense Adagrad step is faster than a sparse one.
"""

import csv
from collections import defaultdict, deque

import torch
from torch import Tensor

import peer

LENGTH, DIM, HIDDEN = 20, 16, (64, 32)
NO_HISTORY, STRENGTH = 0, 1  # reserved row indexes in the embedding table


def load(path: str) -> tuple[int, list[Tensor]]:
    """Returns the number of ids, and labels, users, items, histories and the mask of the histories' entries."""
    ids: dict[tuple[str, str], int] = defaultdict(lambda: len(ids) + 2)
    seen: dict[int, deque[int]] = defaultdict(lambda: deque(maxlen=LENGTH))
    rows = []
    with open(path, newline="", encoding="utf-8-sig") as f:
        for r in csv.DictReader(f):
            user, item = ids["user", r["user_id"]], ids["item", r["item_id"]]
            history = list(seen[user]) or [NO_HISTORY]
            padding = LENGTH - len(history)
            liked = float(r["rating"]) >= 4
            rows.append((float(liked), user, item, history + [NO_HISTORY] * padding, [True] * len(history) + [False] * padding))
            if liked:
                seen[user].appendleft(item)
    return len(ids) + 2, [torch.tensor(column) for column in zip(*rows, strict=True)]


class Model(torch.nn.Module):
    def __init__(self, ids: int, rate: float) -> None:
        super().__init__()
        # The first column is the linear weight.
        self.table = torch.nn.Parameter(torch.cat([torch.zeros(ids, 1), 0.01 * torch.randn(ids, DIM)], 1))
        self.relevance = torch.nn.Parameter(torch.full((2,), 4.0))
        self.positions = torch.nn.Parameter(torch.zeros(LENGTH))
        self.layers = torch.nn.ModuleList(torch.nn.Linear(n, m) for n, m in zip((4 * DIM, *HIDDEN), HIDDEN, strict=False))
        for name, p in self.layers.named_parameters():
            init = torch.nn.init.kaiming_normal_ if name.endswith("weight") else torch.nn.init.zeros_
            init(p)
        self.head = torch.nn.Parameter(torch.zeros(HIDDEN[-1]))
        self.bias = torch.nn.Parameter(torch.logit(torch.tensor([rate])))

    def forward(self, y: Tensor, user: Tensor, item: Tensor, history: Tensor, mask: Tensor) -> tuple[Tensor, Tensor]:
        """Returns the summed log loss and the logits."""
        rows, target = self.table[history], self.table[item]
        s = (
            self.relevance[0] * (rows[:, :, 1:] * target[:, None, 1:]).sum(2)
            + self.relevance[1] * (history == item[:, None])
            + self.positions
        )
        s = s.masked_fill(~mask, -torch.inf)
        pooled, strength = (torch.softmax(s, 1)[:, :, None] * rows).sum(1), torch.logsumexp(s, 1) - mask.sum(1).log()
        fields = torch.stack([self.table[user], target, pooled, strength[:, None] * self.table[STRENGTH]], 1)
        e = fields[:, :, 1:]
        h = e.flatten(1)
        for layer in self.layers:
            h = torch.relu(layer(h))
        z = self.bias + fields[:, :, 0].sum(1) + 0.5 * (e.sum(1) ** 2 - (e * e).sum(1)).sum(1) + h @ self.head
        return torch.nn.functional.binary_cross_entropy_with_logits(z, y, reduction="sum"), z.detach()


def main() -> None:
    parser = peer.arguments(__doc__, "history")
    parser.add_argument("--seed", type=int, default=1)
    a = parser.parse_args()
    torch.manual_seed(a.seed)
    torch.set_num_threads(a.threads)
    ids, columns = load(a.rows)
    y = columns[0]
    n = len(y) // a.batch * a.batch  # drop a partial last batch, so that only one shape is compiled
    model = Model(ids, float(y[: a.batch].mean().clamp(0.01, 0.99)))
    compiled = torch.compile(model)
    dense = [p for p in model.parameters() if p is not model.table]
    optimizer = torch.optim.Adagrad(
        [{"params": [model.table], "lr": 0.1}, {"params": dense, "lr": 0.05}], initial_accumulator_value=0.1, fused=True
    )
    for _ in range(3):  # warm-up, which compiles the model
        compiled(*(c[: a.batch] for c in columns))[0].backward()
    clock = peer.Clock()
    scores = []
    for batch in zip(*(c[:n].split(a.batch) for c in columns), strict=True):
        optimizer.zero_grad()
        loss, z = compiled(*batch)
        loss.backward()
        optimizer.step()
        scores.append(z)
    took = clock.read()
    tail = peer.last_tenth(len(y))
    peer.say(n, took, peer.auc(torch.cat(scores)[tail:].numpy(), y[tail:n].numpy()), threads=a.threads, version=torch.__version__)


if __name__ == "__main__":
    main()
