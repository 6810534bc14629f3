package rowset

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/join"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/colname"
)

const (
	// transactionWait is how long a join waits for the open transactions of its label topic. Kafka aborts one after a minute by default.
	transactionWait = 75 * time.Second
	labelBatchRows  = 4096
)

// A LabelJoin describes how the rows of a Set get their label from another Set.
type LabelJoin struct {
	Column          string // name of the label column
	Key, Time       string // columns of the labels
	RowKey, RowTime string // columns of the rows
	Window          join.Window
	Query           join.Query
	Silence, Slack  time.Duration // labels.silence and time.max_out_of_order
	// Topic, unless nil, is the topic that holds the labels. It is read in place of their Set, which does not show the records that have
	// expired, cannot be read or lie behind an open transaction.
	Topic source.Topic
}

// LabelCounts counts what a label join could not use, under the names that a pipe has for the reasons.
type LabelCounts struct {
	LeftOut map[string]int64 // rows whose label is unknown
	Unused  map[string]int64 // labels without effect
}

// Labelled is the result of a label join. The label is the last column.
type Labelled struct {
	Set       // all rows, in their order; the label is null where it is unknown
	Known Set // only the rows whose label is known
	LabelCounts
	// Verdicts returns the join's verdict on each row of a batch, with or without the label column.
	Verdicts func(arrow.RecordBatch) ([]join.EventVerdict, error)
}

// A labeller holds all labels of a LabelJoin in memory.
type labeller struct {
	LabelJoin
	join  *join.Join
	keys  join.KeyCheck
	feed  join.Feed
	now   int64
	names []string // columns of the result, except for the label
}

// WithLabels labels the rows as a pipe with an end does, whatever their order. The label replaces a column of its name. It returns an
// input error if there are no labels, or if they fail to name the rows.
func (s Set) WithLabels(ctx context.Context, labels Set, j LabelJoin) (Labelled, error) {
	l := &labeller{LabelJoin: j, now: time.Now().UnixMilli()}
	if err := l.findColumns(s, labels); err != nil {
		return Labelled{}, err
	}
	pipe := tidemill.Spec{Time: tidemill.TimeSpec{Column: l.RowTime, Zone: j.Query.Zone}}
	if _, err := feature.SettleTimeNumbers(&pipe, s.Schema, s.Sampler(ctx)); err != nil {
		return Labelled{}, err
	}
	times := feature.TimeRuleOf(pipe.Time, j.Query.Former)
	if j.Query.Former.NoLocalTimes {
		times.Zone = nil
	}
	l.join = join.New(join.Config{Window: j.Window, Times: times, Slack: j.Slack.Milliseconds(), Silence: j.Silence.Milliseconds(), Function: j.Query.Function, Bounded: true})
	l.keys = join.KeyCheck{Window: j.Window, Labels: fmt.Sprintf("column %q of %s", l.Key, labels.Name), Events: fmt.Sprintf("column %q of %s", l.RowKey, s.Name)}
	l.feed = join.Feed{Join: l.join, Keys: &l.keys, Query: &l.Query, Key: l.Key, Time: l.Time}
	if err := l.read(ctx, s, labels); err != nil {
		return Labelled{}, err
	}
	out := Labelled{Verdicts: l.verdicts, LabelCounts: LabelCounts{LeftOut: map[string]int64{}}}
	err := s.Scan(ctx, func(batch arrow.RecordBatch) error {
		key, times, err := l.join.KeysAndTimes(batch, l.RowKey, l.RowTime)
		if err != nil {
			return err
		}
		verdicts, _, err := l.join.Decide(key, times)
		for _, v := range verdicts {
			if v != join.Write {
				out.LeftOut[v.String()]++
			}
		}
		return cmp.Or(err, l.keys.AddEvents(key, times))
	})
	if err == nil {
		err = l.feed.Check()
	}
	out.Unused = l.join.UnusedLabels(true)

	fields := slices.DeleteFunc(s.Schema.Fields(), func(f arrow.Field) bool { return f.Name == j.Column })
	for _, f := range fields {
		l.names = append(l.names, f.Name)
	}
	schema := arrow.NewSchema(append(fields, arrow.Field{Name: j.Column, Type: j.Query.Function.Type(), Nullable: true}), nil)
	out.Set = s.Map(schema, l.label)
	out.Known = Set{s.Name, schema, func(ctx context.Context, f Visitor) error {
		return out.Scan(ctx, func(batch arrow.RecordBatch) error { return l.visitKnown(batch, f) })
	}}
	return out, err
}

