package wire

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

// LossRemedy is the advice that goes with SessionLeaseValue.Lost.
const LossRemedy = "Append lost rows and submit lost jobs again, if you can, and check the disk. " +
	"The folder stream-quarantine of the stream's data directory lists the losses. Delete that folder to clear this error."
