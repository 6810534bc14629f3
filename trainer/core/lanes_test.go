package core

import (
	"slices"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/order"
)

// These tests cover the cases that the simulator's small topics do not reach, and the methods that it does not call.

// laneJob is the core of an unbounded job with lanes, on a topic of two partitions. All lanes have joined.
type laneJob struct {
	*Core
	sequencer int64
}

func newLaneJob(train tidemill.TrainSpec, from tidemill.Cut) *laneJob {
	train.FirstBatch = train.Batch * train.Lanes // rounds have their full size from the start
	j := &laneJob{Core: New(Config{Staleness: train.Staleness, Batch: int64(train.Batch), Window: 1 << 30, Partitions: 2, Shards: 1})}
	a := tidemill.Assignment{Job: "j", Cut: from, Spec: tidemill.Spec{Stream: tidemill.StreamSpec{Topic: "t", Offsets: from}, Train: train}}
	j.step(Event{Kind: Lead, Assignment: a})
	j.step(Event{Kind: Members, Workers: map[string]int{"w": 1}, PS: []string{"p"}})
	j.step(Event{Kind: Recovered, Number: 1, Assignment: tidemill.Assignment{Cut: from}})
	for lane, next := range j.Assignment().Lanes {
		j.report(wire.Report{Partition: lane, Joined: true, Next: next})
	}
	return j
}

// step applies an event. Records are written at once.
func (j *laneJob) step(ev Event) []Effect {
	out := slices.Clone(j.Step(&ev))
	for _, e := range out {
		switch e.Kind {
		case Sequence:
			j.sequencer = e.Number
		case WriteAssignment:
			out = append(out, j.step(Event{Kind: Assigned})...)
		}
	}
	return out
}

func (j *laneJob) report(r wire.Report) []Effect {
	a := j.Assignment()
	r.Generation, r.Epoch, r.Routes = a.Generation, a.Partitions[r.Partition].Epoch, a.Routes()
	return j.step(Event{Kind: ReportIn, Report: r})
}

// add hands the core the next offsets of a partition, and returns the resulting effects.
func (j *laneJob) add(partition int, rows int64) []Effect {
	return j.step(Event{Kind: Ordered, Number: j.sequencer, Picks: order.Picks{}.Append(partition, rows)})
}

// If rounds are so small that one lane trains them alone, the lanes take turns. Each turn lasts 4,096 rows, counted
// from the job's first row.
func TestLanesTakeTurns(t *testing.T) {
	j := newLaneJob(tidemill.TrainSpec{Batch: 8, Lanes: 2}, tidemill.Cut{1000, 50})
	for rank := int64(1050); rank < 1050+3*4096; rank += 4 {
		effects := j.step(Event{Kind: Ordered, Number: j.sequencer, Picks: order.Picks{}.Append(1, 4), Due: rank + 4, CaughtUp: true})
		lane := int(rank-1050) / 4096 % 2
		if len(effects) != 1 || effects[0].Partition != lane || effects[0].Order.Rank != rank || effects[0].Order.Rows != 4 {
			t.Fatalf("rank %d has %d effects, want one grant of 4 ranks to lane %d", rank, len(effects), lane)
		}
		j.report(wire.Report{Partition: lane, Acked: effects[0].Next})
	}
}

// The staleness bound counts the rounds from the oldest unfinished one, also if a lane has no share of the later ones.
func TestStalenessCountsRoundsThatALaneSkips(t *testing.T) {
	j := newLaneJob(tidemill.TrainSpec{Batch: 4, Lanes: 2, Staleness: 1}, tidemill.Cut{0, 0})
	short := func(due int64) []Effect {
		return j.step(Event{Kind: Ordered, Number: j.sequencer, Picks: order.Picks{}.Append(0, 2), Due: due, CaughtUp: true})
	}
	j.add(0, 8)
	if n := len(short(10)); n != 1 {
		t.Fatalf("the second round has %d grants, want 1", n)
	}
	j.report(wire.Report{Partition: 0, Acked: 6})
	if n := len(short(12)); n != 0 {
		t.Fatalf("the third round has %d grants while lane 1 has not finished the first", n)
	}
	if n := len(j.report(wire.Report{Partition: 1, Acked: 4})); n != 1 {
		t.Errorf("the third round has %d grants after the first is finished, want 1", n)
	}
}

