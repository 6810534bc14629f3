from __future__ import annotations

import pickle
from collections.abc import Callable
from pathlib import Path
from typing import Any

import numpy as np
import pyarrow as pa
import pytest

import tidemill
from tidemill.errors import InvalidError

pd = pytest.importorskip("pandas")

ROWS, USERS, ITEMS = 2000, 20, 40


def plays(name: Callable[[int], Any] = "i{}".format) -> Any:
    """Returns a log in which user uN mostly plays item N."""
    rng = np.random.default_rng(1)
    user = rng.integers(0, USERS, ROWS)
    item = np.where(rng.random(ROWS) < 0.8, user, rng.integers(0, ITEMS, ROWS))
    times = pd.date_range("2025-01-01", periods=ROWS, freq="20s", tz="UTC")
    return pd.DataFrame({"ts": times, "user": [f"u{u}" for u in user], "item": [name(int(i)) for i in item]})


@pytest.fixture(scope="module")
def model(node: tidemill.LocalNode) -> tidemill.Learned:
    return node.client.learn(plays(), recommend="item", by="user")


def test_each_user_gets_items_with_reasons(model: tidemill.Learned) -> None:
    assert (model.task, model.scores) == ("recommend", None)
    got = model.recommend(["u3", "u7", "stranger"])
    assert [len(items) for items in got] == [10, 10, 10]
    assert [got[0][0], got[1][0]] == ["i3", "i7"]
    assert [why[0] for why in got.why] == ["seen before", "seen before", "popular"]
    assert got.probabilities[0] == sorted(got.probabilities[0], reverse=True)
    table = got.to_pandas()
    assert list(table) == ["row", "user", "rank", "item", "probability", "why"]
    assert table.iloc[10][["row", "user", "rank", "item"]].tolist() == [1, "u7", 1, "i7"]
    assert len(model.recommend([])) == len(model.recommend([]).to_arrow()) == 0


@pytest.mark.parametrize(
    "users",
    ["u3", ["u3"], {"u3"}, {"user": "u3"}, {"user": ["u3"]}, [{"user": "u3"}], np.array(["u3"]), pa.array(["u3"])],
    ids=str,
)
def test_users_have_many_forms(model: tidemill.Learned, users: Any) -> None:
    assert model.recommend(users, top=1).items == [["i3"]]


def test_filters(model: tidemill.Learned) -> None:
    users = pd.DataFrame({"user": ["u3", "u7"]})
    assert model.recommend(users.user, top=1).items == model.recommend(users, top=1).items == [["i3"], ["i7"]]
    assert "i3" not in model.recommend("u3", exclude=["i3"])[0]
    assert model.recommend(users, among={"i3", "i7", "unknown"}).items == [["i3", "i7"], ["i7", "i3"]]
    assert model.recommend(users, among=[]).items == [[], []]
    seen = set(plays().query("user == 'u3'").item)
    assert set(model.recommend("u3", repeats=False, top=ITEMS)[0]) == set(plays().item) - seen
    by_row = users.assign(**{"(among)": [[], ["i7", "i3"]], "(top)": [5, 1]})
    assert model.recommend(by_row).items == [[], ["i7"]]
    similar = model.recommend(history=["i3"], repeats=False)
    assert "i3" not in similar[0]
    assert len(similar[0]) == 10
    assert model.recommend(history=[]).why == [["popular"] * 10]


def test_predict_scores_candidates_and_an_export_agrees(model: tidemill.Learned, tmp_path: Path) -> None:
    log = plays()
    request = pd.DataFrame({"ts": [log.ts.iloc[-1] + pd.Timedelta("1s")] * 2, "user": ["u3", "u7"], "item": [None, None]})
    served = model.recommend(request)
    scored = model.predict(request.assign(item=[served[0][0], served[1][4]]))
    np.testing.assert_allclose(scored.values, [served.probabilities[0][0], served.probabilities[1][4]], rtol=1e-6)

    own = model.client.predict(model.model, request, explain=True).made.to_pandas().assign(ts=request.ts)
    model.save(tmp_path / "plays.tidemill")
    with tidemill.load(tmp_path / "plays.tidemill") as exported:
        got = exported.recommend(own)
        assert (got.items, got.probabilities, got.why) == (served.items, served.probabilities, served.why)
        replayed = exported.predict(pd.concat([log, request]), replay=True).outputs
        assert replayed is not None
        assert replayed["items"].to_pylist()[-2:] == served.items
        with pytest.raises(InvalidError, match="history"):
            exported.recommend("u3")
    assert pickle.loads(pickle.dumps(model)).recommend(own).items == served.items


@pytest.mark.parametrize("first", [2**53 + 1, 2**63 + 1])
def test_large_integers_keep_their_digits(client: tidemill.Client, first: int) -> None:
    model = client.learn(plays(lambda i: first + i), recommend="item", by="user")
    assert model.recommend("u3", top=1).items == [[first + 3]]
    assert model.recommend("u3", among=[first + 2, first + 3], exclude=[first + 3]).items == [[first + 2]]
    assert model.recommend(history=[first + 5] * 9, top=1).to_pandas()["item"].tolist() == [first + 5]


def test_a_job_spec_has_recommend_in_place_of_a_label(client: tidemill.Client, topic: str) -> None:
    client.produce(topic, plays())
    spec = tidemill.JobSpec(topic, tidemill.Stream(topic), recommend={"column": "item", "by": ["user"]})
    assert client.submit(spec, until_end=True).wait("finished", timeout=120).examples == ROWS


@pytest.mark.parametrize(
    ("arguments", "says"),
    [
        ({"recommend": "item"}, "by="),
        ({"recommend": "item", "label": "item"}, "either label"),
        ({"recommend": "item", "by": "user", "alerts": "1 in 10"}, "no meaning"),
        ({"recommend": "itm", "by": "user"}, "itm"),
    ],
)
def test_wrong_arguments_of_learn_are_explained(client: tidemill.Client, arguments: dict[str, Any], says: str) -> None:
    with pytest.raises(InvalidError, match=says):
        client.learn(plays(), **arguments)


@pytest.mark.parametrize(
    ("arguments", "says"),
    [
        ({}, "either users"),
        ({"users": "u3", "history": ["i1"]}, "either users"),
        ({"users": "u3", "exclude": "i1"}, "list of items"),
        ({"users": "u3", "top": 0}, "1 to 1000"),
    ],
)
def test_wrong_arguments_of_recommend_are_explained(model: tidemill.Learned, arguments: dict[str, Any], says: str) -> None:
    with pytest.raises(InvalidError, match=says):
        model.recommend(**arguments)
