"""Estimators with scikit-learn's interface that train and predict on a Tidemill node.

Each `fit` runs a job. The rows are written `epochs` times to a temporary topic, the job trains to the end of that topic, its
last version serves, and the topic is deleted. `partial_fit` runs a job that starts from the previous job's snapshot. The
serving node answers predictions with the version of the latest fit.

Without a `url`, all estimators share one node that this process starts. A pickle contains the fitted model, and predicts
without that node. Models of earlier fits stay on the node until it ends.
"""

from __future__ import annotations

import contextlib
import os
import threading
import time
import uuid
import warnings
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import numpy as np
import numpy.typing as npt
import pyarrow as pa
from scipy.sparse import issparse
from sklearn.base import BaseEstimator, ClassifierMixin, RegressorMixin
from sklearn.utils import assert_all_finite, check_consistent_length, check_random_state
from sklearn.utils.multiclass import check_classification_targets
from sklearn.utils.validation import _check_sample_weight, check_is_fitted, column_or_1d, validate_data

from ._local import adopt, shared, started
from ._stream.schema import MAX_COLUMNS
from .client import Client, connect
from .errors import InvalidError, NotFoundError, TidemillError, UnavailableError
from .exported import ExportedModel, fetch
from .spec import Architecture, Feature, Gate, JobSpec, Label, Optimizers, Serve, Stream, Train

TIMEOUT = 600.0  # seconds that one fit may take
LOAD_TIMEOUT = 60.0  # seconds that serving may take to load a version
LABEL, WEIGHT = "y", "weight"
MOST = MAX_COLUMNS - 2  # maximum number of features; the label and the weight take two columns
CHUNK = 8192  # rows per table that is sent to the topic
NUMBER, NAME, WORDS = "number", "name", "words"  # kinds of features
MOST_WORDS = 64  # maximum number of words used from one text

_lock = threading.Lock()
_clients: dict[tuple[int, str], Client] = {}  # keyed by process id and URL, so that a forked child gets its own


def client_at(url: str | None) -> Client:
    """Returns this process's cached client for `url`. None selects the node that this process starts."""
    pid = os.getpid()
    with _lock:
        if url is None:
            return shared()
        key = (pid, os.fspath(url))
        if key not in _clients:
            _clients[key] = connect(url)
        return _clients[key]


