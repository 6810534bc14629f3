from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class ModelRequest(_message.Message):
    __slots__ = ("model",)
    MODEL_FIELD_NUMBER: _ClassVar[int]
    model: str
    def __init__(self, model: _Optional[str] = ...) -> None: ...

class JobRequest(_message.Message):
    __slots__ = ("job",)
    JOB_FIELD_NUMBER: _ClassVar[int]
    job: str
    def __init__(self, job: _Optional[str] = ...) -> None: ...

class JudgedRequest(_message.Message):
    __slots__ = ("model", "versions_after", "changes_after")
    MODEL_FIELD_NUMBER: _ClassVar[int]
    VERSIONS_AFTER_FIELD_NUMBER: _ClassVar[int]
    CHANGES_AFTER_FIELD_NUMBER: _ClassVar[int]
    model: str
    versions_after: int
    changes_after: int
    def __init__(self, model: _Optional[str] = ..., versions_after: _Optional[int] = ..., changes_after: _Optional[int] = ...) -> None: ...

class JudgedReply(_message.Message):
    __slots__ = ("model", "label", "versions", "served", "changes", "seq")
    MODEL_FIELD_NUMBER: _ClassVar[int]
    LABEL_FIELD_NUMBER: _ClassVar[int]
    VERSIONS_FIELD_NUMBER: _ClassVar[int]
    SERVED_FIELD_NUMBER: _ClassVar[int]
    CHANGES_FIELD_NUMBER: _ClassVar[int]
    SEQ_FIELD_NUMBER: _ClassVar[int]
    model: str
    label: Label
    versions: _containers.RepeatedCompositeFieldContainer[Version]
    served: _containers.RepeatedCompositeFieldContainer[Served]
    changes: _containers.RepeatedCompositeFieldContainer[Change]
    seq: int
    def __init__(self, model: _Optional[str] = ..., label: _Optional[_Union[Label, _Mapping]] = ..., versions: _Optional[_Iterable[_Union[Version, _Mapping]]] = ..., served: _Optional[_Iterable[_Union[Served, _Mapping]]] = ..., changes: _Optional[_Iterable[_Union[Change, _Mapping]]] = ..., seq: _Optional[int] = ...) -> None: ...

class Label(_message.Message):
    __slots__ = ("column", "type", "positive")
    COLUMN_FIELD_NUMBER: _ClassVar[int]
    TYPE_FIELD_NUMBER: _ClassVar[int]
    POSITIVE_FIELD_NUMBER: _ClassVar[int]
    column: str
    type: str
    positive: str
    def __init__(self, column: _Optional[str] = ..., type: _Optional[str] = ..., positive: _Optional[str] = ...) -> None: ...

class Version(_message.Message):
    __slots__ = ("version", "examples", "made_ms", "watermark_ms", "missed", "outside")
    VERSION_FIELD_NUMBER: _ClassVar[int]
    EXAMPLES_FIELD_NUMBER: _ClassVar[int]
    MADE_MS_FIELD_NUMBER: _ClassVar[int]
    WATERMARK_MS_FIELD_NUMBER: _ClassVar[int]
    MISSED_FIELD_NUMBER: _ClassVar[int]
    OUTSIDE_FIELD_NUMBER: _ClassVar[int]
    version: int
    examples: int
    made_ms: int
    watermark_ms: int
    missed: int
    outside: bool
    def __init__(self, version: _Optional[int] = ..., examples: _Optional[int] = ..., made_ms: _Optional[int] = ..., watermark_ms: _Optional[int] = ..., missed: _Optional[int] = ..., outside: bool = ...) -> None: ...

class Served(_message.Message):
    __slots__ = ("at_us", "version", "rows", "loss", "constant_loss")
    AT_US_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    ROWS_FIELD_NUMBER: _ClassVar[int]
    LOSS_FIELD_NUMBER: _ClassVar[int]
    CONSTANT_LOSS_FIELD_NUMBER: _ClassVar[int]
    at_us: int
    version: int
    rows: int
    loss: float
    constant_loss: float
    def __init__(self, at_us: _Optional[int] = ..., version: _Optional[int] = ..., rows: _Optional[int] = ..., loss: _Optional[float] = ..., constant_loss: _Optional[float] = ...) -> None: ...

