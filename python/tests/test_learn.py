from __future__ import annotations

from collections.abc import Callable
from datetime import timedelta
from pathlib import Path
from typing import Any

import numpy as np
import pytest

import tidemill
from tidemill.errors import InvalidError, NotReadyError

pd = pytest.importorskip("pandas")


def flowers(rows: int, seed: int = 1) -> Any:
    """Returns shuffled rows of three kinds of flower, which `length` mostly separates."""
    rng = np.random.default_rng(seed)
    kind = rng.integers(0, 3, rows)
    return pd.DataFrame(
        {
            "length": rng.normal(4.0 * kind),
            "kind": pd.Categorical.from_codes(kind, ["oak", "ash, grey", "elm"]),
            "tall": kind == 2,
            "code": 10 * (kind > 0),
            "nothing": None,
            "took": pd.to_timedelta(kind, unit="s"),
        }
    )


@pytest.mark.parametrize(
    ("label", "classes"), [("kind", ["ash, grey", "elm", "oak"]), ("tall", [False, True]), ("code", [0, 10])]
)
def test_a_table_becomes_a_served_model(client: tidemill.Client, label: str, classes: list[Any]) -> None:
    frame = flowers(4000)
    model = client.learn(frame, label=label, ignore=[c for c in ("kind", "tall", "code") if c != label])
    assert model.classes == classes
    assert model.served is not None
    assert (model.loss, model.constant_loss) == (model.served.loss, model.served.baseline_loss)
    assert model.progressive["loss"] != model.loss
    assert model.figures["served_loss"].value == model.loss
    assert model.served.ratio < 0.7
    assert str(model.served).endswith("unseen rows, without learning their labels")
    assert model.served == model.job.status().served == next(v.served for v in model.job.versions() if v.serves)
    assert (model.rows, model.columns[label], model.columns["length"]) == (4000, "label", "number")
    assert model.decision == "published"
    assert model.columns["took"] == "left out"
    assert any("'took' holds durations" in n for n in model.notes)
    later = flowers(1000, seed=2).drop(columns="took")
    assert np.mean(model.classify(later.drop(columns=label)) == np.asarray(later[label])) > 0.85
    assert np.allclose(model.predict(later.head(2).to_dict("records")), model.predict(later.head(2)))
    assert len(model.predict(flowers(9).iloc[3].to_dict())) == 1
    assert model.predict(later).version == model.served_version
    good = model.evaluate(later, by="code")
    assert (good.version, good.rows, good.rmse) == (model.served_version, 1000, None)
    assert good.accuracy == np.mean(model.classify(later.drop(columns=label)) == np.asarray(later[label]))
    adds = model.contributions(later.head(20))
    assert adds.version == model.served_version
    odds = np.exp(adds.scores)
    whole = odds / (1 + odds) if odds.ndim == 1 else odds / odds.sum(axis=1, keepdims=True)
    assert np.allclose(whole, model.predict(later.head(20)).values, rtol=0, atol=1e-6)
    assert list(adds.to_pandas().columns.get_level_values(0).unique()) == ["length"]
    assert f"column: {label}" in model.spec
    again = client.learn(frame, label=label, ignore=[c for c in ("kind", "tall", "code") if c != label])
    assert (again.model, again.served_version) == (model.model, model.served_version)
    assert any("nothing is new" in n for n in again.notes)


def test_numbers_and_files(client: tidemill.Client, tmp_path: Path) -> None:
    frame = flowers(3000)
    frame.to_csv(tmp_path / "trees.csv", index=False)
    model = client.learn(tmp_path / "trees.csv", label="length", ignore=["nothing", "took"])
    assert (model.model, model.task, model.classes) == ("trees", "regression", [])
    assert model.relative_error is not None
    assert model.relative_error < 0.5
    assert len(model.predict(frame.head(7))) == 7
    good = model.evaluate(tmp_path / "trees.csv", by="kind")
    assert good.rmse == pytest.approx(np.sqrt(np.mean((model.predict(frame).values - frame["length"]) ** 2)), rel=1e-9)
    assert len(good.figures["slices"]) == 3
    adds = model.contributions(frame.head(33))
    assert np.allclose(adds.scores, model.predict(frame.head(33)).values, rtol=1e-6)
    assert adds.columns == ("kind", "tall", "code")
    weighed = model.importance(tmp_path / "trees.csv")
    assert (weighed.loss, weighed.rows) == ("rmse", 2500)
    assert weighed.value == pytest.approx(good.rmse, rel=0.05)
    assert {c.column for c in weighed.columns} == {"kind", "tall", "code"}
    first = weighed.columns[0]
    assert first.importance > 3 * first.spread > 0
    assert max(mean[0] for _, mean in first.dependence) > 1 + min(mean[0] for _, mean in first.dependence)
    with pytest.raises(InvalidError, match="predicts numbers"):
        model.classify(frame)


