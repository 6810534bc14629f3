import datetime

from google.protobuf import timestamp_pb2 as _timestamp_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class VersionsRequest(_message.Message):
    __slots__ = ("model", "evidence")
    MODEL_FIELD_NUMBER: _ClassVar[int]
    EVIDENCE_FIELD_NUMBER: _ClassVar[int]
    model: str
    evidence: bool
    def __init__(self, model: _Optional[str] = ..., evidence: bool = ...) -> None: ...

class VersionsReply(_message.Message):
    __slots__ = ("versions",)
    VERSIONS_FIELD_NUMBER: _ClassVar[int]
    versions: _containers.RepeatedCompositeFieldContainer[Version]
    def __init__(self, versions: _Optional[_Iterable[_Union[Version, _Mapping]]] = ...) -> None: ...

class Version(_message.Message):
    __slots__ = ("model", "number", "job", "lineage", "snapshot", "parent", "cut", "origins", "spec_hash", "watermark_ms", "examples", "created", "digest", "profile", "decision", "provisional", "withdrawn", "waits", "constant", "reason", "by", "evidence", "serves", "labels", "copy_of", "recent", "served", "rolled_back", "baseline")
    MODEL_FIELD_NUMBER: _ClassVar[int]
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    JOB_FIELD_NUMBER: _ClassVar[int]
    LINEAGE_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    PARENT_FIELD_NUMBER: _ClassVar[int]
    CUT_FIELD_NUMBER: _ClassVar[int]
    ORIGINS_FIELD_NUMBER: _ClassVar[int]
    SPEC_HASH_FIELD_NUMBER: _ClassVar[int]
    WATERMARK_MS_FIELD_NUMBER: _ClassVar[int]
    EXAMPLES_FIELD_NUMBER: _ClassVar[int]
    CREATED_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    PROFILE_FIELD_NUMBER: _ClassVar[int]
    DECISION_FIELD_NUMBER: _ClassVar[int]
    PROVISIONAL_FIELD_NUMBER: _ClassVar[int]
    WITHDRAWN_FIELD_NUMBER: _ClassVar[int]
    WAITS_FIELD_NUMBER: _ClassVar[int]
    CONSTANT_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    BY_FIELD_NUMBER: _ClassVar[int]
    EVIDENCE_FIELD_NUMBER: _ClassVar[int]
    SERVES_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    COPY_OF_FIELD_NUMBER: _ClassVar[int]
    RECENT_FIELD_NUMBER: _ClassVar[int]
    SERVED_FIELD_NUMBER: _ClassVar[int]
    ROLLED_BACK_FIELD_NUMBER: _ClassVar[int]
    BASELINE_FIELD_NUMBER: _ClassVar[int]
    model: str
    number: int
    job: str
    lineage: str
    snapshot: int
    parent: int
    cut: _containers.RepeatedScalarFieldContainer[int]
    origins: _containers.RepeatedCompositeFieldContainer[Origin]
    spec_hash: str
    watermark_ms: int
    examples: int
    created: _timestamp_pb2.Timestamp
    digest: str
    profile: str
    decision: str
    provisional: bool
    withdrawn: bool
    waits: str
    constant: _containers.RepeatedScalarFieldContainer[float]
    reason: str
    by: str
    evidence: _containers.RepeatedCompositeFieldContainer[Check]
    serves: bool
    labels: _containers.RepeatedScalarFieldContainer[str]
    copy_of: int
    recent: Quality
    served: ServedLoss
    rolled_back: bool
    baseline: _containers.RepeatedScalarFieldContainer[float]
    def __init__(self, model: _Optional[str] = ..., number: _Optional[int] = ..., job: _Optional[str] = ..., lineage: _Optional[str] = ..., snapshot: _Optional[int] = ..., parent: _Optional[int] = ..., cut: _Optional[_Iterable[int]] = ..., origins: _Optional[_Iterable[_Union[Origin, _Mapping]]] = ..., spec_hash: _Optional[str] = ..., watermark_ms: _Optional[int] = ..., examples: _Optional[int] = ..., created: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping]] = ..., digest: _Optional[str] = ..., profile: _Optional[str] = ..., decision: _Optional[str] = ..., provisional: bool = ..., withdrawn: bool = ..., waits: _Optional[str] = ..., constant: _Optional[_Iterable[float]] = ..., reason: _Optional[str] = ..., by: _Optional[str] = ..., evidence: _Optional[_Iterable[_Union[Check, _Mapping]]] = ..., serves: bool = ..., labels: _Optional[_Iterable[str]] = ..., copy_of: _Optional[int] = ..., recent: _Optional[_Union[Quality, _Mapping]] = ..., served: _Optional[_Union[ServedLoss, _Mapping]] = ..., rolled_back: bool = ..., baseline: _Optional[_Iterable[float]] = ...) -> None: ...