class Change(_message.Message):
    __slots__ = ("seq", "at_ms", "version", "by", "why")
    SEQ_FIELD_NUMBER: _ClassVar[int]
    AT_MS_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    BY_FIELD_NUMBER: _ClassVar[int]
    WHY_FIELD_NUMBER: _ClassVar[int]
    seq: int
    at_ms: int
    version: int
    by: str
    why: str
    def __init__(self, seq: _Optional[int] = ..., at_ms: _Optional[int] = ..., version: _Optional[int] = ..., by: _Optional[str] = ..., why: _Optional[str] = ...) -> None: ...

class LearningCurve(_message.Message):
    __slots__ = ("windows", "calibration")
    WINDOWS_FIELD_NUMBER: _ClassVar[int]
    CALIBRATION_FIELD_NUMBER: _ClassVar[int]
    windows: _containers.RepeatedCompositeFieldContainer[Window]
    calibration: _containers.RepeatedCompositeFieldContainer[WeightedBin]
    def __init__(self, windows: _Optional[_Iterable[_Union[Window, _Mapping]]] = ..., calibration: _Optional[_Iterable[_Union[WeightedBin, _Mapping]]] = ...) -> None: ...

class Window(_message.Message):
    __slots__ = ("until", "loss", "constant_loss")
    UNTIL_FIELD_NUMBER: _ClassVar[int]
    LOSS_FIELD_NUMBER: _ClassVar[int]
    CONSTANT_LOSS_FIELD_NUMBER: _ClassVar[int]
    until: int
    loss: float
    constant_loss: float
    def __init__(self, until: _Optional[int] = ..., loss: _Optional[float] = ..., constant_loss: _Optional[float] = ...) -> None: ...

class WeightedBin(_message.Message):
    __slots__ = ("to", "rows", "mean_prediction", "true_share")
    FROM_FIELD_NUMBER: _ClassVar[int]
    TO_FIELD_NUMBER: _ClassVar[int]
    ROWS_FIELD_NUMBER: _ClassVar[int]
    MEAN_PREDICTION_FIELD_NUMBER: _ClassVar[int]
    TRUE_SHARE_FIELD_NUMBER: _ClassVar[int]
    to: float
    rows: float
    mean_prediction: float
    true_share: float
    def __init__(self, to: _Optional[float] = ..., rows: _Optional[float] = ..., mean_prediction: _Optional[float] = ..., true_share: _Optional[float] = ..., **kwargs) -> None: ...

class Importance(_message.Message):
    __slots__ = ("version", "loss", "value", "rows", "repeats", "columns", "at_ms")
    VERSION_FIELD_NUMBER: _ClassVar[int]
    LOSS_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    ROWS_FIELD_NUMBER: _ClassVar[int]
    REPEATS_FIELD_NUMBER: _ClassVar[int]
    COLUMNS_FIELD_NUMBER: _ClassVar[int]
    AT_MS_FIELD_NUMBER: _ClassVar[int]
    version: int
    loss: str
    value: float
    rows: int
    repeats: int
    columns: _containers.RepeatedCompositeFieldContainer[Column]
    at_ms: int
    def __init__(self, version: _Optional[int] = ..., loss: _Optional[str] = ..., value: _Optional[float] = ..., rows: _Optional[int] = ..., repeats: _Optional[int] = ..., columns: _Optional[_Iterable[_Union[Column, _Mapping]]] = ..., at_ms: _Optional[int] = ...) -> None: ...

class Column(_message.Message):
    __slots__ = ("column", "importance", "spread", "dependence")
    COLUMN_FIELD_NUMBER: _ClassVar[int]
    IMPORTANCE_FIELD_NUMBER: _ClassVar[int]
    SPREAD_FIELD_NUMBER: _ClassVar[int]
    DEPENDENCE_FIELD_NUMBER: _ClassVar[int]
    column: str
    importance: float
    spread: float
    dependence: _containers.RepeatedCompositeFieldContainer[Dependence]
    def __init__(self, column: _Optional[str] = ..., importance: _Optional[float] = ..., spread: _Optional[float] = ..., dependence: _Optional[_Iterable[_Union[Dependence, _Mapping]]] = ...) -> None: ...

