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
	// After a renewal, a column is tested by the loss that its label average saves when scaled by testedShare. That
	// gain is negative only if less than a quarter of the average's effect remains, so noisy but useful averages pass.
	testedShare = 0.5
	// A column's label averages are discarded if they have raised the loss by more than restartLoss nats in the test.
	restartLoss = 3
)

// resetHarmfulColumns discards the label averages of the columns whose averages have raised the loss on new rows, at most
// once per column and renewal. Texts are exempt, because the sum of their words' averages overshoots even if each
// average is still right. It also adjusts the gains by which column pairs are chosen next.
func (l *learnedState) resetHarmfulColumns() {
	for j, gain := range l.gains {
		fails := gain < -restartLoss && !slices.Contains(l.plan.texts, j-l.plan.numbers) && (l.restarts == nil || l.restarts[j] <= l.born)
		if fails {
			l.assignNewFieldIDs(j)
		}
		// A negative gain shows that the column mattered before the change. It is likely to matter again, so the choice
		// of pairs ranks it by the gain's magnitude.
		if fails || l.rows < l.gather {
			l.gains[j] = math.Abs(gain)
		}
	}
}

// assignNewFieldIDs gives new ids, and thus empty table rows, to a column or a column pair. field is its index in the derived
// inputs.
func (l *learnedState) assignNewFieldIDs(field int) {
	if l.restarts == nil {
		l.restarts = make([]int64, l.plan.columns+mostPairs)
	}
	l.restarts[field] = l.rows
}

// DerivedID returns the id that Derive makes of an id in a sparse field of its input.
func (s *stepper) DerivedID(field int, id uint64) uint64 {
	return id ^ s.view.idSalt(s.plan.numbers+field)
}

// idSalt returns the value by which the ids of a field are changed. It is 0 for a field that has never restarted. It
// depends on the field, so that the salts of a pair and of its column cannot cancel each other.
func (v *stateForSteppers) idSalt(field int) uint64 {
	if v.restarts == nil || v.restarts[field] == 0 {
		return 0
	}
	return tidemill.Mix(uint64(v.restarts[field]) + uint64(field)*golden)
}

// encodeOrDecodeColumnResets reads or writes the row counts at which each column and column pair was last reset, if the format has
// them.
func (v *stateForSteppers) encodeOrDecodeColumnResets(c *codec) {
	switch {
	case c.writing:
	case c.restarted:
		v.restarts = resizeSlice(v.restarts, v.plan.columns+mostPairs)
	default:
		v.restarts = nil
	}
	for j := range v.restarts {
		c.int64(&v.restarts[j])
	}
}
