package core

import (
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
)

// bounded returns the core of a bounded job that has one partition with the given number of rows.
func bounded(t *testing.T, end int64, budget tidemill.BadBudget) (c *Core, step func(Event) []Effect) {
	t.Helper()
	c = New(Config{Batch: 10, Every: 10, Partitions: 1, Shards: 1, End: tidemill.Cut{end}, MaxBadRows: budget})
	step = func(ev Event) []Effect {
		out := append([]Effect(nil), c.Step(&ev)...)
		for _, e := range out {
			if e.Kind == WriteAssignment {
				out = append(out, append([]Effect(nil), c.Step(&Event{Kind: Assigned, Assignment: e.Assignment})...)...)
			}
		}
		return out
	}
	step(Event{Kind: Lead, Assignment: tidemill.Assignment{Job: "j", Cut: tidemill.Cut{0}}})
	step(Event{Kind: Members, Workers: map[string]int{"w": 1}, PS: []string{"p"}})
	step(Event{Kind: Recovered, Number: 1, Assignment: tidemill.Assignment{Cut: tidemill.Cut{0}}})
	a := c.Assignment()
	step(Event{Kind: ReportIn, Report: wire.Report{Generation: 1, Epoch: a.Partitions[0].Epoch, Routes: a.Routes(), Joined: true, Offers: []wire.Offer{{First: 0, Step: 10, Count: end / 10}}}})
	return c, step
}

// cut sends the events that complete and commit a requested snapshot.
func cut(t *testing.T, c *Core, step func(Event) []Effect, number, next, bad int64) {
	t.Helper()
	a := c.Assignment()
	step(Event{Kind: ReportIn, Report: wire.Report{Generation: a.Generation, Epoch: a.Partitions[0].Epoch, Routes: a.Routes(), Acked: next, Next: next}})
	step(Event{Kind: Written, Number: number, Member: "p", Written: &wire.Written{}})
	step(Event{Kind: Committed, Number: number, Bad: bad, Read: next, Reason: "too many"})
}

// Exceeding the budget pauses a job once. Accepted bad rows do not count again, and a new budget applies from the
// resume on. A bounded job that exceeds its budget at the end does not finish until an operator resumes it.
func TestBudget(t *testing.T) {
	c, step := bounded(t, 50, tidemill.BadBudget{Rows: 2})
	state := func(want string) {
		t.Helper()
		if a := c.Assignment(); a.State != want {
			t.Fatalf("the job is %s, want %s: %s, %+v", a.State, want, c, a.Pardon)
		}
	}
	cut(t, c, step, 1, 10, 2)
	state(tidemill.JobRunning)
	cut(t, c, step, 2, 20, 3)
	state(tidemill.JobPaused)
	if a := c.Assignment(); a.Reason != "too many" {
		t.Errorf("paused because: %s", a.Reason)
	}
	step(Event{Kind: Resume})
	state(tidemill.JobRunning)
	if p := c.Assignment().Pardon; p != (tidemill.Pardon{Bad: 3, Read: 20, Resumed: 1}) {
		t.Errorf("accepted: %+v", p)
	}
	cut(t, c, step, 3, 30, 5)
	state(tidemill.JobRunning)
	cut(t, c, step, 4, 40, 6)
	state(tidemill.JobPaused)
	step(Event{Kind: Resume, MaxBadRows: tidemill.BadBudget{Rows: 3}})
	state(tidemill.JobRunning)
	if p := c.Assignment().Pardon; p != (tidemill.Pardon{Bad: 3, Read: 20, Resumed: 2, MaxBadRows: tidemill.BadBudget{Rows: 3}}) {
		t.Errorf("with a budget that is enough nothing more is accepted: %+v", p)
	}
	cut(t, c, step, 5, 50, 7)
	state(tidemill.JobPaused)
	if out := step(Event{Kind: Due}); len(out) > 0 {
		t.Errorf("a paused job at its end does %+v", out)
	}
	step(Event{Kind: Resume})
	cut(t, c, step, 6, 50, 7)
	state(tidemill.JobFinished)
}

// A bounded job that is paused while its last rows are in training stays paused until it is resumed, whatever caused
// the pause.
func TestPausedAtTheEnd(t *testing.T) {
	c, step := bounded(t, 20, tidemill.BadBudget{Rows: 2})
	cut(t, c, step, 1, 10, 0)
	step(Event{Kind: Pause, Reason: "by hand"})
	cut(t, c, step, 2, 20, 0)
	if a := c.Assignment(); a.State != tidemill.JobPaused || a.Reason != "by hand" {
		t.Fatalf("the job is %s: %s", a.State, a.Reason)
	}
	step(Event{Kind: Resume})
	cut(t, c, step, 3, 20, 0)
	if a := c.Assignment(); a.State != tidemill.JobFinished {
		t.Errorf("after it was resumed the job is %s", a.State)
	}
}

// A resume accepts the bad rows even if it arrives before a new trainer has read their number.
func TestAcceptedBeforeRecovery(t *testing.T) {
	c := New(Config{Batch: 10, Partitions: 1, Shards: 1, MaxBadRows: tidemill.BadBudget{Rows: 2}})
	c.Step(&Event{Kind: Lead, Assignment: tidemill.Assignment{Job: "j", State: tidemill.JobPaused, Cut: tidemill.Cut{0}}})
	c.Step(&Event{Kind: Resume})
	c.Step(&Event{Kind: Recovered, Number: 5, Assignment: tidemill.Assignment{Snapshot: 3, Cut: tidemill.Cut{50}}, Bad: 7, Read: 50})
	if a := c.Assignment(); a.Pardon.Bad != 7 || a.State != tidemill.JobRunning || !c.withinBadRowBudget() {
		t.Errorf("%s, accepted: %+v", a.State, a.Pardon)
	}
}

// A trainer that takes over a job restores the number of bad rows and the number that were accepted.
func TestBudgetAfterTakeover(t *testing.T) {
	c := New(Config{Batch: 10, Partitions: 1, Shards: 1, MaxBadRows: tidemill.BadBudget{Rows: 2}})
	c.Step(&Event{Kind: Lead, Assignment: tidemill.Assignment{Job: "j", State: tidemill.JobPaused, Cut: tidemill.Cut{0}, Pardon: tidemill.Pardon{Bad: 4}}})
	c.Step(&Event{Kind: Recovered, Number: 5, Assignment: tidemill.Assignment{Snapshot: 3, Cut: tidemill.Cut{50}}, Bad: 7, Read: 50})
	if c.withinBadRowBudget() {
		t.Error("three rows are within a budget of two")
	}
	c.Step(&Event{Kind: Resume})
	if p := c.Assignment().Pardon; p.Bad != 7 || p.Read != 50 || !c.withinBadRowBudget() {
		t.Errorf("accepted: %+v", p)
	}
}
