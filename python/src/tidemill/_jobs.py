"""The clients of the Jobs, History and Judge RPC services."""

from __future__ import annotations

import hashlib
import logging
import queue
import re
import threading
from collections.abc import Callable, Iterator
from typing import Any

import grpc
import numpy as np

from . import _rpc
from ._pb import history_pb2, judge_pb2
from ._pb import trainer_pb2 as pb
from .errors import NotReadyError, TidemillError, UnavailableError

PART = 1 << 20  # size of one uploaded piece of a file, in bytes, as the trainer expects it


def method(name: str, request: Any, answer: Any, service: str = "trainer.v1.Jobs") -> tuple[str, Any, Any]:
    return f"/tidemill.{service}/{name}", request.SerializeToString, answer.FromString


SUBMIT = method("Submit", pb.SubmitRequest, pb.Submitted)
NEEDS = method("Needs", pb.NeedsRequest, pb.Needed)
UPLOAD = method("Upload", pb.GraphPiece, pb.Uploaded)
IMPORT = method("Import", pb.ImportRequest, pb.Imported)
PREVIEW_IMPORT = method("PreviewImport", pb.ImportRequest, pb.ImportPreview)
LIST = method("List", pb.ListRequest, pb.JobList)
GET = method("Get", pb.JobRequest, pb.Job)
WATCH = method("Watch", pb.JobRequest, pb.Job)
SPEC = method("Spec", pb.JobRequest, pb.JobSpec)
PAUSE = method("Pause", pb.Order, pb.Job)
RESUME = method("Resume", pb.ResumeOrder, pb.Job)
STOP = method("Stop", pb.StopOrder, pb.Job)
DELETE = method("Delete", pb.DeleteOrder, pb.Deletion)
SAVEPOINT = method("Savepoint", pb.SavepointOrder, pb.Savepointed)
SAVEPOINTS = method("Savepoints", pb.JobRequest, pb.SavepointList)
DELETE_SAVEPOINT = method("DeleteSavepoint", pb.SavepointOrder, pb.SavepointRecord)
MEMBERS = method("Members", pb.MembersRequest, pb.MemberList)
RIVALS = method("Rivals", history_pb2.ModelRequest, history_pb2.ContenderList, "history.v1.History")
JUDGE = "judge.v1.Judge"
VERSIONS = method("Versions", judge_pb2.VersionsRequest, judge_pb2.VersionsReply, JUDGE)
EXPLAIN = method("Explain", judge_pb2.ExplainRequest, judge_pb2.Explanation, JUDGE)
PROMOTE = method("Promote", judge_pb2.Order, judge_pb2.Champion, JUDGE)
ROLLBACK = method("Rollback", judge_pb2.Order, judge_pb2.Champion, JUDGE)
LABEL = method("Label", judge_pb2.LabelOrder, judge_pb2.Labels, JUDGE)


def plain(m: Any) -> dict[str, Any]:
    """Converts a protobuf message to a dict like the command line's JSON. Unset optional fields are omitted."""
    out: dict[str, Any] = {}
    for f in m.DESCRIPTOR.fields:
        value = getattr(m, f.name)
        if f.message_type is not None and f.message_type.GetOptions().map_entry:
            out[f.name] = dict(sorted(value.items()))
        elif f.message_type is not None and f.message_type.full_name == "google.protobuf.Timestamp":
            out[f.name] = value.ToJsonString() if m.HasField(f.name) else ""
        elif f.type == f.TYPE_FLOAT and hasattr(value, "append"):
            out[f.name] = [float(str(np.float32(v))) for v in value]  # 0.1, not 0.10000000149
        elif hasattr(value, "append") or hasattr(value, "add"):
            out[f.name] = [plain(v) for v in value] if f.message_type is not None else list(value)
        elif not f.has_presence or m.HasField(f.name):
            out[f.name] = plain(value) if f.message_type is not None else value
    return out


