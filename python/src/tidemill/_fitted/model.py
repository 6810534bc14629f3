"""Inspects fitted models: their library, the files of boosters, and the settings that those files lack."""

from __future__ import annotations

import math
import tempfile
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any


@dataclass
class Exported:
    """A fitted model and its file."""

    model: Any
    file: str
    data: bytes
    columns: list[str]
    """The file's input columns, in order. Empty if the file names them itself or reads them by position."""
    facts: dict[str, Any] = field(default_factory=dict)
    """Fields of the import request."""
    positions: list[int] | None = None
    """For each input of the file, its position among the model's columns; None if inputs and columns correspond one to one."""
    categories: dict[int, list[Any]] = field(default_factory=dict)
    """The categories of each encoded column, keyed by its position among the model's columns."""


def library_of(model: Any) -> str:
    """Returns the boosting library that a model's class is derived from, or ""."""
    modules = (c.__module__.partition(".")[0] for c in type(model).__mro__)
    return next((m for m in modules if m in ("lightgbm", "xgboost", "catboost")), "")


def unwrapped(model: Any) -> Any:
    """Returns the best model of a search, or the only step of a pipeline."""
    if hasattr(model, "best_estimator_"):
        return unwrapped(model.best_estimator_)
    return unwrapped(model.steps[0][1]) if len(getattr(model, "steps", ())) == 1 else model


def first_sentence(error: BaseException) -> str:
    """Returns the start of a library's error message."""
    return str(error).strip().partition("\n")[0].partition(". ")[0][:200] or type(error).__name__


def booster_file(model: Any, xgboost_format: str = "ubj") -> tuple[str, bytes]:
    """Returns the name and the content of the file that a boosting library writes."""
    library = library_of(model)
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder) / ("model." + {"lightgbm": "txt", "xgboost": xgboost_format, "catboost": "onnx"}[library])
        if library == "catboost":
            model.save_model(str(path), format="onnx")
        else:
            getattr(model, "booster_", model).save_model(str(path))
        return path.name, path.read_bytes()


def booster_facts(model: Any) -> dict[str, Any]:
    """Returns the settings of a booster that change its predictions and are not in its file."""
    library, mark = library_of(model), getattr(model, "missing", None)
    if library == "xgboost" and mark is not None and math.isfinite(mark):
        return {"missing": float(mark)}
    if library == "catboost" and model.get_all_params()["loss_function"].startswith(("Poisson", "Tweedie")):
        return {"scale": "log"}
    return {}
