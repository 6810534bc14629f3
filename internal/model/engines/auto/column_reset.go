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
//
// # Stored form: renewal
//
//   - gather (public, before the trees' number and after any epoch; u64): row up to which batches report gains; 0 before the first renewal
//   - restarts (public, after gather; formats 11 and 12 only; u64 per column, numbers first; then 28 u64 for the pairs): row at which the
//     column or pair last restarted, or 0
//   - born (end of the whole state; u64): row from which the job's age counts
//   - born, paid (recent, after ended; u64 each): the same row, numbered as in seen; row up to which renewals have used the budget
//   - detector (recent, after paid; 4 f64, 2 u64): sum of the current block, mean and variance of the blocks, and excess; number of rows in
//     the current block, and number of blocks
//
// If entry i of restarts is r > 0, its salt is tidemill.Mix(r + i·0x9e3779b97f4a7c15). A column's salt is XORed into its ids in values, and
// into its part of a pair's hash. A pair's salt is XORed into the part of its second column.
//
// Both mixes have one more input for each feature that holds earlier labels, up to four. These inputs come after the parts.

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
