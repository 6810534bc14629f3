from __future__ import annotations

import pytest

from tidemill._numbers import short


@pytest.mark.parametrize(
    ("x", "text"),
    [
        (11612.3, "11612"),
        (9999.7, "10000"),
        (0.53214, "0.5321"),
        (0.000012345678, "0.00001235"),
        (-0.0, "0"),
        (1e-12, "1e-12"),
        (1e30, "1e+30"),
        (float("nan"), "nan"),
    ],
)
def test_numbers_are_written_as_people_write_them(x: float, text: str) -> None:
    assert short(x) == text
