package trainer

import (
	"context"

	"gocloud.dev/blob"
	"google.golang.org/grpc"

	"github.com/tidemill/tidemill/internal/model/upload"
	"github.com/tidemill/tidemill/internal/model/warmstart"
	"github.com/tidemill/tidemill/internal/quality/columnstats"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/judge"
	"github.com/tidemill/tidemill/trainer/core"
	"github.com/tidemill/tidemill/trainer/link"
)

// Types of the protocol core.
//
// Deprecated: Use package trainer/core.
type (
	Core       = core.Core
	CoreConfig = core.Config
	Event      = core.Event
	EventKind  = core.EventKind
	Effect     = core.Effect
	EffectKind = core.EffectKind
	Move       = core.Move
)

// Kinds of events.
//
// Deprecated: Use package trainer/core.
const (
	Lead        = core.Lead
	Recovered   = core.Recovered
	Members     = core.Members
	Assigned    = core.Assigned
	NotAssigned = core.NotAssigned
	ReportIn    = core.ReportIn
	Marked      = core.Marked
	Written     = core.Written
	Committed   = core.Committed
	Beaten      = core.Beaten
	Lost        = core.Lost
	Due         = core.Due
	Pause       = core.Pause
	Resume      = core.Resume
	Stop        = core.Stop
	Grow        = core.Grow
	Copied      = core.Copied
	Settled     = core.Settled
	Unmoved     = core.Unmoved
	Loaded      = core.Loaded
	Rest        = core.Rest
	Damaged     = core.Damaged
)

// Kinds of effects.
//
// Deprecated: Use package trainer/core.
const (
	AppendFence     = core.AppendFence
	WriteAssignment = core.WriteAssignment
	Grant           = core.Grant
	TakeSnapshot    = core.TakeSnapshot
	Commit          = core.Commit
	Depose          = core.Depose
	CopyShard       = core.CopyShard
	SettleShard     = core.SettleShard
)

// Requests and answers of the API for jobs.
//
// Deprecated: Use package jobs.
type (
	JobStatus  = jobs.Status
	BadStatus  = jobs.BadStatus
	Deletion   = jobs.Deletion
	From       = jobs.From
	Needs      = jobs.Needs
	PSLoad     = jobs.PSLoad
	PipeStatus = jobs.PipeStatus
	Pipes      = jobs.Pipes
	Submission = jobs.Submission
)

// SubmitStatus is the answer to a submission. SubmitStatus, SavepointStatus and ReplayStatus are not aliases, because
// the embedded field has another name in package jobs.
type SubmitStatus struct {
	JobStatus
	From    *snapshot.Ancestor `json:"from,omitempty"`
	Carried []warmstart.Item   `json:"carried,omitempty"`
	Notes   []string           `json:"notes,omitempty"`
}

// SavepointStatus is the answer to VerbSavepoint.
//
// Deprecated: Use jobs.SavepointStatus.
type SavepointStatus struct {
	JobStatus
	Savepoint snapshot.Savepoint `json:"savepoint"`
}

// ReplayStatus is the answer to VerbReplayDead.
//
// Deprecated: Use jobs.ReplayStatus.
type ReplayStatus struct {
	JobStatus
	Letters   int    `json:"letters"`
	Replayed  int    `json:"replayed"`
	Before    int    `json:"before"`
	Undecoded int    `json:"undecoded"`
	Left      int    `json:"left"`
	Topic     string `json:"replay_topic,omitempty"`
	Partition int    `json:"replay_partition"`
}

// Parts of the answers of the API for jobs.
//
// Deprecated: Use the values that package jobs/api returns.
type (
	Happening    = jobrecord.Event
	UploadStatus = upload.Status
	Uploader     = upload.Caller
	Lag          = wire.Lag
	Notice       = wire.Notice
	Session      = wire.Session
	ShardLoad    = wire.ShardRate
)

// Answers about versions.
//
// Deprecated: Use package judge.
type (
	Explanation   = judge.Explanation
	VersionStatus = judge.VersionStatus
)

// Commander carries out a verb and returns its answer as JSON.
//
// Deprecated: Use link.Commander.
type Commander = link.Commander

