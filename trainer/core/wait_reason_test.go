package core

import (
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
)

// At each step from a grant to a committed snapshot, Awaits names the process that the job waits for.
func TestAwaits(t *testing.T) {
	c, step := bounded(t, 10, tidemill.BadBudget{})
	awaits := func(want string) {
		t.Helper()
		if got := c.Awaits().What; !strings.HasPrefix(got, want) || want == "" && got != "" {
			t.Fatalf("waits for %q, want %q", got, want)
		}
	}
	awaits("worker w and ps p to train")
	a := c.Assignment()
	step(Event{Kind: ReportIn, Report: wire.Report{Generation: a.Generation, Epoch: a.Partitions[0].Epoch, Routes: a.Routes(), Acked: 10, Next: 10}})
	awaits("ps p to begin snapshot 1")
	step(Event{Kind: Marked, Number: 1, Member: "p"})
	awaits("ps p to write snapshot 1")
	step(Event{Kind: Written, Number: 1, Member: "p", Written: &wire.Written{}})
	awaits("the object store, to commit snapshot 1")
	step(Event{Kind: Committed, Number: 1, Read: 10})
	awaits("")
}

// A job that makes progress is not stalled, although it always waits for some batch. A job at the end of its topic
// waits for no process.
func TestAwaitsTellsProgressFromStandstill(t *testing.T) {
	c, step := bounded(t, 20, tidemill.BadBudget{})
	c.cfg.Every, c.cfg.End = 0, nil
	cut(t, c, step, 1, 10, 0)
	before := c.Awaits()
	a := c.Assignment()
	report := wire.Report{Generation: a.Generation, Epoch: a.Partitions[0].Epoch, Routes: a.Routes(), Acked: 10, Next: 10}
	step(Event{Kind: ReportIn, Report: report})
	if c.Awaits() != before || before.What == "" {
		t.Fatalf("without progress %v became %v", before, c.Awaits())
	}
	report.Acked, report.Next, report.Offers = 20, 20, []wire.Offer{{First: 20, Step: 10, Count: 1}}
	step(Event{Kind: ReportIn, Report: report})
	if c.Awaits() == before || c.Awaits().What != before.What {
		t.Fatalf("with progress %v became %v", before, c.Awaits())
	}
	report.Acked, report.Next, report.Offers = 30, 30, nil
	step(Event{Kind: ReportIn, Report: report})
	if c.Awaits().What != "worker w to read the topic" {
		t.Fatalf("without word of the topic's end: %v", c.Awaits())
	}
	report.AtEnd, report.End = true, 30
	step(Event{Kind: ReportIn, Report: report})
	if c.Awaits().What != "" {
		t.Fatalf("at the topic's end: %v", c.Awaits())
	}
}
