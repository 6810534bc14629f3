package detector

import "github.com/tidemill/tidemill/internal/compute/engine"

// Each row is counted before the next is scored, so the first row of a session would make an unusual value look usual in the session's
// other rows. In format 4, a row of the table "key_cells" therefore remembers how unusual its bin was when the key last
// had it. After its count, it holds these odds and the event time.

const (
	repeatLen = 3 // the odds, and the two values of a time
	// A row inherits repeatFactor times the odds of the key's last row in the same bin, if that row is at most repeatMillis away. The
	// factor lets a lasting change become usual.
	repeatFactor = 0.7
	repeatMillis = quietMillis
)

// repeatedOdds returns the odds that example i inherits from the pulled row of "key_cells" at position at, or 0.
func (s *Stepper) repeatedOdds(i int, at int32) float64 {
	t, timed := s.eventTime(i)
	if !s.model.remembersRepeats || !timed {
		return 0
	}
	values := s.tableRow(keyBinTable, at)[engine.FadingHead+1:]
	if millisBetween(t, loadInteger(values[1:])) > repeatMillis {
		return 0
	}
	return repeatFactor * float64(values[0])
}

// rememberOdds stores the odds of example i's bin in values, which follow the count in a row of "key_cells". values is empty if the job
// remembers no odds, or if the table is full.
func (s *Stepper) rememberOdds(i int, values []float32, odds float64) {
	t, timed := s.eventTime(i)
	if len(values) == 0 || !timed {
		return
	}
	values[0] = float32(odds)
	storeInteger(values[1:], t)
}
