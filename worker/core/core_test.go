package core

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
)

var kinds = map[EffectKind]string{
	SendFence: "fence", SendPull: "pull", SendPush: "push", Joined: "joined", Compute: "compute",
	Acked: "acked", Torn: "torn", Fault: "fault", Over: "over",
}

// render formats effects as one line.
func render(es []Effect) string {
	var out []string
	for _, e := range es {
		s := kinds[e.Kind]
		switch e.Kind {
		case SendFence, SendPull, SendPush:
			s += fmt.Sprintf(" ps%d", e.PS)
			if e.Kind != SendFence {
				s += fmt.Sprintf(" r%d%v", e.Batch.Round, e.Batch.Range)
			}
			if e.Again {
				s += " again"
			}
		case Joined, Acked:
			s += fmt.Sprintf(" %d", e.Next)
		case Compute:
			s += fmt.Sprintf(" %v of %v", e.Batch.Range, e.Batch.Members)
		}
		out = append(out, s)
	}
	return strings.Join(out, "; ")
}

func run(round, count int64, parts ...tidemill.PartRun) tidemill.Run {
	return tidemill.Run{Round: round, Count: count, Parts: parts}
}

type step struct {
	ev   Event
	want string
}

func play(t *testing.T, c *Core, steps []step) {
	t.Helper()
	for i, s := range steps {
		if got := render(c.Step(&s.ev)); got != s.want {
			t.Fatalf("step %d: got %q, want %q", i, got, s.want)
		}
	}
}

func TestTwoBatchesOverTwoServers(t *testing.T) {
	c := New(Config{Partition: 1, PS: 2})
	at := wire.Held{Round: 4, Applied: 40}
	other := tidemill.PartRun{Partition: 0, First: 7, Step: 1}
	play(t, c, []step{
		{Event{Kind: Begin}, "fence ps0; fence ps1"},
		{Event{Kind: Fenced, PS: 1, Held: at}, ""},
		{Event{Kind: Fenced, PS: 1, Held: at}, ""}, // duplicate reply
		{Event{Kind: Fenced, PS: 0, Held: at}, "joined 40"},
		{Event{Kind: Granted, Run: run(5, 2, other, tidemill.PartRun{Partition: 1, First: 40, Step: 10})}, "pull ps0 r5[40,50); pull ps1 r5[40,50)"},
		{Event{Kind: Pulled, PS: 0}, ""},
		{Event{Kind: Pulled, PS: 1, Err: tidemill.ErrNotReady}, "pull ps1 r5[40,50) again"},
		{Event{Kind: Pulled, PS: 1}, "compute [40,50) of [0 1]"},
		{Event{Kind: Computed}, "push ps0 r5[40,50); push ps1 r5[40,50)"},
		{Event{Kind: Pushed, PS: 0, Err: tidemill.ErrUnavailable}, "push ps0 r5[40,50) again"},
		{Event{Kind: Pushed, PS: 1}, ""},
		{Event{Kind: Pushed, PS: 0}, "acked 50; pull ps0 r6[50,60); pull ps1 r6[50,60)"},
		{Event{Kind: Pulled, PS: 0, Err: tidemill.ErrFenced}, "over"},
		{Event{Kind: Pulled, PS: 1}, ""},
	})
}

