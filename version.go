package tidemill

import (
	"encoding/json"
	"time"
)

// Decisions on a candidate.
const (
	Published  = "published"
	Held       = "held"       // evidence is missing; Reason says which
	Rejected   = "rejected"   // evidence speaks against it; Reason says which
	Superseded = "superseded" // a newer candidate was published first
)

// Version is an immutable, numbered artefact of a model: what a candidate is from the moment
// it is offered. It is stored beside its files and never changes.
type Version struct {
	Model    string `json:"model"`
	Number   int64  `json:"version"`
	Job      string `json:"job"` // "": none, the version was imported
	Lineage  string `json:"lineage"`
	Snapshot int64  `json:"snapshot"` // number of the snapshot it was made from
	Parent   int64  `json:"parent,omitempty"`
	Cut      Cut    `json:"cut"` // by the job's partitions
	// Origins says which log each of the job's partitions read, as Assignment.Origins does.
	Origins  []Origin `json:"origins,omitempty"`
	SpecHash string   `json:"spec_hash"`
	// Watermark: the model has seen every event up to this time (Unix milliseconds; 0 when
	// unknown).
	Watermark int64 `json:"watermark_ms,omitempty"`
	// Ready is where the topic that it is judged on ended when the version could serve, by that topic's partitions: requests for
	// the rows after it can be answered by this version. Older versions have none.
	Ready    Cut       `json:"ready,omitempty"`
	Examples int64     `json:"examples"`
	Created  time.Time `json:"created"`
	Digest   string    `json:"digest"` // of the snapshot, PROTOCOL's 128-bit sum
	Profile  string    `json:"profile"`
	// CopyOf is set where a rival serves in the model's place: the number of the same version in the rival's own model, which Job names.
	CopyOf int64 `json:"copy_of,omitempty"`
	// Baseline is the constant prediction, by output, of the rows that the version was trained on. Only jobs with a label delay store it.
	Baseline []float32 `json:"baseline,omitempty"`
}

// ImportLineage is the lineage of versions that no job made.
const ImportLineage = "import"

// Imported reports whether the version was made of another library's file or an exported model, and by no job.
func (v *Version) Imported() bool { return v.Job == "" }

// Outside reports whether the version was not made by the model's own job: it is an import, or a copy of a rival's version.
func (v *Version) Outside() bool { return v.Imported() || v.CopyOf != 0 }

// Decision is the gate's word on one version, with its evidence.
type Decision struct {
	Model    string `json:"model"`
	Version  int64  `json:"version"`
	Decision string `json:"decision"`
	// Provisional: published before it is proven, since nothing proven served. Withdrawn: it served, fell behind a constant
	// prediction, and serves no more.
	Provisional bool      `json:"provisional,omitempty"`
	Withdrawn   bool      `json:"withdrawn,omitempty"`
	Reason      string    `json:"reason"`
	By          string    `json:"by"` // "gate", or who promoted or rolled back by hand
	At          time.Time `json:"at"`
	Evidence    []Check   `json:"evidence"`
	// Served is the model's headline figure after this decision; nil if there is none.
	Served *ServedLoss `json:"served,omitempty"`
	// Line, where the line of versions is judged, is what the gate goes on from after a restart (judge/gate.LineState).
	Line json.RawMessage `json:"line,omitempty"`
}

// Check is one gate's finding.
type Check struct {
	Name   string             `json:"name"`
	Status string             `json:"status"` // passed, failed, missing or skipped
	Detail string             `json:"detail"`
	Values map[string]float64 `json:"values,omitempty"`
}

// Champion is one record of the contiguous, create-only sequence that says what serves.
type Champion struct {
	Model   string `json:"model"`
	Seq     int64  `json:"seq"`     // 1, 2, …
	Version int64  `json:"version"` // 0 in a fence record
	Fence   int64  `json:"fence,omitempty"`
	Since   int64  `json:"since,omitempty"`  // of a fence: the first of those in a row up to it; 0 in older records
	Anchor  int64  `json:"anchor,omitempty"` // the version that creep is measured against
	Kind    string `json:"kind"`             // gate, promote, rollback, withdraw or fence
	// Provisional: the version is not proven yet.
	Provisional bool `json:"provisional,omitempty"`
	// Frozen, of kind gate: the version serves without live updates, because the labels look stuck.
	Frozen bool `json:"frozen,omitempty"`
	// Constant, of kind withdraw, is what is answered in the place of the version, by output: nothing did better.
	Constant []float32 `json:"constant,omitempty"`
	By       string    `json:"by"`
	Why      string    `json:"why"`
	At       time.Time `json:"at"`
}

// Model life-cycle events, published as hints; the object store is the truth.
const (
	EventGenerated  = "GENERATED"
	EventValidated  = "VALIDATED"
	EventDeployed   = "DEPLOYED"
	EventRetired    = "RETIRED"
	EventHeld       = "HELD"
	EventRejected   = "REJECTED"
	EventSuperseded = "SUPERSEDED"
	EventRolledBack = "ROLLED_BACK"
)
