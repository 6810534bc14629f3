"""A connection to a node, or to a cluster through one."""

from __future__ import annotations

import asyncio
import atexit
import contextlib
import errno
import getpass
import io
import json
import os
import threading
import warnings
import weakref
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import timedelta
from functools import partial
from pathlib import Path
from types import TracebackType
from typing import Any

import nats
import nats.errors
import pyarrow as pa

from . import _rpc
from ._address import TLS, Addresses, announced, resolve, sign_in, stamp
from ._deadline import checked, limited, within
from ._files import JOB_LIMIT, read_whole
from ._graph import graph_of, models_of
from ._jobs import Jobs
from ._loop import Loop
from ._pb import trainer_pb2
from ._stream.append import Appender, as_rows
from ._stream.node import Sending
from ._stream.node import Topics as Hosted
from ._stream.produce import Bar, Produced, Progress, Run, as_input, grouped
from ._stream.topic import Stream as Topics
from .backtests import Backtest, Contenders, backtest
from .columns import Rows
from .contributions import BATCH_ROWS, Contributions
from .errors import DeniedError, InvalidError, MissingError, NotFoundError, NotReadyError, TidemillError, UnavailableError
from .evaluated import Evaluation, Importance, evaluate, importance
from .exported import export
from .imported import Imported, import_model
from .job import Job, JobStatus
from .learned import Learned, learn
from .models import Champion, Contender, Explanation, Version
from .plots import plot
from .predict import Predictions, Predictor, Question
from .remembered import plain, remembered
from .spec import Spec, document

DIAL_TIMEOUT = 10.0  # seconds until a stream that does not answer is given up


def connect(
    url: str | os.PathLike[str] | None = None,
    *,
    stream: str = "",
    serving: str = "",
    tls_ca: str | os.PathLike[str] = "",
    tls_cert: str | os.PathLike[str] = "",
    tls_key: str | os.PathLike[str] = "",
    timeout: float | None = None,
) -> Client:
    """Returns a client of the node at `url`: its data directory on this machine, or the address of
    its RPC port, `HOST:PORT` or `tidemill://HOST:PORT`. Without one it is the node in the default
    data directory, as for the command `tidemill`.

    A data directory says where stream and serving are, also after the node was started again; beside
    an address they are taken to be at the default ports of the same host unless `stream`
    (`nats://HOST:PORT`) and `serving` (`HOST:PORT`) say otherwise. Nothing is dialled before it is
    needed.

    `tls_…` name PEM files: the authority to believe, and the own certificate with its key.

    `timeout` is the number of seconds that each request to the node may take, 120 by default. The `timeout=` of a method
    replaces it, and limits that whole call. Both raise UnavailableError."""
    tls = TLS(os.fspath(tls_ca), os.fspath(tls_cert), os.fspath(tls_key))
    tls.read()
    found = resolve(url, stream, serving)
    file = announced(url)
    # By its full name: the caller may go to another folder.
    again = None
    if file is not None:
        again = Whereabouts(file, stamp(file), partial(resolve, file.parent, stream, serving), not (stream or serving))
    return Client(found, tls, again, through=not stream, timeout=timeout)


@dataclass
class Whereabouts:
    """The file in which a node says where it is, and how to read it."""

    file: Path
    seen: tuple[int, int] | None
    read: Callable[[], Addresses]
    whole: bool
    """Whether all addresses are from there."""


