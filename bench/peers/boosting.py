"""Prints the holdout loss of gradient boosting on a table, as a line of JSON.

The table is a csv file as quality.py describes it. HistGradientBoosting, LightGBM and CatBoost are fitted on the first 85 %
of the training rows, with early stopping on the rest. The library with the lowest validation loss is fitted again on all
training rows with the same number of trees, and is evaluated on the remaining rows. Each library runs on one thread.
"""

import argparse
import itertools
import json
import re
import warnings

import numpy as np
import pandas as pd
from scipy import sparse

VALIDATION = 0.15  # share of the training rows that is used for validation
TREES = 500  # maximum number of trees
PATIENCE = 20  # early stopping: number of trees without a gain on the validation rows
RATE = 0.1
DENSE_WORDS = 100  # number of words given to libraries that do not accept a sparse matrix
DATE = re.compile(r"\d{1,4}[-/]\d{1,2}[-/]\d{1,4}([ T]|$)")


class Task:
    """A kind of label. Predictions are a vector for regression, and otherwise a matrix with a column for each class."""

    def __init__(self, kind, classes):
        self.regression = kind == "regression"
        self.classes = classes

    def losses(self, y, p):
        """Returns each row's log loss, or half its squared error. Probabilities get the same floor as Tidemill's."""
        if self.regression:
            return (p - y) ** 2 / 2
        return -np.log(np.maximum(p[np.arange(len(y)), y], 1e-6))

    def constant(self, y, rows):
        """Returns the constant baseline's prediction for the labels y, repeated `rows` times."""
        if self.regression:
            return np.full(rows, y.mean())
        return np.tile(np.bincount(y, minlength=self.classes) / len(y), (rows, 1))

    def predict(self, model, x):
        """The predictions of a model with scikit-learn's interface."""
        return self.widen(model, model.predict(x) if self.regression else model.predict_proba(x))

    def widen(self, model, p):
        """A model's predictions, with a probability of 0 for each class that it has not seen."""
        if self.regression:
            return p
        out = np.zeros((len(p), self.classes))
        out[:, np.asarray(model.classes_, int)] = p[:, : len(model.classes_)]
        return out


def times(column):
    """Parses a column as times if it holds dates as text or non-decreasing Unix seconds. Otherwise returns None."""
    given = column.dropna()
    if column.dtype.kind in "if":
        unix = len(given) and given.between(5e8, 4e9).all() and given.is_monotonic_increasing
        return pd.to_datetime(column, unit="s", utc=True) if unix else None
    if not len(given) or not all(DATE.match(str(v)) for v in given[:100]):
        return None
    parsed = pd.to_datetime(column, errors="coerce", utc=True, format="mixed")
    return parsed if parsed.count() >= 0.95 * len(given) else None


def date_parts(name, t):
    """The hour, the weekday, the days since the start, and the day of the year if the times span more than a year."""
    days = (t - t.min()).dt.total_seconds() / 86400
    parts = {"hour": t.dt.hour + t.dt.minute / 60, "weekday": t.dt.weekday, "days": days}
    if days.max() > 400:
        parts["yearday"] = t.dt.dayofyear
    return {f"{name}_{part}": values for part, values in parts.items()}


class Inputs:
    """A table's columns as numbers, category codes and TF-IDF weights. The vocabulary comes from the first `fit` rows."""

    def __init__(self, frame, y, task, ids, fit):
        numbers, codes, texts = {}, {}, []
        for name, column in frame.items():
            t = times(column)
            if t is not None:
                numbers |= date_parts(name, t)
            elif column.dtype.kind in "ifb":
                numbers[name] = column  # ids are kept as numbers too, since their order may be informative
                if name in ids:
                    codes[f"{name}_id"] = pd.factorize(column, use_na_sentinel=False)[0]
            else:
                text = column.fillna("").astype(str)
                distinct = text[:fit].nunique()
                if distinct > 50 and column[:fit].dropna().astype(str).str.split().str.len().mean() >= 1.5:
                    texts.append(text)
                if distinct <= fit / 2:
                    codes[name] = pd.factorize(text)[0]
        self.numbers = pd.DataFrame(numbers, index=frame.index).astype(float).replace([np.inf, -np.inf], np.nan)
        self.codes = pd.DataFrame(codes, index=frame.index)
        self.words = tf_idf(texts, y, task, fit)


