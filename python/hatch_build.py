"""Puts the program `tidemill` into the package, built from the Go sources around this folder.

$TIDEMILL_PROGRAM says how: `auto` (the default) goes without it where it cannot be built, and the command
`tidemill` then says why and what to do; `required` fails instead; `none` leaves it out; a path names one
that is built already. $GOOS and $GOARCH name another platform, as for `go build`."""

from __future__ import annotations

import os
import platform
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

# What the program runs on: any C library, since it uses none, and macOS from the version that Go needs.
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
    """Why the program cannot be built here."""


class ProgramHook(BuildHookInterface):  # type: ignore[misc]
    """Adds the program to the wheel's scripts, or a stand-in."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        how = os.environ.get("TIDEMILL_PROGRAM", "auto")
        if how not in ("auto", "required", "none") and not Path(how).is_file():
            raise ValueError(f"TIDEMILL_PROGRAM is {how!r} (use auto, required, none or the path of a program)")
        self.made = Path(tempfile.mkdtemp(prefix="tidemill-build-"))
        script = self.made / "tidemill"
        try:
            if how == "none":
                raise NoProgramError("it was left out on purpose, by TIDEMILL_PROGRAM=none")
            if how in ("auto", "required"):
                target = build(Path(self.root).parent, script)
            else:
                shutil.copy(how, script)
                target = host()
            build_data["pure_python"] = False
            if target in TAGS:
                build_data["tag"] = f"py3-none-{TAGS[target]}"
            else:
                build_data["infer_tag"] = True  # for this machine alone
        except NoProgramError as e:
            if how == "required":
                raise
            self.app.display_warning(f"the package is made without the program tidemill: {e}")
            script.write_text(STAND_IN.format(why=str(e)))
            script.chmod(0o755)
        build_data["shared_scripts"][str(script)] = "tidemill"

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        shutil.rmtree(self.made, ignore_errors=True)


def host() -> str:
    """Returns the platform that $GOOS and $GOARCH name, or else this one."""
    machine = platform.machine().lower()
    arch = {"x86_64": "amd64", "aarch64": "arm64"}.get(machine, machine)
    return f"{os.environ.get('GOOS') or sys.platform}/{os.environ.get('GOARCH') or arch}"


def build(sources: Path, out: Path) -> str:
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
    try:
        run([*command, "./cmd/tidemill"], sources, env)
    except NoProgramError as e:
        if "VCS" not in str(e):  # such as a checkout that belongs to somebody else
            raise
        run([*command, "-buildvcs=false", "./cmd/tidemill"], sources, env)
    return target


def run(command: list[str], folder: Path, env: dict[str, str]) -> str:
    """Runs a command of Go's and returns what it prints."""
    done = subprocess.run(command, cwd=folder, env=env, capture_output=True, text=True, check=False)
    if done.returncode:
        said = done.stderr.strip().splitlines() or ["it said nothing"]
        raise NoProgramError(f"`go {command[1]}` failed: {'; '.join(said[-3:])}")
    return done.stdout.strip()
