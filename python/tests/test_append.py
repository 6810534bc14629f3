from __future__ import annotations

import datetime as dt
import threading
from collections.abc import Callable
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa
import pytest
from conftest import clicks, direct
from test_produce import read

import tidemill
from tidemill._stream.node import Fitted
from tidemill.columns import to_table
from tidemill.errors import InvalidError


class Click(NamedTuple):
    user: str
    clicked: int


def test_equal_events_count_each(client: tidemill.Client, topic: str) -> None:
    events = [{"user": "u1", "clicked": 1}, {"user": "u2", "clicked": 0}, {"user": "u1", "clicked": 1}]
    for e in events:
        assert client.append(topic, e).rows == 1
    assert client.append(topic, events).rows == 3
    assert client.append(topic, Click("u1", 1)).next == [7]
    assert read(client, topic)[0].to_pylist() == [*events, *events, events[0]]


def test_a_direct_producer_continues_after_compact_messages(node: tidemill.LocalNode, topic: str) -> None:
    with direct(node) as other:
        for n, sender in enumerate([node.client, other, node.client, node.client, other]):
            assert sender.append(topic, {"n": n}).next == [n + 1]
    assert node.client.read(topic)["n"].to_pylist() == [0, 1, 2, 3, 4]


def test_iterators_are_appended_as_they_come(client: tidemill.Client, topic: str) -> None:
    pd = pytest.importorskip("pandas")
    frame = pd.DataFrame({"a": [1, 1, 2], "b": ["x", None, "y"]})
    want = [{"a": 1, "b": "x"}, {"a": 1, "b": None}, {"a": 2, "b": "y"}]
    ways = [frame.itertuples(), frame.iterrows(), iter([frame[:2], frame[2:]]), pa.table(frame).to_reader(2), iter(want)]
    for i, rows in enumerate(ways):
        done = client.append(topic, rows)
        assert (done.rows, done.next) == (3, [3 * (i + 1)])
    assert read(client, topic)[0].to_pylist() == want * len(ways)
    assert client.append(topic, iter([])).rows == 0
    with pytest.raises(InvalidError, match="a row is a tuple: its values have no column names"):
        client.append(topic, frame.itertuples(index=False, name=None))


def test_rows_go_round_the_partitions_or_by_key(client: tidemill.Client, topic: str) -> None:
    for _ in range(8):
        client.append(topic, {"i": 1}, partitions=4)
    assert [len(p) for p in read(client, topic)] == [2, 2, 2, 2]
    by_key = f"{topic}-key"
    rows = clicks(9_000)
    client.append(by_key, rows, partitions=4, key="user")
    for row in rows.slice(0, 20).to_pylist():
        client.append(by_key, row, key="user")
    parts = [set(p["user"].to_pylist()) for p in read(client, by_key)]
    assert sum(map(len, parts)) == len(set.union(*parts)) == 20
    client.produce(f"{topic}-same", rows, partitions=4, key="user")
    assert [set(p["user"].to_pylist()) for p in read(client, f"{topic}-same")] == parts


def test_columns_come_later_and_types_stay(client: tidemill.Client, topic: str) -> None:
    client.append(topic, {"user": "a", "n": 1, "none": None})
    client.append(topic, {"user": "b", "n": 2.0, "at": dt.datetime(2026, 1, 1, tzinfo=dt.timezone.utc)})
    client.append(topic, {"user": None, "n": None, "none": 0.5})
    got = read(client, topic)[0]
    assert got.column_names == ["user", "n", "at", "none"]
    assert got["n"].to_pylist() == [1, 2, None]
    assert got["none"].to_pylist() == [None, None, 0.5]


