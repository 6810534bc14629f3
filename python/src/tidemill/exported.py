"""Exported models, which predict without a node."""

from __future__ import annotations

import contextlib
import dataclasses
import errno
import json
import os
import shutil
import subprocess
import tempfile
import threading
import weakref
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

import numpy as np
import pyarrow as pa

from . import _deadline
from ._address import TLS
from ._deadline import limited
from ._joins import Join, JoinedTable, join_flags, tables_of
from ._node import Node
from ._program import SCRIPT, environment, failure, find_binary
from ._replace_file import replace_file
from ._weights import Weights
from .columns import Rows, is_row
from .contributions import BATCH_ROWS, Contributions
from .errors import CorruptError, InvalidError, NotFoundError
from .evaluated import Evaluation, Importance, evaluate, importance, rows_file
from .predict import Predictions, Predictor, Question, named_outputs, output_flags, refuse_omitted_inputs
from .recommended import Recommendations, recommend
from .stored_version import StoredVersion, from_exported

MAGIC = b"\x89TMMODEL"


def load(path: str | os.PathLike[str], *, join: Join = None) -> ExportedModel:
    """Reads a file that `tidemill export`, `Client.export` or `save` wrote. A damaged file raises CorruptError.

    The file holds no joined table. `join` maps their names to tables or files; without it, rows must have the joined columns."""
    tables = tables_of(join)
    try:
        with Path(path).open("rb") as f:
            if f.read(len(MAGIC)) != MAGIC:
                raise InvalidError(f"{path}: this is not an exported model (write one with `tidemill export MODEL FILE`)")
            model = ExportedModel(MAGIC + f.read(), Path(path).name, tables=tables)
    except OSError as e:
        raise (NotFoundError if e.errno == errno.ENOENT else InvalidError)(f"{path}: {e.strerror}") from e
    model._server()  # verifies the file
    return model


def export(client: Node, model: str, path: str | os.PathLike[str], version: int | str | None, probes: bool, store: str) -> int:
    """Runs `tidemill export`, and returns the version's number."""
    flags = ["--server", client.addresses.rpc, *client._tls_flags(), f"--no-probes={not probes}"]
    if store:
        flags.append(f"--store={store}")
    return int(run("export", *flags, "--", model if version is None else f"{model}@{version}", os.fspath(path))["version"])


def fetch(client: Node, model: str, version: int | None = None, *, tables: Sequence[JoinedTable] = ()) -> ExportedModel:
    """Exports a version into memory."""
    with tempfile.TemporaryDirectory(prefix="tidemill-export-") as folder:
        path = Path(folder) / "model.tidemill"
        client.export(model, path, version=version)
        return ExportedModel(path.read_bytes(), tables=tables)


def run(verb: str, *args: str) -> Any:
    done = _deadline.run([str(find_binary()), verb, "--json", *args])
    if done.returncode:
        raise failure(done.returncode, done.stderr.splitlines(), done.stdout)
    return json.loads(done.stdout)


class Server:
    """A `tidemill serve` process on a loopback port. It ends on `stop`, when this object is garbage collected, or when this
    process ends."""

    def __init__(self, data: bytes, name: str, *, tables: Sequence[JoinedTable] = ()) -> None:
        program, self.pid = find_binary(), os.getpid()
        folder = Path(tempfile.mkdtemp(prefix="tidemill-model-"))
        cleanup = contextlib.ExitStack()
        cleanup.callback(shutil.rmtree, folder, ignore_errors=True)
        self.stop = weakref.finalize(self, close_in, self.pid, cleanup)
        self.path, log = folder / "model.tidemill", folder / "serve.log"
        try:
            self.path.write_bytes(data)
            self.joins = join_flags(tables, folder)
            flags = ["--json", "--grpc=127.0.0.1:0", "--http=-", "--serve-grace=0", "--log-level=error", *self.joins]
            with log.open("wb") as errors:
                self.process = subprocess.Popen(
                    ["/bin/sh", "-c", SCRIPT, "tidemill", str(program), "serve", str(self.path), *flags],
                    stdin=subprocess.PIPE,
                    stdout=subprocess.PIPE,
                    stderr=errors,
                    env=environment(),
                    start_new_session=True,
                )
            cleanup.enter_context(self.process)
            cleanup.callback(kill, self.process)
            assert self.process.stdout is not None
            with _deadline.aborting(lambda: kill(self.process)):
                ready = json.loads(self.process.stdout.readline() or "{}")
            if "grpc" not in ready:
                code = self.process.wait()
                e = failure(code, log.read_text("utf-8").replace(str(self.path), name).splitlines(), json.dumps(ready))
                raise CorruptError(str(e)) if ready.get("kind") == "corrupt" else e
        except BaseException:
            self.stop()
            raise
        self.model: str = ready["model"]
        self.version: int = ready["version"]
        self.predictor = Predictor(ready["grpc"], TLS("", "", ""))


def kill(process: subprocess.Popen[bytes]) -> None:
    if process.poll() is None:
        with contextlib.suppress(OSError):
            os.killpg(process.pid, 9)


def close_in(pid: int, cleanup: contextlib.ExitStack) -> None:
    """Runs the cleanup, except in a forked child, because the server belongs to the parent."""
    if os.getpid() == pid:
        cleanup.close()


