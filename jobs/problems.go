package jobs

import "fmt"

// Problem is something that keeps a job from training, keeps its model from being judged or updated, or makes its
// answers worse. All views of a job show the same list of them.
type Problem struct {
	Kind     string `json:"kind"` // a constant of this file, or the kind of a Notice
	Severity string `json:"severity"`
	Title    string `json:"title"` // one to three words
	What     string `json:"what"`
	Remedy   string `json:"remedy,omitempty"`
}

// Severities of a Problem.
const (
	SeverityError   = "error"   // training, judging or serving has stopped, and nobody asked for that
	SeverityWarning = "warning" // clients do not get the newest model, or get a bad one
	SeverityNotice  = "notice"
)

// Kinds of Problem.
const (
	ProblemFailed   = "failed"
	ProblemPaused   = "paused"
	ProblemDamaged  = "damaged"
	ProblemWaits    = "waits"    // a role has no node, or a node does not answer
	ProblemBlocked  = "blocked"  // two nodes cannot connect
	ProblemTopic    = "topic"    // the topic cannot be read
	ProblemRetries  = "retries"  // a step of the trainer or of a pipe keeps failing
	ProblemPipe     = "pipe"     // a pipe that fills the topic has stopped
	ProblemBehind   = "behind"   // rows have waited long to be trained
	ProblemLetters  = "letters"  // dead letters cannot be written
	ProblemJudge    = "judge"    // the judge fails, or does not take up a version
	ProblemSkips    = "skips"    // the judge is behind, and skips versions
	ProblemStuck    = "stuck"    // the labels look stuck
	ProblemHeld     = "held"     // the gate does not let the newest version serve
	ProblemPinned   = "pinned"   // an operator has chosen the serving version
	ProblemBaseline = "baseline" // the constant baseline serves
	ProblemWorse    = "worse"    // the serving version does worse than the baseline
	ProblemOutput   = "output"   // a further output of a graph does worse than its constant
	ProblemUnserved = "unserved" // no version serves
	ProblemReplica  = "replica"  // a replica cannot load the serving version, or cannot look for a newer one
	ProblemScorer   = "scorer"   // a scoring process has crashed
	ProblemUnlogged = "unlogged" // a replica's request log lacks requests
	ProblemReleases = "releases" // the nodes run different releases
	ProblemSpace    = "space"    // the stream is full, or will be
	ProblemUnknown  = "unknown"  // the status cannot be read

	ProblemPlaceholders = "placeholders" // change records lack unchanged values
	ProblemMissingRows  = "missing_rows" // the windows or joined tables of a replica or a pipe lack rows
	ProblemBadRows      = "bad_rows"     // a pipe has met records that it cannot read
	ProblemLeftOut      = "left_out"     // a label join has left out many rows
	ProblemLateRows     = "late_rows"    // rows came after the sum of their step was written
)

// Notice is a warning for a job's owner about its newest rows or about how its model is learning. The job still trains
// on the rows.
type Notice struct {
	Kind   string `json:"kind"`
	Column string `json:"column"`
	What   string `json:"what"`
	// Share is the share of the rows or requests that are affected. Only the kinds windows and requests have it.
	Share float64 `json:"share,omitempty"`
}

// WindowParityCheck compares the windowed aggregates that training computes for a job's newest rows with those that a replica
// computes for the same rows.
type WindowParityCheck struct {
	Rows   int64   `json:"rows"`   // number of rows compared
	Column string  `json:"column"` // the column that differs most often; "" if none differs
	Share  float64 `json:"share"`  // share of the rows in which that column differs
}

// Kinds of Notice, in addition to those of package columnstats.
const (
	NoticeNumber = "number" // a computed value is NaN for some rows, which may be intended
	NoticeLoss   = "loss"   // the model diverges, or does worse than the constant baseline
	NoticeMemory = "memory" // the job's tables are large and grow without a limit
	NoticeAlerts = "alerts" // a job without a label raises far more alerts than its budget
	NoticeFull   = "full"   // a table of such a job has no room for new values
	NoticeGap    = "gap"    // live updates do not reach the replicas
	NoticeDrift  = "drift"  // a column's distribution has changed; if no column is named, predictions have become worse

	NoticeRepeats  = "repeats"  // many rows are duplicates
	NoticeUnusable = "unusable" // the job has read rows, but could not train on any of them

	NoticeWindows    = "windows"  // requests get other windowed aggregates than training
	NoticeRequests   = "requests" // requests lack a column that the topic's rows have
	NoticeOutputs    = "outputs"  // a contender lacks an output that requests ask for
	NoticeOldWindows = "edition"  // an upgrade could not compute a window again
)

// StoreNode is used in place of a member id to denote the node that hosts the object store. No member has this id.
const StoreNode = "store"

// Blocked identifies a node that cannot connect to another node of the same job.
type Blocked struct {
	From     string `json:"from"`
	To       string `json:"to"`
	FromAddr string `json:"from_addr"`
	ToAddr   string `json:"to_addr"`
}

// String describes the problem and its remedy.
func (b Blocked) String() string {
	if b.To == StoreNode {
		return fmt.Sprintf("node %s (%s) cannot connect to the node that hosts the object store: open its RPC port between the two machines", b.From, b.FromAddr)
	}
	return fmt.Sprintf("node %s (%s) cannot connect to node %s at %s: open that port between the two machines", b.From, b.FromAddr, b.To, b.ToAddr)
}

// OfInputs reports whether the notice says that requests get other inputs than training, or do not fit a contender.
func (n *Notice) OfInputs() bool {
	return n.Kind == NoticeWindows || n.Kind == NoticeRequests || n.Kind == NoticeOutputs || n.Kind == NoticeOldWindows
}

// String describes the result.
func (c *WindowParityCheck) String() string {
	if c.Column == "" {
		return fmt.Sprintf("requests get the values of training, on the newest %d rows", c.Rows)
	}
	return fmt.Sprintf("requests get other values than training on %.1f %% of the newest %d rows, in column %s", 100*c.Share, c.Rows, c.Column)
}
