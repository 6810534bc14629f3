"""Finds and runs the program `tidemill`."""

from __future__ import annotations

import functools
import importlib.util
import json
import mmap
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
ENGINE_MARK = b"libtensorflow_framework.so.2"  # occurs only in a program that can load TensorFlow

# SCRIPT runs a node and terminates it when standard input closes. The node therefore ends even if this process is killed.
SCRIPT = 'exec 3<&0; "$@" 3<&- & node=$!; { cat <&3 >/dev/null; kill -TERM "$node" 2>/dev/null; } >/dev/null & wait "$node"'


def find_binary() -> Path:
    """Returns the path of the program: $TIDEMILL_BINARY, else `tidemill` in the PATH, else the copy that was installed with
    this package. If TensorFlow is installed, the first of these programs that has its engine is preferred."""
    named = os.environ.get("TIDEMILL_BINARY")
    if named:
        p = Path(named)
        if not (p.is_file() and os.access(p, os.X_OK)):
            raise NotFoundError(f"$TIDEMILL_BINARY names {p.name!r}, which is not an executable file")
        return p.resolve()
    found = (shutil.which("tidemill", path=folder) for folder in places())
    programs = list(dict.fromkeys(Path(p).resolve() for p in found if p is not None and not is_placeholder(Path(p))))
    if not programs:
        raise NotFoundError(f"the program tidemill was not found ({WAYS})")
    if len(programs) > 1 and tensorflow_library() is not None:
        return next((p for p in programs if has_tensorflow(p, p.stat().st_mtime_ns)), programs[0])
    return programs[0]


@functools.cache
def has_tensorflow(program: Path, modified: int) -> bool:
    """Reports whether a program was built with the engine tensorflow. `modified` is only part of the cache's key."""
    try:
        with program.open("rb") as f, mmap.mmap(f.fileno(), 0, access=mmap.ACCESS_READ) as content:
            return content.find(ENGINE_MARK) >= 0
    except (OSError, ValueError):  # the file cannot be read, or is empty
        return False


def tensorflow_library() -> Path | None:
    """Returns the directory of this environment's TensorFlow library, without importing TensorFlow."""
    try:
        spec = importlib.util.find_spec("tensorflow")
    except ValueError:  # a module of that name was imported without a spec
        return None
    folders = map(Path, (spec and spec.submodule_search_locations) or ())
    return next((folder for folder in folders if (folder / "libtensorflow_cc.so.2").exists()), None)


def environment() -> dict[str, str]:
    """Returns the environment variables for the program. It uses this environment's TensorFlow, unless $LIBTENSORFLOW is set."""
    library = tensorflow_library()
    return ({"LIBTENSORFLOW": str(library)} if library else {}) | dict(os.environ)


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
    return os.execve(program, ["tidemill", *sys.argv[1:]], environment())