class Jobs:
    """Manages a cluster's jobs and versions through any of its nodes. Results are dicts, as `plain` returns them."""

    def __init__(self, line: Callable[[], _rpc.Line], by: Callable[[], str]) -> None:
        self.line, self.by = line, by

    def call(self, m: tuple[str, Any, Any], request: Any, unlimited: bool = False) -> dict[str, Any]:
        return plain(self.line().call(m, request, unlimited=unlimited))

    def submit(
        self, yaml: str, file: str, until_end: bool, graph: str, start_from: str, yes: bool, files: dict[str, str], rival_of: str
    ) -> str:
        """Starts a job, logs the server's notes on it, and returns its name."""
        request = pb.SubmitRequest(
            yaml=yaml.encode(),
            file=file,
            until_end=until_end,
            graph=graph,
            files=files,
            rival_of=rival_of,
            yes=yes,
            by=self.by(),
        )
        setattr(request, "from", start_from)  # the field's name is a keyword
        # A model with late labels and an end starts only once its pipe has written all rows, which can take any time.
        answer = self.call(SUBMIT, request, unlimited=re.search(r"\bexists\s*\(", yaml, re.IGNORECASE) is not None)
        for note in answer.get("notes") or ():
            logging.getLogger("tidemill").warning("note: %s", note)
        return str(answer["job"]["job"])

    def rivals(self, model: str) -> list[dict[str, Any]]:
        """Returns a model's contenders."""
        return list(self.call(RIVALS, history_pb2.ModelRequest(model=model))["contenders"])

    def needs(self, yaml: str, file: str) -> dict[str, Any]:
        """Returns the files that a spec refers to, which must be uploaded with it."""
        return self.call(NEEDS, pb.NeedsRequest(yaml=yaml.encode(), file=file))

    def upload(self, data: bytes, file: str) -> str:
        """Uploads a graph or model file unless the cluster has it, and returns the SHA-256 by which requests name it."""
        graph = hashlib.sha256(data).hexdigest()

        def pieces() -> Iterator[Any]:
            yield pb.GraphPiece(graph=graph, file=file, size=len(data))
            for at in range(0, len(data), PART):
                yield pb.GraphPiece(data=data[at : at + PART])

        self.line().send(UPLOAD, pieces)
        return graph

    def preview_import(self, fields: dict[str, Any], rows_of: str = "") -> pb.ImportPreview:
        """Matches an import's inputs to topic columns. The result includes sample rows if `rows_of` names the model's topic."""
        preview: pb.ImportPreview = self.line().call(PREVIEW_IMPORT, pb.ImportRequest(**fields, rows_of=rows_of))
        return preview

    def import_model(self, fields: dict[str, Any]) -> dict[str, Any]:
        """Creates a version from an uploaded file. `fields` are the fields of an ImportRequest."""
        return self.call(IMPORT, pb.ImportRequest(**fields, by=self.by()))

    def jobs(self) -> list[dict[str, Any]]:
        """Returns the status of every job."""
        return list(self.call(LIST, pb.ListRequest())["jobs"])

    def get(self, job: str) -> dict[str, Any]:
        """Returns a job's status."""
        return self.call(GET, pb.JobRequest(job=job))

    def watch(self, job: str) -> News:
        """Returns a subscription to changes of a job's status."""
        return News(self, job)

    def spec(self, job: str) -> str:
        """Returns a job's spec as YAML, with all defaults and automatic choices filled in."""
        return str(self.call(SPEC, pb.JobRequest(job=job))["yaml"])

    def pause(self, job: str) -> dict[str, Any]:
        return self.call(PAUSE, pb.Order(job=job, by=self.by()))

    def resume(self, job: str, max_bad_rows: str) -> dict[str, Any]:
        return self.call(RESUME, pb.ResumeOrder(job=job, by=self.by(), max_bad_rows=max_bad_rows))

    def stop(self, job: str, cancel: bool) -> dict[str, Any]:
        """Ends a job. It takes a final snapshot unless `cancel` is set."""
        return self.call(STOP, pb.StopOrder(job=job, by=self.by(), cancel=cancel))

    def delete(self, kind: str, name: str) -> dict[str, Any]:
        """Deletes a job or a model, and returns a summary of the deleted data."""
        return self.call(DELETE, pb.DeleteOrder(name=name, kind=kind, by=self.by()))

    def savepoint(self, job: str, label: str, why: str) -> dict[str, Any]:
        """Takes a savepoint. Returns the job's status, with the savepoint's record under the key "savepoint"."""
        out = self.call(SAVEPOINT, pb.SavepointOrder(job=job, by=self.by(), label=label, why=why))
        return dict(out["job"], savepoint=out["savepoint"])

    def savepoints(self, job: str) -> list[dict[str, Any]]:
        return list(self.call(SAVEPOINTS, pb.JobRequest(job=job))["savepoints"])

    def delete_savepoint(self, job: str, label: str) -> None:
        self.call(DELETE_SAVEPOINT, pb.SavepointOrder(job=job, by=self.by(), label=label))

    def members(self) -> list[dict[str, Any]]:
        """Returns the processes of the cluster. It waits for a leading trainer."""
        return list(self.call(MEMBERS, pb.MembersRequest())["members"])

    def versions(self, model: str, evidence: bool) -> list[dict[str, Any]]:
        return list(self.call(VERSIONS, judge_pb2.VersionsRequest(model=model, evidence=evidence))["versions"])

    def explain(self, model: str, version: int) -> dict[str, Any]:
        """Returns a version's fields, its decisions and its champion record. Version 0 is the serving version."""
        out = self.call(EXPLAIN, judge_pb2.ExplainRequest(model=model, version=version))
        return dict(out.pop("version"), **out)

    def set_champion(self, m: tuple[str, Any, Any], model: str, version: int, why: str) -> dict[str, Any]:
        """Calls PROMOTE or ROLLBACK, and returns the new champion record."""
        return self.call(m, judge_pb2.Order(model=model, version=version, by=self.by(), why=why))

    def label(self, model: str, name: str, version: int, why: str) -> dict[str, int]:
        """Sets a label, or removes it if `version` is 0. Returns the version of each label."""
        order = judge_pb2.LabelOrder(model=model, name=name, version=version, by=self.by(), why=why)
        return dict(self.call(LABEL, order)["versions"])


