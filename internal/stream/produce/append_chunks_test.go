package produce

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"pgregory.net/rapid"

	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
	"github.com/tidemill/tidemill/internal/stream/source/nats"
	"github.com/tidemill/tidemill/internal/stream/source/sourcetest"
)

// numberedRows returns the rows [from, to) of the test input, whose ids are their row numbers.
func numberedRows(from, to int) arrow.RecordBatch {
	b := array.NewRecordBuilder(memory.DefaultAllocator, numberedSchema)
	defer b.Release()
	for i := from; i < to; i++ {
		b.Field(0).(*array.Int64Builder).Append(int64(i))
		b.Field(1).(*array.StringBuilder).Append(fmt.Sprintf("u%d", i%17))
		b.Field(2).(*array.Float64Builder).Append(float64(i) + 0.5)
	}
	return b.NewRecordBatch()
}

// inWriteOrder returns the ids of the rows of topic t that belong to a write, sorted by their stamps. It returns an
// error unless each write has exactly the number of rows that it declares.
func inWriteOrder(t *testing.T, s source.Stream) ([]int64, error) {
	top, err := s.Open(t.Context(), "t")
	if err != nil {
		return nil, err
	}
	type row struct {
		source.WriteStamp
		id int64
	}
	var all []row
	for p, part := range ids(t, s, "t") {
		for i, stamp := range sourcetest.ReadWriteStamps(t.Context(), t, top, p, 0, 50) {
			if stamp.Of != source.AppendTime {
				all = append(all, row{stamp, part[i]})
			}
		}
	}
	slices.SortFunc(all, func(a, b row) int { return cmp.Or(cmp.Compare(a.Time, b.Time), cmp.Compare(a.Index, b.Index)) })
	var order []int64
	for len(all) > 0 {
		first := all[0]
		for i := range max(1, first.Of) {
			if len(all) == 0 || all[0].WriteStamp != (source.WriteStamp{Time: first.Time, Index: i, Of: first.Of}) {
				return nil, fmt.Errorf("the write of %+v lacks row %d", first, i)
			}
			order, all = append(order, all[0].id), all[1:]
		}
	}
	return order, nil
}

// Successive runs of every kind fill one topic. Sorting its rows by their stamps gives the order of the input.
func TestStampsRestoreOrder(t *testing.T) {
	testrun.LimitPropertyChecks(t, 50)
	rapid.Check(t, func(rt *rapid.T) {
		s := mem.New(mem.Config{})
		defer s.Close()
		partitions, total := rapid.IntRange(2, 20).Draw(rt, "partitions"), 0
		for run := range rapid.IntRange(1, 4).Draw(rt, "runs") {
			cfg := Config{
				Topic: "t", Partitions: partitions, ID: fmt.Sprint("run", run),
				KeyColumn:  rapid.SampledFrom([]string{"", "user"}).Draw(rt, "key"),
				BatchRows:  rapid.IntRange(1, 60).Draw(rt, "batch"),
				BatchBytes: rapid.SampledFrom([]int{0, 1200}).Draw(rt, "bytes"),
			}
			kind := rapid.SampledFrom([]string{"file", "stdin", "feed", "events"}).Draw(rt, "kind")
			// The input grows, so the second pass skips the rows of the first.
			first, part := total, total+rapid.IntRange(1, 200).Draw(rt, "rows")
			for _, end := range []int{part, part + rapid.IntRange(1, 200).Draw(rt, "more")} {
				if kind == "events" {
					first, cfg.ID = total, ""
				}
				if err := produceRows(t, s, cfg, kind, first, end); err != nil {
					rt.Fatal(err)
				}
				total = end
			}
		}
		order, err := inWriteOrder(t, s)
		if err != nil || len(order) != total || !slices.IsSorted(order) {
			rt.Fatalf("%d rows are in the order %v: %v", total, order, err)
		}
	})
}

// produceRows produces the rows [from, to) of the test input, supplied as the given kind of input.
func produceRows(t *testing.T, s source.Stream, cfg Config, kind string, from, to int) error {
	text := "id,user,x\n" + strings.TrimPrefix(numbered(to), numbered(from))
	switch kind {
	case "file":
		cfg.Files = []string{write(t, "a.csv", text)}
	case "stdin":
		cfg.Stdin, cfg.Read.Format = strings.NewReader(text), "csv"
	default:
		feed, err := NewIncrementalAppender(s, cfg, cfg.ID, "")
		if err != nil {
			return err
		}
		defer feed.Close()
		err = feed.Begin(t.Context(), numberedSchema)
		for at := from; at < to && err == nil; at += 70 {
			rec := numberedRows(at, min(at+70, to))
			err = feed.Put(t.Context(), rec)
			rec.Release()
		}
		return err
	}
	_, err := Run(t.Context(), s, cfg)
	return err
}

// After an interrupted write, some partitions are further than others. The next run numbers only the rows that it
// appends.
func TestResumedWriteIsWhole(t *testing.T) {
	s := mem.New(mem.Config{})
	defer s.Close()
	cfg := Config{Topic: "t", Files: []string{write(t, "a.csv", numbered(100))}, Partitions: 4}
	// The failing topic does not implement WriteAppender, so inWriteOrder leaves out the rows of this run.
	if _, err := Run(t.Context(), &failing{Stream: s, left: 2}, cfg); !errors.Is(err, errLost) {
		t.Fatal(err)
	}
	if _, err := Run(t.Context(), s, cfg); err != nil {
		t.Fatal(err)
	}
	if order, err := inWriteOrder(t, s); err != nil || len(order) != 50 || !slices.IsSorted(order) {
		t.Errorf("the second run has the order %v: %v", order, err)
	}
}

// BenchmarkWrite measures a write of 100 rows to 256 partitions of the embedded stream.
func BenchmarkWrite(b *testing.B) {
	must := func(err error) {
		if err != nil {
			b.Fatal(err)
		}
	}
	br, err := broker.Start(broker.Config{Dir: b.TempDir()})
	must(err)
	defer br.Close()
	nc, err := br.Conn(b.Context())
	must(err)
	defer nc.Close()
	s, err := nats.New(nc, nats.Config{})
	must(err)
	defer s.Close()
	feed, err := NewIncrementalAppender(s, Config{Topic: "t", Partitions: 256}, "in", "")
	must(err)
	defer feed.Close()
	must(feed.Begin(b.Context(), numberedSchema))
	rec := numberedRows(0, 100)
	defer rec.Release()
	for range 3 { // warm up, because the first append to a partition reads its tail
		must(feed.Put(b.Context(), rec))
	}
	for b.Loop() {
		must(feed.Put(b.Context(), rec))
	}
}
