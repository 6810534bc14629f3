from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Up(_message.Message):
    __slots__ = ("hello", "report")
    HELLO_FIELD_NUMBER: _ClassVar[int]
    REPORT_FIELD_NUMBER: _ClassVar[int]
    hello: Hello
    report: Report
    def __init__(self, hello: _Optional[_Union[Hello, _Mapping]] = ..., report: _Optional[_Union[Report, _Mapping]] = ...) -> None: ...

class Hello(_message.Message):
    __slots__ = ("member", "takes_rows")
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    TAKES_ROWS_FIELD_NUMBER: _ClassVar[int]
    member: str
    takes_rows: bool
    def __init__(self, member: _Optional[str] = ..., takes_rows: bool = ...) -> None: ...

class Report(_message.Message):
    __slots__ = ("job", "generation", "partition", "epoch", "joined", "next", "acked", "offers", "at_end", "end", "torn", "fault", "routes", "computing_ns", "on_servers_ns", "on_rows_ns")
    JOB_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    JOINED_FIELD_NUMBER: _ClassVar[int]
    NEXT_FIELD_NUMBER: _ClassVar[int]
    ACKED_FIELD_NUMBER: _ClassVar[int]
    OFFERS_FIELD_NUMBER: _ClassVar[int]
    AT_END_FIELD_NUMBER: _ClassVar[int]
    END_FIELD_NUMBER: _ClassVar[int]
    TORN_FIELD_NUMBER: _ClassVar[int]
    FAULT_FIELD_NUMBER: _ClassVar[int]
    ROUTES_FIELD_NUMBER: _ClassVar[int]
    COMPUTING_NS_FIELD_NUMBER: _ClassVar[int]
    ON_SERVERS_NS_FIELD_NUMBER: _ClassVar[int]
    ON_ROWS_NS_FIELD_NUMBER: _ClassVar[int]
    job: str
    generation: int
    partition: int
    epoch: int
    joined: bool
    next: int
    acked: int
    offers: _containers.RepeatedCompositeFieldContainer[Offer]
    at_end: bool
    end: int
    torn: bool
    fault: str
    routes: int
    computing_ns: int
    on_servers_ns: int
    on_rows_ns: int
    def __init__(self, job: _Optional[str] = ..., generation: _Optional[int] = ..., partition: _Optional[int] = ..., epoch: _Optional[int] = ..., joined: bool = ..., next: _Optional[int] = ..., acked: _Optional[int] = ..., offers: _Optional[_Iterable[_Union[Offer, _Mapping]]] = ..., at_end: bool = ..., end: _Optional[int] = ..., torn: bool = ..., fault: _Optional[str] = ..., routes: _Optional[int] = ..., computing_ns: _Optional[int] = ..., on_servers_ns: _Optional[int] = ..., on_rows_ns: _Optional[int] = ...) -> None: ...

class Offer(_message.Message):
    __slots__ = ("first", "step", "count")
    FIRST_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    first: int
    step: int
    count: int
    def __init__(self, first: _Optional[int] = ..., step: _Optional[int] = ..., count: _Optional[int] = ...) -> None: ...

class Down(_message.Message):
    __slots__ = ("grant", "parcel")
    GRANT_FIELD_NUMBER: _ClassVar[int]
    PARCEL_FIELD_NUMBER: _ClassVar[int]
    grant: Grant
    parcel: Parcel
    def __init__(self, grant: _Optional[_Union[Grant, _Mapping]] = ..., parcel: _Optional[_Union[Parcel, _Mapping]] = ...) -> None: ...

class Parcel(_message.Message):
    __slots__ = ("earlier", "first", "next", "schema", "rows", "gaps", "skipped", "appended_ns")
    EARLIER_FIELD_NUMBER: _ClassVar[int]
    FIRST_FIELD_NUMBER: _ClassVar[int]
    NEXT_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_FIELD_NUMBER: _ClassVar[int]
    ROWS_FIELD_NUMBER: _ClassVar[int]
    GAPS_FIELD_NUMBER: _ClassVar[int]
    SKIPPED_FIELD_NUMBER: _ClassVar[int]
    APPENDED_NS_FIELD_NUMBER: _ClassVar[int]
    earlier: bool
    first: int
    next: int
    schema: bytes
    rows: bytes
    gaps: _containers.RepeatedScalarFieldContainer[int]
    skipped: _containers.RepeatedCompositeFieldContainer[SkippedRecord]
    appended_ns: int
    def __init__(self, earlier: bool = ..., first: _Optional[int] = ..., next: _Optional[int] = ..., schema: _Optional[bytes] = ..., rows: _Optional[bytes] = ..., gaps: _Optional[_Iterable[int]] = ..., skipped: _Optional[_Iterable[_Union[SkippedRecord, _Mapping]]] = ..., appended_ns: _Optional[int] = ...) -> None: ...

class SkippedRecord(_message.Message):
    __slots__ = ("offset", "cause", "reason")
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    offset: int
    cause: str
    reason: str
    def __init__(self, offset: _Optional[int] = ..., cause: _Optional[str] = ..., reason: _Optional[str] = ...) -> None: ...

class Grant(_message.Message):
    __slots__ = ("job", "generation", "partition", "epoch", "run", "next", "routes", "order", "floor")
    JOB_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    RUN_FIELD_NUMBER: _ClassVar[int]
    NEXT_FIELD_NUMBER: _ClassVar[int]
    ROUTES_FIELD_NUMBER: _ClassVar[int]
    ORDER_FIELD_NUMBER: _ClassVar[int]
    FLOOR_FIELD_NUMBER: _ClassVar[int]
    job: str
    generation: int
    partition: int
    epoch: int
    run: Run
    next: int
    routes: int
    order: bytes
    floor: int
    def __init__(self, job: _Optional[str] = ..., generation: _Optional[int] = ..., partition: _Optional[int] = ..., epoch: _Optional[int] = ..., run: _Optional[_Union[Run, _Mapping]] = ..., next: _Optional[int] = ..., routes: _Optional[int] = ..., order: _Optional[bytes] = ..., floor: _Optional[int] = ...) -> None: ...

class Run(_message.Message):
    __slots__ = ("round", "count", "parts")
    ROUND_FIELD_NUMBER: _ClassVar[int]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    PARTS_FIELD_NUMBER: _ClassVar[int]
    round: int
    count: int
    parts: _containers.RepeatedCompositeFieldContainer[PartRun]
    def __init__(self, round: _Optional[int] = ..., count: _Optional[int] = ..., parts: _Optional[_Iterable[_Union[PartRun, _Mapping]]] = ...) -> None: ...

class PartRun(_message.Message):
    __slots__ = ("partition", "first", "step")
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    FIRST_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    partition: int
    first: int
    step: int
    def __init__(self, partition: _Optional[int] = ..., first: _Optional[int] = ..., step: _Optional[int] = ...) -> None: ...

class JobRequest(_message.Message):
    __slots__ = ("job",)
    JOB_FIELD_NUMBER: _ClassVar[int]
    job: str
    def __init__(self, job: _Optional[str] = ...) -> None: ...

class ListRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class JobList(_message.Message):
    __slots__ = ("jobs",)
    JOBS_FIELD_NUMBER: _ClassVar[int]
    jobs: _containers.RepeatedCompositeFieldContainer[Job]
    def __init__(self, jobs: _Optional[_Iterable[_Union[Job, _Mapping]]] = ...) -> None: ...

