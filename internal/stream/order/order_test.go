package order

import (
	"errors"
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/tidemill/tidemill"
)

// place is an offset of a partition.
type place struct {
	partition int
	offset    int64
}

// expand lists the partition and offset of each position in a merged order, given the offsets at which the order
// begins.
func expand(from tidemill.Cut, picks Picks) (out []place) {
	at := from.Clone()
	for p, n := range picks.All() {
		for range n {
			out = append(out, place{p, at[p]})
			at[p]++
		}
	}
	return out
}

// topic holds the rows and the end offset of each partition of a test topic.
type topic struct {
	rows [][]Row
	end  tidemill.Cut
}

// deal distributes rows with the given times over the partitions, round-robin.
func deal(partitions int, times ...int64) topic {
	t := topic{make([][]Row, partitions), make(tidemill.Cut, partitions)}
	for i, at := range times {
		p := i % partitions
		t.rows[p] = append(t.rows[p], Row{Offset: t.end[p], Time: at})
		t.end[p]++
	}
	return t
}

// merge merges the topic's rows, starting at the offsets in from. The callback size chooses how many offsets are added
// and taken at a time, and the callback next chooses the partition to read.
func (t topic) merge(from tidemill.Cut, stops []tidemill.Cut, size func() int64, next func() int) []place {
	begin := make(tidemill.Cut, len(from))
	m := NewMerge(MergeConfig{From: from, Stops: append(stops, t.end), Bounded: true, Begin: begin, Backlog: t.end}, t.end)
	read := from.Clone()
	var picks Picks
	for !m.Done() {
		p := next()
		for k := 0; k < len(read) && read[p] == t.end[p]; k++ {
			p = (p + 1) % len(read)
		}
		to := min(t.end[p], read[p]+size())
		m.Add(p, slices.DeleteFunc(slices.Clone(t.rows[p]), func(r Row) bool { return r.Offset < read[p] || r.Offset >= to }), to, t.end[p])
		m.Release(p, to)
		read[p] = to
		picks, _ = m.Take(picks, size())
	}
	return expand(from, picks)
}

// whole merges all rows of a topic in one step.
func (t topic) whole(stops ...tidemill.Cut) []place {
	return t.merge(make(tidemill.Cut, len(t.end)), stops, func() int64 { return 1 << 20 }, func() int { return 0 })
}

// anyTopic generates a random topic with partitions of unequal size and gaps in their offsets. Event times may be
// equal, missing or wrong, and only some rows have a write time.
func anyTopic(t *rapid.T) topic {
	n := rapid.IntRange(1, 7).Draw(t, "partitions")
	out := topic{make([][]Row, n), make(tidemill.Cut, n)}
	for i := range rapid.IntRange(0, 120).Draw(t, "offsets") {
		p := min(rapid.IntRange(0, n-1).Draw(t, "p"), rapid.IntRange(0, n-1).Draw(t, "q"))
		row := Row{Offset: out.end[p], Time: int64(i / 3)}
		out.end[p]++
		switch rapid.IntRange(0, 12).Draw(t, "kind") {
		case 0:
			continue
		case 1:
			row.Time = NoTime
		case 2:
			row.Time = rapid.Int64Range(-50, 500).Draw(t, "time")
		case 3, 4:
			row.Written, row.Index = 1, int32(i)
		}
		out.rows[p] = append(out.rows[p], row)
	}
	return out
}

func TestOrderDependsOnTheLogAlone(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		top := anyTopic(t)
		stop := make(tidemill.Cut, len(top.end))
		for p := range stop {
			stop[p] = rapid.Int64Range(0, top.end[p]).Draw(t, "stop")
		}
		want := top.whole(stop)
		if int64(len(want)) != top.end.Rows() {
			t.Fatalf("%d ranks for %d offsets", len(want), top.end.Rows())
		}
		for _, at := range want[:stop.Rows()] {
			if !stop.Covers(at.partition, at.offset) {
				t.Fatalf("%v comes before the stop %v", at, stop)
			}
		}
		rank := rapid.IntRange(0, len(want)).Draw(t, "restart")
		from := make(tidemill.Cut, len(top.end))
		for _, at := range want[:rank] {
			from[at.partition]++
		}
		got := top.merge(from, []tidemill.Cut{stop},
			func() int64 { return rapid.Int64Range(1, 15).Draw(t, "size") },
			func() int { return rapid.IntRange(0, len(from)-1).Draw(t, "partition") })
		if !slices.Equal(got, want[rank:]) {
			t.Fatalf("from rank %d in pieces:\n%v\nat once:\n%v", rank, got, want[rank:])
		}
	})
}

