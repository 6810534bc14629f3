package tables

import (
	"context"
	"sync"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// A JoinedTopic is a read-only view of a topic of events, whose rows also have the columns of look-ups. Its readers bring the tables up
// to date after they have read a batch of events, so the batch is joined with every table row that arrived before it.
type JoinedTopic struct {
	source.Topic
	// SkipsEventsTooOldToJoin decides what happens to an old event that needs row versions which a table has already dropped from
	// memory. If it is true, readers skip the event and report it as a bad record. Otherwise the event's joined columns are null.
	SkipsEventsTooOldToJoin bool
	// UsesNowForMissingTimes makes an event that has no time join with the tables' current rows. Otherwise its joined columns are null.
	UsesNowForMissingTimes bool
	// ReportLookupCounts is called after each batch, with counts for each look-up, such as how many events found a row. It may be nil.
	ReportLookupCounts func([]lookup.Counts)

	lookups        []tidemill.Lookup
	tableSchemas   []*arrow.Schema // schema of each look-up's topic
	openTablesOnce func() *Set     // returns the tables, and opens them at the first call
	closeTables    func()
}

// Join returns a view of a topic of events, in which each row also has the columns that the look-ups fetch from their tables. The topics of
// the tables must be in the given stream.
//
// The view calls the function open once, when it first needs the tables. Closing the view closes the tables and the topic of events.
func Join(ctx context.Context, stream source.Stream, events source.Topic, lookups []tidemill.Lookup, open func() *Set) (*JoinedTopic, error) {
	t := &JoinedTopic{Topic: events, lookups: lookups}
	for i := range lookups {
		info, err := Describe(ctx, stream, lookups[i].Topic)
		if err != nil {
			return nil, err
		}
		t.tableSchemas = append(t.tableSchemas, info.Schema)
	}
	var (
		once sync.Once
		set  *Set
	)
	t.openTablesOnce = func() *Set {
		once.Do(func() { set = open() })
		return set
	}
	t.closeTables = func() {
		once.Do(func() {})
		set.Close()
	}
	return t, nil
}

// Describe returns the present state of a topic.
func Describe(ctx context.Context, stream source.Stream, name string) (source.Info, error) {
	topic, err := stream.Open(ctx, name)
	if err != nil {
		return source.Info{}, err
	}
	defer topic.Close()
	return topic.Info(ctx)
}

// InputOf returns an open topic as a side of a join.
func InputOf(ctx context.Context, topic source.Topic, info source.Info) lookup.Input {
	return lookup.Input{Schema: info.Schema, Sample: source.Sampler(ctx, topic, info)}
}

// OpenInput returns a topic as the table of a join, and its description. Each sample opens the topic anew.
func OpenInput(ctx context.Context, stream source.Stream, name string) (lookup.Input, source.Info, error) {
	info, err := Describe(ctx, stream, name)
	return lookup.Input{Schema: info.Schema, Sample: func(rows int64, visit func(arrow.RecordBatch)) error {
		topic, err := stream.Open(ctx, name)
		if err != nil {
			return err
		}
		defer topic.Close()
		return source.Sampler(ctx, topic, info)(rows, visit)
	}}, info, err
}

// Tables returns the tables, and starts to read them if no row has been read yet.
func (t *JoinedTopic) Tables() *Set { return t.openTablesOnce() }

// Close implements source.Topic.
func (t *JoinedTopic) Close() error {
	t.closeTables()
	return t.Topic.Close()
}

// Info implements source.Topic.
func (t *JoinedTopic) Info(ctx context.Context) (source.Info, error) {
	info, err := t.Topic.Info(ctx)
	if err == nil {
		info.Schema, err = t.Schema(info.Schema)
	}
	return info, err
}

// Schema returns the schema of the events with the looked-up columns added.
func (t *JoinedTopic) Schema(events *arrow.Schema) (_ *arrow.Schema, err error) {
	for i := 0; i < len(t.lookups) && err == nil; i++ {
		events, err = lookup.Extend(events, &t.lookups[i], t.tableSchemas[i])
	}
	return events, err
}

// Reader implements source.Topic.
func (t *JoinedTopic) Reader(ctx context.Context, partition int, offset int64) (source.Reader, error) {
	r, err := t.Topic.Reader(ctx, partition, offset)
	if err != nil {
		return nil, err
	}
	return &joinedReader{Reader: r, topic: t}, nil
}

// joinedReader reads a partition of a JoinedTopic. If a join fails, the reader keeps the batch for the next call, so no event is skipped.
type joinedReader struct {
	source.Reader
	topic         *JoinedTopic
	joiner        *lookup.Joiner
	unjoinedBatch *tidemill.Batch // the events that have been read, but not yet joined and returned; nil if there are none
	// omittedEvents lists the events that were left out of the last batch. They needed old rows that a table had already dropped.
	omittedEvents []lookup.Gap
}

// Next implements source.Reader. It reads the events first, and then the tables to their ends. The tables thus have every row that
// arrived before the events.
func (r *joinedReader) Next(ctx context.Context, most int) (tidemill.Batch, error) {
	if r.unjoinedBatch == nil {
		b, err := r.Reader.Next(ctx, most)
		if err != nil {
			return b, err
		}
		r.unjoinedBatch = &b
	}
	b := *r.unjoinedBatch
	tables, err := r.topic.openTablesOnce().Sync(ctx)
	if err != nil {
		return tidemill.Batch{}, err
	}
	if r.joiner == nil {
		r.joiner = lookup.NewJoiner(r.topic.lookups, b.Rows.Schema())
	}
	events := lookup.Events{Rows: b.Rows, Arrivals: source.Arrivals(r.Reader, b)}
	if r.topic.UsesNowForMissingTimes {
		events.Now = time.Now()
	}
	joined, gaps, err := r.joiner.Join(tables, events)
	if err != nil {
		return tidemill.Batch{}, err
	}
	b.Rows, r.omittedEvents = joined, nil
	if r.topic.SkipsEventsTooOldToJoin && len(gaps) > 0 {
		defer joined.Release()
		r.omittedEvents = gaps
		if b, err = r.omitGaps(b); err != nil {
			return tidemill.Batch{}, err
		}
	}
	r.unjoinedBatch.Rows.Release()
	r.unjoinedBatch = nil
	if r.topic.ReportLookupCounts != nil {
		r.topic.ReportLookupCounts(r.joiner.Counts)
	}
	return b, nil
}

// omitGaps returns a copy of a batch without the events that could not be joined because a table had dropped the rows that they need. The
// copy lists those events as bad records.
func (r *joinedReader) omitGaps(b tidemill.Batch) (out tidemill.Batch, err error) {
	kept := make([]int, b.Rows.NumRows())
	for i := range kept {
		kept[i] = i
	}
	kept = withoutGaps(kept, 0, r.omittedEvents)
	out = b
	out.Offsets, out.Bad = make([]int64, len(kept)), nil
	for k, i := range kept {
		out.Offsets[k] = b.Offset(i)
	}
	bad := b.Bad
	for _, g := range r.omittedEvents {
		for ; len(bad) > 0 && bad[0].Offset < b.Offset(g.Row); bad = bad[1:] {
			out.Bad = append(out.Bad, bad[0])
		}
		out.Bad = append(out.Bad, tidemill.BadRecord{Offset: b.Offset(g.Row), Cause: wire.HistoryDropped})
	}
	out.Bad = append(out.Bad, bad...)
	out.Rows, err = rows.TakeByIndex(b.Rows, kept, nil)
	return out, err
}

// withoutGaps removes in place the elements of values that belong to skipped events. values[first:] has one element for each event of a
// batch, and gaps lists the skipped events in order.
func withoutGaps[T any](values []T, first int, gaps []lookup.Gap) []T {
	out := values[:first]
	for i, v := range values[first:] {
		if len(gaps) > 0 && gaps[0].Row == i {
			gaps = gaps[1:]
			continue
		}
		out = append(out, v)
	}
	return out
}

// Position implements source.Reader.
func (r *joinedReader) Position() int64 {
	if r.unjoinedBatch != nil {
		return r.unjoinedBatch.Range.First
	}
	return r.Reader.Position()
}

// AppendStamps implements source.WriteStampReader.
func (r *joinedReader) AppendStamps(dst []source.WriteStamp) []source.WriteStamp {
	return withoutGaps(source.AppendStamps(dst, r.Reader), len(dst), r.omittedEvents)
}

// AppendArrivals implements source.ArrivalReader.
func (r *joinedReader) AppendArrivals(dst []int64) []int64 {
	if timer, ok := r.Reader.(source.ArrivalReader); ok {
		return withoutGaps(timer.AppendArrivals(dst), len(dst), r.omittedEvents)
	}
	return dst
}

// Close implements source.Reader.
func (r *joinedReader) Close() error {
	if r.unjoinedBatch != nil {
		r.unjoinedBatch.Rows.Release()
		r.unjoinedBatch = nil
	}
	return r.Reader.Close()
}