class SubmitRequest(_message.Message):
    __slots__ = ("yaml", "file", "until_end", "yes", "graph", "by", "files", "rival_of", "few_versions")
    class FilesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    YAML_FIELD_NUMBER: _ClassVar[int]
    FILE_FIELD_NUMBER: _ClassVar[int]
    UNTIL_END_FIELD_NUMBER: _ClassVar[int]
    FROM_FIELD_NUMBER: _ClassVar[int]
    YES_FIELD_NUMBER: _ClassVar[int]
    GRAPH_FIELD_NUMBER: _ClassVar[int]
    BY_FIELD_NUMBER: _ClassVar[int]
    FILES_FIELD_NUMBER: _ClassVar[int]
    RIVAL_OF_FIELD_NUMBER: _ClassVar[int]
    FEW_VERSIONS_FIELD_NUMBER: _ClassVar[int]
    yaml: bytes
    file: str
    until_end: bool
    yes: bool
    graph: str
    by: str
    files: _containers.ScalarMap[str, str]
    rival_of: str
    few_versions: bool
    def __init__(self, yaml: _Optional[bytes] = ..., file: _Optional[str] = ..., until_end: bool = ..., yes: bool = ..., graph: _Optional[str] = ..., by: _Optional[str] = ..., files: _Optional[_Mapping[str, str]] = ..., rival_of: _Optional[str] = ..., few_versions: bool = ..., **kwargs) -> None: ...

class ImportRequest(_message.Message):
    __slots__ = ("model", "file", "sum", "columns", "positive", "topic", "label", "unseen_from", "by", "classes", "scale", "categorical", "codes", "missing", "check", "no_check", "rows_of")
    MODEL_FIELD_NUMBER: _ClassVar[int]
    FILE_FIELD_NUMBER: _ClassVar[int]
    SUM_FIELD_NUMBER: _ClassVar[int]
    COLUMNS_FIELD_NUMBER: _ClassVar[int]
    POSITIVE_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    LABEL_FIELD_NUMBER: _ClassVar[int]
    UNSEEN_FROM_FIELD_NUMBER: _ClassVar[int]
    BY_FIELD_NUMBER: _ClassVar[int]
    CLASSES_FIELD_NUMBER: _ClassVar[int]
    SCALE_FIELD_NUMBER: _ClassVar[int]
    CATEGORICAL_FIELD_NUMBER: _ClassVar[int]
    CODES_FIELD_NUMBER: _ClassVar[int]
    MISSING_FIELD_NUMBER: _ClassVar[int]
    CHECK_FIELD_NUMBER: _ClassVar[int]
    NO_CHECK_FIELD_NUMBER: _ClassVar[int]
    ROWS_OF_FIELD_NUMBER: _ClassVar[int]
    model: str
    file: str
    sum: str
    columns: _containers.RepeatedScalarFieldContainer[str]
    positive: str
    topic: str
    label: str
    unseen_from: str
    by: str
    classes: _containers.RepeatedScalarFieldContainer[str]
    scale: str
    categorical: _containers.RepeatedScalarFieldContainer[str]
    codes: bool
    missing: float
    check: bytes
    no_check: bool
    rows_of: str
    def __init__(self, model: _Optional[str] = ..., file: _Optional[str] = ..., sum: _Optional[str] = ..., columns: _Optional[_Iterable[str]] = ..., positive: _Optional[str] = ..., topic: _Optional[str] = ..., label: _Optional[str] = ..., unseen_from: _Optional[str] = ..., by: _Optional[str] = ..., classes: _Optional[_Iterable[str]] = ..., scale: _Optional[str] = ..., categorical: _Optional[_Iterable[str]] = ..., codes: bool = ..., missing: _Optional[float] = ..., check: _Optional[bytes] = ..., no_check: bool = ..., rows_of: _Optional[str] = ...) -> None: ...

class ImportPreview(_message.Message):
    __slots__ = ("topic", "joins", "rows")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    JOINS_FIELD_NUMBER: _ClassVar[int]
    ROWS_FIELD_NUMBER: _ClassVar[int]
    topic: str
    joins: _containers.RepeatedCompositeFieldContainer[Join]
    rows: bytes
    def __init__(self, topic: _Optional[str] = ..., joins: _Optional[_Iterable[_Union[Join, _Mapping]]] = ..., rows: _Optional[bytes] = ...) -> None: ...

class Imported(_message.Message):
    __slots__ = ("model", "version", "joins", "answers", "against", "notes")
    MODEL_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    JOINS_FIELD_NUMBER: _ClassVar[int]
    ANSWERS_FIELD_NUMBER: _ClassVar[int]
    AGAINST_FIELD_NUMBER: _ClassVar[int]
    NOTES_FIELD_NUMBER: _ClassVar[int]
    model: str
    version: int
    joins: _containers.RepeatedCompositeFieldContainer[Join]
    answers: _containers.RepeatedScalarFieldContainer[float]
    against: int
    notes: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, model: _Optional[str] = ..., version: _Optional[int] = ..., joins: _Optional[_Iterable[_Union[Join, _Mapping]]] = ..., answers: _Optional[_Iterable[float]] = ..., against: _Optional[int] = ..., notes: _Optional[_Iterable[str]] = ...) -> None: ...

class Join(_message.Message):
    __slots__ = ("input", "column", "categorical", "values", "unknown")
    INPUT_FIELD_NUMBER: _ClassVar[int]
    COLUMN_FIELD_NUMBER: _ClassVar[int]
    CATEGORICAL_FIELD_NUMBER: _ClassVar[int]
    VALUES_FIELD_NUMBER: _ClassVar[int]
    UNKNOWN_FIELD_NUMBER: _ClassVar[int]
    input: str
    column: str
    categorical: bool
    values: int
    unknown: int
    def __init__(self, input: _Optional[str] = ..., column: _Optional[str] = ..., categorical: bool = ..., values: _Optional[int] = ..., unknown: _Optional[int] = ...) -> None: ...

class Submitted(_message.Message):
    __slots__ = ("job", "carried", "notes")
    JOB_FIELD_NUMBER: _ClassVar[int]
    FROM_FIELD_NUMBER: _ClassVar[int]
    CARRIED_FIELD_NUMBER: _ClassVar[int]
    NOTES_FIELD_NUMBER: _ClassVar[int]
    job: Job
    carried: _containers.RepeatedCompositeFieldContainer[Carried]
    notes: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, job: _Optional[_Union[Job, _Mapping]] = ..., carried: _Optional[_Iterable[_Union[Carried, _Mapping]]] = ..., notes: _Optional[_Iterable[str]] = ..., **kwargs) -> None: ...

class Ancestor(_message.Message):
    __slots__ = ("job", "lineage", "snapshot", "savepoint", "spec_hash", "digest", "examples", "retired", "lines", "graph")
    JOB_FIELD_NUMBER: _ClassVar[int]
    LINEAGE_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    SAVEPOINT_FIELD_NUMBER: _ClassVar[int]
    SPEC_HASH_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    EXAMPLES_FIELD_NUMBER: _ClassVar[int]
    RETIRED_FIELD_NUMBER: _ClassVar[int]
    LINES_FIELD_NUMBER: _ClassVar[int]
    GRAPH_FIELD_NUMBER: _ClassVar[int]
    job: str
    lineage: str
    snapshot: int
    savepoint: str
    spec_hash: str
    digest: str
    examples: int
    retired: _containers.RepeatedCompositeFieldContainer[Retired]
    lines: _containers.RepeatedCompositeFieldContainer[Line]
    graph: str
    def __init__(self, job: _Optional[str] = ..., lineage: _Optional[str] = ..., snapshot: _Optional[int] = ..., savepoint: _Optional[str] = ..., spec_hash: _Optional[str] = ..., digest: _Optional[str] = ..., examples: _Optional[int] = ..., retired: _Optional[_Iterable[_Union[Retired, _Mapping]]] = ..., lines: _Optional[_Iterable[_Union[Line, _Mapping]]] = ..., graph: _Optional[str] = ...) -> None: ...

