"""The client, which connects to a node and through it to the node's cluster."""

# The package uses only documented interfaces: the node's typed calls, the Open Inference Protocol and snapshot files. It normally
# appends rows through a node's typed call. Where that is not possible, it writes stream messages directly. local, learn, evaluate
# and similar calls run the binary.
#
#   - Specs are validated by the server alone, because two validators would diverge. A dict or dataclass is sent as YAML with one
#     value per line, so that an error's line maps back to a field such as features[2].clip.
#   - Generated code uses a private descriptor pool, because Triton's and KServe's clients register the same names in the default
#     one. It has no service stubs, which refuse to load with an older grpcio.
#   - Dependencies are grpcio, protobuf, pyarrow, nats-py, numpy and xxhash. XXH3 in plain Python takes seconds per message, and a
#     numpy version would be a second implementation to maintain.
#   - A local node runs under a shell that stops it when its standard input closes, so it ends even if Python is killed. Linux's
#     parent-death signal is unsuitable: it fires when the starting thread ends, and that may be a short-lived thread of a pool.
#   - scikit-learn estimators have no training path of their own. fit is a bounded job with the gate off, since the caller's
#     cross-validation judges. An epoch appends the rows again in another order, and partial_fit is a warm start. The regressor
#     scales its target. All estimators of a process share one node.
#
# Rejected:
#   - Calling the binary for everything. The package would require it, keep no connections, and pass rows as text.
#   - Freeing space in a full stream from Python. That needs coordination with jobs, which one implementation should own.

from __future__ import annotations

import asyncio
import atexit
import contextlib
import errno
import getpass
import io
import os
import threading
import warnings
import weakref
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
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
from ._folders import is_folder, produce_with_program
from ._graph import graph_of, models_of
from ._jobs import PROMOTE, ROLLBACK, Jobs
from ._joins import Join, tables_of
from ._loop import Loop
from ._next import next_steps
from ._stream import owner_token
from ._stream.append import Appender, as_rows
from ._stream.node import Sending
from ._stream.node import Topics as Hosted
from ._stream.produce import Bar, Produced, Progress, Run, as_input, grouped
from ._stream.server_version import version_error
from ._stream.topic import Stream as Topics
from .backtests import Backtest, Contenders, backtest
from .columns import Rows
from .contributions import BATCH_ROWS, Contributions
from .errors import DeniedError, InvalidError, NotFoundError, NotReadyError, TidemillError, UnavailableError
from .evaluated import Evaluation, Importance, evaluate, importance
from .exported import export
from .imported import Imported, import_model
from .job import Job, JobStatus
from .learned import Learned, learn, series_flags, unlabelled_flags
from .models import Champion, Contender, Explanation, Version
from .plots import plot
from .predict import Predictions, Predictor, Question, named_outputs, refuse_omitted_inputs
from .recommended import Recommendations, recommend
from .remembered import plain, remembered
from .spec import Spec, document

DIAL_TIMEOUT = 10.0  # time limit for connecting to the stream, in seconds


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
    """Returns a client of the node at `url`, which is either the node's data directory on this machine or the address of its
    RPC port (`HOST:PORT` or `tidemill://HOST:PORT`). Without `url`, the client uses the node in the default data directory,
    as the command `tidemill` does.

    With a data directory, the client reads the addresses of the stream and of serving from there, and reads them again when
    the node restarts. With an address, it assumes the default ports of the same host. `stream` (`nats://HOST:PORT`) and
    `serving` (`HOST:PORT`) override these addresses. Connections are opened on first use.

    `tls_ca`, `tls_cert` and `tls_key` name PEM files: the trusted certificate authority, the client's certificate and its
    private key.

    `timeout` is the number of seconds that each request to the node may take, 120 by default. The `timeout=` of a method
    replaces it, and limits that whole call. Both raise UnavailableError.
    """
    tls = TLS(os.fspath(tls_ca), os.fspath(tls_cert), os.fspath(tls_key))
    tls.read()
    found = resolve(url, stream, serving)
    file = announced(url)
    # The path of node.json is absolute, because the caller may change its working directory.
    again = None
    if file is not None:
        again = Whereabouts(file, stamp(file), partial(resolve, file.parent, stream, serving), not (stream or serving))
    return Client(found, tls, again, through=not stream, timeout=timeout)


