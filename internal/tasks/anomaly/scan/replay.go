package scan

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/model/predict"
)

// A Replay scores a sequence of rows for a version of a job with incidents. Its first rows decide with which counts it begins:
//
//   - If they are the job's first rows, it begins with no counts, and repeats the job's scores.
//   - If they are from the time that the version has learned, the counts before them are not known. The version then scores all rows.
//   - Otherwise it continues from the version, as the job would.
type Replay struct {
	version *predict.Model
	scanner *Scanner // nil before the first rows
}

// NewReplay returns a Replay. The version must stay open while it is in use.
func NewReplay(version *predict.Model) *Replay { return &Replay{version: version} }

// Add scores the next rows, as Scanner.AddAll does. They must have the schema of the first.
func (r *Replay) Add(rows arrow.RecordBatch) (scores []Score, err error) {
	if r.scanner != nil {
		return r.scanner.AddAll(rows)
	}
	s := r.version.Spec()
	fresh, err := New(s, rows.Schema(), nil)
	if err != nil {
		return nil, err
	}
	if scores, err = fresh.AddAll(rows); err != nil {
		return nil, err
	}
	if r.scanner, err = New(s, rows.Schema(), r.version); err != nil {
		return nil, err
	}
	if fresh.step.BeganLike(r.scanner.step) {
		r.scanner = fresh
		return scores, nil
	}
	learnedUntil := r.version.Version().Watermark
	if slices.ContainsFunc(r.scanner.m.Plan.Times(nil, rows), func(ms int64) bool { return ms != feature.NoTime && ms < learnedUntil }) {
		r.scanner.learnedUntil = &learnedUntil
		r.scanner.step.Follow(nil)
	}
	return r.scanner.AddAll(rows)
}

// Caveat returns the reason why the replay's scores may differ from the job's scores, or "" if there is none.
func (r *Replay) Caveat() string {
	switch {
	case r.scanner == nil || r.scanner.tables[0].base == nil:
		return ""
	case r.scanner.learnedUntil != nil:
		return "the rows begin in the time that the version has learned, but not with the job's first rows. The version has scored them, each without " +
			"its own count, so scores and alerts can differ from the job's. For the job's own, give all its rows from the first"
	case r.version.Spec().Time.Column == "":
		return "the rows have no time, and are not the job's first rows in its order, so they were scored as new rows after the version's"
	}
	return ""
}
