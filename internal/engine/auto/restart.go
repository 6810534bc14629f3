package auto

import (
	"math"
	"slices"

	"github.com/tidemill/tidemill"
)

// The label averages of an old job rest on many rows, so they follow a change of the values' effects very slowly. After
// a renewal, the job therefore tests the averages of each column on the new rows. If they no longer predict the label,
// the column restarts: its values and pairs get new ids, and so empty table rows. The former rows expire. A pair
// that is chosen after a renewal restarts too, because it may have rows from an earlier choice.

const (
	// After a renewal, a column's gain is that of its label average multiplied by testedShare. The gain is then negative
	// only if less than a quarter of the average still holds, so noisy but useful averages pass.
	testedShare = 0.5
	// A column restarts if its averages have lost more than restartLoss nats in the test.
	restartLoss = 3
)

// restartColumns restarts the columns whose label averages have failed the test, each at most once per renewal. Texts
// are exempt, because the sum of their words' averages overshoots even if each of them holds. It also adjusts the gains
// for the choice of pairs that follows.
func (l *learned) restartColumns() {
	for j, gain := range l.gains {
		fails := gain < -restartLoss && !slices.Contains(l.plan.texts, j-l.plan.numbers) && (l.restarts == nil || l.restarts[j] <= l.born)
		if fails {
			l.restart(j)
		}
		// A loss shows that the column mattered before the change. It is likely to matter again, so the choice of pairs
		// ranks it by the size of that loss.
		if fails || l.rows < l.gather {
			l.gains[j] = math.Abs(gain)
		}
	}
}

// restart gives new ids to a field of the derived inputs, which is a column or a pair.
func (l *learned) restart(field int) {
	if l.restarts == nil {
		l.restarts = make([]int64, l.plan.columns+mostPairs)
	}
	l.restarts[field] = l.rows
}

// salt returns the value by which the ids of a field are changed. It is 0 for a field that has never restarted. It
// depends on the field, so that the salts of a pair and of its column cannot cancel each other.
func (v *view) salt(field int) uint64 {
	if v.restarts == nil || v.restarts[field] == 0 {
		return 0
	}
	return tidemill.Mix(uint64(v.restarts[field]) + uint64(field)*golden)
}

// walkRestarts reads or writes the rows at which the fields have restarted, if the format has them.
func (v *view) walkRestarts(c *codec) {
	switch {
	case c.writing:
	case c.restarted:
		v.restarts = grow(v.restarts, v.plan.columns+mostPairs)
	default:
		v.restarts = nil
	}
	for j := range v.restarts {
		c.int64(&v.restarts[j])
	}
}
