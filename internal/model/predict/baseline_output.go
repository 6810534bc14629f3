package predict

import (
	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// BaselineOutput is the named output with the prediction of the baseline that the model's task supplies. It includes the
// label's offset.
const BaselineOutput = "baseline_prediction"

// baselineOutputType is OutputType for BaselineOutput.
func baselineOutputType(s *tidemill.Spec) (arrow.DataType, error) {
	if !task.HasOwnBaseline(s) {
		return nil, tidemill.Invalid("model %s has no output %s, because its baseline is a constant", "leave it out", s.Model, BaselineOutput)
	}
	return arrow.PrimitiveTypes.Float64, nil
}

// baselineOutput computes BaselineOutput. s is the Scorer of the model or of its baseline. The caller releases the result.
func (s *Scorer) baselineOutput(rows arrow.RecordBatch) (arrow.Array, error) {
	if !s.isBaseline {
		s = s.Baseline()
	}
	predictions, err := s.Predict(nil, rows)
	if err != nil {
		return nil, err
	}
	b := array.NewFloat64Builder(memory.DefaultAllocator)
	defer b.Release()
	for _, p := range predictions {
		b.Append(float64(p) + s.m.Spec().Label.Offset)
	}
	return b.NewArray(), nil
}
