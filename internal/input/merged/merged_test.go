package merged

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"pgregory.net/rapid"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/order"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
)

var schema = arrow.NewSchema([]arrow.Field{{Name: "ts", Type: arrow.PrimitiveTypes.Int64, Nullable: true}}, nil)

// byTime is a job that merges by the column ts, and holds new rows back for 100 ms, in case earlier ones are still to
// arrive.
var byTime = tidemill.Spec{Train: tidemill.TrainSpec{OrderBy: "ts", Linger: 200 * time.Millisecond}}

func record(times ...int64) arrow.RecordBatch {
	b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
	b.Field(0).(*array.Int64Builder).AppendValues(times, nil)
	return b.NewRecordBatch()
}

func timesOf(b tidemill.Batch) []int64 { return b.Rows.Column(0).(*array.Int64).Int64Values() }

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func TestLanesShareTheMergedLog(t *testing.T) {
	ctx := t.Context()
	rapid.Check(t, func(t *rapid.T) {
		partitions, lanes := rapid.IntRange(1, 6).Draw(t, "partitions"), rapid.Int64Range(1, 4).Draw(t, "lanes")
		topic := must(mem.New(mem.Config{}).Create(ctx, "t", partitions, schema))
		total := rapid.Int64Range(1, 300).Draw(t, "rows")
		for i := int64(0); i < total; {
			var times []int64
			for end := min(total, i+rapid.Int64Range(1, 5).Draw(t, "run")); i < end; i++ {
				times = append(times, i)
			}
			must(topic.Append(ctx, rapid.IntRange(0, partitions-1).Draw(t, "p"), record(times...), ""))
		}
		info := must(topic.Info(ctx))
		cfg, cache := ConfigToReproduceOrder(&byTime, schema, info.First, info.Next), new(Cache)
		cfg.Cache = cache
		seq := must(NewSequencer(ctx, topic, info, cfg))
		defer seq.Close()
		queue := order.NewSpanQueue(0, info.First)
		for !seq.Done() {
			queue.Add(must(seq.Next(ctx, 50, time.Time{})).Picks)
		}
		type run struct {
			span  order.Span
			share order.Share
		}
		var runs []run
		for queue.Rows() >= lanes {
			rows := rapid.Int64Range(1, min(7, queue.Rows()/lanes)).Draw(t, "step")
			span := queue.Take(rows * lanes * rapid.Int64Range(1, queue.Rows()/lanes/rows).Draw(t, "rounds"))
			for lane := range lanes {
				runs = append(runs, run{span, order.Share{Skip: lane * rows, Rows: rows, Every: rows * lanes}})
			}
		}
		// In this test a row's time equals its position in the merged log. Each share must get the rows at its
		// positions, regardless of the order of the requests and of calls to DropBeforeRank.
		f := NewSpanFetcher(nopCloseTopic{topic}, partitions)
		defer f.Close()
		for _, r := range rapid.Permutation(runs).Draw(t, "order") {
			v := must(f.Open(ctx, cache, r.span, r.share))
			f.DropBeforeRank(rapid.Int64Range(0, total).Draw(t, "floor"))
			if rapid.Bool().Draw(t, "drop") {
				cache.Drop(r.span.From)
			}
			var got, want []int64
			for i := range v.Left() {
				want = append(want, r.span.Rank+r.share.Rank(i))
			}
			for v.Left() > 0 {
				got = append(got, timesOf(must(v.Next(0, rapid.Int64Range(1, 20).Draw(t, "most"), nil)))...)
			}
			v.Close()
			if !slices.Equal(got, want) {
				t.Fatalf("share %+v has %v, want %v", r.share, got, want)
			}
		}
	})
}

func TestGapsAndBadRecordsKeepTheirRanks(t *testing.T) {
	f := NewSpanFetcher(nil, 2)
	f.parts[0].batches = []tidemill.Batch{{
		Range: tidemill.Range{First: 10, Next: 14}, Rows: record(1, 4), Offsets: []int64{10, 13}, Bad: []tidemill.BadRecord{{Offset: 12, Reason: "bad"}},
	}}
	f.parts[1].batches = []tidemill.Batch{{Range: tidemill.Range{Next: 2}, Rows: record(2, 3)}}
	span := order.Span{Rank: 100, Rows: 6, From: tidemill.Cut{10, 0}, Picks: order.Picks{}.Append(0, 1).Append(1, 2).Append(0, 3)}
	b := must(must(f.Open(t.Context(), nil, span, order.Share{Rows: 6, Every: 6})).Next(100, 6, nil))
	if !slices.Equal(timesOf(b), []int64{1, 2, 3, 4}) || !slices.Equal(b.Offsets, []int64{100, 101, 102, 105}) || len(b.Bad) != 1 || b.Bad[0].Offset != 104 {
		t.Fatalf("rows %v at %v, bad %v", timesOf(b), b.Offsets, b.Bad)
	}
	parts := must(Split(b, span))
	if !slices.Equal(parts[0].Offsets, []int64{10, 13}) || !slices.Equal(timesOf(parts[0]), []int64{1, 4}) || parts[1].Offsets != nil || parts[1].Range.Next != 2 {
		t.Errorf("split into %+v", parts)
	}
}

