"""Builds the program `tidemill` from the Go sources in the parent folder, and adds it to the package.

$TIDEMILL_PROGRAM selects the mode. `auto` (the default) omits the program if it cannot be built; the command `tidemill` then
prints the reason and a remedy. `required` fails instead, and `none` always omits it. A path names a prebuilt program.
`tensorflow` builds the program with the engine that trains Keras models, which needs a C compiler. $GOOS and $GOARCH select
another platform, as for `go build`.
"""

# Data scientists have pip, but often not Go. A wheel therefore installs both the package and the command, from one build. The
# binary is built without cgo and runs with glibc and musl.
#
# Rejected:
#   - Downloading the binary on first use. It needs a host, and network access where the job runs.
#   - A separate package for the binary. Two versions would have to match.

from __future__ import annotations

import os
import platform
import shlex
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

# The wheel tag of each platform. The program uses no C library, so it runs with both glibc and musl. The macOS version is Go's
# minimum.
TAGS = {
    "linux/amd64": "manylinux_2_17_x86_64.musllinux_1_1_x86_64",
    "linux/arm64": "manylinux_2_17_aarch64.musllinux_1_1_aarch64",
    "darwin/amd64": "macosx_12_0_x86_64",
    "darwin/arm64": "macosx_12_0_arm64",
}

STAND_IN = """#!python
import sys

from tidemill._program import main

sys.exit(main({why!r}))
"""


class NoProgramError(Exception):
    """The program cannot be built here. The message gives the reason."""


class ProgramHook(BuildHookInterface):  # type: ignore[misc]
    """Adds the program to the wheel's scripts, or a placeholder script if it is not available."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        how = os.environ.get("TIDEMILL_PROGRAM", "auto")
        if how not in ("auto", "required", "tensorflow", "none") and not Path(how).is_file():
            raise ValueError(f"TIDEMILL_PROGRAM is {how!r} (use auto, required, tensorflow, none or the path of a program)")
        self.made = Path(tempfile.mkdtemp(prefix="tidemill-build-"))
        script = self.made / "tidemill"
        try:
            if how == "none":
                raise NoProgramError("it was left out on purpose, by TIDEMILL_PROGRAM=none")
            if how in ("auto", "required", "tensorflow"):
                target = build(Path(self.root).parent, script, tensorflow=how == "tensorflow")
            else:
                shutil.copy(how, script)
                target = host()
            build_data["pure_python"] = False
            if target in TAGS and how != "tensorflow":  # that engine needs this machine's C library
                build_data["tag"] = f"py3-none-{TAGS[target]}"
            else:
                build_data["infer_tag"] = True  # tag the wheel for this machine only
        except NoProgramError as e:
            if how in ("required", "tensorflow"):
                raise
            self.app.display_warning(f"the package is made without the program tidemill: {e}")
            script.write_text(STAND_IN.format(why=str(e)))
            script.chmod(0o755)
        build_data["shared_scripts"][str(script)] = "tidemill"

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        shutil.rmtree(self.made, ignore_errors=True)


def host() -> str:
    """Returns the platform that $GOOS and $GOARCH name, or else this machine's platform."""
    machine = platform.machine().lower()
    arch = {"x86_64": "amd64", "aarch64": "arm64"}.get(machine, machine)
    return f"{os.environ.get('GOOS') or sys.platform}/{os.environ.get('GOARCH') or arch}"


def build(sources: Path, out: Path, *, tensorflow: bool) -> str:
    """Builds the program and returns its platform."""
    if not (sources / "cmd" / "tidemill").is_dir():
        raise NoProgramError("the Go sources are not beside the Python package (install it from the whole repository)")
    go = shutil.which("go")
    if go is None:
        raise NoProgramError("Go was not found when the package was installed")
    # Without cgo the program needs no C library. The compiler takes a quarter less time if it collects garbage less often.
    env = {"GOGC": "400", **os.environ, "CGO_ENABLED": "0"}
    target = run([go, "env", "GOOS", "GOARCH"], sources, env).replace("\n", "/")
    command = [go, "build", "-ldflags", "-s -w", "-o", str(out)]
    if tensorflow:
        setup = [go, "run", "-buildvcs=false", "./internal/model/engines/tensorflow/setup", "-no-library"]
        settings = shlex.split(Path(run(setup, sources, env)).read_text(), comments=True)
        env |= dict(setting.split("=", 1) for setting in settings)
        command += ["-tags", "tensorflow"]
    try:
        run([*command, "./cmd/tidemill"], sources, env)
    except NoProgramError as e:
        if "VCS" not in str(e):  # VCS stamping fails, for example, in a checkout owned by another user
            raise
        run([*command, "-buildvcs=false", "./cmd/tidemill"], sources, env)
    return target


def run(command: list[str], folder: Path, env: dict[str, str]) -> str:
    """Runs a go command and returns its output."""
    done = subprocess.run(command, cwd=folder, env=env, capture_output=True, text=True, check=False)
    if done.returncode:
        lines = done.stderr.strip().splitlines() or ["it printed no error"]
        raise NoProgramError(f"`go {command[1]}` failed: {'; '.join(lines[-3:])}")
    return done.stdout.strip()
