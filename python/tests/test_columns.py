from __future__ import annotations

import datetime as dt
import itertools
from decimal import Decimal
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
import pytest

import tidemill
from tidemill._stream import identity
from tidemill.columns import fit, to_table

pd = pytest.importorskip("pandas")
pl = pytest.importorskip("polars")

COLUMNS: dict[str, Any] = {"user": ["a", "b", None], "n": [1, 2, 3], "x": [0.5, 1.5, 2.5], "on": [True, False, True]}


def as_rows() -> list[dict[str, Any]]:
    return [dict(zip(COLUMNS, values, strict=True)) for values in zip(*COLUMNS.values(), strict=True)]


@pytest.mark.parametrize(
    "data",
    [
        COLUMNS,
        pa.table(COLUMNS),
        pa.table(COLUMNS).to_batches()[0],
        pd.DataFrame(COLUMNS),
        pl.DataFrame(COLUMNS),
        as_rows(),
        pa.table({**COLUMNS, "user": pa.array(COLUMNS["user"]).dictionary_encode()}),
        pa.table({**COLUMNS, "user": pa.array(COLUMNS["user"], pa.large_string())}),
    ],
)
def test_all_kinds_of_tables_are_one(data: Any) -> None:
    t = to_table(data)
    assert t.to_pydict() == COLUMNS
    assert [str(f.type) for f in t.schema] == ["string", "int64", "double", "bool"]
    assert identity.of_table(t) == identity.of_table(to_table(COLUMNS))


@pytest.mark.parametrize("seed", range(30))
def test_a_table_is_known_again_however_it_is_cut(seed: int) -> None:
    rng = np.random.default_rng(seed)
    n = int(rng.integers(1, 300))
    nulls = rng.random(n) < 0.2
    t = pa.table(
        {
            "s": pa.array([None if z else "x" * int(rng.integers(0, 5)) for z in nulls]),
            "f": pa.array(rng.normal(size=n), mask=rng.random(n) < 0.2),
            "b": pa.array([bool(v) for v in rng.integers(0, 2, n)]),
            "l": pa.array([None if z else list(range(int(rng.integers(0, 3)))) for z in nulls], pa.list_(pa.int64())),
            "t": pa.array(rng.integers(0, 10**9, n), pa.timestamp("us", "UTC")),
        }
    )
    cuts = sorted({0, n, *rng.integers(0, n, 3).tolist()})
    pieces = [t.slice(a, b - a) for a, b in itertools.pairwise(cuts)]
    assert identity.of_table(pa.concat_tables(pieces)) == identity.of_table(t)
    # The bytes in null slots do not affect the hash.
    other = t.set_column(
        1,
        "f",
        pa.array(np.where(np.asarray(t["f"].is_null()), 7.0, t["f"].fill_null(0).to_numpy()), mask=np.asarray(t["f"].is_null())),
    )
    assert identity.of_table(other) == identity.of_table(t)
    # Changing one value changes the hash.
    row = int(rng.integers(0, n))
    flags = t["b"].to_pylist()
    flags[row] = not flags[row]
    assert identity.of_table(t.set_column(2, "b", pa.array(flags))) != identity.of_table(t)