// A producer appends to one partition after the other. Rows written together must still come out in time order.
func TestLiveRowsWaitForTheOtherPartitions(t *testing.T) {
	for name, c := range map[string]struct {
		write      bool
		gap, after time.Duration // gap separates the two appends; after is the delay until the first rows are returned
		first      []int64
	}{
		"plain appends":       {false, 50 * time.Millisecond, 100 * time.Millisecond, []int64{1, 2, 3}},
		"a slow write":        {true, time.Second, time.Second + readerSkew, []int64{1, 2, 3}},
		"a write that breaks": {true, time.Hour, writeTimeout, []int64{2, 3}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx := t.Context()
				topic := must(mem.New(mem.Config{}).Create(ctx, "t", 2, schema))
				info := must(topic.Info(ctx))
				r := must(NewReader(ctx, topic, info, ConfigToReproduceOrder(&byTime, schema, info.First, nil)))
				defer r.Close()
				began := time.Now()
				put := func(p int, rec arrow.RecordBatch, index ...int32) {
					if c.write {
						must(topic.(source.WriteHeaderAppender).AppendWrite(ctx, p, rec, "", source.Write{Time: began.UnixNano(), Of: 3, Index: index}))
					} else {
						must(topic.Append(ctx, p, rec, ""))
					}
				}
				put(0, record(2, 3), 1, 2)
				defer time.AfterFunc(c.gap, func() { put(1, record(1), 0) }).Stop()
				b, _, err := r.Next(ctx, 10)
				if err != nil || !slices.Equal(timesOf(b), c.first) || time.Since(began) != c.after {
					t.Errorf("rows %v after %v, want %v after %v: %v", timesOf(b), time.Since(began), c.first, c.after, err)
				}
			})
		})
	}
}

// A job with windows gets past events in time order, although one partition is loaded after the other.
// A partition that stays empty delays them once.
func TestLoadsAreAwaited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		topic := must(mem.New(mem.Config{}).Create(ctx, "t", 3, schema))
		info := must(topic.Info(ctx))
		withWindow := byTime
		withWindow.Columns = []tidemill.MemorySpec{{Name: "n", Count: "*", Within: time.Hour}}
		r := must(NewReader(ctx, topic, info, ConfigToReproduceOrder(&withWindow, schema, info.First, nil)))
		defer r.Close()
		const pieces = 6
		put := func(p, piece int) {
			var times []int64
			for i := range loadRows {
				times = append(times, int64(2*(piece*loadRows+i)+p))
			}
			must(topic.Append(ctx, p, record(times...), ""))
		}
		for piece := range pieces {
			put(0, piece)
			time.AfterFunc(time.Duration(piece+1)*time.Second, func() { put(1, piece) })
		}
		began := time.Now()
		var got []int64
		for len(got) < 2*pieces*loadRows {
			b, _, err := r.Next(ctx, 1000)
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, timesOf(b)...)
		}
		if !slices.IsSorted(got) || time.Since(began) > pieces*time.Second+writeTimeout {
			t.Errorf("after %v the rows are %v", time.Since(began), got)
		}
	})
}

func TestCompleteWriteWaitsForAnEarlierOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		topic := must(mem.New(mem.Config{}).Create(ctx, "t", 3, schema))
		info := must(topic.Info(ctx))
		r := must(NewReader(ctx, topic, info, ConfigToReproduceOrder(&byTime, schema, info.First, nil)))
		defer r.Close()
		now := time.Now().UnixNano()
		put := func(p int, w source.Write) {
			must(topic.(source.WriteHeaderAppender).AppendWrite(ctx, p, record(int64(p)), "", w))
		}
		put(0, source.Write{Time: now, Of: 2, Index: []int32{0}})
		put(2, source.Write{Time: now + 1, Of: 1, Index: []int32{0}})
		time.AfterFunc(time.Second, func() { put(1, source.Write{Time: now, Of: 2, Index: []int32{1}}) })
		if b, _, err := r.Next(ctx, 10); err != nil || !slices.Equal(timesOf(b), []int64{0, 1, 2}) {
			t.Errorf("rows %v: %v", timesOf(b), err)
		}
	})
}

