"""Offsets continue after messages have been purged or deleted on the NATS server."""

from __future__ import annotations

import json
import time
from pathlib import Path

import pytest
from conftest import direct

import tidemill
from tidemill._address import sign_in
from tidemill._stream import ends
from tidemill._stream.topic import Topic


def purge(client: tidemill.Client, topic: str, keep: int = 0) -> None:
    client._loop.run(client._stream().call(f"STREAM.PURGE.TIDEMILL_{topic}_0", {"keep": keep} if keep else None))


def test_a_purged_partition_goes_on(node: tidemill.LocalNode, topic: str) -> None:
    with direct(node) as c:
        assert c.produce(topic, {"i": range(700)}, id="a").next == [700]
        assert c.append(topic, {"i": 1}).next == [701]
    with direct(node) as c:
        purge(c, topic)
        assert c.append(topic, {"i": 2}).next == [702]
        with pytest.warns(UserWarning, match="700 of 800 rows were in topic"):
            again = c.produce(topic, {"i": range(800)}, id="a")
        assert (again.rows, again.skipped, again.next) == (100, 700, [802])


def test_the_node_learns_the_end_at_once(node: tidemill.LocalNode, topic: str) -> None:
    with direct(node) as c:
        c.append(topic, {"i": range(5)})
        deadline = time.monotonic() + 30
        while f"end.tm.{topic}.".encode() not in (node.data_dir / "stream" / "witness.1").read_bytes():
            assert time.monotonic() < deadline
            c.topics()  # a round trip, instead of a pause


def test_offsets_of_unrecorded_rows_are_skipped(node: tidemill.LocalNode, topic: str, monkeypatch: pytest.MonkeyPatch) -> None:
    with direct(node) as c:
        with monkeypatch.context() as m:
            m.setattr(ends.Notes, "record", lambda *_: None)
            c.append(topic, {"i": range(5)})
        purge(c, topic)
    with direct(node) as c:
        assert c.append(topic, {"i": 2}).next == [ends.MOST_ROWS + 1]


def test_a_deleted_last_message_does_not_give_its_offsets_again(node: tidemill.LocalNode, topic: str) -> None:
    with direct(node) as c:
        c.append(topic, {"i": range(5)})
        c.append(topic, {"i": range(5)})
    with direct(node) as c:
        c._loop.run(c._stream().call(f"STREAM.MSG.DELETE.TIDEMILL_{topic}_0", {"seq": 2, "no_erase": True}))
        assert c.append(topic, {"i": 2}).next == [11]


def test_a_note_of_a_lost_stream_skips_no_rows(node: tidemill.LocalNode, topic: str, monkeypatch: pytest.MonkeyPatch) -> None:
    record = ends.Notes.record

    def ahead(notes: ends.Notes, link: int, top: Topic, p: int, end: ends.End, prefix: str, number: int, rows: int) -> None:
        record(notes, link, top, p, ends.End(end.seq + 1, end.next + 50), prefix, number + 50, 50)

    with monkeypatch.context() as m, direct(node) as c:
        m.setattr(ends.Notes, "record", ahead)
        c.produce(topic, {"i": range(700)}, id="a")
    with direct(node) as c, pytest.warns(UserWarning, match="700 of 800 rows were in topic"):
        assert c.produce(topic, {"i": range(800)}, id="a").next == [800]


def test_a_client_signs_in_as_its_node(tmp_path: Path) -> None:
    assert sign_in(tmp_path) == {}
    (tmp_path / "password").write_text("secret\n")
    (tmp_path / "stream-access.json").write_text(json.dumps({"user": "u", "password_file": str(tmp_path / "password")}))
    assert sign_in(tmp_path) == {"user": "u", "password": "secret"}
    (tmp_path / "stream-access.json").write_text(json.dumps({"token": "t"}))
    assert sign_in(tmp_path) == {"token": "t"}
    (tmp_path / "stream-access.json").write_text(json.dumps({"user": "u", "password_file": str(tmp_path / "none")}))
    with pytest.raises(tidemill.InvalidError, match="No such file"):
        sign_in(tmp_path)
