package main

import (
	"slices"
	"testing"

	"github.com/tidemill/tidemill/internal/dev/overlay"
)

// TestReplacementsFit checks that every replacement in the table still matches the source. It builds nothing, so it is
// fast.
func TestReplacementsFit(t *testing.T) {
	root, err := overlay.ModuleRoot()
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range mutants {
		if _, err := overlay.Apply(root, m.overlayEdits()); err != nil {
			t.Errorf("%s: %v", m.name, err)
		}
	}
	for _, name := range quick {
		if !slices.ContainsFunc(mutants, func(m mutant) bool { return m.name == name }) {
			t.Errorf("there is no variant %q", name)
		}
	}
}

func TestOnlyAssertionsCatch(t *testing.T) {
	const failed = "--- FAIL: TestGateUnderFaults (0.52s)\n"
	for _, c := range []struct{ output, want string }{
		{"schedule 3, staleness -1: a row was trained twice\n", "schedule 3, staleness -1: a row was trained twice"},
		{failed + "    gate_test.go:136: seed 1: no evidence\n    gate_test.go:138: seed 1\nFAIL\n", "gate_test.go:136: seed 1: no evidence"},
		{failed + "    gate_test.go:136: seed 1: no evidence\npanic: deadlock\n", "gate_test.go:136: seed 1: no evidence"},
		{"panic: runtime error: index out of range [-1]\n\ngoroutine 7 [running]:\n", ""},
		{failed + "panic: runtime error: index out of range [-1]\n\t/src/gate_test.go:81 +0x1c\n", ""},
		{"panic: test timed out after 10m0s\n", ""},
		{"fatal error: out of memory\n", ""},
		{"flag provided but not defined: -schedules\n", ""},
		{"", ""},
	} {
		got, err := failedAssertion(c.output)
		if got != c.want || (err == nil) != (c.want != "") {
			t.Errorf("%q: got %q, %v; want %q", c.output, got, err, c.want)
		}
	}
}
