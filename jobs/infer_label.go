package jobs

import (
	"context"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/job/autospec"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// inferLabelTypeIfMissing infers the label type for a job that lists its features but gives only the label's column. This matters
// if most labels in the topic are neither 0 nor 1, because the default binary label would reject these rows.
func (j *pendingJob) inferLabelTypeIfMissing(ctx context.Context) error {
	doc := j.doc
	l := &doc.Spec.Label
	if doc.Open() || !task.Label.In(doc.Spec) || !autospec.NeedsLabelInference(doc) {
		return nil
	}
	if j.origin != nil {
		if was := j.origin.Spec.Label; was.Column == l.Column {
			doc.Label(was)
		}
		return nil
	}
	return j.inferLabelFromSample(ctx)
}

// inferLabelFromSample samples the topic and infers the label's type and classes, unless its values are just 0 and 1.
func (j *pendingJob) inferLabelFromSample(ctx context.Context) error {
	what, err := autospec.InferLabelType(j.doc, j.info.Schema, func(most int64, f func(arrow.RecordBatch)) error {
		return source.SampleRows(ctx, j.topic, j.info, most, func(_ int, rec arrow.RecordBatch) { f(rec) })
	})
	if what != "" {
		j.addUserNote("the label is inferred to be " + what)
	}
	return err
}
