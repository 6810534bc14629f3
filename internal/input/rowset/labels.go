package rowset

import (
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
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/colname"
)

// A LabelJoin describes how the rows of a Set get their label from another Set.
type LabelJoin struct {
	Column          string // name of the label column
	Key, Time       string // columns of the labels
	RowKey, RowTime string // columns of the rows
	Window          join.Window
	Query           join.Query
	Silence, Slack  time.Duration // labels.silence and time.max_out_of_order
	Trimmed         bool          // whether the labels come from a topic whose first records have expired
}

// LabelCounts counts what a label join could not use, under the names that a pipe has for the reasons.
type LabelCounts struct {
	LeftOut map[string]int64 // rows whose label is unknown
	Unused  map[string]int64 // labels without effect
}

// Labelled is the result of a label join. The label is the last column.
type Labelled struct {
	Set       // all rows, in their order; the label is null where it is unknown
	Known Set // only the rows that a pipe would write
	LabelCounts
	// Unknown reports for each row of a batch, with or without the label column, whether a pipe would leave it out.
	Unknown func(arrow.RecordBatch) ([]bool, error)
}

// A labeller holds all labels of a LabelJoin in memory.
type labeller struct {
	LabelJoin
	join  *join.Join
	keys  join.KeyCheck
	times feature.TimeRule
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
	if l.times = feature.TimeRuleOf(pipe.Time, j.Query.Former); j.Query.Former.NoLocalTimes {
		l.times.Zone = nil
	}
	l.join = join.New(join.Config{Window: j.Window, Times: l.times, Slack: j.Slack.Milliseconds(), Silence: j.Silence.Milliseconds(), Function: j.Query.Function, Bounded: true})
	l.keys = join.KeyCheck{Window: j.Window, Labels: fmt.Sprintf("column %q of %s", l.Key, labels.Name), Events: fmt.Sprintf("column %q of %s", l.RowKey, s.Name)}
	if err := l.read(ctx, s, labels); err != nil {
		return Labelled{}, err
	}
	out := Labelled{Unknown: l.unknown, LabelCounts: LabelCounts{LeftOut: map[string]int64{}}}
	err := s.Scan(ctx, func(batch arrow.RecordBatch) error {
		verdicts, _, err := l.decide(batch)
		for _, v := range verdicts {
			if v != join.Write {
				out.LeftOut[v.String()]++
			}
		}
		return err
	})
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

func (l *labeller) keysAndTimes(batch arrow.RecordBatch, key, time string) (arrow.Array, []int64) {
	return batch.Column(batch.Schema().FieldIndices(key)[0]), l.times.NamedColumn(batch, time)
}

// read passes all labels, and the keys and times of the events, to the join and to the check of the keys.
func (l *labeller) read(ctx context.Context, events, labels Set) error {
	if l.Trimmed {
		l.join.LoseLabels(0, l.now)
	}
	var all []join.Label
	reader := join.Readers{Query: &l.Query}
	err := labels.Scan(ctx, func(batch arrow.RecordBatch) error {
		key, times := l.keysAndTimes(batch, l.Key, l.Time)
		some, err := reader.Labels(batch, key, times)
		l.keys.AddLabels(key, some)
		all = append(all, some...)
		return err
	})
	if err != nil {
		return err
	}
	if len(all) == 0 {
		return tidemill.Invalid("%s has no rows, so every label would be false", "name the labels in --labels", labels.Name)
	}
	var first, last []int64
	err = events.Scan(ctx, func(batch arrow.RecordBatch) error {
		key, times := l.keysAndTimes(batch, l.RowKey, l.RowTime)
		timed := slices.DeleteFunc(slices.Clone(times), func(t int64) bool { return t == join.NoTime })
		first, last = append(first, timed...), append(last, timed...)
		slices.Sort(first)
		slices.Sort(last)
		first, last = first[:min(len(first), join.ClockRows)], last[max(0, len(last)-join.LastEventsOfBounded):]
		return l.keys.AddEvents(key, times)
	})
	switch {
	case err != nil:
		return err
	case !slices.ContainsFunc(all, func(l join.Label) bool { return l.Time != join.NoTime }):
		return tidemill.Invalid("column %q of %s has no readable time", "the label join needs the time of each row and label", l.Time, labels.Name)
	}
	l.join.BeginWith(first)
	l.join.AddLatestEventTimes(0, last)
	slices.SortStableFunc(all, join.CompareLabels)
	l.join.AddLabels(0, all, l.now)
	l.join.Advance(l.now)
	return l.keys.Check()
}

// decide returns the verdict and the label of each row.
func (l *labeller) decide(batch arrow.RecordBatch) ([]join.EventVerdict, []float64, error) {
	key, times := l.keysAndTimes(batch, l.RowKey, l.RowTime)
	verdicts := make([]join.EventVerdict, len(times))
	for i, t := range times {
		verdicts[i] = l.join.VerdictForEventTime(t)
	}
	results, err := l.join.EventLabels(key, times, verdicts)
	return verdicts, results, err
}

func (l *labeller) unknown(batch arrow.RecordBatch) ([]bool, error) {
	verdicts, _, err := l.decide(batch)
	return areLeftOut(verdicts), err
}

func areLeftOut(verdicts []join.EventVerdict) []bool {
	out := make([]bool, len(verdicts))
	for i, v := range verdicts {
		out[i] = v != join.Write
	}
	return out
}

// label returns the batch with its label column.
func (l *labeller) label(batch arrow.RecordBatch) (arrow.RecordBatch, error) {
	verdicts, results, err := l.decide(batch)
	if err != nil {
		return nil, err
	}
	label := l.Query.ColumnWithNulls(results, areLeftOut(verdicts))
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
	unknown, err := l.unknown(batch)
	var known []int
	for i, is := range unknown {
		if !is {
			known = append(known, i)
		}
	}
	if err != nil || len(known) == 0 {
		return err
	}
	if len(known) < len(unknown) {
		if batch, err = rows.TakeByIndex(batch, known, memory.DefaultAllocator); err != nil {
			return err
		}
		defer batch.Release()
	}
	return f(batch)
}