class Dependence(_message.Message):
    __slots__ = ("value", "mean_prediction")
    VALUE_FIELD_NUMBER: _ClassVar[int]
    MEAN_PREDICTION_FIELD_NUMBER: _ClassVar[int]
    value: Value
    mean_prediction: _containers.RepeatedScalarFieldContainer[float]
    def __init__(self, value: _Optional[_Union[Value, _Mapping]] = ..., mean_prediction: _Optional[_Iterable[float]] = ...) -> None: ...

class Value(_message.Message):
    __slots__ = ("integer", "number", "text", "boolean", "list")
    INTEGER_FIELD_NUMBER: _ClassVar[int]
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    BOOLEAN_FIELD_NUMBER: _ClassVar[int]
    LIST_FIELD_NUMBER: _ClassVar[int]
    integer: int
    number: float
    text: str
    boolean: bool
    list: ValueList
    def __init__(self, integer: _Optional[int] = ..., number: _Optional[float] = ..., text: _Optional[str] = ..., boolean: bool = ..., list: _Optional[_Union[ValueList, _Mapping]] = ...) -> None: ...

class ValueList(_message.Message):
    __slots__ = ("items",)
    ITEMS_FIELD_NUMBER: _ClassVar[int]
    items: _containers.RepeatedCompositeFieldContainer[Value]
    def __init__(self, items: _Optional[_Iterable[_Union[Value, _Mapping]]] = ...) -> None: ...