func TestTakeover(t *testing.T) {
	part := tidemill.PartRun{Partition: 0, First: 0, Step: 10}
	for _, c := range []struct {
		name      string
		staleness int
		held      [2]wire.Held
		want      string
	}{
		{"nothing half done", 0, [2]wire.Held{{Round: 3, Applied: 30}, {Round: 3, Applied: 30}}, "joined 30"},
		{"buffered at both", 0, [2]wire.Held{{Round: 3, Applied: 30, Buffered: tidemill.Range{First: 30, Next: 40}}, {Round: 3, Applied: 30, Buffered: tidemill.Range{First: 30, Next: 40}}}, "joined 40"},
		{"buffered at one only: the other still has the same parameters", 0, [2]wire.Held{{Round: 3, Applied: 30, Buffered: tidemill.Range{First: 30, Next: 40}}, {Round: 3, Applied: 30}}, "joined 30"},
		{"one has applied what the other buffers", 0, [2]wire.Held{{Round: 4, Applied: 40}, {Round: 3, Applied: 30, Buffered: tidemill.Range{First: 30, Next: 40}}}, "joined 40"},
		{"one has applied what the other lacks", 0, [2]wire.Held{{Round: 4, Applied: 40}, {Round: 3, Applied: 30}}, "torn"},
		{"the same without rounds is computed anew", 1, [2]wire.Held{{Applied: 40}, {Applied: 30}}, "joined 30"},
	} {
		t.Run(c.name, func(t *testing.T) {
			core := New(Config{PS: 2, Staleness: c.staleness})
			play(t, core, []step{
				{Event{Kind: Begin}, "fence ps0; fence ps1"},
				{Event{Kind: Fenced, PS: 0, Held: c.held[0]}, ""},
				{Event{Kind: Fenced, PS: 1, Held: c.held[1]}, c.want},
			})
			if !strings.HasPrefix(c.want, "joined") {
				return
			}
			// The trainer repeats its grants from the start. Batches that the servers already have are skipped.
			var next int64
			fmt.Sscanf(c.want, "joined %d", &next)
			es := core.Step(&Event{Kind: Granted, Run: run(1, 6, part)})
			if len(es) != 2 || es[0].Batch.Range.First != next || es[0].Batch.Round != 1+next/10 {
				t.Fatalf("goes on with %q", render(es))
			}
		})
	}
}

func TestALostGrantIsAskedForAgain(t *testing.T) {
	c := New(Config{PS: 1})
	part := func(first int64) tidemill.PartRun { return tidemill.PartRun{Partition: 0, First: first, Step: 1} }
	play(t, c, []step{
		{Event{Kind: Begin}, "fence ps0"},
		{Event{Kind: Fenced}, "joined 0"},
		{Event{Kind: Granted, Run: run(6, 5, part(5))}, "joined 0"},
		{Event{Kind: Granted, Run: run(1, 5, part(0))}, "pull ps0 r1[0,1)"},
		{Event{Kind: Granted, Run: run(1, 5, part(0))}, ""}, // repeated grant
		{Event{Kind: Granted, Run: run(4, 7, part(3))}, ""}, // overlaps the earlier grant
		{Event{Kind: Pulled, Err: tidemill.ErrConflict}, "torn"},
	})
}

// The state of windowed aggregates is part of a pull's reply, so a batch that one server has applied is not recomputed
// for the others.
func TestTakeoverOfPages(t *testing.T) {
	for staleness := -1; staleness <= 1; staleness++ {
		play(t, New(Config{PS: 2, Staleness: staleness, Pages: true}), []step{
			{Event{Kind: Begin}, "fence ps0; fence ps1"},
			{Event{Kind: Fenced, PS: 0, Held: wire.Held{Applied: 40}}, ""},
			{Event{Kind: Fenced, PS: 1, Held: wire.Held{Applied: 30}}, "torn"},
		})
	}
}