@pytest.mark.parametrize(
    ("data", "text"),
    [
        (3, "int is not a table"),
        ({"a": [1], "b": [1, 2]}, "different lengths"),
        ({"a": "text"}, "column 'a' is one value"),
        ({"a": [1, "x"]}, "column 'a' holds values of different types"),
        ({1: [1]}, "column name 1 is not text"),
        ([{"a": 1}, 2], "row 1 is a int"),
        ([(1, "x"), (2, "y")], r"row 0 is a tuple.*iter_rows\(named=True\)"),
        (np.zeros(3), "1 dimensions"),
        (np.zeros((3, 2)), "no column names"),
        (pd.Series([1]), "Series is not a table"),
        (pd.DataFrame(np.zeros((1, 2)), columns=["a", "a"]), "column .a. appears twice"),
        (pd.DataFrame(np.zeros((1, 2))), "column name 0 is not text"),
        ({"a": [dt.datetime(2026, 1, 1), dt.datetime(2026, 1, 1, tzinfo=dt.timezone.utc)]}, "with a zone and times without"),
        (pd.DataFrame({"a": [dt.datetime(2026, 1, 1), dt.datetime(2026, 1, 1, tzinfo=dt.timezone.utc)]}), "with a zone and"),
        (pa.table({"a.x": [1], "a": [{"x": 1}]}), "column 'a.x' appears twice"),
        ({"a": [1, 2**64]}, "column 'a' has 18446744073709551616 in row 1"),
        ({"a": [-1, 2**63]}, "column 'a' has numbers from -1 to 9223372036854775808"),
        ({"a": [2**60 + 1, 0.5]}, "column 'a' holds values of different types"),
        ({"a": [1j]}, "column 'a' holds values that Arrow has no type for: complex"),
        ({"a": np.array([1], "m8[s]")}, "column 'a' holds durations"),
        (pd.DataFrame({"a": pd.Categorical(["x", 1])}), r"str \('x' in row 0\), int \('1' in row 1\)"),
        (pd.DataFrame([[1, 2]], columns=pd.MultiIndex.from_tuples([("a", "x"), ("a", "y")])), r"\('a', 'x'\) is not text"),
        (pd.DataFrame({"a": [1]}, index=pd.Index([1], name=5)), "index name 5 is not text"),
        (pl.DataFrame({"a": [object()]}, schema={"a": pl.Object}), "column 'a' holds values that Arrow"),
        (pl.DataFrame({"a": [1]}).lazy(), "LazyFrame has no rows"),
        (pl.Series([1]), "Series is not a table"),
    ],
)
def test_what_is_no_table_is_refused_with_a_reason(data: Any, text: str) -> None:
    with pytest.raises(tidemill.InvalidError, match=text):
        to_table(data)


UTC = dt.timezone.utc
TOKYO = dt.timezone(dt.timedelta(hours=9))


@pytest.mark.parametrize(
    ("values", "kind", "want"),
    [
        (pd.array([2**60 + 1, None], dtype="Int64"), "int64", [2**60 + 1, None]),
        (pd.Series([1, None, 3], dtype=object), "int64", [1, None, 3]),
        (pd.Series([True, np.nan, False], dtype=object), "bool", [True, None, False]),
        (pd.Series(["a", np.nan, pd.NA]), "string", ["a", None, None]),
        (pd.Series([1.5, np.nan]), "double", [1.5, None]),
        (pd.Series([2**63, 1]), "uint64", [2**63, 1]),
        (pd.Categorical([3, None, 1]), "int64", [3, None, 1]),
        (pd.arrays.SparseArray([0, 0, 1]), "int64", [0, 0, 1]),
        (
            pd.to_datetime(["2026-03-29T03:00:00+02:00", None]).as_unit("us"),
            "timestamp[us, tz=+02:00]",
            [dt.datetime(2026, 3, 29, 1, tzinfo=UTC), None],
        ),
        (pl.Series([2**63, None], dtype=pl.UInt64), "uint64", [2**63, None]),
        (pl.Series([5, None], dtype=pl.Int128), "int64", [5, None]),
        (pl.Series(["a", None], dtype=pl.Categorical), "string", ["a", None]),
        (np.array([1, 2], ">i4"), "int32", [1, 2]),
        (np.ma.masked_array([1, 2], np.array([False, True])), "int64", [1, None]),
        ([2**63, None], "uint64", [2**63, None]),
        ([1, 2.5, None], "double", [1, 2.5, None]),
        ([Decimal("1.10"), None], "double", [1.1, None]),
        (
            [np.datetime64("2026-01-01T00", "s"), np.datetime64("NaT"), None],
            "timestamp[s]",
            [dt.datetime(2026, 1, 1), None, None],
        ),
        ([dt.datetime(2026, 1, 1, 9, tzinfo=TOKYO)], "timestamp[us, tz=+09:00]", [dt.datetime(2026, 1, 1, tzinfo=UTC)]),
        (pc.run_end_encode(pa.array([7, 7])), "int64", [7, 7]),
        (pa.array([[1, 2]], pa.list_view(pa.int8())), "list<item: int8>", [[1, 2]]),
    ],
)
def test_values_keep_their_meaning(values: Any, kind: str, want: list[Any]) -> None:
    frames = [{"a": values}]
    if not isinstance(values, (pa.Array, list, np.ndarray)):
        frames.append(pl.DataFrame({"a": values}) if isinstance(values, pl.Series) else pd.DataFrame({"a": values}))
    for data in frames:
        a = to_table(data)["a"]
        assert (str(a.type), a.to_pylist()) == (kind, want)