def tf_idf(texts, y, task, fit):
    """Returns the TF-IDF weights of the words of all texts, with the most informative words first."""
    if not texts:
        return sparse.csr_matrix((len(y), 0))
    from sklearn.feature_extraction.text import TfidfVectorizer
    from sklearn.feature_selection import chi2, f_regression

    vectorizer = TfidfVectorizer(sublinear_tf=True, max_features=5000, token_pattern=r"\w+|\S")
    words = sparse.hstack([vectorizer.fit(text[:fit]).transform(text) for text in texts], format="csr")
    scores = (f_regression if task.regression else chi2)(words[:fit], y[:fit])[0]
    return words[:, np.argsort(-np.nan_to_num(scores), kind="stable")]


# Each library has a function that fits a model on the rows `train`. It returns a prediction function and the number of trees. It
# grows `trees` trees, or stops early on the rows `valid` if these are given.


def hist_gradient_boosting(inputs, y, task, train, valid, trees):
    from sklearn.ensemble import HistGradientBoostingClassifier, HistGradientBoostingRegressor
    from sklearn.preprocessing import TargetEncoder

    many = inputs.codes.nunique() > 250  # the library takes at most 255 categories
    few, ids = inputs.codes.loc[:, ~many].to_numpy(float), inputs.codes.loc[:, many].to_numpy(float)
    if ids.size:
        encoder = TargetEncoder(target_type="continuous" if task.regression else "auto")
        np.random.seed(0)  # seeds the encoder's cross-validation folds
        fitted = encoder.fit_transform(ids[train], y[train])
        ids = encoder.transform(ids)
        ids[train] = fitted
    x = np.hstack([few, ids, inputs.numbers.to_numpy(), inputs.words[:, :DENSE_WORDS].toarray()])
    kind = HistGradientBoostingRegressor if task.regression else HistGradientBoostingClassifier
    model = kind(
        learning_rate=RATE,
        max_iter=trees,
        early_stopping=valid is not None,
        n_iter_no_change=PATIENCE,
        l2_regularization=1,
        categorical_features=np.arange(x.shape[1]) < few.shape[1],
        random_state=0,
    )
    if valid is None:
        model.fit(x[train], y[train])
        return lambda rows: task.predict(model, x[rows]), trees
    model.fit(x[train], y[train], X_val=x[valid], y_val=y[valid])
    trees = max(1, int(np.argmax(model.validation_score_)))

    def predict(rows):  # the library keeps trees beyond the best iteration, so stop there
        stages = model.staged_predict if task.regression else model.staged_predict_proba
        return task.widen(model, next(itertools.islice(stages(x[rows]), trees - 1, None)))

    return predict, trees


def light_gbm(inputs, y, task, train, valid, trees):
    import lightgbm

    x = np.hstack([inputs.codes.to_numpy(float), inputs.numbers.to_numpy()])
    if inputs.words.shape[1]:
        x = sparse.hstack([sparse.csr_matrix(x), inputs.words], format="csr")
    kind = lightgbm.LGBMRegressor if task.regression else lightgbm.LGBMClassifier
    model = kind(
        learning_rate=RATE,
        n_estimators=trees,
        colsample_bytree=0.8,
        reg_lambda=1,
        min_child_weight=0.05,
        n_jobs=1,
        random_state=0,
        force_col_wise=True,
        verbose=-1,
    )
    stop = {}
    if valid is not None:
        stop = {"eval_set": [(x[valid], y[valid])], "callbacks": [lightgbm.early_stopping(PATIENCE, verbose=False)]}
    model.fit(x[train], y[train], categorical_feature=list(range(inputs.codes.shape[1])), **stop)
    return lambda rows: task.predict(model, x[rows]), model.best_iteration_ or trees


