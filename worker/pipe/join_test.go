package pipe

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
)

// march is a past time that is aligned to a tile boundary.
var march = time.Date(2026, 3, 2, 0, 0, 0, 0, time.UTC).UnixMilli()

const inWindow = "l.id = e.id AND l.ts BETWEEN e.ts AND e.ts + INTERVAL '30' MINUTE"

func TestConditionsAndValuesOfLabels(t *testing.T) {
	w := newWorld(t)
	w.put("events", 1, 0, stamped{1, march, 0}, stamped{2, march, 0}, stamped{3, march, 0}, stamped{-1, march, 0}, stamped{4, march + 31*minute, 0})
	w.put("labels", 1, 0, stamped{1, march + 9*minute, 2}, stamped{1, march + minute, 7}, stamped{2, march + minute, 3}, stamped{3, march + 31*minute, 9}, stamped{-1, march, 9})
	for i, c := range []struct{ label, want string }{
		{"EXISTS (SELECT 1 FROM labels l WHERE %s)", "true true false false"},
		{"EXISTS (SELECT 1 FROM labels l WHERE l.V BETWEEN 5 AND 8 AND %s AND (l.v = 7 OR v = 3))", "true false false false"},
		{"(SELECT l.v FROM labels l WHERE %s)", "7 3 (null) (null)"},
		{"(SELECT l.v / 2 FROM labels l WHERE %s ORDER BY l.ts DESC LIMIT 1)", "1 1.5 (null) (null)"},
		{"COALESCE((SELECT SUM(l.v) FROM labels l WHERE %s), -1)", "9 3 -1 -1"},
		{"(SELECT AVG(v) FROM labels AS l WHERE %s)", "4.5 3 (null) (null)"},
		{"(SELECT MIN(l.v) FROM labels l WHERE %s)", "2 3 (null) (null)"},
		{"(SELECT MAX(l.v) FROM labels l WHERE %s AND l.v < 7)", "2 3 (null) (null)"},
		{"(SELECT COUNT(*) FROM labels l WHERE %s)", "2 1 0 0"},
		{"(SELECT COUNT(NULLIF(l.v, 3)) FROM labels l WHERE %s)", "2 0 0 0"},
	} {
		name := fmt.Sprint("out", i)
		rec := w.submit("INSERT INTO " + name + " WITH (train.until_end = true) SELECT " + fmt.Sprintf(c.label, inWindow) + " AS label FROM events e")
		x := w.process(rec, 0)
		x.run()
		x.kill(rec, false)
		if got := strings.Join(w.column(name, "label"), " "); got != c.want {
			t.Errorf("%s gives %s, want %s", c.label, got, c.want)
		}
	}
	for statement, want := range map[string]string{
		"INSERT INTO a SELECT EXISTS (SELECT 1 FROM labels l WHERE " + inWindow + " AND l.w = 1) AS label FROM events e": `in the subquery's topic, there is no column "w"`,
		"INSERT INTO a SELECT EXISTS (SELECT 1 FROM labels l WHERE " + inWindow + " AND l.v) AS label FROM events e":     "write a comparison",
		"INSERT INTO a SELECT (SELECT l.ts FROM labels l WHERE " + inWindow + ") AS label FROM events e":                 "select a number",
		"INSERT INTO a WITH (dedup.column = 'id') SELECT * FROM events":                                                  "add time.column",
		"INSERT INTO a WITH (dedup.column = 'idd', time.column = 'ts') SELECT * FROM events":                             "did you mean id?",
		"INSERT INTO a WITH (dedup.column = 'id', time.column = 'tss') SELECT * FROM events":                             "tss",
		"INSERT INTO a SELECT EXISTS (SELECT 1 FROM events l WHERE " + inWindow + ") AS label FROM events e":             "each row matches itself",
		"INSERT INTO a WITH (dedup.within = '1h') SELECT * FROM events":                                                  "add dedup.column",
	} {
		if _, _, err := New(w.cfg).Submit(t.Context(), &wire.PipeOrder{SQL: []byte(statement), File: "a.sql"}, nameIsFree); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %s", statement, err, want)
		}
	}
}