class Retired(_message.Message):
    __slots__ = ("name", "means")
    NAME_FIELD_NUMBER: _ClassVar[int]
    MEANS_FIELD_NUMBER: _ClassVar[int]
    name: str
    means: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, name: _Optional[str] = ..., means: _Optional[_Iterable[str]] = ...) -> None: ...

class Line(_message.Message):
    __slots__ = ("job", "lineage", "cut")
    JOB_FIELD_NUMBER: _ClassVar[int]
    LINEAGE_FIELD_NUMBER: _ClassVar[int]
    CUT_FIELD_NUMBER: _ClassVar[int]
    job: str
    lineage: str
    cut: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, job: _Optional[str] = ..., lineage: _Optional[str] = ..., cut: _Optional[_Iterable[int]] = ...) -> None: ...

class Carried(_message.Message):
    __slots__ = ("what", "action", "trained", "why")
    WHAT_FIELD_NUMBER: _ClassVar[int]
    ACTION_FIELD_NUMBER: _ClassVar[int]
    TRAINED_FIELD_NUMBER: _ClassVar[int]
    WHY_FIELD_NUMBER: _ClassVar[int]
    what: str
    action: str
    trained: bool
    why: str
    def __init__(self, what: _Optional[str] = ..., action: _Optional[str] = ..., trained: bool = ..., why: _Optional[str] = ...) -> None: ...

class NeedsRequest(_message.Message):
    __slots__ = ("yaml", "file")
    YAML_FIELD_NUMBER: _ClassVar[int]
    FILE_FIELD_NUMBER: _ClassVar[int]
    yaml: bytes
    file: str
    def __init__(self, yaml: _Optional[bytes] = ..., file: _Optional[str] = ...) -> None: ...

class Needed(_message.Message):
    __slots__ = ("graph", "files")
    GRAPH_FIELD_NUMBER: _ClassVar[int]
    FILES_FIELD_NUMBER: _ClassVar[int]
    graph: str
    files: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, graph: _Optional[str] = ..., files: _Optional[_Iterable[str]] = ...) -> None: ...

class GraphPiece(_message.Message):
    __slots__ = ("graph", "file", "size", "data")
    GRAPH_FIELD_NUMBER: _ClassVar[int]
    FILE_FIELD_NUMBER: _ClassVar[int]
    SIZE_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    graph: str
    file: str
    size: int
    data: bytes
    def __init__(self, graph: _Optional[str] = ..., file: _Optional[str] = ..., size: _Optional[int] = ..., data: _Optional[bytes] = ...) -> None: ...

class Uploaded(_message.Message):
    __slots__ = ("graph",)
    GRAPH_FIELD_NUMBER: _ClassVar[int]
    graph: str
    def __init__(self, graph: _Optional[str] = ...) -> None: ...

class JobSpec(_message.Message):
    __slots__ = ("yaml",)
    YAML_FIELD_NUMBER: _ClassVar[int]
    yaml: str
    def __init__(self, yaml: _Optional[str] = ...) -> None: ...

class EventList(_message.Message):
    __slots__ = ("events",)
    EVENTS_FIELD_NUMBER: _ClassVar[int]
    events: _containers.RepeatedCompositeFieldContainer[Happening]
    def __init__(self, events: _Optional[_Iterable[_Union[Happening, _Mapping]]] = ...) -> None: ...

class Happening(_message.Message):
    __slots__ = ("at", "kind", "what")
    AT_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    WHAT_FIELD_NUMBER: _ClassVar[int]
    at: str
    kind: str
    what: str
    def __init__(self, at: _Optional[str] = ..., kind: _Optional[str] = ..., what: _Optional[str] = ...) -> None: ...

class Order(_message.Message):
    __slots__ = ("job", "by")
    JOB_FIELD_NUMBER: _ClassVar[int]
    BY_FIELD_NUMBER: _ClassVar[int]
    job: str
    by: str
    def __init__(self, job: _Optional[str] = ..., by: _Optional[str] = ...) -> None: ...

class ResumeOrder(_message.Message):
    __slots__ = ("job", "by", "max_bad_rows")
    JOB_FIELD_NUMBER: _ClassVar[int]
    BY_FIELD_NUMBER: _ClassVar[int]
    MAX_BAD_ROWS_FIELD_NUMBER: _ClassVar[int]
    job: str
    by: str
    max_bad_rows: str
    def __init__(self, job: _Optional[str] = ..., by: _Optional[str] = ..., max_bad_rows: _Optional[str] = ...) -> None: ...

class StopOrder(_message.Message):
    __slots__ = ("job", "by", "cancel")
    JOB_FIELD_NUMBER: _ClassVar[int]
    BY_FIELD_NUMBER: _ClassVar[int]
    CANCEL_FIELD_NUMBER: _ClassVar[int]
    job: str
    by: str
    cancel: bool
    def __init__(self, job: _Optional[str] = ..., by: _Optional[str] = ..., cancel: bool = ...) -> None: ...

class DeleteOrder(_message.Message):
    __slots__ = ("name", "by", "kind", "dry")
    NAME_FIELD_NUMBER: _ClassVar[int]
    BY_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    DRY_FIELD_NUMBER: _ClassVar[int]
    name: str
    by: str
    kind: str
    dry: bool
    def __init__(self, name: _Optional[str] = ..., by: _Optional[str] = ..., kind: _Optional[str] = ..., dry: bool = ...) -> None: ...

class Deletion(_message.Message):
    __slots__ = ("kind", "name", "snapshots", "savepoints", "topics", "versions", "serves", "bytes", "deleted", "note")
    KIND_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOTS_FIELD_NUMBER: _ClassVar[int]
    SAVEPOINTS_FIELD_NUMBER: _ClassVar[int]
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    VERSIONS_FIELD_NUMBER: _ClassVar[int]
    SERVES_FIELD_NUMBER: _ClassVar[int]
    BYTES_FIELD_NUMBER: _ClassVar[int]
    DELETED_FIELD_NUMBER: _ClassVar[int]
    NOTE_FIELD_NUMBER: _ClassVar[int]
    kind: str
    name: str
    snapshots: int
    savepoints: _containers.RepeatedScalarFieldContainer[str]
    topics: _containers.RepeatedScalarFieldContainer[str]
    versions: int
    serves: int
    bytes: int
    deleted: bool
    note: str
    def __init__(self, kind: _Optional[str] = ..., name: _Optional[str] = ..., snapshots: _Optional[int] = ..., savepoints: _Optional[_Iterable[str]] = ..., topics: _Optional[_Iterable[str]] = ..., versions: _Optional[int] = ..., serves: _Optional[int] = ..., bytes: _Optional[int] = ..., deleted: bool = ..., note: _Optional[str] = ...) -> None: ...

class ReplayOrder(_message.Message):
    __slots__ = ("job", "by", "reason", "limit")
    JOB_FIELD_NUMBER: _ClassVar[int]
    BY_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    job: str
    by: str
    reason: str
    limit: int
    def __init__(self, job: _Optional[str] = ..., by: _Optional[str] = ..., reason: _Optional[str] = ..., limit: _Optional[int] = ...) -> None: ...