class ExportedModel:
    """The model that `load` returns. It can be pickled, and used by several threads.

    A child process computes the predictions. It ends with `close`, or when the model is garbage collected."""

    def __init__(self, data: bytes, name: str = "model", *, tables: Sequence[JoinedTable] = ()) -> None:
        self._data, self._name, self._tables = data, name, tuple(tables)
        self._lock = threading.Lock()
        self._running: Server | None = None
        self._stored: StoredVersion | None = None

    def __reduce__(self) -> tuple[Any, ...]:
        return ExportedModel, (self._data, self._name), {"_tables": self._tables} if self._tables else None

    def __repr__(self) -> str:
        return f"<tidemill exported model {self._name!r}, {len(self._data):,} bytes>"

    def __enter__(self) -> ExportedModel:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _server(self) -> Server:
        with _deadline.holding(self._lock):
            s = self._running
            if s is None or s.pid != os.getpid() or s.process.poll() is not None:
                s = self._running = Server(self._data, self._name, tables=self._tables)
            return s

    def close(self) -> None:
        """Ends the child process. Another one starts if the model is used again."""
        with self._lock:
            s, self._running = self._running, None
        if s is not None:
            s.stop()

    @property
    def model(self) -> str:
        """The name under which the model was exported."""
        return self._server().model

    @property
    def version(self) -> int:
        """The number of the exported version."""
        return self._server().version

    def save(self, path: str | os.PathLike[str]) -> None:
        """Writes the model to a file."""
        replace_file(path, self._data)

    def weights_of(self, feature: str, values: Sequence[Any], table: str = "") -> Weights:
        """Returns the weights or embeddings for values of a feature, with shape `[values, dim]` and NaN for a value that was
        never trained. `table` is required if the model has several tables. A row of `fm` or `deepfm` has `dim` + 1 values: the
        linear weight, and then the embedding."""
        if self._stored is None:
            self._server()  # verifies the file
            self._stored = from_exported(self._data)
        return self._stored.weights_of(feature, values, table)

    @limited
    def predict(
        self,
        rows: Rows | None = None,
        *,
        replay: bool = False,
        batch_rows: int | None = None,
        context: Mapping[str, Any] | None = None,
        quantiles: Sequence[float] | None = None,
        stale: bool = False,
        next: int | None = None,  # noqa: A002 (named like predict --next)
        timeout: float | None = None,
    ) -> Predictions:
        """Like `Client.predict`. If the model has windowed aggregates, the rows must contain them. With `replay`, the
        aggregates are instead computed from the rows, starting with empty windows; so begin one window before the first row
        of interest. `next` is refused, because the series are listed from a topic."""
        if next is not None:
            raise InvalidError(
                "an exported or replayed model has no topic in which to find its series (leave out next, and give the history "
                "followed by the rows to forecast, with replay=True)"
            )
        if rows is None:
            raise InvalidError("there are no rows to predict (give them)")
        s = self._server()
        q = Question(s.model, None, rows, batch_rows, context=context, named=named_outputs(quantiles, stale))
        if not replay:
            return s.predictor.ask(q)
        if context:
            raise InvalidError("replay=True cannot be combined with context (add the context's columns to the rows)")
        meta = s.predictor.inputs(s.model, None)
        refuse_omitted_inputs(rows, meta)
        empty = q.answer(meta, [], s.version)
        with tempfile.TemporaryDirectory(prefix="tidemill-replay-") as folder:
            source, out = rows_file([rows] if is_row(rows) else rows, folder), str(Path(folder) / "scored.arrow")
            flags = ["--replay", "--file", source, "--output", out, *output_flags(q.named), *s.joins]
            if not run("predict", str(s.path), *flags)["rows"]:
                return empty
            with pa.OSFile(out) as f:
                columns = pa.ipc.open_file(f).read_all().columns[:-1]  # the last column is the version
        names = [] if empty.outputs is None else empty.outputs.column_names
        first = len(columns) - len(names)
        values = np.column_stack([c.to_numpy() for c in columns[first - len(empty.names()) : first]])
        outputs = pa.table(columns[first:], names=names) if names else None
        return dataclasses.replace(empty, values=values.reshape(-1, *empty.values.shape[1:]), outputs=outputs)

    @limited
    def recommend(
        self,
        users: Any = None,
        *,
        history: Iterable[Any] | None = None,
        top: int | None = None,
        exclude: Iterable[Any] | None = None,
        among: Iterable[Any] | None = None,
        repeats: bool = True,
        timeout: float | None = None,
    ) -> Recommendations:
        """Like `Client.recommend`. The file holds no histories, so give `history`, or rows with a column `history`. For the
        items before each event of a log, use the `outputs` of `predict` with `replay=True`."""
        s = self._server()
        return recommend(
            s.predictor, s.model, None, users, history=history, top=top, exclude=exclude, among=among, repeats=repeats
        )

    @limited
    def contributions(self, rows: Rows, *, words: bool = False, timeout: float | None = None) -> Contributions:
        """Like `Client.contributions`, with the file's synthetic probe rows as the background."""
        s = self._server()
        answer = s.predictor.ask(Question(s.model, None, rows, BATCH_ROWS, contributions=True, words=words)).contributions
        assert answer is not None
        return answer

    @limited
    def evaluate(
        self,
        data: Any,
        *,
        by: str | None = None,
        join: Join = None,
        all_rows: bool = False,
        timeout: float | None = None,
        **options: str | float | None,
    ) -> Evaluation:
        """Like `Client.evaluate` on a table or a file, with the same options. `join` replaces the tables given to `load`."""
        return evaluate(
            None, str(self._server().path), data, None, by, tables_of(join) or self._tables, None, all_rows, **options
        )

    @limited
    def importance(self, data: Any, *, label: str | None = None, timeout: float | None = None) -> Importance:
        """Like `Client.importance` on a table or a file."""
        return importance(None, str(self._server().path), data, None, label=label, tables=self._tables)
