package gate

import "github.com/tidemill/tidemill"

// Trial tests one candidate against a champion, row by row, with the same test as a Book. Simulations use it to find
// the decisions on candidates whose true losses are known.
type Trial struct {
	spec         tidemill.GateSpec
	rows, events int64
	own, rival   float64
	lead         Lead
}

// NewTrial returns a Trial without a limit on the number of rows.
func NewTrial(spec tidemill.GateSpec) *Trial {
	spec.MaxExamples = 1 << 50
	return &Trial{spec: withDefaults(spec)}
}

// Add adds the weighted losses on one row. It returns Published or Rejected once the test is decided, and otherwise
// Held.
func (t *Trial) Add(candidate, champion float64, event bool) string {
	t.rows++
	if event {
		t.events++
	}
	t.own += candidate
	t.rival += champion
	t.lead.Add((1+t.spec.Margin)*champion - candidate)
	if !t.lead.Whole() {
		return tidemill.Held
	}
	n := float64(t.rows)
	f := Facts{
		Mechanics: intact, Rows: t.rows, Events: t.events, Loss: t.own / n,
		Prior:    Rival{There: true, Lead: maxLead, Swings: leastSwings},
		Champion: Rival{There: true, Version: 1, Loss: t.rival / n},
	}
	f.Champion.Lead, f.Champion.Swings = t.lead.Errors()
	return f.verdict(t.spec).Decision
}