class TidemillEstimator(BaseEstimator):  # type: ignore[misc]
    """The base class of the classifier and the regressor. X is a matrix of numbers, or a pandas DataFrame that may have text
    columns. A text column is treated as categories, or as a bag of words if it holds longer texts.

    architecture: "auto" (linear), a kind such as "mlp", or a mapping as in a spec.
    epochs: the number of passes that `fit` makes over the rows, each in a different order.
    batch: the number of rows per step.
    learning_rate: the learning rate of Adagrad.
    standardize: whether features are scaled to mean 0 and standard deviation 1, using the rows seen so far.
    random_state: seeds the row orders and the initial parameters; with an int, equal fits give identical models.
    url: the node, as for `tidemill.connect`; None starts a local node.
    """

    def __init__(
        self,
        architecture: str | Mapping[str, Any] = "auto",
        *,
        epochs: int = 20,
        batch: int = 16,
        learning_rate: float = 0.2,
        standardize: bool = True,
        random_state: Any = 0,
        url: str | None = None,
    ) -> None:
        self.architecture = architecture
        self.epochs = epochs
        self.batch = batch
        self.learning_rate = learning_rate
        self.standardize = standardize
        self.random_state = random_state
        self.url = url

    def __sklearn_tags__(self) -> Any:
        tags = super().__sklearn_tags__()
        tags.input_tags.sparse = True
        return tags

    def __getstate__(self) -> dict[str, Any]:
        """Returns the state to pickle. It includes the data directory of this process's node, so that joblib's workers train
        on that node and their results can be used here. It also includes the fitted model, for a process without the node."""
        state: dict[str, Any] = dict(super().__getstate__())
        if getattr(self, "version_", 0):
            try:
                state["_file"] = self._exported()
            except TidemillError as e:
                warnings.warn(f"the pickle needs the node to predict, because the model cannot be exported: {e}", stacklevel=2)
        if self.url is None and (started() is not None or "_file" not in state):
            with contextlib.suppress(TidemillError):
                state["node_dir"] = str(shared().data_dir)
        return state

    def __setstate__(self, state: dict[str, Any]) -> None:
        folder = state.pop("node_dir", None)
        if folder is not None:
            adopt(folder)
        super().__setstate__(state)

    def _node(self) -> Client:
        """Returns a client of the node that has the fitted model."""
        if self.url is not None:
            return client_at(self.url)
        client = started()
        if client is None or client.addresses.rpc != self.node_:
            raise NotFoundError(
                "this estimator was fitted on the node of another process, which has ended or cannot be found (fit it "
                "with the url= of a permanent node)"
            )
        return client

    def _exported(self) -> ExportedModel:
        return getattr(self, "_file", None) or fetch(self._node(), self.model_, self.version_)

    def save(self, path: str | os.PathLike[str]) -> None:
        """Exports the node's model for `tidemill.load` and `tidemill serve`. Its columns are x0, x1, …, its classes are
        positions in `classes_`, and a regressor's output is `(y - y_mean_) / y_scale_`. To keep the estimator, pickle it."""
        check_is_fitted(self)
        if not self.version_:
            raise InvalidError("this estimator has seen one class, and has no model to export (pickle it instead)")
        self._exported().save(path)

    def _label(self) -> Label:
        raise NotImplementedError

    def _kind(self) -> str:
        raise NotImplementedError

    def _spec(self, topic: str) -> JobSpec:
        number: dict[str, Any] | None = {} if self.standardize else None
        features = [
            Feature(name, standardize=number)
            if kind == NUMBER
            else Feature(name, multi_hot={"max": MOST_WORDS})
            if kind == WORDS
            else Feature(name, hash={})
            for name, kind in zip(names(int(self.n_features_in_)), self._kinds(), strict=True)
        ]
        if isinstance(self.architecture, str):
            arch: Any = Architecture(self._kind() if self.architecture == "auto" else self.architecture)
        else:
            arch = dict(self.architecture)
        step = {"adagrad": {"lr": float(self.learning_rate)}}
        return JobSpec(
            model=self.model_,
            stream=Stream(topic, from_="earliest"),
            label=self._label(),
            features=features,
            weight=WEIGHT if self._weighted else None,
            architecture=arch,
            optimizer=Optimizers(sparse=step, dense=step),
            train=Train(batch=int(self.batch), linger="1ms", staleness=0, snapshot={"every": "1000000000 rows"}),
            gate=Gate(mode="off"),
            serve=Serve(max_batch=4096),
            seed=self.seed_,
            shards=1,
        )

    def _kinds(self) -> list[str]:
        """Returns the kind of each feature: NUMBER, NAME or WORDS."""
        kinds: list[str] = getattr(self, "kinds_", None) or [NUMBER] * int(self.n_features_in_)
        return kinds

    def _read(self, X: Any, y: Any, reset: bool, **checks: Any) -> tuple[Any, Any]:
        """Checks X, and y unless it is None. A frame with text becomes Columns, anything else a matrix of numbers."""
        kinds = kinds_of(X) if reset else getattr(self, "kinds_", None)
        if reset:
            self.kinds_ = kinds
        if kinds is None:
            if y is None:
                return validate_data(self, X, dtype=np.float64, reset=reset, accept_sparse="csr"), None
            out: tuple[Any, Any] = validate_data(self, X, y, dtype=np.float64, reset=reset, accept_sparse="csr", **checks)
            return out
        if not hasattr(X, "iloc"):
            raise ValueError("X has to be a DataFrame, because this estimator was fitted on one with text columns")
        validate_data(self, X, reset=reset, skip_check_array=True)
        if y is not None:
            y = column_or_1d(y, warn=True)
            check_consistent_length(X, y)
            assert_all_finite(y, input_name="y")
        return Columns([column(X.iloc[:, i], kind) for i, kind in enumerate(kinds)]), y

    def _begin(self) -> None:
        """Starts a new, untrained model under a unique name."""
        for name in ("epochs", "batch"):
            if int(getattr(self, name)) < 1:
                raise InvalidError(f"{name}={getattr(self, name)} (give 1 or more)")
        self.model_ = f"sklearn-{uuid.uuid4().hex[:16]}"
        self.version_ = 0
        self.snapshot_ = 0
        self.examples_ = 0
        self._random_state = check_random_state(self.random_state)
        self.seed_ = int(self._random_state.randint(1, 2**31 - 1))

    def _weights(self, X: Any, y: Any, sample_weight: Any) -> tuple[Any, Any, npt.NDArray[np.float64] | None]:
        """Drops the rows with weight 0, and returns X, y and the weights. The weights are None without `sample_weight`."""
        if X.shape[1] > MOST:
            raise InvalidError(
                f"X has {X.shape[1]} features, more than {MOST} (choose some, such as by SelectKBest or TruncatedSVD)"
            )
        if sample_weight is None:
            return X, y, None
        w = np.asarray(_check_sample_weight(sample_weight, X, dtype=np.float64, ensure_non_negative=True))
        if not (w > 0).any():
            raise ValueError("all sample weights are zero: there is nothing to learn from")
        kept = w > 0
        return X[kept], y[kept], w[kept]

    def _train(self, X: Any, y: npt.NDArray[Any], w: npt.NDArray[np.float64] | None, epochs: int) -> None:
        """Trains the model on rows, continuing from its latest snapshot if it has one."""
        client = self._node() if self.snapshot_ else client_at(self.url)
        topic = f"{self.model_}-{self.snapshot_}"
        self._weighted = w is not None

        def passes() -> Iterator[pa.Table]:
            for _ in range(epochs):
                mixed = self._random_state.permutation(X.shape[0])
                for at in range(0, len(mixed), CHUNK):
                    index = mixed[at : at + CHUNK]
                    columns = {**by_name(X[index]), LABEL: y[index]}
                    yield pa.table(columns if w is None else {**columns, WEIGHT: w[index]})

        try:
            client.produce(topic, whole(passes()), id=topic, progress=False)
            start = f"{self.model_}/{self.snapshot_}" if self.snapshot_ else ""
            job = client.submit(self._spec(topic), until_end=True, start_from=start)
            st = job.wait(timeout=TIMEOUT)
            version = self._published(client, st.snapshot)
        finally:
            with contextlib.suppress(NotFoundError):
                client.delete_topic(topic)
        self.__dict__.pop("_file", None)  # the exported model of an earlier fit is now stale
        self.version_, self.snapshot_, self.examples_ = version, st.snapshot, st.examples
        self.node_: str = os.fspath(self.url) if self.url is not None else client.addresses.rpc

    def _published(self, client: Client, snapshot: int) -> int:
        """Waits until the version made from a snapshot is loaded for serving, and returns its number."""
        end = time.monotonic() + LOAD_TIMEOUT
        pause = 0.01
        while True:
            try:
                for v in reversed(client.versions(self.model_)):
                    if v.snapshot == snapshot and v.decision == "published":
                        client.inputs(self.model_, v.number)
                        return v.number
            except NotFoundError:
                if time.monotonic() > end:
                    raise
            if time.monotonic() > end:
                raise NotFoundError(f"the job of model {self.model_} has published no version")
            time.sleep(pause)
            pause = min(1.5 * pause, 0.2)

    def _raw_predictions(self, X: Any) -> npt.NDArray[np.floating[Any]]:
        check_is_fitted(self)
        X, _ = self._read(X, None, reset=False)
        if not self.version_:
            return np.zeros(X.shape[0], dtype=np.float32)
        pieces = range(0, X.shape[0], 16 * CHUNK)
        return np.concatenate([self._predict(by_name(X[at : at + 16 * CHUNK])) for at in pieces])

    def _predict(self, columns: dict[str, npt.NDArray[Any]]) -> npt.NDArray[np.floating[Any]]:
        """Predicts on the node if it still has the model, so that an ensemble does not need a process for each member."""
        file: ExportedModel | None = getattr(self, "_file", None)
        if file is None or file._running is None:
            try:
                return self._node().predict(self.model_, columns, version=self.version_).values
            except (NotFoundError, UnavailableError):
                if file is None:
                    raise
        return file.predict(columns).values


