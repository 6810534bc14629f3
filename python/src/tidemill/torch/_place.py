"""Names the place in the user's model that is running, for error messages."""

from __future__ import annotations

import contextlib
import inspect
import os
import traceback
from collections.abc import Iterator

import torch

from .._graphfile import refuse
from ..errors import InvalidError

OWN = os.path.dirname(__file__) + os.sep
LIBRARIES = (os.path.dirname(OWN[:-1]) + os.sep, os.path.dirname(torch.__file__) + os.sep, contextlib.__file__)


def place() -> str:
    """Returns a text such as "net.py:12, in Conv1d: ", or "" if neither the model nor a function of the user is running."""
    line = module = ""
    frame = inspect.currentframe()
    while frame is not None and not (line and module):
        file, function = frame.f_code.co_filename, frame.f_code.co_name
        if file.startswith(OWN) and function in ("export", "load_weights"):
            break
        if not line and not file.startswith(LIBRARIES):
            line = f"{os.path.basename(file)}:{frame.f_lineno}"
        if not module and function == "forward" and isinstance(frame.f_locals.get("self"), torch.nn.Module):
            module = f"in {type(frame.f_locals['self']).__name__}"
        frame = frame.f_back
    parts = [part for part in (line, module) if part]
    return ", ".join(parts) + ": " if parts else ""


def refuse_here(what: str, remedy: str) -> InvalidError:
    return refuse(place() + what, remedy)


@contextlib.contextmanager
def failing(what: str, remedy: str) -> Iterator[None]:
    """Turns an exception of the user's code into an InvalidError that names its line."""
    try:
        yield
    except InvalidError:
        raise
    except Exception as e:
        own = [frame for frame in traceback.extract_tb(e.__traceback__) if not frame.filename.startswith(LIBRARIES)]
        line = f"{os.path.basename(own[-1].filename)}:{own[-1].lineno}: " if own else ""
        raise refuse(f"{line}{what}: {type(e).__name__}: {e}", remedy) from e
