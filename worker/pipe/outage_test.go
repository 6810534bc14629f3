package pipe

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/input/join"
	"github.com/tidemill/tidemill/internal/stream/source"
)

const minute, hour, day = 60_000, 60 * 60_000, 24 * 60 * 60_000

// stamped is a row of the topics in these tests.
type stamped struct{ id, ts, v int64 }

func stampedRows(rows []stamped) arrow.RecordBatch {
	b := array.NewRecordBuilder(memory.DefaultAllocator, arrow.NewSchema([]arrow.Field{
		{Name: "id", Type: arrow.PrimitiveTypes.Int64, Nullable: true}, {Name: "ts", Type: arrow.FixedWidthTypes.Timestamp_ms, Nullable: true},
		{Name: "v", Type: arrow.PrimitiveTypes.Int64, Nullable: true},
	}, nil))
	defer b.Release()
	for _, r := range rows {
		b.Field(0).(*array.Int64Builder).AppendValues([]int64{r.id}, []bool{r.id >= 0})
		b.Field(1).(*array.TimestampBuilder).AppendValues([]arrow.Timestamp{arrow.Timestamp(r.ts)}, []bool{r.ts != join.NoTime})
		b.Field(2).(*array.Int64Builder).Append(r.v)
	}
	return b.NewRecordBatch()
}

// put appends rows to a partition. It creates the topic if necessary.
func (w *world) put(name string, partitions, p int, rows ...stamped) source.Topic {
	w.Helper()
	batch := stampedRows(rows)
	topic, err := w.stream.Create(w.Context(), name, partitions, batch.Schema())
	if err == nil && len(rows) > 0 {
		_, err = topic.Append(w.Context(), p, batch, "")
	}
	if err != nil {
		w.Fatal(err)
	}
	return topic
}

// column returns a column of a topic as text, one partition after the other.
func (w *world) column(name, column string) (all []string) {
	w.Helper()
	topic, err := w.stream.Open(w.Context(), name)
	if err != nil {
		w.Fatal(err)
	}
	info, err := topic.Info(w.Context())
	if err != nil {
		w.Fatal(err)
	}
	for p, next := range info.Next {
		for b, err := range source.Scan(w.Context(), topic, p, tidemill.Range{Next: next}, chunkRows) {
			if err != nil {
				w.Fatal(err)
			}
			for a, i := b.Rows.Column(b.Rows.Schema().FieldIndices(column)[0]), 0; i < a.Len(); i++ {
				all = append(all, a.ValueStr(i))
			}
		}
	}
	return all
}

// process simulates a process that runs all partitions of a pipe, step by step.
type process struct {
	w     *world
	later *labelJoiner
	lanes []*lane
	began tidemill.Cut
}

func (w *world) process(rec *Record, chunk int) *process {
	w.Helper()
	open := func(name string) source.Topic {
		topic, err := w.stream.Open(w.Context(), name)
		if err != nil {
			w.Fatal(err)
		}
		return topic
	}
	q, err := compileQuery(rec)
	if err != nil {
		w.Fatal(err)
	}
	from, x := open(rec.Reads.Stream.Topic), &process{w: w, began: rec.Cut.Clone()}
	if l := rec.Reads.Labels; l != nil {
		x.later = newLabelJoiner(rec, from, open(l.Topic), w.cfg.Logger)
	}
	for p, at := range rec.Cut {
		l := &lane{q: q, p: p, from: from, into: open(rec.Fills.Topic), transformer: newTransformer(q, p, nil, nil), joiner: x.later, chunk: chunk}
		end := int64(-1)
		if rec.Reads.End != nil {
			end = rec.Reads.End[p]
		}
		if _, err := l.findResumeOffset(w.Context(), 0, at, end); err != nil {
			w.Fatal(err)
		}
		x.lanes = append(x.lanes, l)
	}
	return x
}

// run reads the labels, and processes each partition until it has to wait.
func (x *process) run() {
	x.w.Helper()
	if x.later != nil {
		if err := x.later.readNewLabels(x.w.Context(), x.began); err != nil {
			x.w.Fatal(err)
		}
	}
	none, cancel := context.WithCancel(x.w.Context()) // with a cancelled context, a step returns instead of blocking
	cancel()
	for _, l := range x.lanes {
		for over, err := false, error(nil); !over && !errors.Is(err, context.Canceled); {
			if over, err = l.runNextEffect(none); err != nil && !errors.Is(err, context.Canceled) {
				x.w.Fatal(err)
			}
		}
	}
}

// kill ends the process. If note is true, it first saves its position in rec.
func (x *process) kill(rec *Record, note bool) {
	for p, l := range x.lanes {
		l.close()
		if note {
			rec.Cut[p] = l.core.Position()
		}
	}
	if note && x.later != nil {
		x.later.saveProgress(rec)
	}
}

// The label topic starts late and has outages, whose labels are lost or arrive afterwards. Both topics have wrong times
// and several partitions, and the process is killed at random. No row may get a wrong label, and every row that no
// outage affects must be written, except that one whose label has a placeholder for its time must not.
// Each outage lasts at least 80 times the mean gap between labels. The guide promises
// to detect outages of that length, even if a stray label falls into them.
func TestOutagesAndWrongTimes(t *testing.T) {
	seed := testrun.Seed(t)
	for i := range testrun.Size(testrun.SlowSize[uint64](t, 8, 24), 600) {
		t.Run(fmt.Sprintf("seed %d", seed+i), func(t *testing.T) { outages(t, rand.New(rand.NewPCG(seed+i, 0))) })
	}
}

