"""Small models of many kinds are imported, served, and compared with their libraries."""

import importlib
import os
import subprocess
import time
import uuid
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
import pytest

import tidemill

need = importlib.import_module if os.environ.get("TIDEMILL_REQUIRE") else pytest.importorskip
lightgbm, xgboost, catboost, skl2onnx, onnx = map(need, ["lightgbm", "xgboost", "catboost", "skl2onnx", "onnx"])
compose, ensemble, impute, linear, neural, prepare, selection, tree = (
    need("sklearn." + name)
    for name in ["compose", "ensemble", "impute", "linear_model", "neural_network", "preprocessing", "model_selection", "tree"]
)
chain, split = need("sklearn.pipeline").make_pipeline, compose.make_column_transformer
pytestmark = pytest.mark.filterwarnings("ignore")

PLAIN, GAPS, MIXED = ["z", "amount", "age"], ["z", "gap", "amount"], ["z", "gap", "amount", "city", "kind", "plan"]


def table(n: int, seed: int) -> pd.DataFrame:
    r = np.random.default_rng(seed)
    d: pd.DataFrame = pd.DataFrame(
        {"z": r.normal(size=n).round(2), "amount": r.lognormal(1, 1, n).round(2), "age": r.integers(18, 80, n)}
    )
    level, lost = r.integers(0, 3, n), r.random(n) < 0.25
    d["gap"] = np.where(lost, np.nan, r.normal(size=n).round(2))
    d["mark"], d["flag"] = d.gap.fillna(999), r.integers(0, 3, n)
    d["f2"], d["f1"], d["total\xa0sum"], d["epoch"] = d.z, d.amount, d.amount, 1_700_000_000 + (100 * d.z).astype(int)
    d["city"] = r.choice(["Oslo", "Lima", "Gent", "Riga"], n, p=[0.4, 0.3, 0.27, 0.03])
    d["kind"] = pd.Series(r.choice(["web", "app"], n)).mask(lost)
    for name, values in {
        "plan": [7, 10, 50],
        "size": ["small", "medium", "large"],
        "site": [2**60 + 1, 2**60 + 2, 2**60 + 3],
        "term": [" 36 months", " 60 months", " flexible"],
        "share": ["5%", "10%", "12.5%"],
        "memory": ["8GB", "16GB", "32GB"],
        "zip": ["01067", "10115", "04109"],
        "day": ["2026-01-01", "2026-01-02", "2026-01-03"],
    }.items():
        d[name] = np.array(values)[level]
    score = d.z + d.gap.fillna(-2) + 2 * (level == 1) + (d.city == "Lima") - 1 + r.logistic(size=n)
    d["y"], d["r"] = (score > 0).astype(int), (r.poisson(np.exp(2 + score / 5)) + 0.1 + r.random(n)).round(2)
    d["verdict"], d["m"] = np.where(score > 1, "fraud", "legit"), np.array(["low", "mid", "high"])[np.digitize(score, [-1, 1])]
    return d


@dataclass
class Case:
    model: Any
    label: str = "y"
    columns: list[str] = field(default_factory=lambda: GAPS)
    types: dict[str, Any] = field(default_factory=dict)
    options: dict[str, Any] = field(default_factory=dict)
    fit: dict[str, Any] = field(default_factory=dict)
    refused: str = ""
    """A part of the error, if the model cannot be imported."""


def lgb(label: str = "y", **params: Any) -> Any:
    return (lightgbm.LGBMRegressor if label == "r" else lightgbm.LGBMClassifier)(n_estimators=6, n_jobs=1, verbose=-1, **params)


def xgb(label: str = "y", **params: Any) -> Any:
    return (xgboost.XGBRegressor if label == "r" else xgboost.XGBClassifier)(
        n_estimators=6, n_jobs=1, enable_categorical=True, **params
    )


def cat(label: str = "y", **params: Any) -> Any:
    kind = catboost.CatBoostRegressor if label == "r" else catboost.CatBoostClassifier
    return kind(6, learning_rate=0.1, depth=3, verbose=0, allow_writing_files=False, thread_count=1, **params)


def encoded(last: Any, encoder: Any = None, **options: Any) -> Any:
    numbers = chain(impute.SimpleImputer(), prepare.StandardScaler())
    encoder = encoder or prepare.OneHotEncoder(handle_unknown="ignore")
    return chain(split((numbers, GAPS), (encoder, ["city", "kind", "plan"]), **options), last)