class Evaluation(_message.Message):
    __slots__ = ("version", "label", "rows", "log_loss", "constant_log_loss", "auc", "average_precision", "brier", "accuracy", "positives", "positive_rate", "precision", "recall", "f1", "labels", "confusion_matrix", "thresholds", "calibration", "classes", "rmse", "mae", "r2", "mean_error", "constant_rmse", "curve", "diagnostics", "notes", "quantiles", "served", "mean_prediction", "mean_label", "predicted_over_observed", "own_loss", "baseline_log_loss", "baseline_rmse", "at_ms", "rows_per_day", "label_delay")
    VERSION_FIELD_NUMBER: _ClassVar[int]
    LABEL_FIELD_NUMBER: _ClassVar[int]
    ROWS_FIELD_NUMBER: _ClassVar[int]
    LOG_LOSS_FIELD_NUMBER: _ClassVar[int]
    CONSTANT_LOG_LOSS_FIELD_NUMBER: _ClassVar[int]
    AUC_FIELD_NUMBER: _ClassVar[int]
    AVERAGE_PRECISION_FIELD_NUMBER: _ClassVar[int]
    BRIER_FIELD_NUMBER: _ClassVar[int]
    ACCURACY_FIELD_NUMBER: _ClassVar[int]
    POSITIVES_FIELD_NUMBER: _ClassVar[int]
    POSITIVE_RATE_FIELD_NUMBER: _ClassVar[int]
    PRECISION_FIELD_NUMBER: _ClassVar[int]
    RECALL_FIELD_NUMBER: _ClassVar[int]
    F1_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    CONFUSION_MATRIX_FIELD_NUMBER: _ClassVar[int]
    THRESHOLDS_FIELD_NUMBER: _ClassVar[int]
    CALIBRATION_FIELD_NUMBER: _ClassVar[int]
    CLASSES_FIELD_NUMBER: _ClassVar[int]
    RMSE_FIELD_NUMBER: _ClassVar[int]
    MAE_FIELD_NUMBER: _ClassVar[int]
    R2_FIELD_NUMBER: _ClassVar[int]
    MEAN_ERROR_FIELD_NUMBER: _ClassVar[int]
    CONSTANT_RMSE_FIELD_NUMBER: _ClassVar[int]
    CURVE_FIELD_NUMBER: _ClassVar[int]
    DIAGNOSTICS_FIELD_NUMBER: _ClassVar[int]
    NOTES_FIELD_NUMBER: _ClassVar[int]
    QUANTILES_FIELD_NUMBER: _ClassVar[int]
    SERVED_FIELD_NUMBER: _ClassVar[int]
    MEAN_PREDICTION_FIELD_NUMBER: _ClassVar[int]
    MEAN_LABEL_FIELD_NUMBER: _ClassVar[int]
    PREDICTED_OVER_OBSERVED_FIELD_NUMBER: _ClassVar[int]
    OWN_LOSS_FIELD_NUMBER: _ClassVar[int]
    BASELINE_LOG_LOSS_FIELD_NUMBER: _ClassVar[int]
    BASELINE_RMSE_FIELD_NUMBER: _ClassVar[int]
    AT_MS_FIELD_NUMBER: _ClassVar[int]
    ROWS_PER_DAY_FIELD_NUMBER: _ClassVar[int]
    LABEL_DELAY_FIELD_NUMBER: _ClassVar[int]
    version: int
    label: Label
    rows: int
    log_loss: float
    constant_log_loss: float
    auc: float
    average_precision: float
    brier: float
    accuracy: float
    positives: int
    positive_rate: float
    precision: float
    recall: float
    f1: float
    labels: _containers.RepeatedScalarFieldContainer[str]
    confusion_matrix: _containers.RepeatedCompositeFieldContainer[MatrixRow]
    thresholds: _containers.RepeatedCompositeFieldContainer[Threshold]
    calibration: _containers.RepeatedCompositeFieldContainer[Bin]
    classes: _containers.RepeatedCompositeFieldContainer[Class]
    rmse: float
    mae: float
    r2: float
    mean_error: float
    constant_rmse: float
    curve: _containers.RepeatedCompositeFieldContainer[Point]
    diagnostics: Diagnostics
    notes: _containers.RepeatedScalarFieldContainer[str]
    quantiles: Quantiles
    served: ServedRows
    mean_prediction: float
    mean_label: float
    predicted_over_observed: float
    own_loss: OwnLoss
    baseline_log_loss: float
    baseline_rmse: float
    at_ms: int
    rows_per_day: float
    label_delay: str
    def __init__(self, version: _Optional[int] = ..., label: _Optional[_Union[Label, _Mapping]] = ..., rows: _Optional[int] = ..., log_loss: _Optional[float] = ..., constant_log_loss: _Optional[float] = ..., auc: _Optional[float] = ..., average_precision: _Optional[float] = ..., brier: _Optional[float] = ..., accuracy: _Optional[float] = ..., positives: _Optional[int] = ..., positive_rate: _Optional[float] = ..., precision: _Optional[float] = ..., recall: _Optional[float] = ..., f1: _Optional[float] = ..., labels: _Optional[_Iterable[str]] = ..., confusion_matrix: _Optional[_Iterable[_Union[MatrixRow, _Mapping]]] = ..., thresholds: _Optional[_Iterable[_Union[Threshold, _Mapping]]] = ..., calibration: _Optional[_Iterable[_Union[Bin, _Mapping]]] = ..., classes: _Optional[_Iterable[_Union[Class, _Mapping]]] = ..., rmse: _Optional[float] = ..., mae: _Optional[float] = ..., r2: _Optional[float] = ..., mean_error: _Optional[float] = ..., constant_rmse: _Optional[float] = ..., curve: _Optional[_Iterable[_Union[Point, _Mapping]]] = ..., diagnostics: _Optional[_Union[Diagnostics, _Mapping]] = ..., notes: _Optional[_Iterable[str]] = ..., quantiles: _Optional[_Union[Quantiles, _Mapping]] = ..., served: _Optional[_Union[ServedRows, _Mapping]] = ..., mean_prediction: _Optional[float] = ..., mean_label: _Optional[float] = ..., predicted_over_observed: _Optional[float] = ..., own_loss: _Optional[_Union[OwnLoss, _Mapping]] = ..., baseline_log_loss: _Optional[float] = ..., baseline_rmse: _Optional[float] = ..., at_ms: _Optional[int] = ..., rows_per_day: _Optional[float] = ..., label_delay: _Optional[str] = ...) -> None: ...

class OwnLoss(_message.Message):
    __slots__ = ("unit", "value", "baseline")
    UNIT_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    BASELINE_FIELD_NUMBER: _ClassVar[int]
    unit: str
    value: float
    baseline: float
    def __init__(self, unit: _Optional[str] = ..., value: _Optional[float] = ..., baseline: _Optional[float] = ...) -> None: ...