class Columns:
    """The columns of a frame that contains text. Indexing selects rows, as it does for a matrix."""

    def __init__(self, columns: list[npt.NDArray[Any]]) -> None:
        self.columns = columns
        self.shape = (len(columns[0]) if columns else 0, len(columns))

    def __getitem__(self, rows: Any) -> Columns:
        return Columns([c[rows] for c in self.columns])

    def __len__(self) -> int:
        return self.shape[0]


def kinds_of(X: Any) -> list[str] | None:
    """Returns the kind of each column of a frame; None if X is not a frame or has only numbers."""
    if not hasattr(X, "iloc") or not hasattr(X, "dtypes"):
        return None
    kinds = [NUMBER if numeric(dtype) else text_kind(X.iloc[:, i]) for i, dtype in enumerate(X.dtypes)]
    return kinds if set(kinds) != {NUMBER} else None


def numeric(dtype: Any) -> bool:
    return getattr(dtype, "kind", "O") in "biuf"


def text_kind(values: Any) -> str:
    """Returns NUMBER if all values are numeric, WORDS for mostly unique texts of several words, and otherwise NAME."""
    known = values.dropna()
    if not len(known) or not all(isinstance(v, str) for v in known):
        with contextlib.suppress(TypeError, ValueError):
            np.asarray(known, dtype=np.float64)
            return NUMBER
        return NAME
    words = known.map(lambda v: len(v.split())).mean()
    return WORDS if words > 1.2 and 2 * known.nunique() > len(known) else NAME


