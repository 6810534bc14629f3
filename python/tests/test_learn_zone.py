from __future__ import annotations

from collections.abc import Callable

import numpy as np
import pytest

import tidemill
from tidemill.errors import InvalidError

pd = pytest.importorskip("pandas")


def test_days_are_those_of_the_zone(client: tidemill.Client, command: Callable[..., str]) -> None:
    days = pd.date_range("2024-01-01", periods=150, tz="Europe/Berlin")
    frame = pd.DataFrame({"day": days, "sold": 100.5 + 30 * (np.arange(150) % 7)})
    model = client.learn(frame, label="sold", delay="7d", zone="Europe/Berlin")
    assert any("one daily series" in note for note in model.notes)
    assert 'zone: "Europe/Berlin"' in command("job", model.model, "--yaml")
    with pytest.raises(InvalidError, match="no time zone"):
        client.learn(frame, label="sold", delay="7d", zone="Berlin")