@dataclass
class Whereabouts:
    """A node's node.json, and the function that reads the addresses from it again after a restart."""

    file: Path
    seen: tuple[int, int] | None
    read: Callable[[], Addresses]
    whole: bool
    """Whether all addresses come from the file, because the caller overrode none."""


class Client:
    """A connection to a node, as returned by `connect`. Safe for use by several threads. Call `close`, or use the client in a
    `with` statement."""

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
        self._through = through  # whether rows are sent through the node, not directly to the stream
        self._addresses, self._tls, self._whereabouts = addresses, tls, whereabouts
        self._lock = threading.Lock()
        self._at_exit = False
        self._reset_connections()

    def _reset_connections(self) -> None:
        """Drops all connections without closing them. They end once no other thread uses them."""
        self._pid = os.getpid()
        self._loop = Loop()
        self._node: _rpc.Line | None = None
        self._jobs = Jobs(self._line, operator)
        self._hosted = Hosted(self._line)
        self._nc: Any = None
        self._topics: Topics | None = None
        self._appender: Appender | None = None
        self._predictor: Predictor | None = None

    @property
    def addresses(self) -> Addresses:
        """The node's current addresses."""
        with self._lock:
            if self._pid != os.getpid():
                # A forked child lacks the threads that the connections need, and cannot use gRPC if its parent did. It therefore
                # leaves the parent's connections untouched, and sends rows directly to the stream.
                self._parents = (self._node, self._hosted, self._predictor)
                self._through = False
                self._lock = threading.Lock()
                self._reset_connections()
            w = self._whereabouts
            if w is not None and (now := stamp(w.file)) != w.seen and now is not None:
                # The node has restarted. If node.json cannot be read, it may be half written; the next call tries again.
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
        """Closes all connections. The client opens new ones if it is used again."""
        if self._pid != os.getpid():
            return
        if self._nc is not None:
            self._flush_ends()
            self._loop.run(self._nc.close())
        self._hosted.close()
        if self._predictor is not None:
            self._predictor.close()
        if self._node is not None:
            self._node.close()
        self._loop.close()
        self._reset_connections()

    def _line(self) -> _rpc.Line:
        """Returns the connection to the node."""
        address = self.addresses.rpc
        node = self._node
        if node is None:
            node = self._node = _rpc.Line("node", address, self._tls, timeout=self._timeout)
        return node

    @property
    def data_dir(self) -> Path | None:
        """The node's data directory, or None if the client was created from an address."""
        return None if self._whereabouts is None else self._whereabouts.file.parent

    def flags(self) -> list[str]:
        """Returns the flags that make the program `tidemill` use the same node."""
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

    # Methods for topics and rows.

    @limited
    def produce(
        self,
        topic: str,
        rows: Any,
        *,
        id: str | None = None,  # noqa: A002  # the name matches the flag of `tidemill produce`
        partitions: int = 0,
        key: str | None = None,
        time: str | None = None,
        progress: bool | Callable[[Progress], None] | None = None,
        timeout: float | None = None,
    ) -> Produced:
        """Appends rows to a topic, and creates the topic if it does not exist. Columns that the topic lacks are added to it.
        A column of another type is converted if no value changes; otherwise the error names the column.

        `rows` is a table (pandas, polars, pyarrow), a dict of columns, a list of dicts, the path of a Parquet or Arrow file,
        or an iterator of tables or rows. An iterator needs an `id`. Named levels of a pandas index become columns.

        The call is safe to repeat. Rows of the same input that are already stored are skipped, with a warning that gives
        their number, and an interrupted call resumes where it stopped. An input is identified by `id`, or else by a hash of
        its rows; give an `id` to continue an input that has grown at its end. `tidemill produce` identifies Parquet files,
        Arrow files and `id`s in the same way. Use `append` for events that may be equal and must all be stored.

        `key` names a column; rows with equal values in it go to the same partition. Without it, rows are distributed
        round-robin. `partitions` is the number of partitions of a new topic. `progress` is a function to call after each
        append, or a bool that turns the progress line on or off. By default the line is shown on a terminal only.

        `rows` may also name a folder, a pattern or a bucket. `time` names a column: the rows that the topic lacks are then
        appended in its order. Both run the program `tidemill`, and show no progress.
        """
        if time is not None or is_folder(rows):
            return produce_with_program(topic, rows, self.flags(), id=id, partitions=partitions, key=key, time=time)
        source = as_input(rows, id, key)
        run: Sending | Run
        if self._by_node():
            run = Sending(self._hosted, topic, source, partitions, key)
        else:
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
            warnings.warn(text, stacklevel=3)  # attribute the warning to the caller, skipping the @limited wrapper
        return done

    @limited
    def append(
        self, topic: str, rows: Any, *, partitions: int = 0, key: str | None = None, timeout: float | None = None
    ) -> Produced:
        """Appends events as they happen. Every call adds its rows, even if equal rows are already stored.

        `rows` is one row (a dict of values) or anything that `produce` accepts except a file. The rows of an iterator are
        appended as it yields them. Topic creation, new columns, `partitions` and `key` work as in `produce`. When the call
        returns, the rows are stored. After an `UnavailableError`, some of them may have been stored.
        """
        tables = grouped(iter(rows)) if isinstance(rows, (Iterator, pa.RecordBatchReader)) else iter([as_rows(rows)])
        done = Produced(topic)
        for table in tables:
            done.add(self._append(topic, table, partitions, key))
        return done

    def _append(self, topic: str, table: pa.Table, partitions: int, key: str | None) -> Produced:
        if self._by_node():
            return self._hosted.append(topic, table, partitions, key)
        stream = self._stream()
        if self._appender is None:
            self._appender = Appender(stream)
        return self._loop.run(self._appender.append(topic, table, partitions, key))

    def _by_node(self) -> bool:
        """Reports whether rows are currently sent through the node, not directly to the stream."""
        return bool(self.addresses) and self._through

    @limited
    def read(self, topic: str, *, timeout: float | None = None) -> pa.Table:
        """Returns all rows that a topic holds at the time of the call, ordered by partition and then by offset."""
        return remembered(self, plain(topic), topic)

    @limited
    def topics(self, *, timeout: float | None = None) -> list[str]:
        """Returns the names of all topics."""
        if self._by_node():
            return self._hosted.names()
        return self._loop.run(self._stream().names())

    @limited
    def delete_topic(self, topic: str, *, timeout: float | None = None) -> None:
        """Deletes a topic with all its rows, even if jobs are reading it."""
        if self._by_node():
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

    def _flush_ends(self) -> None:
        """Waits until pending partition ends have been written to the topics bucket."""
        if self._topics is not None and self._pid == os.getpid() and not self._nc.is_closed:
            self._loop.run(self._topics.notes.written())

    # Methods for jobs.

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
        """Validates a spec against its topic and starts the job, which has the name of its model.

        The spec is a `JobSpec`, a dict, YAML text, an SQL statement, or the path of a YAML or SQL file. Files that the spec
        names are looked up next to that file, or else in the working directory. `sql=` accepts only a statement: CREATE MODEL
        trains a model, and INSERT INTO fills a topic with a job that has the topic's name. All problems with the spec are
        reported in one InvalidError, whose `problems` name the field or line. Notes go to the logger `tidemill` as warnings.

        `until_end` stops the job at the current end of the topic. `start_from` is a savepoint (LABEL, JOB/LABEL), a snapshot
        (JOB/NUMBER) or a version (MODEL@V) for a warm start; `yes` accepts the loss of any state that cannot be carried over.
        `rival_of` names a model that the job competes with. The job serves under that name while it is proven better (see
        `rivals`).
        """
        given = sql if spec is None else spec
        if given is None or (spec is not None and sql is not None):
            raise TypeError("submit takes either a spec or sql= (give exactly one of them)")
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
    def features(
        self, job: Spec | os.PathLike[str], data: Any, *, join: Join = None, labels: Any = None, timeout: float | None = None
    ) -> pa.Table:
        """Returns the rows with the job's computed columns added. Each row's windowed aggregates are as of its arrival.

        `job` is a spec as for `submit`. `data` is a table, the path of a file, or the name of a topic. A table that is not in
        time order is replayed by time, and returned in its own order. A topic's rows are returned partition by partition.
        `join` and `labels` are as for `evaluate`. A `RuntimeWarning` counts the rows that the job leaves out.
        """
        spec, file, _ = read_spec(job)
        return remembered(self, document(spec, file), data, join=join, labels=labels)

    @limited
    def backtest(self, jobs: Contenders, data: Any = None, *, timeout: float | None = None, **options: Any) -> Backtest:
        """Like `tidemill.backtest`, but `jobs` may also name jobs of the cluster, and `data` and `labels` may name its
        topics. Without `data`, the jobs' own topic is replayed. The cluster is not changed."""
        return backtest(jobs, data, **{**options, "flags": [*self.flags(), *options.get("flags", ())]})

    def job(self, name: str) -> Job:
        """Returns a handle for the named job. Whether the job exists is checked only when the handle is used."""
        return Job(self._jobs, name, self.versions, self.loaded)

    @limited
    def jobs(self, *, timeout: float | None = None) -> list[JobStatus]:
        """Returns the status of every job."""
        return [JobStatus.of(o) for o in self._jobs.jobs()]

    @limited
    def delete_job(self, name: str, *, timeout: float | None = None) -> dict[str, Any]:
        """Permanently deletes an ended job with its snapshots, savepoints and dead letters, and returns a summary.

        The model and its versions are kept. A job that has not ended is refused.
        """
        return self._jobs.delete("job", name)

    @limited
    def delete_model(self, name: str, *, timeout: float | None = None) -> dict[str, Any]:
        """Permanently deletes all versions of a model, and returns a summary. The model's job must have ended.

        The model is no longer served. Later versions continue the numbering of the deleted ones.
        """
        return self._jobs.delete("model", name)

    # Methods for versions.

    @limited
    def versions(self, model: str, *, evidence: bool = False, timeout: float | None = None) -> list[Version]:
        """Returns a model's versions with the last decision on each, oldest first."""
        return [Version.of(o) for o in self._jobs.versions(model, evidence)]

    @limited
    def rivals(self, model: str, *, timeout: float | None = None) -> list[Contender]:
        """Returns a model's job, its rivals, its imports and its labelled versions, each with its quality on the newest rows."""
        return [Contender.of(o) for o in self._jobs.rivals(model)]

    @limited
    def explain(self, model: str, version: int | None = None, *, timeout: float | None = None) -> Explanation:
        """Explains why a version is or is not live. The default is the serving version."""
        return Explanation.of(self._jobs.explain(model, version_number(version)))

    @limited
    def promote(self, model: str, version: int, *, why: str, timeout: float | None = None) -> Champion:
        """Makes a version serve, regardless of the gate's decision. The user's name and `why` are recorded."""
        return self._set_champion(PROMOTE, model, version, why)

    @limited
    def rollback(self, model: str, version: int | None = None, *, why: str, timeout: float | None = None) -> Champion:
        """Makes an earlier version serve again: `version`, or by default the version that served before the current one."""
        return self._set_champion(ROLLBACK, model, version, why)

    def _set_champion(self, method: tuple[str, Any, Any], model: str, version: int | None, why: str) -> Champion:
        if not why.strip():
            raise InvalidError("why is missing (give a reason; it is stored with the decision)")
        return Champion.of(self._jobs.set_champion(method, model, version_number(version), why))

    @limited
    def label(self, model: str, name: str, version: int | None, *, why: str = "", timeout: float | None = None) -> dict[str, int]:
        """Gives a version the label `name`, by which requests can select it. With `version` None, removes the label. Returns
        the version number of each label."""
        return self._jobs.label(model, name, version_number(version), why)

    # Methods that create a model from a table or a file.

    @limited
    def learn(
        self,
        data: Any,
        *,
        label: str = "",
        model: str = "",
        task: str = "",
        ignore: Sequence[str] = (),
        seed: int = 1,
        progress: bool | None = None,
        delay: str | timedelta | None = None,
        zone: str = "",
        anomalies: bool = False,
        by: str | Sequence[str] = (),
        alerts: str | None = None,
        fill_zeros: bool | None = None,
        recommend: str = "",
        join: Join = None,
        time: str = "",
        sum: bool = False,  # noqa: A002 (the name of the flag)
        step: str | timedelta | None = None,
        timeout: float | None = None,
    ) -> Learned:
        """Trains a model that predicts the column `label` of a table, and serves it. The result holds the model's loss next
        to that of a constant baseline. Column types and training settings are inferred from the data; the result's `spec`
        lists all choices.

        `data` is anything that `produce` accepts except an iterator, or the path of any file that `tidemill produce` reads,
        including CSV. Learning the same table again returns the same model at once. `model` is the model's name; reuse it to
        continue training on a table that has grown. `task` is binary, regression or multiclass, and is inferred from the
        label by default. `ignore` names columns to leave out, such as a column that is known only after the label. A table
        that has no times and is sorted by its label is shuffled, using `seed`. `time` names the column with the time of the
        events, which orders the rows.

        `delay` is how late labels will arrive: a timedelta, or text such as "7d", "50 rows" or "0". The default, "forever",
        trains a model that answers without learning further labels. `zone` is the time zone of days, and of times without an
        offset, such as "Europe/Berlin"; the default is UTC. `fill_zeros=True` says that a step without a row has the label 0,
        as in a table of sales, and `False` that its label is unknown. Without it, a table that leaves this open is refused.
        `sum=True` also sums the label for each series and step, as a till's lines need. With `fill_zeros=True` or `sum=True`,
        `by` names the columns of a series, and `step` is the length of a step; both are inferred by default.

        `join` maps names to tables or files whose columns each row gets as of its time, such as `{"customers": frame}`. The
        key and the time are inferred; `(frame, "ON customers.id = buyer")` states them. Requests then need only the keys.

        With `anomalies=True` in place of a label, the model scores how unusual each row is, and the result's `scores` has a
        row for each of the table's. `by` names the columns of a key, such as the user, with whose earlier rows a row is also
        compared. `alerts` is the budget of alerts; the default is "1 in 1000".

        With `recommend`, the column of the items in a log of plays or purchases, the model predicts each user's next item.
        `by` names the columns of the user or session, and the table needs a column of times. See `Learned.recommend`.
        """
        series = series_flags(fill_zeros, sum, by, step)
        unlabelled = unlabelled_flags(label, anomalies, recommend, () if fill_zeros or sum else by, alerts)
        return learn(
            self,
            data,
            label,
            model,
            task,
            ignore,
            seed,
            progress,
            delay=delay,
            zone=zone,
            unlabelled=unlabelled,
            fill_zeros=fill_zeros,
            series=series,
            join=join,
            time=time,
        )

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
        """Imports a model that another library trained as a version of `model`. The version is compared with the serving one,
        and takes over if it proves better. `source` is a file (ONNX, LightGBM's text, XGBoost's JSON or UBJSON), or a fitted
        model of LightGBM, XGBoost, CatBoost or scikit-learn.

        `columns` lists the model's input columns in order, if the file does not name them. `positive` is the imported model's
        class that corresponds to the label's positive class, if their names differ. `topic` and `label` create a new model.
        `unseen_from` is a time such as 2026-12-01T00:00:00Z; rows from then on were not used in training. It defaults to now.

        A fitted model predicts a few hundred of the topic's rows, and is refused if Tidemill's predictions differ.
        `check=False` skips that comparison. `classes`, `scale`, `missing`, `codes` and `categorical` supply facts that a file
        lacks, like the flags of `tidemill import`.
        """
        facts = {"classes": classes, "scale": scale, "missing": missing, "codes": codes, "categorical": categorical}
        return import_model(self._jobs, model, source, columns, positive, topic, label, unseen_from, check=check, **facts)

    # Methods that export, evaluate and predict.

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
        no row of the topic, and synthetic probe rows unless `probes` is false.
        `store` is the object store's URL, if the node does not host it."""
        return export(self, model, path, version, probes, store)

    @limited
    def evaluate(
        self,
        model: str,
        data: Any = None,
        *,
        version: int | str | None = None,
        by: str | None = None,
        bins: int | None = None,
        label: str | None = None,
        output: str | None = None,
        precision: float | None = None,
        recall: float | None = None,
        share: float | None = None,
        threshold: float | None = None,
        join: Join = None,
        labels: Any = None,
        all_rows: bool = False,
        timeout: float | None = None,
    ) -> Evaluation:
        """Replays labelled rows in order, and measures one stored version's predictions as scikit-learn does: log loss, AUC
        and average precision, or the errors of a regression. `data` is a table, the path of a file, or a topic. For a topic,
        only rows that the version was not trained on are used. The default is the job's topic. `version` may be any
        retained version.

        With a label delay, rows are left out until one delay after the version's newest label, unless `all_rows` is set. If none
        remain and `version` is None, an older version is measured. `labels` holds the labels for a statement's label join, as a
        table, a file or a topic; the default is the topic in the statement.

        `label` names the label's column if it differs from the job's. `by` names a column: `figures["slices"]` then has the
        metrics for each of its values, or for `bins` ranges of its numbers, and `group_auc` is their mean AUC. `precision`,
        `recall` and `share` (of the rows to flag) are targets; the result's `chosen` has a threshold for each.
        `join` maps the names of joined topics to tables or files that are read in their place. For a graph with several
        outputs, `output` names the one to measure against its own label; the default is the one that the gate judges.
        """
        targets = {"precision": precision, "recall": recall, "share": share, "threshold": threshold}
        return evaluate(
            self, model, data, version, by, tables_of(join), labels, all_rows, bins=bins, label=label, output=output, **targets
        )

    @limited
    def importance(
        self, model: str, data: Any, *, version: int | str | None = None, label: str | None = None, timeout: float | None = None
    ) -> Importance:
        """Measures permutation importance: how much the loss grows when a column's values are shuffled among the rows. It
        uses a random sample of `data`, which is as for `evaluate`. Rows that the version was trained on inflate the result."""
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
        """Draws the charts of the node's web page for a model: loss over time, calibration, lag and freshness. With labelled
        rows in `data` (as for `evaluate`), it also draws their calibration, curves and column importance. Returns
        matplotlib's axes by chart name; `axes["loss"].figure.savefig("loss.png")` saves the figure."""
        return plot(self, model, data, version, label=label)

    @limited
    def predict(
        self,
        model: str,
        rows: Rows | None = None,
        *,
        version: int | str | None = None,
        batch_rows: int | None = None,
        explain: bool = False,
        context: Mapping[str, Any] | None = None,
        quantiles: Sequence[float] | None = None,
        stale: bool = False,
        next: int | None = None,  # noqa: A002 (named like predict --next)
        request_id: str | int | None = None,
        output: str | None = None,
        timeout: float | None = None,
    ) -> Predictions:
        """Requests predictions for rows that have the topic's columns, or for one row given as a dict of values. Columns that
        the model does not use are ignored. A two-dimensional numpy array must have the model's columns in the order of
        `inputs`.

        One version answers all rows of a call: `version`, which is a number or a label, or else the serving version.
        `batch_rows` is the number of rows per request; by default it suits the model. With `explain`, the result's `made`
        holds the computed columns of each row, such as a card's number of payments in the last hour. `context` holds the
        columns that all rows share, such as the user for whom the rows are candidates; it is sent once per request.

        If the node logs requests, the log has `request_id` in its column `request`, and each row's position in the call in `row`.

        For a regression, `quantiles` such as `[0.1, 0.9]` adds these quantiles of the label. A forecast refuses rows beyond its
        horizon, unless `stale` is set; it then marks them. Both are in the result's `outputs`, as are all outputs of a graph
        that has several. `output` asks for one of these alone, in place of the prediction. The rows then need only its columns.

        `next` forecasts that many next steps of each live series, by default with the quantiles 0.1 and 0.9. `rows` then has
        the planned columns by key and time, if the model reads any. The result's table begins with the key and the time.
        """
        named = named_outputs(quantiles, stale)
        if output is not None and (named or explain or next is not None):
            raise InvalidError("output cannot be combined with quantiles, stale, explain or next (leave them out)")
        if next is not None:
            if explain or context or request_id is not None:
                raise InvalidError("next cannot be combined with explain, context or request_id (leave them out)")
            if rows is not None:
                refuse_omitted_inputs(rows, self._serving().inputs(model, version))
            return next_steps(self, model if version is None else f"{model}@{version}", next, rows, named)
        if rows is None:
            raise InvalidError("there are no rows to predict (give them, or for a forecast the number of steps as next=…)")
        question = Question(
            model, version, rows, batch_rows, explain, context=context, named=named, request_id=request_id, only=output
        )
        return self._serving().ask(question)

    @limited
    def recommend(
        self,
        model: str,
        users: Any = None,
        *,
        history: Iterable[Any] | None = None,
        top: int | None = None,
        exclude: Iterable[Any] | None = None,
        among: Iterable[Any] | None = None,
        repeats: bool = True,
        version: int | str | None = None,
        request_id: str | int | None = None,
        timeout: float | None = None,
    ) -> Recommendations:
        """Returns the most probable next items of each user, with their probabilities and reasons. `users` is one user, a
        sequence of users, or rows as for `predict`. An unknown user gets popular items. In place of `users`, `history` lists
        the items of one user, newest first; a history of one item with `repeats=False` gives similar items.

        `top` is the number of items: 10 by default, and at most 1,000. `exclude` lists items to leave out, and `among` the
        only items allowed. `repeats=False` leaves out the items of each user's history. To vary these by row, give the rows
        the columns `history`, `(top)`, `(exclude)`, `(among)` or `(repeats)`. For the probability of a given item, pass the
        user and the item to `predict`. `request_id` is as for that method.
        """
        return recommend(
            self._serving(),
            model,
            version,
            users,
            history=history,
            top=top,
            exclude=exclude,
            among=among,
            repeats=repeats,
            request_id=request_id,
        )

    @limited
    def contributions(
        self, model: str, rows: Rows, *, version: int | str | None = None, words: bool = False, timeout: float | None = None
    ) -> Contributions:
        """Returns each column's contribution to the predictions, as Shapley values. `rows` is as for `predict`. Each row
        costs as much as thousands of predictions. With `words`, the result also has the contribution of each word of a text."""
        answer = self._serving().ask(Question(model, version, rows, BATCH_ROWS, contributions=True, words=words)).contributions
        assert answer is not None
        return answer

    async def predict_async(
        self,
        model: str,
        rows: Rows,
        *,
        version: int | str | None = None,
        batch_rows: int | None = None,
        explain: bool = False,
        context: Mapping[str, Any] | None = None,
        quantiles: Sequence[float] | None = None,
        stale: bool = False,
        request_id: str | int | None = None,
        timeout: float | None = None,
    ) -> Predictions:
        """Like `predict`, but runs in the caller's event loop."""
        named = named_outputs(quantiles, stale)
        question = Question(model, version, rows, batch_rows, explain, context=context, named=named, request_id=request_id)
        with within(timeout):
            return await self._serving().ask_async(question)

    @limited
    def inputs(self, model: str, version: int | None = None, *, timeout: float | None = None) -> dict[str, str]:
        """Returns a model's input columns in order, with their datatypes."""
        return {i.name: i.datatype for i in self._serving().inputs(model, version).inputs}

    def loaded(self, model: str, version: int) -> bool:
        """Reports whether the serving node has loaded a version, or anything if `version` is 0. Also returns True if no serving
        node can be queried."""
        try:
            versions = self._serving().inputs(model, None).versions
            return not version or str(version) in versions
        except (NotFoundError, NotReadyError):
            return False
        except (InvalidError, UnavailableError, DeniedError):
            return True

    def _serving(self) -> Predictor:
        address = self.addresses.serving
        if not address:
            raise InvalidError(
                f"the node of {self.addresses.source} does not serve predictions (pass a serving node's address as serving=…)"
            )
        predictor = self._predictor
        if predictor is None:
            predictor = self._predictor = Predictor(address, self._tls, timeout=self._timeout)
        return predictor


