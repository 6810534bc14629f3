"""Writes a fitted model as a file, and collects the facts that the file does not store."""

from __future__ import annotations

import math
import tempfile
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from ..errors import InvalidError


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


def export(model: Any, columns: list[str]) -> Exported:
    """Exports a model. `columns` are the topic's names for its columns, or empty."""
    model = unwrapped(model)
    name, library = type(model).__name__, library_of(model)
    if not library and not (hasattr(model, "predict") and hasattr(model, "get_params")):
        raise InvalidError(
            f"a {name} cannot be imported as it is "
            "(give the path of the file that its library writes: ONNX, LightGBM's text, XGBoost's JSON)"
        )
    try:
        classes = [] if "Regress" in name else [str(c) for c in getattr(model, "classes_", ())]
        if classes and not hasattr(model, "predict_proba"):
            raise InvalidError(f"this {name} predicts no probabilities (wrap it in CalibratedClassifierCV)")
        out = _booster(model, columns) if library else _estimator(model, columns)
    except InvalidError:
        raise
    except ImportError as e:
        raise InvalidError("a model of scikit-learn is imported as ONNX, which skl2onnx writes (pip install skl2onnx)") from e
    except Exception as e:
        raise InvalidError(
            f"this {name} cannot be exported: {first_sentence(e)} "
            "(replace that part of the model, or append the model's score to the rows as a column)"
        ) from None
    out.facts["classes"] = classes
    return out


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


def _booster(model: Any, columns: list[str]) -> Exported:
    if library_of(model) == "catboost":
        if model.get_cat_feature_indices():
            raise InvalidError(
                "CatBoost cannot export cat_features (encode these columns in a scikit-learn pipeline, or use LightGBM)"
            )
        names = list(model.feature_names_)
        columns = columns or ([] if names == [str(i) for i in range(len(names))] else names)
    return Exported(model, *booster_file(model), columns, booster_facts(model))


def _estimator(model: Any, columns: list[str]) -> Exported:
    from .pipeline import convert

    return convert(model, columns)