def boosters() -> Iterator[tuple[str, Case]]:
    for label in ["y", "verdict", "m", "r"]:
        yield f"lgb-{label}", Case(lgb(label), label)
        yield f"cat-{label}", Case(cat(label), label)
        yield f"lgb-pipeline-{label}", Case(encoded(lgb(label)), label, MIXED)
    for objective in ["poisson", "tweedie", "gamma", "huber", "quantile"]:
        yield f"lgb-{objective}", Case(lgb("r", objective=objective), "r")
    for objective in ["count:poisson", "reg:tweedie", "reg:gamma", "reg:squarederror", "reg:absoluteerror"]:
        yield f"xgb-{objective.partition(':')[2]}", Case(xgb("r", objective=objective), "r")
    for loss in ["Poisson", "Tweedie:variance_power=1.5", "MAE"]:
        yield f"cat-{loss[:7]}", Case(cat("r", loss_function=loss), "r")
    sizes, plans = pd.CategoricalDtype(["small", "medium", "large"], True), pd.CategoricalDtype([50, 7, 10], True)
    for name, make in {"lgb": lgb, "xgb": xgb}.items():
        for column in ["kind", "plan", "site", "term", "share", "memory", "zip", "day"]:
            yield f"{name}-{column}", Case(make(), "y", ["z", column], {column: "category"})
        yield f"{name}-ordered", Case(make(), "y", ["flag", "size", "city"], {"size": sizes, "city": "category"})
        yield f"{name}-ordered-integers", Case(make(), "y", ["age", "plan", "city"], {"plan": plans, "city": "category"})
        yield f"{name}-names", Case(make(), "y", ["f2", "f1", "total\xa0sum"])
        yield f"{name}-sparse", Case(encoded(make(), sparse_threshold=1), "y", MIXED)
        yield f"{name}-search", Case(selection.GridSearchCV(make(), {"max_depth": [2, 3]}, cv=2))
    yield "lgb-lookalike", Case(lgb(), "y", ["flag", "plan"], {"plan": plans})
    yield (
        "lgb-raw-category",
        Case(lgb(), "y", ["plan", "city"], {"city": "category"}, fit={"categorical_feature": ["plan", "city"]}),
    )
    yield "lgb-dart", Case(lgb(boosting_type="dart"))
    yield "lgb-regressor", Case(lgb("r"), refused="--scale")
    yield "lgb-probability", Case(lgb("r"), options={"scale": "probability"})
    yield "lgb-one-versus-rest", Case(lgb(objective="multiclassova"), "m", refused="add up to 1")
    yield "lgb-linear", Case(lgb(linear_tree=True), refused="linear_tree=False")
    yield "xgb-logistic", Case(xgb("r", objective="reg:logistic"))
    yield "xgb-softprob", Case(xgb(objective="multi:softprob", num_class=2))
    yield "xgb-missing", Case(xgb(missing=999), "y", ["z", "mark"])
    yield "xgb-missing-0", Case(xgb(missing=0), "y", ["z", "flag"])
    yield "xgb-pipeline", Case(encoded(xgb()), "y", MIXED)
    yield "cat-pipeline", Case(encoded(cat()), "y", MIXED)
    yield "cat-features", Case(cat(cat_features=["city"]), "y", ["z", "city"], refused="cat_features")
    yield "cat-one-versus-all", Case(cat(loss_function="MultiClassOneVsAll"), "m", refused="differ")