class ServedLoss(_message.Message):
    __slots__ = ("loss", "baseline_loss", "rows", "version", "of", "versions_loss", "delay", "at_delay", "regression", "metrics", "name", "positives", "ratio_low", "ratio_high", "withheld", "accuracy", "text")
    LOSS_FIELD_NUMBER: _ClassVar[int]
    BASELINE_LOSS_FIELD_NUMBER: _ClassVar[int]
    ROWS_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    OF_FIELD_NUMBER: _ClassVar[int]
    VERSIONS_LOSS_FIELD_NUMBER: _ClassVar[int]
    DELAY_FIELD_NUMBER: _ClassVar[int]
    AT_DELAY_FIELD_NUMBER: _ClassVar[int]
    REGRESSION_FIELD_NUMBER: _ClassVar[int]
    METRICS_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    POSITIVES_FIELD_NUMBER: _ClassVar[int]
    RATIO_LOW_FIELD_NUMBER: _ClassVar[int]
    RATIO_HIGH_FIELD_NUMBER: _ClassVar[int]
    WITHHELD_FIELD_NUMBER: _ClassVar[int]
    ACCURACY_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    loss: float
    baseline_loss: float
    rows: int
    version: int
    of: str
    versions_loss: float
    delay: str
    at_delay: bool
    regression: bool
    metrics: TaskMetrics
    name: str
    positives: int
    ratio_low: float
    ratio_high: float
    withheld: str
    accuracy: float
    text: str
    def __init__(self, loss: _Optional[float] = ..., baseline_loss: _Optional[float] = ..., rows: _Optional[int] = ..., version: _Optional[int] = ..., of: _Optional[str] = ..., versions_loss: _Optional[float] = ..., delay: _Optional[str] = ..., at_delay: bool = ..., regression: bool = ..., metrics: _Optional[_Union[TaskMetrics, _Mapping]] = ..., name: _Optional[str] = ..., positives: _Optional[int] = ..., ratio_low: _Optional[float] = ..., ratio_high: _Optional[float] = ..., withheld: _Optional[str] = ..., accuracy: _Optional[float] = ..., text: _Optional[str] = ...) -> None: ...

class TaskMetrics(_message.Message):
    __slots__ = ("baseline", "values")
    BASELINE_FIELD_NUMBER: _ClassVar[int]
    VALUES_FIELD_NUMBER: _ClassVar[int]
    baseline: str
    values: _containers.RepeatedCompositeFieldContainer[TaskMetric]
    def __init__(self, baseline: _Optional[str] = ..., values: _Optional[_Iterable[_Union[TaskMetric, _Mapping]]] = ...) -> None: ...

class TaskMetric(_message.Message):
    __slots__ = ("name", "title", "rows", "value", "baseline", "low", "high")
    NAME_FIELD_NUMBER: _ClassVar[int]
    TITLE_FIELD_NUMBER: _ClassVar[int]
    ROWS_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    BASELINE_FIELD_NUMBER: _ClassVar[int]
    LOW_FIELD_NUMBER: _ClassVar[int]
    HIGH_FIELD_NUMBER: _ClassVar[int]
    name: str
    title: str
    rows: int
    value: float
    baseline: float
    low: float
    high: float
    def __init__(self, name: _Optional[str] = ..., title: _Optional[str] = ..., rows: _Optional[int] = ..., value: _Optional[float] = ..., baseline: _Optional[float] = ..., low: _Optional[float] = ..., high: _Optional[float] = ...) -> None: ...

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

