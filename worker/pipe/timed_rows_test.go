package pipe

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/input/join"
	"github.com/tidemill/tidemill/internal/store/wire"
)

// untimed returns n rows without a time.
func untimed(n int) []stamped { return slices.Repeat([]stamped{{id: -1, ts: join.NoTime}}, n) }

const twoDayJoin = `INSERT INTO out WITH (train.until_end = %v)
	SELECT id, EXISTS (SELECT 1 FROM labels l WHERE l.id = e.id AND l.ts BETWEEN e.ts AND e.ts + INTERVAL '2' DAY) AS label FROM events e`

// officeHours runs a label join whose labels are booked from 9 to 17 o'clock. It returns the ids and labels that are written. gap
// returns the number of rows without a time to put before, between or after the others.
func officeHours(t *testing.T, seed uint64, gap func(atEnd bool) int) (ids, labels []string) {
	const days, perDay = 12, 96
	r, w := rand.New(rand.NewPCG(seed, 0)), newWorld(t)
	begin := (time.Now().UnixMilli()/day - 40) * day
	parts, bounded := 1+r.IntN(3), seed%3 == 0
	deliver := func(from, to int64) {
		events, booked := make([][]stamped, parts), untimed(gap(true))
		for p := range events {
			events[p] = untimed(gap(true))
		}
		for id := from * perDay; id < to*perDay; id++ {
			p := int(id) % parts
			events[p] = append(append(events[p], stamped{id: id, ts: begin + id*day/perDay}), untimed(gap(false))...)
			if id >= perDay && id%3 != 0 { // the label of the previous day's row
				booked = append(booked, stamped{id: id - perDay, ts: begin + id/perDay*day + 9*hour + id%perDay*5*minute})
			}
		}
		for p, rows := range events {
			w.put("events", parts, p, append(rows, untimed(gap(true))...)...)
		}
		w.put("labels", 1, 0, booked...)
	}
	now := int64(days)
	if seed%3 == 1 { // the pipe starts before any row has a time
		now = 0
	}
	deliver(0, now)
	rec := w.submit(fmt.Sprintf(twoDayJoin, bounded))
	x := w.process(rec, 300)
	for x.run(); now < days; now++ {
		deliver(now, now+1)
		if r.IntN(4) == 0 {
			x.kill(rec, r.IntN(2) == 0)
			x = w.process(rec, 300)
		}
		for range 5 {
			x.run()
		}
	}
	x.kill(rec, false)
	return w.column("out", "id"), w.column("out", "label")
}

// Rows without a time do not change which other rows are written, or their labels: in a backlog, with an end, and live with restarts.
func TestUntimedRowsHaveNoEffect(t *testing.T) {
	first := testrun.Seed(t)
	for seed := first; seed < first+testrun.Size[uint64](6, 60); seed++ {
		t.Run(fmt.Sprintf("seed %d", seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 1))
			wantIDs, wantLabels := officeHours(t, seed, func(bool) int { return 0 })
			ids, labels := officeHours(t, seed, func(atEnd bool) int {
				if atEnd {
					return 20 + r.IntN(400)
				}
				return r.IntN(2) * r.IntN(20)
			})
			if len(wantIDs) < 700 || !slices.Equal(ids, wantIDs) || !slices.Equal(labels, wantLabels) {
				t.Errorf("%d rows are written, and %d if all rows have a time; equal labels: %v", len(ids), len(wantIDs), slices.Equal(labels, wantLabels))
			}
		})
	}
}

// The labels that waiting rows need are found and retained, even if many rows without a time come first.
func TestUntimedRowsHideNoWaitingRow(t *testing.T) {
	w, at := newWorld(t), time.Now().UnixMilli()-30*day
	w.put("events", 1, 0, append(untimed(3*retainedRows), stamped{id: 1, ts: at})...)
	w.put("labels", 1, 0, stamped{id: 1, ts: at + hour}, stamped{id: 1, ts: join.NoTime})
	rec := w.submit(fmt.Sprintf(twoDayJoin, false))
	x := w.process(rec, 300)
	defer x.kill(rec, false)
	if got, err := x.later.oldestWaitingTime(t.Context(), tidemill.Cut{0}); err != nil || got != at {
		t.Errorf("the oldest waiting time is %d, want %d; error %v", got, at, err)
	}
	x.run()
	if n := x.later.unusedLabelCounts(false)[wire.UntimedLabels]; n != 1 {
		t.Errorf("%d labels without a time are counted, want 1", n)
	}
}
