from __future__ import annotations

import asyncio

import pyarrow as pa
from conftest import direct

import tidemill
from tidemill._stream.produce import encoded
from tidemill._stream.topic import Topic
from tidemill._stream.turns import LONGEST_TURN, Queue


def test_a_queue_keeps_its_order_and_drops_dead_writers() -> None:
    q = Queue()
    for tenths, writer, signal, want in [
        (0, "a", "join", "a"),
        (1, "b", "join", "ab"),
        (2, "c", "join", "abc"),
        (3, "a", "join", "bca"),
        (4, "c", "leave", "ba"),
        (14, "d", "join", "ad"),
        (99, "b", "join", "b"),
    ]:
        q.step(writer, signal, tenths * LONGEST_TURN / 10)
        assert "".join(q.writers) == want


def test_writers_of_a_partition_take_turns(node: tidemill.LocalNode, topic: str) -> None:
    table = pa.table({"id": [1]})
    _, body = encoded(table, 0)
    with direct(node) as client:
        client.produce(topic, table, partitions=1)

        async def write(t: Topic | None, ends: list[int]) -> None:
            assert t is not None
            for _ in range(30):
                end = await t.append(0, 1, body, "", 0, 0, 60.0)
                assert end is not None
                ends.append(end)

        async def race() -> list[list[int]]:
            ends: list[list[int]] = [[], [], []]
            topics = [await stream.open(topic) for _ in ends]
            await asyncio.gather(*map(write, topics, ends))
            return ends

        stream = client._stream()
        ends = client._loop.run(race())
    assert sorted(end for own in ends for end in own) == list(range(2, 92))
    assert all(own[9] < 50 for own in ends), ends
