package pipe

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/input/join"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source"
)

const existsInWindow = "SELECT id, EXISTS (SELECT 1 FROM labels l WHERE " + inWindow + ") AS label FROM events e"

// A partlyReadable topic hides the records before first, as if they had expired, and those from open on, as an open transaction does.
type partlyReadable struct {
	source.Topic
	first, open tidemill.Cut
}

func (t *partlyReadable) Info(ctx context.Context) (source.Info, error) {
	info, err := t.Topic.Info(ctx)
	info.First = info.First.Max(t.first)
	if t.open != nil {
		info.Next = t.open
	}
	return info, err
}

func (t *partlyReadable) WrittenEnd(ctx context.Context) (tidemill.Cut, error) {
	info, err := t.Topic.Info(ctx)
	return info.Next, err
}

// putEvents appends an event for each of the minutes from to to, and a label for every hundredth.
func (w *world) putEvents(from, to int64) (labels source.Topic) {
	var events, some []stamped
	for i := from; i < to; i++ {
		events = append(events, stamped{i, march + i*minute, 0})
		if i%100 == 0 {
			some = append(some, stamped{i, march + (i+1)*minute, 0})
		}
	}
	w.put("events", 1, 0, events...)
	return w.put("labels", 1, 0, some...)
}

// written returns the label of each row of topic out, by its id.
func (w *world) written() map[string]string {
	all, labels := map[string]string{}, w.column("out", "label")
	for i, id := range w.column("out", "id") {
		all[id] = labels[i]
	}
	return all
}

// rowsOf returns the rows of a topic as a table.
func (w *world) rowsOf(topic source.Topic) rowset.Set {
	info, err := topic.Info(w.Context())
	if err != nil {
		w.Fatal(err)
	}
	return rowset.Set{Name: info.Name, Schema: info.Schema, Scan: func(ctx context.Context, f rowset.Visitor) error {
		for p, next := range info.Next {
			for b, err := range source.Scan(ctx, topic, p, tidemill.Range{Next: next}, 100) {
				if err == nil {
					err = f(b.Rows)
				}
				if err != nil {
					return err
				}
			}
		}
		return nil
	}}
}

// Labels begin late, pause, end early, lack a time or a key, or name no row. A pipe with an end and a table then give the same rows the
// same labels, and count the others alike. No row with a label is negative.
func TestPipeAndTableLabelAlike(t *testing.T) {
	seed := testrun.Seed(t)
	for i := range testrun.Size[uint64](4, 200) {
		t.Run(fmt.Sprintf("seed %d", seed+i), func(t *testing.T) { labelBothWays(t, rand.New(rand.NewPCG(seed+i, 0))) })
	}
}

func labelBothWays(t *testing.T, r *rand.Rand) {
	const minutes = 3000
	w, parts := newWorld(t), 1+r.IntN(3)
	begin, pause, end := 400*r.Int64N(2), 1000+r.Int64N(500), minutes-400*r.Int64N(2)
	events, labels, positive := make([][]stamped, parts), make([][]stamped, parts), map[string]bool{}
	for i := range int64(minutes) {
		p, q, at := r.IntN(parts), r.IntN(parts), i+r.Int64N(20)
		events[p] = append(events[p], stamped{i, march + i*minute, 0})
		positive[fmt.Sprint(i)] = r.IntN(2) == 0
		if !positive[fmt.Sprint(i)] || at < begin || at >= end || (at >= pause && at < pause+400) {
			continue
		}
		l := stamped{i, march + at*minute, 0}
		switch r.IntN(40) {
		case 0:
			l.ts = join.NoTime
		case 1:
			labels[q] = append(labels[q], stamped{-1, l.ts, 0}, stamped{minutes + i, l.ts, 0})
		}
		labels[q] = append(labels[q], l)
	}
	var eventTopic, labelTopic source.Topic
	for p := range parts {
		eventTopic, labelTopic = w.put("events", parts, p, events[p]...), w.put("labels", parts, p, labels[p]...)
	}
	pipes, _ := w.join("a")
	w.submit("INSERT INTO out WITH (train.until_end = true) " + existsInWindow)
	st := w.reach(pipes, "out", tidemill.JobFinished)
	written := w.written()
	for id, label := range written {
		if label != fmt.Sprint(positive[id]) {
			t.Fatalf("row %s has the label %s", id, label)
		}
	}
	if len(written) < minutes/3 || st.LeftOut["undated"] == 0 || st.LeftOut["outage"] == 0 {
		t.Errorf("%d rows are written, and %v left out", len(written), st.LeftOut)
	}
	for _, topic := range []source.Topic{nil, labelTopic} {
		table, err := w.rowsOf(eventTopic).WithLabels(t.Context(), w.rowsOf(labelTopic), rowset.LabelJoin{
			Column: "label", Key: "id", Time: "ts", RowKey: "id", RowTime: "ts", Window: join.Window{Within: 30 * minute}, Topic: topic,
		})
		if err != nil {
			t.Fatal(err)
		}
		known := map[string]string{}
		err = table.Known.Scan(t.Context(), func(b arrow.RecordBatch) error {
			for i := range int(b.NumRows()) {
				known[b.Column(0).ValueStr(i)] = b.Column(3).ValueStr(i)
			}
			return nil
		})
		if err != nil || !maps.Equal(known, written) || !maps.Equal(table.LeftOut, st.LeftOut) || !maps.Equal(table.Unused, st.Odd) {
			t.Errorf("the table has %d rows, %v and %v; the pipe %d, %v and %v; error %v", len(known), table.LeftOut, table.Unused, len(written), st.LeftOut, st.Odd, err)
		}
	}
}

