package control

import (
	"cmp"
	"context"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/join"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// The topic that a statement's label join fills may have rows whose label is unknown, and therefore null. Every job on that topic counts
// them in its windows and skips them in training. Its settings come from the other rows.

// findUnknownLabels sets j.unknownLabels.
func (j *inferredJob) findUnknownLabels(ctx context.Context) (err error) {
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
func (j *inferredJob) skipUnknownLabels() {
	if j.unknownLabels != "" {
		j.doc.Change(func(s *tidemill.Spec) { s.Label.Missing = cmp.Or(s.Label.Missing, tidemill.MissingSkip) })
	}
}

// joinWithoutUnknownRows returns the label join that fills the job's topic, if it leaves out rows that the job's windows or dedup must
// count. Otherwise it returns nil.
func (j *placedJob) joinWithoutUnknownRows(ctx context.Context) (*wire.PipeStatus, error) {
	s := j.doc.Spec
	countsThem := func(m tidemill.MemorySpec) bool { return m.Expr == "" && !windowed.DependsOnLabel(s, &m) }
	if j.unknownLabels == "" || (s.Dedup.Column == "" && !slices.ContainsFunc(s.Columns, countsThem)) {
		return nil, nil
	}
	pipes, err := j.svc.listPipes(ctx)
	at := slices.IndexFunc(pipes, func(p wire.PipeStatus) bool { return p.Name == s.Stream.Topic && p.Labels != "" && !p.WritesUnknown })
	if at < 0 {
		return nil, err
	}
	return &pipes[at], err
}

// checkUnknownRowsForWindows refuses windows and dedup on a topic that lacks more than one row in a hundred for want of a label.
func (j *placedJob) checkUnknownRowsForWindows(ctx context.Context) error {
	p, err := j.joinWithoutUnknownRows(ctx)
	if p == nil || j.info.Next.Rows() == 0 { // the rows of a deleted topic are joined anew
		return err
	}
	lacking := p.LeftOut[join.Outage.String()] + p.LeftOut[join.Lost.String()] + p.LeftOut[join.Undated.String()]
	if 100*lacking <= p.Written {
		return nil
	}
	return tidemill.Invalid("the job's windows or dedup must count all rows, and topic %s lacks %d whose label is unknown",
		"submit a statement with the windows and the label join, as a model with a new name", p.Into, lacking)
}

// requestUnknownRows makes the label join write the rows with an unknown label from now on, if the job must count them. It leaves the
// join as it is while a pipe, or a job that does not skip such rows, reads the topic.
func (j *placedJob) requestUnknownRows(ctx context.Context) error {
	p, err := j.joinWithoutUnknownRows(ctx)
	if p == nil || tidemill.JobOver(p.State) {
		return err
	}
	pipes, err := j.svc.listPipes(ctx)
	if err != nil || slices.ContainsFunc(pipes, func(o wire.PipeStatus) bool { return o.Topic == p.Into && !tidemill.JobOver(o.State) }) {
		return err
	}
	all, err := jobrecord.ReadAll(ctx, j.svc.cfg.Records)
	needsLabels := func(a tidemill.Assignment) bool {
		return a.Spec.Stream.Topic == p.Into && !tidemill.JobOver(a.State) && a.Spec.Label.Missing != tidemill.MissingSkip
	}
	if err != nil || slices.ContainsFunc(all, needsLabels) {
		return err
	}
	return j.svc.cfg.Pipes.WriteUnknownLabels(ctx, p.Name)
}

// withLabelRequired returns a spec whose where also excludes the rows with an unknown label.
func (j *inferredJob) withLabelRequired(s *tidemill.Spec) *tidemill.Spec {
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
func (j *placedJob) specFromFirstLabels(ctx context.Context) (*tidemill.Spec, error) {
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
