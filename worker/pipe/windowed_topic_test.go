package pipe

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// owner is a process that runs a pipe with windows. The test steps its lanes, in a bubble of package synctest.
type owner struct {
	w         *world
	lanes     []*lane
	champions *championCache
	stop      context.CancelFunc
	stopped   chan struct{} // closed when the windowedTopic has stopped
}

// own starts an owner at the checkpoint in rec. Its reads and spans have random small sizes.
func (w *world) own(r *rand.Rand, rec *Record, into source.Topic) *owner {
	w.Helper()
	must := func(err error) {
		w.Helper()
		if err != nil {
			w.Fatal(err)
		}
	}
	ctx, stop := context.WithCancel(w.Context())
	o := &owner{w: w, stop: stop, stopped: make(chan struct{}), champions: &championCache{store: w.store, log: w.cfg.Logger, slots: map[string]*championCacheEntry{}}}
	o.champions.retainModel("m")
	q, err := compileQuery(rec)
	must(err)
	from, err := w.stream.Open(ctx, rec.Reads.Stream.Topic)
	must(err)
	info, err := from.Info(ctx)
	must(err)
	windows, err := newWindowSet(ctx, q, o.champions)
	must(err)
	agreed, done, err := readAgreedOrder(ctx, w.cfg.Records, rec)
	must(err)
	done = done.Max(info.First)
	topic := newWindowedTopic(from, from, windows, agreed, done, func(error) {})
	topic.spanRows = 1 + r.IntN(200)
	for p, at := range done {
		l := &lane{q: q, p: p, from: topic, into: into, transformer: newTransformer(q, p, o.champions, windows), chunk: 1 + r.IntN(60)}
		_, err := l.findResumeOffset(ctx, 0, at, -1)
		must(err)
		o.lanes = append(o.lanes, l)
	}
	go func() {
		defer close(o.stopped)
		if err := topic.run(ctx); ctx.Err() == nil && !errors.Is(err, errRebuild) {
			w.Errorf("the windows have stopped: %v", err)
		}
	}()
	return o
}

// step lets a lane carry out one effect, or wait a moment for rows.
func (o *owner) step(l *lane) {
	o.w.Helper()
	ctx, stop := context.WithTimeout(o.w.Context(), 30*time.Millisecond)
	defer stop()
	if _, err := l.runNextEffect(ctx); err != nil && stateAfterError(err) != "" {
		o.w.Fatal(err)
	}
}

// mustRebuild reports whether the owner has to start again.
func (o *owner) mustRebuild() bool {
	select {
	case <-o.stopped:
		return true
	default:
		return false
	}
}

// finish steps the lanes until they have reached end.
func (o *owner) finish(end tidemill.Cut) {
	o.w.Helper()
	for deadline, busy := time.Now().Add(time.Hour), true; busy; {
		if time.Now().After(deadline) {
			o.w.Fatal("the lanes are stalled")
		}
		busy = false
		for p, l := range o.lanes {
			o.step(l) // also a lane at its end, which reports its position when it asks for rows
			busy = busy || l.core.Position() < end[p]
		}
	}
}

// checkpoint saves the lanes' positions in rec.
func (o *owner) checkpoint(rec *Record) {
	var cut tidemill.Cut
	for _, l := range o.lanes {
		cut = append(cut, l.core.Position())
	}
	rec.Cut = rec.Cut.Max(cut)
}

func (o *owner) kill() {
	o.stop()
	<-o.stopped
	for _, l := range o.lanes {
		l.close()
	}
	o.champions.releaseModel("m")
}

// Rows and their repeats go to random partitions, of which some are idle and some are added. One or two owners are killed at random
// steps, and their appends fail. Each id must be written once. If the rows arrive in time order, each must also have the count of a
// single pass over all rows. Otherwise repeats are older than their originals, so that a new merge would keep the other copy.
func TestWindowsAcrossPartitions(t *testing.T) {
	seed := testrun.Seed(t)
	for i := range uint64(testrun.Size(16, 1000)) {
		if !t.Run(fmt.Sprintf("seed %d", seed+i), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { acrossPartitions(t, rand.New(rand.NewPCG(seed+i, 0))) })
		}) {
			t.Fatalf("again: TIDEMILL_TEST_SEED=%d", seed+i)
		}
	}
}

