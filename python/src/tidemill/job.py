"""Job handles, which report a job's status, watch it and control it."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from . import display
from ._deadline import limited
from ._jobs import Jobs, News
from ._status import CANCELLED as CANCELLED
from ._status import ENDED as ENDED
from ._status import FAILED as FAILED
from ._status import FINISHED as FINISHED
from ._status import PAUSED as PAUSED
from ._status import RUNNING as RUNNING
from ._status import STATES as STATES
from ._status import SUBMITTED as SUBMITTED
from ._status import VALIDATING as VALIDATING
from ._status import Alerts as Alerts
from ._status import JobStatus as JobStatus
from ._status import LabelJoin as LabelJoin
from ._status import Report as Report
from .errors import DeniedError, InvalidError, JobFailedError, NotFoundError
from .models import ServedLoss as ServedLoss
from .models import Version

LOADING = 20.0  # most seconds that a wait gives the serving node to load a TensorFlow model
SETTLED = 10.0  # seconds without a pending decision after which a finished job is assumed to publish no more versions


class Job:
    """A handle for a job, identified by name. In a notebook it is displayed as a chart of loss and versions."""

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
        """Returns the job's current status."""
        return self._record_status(self._jobs.get(self.name))

    def _record_status(self, o: Mapping[str, Any]) -> JobStatus:
        st = JobStatus.of(o)
        last = self._history[-1] if self._history else None
        if last is None or (last.examples, last.champion, last.state) != (st.examples, st.champion, st.state):
            self._history.append(st)
        else:
            self._history[-1] = st
        return st

    def watch(self, interval: float = 0.5, timeout: float | None = None, display_: bool | None = None) -> Iterator[JobStatus]:
        """Yields the job's status whenever it changes, until the job ends. The last status has the final state.

        In a notebook a chart of the job is kept up to date, unless `display_` is False. `timeout` is the longest time to
        watch, in seconds, and `interval` is how often that limit is checked.
        """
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
                update = news.next(interval)
                st = None if update is None else self._record_status(update)

    def wait(self, state: str = "", *, examples: int = 0, champion: int = 0, timeout: float | None = None) -> JobStatus:
        """Waits until the job meets all given conditions, or by default until it has finished.

        `state` is a state that the job must reach, and `examples` a number of trained examples. With `champion`, that version
        or a later one must serve and be loaded on this client's serving node. If the job has finished, this also waits for
        the decision on its last version. Raises JobFailedError if the job can no longer meet the conditions, or has not met
        them after `timeout` seconds.
        """
        if state and state not in STATES:
            raise InvalidError(f"unknown state {state!r} (use {', '.join(STATES)})")
        if not state and not examples and not champion:
            state = FINISHED
        with self._jobs.watch(self.name) as news:
            status = self._until(news, state, examples, champion, timeout)
        self._await_tensorflow(status)
        return status

    def _await_tensorflow(self, status: JobStatus) -> None:
        """Gives the serving node time to load the champion if that is a TensorFlow model, whose process has to start."""
        try:
            versions = self.versions() if status.champion else []
        except (DeniedError, NotFoundError):
            return
        if any(v.number == status.champion and v.profile.startswith("tensorflow") for v in versions):
            end = time.monotonic() + LOADING
            while time.monotonic() < end and not self._answers(status.model, status.champion):
                time.sleep(0.02)

    def _until(self, news: News, state: str, examples: int, champion: int, timeout: float | None) -> JobStatus:
        """Implements `wait`, using the status updates from `news`."""
        begun, pause, over = time.monotonic(), 0.02, 0.0
        st = self.status()
        while True:
            met = (not state or st.state == state) and st.examples >= examples and st.champion >= champion
            judged = st.state != FINISHED or not st.judging or bool(st.trouble)
            if met and judged and (not champion or self._answers(st.model, st.champion)):
                return st
            how = f"job {self.name!r} is {st.state} with {st.examples:,} examples, champion {st.champion or '–'}"
            why = f": {st.reason}" if st.reason else "" if judged else ": its last version is still being judged"
            # A finished job may still get a new champion, but its state and its number of examples are final.
            if not met and st.ended and (not champion or st.state != FINISHED):
                raise JobFailedError(f"{how}, and can no longer meet the condition{why}")
            over = 0.0 if met or st.state != FINISHED or st.judging else over or time.monotonic()
            if over and time.monotonic() - over > SETTLED:
                last = next((v for v in reversed(self.versions()) if not v.serves), None)
                why = (
                    f": version {last.number} is {last.decision}: {last.reason}"
                    if last
                    else ": the job has too few rows to make a version"
                )
                raise JobFailedError(f"{how}, and no version will serve{why}")
            if timeout is not None and time.monotonic() - begun > timeout:
                raise JobFailedError(f"{how}, after {timeout:g} s{why}")
            # Status changes are pushed at once, but whether the version is loaded must be polled.
            update = news.next(pause)
            st = st if update is None else self._record_status(update)
            pause = min(1.5 * pause, 0.25)

    @limited
    def pause(self, *, timeout: float | None = None) -> JobStatus:
        """Pauses training. The job keeps its state."""
        return self._record_status(self._jobs.pause(self.name))

    @limited
    def resume(self, max_bad_rows: int | str | None = None, *, timeout: float | None = None) -> JobStatus:
        """Resumes a paused job, and accepts the bad rows skipped so far. `max_bad_rows` sets a new limit on bad rows: a
        number, or a share such as "1%"."""
        return self._record_status(self._jobs.resume(self.name, "" if max_bad_rows is None else str(max_bad_rows)))

    @limited
    def finish(self, *, timeout: float | None = None) -> JobStatus:
        """Ends the job after a final snapshot."""
        return self._record_status(self._jobs.stop(self.name, cancel=False))

    @limited
    def cancel(self, *, timeout: float | None = None) -> JobStatus:
        """Ends the job without a final snapshot."""
        return self._record_status(self._jobs.stop(self.name, cancel=True))

    @limited
    def savepoint(self, label: str = "", why: str = "", *, timeout: float | None = None) -> dict[str, Any]:
        """Takes a snapshot now, and keeps it under `label` until the savepoint is deleted. Returns the savepoint's record."""
        return self._jobs.savepoint(self.name, label, why)

    @limited
    def savepoints(self, *, timeout: float | None = None) -> list[dict[str, Any]]:
        """Returns the records of the job's savepoints."""
        return self._jobs.savepoints(self.name)

    @limited
    def delete_savepoint(self, label: str, *, timeout: float | None = None) -> None:
        """Deletes a savepoint, so that its snapshot is no longer protected from removal."""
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
