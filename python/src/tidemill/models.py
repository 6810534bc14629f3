"""Versions of a model, the decisions on them, and what serves."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from . import display


@dataclass(frozen=True)
class Check:
    """One gate's finding."""

    name: str
    status: str
    """passed, failed, missing or skipped"""
    detail: str = ""
    values: Mapping[str, float] = field(default_factory=dict)

    @classmethod
    def of(cls, o: Mapping[str, Any]) -> Check:
        return cls(o["name"], o["status"], o.get("detail", ""), o.get("values") or {})


@dataclass(frozen=True)
class Decision:
    """The gate's word, or somebody's, on one version."""

    decision: str
    """published, held, rejected or superseded"""
    reason: str
    by: str
    at: str
    """RFC 3339"""
    evidence: tuple[Check, ...] = ()
    provisional: bool = False
    """Published before it was proven, since nothing proven served."""
    withdrawn: bool = False
    """It served, fell behind a constant prediction, and serves no more."""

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
    """A record of what serves, and who made it so."""

    model: str
    version: int
    seq: int
    kind: str
    """gate, promote, rollback or withdraw"""
    by: str
    why: str
    at: str
    """RFC 3339"""
    provisional: bool = False
    """The version is not proven yet."""
    constant: tuple[float, ...] = ()
    """What is answered in the place of a withdrawn version, by output."""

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
    """How good predictions were on the newest labelled rows."""

    rows: int
    loss: float
    """The log loss; of a regression the RMSE."""
    baseline_loss: float
    """That of the best constant prediction for the same rows."""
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
    """The loss of a constant prediction on the same rows."""
    rows: int
    version: int
    """The serving version; 0 if none serves."""
    source: str
    """`versions`: the job's successive versions. `version`: the serving one alone. `constant`: no version serves."""
    delay: str
    """The job's `label.delay`."""
    at_delay: bool
    """False if the rows were scored sooner after training than the delay, so that clients may get a higher loss."""
    versions_loss: float | None = None
    """The loss of the job's versions while the constant serves."""

    @classmethod
    def of(cls, o: Mapping[str, Any] | None) -> ServedLoss | None:
        if not o:
            return None
        return cls(
            o["loss"],
            o["baseline_loss"],
            o["rows"],
            o["version"],
            o["of"],
            o["delay"],
            o["at_delay"],
            o.get("versions_loss") or None,
        )

    @property
    def ratio(self) -> float:
        """The loss as a share of the baseline's."""
        return self.loss / self.baseline_loss if self.baseline_loss > 0 else 1.0

    def __str__(self) -> str:
        basis = f"on {self.rows:,} unseen rows"
        if not self.at_delay:
            basis += f" soon after training, not at the label delay of {self.delay}"
        elif self.delay == "forever":
            basis += ", without learning their labels"
        elif self.delay != "0":
            basis += f", at the label delay of {self.delay}"
        if self.source == "constant":
            versions = f"the job's versions have {self.versions_loss or 0:.4g} and do not serve"
            return f"loss {self.loss:.4g}, the baseline's, {basis}; {versions}"
        return f"loss {self.loss:.4g}, baseline {self.baseline_loss:.4g} (ratio {self.ratio:.3f}), {basis}"


@dataclass(frozen=True)
class Contender:
    """A model's own job, or a rival, an import or a labelled version beside it."""

    kind: str
    """job, rival, import or labelled"""
    name: str
    version: int
    """The one that is scored at present; of a rival, in its own model."""
    serves: bool
    state: str = ""
    """How its comparison with the champion stands."""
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
    """The version before it; 0 none."""
    spec_hash: str
    digest: str
    profile: str
    created: str
    """RFC 3339"""
    watermark_ms: int
    """It has seen every event up to this Unix time; 0 unknown."""
    by: str = ""
    evidence: tuple[Check, ...] = ()
    provisional: bool = False
    """Published before it was proven, since nothing proven served."""
    withdrawn: bool = False
    """It served, fell behind a constant prediction, and serves no more."""
    waits: str = ""
    """What is missing, of a version under test."""
    constant: tuple[float, ...] = ()
    """What is answered in its place, by output, while no version does better."""
    labels: tuple[str, ...] = ()
    """Names that people have given it."""
    recent: Quality | None = field(default=None, kw_only=True)
    """How an imported or labelled version does on the newest rows, whether it serves or not."""
    copy_of: int = field(default=0, kw_only=True)
    """Of a rival's version that served here: its number in the rival's own model, which `job` names."""
    served: ServedLoss | None = field(default=None, kw_only=True)
    """The model's headline figure. The serving version has it, or the newest one if none serves."""

    @classmethod
    def fields(cls, o: Mapping[str, Any]) -> dict[str, Any]:
        return {
            "model": o["model"],
            "number": o["version"],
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
    """Why a version is, or is not, live."""

    decisions: tuple[Decision, ...] = ()
    """All of them, oldest first."""
    champion: Champion | None = None
    """The record that made it serve; None where none did."""

    @classmethod
    def of(cls, o: Mapping[str, Any]) -> Explanation:
        record = o.get("champion")
        return cls(
            **cls.fields(o),
            decisions=tuple(Decision.of(d) for d in o.get("decisions") or ()),
            champion=Champion.of(record) if record else None,
        )

    def _repr_html_(self) -> str:
        return display.explanation_html(self)
