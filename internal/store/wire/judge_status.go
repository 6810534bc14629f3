package wire

import (
	"fmt"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/text/numtext"
	"github.com/tidemill/tidemill/jobs"
)

// Keys in the lease stores that more than one role reads.
const (
	JobPrefix    = "jobs."    // key prefix of each job's assignment, in the records store
	MemberPrefix = "members." // key prefix of each process's lease, in the sessions store
	LeaderKey    = "leader"   // key of the leading trainer's lease, in the sessions store; its value is a Leader
	JudgePrefix  = "judges."  // key prefix of each model's judge lease, in the sessions store; its value is a JudgeStatus
	// RequestsPrefix is the key prefix of the replicas' reports on requests, in the sessions store; see package skew.
	RequestsPrefix = "requests."
)

// Leader is the value of the leading trainer's lease.
type Leader struct {
	tidemill.Member
	// Offers lists the models that may still get new versions. For each model it gives offsets, one per partition of
	// the topic, up to which any such version will at least have been trained. A nil value means that no bound is
	// known.
	Offers map[string]tidemill.Cut `json:"offers,omitempty"`
}

// JudgeStatus is the value of the lease held by a model's judge. It publishes the judge's status to other processes.
type JudgeStatus struct {
	Judge tidemill.Member `json:"judge"`
	// Seen is the newest version that the other fields take into account.
	Seen int64 `json:"seen,omitempty"`
	// Record is the number of the last champion record that the judge has seen. These records form a numbered chain,
	// and a reader can start at this one to find the newest.
	Record int64 `json:"record,omitempty"`
	// From is the offset, in each partition of the topic, of the first row still needed for evaluating versions.
	From tidemill.Cut `json:"from,omitempty"`
	// Waits describes the evidence that each version under test is waiting for. Last is the newest of these versions
	// that has been scored, or the newest if none has.
	Waits map[int64]string `json:"waits,omitempty"`
	Last  int64            `json:"last,omitempty"`
	// Live is the champion's performance on the newest rows, compared with the constant baseline. Watch is a warning
	// about it, or empty.
	Live  *jobs.Reign `json:"live,omitempty"`
	Watch string      `json:"watch,omitempty"`
	// Stuck is true if Watch says that the labels look stuck.
	Stuck bool `json:"stuck,omitempty"`
	// Trouble is the error that keeps the judge from its work, or empty.
	Trouble string `json:"trouble,omitempty"`
	// Behind is a sentence about the versions that the judge has recently skipped, or empty.
	Behind string `json:"behind,omitempty"`
	// Sampling is a sentence about the share of the rows that are scored, or empty if all are.
	Sampling string `json:"sampling,omitempty"`
	// Served is the summary of the model's serving loss. The judge also stores it with each decision.
	Served *tidemill.ServedLoss `json:"served,omitempty"`
	// ServedAt is the time at which Served last changed.
	ServedAt time.Time `json:"served_at,omitzero"`
	// Drift describes how the newest rows differ from earlier ones.
	Drift []jobs.Notice `json:"drift,omitempty"`
	// Awaited describes the columns that requests lack, and without which another model does not take over.
	Awaited []jobs.Notice `json:"awaited,omitempty"`
	// Distributions has the reference and recent distributions of the first alarms in Drift.
	Distributions []DriftBeforeAndAfter `json:"distributions,omitempty"`
	// Contenders lists what is being scored on the newest rows: imported and labelled versions, rival jobs that compete
	// for the model, and the model's own job for comparison.
	Contenders []Contender `json:"contenders,omitempty"`
	// Pending is the number of the newest version if that version is not serving, and otherwise 0. It may already have
	// the verdict "held". Lacks describes the evidence that it still needs.
	Pending int64  `json:"pending,omitempty"`
	Lacks   string `json:"lacks,omitempty"`
}

// Kinds of Contender.
const (
	ContenderJob      = "job"      // the newest versions of the model's own job
	ContenderRival    = "rival"    // the newest versions of a rival, which is another job that competes to serve as this model
	ContenderImport   = "import"   // a version imported from a model file
	ContenderLabelled = "labelled" // any other version that has a label
)

// Contender is a version, or a job's sequence of newest versions, whose quality is measured on a model's newest rows.
type Contender struct {
	Model string `json:"model"`
	Kind  string `json:"kind"`
	Name  string `json:"name"` // name of the job, the imported file or the label
	// Version is the version currently being scored, or 0 if there is none yet. For a rival, it is a version number of
	// the rival's own model.
	Version int64    `json:"version"`
	Serves  bool     `json:"serves"`
	State   string   `json:"state,omitempty"`  // status of the comparison with the champion
	Recent  *Quality `json:"recent,omitempty"` // quality on recent rows; nil until rows arrive that the contender was not trained on
}

// Followed reports whether c is a single version rather than a job.
func (c *Contender) Followed() bool { return c.Kind == ContenderImport || c.Kind == ContenderLabelled }

// Quality holds the metrics of predictions on labelled rows.
type Quality struct {
	Rows int64 `json:"rows"`
	// Loss is the model's own loss, and Baseline that of the baseline on the same rows. Both are in Unit, such as "log loss" or "RMSE".
	Unit     string  `json:"unit,omitempty"`
	Loss     float64 `json:"loss"`
	Baseline float64 `json:"baseline_loss"`
	// Accuracy and AUC are nil for a regression. AUC is also nil if all rows have the same class.
	Accuracy *float64 `json:"accuracy,omitempty"`
	AUC      *float64 `json:"auc,omitempty"`
}

// Figure returns the loss of a version as a figure.
func (q *Quality) Figure(version int64) tidemill.Figure {
	f := tidemill.Figure{
		Name: tidemill.FigureRecentLoss, Title: "recent " + q.Unit, Unit: q.Unit, Version: version, Rows: q.Rows,
		Basis: fmt.Sprintf("version %d, on the newest %s rows", version, numtext.Count(q.Rows)),
	}
	f.SetLosses(q.Loss, q.Baseline)
	return f
}
