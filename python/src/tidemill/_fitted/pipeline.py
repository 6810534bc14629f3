"""Converts a scikit-learn model or pipeline to ONNX.

skl2onnx computes in 32 bits and loses missing values and rare categories, which moves rows across the thresholds of trees.
So scalers, imputers and encoders are converted here, in 64 bits, and boosted trees keep their own format.
All other steps go to skl2onnx.
"""

from __future__ import annotations

import dataclasses
import warnings
from typing import Any

import numpy as np
import onnx
from onnx import helper, numpy_helper
from skl2onnx import to_onnx

from ..errors import InvalidError
from .graph import DOUBLE, OPSETS, STRING, Column, Graph, columns_of
from .model import Exported, booster_facts, booster_file, library_of, unwrapped
from .trees import lightgbm_text, route_missing

TREES = "tidemill.trees.1"
"""The key in an ONNX file's metadata for the booster that reads the graph's outputs."""

SCALERS: dict[str, Any] = {
    "StandardScaler": lambda s: [("Sub", s.mean_ if s.with_mean else None), ("Div", s.scale_)],
    "RobustScaler": lambda s: [("Sub", s.center_), ("Div", s.scale_)],
    "MaxAbsScaler": lambda s: [("Div", s.scale_)],
    "MinMaxScaler": lambda s: [("Mul", s.scale_), ("Add", s.min_)],
}
FUNCTIONS = {np.log: "Log", np.log1p: "Log", np.exp: "Exp", np.expm1: "Exp", np.sqrt: "Sqrt", np.abs: "Abs"}


def convert(model: Any, columns: list[str]) -> Exported:
    """Exports a fitted estimator. `columns` are the topic's names for its columns, or empty."""
    c, width = _Converter(), model.n_features_in_
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")
        outputs = c.predictor(model, [Column("", i) for i in range(width)])
    used = sorted({position for position, _ in c.inputs})
    names = columns or [str(n) for n in getattr(model, "feature_names_in_", ())]
    if len(names) == len(used):  # the caller may leave out the columns that the model drops
        names = [dict(zip(used, names, strict=True)).get(i, "") for i in range(width)]
    if len(names) != width and (names or any(kind == STRING for _, kind in c.inputs)):
        raise InvalidError(f"the model was trained on {width} columns (name them in their order with columns=)")
    for position in range(0 if names else width):
        c.input(position, DOUBLE)
    positions = sorted(position for position, _ in c.inputs)
    data = c.write(outputs, names, c.metadata)
    return Exported(model, "model.onnx", data, [names[i] for i in positions if names], c.facts, positions, c.categories)


def _is_missing(value: Any) -> bool:
    return value is None or (isinstance(value, float) and bool(np.isnan(value)))


def _dense(matrix: Any) -> Any:
    return np.asarray(matrix.toarray() if hasattr(matrix, "toarray") else matrix, float)