class News:
    """A subscription to changes of a job's status. Use it in a `with` statement, from one thread."""

    def __init__(self, jobs: Jobs, job: str) -> None:
        self.jobs, self.job = jobs, job
        self.updates: queue.SimpleQueue[dict[str, Any] | TidemillError] = queue.SimpleQueue()
        self.call: Any = None

    def __enter__(self) -> News:
        return self

    def __exit__(self, *_: object) -> None:
        if self.call is not None:
            self.call.cancel()

    def next(self, most: float) -> dict[str, Any] | None:
        """Waits up to `most` seconds for a change. Returns the new status, or None if nothing changed."""
        if self.call is None:
            self.updates = queue.SimpleQueue()
            self.call = self.jobs.line().follow(WATCH, pb.JobRequest(job=self.job))
            threading.Thread(target=pump, args=[self.call, self.jobs.line(), self.updates], daemon=True).start()
        try:
            news = self.updates.get(timeout=max(most, 0.001))
        except queue.Empty:
            return None
        if not isinstance(news, TidemillError):
            return news
        self.call = None  # the next call opens a new stream
        if not isinstance(news, (NotReadyError, UnavailableError)):
            raise news
        return self.jobs.get(self.job)  # waits for a leading trainer, or raises the underlying error


def pump(call: Any, line: _rpc.Line, updates: queue.SimpleQueue[Any]) -> None:
    """Puts each status from a Watch stream into the queue, followed by the error that ended the stream."""
    try:
        for m in call:
            updates.put(plain(m))
        updates.put(UnavailableError(f"the {line.who} at {line.address} has stopped sending status updates"))
    except grpc.RpcError as e:
        updates.put(_rpc.error_of(e, line.who, line.address))
