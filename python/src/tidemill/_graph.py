"""Uploads the graph files and model files that a spec names."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from ._files import MODEL_LIMIT, read_whole
from ._jobs import Jobs
from .errors import InvalidError, Problem
from .spec import Document, JobSpec, Spec

EXPORTS = "tidemill.keras.export or tidemill.torch.export"


def graph_of(jobs: Jobs, spec: Spec, doc: Document, folder: Path) -> str:
    """Uploads the graph file that a spec names, and returns its hash for the submit request; "" if the spec names none. The
    file's path is relative to `folder`."""
    if isinstance(spec, str):
        if "graph" not in spec:
            return ""
        file = jobs.needs(doc.text, doc.file).get("graph", "")
    else:
        whole = spec.to_dict() if isinstance(spec, JobSpec) else spec
        architecture = whole.get("architecture")
        file = architecture.get("file", "") if isinstance(architecture, Mapping) and architecture.get("kind") == "graph" else ""
    if not file or not isinstance(file, str):
        return ""  # the server reports an invalid architecture.file
    path = folder / file
    try:
        if path.is_dir():
            raise bad(f"{file} is a directory, perhaps a SavedModel (make a graph file with {EXPORTS})")
        data = read_whole(path, MODEL_LIMIT)
    except OSError as e:
        raise bad(f"graph file {file}: {e.strerror} (make it with {EXPORTS})") from e
    return jobs.upload(data, file)


def models_of(jobs: Jobs, doc: Document, folder: Path) -> dict[str, str]:
    """Uploads the model files that a spec's score columns use, and returns their hashes by file name. Paths are relative to
    `folder`."""
    sent: dict[str, str] = {}
    if "score" not in doc.text.lower():
        return sent
    for file in jobs.needs(doc.text, doc.file).get("files", []):
        path = folder / file
        try:
            sent[file] = jobs.upload(read_whole(path, MODEL_LIMIT), file)
        except OSError as e:
            text = f"model file {file}: {e.strerror}"
            raise InvalidError(f"columns: {text}", [Problem(text, "columns")]) from e
    return sent


def bad(text: str) -> InvalidError:
    return InvalidError(f"architecture.file: {text}", [Problem(text, "architecture.file")])
