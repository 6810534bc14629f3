package gate

import (
	"encoding/json"
	"errors"
	"math"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
)

func TestDecide(t *testing.T) {
	spec := tidemill.GateSpec{Margin: 0.01, Alpha: 0.01, MinExamples: 1000, MaxExamples: 20000}
	rival := func(v int64, loss, lead float64) Rival {
		return Rival{There: true, Version: v, Loss: loss, Lead: lead, Swings: 9}
	}
	first := Facts{Mechanics: sound, Rows: 2000, Events: 300, Loss: 0.3, Prior: rival(0, 0.6, 5)}
	with := func(change func(*Facts)) Facts {
		f := first
		change(&f)
		return f
	}
	harm := func(s *tidemill.GateSpec) { s.Prove = tidemill.ProveHarm }
	cases := []struct {
		name        string
		spec        func(*tidemill.GateSpec)
		facts       Facts
		want        string
		provisional bool
		reason      string
	}{
		{"first version", nil, first, tidemill.Published, false, "first version, proven: 50 % lower loss than the constant baseline (0.3, 0.6) on 2,000 unseen rows, 300 of them with a minority label; 5.0 standard errors, 3.4 needed"},
		{"broken file", nil, with(func(f *Facts) { f.Integrity = FindingOf(errors.New("tensors.arrow: checksum differs")) }), tidemill.Rejected, false, "tensors.arrow: checksum differs"},
		{"not finite", nil, with(func(f *Facts) { f.Finite.Problem = "3 values are NaN" }), tidemill.Rejected, false, "3 values are NaN"},
		{"does not load", nil, with(func(f *Facts) { f.Loads.Problem = "panics" }), tidemill.Rejected, false, "panics"},
		{"no parity", nil, with(func(f *Facts) { f.ParityDiff = 1e-3 }), tidemill.Rejected, false, "served predictions differ"},
		{"parity not a number", nil, with(func(f *Facts) { f.ParityDiff = math.NaN() }), tidemill.Rejected, false, "served predictions differ"},
		{"parity not checked", nil, with(func(f *Facts) { f.ParityRows = 0 }), tidemill.Held, false, "no probe rows"},
		{"integrity not checked", nil, with(func(f *Facts) { f.Integrity = Finding{} }), tidemill.Held, false, "not checked yet"},
		{"a loss beyond bounds", nil, with(func(f *Facts) { f.Wild = true }), tidemill.Rejected, false, "its loss is not finite"},
		{"few rows", nil, with(func(f *Facts) { f.Rows, f.Events, f.Prior.Lead = 999, 100, 1.8 }), tidemill.Held, false, "999 of at least 1,000 unseen rows; so far 50 % lower"},
		{"few rows, enough to serve for now", nil, with(func(f *Facts) { f.Rows, f.Events, f.Prior.Lead = 640, 34, 2.2 }), tidemill.Published, true, "first version, provisional: 50 % lower loss than the constant baseline (0.3, 0.6) on 640 unseen rows, 34 of"},
		{"fewer than asked for", func(s *tidemill.GateSpec) { s.MinExamples = 5000 }, first, tidemill.Held, false, "2,000 of at least 5,000"},
		{"few events", nil, with(func(f *Facts) { f.Rows, f.Events = 9300, 14 }), tidemill.Held, false, "9,300 unseen rows, but only 14 have a minority label, and the test needs 20"},
		{"bursts", nil, with(func(f *Facts) { f.Prior.Swings = 2 }), tidemill.Held, false, "the lead comes from only 2 bursts of rows, and at least 5 are needed"},
		{"not told apart from the constant", nil, with(func(f *Facts) { f.Prior.Lead = 1.8 }), tidemill.Held, false, "the lead is 1.8 standard errors, 3.4 needed; at this rate that takes about 5,200 more rows"},
		{"worse than the constant", nil, with(func(f *Facts) { f.Prior = rival(0, 0.2, -4) }), tidemill.Rejected, false, "50 % higher loss than the constant baseline (0.3, 0.2) on 2,000 unseen rows, 300 of them with a minority label; worse by 4.0 standard errors (threshold 3.4)"},
		{"far worse than the constant", nil, with(func(f *Facts) { f.Prior = rival(0, 0.01, -4) }), tidemill.Rejected, false, "standardize features"},
		{"better than the champion", nil, with(func(f *Facts) { f.Champion = rival(3, 0.33, 3.9) }), tidemill.Published, false, "proven: 9.1 % lower loss than the champion, version 3 (0.3, 0.33) on 2,000 unseen rows, 300 of them with a minority label; 3.9 standard errors beyond the 1 % margin, 3.4 needed"},
		{"much worse than the champion", nil, with(func(f *Facts) { f.Champion = rival(3, 0.2, -9) }), tidemill.Rejected, false, "50 % higher loss than the champion, version 3"},
		{"creeping", nil, with(func(f *Facts) { f.Champion, f.Anchor = rival(3, 0.35, 5), rival(1, 0.2, -5) }), tidemill.Rejected, false, "higher loss than the anchor, version 1"},
		{"not decided", nil, with(func(f *Facts) { f.Champion = rival(3, 0.31, 2) }), tidemill.Held, false, "lead is 2.0 standard errors, 3.4 needed"},
		{"the champion is in doubt", nil, with(func(f *Facts) { f.Champion, f.Lagging = rival(3, 0.31, 2), true }), tidemill.Published, true, "provisional, replacing version 3, which does worse than the constant baseline: "},
		{"never decided", nil, with(func(f *Facts) { f.Rows, f.Events, f.Champion = 20000, 500, rival(3, 0.3, 0.1) }), tidemill.Rejected, false, "undecided after 20,000 rows"},
		{"rare events take longer", nil, with(func(f *Facts) { f.Rows, f.Events, f.Champion = 20000, 200, rival(3, 0.3, 0.1) }), tidemill.Held, false, "no clear difference yet"},
		{"no longer than asked for", func(s *tidemill.GateSpec) { s.MaxExamples = 5000 }, with(func(f *Facts) { f.Rows, f.Champion = 5000, rival(3, 0.3, 0.1) }), tidemill.Rejected, false, "undecided after 5,000 rows"},
		{"a stricter gate", func(s *tidemill.GateSpec) { s.Alpha = 0.001 }, with(func(f *Facts) { f.Champion = rival(3, 0.33, 3.9) }), tidemill.Held, false, "lead is 3.9 standard errors, 4.1 needed"},
		{"off", func(s *tidemill.GateSpec) { s.Mode = tidemill.GateOff }, Facts{Mechanics: sound}, tidemill.Published, false, "unproven: gate is off"},
		{"off, broken", func(s *tidemill.GateSpec) { s.Mode = tidemill.GateOff }, Facts{Mechanics: Mechanics{Integrity: Finding{true, "short"}}}, tidemill.Rejected, false, "short"},
		{"harm, not harmful", harm, with(func(f *Facts) { f.Champion = rival(3, 0.3, 0) }), tidemill.Published, false, "not proven worse: the same loss as the champion, version 3 (0.3, 0.3)"},
		{"harm, harmful", harm, with(func(f *Facts) { f.Champion = rival(3, 0.2, -5) }), tidemill.Rejected, false, "higher loss"},
		{"harm, above the constant", harm, with(func(f *Facts) { f.Prior = rival(0, 0.3, 0) }), tidemill.Held, false, "mean loss is not below"},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			s := spec
			if c.spec != nil {
				c.spec(&s)
			}
			v, reason, checks := Decide(s, c.facts)
			if v.Decision != c.want || v.Provisional != c.provisional || !strings.Contains(reason, c.reason) {
				t.Errorf("Decide: %+v, %q; want %s, provisional %v, …%s…", v, reason, c.want, c.provisional, c.reason)
			}
			if _, err := json.Marshal(checks); err != nil {
				t.Errorf("evidence is not JSON: %v", err)
			}
			if checks[0].Name != CheckIntegrity {
				t.Errorf("first check is %s", checks[0].Name)
			}
		})
	}
}

func TestNeeded(t *testing.T) {
	for alpha, want := range map[float64]float64{0.01: 3.4, 0.001: 4.1} {
		if got := requiredLead(alpha, 1000); got != want {
			t.Errorf("an error probability of %v asks for %v standard errors, want %v", alpha, got, want)
		}
	}
	if got := requiredLead(0.01, 200); got != 3.6 {
		t.Errorf("with fewer rows %v standard errors are needed, want 3.6", got)
	}
}
