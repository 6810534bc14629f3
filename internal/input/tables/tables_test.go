package tables

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"gocloud.dev/blob/memblob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/store/snapshot/storetest"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
)

var (
	schema = arrow.NewSchema([]arrow.Field{
		{Name: "id", Type: arrow.PrimitiveTypes.Int64, Nullable: true}, {Name: "at", Type: arrow.FixedWidthTypes.Timestamp_ms, Nullable: true},
		{Name: "v", Type: arrow.PrimitiveTypes.Int64, Nullable: true},
	}, nil)
	asOf = tidemill.Lookup{Name: "t", Topic: "table", Keys: []string{"id"}, By: []string{"id"}, Time: "at", At: "at", Columns: []tidemill.LookupColumn{{Name: "t.v", Column: "v"}}}
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// countingStream counts the rows that are read from its topics.
type countingStream struct {
	source.Stream
	rows atomic.Int64
}

type countingTopic struct {
	source.Topic
	rows *atomic.Int64
}

func (s *countingStream) Open(ctx context.Context, name string) (source.Topic, error) {
	t, err := s.Stream.Open(ctx, name)
	return countingTopic{t, &s.rows}, err
}

func (t countingTopic) Reader(ctx context.Context, p int, offset int64) (source.Reader, error) {
	t.rows.Add(must(t.Info(ctx)).Next[p] - offset)
	return t.Topic.Reader(ctx, p, offset)
}

// newTable returns a stream with an empty topic for the table. Each append has a time of its own.
func newTable(t *testing.T) (*countingStream, source.Topic) {
	var clock atomic.Int64
	s := mem.New(mem.Config{Now: func() time.Time { return time.UnixMilli(clock.Add(1)) }})
	t.Cleanup(func() { s.Close() })
	return &countingStream{Stream: s}, must(s.Create(t.Context(), "table", 1, schema))
}

// rowsOf returns the rows first to end, of which row i has the time and the value i.
func rowsOf(first, end, keys int64) arrow.RecordBatch {
	b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
	for i := first; i < end; i++ {
		b.Field(0).(*array.Int64Builder).Append(i % keys)
		b.Field(1).(*array.TimestampBuilder).Append(arrow.Timestamp(i))
		b.Field(2).(*array.Int64Builder).Append(i)
	}
	return b.NewRecordBatch()
}

func appendRows(t *testing.T, topic source.Topic, p int, first, end, keys int64) {
	for ; first < end; first += 10_000 {
		must(topic.Append(t.Context(), p, rowsOf(first, min(end, first+10_000), keys), ""))
	}
}

func follow(t *testing.T, cfg Config) *Follower {
	cfg.Definition = lookup.DefinitionOf(&asOf)
	f := Follow(cfg)
	t.Cleanup(f.Stop)
	return f
}

// wantValue checks the value that key i%keys has at time i, once the table has caught up.
func wantValue(t *testing.T, f *Follower, i, keys int64, want string) {
	t.Helper()
	table := must(f.Sync(t.Context()))
	joined, gaps, err := lookup.NewJoiner([]tidemill.Lookup{asOf}, schema).Join([]*lookup.Table{table}, lookup.Events{Rows: rowsOf(i, i+1, keys)})
	if err != nil {
		t.Fatal(err)
	}
	got := joined.Column(3).ValueStr(0)
	if len(gaps) > 0 {
		got = "dropped"
	}
	if got != want {
		t.Errorf("the value at %d is %s, want %s", i, got, want)
	}
}

func TestFollowsChangesOfTheTopic(t *testing.T) {
	stream, topic := newTable(t)
	f := follow(t, Config{Stream: stream})
	wantValue(t, f, 3, 10, array.NullValueStr)
	appendRows(t, topic, 0, 0, 10, 10)
	wantValue(t, f, 13, 10, "3")

	if err := topic.Grow(t.Context(), 2); err != nil {
		t.Fatal(err)
	}
	appendRows(t, topic, 1, 10, 20, 10)
	wantValue(t, f, 13, 10, "13")

	fields := schema.Fields()
	fields[2].Type = arrow.PrimitiveTypes.Float64
	wide := arrow.NewSchema(fields, nil)
	decimal, _, err := array.RecordFromJSON(memory.DefaultAllocator, wide, strings.NewReader(`[{"id": 3, "at": 23, "v": 0.5}]`))
	if err := errors.Join(err, topic.Evolve(t.Context(), wide)); err != nil {
		t.Fatal(err)
	}
	must(topic.Append(t.Context(), 0, decimal, ""))
	wantValue(t, f, 23, 10, "0.5")
	wantValue(t, f, 13, 10, "13")
}

// A start reads the checkpoint and the rows after it. A checkpoint that is damaged, or is of other rows, costs only time.
func TestStartFollowsTheKeys(t *testing.T) {
	const rows, keys = 700_000, 1000
	stream, topic := newTable(t)
	store := memblob.OpenBucket(nil)
	k := &Keeper{Records: must(lease.NewMem(lease.Options{})), Stream: stream, CheckpointStore: store, Logger: slog.New(slog.DiscardHandler)}
	if err := k.Register(t.Context(), "m", []tidemill.Lookup{asOf}); err != nil {
		t.Fatal(err)
	}
	if err := k.CheckUnused(t.Context(), "table"); !errors.Is(err, tidemill.ErrConflict) {
		t.Errorf("a model's table counts as unused: %v", err)
	}
	appendRows(t, topic, 0, 0, rows, keys)
	for _, u := range must(k.uses(t.Context())) {
		if saved := must(k.renew(t.Context(), u, nil)); saved.Cut.Rows() != rows || saved.Rows >= rows {
			t.Fatalf("the checkpoint has %d rows at %v", saved.Rows, saved.Cut)
		}
	}
	appendRows(t, topic, 0, rows, rows+5, keys)

	start := func(stream *countingStream, last, most int64) {
		t.Helper()
		stream.rows.Store(0)
		f := follow(t, Config{Stream: stream, CheckpointStore: store, OldestEventToJoin: FloorOfRequests})
		wantValue(t, f, last, keys, fmt.Sprint(last))
		wantValue(t, f, last-100_000, keys, fmt.Sprint(last-100_000))
		wantValue(t, f, 7, keys, "dropped")
		if n := stream.rows.Load(); n > most || n < most/2 {
			t.Errorf("the start has read %d rows, want about %d", n, most)
		}
	}
	start(stream, rows+4, 11)
	name := checkpointName("", lookup.DefinitionOf(&asOf))
	data := must(store.ReadAll(t.Context(), name))
	r := must(lookup.ReadCheckpoint(strings.NewReader(string(data))))
	r.Appended[0]++
	if must(holdsPosition(t.Context(), topic, new(must(topic.Info(t.Context()))), &r.Position)) {
		t.Error("a position is accepted although its last row was appended at another time")
	}
	data[len(data)/2]++
	if err := store.WriteAll(t.Context(), name, data, nil); err != nil {
		t.Fatal(err)
	}
	start(stream, rows+4, rows+11)

	if err := errors.Join(k.Unregister(t.Context(), "m"), k.CheckUnused(t.Context(), "table"), k.deleteUnused(t.Context(), nil, nil)); err != nil || must(store.Exists(t.Context(), name)) {
		t.Errorf("the table of a deleted model is still kept: %v", err)
	}
}

func TestTableBeyondMemoryIsRefused(t *testing.T) {
	stream, topic := newTable(t)
	var free atomic.Int64
	cfg := Config{Stream: stream, availableMemory: func() (int64, bool) { return free.Load(), true }}
	appendRows(t, topic, 0, 0, 10, math.MaxInt64)
	serving := follow(t, cfg)
	wantValue(t, serving, 3, math.MaxInt64, "3")

	appendRows(t, topic, 0, 10, 300_000, math.MaxInt64)
	starting := follow(t, cfg)
	for _, f := range []*Follower{serving, starting} {
		if _, err := f.Sync(t.Context()); !errors.Is(err, ErrTooLarge) || !strings.Contains(err.Error(), "0 MiB are free") {
			t.Fatal(err)
		}
	}
	if table, behind := serving.Current(); table == nil || !behind {
		t.Error("the table that has served is gone, or is not marked as behind")
	}
	if table, _ := starting.Current(); table != nil {
		t.Error("half of a table is offered")
	}
	free.Store(1 << 30)
	wantValue(t, follow(t, cfg), 299_999, math.MaxInt64, "299999")
}

// An event does not see a row that arrived after it. One whose history was dropped is listed as a bad record.
func TestJoinedTopic(t *testing.T) {
	const rows = 700_000
	stream, table := newTable(t)
	events := must(stream.Create(t.Context(), "events", 1, schema))
	appendRows(t, table, 0, 0, rows, 1)
	for _, at := range []int64{rows + 1, 5} {
		appendRows(t, events, 0, at, at+1, 1)
	}
	appendRows(t, table, 0, rows, rows+1, 1)
	appendRows(t, events, 0, rows+1, rows+2, 1)

	lookups := []tidemill.Lookup{asOf}
	joined := must(Join(t.Context(), stream, events, lookups, func() *Set {
		return NewSet(lookups, func(d lookup.Definition) Config {
			return Config{Definition: d, Stream: stream, InitialRowsEndOffsets: tidemill.Cut{rows}, OldestEventToJoin: func(context.Context) (lookup.Floor, error) { return lookup.Floor{Time: rows}, nil }}
		})
	}))
	defer joined.Close()
	joined.SkipsEventsTooOldToJoin = true
	r := must(joined.Reader(t.Context(), 0, 0))
	defer r.Close()
	b := must(r.Next(t.Context(), 10))
	got := fmt.Sprint(b.Rows.Column(3), b.Offsets, len(source.Arrivals(r, b)))
	if got != "[699999 700000] [0 2] 2" || len(b.Bad) != 1 || b.Bad[0].Cause != wire.HistoryDropped {
		t.Errorf("the batch has %s, and lacks %v", got, b.Bad)
	}
}

// The topic of an aggregate may have dropped the rows in its checkpoint, so a checkpoint that cannot be read is waited for.
func TestUnreadableCheckpointOfAggregate(t *testing.T) {
	stream, topic := newTable(t)
	appendRows(t, topic, 0, 0, 10, 10)
	store, faults := storetest.WithFaults(t, memblob.OpenBucket(nil))
	d := lookup.Definition{Topic: "table", Keys: []string{"id"}, Time: "at", Reach: time.Hour, Query: &lookup.AggregateQuery{Function: "count"}}
	cfg := Config{Definition: d, Stream: stream, CheckpointStore: store, Logger: slog.New(slog.DiscardHandler)}
	first := Follow(cfg)
	defer first.Stop()
	must(first.Sync(t.Context()))
	must(first.save(t.Context(), func(_, _ int64) bool { return true }))

	faults.BreakDownloads(0, io.ErrUnexpectedEOF)
	f := &Follower{cfg: cfg}
	if _, err := f.stateFor(t.Context(), topic, new(must(topic.Info(t.Context())))); !errors.Is(err, tidemill.ErrUnavailable) {
		t.Errorf("the start gives %v", err)
	}
}

// The checkpoint of an aggregate may be the only copy of its rows, so it must be found under the name that the release 9552c59 gave it.
func TestCheckpointKeepsItsReleasedName(t *testing.T) {
	failed := &tidemill.LookupAggregate{Within: 10 * time.Minute, Function: "count", Where: "NOT ok"}
	d := lookup.DefinitionOf(&tidemill.Lookup{Topic: "logins", Keys: []string{"customer"}, Time: "ts", Aggregate: failed})
	if got, want := checkpointName("", d), "tables/replicas/75c46e3f72b32e45"; got != want {
		t.Errorf("the name is %s, and was %s", got, want)
	}
}

// Stored checkpoints and holds on topics are named by these ids.
func TestIDsOfDefinitions(t *testing.T) {
	l := tidemill.Lookup{Topic: "orders", Keys: []string{"id"}, Time: "at"}
	if got := definitionID(lookup.DefinitionOf(&l)); got != "0c0c8d7bdd76d63f" {
		t.Errorf("a table has the id %s", got)
	}
	l.Aggregate = &tidemill.LookupAggregate{Function: "sum", Value: "amount", Where: "amount > 0 AND note <> 'ü'", Within: time.Hour}
	if got := definitionID(lookup.DefinitionOf(&l)); got != "26e4bc5bae46886c" {
		t.Errorf("an aggregate has the id %s", got)
	}
}
