package jobs

import "github.com/tidemill/tidemill"

// Ancestor describes the snapshot from which a lineage (one continuous history of training) was warm-started. That
// snapshot normally belongs to another lineage. After classes were added to a running job, it is instead the snapshot
// of the same lineage that was converted for the new classes.
type Ancestor struct {
	// Graph is the SHA-256 of a graph file, if the lineage started from that file's trained weights. Snapshot is then the
	// lineage's own first snapshot, and the other fields are zero.
	Graph string `json:"graph,omitempty"`

	Job       string `json:"job"`
	Lineage   string `json:"lineage"`
	Snapshot  int64  `json:"snapshot"`
	Savepoint string `json:"savepoint,omitempty"` // name of the savepoint, if the snapshot was selected by one
	SpecHash  string `json:"spec_hash"`
	Digest    string `json:"digest"`
	Examples  int64  `json:"examples"`
	// Retired lists features of earlier specs whose rows may still be in the tables. Rows are keyed by hashes, which do
	// not reveal their feature. A later spec may reuse such a name only with the same meaning.
	Retired []RetiredFeature `json:"retired,omitempty"`
	// Lines lists the earlier lineages on the same stream that this one descends from, oldest first. The last is the
	// ancestor's own lineage.
	Lines []Line `json:"lines,omitempty"`
}

// Line identifies an earlier training history (lineage) from which a job descends through warm starts, and the offsets
// at which the next one branched off.
type Line struct {
	Job     string       `json:"job"`
	Lineage string       `json:"lineage"`
	Cut     tidemill.Cut `json:"cut"` // position at which the next lineage branched off, indexed by this job's partitions
}

// RetiredFeature is a feature that a spec no longer has.
type RetiredFeature struct {
	Name  string   `json:"name"`
	Means []string `json:"means"` // the feature's meaning, as described by feature.Definition
}

// Values of Item.Action.
const (
	Carried     = "carried"
	Initialised = "initialised" // the item starts with initial values, as in a new job
	Dropped     = "dropped"
	Refused     = "refused" // the specs are incompatible; Item.Why gives the reason and a remedy
)

// Item describes how a warm start treats one part of the job's state.
type Item struct {
	What   string `json:"what"` // name of the part, such as "feature price", "tensor dense" or "sparse optimizer"
	Action string `json:"action"`
	// Trained is set if the action discards learned state.
	Trained bool   `json:"trained,omitempty"`
	Why     string `json:"why,omitempty"`
}

func (i Item) String() string {
	action := i.Action
	if action == Carried {
		action = "carried over"
	}
	if i.Why == "" {
		return i.What + ": " + action
	}
	return i.What + ": " + action + ", " + i.Why
}
