from __future__ import annotations

import contextlib
from datetime import datetime

import pyarrow as pa
import pytest

from tidemill._address import TLS
from tidemill._events import spelling
from tidemill._pb import inference_pb2
from tidemill.columns import Rows, to_table
from tidemill.predict import Predictor, Question, Tensor


@pytest.mark.parametrize("lists", [[[], []], [["a"], ["b"]], [["a", "b"], ["c", "d"]]])
def test_lists_have_two_dimensions(lists: list[list[str]]) -> None:
    """Empty lists are two-dimensional too, because the server distinguishes lists from plain text by their shape."""
    t = Tensor("tags", "BYTES", pa.array(lists, pa.list_(pa.string())))
    assert t.shape(2) == [2, len(lists[0])]
    assert t.rows(1, 1) == b"".join(b"\x01\0\0\0" + v.encode() for v in lists[1])


@pytest.mark.parametrize("text", ["2026-03-01 07:00", "2026-03-01T08:00:00+01:00", "2026-03-01T07:00:00.000Z"])
def test_times_may_be_text(text: str) -> None:
    t = Tensor("at", "INT64", pa.array([None, text]))
    assert (t.datatype, t.rows(1, 1)) == ("BYTES", len(text).to_bytes(4, "little") + text.encode())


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


def metadata(**inputs: str) -> inference_pb2.ModelMetadataResponse:
    meta = inference_pb2.ModelMetadataResponse()
    for name, datatype in inputs.items():
        meta.inputs.add(name=name, datatype=datatype, shape=[-1])
    return meta


@pytest.mark.parametrize(
    ("value", "datatype"),
    [
        (0.1, "FP64"),
        (0.1, "FP32"),
        (3, "FP64"),
        (-(2**62) - 1, "INT64"),
        (True, "BOOL"),
        ("Köln", "BYTES"),
        ("", "BYTES"),
        (None, "BYTES"),
        (datetime.fromisoformat("2026-03-01T08:00:00.000123+01:00"), "INT64"),
        (datetime.fromisoformat("2026-03-01T08:00:00.000123"), "INT64"),
    ],
)
def test_one_row_is_encoded_as_many_are(value: object, datatype: str) -> None:
    pd = pytest.importorskip("pandas")
    row, meta = {"X": value, "y": 1.5, "unused": 1}, metadata(x=datatype, y="FP64")
    want = Question("m", None, row, 1).requests(meta)
    for rows in (row, [row], pd.DataFrame([row])):
        assert [Question("m", None, rows, 1).row_request(meta)] == want


def calls(predictor: Predictor, question: Question, version: int, meta: inference_pb2.ModelMetadataResponse) -> list[str]:
    """Answers a question as the given version. Returns "metadata" or the names of the inputs for each call."""
    steps, seen = predictor.steps(question), []
    with contextlib.suppress(StopIteration):
        _, request = next(steps)
        while True:
            if not isinstance(request, inference_pb2.ModelInferRequest):
                seen.append("metadata")
                _, request = steps.send(meta)
                continue
            seen.append("".join(i.name for i in request.inputs))
            rows = request.inputs[0].shape[0]
            reply = inference_pb2.ModelInferResponse(model_version=str(version), raw_output_contents=[bytes(4 * rows)])
            reply.outputs.add(datatype="FP32", shape=[rows])
            _, request = steps.send(reply)
    return seen


ROW = {"x": 1.0, "y": 2.0}


@pytest.mark.parametrize(
    ("rows", "context"),
    [(ROW, None), ([ROW, ROW], None), (pa.Table.from_pylist([ROW, ROW]), None), (pa.table({"x": [1.0, 3.0]}), {"y": 2.0})],
)
def test_metadata_are_read_again_for_a_new_version(rows: Rows, context: dict[str, float] | None) -> None:
    predictor, question = Predictor("", TLS("", "", "")), Question("m", None, rows, 2, context=context)
    assert calls(predictor, question, 1, metadata(x="FP64")) == ["metadata", "x"]
    assert calls(predictor, question, 1, metadata(x="FP64")) == ["x"]
    assert calls(predictor, question, 2, metadata(x="FP64")) == ["x", "metadata"]
    assert calls(predictor, question, 3, metadata(x="FP64", y="FP64")) == ["x", "metadata", "xy"]


def test_rows_may_lack_a_column_of_the_previous_version() -> None:
    predictor = Predictor("", TLS("", "", ""))
    assert calls(predictor, Question("m", None, [ROW, ROW], 2), 1, metadata(x="FP64", y="FP64")) == ["metadata", "xy"]
    assert calls(predictor, Question("m", None, pa.table({"x": [1.0, 3.0]}), 2), 2, metadata(x="FP64")) == ["metadata", "x"]


def test_iterators_and_long_tables_begin_with_the_metadata() -> None:
    """An iterator cannot be read again if a new version needs other columns."""
    predictor, table = Predictor("", TLS("", "", "")), pa.Table.from_pylist([ROW, ROW])
    assert calls(predictor, Question("m", None, table, 2), 1, metadata(x="FP64")) == ["metadata", "x"]
    assert calls(predictor, Question("m", None, table, 1), 1, metadata(x="FP64")) == ["metadata", "x", "x"]
    for rows in (table.to_reader(), {"x": iter([1.0, 3.0]), "y": iter([2.0, 4.0])}):
        assert calls(predictor, Question("m", None, rows, 2), 2, metadata(x="FP64", y="FP64")) == ["metadata", "xy"]


def test_rows_without_columns_need_no_request() -> None:
    question = Question("m", None, [{}], 2, context=ROW)
    assert calls(Predictor("", TLS("", "", "")), question, 1, metadata(x="FP64")) == ["metadata"]
