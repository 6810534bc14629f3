package wire

import (
	"cmp"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/upgrade"
	"github.com/tidemill/tidemill/jobs"
)

// Session is the value of a process's session lease, which is stored under MemberPrefix.
type Session struct {
	tidemill.Member
	Roles []string `json:"roles"`
	Slots int      `json:"slots,omitempty"`
	// Profiles lists the numeric profiles that the process's slots and shards support, fastest first. If it is empty,
	// the process is assumed to support all.
	Profiles []string `json:"profiles,omitempty"`
	// Protocols are the protocol versions that the process supports; zero if it does not report them.
	Protocols tidemill.Protocols `json:"protocols,omitzero"`
	// Leaving is set if the process will exit once it has handed over all its work, or soon after.
	Leaving bool `json:"leaving,omitempty"`
	// Version is the version of the tidemill program.
	Version string `json:"version,omitempty"`
	// Unreached lists the ids of members that the process needs to call but has not reached for several seconds. It may
	// include StoreNode.
	Unreached []string `json:"unreached,omitempty"`
}

// MayTakeOver reports whether the process can become the leader: it has the trainer role, is not leaving, and can reach
// the object store.
func (s *Session) MayTakeOver() bool {
	return slices.Contains(s.Roles, "trainer") && !s.Leaving && !slices.Contains(s.Unreached, jobs.StoreNode)
}

// SessionLeaseValue is a Session with the fields that only other nodes read.
type SessionLeaseValue struct {
	Session
	upgrade.Lease

	// Room is the memory usage of a parameter server, or nil if the process does not report it.
	Room *ServerMemory `json:"room,omitempty"`
	// Cores is the number of cores on which the process can compute lanes at once; 0 if it does not report it.
	Cores int `json:"cores,omitempty"`
	// Unloaded has the reason for each model whose serving version a replica cannot load.
	Unloaded map[string]string `json:"unloaded,omitempty"`
	// LacksRows has the reason for each model whose windows or joined tables lack rows in a replica.
	LacksRows map[string]string `json:"lacks_rows,omitempty"`
	// Crashes describes the last crash for each model whose scoring processes have recently crashed on the node.
	Crashes map[string]string `json:"crashes,omitempty"`
	// Unlogged describes, for each model, what a replica's request log has recently lost, or why it cannot be written.
	Unlogged map[string]string `json:"unlogged,omitempty"`
	// Lost describes, by topic, the rows that the node's stream has lost to damage. The topic "" stands for records.
	Lost map[string]string `json:"lost,omitempty"`
	// Stream is set by the node that watches the stream's space.
	Stream StreamWarning `json:"stream,omitzero"`
}

// StreamWarning says that the stream is full, or when it will be. The zero value is no warning.
type StreamWarning struct {
	Full   bool   `json:"full,omitempty"`
	What   string `json:"what"`
	Remedy string `json:"remedy"`
}

// WorkerCores returns the number of lanes that the process can compute at once. Without a number of cores, each slot counts as one.
func (l *SessionLeaseValue) WorkerCores() int { return cmp.Or(l.Cores, l.Slots, 1) }

// ServerMemory describes the memory of a parameter server, in bytes.
type ServerMemory struct {
	Free   int64            `json:"free"`
	Tables map[string]int64 `json:"tables,omitempty"` // current memory size of each job's tables; small jobs are omitted
}

// JobOrder is a command for a running job. Exactly one of its fields is set.
type JobOrder struct {
	Pause  string // if not empty, pauses training with this reason; the job keeps its state
	Resume *ResumeJob
	End    *EndJob
	Cut    bool              // if set, the job takes a snapshot now
	Read   []tidemill.Origin // additional topic partitions for the job to read from now on
}

// Reason returns the reason given for pausing or ending the job.
func (o *JobOrder) Reason() string {
	if o.End != nil {
		return o.End.Reason
	}
	return o.Pause
}

// ResumeJob resumes a paused job. The bad rows skipped so far are accepted.
type ResumeJob struct {
	MaxBadRows tidemill.BadBudget // new limit on bad rows; zero keeps the current limit
}

// EndJob ends a job permanently.
type EndJob struct {
	Cancel bool // if set, the job ends without a final snapshot
	Reason string
}

// JobLive is the live status of a running job, which only the leading trainer has.
type JobLive struct {
	// Notices describe how the newest rows differ from the job's expectations.
	Notices []jobs.Notice
	Lag     []jobs.Lag // lag of each partition, measured within the last few seconds
	// Offsets converts a position that a parameter server reports to offsets in the job's partitions. It is valid for
	// the job generation in OffsetsOf. It is nil unless the job merges its partitions into one log (train.lanes > 0).
	Offsets   func(tidemill.Cut) tidemill.Cut
	OffsetsOf uint64
	// Blocked lists pairs of nodes that cannot connect to each other, and therefore do not share the job's work.
	Blocked []jobs.Blocked
	// Waits describes why the job is stalled: a missing kind of node, or a response that is several seconds overdue.
	Waits string
	// Failures describes the steps of the job that keep failing.
	Failures []string
	// Workers is the number of workers that could train the job. Spent has the last report of each partition or lane.
	Workers int
	Spent   []WorkerTimeBreakdown
	// Cores is the number of lanes that those workers can compute at once.
	Cores int
	// OneNode is true if the job gets one server and one worker. MostWorkers is train.parallelism.
	OneNode     bool
	MostWorkers int
	// Snapshot is the last snapshot that this leader has committed or rewound to, or nil if there is none yet.
	Snapshot *SnapshotSummary
	// DeadWaiting is the number of rows that are listed in a manifest but not yet in the dead-letter topic. DeadTrouble
	// describes the problem that delays them.
	DeadWaiting int
	DeadTrouble string
	// Shards holds the latest measurement of each shard, taken in generation ShardsOf. It is empty before the first
	// measurement.
	Shards   []jobs.ShardRate
	ShardsOf uint64
}

// SnapshotSummary holds the fields of a snapshot's manifest that a job's status shows. It is immutable.
type SnapshotSummary struct {
	Lineage   string
	Number    int64
	Cut       tidemill.Cut
	Examples  int64
	Digest    string
	Profile   string
	Bad       int64
	BadCounts map[string]int64
	Created   time.Time
}

// SummarizeManifest returns the summary of a manifest.
func SummarizeManifest(m *snapshot.Manifest) *SnapshotSummary {
	return &SnapshotSummary{
		Lineage: m.Lineage, Number: m.Number, Cut: m.Cut, Examples: m.Examples, Digest: m.Digest.String(), Profile: m.Profile,
		Bad: m.Bad(), BadCounts: m.BadCounts, Created: m.Created,
	}
}

// Trained returns the cut that a parameter server has reached, as offsets in the job's partitions, or nil if it is
// unknown. l may be nil.
func (l *JobLive) Trained(a *tidemill.Assignment, s *Status) tidemill.Cut {
	switch {
	case len(a.Lanes) == 0:
		return s.Cut
	case l == nil || l.Offsets == nil || l.OffsetsOf != s.Generation:
		return nil
	}
	return l.Offsets(s.Cut)
}

// LossRemedy is the advice that goes with SessionLeaseValue.Lost.
const LossRemedy = "Append lost rows and submit lost jobs again, if you can, and check the disk. " +
	"The folder stream-quarantine of the stream's data directory lists the losses. Delete that folder to clear this error."
