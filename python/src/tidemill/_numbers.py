"""Numbers as text for people."""

from __future__ import annotations

from decimal import Decimal


def short(x: float) -> str:
    """Formats x as the program does: with four significant digits, but with all digits before the decimal point.

    Only tiny and huge numbers get an exponent, and zero has no sign.
    """
    text = f"{x:.4g}"
    size = abs(float(text))
    if size == 0:
        return "0"
    if not 1e-9 <= size < 1e21:
        return text
    return f"{x:.0f}" if size >= 10_000 else f"{Decimal(text):f}"
