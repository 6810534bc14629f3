package jobs

import (
	"context"
	"errors"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/autospec"
	"github.com/tidemill/tidemill/internal/feature"
	"github.com/tidemill/tidemill/internal/source"
)

// taskRows is the number of rows sampled to detect a label with values other than 0 and 1.
const taskRows = 20_000

// completeLabel infers the label type for a job that lists its features but gives only the label's column. This matters
// if most labels in the topic are neither 0 nor 1, because the default binary label would reject these rows.
func (j *newJob) completeLabel(ctx context.Context) error {
	doc := j.doc
	l := &doc.Spec.Label
	if doc.Open() || doc.Says("label.type") || len(l.Positive)+len(l.Negative)+len(l.Classes) > 0 || l.AtLeast != nil || doc.Spec.Architecture.Kind == tidemill.Graph {
		return nil
	}
	if j.origin != nil {
		if was := j.origin.Spec.Label; was.Column == l.Column {
			doc.Label(was)
		}
		return nil
	}
	return j.readLabel(ctx)
}

// readLabel samples the topic and infers the label's type and classes, unless its values are just 0 and 1.
func (j *newJob) readLabel(ctx context.Context) error {
	doc, l := j.doc, &j.doc.Spec.Label
	schema := feature.Extend(doc.Spec, j.info.Schema)
	at := schema.FieldIndices(l.Column)
	if len(at) == 0 {
		return nil // Document.Check reports the missing column
	}
	rows, labels := feature.NewRows(doc.Spec, j.info.Schema), autospec.NewLabels(l.Column)
	err := source.Sample(ctx, j.topic, j.info, taskRows, func(_ int, rec arrow.RecordBatch) {
		if rec, err := rows.Of(rec); err == nil {
			labels.Add(rec)
			rec.Release()
		}
	})
	if err != nil || labels.Plain() {
		return err
	}
	completed := tidemill.LabelSpec{Column: l.Column, Missing: l.Missing, Offset: l.Offset}
	what, _, err := autospec.Task(&completed, schema.Field(at[0]), labels)
	if err != nil {
		if in := (*tidemill.InputError)(nil); errors.As(err, &in) {
			in.Place = doc.Place("label")
		}
		return err
	}
	doc.Label(completed)
	j.note("the label is inferred to be " + what)
	return nil
}
