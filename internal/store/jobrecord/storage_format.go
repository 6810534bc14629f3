package jobrecord

import (
	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/rules/edition"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// A job keeps the storage formats that it started with. Its rules edition (Spec.Rules) determines them, with one
// exception: within edition 1, older jobs round windowed sums to whole numbers and newer jobs do not. The record's
// Program field distinguishes the two kinds of job. A new field would not work, because a binary built from commit
// abc007f refuses to run a job whose record has an unknown field.

// Values of tidemill.Assignment.Program. Binaries from commit fa0ba31 and older write 0, and drop unknown fields.
const (
	// FirstProgram marks a job that keeps the storage formats of the oldest binaries, which write 0 to
	// Assignment.Program.
	FirstProgram = 1
	// Program marks a job that does not keep the formats of older binaries.
	Program = 2
)

// UsesWholeWindowSums reports whether the job rounds its windowed sums to whole units, and writes snapshot.WholeSumsFormat if it has windows.
func UsesWholeWindowSums(a *tidemill.Assignment) bool {
	if a.Program > FirstProgram || edition.FractionalSums.In(a.Spec.Rules) {
		return false
	}
	for i := range a.Spec.Columns {
		for _, m := range a.Spec.Columns[i].Measures() {
			if m.Kind != tidemill.MeasureCount && m.Kind != tidemill.MeasureSum && m.Kind != tidemill.MeasureMean {
				return false
			}
		}
	}
	return true
}

// FormatVersionForSnapshot returns the value of Assignment.Program, which selects storage formats, for a job that continues from
// snapshot m. The first argument is the value in the job's record. m is nil if the job has no snapshot. The format of a
// snapshot with windowed aggregates takes precedence, because an older binary may have rewritten the record.
func FormatVersionForSnapshot(recorded int, m *snapshot.Manifest) int {
	switch {
	case m == nil || m.Format < snapshot.WholeSumsFormat:
		return max(recorded, FirstProgram)
	case m.Format == snapshot.WholeSumsFormat:
		return FirstProgram
	}
	return Program
}

// StorageFormat returns the value of Assignment.Program for a new job. It selects storage formats that the cluster's oldest
// members can read.
func (o OldestRelease) StorageFormat() int {
	if o.LacksCapability(edition.FractionalSums) {
		return FirstProgram
	}
	return Program
}
