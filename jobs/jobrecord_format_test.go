package jobs_test

import (
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// A job has whole-number sums only if it started with them, regardless of which binary wrote its record last.
func TestWholeSums(t *testing.T) {
	sum, most := tidemill.MemorySpec{Sum: "amount"}, tidemill.MemorySpec{Max: "amount"}
	mixed := jobrecord.OldestRelease{Rules: tidemill.RulesStart, Members: []string{"old"}}
	for _, c := range []struct {
		what                   string
		program, format, rules int // format is 0 if the job has no snapshot
		column                 tidemill.MemorySpec
		want                   bool
	}{
		{"begun by fa0ba31", 0, 4, tidemill.RulesStart, sum, true},
		{"begun by fa0ba31, no snapshot yet", 0, 0, tidemill.RulesStart, sum, true},
		{"begun by fa0ba31, after a restart", jobrecord.FirstProgram, 4, tidemill.RulesStart, sum, true},
		{"led by abc007f, which wrote no snapshot", jobrecord.Program, 4, tidemill.RulesStart, sum, true},
		{"continued by abc007f", jobrecord.Program, 5, tidemill.RulesStart, sum, false},
		{"continued by abc007f, then failed by fa0ba31", 0, 5, tidemill.RulesStart, sum, false},
		{"submitted with rules: 1", jobrecord.OldestRelease{Rules: tidemill.RulesNow}.StorageFormat(), 0, tidemill.RulesStart, sum, false},
		{"submitted beside fa0ba31", mixed.StorageFormat(), 0, tidemill.RulesStart, sum, true},
		{"submitted beside fa0ba31, with a newer aggregate", mixed.StorageFormat(), 0, tidemill.RulesStart, most, false},
		{"a newer edition, rewritten by fa0ba31", 0, 0, tidemill.RulesTrees, sum, false},
	} {
		var m *snapshot.Manifest
		if c.format > 0 {
			m = &snapshot.Manifest{Format: c.format}
		}
		a := tidemill.Assignment{Program: jobrecord.FormatVersionForSnapshot(c.program, m), Spec: tidemill.Spec{Rules: c.rules, Columns: []tidemill.MemorySpec{{Expr: "1"}, c.column}}}
		if got := jobrecord.UsesWholeWindowSums(&a); got != c.want || a.Program == 0 {
			t.Errorf("%s: whole sums %v with program %d, want %v", c.what, got, a.Program, c.want)
		}
	}
}
