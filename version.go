package tidemill

import (
	"encoding/json"
	"time"
)

// Decisions on a candidate.
const (
	Published  = "published"
	Held       = "held"       // more evidence is needed; Decision.Reason has the details
	Rejected   = "rejected"   // the evidence is against the candidate; Decision.Reason has the details
	Superseded = "superseded" // a newer candidate was published first
)

// Version describes an immutable, numbered version of a model. It is created when the candidate is offered to the gate,
// and stored next to the version's files.
type Version struct {
	Model    string `json:"model"`
	Number   int64  `json:"version"`
	Job      string `json:"job"` // job that made the version; empty if it was imported
	Lineage  string `json:"lineage"`
	Snapshot int64  `json:"snapshot"` // number of the snapshot it was made from
	Parent   int64  `json:"parent,omitempty"`
	Cut      Cut    `json:"cut"` // position up to which the version was trained, indexed by the job's partitions
	// Origins says which log each of the job's partitions read, as Assignment.Origins does.
	Origins  []Origin `json:"origins,omitempty"`
	SpecHash string   `json:"spec_hash"`
	// Watermark is the event time up to which the model has seen every event, in Unix milliseconds. It is 0 if unknown.
	Watermark int64 `json:"watermark_ms,omitempty"`
	// Ready holds the end offsets of the topic on which the version is evaluated, taken when the version became ready
	// to serve. It is indexed by that topic's partitions. The version could have answered the requests for all later
	// rows. Versions of older releases lack it.
	Ready    Cut       `json:"ready,omitempty"`
	Examples int64     `json:"examples"`
	Created  time.Time `json:"created"`
	Digest   string    `json:"digest"` // the snapshot's 128-bit checksum, as docs/PROTOCOL.md defines it
	Profile  string    `json:"profile"`
	// CopyOf is set if the version was copied from a rival, a job that competes to serve under this model's name. It is
	// the version number of the original in the rival's own model, which the field Job names.
	CopyOf int64 `json:"copy_of,omitempty"`
	// Baseline is the constant baseline of the version's training rows, with one value per output. Only jobs with a
	// label delay store it.
	Baseline []float32 `json:"baseline,omitempty"`
}

// ImportLineage is the value of Version.Lineage in imported versions, which have no history of snapshots.
const ImportLineage = "import"

// Imported reports whether the version came from another library's file or an exported model, and not from a job.
func (v *Version) Imported() bool { return v.Job == "" }

// Outside reports whether the version was not made by the model's own job: it is an import, or a copy of a competing
// job's version.
func (v *Version) Outside() bool { return v.Imported() || v.CopyOf != 0 }

// Decision is the gate's decision on one version, with its evidence.
type Decision struct {
	Model    string `json:"model"`
	Version  int64  `json:"version"`
	Decision string `json:"decision"`
	// Provisional is true if the version was published before it was proven, because no proven version served.
	// Withdrawn is true if the version served, fell behind the constant baseline and was taken out of service.
	Provisional bool      `json:"provisional,omitempty"`
	Withdrawn   bool      `json:"withdrawn,omitempty"`
	Reason      string    `json:"reason"`
	By          string    `json:"by"` // "gate", or the user who promoted or rolled back manually
	At          time.Time `json:"at"`
	Evidence    []Check   `json:"evidence"`
	// Served holds the model's served loss and the baseline's loss after this decision; nil if there are none.
	Served *ServedLoss `json:"served,omitempty"`
	// Line is the state from which the gate resumes after a restart (judge/gate.LineState). It is set only if the gate
	// evaluates the job's versions as one sequence ("gate.prove: line").
	Line json.RawMessage `json:"line,omitempty"`
}

// Check is the result of one of the gate's checks.
type Check struct {
	Name   string             `json:"name"`
	Status string             `json:"status"` // passed, failed, missing or skipped
	Detail string             `json:"detail"`
	Values map[string]float64 `json:"values,omitempty"`
}

// Champion records which version of a model serves. A model's records are numbered without gaps and never changed.
type Champion struct {
	Model   string `json:"model"`
	Seq     int64  `json:"seq"`     // position in the model's chain of records, starting at 1
	Version int64  `json:"version"` // serving version; 0 in a fence record, which only blocks writes by the model's previous judge
	Fence   int64  `json:"fence,omitempty"`
	// Since is set in a fence record, which a judge appends on taking over a model to block its predecessor's writes.
	// It identifies the first of the consecutive fence records that end with this one. It is 0 in older records.
	Since  int64  `json:"since,omitempty"`
	Anchor int64  `json:"anchor,omitempty"` // reference version against which gradual degradation is measured
	Kind   string `json:"kind"`             // gate, promote, rollback, withdraw or fence
	// Provisional is true if the version is not proven yet.
	Provisional bool `json:"provisional,omitempty"`
	// Frozen is true if the version serves without live parameter updates, because a newer one was rejected or
	// the labels seem to have stopped changing. It is set only in records of kind "gate".
	Frozen bool `json:"frozen,omitempty"`
	// Constant is set in a record of kind withdraw. It is the constant baseline that serves instead of the version,
	// with one value per output.
	Constant []float32 `json:"constant,omitempty"`
	By       string    `json:"by"`
	Why      string    `json:"why"`
	At       time.Time `json:"at"`
}

// Events in a model's life cycle. They are published only as hints; the object store is authoritative.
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