func TestOrderOfTheInputIsRestored(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n, by := rapid.IntRange(1, 9).Draw(t, "partitions"), rapid.SampledFrom([]string{"time", "stamp", "turn"}).Draw(t, "by")
		top := topic{make([][]Row, n), make(tidemill.Cut, n)}
		var want []place
		for i := range rapid.IntRange(0, 200).Draw(t, "rows") {
			p, row := rapid.IntRange(0, n-1).Draw(t, "p"), Row{Time: NoTime}
			switch by {
			case "time":
				row.Time = int64(i)
			case "stamp":
				row.Time, row.Written, row.Index = int64(i/50), int64(1+i/7), int32(i%7)
			default:
				p = i % n
			}
			row.Offset = top.end[p]
			top.rows[p], want = append(top.rows[p], row), append(want, place{p, row.Offset})
			top.end[p]++
		}
		if got := top.whole(); !slices.Equal(got, want) {
			t.Fatalf("got %v, want %v", got, want)
		}
	})
}

func TestWrongClockDoesNotHoldUpItsPartition(t *testing.T) {
	got := deal(2, 0, 1, 1e12, 3, 4, 5, 6, 7).whole()
	if want := []place{{0, 0}, {1, 0}, {1, 1}, {0, 1}, {0, 2}, {1, 2}, {0, 3}, {1, 3}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestLateRowDoesNotMoveTheRowsBeforeIt(t *testing.T) {
	got := deal(2, 0, 1, 2, 3, 4, 5, -100, 7).whole()
	if want := []place{{0, 0}, {1, 0}, {0, 1}, {1, 1}, {0, 2}, {0, 3}, {1, 2}, {1, 3}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// Two late rows among the next eight move no row, also if one of the others has no time.
func TestRowsWithoutTimeCountInTheLookahead(t *testing.T) {
	top := deal(2, 10, 5, 0, 50, 1, 50, NoTime, 50, 20, 50, 20, 50, 20, 50, 20, 50, 20)
	if got := top.whole()[0]; got != (place{1, 0}) {
		t.Errorf("the first row is %v", got)
	}
}

func TestHeldRowsWaitUnlessAReleasedOneFollows(t *testing.T) {
	from := tidemill.Cut{0, 0, 0}
	m := NewMerge(MergeConfig{From: from}, from)
	m.Add(0, []Row{{Offset: 0, Time: 1}, {Offset: 1, Time: 9}}, 2, 2)
	m.Add(1, []Row{{Offset: 0, Time: 5}}, 1, 1)
	if _, n := m.Take(nil, 10); n != 0 || !m.CaughtUp() {
		t.Fatalf("%d rows got a rank before any was released", n)
	}
	m.Release(1, 1) // partition 2 is idle, so the merge does not wait for it
	picks, _ := m.Take(nil, 10)
	if got, want := expand(from, picks), []place{{0, 0}, {1, 0}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestQueueAndSpans(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		from := tidemill.Cut{3, 0, 1 << 40}
		q := NewSpanQueue(7, from)
		var all Picks
		for range rapid.IntRange(0, 5).Draw(t, "adds") {
			var picks Picks
			for range rapid.IntRange(0, 6).Draw(t, "entries") {
				picks = picks.Append(rapid.IntRange(0, 2).Draw(t, "p"), rapid.Int64Range(1, 200).Draw(t, "n"))
			}
			q.Add(picks)
			all = append(all, picks...)
		}
		want := expand(from, all)
		for q.Rows() > 0 {
			rank := q.Rank()
			s := q.Take(rapid.Int64Range(1, q.Rows()).Draw(t, "rows"))
			if back, err := DecodeSpan(s.Encode()); err != nil || !reflect.DeepEqual(back, s) {
				t.Fatalf("%+v is decoded as %+v: %v", s, back, err)
			}
			var ranks []int64
			for r := range s.Rows {
				ranks = append(ranks, rank+r)
			}
			var got []place
			for p, offset := range s.Locate(ranks) {
				got = append(got, place{p, offset})
			}
			if !slices.Equal(got, want[:s.Rows]) || !slices.Equal(s.CutAt(s.End()), q.Cut()) {
				t.Fatalf("span %+v has %v, want %v", s, got, want[:s.Rows])
			}
			want = want[s.Rows:]
		}
		if len(want) > 0 {
			t.Fatalf("%d offsets were lost", len(want))
		}
	})
}

// Rounds follow their schedule, and the lanes share them. The rounds of one lane are the batches of one partition.
func TestRoundsFollowTheSchedule(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		spec := tidemill.TrainSpec{Batch: rapid.IntRange(1, 600).Draw(t, "batch"), Lanes: rapid.IntRange(1, 9).Draw(t, "lanes"), FirstBatch: 1}
		spec.Round = rapid.IntRange(0, spec.Batch*spec.Lanes).Draw(t, "round")
		rows, available := rapid.Int64Range(0, 1<<22).Draw(t, "rows"), rapid.Int64Range(1, 1<<14).Draw(t, "available")
		one := tidemill.TrainSpec{Batch: int(MaxRoundRows(&spec)), FirstBatch: 1}
		s := &tidemill.Spec{Train: spec}
		size, _ := RoundSizeAt(s, rows)
		if batch, _ := NextAlignedBatchSizes(&one, rows); spec.Lanes == 1 && size != batch {
			t.Fatalf("a round of %d rows, and a batch of %d", size, batch)
		}
		if r := Next(s, rows, available, false); (r.Count > 0) != (available >= size) {
			t.Fatalf("%+v with %d rows for rounds of %d", r, available, size)
		}
		r := Next(s, rows, available, true)
		if last, _ := RoundSizeAt(s, rows+(r.Count-1)*r.Rows); r.Count < 1 || r.Rows != min(size, available) || last != size || r.FirstLane+r.Lanes > spec.Lanes {
			t.Fatalf("%+v for rounds of %d", r, size)
		}
		sum := int64(0)
		for i := range r.Lanes {
			sum += r.Step(i)
			if r.Step(i) < 1 || r.Step(i) > int64(spec.Batch) {
				t.Fatalf("lane %d of %+v pushes %d rows", i, r, r.Step(i))
			}
		}
		if sum != r.Rows {
			t.Fatalf("the lanes of %+v have %d rows", r, sum)
		}
	})
}

func TestShortBatchesDoNotMoveLaterBoundaries(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		spec := tidemill.TrainSpec{Batch: rapid.IntRange(1, 100).Draw(t, "batch"), Growth: rapid.IntRange(0, 300).Draw(t, "growth")}
		spec.FirstBatch, spec.Rest = rapid.IntRange(0, spec.Batch).Draw(t, "first"), rapid.IntRange(0, spec.Batch).Draw(t, "rest")
		rows := rapid.Int64Range(0, 1<<17).Draw(t, "rows")
		var begin, size, count int64 // find the batch that would contain this row if no batch were cut short
		for ; begin+size <= rows; size, count = spec.BatchesAt(begin) {
			begin += size
		}
		if rows > begin {
			size, count = begin+size-rows, 1
		}
		if got, n := NextAlignedBatchSizes(&spec, rows); got != size || min(n, 1<<30) != min(count, 1<<30) {
			t.Fatalf("%d batches of %d rows after %d, want %d of %d", n, got, rows, count, size)
		}
	})
}