func outages(t *testing.T, r *rand.Rand) {
	const length, step, within, shortest = 48 * hour, 10 * minute, 30 * minute, 80 * minute // there is one label per minute
	w, begin := newWorld(t), time.Now().UnixMilli()-r.Int64N(2)*30*day-length
	parts, labelParts, bounded := 1+r.IntN(3), 1+r.IntN(3), r.IntN(3) == 0

	type outage struct {
		from, to int64
		lost     bool
	}
	var down []outage
	for i := range int64(4) { // at most one outage per 12 hours; the first may be a late start, and the last may never end
		o := outage{from: i*12*hour + 2*hour + r.Int64N(4*hour), lost: r.IntN(2) == 0}
		o.to = o.from + shortest + r.Int64N(3*hour)
		if i == 0 && r.IntN(2) == 0 {
			o = outage{0, o.to - o.from, true}
		} else if i == 3 && r.IntN(2) == 0 {
			o = outage{length - (o.to - o.from), length + day, true}
		}
		if r.IntN(3) > 0 {
			down = append(down, o)
		}
	}
	wrong := func(ts int64) int64 {
		if r.IntN(500) > 0 {
			return ts
		}
		return []int64{0, ts + 365*day, ts - 365*day, ts + 3*day, ts + 3*hour, ts - 3*hour, math.MaxInt64, math.MinInt64 + 1}[r.IntN(8)]
	}

	type arrival struct {
		stamped
		at    int64 // arrival time, in milliseconds since begin
		p     int
		label bool
	}
	var log []arrival
	truth, expected, undated := map[string]bool{}, map[string]bool{}, map[string]bool{}
	for id, at := int64(0), int64(0); at < length; id, at = id+1, at+r.Int64N(30_000) {
		e := stamped{id: id, ts: wrong(begin + at - r.Int64N(minute))}
		log = append(log, arrival{e, at, r.IntN(parts), false})
		name := fmt.Sprint(id)
		expected[name] = e.ts > begin+at-minute && e.ts <= begin+at && at > hour && at < length-2*hour &&
			!slices.ContainsFunc(down, func(o outage) bool { return o.lost && at > o.from-within-hour && at < o.to+hour })
		if r.IntN(4) > 0 {
			continue
		}
		clicked := at + r.Int64N(10*minute)
		l := arrival{stamped{id: id, ts: wrong(begin + clicked)}, clicked, r.IntN(labelParts), true}
		truth[name] = l.ts >= e.ts && uint64(l.ts-e.ts) <= within
		k := slices.IndexFunc(down, func(o outage) bool { return l.at >= o.from && l.at < o.to+int64(l.p)*step && (l.at < o.to || !o.lost) })
		if k >= 0 && !down[k].lost {
			l.at = down[k].to + int64(l.p)*step // the partitions catch up one after the other
		}
		if k < 0 || !down[k].lost {
			log = append(log, l)
			undated[name] = l.ts <= 0 || l.ts == math.MaxInt64
		}
	}
	slices.SortStableFunc(log, func(a, b arrival) int { return cmp.Compare(a.at, b.at) })
	deliver := func(until int64) {
		events, labels := make([][]stamped, parts), make([][]stamped, labelParts)
		for ; len(log) > 0 && log[0].at < until; log = log[1:] {
			if a := log[0]; a.label {
				labels[a.p] = append(labels[a.p], a.stamped)
			} else {
				events[a.p] = append(events[a.p], a.stamped)
			}
		}
		for p, rows := range events {
			w.put("events", parts, p, rows...)
		}
		for p, rows := range labels {
			w.put("labels", labelParts, p, rows...)
		}
	}

	now := []int64{0, r.Int64N(length), length}[r.IntN(3)] // length of the history that exists when the pipe starts
	if bounded {
		now = length
	}
	catchingUp := func() bool {
		return slices.ContainsFunc(down, func(o outage) bool { return !o.lost && now > o.to && now <= o.to+int64(labelParts)*step })
	}
	for catchingUp() { // do not start during catch-up, which a new process cannot detect
		now += step
	}
	deliver(now)
	rec := w.submit(fmt.Sprintf(`INSERT INTO out WITH (time.max_out_of_order = '1m', train.until_end = %v)
		SELECT id, EXISTS (SELECT 1 FROM labels l WHERE l.id = e.id AND l.ts BETWEEN e.ts AND e.ts + INTERVAL '30' MINUTE) AS label FROM events e`, bounded))
	x := w.process(rec, 1+r.IntN(200))
	for x.run(); !bounded && now < length+5*step; x.run() {
		now += step
		deliver(min(now, length))
		if r.IntN(40) == 0 && !catchingUp() {
			x.kill(rec, r.IntN(2) == 0)
			x = w.process(rec, 1+r.IntN(200))
		}
		for i := r.IntN(2) * 4; i > 0 && !catchingUp(); i-- { // simulate seconds that pass without new rows
			x.run()
		}
	}
	x.kill(rec, false)

	written, labels := map[string]bool{}, w.column("out", "label")
	for i, id := range w.column("out", "id") {
		if written[id] || undated[id] || labels[i] != fmt.Sprint(truth[id]) {
			t.Fatalf("row %s is written twice or with the wrong label %s; outages %v, bounded %v", id, labels[i], down, bounded)
		}
		written[id] = true
	}
	for id, is := range expected {
		if is && !undated[id] && !written[id] {
			t.Fatalf("row %s is not written, and %d of %d are; outages %v, bounded %v", id, len(written), len(expected), down, bounded)
		}
	}
}