// The sequencer's lead over the grants is bounded, but always allows a whole round.
func TestWantsOrder(t *testing.T) {
	if c, _ := bounded(t, 10, tidemill.BadBudget{}); c.WantsOrder() {
		t.Error("a job without lanes wants an order")
	}
	const round = 2 * orderedAhead
	j := newLaneJob(tidemill.TrainSpec{Batch: round / 2, Lanes: 2}, tidemill.Cut{0, 0})
	j.step(Event{Kind: Pause})
	j.add(0, orderedAhead+round-1)
	if !j.WantsOrder() {
		t.Error("the core refuses results below its limit")
	}
	j.add(1, 1)
	if j.WantsOrder() {
		t.Error("the core takes results beyond its limit")
	}
	j.step(Event{Kind: Resume})
	if !j.WantsOrder() {
		t.Error("the core refuses results after it has granted a round")
	}
}

// A job without a snapshot interval takes a cut before the recorded order of its rows since the last cut grows too
// large for its file.
func TestALongOrderCausesACut(t *testing.T) {
	j := newLaneJob(tidemill.TrainSpec{Batch: 1, Lanes: 2}, tidemill.Cut{0, 0})
	cuts := func(effects []Effect) bool {
		return slices.ContainsFunc(effects, func(e Effect) bool { return e.Kind == TakeSnapshot })
	}
	j.mergedLog.since.Picks = make(order.Picks, mostOrderBytes-2)
	if cuts(j.add(0, 2)) {
		t.Error("a cut is taken at the limit")
	}
	if !cuts(j.add(1, 2)) {
		t.Error("no cut is taken beyond the limit")
	}
}

// Core.Offsets converts any cut of the lanes to the topic's offsets. The function that it returns gives the same
// results after further steps of the core.
func TestOffsets(t *testing.T) {
	j := newLaneJob(tidemill.TrainSpec{Batch: 2, Lanes: 2}, tidemill.Cut{10, 20})
	j.step(Event{Kind: Grow, Origins: []tidemill.Origin{{Topic: "dead", First: 7}}})
	j.report(wire.Report{Partition: 2, Joined: true, Next: 7, AtEnd: true, End: 7})
	j.add(1, 5)
	j.add(0, 8) // three rounds are granted, in two runs
	offsets := j.Offsets()
	j.report(wire.Report{Partition: 0, Acked: 36})
	j.report(wire.Report{Partition: 1, Acked: 6})
	j.add(1, 3)
	for _, tc := range []struct{ parts, want tidemill.Cut }{
		{tidemill.Cut{30, 0, 7}, tidemill.Cut{10, 20, 7}},
		{tidemill.Cut{32, 2, 7}, tidemill.Cut{10, 24, 7}},
		{tidemill.Cut{34, 4, 9}, tidemill.Cut{13, 25, 9}},
		{tidemill.Cut{36, 6, 9}, tidemill.Cut{17, 25, 9}},
		{tidemill.Cut{38, 8, 9}, tidemill.Cut{17, 25, 9}}, // these rows were granted after the call of Core.Offsets
	} {
		if got := offsets(tc.parts); !slices.Equal(got, tc.want) {
			t.Errorf("the cut %v has the offsets %v, want %v", tc.parts, got, tc.want)
		}
	}
}

// A job waits for its sequencer until the sequencer has caught up.
func TestAwaitsTheSequencer(t *testing.T) {
	j := newLaneJob(tidemill.TrainSpec{Batch: 2, Lanes: 2}, tidemill.Cut{0, 0})
	if what := j.Awaits().What; !strings.Contains(what, "order its rows") {
		t.Errorf("before the sequencer's first result the job waits for %q", what)
	}
	j.step(Event{Kind: Ordered, Number: j.sequencer, CaughtUp: true})
	if what := j.Awaits().What; what != "" {
		t.Errorf("at the topic's end the job waits for %q", what)
	}
}

// Rows that are fewer than train.min_batch wait beyond train.linger, until there are enough or their longer wait ends.
func TestRowsWaitForTheLeastBatch(t *testing.T) {
	j := newLaneJob(tidemill.TrainSpec{Batch: 16, MinBatch: 8, Lanes: 2}, tidemill.Cut{0, 0})
	for _, c := range []struct{ rows, due, overdue, granted int64 }{{5, 5, 0, 0}, {4, 5, 0, 9}, {3, 12, 0, 0}, {0, 12, 12, 3}} {
		ev := Event{Kind: Ordered, Number: j.sequencer, Due: c.due, Overdue: c.overdue, CaughtUp: true}
		if c.rows > 0 {
			ev.Picks = order.Picks{}.Append(0, c.rows)
		}
		granted := int64(0)
		for _, e := range j.step(ev) {
			granted += e.Order.Rows
			j.report(wire.Report{Partition: e.Partition, Acked: e.Next})
		}
		if granted != c.granted {
			t.Fatalf("%+v: %d rows are granted", c, granted)
		}
	}
}