class Origin(_message.Message):
    __slots__ = ("topic", "partition", "first", "round", "end", "identity")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    FIRST_FIELD_NUMBER: _ClassVar[int]
    ROUND_FIELD_NUMBER: _ClassVar[int]
    END_FIELD_NUMBER: _ClassVar[int]
    IDENTITY_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    first: int
    round: int
    end: int
    identity: str
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., first: _Optional[int] = ..., round: _Optional[int] = ..., end: _Optional[int] = ..., identity: _Optional[str] = ...) -> None: ...

class Check(_message.Message):
    __slots__ = ("name", "status", "detail", "values")
    class ValuesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: float
        def __init__(self, key: _Optional[str] = ..., value: _Optional[float] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    DETAIL_FIELD_NUMBER: _ClassVar[int]
    VALUES_FIELD_NUMBER: _ClassVar[int]
    name: str
    status: str
    detail: str
    values: _containers.ScalarMap[str, float]
    def __init__(self, name: _Optional[str] = ..., status: _Optional[str] = ..., detail: _Optional[str] = ..., values: _Optional[_Mapping[str, float]] = ...) -> None: ...

class ExplainRequest(_message.Message):
    __slots__ = ("model", "version")
    MODEL_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    model: str
    version: int
    def __init__(self, model: _Optional[str] = ..., version: _Optional[int] = ...) -> None: ...

class Explanation(_message.Message):
    __slots__ = ("version", "decisions", "champion", "choice", "spec")
    VERSION_FIELD_NUMBER: _ClassVar[int]
    DECISIONS_FIELD_NUMBER: _ClassVar[int]
    CHAMPION_FIELD_NUMBER: _ClassVar[int]
    CHOICE_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    version: Version
    decisions: _containers.RepeatedCompositeFieldContainer[Decision]
    champion: Champion
    choice: bytes
    spec: bytes
    def __init__(self, version: _Optional[_Union[Version, _Mapping]] = ..., decisions: _Optional[_Iterable[_Union[Decision, _Mapping]]] = ..., champion: _Optional[_Union[Champion, _Mapping]] = ..., choice: _Optional[bytes] = ..., spec: _Optional[bytes] = ...) -> None: ...

class Decision(_message.Message):
    __slots__ = ("decision", "provisional", "withdrawn", "reason", "by", "at", "evidence")
    DECISION_FIELD_NUMBER: _ClassVar[int]
    PROVISIONAL_FIELD_NUMBER: _ClassVar[int]
    WITHDRAWN_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    BY_FIELD_NUMBER: _ClassVar[int]
    AT_FIELD_NUMBER: _ClassVar[int]
    EVIDENCE_FIELD_NUMBER: _ClassVar[int]
    decision: str
    provisional: bool
    withdrawn: bool
    reason: str
    by: str
    at: _timestamp_pb2.Timestamp
    evidence: _containers.RepeatedCompositeFieldContainer[Check]
    def __init__(self, decision: _Optional[str] = ..., provisional: bool = ..., withdrawn: bool = ..., reason: _Optional[str] = ..., by: _Optional[str] = ..., at: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping]] = ..., evidence: _Optional[_Iterable[_Union[Check, _Mapping]]] = ...) -> None: ...

class Order(_message.Message):
    __slots__ = ("model", "version", "by", "why")
    MODEL_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    BY_FIELD_NUMBER: _ClassVar[int]
    WHY_FIELD_NUMBER: _ClassVar[int]
    model: str
    version: int
    by: str
    why: str
    def __init__(self, model: _Optional[str] = ..., version: _Optional[int] = ..., by: _Optional[str] = ..., why: _Optional[str] = ...) -> None: ...

class LabelOrder(_message.Message):
    __slots__ = ("model", "name", "version", "by", "why")
    MODEL_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    BY_FIELD_NUMBER: _ClassVar[int]
    WHY_FIELD_NUMBER: _ClassVar[int]
    model: str
    name: str
    version: int
    by: str
    why: str
    def __init__(self, model: _Optional[str] = ..., name: _Optional[str] = ..., version: _Optional[int] = ..., by: _Optional[str] = ..., why: _Optional[str] = ...) -> None: ...

