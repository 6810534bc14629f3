from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
from conftest import REPOSITORY


def test_the_example_of_the_readme(binary: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    pandas = pytest.importorskip("pandas")
    code = re.search(r"```python\n(.*?)```", (REPOSITORY / "python" / "README.md").read_text(), re.S)
    assert code is not None
    monkeypatch.chdir(REPOSITORY)
    monkeypatch.setenv("TIDEMILL_BINARY", str(binary))
    space: dict[str, Any] = {"df": pandas.read_csv(REPOSITORY / "examples" / "clicks" / "clicks.csv", parse_dates=["ts"])}
    exec(compile(code[1], "README.md", "exec"), space)
    out = capsys.readouterr().out
    assert "clicks finished" in out
    assert "version" in out


PAGES = [REPOSITORY / "README.md", *sorted((REPOSITORY / "docs" / "guide").glob("*.md"))]
EXAMPLES = [code for page in PAGES for code in re.findall(r"```python\n(import pandas.*?)```", page.read_text(), re.S)]


def test_the_manual_has_examples() -> None:
    assert EXAMPLES


@pytest.mark.parametrize("code", EXAMPLES)
def test_the_examples_of_the_manual(binary: Path, code: str) -> None:
    """Runs each example as a user would: as a separate program, in the repository's folder."""
    pytest.importorskip("pandas")
    assert len(code.splitlines()) <= 5
    done = subprocess.run(
        [sys.executable, "-c", code],
        cwd=REPOSITORY,
        env={**os.environ, "TIDEMILL_BINARY": str(binary)},
        capture_output=True,
        text=True,
        timeout=120,
    )
    assert done.returncode == 0, done.stderr
    assert re.search(r"version=\d+.*0\.\d+", done.stdout), done.stdout