class _Converter(Graph):
    def __init__(self) -> None:
        super().__init__()
        self.metadata: dict[str, str] = {}
        self.facts: dict[str, Any] = {}
        self.categories: dict[int, list[Any]] = {}
        self.sparse = False
        """Whether the last encoder or ColumnTransformer returns a sparse matrix."""

    def predictor(self, model: Any, columns: list[Column]) -> list[Any]:
        """Adds a model that predicts, and returns the graph's outputs."""
        model = unwrapped(model)
        kind, library = type(model).__name__, library_of(model)
        if hasattr(model, "steps"):
            return self.predictor(model.steps[-1][1], self.transform(model[:-1], columns))
        if kind == "TransformedTargetRegressor" and model.inverse_func is np.exp:
            self.facts["scale"] = "log"
            return self.predictor(model.regressor_, columns)
        if kind.startswith("HistGradientBoosting"):
            if encoders := getattr(model, "_preprocessor", None):  # the preprocessor moves categorical columns first
                chosen = [
                    [c for c, is_one in zip(columns, model.is_categorical_, strict=True) if is_one == want]
                    for want in (True, False)
                ]
                columns = self.transform(encoders.named_transformers_["encoder"], chosen[0]) + chosen[1]
            return self._trees(lightgbm_text(model), self.matrix(columns), len(columns))
        x = self.matrix(columns)
        if library == "catboost":
            self.facts |= booster_facts(model)
            return self.embed(onnx.load_from_string(booster_file(model)[1]), x)
        if library:
            # XGBoost treats the zeros that a sparse matrix omits as missing values.
            for mark in [*booster_facts(model).values(), *([0.0] if self.sparse and library == "xgboost" else [])]:
                x = self.op("Where", self.op("Equal", x, mark), np.nan, x)
            return self._trees(booster_file(model, "json")[1].decode(), x, len(columns))
        converted = self._by_skl2onnx(model, len(columns))
        route_missing(model, converted)
        return self.embed(converted, x)

    def _trees(self, file: str, tensor: str, width: int) -> list[Any]:
        self.metadata[TREES] = file
        return [helper.make_tensor_value_info(tensor, DOUBLE, [None, width])]

    def _by_skl2onnx(self, model: Any, width: int) -> Any:
        options = {id(model): {"zipmap": False}} if hasattr(model, "predict_proba") else None
        return to_onnx(model, np.zeros((1, width), np.float32), options=options, target_opset=OPSETS | {"ai.onnx.ml": 3})

    def transform(self, step: Any, columns: list[Column]) -> list[Column]:
        """Adds a transformer, and returns its columns."""
        kind = type(step).__name__
        if not columns or step == "drop":
            return []
        if step in (None, "passthrough") or (kind == "FunctionTransformer" and step.func is None):
            return columns
        if hasattr(step, "steps"):
            for _, inner in step.steps:
                columns = self.transform(inner, columns)
            return columns
        if kind == "ColumnTransformer":
            return self._side_by_side(step, columns)
        if kind == "SimpleImputer" and _is_missing(step.missing_values):
            return self._impute(step, columns)
        if kind in ("OneHotEncoder", "OrdinalEncoder", "TargetEncoder"):
            return self._encode(step, columns)
        if hasattr(step, "get_support"):
            return [columns[i] for i in step.get_support(indices=True)]
        x, width = self.matrix(columns), len(columns)
        if kind in SCALERS and not getattr(step, "clip", False):
            for op, operand in SCALERS[kind](step):
                x = x if operand is None else self.op(op, x, np.asarray(operand, float))
        elif kind == "FunctionTransformer" and step.func in FUNCTIONS:
            x = self.op(FUNCTIONS[step.func], self.op("Add", x, 1.0) if step.func is np.log1p else x)
            x = self.op("Sub", x, 1.0) if step.func is np.expm1 else x
        else:
            x = self.op("Cast", self.embed(self._by_skl2onnx(step, width), x)[-1].name, to=DOUBLE)
            width = step.transform(np.ones((1, width))).shape[1]
        return columns_of(x, width)

    def _side_by_side(self, step: Any, columns: list[Column]) -> list[Column]:
        out = []
        for name, inner, _ in step.transformers_:
            part = self.transform(inner, [columns[i] for i in step._transformer_to_input_indices[name]])
            if part and (weight := (step.transformer_weights or {}).get(name)) is not None:
                part = columns_of(self.op("Mul", self.matrix(part), float(weight)), len(part))
            out += part
        self.sparse = step.sparse_output_
        return out

    def _impute(self, step: Any, columns: list[Column]) -> list[Column]:
        out = []
        for c, fill in zip(columns, step.statistics_, strict=True):
            if _is_missing(fill):  # the imputer drops a column that was empty in training
                continue
            if c.tensor:
                out.append(Column(self.filled(self.matrix([c]), fill), 0))
            else:
                out.append(c if c.fill is not None else dataclasses.replace(c, fill=fill))
        if marked := [columns[i] for i in getattr(step.indicator_, "features_", ())]:
            out += columns_of(self.op("Cast", self.op("IsNaN", self.matrix(marked)), to=DOUBLE), len(marked))
        return out

    def _encode(self, step: Any, columns: list[Column]) -> list[Column]:
        """Adds an encoder as lookup tables, built by running the encoder on every value of each column."""
        total = len(step.get_feature_names_out())
        widths = getattr(step, "_n_features_outs", [total // len(columns)] * len(columns))
        out: list[Column] = []
        for i, (c, width) in enumerate(zip(columns, widths, strict=True)):
            known = list(step.categories_[i])
            values = [v for v in known if not _is_missing(v)]
            # Large ids are passed as text, because a float would round them.
            text = (
                any(isinstance(v, str) or (isinstance(v, (int, np.integer)) and abs(v) >= 2**53) for v in values) and not c.tensor
            )
            unknown = "\0" if any(isinstance(v, str) for v in values) else -(2**62)
            missing = c.fill if c.fill is not None else next((v for v in known if _is_missing(v)), np.nan)
            probe = np.array([[others[0] for others in step.categories_]] * (len(values) + 2), object)
            probe[:, i] = [*values, missing, unknown]
            table = np.full((len(probe), width), np.nan)
            for rows in (slice(-2), slice(-2, -1), slice(-1, None)):
                try:
                    encoded = step.transform(probe[rows])
                except (ValueError, TypeError):  # the encoder refuses missing or unknown values
                    continue
                self.sparse = hasattr(encoded, "toarray")
                table[rows] = _dense((encoded if self.sparse else _dense(encoded))[:, len(out) : len(out) + width])
            if not c.tensor:
                self.categories[c.position] = known
            keys: dict[str, Any] = {"keys_strings": [*map(str, values), ""]}
            if not text:
                keys = {"keys_tensor": numpy_helper.from_array(np.array([*values, np.nan], float))}
            x = self.input(c.position, STRING) if text else self.matrix([c])
            rows_of_keys = [*range(len(values)), values.index("") if text and "" in values else len(values)]
            row = self.op(
                "LabelEncoder", x, domain="ai.onnx.ml", values_int64s=rows_of_keys, default_int64=len(probe) - 1, **keys
            )
            out += columns_of(self._look_up(table, row), width) if width else []
        return out

    def _look_up(self, table: Any, row: str) -> str:
        """Adds a lookup of `row` in a table. One-hot rows are stored as positions, so that the file stays small."""
        known = table[~np.isnan(table).any(axis=1)]
        if table.shape[1] < 2 or not (np.isin(known, (0, 1)).all() and (known.sum(axis=1) <= 1).all()):
            return self.op("Flatten", self.op("Gather", table, row))
        hot = self.op("Gather", np.where(table.sum(axis=1) == 1, table.argmax(axis=1), -1), row)
        ones = self.op("Cast", self.op("Equal", hot, np.arange(table.shape[1], dtype=np.int64)), to=DOUBLE)
        return self.op("Add", ones, self.op("Gather", 0 * table[:, 0], row))  # adds NaN for a value that the encoder refuses
