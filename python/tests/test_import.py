"""Models that other libraries trained."""

import time
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

import tidemill

FILE = Path(__file__).parents[2] / "internal" / "foreign" / "testdata" / "lightgbm_binary.txt"


def payments(n: int, seed: int) -> pd.DataFrame:
    """Rows as the file's model was trained on, with labels that follow its largest effects."""
    rng = np.random.default_rng(seed)
    frame: pd.DataFrame = pd.DataFrame(
        {"amount": rng.lognormal(3, 1, n), "age": rng.integers(18, 80, n).astype(float), "score": rng.normal(size=n)}
    )
    frame["country"], frame["plan"] = rng.choice(["de", "fr", "it", "us"], n), rng.choice([1, 2, 5], n)
    frame["y"] = (np.log(frame.amount) - 3 + frame.score + 2 * (frame.country == "it") > 0.5).astype(int)
    return frame


def test_a_file_becomes_a_version_that_serves(client: tidemill.Client) -> None:
    client.append("imported", payments(500, 1))
    made = client.import_model("trees", FILE, topic="imported", label="y")
    assert (made.model, made.version, made.against) == ("trees", 1, 0)
    assert made.joins["amount"] == "amount"
    assert len(made.answers) == 3
    client.append("imported", payments(1500, 2))
    end = time.monotonic() + 60
    while not any(v.serves for v in client.versions("trees")):
        assert time.monotonic() < end, client.versions("trees")
        time.sleep(0.1)
    assert client.versions("trees")[0].decision == "published"
    with pytest.raises(tidemill.InvalidError, match="has versions"):
        client.import_model("trees", FILE, topic="imported", label="y")
    with pytest.raises(tidemill.InvalidError, match="cannot be imported as it is"):
        client.import_model("trees", object())
