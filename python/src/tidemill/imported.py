"""Models that other libraries trained, as versions."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any

from ._files import MODEL_LIMIT, read_whole
from .errors import InvalidError

if TYPE_CHECKING:
    from ._jobs import Jobs


@dataclass(frozen=True)
class Imported:
    """A version that was made of a file."""

    model: str
    version: int
    joins: dict[str, str]
    """Which column goes into which input."""
    answers: list[float] = field(default_factory=list)
    """What it says of some of the topic's first rows."""
    against: int = 0
    """The version that serves, with which it is compared; 0: none."""
    notes: list[str] = field(default_factory=list)


def import_model(
    jobs: Jobs, model: str, source: Any, columns: Sequence[str], positive: str, topic: str, label: str, unseen_from: str
) -> Imported:
    """Sends a file, or a fitted model as the file that its library writes."""
    if isinstance(source, (str, os.PathLike)):
        path = Path(source)
        try:
            file, data = path.name, read_whole(path, MODEL_LIMIT)
        except OSError as e:
            raise InvalidError(f"{path}: {e.strerror}") from e
    else:
        file, data, names = written(source)
        columns = columns or names
    a = jobs.import_model(model, file, jobs.upload(data, file), columns, positive, topic, label, unseen_from)
    joins = {str(j["input"] or i + 1): str(j["column"]) for i, j in enumerate(a["joins"])}
    return Imported(a["model"], a["version"], joins, list(a["answers"]), a["against"], list(a["notes"]))


def written(model: Any) -> tuple[str, bytes, list[str]]:
    """Returns a fitted model's file, and the columns that it reads where the file does not name them."""
    library = type(model).__module__.partition(".")[0]
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder) / "model"
        if library == "lightgbm":
            getattr(model, "booster_", model).save_model(str(path.with_suffix(".txt")))
            return "model.txt", path.with_suffix(".txt").read_bytes(), []
        if library == "xgboost":
            model.save_model(str(path.with_suffix(".ubj")))
            return "model.ubj", path.with_suffix(".ubj").read_bytes(), []
        if library == "catboost":
            model.save_model(str(path.with_suffix(".onnx")), format="onnx")
            return "model.onnx", path.with_suffix(".onnx").read_bytes(), list(model.feature_names_)
    if hasattr(model, "predict") and hasattr(model, "get_params"):
        return "model.onnx", *onnx(model)
    raise InvalidError(
        f"a {type(model).__name__} cannot be imported as it is "
        "(give the path of the file that its library writes: ONNX, LightGBM's text, XGBoost's JSON)"
    )


def onnx(model: Any) -> tuple[bytes, list[str]]:
    """Returns a fitted scikit-learn model in ONNX, and its columns."""
    names = [str(n) for n in getattr(model, "feature_names_in_", [])]
    try:
        from skl2onnx import to_onnx  # type: ignore[import-not-found,import-untyped,unused-ignore]
        from skl2onnx.common import data_types  # type: ignore[import-not-found,import-untyped,unused-ignore]
    except ImportError as e:
        raise InvalidError("a model of scikit-learn is imported as ONNX, which skl2onnx writes (pip install skl2onnx)") from e
    width = int(getattr(model, "n_features_in_", 0) or len(names))
    plain = {id(model): {"zipmap": False}} if hasattr(model, "predict_proba") else None
    inputs = [(name, getattr(data_types, kind + "TensorType")([None, 1])) for name, kind in named_inputs(model, names).items()]
    wrote = to_onnx(model, initial_types=inputs or [("X", data_types.FloatTensorType([None, width]))], options=plain)
    return wrote.SerializeToString(), [name for name, _ in inputs] or names


def named_inputs(model: Any, names: list[str]) -> dict[str, str]:
    """Returns String, Int64 or Float for each column that a pipeline's first step, a ColumnTransformer, reads. Other
    models take a matrix of numbers, and have none."""
    first = model.steps[0][1] if hasattr(model, "steps") else None
    kinds: dict[str, str] = {}
    for _, transformer, chosen in getattr(first, "transformers_", []) if names else []:
        if transformer == "drop":
            continue
        steps = [step for _, step in getattr(transformer, "steps", [("", transformer)])]
        categories = next((step.categories_ for step in steps if hasattr(step, "categories_")), None)
        for i, column in enumerate(chosen):
            kind = categories[i].dtype.kind if categories else "f"
            name = column if isinstance(column, str) else names[column]
            kinds[name] = {"O": "String", "U": "String", "i": "Int64"}.get(kind, "Float")
    return {name: kinds[name] for name in names if name in kinds}