class Client:
    """What `connect` returns. Safe for use by several threads; `close` it, or use it in a `with`."""

    def __init__(
        self,
        addresses: Addresses,
        tls: TLS,
        whereabouts: Whereabouts | None = None,
        through: bool = False,
        *,
        timeout: float | None = None,
    ) -> None:
        self._timeout = checked(timeout)
        self._through = through  # rows go through the node
        self._addresses, self._tls, self._whereabouts = addresses, tls, whereabouts
        self._lock = threading.Lock()
        self._at_exit = False
        self._forget()

    def _forget(self) -> None:
        """Begins without connections. Those there are end when nobody is at them any more."""
        self._pid = os.getpid()
        self._loop = Loop()
        self._node: _rpc.Line | None = None
        self._jobs = Jobs(self._line, self.command, operator)
        self._hosted = Hosted(self._line)
        self._nc: Any = None
        self._topics: Topics | None = None
        self._appender: Appender | None = None
        self._predictor: Predictor | None = None

    @property
    def addresses(self) -> Addresses:
        """Where the node is."""
        with self._lock:
            if self._pid != os.getpid():
                # A fork has none of the threads that its connections need, and may not use gRPC where its parent did: what is
                # the parent's is kept as it is, and rows go to the stream itself.
                self._parents = (self._node, self._hosted, self._predictor)
                self._through = False
                self._lock = threading.Lock()
                self._forget()
            w = self._whereabouts
            if w is not None and (now := stamp(w.file)) != w.seen and now is not None:
                # The node was started again. What cannot be read is being written, or its reader says so later.
                with contextlib.suppress(TidemillError):
                    found = w.read()
                    w.seen = now
                    if found != self._addresses:
                        loop, nc = self._loop, self._nc
                        self._addresses = found
                        self._node = self._appender = self._predictor = self._nc = self._topics = None
                        self._hosted = Hosted(self._line)
                        if nc is not None:
                            loop.start(nc.close())
            return self._addresses

    def __repr__(self) -> str:
        return f"<tidemill client of {self._addresses.source}>"

    def __enter__(self) -> Client:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self.close()

    def close(self) -> None:
        """Ends all connections. The client makes new ones when it is used again."""
        if self._pid != os.getpid():
            return
        if self._nc is not None:
            self._noted()
            self._loop.run(self._nc.close())
        self._hosted.close()
        if self._predictor is not None:
            self._predictor.close()
        if self._node is not None:
            self._node.close()
        self._loop.close()
        self._forget()

    def command(self, verb: str, job: str = "", **args: str) -> Any:
        """Carries out a verb of the trainer, and returns its answer. Further methods give the usual
        ones a form of their own."""
        reply = self._line().call(_rpc.COMMAND, trainer_pb2.CommandRequest(job=job, verb=verb, args=args, by=operator()))
        return json.loads(reply.json) if reply.json else None

    def _line(self) -> _rpc.Line:
        """Returns the connection to the node."""
        address = self.addresses.rpc
        node = self._node
        if node is None:
            node = self._node = _rpc.Line("node", address, self._tls, timeout=self._timeout)
        return node

    @property
    def data_dir(self) -> Path | None:
        """The node's data directory, where the client was made from it."""
        return None if self._whereabouts is None else self._whereabouts.file.parent

    def flags(self) -> list[str]:
        """Returns how the program `tidemill` is told to use the same node."""
        found, w = self.addresses, self._whereabouts
        if not found.stream:
            raise no_stream(found)
        if w is not None and w.whole:
            out = ["--data-dir", str(w.file.parent)]
        else:
            out = ["--server", found.rpc, "--stream-url", found.stream]
        return out + self._tls_flags()

    def _tls_flags(self) -> list[str]:
        names = {"--tls-ca": self._tls.ca, "--tls-cert": self._tls.cert, "--tls-key": self._tls.key}
        return [word for flag, path in names.items() if path for word in (flag, path)]

    # Rows.

    @limited
    def produce(
        self,
        topic: str,
        rows: Any,
        *,
        id: str | None = None,  # noqa: A002 - the command's word
        partitions: int = 0,
        key: str | None = None,
        progress: bool | Callable[[Progress], None] | None = None,
        timeout: float | None = None,
    ) -> Produced:
        """Appends rows to a topic, which is made when there is none. Columns that the topic lacks
        are added to it; one of another type is converted when no value changes by that, and
        refused by name otherwise.

        `rows` is a table (pandas, polars, pyarrow), a dict of columns, a list of dicts, the path of
        a Parquet or Arrow file, or an iterator of tables or of rows, which needs an `id`. Levels of a
        pandas index that have names are columns.

        Run again, it goes on: an input whose rows are there is added no second time, with a warning
        that says how many, and one that was interrupted goes on where it ended. Which input it is says
        `id`, or else a hash of the rows; give an `id` to go on with rows that have grown at their end.
        `tidemill produce` counts Parquet and Arrow files, and `id`s, in the same way. Events, which may
        be equal and count each, are for `append`.

        `key` names a column whose equal values go to one partition; without it rows go to the
        partitions in turn. `partitions` is how many a new topic has. `progress` is a function to
        call after each append, or whether to show a line; by default on a terminal only."""
        source = as_input(rows, id, key)
        run: Sending | Run | None = None
        if self._by_node():
            with self._released():
                run = Sending(self._hosted, topic, source, partitions, key)
        if run is None:
            run = Run(self._loop, self._stream(), topic, source, partitions, key)
        bar = None
        call = progress if callable(progress) else None
        if progress is True or (progress is None and terminal()):
            call = bar = Bar(topic)
        try:
            done = run.run(call)
        finally:
            if bar is not None:
                bar.done()
        for text in done.remarks(id):
            warnings.warn(text, stacklevel=3)  # the caller, beyond @limited
        return done

    @limited
    def append(
        self, topic: str, rows: Any, *, partitions: int = 0, key: str | None = None, timeout: float | None = None
    ) -> Produced:
        """Appends events as they happen: each call adds its rows, also those that are there already.

        `rows` is one row (a dict of values) or what `produce` takes, but for files; of an iterator they
        are appended as it gives them. The topic is made, gets new columns, and has `partitions` and a
        `key` as there. When this returns the rows are stored; after an `UnavailableError` some of them
        may be or not."""
        tables = grouped(iter(rows)) if isinstance(rows, (Iterator, pa.RecordBatchReader)) else iter([as_rows(rows)])
        done = Produced(topic)
        for table in tables:
            done.add(self._append(topic, table, partitions, key))
        return done

    def _append(self, topic: str, table: pa.Table, partitions: int, key: str | None) -> Produced:
        if self._by_node():
            with self._released():
                return self._hosted.append(topic, table, partitions, key)
        stream = self._stream()
        if self._appender is None:
            self._appender = Appender(stream)
        return self._loop.run(self._appender.append(topic, table, partitions, key))

    def _by_node(self) -> bool:
        """Whether rows go through the node, as it is known by now."""
        return bool(self.addresses) and self._through

    @contextlib.contextmanager
    def _released(self) -> Iterator[None]:
        """Remembers that the node is of a release that has no calls for topics: then the stream is spoken to."""
        try:
            yield
        except MissingError:
            self._through = False

    @limited
    def read(self, topic: str, *, timeout: float | None = None) -> pa.Table:
        """Returns the rows that a topic holds, by partition and there in their order: all that were there when it was called."""
        return remembered(self, plain(topic), topic)

    @limited
    def topics(self, *, timeout: float | None = None) -> list[str]:
        """Returns the names of all topics."""
        if self._by_node():
            with self._released():
                return self._hosted.names()
        return self._loop.run(self._stream().names())

    @limited
    def delete_topic(self, topic: str, *, timeout: float | None = None) -> None:
        """Deletes a topic with all its rows, whoever reads it."""
        if self._by_node():
            with self._released():
                self._hosted.delete(topic)
                return
        self._loop.run(self._stream().delete(topic))

    def _stream(self) -> Topics:
        url = self.addresses.stream
        if not url:
            raise no_stream(self.addresses)
        if self._topics is None or self._nc.is_closed:
            w = self._whereabouts
            access = sign_in(w.file.parent) if w is not None and w.whole else {}
            self._nc = self._loop.run(dial(url, self._tls, access))
            self._topics, self._appender = Topics(self._nc, url), None
            if not self._at_exit:
                atexit.register(ended, weakref.ref(self))
                self._at_exit = True
        return self._topics

    def _noted(self) -> None:
        """Waits until the stream knows where its partitions end."""
        if self._topics is not None and self._pid == os.getpid() and not self._nc.is_closed:
            self._loop.run(self._topics.notes.written())

    # Jobs.

    @limited
    def submit(
        self,
        spec: Spec | os.PathLike[str] | None = None,
        *,
        sql: str | None = None,
        until_end: bool = False,
        start_from: str = "",
        yes: bool = False,
        rival_of: str = "",
        timeout: float | None = None,
    ) -> Job:
        """Checks a spec whole, against its topic, and starts the job, which is named as its model.

        The spec is a `JobSpec`, a dict, YAML, a statement in SQL, or the path of a file with one of the
        last two, beside which the files are looked for that it may name (else in the working directory). `sql=` takes a
        statement alone: CREATE MODEL trains a model, INSERT INTO fills a topic, and its job is named as that.
        Everything that is wrong with it is in one InvalidError, whose `problems` name field or line. `until_end` ends the
        job at the end of the topic as it is now. `start_from` is a savepoint (LABEL, JOB/LABEL), a
        snapshot (JOB/NUMBER) or a version (MODEL@V) to begin with; `yes` agrees to the loss of
        what does not carry over. `rival_of` names a model that the job competes with: it serves under
        that name while it is proven better (see `rivals`)."""
        given = sql if spec is None else spec
        if given is None or (spec is not None and sql is not None):
            raise TypeError("submit takes a spec or sql=, one of them")
        spec, file, folder = read_spec(given)
        doc = document(spec, file)
        try:
            graph = graph_of(self._jobs, spec, doc, folder)
            models = models_of(self._jobs, doc, folder)
            name = self._jobs.submit(doc.text, doc.file, until_end, graph, start_from, yes, models, rival_of)
        except InvalidError as e:
            raise e if e.problems else doc.explain(e) from None
        return self.job(name)

    @limited
    def features(self, job: Spec | os.PathLike[str], data: Any, *, timeout: float | None = None) -> pa.Table:
        """Returns rows with the columns that a job remembers beside their own: each row with what was known when it came.

        `job` is what `submit` takes. `data` is a table of rows in their order, the path of a file, or the name of a topic, whose
        rows come by partition."""
        spec, file, _ = read_spec(job)
        return remembered(self, document(spec, file), data)

    @limited
    def backtest(self, jobs: Contenders, data: Any = None, *, timeout: float | None = None, **options: Any) -> Backtest:
        """Is `tidemill.backtest`, where `jobs` may also name jobs of the cluster, and `data` and `labels` its topics. Without
        `data` the jobs' own topic is replayed. The cluster is not changed."""
        return backtest(jobs, data, **{**options, "flags": [*self.flags(), *options.get("flags", ())]})

    def job(self, name: str) -> Job:
        """Returns a job by its name; whether there is one says its first use."""
        return Job(self._jobs, name, self.versions, self.loaded)

    @limited
    def jobs(self, *, timeout: float | None = None) -> list[JobStatus]:
        """Returns how all jobs stand."""
        return [JobStatus.of(o) for o in self._jobs.jobs()]

    @limited
    def delete_job(self, name: str, *, timeout: float | None = None) -> dict[str, Any]:
        """Deletes a job that is over, with its snapshots, savepoints and dead letters, for good; returns what went.

        The model and its versions stay. A job that is not over is refused.
        """
        return self._jobs.delete("job", name)

    @limited
    def delete_model(self, name: str, *, timeout: float | None = None) -> dict[str, Any]:
        """Deletes all versions of a model, for good; returns what went. The job that trains it has to be over.

        Nothing serves the model any more. Versions that are made later go on counting where these ended.
        """
        return self._jobs.delete("model", name)

    # Versions.

    @limited
    def versions(self, model: str, *, evidence: bool = False, timeout: float | None = None) -> list[Version]:
        """Returns a model's versions with the last decision on each, oldest first."""
        return [Version.of(o) for o in self.command("versions", model=model, evidence=str(evidence).lower())]

    @limited
    def rivals(self, model: str, *, timeout: float | None = None) -> list[Contender]:
        """Returns a model's job, its rivals, its imports and its labelled versions, each with its quality on the newest rows."""
        return [Contender.of(o) for o in self.command("rivals", model=model)]

    @limited
    def explain(self, model: str, version: int | None = None, *, timeout: float | None = None) -> Explanation:
        """Says why a version, by default the one that serves, is or is not live."""
        return Explanation.of(self.command("explain", model=model, version=digits(version)))

    @limited
    def promote(self, model: str, version: int, *, why: str, timeout: float | None = None) -> Champion:
        """Makes a version serve, whatever the gate said of it. Who did it and why is kept."""
        return self._by_hand("promote", model, version, why)

    @limited
    def rollback(self, model: str, version: int | None = None, *, why: str, timeout: float | None = None) -> Champion:
        """Makes an earlier version serve again: the one that served before, or the one given."""
        return self._by_hand("rollback", model, version, why)

    def _by_hand(self, verb: str, model: str, version: int | None, why: str) -> Champion:
        if not why.strip():
            raise InvalidError("why is missing (say why; it is kept with the record)")
        return Champion.of(self.command(verb, model=model, version=digits(version), why=why))

    @limited
    def label(self, model: str, name: str, version: int | None, *, why: str = "", timeout: float | None = None) -> dict[str, int]:
        """Gives a version a name that requests may ask for, or with None takes the name away, and returns
        the versions with names."""
        return dict(self.command("label", model=model, name=name, version=digits(version), why=why))

    # A model from a table.

    @limited
    def learn(
        self,
        data: Any,
        *,
        label: str,
        model: str = "",
        task: str = "",
        ignore: Sequence[str] = (),
        seed: int = 1,
        progress: bool | None = None,
        delay: str | timedelta | None = None,
        timeout: float | None = None,
    ) -> Learned:
        """Learns to predict the column `label` of a table, serves the model and returns it, with how
        well it does beside a constant. What each column is, and how it is learned, is chosen from the
        data; the answer's `spec` has all choices.

        `data` is what `produce` takes, but for iterators, or the path of a file that `tidemill produce`
        reads, CSV too. The same table again gives the same model at once. `model` is its name, by which
        a table that has grown goes on learning; `task` is binary, regression or multiclass where the
        label does not say; `ignore` names columns to leave out, such as one that is known only after the
        label. A table without times that is sorted by its label is shuffled, by `seed`.

        `delay` is how late labels will arrive: a timedelta, or text such as "7d", "50 rows" or "0". The default,
        "forever", trains a model that answers without learning further labels."""
        return learn(self, data, label, model, task, ignore, seed, progress, delay=delay)

    @limited
    def import_model(
        self,
        model: str,
        source: Any,
        *,
        columns: Sequence[str] = (),
        positive: str = "",
        topic: str = "",
        label: str = "",
        unseen_from: str = "",
        check: bool = True,
        classes: Sequence[str] = (),
        scale: str = "",
        missing: float | None = None,
        codes: bool = False,
        categorical: Sequence[str] = (),
        timeout: float | None = None,
    ) -> Imported:
        """Makes a version of `model` of what another library trained, and has it compared with what serves: it
        takes over where it proves better. `source` is a file (ONNX, LightGBM's text, XGBoost's JSON or UBJSON), or
        a fitted model of LightGBM, XGBoost, CatBoost or scikit-learn.

        `columns` are those that it reads, in order, where the file does not name them. `positive` is its class that
        the label's positive one is, where both have names of their own. `topic` and `label` begin a new model.
        `unseen_from` is a time from which on no row was used to train it, such as 2026-12-01T00:00:00Z; else now.

        A fitted model predicts some hundred of the topic's rows, and is refused if Tidemill's answers differ.
        `check=False` skips that. `classes` to `categorical` give facts that a file lacks, like the flags of `tidemill import`."""
        facts = {"classes": classes, "scale": scale, "missing": missing, "codes": codes, "categorical": categorical}
        return import_model(self._jobs, model, source, columns, positive, topic, label, unseen_from, check=check, **facts)

    # Predictions.

    @limited
    def export(
        self,
        model: str,
        path: str | os.PathLike[str],
        *,
        version: int | str | None = None,
        probes: bool = True,
        store: str = "",
        timeout: float | None = None,
    ) -> int:
        """Writes a version, by default the serving one, to a file for `tidemill.load`, and returns its number. The file contains
        up to 16 rows of the topic unless `probes` is false. `store` is the object store's URL, if the node does not host it."""
        return export(self, model, path, version, probes, store)

    @limited
    def evaluate(
        self,
        model: str,
        data: Any,
        *,
        version: int | str | None = None,
        by: str | None = None,
        bins: int | None = None,
        label: str | None = None,
        precision: float | None = None,
        recall: float | None = None,
        share: float | None = None,
        timeout: float | None = None,
    ) -> Evaluation:
        """Replays labelled rows in order, and measures one stored version's predictions as scikit-learn does: log loss,
        AUC and average precision, or the errors of a regression. `data` is a table, the path of a file, or a topic, of
        which only the rows count that the version was not trained on. `version` may be any retained one.

        `label` names the label's column if it differs from the job's. `by` names a column: `figures["slices"]` then has
        the metrics for each of its values, or for `bins` ranges of its numbers, and `group_auc` is their mean AUC.
        `precision`, `recall` and `share` (of the rows to flag) each ask for a threshold, which the answer has in `chosen`."""
        return evaluate(self, model, data, version, by, bins=bins, label=label, precision=precision, recall=recall, share=share)

    @limited
    def importance(
        self, model: str, data: Any, *, version: int | str | None = None, label: str | None = None, timeout: float | None = None
    ) -> Importance:
        """Measures by how much the loss grows when the values of each column are shuffled among labelled rows, a random sample of
        `data`, which is as for `evaluate`: rows that the version has learned make columns look better than they are."""
        return importance(self, model, data, version, label=label)

    @limited
    def plot(
        self,
        model: str,
        data: Any = None,
        *,
        version: int | str | None = None,
        label: str | None = None,
        timeout: float | None = None,
    ) -> dict[str, Any]:
        """Draws how a model has done so far, as the node's page does: loss over time, calibration, lag and freshness. With
        labelled rows, `data` as for `evaluate`, also calibration, curves and the importance of columns. Returns matplotlib's
        axes by the name of the chart; `axes["loss"].figure.savefig("loss.png")` keeps the picture."""
        return plot(self, model, data, version, label=label)

    @limited
    def predict(
        self,
        model: str,
        rows: Rows,
        *,
        version: int | str | None = None,
        batch_rows: int = 256,
        explain: bool = False,
        context: Mapping[str, Any] | None = None,
        timeout: float | None = None,
    ) -> Predictions:
        """Asks for predictions on rows with the stream's own columns, or on one row, a dict of values;
        columns that the model does not want are left out. A two-dimensional numpy array has the model's columns in its order
        (`inputs`). All of one call are by one version: the one given, by its number or a label, or the one that serves.
        `batch_rows` is how many rows one request carries; a model may allow fewer than 1024. With `explain` the answer's
        `made` has the columns that the model made of each row, such as how often a card paid within the hour. `context` has
        the columns that all rows share, such as the user for whom the rows are candidates; it is sent once per request."""
        return self._serving().ask(Question(model, version, rows, batch_rows, explain, context=context))

    @limited
    def contributions(
        self, model: str, rows: Rows, *, version: int | str | None = None, words: bool = False, timeout: float | None = None
    ) -> Contributions:
        """Says what each column adds to the predictions on rows, which are as for `predict`: Shapley values, which take as long
        as thousands of predictions a row. With `words`, the answer also has the contribution of each word of a text."""
        answer = self._serving().ask(Question(model, version, rows, BATCH_ROWS, contributions=True, words=words)).contributions
        assert answer is not None
        return answer

    async def predict_async(
        self,
        model: str,
        rows: Rows,
        *,
        version: int | str | None = None,
        batch_rows: int = 256,
        explain: bool = False,
        context: Mapping[str, Any] | None = None,
        timeout: float | None = None,
    ) -> Predictions:
        """Is `predict` for the caller's event loop."""
        with within(timeout):
            return await self._serving().ask_async(Question(model, version, rows, batch_rows, explain, context=context))

    @limited
    def inputs(self, model: str, version: int | None = None, *, timeout: float | None = None) -> dict[str, str]:
        """Returns the columns that a model wants, in its order, with their datatypes."""
        return {i.name: i.datatype for i in self._serving().inputs(model, version).inputs}

    def loaded(self, model: str, version: int) -> bool:
        """Whether serving has a version loaded; also where there is no serving to ask."""
        try:
            return str(version) in self._serving().inputs(model, None).versions
        except (NotFoundError, NotReadyError):
            return False
        except (InvalidError, UnavailableError, DeniedError):
            return True

    def _serving(self) -> Predictor:
        address = self.addresses.serving
        if not address:
            raise InvalidError(f"the node of {self.addresses.source} does not serve (name one that does by serving=…)")
        predictor = self._predictor
        if predictor is None:
            predictor = self._predictor = Predictor(address, self._tls, timeout=self._timeout)
        return predictor