def column(values: Any, kind: str) -> npt.NDArray[Any]:
    """Returns a frame's column as numbers, or as text with None where there is no value."""
    if kind == NUMBER:
        numbers = np.asarray(values, dtype=np.float64)
        assert_all_finite(numbers, input_name=str(values.name))
        return numbers
    out = np.empty(len(values), dtype=object)
    out[:] = [None if missing else str(v) for v, missing in zip(values, values.isna(), strict=True)]
    return out


def names(features: int) -> list[str]:
    """Returns the column names x0, x1, … for the given number of features."""
    return [f"x{i}" for i in range(features)]


def by_name(X: Any) -> dict[str, npt.NDArray[Any]]:
    """Returns the columns of a matrix, keyed by the names x0, x1, …."""
    if isinstance(X, Columns):
        return dict(zip(names(X.shape[1]), X.columns, strict=True))
    if issparse(X):
        X = X.toarray()
    return {name: np.ascontiguousarray(X[:, i]) for i, name in enumerate(names(X.shape[1]))}


def whole(tables: Iterator[pa.Table]) -> Iterator[pa.Table]:
    """Concatenates small tables, so that many passes over few rows need few appends."""
    parts: list[pa.Table] = []
    for t in tables:
        parts.append(t)
        if sum(map(len, parts)) >= CHUNK:
            yield pa.concat_tables(parts).combine_chunks()
            parts = []
    if parts:
        yield pa.concat_tables(parts).combine_chunks()


