package evaluator

import (
	"cmp"
	"context"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/input/windowed"
)

// withColumnAlias returns t with a copy of column under a second name. It returns t unchanged if that name is taken or the column
// is missing.
func withColumnAlias(t rowset.Set, column, name string) rowset.Set {
	at := t.Schema.FieldIndices(column)
	if len(at) == 0 || t.Schema.HasField(name) {
		return t
	}
	field := t.Schema.Field(at[0])
	field.Name = name
	schema := arrow.NewSchema(append(t.Schema.Fields(), field), nil)
	return t.Map(schema, func(batch arrow.RecordBatch) (arrow.RecordBatch, error) {
		return array.NewRecordBatch(schema, append(slices.Clone(batch.Columns()), batch.Column(at[0])), batch.NumRows()), nil
	})
}

// Prepare is rowset.Prepare for the replayed job. The windows of the table continue those of the topic's earlier rows, and its times are
// written as in the topic. Unless it fails, the caller calls done after the last scan.
func (r *Replay) Prepare(ctx context.Context, t rowset.Set, o rowset.Options) (_ *rowset.Prepared, done func(), err error) {
	var own *OpenedTopic
	done, o.Report = func() {}, &r.Report
	if !o.OnlyPipe && rowset.LacksWindows(r.Spec, t.Schema) {
		err = r.NoStream
		if r.Stream != nil {
			own, err = r.OpenTopic(ctx, r.Spec.Stream.Topic)
		}
		schema := cmp.Or(r.Schema, t.Schema)
		switch {
		case own != nil:
			schema, done = own.Info.Schema, func() { own.Topic.Close() }
			o.History = &rowset.History{Topic: r.Table(own), Windows: func(ctx context.Context, plan *windowed.Plan, table rowset.Set) (*windowed.Pages, error) {
				return r.windowsBefore(ctx, own, plan, table)
			}}
			o.History.Topic.Schema = r.jobSchema(own)
		case ctx.Err() != nil:
			return nil, nil, ctx.Err()
		default:
			r.AddNote("windows start empty at the first row of %s, because topic %s cannot be read: %v", t.Name, r.Spec.Stream.Topic, err)
		}
		t = withTopicTimeFormat(t, r.Spec, schema)
	}
	p, err := rowset.Prepare(ctx, r.Spec, t, o)
	if err != nil {
		done()
		return nil, nil, err
	}
	return p, done, nil
}

// windowsBefore implements rowset.History.Windows. own is the job's topic.
func (r *Replay) windowsBefore(ctx context.Context, own *OpenedTopic, plan *windowed.Plan, table rowset.Set) (*windowed.Pages, error) {
	if plan.Longest() == 0 { // without times there is no way to find the topic rows that precede the table
		r.AddNote("windows that are measured in rows start empty at the first row of %s", table.Name)
		return nil, nil
	}
	// The earlier rows come from the topic in stream.follow, because the job's own topic gets a row only once its label is known. Windows
	// over the label read the job's own topic all the same.
	backfills := []*windowBackfill{newWindowBackfill(r, own, plan, table.Schema)}
	if follow.HasSeparateEventTopic(r.Spec) {
		l, err := follow.OpenEventTopic(ctx, r.Stream, nil, r.Spec)
		if err != nil {
			return nil, err
		}
		defer l.Topic.Close()
		if plan.LabelColumns() == nil {
			backfills = nil
		}
		backfills = slices.Insert(backfills, 0, newWindowBackfill(r, &OpenedTopic{l}, plan, table.Schema))
	}
	var times []int64
	err := table.Scan(ctx, func(batch arrow.RecordBatch) error {
		times = plan.Times(times, batch)
		for i, ms := range times {
			for _, b := range backfills {
				b.excludeTableRow(batch, i, ms)
			}
		}
		return nil
	})
	if err != nil || backfills[0].first == feature.NoTime {
		return nil, err
	}
	pages, err := backfills[0].aggregatesBefore(ctx)
	if err != nil || len(backfills) == 1 {
		return pages, err
	}
	labels, err := backfills[1].aggregatesBefore(ctx)
	if err == nil {
		plan.TakeLabels(pages, labels)
	}
	return pages, err
}