def estimators() -> Iterator[tuple[str, Case]]:
    logistic, scaler = linear.LogisticRegression, prepare.StandardScaler
    for label, kind in {"verdict": "Classifier", "m": "Classifier", "r": "Regressor"}.items():
        yield f"tree-{label}", Case(getattr(tree, "DecisionTree" + kind)(max_depth=5, random_state=0), label)
        for name in ["RandomForest", "ExtraTrees", "GradientBoosting"]:
            model = getattr(ensemble, name + kind)(n_estimators=5, max_depth=4, random_state=0)
            yield f"{name}-{label}", Case(model, label, PLAIN if name == "GradientBoosting" else GAPS)
        model = getattr(ensemble, "HistGradientBoosting" + kind)(max_iter=6, categorical_features=["city", "kind", "plan"])
        yield f"hist-{label}", Case(model, label, MIXED)
        yield (
            f"mlp-{label}",
            Case(chain(scaler(), getattr(neural, "MLP" + kind)(hidden_layer_sizes=8, max_iter=9, random_state=0)), label, PLAIN),
        )
    for name in ["Ridge", "PoissonRegressor", "GammaRegressor", "TweedieRegressor"]:
        yield name, Case(getattr(linear, name)(**({"power": 1.5} if name[0] == "T" else {})), "r", PLAIN)
    for name in ["MinMaxScaler", "RobustScaler", "MaxAbsScaler", "PolynomialFeatures", "Normalizer"]:
        yield name, Case(chain(getattr(prepare, name)(), logistic()), "y", PLAIN)
    for column in ["kind", "site", "term", "share", "memory", "zip", "day"]:
        yield (
            f"one-hot-{column}",
            Case(chain(split((prepare.OneHotEncoder(), [column]), remainder="passthrough"), logistic()), "y", ["z", column]),
        )
    for name, encoder in {
        "infrequent": prepare.OneHotEncoder(min_frequency=50, handle_unknown="infrequent_if_exist"),
        "first-dropped": prepare.OneHotEncoder(drop="first"),
        "ordinal": prepare.OrdinalEncoder(encoded_missing_value=-1),
        "target": prepare.TargetEncoder(),
        "imputed": chain(impute.SimpleImputer(strategy="most_frequent"), prepare.OneHotEncoder()),
    }.items():
        yield f"encoder-{name}", Case(encoded(logistic(), encoder), "y", [*MIXED, "size"])
    yield "hist-poisson", Case(ensemble.HistGradientBoostingRegressor(max_iter=6, loss="poisson"), "r")
    yield "epoch-seconds", Case(chain(scaler(), logistic()), "y", ["epoch", "age"])
    yield "indicator", Case(chain(impute.SimpleImputer(add_indicator=True), logistic()))
    yield (
        "log1p",
        Case(chain(split((prepare.FunctionTransformer(np.log1p), ["amount"]), remainder="passthrough"), logistic()), "m", PLAIN),
    )
    yield "log-target", Case(compose.TransformedTargetRegressor(linear.Ridge(), func=np.log, inverse_func=np.exp), "r", PLAIN)
    yield "search", Case(selection.GridSearchCV(encoded(logistic()), {"logisticregression__C": [0.1, 1]}, cv=2), "verdict", MIXED)
    yield "calibrated", Case(need("sklearn.calibration").CalibratedClassifierCV(linear.RidgeClassifier(), cv=2), "y", PLAIN)
    yield "margins", Case(linear.RidgeClassifier(), "y", PLAIN, refused="CalibratedClassifierCV")
    yield "splines", Case(chain(prepare.SplineTransformer(), logistic()), "y", PLAIN, refused="cannot be exported")
    yield "neighbours", Case(need("sklearn.neighbors").KNeighborsClassifier(), "y", PLAIN, refused="not built in")


CASES = dict([*boosters(), *estimators()])


@dataclass
class Rows:
    train: pd.DataFrame
    test: pd.DataFrame
    asked: Any
    """The test rows as Tidemill reads them."""


@pytest.fixture(scope="module")
def rows(node: tidemill.LocalNode, command: Callable[..., str], tmp_path_factory: pytest.TempPathFactory) -> Rows:
    """Writes two CSV files, and reads each with both pandas and Tidemill."""
    frames = []
    for topic, n in {"kinds": 800, "kinds-test": 300}.items():
        path = tmp_path_factory.mktemp("kinds") / "rows.csv"
        table(n, n).to_csv(path, index=False)
        command("produce", topic, str(path))
        frames.append(pd.read_csv(path))
    return Rows(frames[0], frames[1], node.client.read("kinds-test"))


def served(client: tidemill.Client, name: str, rows: Rows) -> Any:
    """Returns the answers of a model's first version, with classes in sorted order, and deletes the model."""
    client.promote(name, 1, why="comparison")
    end = time.monotonic() + 60
    while not client.loaded(name, 1):
        assert time.monotonic() < end
        time.sleep(0.01)
    got = client.predict(name, rows.asked.select(list(client.inputs(name, 1))), version=1)
    client.delete_model(name)
    values = np.asarray(got)
    return values if values.ndim == 1 else values[:, np.argsort(got.classes)]


def test_most_kinds_are_accepted() -> None:
    assert len(CASES) >= 100
    assert sum(not c.refused for c in CASES.values()) >= 0.9 * len(CASES)


@pytest.mark.parametrize("name", CASES)
def test_a_model_answers_as_its_library(client: tidemill.Client, rows: Rows, name: str) -> None:
    c = CASES[name]
    train = rows.train[c.columns].astype(c.types)
    model, test = c.model.fit(train, rows.train[c.label], **c.fit), rows.test[c.columns].astype(train.dtypes)
    if c.refused:
        with pytest.raises(tidemill.InvalidError, match=c.refused):
            client.import_model(name, model, topic="kinds", label=c.label)
        return
    made = client.import_model(name, model, topic="kinds", label=c.label, **c.options)
    assert any("equal the library's" in note for note in made.notes)
    assert not any("not verified" in note or "no category" in note for note in made.notes), made.notes
    want = model.predict_proba(test) if hasattr(model, "predict_proba") else model.predict(test)
    if want.ndim == 2 and c.label != "m":
        want = want[:, 0 if c.label == "verdict" else 1]
    np.testing.assert_allclose(served(client, name, rows), want, rtol=1e-4, atol=1e-5)


