package wire

import (
	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/judge/gate"
)

// Keys in the lease stores that more than one role reads.
const (
	JobPrefix    = "jobs."    // records: one assignment per job
	MemberPrefix = "members." // sessions: one for each process
	LeaderKey    = "leader"   // sessions: the leading trainer, a Leader
	JudgePrefix  = "judges."  // sessions: who judges a model, a Judging
)

// Leader is the value of the leading trainer's lease.
type Leader struct {
	tidemill.Member
	// Offers names the models of which versions may still come. None of those will have been trained to less than the
	// cut, by the topic's partitions; null: nothing is known of that.
	Offers map[string]tidemill.Cut `json:"offers,omitempty"`
}

// Judging is the value of the lease of the process that judges a model: how that stands, for everybody who asks.
type Judging struct {
	Judge tidemill.Member `json:"judge"`
	// Seen is the newest version that the rest takes into account.
	Seen int64 `json:"seen,omitempty"`
	// Record is the number of the model's last champion record that the judge knows. Readers of the chain can begin there.
	Record int64 `json:"record,omitempty"`
	// From is where the rows begin that versions are yet to be judged on, by the topic's partitions.
	From tidemill.Cut `json:"from,omitempty"`
	// Waits says what versions under test wait for; Last is the newest of them that was scored, or the newest.
	Waits map[int64]string `json:"waits,omitempty"`
	Last  int64            `json:"last,omitempty"`
	// Live is how what serves does on the newest rows, beside a constant prediction; Watch is trouble with it.
	Live  *gate.Reign `json:"live,omitempty"`
	Watch string      `json:"watch,omitempty"`
	// Served is the model's headline figure. The judge also stores it with each decision.
	Served *tidemill.ServedLoss `json:"served,omitempty"`
	// Drift says what the newest rows have that those before had not.
	Drift []Notice `json:"drift,omitempty"`
	// Distributions has the reference and recent distributions of the first alarms in Drift.
	Distributions []Distribution `json:"distributions,omitempty"`
	// Contenders are the model's followed versions, its rivals and, beside these, its own job.
	Contenders []Contender `json:"contenders,omitempty"`
	// Pending is the newest version if it does not serve, and Lacks the evidence that it lacks now. It may be held already.
	Pending int64  `json:"pending,omitempty"`
	Lacks   string `json:"lacks,omitempty"`
}

// Kinds of Contender.
const (
	ContenderJob      = "job"      // the newest versions of the model's own job
	ContenderRival    = "rival"    // the newest versions of a rival job
	ContenderImport   = "import"   // a version that was made of a file
	ContenderLabelled = "labelled" // any other version that has a label
)

// Contender is a version, or the newest versions of a job, whose quality on a model's newest rows is measured.
type Contender struct {
	Model string `json:"model"`
	Kind  string `json:"kind"`
	Name  string `json:"name"` // of the job, the file or the label
	// Version is the one that is scored at present, of a rival in its own model; 0: none yet.
	Version int64    `json:"version"`
	Serves  bool     `json:"serves"`
	State   string   `json:"state,omitempty"`  // how its comparison with the champion stands
	Recent  *Quality `json:"recent,omitempty"` // nil: no rows have come that it had not learned
}

// Followed reports whether c is one version.
func (c *Contender) Followed() bool { return c.Kind == ContenderImport || c.Kind == ContenderLabelled }

// Quality is how good predictions were on labelled rows.
type Quality struct {
	Rows int64 `json:"rows"`
	// Loss is the log loss, of a regression the RMSE. Baseline is that of the best constant prediction for the same rows.
	Loss     float64 `json:"loss"`
	Baseline float64 `json:"baseline_loss"`
	// A regression has neither accuracy nor AUC, and rows of one class have no AUC.
	Accuracy *float64 `json:"accuracy,omitempty"`
	AUC      *float64 `json:"auc,omitempty"`
}
