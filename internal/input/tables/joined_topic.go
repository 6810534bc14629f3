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

// A JoinedTopic is a topic of events whose rows also have the columns of look-ups. It is for reading only.
type JoinedTopic struct {
	source.Topic
	// OmitsGaps makes readers list an event as a bad record if its history was dropped. Otherwise it gets nulls.
	OmitsGaps bool
	// FillsTimes makes an event without a time join as of the present, as a request does. Otherwise it gets nulls.
	FillsTimes bool
	// Counted is called with the outcomes of each batch that is read. It may be nil.
	Counted func([]lookup.Counts)

	lookups []tidemill.Lookup
	schemas []*arrow.Schema // schema of each look-up's topic
	tables  func() *Set
	close   func()
}

// Join returns events with the columns of look-ups in the topics of stream. It calls open when the first row is read. Closing the result
// closes the Set and the events' topic.
func Join(ctx context.Context, stream source.Stream, events source.Topic, lookups []tidemill.Lookup, open func() *Set) (*JoinedTopic, error) {
	t := &JoinedTopic{Topic: events, lookups: lookups}
	for i := range lookups {
		info, err := Describe(ctx, stream, lookups[i].Topic)
		if err != nil {
			return nil, err
		}
		t.schemas = append(t.schemas, info.Schema)
	}
	var (
		once sync.Once
		set  *Set
	)
	t.tables = func() *Set {
		once.Do(func() { set = open() })
		return set
	}
	t.close = func() {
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

// Tables returns the tables, and starts to read them if no row has been read yet.
func (t *JoinedTopic) Tables() *Set { return t.tables() }

// Close implements source.Topic.
func (t *JoinedTopic) Close() error {
	t.close()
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

// Schema returns the columns that events of a schema have after the look-ups.
func (t *JoinedTopic) Schema(events *arrow.Schema) (_ *arrow.Schema, err error) {
	for i := 0; i < len(t.lookups) && err == nil; i++ {
		events, err = lookup.Extend(events, &t.lookups[i], t.schemas[i])
	}
	return events, err
}

// Reader implements source.Topic.
func (t *JoinedTopic) Reader(ctx context.Context, partition int, offset int64) (source.Reader, error) {
	r, err := t.Topic.Reader(ctx, partition, offset)
	if err != nil {
		return nil, err
	}
	return &joinedReader{Reader: r, t: t}, nil
}

// joinedReader reads a partition of a JoinedTopic.
type joinedReader struct {
	source.Reader
	t      *JoinedTopic
	joiner *lookup.Joiner
	held   *tidemill.Batch // a batch that was read while a table could not be
	gaps   []lookup.Gap    // the rows that the last batch omits
}

// Next implements source.Reader. The tables are read to their ends after the events, so they have every row that arrived before these.
func (r *joinedReader) Next(ctx context.Context, most int) (tidemill.Batch, error) {
	if r.held == nil {
		b, err := r.Reader.Next(ctx, most)
		if err != nil {
			return b, err
		}
		r.held = &b
	}
	b := *r.held
	tables, err := r.t.tables().Sync(ctx)
	if err != nil {
		return tidemill.Batch{}, err
	}
	if r.joiner == nil {
		r.joiner = lookup.NewJoiner(r.t.lookups, b.Rows.Schema())
	}
	events := lookup.Events{Rows: b.Rows, Arrivals: source.Arrivals(r.Reader, b)}
	if r.t.FillsTimes {
		events.Now = time.Now()
	}
	joined, gaps, err := r.joiner.Join(tables, events)
	if err != nil {
		return tidemill.Batch{}, err
	}
	b.Rows, r.gaps = joined, nil
	if r.t.OmitsGaps && len(gaps) > 0 {
		defer joined.Release()
		r.gaps = gaps
		if b, err = r.omitGaps(b); err != nil {
			return tidemill.Batch{}, err
		}
	}
	r.held.Rows.Release()
	r.held = nil
	if r.t.Counted != nil {
		r.t.Counted(r.joiner.Counts)
	}
	return b, nil
}

// omitGaps returns a copy of a batch in which the rows in r.gaps are bad records.
func (r *joinedReader) omitGaps(b tidemill.Batch) (out tidemill.Batch, err error) {
	kept := make([]int, b.Rows.NumRows())
	for i := range kept {
		kept[i] = i
	}
	kept = withoutGaps(kept, 0, r.gaps)
	out = b
	out.Offsets, out.Bad = make([]int64, len(kept)), nil
	for k, i := range kept {
		out.Offsets[k] = b.Offset(i)
	}
	bad := b.Bad
	for _, g := range r.gaps {
		for ; len(bad) > 0 && bad[0].Offset < b.Offset(g.Row); bad = bad[1:] {
			out.Bad = append(out.Bad, bad[0])
		}
		out.Bad = append(out.Bad, tidemill.BadRecord{Offset: b.Offset(g.Row), Cause: wire.HistoryDropped})
	}
	out.Bad = append(out.Bad, bad...)
	out.Rows, err = rows.TakeByIndex(b.Rows, kept, nil)
	return out, err
}

// withoutGaps removes the values of omitted rows from a slice in which the rows begin at index first.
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
	if r.held != nil {
		return r.held.Range.First
	}
	return r.Reader.Position()
}

// AppendStamps implements source.WriteStampReader.
func (r *joinedReader) AppendStamps(dst []source.WriteStamp) []source.WriteStamp {
	if stamper, ok := r.Reader.(source.WriteStampReader); ok {
		return withoutGaps(stamper.AppendStamps(dst), len(dst), r.gaps)
	}
	return dst
}

// AppendArrivals implements source.ArrivalReader.
func (r *joinedReader) AppendArrivals(dst []int64) []int64 {
	if timer, ok := r.Reader.(source.ArrivalReader); ok {
		return withoutGaps(timer.AppendArrivals(dst), len(dst), r.gaps)
	}
	return dst
}

// Close implements source.Reader.
func (r *joinedReader) Close() error {
	if r.held != nil {
		r.held.Rows.Release()
		r.held = nil
	}
	return r.Reader.Close()
}