class TidemillClassifier(ClassifierMixin, TidemillEstimator):  # type: ignore[misc]
    """A classifier that uses logistic or softmax regression, or any other architecture of Tidemill.

    `fit` sets `classes_` and `n_features_in_`. It also sets `model_`, `version_`, `snapshot_` and `examples_`, which describe
    the model on the node. If y has only one class, that class is predicted without a model.
    """

    def _label(self) -> Label:
        if len(self.classes_) == 2:
            return Label(LABEL, positive=1)
        return Label(LABEL, type="multiclass", classes=[str(k) for k in range(len(self.classes_))])

    def _kind(self) -> str:
        return "logistic" if len(self.classes_) == 2 else "softmax"

    def fit(self, X: Any, y: Any, sample_weight: Any = None) -> TidemillClassifier:
        """Trains a new model."""
        X, y = self._checked(X, y, reset=True)
        X, y, w = self._weights(X, y, sample_weight)
        self.classes_ = np.unique(y)
        self._begin()
        if len(self.classes_) > 1:
            self._train(X, np.searchsorted(self.classes_, y), w, int(self.epochs))
        return self

    def partial_fit(self, X: Any, y: Any, classes: Sequence[Any] | None = None, sample_weight: Any = None) -> TidemillClassifier:
        """Continues training with one pass over the rows. The first call must list all `classes`."""
        first = not hasattr(self, "classes_")
        X, y = self._checked(X, y, reset=first)
        if first:
            if classes is None:
                raise ValueError("classes must be passed on the first call to partial_fit.")
            self.classes_ = np.unique(np.asarray(classes))
            self._begin()
        elif classes is not None and not np.array_equal(self.classes_, np.unique(np.asarray(classes))):
            raise ValueError(f"classes={classes!r} is not the same as on the last call to partial_fit: {self.classes_!r}")
        unknown = np.setdiff1d(y, self.classes_)
        if len(unknown):
            raise ValueError(f"y has labels {unknown.tolist()} that are not among the classes {self.classes_.tolist()}")
        X, y, w = self._weights(X, y, sample_weight)
        if len(self.classes_) > 1:
            self._train(X, np.searchsorted(self.classes_, y), w, 1)
        return self

    def _checked(self, X: Any, y: Any, reset: bool) -> tuple[Any, npt.NDArray[Any]]:
        X, y = self._read(X, y, reset=reset)
        y = column_or_1d(y, warn=True)
        check_classification_targets(y)
        return X, y

    def predict_proba(self, X: Any) -> npt.NDArray[np.float64]:
        """Returns the probability of each class, `[rows, classes]`."""
        check_is_fitted(self)
        p = self._raw_predictions(X).astype(np.float64)
        if len(self.classes_) == 1:
            return np.ones((len(p), 1))
        if len(self.classes_) == 2:
            return np.column_stack([1 - p, p])
        out: npt.NDArray[np.float64] = p / p.sum(axis=1, keepdims=True)
        return out

    def predict(self, X: Any) -> npt.NDArray[Any]:
        """Returns the likeliest class of each row."""
        check_is_fitted(self)
        out: npt.NDArray[Any] = self.classes_[np.argmax(self.predict_proba(X), axis=1)]
        return out


class TidemillRegressor(RegressorMixin, TidemillEstimator):  # type: ignore[misc]
    """A regressor that uses a linear model, or any other architecture of Tidemill. The model on the node predicts `(y -
    y_mean_) / y_scale_`. The mean and the scale come from the rows of the first fit."""

    def _label(self) -> Label:
        return Label(LABEL, type="regression")

    def _kind(self) -> str:
        return "linear"

    def fit(self, X: Any, y: Any, sample_weight: Any = None) -> TidemillRegressor:
        """Trains a new model."""
        X, y = self._checked(X, y, reset=True)
        X, y, w = self._weights(X, y, sample_weight)
        self._measure(y, w)
        self._begin()
        self._train(X, (y - self.y_mean_) / self.y_scale_, w, int(self.epochs))
        return self

    def partial_fit(self, X: Any, y: Any, sample_weight: Any = None) -> TidemillRegressor:
        """Continues training with one pass over the rows."""
        first = not hasattr(self, "y_mean_")
        X, y = self._checked(X, y, reset=first)
        X, y, w = self._weights(X, y, sample_weight)
        if first:
            self._measure(y, w)
            self._begin()
        self._train(X, (y - self.y_mean_) / self.y_scale_, w, 1)
        return self

    def _checked(self, X: Any, y: Any, reset: bool) -> tuple[Any, npt.NDArray[np.float64]]:
        X, y = self._read(X, y, reset=reset, y_numeric=True)
        return X, column_or_1d(y, warn=True).astype(np.float64)

    def _measure(self, y: npt.NDArray[np.float64], w: npt.NDArray[np.float64] | None) -> None:
        self.y_mean_ = float(np.average(y, weights=w))
        deviation = float(np.sqrt(np.average((y - self.y_mean_) ** 2, weights=w)))
        self.y_scale_ = deviation if deviation > 0 else 1.0

    def predict(self, X: Any) -> npt.NDArray[np.float64]:
        """Returns a value for each row."""
        check_is_fitted(self)
        out: npt.NDArray[np.float64] = self._raw_predictions(X).astype(np.float64) * self.y_scale_ + self.y_mean_
        return out


__all__ = ["TidemillClassifier", "TidemillRegressor"]