class ServedRows(_message.Message):
    __slots__ = ("delay", "first_ms", "last_ms", "threshold", "periods")
    DELAY_FIELD_NUMBER: _ClassVar[int]
    FIRST_MS_FIELD_NUMBER: _ClassVar[int]
    LAST_MS_FIELD_NUMBER: _ClassVar[int]
    THRESHOLD_FIELD_NUMBER: _ClassVar[int]
    PERIODS_FIELD_NUMBER: _ClassVar[int]
    delay: str
    first_ms: int
    last_ms: int
    threshold: float
    periods: _containers.RepeatedCompositeFieldContainer[AlertPeriod]
    def __init__(self, delay: _Optional[str] = ..., first_ms: _Optional[int] = ..., last_ms: _Optional[int] = ..., threshold: _Optional[float] = ..., periods: _Optional[_Iterable[_Union[AlertPeriod, _Mapping]]] = ...) -> None: ...

class AlertPeriod(_message.Message):
    __slots__ = ("last_ms", "rows", "alerts", "precision")
    LAST_MS_FIELD_NUMBER: _ClassVar[int]
    ROWS_FIELD_NUMBER: _ClassVar[int]
    ALERTS_FIELD_NUMBER: _ClassVar[int]
    PRECISION_FIELD_NUMBER: _ClassVar[int]
    last_ms: int
    rows: int
    alerts: int
    precision: float
    def __init__(self, last_ms: _Optional[int] = ..., rows: _Optional[int] = ..., alerts: _Optional[int] = ..., precision: _Optional[float] = ...) -> None: ...

class MatrixRow(_message.Message):
    __slots__ = ("items",)
    ITEMS_FIELD_NUMBER: _ClassVar[int]
    items: _containers.RepeatedScalarFieldContainer[float]
    def __init__(self, items: _Optional[_Iterable[float]] = ...) -> None: ...

class Threshold(_message.Message):
    __slots__ = ("at", "precision", "recall", "share")
    AT_FIELD_NUMBER: _ClassVar[int]
    PRECISION_FIELD_NUMBER: _ClassVar[int]
    RECALL_FIELD_NUMBER: _ClassVar[int]
    SHARE_FIELD_NUMBER: _ClassVar[int]
    at: float
    precision: float
    recall: float
    share: float
    def __init__(self, at: _Optional[float] = ..., precision: _Optional[float] = ..., recall: _Optional[float] = ..., share: _Optional[float] = ...) -> None: ...

class Bin(_message.Message):
    __slots__ = ("to", "rows", "mean_prediction", "true_share")
    FROM_FIELD_NUMBER: _ClassVar[int]
    TO_FIELD_NUMBER: _ClassVar[int]
    ROWS_FIELD_NUMBER: _ClassVar[int]
    MEAN_PREDICTION_FIELD_NUMBER: _ClassVar[int]
    TRUE_SHARE_FIELD_NUMBER: _ClassVar[int]
    to: float
    rows: int
    mean_prediction: float
    true_share: float
    def __init__(self, to: _Optional[float] = ..., rows: _Optional[int] = ..., mean_prediction: _Optional[float] = ..., true_share: _Optional[float] = ..., **kwargs) -> None: ...

class Class(_message.Message):
    __slots__ = ("rows", "precision", "recall", "f1", "auc")
    CLASS_FIELD_NUMBER: _ClassVar[int]
    ROWS_FIELD_NUMBER: _ClassVar[int]
    PRECISION_FIELD_NUMBER: _ClassVar[int]
    RECALL_FIELD_NUMBER: _ClassVar[int]
    F1_FIELD_NUMBER: _ClassVar[int]
    AUC_FIELD_NUMBER: _ClassVar[int]
    rows: int
    precision: float
    recall: float
    f1: float
    auc: float
    def __init__(self, rows: _Optional[int] = ..., precision: _Optional[float] = ..., recall: _Optional[float] = ..., f1: _Optional[float] = ..., auc: _Optional[float] = ..., **kwargs) -> None: ...

