"""Finds and runs the program `tidemill`."""

from __future__ import annotations

import json
import os
import shutil
import sys
import sysconfig
from collections.abc import Iterator, Sequence
from pathlib import Path

from .errors import InvalidError, JobFailedError, NotFoundError, TidemillError, UnavailableError

WAYS = (
    "install a wheel that contains it (`make wheels`), or install Go 1.26 or later and then this package again with "
    "--force-reinstall --no-cache-dir, or build it with `go build ./cmd/tidemill` and put it into the PATH or name it in "
    "$TIDEMILL_BINARY"
)
STAND_IN = b"tidemill._program"  # marks the placeholder script of a package built without the program

# SCRIPT runs a node and terminates it when standard input closes. The node therefore ends even if this process is killed.
SCRIPT = 'exec 3<&0; "$@" 3<&- & node=$!; { cat <&3 >/dev/null; kill -TERM "$node" 2>/dev/null; } >/dev/null & wait "$node"'


def find_binary() -> Path:
    """Returns the path of the program: $TIDEMILL_BINARY, else `tidemill` in the PATH, else the copy that was installed with
    this package."""
    named = os.environ.get("TIDEMILL_BINARY")
    if named:
        p = Path(named)
        if not (p.is_file() and os.access(p, os.X_OK)):
            raise NotFoundError(f"$TIDEMILL_BINARY names {p.name!r}, which is not an executable file")
        return p.resolve()
    for folder in places():
        found = shutil.which("tidemill", path=folder)
        if found is not None and not is_placeholder(Path(found)):
            return Path(found).resolve()
    raise NotFoundError(f"the program tidemill was not found ({WAYS})")


def places() -> Iterator[str]:
    """Yields the directories to search: first the PATH, then the directories where pip installs scripts."""
    yield from filter(None, os.environ.get("PATH", "").split(os.pathsep))
    yield sysconfig.get_path("scripts")
    yield sysconfig.get_path("scripts", f"{os.name}_user")
    yield str(Path(__file__).parents[1] / "bin")  # used by pip install --target


def is_placeholder(program: Path) -> bool:
    """Reports whether a file is the placeholder script of a package that was built without the program."""
    try:
        with program.open("rb") as f:
            head = f.read(512)
    except OSError:
        return False
    return head.startswith(b"#!") and STAND_IN in head


def failure(code: int, said: Sequence[str], stdout: str) -> TidemillError:
    """Converts the exit code and standard error of the program to an exception.

    With --json, the last line of `stdout` names the kind of error.
    """
    at = next((i for i, line in enumerate(said) if line.startswith("tidemill: ")), max(0, len(said) - 1))
    text = "\n".join(said[at:]).removeprefix("tidemill: ") or f"tidemill exited with code {code} and printed no error"
    if code == 2:
        return InvalidError(text)
    try:
        kind = json.loads(stdout.splitlines()[-1])["kind"]
    except (ValueError, LookupError, TypeError):  # the program was killed, or printed a result instead
        kind = ""
    return {"not_found": NotFoundError, "unavailable": UnavailableError}.get(kind, JobFailedError)(text)


def main(why: str = "") -> int:
    """Replaces this process with the program. If the program is missing, prints an error with the reason `why`."""
    try:
        program = find_binary()
    except NotFoundError as e:
        text = f"this Python package was installed without the program tidemill: {why} ({WAYS})" if why else str(e)
        print(f"tidemill: {text}", file=sys.stderr)
        return 1
    return os.execv(program, ["tidemill", *sys.argv[1:]])
