"""Predicts rows of a topic with a fitted model's own library, to verify an import."""

from __future__ import annotations

import re
import warnings
from datetime import date
from typing import Any

import numpy as np
import pyarrow as pa

from ..errors import InvalidError
from .model import Exported, first_sentence, library_of

READ_AS_MISSING = {"", "NA", "N/A", "n/a", "#N/A", "<NA>", "NaN", "nan", "None", "NULL", "null"}
"""Texts of a CSV file that pandas reads as missing values."""


def with_predictions(fitted: Exported, rows: pa.Table, joins: list[tuple[str, bool]]) -> tuple[pa.Table, str]:
    """Returns the rows that the model can predict, with its predictions added, and the model's error for the other rows.

    `joins` holds the column of each input of the file, and whether that input is categorical.
    """
    kept: list[int] = []
    parts, failure = [], ""
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")
        inputs, ranges = _inputs(fitted, rows, joins), [range(rows.num_rows)]
        while ranges:  # a model may refuse single rows, for example those with a missing value
            some = ranges.pop()
            try:
                parts.append(np.asarray(_predict(fitted.model, inputs[some.start : some.stop]), float).reshape(len(some), -1))
                kept += some
            except Exception as e:
                failure = first_sentence(e)
                ranges += [some[len(some) // 2 :], some[: len(some) // 2]] if len(some) > 1 else []
    if not kept:
        raise InvalidError(f"the model cannot predict any row of the topic: {failure} (check its columns, or pass check=False)")
    predictions = np.concatenate(parts)
    if predictions.shape[1] == 1 and _is_binary_booster(fitted):
        predictions = np.hstack([1 - predictions, predictions])
    out = rows.select(list(dict.fromkeys(column for column, _ in joins))).take(kept)
    for k, values in enumerate(predictions.T):
        out = out.append_column(f"expected ({k})", pa.array(values))
    return out, failure


def _is_binary_booster(fitted: Exported) -> bool:
    return bool(re.search(rb"\nobjective=(binary|cross_entropy)\s|binary:logistic", fitted.data))


def _predict(model: Any, inputs: Any) -> Any:
    if hasattr(model, "predict_proba"):
        return model.predict_proba(inputs)
    return model.inplace_predict(inputs) if hasattr(model, "inplace_predict") else model.predict(inputs)


def _inputs(fitted: Exported, rows: pa.Table, joins: list[tuple[str, bool]]) -> Any:
    """Returns the rows in the form that the model was trained on: a DataFrame, or else a matrix."""
    model, library = fitted.model, library_of(fitted.model)
    categories, names = fitted.categories, list(getattr(model, "feature_names_in_", ()))
    if library == "lightgbm":
        lists = getattr(model, "booster_", model).pandas_categorical or []
        categories = dict(zip([i for i, (_, categorical) in enumerate(joins) if categorical], filter(None, lists), strict=False))
        names = getattr(model, "booster_", model).feature_name() if lists else []
    elif library == "xgboost":
        booster = model.get_booster() if hasattr(model, "get_booster") else model
        if any(categorical for _, categorical in joins):
            lists = booster.get_categories(export_to_arrow=True).to_arrow()
            categories = {i: values for i, (_, values) in enumerate(lists) if values is not None}
        names = booster.feature_names or []
    width = len(joins) if fitted.positions is None else model.n_features_in_
    columns: list[Any] = [np.zeros(rows.num_rows)] * width  # zeros stand in for columns that the model drops
    for i, (name, _) in zip(fitted.positions or range(width), joins, strict=True):
        if i in categories:
            columns[i] = _categories(rows[name].to_pylist(), categories[i], typed=bool(library))
        else:
            columns[i] = rows[name].cast(pa.float64(), safe=False).to_numpy()
    if not names:
        return np.column_stack(columns)
    import pandas as pd

    return pd.DataFrame(dict(zip(names, columns, strict=True)))


def _categories(values: list[Any], categories: Any, *, typed: bool) -> Any:
    """Maps a topic's values to the model's matching categories. With `typed`, returns a pandas Categorical."""
    arrow = isinstance(categories, pa.Array)
    known = categories.to_pylist() if arrow else list(categories)
    spelling = {key: c for c in reversed(known) for key in _keys(c)} | {c: c for c in known}
    texts = any(isinstance(c, str) for c in known)
    missing = None if None in known else np.nan

    def spelled(value: Any) -> Any:
        if isinstance(value, date):
            value = _moment(value.isoformat())
        elif isinstance(value, str) and not texts and re.fullmatch(r"-?\d+", value):
            value = int(value)
        if value in spelling:
            return spelling[value]
        if typed or value is None or value in READ_AS_MISSING:
            return missing
        return str(value) if texts else value

    out = np.array([spelled(v) for v in values], object if texts or typed else None)
    if not typed:
        return out
    import pandas as pd

    return pd.Categorical(out, categories.to_pandas() if arrow else known)


def _keys(category: Any) -> list[Any]:
    """Returns the values that a topic may hold for a category, because Tidemill reads files differently from pandas."""
    if not isinstance(category, str):
        return []
    text = category.strip()
    keys: list[Any] = [text, _moment(text), {"true": True, "false": False}.get(text.lower(), text)]
    if found := re.fullmatch(r"[$€£¥]? ?([-+]?\d[\d,]*(\.\d+)?) ?\D*", text):
        keys.append((float if found[2] else int)(found[1].replace(",", "")))
    return keys


def _moment(text: str) -> str:
    """Normalizes an ISO time in UTC by removing the T, the zone and a time of 00:00:00. Other text is returned unchanged."""
    found = re.fullmatch(r"(\d{4}-\d\d-\d\d)(?:[T ]([\d:.]+))?(?:Z|\+00:00)?", text)
    return f"{found[1]} {found[2] or ''}".removesuffix("00:00:00") if found else text
