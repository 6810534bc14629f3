from __future__ import annotations

import pyarrow as pa
import pytest

from tidemill._pb import inference_pb2
from tidemill.columns import to_table
from tidemill.predict import Question, Tensor, spelling


@pytest.mark.parametrize("lists", [[[], []], [["a"], ["b"]], [["a", "b"], ["c", "d"]]])
def test_lists_have_two_dimensions(lists: list[list[str]]) -> None:
    """Also those without a value: a server tells them from plain text by their shape."""
    t = Tensor("tags", "BYTES", pa.array(lists, pa.list_(pa.string())))
    assert t.shape(2) == [2, len(lists[0])]
    assert t.rows(1, 1) == b"".join(b"\x01\0\0\0" + v.encode() for v in lists[1])


@pytest.mark.parametrize("text", ["2026-03-01 07:00", "2026-03-01T08:00:00+01:00", "2026-03-01T07:00:00.000Z"])
def test_times_may_be_text(text: str) -> None:
    t = Tensor("at", "INT64", pa.array([None, text]))
    assert (t.datatype, t.data[1]) == ("BYTES", b"2026-03-01T07:00:00.000Z")


def test_a_number_that_is_none_is_missing() -> None:
    t = Tensor("x", "FP64", pa.array([1.0, float("nan"), None]))
    assert (t.missing(0, 3), t.missing(2, 1), len(t.rows(0, 3))) == ("1,2", "0", 24)


def test_an_answer_names_its_own_classes() -> None:
    """A version with a new class may have taken over since the metadata was read."""
    meta, answer = inference_pb2.ModelMetadataResponse(), inference_pb2.ModelInferResponse()
    meta.outputs.add(name="prediction", shape=[-1, 2]).parameters["classes"].string_param = '["a", "b"]'
    answer.outputs.add(name="prediction", datatype="FP32", shape=[1, 3]).parameters["classes"].string_param = '["a", "b", "c"]'
    answer.raw_output_contents.append(bytes(12))
    q = Question("m", None, [], 1)
    assert q.answer(meta, [answer], 2).classes == ("a", "b", "c")
    assert q.answer(meta, [], 1).classes == ("a", "b")


def test_lists_of_different_lengths() -> None:
    t = Tensor("sizes", "INT64", pa.array([[1, 2], None, [], [None, 3, 4], [5, 6, 7]]))
    assert (t.shape(4), t.lengths(0, 4), t.missing(0, 4), len(t.rows(0, 4))) == ([4, 3], "2,-1,0,3", "2", 40)
    assert (t.shape(2, 3), t.lengths(3, 2), t.missing(3, 2), len(t.rows(3, 2))) == ([2, 3], "", "0", 48)
    assert (t.shape(1, 1), t.lengths(1, 1), t.rows(1, 1)) == ([1, 0], "-1", b"")


def test_only_empty_lists() -> None:
    odd: dict[str, str] = {}
    t = Tensor("tags", "BYTES", to_table([{"tags": []}], odd=odd, empty_lists=True).column("tags"))
    assert (odd, t.shape(1), t.lengths(0, 1), t.rows(0, 1)) == ({}, [1, 0], "", b"")


def test_columns_are_matched_in_other_letters() -> None:
    assert spelling("day", ["DAY", "price"], ["day"]) == "DAY"
    assert spelling("day", ["DAY", "day"], ["day"]) == "day"
    assert spelling("day", ["DAY", "Day"], ["day"]) is None
    assert spelling("day", ["DAY"], ["day", "DAY"]) is None
