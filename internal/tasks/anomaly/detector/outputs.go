package detector

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/model/incident"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// Output implements predict.OutputStepper.
func (s *Stepper) Output(name string, plan *feature.Plan, rows arrow.RecordBatch) (arrow.Array, error) {
	field, err := task.Output(s.model.spec, name)
	if err != nil {
		return nil, err
	}
	b := array.NewBuilder(memory.DefaultAllocator, field.Type)
	defer b.Release()
	scores := s.Scores()[:rows.NumRows()]
	switch name {
	case task.TailOutput:
		b.(*array.Float64Builder).AppendValues(s.tailProbabilities[:len(scores)], nil)
	case task.AlertOutput:
		for i := range scores {
			b.(*array.BooleanBuilder).Append(s.IsAlert(i))
		}
	case task.WhyOutput:
		e, err := s.Explain(plan, rows)
		if err != nil {
			return nil, err
		}
		defer e.Release()
		var text []byte
		for i := range scores {
			text = e.AppendReasonsJSON(text[:0], i)
			b.(*array.StringBuilder).BinaryBuilder.Append(text)
		}
	default:
		for i := range scores {
			AppendIncidentOutput(b, name, s.Incident(i))
		}
	}
	return b.NewArray(), nil
}

// AppendIncidentOutput appends one of the outputs that describe a row's incident to a builder of that output's type.
func AppendIncidentOutput(b array.Builder, name string, in incident.Status) {
	switch {
	case name == task.IncidentOutput && in.ID != "":
		b.(*array.StringBuilder).Append(in.ID)
	case name == task.IncidentStartOutput && !in.Start.IsZero():
		b.(*array.TimestampBuilder).Append(arrow.Timestamp(in.Start.UnixMilli()))
	case name == task.IncidentRowsOutput && in.Rows > 0:
		b.(*array.Int64Builder).Append(in.Rows)
	case name == task.IncidentUsualRowsOutput && in.UsualRows > 0:
		b.(*array.Int64Builder).Append(in.UsualRows)
	default:
		b.AppendNull()
	}
}

// Contributions implements predict.ContributionStepper.
func (s *Stepper) Contributions(rows int) (columns []string, values []float64) {
	features := termFeatures(s.model.spec)
	columnOf := make([]int, len(features))
	for j := range features {
		name := ReasonColumn(&features[j])
		if !slices.Contains(columns, name) {
			columns = append(columns, name)
		}
		columnOf[j] = slices.Index(columns, name)
	}
	values = make([]float64, rows*len(columns))
	for i := range rows {
		for j, term := range s.FeatureContributions(i) {
			values[i*len(columns)+columnOf[j]] += term.Score
		}
	}
	return columns, values
}
