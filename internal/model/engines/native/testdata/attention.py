"""Writes attention.json: a batch of a DeepFM with shared ids, a vector and attention, and PyTorch's gradients for it.

    python attention.py > attention.json

The fields are user, item, history and the strength of the history's match. Parameters are named as in engine.Plan.
"""

import json
import random

import torch
from torch import Tensor

ROWS, IDS, DIM, WIDTH, MAX, HIDDEN = 12, 9, 4, 3, 5, 6
STRENGTH = IDS - 1  # the constant id of the last field


def score(p: dict[str, Tensor], user: int, item: int, history: list[int], vector: Tensor) -> Tensor:
    """Returns the logit of one example."""
    table = p["factors"]
    pooled, strength = torch.zeros(1 + DIM, dtype=torch.float64), torch.zeros((), dtype=torch.float64)
    if history:
        rows, same = table[history], (torch.tensor(history) == item).double()
        s = (
            p["attention"][0] * (rows[:, 1:] @ table[item, 1:])
            + p["attention"][1] * same
            + p["attention_positions"][: len(history)]
        )
        pooled, strength = torch.softmax(s, 0) @ rows, s.exp().mean().log()
    fields = torch.stack([table[user], table[item], pooled, strength * table[STRENGTH]])
    factors = torch.cat([fields[:, 1:], vector[:, None] * p["dense_factors"]])
    pairs = torch.triu(factors @ factors.T, diagonal=1).sum()
    hidden = torch.relu(torch.cat([fields[:, 1:].flatten(), vector]) @ p["hidden1"] + p["hidden1_bias"])
    return p["bias"][0] + fields[:, 0].sum() + vector @ p["dense"] + pairs + hidden @ p["head"]


def main() -> None:
    r = random.Random(1)

    def normal(*shape: int) -> Tensor:
        values = [round(r.gauss(0, 0.5), 3) for _ in range(torch.Size(shape).numel())]
        return torch.tensor(values, dtype=torch.float64).view(shape)

    shapes = {
        "factors": (IDS, 1 + DIM),
        "dense": (WIDTH,),
        "dense_factors": (WIDTH, DIM),
        "hidden1": (4 * DIM + WIDTH, HIDDEN),
        "hidden1_bias": (HIDDEN,),
        "head": (HIDDEN,),
        "attention": (2,),
        "attention_positions": (MAX,),
        "bias": (1,),
    }
    p = {name: normal(*shape).requires_grad_() for name, shape in shapes.items()}
    users, items = [r.randrange(2) for _ in range(ROWS)], [r.randrange(2, STRENGTH) for _ in range(ROWS)]
    histories = [[r.randrange(2, STRENGTH) for _ in range(i % (MAX + 1))] for i in range(ROWS)]
    vectors, labels = normal(ROWS, WIDTH), [float(r.randrange(2)) for _ in range(ROWS)]
    z = torch.stack([score(p, *example) for example in zip(users, items, histories, vectors, strict=True)])
    torch.nn.functional.binary_cross_entropy_with_logits(z, torch.tensor(labels, dtype=torch.float64)).backward()

    def rounded(t: Tensor | None) -> list[float]:
        assert t is not None
        return [float(f"{x:.8g}") for x in t.flatten().tolist()]

    out = {
        "torch": torch.__version__.partition("+")[0],
        "fields": [[[u], [i], h, [STRENGTH]] for u, i, h in zip(users, items, histories, strict=True)],
        "numbers": rounded(vectors),
        "labels": labels,
        "parameters": {name: rounded(v) for name, v in p.items()},
        "predictions": rounded(torch.sigmoid(z)),
        "gradients": {name: rounded(v.grad) for name, v in p.items()},
    }
    print(json.dumps(out, separators=(",", ":")))


if __name__ == "__main__":
    main()
