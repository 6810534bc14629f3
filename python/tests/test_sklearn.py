from __future__ import annotations

import pickle
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import numpy as np
import pytest

import tidemill

pytest.importorskip("sklearn")
from scipy.sparse import csc_matrix, csr_matrix
from sklearn.datasets import load_diabetes, load_iris, make_classification
from sklearn.ensemble import BaggingClassifier
from sklearn.model_selection import cross_val_score
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import StandardScaler
from sklearn.utils.estimator_checks import parametrize_with_checks

from tidemill.sklearn import TidemillClassifier, TidemillRegressor

# The scikit-learn checks that these estimators are expected to fail, with the reasons.
STEPS = "rows are steps of gradient descent: one of weight 2 is a longer step, two rows are two"
EXPECTED = {
    "check_sample_weight_equivalence_on_dense_data": STEPS,
    "check_sample_weight_equivalence_on_sparse_data": STEPS,
}


@pytest.fixture(autouse=True, scope="module")
def _needs_the_program(binary: Path) -> Iterator[None]:
    with pytest.MonkeyPatch.context() as m:
        m.setenv("TIDEMILL_BINARY", str(binary))
        yield


def expected(estimator: Any) -> dict[str, str]:
    return EXPECTED


@parametrize_with_checks([TidemillClassifier(), TidemillRegressor()], expected_failed_checks=expected)
def test_scikit_learns_checks(estimator: Any, check: Any) -> None:
    check(estimator)


def test_in_a_pipeline_with_cross_validation() -> None:
    X, y = load_iris(return_X_y=True)
    got = cross_val_score(make_pipeline(StandardScaler(), TidemillClassifier()), X, y, cv=3)
    assert got.mean() > 0.9
    X, y = load_diabetes(return_X_y=True)
    assert cross_val_score(TidemillRegressor(), X, y, cv=3).mean() > 0.4


def test_partial_fit_goes_on() -> None:
    X, y = make_classification(600, 8, random_state=1)
    c = TidemillClassifier()
    scores = []
    for at in range(0, 600, 200):
        c.partial_fit(X[at : at + 200], y[at : at + 200], classes=[0, 1])
        scores.append(c.score(X, y))
        assert c.examples_ == at + 200
    assert scores[-1] > 0.75
    with pytest.raises(ValueError, match=r"labels \[7\] that are not among the classes"):
        c.partial_fit(X[:2], [0, 7])
    with pytest.raises(ValueError, match="classes must be passed"):
        TidemillClassifier().partial_fit(X, y)


def test_text_columns_of_a_frame() -> None:
    pd = pytest.importorskip("pandas")
    r = np.random.default_rng(3)
    n = 1200
    town, size = r.choice(["Bern", "Köln", "Lyon"], n), r.normal(size=n)
    remark = [f"order {i} {'late again' if late else 'fine'}" for i, late in enumerate(r.random(n) < 0.5)]
    X = pd.DataFrame({"town": town, "size": size, "remark": remark, "vip": r.random(n) < 0.5})
    X.loc[::50, "town"] = None
    z = 2.0 * (town == "Bern") - 2.0 * (town == "Lyon") + size + np.where(["late" in t for t in remark], 2, -2)
    y = np.where(r.random(n) < 1 / (1 + np.exp(-2 * z)), "gone", "here")
    c = TidemillClassifier(epochs=5).fit(X[:800], y[:800])
    assert c.kinds_ == ["name", "number", "words", "number"]
    assert list(c.feature_names_in_) == list(X.columns)
    assert c.score(X[800:], y[800:]) > 0.85
    assert TidemillRegressor(epochs=5).fit(X[:800], z[:800]).score(X[800:], z[800:]) > 0.9
    with pytest.raises(ValueError, match="has to be a DataFrame"):
        c.predict(X.to_numpy())
    with pytest.raises(ValueError, match="size contains NaN"):
        c.predict(X.assign(size=np.nan))


def test_equal_fits_give_equal_bits_and_pickles_answer() -> None:
    X, y = make_classification(300, 6, random_state=2)
    a, b = TidemillClassifier("mlp", epochs=3).fit(X, y), TidemillClassifier("mlp", epochs=3).fit(X, y)
    assert np.array_equal(a.predict_proba(X), b.predict_proba(X))
    assert np.array_equal(pickle.loads(pickle.dumps(a)).predict(X), a.predict(X))


def test_what_cannot_be_fitted_is_said() -> None:
    X, y = make_classification(50, 4, random_state=2, n_redundant=0)
    with pytest.raises(ValueError, match="contains NaN"):
        TidemillClassifier().fit(X, np.where(np.arange(50) == 3, np.nan, y))
    with pytest.raises(tidemill.InvalidError, match=r"architecture.kind: .*logistc.*did you mean logistic"):
        TidemillClassifier("logistc").fit(X, y)
    with pytest.raises(tidemill.InvalidError, match="epochs=0"):
        TidemillRegressor(epochs=0).fit(X, y)
    with pytest.raises(tidemill.NotFoundError, match="no node has run"):
        TidemillRegressor(url="./nowhere").fit(X, y)


def test_sparse_rows_are_rows() -> None:
    X, y = make_classification(200, 6, random_state=4)
    X[np.abs(X) < 0.7] = 0
    dense, thin = TidemillClassifier(epochs=3).fit(X, y), TidemillClassifier(epochs=3).fit(csr_matrix(X), y)
    assert np.array_equal(dense.predict_proba(X), thin.predict_proba(csc_matrix(X)))
    with pytest.raises(tidemill.InvalidError, match="X has 5000 features, more than 4094"):
        TidemillClassifier().fit(csr_matrix((10, 5000)), np.arange(10) % 2)


def test_weights_count() -> None:
    X, y = make_classification(400, 6, random_state=5)
    wrong = np.arange(400) % 4 == 0
    noisy = np.where(wrong, 1 - y, y)
    light = TidemillClassifier(epochs=3).fit(X, noisy, sample_weight=np.where(wrong, 0, 1))
    assert np.array_equal(
        light.predict_proba(X),
        TidemillClassifier(epochs=3).fit(X[~wrong], y[~wrong], sample_weight=np.ones(300)).predict_proba(X),
    )
    heavy = TidemillClassifier(epochs=3).fit(X, noisy, sample_weight=np.where(wrong, 10, 1))
    assert light.score(X, y) > 0.8 > heavy.score(X, y)
    r = TidemillRegressor(epochs=3).fit(np.ones((40, 1)), np.arange(40) % 2, sample_weight=np.where(np.arange(40) % 2, 3, 1))
    assert r.y_mean_ == 0.75


def test_what_workers_fit_answers_here() -> None:
    X, y = make_classification(200, 6, random_state=6)
    bag = BaggingClassifier(TidemillClassifier(epochs=2), n_estimators=2, n_jobs=2, random_state=0).fit(X, y)
    assert bag.score(X, y) > 0.7
