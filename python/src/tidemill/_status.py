"""The states and the status of a job. `tidemill.job` exports these names."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from .figures import Figure, figures_of
from .models import ServedLoss

SUBMITTED, VALIDATING, RUNNING, PAUSED = "submitted", "validating", "running", "paused"
FINISHED, FAILED, CANCELLED = "finished", "failed", "cancelled"
STATES = (SUBMITTED, VALIDATING, RUNNING, PAUSED, FINISHED, FAILED, CANCELLED)
ENDED = (FINISHED, FAILED, CANCELLED)


@dataclass(frozen=True)
class Report:
    """Metrics of progressive validation, in which each row is predicted before its label is trained on. A metric that does
    not apply to the label is 0."""

    examples: int = 0
    loss: float = 0.0
    prior_loss: float = 0.0
    """The loss of the constant that fits these rows best in hindsight."""
    normalized_entropy: float = 0.0
    auc: float = 0.0
    accuracy: float = 0.0
    no_change_accuracy: float = 0.0
    calibration: float = 0.0
    baseline_loss: float = 0.0

    @classmethod
    def of(cls, o: Mapping[str, Any]) -> Report:
        return cls(**{k: o[k] for k in cls.__dataclass_fields__ if k in o})


@dataclass(frozen=True)
class Alerts:
    """The rate of alerts of a model without a label."""

    alerts: int
    """The number of alerts among `rows` rows."""
    rows: int
    budget: int
    """The number of rows for each alert that the job allows: 1000 stands for 1 in 1000."""
    reasons: tuple[tuple[str, str, int], ...] = ()
    """`(column, reason, alerts)` for the commonest of the alerts' largest reasons."""

    @classmethod
    def of(cls, o: Mapping[str, Any] | None) -> Alerts | None:
        if not o:
            return None
        reasons = tuple((r["column"], r["reason"], r["alerts"]) for r in o.get("reasons") or ())
        return cls(o["alerts"], o["rows"], o["budget"], reasons)

    def __str__(self) -> str:
        return f"{self.alerts:,} in {self.rows:,} rows, budget 1 in {self.budget:,}"


@dataclass(frozen=True)
class LabelJoin:
    """A pipe that adds the labels to a job's rows. Its counts are approximate."""

    pipe: str
    state: str
    topic: str
    """The topic with the unlabelled rows."""
    labels: str
    """The topic with the labels."""
    written: int = 0
    waiting: int = 0
    """The number of rows whose labels may still arrive."""
    left_out: Mapping[str, int] = field(default_factory=dict, hash=False)
    """The number of rows that were not written, by reason, such as `outage` or `untimed`."""
    odd_labels: Mapping[str, int] = field(default_factory=dict, hash=False)
    """The number of labels that had no effect, by reason, such as `late` or `untimed`."""

    @classmethod
    def of(cls, o: Mapping[str, Any]) -> LabelJoin:
        return cls(**{k: o[k] for k in cls.__dataclass_fields__ if k in o})


# JobStatus.of converts these fields.
KNOWN = ("cut", "constant", "gate", "progress", "recent", "raw", "served", "problems", "alerts", "label_joins", "figures")


@dataclass(frozen=True)
class JobStatus:
    """The status of a job."""

    job: str
    state: str
    """One of `tidemill.job.STATES`."""
    model: str = ""
    topic: str = ""
    reason: str = ""
    generation: int = 0
    snapshot: int = 0
    """The number of the newest committed snapshot."""
    cut: tuple[int, ...] = ()
    """The cut of that snapshot: one offset per partition."""
    examples: int = 0
    """The number of examples trained: so far if the job is running, otherwise up to its last snapshot."""
    digest: str = ""
    snapshot_examples: int = 0
    champion: int = 0
    """The serving version; 0 if none serves."""
    constant: tuple[float, ...] = ()
    """The constant baseline's prediction per output, if it serves because no version beats it any more."""
    provisional: bool = False
    """The champion is not proven yet."""
    judging: bool = False
    """Whether the job has ended while some of its versions are still being evaluated."""
    gate: tuple[str, ...] = ()
    """Messages from the gate: whether an unproven version serves, and what the newest candidate is waiting for."""
    bad_rows: int = 0
    """The number of bad rows that were skipped so far."""
    progress: Report = field(default_factory=Report)
    recent: Report = field(default_factory=Report)
    """The progressive metrics of about the last 5000 examples."""
    trouble: str = ""
    """Describes job data that is damaged or unreadable. If it is set, the job's figures are missing."""
    raw: Mapping[str, Any] = field(default_factory=dict, repr=False, compare=False)
    """The server's complete reply."""
    served: ServedLoss | None = field(default=None, kw_only=True)
    """The headline figure; None until the gate has scored rows. `progress` and `recent` are progressive losses."""
    regression: bool = field(default=False, kw_only=True)
    """Whether the losses are half the squared error."""
    problems: tuple[str, ...] = field(default=(), kw_only=True)
    """What keeps the job from training, or its model from being judged or updated, the most severe first."""
    alerts: Alerts | None = field(default=None, kw_only=True)
    """Takes the place of `served` in a job without a label, whose `progress` and `recent` have the rate of alerts as `loss`."""
    label_joins: tuple[LabelJoin, ...] = field(default=(), kw_only=True)
    """The pipes that add the labels to the job's rows, directly or through further pipes."""
    figures: Mapping[str, Figure] = field(default_factory=dict, kw_only=True, hash=False)
    """The measurements as the web page and the commands show them, by name, the headline first."""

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
            problems=tuple(p["what"] for p in o.get("problems") or ()),
            alerts=Alerts.of(o.get("alerts")),
            label_joins=tuple(LabelJoin.of(j) for j in o.get("label_joins") or ()),
            figures=figures_of(o),
        )

    @property
    def ended(self) -> bool:
        """Whether the job has reached a final state."""
        return self.state in ENDED

    def line(self) -> str:
        """Returns a one-line summary of the status."""
        s = f"{self.job} {self.state}  {self.examples:,} examples  snapshot {self.snapshot}  live "
        s += f"v{self.champion}" if self.champion else "–"
        if self.alerts:
            return f"{s}  alerts {self.alerts}"
        losses = (self.figures.get(name) for name in ("served_loss", "progressive_loss"))
        s += "".join(f"  {f}" for f in losses if f and f.value is not None)
        return s + (f"  accuracy {self.recent.accuracy:.4f}" if self.recent.accuracy else "")