class Replayed(_message.Message):
    __slots__ = ("job", "letters", "replayed", "before", "undecoded", "left", "replay_topic", "replay_partition")
    JOB_FIELD_NUMBER: _ClassVar[int]
    LETTERS_FIELD_NUMBER: _ClassVar[int]
    REPLAYED_FIELD_NUMBER: _ClassVar[int]
    BEFORE_FIELD_NUMBER: _ClassVar[int]
    UNDECODED_FIELD_NUMBER: _ClassVar[int]
    LEFT_FIELD_NUMBER: _ClassVar[int]
    REPLAY_TOPIC_FIELD_NUMBER: _ClassVar[int]
    REPLAY_PARTITION_FIELD_NUMBER: _ClassVar[int]
    job: Job
    letters: int
    replayed: int
    before: int
    undecoded: int
    left: int
    replay_topic: str
    replay_partition: int
    def __init__(self, job: _Optional[_Union[Job, _Mapping]] = ..., letters: _Optional[int] = ..., replayed: _Optional[int] = ..., before: _Optional[int] = ..., undecoded: _Optional[int] = ..., left: _Optional[int] = ..., replay_topic: _Optional[str] = ..., replay_partition: _Optional[int] = ...) -> None: ...

class SavepointOrder(_message.Message):
    __slots__ = ("job", "by", "label", "why")
    JOB_FIELD_NUMBER: _ClassVar[int]
    BY_FIELD_NUMBER: _ClassVar[int]
    LABEL_FIELD_NUMBER: _ClassVar[int]
    WHY_FIELD_NUMBER: _ClassVar[int]
    job: str
    by: str
    label: str
    why: str
    def __init__(self, job: _Optional[str] = ..., by: _Optional[str] = ..., label: _Optional[str] = ..., why: _Optional[str] = ...) -> None: ...

class Savepointed(_message.Message):
    __slots__ = ("job", "savepoint")
    JOB_FIELD_NUMBER: _ClassVar[int]
    SAVEPOINT_FIELD_NUMBER: _ClassVar[int]
    job: Job
    savepoint: SavepointRecord
    def __init__(self, job: _Optional[_Union[Job, _Mapping]] = ..., savepoint: _Optional[_Union[SavepointRecord, _Mapping]] = ...) -> None: ...

class SavepointList(_message.Message):
    __slots__ = ("savepoints",)
    SAVEPOINTS_FIELD_NUMBER: _ClassVar[int]
    savepoints: _containers.RepeatedCompositeFieldContainer[SavepointRecord]
    def __init__(self, savepoints: _Optional[_Iterable[_Union[SavepointRecord, _Mapping]]] = ...) -> None: ...

class SavepointRecord(_message.Message):
    __slots__ = ("format", "job", "name", "snapshot", "lineage", "model", "spec_hash", "cut", "examples", "digest", "by", "why", "created", "problem")
    FORMAT_FIELD_NUMBER: _ClassVar[int]
    JOB_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    LINEAGE_FIELD_NUMBER: _ClassVar[int]
    MODEL_FIELD_NUMBER: _ClassVar[int]
    SPEC_HASH_FIELD_NUMBER: _ClassVar[int]
    CUT_FIELD_NUMBER: _ClassVar[int]
    EXAMPLES_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    BY_FIELD_NUMBER: _ClassVar[int]
    WHY_FIELD_NUMBER: _ClassVar[int]
    CREATED_FIELD_NUMBER: _ClassVar[int]
    PROBLEM_FIELD_NUMBER: _ClassVar[int]
    format: int
    job: str
    name: str
    snapshot: int
    lineage: str
    model: str
    spec_hash: str
    cut: _containers.RepeatedScalarFieldContainer[int]
    examples: int
    digest: str
    by: str
    why: str
    created: str
    problem: str
    def __init__(self, format: _Optional[int] = ..., job: _Optional[str] = ..., name: _Optional[str] = ..., snapshot: _Optional[int] = ..., lineage: _Optional[str] = ..., model: _Optional[str] = ..., spec_hash: _Optional[str] = ..., cut: _Optional[_Iterable[int]] = ..., examples: _Optional[int] = ..., digest: _Optional[str] = ..., by: _Optional[str] = ..., why: _Optional[str] = ..., created: _Optional[str] = ..., problem: _Optional[str] = ...) -> None: ...

class MembersRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class MemberList(_message.Message):
    __slots__ = ("members",)
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    members: _containers.RepeatedCompositeFieldContainer[Member]
    def __init__(self, members: _Optional[_Iterable[_Union[Member, _Mapping]]] = ...) -> None: ...

class Member(_message.Message):
    __slots__ = ("id", "addr", "roles", "slots", "profiles", "protocols", "leaving", "unreached", "version")
    ID_FIELD_NUMBER: _ClassVar[int]
    ADDR_FIELD_NUMBER: _ClassVar[int]
    ROLES_FIELD_NUMBER: _ClassVar[int]
    SLOTS_FIELD_NUMBER: _ClassVar[int]
    PROFILES_FIELD_NUMBER: _ClassVar[int]
    PROTOCOLS_FIELD_NUMBER: _ClassVar[int]
    LEAVING_FIELD_NUMBER: _ClassVar[int]
    UNREACHED_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    id: str
    addr: str
    roles: _containers.RepeatedScalarFieldContainer[str]
    slots: int
    profiles: _containers.RepeatedScalarFieldContainer[str]
    protocols: Protocols
    leaving: bool
    unreached: _containers.RepeatedScalarFieldContainer[str]
    version: str
    def __init__(self, id: _Optional[str] = ..., addr: _Optional[str] = ..., roles: _Optional[_Iterable[str]] = ..., slots: _Optional[int] = ..., profiles: _Optional[_Iterable[str]] = ..., protocols: _Optional[_Union[Protocols, _Mapping]] = ..., leaving: bool = ..., unreached: _Optional[_Iterable[str]] = ..., version: _Optional[str] = ...) -> None: ...

class Protocols(_message.Message):
    __slots__ = ("min", "max")
    MIN_FIELD_NUMBER: _ClassVar[int]
    MAX_FIELD_NUMBER: _ClassVar[int]
    min: int
    max: int
    def __init__(self, min: _Optional[int] = ..., max: _Optional[int] = ...) -> None: ...