class Labels(_message.Message):
    __slots__ = ("versions",)
    class VersionsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    VERSIONS_FIELD_NUMBER: _ClassVar[int]
    versions: _containers.ScalarMap[str, int]
    def __init__(self, versions: _Optional[_Mapping[str, int]] = ...) -> None: ...

class Champion(_message.Message):
    __slots__ = ("model", "seq", "version", "anchor", "kind", "provisional", "constant", "by", "why", "at", "frozen")
    MODEL_FIELD_NUMBER: _ClassVar[int]
    SEQ_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    ANCHOR_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    PROVISIONAL_FIELD_NUMBER: _ClassVar[int]
    CONSTANT_FIELD_NUMBER: _ClassVar[int]
    BY_FIELD_NUMBER: _ClassVar[int]
    WHY_FIELD_NUMBER: _ClassVar[int]
    AT_FIELD_NUMBER: _ClassVar[int]
    FROZEN_FIELD_NUMBER: _ClassVar[int]
    model: str
    seq: int
    version: int
    anchor: int
    kind: str
    provisional: bool
    constant: _containers.RepeatedScalarFieldContainer[float]
    by: str
    why: str
    at: _timestamp_pb2.Timestamp
    frozen: bool
    def __init__(self, model: _Optional[str] = ..., seq: _Optional[int] = ..., version: _Optional[int] = ..., anchor: _Optional[int] = ..., kind: _Optional[str] = ..., provisional: bool = ..., constant: _Optional[_Iterable[float]] = ..., by: _Optional[str] = ..., why: _Optional[str] = ..., at: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping]] = ..., frozen: bool = ...) -> None: ...

class WatchRequest(_message.Message):
    __slots__ = ("model",)
    MODEL_FIELD_NUMBER: _ClassVar[int]
    model: str
    def __init__(self, model: _Optional[str] = ...) -> None: ...

class Standing(_message.Message):
    __slots__ = ("serves", "candidates", "live", "trouble")
    SERVES_FIELD_NUMBER: _ClassVar[int]
    CANDIDATES_FIELD_NUMBER: _ClassVar[int]
    LIVE_FIELD_NUMBER: _ClassVar[int]
    TROUBLE_FIELD_NUMBER: _ClassVar[int]
    serves: Champion
    candidates: _containers.RepeatedCompositeFieldContainer[Candidate]
    live: Live
    trouble: str
    def __init__(self, serves: _Optional[_Union[Champion, _Mapping]] = ..., candidates: _Optional[_Iterable[_Union[Candidate, _Mapping]]] = ..., live: _Optional[_Union[Live, _Mapping]] = ..., trouble: _Optional[str] = ...) -> None: ...

class Candidate(_message.Message):
    __slots__ = ("version", "waits")
    VERSION_FIELD_NUMBER: _ClassVar[int]
    WAITS_FIELD_NUMBER: _ClassVar[int]
    version: int
    waits: str
    def __init__(self, version: _Optional[int] = ..., waits: _Optional[str] = ...) -> None: ...

class Live(_message.Message):
    __slots__ = ("version", "rows", "loss", "constant_loss")
    VERSION_FIELD_NUMBER: _ClassVar[int]
    ROWS_FIELD_NUMBER: _ClassVar[int]
    LOSS_FIELD_NUMBER: _ClassVar[int]
    CONSTANT_LOSS_FIELD_NUMBER: _ClassVar[int]
    version: int
    rows: int
    loss: float
    constant_loss: float
    def __init__(self, version: _Optional[int] = ..., rows: _Optional[int] = ..., loss: _Optional[float] = ..., constant_loss: _Optional[float] = ...) -> None: ...

class FollowRequest(_message.Message):
    __slots__ = ("model",)
    MODEL_FIELD_NUMBER: _ClassVar[int]
    model: str
    def __init__(self, model: _Optional[str] = ...) -> None: ...

class Delta(_message.Message):
    __slots__ = ("of", "size")
    OF_FIELD_NUMBER: _ClassVar[int]
    SIZE_FIELD_NUMBER: _ClassVar[int]
    of: bytes
    size: int
    def __init__(self, of: _Optional[bytes] = ..., size: _Optional[int] = ...) -> None: ...
