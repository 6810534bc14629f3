package core

import (
	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/order"
)

// EventKind identifies the kind of an Event.
type EventKind uint8

// Kinds of event. Each comment names the fields of Event that the kind uses.
const (
	// Lead means that this trainer leads the job and has read its record, Assignment. For a new job, the record has
	// only the spec, schema, cut and identity.
	Lead EventKind = iota + 1
	// Recovered means that the fence record has been appended. Number is the next free number in the chain.
	// Assignment's Snapshot, Cut, Lanes, Round and Examples give the state to rewind to, and its Generation is the
	// highest one found. If its Spec has classes, it replaces the job's spec. Bad and Read are as in Committed.
	Recovered
	// Members lists the processes that hold a session lease: Workers (with their slots), PS, and those that are
	// Leaving.
	Members
	// Assigned means that the job's record was written. NotAssigned means that another process wrote it, so this
	// trainer no longer leads the job.
	Assigned
	NotAssigned
	// ReportIn carries a worker's Report on one partition.
	ReportIn
	// Marked means that the parameter server Member has captured its state for snapshot Number. Written means that the
	// server has stored its part of that snapshot.
	Marked
	Written
	// Committed means that the manifest of snapshot Number is in the snapshot chain. The field Read is the number of
	// rows read, and Bad the number of bad rows among them. Reason is the message to use if the job pauses because of
	// these. Beaten means that the commit failed because the manifest's number was already taken.
	Committed
	Beaten
	// Lost means that the parameter server Member could not take part in snapshot Number.
	Lost
	// Due requests a cut now.
	Due
	// Pause, Resume and Stop are an operator's orders. Resume may have a new budget in MaxBadRows. Stop has the
	// terminal state in Final.
	Pause
	Resume
	Stop
	// Grow adds partitions that read Origins to the job. An origin that the job already reads is ignored, except for a
	// later End. The sender should repeat the event until an assignment lists the origins.
	Grow
	// Copied means that the shard of move Number has been copied to its new owner. Settled means that the new owner
	// also has its last changes. Unmoved means that the move has failed.
	Copied
	Settled
	Unmoved
	// Loaded reports the shards' Loads in rows per second, measured under the shard map Routes.
	Loaded
	// Rest requests a last cut, after which no work is granted, because this trainer is about to stop.
	Rest
	// DeltaDue requests a delta as soon as rows have been granted since the last one. DeltaFrozen means that all
	// servers have captured delta Number, and DeltaTaken that all have delivered it. DeltaMissed means that a server
	// has failed to.
	DeltaDue
	DeltaFrozen
	DeltaTaken
	DeltaMissed
	// Damaged means that the files of snapshot Number are damaged. The next snapshot is taken soon, and written whole.
	Damaged
	// Ordered means that sequencer Number has appended the offsets in Picks to the merged log. Rows before position Due
	// of that log no longer wait for a full round, and rows before Overdue not even for train.min_batch rows. CaughtUp is
	// true if the topic has no further rows.
	Ordered
	// Repeat means that snapshot Number is not committed, because its rows must be trained with more classes. The job
	// rewinds, and takes a cut at the same position again.
	Repeat
)

// Event is one input of the core. Fields that a kind does not name are ignored.
type Event struct {
	Kind       EventKind
	Assignment tidemill.Assignment
	Number     int64
	Member     string
	Workers    map[string]int
	PS         []string
	Profiles   map[string][]string // for Members: the numeric profiles that each member offers, fastest first
	Leaving    map[string]bool     // for Members: live members that are about to leave; they are in neither Workers nor PS
	Origins    []tidemill.Origin
	Report     wire.Report
	Final      string
	Reason     string // for Committed, Pause and Stop: the reason to show to users
	Bad, Read  int64
	NoExamples string // for Committed: the reason why a bounded job fails if it ends with this snapshot; empty if it succeeds
	MaxBadRows tidemill.BadBudget
	Written    *wire.Written // for Written: the server's result, which only the caller of Step uses
	Routes     uint64
	Loads      []int64
	Picks      order.Picks
	Due        int64
	Overdue    int64
	CaughtUp   bool
}
