"""A model's versions, the decisions on them, and its champion records."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from html import escape
from typing import Any

from ._html import table_html
from .series_errors import SeriesErrors
from .task_metrics import TaskMetric, metrics_of


@dataclass(frozen=True)
class Check:
    """The result of one check of the gate."""

    name: str
    status: str
    """One of passed, failed, missing or skipped."""
    detail: str = ""
    values: Mapping[str, float] = field(default_factory=dict)

    @classmethod
    def of(cls, o: Mapping[str, Any]) -> Check:
        return cls(o["name"], o["status"], o.get("detail", ""), o.get("values") or {})


@dataclass(frozen=True)
class Decision:
    """A decision on one version, made by the gate or by an operator."""

    decision: str
    """One of published, held, rejected or superseded."""
    reason: str
    by: str
    at: str
    """The time of the decision, in RFC 3339 format."""
    evidence: tuple[Check, ...] = ()
    provisional: bool = False
    """Whether the version was published before it was proven, because no proven version was serving."""
    withdrawn: bool = False
    """Whether the version stopped serving because it became worse than the constant baseline."""

    @classmethod
    def of(cls, o: Mapping[str, Any]) -> Decision:
        checks = tuple(Check.of(c) for c in o.get("evidence") or ())
        return cls(
            o["decision"],
            o.get("reason", ""),
            o.get("by", ""),
            o.get("at", ""),
            checks,
            o.get("provisional", False),
            o.get("withdrawn", False),
        )


@dataclass(frozen=True)
class Champion:
    """A champion record: which version serves, and on whose decision."""

    model: str
    version: int
    seq: int
    kind: str
    """The kind of decision: gate, promote, rollback or withdraw."""
    by: str
    why: str
    at: str
    """The time of the record, in RFC 3339 format."""
    provisional: bool = False
    """The version is not proven yet."""
    constant: tuple[float, ...] = ()
    """The constant baseline's prediction per output, if it serves in place of a withdrawn version."""

    @classmethod
    def of(cls, o: Mapping[str, Any]) -> Champion:
        return cls(
            o["model"],
            o["version"],
            o["seq"],
            o["kind"],
            o["by"],
            o["why"],
            o["at"],
            o.get("provisional", False),
            tuple(o.get("constant") or ()),
        )


@dataclass(frozen=True)
class Quality:
    """The quality of predictions on the newest labelled rows."""

    rows: int
    loss: float
    """The log loss, or the RMSE for a regression."""
    baseline_loss: float
    """The loss of the best constant prediction on the same rows."""
    accuracy: float | None = None
    auc: float | None = None

    @classmethod
    def of(cls, o: Mapping[str, Any] | None) -> Quality | None:
        return cls(o["rows"], o["loss"], o["baseline_loss"], o.get("accuracy"), o.get("auc")) if o else None


@dataclass(frozen=True)
class ServedLoss:
    """A model's headline figure: the mean loss of the served predictions on rows that they were not trained on, at the
    job's label delay. Losses are log losses, or half the squared error."""

    loss: float
    baseline_loss: float
    """The loss of the constant baseline on the same rows."""
    rows: int
    version: int
    """The serving version; 0 if none serves."""
    source: str
    """Which predictions were scored. `versions`: those of the job's successive versions. `version`: those of the serving
    version alone. `constant`: those of the constant baseline, because no version serves."""
    delay: str
    """The job's `label.delay`."""
    at_delay: bool
    """False if the rows were scored sooner after training than the label delay. Clients may then see a higher loss."""
    versions_loss: float | None = None
    """The loss of the job's versions while the constant baseline serves."""
    regression: bool = field(default=False, kw_only=True)
    """Whether the losses are half the squared error. `str` then shows the RMSE."""
    name: str = field(default="", kw_only=True)
    """The name of the loss if it is neither log loss nor squared error, such as "focal loss"."""
    positives: int | None = field(default=None, kw_only=True)
    """The number of the rows that are positive, if the label is binary."""
    ratio_interval: tuple[float, float] | None = field(default=None, kw_only=True)
    """The 95 % confidence interval of `ratio`, or of the same ratio for `versions_loss` if that is set."""
    withheld: str = field(default="", kw_only=True)
    """If not empty, the reason why the rows are too few for a figure. The losses and `ratio` are then NaN."""
    series: SeriesErrors | None = field(default=None, kw_only=True)
    """The errors of the versions of a job with series. Only a job's status and the result of `learn` have them."""
    accuracy: float | None = field(default=None, kw_only=True)
    """For a classifier: the share of the rows whose most probable class was their label."""
    text: str = field(default="", kw_only=True, repr=False, compare=False)
    """The figure as the commands print it."""
    metrics: dict[str, TaskMetric] = field(default_factory=dict, kw_only=True, hash=False)
    """For a binary label: `average_precision` and `auc`, once enough rows of both classes were scored at the label delay.

    For a job that recommends, on a sample of the rows: `hit_rate_at_10`, `ndcg_at_10`, `catalogue_coverage` and, if the
    sample has such rows, `hit_rate_at_10_without_history`."""
    slices: tuple[Mapping[str, Any], ...] = field(default=(), kw_only=True, hash=False)
    """For a job with `gate.slices`: the figures of all rows, and then of each large slice, with the keys of the JSON output,
    such as `column`, `value` and `predicted_over_observed`. Only a job's status and the result of `learn` have them."""

    @classmethod
    def of(cls, o: Mapping[str, Any] | None) -> ServedLoss | None:
        if not o:
            return None
        withheld = o.get("withheld", "")
        return cls(
            float("nan") if withheld else o["loss"],
            float("nan") if withheld else o["baseline_loss"],
            o["rows"],
            o["version"],
            o["of"],
            o["delay"],
            o["at_delay"],
            o.get("versions_loss") or None,
            regression=bool(o.get("regression")),
            name=o.get("name", ""),
            positives=o.get("positives"),
            ratio_interval=(o.get("ratio_low", 0.0), o["ratio_high"]) if o.get("ratio_high") else None,
            withheld=withheld,
            series=SeriesErrors.of(o.get("series")),
            metrics=metrics_of(o),
            slices=tuple(o.get("slices", ())),
            accuracy=o.get("accuracy"),
            text=o.get("text", ""),
        )

    @property
    def ratio(self) -> float:
        """The loss as a share of the baseline's."""
        return 1.0 if self.baseline_loss <= 0 else self.loss / self.baseline_loss

    def __str__(self) -> str:
        return self.text or repr(self)