class Job(_message.Message):
    __slots__ = ("job", "model", "topic", "state", "judging", "reason", "generation", "snapshot", "cut", "examples", "digest", "snapshot_examples", "champion", "constant", "provisional", "live", "gate", "bad", "bad_rows", "progress", "recent", "behind", "lag", "partitions", "snapshot_at", "champion_at", "origins", "shards", "ps_loads", "shard_loads", "trouble", "choice", "gradients", "notices", "pipe", "blocked", "waits", "lanes", "served", "windows", "bounds", "problems", "regression", "alerts", "label_joins", "figures", "joined", "zone")
    class ShardsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    JOB_FIELD_NUMBER: _ClassVar[int]
    MODEL_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    JUDGING_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    CUT_FIELD_NUMBER: _ClassVar[int]
    EXAMPLES_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_EXAMPLES_FIELD_NUMBER: _ClassVar[int]
    CHAMPION_FIELD_NUMBER: _ClassVar[int]
    CONSTANT_FIELD_NUMBER: _ClassVar[int]
    PROVISIONAL_FIELD_NUMBER: _ClassVar[int]
    LIVE_FIELD_NUMBER: _ClassVar[int]
    GATE_FIELD_NUMBER: _ClassVar[int]
    BAD_FIELD_NUMBER: _ClassVar[int]
    BAD_ROWS_FIELD_NUMBER: _ClassVar[int]
    PROGRESS_FIELD_NUMBER: _ClassVar[int]
    RECENT_FIELD_NUMBER: _ClassVar[int]
    BEHIND_FIELD_NUMBER: _ClassVar[int]
    LAG_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_AT_FIELD_NUMBER: _ClassVar[int]
    CHAMPION_AT_FIELD_NUMBER: _ClassVar[int]
    ORIGINS_FIELD_NUMBER: _ClassVar[int]
    SHARDS_FIELD_NUMBER: _ClassVar[int]
    PS_LOADS_FIELD_NUMBER: _ClassVar[int]
    SHARD_LOADS_FIELD_NUMBER: _ClassVar[int]
    TROUBLE_FIELD_NUMBER: _ClassVar[int]
    CHOICE_FIELD_NUMBER: _ClassVar[int]
    GRADIENTS_FIELD_NUMBER: _ClassVar[int]
    NOTICES_FIELD_NUMBER: _ClassVar[int]
    PIPE_FIELD_NUMBER: _ClassVar[int]
    BLOCKED_FIELD_NUMBER: _ClassVar[int]
    WAITS_FIELD_NUMBER: _ClassVar[int]
    LANES_FIELD_NUMBER: _ClassVar[int]
    SERVED_FIELD_NUMBER: _ClassVar[int]
    WINDOWS_FIELD_NUMBER: _ClassVar[int]
    BOUNDS_FIELD_NUMBER: _ClassVar[int]
    PROBLEMS_FIELD_NUMBER: _ClassVar[int]
    REGRESSION_FIELD_NUMBER: _ClassVar[int]
    ALERTS_FIELD_NUMBER: _ClassVar[int]
    LABEL_JOINS_FIELD_NUMBER: _ClassVar[int]
    FIGURES_FIELD_NUMBER: _ClassVar[int]
    JOINED_FIELD_NUMBER: _ClassVar[int]
    ZONE_FIELD_NUMBER: _ClassVar[int]
    job: str
    model: str
    topic: str
    state: str
    judging: bool
    reason: str
    generation: int
    snapshot: int
    cut: _containers.RepeatedScalarFieldContainer[int]
    examples: int
    digest: str
    snapshot_examples: int
    champion: int
    constant: _containers.RepeatedScalarFieldContainer[float]
    provisional: bool
    live: Reign
    gate: _containers.RepeatedScalarFieldContainer[str]
    bad: Bad
    bad_rows: int
    progress: Validation
    recent: Validation
    behind: _containers.RepeatedScalarFieldContainer[int]
    lag: _containers.RepeatedCompositeFieldContainer[Lag]
    partitions: _containers.RepeatedScalarFieldContainer[str]
    snapshot_at: str
    champion_at: str
    origins: _containers.RepeatedCompositeFieldContainer[Origin]
    shards: _containers.ScalarMap[str, int]
    ps_loads: _containers.RepeatedCompositeFieldContainer[PSLoad]
    shard_loads: _containers.RepeatedCompositeFieldContainer[ShardLoad]
    trouble: str
    choice: Choice
    gradients: str
    notices: _containers.RepeatedCompositeFieldContainer[Notice]
    pipe: Pipe
    blocked: _containers.RepeatedCompositeFieldContainer[Blocked]
    waits: str
    lanes: _containers.RepeatedScalarFieldContainer[str]
    served: ServedLoss
    windows: WindowCheck
    bounds: _containers.RepeatedCompositeFieldContainer[Bound]
    problems: _containers.RepeatedCompositeFieldContainer[Problem]
    regression: bool
    alerts: Alerts
    label_joins: _containers.RepeatedCompositeFieldContainer[LabelJoin]
    figures: _containers.RepeatedCompositeFieldContainer[Figure]
    joined: _containers.RepeatedScalarFieldContainer[str]
    zone: str
    def __init__(self, job: _Optional[str] = ..., model: _Optional[str] = ..., topic: _Optional[str] = ..., state: _Optional[str] = ..., judging: bool = ..., reason: _Optional[str] = ..., generation: _Optional[int] = ..., snapshot: _Optional[int] = ..., cut: _Optional[_Iterable[int]] = ..., examples: _Optional[int] = ..., digest: _Optional[str] = ..., snapshot_examples: _Optional[int] = ..., champion: _Optional[int] = ..., constant: _Optional[_Iterable[float]] = ..., provisional: bool = ..., live: _Optional[_Union[Reign, _Mapping]] = ..., gate: _Optional[_Iterable[str]] = ..., bad: _Optional[_Union[Bad, _Mapping]] = ..., bad_rows: _Optional[int] = ..., progress: _Optional[_Union[Validation, _Mapping]] = ..., recent: _Optional[_Union[Validation, _Mapping]] = ..., behind: _Optional[_Iterable[int]] = ..., lag: _Optional[_Iterable[_Union[Lag, _Mapping]]] = ..., partitions: _Optional[_Iterable[str]] = ..., snapshot_at: _Optional[str] = ..., champion_at: _Optional[str] = ..., origins: _Optional[_Iterable[_Union[Origin, _Mapping]]] = ..., shards: _Optional[_Mapping[str, int]] = ..., ps_loads: _Optional[_Iterable[_Union[PSLoad, _Mapping]]] = ..., shard_loads: _Optional[_Iterable[_Union[ShardLoad, _Mapping]]] = ..., trouble: _Optional[str] = ..., choice: _Optional[_Union[Choice, _Mapping]] = ..., gradients: _Optional[str] = ..., notices: _Optional[_Iterable[_Union[Notice, _Mapping]]] = ..., pipe: _Optional[_Union[Pipe, _Mapping]] = ..., blocked: _Optional[_Iterable[_Union[Blocked, _Mapping]]] = ..., waits: _Optional[str] = ..., lanes: _Optional[_Iterable[str]] = ..., served: _Optional[_Union[ServedLoss, _Mapping]] = ..., windows: _Optional[_Union[WindowCheck, _Mapping]] = ..., bounds: _Optional[_Iterable[_Union[Bound, _Mapping]]] = ..., problems: _Optional[_Iterable[_Union[Problem, _Mapping]]] = ..., regression: bool = ..., alerts: _Optional[_Union[Alerts, _Mapping]] = ..., label_joins: _Optional[_Iterable[_Union[LabelJoin, _Mapping]]] = ..., figures: _Optional[_Iterable[_Union[Figure, _Mapping]]] = ..., joined: _Optional[_Iterable[str]] = ..., zone: _Optional[str] = ...) -> None: ...

class LabelJoin(_message.Message):
    __slots__ = ("pipe", "state", "topic", "labels", "written", "waiting", "left_out", "odd_labels")
    class LeftOutEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    class OddLabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    PIPE_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    WRITTEN_FIELD_NUMBER: _ClassVar[int]
    WAITING_FIELD_NUMBER: _ClassVar[int]
    LEFT_OUT_FIELD_NUMBER: _ClassVar[int]
    ODD_LABELS_FIELD_NUMBER: _ClassVar[int]
    pipe: str
    state: str
    topic: str
    labels: str
    written: int
    waiting: int
    left_out: _containers.ScalarMap[str, int]
    odd_labels: _containers.ScalarMap[str, int]
    def __init__(self, pipe: _Optional[str] = ..., state: _Optional[str] = ..., topic: _Optional[str] = ..., labels: _Optional[str] = ..., written: _Optional[int] = ..., waiting: _Optional[int] = ..., left_out: _Optional[_Mapping[str, int]] = ..., odd_labels: _Optional[_Mapping[str, int]] = ...) -> None: ...

