package pipe

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// Rows and labels arrive in time order, while several owners are killed at random steps and appends fail. Each row must
// be written once and in order, with the label that complete data would give it.
func TestLabelsOnceInOrder(t *testing.T) {
	seed := testrun.Seed(t)
	for i := range testrun.Size(testrun.SlowSize[uint64](t, 4, 10), 30) {
		t.Run(fmt.Sprintf("seed %d", seed+i), func(t *testing.T) { labelled(t, rand.New(rand.NewPCG(seed+i, 0))) })
	}
}

func labelled(t *testing.T, r *rand.Rand) {
	const parts, within, late = 2, 30, 5
	w := newWorld(t)
	schema := arrow.NewSchema([]arrow.Field{
		{Name: "id", Type: arrow.PrimitiveTypes.Int64, Nullable: true}, {Name: "n", Type: arrow.PrimitiveTypes.Int64}, {Name: "ts", Type: arrow.FixedWidthTypes.Timestamp_ms, Nullable: true},
	}, nil)
	open := func(name string, n int) source.Topic {
		topic, err := w.stream.Create(t.Context(), name, n, schema)
		if err != nil {
			t.Fatal(err)
		}
		return topic
	}
	begin := time.Now().Add(-30 * 24 * time.Hour).UnixMilli()
	add := func(to source.Topic, p int, id, n, at int64) {
		b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
		defer b.Release()
		if id == 0 {
			b.Field(0).AppendNull()
		} else {
			b.Field(0).(*array.Int64Builder).Append(id)
		}
		b.Field(1).(*array.Int64Builder).Append(n)
		b.Field(2).(*array.TimestampBuilder).Append(arrow.Timestamp(at))
		if _, err := to.Append(t.Context(), p, b.NewRecordBatch(), ""); err != nil {
			t.Fatal(err)
		}
	}
	events, labels := open("events", parts), open("labels", 2)
	rec := w.submit(fmt.Sprintf("INSERT INTO out WITH (labels.silence = '90d', time.max_out_of_order = '%dm') SELECT id, n, ts, EXISTS (SELECT 1 FROM labels l WHERE l.id = events.id AND l.ts BETWEEN events.ts AND events.ts + INTERVAL '%d' MINUTE) AS label FROM events", late, within))
	into, err := w.stream.Open(t.Context(), "out")
	if err != nil {
		t.Fatal(err)
	}
	none, cancel := context.WithCancel(t.Context()) // with a cancelled context, a step returns instead of blocking
	cancel()
	calm, noted := false, make(tidemill.Cut, parts)
	type owned struct {
		*lane
		later *labelJoiner
		cut   tidemill.Cut
	}
	take := func(p int) owned {
		q, err := compileQuery(rec)
		if err != nil {
			t.Fatal(err)
		}
		s := newLabelJoiner(rec, events, labels, w.cfg.Logger)
		l := &lane{q: q, p: p, from: events, into: &faulty{Topic: into, r: r, faultsOff: &calm}, transformer: newTransformer(q, p, nil, nil), joiner: s, chunk: 1 + r.IntN(20)}
		if _, err := l.findResumeOffset(t.Context(), 0, noted[p], -1); err != nil {
			t.Fatal(err)
		}
		return owned{l, s, noted.Clone()}
	}
	var owners []owned
	for i := range 4 {
		owners = append(owners, take(i%parts))
	}
	type event struct{ id, at int64 }
	var rows [parts][]event
	var said []event
	now := begin
	for step := 0; step < 1500; step++ {
		if calm = step > 1200; !calm && r.IntN(3) > 0 { // advance event time
			now += r.Int64N(4 * minute)
			id := r.Int64N(40)
			if r.IntN(3) == 0 {
				said = append(said, event{id, now})
				add(labels, r.IntN(2), id, 0, now)
			} else {
				p, at := r.IntN(parts), now-r.Int64N(late*minute)
				add(events, p, id, int64(len(rows[p])), at)
				rows[p] = append(rows[p], event{id, at})
			}
		}
		o := &owners[r.IntN(len(owners))]
		switch fate := r.IntN(25); {
		case fate < 3 || calm:
			if err := o.later.readNewLabels(t.Context(), o.cut); err != nil {
				t.Fatal(err)
			}
		case fate == 3:
			p := o.p
			o.close()
			*o = take(p)
		case fate == 4:
			noted[o.p] = max(noted[o.p], o.core.Position())
		}
		if _, err := o.runNextEffect(none); err != nil && !errors.Is(err, context.Canceled) && stateAfterError(err) != "" {
			t.Fatal(err)
		}
	}
	for _, o := range owners {
		o.close()
	}
	info, err := into.Info(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for p := range parts {
		n := 0
		for b, err := range source.Scan(t.Context(), into, p, tidemill.Range{Next: info.Next[p]}, 100) {
			if err != nil {
				t.Fatal(err)
			}
			for i := range int(b.Rows.NumRows()) {
				if got := b.Rows.Column(1).(*array.Int64).Value(i); got != int64(n) {
					t.Fatalf("partition %d has row %d at %d", p, got, n)
				}
				e := rows[p][n]
				want := e.id != 0 && slices.ContainsFunc(said, func(l event) bool { return l.id == e.id && l.at >= e.at && l.at <= e.at+within*minute })
				if got := b.Rows.Column(3).(*array.Boolean).Value(i); got != want {
					t.Fatalf("row %d of partition %d has the label %v, want %v", n, p, got, want)
				}
				n++
			}
		}
		// Event time is the median time of the last rows, so some rows are always still waiting.
		if n < len(rows[p])/2 {
			t.Errorf("partition %d: %d of %d rows are settled", p, n, len(rows[p]))
		}
	}
}
