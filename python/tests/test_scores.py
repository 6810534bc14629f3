"""A model that another library trained, as a column of a job."""

from __future__ import annotations

import csv
import shutil
from pathlib import Path

import pytest

import tidemill

FILES = Path(__file__).parents[2] / "internal" / "compute" / "foreign" / "testdata"


def test_the_file_of_a_column_is_sent_along(client: tidemill.Client, topic: str, tmp_path: Path) -> None:
    with open(FILES / "rows.csv", newline="") as f:
        rows = [{k: v if k == "country" else float(v) for k, v in row.items() if v} for row in csv.DictReader(f)]
    client.produce(topic, [{**row, "bought": float(row["amount"]) > 20} for row in rows * 10])
    shutil.copy(FILES / "lightgbm_binary.txt", tmp_path / "base.txt")
    spec = f"""
model: {topic}
stream: {{topic: {topic}}}
label: {{column: bought}}
columns: [{{name: base, score: FILE}}]
features: [{{column: base, raw: true}}]
architecture: {{kind: logistic}}
"""
    (tmp_path / "job.yaml").write_text(spec.replace("FILE", "base.txt"))
    job = client.submit(tmp_path / "job.yaml", until_end=True)
    assert job.wait(timeout=60).examples == 400

    (tmp_path / "job.yaml").write_text(spec.replace("FILE", "none.txt"))
    with pytest.raises(tidemill.InvalidError, match=r"model file none.txt: No such file"):
        client.submit(tmp_path / "job.yaml")