def no_stream(found: Addresses) -> InvalidError:
    return InvalidError(
        f"the node of {found.source} offers no stream to others (start it without --stream-listen -, or give stream=…)"
    )


def ended(client: weakref.ref[Client]) -> None:
    """Is run when the process ends."""
    c = client()
    if c is not None:
        with contextlib.suppress(Exception):
            c._noted()


def operator() -> str:
    """Returns who gives commands, for records of what was done by hand."""
    try:
        return getpass.getuser()
    except (OSError, KeyError, ImportError):
        return "python"


def digits(version: int | None) -> str:
    if version is None:
        return ""
    if isinstance(version, bool) or not isinstance(version, int) or version < 1:
        raise InvalidError(f"version {version!r} (give a number from 1 on)")
    return str(version)


def read_spec(spec: Spec | os.PathLike[str]) -> tuple[Spec, str, Path]:
    """Returns a spec with the name of its file, and the folder that this is in."""
    if isinstance(spec, os.PathLike) or (isinstance(spec, str) and looks_like_path(spec)):
        path = Path(spec)
        try:
            text = io.TextIOWrapper(io.BytesIO(read_whole(path, JOB_LIMIT)), encoding="utf-8").read()
            return text, path.name, path.parent
        except UnicodeDecodeError as e:
            raise InvalidError(f"{path.name} is not text in UTF-8 (give a job in YAML or SQL)") from e
        except OSError as e:
            if e.errno == errno.EFBIG:
                raise InvalidError(f"{path.name}: {e.strerror} (give a job in YAML or SQL)") from e
            raise NotFoundError(f"{path.name}: {e.strerror}") from e
    return spec, "spec", Path()


