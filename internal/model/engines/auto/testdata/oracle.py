"""Write the figures that TestOracle compares with: python3 oracle.py LEARNER INPUT OUTPUT.

LEARNER is the folder of the reference learner, mill.py; INPUT the folder that the test wrote with TIDEMILL_ORACLE=INPUT;
OUTPUT the folder of this file. Needs numpy and numba.
"""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Any

import numpy as np

NUMBERS = 5
CHANGES = (
    ("cache=True", "cache=False"),
    ("U=np.random.randn(H,DI)/np.sqrt(D)", "U=FIRST.copy()"),  # the network's first layer: both begin with the same
    ("R=np.zeros((1<<21,2),np.float32)", "R=np.zeros((1<<26,2),np.float32)"),  # few pairs share a row
    # the first layer has no gradient in the first round, which is then none of its steps
    ("adam(U,U1,U2,gU,lr)\n", "t=step-1; lr=.01*max(.2,1/np.sqrt(1+t/300.))*np.sqrt(1-.999**t)/(1-.9**t) if t else 0.; adam(U,U1,U2,gU,lr)\n"),
)
PARTS = (0, 1, 3, 4, 5)  # slow, pairs, fast, network, the mix of them


def main(learner: Path, given: Path, output: Path) -> None:
    sys.path.insert(0, str(learner))
    source = (learner / "mill.py").read_text()
    for old, new in CHANGES:
        if old not in source:
            raise SystemExit(f"mill.py has no {old}")
        source = source.replace(old, new)
    # rows see fast weights and mix of those before, one row stands for a batch, edges stand still, no Adagrad part
    options = np.array([1, 3, 1, 4, 0, 1, 0, 1, 1, 0, 1])
    for label in ("binary", "regression"):
        rows = np.loadtxt(given / f"{label}.rows", delimiter=",", dtype=np.float32).astype(float)
        first = np.loadtxt(given / f"{label}.weights").reshape(-1, 32).T
        scope: dict[str, Any] = {"FIRST": np.ascontiguousarray(first)}
        exec(source, scope)
        numbers, ids, labels = rows[:, :NUMBERS], rows[:, NUMBERS:-1].astype(np.int64), rows[:, -1]
        groups = np.arange(ids.shape[1])
        out = scope["run"](numbers, ids, groups, labels, np.ones(len(rows)), int(label == "regression"), 32, 1, 4, options, 0)[0]
        with (output / f"{label}.csv").open("w") as f:
            for i in [*range(40), *range(40, len(rows), 37)]:
                print(i, *(f"{out[i, part]:.7g}" for part in PARTS), sep=",", file=f)


if __name__ == "__main__":
    main(*(Path(a) for a in sys.argv[1:4]))