def test_too_few_rows_say_so(client: tidemill.Client) -> None:
    model = client.learn(flowers(15), label="tall")
    with pytest.raises(NotReadyError, match="no version of model .* serves|too few"):
        model.predict(flowers(1))


@pytest.mark.parametrize(
    ("args", "text"),
    [
        ({"label": "hight"}, "no column 'hight'"),
        ({"label": "tall", "ignore": ["x"]}, "no column 'x'"),
        ({"label": "nothing"}, "'nothing' holds no values"),
        ({"label": "tall", "task": "ranking"}, "unknown task 'ranking'"),
        ({"label": "one"}, "every row has the same label"),
    ],
)
def test_what_cannot_be_learned_is_refused(client: tidemill.Client, args: Any, text: str) -> None:
    topics = client.topics()
    with pytest.raises(InvalidError, match=text):
        client.learn(flowers(100).assign(one=1), **args)
    assert client.topics() == topics


def test_the_command_goes_on_with_it(client: tidemill.Client, command: Callable[..., str]) -> None:
    model = client.learn(flowers(2000), label="code", model="trees-by-name")
    assert "code" in command("job", model.model, "--yaml")
    grown = client.learn(pd.concat([flowers(2000), flowers(1000, seed=3)]), label="code", model="trees-by-name")
    assert (grown.model, grown.rows) == (model.model, 3000)


def test_changed_settings_make_another_model(client: tidemill.Client) -> None:
    frame = flowers(600, seed=7)
    leaky = client.learn(frame, label="tall")
    honest = client.learn(frame, label="tall", ignore=["kind", "code"])
    assert honest.model != leaky.model
    assert honest.columns["kind"] == "left out"
    assert client.learn(frame, label="tall", ignore=["code", "kind"]).model == honest.model


def test_the_label_delay(client: tidemill.Client) -> None:
    frame = flowers(600, seed=8)
    frame["ts"] = pd.date_range("2026-01-01", periods=len(frame), freq="h")
    plain = client.learn(frame, label="tall")
    late = client.learn(frame, label="tall", delay=timedelta(days=2))
    assert "delay: forever" in plain.spec
    assert "delay: 2d" in late.spec
    assert late.model != plain.model
    with pytest.raises(InvalidError, match="is not a label delay"):
        client.learn(frame, label="tall", delay="soon")


def test_the_time_column_orders_the_rows(client: tidemill.Client) -> None:
    frame = flowers(300, seed=9)
    frame["ts"] = pd.date_range("2026-01-01", periods=len(frame), freq="h")
    frame = frame.sample(frac=1, random_state=1).reset_index(drop=True)
    assert any("--time" in note for note in client.learn(frame, label="tall").notes)
    assert any('were sorted by "ts"' in note for note in client.learn(frame, label="tall", time="ts").notes)


def test_missing_steps_are_zero(client: tidemill.Client) -> None:
    days = pd.date_range("2024-01-01", periods=121)
    frame = pd.DataFrame([{"day": d, "item": item, "sold": 1 + i % 3} for i, d in enumerate(days[::4]) for item in "abc"])
    frame = pd.concat([frame, pd.DataFrame({"day": days, "item": "d", "sold": 2})]).sort_values("day", kind="stable")
    model = client.learn(frame.reset_index(drop=True), label="sold", delay="7d", fill_zeros=True)
    assert "missing: zero" in model.spec
    assert model.rows == 4 * len(days)
    with pytest.raises(InvalidError, match="--delay 7d"):
        client.learn(frame, label="sold", fill_zeros=True)
    with pytest.raises(InvalidError, match="fill_zeros=True or False"):
        client.learn(frame.reset_index(drop=True), label="sold", delay="7d", model="asked")
    model = client.learn(frame.reset_index(drop=True), label="sold", delay="7d", model="asked", fill_zeros=False)
    assert model.rows == len(frame)


def test_lines_are_summed(client: tidemill.Client) -> None:
    times = pd.date_range("2024-01-01", periods=24 * 7 * 30, freq="h")
    frame = pd.DataFrame({"ts": times, "kind": ["a", "b"] * (len(times) // 2), "sold": 1})
    model = client.learn(frame, label="sold", delay="14d", sum=True, by="kind", step="7d")
    assert model.rows == 2 * 30
    assert model.predict(next=1).to_pandas()["prediction"].tolist() == [84, 84]
    with pytest.raises(InvalidError, match="step needs"):
        client.learn(frame, label="sold", delay="14d", step="7d")
