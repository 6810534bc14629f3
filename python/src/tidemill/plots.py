"""Draws the charts of `tidemill report` with matplotlib."""

from __future__ import annotations

import textwrap
from typing import Any

from ._node import Node
from .errors import InvalidError
from .evaluated import flags, measured

STYLES: dict[str, dict[str, Any]] = {
    "served": {"color": "#0b7285", "linewidth": 2.2},
    "learner": {"color": "#b3541e", "linewidth": 1.6},
    "constant": {"color": "#7a858c", "linewidth": 1.6, "linestyle": "--"},
}
TAKEN = "#b3261e"
COLUMNS = 3


def plot(client: Node, model: str, data: Any, version: int | str | None, *, label: str | None = None) -> dict[str, Any]:
    """Runs `tidemill report` against the client's node, and draws its charts."""
    try:
        from matplotlib import pyplot
    except ImportError as e:
        raise InvalidError("plots are drawn by matplotlib, which is not installed (pip install matplotlib)") from e
    report = measured(client, model, data, version, flags(label=label), "report")
    figures = [f for f in report["figures"] if "lines" in f or "bars" in f]
    if not figures:
        raise InvalidError(f"model {model!r} has no data to plot yet (train it on more rows)")
    wide = [f for f in figures if f["id"] == "loss"]
    others = [f for f in figures if f["id"] != "loss"]
    lines = len(wide) + -(-len(others) // COLUMNS)
    page = pyplot.figure(figsize=(12, 3.6 * lines), layout="constrained")
    grid = page.add_gridspec(lines, COLUMNS)
    axes: dict[str, Any] = {}
    for f in wide:
        axes[f["id"]] = page.add_subplot(grid[0, :])
    for i, f in enumerate(others):
        axes[f["id"]] = page.add_subplot(grid[len(wide) + i // COLUMNS, i % COLUMNS])
    for f in figures:
        draw(axes[f["id"]], f)
    return axes


def draw(ax: Any, figure: dict[str, Any]) -> None:
    """Draws one chart."""
    share = figure.get("share", False)
    width = 130 if figure["id"] == "loss" else 44
    ax.set_title("\n".join([plain(figure["title"]), *textwrap.wrap(plain(figure["says"]), width)]), fontsize=9, loc="left")
    ax.spines[["top", "right"]].set_visible(False)
    if "bars" in figure:
        bars = figure["bars"][::-1]
        spread = [b["spread"] for b in bars]
        ax.barh([plain(b["name"]) for b in bars], [b["value"] for b in bars], xerr=spread, color=STYLES["served"]["color"])
        return
    ax.grid(axis="y", alpha=0.3)
    for line in figure.get("lines", []):
        style = {"color": f"C{line['series']}"} if "series" in line else STYLES[line["class"]]
        if line.get("dotted"):
            ax.scatter(line["x"], line["y"], s=[20 + 180 * s for s in line["size"]], color=style["color"], alpha=0.85)
        else:
            ax.plot(line["x"], line["y"], label=plain(line["name"]), **style)
    if share:
        ax.plot([0, 1], [0, 1], **STYLES["constant"])
    else:
        ax.set_ylim(figure.get("bottom", 0), figure.get("top"))
    if taken := figure.get("takeovers"):
        ax.plot(
            taken,
            [1] * len(taken),
            "v",
            color=TAKEN,
            markersize=5,
            transform=ax.get_xaxis_transform(),
            label="takeovers",
            clip_on=False,
        )
    if len(figure.get("lines", [])) > 1:
        ax.legend(fontsize=8, frameon=False, loc="best")
    ax.set_xticks([t["at"] for t in figure["ticks"]], ["\n".join(t["below"]) for t in figure["ticks"]], fontsize=8)
    ax.set_ylabel(figure.get("unit", ""), fontsize=8)


def plain(text: str) -> str:
    """Escapes dollar signs, so that matplotlib does not read the text as a formula."""
    return text.replace("$", r"\$")
