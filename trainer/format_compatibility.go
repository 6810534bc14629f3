package trainer

import (
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/rules/edition"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// setProgramVersionInRecord sets the field Program of a job record that is about to be written. That field determines whether workers round
// windowed sums.
func (r *jobRunner) setProgramVersionInRecord(a *tidemill.Assignment) {
	if r.program < jobrecord.Program && r.t.members.anyWorkerSkipsSumRounding(a.Partitions) {
		r.program = jobrecord.Program
	}
	a.Program = max(r.program, jobrecord.FirstProgram)
}

// manifestFormat returns the Format that the job's manifests are encoded with.
func (r *jobRunner) manifestFormat() int {
	if jobrecord.UsesWholeWindowSums(&tidemill.Assignment{Spec: r.spec, Program: r.program}) {
		return snapshot.WholeSumsFormat
	}
	return snapshot.Format
}

// anyWorkerSkipsSumRounding reports whether one of the workers never rounds windowed sums, whatever the job's record says. That
// is true of releases whose newest learning rules are edition 2.
func (m *members) anyWorkerSkipsSumRounding(workers []tidemill.Owner) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.ContainsFunc(workers, func(o tidemill.Owner) bool {
		knows := m.rules[o.Member]
		return edition.FractionalSums.In(knows) && !edition.RecordedSums.In(knows)
	})
}
