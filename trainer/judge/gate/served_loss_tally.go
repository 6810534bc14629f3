package gate

import "github.com/tidemill/tidemill/jobs"

// servedLossTally accumulates the losses of the served predictions, including the baseline's while it serves, between two calls
// of Tell. Each row counts once.
type servedLossTally struct{ sum lossVersusBaseline }

func (t *servedLossTally) add(weight, own, constant float64) {
	if weight > 0 && isFinite(own) && isFinite(constant) {
		t.sum.add(weight, own, constant)
	}
}

func (t *servedLossTally) takeSumAndReset(version int64) (jobs.Reign, bool) {
	m := t.sum
	t.sum = lossVersusBaseline{}
	return jobs.Reign{Version: version, Rows: m.Rows, Loss: m.Newest, Constant: m.Constant}, m.Rows > 0
}

// Tell implements Rule.
func (b *Book) Tell() (jobs.Reign, bool) { return b.tally.takeSumAndReset(b.champion.Version) }

// Tell implements Rule.
func (l *Line) Tell() (jobs.Reign, bool) { return l.tally.takeSumAndReset(l.servingVersion()) }
