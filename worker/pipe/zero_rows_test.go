package pipe

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/proctest"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// lostAckStream reports every second append as failed, although the rows were stored.
type lostAckStream struct {
	source.Stream
	appends *atomic.Int64
}

type lostAckTopic struct {
	source.Topic
	appends *atomic.Int64
}

func (s lostAckStream) Open(ctx context.Context, name string) (source.Topic, error) {
	topic, err := s.Stream.Open(ctx, name)
	return lostAckTopic{topic, s.appends}, err
}

func (t lostAckTopic) Append(ctx context.Context, p int, rows arrow.RecordBatch, key string) (tidemill.Range, error) {
	stored, err := t.Topic.Append(ctx, p, rows, key)
	if err == nil && t.appends.Add(1)%2 == 0 {
		err = tidemill.ErrUnavailable
	}
	return stored, err
}

// A pipe for series.missing writes each step of each series once, although it restarts within rounds and while it holds rows.
func TestZeroRowsAcrossRestarts(t *testing.T) { testRestartsOfZeroRows(t, false) }

// The same holds if each unit that is sold has a line of its own, in any partition.
func TestSumsAcrossRestarts(t *testing.T) { testRestartsOfZeroRows(t, true) }

func testRestartsOfZeroRows(t *testing.T, sum bool) {
	t.Parallel()
	const items, partitions = 300, 3
	w := newWorld(t)
	w.cfg.Source = lostAckStream{w.stream, new(atomic.Int64)}
	number := arrow.PrimitiveTypes.Int64
	schema := arrow.NewSchema([]arrow.Field{{Name: "day", Type: arrow.FixedWidthTypes.Date32}, {Name: "item", Type: number}, {Name: "sold", Type: number}}, nil)
	sales, err := w.stream.Create(t.Context(), "sales", partitions, schema)
	if err != nil {
		t.Fatal(err)
	}
	want, begun, r := map[string]int{}, map[int]bool{}, rand.New(rand.NewPCG(1, 2))
	produce := func(from, to int) {
		var parts [partitions]*array.RecordBuilder
		for p := range parts {
			parts[p] = array.NewRecordBuilder(memory.DefaultAllocator, schema)
		}
		for day := 19000 + from; day < 19000+to; day++ {
			for item := range items {
				sold := max(0, r.IntN(15)-11)
				perLine := sold
				if sum {
					perLine = 1
				}
				for left := sold; left > 0; left -= perLine {
					b := parts[r.IntN(partitions)]
					b.Field(0).(*array.Date32Builder).Append(arrow.Date32(day))
					b.Field(1).(*array.Int64Builder).Append(int64(item))
					b.Field(2).(*array.Int64Builder).Append(int64(perLine))
					begun[item] = true
				}
				if begun[item] {
					want[fmt.Sprint(day, item, sold)] = 1
				}
			}
		}
		for p, b := range parts {
			if _, err := sales.Append(t.Context(), p, b.NewRecordBatch(), ""); err != nil {
				t.Fatal(err)
			}
		}
	}
	job := &tidemill.Spec{
		Model: "m", Stream: tidemill.StreamSpec{Topic: "sales"}, Label: tidemill.LabelSpec{Column: "sold"}, Time: tidemill.TimeSpec{Column: "day"},
		Series: tidemill.SeriesSpec{By: []string{"item"}, Step: tidemill.Span{Time: 24 * time.Hour}, Missing: tidemill.MissingIsZero, Sum: sum},
	}
	submit := func(untilEnd bool) wire.PipeStatus {
		st, _, err := New(w.cfg).Submit(t.Context(), &wire.PipeOrder{ZerosOf: job, UntilEnd: untilEnd}, nameIsFree)
		if err != nil {
			t.Fatal(err)
		}
		return st
	}
	for i, days := range [][2]int{{0, 50}, {50, 51}, {51, 52}, {52, 60}} {
		produce(days[0], days[1])
		if st := submit(i == 3); st.Name != "sales.filled" || st.Zeros.Created != (i == 0) {
			t.Fatalf("%+v", st)
		}
		p, leave := w.join(fmt.Sprint("member", i))
		proctest.Until(w, patience, "the pipe is ready", func() bool {
			st, err := p.Get(t.Context(), "sales.filled")
			return err == nil && st.Zeros.Ready && st.Zeros.Disorder == nil
		})
		leave()
	}

	filled, err := w.stream.Open(t.Context(), "sales.filled")
	if err != nil {
		t.Fatal(err)
	}
	info, err := filled.Info(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	got, newest := map[string]int{}, 0
	for b, err := range source.Scan(t.Context(), filled, 0, tidemill.Range{Next: info.Next[0]}, 1000) {
		if err != nil {
			t.Fatal(err)
		}
		for i := range int(b.Rows.NumRows()) {
			day := int(b.Rows.Column(0).(*array.Date32).Value(i))
			if day < newest {
				t.Fatalf("day %d follows day %d", day, newest)
			}
			newest = day
			got[fmt.Sprint(day, b.Rows.Column(1).(*array.Int64).Value(i), b.Rows.Column(2).(*array.Int64).Value(i))]++
		}
	}
	if !maps.Equal(got, want) {
		t.Errorf("the topic has %d rows, %d of them different; want %d", info.Next[0], len(got), len(want))
	}
	job.Series.By = nil
	if st := submit(false); st.Name != "sales.filled-2" {
		t.Errorf("a job with other series gets pipe %s", st.Name)
	}
}
