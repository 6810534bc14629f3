package pipe

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/tables"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// longAgo is a time in milliseconds, years before the clock of package synctest.
const longAgo = 600_000_000_000

// dropReleasedRows makes the stream drop the rows of topic events that no pipe retains, and returns the first offset that remains.
// The stream of w must have a limit of less than 4 MiB.
func (w *world) dropReleasedRows() int64 {
	w.Helper()
	topic, err := w.stream.Open(w.Context(), "events")
	if err != nil {
		w.Fatal(err)
	}
	tooMany := stampedRows(make([]stamped, 1<<18))
	defer tooMany.Release()
	if _, err := topic.Append(w.Context(), 0, tooMany, ""); err == nil {
		w.Fatal("the stream has no limit")
	}
	info, err := topic.Info(w.Context())
	if err != nil {
		w.Fatal(err)
	}
	return info.First[0]
}

// Windows without a bound keep their values when the pipe moves to another process, although the source has dropped the rows.
func TestWindowsOutlastTheirRows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rounds, rows = 3, 2500
		w := newWorld(t)
		w.stream = mem.New(mem.Config{MaxBytes: 3 << 20})
		w.cfg.Source = w.stream
		w.put("events", 1, 0)
		w.submit(`INSERT INTO out WITH (dedup.column = 'id') SELECT LAG(id) OVER h AS before, COUNT(DISTINCT id) OVER l AS n, APPROX_COUNT_DISTINCT(v) OVER h AS one
			FROM events WINDOW l AS (PARTITION BY v ORDER BY ts), h AS (PARTITION BY v ORDER BY ts RANGE INTERVAL '1' HOUR PRECEDING)`)
		for round := range int64(rounds) {
			_, leave := w.join("process" + strconv.FormatInt(round, 10))
			var log []stamped
			for i := round * rows; i < (round+1)*rows; i++ {
				row := stamped{id: i, ts: longAgo + i*2*60*minute, v: i % rows}
				if log = append(log, row, row); len(log) == 100 {
					w.put("events", 1, 0, log...)
					log = nil
				}
			}
			retry.Sleep(t.Context(), 5*time.Minute)
			leave()
			if first := w.dropReleasedRows(); first <= 2*round*rows {
				t.Fatalf("in round %d the source keeps the rows from %d on", round, first)
			}
		}
		before, counts, ones := w.column("out", "before"), w.column("out", "n"), w.column("out", "one")
		if len(before) != rounds*rows {
			t.Fatalf("%d rows are written", len(before))
		}
		for i := rows; i < len(before); i++ {
			if before[i] != strconv.Itoa(i-rows) || counts[i] != strconv.Itoa(i/rows+1) || ones[i] != "1" {
				t.Fatalf("row %d has %s, %s and %s", i, before[i], counts[i], ones[i])
			}
		}

		p, stored := New(w.cfg), &windowSet{store: w.store}
		if names, err := stored.listCheckpoints(t.Context(), snapshot.TableCheckpointPrefix("windows-out")); len(names) != 1 {
			t.Errorf("the store has %v: %v", names, err)
		}
		if err := p.Set(t.Context(), "out", tidemill.JobCancelled, ""); err != nil {
			t.Fatal(err)
		}
		if err := p.Delete(t.Context(), "out", false); err != nil {
			t.Fatal(err)
		}
		if names, err := stored.listCheckpoints(t.Context(), ""); len(names) > 0 || err != nil {
			t.Errorf("the deleted pipe has left %v: %v", names, err)
		}
	})
}

// A row whose frame has been dropped gets its value from the source. If the source has dropped the rows too, it is left out and counted.
func TestVeryLateRow(t *testing.T) {
	for _, sourceDrops := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			const batches, rows = 140, 4000 // more than two blocks of expiry
			w := newWorld(t)
			if sourceDrops {
				w.stream = mem.New(mem.Config{MaxBytes: 3 << 20})
				w.cfg.Source = w.stream
			}
			w.put("events", 1, 0)
			w.submit("INSERT INTO out SELECT COUNT(*) OVER (ORDER BY ts RANGE INTERVAL '61' SECOND PRECEDING) AS n FROM events QUALIFY v = 1")
			p, _ := w.join("a")
			log := make([]stamped, rows)
			for b := range int64(batches) {
				for i := range log {
					log[i].ts = longAgo + 1000*(b*rows+int64(i))
				}
				w.put("events", 1, 0, log...)
				if b%10 == 9 {
					retry.Sleep(t.Context(), time.Minute)
				}
			}
			w.put("events", 1, 0, stamped{ts: longAgo + 100_000, v: 1}, stamped{ts: log[rows-1].ts, v: 1})
			retry.Sleep(t.Context(), time.Minute)
			want, leftOut := []string{"63", "63"}, int64(0)
			if sourceDrops {
				want, leftOut = want[1:], 1
			}
			if got, st := w.column("out", "n"), w.reach(p, "out", tidemill.JobRunning); !slices.Equal(got, want) || st.LeftOut[wire.WindowDropped] != leftOut {
				t.Errorf("the counts are %v, want %v; left out: %v", got, want, st.LeftOut)
			}
		})
	}
}

