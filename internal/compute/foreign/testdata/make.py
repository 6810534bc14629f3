"""Makes the files of this folder: small models of five libraries, on the same rows, with what Python says of those.

    pip install scikit-learn lightgbm xgboost catboost torch onnx onnxscript skl2onnx onnxmltools pandas
    python make.py [NAME…]

rows.csv has 40 rows with gaps, texts, and a category that no model saw. Files are NAME.txt, .json, .ubj or .onnx, and NAME.csv has a line for each row: the
probabilities or values that the library predicts.
"""

import os
import sys
import warnings

import numpy as np
import pandas as pd

warnings.filterwarnings("ignore")
here = os.path.dirname(os.path.abspath(__file__))
only = set(sys.argv[1:])
made = []

rng = np.random.default_rng(41)
N = 640
X = pd.DataFrame({"amount": rng.lognormal(3, 1, N).round(2), "age": rng.integers(18, 80, N).astype(float), "score": rng.normal(size=N).round(3)})
X["country"] = pd.Categorical(rng.choice(["de", "fr", "it", "us"], N))
X["plan"] = pd.Categorical(rng.choice([1, 2, 5], N))
X.loc[rng.random(N) < 0.2, "age"] = np.nan
z = np.log(X.amount) - 3 + X.score + (X.country == "it") * 2 - (X.age.fillna(50) > 60) + (X["plan"].astype(int) == 5) + rng.normal(size=N) / 3
two, three, value = (z > 0.5).astype(int), np.digitize(z, [-0.5, 1.5]), z
names = np.array(["no", "perhaps", "yes"])[three]
train, rows = slice(40, None), X[:40].copy()
rows["country"] = rows["country"].cat.add_categories("xx")
rows.loc[3, "country"] = "xx"
rows.loc[5, "country"] = None
NUMBERS = ["amount", "age", "score"]


def model(f):
    made.append(f)
    return f


def keep(name, said):
    said = np.asarray(said, dtype=np.float64).reshape(len(rows), -1)
    pd.DataFrame(said).to_csv(f"{here}/{name}.csv", index=False, header=False, float_format="%.17g")


def known():
    out = rows.copy()
    out["country"] = pd.Categorical(out["country"].astype(object), categories=X.country.cat.categories)
    return out


def numbers(frame):
    return frame[NUMBERS].fillna(0).to_numpy(np.float32)


@model
def lightgbm_binary():
    import lightgbm as lgb

    m = lgb.LGBMClassifier(n_estimators=8, num_leaves=7, verbose=-1).fit(X[train], two[train])
    m.booster_.save_model(f"{here}/lightgbm_binary.txt")
    keep("lightgbm_binary", m.predict_proba(known()))


@model
def lightgbm_classes():
    import lightgbm as lgb

    m = lgb.LGBMClassifier(n_estimators=4, num_leaves=5, verbose=-1).fit(X[train], names[train])
    m.booster_.save_model(f"{here}/lightgbm_classes.txt")
    keep("lightgbm_classes", m.predict_proba(known()))


@model
def lightgbm_poisson():
    import lightgbm as lgb

    m = lgb.LGBMRegressor(objective="poisson", zero_as_missing=True, n_estimators=6, num_leaves=5, verbose=-1).fit(X[train], np.exp(value[train]))
    m.booster_.save_model(f"{here}/lightgbm_poisson.txt")
    keep("lightgbm_poisson", m.predict(known()))


@model
def xgboost_binary():
    import xgboost as xgb

    m = xgb.XGBClassifier(n_estimators=8, max_depth=3, enable_categorical=True).fit(X[train], two[train])
    for end in ("json", "ubj"):
        m.save_model(f"{here}/xgboost_binary.{end}")
    keep("xgboost_binary", m.predict_proba(known()))


@model
def xgboost_classes():
    """stopped early: predictions are made with the rounds up to the best"""
    import xgboost as xgb

    m = xgb.XGBClassifier(n_estimators=60, max_depth=2, learning_rate=0.9, early_stopping_rounds=1, enable_categorical=True)
    m.fit(X[340:], three[340:], eval_set=[(X[40:340], three[40:340])], verbose=False)
    m.save_model(f"{here}/xgboost_classes.ubj")
    keep("xgboost_classes", m.predict_proba(known()))