// Verbs of a command, and the kinds that VerbDelete deletes.
//
// Deprecated: Use package jobs.
const (
	VerbSubmit          = jobs.VerbSubmit
	VerbNeeds           = jobs.VerbNeeds
	VerbUpload          = jobs.VerbUpload
	VerbJobs            = jobs.VerbJobs
	VerbJob             = jobs.VerbJob
	VerbSpec            = jobs.VerbSpec
	VerbMembers         = jobs.VerbMembers
	VerbPause           = jobs.VerbPause
	VerbResume          = jobs.VerbResume
	VerbCancel          = jobs.VerbCancel
	VerbFinish          = jobs.VerbFinish
	VerbSavepoint       = jobs.VerbSavepoint
	VerbVersions        = jobs.VerbVersions
	VerbExplain         = jobs.VerbExplain
	VerbPromote         = jobs.VerbPromote
	VerbRollback        = jobs.VerbRollback
	VerbEvents          = jobs.VerbEvents
	VerbDelete          = jobs.VerbDelete
	VerbReplayDead      = jobs.VerbReplayDead
	VerbSavepoints      = jobs.VerbSavepoints
	VerbDeleteSavepoint = jobs.VerbDeleteSavepoint
	DeletesJob          = jobs.DeletesJob
	DeletesModel        = jobs.DeletesModel
)

// Kinds of notices.
//
// Deprecated: Use the strings themselves, which are part of the API.
const (
	NoticeColumn = columnstats.Column
	NoticeTime   = columnstats.Time
	NoticeNumber = wire.NoticeNumber
	NoticeLoss   = wire.NoticeLoss
)

// Keys of records and leases.
//
// Deprecated: Use package jobs/api to list jobs and members.
const (
	JobPrefix    = wire.JobPrefix
	MemberPrefix = wire.MemberPrefix
	LeaderKey    = wire.LeaderKey
)

// NewCore returns a core that does not lead yet.
//
// Deprecated: Use core.New.
func NewCore(cfg core.Config) *core.Core { return core.New(cfg) }

// Place assigns n items to members.
//
// Deprecated: Use core.Place.
func Place(n int, members []string, weight map[string]int, prev []string) []string {
	return core.Place("", n, members, weight, prev)
}

// Relieve returns the shards to move away from overloaded members.
//
// Deprecated: Use core.Relieve.
func Relieve(load []int64, owners, members []string, weight map[string]int) []core.Move {
	return core.Relieve(load, owners, members, weight)
}

// NeedsOf returns the files that a job file refers to.
//
// Deprecated: Use jobs.NeedsOf.
func NeedsOf(yaml []byte, file string) (jobs.Needs, error) { return jobs.NeedsOf(yaml, file) }

// Reads reports whether a verb changes nothing.
//
// Deprecated: Use jobs.Reads.
func Reads(verb string) bool { return jobs.Reads(verb) }

// Note adds an event to a job's history in the store.
//
// Deprecated: The cluster records its events itself.
func Note(ctx context.Context, b *blob.Bucket, job, kind, what string) error {
	return jobrecord.AppendEvent(ctx, b, job, kind, what)
}

// NewClient returns a worker's client of a trainer.
//
// Deprecated: Use link.NewClient.
func NewClient(conn grpc.ClientConnInterface) wire.Coordinator { return link.NewClient(conn) }

// NewCommander returns a client that sends verbs to a node.
//
// Deprecated: Use link.NewCommander, or the typed client of package jobs/api.
func NewCommander(conn grpc.ClientConnInterface) link.Commander { return link.NewCommander(conn) }

// Register offers the service Trainer over gRPC.
//
// Deprecated: Use link.Register.
func Register(r grpc.ServiceRegistrar, c wire.Coordinator, cmd link.Commander) {
	link.Register(r, c, cmd)
}

// UploadGraph sends a graph file in parts and returns its SHA-256.
//
// Deprecated: Use Client.Upload of package jobs/api.
func UploadGraph(ctx context.Context, do upload.Caller, data []byte, file string) (graph string, err error) {
	return upload.Send(ctx, do, data, file)
}