// The edge of dedup.within is exact on both sides. A pipe that an earlier release has stored keeps its tiles.
func TestEdgesOfNewAndStoredPipes(t *testing.T) {
	for _, isStored := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			const start, hour = longAgo / day * day, 60 * minute
			w := newWorld(t)
			w.put("events", 1, 0, stamped{1, start, 0}, stamped{2, start, 1}, stamped{1, start + hour, 2}, stamped{2, start + hour + 1, 3},
				stamped{3, start + 3*hour + 1, 4}, stamped{3, start + 2*hour, 5}, stamped{3, start + hour, 6})
			w.submit("INSERT INTO out WITH (dedup.column = 'id', train.until_end = TRUE) SELECT v, COUNT(*) OVER (ORDER BY ts RANGE INTERVAL '1' HOUR PRECEDING) AS n FROM events")
			want := []string{"0", "1", "3", "4", "5", "1", "2", "1", "1", "2"}
			if isStored {
				want = []string{"0", "1", "4", "1", "2", "1"}
				if err := New(w.cfg).updateRecord(t.Context(), "out", func(r *Record) error {
					r.Reads.Dedup.Exact, r.Reads.Columns[0].Exact = false, false
					return nil
				}); err != nil {
					t.Fatal(err)
				}
			}
			p, _ := w.join("a")
			w.reach(p, "out", tidemill.JobFinished)
			if got := append(w.column("out", "v"), w.column("out", "n")...); !slices.Equal(got, want) {
				t.Errorf("the rows and their counts are %v, want %v", got, want)
			}
		})
	}
}

// LAG ignores its frame, so one that ends before the row is refused. The remedy gives the value at that time.
func TestLagWithSeasonalFrame(t *testing.T) {
	w := newWorld(t)
	w.put("events", 1, 0, stamped{1, march, 7}, stamped{2, march + minute, 8}, stamped{3, march + day, 9})
	const rest = "(v) OVER (ORDER BY ts RANGE BETWEEN INTERVAL '1' DAY PRECEDING AND INTERVAL '1' DAY PRECEDING) AS before FROM events"
	p, _ := w.join("a")
	if _, _, err := p.Submit(t.Context(), &wire.PipeOrder{SQL: []byte("INSERT INTO out SELECT LAG" + rest)}, nameIsFree); err == nil || !strings.Contains(err.Error(), "write LAST_VALUE") {
		t.Fatal(err)
	}
	w.submit("INSERT INTO out WITH (train.until_end = TRUE) SELECT LAST_VALUE" + rest)
	w.reach(p, "out", tidemill.JobFinished)
	if got := strings.Join(w.column("out", "before"), " "); got != "(null) (null) 7" {
		t.Error(got)
	}
}

// A damaged checkpoint pauses the pipe, and so does one that is missing or ahead of it once the source has dropped rows. The remedy works.
func TestUnusableCheckpoint(t *testing.T) {
	for _, want := range []string{"is damaged", "ahead of the pipe", "are missing"} {
		synctest.Test(t, func(t *testing.T) {
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			w := newWorld(t)
			w.stream = mem.New(mem.Config{MaxBytes: 3 << 20})
			w.cfg.Source = w.stream
			for i := range int64(30) {
				w.put("events", 1, 0, slices.Repeat([]stamped{{ts: longAgo + i*minute}}, 100)...)
			}
			rec := w.submit("INSERT INTO out SELECT COUNT(*) OVER (ORDER BY ts) AS n FROM events")
			p, leave := w.join("a")
			retry.Sleep(t.Context(), 5*time.Minute)
			leave()
			first := w.dropReleasedRows()
			names, err := (&windowSet{store: w.store}).listCheckpoints(t.Context(), "")
			must(err)
			switch want {
			case "is damaged":
				must(w.store.WriteAll(t.Context(), names[0], []byte("no checkpoint"), nil))
			case "are missing":
				must(w.store.Delete(t.Context(), names[0]))
			default:
				must(p.updateRecord(t.Context(), "out", func(r *Record) error { r.Cut[0]--; return nil }))
			}
			p, _ = w.join("b")
			if st := w.reach(p, "out", tidemill.JobPaused); !strings.Contains(st.Reason, want) {
				t.Fatal(st.Reason)
			}
			must(tables.DeleteCheckpoints(t.Context(), w.store, rec.windowCheckpointOwner()))
			must(p.Set(t.Context(), "out", tidemill.JobCancelled, ""))
			w.submit(rec.SQL)
			w.put("events", 1, 0, stamped{ts: longAgo + day})
			retry.Sleep(t.Context(), time.Minute)
			if got := w.column("out", "n"); len(got) != 3001 || got[3000] != strconv.FormatInt(3001-first, 10) {
				t.Errorf("%d rows are written, and the last has %s", len(got), got[len(got)-1])
			}
		})
	}
}