// findColumns gives the four columns the spelling of their schemas, and checks that the keys can be compared.
func (l *labeller) findColumns(events, labels Set) error {
	var types [4]expr.Type
	for i, name := range []*string{&l.Key, &l.RowKey, &l.Time, &l.RowTime} {
		in := []Set{labels, events}[i%2]
		f, ok := colname.Field(in.Schema, *name)
		if !ok {
			return tidemill.Invalid("%s has no column %q", "it has "+strings.Join(colname.ListFromSchema(in.Schema), ", "), in.Name, *name)
		}
		*name = f.Name
		types[i], _ = expr.TypeOf(f.Type)
	}
	if types[0] != types[1] {
		return tidemill.Invalid("column %q of %s is %s, and column %q of %s is %s, so no label would be found", "give both the same type",
			l.Key, labels.Name, types[0], l.RowKey, events.Name, types[1])
	}
	return join.CheckSelfMatch(l.Window, &l.Query, l.Key == l.RowKey && l.Time == l.RowTime)
}

// read passes the first and last times of the events, and then all labels, to the join.
func (l *labeller) read(ctx context.Context, events, labels Set) error {
	var first, last []int64
	err := events.Scan(ctx, func(batch arrow.RecordBatch) error {
		_, times, err := l.join.KeysAndTimes(batch, l.RowKey, l.RowTime)
		times = slices.DeleteFunc(times, func(t int64) bool { return t == join.NoTime })
		first, last = append(first, times...), append(last, times...)
		slices.Sort(first)
		slices.Sort(last)
		first, last = first[:min(len(first), join.ClockRows)], last[max(0, len(last)-join.LastEventsOfBounded):]
		return err
	})
	if err != nil {
		return err
	}
	l.join.BeginWith(first)
	l.join.AddLatestEventTimes(0, last)
	var n int64
	add := func(p int, b tidemill.Batch) error {
		n += b.Rows.NumRows()
		_, err := l.feed.Add(p, b, l.now)
		return err
	}
	if l.Topic != nil {
		err = l.scanTopic(ctx, add)
	} else {
		err = labels.Scan(ctx, func(batch arrow.RecordBatch) error { return add(0, tidemill.Batch{Rows: batch}) })
	}
	if err == nil && n == 0 {
		return tidemill.Invalid("%s has no rows, so every label would be false", "name the labels in --labels", labels.Name)
	}
	l.join.Advance(l.now)
	return err
}

// scanTopic calls add with all records of the label topic, and tells the join which partitions have lost their first ones.
func (l *labeller) scanTopic(ctx context.Context, add func(p int, b tidemill.Batch) error) error {
	limited, cancel := context.WithTimeout(ctx, transactionWait)
	defer cancel()
	waited := false
	info, err := source.AwaitCommitted(limited, l.Topic, func() { waited = true })
	if err != nil && waited && ctx.Err() == nil {
		return fmt.Errorf("a producer has left a transaction open in the label topic, and labels may be behind it; try again when it has ended: %w", tidemill.ErrUnavailable)
	} else if err != nil {
		return err
	}
	for p, first := range info.First {
		if first > 0 {
			l.join.LoseLabels(p, l.now)
		}
		for b, err := range source.Scan(ctx, l.Topic, p, tidemill.Range{First: first, Next: info.Next[p]}, labelBatchRows) {
			if err == nil {
				err = add(p, b)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// decide returns the verdict and the label of each row.
func (l *labeller) decide(batch arrow.RecordBatch) ([]join.EventVerdict, []float64, error) {
	key, times, err := l.join.KeysAndTimes(batch, l.RowKey, l.RowTime)
	if err != nil {
		return nil, nil, err
	}
	return l.join.Decide(key, times)
}

func (l *labeller) verdicts(batch arrow.RecordBatch) ([]join.EventVerdict, error) {
	verdicts, _, err := l.decide(batch)
	return verdicts, err
}

// label returns the batch with its label column.
func (l *labeller) label(batch arrow.RecordBatch) (arrow.RecordBatch, error) {
	verdicts, results, err := l.decide(batch)
	if err != nil {
		return nil, err
	}
	label := l.Query.Column(results, verdicts)
	defer label.Release()
	var fields []arrow.Field
	var columns []arrow.Array
	for _, name := range l.names { // joined columns may come in another order
		at := batch.Schema().FieldIndices(name)[0]
		fields, columns = append(fields, batch.Schema().Field(at)), append(columns, batch.Column(at))
	}
	schema := arrow.NewSchema(append(fields, arrow.Field{Name: l.Column, Type: label.DataType(), Nullable: true}), nil)
	return array.NewRecordBatch(schema, append(columns, label), batch.NumRows()), nil
}

// visitKnown calls f with the rows of batch whose label is known, if there are any.
func (l *labeller) visitKnown(batch arrow.RecordBatch, f Visitor) error {
	verdicts, err := l.verdicts(batch)
	var known []int
	for i, v := range verdicts {
		if v == join.Write {
			known = append(known, i)
		}
	}
	if err != nil || len(known) == 0 {
		return err
	}
	if len(known) < len(verdicts) {
		if batch, err = rows.TakeByIndex(batch, known, memory.DefaultAllocator); err != nil {
			return err
		}
		defer batch.Release()
	}
	return f(batch)
}