@model
def xgboost_dart():
    import xgboost as xgb

    m = xgb.XGBRegressor(booster="dart", rate_drop=0.3, n_estimators=8, max_depth=3).fit(X[NUMBERS][train], value[train])
    m.save_model(f"{here}/xgboost_dart.json")
    keep("xgboost_dart", m.predict(rows[NUMBERS]))


@model
def sklearn_pipeline():
    """an input for each column, by name: numbers with gaps, texts"""
    from skl2onnx import to_onnx
    from skl2onnx.common.data_types import FloatTensorType, StringTensorType
    from sklearn.compose import ColumnTransformer
    from sklearn.impute import SimpleImputer
    from sklearn.linear_model import LogisticRegression
    from sklearn.pipeline import make_pipeline
    from sklearn.preprocessing import OneHotEncoder, StandardScaler

    use = NUMBERS + ["country"]
    frame = X[use].astype({"country": object})
    m = make_pipeline(
        ColumnTransformer([("n", make_pipeline(SimpleImputer(), StandardScaler()), NUMBERS), ("c", OneHotEncoder(handle_unknown="ignore"), ["country"])]),
        LogisticRegression(),
    ).fit(frame[train], names[train])
    types = [(c, FloatTensorType([None, 1])) for c in NUMBERS] + [("country", StringTensorType([None, 1]))]
    save("sklearn_pipeline", to_onnx(m, initial_types=types, target_opset=18))
    keep("sklearn_pipeline", m.predict_proba(rows[use].astype({"country": object}).fillna({"country": ""})))


@model
def sklearn_forest():
    from skl2onnx import to_onnx
    from sklearn.ensemble import RandomForestClassifier

    m = RandomForestClassifier(6, max_depth=4, random_state=1).fit(numbers(X[train]), np.where(two[train] == 1, "attack", "normal"))
    save("sklearn_forest", to_onnx(m, numbers(X[:1]), target_opset={"": 12, "ai.onnx.ml": 1}, options={"zipmap": False}))
    keep("sklearn_forest", m.predict_proba(numbers(rows)))


@model
def sklearn_network():
    from skl2onnx import to_onnx
    from sklearn.neural_network import MLPRegressor
    from sklearn.pipeline import make_pipeline
    from sklearn.preprocessing import StandardScaler

    m = make_pipeline(StandardScaler(), MLPRegressor(hidden_layer_sizes=(8, 4), max_iter=400, random_state=1)).fit(numbers(X[train]), value[train])
    save("sklearn_network", to_onnx(m, numbers(X[:1]), target_opset=9))
    keep("sklearn_network", m.predict(numbers(rows)))


@model
def catboost_binary():
    import catboost

    m = catboost.CatBoostClassifier(iterations=8, depth=3, verbose=0, allow_writing_files=False).fit(numbers(X[train]), two[train])
    m.save_model(f"{here}/catboost_binary.onnx", format="onnx")
    keep("catboost_binary", m.predict_proba(numbers(rows)))


@model
def torch_network():
    """as torch.onnx.export writes it today"""
    export("torch_network", {"dynamic_shapes": dynamic(), "external_data": False, "verbose": False})


@model
def torch_before():
    """by the exporter of older versions"""
    export("torch_before", {"dynamo": False, "input_names": ["x"], "dynamic_axes": {"x": {0: "n"}}})


def dynamic():
    import torch

    return ({0: torch.export.Dim("n")},)


def export(name, how):
    import torch
    from torch import nn

    torch.manual_seed(1)
    x = torch.tensor(numbers(X[train]))
    y = torch.tensor(two[train].to_numpy(np.float32))
    m = nn.Sequential(nn.BatchNorm1d(3), nn.Linear(3, 12), nn.GELU(), nn.Linear(12, 6), nn.ReLU(), nn.Linear(6, 1), nn.Sigmoid())
    optimizer = torch.optim.Adam(m.parameters(), 1e-2)
    for _ in range(40):
        optimizer.zero_grad()
        nn.functional.binary_cross_entropy(m(x)[:, 0], y).backward()
        optimizer.step()
    m.eval()
    torch.onnx.export(m, (x[:2],), f"{here}/{name}.onnx", **how)
    keep(name, m(torch.tensor(numbers(rows))).detach().numpy())


def save(name, m):
    with open(f"{here}/{name}.onnx", "wb") as f:
        f.write(m.SerializeToString())


if not only:
    rows.to_csv(f"{here}/rows.csv", index=False)
for f in made:
    if not only or f.__name__ in only:
        f()
        print(f.__name__)
