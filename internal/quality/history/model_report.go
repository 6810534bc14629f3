package history

import (
	"context"
	"errors"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/progress"
	"github.com/tidemill/tidemill/internal/quality/attribution"
	"github.com/tidemill/tidemill/internal/text/numtext"
	"github.com/tidemill/tidemill/jobs"
)

// Limits on the length of a history. The newest entries are kept; the records of older ones are eventually merged or deleted.
const (
	MostVersions = 200
	MostChanges  = 400
	MostServed   = 600
)

// Model is a model's history and its current state.
type Model struct {
	Judged
	Learned progress.Curve `json:"learned"`
	Now     Now            `json:"now"`
}

// LossUnit returns the unit of the model's losses.
func (m *Model) LossUnit() numtext.LossUnit {
	if s := m.Now.Served; s != nil {
		return s.Unit()
	}
	return numtext.LossUnit{Regression: m.Label.Type == tidemill.Regression || m.Now.IsRegression}
}

// Now is a model's current state.
type Now struct {
	At       int64   `json:"at_ms"` // Unix milliseconds
	Examples int64   `json:"examples"`
	Behind   int64   `json:"behind"`         // number of rows that are waiting to be trained on
	Live     *Losses `json:"live,omitempty"` // losses of the champion on the newest rows
	Drift    []Drift `json:"drift,omitempty"`

	IsRegression bool   `json:"-"` // whether the job, which may have no version, is a regression
	Zone         string `json:"-"` // the job's time.zone

	Served *tidemill.ServedLoss    `json:"served,omitempty"` // mean loss of the served predictions, and that of the constant baseline
	Alerts *jobs.AnomalyAlertStats `json:"alerts,omitempty"` // set for a job without a label
}

// EventZone returns the zone in which event times are shown, so that a date stays the one that was written.
func (n *Now) EventZone() *time.Location {
	if zone, err := time.LoadLocation(n.Zone); err == nil {
		return zone
	}
	return time.UTC
}

// HasLateLabels reports whether the served loss is that of a job whose label delay is a duration or a number of rows.
func (n *Now) HasLateLabels() bool {
	return n.Served != nil && n.Served.Delay != tidemill.Delay{}.String() && n.Served.Delay != tidemill.Delay{Forever: true}.String()
}

// Drift is an alarm about a column whose recent values differ from earlier ones. An empty Column means that the loss has risen.
type Drift struct {
	Column string `json:"column"`
	What   string `json:"what"`
}

// Judged is the part of a history that comes from version, decision and champion records. Each list is ordered oldest first.
type Judged struct {
	Model    string    `json:"model"`
	Label    Label     `json:"label"`
	Versions []Version `json:"versions"`
	Served   []Served  `json:"served"`
	Changes  []Change  `json:"changes"`
	Seq      int64     `json:"seq"` // number of the last champion record
}

// Label describes the column that a model predicts.
type Label struct {
	Column   string `json:"column,omitempty"`
	Type     string `json:"type,omitempty"`     // binary, multiclass or regression; anomalies if there is no label
	Positive string `json:"positive,omitempty"` // the class whose probability a binary model predicts
}

// Version describes a version at the time of its creation.
type Version struct {
	Number    int64 `json:"version"`
	Examples  int64 `json:"examples"`     // number of rows that the version was trained on
	Made      int64 `json:"made_ms"`      // creation time, in Unix milliseconds
	Watermark int64 `json:"watermark_ms"` // the version was trained on all events up to this time; 0 if rows have no event time
	Missed    int64 `json:"missed"`       // number of untrained rows in the topic when the version became ready
	// Outside is true if the version was imported, or copied from a competing job. Its Examples field then does not
	// count rows of the model's own job.
	Outside bool `json:"outside,omitempty"`
}

// Served has the champion's losses between two consecutive decisions of the gate.
type Served struct {
	At int64 `json:"at_us"` // time of the later decision, in Unix microseconds
	Losses
}

// Losses holds the mean losses of a version and of the constant baseline on the same rows.
type Losses struct {
	Version  int64   `json:"version"` // version number; 0 if the constant baseline served
	Rows     int64   `json:"rows"`
	Loss     float64 `json:"loss"`
	Constant float64 `json:"constant_loss"`
}

// Change is a switch of the champion other than to the next version: a rollback, a fallback to the baseline, or a manual promotion.
type Change struct {
	Seq     int64  `json:"seq"`
	At      int64  `json:"at_ms"`
	Version int64  `json:"version"` // the new champion; 0 for the baseline
	By      string `json:"by"`
	Why     string `json:"why"`
}

// CheckServed is the name of the check, in the evidence of a gate decision, that holds the champion's losses since the
// previous decision.
const CheckServed = "served"

// CheckAgeing is the name of the check that says that a model which learns no further labels lost its lead within its table.
const CheckAgeing = "ageing"

// Matters is the permutation importance of a version's columns, measured on rows that it was not trained on.
type Matters struct {
	Version int64 `json:"version"`
	At      int64 `json:"at_ms"` // time of the measurement, in Unix milliseconds
	*attribution.Importance
}

// FetchGateRecords fetches a model's history of versions, gate decisions and champion changes. If the caller passes the history that
// it already has, FetchGateRecords fetches only the newer entries and merges the two.
func FetchGateRecords(ctx context.Context, s Service, model string, known *Judged) (*Judged, error) {
	var versionsAfter, changesAfter int64
	if known != nil {
		// The newest versions are fetched again, because the gate may have made further decisions on them.
		if n := len(known.Versions); n > refetchedVersions {
			versionsAfter = known.Versions[n-refetchedVersions-1].Number
		}
		changesAfter = known.Seq
	}
	now, err := s.Judged(ctx, model, versionsAfter, changesAfter)
	if err != nil {
		return nil, err
	}
	if known != nil && len(now.Versions) > 0 { // the answer always includes the newest version, unless the model was deleted
		now.prependOlderEntries(known)
	}
	return now, nil
}

const refetchedVersions = 10

// prependOlderEntries merges the entries of a previously fetched history into j, which holds the newer entries.
func (j *Judged) prependOlderEntries(known *Judged) {
	j.Versions = mergeSorted(known.Versions, j.Versions, MostVersions, func(v Version) int64 { return v.Number })
	j.Changes = mergeSorted(known.Changes, j.Changes, MostChanges, func(c Change) int64 { return c.Seq })
	j.Served = mergeSorted(known.Served, j.Served, MostServed, func(s Served) int64 { return s.At })
}

// mergeSorted merges an old and a new list, both sorted by key, and returns at most limit entries from the end. If a key is in
// both lists, the new list's entry is kept.
func mergeSorted[T any](was, now []T, limit int, key func(T) int64) []T {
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
	return out[max(0, len(out)-limit):]
}

// FetchLearningCurve fetches a job's progressive validation curve. The curve is empty if the job is gone, or if the node is too old to report it.
func FetchLearningCurve(ctx context.Context, s Service, job string) (progress.Curve, error) {
	c, err := s.Learned(ctx, job)
	if errors.Is(err, tidemill.ErrNotFound) {
		return progress.Curve{}, nil
	}
	return c, err
}