func FuzzDecodeSpan(f *testing.F) {
	f.Add((&Span{Rank: 9, From: tidemill.Cut{4, 5}, Picks: Picks{}.Append(1, 1).Append(0, 300)}).Encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		s, err := DecodeSpan(b)
		if err != nil {
			if !errors.Is(err, tidemill.ErrCorrupt) {
				t.Fatal(err)
			}
			return
		}
		if cut := s.CutAt(s.End()); cut.Rows()-s.From.Rows() != s.Rows {
			t.Fatalf("%d ranks lead from %v to %v", s.Rows, s.From, cut)
		}
	})
}

// Rounds of several lanes grow by one lane at a time. Rounds follow each other without a gap, also after a short one.
func TestRoundsGrowByLanes(t *testing.T) {
	s := &tidemill.Spec{Train: tidemill.TrainSpec{Batch: 512, FirstBatch: 1, Lanes: 8}}
	for rows, want := range map[int64]int{500_000: 1, 600_000: 2, 1_000_000: 3, 1_900_000: 7, 2_100_000: 8} {
		if got := LaneCountAt(s, rows); got != want {
			t.Errorf("after %d rows, a round uses %d lanes, want %d", rows, got, want)
		}
	}
	rapid.Check(t, func(t *rapid.T) {
		lanes := rapid.IntRange(2, 9).Draw(t, "lanes")
		s.Train = tidemill.TrainSpec{Batch: 6, Lanes: lanes, Round: rapid.IntRange(lanes, 6*lanes).Draw(t, "round")}
		s.Train.FirstBatch = rapid.IntRange(1, s.Train.Round).Draw(t, "first")
		last := int64(0)
		for rows := int64(0); rows < int64(tidemill.BatchGrowth+2)*int64(s.Train.Round); {
			size, count := RoundSizeAt(s, rows)
			if size < last || size > max(int64(s.Train.FirstBatch), rows/tidemill.BatchGrowth) || count < 1 {
				t.Fatalf("after %d rows, %d rounds of %d follow rounds of %d", rows, count, size, last)
			}
			if rest, _ := RoundSizeAt(s, rows+1); size > 1 && rest != size-1 {
				t.Fatalf("a round of %d that is cut short after one row continues with %d", size, rest)
			}
			rows, last = rows+size, size
		}
		if last != int64(s.Train.Round) {
			t.Fatalf("the rounds end with %d rows", last)
		}
	})
}