def no_stream(found: Addresses) -> InvalidError:
    return InvalidError(
        f"the node of {found.source} does not expose its stream (start it without --stream-listen -, or give stream=…)"
    )


def ended(client: weakref.ref[Client]) -> None:
    """Writes a client's pending partition ends when the process exits."""
    c = client()
    if c is not None:
        with contextlib.suppress(Exception):
            c._flush_ends()


def operator() -> str:
    """Returns the user's name, which is recorded with manual actions."""
    try:
        return getpass.getuser()
    except (OSError, KeyError, ImportError):
        return "python"


def version_number(version: int | None) -> int:
    """Checks a version, and returns 0 for None."""
    if version is None:
        return 0
    if isinstance(version, bool) or not isinstance(version, int) or not 1 <= version < 2**63:
        raise InvalidError(f"version {version!r} is invalid (give a number of 1 or more)")
    return version


def read_spec(spec: Spec | os.PathLike[str]) -> tuple[Spec, str, Path]:
    """Returns a spec, its file name and the file's directory. If `spec` is a path, the file is read."""
    if isinstance(spec, os.PathLike) or (isinstance(spec, str) and looks_like_path(spec)):
        path = Path(spec)
        try:
            text = io.TextIOWrapper(io.BytesIO(read_whole(path, JOB_LIMIT)), encoding="utf-8").read()
            return text, path.name, path.parent
        except UnicodeDecodeError as e:
            raise InvalidError(f"{path.name} is not UTF-8 text (give a job in YAML or SQL)") from e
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
    """Connects to the stream. Once established, the connection reconnects automatically, unless the server is too old."""
    nc = nats.NATS()
    errors: list[Exception] = []

    async def note(e: Exception) -> None:
        errors.append(e)
        del errors[:-8]

    closing: list[asyncio.Task[None]] = []

    async def leave_old_server() -> None:
        if version_error(nc, url):  # the next call dials again, and raises the error
            closing.append(asyncio.create_task(nc.close()))

    try:
        await asyncio.wait_for(
            owner_token.connect(
                nc,
                servers=[u.strip() for u in url.split(",")],
                name="tidemill-python",
                connect_timeout=5,
                reconnect_time_wait=0.25,
                max_reconnect_attempts=2,
                allow_reconnect=False,
                error_cb=note,
                reconnected_cb=leave_old_server,
                tls=tls.context() if tls else None,
                **access,
            ),
            DIAL_TIMEOUT,
        )
    except DeniedError:  # it is an OSError, and already says what to do
        raise
    except (OSError, nats.errors.Error, asyncio.TimeoutError) as e:
        with contextlib.suppress(Exception):  # versions of nats-py raise different errors for a half-open connection
            await asyncio.wait_for(nc.close(), 1.0)
        text = next((str(t) for t in reversed([e, *errors]) if str(t)), type(e).__name__)
        low = text.lower()
        if "authorization" in low:
            raise DeniedError(
                "the stream rejected this certificate or these credentials; a node's embedded stream requires the role "
                f"admin, and its log has details: {text}"
            ) from e
        if text == "TimeoutError":  # no attempt has failed for another reason
            raise _rpc.unresponsive("stream", url) from e
        if tls or any(w in low for w in ("tls", "ssl", "certificate", "secure", "eof")):
            raise UnavailableError(f"cannot connect to the stream at {url}: {text}; check tls_ca, tls_cert and tls_key") from e
        raise UnavailableError(
            f"no stream answers at {url}; start a node with `tidemill start`, or connect to another address"
        ) from e
    if refusal := version_error(nc, url):
        await nc.close()
        raise refusal
    nc.options |= {"allow_reconnect": True, "max_reconnect_attempts": -1}
    return nc
