package core

import (
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
)

// A job that is ordered to finish may rewind before its last snapshot is committed. Unless it is paused, it then trains
// again all rows that had been granted when it received the order.
func TestFinishOutlastsARewind(t *testing.T) {
	for _, paused := range []bool{false, true} {
		c, step := bounded(t, 1000, tidemill.BadBudget{})
		cut(t, c, step, 1, 10, 0) // after this cut, rows [10, 20) are granted
		if paused {
			step(Event{Kind: Pause})
		}
		step(Event{Kind: Stop, Final: tidemill.JobFinished})
		step(Event{Kind: Lost, Number: 2, Member: "p"})
		step(Event{Kind: Recovered, Number: 4, Assignment: tidemill.Assignment{Snapshot: 1, Cut: tidemill.Cut{10}, Round: 1, Generation: 1}})
		a := c.Assignment()
		joined := wire.Report{
			Generation: a.Generation, Epoch: a.Partitions[0].Epoch, Routes: a.Routes(), Joined: true, Acked: 10, Next: 10, Offers: []wire.Offer{{First: 10, Step: 10, Count: 90}},
		}
		want := int64(20)
		if paused {
			want = 10
		}
		var last tidemill.Cut
		for _, e := range step(Event{Kind: ReportIn, Report: joined}) {
			if e.Kind == TakeSnapshot {
				last = e.Cut
			}
		}
		cut(t, c, step, 4, want, 0)
		if len(last) != 1 || last[0] != want || c.Assignment().State != tidemill.JobFinished {
			t.Errorf("paused %v: the job is %s with its last cut at %v, want %d", paused, c.Assignment().State, last, want)
		}
	}
}

// A worker's fault that arrives while the record of a finished job is being written changes nothing.
func TestFinishedStaysFinished(t *testing.T) {
	c := New(Config{Batch: 10, Every: 10, Partitions: 1, Shards: 1, End: tidemill.Cut{10}})
	written := true // writes of the record complete at once
	step := func(ev Event) {
		for _, e := range append([]Effect(nil), c.Step(&ev)...) {
			if e.Kind == WriteAssignment && written {
				c.Step(&Event{Kind: Assigned, Assignment: e.Assignment})
			}
		}
	}
	step(Event{Kind: Lead, Assignment: tidemill.Assignment{Job: "j", Cut: tidemill.Cut{0}}})
	step(Event{Kind: Members, Workers: map[string]int{"w": 1}, PS: []string{"p"}})
	step(Event{Kind: Recovered, Number: 1, Assignment: tidemill.Assignment{Cut: tidemill.Cut{0}}})
	a := c.Assignment()
	from := wire.Report{Generation: 1, Epoch: a.Partitions[0].Epoch, Routes: a.Routes()}
	joined := from
	joined.Joined, joined.Offers = true, []wire.Offer{{First: 0, Step: 10, Count: 1}}
	step(Event{Kind: ReportIn, Report: joined})
	acked := from
	acked.Acked, acked.Next = 10, 10
	step(Event{Kind: ReportIn, Report: acked})
	written = false
	step(Event{Kind: Written, Number: 1, Member: "p", Written: &wire.Written{}})
	step(Event{Kind: Committed, Number: 1, Read: 10})
	if got := c.Assignment().State; got != tidemill.JobFinished {
		t.Fatalf("after its last commit the job is %s", got)
	}
	fault := from
	fault.Fault = "it stumbled over nothing"
	step(Event{Kind: ReportIn, Report: fault})
	if a := c.Assignment(); a.State != tidemill.JobFinished || a.Reason != "" {
		t.Errorf("a late fault makes the finished job %s: %s", a.State, a.Reason)
	}
}

// A bounded job that ends without having trained an example fails, unless it was ordered to finish.
func TestEndWithoutExamples(t *testing.T) {
	for want, told := range map[string]bool{tidemill.JobFailed: false, tidemill.JobFinished: true} {
		c, step := bounded(t, 10, tidemill.BadBudget{})
		if told {
			step(Event{Kind: Stop, Final: tidemill.JobFinished})
		}
		a := c.Assignment()
		step(Event{Kind: ReportIn, Report: wire.Report{Generation: a.Generation, Epoch: a.Partitions[0].Epoch, Routes: a.Routes(), Acked: 10, Next: 10}})
		step(Event{Kind: Written, Number: 1, Member: "p", Written: &wire.Written{}})
		step(Event{Kind: Committed, Number: 1, NoExamples: "no usable row"})
		if a := c.Assignment(); a.State != want || (a.Reason == "no usable row") == told {
			t.Errorf("the job is %s (%s), want %s", a.State, a.Reason, want)
		}
	}
}