// A large batch does not delay the use of all lanes.
func TestRoundsUseAllLanesBeforeBatchesGrow(t *testing.T) {
	s := &tidemill.Spec{Train: tidemill.TrainSpec{Batch: 2048, FirstBatch: 1, Lanes: 32}}
	if got := RowsUntilAllLanesUsed(s) >> 20; got != 8 {
		t.Errorf("all lanes are used after %d times 2²⁰ rows", got)
	}
	rapid.Check(t, func(t *rapid.T) {
		least := rapid.SampledFrom([]int{0, 32, 700}).Draw(t, "min_batch")
		s.Train = tidemill.TrainSpec{
			MinBatch: least, FirstBatch: max(1, least), Batch: rapid.IntRange(700, 3000).Draw(t, "batch"), Lanes: rapid.IntRange(1, 40).Draw(t, "lanes"),
		}
		available := rapid.Int64Range(700, 150_000).Draw(t, "available")
		r := Next(s, rapid.Int64Range(0, 1<<26).Draw(t, "rows"), available, true)
		most := int64(s.Train.Batch)
		if r.Lanes < s.Train.Lanes {
			most = int64(max(worthALaneRows, least))
		}
		if r.Count < 1 || r.Count*r.Rows > available || r.FirstLane+r.Lanes > s.Train.Lanes || r.Step(0) > most || r.Step(r.Lanes-1) < int64(least) {
			t.Fatalf("the rounds are %+v", r)
		}
	})
}

// Entries take one to four bytes here, because partitions and counts lie on both sides of the limit of one byte.
func TestCutAtCountsTheOffsetsBeforeARank(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := Span{Rank: 7, From: make(tidemill.Cut, 70)}
		for range rapid.IntRange(0, 12).Draw(t, "entries") {
			n := rapid.SampledFrom([]int64{1, 1, 2, 3, 127, 128, 300}).Draw(t, "n")
			s.Picks = s.Picks.Append(rapid.SampledFrom([]int{0, 1, 63, 64, 69}).Draw(t, "partition"), n)
			s.Rows += n
		}
		before := rapid.Int64Range(-2, s.Rows+2).Draw(t, "offsets")
		want, left := s.From.Clone(), max(0, before)
		for p, n := range s.Picks.All() {
			want[p] += min(n, left)
			left -= min(n, left)
		}
		if got := s.CutAt(s.Rank + before); !slices.Equal(got, want) {
			t.Fatalf("cut %v, want %v", got, want)
		}
	})
}

// With train.min_batch, every lane of a round has that many rows, unless fewer are available. No lane exceeds its batch.
func TestLanesGetTheirLeastRows(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		least := rapid.IntRange(2, 40).Draw(t, "min_batch")
		s := &tidemill.Spec{Train: tidemill.TrainSpec{
			MinBatch: least, FirstBatch: least, Batch: rapid.IntRange(least, 100).Draw(t, "batch"), Lanes: rapid.IntRange(1, 8).Draw(t, "lanes"),
		}}
		rows, available := rapid.Int64Range(0, 500_000).Draw(t, "rows"), rapid.Int64Range(1, 1000).Draw(t, "available")
		r := Next(s, rows, available, true)
		if r.Count < 1 || r.Count*r.Rows > available {
			t.Fatalf("the rounds are %+v", r)
		}
		for lane := range r.Lanes {
			if n := r.Step(lane); n < min(available, int64(least)) || n > int64(s.Train.Batch) {
				t.Fatalf("lane %d of %+v has %d rows", lane, r, n)
			}
		}
		if size, _ := NextAlignedBatchSizes(&s.Train, rows); size < int64(least) {
			t.Fatalf("a partition's next batch has %d rows", size)
		}
	})
}