// Labels expire while a pipe is stopped, or between two of its reads. They are too rare for the gap to count as an outage.
func TestExpiredLabelsMakeNoNegatives(t *testing.T) {
	for _, restart := range []bool{false, true} {
		w := newWorld(t)
		topic := &partlyReadable{Topic: w.putEvents(0, 3000)}
		rec := w.submit("INSERT INTO out " + existsInWindow)
		x := w.process(rec, 0)
		x.later.topic = topic
		x.run()
		w.putEvents(3000, 5000)
		topic.first = tidemill.Cut{35}
		if restart {
			x.kill(rec, true)
			x = w.process(rec, 0)
			x.later.topic = topic
		}
		for range 5 {
			x.run()
		}
		x.kill(rec, false)
		written := w.written()
		if got := []string{written["2900"], written["3000"], written["3400"], written["4000"], written["4001"]}; !slices.Equal(got, []string{"true", "", "", "true", "false"}) {
			t.Errorf("restart %v: the labels are %q", restart, got)
		}
	}
}

// Each partition of a label topic has lost another period. A table leaves out the rows of the longest.
func TestTableNoticesExpiredLabels(t *testing.T) {
	w := newWorld(t)
	var events, labels source.Topic
	for i := range int64(600) {
		events, labels = w.put("events", 1, 0, stamped{i, march + i*minute, 0}), w.put("labels", 2, int(i%2), stamped{i, march + i*minute, 0})
	}
	table, err := w.rowsOf(events).WithLabels(t.Context(), w.rowsOf(labels), rowset.LabelJoin{
		Column: "label", Key: "id", Time: "ts", RowKey: "id", RowTime: "ts", Window: join.Window{Within: 30 * minute},
		Topic: &partlyReadable{Topic: labels, first: tidemill.Cut{5, 100}},
	})
	if want := map[string]int64{"lost": 204, "young": 30}; err != nil || !maps.Equal(table.LeftOut, want) {
		t.Errorf("%v are left out, want %v; error %v", table.LeftOut, want, err)
	}
}

func TestRowsWaitForAnOpenTransaction(t *testing.T) {
	w := newWorld(t)
	topic := &partlyReadable{Topic: w.putEvents(0, 3000), open: tidemill.Cut{27}}
	rec := w.submit("INSERT INTO out " + existsInWindow)
	x := w.process(rec, 0)
	defer x.kill(rec, false)
	x.later.topic = topic
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if err := x.later.readNewLabels(ctx, x.began); !errors.Is(err, context.DeadlineExceeded) || x.later.join.VerdictForEventTime(march+2800*minute) != join.Wait {
		t.Fatalf("the join has gone on; error %v", err)
	}
	topic.open = nil
	for range 5 {
		x.run()
	}
	if label := w.written()["2800"]; label != "true" {
		t.Errorf("a label behind the transaction gives %q", label)
	}
}

// Labels that name no row are refused at submit. If they come later, the pipe writes nothing and pauses.
func TestLabelsThatNameNoRow(t *testing.T) {
	w := newWorld(t)
	var events, labels []stamped
	for i := range int64(600) {
		events, labels = append(events, stamped{i, march + i*minute, 0}), append(labels, stamped{i + 7000, march + i*minute, 0})
	}
	w.put("events", 1, 0, events...)
	w.put("labels", 1, 0)
	w.submit("INSERT INTO out " + existsInWindow)
	w.put("labels", 1, 0, labels...)
	const want = `column "id" of topic labels has 7000, 7001, 7002, and column "id" of topic events has 0, 1, 2`
	pipes, _ := w.join("a")
	if st := w.reach(pipes, "out", tidemill.JobPaused); st.Written > 0 || !strings.Contains(st.Reason, want) {
		t.Errorf("%d rows are written: %s", st.Written, st.Reason)
	}
	_, _, err := pipes.Submit(t.Context(), &wire.PipeOrder{SQL: []byte("INSERT INTO other " + existsInWindow), File: "a.sql"}, nameIsFree)
	if !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), want) {
		t.Errorf("submit: %v", err)
	}
}
