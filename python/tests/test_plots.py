from __future__ import annotations

import sys
from pathlib import Path

import pytest
from conftest import clicks

import tidemill
from tidemill.errors import InvalidError

matplotlib = pytest.importorskip("matplotlib")
matplotlib.use("agg")


def test_plots_show_what_the_report_says(client: tidemill.Client, tmp_path: Path) -> None:
    model = client.learn(clicks(4000), label="clicked", model="plotted")
    axes = model.plot(clicks(1000, seed=2))
    assert set(axes) == {"loss", "calibration", "precision-recall", "roc", "importance", "lag", "age"}
    learner = next(line for line in axes["loss"].lines if line.get_label().startswith("model in training"))
    assert list(learner.get_xdata())[-1] == 4000
    assert 0 < list(learner.get_ydata())[-1] < 0.69
    bars = [t.get_text() for t in axes["importance"].get_yticklabels()]
    assert len(bars) == len(axes["importance"].patches) > 1
    axes["loss"].figure.savefig(tmp_path / "plots.png")
    assert (tmp_path / "plots.png").stat().st_size > 20_000
    assert "importance" not in model.plot()


def test_without_matplotlib_the_remedy_is_named(client: tidemill.Client, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "matplotlib", None)
    with pytest.raises(InvalidError, match="pip install matplotlib"):
        client.plot("any")
