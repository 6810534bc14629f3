"""Imports models that other libraries trained, as versions."""

from __future__ import annotations

import os
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pyarrow as pa

from ._files import MODEL_LIMIT, read_whole
from ._fitted.export import export
from ._fitted.model import Exported
from ._fitted.verify import with_predictions
from ._jobs import Jobs
from .errors import DeniedError, InvalidError


@dataclass(frozen=True)
class Imported:
    """A version that was imported from a model file."""

    model: str
    version: int
    joins: dict[str, str]
    """The topic column that feeds each input of the model, by input name."""
    answers: list[float] = field(default_factory=list)
    """The model's predictions for some of the topic's first rows."""
    against: int = 0
    """The serving version with which the import is compared; 0 if none serves."""
    notes: list[str] = field(default_factory=list)


def import_model(
    jobs: Jobs,
    model: str,
    source: Any,
    columns: Sequence[str],
    positive: str,
    topic: str,
    label: str,
    unseen_from: str,
    *,
    check: bool = True,
    **facts: Any,
) -> Imported:
    """Uploads a model file, or a fitted model exported as a file, and imports it. `facts` are further request fields."""
    given = {k: v for k, v in (facts | {"columns": list(columns)}).items() if v or (k == "missing" and v is not None)}
    fitted = None
    if isinstance(source, (str, os.PathLike)):
        path = Path(source)
        try:
            file, data = path.name, read_whole(path, MODEL_LIMIT)
        except OSError as e:
            raise InvalidError(f"{path}: {e.strerror}") from e
    else:
        fitted = export(source, given.pop("columns", []))
        file, data, given = fitted.file, fitted.data, fitted.facts | {"columns": fitted.columns} | given
    fields = given | {"model": model, "file": file, "sum": jobs.upload(data, file), "positive": positive}
    fields |= {"topic": topic, "label": label, "unseen_from": unseen_from, "no_check": not check}
    notes = _add_check(jobs, fitted, fields) if check and fitted else []
    a = jobs.import_model(fields)
    joins = {str(j["input"] or i + 1): str(j["column"]) for i, j in enumerate(a["joins"])}
    return Imported(a["model"], a["version"], joins, list(a["answers"]), a["against"], notes + list(a["notes"]))


def _add_check(jobs: Jobs, fitted: Exported, fields: dict[str, Any]) -> list[str]:
    """Adds sample rows of the topic and the model's own predictions for them to a request. Returns notes on omitted rows."""
    topic = jobs.preview_import(fields).topic
    try:
        preview = jobs.preview_import(fields, topic)
    except DeniedError:
        return [f"the model was not verified, because this client may not read topic {topic}"]
    rows = pa.ipc.open_stream(preview.rows).read_all()
    if not rows.num_rows:
        return [f"the model was not verified, because topic {topic} is empty"]
    check, failure = with_predictions(fitted, rows, [(j.column, j.categorical) for j in preview.joins])
    sink = pa.BufferOutputStream()
    with pa.ipc.new_stream(sink, check.schema) as writer:
        writer.write_table(check.combine_chunks())
    fields["check"] = sink.getvalue().to_pybytes()
    left = rows.num_rows - check.num_rows
    return (
        [f"the library cannot predict {left} of {rows.num_rows} sampled rows, so their answers are not verified: {failure}"]
        if left
        else []
    )
