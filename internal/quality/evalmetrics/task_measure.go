package evalmetrics

import (
	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
)

// A TaskMeasure computes the metrics that only one task has, from a model's named outputs. The judge, evaluations and backtests
// choose the rows, and report the result without knowing the task.
type TaskMeasure interface {
	// Outputs names the outputs that Observe needs.
	Outputs() []string
	// Observe returns an Observation for each row, given those outputs. The rows have their windowed aggregates.
	Observe(rows arrow.RecordBatch, outputs []arrow.Array) ([]Observation, error)
	// NewSums returns empty sums.
	NewSums() TaskSums
}

// An Observation is a small record of the answer to one row. Only its TaskMeasure can read it.
type Observation any

// TaskSums adds up observations in bounded memory.
type TaskSums interface {
	Add(Observation)
	// Result returns the metrics, or nil if nothing was added.
	Result() *tidemill.TaskMetrics
}

// SumObservations returns the metrics of some observations, or nil if there are none.
func SumObservations(m TaskMeasure, all []Observation) *tidemill.TaskMetrics {
	if len(all) == 0 {
		return nil
	}
	sums := m.NewSums()
	for _, o := range all {
		sums.Add(o)
	}
	return sums.Result()
}