func acrossPartitions(t *testing.T, r *rand.Rand) {
	const start, window = 900_000_000_000 / minute * minute, 12 // a tile is a minute long, and each row has a minute of its own
	w, inOrder := newWorld(t), r.IntN(2) == 0
	end := make(tidemill.Cut, 1+r.IntN(4))
	events, idle := w.put("events", len(end), 0), r.IntN(2*len(end))
	var originals []stamped
	now := int64(start)
	draw := func() (p int, row stamped) {
		for p = r.IntN(len(end)); p == idle && len(end) > 1 && r.IntN(200) > 0; {
			p = r.IntN(len(end))
		}
		end[p]++
		now += minute
		if n := len(originals); n > 0 && r.IntN(3) == 0 {
			row = originals[max(0, n-1-r.IntN(4))]
			if inOrder {
				row.ts = now
			} else {
				row.ts -= minute / 2
			}
			return p, row
		}
		originals = append(originals, stamped{int64(len(originals)), now, r.Int64N(3)})
		return p, originals[len(originals)-1]
	}
	backlog := make([][]stamped, len(end))
	for range []int{0, 300, 4000}[r.IntN(3)] {
		p, row := draw()
		backlog[p] = append(backlog[p], row)
	}
	for p, rows := range backlog {
		w.put("events", len(end), p, rows...)
	}
	rec := w.submit("INSERT INTO out WITH (dedup.column = 'id'" + []string{"", ", key = 'v', partitions = 2"}[r.IntN(2)] +
		fmt.Sprintf(") SELECT id, v, COUNT(*) OVER (PARTITION BY v ORDER BY ts RANGE INTERVAL '%d' MINUTE PRECEDING) AS n FROM events", window))
	into, err := w.stream.Open(t.Context(), "out")
	if err != nil {
		t.Fatal(err)
	}
	calm := false
	into = &faulty{Topic: into, r: r, faultsOff: &calm}
	owners := make([]*owner, 1+r.IntN(2))
	for i := range owners {
		owners[i] = w.own(r, rec, into)
	}
	for range 700 {
		i := r.IntN(len(owners))
		switch o, fate := owners[i], r.IntN(400); {
		case fate < 12 || o.mustRebuild():
			o.kill()
			owners[i] = w.own(r, rec, into)
		case fate < 20:
			o.checkpoint(rec)
		case fate == 20:
			if end = slices.Concat(end, tidemill.Cut{0}); events.Grow(t.Context(), len(end)) != nil {
				t.Fatal("the topic does not grow")
			}
			retry.Sleep(t.Context(), partitionCheckEvery) // no producer uses a partition sooner
		case fate == 21 && inOrder: // earlier releases have stored no order
			for _, o := range owners {
				o.kill()
			}
			if err := deleteAgreedOrder(t.Context(), w.cfg.Records, rec.Name); err != nil {
				t.Fatal(err)
			}
			for i := range owners {
				owners[i] = w.own(r, rec, into)
			}
		case fate < 120:
			p, row := draw()
			w.put("events", len(end), p, row)
		default:
			o.step(o.lanes[r.IntN(len(o.lanes))])
		}
	}
	for _, o := range owners {
		o.kill()
	}
	calm = true
	last := w.own(r, rec, into)
	last.finish(end)
	last.kill()

	ids, counts := w.column("out", "id"), w.column("out", "n")
	written := make([]int, len(originals))
	for k, text := range ids {
		id, _ := strconv.Atoi(text)
		written[id]++
		want, row := 0, originals[id]
		for _, earlier := range originals[max(0, id-window) : id+1] {
			if earlier.v == row.v && earlier.ts >= row.ts-window*minute {
				want++
			}
		}
		if inOrder && counts[k] != strconv.Itoa(want) {
			t.Fatalf("row %d has the count %s, want %d", id, counts[k], want)
		}
	}
	if id := slices.IndexFunc(written, func(n int) bool { return n != 1 }); id >= 0 {
		t.Fatalf("row %d is written %d times", id, written[id])
	}
}

// A running pipe counts live rows of all partitions promptly, although one is empty, and includes a partition that is added.
func TestWindowsOfLiveRows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, now := newWorld(t), time.Now().UnixMilli()
		events := w.put("events", 3, 0)
		w.submit("INSERT INTO out WITH (partitions = 1) SELECT COUNT(*) OVER (ORDER BY ts RANGE INTERVAL '1' DAY PRECEDING) AS n FROM events")
		w.join("a")
		retry.Sleep(t.Context(), time.Second)
		for i, p := range []int{0, 1, 1, 0} {
			w.put("events", 3, p, stamped{ts: now + int64(i)})
			retry.Sleep(t.Context(), 2*liveHold)
			if got := w.column("out", "n"); len(got) != i+1 || got[i] != strconv.Itoa(i+1) {
				t.Fatalf("after %d rows the counts are %v", i+1, got)
			}
		}
		if err := events.Grow(t.Context(), 4); err != nil {
			t.Fatal(err)
		}
		w.put("events", 4, 3, stamped{ts: now + 10})
		w.put("events", 4, 0, stamped{ts: now + 11})
		retry.Sleep(t.Context(), time.Second)
		if got := w.column("out", "n"); !slices.Equal(slices.Sorted(slices.Values(got)), []string{"1", "2", "3", "4", "5", "6"}) {
			t.Errorf("with the new partition the counts are %v", got)
		}
	})
}