// A pipe with an end counts the rows that it leaves out. It stops before the unlabelled rows at the end, and labels
// them when it is submitted again.
func TestRowsThatAreLeftOutAreCounted(t *testing.T) {
	w := newWorld(t)
	add := func(from, to int64) { // from and to are minutes; the labels of minutes 200 to 399 are lost
		for i := from; i < to; i++ {
			w.put("events", 1, 0, stamped{i, march + i*minute, 0})
			if i < 200 || i >= 400 {
				w.put("labels", 1, 0, stamped{i, march + i*minute, 0})
			}
		}
	}
	p, _ := w.join("a")
	for _, c := range []struct {
		from, to, written int64
		want              map[string]int64
	}{{0, 600, 336, map[string]int64{"outage": 234, "young": 30}}, {600, 700, 436, map[string]int64{"outage": 234, "young": 30}}} {
		add(c.from, c.to)
		w.submit("INSERT INTO out WITH (train.until_end = true) SELECT id, EXISTS (SELECT 1 FROM labels l WHERE " + inWindow + ") AS label FROM events e")
		st := w.reach(p, "out", tidemill.JobFinished)
		if labels := w.column("out", "label"); st.Written != c.written || !maps.Equal(st.LeftOut, c.want) || slices.Contains(labels, "false") {
			t.Errorf("after %d rows, %d are written and %v left out; want %d and %v", c.to, st.Written, st.LeftOut, c.written, c.want)
		}
	}
}

// A restarted process rereads labels whose rows were already written. It must not count them as labels without a row.
func TestRestartCountsNoOddLabels(t *testing.T) {
	w := newWorld(t)
	add := func(from, to int64) {
		for i := from; i < to; i++ {
			w.put("events", 1, 0, stamped{i, march + i*minute, 0})
			w.put("labels", 1, 0, stamped{i, march + i*minute, 0})
		}
	}
	add(0, 300)
	rec := w.submit("INSERT INTO out SELECT id, EXISTS (SELECT 1 FROM labels l WHERE " + inWindow + ") AS label FROM events e")
	x := w.process(rec, 10)
	x.run()
	x.kill(rec, false)
	x = w.process(rec, 10)
	defer x.kill(rec, false)
	x.run()
	w.put("labels", 1, 0, stamped{9999, march + 310*minute, 0})
	add(300, 600)
	for range 6 {
		x.run()
	}
	if odd := x.later.unusedLabelCounts(false); !maps.Equal(odd, map[string]int64{"lone": 1}) {
		t.Errorf("odd labels %v, want only the one without a row", odd)
	}
}

