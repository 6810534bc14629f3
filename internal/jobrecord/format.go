package jobrecord

import (
	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/snapshot"
)

// A job keeps the formats that it started with. Its edition of the rules determines them, with one exception: windowed
// sums became fractional within edition 1. The record's Program field distinguishes the two kinds of job. A new field
// would not work, because a binary built from commit abc007f refuses to run a job whose record has an unknown field.

// Values of tidemill.Assignment.Program. Binaries from commit fa0ba31 and older write 0, and drop unknown fields.
const (
	// FirstProgram marks a job that keeps the formats of the binaries that write Program 0.
	FirstProgram = 1
	// Program marks a job that does not keep the formats of older binaries.
	Program = 2
)

// WholeSums reports whether the job rounds its windowed sums to whole units, and writes snapshot.WholeSumsFormat if it has windows.
func WholeSums(a *tidemill.Assignment) bool {
	if a.Program > FirstProgram || a.Spec.Rules >= tidemill.RulesTrees {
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

// ProgramFrom returns the Program of a job that continues from snapshot m, given the value in its record. m is nil if
// the job has no snapshot. A snapshot with windows takes precedence, because an older binary may have rewritten the
// record.
func ProgramFrom(recorded int, m *snapshot.Manifest) int {
	switch {
	case m == nil || m.Format < snapshot.WholeSumsFormat:
		return max(recorded, FirstProgram)
	case m.Format == snapshot.WholeSumsFormat:
		return FirstProgram
	}
	return Program
}

// Program returns the Program of a new job whose snapshots the oldest members must be able to read.
func (o Oldest) Program() int {
	if len(o.Members) > 0 && o.Rules < tidemill.RulesTrees {
		return FirstProgram
	}
	return Program
}