class Point(_message.Message):
    __slots__ = ("at", "precision", "recall", "false_positive_rate", "share")
    AT_FIELD_NUMBER: _ClassVar[int]
    PRECISION_FIELD_NUMBER: _ClassVar[int]
    RECALL_FIELD_NUMBER: _ClassVar[int]
    FALSE_POSITIVE_RATE_FIELD_NUMBER: _ClassVar[int]
    SHARE_FIELD_NUMBER: _ClassVar[int]
    at: float
    precision: float
    recall: float
    false_positive_rate: float
    share: float
    def __init__(self, at: _Optional[float] = ..., precision: _Optional[float] = ..., recall: _Optional[float] = ..., false_positive_rate: _Optional[float] = ..., share: _Optional[float] = ...) -> None: ...

class Diagnostics(_message.Message):
    __slots__ = ("class_curves", "confidence", "fit", "errors", "tracks", "track_share")
    CLASS_CURVES_FIELD_NUMBER: _ClassVar[int]
    CONFIDENCE_FIELD_NUMBER: _ClassVar[int]
    FIT_FIELD_NUMBER: _ClassVar[int]
    ERRORS_FIELD_NUMBER: _ClassVar[int]
    TRACKS_FIELD_NUMBER: _ClassVar[int]
    TRACK_SHARE_FIELD_NUMBER: _ClassVar[int]
    class_curves: _containers.RepeatedCompositeFieldContainer[ClassCurve]
    confidence: _containers.RepeatedCompositeFieldContainer[Bin]
    fit: _containers.RepeatedCompositeFieldContainer[FitBin]
    errors: _containers.RepeatedCompositeFieldContainer[ErrorBin]
    tracks: _containers.RepeatedCompositeFieldContainer[Track]
    track_share: float
    def __init__(self, class_curves: _Optional[_Iterable[_Union[ClassCurve, _Mapping]]] = ..., confidence: _Optional[_Iterable[_Union[Bin, _Mapping]]] = ..., fit: _Optional[_Iterable[_Union[FitBin, _Mapping]]] = ..., errors: _Optional[_Iterable[_Union[ErrorBin, _Mapping]]] = ..., tracks: _Optional[_Iterable[_Union[Track, _Mapping]]] = ..., track_share: _Optional[float] = ...) -> None: ...

class Track(_message.Message):
    __slots__ = ("name", "points")
    NAME_FIELD_NUMBER: _ClassVar[int]
    POINTS_FIELD_NUMBER: _ClassVar[int]
    name: str
    points: _containers.RepeatedCompositeFieldContainer[TrackPoint]
    def __init__(self, name: _Optional[str] = ..., points: _Optional[_Iterable[_Union[TrackPoint, _Mapping]]] = ...) -> None: ...

class TrackPoint(_message.Message):
    __slots__ = ("time", "actual", "forecast", "low", "high")
    TIME_FIELD_NUMBER: _ClassVar[int]
    ACTUAL_FIELD_NUMBER: _ClassVar[int]
    FORECAST_FIELD_NUMBER: _ClassVar[int]
    LOW_FIELD_NUMBER: _ClassVar[int]
    HIGH_FIELD_NUMBER: _ClassVar[int]
    time: int
    actual: float
    forecast: float
    low: float
    high: float
    def __init__(self, time: _Optional[int] = ..., actual: _Optional[float] = ..., forecast: _Optional[float] = ..., low: _Optional[float] = ..., high: _Optional[float] = ...) -> None: ...

class Quantiles(_message.Message):
    __slots__ = ("rows", "pinball", "levels", "intervals")
    ROWS_FIELD_NUMBER: _ClassVar[int]
    PINBALL_FIELD_NUMBER: _ClassVar[int]
    LEVELS_FIELD_NUMBER: _ClassVar[int]
    INTERVALS_FIELD_NUMBER: _ClassVar[int]
    rows: int
    pinball: float
    levels: _containers.RepeatedCompositeFieldContainer[QuantileLevel]
    intervals: _containers.RepeatedCompositeFieldContainer[QuantileInterval]
    def __init__(self, rows: _Optional[int] = ..., pinball: _Optional[float] = ..., levels: _Optional[_Iterable[_Union[QuantileLevel, _Mapping]]] = ..., intervals: _Optional[_Iterable[_Union[QuantileInterval, _Mapping]]] = ...) -> None: ...

