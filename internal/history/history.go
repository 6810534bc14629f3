package history

import (
	"context"
	"encoding/json"
	"errors"
	"strconv"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/attribution"
	"github.com/tidemill/tidemill/internal/progress"
)

// Verbs of commands that tell parts of a Model.
const (
	VerbJudged  = "judged"  // model, versions_after, changes_after: a Judged
	VerbLearned = "learned" // of a job: a progress.Curve
	VerbMatters = "matters" // model: a Matters
)

// Most of what is told, the newest; the rest has its records joined or removed after a while.
const (
	MostVersions = 200
	MostChanges  = 400
	MostServed   = 600
)

// Model is how a model has done so far.
type Model struct {
	Judged
	Learned progress.Curve `json:"learned"`
	Now     Now            `json:"now"`
}

// Now is how a model stands.
type Now struct {
	At       int64   `json:"at_ms"` // Unix milliseconds
	Examples int64   `json:"examples"`
	Behind   int64   `json:"behind"`         // rows that wait to be learned
	Live     *Losses `json:"live,omitempty"` // of what serves, on the newest rows
	Drift    []Drift `json:"drift,omitempty"`

	Served *tidemill.ServedLoss `json:"served,omitempty"` // the model's headline figure
}

// Drift is a column whose newest values are unlike those before; without a column, predictions have become worse.
type Drift struct {
	Column string `json:"column"`
	What   string `json:"what"`
}

// Judged is what the records of a model's versions tell, oldest first.
type Judged struct {
	Model    string    `json:"model"`
	Label    Label     `json:"label"`
	Versions []Version `json:"versions"`
	Served   []Served  `json:"served"`
	Changes  []Change  `json:"changes"`
	Seq      int64     `json:"seq"` // of the last record of what serves
}

// Label says what a model predicts.
type Label struct {
	Column   string `json:"column,omitempty"`
	Type     string `json:"type,omitempty"`     // binary, multiclass or regression
	Positive string `json:"positive,omitempty"` // the class that a probability is of
}

// Version is a version when it was made.
type Version struct {
	Number    int64 `json:"version"`
	Examples  int64 `json:"examples"`     // that it has learned
	Made      int64 `json:"made_ms"`      // Unix milliseconds
	Watermark int64 `json:"watermark_ms"` // it knows every event up to this time; 0: rows have none
	Missed    int64 `json:"missed"`       // rows that had come when it was ready, and that it does not know
}

// Served is how what served did from the decision before up to one on a version.
type Served struct {
	At int64 `json:"at_us"` // Unix microseconds
	Losses
}

// Losses are the mean loss of a version, and that of a constant on the same rows.
type Losses struct {
	Version  int64   `json:"version"` // 0: the constant itself
	Rows     int64   `json:"rows"`
	Loss     float64 `json:"loss"`
	Constant float64 `json:"constant_loss"`
}

// Change is that something other than the next version took over: an earlier one, a constant, or what somebody chose.
type Change struct {
	Seq     int64  `json:"seq"`
	At      int64  `json:"at_ms"`
	Version int64  `json:"version"` // 0: a constant
	By      string `json:"by"`
	Why     string `json:"why"`
}

// CheckServed names the evidence that Served is made of.
const CheckServed = "served"

// Matters is what each column is worth to a version, on rows that came after it.
type Matters struct {
	Version int64 `json:"version"`
	*attribution.Importance
}

// Asker carries out commands at a node.
type Asker interface {
	Command(ctx context.Context, job, verb string, args map[string]string) ([]byte, error)
}

// Ask asks for what a model's records tell beyond what is known; nil: nothing is.
func Ask(ctx context.Context, a Asker, model string, known *Judged) (*Judged, error) {
	args := map[string]string{"model": model}
	if known != nil {
		// The last decisions on the newest versions may have been others since.
		if n := len(known.Versions); n > revised {
			args["versions_after"] = strconv.FormatInt(known.Versions[n-revised-1].Number, 10)
		}
		args["changes_after"] = strconv.FormatInt(known.Seq, 10)
	}
	var now Judged
	data, err := a.Command(ctx, "", VerbJudged, args)
	if err == nil {
		err = json.Unmarshal(data, &now)
	}
	if err != nil {
		return nil, err
	}
	if known != nil && len(now.Versions) > 0 { // the newest one is always told
		now.follow(known)
	}
	return &now, nil
}

const revised = 10

// follow puts what was known before in front of j.
func (j *Judged) follow(known *Judged) {
	j.Versions = join(known.Versions, j.Versions, MostVersions, func(v Version) int64 { return v.Number })
	j.Changes = join(known.Changes, j.Changes, MostChanges, func(c Change) int64 { return c.Seq })
	j.Served = join(known.Served, j.Served, MostServed, func(s Served) int64 { return s.At })
}

// join merges two lists that are sorted by a key. Where both have one, that of now counts.
func join[T any](was, now []T, most int, key func(T) int64) []T {
	var out []T
	for len(was) > 0 || len(now) > 0 {
		switch {
		case len(now) == 0 || len(was) > 0 && key(was[0]) < key(now[0]):
			out, was = append(out, was[0]), was[1:]
		case len(was) > 0 && key(was[0]) == key(now[0]):
			was = was[1:]
		default:
			out, now = append(out, now[0]), now[1:]
		}
	}
	return out[max(0, len(out)-most):]
}

// AskLearned asks how the learner of a job has done; a node that is older than this program does not know.
func AskLearned(ctx context.Context, a Asker, job string) (progress.Curve, error) {
	var c progress.Curve
	data, err := a.Command(ctx, job, VerbLearned, map[string]string{})
	if errors.Is(err, tidemill.ErrNotFound) {
		return c, nil
	}
	if err == nil {
		err = json.Unmarshal(data, &c)
	}
	return c, err
}
