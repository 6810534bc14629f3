"""The client of the Jobs RPC service.

Nodes of the first release lack that service. For them, each call falls back to the equivalent trainer command.
"""

from __future__ import annotations

import hashlib
import logging
import queue
import re
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

import grpc

from . import _rpc
from ._pb import history_pb2
from ._pb import trainer_pb2 as pb
from .errors import ConflictError, InvalidError, MissingError, NotReadyError, TidemillError, UnavailableError

PART = 1 << 20  # size of one uploaded piece of a file, in bytes, as the trainer expects it
POLL_INTERVAL = 0.25  # seconds between status requests to a node that lacks the Watch call


def method(name: str, request: Any, answer: Any) -> tuple[str, Any, Any]:
    return f"/tidemill.trainer.v1.Jobs/{name}", request.SerializeToString, answer.FromString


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
RIVALS = ("/tidemill.history.v1.History/Rivals", history_pb2.ModelRequest.SerializeToString, history_pb2.ContenderList.FromString)


def plain(m: Any) -> dict[str, Any]:
    """Converts a protobuf message to a dict like the JSON replies of commands. Unset optional fields are omitted."""
    out: dict[str, Any] = {}
    for f in m.DESCRIPTOR.fields:
        value = getattr(m, f.name)
        if f.message_type is not None and f.message_type.GetOptions().map_entry:
            out[f.name] = dict(value)
        elif hasattr(value, "append") or hasattr(value, "add"):
            out[f.name] = [plain(v) for v in value] if f.message_type is not None else list(value)
        elif not f.has_presence or m.HasField(f.name):
            out[f.name] = plain(value) if f.message_type is not None else value
    return out