def test_rows_have_names_in_many_ways() -> None:
    frame = pd.DataFrame({"a": [1, 2], "b": ["x", None]})
    rows = [{"a": 1, "b": "x"}, {"a": 2}]
    pieces = [frame.iloc[:1], frame.iloc[1:]]
    ways = (
        frame,
        list(frame.itertuples()),
        list(frame.iterrows()),
        frame.to_dict("records"),
        frame.to_records(index=False),
        rows,
    )
    for data in (*ways, rows, pieces, [pl.DataFrame(rows)], pa.table({"a": [1, 2], "b": ["x", None]}).to_batches(1)):
        assert to_table(data).to_pydict() == {"a": [1, 2], "b": ["x", None]}
    assert to_table(frame.set_index("b")).column_names == ["b", "a"]
    assert to_table(frame.set_index(["a", "b"])).column_names == ["a", "b"]
    assert to_table(frame.set_index("a", drop=False)).column_names == ["a", "b"]


def test_members_are_columns() -> None:
    t = to_table([{"user": {"id": 1, "home": {"city": "x"}}}, {"user": None}])
    assert t.to_pydict() == {"user.id": [1, None], "user.home.city": ["x", None]}


def test_columns_get_the_types_of_the_topic_where_no_value_changes() -> None:
    topic = pa.schema([("a", pa.float64()), ("b", pa.int32()), ("c", pa.float32()), ("d", pa.string())])
    t = to_table({"a": [1, 2], "b": [1.0, 2.0], "c": [0.5, float("nan")], "d": [None, None], "e": [1, 1]})
    got = fit(t, topic, "t").schema
    assert [f.type for f in got] == [*(f.type for f in topic), pa.int64()]


@pytest.mark.parametrize(
    ("name", "values", "have"),
    [
        ("a", [2**53 + 1], "int64"),
        ("e", [2.0**53], "double"),
        ("e", [1.0, None, float("nan")], "double"),
        ("b", [0.5], "double"),
        ("b", [2**40], "int64"),
        ("c", [0.1], "double"),
        ("d", [1], "int64"),
        ("a", ["1"], "string"),
    ],
)
def test_a_column_of_another_type_is_refused_by_name(name: str, values: list[Any], have: str) -> None:
    topic = pa.schema([("a", pa.float64()), ("b", pa.int32()), ("c", pa.float32()), ("d", pa.string()), ("e", pa.int64())])
    with pytest.raises(tidemill.InvalidError, match=rf"column '{name}' is .* in topic 't' and {have} here"):
        fit(to_table({name: values}), topic, "t")


def test_the_row_is_named() -> None:
    topic = pa.schema([("n", pa.int64()), ("l", pa.list_(pa.int64()))])
    with pytest.raises(tidemill.InvalidError, match=r"0\.5 in row 700 cannot be converted"):
        fit(to_table({"n": [1.0] * 700 + [0.5, 0.25]}), topic, "t")
    with pytest.raises(tidemill.InvalidError, match=r"\[2\.0, 0\.5\] in row 2 cannot be converted"):
        fit(to_table({"l": [[1.0], None, [2.0, 0.5]]}), topic, "t")
