package wire

import (
	"fmt"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/snapshot"
)

// Session is the value of a process's lease in the sessions, under MemberPrefix.
type Session struct {
	tidemill.Member
	Roles []string `json:"roles"`
	Slots int      `json:"slots,omitempty"`
	// Profiles are the numeric profiles that its slots and shards can compute with, the fastest
	// first; none: it does not say, and is taken to offer all.
	Profiles []string `json:"profiles,omitempty"`
	// Protocols that the process speaks; zero: it does not say.
	Protocols tidemill.Protocols `json:"protocols,omitzero"`
	// Leaving: the process will end once it owns nothing any more, or soon after.
	Leaving bool `json:"leaving,omitempty"`
	// Version of the program.
	Version string `json:"version,omitempty"`
	// Unreached are the ids of members that the process has to call, and has not reached for some seconds; StoreNode may be one.
	Unreached []string `json:"unreached,omitempty"`
}

// MayTakeOver reports whether the process is a trainer that stays and reaches the object store.
func (s *Session) MayTakeOver() bool {
	return slices.Contains(s.Roles, "trainer") && !s.Leaving && !slices.Contains(s.Unreached, StoreNode)
}

// Lease is a Session with the fields that only other nodes read.
type Lease struct {
	Session
	// Rules is the newest edition of a job's rules (tidemill.Spec.Rules) that the process knows; 0: it does not say.
	Rules int `json:"rules,omitempty"`
	// VersionFormat is the newest format of versions that the process reads; 0 means 2.
	VersionFormat int `json:"version_format,omitempty"`
	// Room is the memory of a parameter server; nil if it does not say.
	Room *Room `json:"room,omitempty"`
}

// Room describes the memory of a parameter server, in bytes.
type Room struct {
	Free   int64            `json:"free"`
	Tables map[string]int64 `json:"tables,omitempty"` // the memory that each job's tables have now; small ones are left out
}

// Knows returns the newest edition of the rules that the process can train and serve. The released programs state their protocols and no
// edition, and know tidemill.RulesStart at most.
func (l *Lease) Knows() int {
	switch {
	case l.Rules > 0:
		return l.Rules
	case l.Protocols.Known():
		return tidemill.RulesStart
	}
	return tidemill.RulesNow
}

// JobOrder is what somebody tells a running job. One of its fields is set.
type JobOrder struct {
	Pause  string // stop training, and the reason; the state stays
	Resume *ResumeJob
	End    *EndJob
	Cut    bool              // take a snapshot now
	Read   []tidemill.Origin // logs to read as well from now on
}

// Reason says why, in a state that it brings a job to.
func (o *JobOrder) Reason() string {
	if o.End != nil {
		return o.End.Reason
	}
	return o.Pause
}

// ResumeJob has a paused job go on. Rows put aside so far are accepted.
type ResumeJob struct {
	MaxBadRows tidemill.BadBudget // from now on; zero: as before
}

// EndJob ends a job for good.
type EndJob struct {
	Cancel bool // without a last snapshot
	Reason string
}

// JobLive is what the leading trainer alone knows of a job that it runs.
type JobLive struct {
	// Notices say how the newest rows differ from what the job expects.
	Notices []Notice
	Lag     []Lag // by partition, as measured within the last seconds
	// Offsets converts a parameter server's cut in generation OffsetsOf to one by the job's partitions; nil: the job has no lanes.
	Offsets   func(tidemill.Cut) tidemill.Cut
	OffsetsOf uint64
	// Blocked are nodes that cannot call each other, and so do not share the job's work.
	Blocked []Blocked
	// Waits is what the job needs in order to go on: a kind of node that is missing, or an answer that has been due for some seconds.
	Waits string
	// Snapshot is the last snapshot that this leader has committed or gone back to; nil: none yet.
	Snapshot *SnapshotSummary
	// DeadWaiting rows are listed in a manifest and not in the dead-letter topic yet; DeadTrouble says what is in the way.
	DeadWaiting int
	DeadTrouble string
	// Shards as measured last, in generation ShardsOf; none until they were.
	Shards   []ShardRate
	ShardsOf uint64
}

// SnapshotSummary is what a job's status shows of a snapshot's manifest. It is not changed after it is made.
type SnapshotSummary struct {
	Lineage   string
	Number    int64
	Cut       tidemill.Cut
	Examples  int64
	Digest    string
	Bad       int64
	BadCounts map[string]int64
	Created   time.Time
}

// Summarize returns the summary of a manifest.
func Summarize(m *snapshot.Manifest) *SnapshotSummary {
	return &SnapshotSummary{
		Lineage: m.Lineage, Number: m.Number, Cut: m.Cut, Examples: m.Examples, Digest: m.Digest.String(),
		Bad: m.Bad(), BadCounts: m.BadCounts, Created: m.Created,
	}
}

// Notice is something that the owner of a job should know of its newest rows, or of how its model learns. They are trained all the same.
type Notice struct {
	Kind   string `json:"kind"`
	Column string `json:"column"`
	What   string `json:"what"`
}

// Kinds of notices beside those of package columnstats.
const (
	NoticeNumber = "number" // what the job computes is no number for some rows; that may be as it should
	NoticeLoss   = "loss"   // the model diverges, or a constant does better
	NoticeMemory = "memory" // the job's tables are large and grow without a limit
	NoticeGap    = "gap"    // live updates do not reach the replicas
	NoticeDrift  = "drift"  // a column's newest values are unlike those before; without a column: predictions have become worse

	NoticeRepeats  = "repeats"  // many rows are copies of others
	NoticeUnusable = "unusable" // the job has read rows, and could train on none of them
)

// ShardRate is one shard as it was measured last.
type ShardRate struct {
	Shard int    `json:"shard"`
	Owner string `json:"owner"`
	Rows  int64  `json:"rows"` // held
	// Pulled and Pushed count rows since the owner restored the shard or took it over.
	Pulled int64 `json:"pulled"`
	Pushed int64 `json:"pushed"`
	// RowsPerSecond is how many are pulled and pushed; nil: not known yet.
	RowsPerSecond *float64 `json:"rows_per_second"`
}

// StoreNode stands for the node that carries the object store, where a member's id would be. No member has this id.
const StoreNode = "store"

// Blocked is a node that cannot call another one of the same job.
type Blocked struct {
	From     string `json:"from"`
	To       string `json:"to"`
	FromAddr string `json:"from_addr"`
	ToAddr   string `json:"to_addr"`
}

// String says what is wrong and what to do.
func (b Blocked) String() string {
	if b.To == StoreNode {
		return fmt.Sprintf("node %s (%s) cannot connect to the node that carries the object store: open its RPC port between the two machines", b.From, b.FromAddr)
	}
	return fmt.Sprintf("node %s (%s) cannot connect to node %s at %s: open that port between the two machines", b.From, b.FromAddr, b.To, b.ToAddr)
}

// Trained returns the cut that a parameter server has reached, by the job's partitions, or nil if that is not known. l may be nil.
func (l *JobLive) Trained(a *tidemill.Assignment, s *Status) tidemill.Cut {
	switch {
	case len(a.Lanes) == 0:
		return s.Cut
	case l == nil || l.Offsets == nil || l.OffsetsOf != s.Generation:
		return nil
	}
	return l.Offsets(s.Cut)
}