// A pipe with an end and a label join stops before its young rows, and their windows are complete when it is submitted again.
func TestWindowsAcrossPartitionsWithLabels(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const start, rows = 900_000_000_000 / minute * minute, 600
		w := newWorld(t)
		p, _ := w.join("a")
		for round := range int64(2) {
			for i := round * rows; i < (round+1)*rows; i++ {
				w.put("events", 3, int(i*i%7%3), stamped{id: i, ts: start + i*minute})
				w.put("labels", 1, 0, stamped{id: i, ts: start + i*minute})
			}
			w.submit(`INSERT INTO out WITH (train.until_end = TRUE) SELECT id, COUNT(*) OVER (ORDER BY ts RANGE INTERVAL '12' MINUTE PRECEDING) AS n,
				EXISTS (SELECT 1 FROM labels l WHERE l.id = events.id AND l.ts BETWEEN events.ts AND events.ts + INTERVAL '1' HOUR) AS label FROM events`)
			retry.Sleep(t.Context(), time.Minute)
			w.reach(p, "out", tidemill.JobFinished)
		}
		ids, counts := w.column("out", "id"), w.column("out", "n")
		if len(ids) != 2*rows-60 {
			t.Errorf("%d rows are written, want all but those of the last hour", len(ids))
		}
		for k, text := range ids {
			if id, _ := strconv.Atoi(text); counts[k] != strconv.Itoa(min(id+1, 13)) {
				t.Fatalf("row %d has the count %s", id, counts[k])
			}
		}
	})
}

// Windows over rows that come newest first are refused, and the remedies work. Rows that are sorted by key and time are accepted.
func TestWindowsNeedTimeOrder(t *testing.T) {
	w := newWorld(t)
	var falling, byKey []stamped
	for i := range int64(400) {
		falling, byKey = append(falling, stamped{id: i % 4, ts: march - i*minute}), append(byKey, stamped{id: i / 10, ts: march + (i%10-i/10)*minute})
	}
	w.put("falling", 1, 0, falling...)
	w.put("by_key", 1, 0, byKey...)
	const counts = " SELECT COUNT(*) OVER (PARTITION BY id ORDER BY ts RANGE INTERVAL '1' HOUR PRECEDING) AS n FROM "
	_, _, err := New(w.cfg).Submit(t.Context(), &wire.PipeOrder{SQL: []byte("INSERT INTO a" + counts + "falling")}, nameIsFree)
	if !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), `not in the order of column "ts"`) {
		t.Errorf("rows in falling order: %v", err)
	}
	w.submit("INSERT INTO b WITH (stream.from = 'latest')" + counts + "falling")
	w.submit("INSERT INTO c" + counts + "by_key")
	w.submit("INSERT INTO d WITH (time.max_out_of_order = '1h')" + counts + "falling")

	// A pipe that repartitions a backlog appends long runs from each of its partitions. Their times rise, and overlap.
	for p := range int64(4) {
		var run []stamped
		for i := range int64(1000) {
			run = append(run, stamped{id: i % 3, ts: march + i*minute + p})
		}
		w.put("mixed", 1, 0, run...)
	}
	_, _, err = New(w.cfg).Submit(t.Context(), &wire.PipeOrder{SQL: []byte("INSERT INTO e" + counts + "mixed")}, nameIsFree)
	if !errors.Is(err, tidemill.ErrInvalid) {
		t.Errorf("runs that overlap in time: %v", err)
	}
}

// Runs that overlap in time pause a pipe if they arrive after its submit. Live rows in the same order do not.
func TestLaterRowsNeedTimeOrder(t *testing.T) {
	for state, age := range map[string]time.Duration{tidemill.JobPaused: 24 * time.Hour, tidemill.JobRunning: time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			w, start := newWorld(t), time.Now().Add(-age).UnixMilli()
			w.put("mixed", 1, 0)
			w.submit("INSERT INTO out SELECT COUNT(*) OVER (PARTITION BY id ORDER BY ts RANGE INTERVAL '1' HOUR PRECEDING) AS n FROM mixed")
			pipes, _ := w.join("a")
			for p := range int64(4) {
				var run []stamped
				for i := range int64(100) {
					run = append(run, stamped{id: i % 3, ts: start + 10*i + p})
				}
				w.put("mixed", 1, 0, run...)
				retry.Sleep(t.Context(), time.Second)
			}
			st, err := pipes.Get(t.Context(), "out")
			if err != nil || st.State != state || (state == tidemill.JobPaused) != strings.Contains(st.Reason, `not in the order of column "ts"`) {
				t.Errorf("with rows that are %v old, the pipe is %s: %s (%v)", age, st.State, st.Reason, err)
			}
		})
	}
}