class Alerts(_message.Message):
    __slots__ = ("alerts", "rows", "budget", "reasons", "full", "all_alerts", "all_incidents")
    ALERTS_FIELD_NUMBER: _ClassVar[int]
    ROWS_FIELD_NUMBER: _ClassVar[int]
    BUDGET_FIELD_NUMBER: _ClassVar[int]
    REASONS_FIELD_NUMBER: _ClassVar[int]
    FULL_FIELD_NUMBER: _ClassVar[int]
    ALL_ALERTS_FIELD_NUMBER: _ClassVar[int]
    ALL_INCIDENTS_FIELD_NUMBER: _ClassVar[int]
    alerts: int
    rows: int
    budget: int
    reasons: _containers.RepeatedCompositeFieldContainer[AlertReason]
    full: bool
    all_alerts: int
    all_incidents: int
    def __init__(self, alerts: _Optional[int] = ..., rows: _Optional[int] = ..., budget: _Optional[int] = ..., reasons: _Optional[_Iterable[_Union[AlertReason, _Mapping]]] = ..., full: bool = ..., all_alerts: _Optional[int] = ..., all_incidents: _Optional[int] = ...) -> None: ...

class IncidentList(_message.Message):
    __slots__ = ("incidents",)
    INCIDENTS_FIELD_NUMBER: _ClassVar[int]
    incidents: _containers.RepeatedCompositeFieldContainer[Incident]
    def __init__(self, incidents: _Optional[_Iterable[_Union[Incident, _Mapping]]] = ...) -> None: ...

class Incident(_message.Message):
    __slots__ = ("key", "start", "end", "first_alert", "last_row", "rows", "alerts", "burst", "tail", "why", "surprise", "id", "usual_rows", "messages", "lines")
    KEY_FIELD_NUMBER: _ClassVar[int]
    START_FIELD_NUMBER: _ClassVar[int]
    END_FIELD_NUMBER: _ClassVar[int]
    FIRST_ALERT_FIELD_NUMBER: _ClassVar[int]
    LAST_ROW_FIELD_NUMBER: _ClassVar[int]
    ROWS_FIELD_NUMBER: _ClassVar[int]
    ALERTS_FIELD_NUMBER: _ClassVar[int]
    BURST_FIELD_NUMBER: _ClassVar[int]
    TAIL_FIELD_NUMBER: _ClassVar[int]
    WHY_FIELD_NUMBER: _ClassVar[int]
    SURPRISE_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    USUAL_ROWS_FIELD_NUMBER: _ClassVar[int]
    MESSAGES_FIELD_NUMBER: _ClassVar[int]
    LINES_FIELD_NUMBER: _ClassVar[int]
    key: str
    start: str
    end: str
    first_alert: int
    last_row: int
    rows: int
    alerts: int
    burst: bool
    tail: float
    why: str
    surprise: float
    id: str
    usual_rows: int
    messages: _containers.RepeatedCompositeFieldContainer[IncidentMessage]
    lines: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, key: _Optional[str] = ..., start: _Optional[str] = ..., end: _Optional[str] = ..., first_alert: _Optional[int] = ..., last_row: _Optional[int] = ..., rows: _Optional[int] = ..., alerts: _Optional[int] = ..., burst: bool = ..., tail: _Optional[float] = ..., why: _Optional[str] = ..., surprise: _Optional[float] = ..., id: _Optional[str] = ..., usual_rows: _Optional[int] = ..., messages: _Optional[_Iterable[_Union[IncidentMessage, _Mapping]]] = ..., lines: _Optional[_Iterable[str]] = ...) -> None: ...

class IncidentMessage(_message.Message):
    __slots__ = ("text", "rows")
    TEXT_FIELD_NUMBER: _ClassVar[int]
    ROWS_FIELD_NUMBER: _ClassVar[int]
    text: str
    rows: int
    def __init__(self, text: _Optional[str] = ..., rows: _Optional[int] = ...) -> None: ...

class AlertReason(_message.Message):
    __slots__ = ("column", "part", "reason", "alerts")
    COLUMN_FIELD_NUMBER: _ClassVar[int]
    PART_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    ALERTS_FIELD_NUMBER: _ClassVar[int]
    column: str
    part: str
    reason: str
    alerts: int
    def __init__(self, column: _Optional[str] = ..., part: _Optional[str] = ..., reason: _Optional[str] = ..., alerts: _Optional[int] = ...) -> None: ...

class Problem(_message.Message):
    __slots__ = ("kind", "severity", "title", "what", "remedy")
    KIND_FIELD_NUMBER: _ClassVar[int]
    SEVERITY_FIELD_NUMBER: _ClassVar[int]
    TITLE_FIELD_NUMBER: _ClassVar[int]
    WHAT_FIELD_NUMBER: _ClassVar[int]
    REMEDY_FIELD_NUMBER: _ClassVar[int]
    kind: str
    severity: str
    title: str
    what: str
    remedy: str
    def __init__(self, kind: _Optional[str] = ..., severity: _Optional[str] = ..., title: _Optional[str] = ..., what: _Optional[str] = ..., remedy: _Optional[str] = ...) -> None: ...

class Bound(_message.Message):
    __slots__ = ("kind", "what")
    KIND_FIELD_NUMBER: _ClassVar[int]
    WHAT_FIELD_NUMBER: _ClassVar[int]
    kind: str
    what: str
    def __init__(self, kind: _Optional[str] = ..., what: _Optional[str] = ...) -> None: ...

class WindowCheck(_message.Message):
    __slots__ = ("rows", "column", "share")
    ROWS_FIELD_NUMBER: _ClassVar[int]
    COLUMN_FIELD_NUMBER: _ClassVar[int]
    SHARE_FIELD_NUMBER: _ClassVar[int]
    rows: int
    column: str
    share: float
    def __init__(self, rows: _Optional[int] = ..., column: _Optional[str] = ..., share: _Optional[float] = ...) -> None: ...

class ServedLoss(_message.Message):
    __slots__ = ("loss", "baseline_loss", "rows", "version", "of", "versions_loss", "delay", "at_delay", "regression", "series", "metrics", "name", "positives", "ratio_low", "ratio_high", "withheld", "slices", "accuracy", "text")
    LOSS_FIELD_NUMBER: _ClassVar[int]
    BASELINE_LOSS_FIELD_NUMBER: _ClassVar[int]
    ROWS_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    OF_FIELD_NUMBER: _ClassVar[int]
    VERSIONS_LOSS_FIELD_NUMBER: _ClassVar[int]
    DELAY_FIELD_NUMBER: _ClassVar[int]
    AT_DELAY_FIELD_NUMBER: _ClassVar[int]
    REGRESSION_FIELD_NUMBER: _ClassVar[int]
    SERIES_FIELD_NUMBER: _ClassVar[int]
    METRICS_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    POSITIVES_FIELD_NUMBER: _ClassVar[int]
    RATIO_LOW_FIELD_NUMBER: _ClassVar[int]
    RATIO_HIGH_FIELD_NUMBER: _ClassVar[int]
    WITHHELD_FIELD_NUMBER: _ClassVar[int]
    SLICES_FIELD_NUMBER: _ClassVar[int]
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
    series: SeriesErrors
    metrics: TaskMetrics
    name: str
    positives: int
    ratio_low: float
    ratio_high: float
    withheld: str
    slices: _containers.RepeatedCompositeFieldContainer[Slice]
    accuracy: float
    text: str
    def __init__(self, loss: _Optional[float] = ..., baseline_loss: _Optional[float] = ..., rows: _Optional[int] = ..., version: _Optional[int] = ..., of: _Optional[str] = ..., versions_loss: _Optional[float] = ..., delay: _Optional[str] = ..., at_delay: bool = ..., regression: bool = ..., series: _Optional[_Union[SeriesErrors, _Mapping]] = ..., metrics: _Optional[_Union[TaskMetrics, _Mapping]] = ..., name: _Optional[str] = ..., positives: _Optional[int] = ..., ratio_low: _Optional[float] = ..., ratio_high: _Optional[float] = ..., withheld: _Optional[str] = ..., slices: _Optional[_Iterable[_Union[Slice, _Mapping]]] = ..., accuracy: _Optional[float] = ..., text: _Optional[str] = ...) -> None: ...