// Only a permanent error is a fault, at whichever step of a batch it occurs.
func TestErrorsAtEveryStep(t *testing.T) {
	steps := []step{
		{Event{Kind: Begin}, "fence ps0"},
		{Event{Kind: Fenced}, "joined 0"},
		{Event{Kind: Granted, Run: run(1, 1, tidemill.PartRun{Step: 1})}, "pull ps0 r1[0,1)"},
		{Event{Kind: Pulled}, "compute [0,1) of [0]"},
		{Event{Kind: Computed}, "push ps0 r1[0,1)"},
		{Event{Kind: Pushed}, "acked 1"},
	}
	for want, errs := range map[string][]error{
		"over": {tidemill.ErrFenced},
		"torn": {tidemill.ErrConflict},
		"again": {
			tidemill.ErrNotReady, tidemill.ErrUnavailable, tidemill.ErrFull, context.Canceled, context.DeadlineExceeded, os.ErrDeadlineExceeded,
			errors.Join(tidemill.ErrCorrupt, tidemill.ErrUnavailable),
		},
		"fault": {tidemill.ErrInvalid, tidemill.ErrCorrupt, tidemill.ErrNotFound, tidemill.ErrDenied, errors.New("of the engine")},
	} {
		for _, err := range errs {
			for _, at := range []int{1, 3, 4, 5} {
				last := step{Event{Kind: steps[at].ev.Kind, Err: fmt.Errorf("step: %w", err)}, want}
				if want == "again" {
					last.want = steps[at-1].want + " again"
					if last.ev.Kind == Computed {
						last.want = "torn"
					}
				}
				play(t, New(Config{PS: 1}), append(steps[:at:at], last))
			}
		}
	}
}

// The pulls of a batch are sent with the pushes of the previous one. The batch is computed when both are answered, in
// either order.
func TestOverlap(t *testing.T) {
	part := func(first int64) tidemill.PartRun { return tidemill.PartRun{First: first, Step: 10} }
	play(t, New(Config{PS: 2, Overlap: true}), []step{
		{Event{Kind: Begin}, "fence ps0; fence ps1"},
		{Event{Kind: Fenced, PS: 0}, ""},
		{Event{Kind: Fenced, PS: 1}, "joined 0"},
		{Event{Kind: Granted, Run: run(1, 2, part(0))}, "pull ps0 r1[0,10); pull ps1 r1[0,10)"},
		{Event{Kind: Pulled, PS: 0}, ""},
		{Event{Kind: Pulled, PS: 1}, "compute [0,10) of [0]"},
		{Event{Kind: Computed}, "push ps0 r1[0,10); push ps1 r1[0,10); pull ps0 r2[10,20); pull ps1 r2[10,20)"},
		{Event{Kind: Pulled, PS: 0, Err: tidemill.ErrUnavailable}, "pull ps0 r2[10,20) again"},
		{Event{Kind: Pushed, PS: 0, Err: tidemill.ErrUnavailable}, "push ps0 r1[0,10) again"},
		{Event{Kind: Pushed, PS: 1}, ""},
		{Event{Kind: Pulled, PS: 0}, ""},
		{Event{Kind: Pulled, PS: 1}, ""},
		{Event{Kind: Pushed, PS: 0}, "acked 10; compute [10,20) of [0]"},
		{Event{Kind: Computed}, "push ps0 r2[10,20); push ps1 r2[10,20)"},
		{Event{Kind: Granted, Run: run(2, 3, part(10))}, "pull ps0 r3[20,30); pull ps1 r3[20,30)"}, // this grant includes round 2 again
		{Event{Kind: Pushed, PS: 0}, ""},
		{Event{Kind: Pushed, PS: 1}, "acked 20"},
		{Event{Kind: Pulled, PS: 0}, ""},
		{Event{Kind: Pulled, PS: 1}, "compute [20,30) of [0]"},
	})
}

// At a staleness other than 0, the state of windowed aggregates is pulled only after the last push is acknowledged.
func TestOverlapWithPages(t *testing.T) {
	for staleness, want := range map[int]string{0: "push ps0 r1[0,1); pull ps0 r2[1,2)", 2: "push ps0 r1[0,1)", -1: "push ps0 r1[0,1)"} {
		play(t, New(Config{PS: 1, Staleness: staleness, Pages: true, Overlap: true}), []step{
			{Event{Kind: Begin}, "fence ps0"},
			{Event{Kind: Fenced}, "joined 0"},
			{Event{Kind: Granted, Run: run(1, 2, tidemill.PartRun{Step: 1})}, "pull ps0 r1[0,1)"},
			{Event{Kind: Pulled}, "compute [0,1) of [0]"},
			{Event{Kind: Computed}, want},
		})
	}
}
