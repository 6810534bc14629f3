package core

import (
	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/order"
)

// EffectKind identifies the action that the caller of Step must carry out.
type EffectKind uint8

// Kinds of effect. Each comment names the fields of Effect that the kind uses, and the events that report its result.
const (
	// AppendFence appends a fence record, then reports Recovered.
	AppendFence EffectKind = iota + 1
	// WriteAssignment writes the record by compare-and-set, then reports Assigned or NotAssigned.
	WriteAssignment
	// Grant allows the worker Member to train the batches in Run for Partition. Run is empty if there is no new work.
	// All rows before Next are granted.
	Grant
	// TakeSnapshot asks every server in PS for snapshot Number at Cut, after Round. Base is the last committed
	// snapshot, or 0 if the snapshot must be written whole.
	TakeSnapshot
	// Commit writes the manifest of Number, then reports Committed or Beaten.
	Commit
	// Depose stops the run, because another trainer leads the job.
	Depose
	// CopyShard asks the server Member to copy Shard from its owner, then reports Copied or Unmoved for move Number.
	// SettleShard asks it to fetch the shard's last changes, after Round and at Cut, then reports Settled or Unmoved.
	// No work is granted during SettleShard, so it should have a short timeout.
	CopyShard
	SettleShard
	// TakeDelta asks every server in PS for delta Number: the changes up to Cut, after Round. The changes are relative
	// to delta Base or, if Base is 0, to snapshot Since. From is the cut of that delta or snapshot. The caller reports
	// DeltaFrozen, and then DeltaTaken or DeltaMissed.
	TakeDelta
	// Sequence replaces the job's sequencer, which merges the topic's partitions into one log, with sequencer Number.
	// The new one starts at position Next of the merged log, which is Cut in the topic, and reports Ordered events.
	Sequence
)

// Effect is one output of the core, to be carried out in order.
type Effect struct {
	Kind       EffectKind
	Assignment tidemill.Assignment
	Member     string
	Partition  int
	Run        tidemill.Run
	Next       int64
	Number     int64
	Base       int64
	Since      int64
	Round      int64
	From       tidemill.Cut
	Cut        tidemill.Cut
	PS         []string
	Schedule   tidemill.Rounds
	Shard      int
	// Offsets (in Commit and TakeDelta) and FromOffsets are the cuts Cut and From, indexed by the job's partitions. Cut
	// and From themselves are indexed like Core.workUnits.
	Offsets, FromOffsets tidemill.Cut
	// Order is a range of the merged log. In a Grant to a lane it covers the rows of Run, and Floor is as in
	// wire.Grant. In a Commit it covers the rows since the previous cut.
	Order order.Span
	Floor int64
}