@dataclass(frozen=True)
class Contender:
    """One of the competitors for a model's name: its own job, a rival, an import or a labelled version."""

    kind: str
    """One of job, rival, import or labelled."""
    name: str
    version: int
    """The version that is currently scored. For a rival, this is the number in the rival's own model."""
    serves: bool
    state: str = ""
    """The state of the contender's comparison with the champion."""
    recent: Quality | None = None

    @classmethod
    def of(cls, o: Mapping[str, Any]) -> Contender:
        return cls(o["kind"], o["name"], o["version"], o["serves"], o.get("state", ""), Quality.of(o.get("recent")))


@dataclass(frozen=True)
class Version:
    """An immutable, numbered artefact of a model, with the last decision on it."""

    model: str
    number: int
    decision: str
    reason: str
    serves: bool
    examples: int
    cut: tuple[int, ...]
    job: str
    snapshot: int
    lineage: str
    parent: int
    """The preceding version; 0 if there is none."""
    spec_hash: str
    digest: str
    profile: str
    created: str
    """The time of creation, in RFC 3339 format."""
    watermark_ms: int
    """The version was trained on every event up to this time, in Unix milliseconds; 0 if unknown."""
    by: str = ""
    evidence: tuple[Check, ...] = ()
    provisional: bool = False
    """Whether the version was published before it was proven, because no proven version was serving."""
    withdrawn: bool = False
    """Whether the version stopped serving because it became worse than the constant baseline."""
    waits: str = ""
    """For a candidate: the evidence that the gate is still waiting for."""
    constant: tuple[float, ...] = ()
    """The constant baseline's prediction per output, if it serves in place of this version."""
    labels: tuple[str, ...] = ()
    """The labels that users have given the version."""
    recent: Quality | None = field(default=None, kw_only=True)
    """The quality of an imported or labelled version on the newest rows, whether it serves or not."""
    copy_of: int = field(default=0, kw_only=True)
    """For a copy of a rival's version: its number in the rival's own model, which `job` names."""
    served: ServedLoss | None = field(default=None, kw_only=True)
    """The model's headline figure. It is set on the serving version, or on the newest version if none serves."""

    @classmethod
    def fields(cls, o: Mapping[str, Any]) -> dict[str, Any]:
        return {
            "model": o["model"],
            "number": o["number"],
            "decision": o["decision"],
            "reason": o.get("reason", ""),
            "serves": o.get("serves", False),
            "examples": o.get("examples", 0),
            "cut": tuple(o.get("cut") or ()),
            "job": o.get("job", ""),
            "snapshot": o.get("snapshot", 0),
            "lineage": o.get("lineage", ""),
            "parent": o.get("parent", 0),
            "spec_hash": o.get("spec_hash", ""),
            "digest": o.get("digest", ""),
            "profile": o.get("profile", ""),
            "created": o.get("created", ""),
            "watermark_ms": o.get("watermark_ms", 0),
            "by": o.get("by", ""),
            "evidence": tuple(Check.of(c) for c in o.get("evidence") or ()),
            "provisional": o.get("provisional", False),
            "withdrawn": o.get("withdrawn", False),
            "waits": o.get("waits", ""),
            "constant": tuple(o.get("constant") or ()),
            "labels": tuple(o.get("labels") or ()),
            "recent": Quality.of(o.get("recent")),
            "copy_of": o.get("copy_of", 0),
            "served": ServedLoss.of(o.get("served")),
        }

    @classmethod
    def of(cls, o: Mapping[str, Any]) -> Version:
        return cls(**cls.fields(o))


@dataclass(frozen=True)
class Explanation(Version):
    """A version with all decisions on it, which explain why it is or is not live."""

    decisions: tuple[Decision, ...] = ()
    """All decisions on the version, oldest first."""
    champion: Champion | None = None
    """The champion record that made the version serve; None if there is none."""

    @classmethod
    def of(cls, o: Mapping[str, Any]) -> Explanation:
        record = o.get("champion")
        return cls(
            **cls.fields(o),
            decisions=tuple(Decision.of(d) for d in o.get("decisions") or ()),
            champion=Champion.of(record) if record else None,
        )

    def _repr_html_(self) -> str:
        serves = "serves" if self.serves else "does not serve"
        line = f"<b>{escape(self.model)} v{self.number}</b> {serves}: {escape(self.decision)}, {escape(self.reason)}"
        line += f" · {self.examples:,} examples up to {list(self.cut)} · snapshot {self.snapshot} of job {escape(self.job)}"
        checks = table_html(["check", "status", "finding"], [(c.name, c.status, c.detail) for c in self.evidence])
        return f"<div><p>{line}</p>{checks if self.evidence else ''}</div>"
