package scan

import (
	"sync"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/tasks/anomaly/detector"
)

// An Observer summarizes the batches that a worker in this process scores for one job, which saves the pass of a Scanner. The zero value
// is ready to use, and safe for concurrent use.
type Observer struct {
	mu       sync.Mutex
	summary  Summary
	next     int64 // position after the last row
	isBroken bool  // whether a batch was repeated, out of order or unreadable
}

// Add adds a batch that stepper has just scored. positions holds the index of each row in the job's log.
func (o *Observer) Add(plan *feature.Plan, stepper engine.Stepper, rows arrow.RecordBatch, positions []int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.isBroken || len(positions) == 0 {
		return
	}
	step := stepper.(*detector.Stepper)
	e, err := step.Explain(plan, rows)
	if err != nil {
		o.isBroken = true
		return
	}
	defer e.Release()
	o.isBroken, o.next = positions[0] < o.next, positions[len(positions)-1]+1
	o.summary.add(step, e, positions)
}

// Summary returns the summary of a job that has finished with the given number of examples. It returns nil unless each of them was added
// once, in order.
func (o *Observer) Summary(examples int64) *Summary {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.isBroken || o.summary.rows != examples {
		return nil
	}
	return &o.summary
}
