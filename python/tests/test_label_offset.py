"""Labels far from 0 give the same model as labels around 0, through every prediction interface."""

from __future__ import annotations

import json
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
import pytest

import tidemill

FAR = 1.7e9


def test_labels_far_from_zero(node: tidemill.LocalNode, command: Callable[..., str], tmp_path: Path) -> None:
    rng = np.random.default_rng(17)
    near = pd.DataFrame({"x": rng.normal(size=3000).round(3), "z": rng.normal(size=3000).round(3)})
    near["y"] = (3 * near["x"] - 2 * near["z"] + rng.normal(size=3000)).round(4)
    far = near.assign(y=near["y"] + FAR)
    plain = node.client.learn(near, label="y", model="offset-near")
    model = node.client.learn(far, label="y", model="offset-far")
    rows = near[["x", "z"]].head(5)

    got = model.predict(rows).values
    assert got.dtype == np.float64
    assert plain.predict(rows).values.dtype == np.float32
    assert got - FAR == pytest.approx(plain.predict(rows).values, abs=0.05)
    assert model.contributions(rows).scores - FAR == pytest.approx(got - FAR, abs=1e-4)
    assert model.evaluate(far).rmse == pytest.approx(plain.evaluate(near).rmse, rel=0.01)
    means = [mean[0] - FAR for _, mean in model.importance(far).columns[0].dependence]
    assert -15 < min(means) < -2 < 2 < max(means) < 15

    def post(path: str, body: object) -> Any:
        http = json.loads((node.data_dir / "node.json").read_text())["http"]
        with urllib.request.urlopen(f"http://{http}{path}", json.dumps(body).encode(), timeout=30) as answer:
            return json.load(answer)

    assert post("/v1/models/offset-far:predict", {"instances": rows.to_dict("records")})["predictions"] == list(got)
    inputs = [{"name": c, "shape": [5], "datatype": "FP64", "data": list(rows[c])} for c in rows]
    (output,) = post("/v2/models/offset-far/infer", {"inputs": inputs})["outputs"]
    assert (output["datatype"], output["data"]) == ("FP64", list(got))

    rows.to_csv(tmp_path / "rows.csv", index=False)
    lines = command("predict", "offset-far", "--file", str(tmp_path / "rows.csv"), "--json").splitlines()
    assert [json.loads(line)["prediction"] for line in lines] == list(got)
    command("predict", "offset-far", "--file", str(tmp_path / "rows.csv"), "--output", str(tmp_path / "scored.parquet"))
    assert list(pd.read_parquet(tmp_path / "scored.parquet")["prediction"]) == list(got)
