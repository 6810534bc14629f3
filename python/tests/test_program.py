from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tidemill._program import find_binary
from tidemill.errors import NotFoundError

STAND_IN = "#!{python}\nimport sys\nfrom tidemill._program import main\nsys.exit(main('Go was not found'))\n"


def script(path: Path, text: str) -> Path:
    path.parent.mkdir(exist_ok=True)
    path.write_text(text)
    path.chmod(0o755)
    return path


def test_a_stand_in_is_passed_over(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    own = script(tmp_path / "a" / "tidemill", STAND_IN.format(python=sys.executable))
    real = script(tmp_path / "b" / "tidemill", '#!/bin/sh\necho "program $*"\n')
    monkeypatch.delenv("TIDEMILL_BINARY", raising=False)
    monkeypatch.setenv("PATH", os.pathsep.join([str(own.parent), str(real.parent), os.environ["PATH"]]))
    assert find_binary() == real
    for command in ([str(own)], [sys.executable, "-m", "tidemill"]):
        done = subprocess.run([*command, "version", "x"], capture_output=True, text=True, check=True)
        assert done.stdout == "program version x\n"


def test_without_the_program_the_command_says_what_to_do(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    own = script(tmp_path / "tidemill", STAND_IN.format(python=sys.executable))
    monkeypatch.setenv("TIDEMILL_BINARY", str(tmp_path / "none"))
    with pytest.raises(NotFoundError, match="names 'none', which is not an executable file"):
        find_binary()
    done = subprocess.run([str(own)], capture_output=True, text=True, check=False)
    assert done.returncode == 1
    assert "without the program tidemill: Go was not found (install" in done.stderr


def test_a_program_with_tensorflow_is_preferred_and_gets_the_library(tmp_path: Path) -> None:
    plain = script(tmp_path / "a" / "tidemill", "#!/bin/sh\necho plain\n")
    engine = script(tmp_path / "b" / "tidemill", '#!/bin/sh\n# libtensorflow_framework.so.2\necho "engine $LIBTENSORFLOW"\n')
    package = tmp_path / "packages" / "tensorflow"
    package.mkdir(parents=True)
    (package / "__init__.py").write_text("raise ImportError('finding the library must not import TensorFlow')")
    env = {k: v for k, v in os.environ.items() if k not in ("TIDEMILL_BINARY", "LIBTENSORFLOW")}
    env |= {"PATH": os.pathsep.join([str(plain.parent), str(engine.parent)]), "PYTHONPATH": str(package.parent)}

    def output(**more: str) -> str:
        return subprocess.run(
            [sys.executable, "-m", "tidemill"], env=env | more, capture_output=True, text=True, check=True
        ).stdout

    assert output() == "plain\n"
    (package / "libtensorflow_cc.so.2").touch()
    assert output() == f"engine {package}\n"
    assert output(LIBTENSORFLOW="other") == "engine other\n"
