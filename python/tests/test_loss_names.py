"""A job's figures are those that their names say."""

from __future__ import annotations

import numpy as np
import pyarrow as pa
import pytest

import tidemill


def test_the_figures_of_the_huber_loss(client: tidemill.Client) -> None:
    rng = np.random.default_rng(1)
    x = rng.normal(size=6000)
    y = 100 + 30 * x + rng.normal(0, 40, len(x))
    client.produce("huber", pa.table({"x": x, "y": y}))
    spec = {"model": "huber", "stream": {"topic": "huber"}, "label": {"column": "y"}}
    status = client.submit(spec | {"architecture": {"kind": "linear", "loss": "huber"}}, until_end=True).wait(timeout=240)
    errors = np.abs(np.ravel(client.predict("huber", pa.table({"x": x}))) - y)
    assert np.sqrt(2 * status.recent.loss) == pytest.approx(np.sqrt(np.mean(errors**2)), rel=0.05)
    assert status.served is not None
    assert status.served.loss == pytest.approx(errors.mean() - 0.5, rel=0.05)
    assert str(status.served).startswith("huber loss")
    assert "served huber loss" in status.line()
