package predict

import (
	"fmt"
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
)

// This file handles models whose computation graph, such as one exported from Keras, has outputs besides the main prediction.

// GraphOutput returns output k of Spec.Architecture.Outputs for the rows of the last Predict or Evaluate, as [rows × width].
// k is at least 1, because output 0 is the prediction. The result is valid until the Scorer's next call.
func (s *Scorer) GraphOutput(k int) []float32 { return s.further[k-1] }

// CheckGraphOutputs returns an error if the last Predict or Evaluate gave a value that is not finite in an output other than
// the prediction.
func (s *Scorer) CheckGraphOutputs() error {
	for k, values := range s.further {
		if !allFinite(values) {
			return fmt.Errorf("%w: its output %q is not finite", tidemill.ErrCorrupt, s.m.Spec().Architecture.Outputs[k+1].Name)
		}
	}
	return nil
}

func allFinite(values []float32) bool {
	return !slices.ContainsFunc(values, func(x float32) bool { return x-x != 0 })
}

// clearGraphOutputs discards the stored values of the graph's additional outputs, and keeps their buffers.
func (s *Scorer) clearGraphOutputs() {
	if n := len(s.m.Spec().Architecture.Outputs); n > 1 && s.further == nil {
		s.further = make([][]float32, n-1)
	}
	for k := range s.further {
		s.further[k] = s.further[k][:0]
	}
}

// appendGraphOutputs stores the values of the graph's additional outputs for the batch that was computed last.
func (s *Scorer) appendGraphOutputs() {
	for k := range s.further {
		s.further[k] = append(s.further[k], s.step.(engine.GraphStepper).GraphOutput(k+1)...)
	}
}

// ColumnsReadBy returns the columns that some outputs of a graph need. It returns nil if they may need all.
func (m *Model) ColumnsReadBy(outputs []string) (columns []string) {
	s := m.Spec()
	for _, name := range outputs {
		k := s.Architecture.OutputIndex(name)
		if k < 0 {
			return nil
		}
		for i := range s.Features {
			f := &s.Features[i]
			if slices.Contains(s.Architecture.Outputs[k].Ignores, f.Name) {
				continue
			}
			columns = append(columns, m.compiled.Plan.Sources(f.Column)...)
		}
	}
	if plan := m.WindowPlan(); plan.Aggregates() && slices.ContainsFunc(plan.Made(), func(name string) bool { return slices.Contains(columns, name) }) {
		for _, f := range plan.QueryInputColumns() {
			columns = append(columns, f.Name)
		}
	}
	return columns
}

// GraphOutputFields returns an Arrow field for each named output of the model's computation graph. It omits an output whose name is that of
// the standard prediction column, PredictionOutput.
func GraphOutputFields(s *tidemill.Spec) (fields []arrow.Field) {
	for k, o := range s.Architecture.Outputs {
		if o.Name != PredictionOutput {
			fields = append(fields, arrow.Field{Name: o.Name, Type: graphOutputType(s, k), Nullable: true})
		}
	}
	return fields
}

// graphOutputType returns the type of output k. An output with several values per row is a list of fixed size.
func graphOutputType(s *tidemill.Spec, k int) arrow.DataType {
	switch width := s.Architecture.Outputs[k].Width; {
	case width > 1:
		return arrow.FixedSizeListOf(int32(width), arrow.PrimitiveTypes.Float32)
	case k == 0 && s.Label.Offset != 0:
		return arrow.PrimitiveTypes.Float64
	}
	return arrow.PrimitiveTypes.Float32
}

// graphOutput returns output k of the model's graph as an Arrow column. Output 0 is taken from predictions. The other outputs are taken
// from the last batch that s scored. If s is nil, they are null in every row.
func (m *Model) graphOutput(s *Scorer, k, rows int, predictions []float32) arrow.Array {
	t := graphOutputType(m.Spec(), k)
	switch {
	case k == 0:
		return GraphOutputColumn(t, rows, predictions, m.Spec().Label.Offset)
	case s == nil:
		return GraphOutputColumn(t, rows, nil, 0)
	}
	return GraphOutputColumn(t, rows, s.GraphOutput(k), 0)
}

// GraphOutputColumn converts the values of a graph's output to an Arrow column of type t. If t is float64, offset is added to each value.
// The caller releases the result.
//
// A row is null if one of its values is not finite, and all rows are null if values is nil. Each element of a null row is marked as null
// and also holds NaN, so that a client that ignores nulls reads NaN.
func GraphOutputColumn(t arrow.DataType, rows int, values []float32, offset float64) arrow.Array {
	column := array.NewBuilder(memory.DefaultAllocator, t)
	defer column.Release()
	elements, width := column, 1
	lists, isList := column.(*array.FixedSizeListBuilder)
	if isList {
		elements, width = lists.ValueBuilder(), int(t.(*arrow.FixedSizeListType).Len())
	}
	missing, nulls := slices.Repeat([]float32{float32(math.NaN())}, width), make([]bool, width)
	for i := range rows {
		row, valid := missing, nulls
		if values != nil && allFinite(values[i*width:(i+1)*width]) {
			row, valid = values[i*width:(i+1)*width], nil
		}
		if isList {
			lists.Append(valid == nil)
		}
		switch b := elements.(type) {
		case *array.Float32Builder:
			b.AppendValues(row, valid)
		case *array.Float64Builder:
			b.AppendValues([]float64{offset + float64(row[0])}, valid)
		}
	}
	return column.NewArray()
}
