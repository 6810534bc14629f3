from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class ListRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class TopicList(_message.Message):
    __slots__ = ("topics",)
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    topics: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, topics: _Optional[_Iterable[str]] = ...) -> None: ...

class TopicRequest(_message.Message):
    __slots__ = ("topic",)
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    topic: str
    def __init__(self, topic: _Optional[str] = ...) -> None: ...

class Topic(_message.Message):
    __slots__ = ("topic", "partitions", "identity", "schema", "first", "next", "former")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    IDENTITY_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_FIELD_NUMBER: _ClassVar[int]
    FIRST_FIELD_NUMBER: _ClassVar[int]
    NEXT_FIELD_NUMBER: _ClassVar[int]
    FORMER_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partitions: int
    identity: str
    schema: bytes
    first: _containers.RepeatedScalarFieldContainer[int]
    next: _containers.RepeatedScalarFieldContainer[int]
    former: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, topic: _Optional[str] = ..., partitions: _Optional[int] = ..., identity: _Optional[str] = ..., schema: _Optional[bytes] = ..., first: _Optional[_Iterable[int]] = ..., next: _Optional[_Iterable[int]] = ..., former: _Optional[_Iterable[int]] = ...) -> None: ...

class Deleted(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class Settings(_message.Message):
    __slots__ = ("topic", "partitions", "retention")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    RETENTION_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partitions: int
    retention: Retention
    def __init__(self, topic: _Optional[str] = ..., partitions: _Optional[int] = ..., retention: _Optional[_Union[Retention, _Mapping]] = ...) -> None: ...

class Retention(_message.Message):
    __slots__ = ("age_ns", "bytes", "room")
    AGE_NS_FIELD_NUMBER: _ClassVar[int]
    BYTES_FIELD_NUMBER: _ClassVar[int]
    ROOM_FIELD_NUMBER: _ClassVar[int]
    age_ns: int
    bytes: int
    room: bool
    def __init__(self, age_ns: _Optional[int] = ..., bytes: _Optional[int] = ..., room: bool = ...) -> None: ...

class Configured(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class Input(_message.Message):
    __slots__ = ("topic", "partitions", "key", "id", "former")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    FORMER_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partitions: int
    key: str
    id: str
    former: str
    def __init__(self, topic: _Optional[str] = ..., partitions: _Optional[int] = ..., key: _Optional[str] = ..., id: _Optional[str] = ..., former: _Optional[str] = ...) -> None: ...

class Rows(_message.Message):
    __slots__ = ("input", "rows")
    INPUT_FIELD_NUMBER: _ClassVar[int]
    ROWS_FIELD_NUMBER: _ClassVar[int]
    input: Input
    rows: bytes
    def __init__(self, input: _Optional[_Union[Input, _Mapping]] = ..., rows: _Optional[bytes] = ...) -> None: ...

class Stored(_message.Message):
    __slots__ = ("rows", "skipped", "appends", "next")
    ROWS_FIELD_NUMBER: _ClassVar[int]
    SKIPPED_FIELD_NUMBER: _ClassVar[int]
    APPENDS_FIELD_NUMBER: _ClassVar[int]
    NEXT_FIELD_NUMBER: _ClassVar[int]
    rows: int
    skipped: int
    appends: int
    next: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, rows: _Optional[int] = ..., skipped: _Optional[int] = ..., appends: _Optional[int] = ..., next: _Optional[_Iterable[int]] = ...) -> None: ...

class Shape(_message.Message):
    __slots__ = ("topic", "partitions", "schema")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partitions: int
    schema: bytes
    def __init__(self, topic: _Optional[str] = ..., partitions: _Optional[int] = ..., schema: _Optional[bytes] = ...) -> None: ...

class Shaped(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class Batch(_message.Message):
    __slots__ = ("topic", "partition", "key", "rows", "write")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    ROWS_FIELD_NUMBER: _ClassVar[int]
    WRITE_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    key: str
    rows: bytes
    write: str
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., key: _Optional[str] = ..., rows: _Optional[bytes] = ..., write: _Optional[str] = ...) -> None: ...

class Appended(_message.Message):
    __slots__ = ("first", "next")
    FIRST_FIELD_NUMBER: _ClassVar[int]
    NEXT_FIELD_NUMBER: _ClassVar[int]
    first: int
    next: int
    def __init__(self, first: _Optional[int] = ..., next: _Optional[int] = ...) -> None: ...

class KeyRequest(_message.Message):
    __slots__ = ("topic", "partition", "prefix")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    PREFIX_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    prefix: str
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., prefix: _Optional[str] = ...) -> None: ...

class Key(_message.Message):
    __slots__ = ("key",)
    KEY_FIELD_NUMBER: _ClassVar[int]
    key: str
    def __init__(self, key: _Optional[str] = ...) -> None: ...

class RefusalsRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class RefusalList(_message.Message):
    __slots__ = ("refusals",)
    REFUSALS_FIELD_NUMBER: _ClassVar[int]
    refusals: _containers.RepeatedCompositeFieldContainer[Refusal]
    def __init__(self, refusals: _Optional[_Iterable[_Union[Refusal, _Mapping]]] = ...) -> None: ...

class Refusal(_message.Message):
    __slots__ = ("topic", "cause", "appends", "rows", "last_unix_ns", "reason")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    APPENDS_FIELD_NUMBER: _ClassVar[int]
    ROWS_FIELD_NUMBER: _ClassVar[int]
    LAST_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    topic: str
    cause: str
    appends: int
    rows: int
    last_unix_ns: int
    reason: str
    def __init__(self, topic: _Optional[str] = ..., cause: _Optional[str] = ..., appends: _Optional[int] = ..., rows: _Optional[int] = ..., last_unix_ns: _Optional[int] = ..., reason: _Optional[str] = ...) -> None: ...
