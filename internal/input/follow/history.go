package follow

import (
	"context"
	"errors"
	"reflect"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/input/used"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// This file joins a job's topic to the topic of its history (tidemill.History). Windows read both as one log.

// HasLeftTopicOf reports whether a model's job reads another topic than the one that a version of the model was trained on.
func HasLeftTopicOf(job, version *tidemill.Spec) bool {
	same := func(s *tidemill.StreamSpec) bool {
		return s.Topic == version.Stream.Topic && (s.Kafka == nil) == (version.Stream.Kafka == nil)
	}
	h := job.Stream.History
	isRecreated := h != nil && same(&h.Stream) && !reflect.DeepEqual(h, version.Stream.History)
	return !same(&job.Stream) || isRecreated
}

// AfterSwitch returns the spec by which a version's windows are read, given the spec of its model's job. That is the version's own
// spec, unless a warm start has taken the job to a topic that succeeds the version's.
func AfterSwitch(version, job *tidemill.Spec) *tidemill.Spec {
	if job.Stream.History == nil || !version.Remembers() || !HasLeftTopicOf(job, version) {
		return version
	}
	s := withStream(version, job.Stream)
	s.Stream.Lookups = version.Stream.Lookups
	t, now := &s.Train, &job.Train
	t.Lanes, t.OrderBy, t.Backlog, t.Begun, t.End = now.Lanes, now.OrderBy, now.Backlog, now.Begun, now.End
	return s
}

// withStream returns a copy of s that reads another stream.
func withStream(s *tidemill.Spec, stream tidemill.StreamSpec) *tidemill.Spec {
	with := *s
	with.Stream = stream
	with.Stream.Kafka = used.MarkKafkaColumns(stream.Kafka, s)
	return &with
}

// UnusableColumns returns the columns that plan reads from l, and that l lacks or holds as another kind of value.
func (l *JobTopic) UnusableColumns(plan *windowed.Plan) (names []string) {
	needed := slices.Concat(plan.Needs(), plan.TimeFields())
	if l.own {
		needed = plan.SourceFields()
	}
	for _, f := range needed {
		if have, _ := l.Schema().FieldsByName(f.Name); len(have) == 0 || !plan.ReadsAlike(f, have[0]) {
			names = append(names, f.Name)
		}
	}
	return names
}

// continuedHistory returns the history from which a job's windows continue, or nil.
func continuedHistory(s *tidemill.Spec) *tidemill.History {
	if h := s.Stream.History; h != nil && h.Until != 0 {
		return h
	}
	return nil
}

// HasHistory reports whether the windows over l continue from another topic.
func (l *JobTopic) HasHistory() bool { return l.history != nil }

// IsInHistory reports whether the windows over l count the rows of an event time in another topic.
func (l *JobTopic) IsInHistory(ms int64) bool { return l.history != nil && ms < l.history.Until }

// OpenHistory opens the topic that l had before the job's warm start. It returns nil if that topic is gone, or has no event times. The
// caller closes JobTopic.Topic.
func (l *JobTopic) OpenHistory(ctx context.Context, stream source.Stream, h *tidemill.History) (old *JobTopic, err error) {
	if h.Stream.Topic == "" {
		return nil, nil
	}
	s := withStream(l.spec, h.Stream)
	s.Train.Lanes = 0 // the job's order of rows is that of its own topic
	if l.own {
		old, err = Open(ctx, stream, s)
	} else {
		old, err = OpenEventTopic(ctx, stream, nil, s)
	}
	if errors.Is(err, tidemill.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if (old.own && old.Info.Identity != h.Identity) || old.clock() == nil {
		old.Topic.Close()
		return nil, nil
	}
	return old, nil
}

// clock returns the reader of the event times in the rows that a Cursor returns, or nil if they have none.
func (l *JobTopic) clock() *feature.Clock {
	if slices.ContainsFunc(rowset.TimeColumns(l.spec), func(name string) bool { return !l.Schema().HasField(name) }) {
		return nil
	}
	return feature.NewEventTimeReader(l.spec, l.Schema())
}

// CutBefore is like Seek, for the times that clock reads. It returns the topic's beginning if its rows are not in time order.
func (l *JobTopic) CutBefore(ctx context.Context, clock *feature.Clock, ms int64) (tidemill.Cut, error) {
	if l.route == nil {
		if unsorted, err := l.TimesGoBack(ctx, l.Info.First, l.spec.Time.MaxOutOfOrder); unsorted || err != nil {
			return l.Info.First.Clone(), err
		}
	}
	return l.seek(ctx, clock, ms)
}

// ScanHistory calls f with the rows that precede l in the job's history, from shortly before the time since on. They have the columns
// of l. The result is false if some are gone, or lack columns that plan reads. Unless most is 0, it limits the number of rows.
func (l *JobTopic) ScanHistory(ctx context.Context, plan *windowed.Plan, since, most int64, f func(arrow.RecordBatch) error) (complete bool, _ error) {
	h := l.history
	if h == nil || since >= h.Until || !plan.Timed() {
		return true, nil
	}
	if l.stream == nil {
		return false, nil
	}
	old, err := l.OpenHistory(ctx, l.stream, h)
	if old == nil {
		return false, err
	}
	defer old.Topic.Close()
	clock := old.clock()
	visit := func(batch arrow.RecordBatch) error {
		earlier := feature.DropRows(batch, feature.RowsWithTime(clock, batch, func(ms int64) bool { return ms >= h.Until }))
		defer earlier.Release()
		fitted, err := withColumnsOf(l.Schema(), plan, earlier)
		if err != nil {
			return err
		}
		defer fitted.Release()
		return f(fitted)
	}
	if complete, err = old.ScanHistory(ctx, plan, since, most, visit); err != nil {
		return false, err
	}
	from, err := old.CutBefore(ctx, old.EventTimeReader(plan), since-old.UpstreamPipeLookback().Milliseconds())
	if err != nil {
		return false, err
	}
	for p, first := range old.Info.First {
		complete = complete && (first == 0 || from[p] > first)
	}
	if most > 0 {
		from = from.Max(MoveOffsetsBack(old.Info.First, old.Info.Next, most))
	}
	for piece, err := range old.Cursor(from, true).Read(ctx, old.Info.Next, catchUpRows) {
		if err == nil && piece.Rows.NumRows() > 0 {
			err = visit(piece.Rows)
		}
		if err != nil {
			return false, err
		}
	}
	return complete && len(old.UnusableColumns(plan)) == 0, nil
}

// withColumnsOf returns a batch of a history with the columns of schema, and where possible with their types. The columns that it lacks,
// or that plan cannot read, are null. The caller releases the result.
func withColumnsOf(schema *arrow.Schema, plan *windowed.Plan, batch arrow.RecordBatch) (arrow.RecordBatch, error) {
	fields, wide, columns := schema.Fields(), schema.Fields(), make([]arrow.Array, schema.NumFields())
	defer rows.ReleaseAll(columns)
	for i, f := range fields {
		if at := batch.Schema().FieldIndices(f.Name); len(at) > 0 && plan.ReadsAlike(f, batch.Schema().Field(at[0])) {
			columns[i] = withTimeUnitOf(f.Type, batch.Column(at[0]))
		} else {
			columns[i] = array.MakeArrayOfNull(memory.DefaultAllocator, f.Type, int(batch.NumRows()))
		}
		fields[i].Type, fields[i].Nullable, wide[i].Nullable = columns[i].DataType(), true, true
		if !rows.CanWiden(fields[i].Type, f.Type) {
			wide[i].Type = fields[i].Type
		}
	}
	chosen := array.NewRecordBatch(arrow.NewSchema(fields, nil), columns, batch.NumRows())
	defer chosen.Release()
	widened, err := rows.NewSchemaConverter(arrow.NewSchema(wide, nil), nil).Fit(chosen)
	if err != nil {
		return nil, err
	}
	defer widened.Release()
	return rows.WithWidthsOf(schema, widened)
}

// withTimeUnitOf returns a column as type t if both hold timestamps, and otherwise as it is. The caller releases the result.
func withTimeUnitOf(t arrow.DataType, column arrow.Array) arrow.Array {
	to, wantsTimes := t.(*arrow.TimestampType)
	from, hasTimes := column.DataType().(*arrow.TimestampType)
	times, ok := column.(*array.Timestamp)
	if !wantsTimes || !hasTimes || !ok || arrow.TypeEqual(from, to) {
		column.Retain()
		return column
	}
	b := array.NewTimestampBuilder(memory.DefaultAllocator, to)
	defer b.Release()
	for i, at := range times.TimestampValues() {
		if times.IsNull(i) {
			b.AppendNull()
		} else {
			b.Append(arrow.Timestamp(arrow.ConvertTimestampValue(from.Unit, to.Unit, int64(at))))
		}
	}
	return b.NewArray()
}

// addHistory adds those rows of the job's history to the empty windows of f that the rows from start.At on need.
func (f *WindowFollower) addHistory(ctx context.Context, start Start) error {
	l, clock := f.log, f.log.EventTimeReader(f.plan)
	if l.history == nil || len(f.Pages) != 1 {
		return nil
	}
	if start.Stream != nil {
		l.stream = start.Stream
	}
	at := start.At
	if at == nil {
		at = l.Info.Next
	}
	var times []int64
	for p := range min(len(at), l.Info.Partitions) {
		first, end := l.Info.First[p], min(at[p], l.Info.Next[p])
		oldest, known, err := l.MedianEventTimeAt(ctx, clock, p, first, min(first+1, l.Info.Next[p]))
		if err != nil {
			return err
		}
		if known && oldest < l.history.Until { // the history has the rows that the partition has dropped
			delete(f.Gaps, p)
		}
		now, known, err := l.MedianEventTimeAt(ctx, clock, p, max(first, end-clockRows), end)
		if err != nil {
			return err
		}
		if known {
			times = append(times, now)
		}
	}
	now := l.history.Until
	if len(times) > 0 {
		now = max(now, slices.Min(times))
	}
	f.historySince = now - BackfillSpan(f.plan.Longest(), l.spec.Time.MaxOutOfOrder).Milliseconds()
	complete, err := l.ScanHistory(ctx, f.plan, f.historySince, start.MostRows, func(batch arrow.RecordBatch) error { return f.plan.Note(f.Pages[0], batch) })
	if f.LacksHistory = !complete; f.LacksHistory {
		f.Gaps[0] = max(f.Gaps[0], l.Info.First[0])
	}
	f.Incomplete = len(f.Gaps) > 0
	return err
}
