"""The Tidemill-Write header has the same bytes as in the Go code (TestWriteFormat in internal/stream/source)."""

import numpy as np
import pytest

from tidemill._stream import write


@pytest.mark.parametrize(
    ("index", "want"),
    [
        ([7], "AQAAKjb+nJcXrAIBBy4U2kQ"),
        ([1, 5, 9, 13], "AQAAKjb+nJcXrAIEAQQimWxZ"),
        ([0, 3, 4, 299], "AQAAKjb+nJcXrAIEAAMBpwLZZzKO"),
    ],
)
def test_format(index: list[int], want: str) -> None:
    value = write.Write(1_700_000_000_000_000_000, 300, np.arange(300)).encode(np.array(index))
    assert value.rstrip("=") == want
    assert len(f"{write.HEADER}: {value}\r\n") % 8 == 0


def test_skipped_rows_are_not_counted() -> None:
    included = np.array([False, True, False, True, True])
    first, second = write.begin(included), write.begin(included)
    assert (first.of, first.numbers[included].tolist()) == (3, [0, 1, 2])
    assert second.time > first.time