// A reader may begin in the middle of a source.Write that was stored before the job was submitted. It never sees all
// rows of that write, so later writes must not wait for it.
func TestNoWriteWaitsForTheBacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		topic := must(mem.New(mem.Config{}).Create(ctx, "t", 2, schema))
		began := time.Now()
		put := func(p int, at int64, w source.Write) {
			must(topic.(source.WriteHeaderAppender).AppendWrite(ctx, p, record(at), "", w))
		}
		put(0, 1, source.Write{Time: began.UnixNano(), Of: 2, Index: []int32{0}})
		put(1, 2, source.Write{Time: began.UnixNano(), Of: 2, Index: []int32{1}})
		info, job := must(topic.Info(ctx)), byTime
		job.Train.Backlog = info.Next
		r := must(NewReader(ctx, topic, info, ConfigToReproduceOrder(&job, schema, tidemill.Cut{1, 0}, nil)))
		defer r.Close()
		put(0, 3, source.Write{Time: began.UnixNano() + 1, Of: 1, Index: []int32{0}})
		var got []int64
		for len(got) < 2 {
			b, _, err := r.Next(ctx, 10)
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, timesOf(b)...)
		}
		if took := time.Since(began); !slices.Equal(got, []int64{2, 3}) || took >= writeTimeout {
			t.Errorf("rows %v after %v", got, took)
		}
	})
}

func TestColumnMustRise(t *testing.T) {
	for want, step := range map[string]int64{"ts": 1, "": -1} {
		topic := must(mem.New(mem.Config{}).Create(t.Context(), "t", 4, schema))
		for i := range int64(200) {
			must(topic.Append(t.Context(), int(i%4), record(1000+step*i), ""))
		}
		for _, s := range []*tidemill.Spec{
			{Time: tidemill.TimeSpec{Column: "ts"}},
			{Choice: &tidemill.Choice{Columns: []tidemill.ColumnUse{{Name: "ts", As: tidemill.AsTime}}}},
		} {
			if got := must(Column(t.Context(), s, topic, must(topic.Info(t.Context())))); got != want {
				t.Errorf("times that change by %d: merged by %q, want %q", step, got, want)
			}
		}
	}
}

// A View that may return slices has the rows of one that copies, and shares the memory of long runs.
func TestSlicesHaveTheSameRows(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var (
			span  = order.Span{From: tidemill.Cut{0, 0}}
			times [2][]int64
		)
		for i, n := range rapid.SliceOfN(rapid.SampledFrom([]int64{1, 40, sliceRows, 3 * sliceRows}), 1, 8).Draw(t, "runs") {
			span.Picks = span.Picks.Append(i%2, n)
			for range n {
				times[i%2] = append(times[i%2], span.Rows)
				span.Rows++
			}
		}
		f := NewSpanFetcher(nil, 2)
		for p := range times {
			for part := range slices.Chunk(times[p], 2*sliceRows+7) {
				first := int64(len(f.parts[p].batches)) * (2*sliceRows + 7)
				f.parts[p].batches = append(f.parts[p].batches, tidemill.Batch{Range: tidemill.Range{First: first, Next: first + int64(len(part))}, Rows: record(part...)})
			}
		}
		rows, lanes := rapid.SampledFrom([]int64{1, 100, sliceRows + 1}).Draw(t, "batch"), rapid.Int64Range(1, 2).Draw(t, "lanes")
		share := order.Share{Skip: rows * rapid.Int64Range(0, lanes-1).Draw(t, "lane"), Rows: rows, Every: rows * lanes}
		v := must(f.Open(t.Context(), nil, span, share))
		defer v.Close()
		v.Slices = true
		for at := int64(0); v.Left() > 0; {
			long := at == 0 && lanes == 1 && v.Left() >= sliceRows && times[0][min(sliceRows, len(times[0]))-1] == sliceRows-1
			b := must(v.Next(at, 1000, nil))
			if b.Range.First != at || b.Rows.NumRows() != b.Range.Next-at {
				t.Fatalf("%d rows for the range %v at offset %d", b.Rows.NumRows(), b.Range, at)
			}
			if long && &timesOf(b)[0] != &timesOf(f.parts[0].batches[0])[0] {
				t.Fatalf("the first run was copied")
			}
			for _, got := range timesOf(b) {
				if got != share.Rank(at) {
					t.Fatalf("offset %d has the row %d, want %d", at, got, share.Rank(at))
				}
				at++
			}
		}
	})
}
