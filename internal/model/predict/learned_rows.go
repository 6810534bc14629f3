package predict

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// This file has the optional input of a model with task.ValueCounts.

// FirstTrainedOffsets returns the offsets of its topic at which a job, or the first job that it continues, began to learn.
func FirstTrainedOffsets(s *tidemill.Spec) tidemill.Cut {
	if s.Train.Begun != nil {
		return s.Train.Begun
	}
	return s.Stream.Offsets
}

// TrainedOffsetRange returns the offsets of one partition of the job's topic that a version has learned.
func TrainedOffsetRange(s *tidemill.Spec, v *tidemill.Version, partition int) (r tidemill.Range) {
	if first := FirstTrainedOffsets(s); partition < len(first) {
		r.First = first[partition]
	}
	if next := v.Cut.OfTopic(s.Stream.Topic, s.Stream.Topic, v.Origins); partition < len(next) {
		r.Next = next[partition]
	}
	return r
}

// WithAlreadyLearnedColumn returns rows with task.CountedInput added. The caller releases the result, and still owns rows.
func WithAlreadyLearnedColumn(rows arrow.RecordBatch, counted []bool) arrow.RecordBatch {
	b := array.NewBooleanBuilder(memory.DefaultAllocator)
	defer b.Release()
	b.AppendValues(counted, nil)
	column := b.NewArray()
	defer column.Release()
	schema := arrow.NewSchema(append(rows.Schema().Fields(), arrow.Field{Name: task.CountedInput, Type: column.DataType()}), nil)
	return array.NewRecordBatch(schema, append(slices.Clone(rows.Columns()), column), rows.NumRows())
}

// LearnedState returns the encoded state of the model's engine. The caller must not change it.
func (m *Model) LearnedState() []byte { return m.learned }

// ReadTableRows writes the rows of ids in one of the model's tables to dst [len(ids) × dim].
func (m *Model) ReadTableRows(table int, dst []float32, ids []uint64) {
	m.tables[table].gather(dst, ids)
}

// A SequenceStepper is a stepper whose predictions can depend on the rows that it has predicted before.
type SequenceStepper interface {
	// Follow makes the stepper take all further rows as one sequence, in which it finds bursts. The sequence continues
	// the sequence of an earlier stepper, which may be nil and must not be used again.
	Follow(earlier engine.Stepper)
}

// Follow makes the Scorer take all further rows as one sequence, if its model has a SequenceStepper. earlier is the Scorer of the
// rows so far, or nil.
func (s *Scorer) Follow(earlier *Scorer) {
	step, ok := s.step.(SequenceStepper)
	switch {
	case !ok:
	case earlier == nil:
		step.Follow(nil)
	default:
		step.Follow(earlier.step)
	}
}

// readAlreadyLearnedColumn copies task.CountedInput to the Scorer's inputs.
func (s *Scorer) readAlreadyLearnedColumn(rows arrow.RecordBatch) {
	s.in.Counted = s.in.Counted[:0]
	for _, at := range rows.Schema().FieldIndices(task.CountedInput) {
		marks, ok := rows.Column(at).(*array.Boolean)
		for i := 0; ok && i < marks.Len(); i++ {
			s.in.Counted = append(s.in.Counted, marks.IsValid(i) && marks.Value(i))
		}
	}
}

// KnownCategories returns a function that reports whether the model has learned a number as a category of a column. It returns nil if
// the column is no category. A model that hashes the column into buckets knows no number.
func (s *Scorer) KnownCategories(column string) func(float64) bool {
	field, hash := s.m.compiled.Plan.NumericCategory(column)
	if field < 0 {
		return nil
	}
	return func(x float64) bool {
		id := hash(x)
		if deriver, ok := s.deriver.(interface{ DerivedID(int, uint64) uint64 }); ok {
			id = deriver.DerivedID(field, id)
		}
		for _, t := range s.m.tables {
			if t.rows.Has(id) {
				return true
			}
		}
		return false
	}
}