def looks_like_path(text: str) -> bool:
    return "\n" not in text and text.endswith((".yaml", ".yml", ".sql"))


def terminal() -> bool:
    import sys

    return sys.stderr is not None and sys.stderr.isatty()


async def dial(url: str, tls: TLS, access: dict[str, str]) -> Any:
    """Connects to the stream. A loss later on is mended by itself."""
    nc = nats.NATS()
    told: list[Exception] = []

    async def note(e: Exception) -> None:
        told.append(e)
        del told[:-8]

    try:
        await asyncio.wait_for(
            nc.connect(
                servers=[u.strip() for u in url.split(",")],
                name="tidemill-python",
                connect_timeout=5,
                reconnect_time_wait=0.25,
                max_reconnect_attempts=2,
                allow_reconnect=False,
                error_cb=note,
                tls=tls.context() if tls else None,
                **access,
            ),
            DIAL_TIMEOUT,
        )
    except (OSError, nats.errors.Error, asyncio.TimeoutError) as e:
        with contextlib.suppress(Exception):  # versions of the library differ in what a half-open one raises
            await asyncio.wait_for(nc.close(), 1.0)
        text = next((str(t) for t in reversed([e, *told]) if str(t)), type(e).__name__)
        low = text.lower()
        if "authorization" in low:
            raise DeniedError(
                "the stream does not let this certificate or these credentials in; a node's own stream needs the role admin, "
                f"and its log says more: {text}"
            ) from e
        if tls or any(w in low for w in ("tls", "ssl", "certificate", "secure", "eof")):
            raise UnavailableError(f"the stream at {url} cannot be talked to: {text}; check tls_ca, tls_cert and tls_key") from e
        raise UnavailableError(
            f"no stream answers at {url}; start a node with `tidemill start`, or connect to another address"
        ) from e
    nc.options |= {"allow_reconnect": True, "max_reconnect_attempts": -1}
    return nc