class Figure(_message.Message):
    __slots__ = ("name", "title", "unit", "value", "baseline", "gain", "version", "rows", "at", "text", "baseline_text", "against", "verdict", "basis")
    NAME_FIELD_NUMBER: _ClassVar[int]
    TITLE_FIELD_NUMBER: _ClassVar[int]
    UNIT_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    BASELINE_FIELD_NUMBER: _ClassVar[int]
    GAIN_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    ROWS_FIELD_NUMBER: _ClassVar[int]
    AT_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    BASELINE_TEXT_FIELD_NUMBER: _ClassVar[int]
    AGAINST_FIELD_NUMBER: _ClassVar[int]
    VERDICT_FIELD_NUMBER: _ClassVar[int]
    BASIS_FIELD_NUMBER: _ClassVar[int]
    name: str
    title: str
    unit: str
    value: float
    baseline: float
    gain: float
    version: int
    rows: int
    at: str
    text: str
    baseline_text: str
    against: str
    verdict: str
    basis: str
    def __init__(self, name: _Optional[str] = ..., title: _Optional[str] = ..., unit: _Optional[str] = ..., value: _Optional[float] = ..., baseline: _Optional[float] = ..., gain: _Optional[float] = ..., version: _Optional[int] = ..., rows: _Optional[int] = ..., at: _Optional[str] = ..., text: _Optional[str] = ..., baseline_text: _Optional[str] = ..., against: _Optional[str] = ..., verdict: _Optional[str] = ..., basis: _Optional[str] = ...) -> None: ...

class Slice(_message.Message):
    __slots__ = ("column", "value", "rows", "loss", "baseline_loss", "positives", "mean_prediction", "mean_label", "predicted_over_observed", "verdict")
    COLUMN_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    ROWS_FIELD_NUMBER: _ClassVar[int]
    LOSS_FIELD_NUMBER: _ClassVar[int]
    BASELINE_LOSS_FIELD_NUMBER: _ClassVar[int]
    POSITIVES_FIELD_NUMBER: _ClassVar[int]
    MEAN_PREDICTION_FIELD_NUMBER: _ClassVar[int]
    MEAN_LABEL_FIELD_NUMBER: _ClassVar[int]
    PREDICTED_OVER_OBSERVED_FIELD_NUMBER: _ClassVar[int]
    VERDICT_FIELD_NUMBER: _ClassVar[int]
    column: str
    value: str
    rows: int
    loss: float
    baseline_loss: float
    positives: int
    mean_prediction: float
    mean_label: float
    predicted_over_observed: float
    verdict: str
    def __init__(self, column: _Optional[str] = ..., value: _Optional[str] = ..., rows: _Optional[int] = ..., loss: _Optional[float] = ..., baseline_loss: _Optional[float] = ..., positives: _Optional[int] = ..., mean_prediction: _Optional[float] = ..., mean_label: _Optional[float] = ..., predicted_over_observed: _Optional[float] = ..., verdict: _Optional[str] = ...) -> None: ...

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

class SeriesErrors(_message.Message):
    __slots__ = ("rows", "series", "scaled_error", "baseline_scaled_error", "zero_series", "zero_rmse", "worst")
    ROWS_FIELD_NUMBER: _ClassVar[int]
    SERIES_FIELD_NUMBER: _ClassVar[int]
    SCALED_ERROR_FIELD_NUMBER: _ClassVar[int]
    BASELINE_SCALED_ERROR_FIELD_NUMBER: _ClassVar[int]
    ZERO_SERIES_FIELD_NUMBER: _ClassVar[int]
    ZERO_RMSE_FIELD_NUMBER: _ClassVar[int]
    WORST_FIELD_NUMBER: _ClassVar[int]
    rows: int
    series: int
    scaled_error: float
    baseline_scaled_error: float
    zero_series: int
    zero_rmse: float
    worst: _containers.RepeatedCompositeFieldContainer[SeriesError]
    def __init__(self, rows: _Optional[int] = ..., series: _Optional[int] = ..., scaled_error: _Optional[float] = ..., baseline_scaled_error: _Optional[float] = ..., zero_series: _Optional[int] = ..., zero_rmse: _Optional[float] = ..., worst: _Optional[_Iterable[_Union[SeriesError, _Mapping]]] = ...) -> None: ...

class SeriesError(_message.Message):
    __slots__ = ("key", "rows", "scaled_error", "baseline_scaled_error")
    KEY_FIELD_NUMBER: _ClassVar[int]
    ROWS_FIELD_NUMBER: _ClassVar[int]
    SCALED_ERROR_FIELD_NUMBER: _ClassVar[int]
    BASELINE_SCALED_ERROR_FIELD_NUMBER: _ClassVar[int]
    key: str
    rows: int
    scaled_error: float
    baseline_scaled_error: float
    def __init__(self, key: _Optional[str] = ..., rows: _Optional[int] = ..., scaled_error: _Optional[float] = ..., baseline_scaled_error: _Optional[float] = ...) -> None: ...

class Blocked(_message.Message):
    __slots__ = ("to", "from_addr", "to_addr")
    FROM_FIELD_NUMBER: _ClassVar[int]
    TO_FIELD_NUMBER: _ClassVar[int]
    FROM_ADDR_FIELD_NUMBER: _ClassVar[int]
    TO_ADDR_FIELD_NUMBER: _ClassVar[int]
    to: str
    from_addr: str
    to_addr: str
    def __init__(self, to: _Optional[str] = ..., from_addr: _Optional[str] = ..., to_addr: _Optional[str] = ..., **kwargs) -> None: ...

class Pipe(_message.Message):
    __slots__ = ("into", "written", "versions", "waiting", "odd_labels", "labels", "not_numbers", "left_out", "joins")
    class VersionsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    class OddLabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    class NotNumbersEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    class LeftOutEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    INTO_FIELD_NUMBER: _ClassVar[int]
    WRITTEN_FIELD_NUMBER: _ClassVar[int]
    VERSIONS_FIELD_NUMBER: _ClassVar[int]
    WAITING_FIELD_NUMBER: _ClassVar[int]
    ODD_LABELS_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    NOT_NUMBERS_FIELD_NUMBER: _ClassVar[int]
    LEFT_OUT_FIELD_NUMBER: _ClassVar[int]
    JOINS_FIELD_NUMBER: _ClassVar[int]
    into: str
    written: int
    versions: _containers.ScalarMap[str, int]
    waiting: int
    odd_labels: _containers.ScalarMap[str, int]
    labels: str
    not_numbers: _containers.ScalarMap[str, int]
    left_out: _containers.ScalarMap[str, int]
    joins: _containers.RepeatedCompositeFieldContainer[PipeJoin]
    def __init__(self, into: _Optional[str] = ..., written: _Optional[int] = ..., versions: _Optional[_Mapping[str, int]] = ..., waiting: _Optional[int] = ..., odd_labels: _Optional[_Mapping[str, int]] = ..., labels: _Optional[str] = ..., not_numbers: _Optional[_Mapping[str, int]] = ..., left_out: _Optional[_Mapping[str, int]] = ..., joins: _Optional[_Iterable[_Union[PipeJoin, _Mapping]]] = ...) -> None: ...

