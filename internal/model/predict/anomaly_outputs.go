package predict

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/tasks/anomaly/detector"
)

// This file has the outputs and the optional input of a model without a label.

// The named outputs of a model without a label.
const (
	TailOutput  = "tail"  // the share of recent rows that scored at least as high
	AlertOutput = "alert" // whether the tail is within the job's budget of alerts
	WhyOutput   = "why"   // the largest contributions to the score, as a JSON list
)

var anomalyOutputs = []arrow.Field{
	{Name: TailOutput, Type: arrow.PrimitiveTypes.Float64, Nullable: true},
	{Name: AlertOutput, Type: arrow.FixedWidthTypes.Boolean, Nullable: true},
	{Name: WhyOutput, Type: arrow.BinaryTypes.String, Nullable: true},
}

// DefaultOutputs returns the named outputs that accompany a job's predictions unless a request names its outputs.
func DefaultOutputs(s *tidemill.Spec) []arrow.Field {
	if s.HasLabel() {
		return nil
	}
	return AnomalyOutputs()
}

// AnomalyOutputs returns the named outputs of a model without a label: tail, alert and why.
func AnomalyOutputs() []arrow.Field { return slices.Clone(anomalyOutputs) }

func anomalyOutputIndex(name string) int {
	return slices.IndexFunc(anomalyOutputs, func(f arrow.Field) bool { return f.Name == name })
}

// CountedColumn is an optional boolean input. It marks the rows that the model has learned already, which are then scored
// without their own counts.
const CountedColumn = "(counted)"

// TrainedOffsetRange returns the offsets of one partition of the job's topic that a version has learned.
func TrainedOffsetRange(s *tidemill.Spec, v *tidemill.Version, partition int) (r tidemill.Range) {
	first := s.Train.Begun
	if first == nil {
		first = s.Stream.Offsets
	}
	if partition < len(first) {
		r.First = first[partition]
	}
	if next := v.Cut.OfTopic(s.Stream.Topic, s.Stream.Topic, v.Origins); partition < len(next) {
		r.Next = next[partition]
	}
	return r
}

// WithAlreadyLearnedColumn returns rows with CountedColumn added. The caller releases the result, and still owns rows.
func WithAlreadyLearnedColumn(rows arrow.RecordBatch, counted []bool) arrow.RecordBatch {
	b := array.NewBooleanBuilder(memory.DefaultAllocator)
	defer b.Release()
	b.AppendValues(counted, nil)
	column := b.NewArray()
	defer column.Release()
	schema := arrow.NewSchema(append(rows.Schema().Fields(), arrow.Field{Name: CountedColumn, Type: column.DataType()}), nil)
	return array.NewRecordBatch(schema, append(slices.Clone(rows.Columns()), column), rows.NumRows())
}

// readAlreadyLearnedColumn copies CountedColumn to the Scorer's inputs.
func (s *Scorer) readAlreadyLearnedColumn(rows arrow.RecordBatch) {
	s.in.Counted = s.in.Counted[:0]
	for _, at := range rows.Schema().FieldIndices(CountedColumn) {
		marks, ok := rows.Column(at).(*array.Boolean)
		for i := 0; ok && i < marks.Len(); i++ {
			s.in.Counted = append(s.in.Counted, marks.IsValid(i) && marks.Value(i))
		}
	}
}

// AnomalyStepperForRows returns the stepper of a model without a label, with the terms of rows. The Scorer must just have predicted them.
func (s *Scorer) AnomalyStepperForRows(rows arrow.RecordBatch) (*detector.Stepper, error) {
	if n := int(rows.NumRows()); n != s.in.N { // the rows were predicted in parts
		if _, err := s.predict(make([]float32, 0, n), rows); err != nil {
			return nil, err
		}
	}
	return s.step.(*detector.Stepper), nil
}

// computeAnomalyOutput computes one of the DefaultOutputs for rows, which the Scorer has just predicted. The caller releases the result.
func (s *Scorer) computeAnomalyOutput(name string, rows arrow.RecordBatch) (arrow.Array, error) {
	m := s.m.compiled
	step, err := s.AnomalyStepperForRows(rows)
	if err != nil {
		return nil, err
	}
	b := array.NewBuilder(memory.DefaultAllocator, anomalyOutputs[anomalyOutputIndex(name)].Type)
	defer b.Release()
	scores := step.Scores()[:rows.NumRows()]
	switch b := b.(type) {
	case *array.Float64Builder:
		for _, score := range scores {
			b.Append(step.Tail(score))
		}
	case *array.BooleanBuilder:
		for _, score := range scores {
			b.Append(detector.IsAlert(m.Spec, step.Tail(score)))
		}
	case *array.StringBuilder:
		e, err := step.Explain(m.Plan, rows)
		if err != nil {
			return nil, err
		}
		defer e.Release()
		var text []byte
		for i := range scores {
			text = e.AppendReasonsJSON(text[:0], i)
			b.BinaryBuilder.Append(text)
		}
	}
	return b.NewArray(), nil
}

// AnomalyContributions returns the columns that the features of a model without a label read, and the contribution of each
// to the scores of rows, [rows × columns]. The Scorer must just have predicted the rows.
func (s *Scorer) AnomalyContributions(rows arrow.RecordBatch) (columns []string, values []float64, err error) {
	step, err := s.AnomalyStepperForRows(rows)
	if err != nil {
		return nil, nil, err
	}
	features := s.m.Spec().Features
	columnOf := make([]int, len(features))
	for j := range features {
		name := detector.ReasonColumn(&features[j])
		if !slices.Contains(columns, name) {
			columns = append(columns, name)
		}
		columnOf[j] = slices.Index(columns, name)
	}
	values = make([]float64, s.in.N*len(columns))
	for i := range s.in.N {
		for j, term := range step.FeatureContributions(i) {
			values[i*len(columns)+columnOf[j]] += term.Score
		}
	}
	return columns, values, nil
}