// Repeats are dropped, and windows do not count them. Neither restarts nor rows with wrong times change the other rows' windows.
func TestRepeatsAndWrongTimesInWindows(t *testing.T) {
	seed := testrun.Seed(t)
	r, w := rand.New(rand.NewPCG(seed, 0)), newWorld(t)
	var rows []stamped
	var ids, counts []string
	for i := range int64(6000) {
		rows = append(rows, stamped{i, march + i*minute, 0})
		ids, counts = append(ids, fmt.Sprint(i)), append(counts, fmt.Sprint(min(i+1, 61)))
		switch r.IntN(30) {
		case 0:
			rows = append(rows, stamped{max(0, i-r.Int64N(30)), march + i*minute, 0})
		case 1: // add a row without an id, which is never a repeat; its wrong time puts it alone in its window
			rows = append(rows, stamped{-1, march + (1-2*r.Int64N(2))*(365+i)*day, 0})
			ids, counts = append(ids, "(null)"), append(counts, "1")
		}
	}
	w.put("events", 1, 0)
	plain := w.submit("INSERT INTO plain WITH (dedup.column = 'id', time.column = 'ts') SELECT id FROM events")
	counted := w.submit("INSERT INTO counted WITH (dedup.column = 'id') SELECT id, COUNT(*) OVER (ORDER BY ts RANGE INTERVAL '1' HOUR PRECEDING) AS n FROM events")
	for end := (tidemill.Cut{0}); len(rows) > 0; {
		n := min(len(rows), 1+r.IntN(5000))
		end[0] += int64(n)
		w.put("events", 1, 0, rows[:n]...)
		rows = rows[n:]
		for _, rec := range []*Record{plain, counted} {
			into, err := w.stream.Open(t.Context(), rec.Fills.Topic)
			if err != nil {
				t.Fatal(err)
			}
			o := w.own(r, rec, into)
			o.finish(end)
			if r.IntN(2) == 0 {
				o.checkpoint(rec)
			}
			o.kill()
		}
	}
	if !slices.Equal(w.column("plain", "id"), ids) || !slices.Equal(w.column("counted", "id"), ids) {
		t.Errorf("seed %d: the rows are not the first of each id", seed)
	}
	if !slices.Equal(w.column("counted", "n"), counts) {
		t.Errorf("seed %d: the counts are not those of the rows without repeats", seed)
	}
}

// A table whose pipe skips deletes unasked cannot be joined. Either remedy lifts the refusal.
func TestJoinWithLostDeletes(t *testing.T) {
	for _, copied := range []tidemill.KafkaSpec{{}, {Compacted: true}, {Compacted: true, Deletes: tidemill.ChangeSkip}, {Deletes: tidemill.ChangeSkip}, {Tombstones: true}} {
		w := newWorld(t)
		w.put("events", 1, 0, stamped{1, march + minute, 0})
		w.put("cards", 1, 0, stamped{1, march, 0})
		w.put("changes", 1, 0)
		w.submit("INSERT INTO cards SELECT * FROM changes")
		p := New(w.cfg)
		err := p.updateRecord(t.Context(), "cards", func(r *Record) error {
			r.Reads.Stream.Kafka = &copied
			if !copied.Compacted { // the tombstones of a compacted topic are not counted
				r.LeftOut = map[string]int64{tidemill.Deleted: 2}
			}
			return nil
		})
		if err == nil {
			_, _, err = p.Submit(t.Context(), &wire.PipeOrder{SQL: []byte("INSERT INTO out SELECT c.v AS n FROM events e ASOF LEFT JOIN cards c ON c.id = e.id AND e.ts >= c.ts")}, nameIsFree)
		}
		if lost := copied.Deletes == "" && !copied.Tombstones; lost != (err != nil) || lost && !strings.Contains(err.Error(), "deleted keys stay in table cards") {
			t.Errorf("%+v: %v", copied, err)
		}
	}
}

func TestJoinWithLostRowsIsRefused(t *testing.T) {
	w := newWorld(t)
	w.stream = mem.New(mem.Config{MaxBytes: 1 << 20})
	defer w.stream.Close()
	w.cfg.Source = w.stream
	w.put("orders", 1, 0, stamped{1, march + minute, 0})
	if err := w.put("events", 1, 0, stamped{1, march, 0}).Retain(t.Context(), "job", tidemill.Cut{1}); err != nil {
		t.Fatal(err)
	}
	if w.dropReleasedRows() == 0 {
		t.Fatal("no row was dropped")
	}
	w.put("events", 1, 0, stamped{2, march, 0})
	const statement = "INSERT INTO out SELECT e.v AS n FROM orders o ASOF LEFT JOIN events e ON e.id = o.id AND o.ts >= e.ts"
	if _, _, err := New(w.cfg).Submit(t.Context(), &wire.PipeOrder{SQL: []byte(statement)}, nameIsFree); !strings.Contains(fmt.Sprint(err), "has lost 1 rows") {
		t.Errorf("got %v", err)
	}
}
