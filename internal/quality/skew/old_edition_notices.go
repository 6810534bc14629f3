package skew

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/input/route"
	"github.com/tidemill/tidemill/internal/input/updates"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/rules/edition"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/text/errtext"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// MayHaveOldEditionNotices reports whether OldEditionNotices can find anything for a job. It does not read the topic.
func MayHaveOldEditionNotices(s *tidemill.Spec) bool {
	return !edition.EmptyIsNull.In(s.Rules) && (len(s.Columns) > 0 || s.Time.Zone != "")
}

// OldEditionNotices returns a notice for each difference between training and requests that a job keeps because of its edition.
// pipes are those of the cluster.
func OldEditionNotices(ctx context.Context, stream source.Stream, job string, s *tidemill.Spec, pipes []wire.PipeStatus) ([]wire.Notice, error) {
	if !MayHaveOldEditionNotices(s) {
		return nil, nil
	}
	l, err := follow.Open(ctx, stream, s)
	if err != nil {
		return nil, err
	}
	defer l.Topic.Close()
	f := &oldEditionChecker{spec: s, log: l, stream: stream, pipes: pipes}
	for _, check := range []func(context.Context) error{f.checkLabelSourceWindows, f.checkTiedTimes, f.checkRowUpdates, f.checkEmptyTexts, f.checkUnfollowedPipes, f.checkLocalTimes} {
		if err := check(ctx); err != nil {
			return nil, err
		}
	}
	steps := fmt.Sprintf(". The job has rules: %d. To correct this and keep its weights: tidemill job %s --yaml > job.yaml; set rules: %d in that file; "+
		"tidemill job %[2]s finish; tidemill job %[2]s savepoint upgrade; tidemill submit job.yaml --from upgrade", s.Rules, job, edition.EmptyIsNull.Since())
	for i := range f.found {
		f.found[i].What += steps
	}
	return f.found, nil
}

// oldEditionChecker is the state of OldEditionNotices.
type oldEditionChecker struct {
	spec   *tidemill.Spec
	log    *follow.JobTopic
	stream source.Stream
	pipes  []wire.PipeStatus
	found  []wire.Notice
}

func (f *oldEditionChecker) addNotice(column, format string, args ...any) {
	f.found = append(f.found, wire.Notice{Kind: wire.NoticeEdition, Column: column, What: fmt.Sprintf(format, args...)})
}

// specWithNewestEdition returns the job's spec with the newest edition.
func (f *oldEditionChecker) specWithNewestEdition() *tidemill.Spec {
	s := *f.spec
	s.Rules = tidemill.RulesNow
	return &s
}

func (f *oldEditionChecker) checkLabelSourceWindows(context.Context) error {
	for i := range f.spec.Columns {
		if m := &f.spec.Columns[i]; m.Expr == "" && windowed.ReadsLabelSource(f.specWithNewestEdition(), m) {
			f.addNotice(m.Name, "column %q reads a column that the label is computed from, so in training it holds the row's own value, which no request has", m.Name)
		}
	}
	return nil
}

// minTied is the share of rows with the key and time of an earlier row from which ties are reported.
const minTied = 0.02

func (f *oldEditionChecker) checkTiedTimes(ctx context.Context) error {
	s := f.spec
	if !s.Label.Delay.IsZero() || !feature.SchemaWithComputedColumns(s, f.log.Info.Schema).HasField(s.Time.Column) {
		return nil
	}
	clock := feature.NewEventTimeReader(s, f.log.Info.Schema)
	for i := range s.Columns {
		m := &s.Columns[i]
		if m.Expr != "" || !windowed.DependsOnLabel(s, m) {
			continue
		}
		ids, rows, tied := &rowIdentityAssigner{columns: m.By, timed: true, seen: map[uint64]int{}}, 0, 0
		err := scanNewestRows(ctx, f.log, s, func(batch arrow.RecordBatch) {
			for _, id := range ids.identifyNextRows(batch, clock.Times(nil, batch)) {
				rows++
				tied += min(1, id.earlier)
			}
		})
		if err != nil {
			return err
		}
		if rows >= minCompared && float64(tied) >= minTied*float64(rows) {
			f.addNotice(m.Name, "in training, column %q holds the labels of rows with the same key and time, which no request has (%s of the newest rows)", m.Name, FormatPercent(float64(tied)/float64(rows)))
			return nil
		}
	}
	return nil
}

func (f *oldEditionChecker) checkRowUpdates(ctx context.Context) error {
	if !f.spec.Remembers() || f.spec.Time.Column == "" {
		return nil
	}
	u, _, err := updates.InferSettings(f.specWithNewestEdition(), f.log.Info.Schema, updates.TopicSampler(ctx, f.log.Topic, f.log.Info))
	if len(u.ID) > 0 {
		name := f.spec.Columns[slices.IndexFunc(f.spec.Columns, func(m tidemill.MemorySpec) bool { return m.Expr == "" })].Name
		f.addNotice(name, "an update brings a row's label, so windows such as column %q do not count each value of %q once, at its first record", name, u.ID[0])
	}
	return err
}

func (f *oldEditionChecker) checkEmptyTexts(ctx context.Context) error {
	s, schema := f.spec, f.log.Info.Schema
	readers := map[string]string{} // a computed column that reads each text column
	for i := range s.Columns {
		m := &s.Columns[i]
		for _, name := range slices.Concat(expr.ReferencedColumns(m.Expr), windowed.InputColumns(s, m, schema)) {
			if found, _ := schema.FieldsByName(name); len(found) > 0 && feature.IsText(found[0].Type) && m.Name != s.Label.Column && name != s.Label.Column {
				readers[name] = cmp.Or(readers[name], m.Name)
			}
		}
	}
	if len(readers) == 0 {
		return nil
	}
	return scanNewestRows(ctx, f.log, s, func(rows arrow.RecordBatch) {
		for i, col := range rows.Columns() {
			if name := rows.ColumnName(i); readers[name] != "" && Values(col) < col.Len() {
				f.addNotice(readers[name], "column %q tells an empty text in %q from a missing one, but files store both as missing, and requests keep them apart", readers[name], name)
				delete(readers, name)
			}
		}
	})
}

func (f *oldEditionChecker) checkUnfollowedPipes(context.Context) error {
	_, err := route.FindPipes(f.spec, f.log.Info.Schema, f.pipes)
	if err = cmp.Or(err, route.CheckNoLabelLeak(f.spec, f.pipes)); err != nil && len(f.spec.Stream.Pipes) == 0 {
		f.addNotice("", "requests get other windows than training: %s", errtext.StripErrorKinds(err.Error()))
	}
	return nil
}

func (f *oldEditionChecker) checkLocalTimes(ctx context.Context) error {
	s := f.spec
	field, _ := f.log.Info.Schema.FieldsByName(s.Time.Column)
	if s.Time.Zone == "" || s.Stream.Kafka == nil || len(field) == 0 || zone.IsLocalTimeColumn(field[0]) {
		return nil
	}
	k, _, err := source.CompleteJobKafkaSpec(ctx, f.stream, f.specWithNewestEdition())
	if err != nil || k == nil {
		return ctx.Err() // a sample that the newest edition refuses shows no zones
	}
	for _, c := range k.Schema {
		if c.Zone != "" {
			f.addNotice(c.Name, "the times in column %q have no offset, and are read as UTC although time.zone is %s", c.Name, s.Time.Zone)
		}
	}
	return nil
}
