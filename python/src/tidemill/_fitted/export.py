"""Writes a fitted model as a file, and collects the facts that the file does not store."""

from __future__ import annotations

from typing import Any

from ..errors import InvalidError
from .model import Exported, booster_facts, booster_file, first_sentence, library_of, unwrapped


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
    from .pipeline import convert  # imported late, because it needs the optional package skl2onnx

    return convert(model, columns)
