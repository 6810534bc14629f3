package jobrecord

import (
	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/snapshot"
)

// A job keeps the formats that it began with. Its edition of the rules decides them, with one exception: windowed sums became fractional
// within edition 1. The record's Program tells the two kinds of job apart. A new field would not do, because commit abc007f does not run a
// job whose record has a field that it does not know.

// Values of tidemill.Assignment.Program. Commit fa0ba31 and older programs write 0, and drop the fields that they do not know.
const (
	// FirstProgram marks a job that keeps the formats of those programs.
	FirstProgram = 1
	// Program marks any other job.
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

// ProgramFrom returns the Program of a job that continues from snapshot m (nil: from nothing), given the value in its record. A snapshot
// with windows decides, because an older program may have rewritten the record.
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
