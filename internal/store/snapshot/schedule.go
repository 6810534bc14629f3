package snapshot

import (
	"slices"

	"github.com/tidemill/tidemill"
)

// Schedule records which batches formed each round, with consecutive rounds of the same shape compressed into runs. It
// allows a version to be retrained bit for bit. Rounds without batches are omitted.
type Schedule []Run

// Run is a sequence of consecutive training rounds that all have one batch from each of the same partitions. Round is
// the number of the first round, and Rounds is their count.
type Run struct {
	Round  int64  `json:"round"`
	Rounds int64  `json:"rounds"`
	Steps  []Step `json:"steps"` // one step per partition, sorted by partition
}

// Step is one partition's share of a run: Run.Rounds contiguous batches that cover the offsets [First, Next). Each
// batch has Rows rows, including bad rows.
type Step struct {
	Partition int   `json:"partition"`
	First     int64 `json:"first"`
	Next      int64 `json:"next"`
	Rows      int64 `json:"rows"` // number of rows in each batch
}

// Append adds the batches of one round, which must be later than all rounds in s. steps must be sorted by partition. A
// round that continues the last run extends that run. Like the built-in append, Append may modify s in place and
// returns the result.
func (s Schedule) Append(round int64, steps []Step) Schedule {
	if len(steps) == 0 {
		return s
	}
	if len(s) > 0 {
		if r := &s[len(s)-1]; r.isContinuedBy(round, steps) {
			r.Rounds++
			for i, step := range steps {
				r.Steps[i].Next = step.Next
			}
			return s
		}
	}
	return append(s, Run{Round: round, Rounds: 1, Steps: slices.Clone(steps)})
}

// isContinuedBy reports whether the given round extends r: it must be the next round, with adjacent batches of the same
// partitions and sizes.
func (r *Run) isContinuedBy(round int64, steps []Step) bool {
	if round != r.Round+r.Rounds || len(steps) != len(r.Steps) {
		return false
	}
	for i, step := range steps {
		if was := r.Steps[i]; step.Partition != was.Partition || step.First != was.Next || step.Rows != was.Rows {
			return false
		}
	}
	return true
}

// Validate returns an error that wraps tidemill.ErrInvalid for the first invalid run or step.
func (s Schedule) Validate() error {
	var next int64
	for i, r := range s {
		if r.Rounds < 1 || r.Round < next || len(r.Steps) == 0 || r.Round > 1<<62 || r.Rounds > 1<<62-r.Round {
			return tidemill.Invalid("run %d of the schedule has %d rounds from %d on and %d steps", "runs must be in ascending order and not empty", i, r.Rounds, r.Round, len(r.Steps))
		}
		next = r.Round + r.Rounds
		for k, step := range r.Steps {
			if step.Partition < 0 || k > 0 && step.Partition <= r.Steps[k-1].Partition ||
				step.First < 0 || step.Next <= step.First || step.Rows < 1 {
				return tidemill.Invalid("run %d of the schedule has %d rows per round from partition %d in [%d,%d)", "partitions must be in ascending order, and ranges and batches must not be empty",
					i, step.Rows, step.Partition, step.First, step.Next)
			}
		}
	}
	return nil
}
