package pipe

import (
	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// withAlreadySeenColumn adds predict.CountedColumn to rows that a model without a label is about to score. Without it, a version that
// is ahead of the pipe would find each row usual, because it has seen that very row. offsets are those of the rows in the
// transformer's partition. The caller releases the result.
func (h *transformer) withAlreadySeenColumn(m *predict.Model, rows arrow.RecordBatch, offsets []int64) arrow.RecordBatch {
	s, v := m.Spec(), m.Version()
	if !task.ValueCounts.In(s) || !sameTopic(&s.Stream, &h.q.spec.Stream) {
		rows.Retain()
		return rows
	}
	counted := make([]bool, len(offsets))
	learned := predict.TrainedOffsetRange(s, &v, h.p)
	for i, offset := range offsets {
		counted[i] = learned.First <= offset && offset < learned.Next
	}
	for _, row := range m.Features().Check(rows, true) { // the job has skipped these rows
		counted[row.Row] = false
	}
	return predict.WithAlreadyLearnedColumn(rows, counted)
}
