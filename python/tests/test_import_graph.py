"""The package's modules import each other without cycles. Imports in functions and under TYPE_CHECKING count too."""

from __future__ import annotations

import ast
import graphlib
import importlib.util
from pathlib import Path

import pytest

PACKAGE = Path(__file__).resolve().parents[1] / "src" / "tidemill"


def import_graph(root: Path) -> dict[str, set[str]]:
    """Maps each module of the package in `root` to the modules of that package that it imports."""
    files = {".".join(p.relative_to(root.parent).with_suffix("").parts).removesuffix(".__init__"): p for p in root.rglob("*.py")}
    graph = {}
    for module, path in files.items():
        package = module if path.name == "__init__.py" else module.rpartition(".")[0]
        imported: set[str] = set()
        for node in ast.walk(ast.parse(path.read_text(encoding="utf-8"))):
            if isinstance(node, ast.Import):
                imported.update(alias.name for alias in node.names)
            elif isinstance(node, ast.ImportFrom):
                source = importlib.util.resolve_name("." * node.level + (node.module or ""), package)
                # `from a import b` imports the module a.b if it exists, and otherwise a name from the module a.
                imported.update(f"{source}.{a.name}" if f"{source}.{a.name}" in files else source for a in node.names)
        graph[module] = imported & files.keys()
    return graph


def find_cycle(graph: dict[str, set[str]]) -> list[str]:
    """Returns the modules of one cycle, or an empty list if the graph has none."""
    try:
        graphlib.TopologicalSorter(graph).prepare()
    except graphlib.CycleError as e:
        return list(e.args[1])
    return []


def test_the_package_has_no_import_cycle() -> None:
    graph = import_graph(PACKAGE)
    assert {"tidemill.learned", "tidemill._rpc", "tidemill._stream.topic"} <= graph["tidemill.client"]
    assert find_cycle(graph) == []


@pytest.mark.parametrize(
    "code",
    [
        "import p.a",
        "from p.a import x",
        "from . import a",
        "def f():\n    from .a import x",
        "if TYPE_CHECKING:\n    from .a import x",
    ],
)
def test_every_form_of_import_closes_a_cycle(code: str, tmp_path: Path) -> None:
    root = tmp_path / "p"
    root.mkdir()
    for name, text in {"__init__": "", "a": "from .b import y", "b": code}.items():
        (root / f"{name}.py").write_text(text)
    assert set(find_cycle(import_graph(root))) == {"p.a", "p.b"}
