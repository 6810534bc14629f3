"""Jobs: how they stand, following them, and acting on them."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

from . import display
from ._deadline import limited
from ._jobs import Jobs, News
from .errors import InvalidError, JobFailedError, NotFoundError
from .models import ServedLoss, Version

SUBMITTED, VALIDATING, RUNNING, PAUSED = "submitted", "validating", "running", "paused"
FINISHED, FAILED, CANCELLED = "finished", "failed", "cancelled"
STATES = (SUBMITTED, VALIDATING, RUNNING, PAUSED, FINISHED, FAILED, CANCELLED)
ENDED = (FINISHED, FAILED, CANCELLED)
SETTLED = 10.0  # seconds without anything to decide until a finished job is known to publish no more


@dataclass(frozen=True)
class Report:
    """Progressive validation: of predictions made before each label was used. What does not apply
    to the label is 0."""

    examples: int = 0
    loss: float = 0.0
    prior_loss: float = 0.0
    """Of knowing only how often each label comes."""
    normalized_entropy: float = 0.0
    auc: float = 0.0
    accuracy: float = 0.0
    no_change_accuracy: float = 0.0
    calibration: float = 0.0

    @classmethod
    def of(cls, o: Mapping[str, Any]) -> Report:
        return cls(**{k: o[k] for k in cls.__dataclass_fields__ if k in o})


KNOWN = ("cut", "constant", "gate", "progress", "recent", "raw", "served")  # fields of a status that take a form of their own


@dataclass(frozen=True)
class JobStatus:
    """How a job stands."""

    job: str
    state: str
    """One of `tidemill.job.STATES`."""
    model: str = ""
    topic: str = ""
    reason: str = ""
    generation: int = 0
    snapshot: int = 0
    """The newest committed one."""
    cut: tuple[int, ...] = ()
    """Of it: one offset per partition."""
    examples: int = 0
    """Trained: so far while the job runs, else up to the last snapshot."""
    digest: str = ""
    snapshot_examples: int = 0
    champion: int = 0
    """The version that serves; 0 none."""
    constant: tuple[float, ...] = ()
    """What answers, by output, where no version does better than it any more."""
    provisional: bool = False
    """The champion is not proven yet."""
    judging: bool = False
    """Of a job that is over: versions of it are still under test."""
    gate: tuple[str, ...] = ()
    """What serves unproven, and what the newest version under test waits for."""
    bad_rows: int = 0
    """Put aside so far."""
    progress: Report = field(default_factory=Report)
    recent: Report = field(default_factory=Report)
    """Of the last 5000 examples or so."""
    trouble: str = ""
    """What of the job is damaged or cannot be read; its figures are then missing."""
    raw: Mapping[str, Any] = field(default_factory=dict, repr=False, compare=False)
    """Everything that the server said."""
    served: ServedLoss | None = field(default=None, kw_only=True)
    """The headline figure; None until the gate has scored rows. `progress` and `recent` are progressive losses."""

    @classmethod
    def of(cls, o: Mapping[str, Any]) -> JobStatus:
        plain = {k: o[k] for k in cls.__dataclass_fields__ if k in o and k not in KNOWN}
        return cls(
            **plain,
            cut=tuple(o.get("cut") or ()),
            constant=tuple(o.get("constant") or ()),
            gate=tuple(o.get("gate") or ()),
            progress=Report.of(o.get("progress") or {}),
            recent=Report.of(o.get("recent") or {}),
            raw=dict(o),
            served=ServedLoss.of(o.get("served")),
        )

    @property
    def ended(self) -> bool:
        """Whether it never changes any more."""
        return self.state in ENDED

    def line(self) -> str:
        """Returns it in one line."""
        s = f"{self.job} {self.state}  {self.examples:,} examples  snapshot {self.snapshot}  live "
        s += f"v{self.champion}" if self.champion else "–"
        if f := self.served:
            s += f"  served loss {f.loss:.4g}, baseline {f.baseline_loss:.4g}" + (
                "" if f.at_delay else " (not at the label delay)"
            )
        if self.recent.examples:
            s += f"  progressive loss {self.recent.loss:.4f}  accuracy {self.recent.accuracy:.4f}"
        return s


class Job:
    """A job by its name. In a notebook it shows itself: loss and versions over examples."""

    def __init__(
        self,
        jobs: Jobs,
        name: str,
        versions: Callable[[str], list[Version]],
        answers: Callable[[str, int], bool],
    ) -> None:
        self.name = name
        self._jobs, self._versions, self._answers = jobs, versions, answers
        self._history: list[JobStatus] = []

    def __repr__(self) -> str:
        return f"<tidemill job {self.name}>"

    @limited
    def status(self, *, timeout: float | None = None) -> JobStatus:
        """Asks how it stands."""
        return self._note(self._jobs.get(self.name))

    def _note(self, o: Mapping[str, Any]) -> JobStatus:
        st = JobStatus.of(o)
        last = self._history[-1] if self._history else None
        if last is None or (last.examples, last.champion, last.state) != (st.examples, st.champion, st.state):
            self._history.append(st)
        else:
            self._history[-1] = st
        return st

    def watch(self, interval: float = 0.5, timeout: float | None = None, display_: bool | None = None) -> Iterator[JobStatus]:
        """Yields how the job stands whenever that has changed, until it ends; the last one says how.
        In a notebook a picture of it is kept up to date, unless `display_` is False. `timeout`, in
        seconds, is how long to follow it at most, and `interval` how often to look whether that is over."""
        begun, last = time.monotonic(), ""
        picture = display.Live(self) if display_ or (display_ is None and display.in_notebook()) else None
        with self._jobs.watch(self.name) as news:
            st: JobStatus | None = self.status()
            while True:
                if st is not None and st.line() != last:
                    last = st.line()
                    if picture is not None:
                        picture.update()
                    yield st
                if (st is not None and st.ended) or (timeout is not None and time.monotonic() - begun > timeout):
                    return
                told = news.next(interval)
                st = None if told is None else self._note(told)

    def wait(self, state: str = "", *, examples: int = 0, champion: int = 0, timeout: float | None = None) -> JobStatus:
        """Waits until the job is in a state (finished, unless another condition is given), has
        trained so many examples, or a version, this one or a later one, serves and is loaded where
        this client asks for predictions. If the job has finished, this also waits for the decision on
        its last version. It raises JobFailedError if the job will never meet the condition, or has not
        met it after `timeout` seconds."""
        if state and state not in STATES:
            raise InvalidError(f"unknown state {state!r} (use {', '.join(STATES)})")
        if not state and not examples and not champion:
            state = FINISHED
        with self._jobs.watch(self.name) as news:
            return self._until(news, state, examples, champion, timeout)

    def _until(self, news: News, state: str, examples: int, champion: int, timeout: float | None) -> JobStatus:
        """Is `wait`, by what is told of the job."""
        begun, pause, over = time.monotonic(), 0.02, 0.0
        st = self.status()
        while True:
            met = (not state or st.state == state) and st.examples >= examples and st.champion >= champion
            judged = st.state != FINISHED or not st.judging or bool(st.trouble)
            if met and judged and (not champion or self._answers(st.model, st.champion)):
                return st
            how = f"job {self.name!r} is {st.state} with {st.examples:,} examples, champion {st.champion or '–'}"
            why = f": {st.reason}" if st.reason else "" if judged else ": its last version is still being judged"
            # Decisions on a finished job's last candidates may still come; states and examples not.
            if not met and st.ended and (not champion or st.state != FINISHED):
                raise JobFailedError(f"{how}, and will not be what was waited for{why}")
            over = 0.0 if met or st.state != FINISHED or st.judging else over or time.monotonic()
            if over and time.monotonic() - over > SETTLED:
                last = next((v for v in reversed(self.versions()) if not v.serves), None)
                why = f": version {last.number} is {last.decision}: {last.reason}" if last else ": its rows are too few for one"
                raise JobFailedError(f"{how}, and no version will serve{why}")
            if timeout is not None and time.monotonic() - begun > timeout:
                raise JobFailedError(f"{how}, after {timeout:g} s{why}")
            # A change is told at once; whether a version answers has to be asked.
            told = news.next(pause)
            st = st if told is None else self._note(told)
            pause = min(1.5 * pause, 0.25)

    @limited
    def pause(self, *, timeout: float | None = None) -> JobStatus:
        """Stops training; the state stays."""
        return self._note(self._jobs.pause(self.name))

    @limited
    def resume(self, max_bad_rows: int | str | None = None, *, timeout: float | None = None) -> JobStatus:
        """Goes on after a pause. Rows put aside so far are accepted; `max_bad_rows`, a number or a
        share such as "1%", is a new budget."""
        return self._note(self._jobs.resume(self.name, "" if max_bad_rows is None else str(max_bad_rows)))

    @limited
    def finish(self, *, timeout: float | None = None) -> JobStatus:
        """Ends it after a last snapshot."""
        return self._note(self._jobs.stop(self.name, cancel=False))

    @limited
    def cancel(self, *, timeout: float | None = None) -> JobStatus:
        """Ends it without a last snapshot."""
        return self._note(self._jobs.stop(self.name, cancel=True))

    @limited
    def savepoint(self, label: str = "", why: str = "", *, timeout: float | None = None) -> dict[str, Any]:
        """Takes a snapshot now and keeps it by name until it is deleted. Returns its record."""
        return self._jobs.savepoint(self.name, label, why)

    @limited
    def savepoints(self, *, timeout: float | None = None) -> list[dict[str, Any]]:
        """Lists what is kept."""
        return self._jobs.savepoints(self.name)

    @limited
    def delete_savepoint(self, label: str, *, timeout: float | None = None) -> None:
        """Lets go what a label keeps."""
        self._jobs.delete_savepoint(self.name, label)

    @limited
    def versions(self, *, timeout: float | None = None) -> list[Version]:
        """Returns the versions of the job's model so far, oldest first."""
        try:
            return self._versions(self.status().model or self.name)
        except NotFoundError:
            return []

    def _repr_html_(self) -> str:
        st = self.status()
        return display.job_html(st, self._history, self.versions())