@pytest.mark.parametrize(
    ("rows", "text"),
    [
        ({"n": [1.0, None, 2.0**60]}, "1152921504606846976 in row 2 may have lost digits"),
        ([{"n": 1}, 7], "row 1 is a int, not a dict"),
        ([{"n": "x"}], "column 'n' is int64"),
        (pa.table({"n": range(10_000), "b": ["x"] * 9_000 + ["x" * 1_000_000] + ["x"] * 999}), "row 9000 takes .* in column 'b'"),
        ({"n": [1], "b": 2}, "column 'n' is int64 .* and list"),
        ([], "no columns"),
        ("rows.csv", "str is not a table"),
    ],
)
def test_what_is_refused_is_refused_whole(client: tidemill.Client, topic: str, rows: Any, text: str) -> None:
    client.append(topic, {"n": 0})
    with pytest.raises(InvalidError, match=text):
        client.append(topic, rows)
    assert read(client, topic)[0]["n"].to_pylist() == [0]


def test_a_topic_that_is_made_again_is_found(client: tidemill.Client, topic: str) -> None:
    client.append(topic, {"n": 1})
    client.delete_topic(topic)
    client.append(topic, {"text": "x"})
    assert read(client, topic)[0].to_pylist() == [{"text": "x"}]


def test_partitions_that_join_get_rows(
    client: tidemill.Client, command: Callable[..., str], topic: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    client.append(topic, {"n": 1})
    command("topic", topic, "--partitions", "3")
    monkeypatch.setattr("tidemill._stream.node.KNOWN", 0.0)
    client.append(topic, {"n": [2] * 9})
    assert [len(p) for p in read(client, topic)][1:] == [3, 3]


def test_many_at_once_add_each_row_once(client: tidemill.Client, topic: str) -> None:
    def work(k: int) -> None:
        for i in range(50):
            client.append(topic, {"i": 1000 * k + i}, partitions=2)

    threads = [threading.Thread(target=work, args=[k]) for k in range(6)]
    for t in threads:
        t.start()
    for t in threads:
        t.join()
    got = np.concatenate([p["i"].to_numpy() for p in read(client, topic)])
    assert sorted(got) == [1000 * k + i for k in range(6) for i in range(50)]


def test_whole_numbers_take_decimals(client: tidemill.Client, topic: str) -> None:
    """A column that began with integers is widened when decimals arrive."""
    client.produce(topic, {"a": [1, 2], "s": ["x", "y"]})
    client.append(topic, {"a": [1.5, 2.0], "s": ["x", "y"]})
    client.append(topic, [{"a": 7, "s": "z"}])
    assert client.read(topic)["a"].to_pylist() == [1.0, 2.0, 1.5, 2.0, 7.0]
    with pytest.raises(tidemill.InvalidError, match="string here"):
        client.append(topic, {"a": ["word"], "s": ["x"]})


def test_lists_of_whole_numbers_take_decimals(client: tidemill.Client, topic: str) -> None:
    for v in [0, 0], [0.25, 1], [2, 3]:
        client.append(topic, [{"v": v}])
    assert client.read(topic)["v"].to_pylist() == [[0, 0], [0.25, 1], [2, 3]]


def test_an_event_is_checked_whatever_came_before() -> None:
    """Rows that repeat the schema of the rows before them take a shortcut, which must not change a result or a refusal."""
    values: list[Any] = [1, 2.0, 2.5, float("inf"), 2.0**60, "a", None, True]
    topic = pa.schema([("n", pa.int64()), ("x", pa.float64())])
    r = np.random.default_rng(1)

    def outcome(fitted: Fitted, rows: pa.Table) -> Any:
        try:
            return fitted.fit(rows, None)
        except InvalidError as e:
            return str(e)

    shortcuts = 0
    for _ in range(50):
        running = Fitted("t", topic)
        for _ in range(20):
            names = ["n", "x", "new"][: r.integers(1, 4)] if r.random() < 0.3 else ["n"]
            rows = to_table([{name: values[r.integers(len(values))] for name in names}])
            want = outcome(Fitted("t", running.topic), rows)
            got = outcome(running, rows)
            shortcuts += got is rows
            assert got == want
    assert shortcuts > 10