def cat_boost(inputs, y, task, train, valid, trees):
    import catboost

    words = pd.DataFrame(inputs.words[:, :DENSE_WORDS].toarray()).add_prefix("word")
    x = pd.concat([inputs.codes, inputs.numbers, words], axis=1)
    kind = catboost.CatBoostRegressor if task.regression else catboost.CatBoostClassifier
    model = kind(
        learning_rate=RATE,
        iterations=trees,
        cat_features=list(inputs.codes),
        one_hot_max_size=16,
        # Statistics of pairs of categories take minutes on a large table, or with many classes.
        max_ctr_complexity=2 if len(y) <= 30_000 and task.classes <= 3 else 1,
        thread_count=1,
        verbose=0,
        allow_writing_files=False,
    )
    stop = {} if valid is None else {"eval_set": (x.iloc[valid], y[valid]), "early_stopping_rounds": PATIENCE}
    model.fit(x.iloc[train], y[train], **stop)
    return lambda rows: task.predict(model, x.iloc[rows]), model.tree_count_


LIBRARIES = {"HistGradientBoosting": hist_gradient_boosting, "LightGBM": light_gbm, "CatBoost": cat_boost}


def split(y, task, rows):
    """Splits the first rows into training and validation rows. Validation rows of a class unseen in training are dropped."""
    train, valid = np.split(np.arange(rows), [int(rows * (1 - VALIDATION))])
    return train, valid if task.regression else valid[np.isin(y[valid], y[train])]


def holdout(frame, y, task, ids, first):
    train, valid = split(y, task, first)
    inputs = Inputs(frame, y, task, ids, len(train))
    validation, trees, missing = {}, {}, {}
    for name, fit in LIBRARIES.items():
        try:
            predict, trees[name] = fit(inputs, y, task, train, valid, TREES)
            validation[name] = task.losses(y[valid], predict(valid)).mean()
        except Exception as e:  # each library raises its own errors for unsupported tables
            missing[name] = f"{type(e).__name__}: {e}"
    if not validation:
        raise SystemExit(f"no library can be fitted: {missing}".replace("\n", " "))
    chosen = min(validation, key=validation.get)
    rest = np.arange(first, len(y))
    predict, _ = LIBRARIES[chosen](inputs, y, task, np.arange(first), None, trees[chosen])
    return {
        "chosen": chosen,
        "loss": task.losses(y[rest], predict(rest)).mean(),
        "constant": task.losses(y[rest], task.constant(y[:first], len(rest))).mean(),
        "validation": validation,
        "missing": missing,
    }


def arguments(description):
    """A parser of the arguments that describe a table."""
    p = argparse.ArgumentParser(description=description)
    p.add_argument("table")
    p.add_argument("--task", choices=["binary", "regression", "multiclass"], required=True)
    p.add_argument("--classes", type=int, default=2)
    p.add_argument("--ids", default="", help="columns of numbers that are ids, separated by commas")
    p.add_argument("--first", type=int, required=True, help="rows that are learned before any is predicted")
    return p


def read(a, rows=None):
    """The columns, the labels, the task and the id columns of the table that the arguments name."""
    warnings.simplefilter("ignore")  # the benchmark reports the last line of standard error as the failure
    task = Task(a.task, a.classes)
    frame = pd.read_csv(a.table, low_memory=False, nrows=rows)
    return frame, frame.pop("label").to_numpy(float if task.regression else int), task, a.ids.split(",")


if __name__ == "__main__":
    args = arguments(__doc__).parse_args()
    print(json.dumps(holdout(*read(args), args.first)))