class Jobs:
    """Manages a cluster's jobs through any of its nodes. Results have the form of the JSON replies of commands."""

    def __init__(self, line: Callable[[], _rpc.Line], command: Callable[..., Any], by: Callable[[], str]) -> None:
        self.line, self.command, self.by = line, command, by
        self.old = False
        """Whether the node is of the first release, which lacks the Jobs service."""

    def call(self, m: tuple[str, Any, Any], request: Any, verb: str, **args: str) -> Any:
        """Calls method `m`. If the node lacks it, runs the equivalent command `verb` with `args` instead."""
        # A model with late labels and an end starts only once its pipe has written all rows, which can take any time.
        unlimited = m is SUBMIT and re.search(r"\bexists\s*\(", args["yaml"], re.IGNORECASE) is not None
        if not self.old:
            try:
                return plain(self.line().call(m, request, unlimited=unlimited))
            except MissingError:
                self.old = True
        return self.command(verb, **args)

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
        flags = {"from": start_from, "until_end": str(until_end).lower(), "yes": str(yes).lower()}
        answer = self.call(SUBMIT, request, "submit", yaml=yaml, file=file, graph=graph, rival_of=rival_of, **flags)
        for note in answer.get("notes") or ():
            logging.getLogger("tidemill").warning("note: %s", note)
        name = answer["job"]
        return str(name["job"] if isinstance(name, dict) else name)

    def rivals(self, model: str) -> list[dict[str, Any]]:
        """Returns a model's contenders."""
        try:
            return list(plain(self.line().call(RIVALS, history_pb2.ModelRequest(model=model)))["contenders"])
        except MissingError:  # the node may still have the Jobs service, so `old` stays unchanged
            return list(self.command("rivals", model=model))

    def needs(self, yaml: str, file: str) -> dict[str, Any]:
        """Returns the files that a spec refers to, which must be uploaded with it."""
        return dict(self.call(NEEDS, pb.NeedsRequest(yaml=yaml.encode(), file=file), "needs", yaml=yaml, file=file))

    def upload(self, data: bytes, file: str) -> str:
        """Uploads a graph or model file unless the cluster has it, and returns the SHA-256 by which requests name it."""
        graph = hashlib.sha256(data).hexdigest()
        if not self.old:

            def pieces() -> Iterator[Any]:
                yield pb.GraphPiece(graph=graph, file=file, size=len(data))
                for at in range(0, len(data), PART):
                    yield pb.GraphPiece(data=data[at : at + PART])

            try:
                self.line().send(UPLOAD, pieces)
                return graph
            except MissingError:
                self.old = True
        return upload_parts(self.command, graph, data, file)

    def preview_import(self, fields: dict[str, Any], rows_of: str = "") -> pb.ImportPreview:
        """Matches an import's inputs to topic columns. The result includes sample rows if `rows_of` names the model's topic."""
        preview: pb.ImportPreview = self.line().call(PREVIEW_IMPORT, pb.ImportRequest(**fields, rows_of=rows_of))
        return preview

    def import_model(self, fields: dict[str, Any]) -> dict[str, Any]:
        """Creates a version from an uploaded file. `fields` are the fields of an ImportRequest."""
        request = pb.ImportRequest(**fields, by=self.by())
        try:
            return plain(self.line().call(IMPORT, request))
        except MissingError as e:
            raise InvalidError("the leading trainer runs an older release, which cannot import models (upgrade it)") from e

    def jobs(self) -> list[dict[str, Any]]:
        """Returns the status of every job."""
        all_ = self.call(LIST, pb.ListRequest(), "jobs")
        return list(all_["jobs"] if isinstance(all_, dict) else all_ or [])

    def get(self, job: str) -> dict[str, Any]:
        """Returns a job's status."""
        return dict(self.call(GET, pb.JobRequest(job=job), "job", job=job))

    def watch(self, job: str) -> News:
        """Returns a subscription to changes of a job's status."""
        return News(self, job)

    def spec(self, job: str) -> str:
        """Returns a job's spec as YAML, with all defaults and automatic choices filled in."""
        text = self.call(SPEC, pb.JobRequest(job=job), "spec", job=job)
        return str(text["yaml"] if isinstance(text, dict) else text)

    def pause(self, job: str) -> dict[str, Any]:
        return dict(self.call(PAUSE, pb.Order(job=job, by=self.by()), "pause", job=job))

    def resume(self, job: str, max_bad_rows: str) -> dict[str, Any]:
        request = pb.ResumeOrder(job=job, by=self.by(), max_bad_rows=max_bad_rows)
        return dict(self.call(RESUME, request, "resume", job=job, max_bad_rows=max_bad_rows))

    def stop(self, job: str, cancel: bool) -> dict[str, Any]:
        """Ends a job. It takes a final snapshot unless `cancel` is set."""
        return dict(
            self.call(STOP, pb.StopOrder(job=job, by=self.by(), cancel=cancel), "cancel" if cancel else "finish", job=job)
        )

    def delete(self, kind: str, name: str) -> dict[str, Any]:
        """Deletes a job or a model, and returns a summary of the deleted data."""
        return dict(self.call(DELETE, pb.DeleteOrder(name=name, kind=kind, by=self.by()), "delete", job=name, kind=kind))

    def savepoint(self, job: str, label: str, why: str) -> dict[str, Any]:
        """Takes a savepoint. Returns the job's status, with the savepoint's record under the key "savepoint"."""
        request = pb.SavepointOrder(job=job, by=self.by(), label=label, why=why)
        out = dict(self.call(SAVEPOINT, request, "savepoint", job=job, label=label, why=why))
        return out["job"] | {"savepoint": out["savepoint"]} if isinstance(out["job"], dict) else out

    def savepoints(self, job: str) -> list[dict[str, Any]]:
        all_ = self.call(SAVEPOINTS, pb.JobRequest(job=job), "savepoints", job=job)
        return list(all_["savepoints"] if isinstance(all_, dict) else all_ or [])

    def delete_savepoint(self, job: str, label: str) -> None:
        self.call(
            DELETE_SAVEPOINT, pb.SavepointOrder(job=job, by=self.by(), label=label), "delete-savepoint", job=job, label=label
        )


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
        if self.jobs.old:
            time.sleep(min(most, POLL_INTERVAL))
            return self.jobs.get(self.job)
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
        if isinstance(news, MissingError):
            self.jobs.old = True
        elif not isinstance(news, (NotReadyError, UnavailableError)):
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


def upload_parts(command: Callable[..., Any], graph: str, data: bytes, file: str) -> str:
    """Uploads a graph file through trainer commands. Commands carry only text, so the pieces are sent as base64."""
    import base64

    if command("upload", graph=graph)["done"]:
        return graph
    parts = max(1, -(-len(data) // PART))
    for _ in range(4):
        try:
            for k in range(parts):
                piece = base64.b64encode(data[k * PART : (k + 1) * PART]).decode()
                if command("upload", graph=graph, file=file, part=str(k), parts=str(parts), data=piece)["done"]:
                    return graph
        except ConflictError:  # a new trainer has become leader and lacks the earlier pieces
            continue
    raise UnavailableError(f"graph file {file} was uploaded, but the trainer does not have it (try again)")