class PipeJoin(_message.Message):
    __slots__ = ("name", "topic", "keys", "bytes", "newest_millis", "unusable", "found", "too_early", "unknown", "same_time", "missed", "latest_millis")
    NAME_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    KEYS_FIELD_NUMBER: _ClassVar[int]
    BYTES_FIELD_NUMBER: _ClassVar[int]
    NEWEST_MILLIS_FIELD_NUMBER: _ClassVar[int]
    UNUSABLE_FIELD_NUMBER: _ClassVar[int]
    FOUND_FIELD_NUMBER: _ClassVar[int]
    TOO_EARLY_FIELD_NUMBER: _ClassVar[int]
    UNKNOWN_FIELD_NUMBER: _ClassVar[int]
    SAME_TIME_FIELD_NUMBER: _ClassVar[int]
    MISSED_FIELD_NUMBER: _ClassVar[int]
    LATEST_MILLIS_FIELD_NUMBER: _ClassVar[int]
    name: str
    topic: str
    keys: int
    bytes: int
    newest_millis: int
    unusable: int
    found: int
    too_early: int
    unknown: int
    same_time: int
    missed: int
    latest_millis: int
    def __init__(self, name: _Optional[str] = ..., topic: _Optional[str] = ..., keys: _Optional[int] = ..., bytes: _Optional[int] = ..., newest_millis: _Optional[int] = ..., unusable: _Optional[int] = ..., found: _Optional[int] = ..., too_early: _Optional[int] = ..., unknown: _Optional[int] = ..., same_time: _Optional[int] = ..., missed: _Optional[int] = ..., latest_millis: _Optional[int] = ...) -> None: ...

class Reign(_message.Message):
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

class Bad(_message.Message):
    __slots__ = ("counts", "max", "accepted", "topic", "letters", "waiting", "trouble")
    class CountsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    COUNTS_FIELD_NUMBER: _ClassVar[int]
    MAX_FIELD_NUMBER: _ClassVar[int]
    ACCEPTED_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    LETTERS_FIELD_NUMBER: _ClassVar[int]
    WAITING_FIELD_NUMBER: _ClassVar[int]
    TROUBLE_FIELD_NUMBER: _ClassVar[int]
    counts: _containers.ScalarMap[str, int]
    max: str
    accepted: int
    topic: str
    letters: int
    waiting: int
    trouble: str
    def __init__(self, counts: _Optional[_Mapping[str, int]] = ..., max: _Optional[str] = ..., accepted: _Optional[int] = ..., topic: _Optional[str] = ..., letters: _Optional[int] = ..., waiting: _Optional[int] = ..., trouble: _Optional[str] = ...) -> None: ...

class Validation(_message.Message):
    __slots__ = ("examples", "loss", "prior_loss", "normalized_entropy", "auc", "accuracy", "no_change_accuracy", "calibration", "baseline_loss")
    EXAMPLES_FIELD_NUMBER: _ClassVar[int]
    LOSS_FIELD_NUMBER: _ClassVar[int]
    PRIOR_LOSS_FIELD_NUMBER: _ClassVar[int]
    NORMALIZED_ENTROPY_FIELD_NUMBER: _ClassVar[int]
    AUC_FIELD_NUMBER: _ClassVar[int]
    ACCURACY_FIELD_NUMBER: _ClassVar[int]
    NO_CHANGE_ACCURACY_FIELD_NUMBER: _ClassVar[int]
    CALIBRATION_FIELD_NUMBER: _ClassVar[int]
    BASELINE_LOSS_FIELD_NUMBER: _ClassVar[int]
    examples: int
    loss: float
    prior_loss: float
    normalized_entropy: float
    auc: float
    accuracy: float
    no_change_accuracy: float
    calibration: float
    baseline_loss: float
    def __init__(self, examples: _Optional[int] = ..., loss: _Optional[float] = ..., prior_loss: _Optional[float] = ..., normalized_entropy: _Optional[float] = ..., auc: _Optional[float] = ..., accuracy: _Optional[float] = ..., no_change_accuracy: _Optional[float] = ..., calibration: _Optional[float] = ..., baseline_loss: _Optional[float] = ...) -> None: ...

class Lag(_message.Message):
    __slots__ = ("rows", "seconds")
    ROWS_FIELD_NUMBER: _ClassVar[int]
    SECONDS_FIELD_NUMBER: _ClassVar[int]
    rows: int
    seconds: float
    def __init__(self, rows: _Optional[int] = ..., seconds: _Optional[float] = ...) -> None: ...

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

class PSLoad(_message.Message):
    __slots__ = ("ps", "shards", "rows", "rows_per_second")
    PS_FIELD_NUMBER: _ClassVar[int]
    SHARDS_FIELD_NUMBER: _ClassVar[int]
    ROWS_FIELD_NUMBER: _ClassVar[int]
    ROWS_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
    ps: str
    shards: int
    rows: int
    rows_per_second: float
    def __init__(self, ps: _Optional[str] = ..., shards: _Optional[int] = ..., rows: _Optional[int] = ..., rows_per_second: _Optional[float] = ...) -> None: ...

class ShardLoad(_message.Message):
    __slots__ = ("shard", "owner", "rows", "pulled", "pushed", "rows_per_second")
    SHARD_FIELD_NUMBER: _ClassVar[int]
    OWNER_FIELD_NUMBER: _ClassVar[int]
    ROWS_FIELD_NUMBER: _ClassVar[int]
    PULLED_FIELD_NUMBER: _ClassVar[int]
    PUSHED_FIELD_NUMBER: _ClassVar[int]
    ROWS_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
    shard: int
    owner: str
    rows: int
    pulled: int
    pushed: int
    rows_per_second: float
    def __init__(self, shard: _Optional[int] = ..., owner: _Optional[str] = ..., rows: _Optional[int] = ..., pulled: _Optional[int] = ..., pushed: _Optional[int] = ..., rows_per_second: _Optional[float] = ...) -> None: ...

class Choice(_message.Message):
    __slots__ = ("rows", "columns", "label", "notes")
    ROWS_FIELD_NUMBER: _ClassVar[int]
    COLUMNS_FIELD_NUMBER: _ClassVar[int]
    LABEL_FIELD_NUMBER: _ClassVar[int]
    NOTES_FIELD_NUMBER: _ClassVar[int]
    rows: int
    columns: _containers.RepeatedCompositeFieldContainer[ColumnUse]
    label: str
    notes: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, rows: _Optional[int] = ..., columns: _Optional[_Iterable[_Union[ColumnUse, _Mapping]]] = ..., label: _Optional[str] = ..., notes: _Optional[_Iterable[str]] = ...) -> None: ...

class ColumnUse(_message.Message):
    __slots__ = ("name", "why", "tells")
    NAME_FIELD_NUMBER: _ClassVar[int]
    AS_FIELD_NUMBER: _ClassVar[int]
    WHY_FIELD_NUMBER: _ClassVar[int]
    TELLS_FIELD_NUMBER: _ClassVar[int]
    name: str
    why: str
    tells: float
    def __init__(self, name: _Optional[str] = ..., why: _Optional[str] = ..., tells: _Optional[float] = ..., **kwargs) -> None: ...

class Notice(_message.Message):
    __slots__ = ("kind", "column", "what", "share")
    KIND_FIELD_NUMBER: _ClassVar[int]
    COLUMN_FIELD_NUMBER: _ClassVar[int]
    WHAT_FIELD_NUMBER: _ClassVar[int]
    SHARE_FIELD_NUMBER: _ClassVar[int]
    kind: str
    column: str
    what: str
    share: float
    def __init__(self, kind: _Optional[str] = ..., column: _Optional[str] = ..., what: _Optional[str] = ..., share: _Optional[float] = ...) -> None: ...
