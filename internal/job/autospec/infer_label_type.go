package autospec

import (
	"errors"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/job/spec"
)

// taskRows is the number of rows sampled to detect a label with values other than 0 and 1.
const taskRows = 20_000

// NeedsLabelInference reports whether a job file gives only the label's column, and leaves its type to be inferred.
func NeedsLabelInference(doc *spec.Document) bool {
	l := &doc.Spec.Label
	return !doc.Says("label.type") && !spec.SeriesImplyRegression(doc.Spec) && len(l.Positive)+len(l.Negative)+len(l.Classes) == 0 && l.AtLeast == nil && doc.Spec.Architecture.Kind != tidemill.Graph
}

// InferLabelType infers the label's type and classes from a sample of the job's rows, and sets them in doc. It returns a
// description of the task, or "" if the label's values are just 0 and 1. The callback sample must call f with at most
// the given number of rows.
func InferLabelType(doc *spec.Document, topic *arrow.Schema, sample func(most int64, f func(arrow.RecordBatch)) error) (string, error) {
	l := &doc.Spec.Label
	schema := feature.SchemaWithComputedColumns(doc.Spec, topic)
	at := schema.FieldIndices(l.Column)
	if len(at) == 0 {
		return "", nil // Document.Check reports the missing column
	}
	rows, labels := feature.NewRows(doc.Spec, topic), NewLabelCounts(l.Column)
	err := sample(taskRows, func(rec arrow.RecordBatch) {
		if rec, err := rows.FilterAndCompute(rec); err == nil {
			labels.Add(rec)
			rec.Release()
		}
	})
	if err != nil || labels.AreMostlyBoolean() {
		return "", err
	}
	completed := tidemill.LabelSpec{Column: l.Column, Missing: l.Missing, Offset: l.Offset}
	what, _, err := InferTask(&completed, schema.Field(at[0]), labels)
	if err != nil {
		if in := (*tidemill.InputError)(nil); errors.As(err, &in) {
			in.Place = doc.Place("label")
		}
		return "", err
	}
	doc.Label(completed)
	return what, nil
}
