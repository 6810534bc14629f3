package control

import (
	"context"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/job/autospec"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// continuesOriginLabel reports whether the job starts from a snapshot with the same label column, and its file asks for
// no other type of label.
func (j *inferredJob) continuesOriginLabel() bool {
	if j.origin == nil || !task.Label.In(j.doc.Spec) {
		return false
	}
	was, l := &j.origin.Spec.Label, &j.writtenLabel
	switch {
	case was.Column != l.Column:
		return false
	case j.doc.Says("label.type"):
		return was.Type == l.Type
	case len(l.Classes) > 0:
		return was.Type == tidemill.Multiclass
	}
	return !definesPositives(l) || was.Type == tidemill.Binary
}

// definesPositives reports whether a label says which of its values are positive.
func definesPositives(l *tidemill.LabelSpec) bool {
	return len(l.Positive)+len(l.Negative) > 0 || l.AtLeast != nil
}

// inheritOriginLabel copies the label's type, values and offset from the snapshot of a warm start, if the job file omits
// them. Inferring them again could give another result, because the topic has changed.
func (j *inferredJob) inheritOriginLabel(context.Context) error {
	if !j.continuesOriginLabel() {
		return nil
	}
	was, l := &j.origin.Spec.Label, j.doc.Spec.Label
	l.Type = was.Type
	if !definesPositives(&l) && len(l.Classes) == 0 {
		l.Positive, l.Negative, l.AtLeast, l.Classes = was.Positive, was.Negative, was.AtLeast, was.Classes
	}
	if !j.doc.Says("label.offset") {
		l.Offset = was.Offset
	}
	j.doc.Label(l)
	return nil
}

// inferLabelTypeIfMissing infers the label type for a job that lists its features but gives only the label's column. This matters
// if most labels in the topic are neither 0 nor 1, because the default binary label would reject these rows.
func (j *inferredJob) inferLabelTypeIfMissing(ctx context.Context) error {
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
func (j *inferredJob) inferLabelFromSample(ctx context.Context) error {
	what, err := autospec.InferLabelType(j.doc, j.info.Schema, func(most int64, f func(arrow.RecordBatch)) error {
		return j.sampleEachPartition(ctx, most, f)
	})
	if what != "" {
		j.addUserNote("the label is inferred to be " + what)
	}
	return err
}
