package jobs

import (
	"cmp"
	"context"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// The topic that a statement's label join fills may have rows whose label is unknown, and therefore null. Every job on that topic counts
// them in its windows and skips them in training. Its settings come from the other rows.

// findUnknownLabels sets j.unknownLabels.
func (j *pendingJob) findUnknownLabels(ctx context.Context) (err error) {
	s, implied := j.doc.Spec, j.join
	if !task.Label.In(s) || !isPipeOfStatement(s.Stream.Topic) {
		return nil
	}
	if implied.delay.IsZero() {
		implied, err = j.svc.labelDelayOfTopic(ctx, &s.Stream)
	}
	if !implied.delay.IsZero() {
		j.unknownLabels = j.topicColumn(s.Label.Column)
	}
	return err
}

// skipUnknownLabels makes the job skip the rows without a label, so that they are no bad rows.
func (j *pendingJob) skipUnknownLabels(context.Context) error {
	if j.unknownLabels != "" {
		j.doc.Change(func(s *tidemill.Spec) { s.Label.Missing = cmp.Or(s.Label.Missing, tidemill.MissingSkip) })
	}
	return nil
}

// withLabelRequired returns a spec whose where also excludes the rows with an unknown label.
func (j *pendingJob) withLabelRequired(s *tidemill.Spec) *tidemill.Spec {
	if j.unknownLabels == "" {
		return s
	}
	with := *s
	with.Where = expr.QuoteIdentifier(j.unknownLabels) + " IS NOT NULL"
	if s.Where != "" {
		with.Where += " AND (" + s.Where + "\n)" // the condition may end with a comment
	}
	return &with
}

// specFromFirstLabels returns the job's spec with start offsets that lie after the rows before the first known labels.
func (j *pendingJob) specFromFirstLabels(ctx context.Context) (*tidemill.Spec, error) {
	if j.unknownLabels == "" {
		return j.doc.Spec, nil
	}
	s := *j.doc.Spec
	s.Stream.Offsets = slices.Clone(s.Stream.Offsets)
	for p, first := range s.Stream.Offsets[:min(len(s.Stream.Offsets), j.info.Partitions)] {
		for b, err := range source.Scan(ctx, j.topic, p, tidemill.Range{First: max(first, j.info.First[p]), Next: j.info.Next[p]}, 4096) {
			if err != nil {
				return nil, err
			}
			labels, row := b.Rows.Column(b.Rows.Schema().FieldIndices(j.unknownLabels)[0]), 0
			for ; row < labels.Len() && labels.IsNull(row); row++ {
				s.Stream.Offsets[p] = b.Offset(row) + 1
			}
			if row < labels.Len() {
				break
			}
		}
	}
	return &s, nil
}