def test_files_are_not_guessed_at(client: tidemill.Client, command: Callable[..., str], rows: Rows, tmp_path: Path) -> None:
    d, text, graph = rows.train, tmp_path / "model.txt", tmp_path / "model.onnx"

    def imported(file: Any, label: str, want: Any, asks: str = "", columns: Any = (), **answer: Any) -> None:
        name = f"file-{uuid.uuid4()}"
        if asks:
            with pytest.raises(tidemill.InvalidError, match=asks):
                client.import_model(name, file, topic="kinds", label=label, columns=columns)
        client.import_model(name, file, topic="kinds", label=label, columns=columns, **answer)
        np.testing.assert_allclose(served(client, name, rows), want, rtol=1e-4, atol=1e-5)

    model = lgb().fit(d[GAPS], d.verdict)
    model.booster_.save_model(text)
    want = model.predict_proba(rows.test[GAPS])[:, 0]
    imported(text, "verdict", want, "inverted", positive="0")
    imported(text, "verdict", want, classes=["fraud", "legit"])
    imported(model.booster_, "verdict", want, "inverted", positive="0")
    assert "inverted" in " ".join(client.import_model("inverted", text, topic="kinds", label="verdict", positive="1").notes)
    rows.test.assign(prediction=want).to_csv(tmp_path / "check.csv", index=False)
    flags = [str(text), "--topic", "kinds", "--label", "verdict", "--check", str(tmp_path / "check.csv"), "--positive"]
    assert "equal the library's on 300 rows" in command("import", "checked", *flags, "0")
    with pytest.raises(subprocess.CalledProcessError) as refusal:
        command("import", "wrong", *flags, "1")
    assert "differ from the library's" in refusal.value.stderr

    other = d[["z"]].assign(city=d.city.str.upper().astype("category"))
    lgb().fit(other, d.y).booster_.save_model(text)
    with pytest.raises(tidemill.InvalidError, match='none of 800 sampled values of column "city"'):
        client.import_model("capitals", text, topic="kinds", label="y")
    assert "100 % of" in " ".join(client.import_model("capitals", text, topic="kinds", label="y", check=False).notes)

    model = catboost.CatBoostRegressor(
        200, learning_rate=0.05, depth=2, loss_function="Poisson", verbose=0, allow_writing_files=False, thread_count=1
    )
    model.fit(d[GAPS], d.r).save_model(str(graph), format="onnx")
    imported(graph, "r", model.predict(rows.test[GAPS]), "--scale log", GAPS, scale="log")

    x, asked = d[PLAIN], rows.test[PLAIN]
    model = linear.LogisticRegression().fit(x, d.y)
    want = model.predict_proba(asked)[:, 1]
    # The conversion that the guide shows.
    graph.write_bytes(skl2onnx.to_onnx(model, np.asarray(x[:1], "float32")).SerializeToString())
    imported(graph, "y", want, columns=PLAIN)
    graph.write_bytes(skl2onnx.to_onnx(model, np.asarray(x[:1], "float32"), options={"raw_scores": True}).SerializeToString())
    imported(graph, "y", want, "--scale", PLAIN, scale="log-odds")
    imported(
        chain(prepare.StandardScaler(with_mean=False, with_std=False), model).fit(x.to_numpy(), d.y), "y", want, columns=PLAIN
    )

    def network(last: str) -> Path:
        head = '<ir_version: 10, opset_import: ["": 20]> net (float[n, 3] x) => (float[n, 2] y)'
        onnx.save(
            onnx.parser.parse_model(f"{head} <float[3, 2] w = {{-1, 1, 2, 2, 0, 0}}> {{ s = MatMul(x, w) y = {last}(s) }}"), graph
        )
        return graph

    for last in ["Identity", "LogSoftmax", "Softmax"]:
        imported(network(last), "y", 1 / (1 + np.exp(-2 * asked.z)), columns=PLAIN)
    with pytest.raises(tidemill.InvalidError, match='attribute "temperature" of op Softmax is not implemented'):
        client.import_model("attribute", network("Softmax <temperature = 2.0>"), topic="kinds", label="y", columns=PLAIN)