class QuantileLevel(_message.Message):
    __slots__ = ("level", "below")
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    BELOW_FIELD_NUMBER: _ClassVar[int]
    level: float
    below: float
    def __init__(self, level: _Optional[float] = ..., below: _Optional[float] = ...) -> None: ...

class QuantileInterval(_message.Message):
    __slots__ = ("share", "coverage", "width")
    SHARE_FIELD_NUMBER: _ClassVar[int]
    COVERAGE_FIELD_NUMBER: _ClassVar[int]
    WIDTH_FIELD_NUMBER: _ClassVar[int]
    share: float
    coverage: float
    width: float
    def __init__(self, share: _Optional[float] = ..., coverage: _Optional[float] = ..., width: _Optional[float] = ...) -> None: ...

class ClassCurve(_message.Message):
    __slots__ = ("curve",)
    CLASS_FIELD_NUMBER: _ClassVar[int]
    CURVE_FIELD_NUMBER: _ClassVar[int]
    curve: _containers.RepeatedCompositeFieldContainer[Point]
    def __init__(self, curve: _Optional[_Iterable[_Union[Point, _Mapping]]] = ..., **kwargs) -> None: ...

class FitBin(_message.Message):
    __slots__ = ("rows", "predicted", "actual")
    ROWS_FIELD_NUMBER: _ClassVar[int]
    PREDICTED_FIELD_NUMBER: _ClassVar[int]
    ACTUAL_FIELD_NUMBER: _ClassVar[int]
    rows: int
    predicted: float
    actual: float
    def __init__(self, rows: _Optional[int] = ..., predicted: _Optional[float] = ..., actual: _Optional[float] = ...) -> None: ...

class ErrorBin(_message.Message):
    __slots__ = ("to", "share")
    FROM_FIELD_NUMBER: _ClassVar[int]
    TO_FIELD_NUMBER: _ClassVar[int]
    SHARE_FIELD_NUMBER: _ClassVar[int]
    to: float
    share: float
    def __init__(self, to: _Optional[float] = ..., share: _Optional[float] = ..., **kwargs) -> None: ...

class ContenderList(_message.Message):
    __slots__ = ("contenders",)
    CONTENDERS_FIELD_NUMBER: _ClassVar[int]
    contenders: _containers.RepeatedCompositeFieldContainer[Contender]
    def __init__(self, contenders: _Optional[_Iterable[_Union[Contender, _Mapping]]] = ...) -> None: ...

class Contender(_message.Message):
    __slots__ = ("model", "kind", "name", "version", "serves", "state", "recent")
    MODEL_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    SERVES_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    RECENT_FIELD_NUMBER: _ClassVar[int]
    model: str
    kind: str
    name: str
    version: int
    serves: bool
    state: str
    recent: Quality
    def __init__(self, model: _Optional[str] = ..., kind: _Optional[str] = ..., name: _Optional[str] = ..., version: _Optional[int] = ..., serves: bool = ..., state: _Optional[str] = ..., recent: _Optional[_Union[Quality, _Mapping]] = ...) -> None: ...

class Quality(_message.Message):
    __slots__ = ("rows", "loss", "baseline_loss", "accuracy", "auc", "unit")
    ROWS_FIELD_NUMBER: _ClassVar[int]
    LOSS_FIELD_NUMBER: _ClassVar[int]
    BASELINE_LOSS_FIELD_NUMBER: _ClassVar[int]
    ACCURACY_FIELD_NUMBER: _ClassVar[int]
    AUC_FIELD_NUMBER: _ClassVar[int]
    UNIT_FIELD_NUMBER: _ClassVar[int]
    rows: int
    loss: float
    baseline_loss: float
    accuracy: float
    auc: float
    unit: str
    def __init__(self, rows: _Optional[int] = ..., loss: _Optional[float] = ..., baseline_loss: _Optional[float] = ..., accuracy: _Optional[float] = ..., auc: _Optional[float] = ..., unit: _Optional[str] = ...) -> None: ...
