package mixture

import (
	"strconv"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// Output implements predict.OutputStepper.
func (s *Stepper) Output(name string, _ *feature.Plan, rows arrow.RecordBatch) (arrow.Array, error) {
	field, err := task.Output(s.model.spec, name)
	if err != nil {
		return nil, err
	}
	b := array.NewBuilder(memory.DefaultAllocator, field.Type)
	defer b.Release()
	n := int(rows.NumRows())
	lists, isList := b.(*array.ListBuilder)
	if !isList {
		size := s.state.catalogueSize()
		for range n {
			b.(*array.Int64Builder).Append(size)
		}
		return b.NewArray(), nil
	}

	from := s
	if name == task.BaselineItemsOutput && !s.isBaseline && n > 0 {
		from = s.NewBaseline().(*Stepper)
		from.beginBatch(s.batchInputs, nil, nil)
	}
	for i := range n {
		lists.Append(true)
		for _, item := range from.rank(i) {
			if err := from.appendValue(lists.ValueBuilder(), name, &item); err != nil {
				return nil, err
			}
		}
		if from.err != nil {
			return nil, from.err
		}
	}
	return b.NewArray(), nil
}

// appendValue appends one value of a recommended item to b. The name of the output selects the value: the item's probability, the reason
// for recommending it, or by default its name.
func (s *Stepper) appendValue(b array.Builder, output string, item *recommendation) error {
	switch output {
	case task.ProbabilitiesOutput:
		b.(*array.Float32Builder).Append(float32(item.probability))
	case task.WhyOutput:
		b.(*array.StringBuilder).Append(s.describe(item))
	default:
		if texts, ok := b.(*array.StringBuilder); ok {
			texts.BinaryBuilder.Append(item.name)
		} else if b.AppendValueFromString(string(item.name)) != nil {
			return tidemill.Invalid("model %s returns integers, and has learned the item %s", "submit its job again, since the type of the column has changed",
				s.model.spec.Model, strconv.Quote(string(item.name)))
		}
	}
	return nil
}

// describe returns the text that tells a user why an item is recommended.
func (s *Stepper) describe(item *recommendation) string {
	why := "popular"
	switch item.reason {
	case seenBefore:
		why = "seen before"
	case followsItem:
		why = "follows " + string(s.batch.historyColumn.name(int(item.reasonItemIndex)))
	}
	if item.historyLimitForWarning != "" {
		why += "; may be a repeat, because the history was cut to " + item.historyLimitForWarning
	}
	return why
}
