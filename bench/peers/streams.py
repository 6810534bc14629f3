"""Prints the losses of other learners on a table that arrives as a stream, as a line of JSON.

The table is a csv file as quality.py describes it. A learner gets the first rows with their labels. It then predicts one
chunk of rows at a time, and gets the labels of a chunk before it predicts the next.
"""

import copy
import json

import boosting
import numpy as np

RETRAIN = 1000  # rows between two fits of LightGBM
FOREST = 5  # number of trees in River's forest


def constant(y, task, chunks):
    for start, end in chunks:
        yield task.constant(y[:start], end - start)


def last_label(y, task, chunks):
    """The last-label baseline. For regression it repeats the last known label. For classes it predicts the frequencies of the
    classes that have followed that label at the same distance."""
    for start, end in chunks:
        if task.regression:
            yield np.full(end - start, y[start - 1])
            continue
        same = np.flatnonzero(y[:start] == y[start - 1])
        counts = task.constant(y[:start], end - start)  # a prior with the weight of one row
        for i in range(end - start):
            later = same + i + 1
            counts[i] += np.bincount(y[later[later < start]], minlength=task.classes)
        yield counts / counts.sum(axis=1, keepdims=True)


def with_labels(inputs, y, known):
    """The inputs with three more numbers: the last two of the labels y[:known[i]], and the distance of row i from them."""
    out = copy.copy(inputs)
    padded = np.concatenate([[np.nan, np.nan], y])
    distance = np.arange(len(y)) - known
    out.numbers = inputs.numbers.assign(last=padded[known + 1], previous=padded[known], distance=distance)
    return out


def retrained(inputs, y, task, chunks):
    """LightGBM with the last two known labels as columns, refitted at intervals, with early stopping."""
    # Each training row gets its last labels from a random distance. With the chunks' own distances, many rows would share the
    # same last labels, and the trees would overfit to those values.
    size = chunks[0][1] - chunks[0][0]
    training = np.maximum(0, np.arange(len(y)) - np.random.default_rng(0).integers(size, size=len(y)))
    serving = training.copy()
    for start, end in chunks:
        serving[start:end] = start
    fitted = None
    for start, end in chunks:
        if fitted is None or start - fitted >= RETRAIN:
            fitted = start
            x = with_labels(inputs, y, np.concatenate([training[:start], serving[start:]]))
            _, trees = boosting.light_gbm(x, y, task, *boosting.split(y, task, start), boosting.TREES)
            predict, _ = boosting.light_gbm(x, y, task, np.arange(start), None, trees)
        yield predict(np.arange(start, end))


def river_model(kind, task, categories):
    from river import forest, linear_model, optim, tree

    if kind == "tree":
        model = tree.HoeffdingAdaptiveTreeRegressor if task.regression else tree.HoeffdingAdaptiveTreeClassifier
        return model(nominal_attributes=categories, seed=0)
    if kind == "forest":
        model = forest.ARFRegressor if task.regression else forest.ARFClassifier
        return model(n_models=FOREST, nominal_attributes=categories, seed=0)
    if task.regression:
        return linear_model.LinearRegression(optim.AdaGrad(0.1))
    return (linear_model.LogisticRegression if task.classes == 2 else linear_model.SoftmaxRegression)(optim.AdaGrad(0.1))


def river(kind, inputs, y, task, chunks):
    """A River model on standardized numbers. The linear model also gets words, and a weight per category, hour and weekday."""
    from river import preprocessing

    # Trees get only columns with few categories, because they would split a column into one leaf per category.
    codes = inputs.codes if kind == "linear" else inputs.codes.loc[:, inputs.codes[: chunks[0][0]].nunique() <= 20]
    numbers = [{k: v for k, v in row.items() if v == v} for _, row in inputs.numbers.to_dict("index").items()]
    categories = list(codes.to_dict("index").values())
    model, scaler = river_model(kind, task, list(codes)), preprocessing.StandardScaler()
    first = y[: chunks[0][0]]
    mean, deviation = first.mean(), first.std() or 1.0

    def row(i):
        x = {k: min(max(v, -6.0), 6.0) for k, v in scaler.transform_one(numbers[i]).items()}
        if kind != "linear":
            return x | categories[i]
        periods = {k: int(v) for k, v in numbers[i].items() if k.endswith(("_hour", "_weekday"))}
        words = slice(*inputs.words.indptr[i : i + 2])
        x |= {f"word{k}": v for k, v in zip(inputs.words.indices[words], inputs.words.data[words], strict=True)}
        return x | {f"{k}={v}": 1.0 for k, v in (categories[i] | periods).items()}

    learned = 0
    for start, end in chunks:
        for i in range(learned, start):
            scaler.learn_one(numbers[i])
            model.learn_one(row(i), float((y[i] - mean) / deviation) if task.regression else int(y[i]))
        learned = start
        if task.regression:
            p = np.array([model.predict_one(row(i)) for i in range(start, end)])
            yield np.clip(mean + deviation * p, y[:start].min(), y[:start].max())
        else:
            shares = [model.predict_proba_one(row(i)) for i in range(start, end)]
            p = np.array([[s.get(k, 0.0) for k in range(task.classes)] for s in shares]) + 1e-3  # a pure leaf gives 0
            yield p / p.sum(axis=1, keepdims=True)


def losses(frame, y, task, ids, first, chunk):
    chunks = [(start, min(start + chunk, len(y))) for start in range(first, len(y), chunk)]
    inputs = boosting.Inputs(frame, y, task, ids, first)
    learners = {
        "constant": constant(y, task, chunks),
        "last label": last_label(y, task, chunks),
        "LightGBM": retrained(inputs, y, task, chunks),
    } | {f"River {kind}": river(kind, inputs, y, task, chunks) for kind in ("linear", "tree", "forest")}
    out, missing = {}, {}
    for name, predictions in learners.items():
        try:
            out[name] = task.losses(y[first:], np.concatenate(list(predictions))).mean()
        except Exception as e:  # each library raises its own errors for unsupported tables
            missing[name] = f"{type(e).__name__}: {e}"
    return {"losses": out, "missing": missing}


if __name__ == "__main__":
    parser = boosting.arguments(__doc__)
    parser.add_argument("--chunk", type=int, required=True, help="rows that are predicted before their labels arrive")
    parser.add_argument("--rows", type=int, required=True, help="rows of the table that are used")
    args = parser.parse_args()
    print(json.dumps(losses(*boosting.read(args, args.rows), args.first, args.chunk)))
