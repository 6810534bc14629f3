package rows

import (
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/tasks"
)

// A task's own metrics need whole answers, which cost several times as much as training on a row. So they are measured on a sample.

const (
	// measuredRows is the size of that sample. Like the served loss, it is spread over the newest third of the scored rows, and
	// over at most maxMeasuredSpan.
	measuredRows    = 1000
	maxMeasuredSpan = 50_000
	// The metrics are computed again once 1/renewedShare of the sample has been replaced.
	renewedShare = 20
)

// A TaskMeter measures the metrics of a job's task on the newest scored rows. The zero value is ready to use.
type TaskMeter struct {
	scored     int64 // number of rows that were passed to Add
	leastSpan  int64 // see SpreadOver
	measure    evalmetrics.TaskMeasure
	sample     []evalmetrics.Observation // oldest first
	unreported int                       // number of observations since the last result
}

// SpreadOver spreads the sample over at least the given number of scored rows.
func (m *TaskMeter) SpreadOver(rows int64) { m.leastSpan = rows }

// Add measures the answers of s to a sample of usable rows. A factor below 1 makes the sample that much smaller. Add does nothing if
// the job's task has no metrics, or if s is a model of another task.
func (m *TaskMeter) Add(job *tidemill.Spec, s *predict.Scorer, b tidemill.Batch, factor float64) error {
	measure := tasks.MeasureOf(job)
	if measure == nil || task.Of(s.Model().Spec()) != task.Of(job) {
		return nil
	}
	m.measure = measure
	m.scored += b.Rows.NumRows()
	span := min(max(m.scored/3, m.leastSpan, measuredRows), maxMeasuredSpan)
	sample := SampleBatch(b, factor*measuredRows/float64(span))
	defer sample.Rows.Release()
	if sample.Rows.NumRows() == 0 {
		return nil
	}
	_, outputs, err := s.PredictWithOutputs(sample.Rows, measure.Outputs())
	if err != nil {
		return err
	}
	added, err := measure.Observe(sample.Rows, outputs)
	if err != nil {
		return err
	}
	m.sample = append(m.sample, added...)
	m.sample = slices.Delete(m.sample, 0, max(0, len(m.sample)-measuredRows))
	m.unreported += len(added)
	return nil
}

// Update returns the metrics to report in place of last, which may be nil. The result of an earlier judge stays until this one has
// measured half as many rows.
func (m *TaskMeter) Update(last *tidemill.TaskMetrics) *tidemill.TaskMetrics {
	if m.unreported == 0 || m.unreported*renewedShare < len(m.sample) {
		return last
	}
	if last != nil && len(last.Values) > 0 && int64(len(m.sample)) < last.Values[0].Rows/2 {
		return last
	}
	m.unreported = 0
	return evalmetrics.SumObservations(m.measure, m.sample)
}
