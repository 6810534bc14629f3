package core

import (
	"slices"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
)

// A series of shard moves pauses to let training continue, if there are rows to train.
func TestTrainingGoesOnBetweenMoves(t *testing.T) {
	for _, rows := range []bool{true, false} {
		const shards = 16
		c := New(Config{Batch: 10, Every: 1 << 40, Partitions: 1, Shards: shards, Window: 1 << 20})
		var happened strings.Builder // trace of events: m for a moved shard, g for a grant
		routes, acked := uint64(0), int64(0)
		events := []Event{
			{Kind: Lead, Assignment: tidemill.Assignment{Job: "j", Cut: tidemill.Cut{0}}},
			{Kind: Members, Workers: map[string]int{"w": 1}, PS: []string{"p1"}},
			{Kind: Recovered, Number: 1, Assignment: tidemill.Assignment{Cut: tidemill.Cut{0}}},
		}
		report := func(r wire.Report) {
			a := c.Assignment()
			r.Generation, r.Epoch, r.Routes, r.Acked = a.Generation, a.Partitions[0].Epoch, a.Routes(), acked
			events = append(events, Event{Kind: ReportIn, Report: r})
		}
		moved := func() (n int) {
			for _, o := range c.Assignment().Shards {
				if o.Member == "p2" {
					n++
				}
			}
			return n
		}
		var want int
		for _, m := range Place("job", shards, []string{"p1", "p2"}, nil, nil) {
			if m == "p2" {
				want++
			}
		}
		joined := false
		for steps := 0; moved() < want; steps++ {
			if steps == 10_000 {
				t.Fatalf("rows %v: %d of %d shards have moved: %s", rows, moved(), want, happened.String())
			}
			if len(events) == 0 {
				if !joined && c.Assignment().Seq > 0 {
					joined = true
					events = append(events, Event{Kind: Members, Workers: map[string]int{"w": 1}, PS: []string{"p1", "p2"}})
				}
				if a := c.Assignment(); a.Routes() != routes { // the partition must join again after each change of the shard map
					routes = a.Routes()
					report(wire.Report{Joined: true, Next: acked})
				}
				if rows {
					report(wire.Report{Offers: []wire.Offer{{First: acked, Step: 10, Count: 1000}}, AtEnd: true, End: acked + 10_000})
				} else {
					report(wire.Report{AtEnd: true, End: acked})
				}
			}
			ev := events[0]
			events = events[1:]
			for _, e := range c.Step(&ev) {
				switch e.Kind {
				case WriteAssignment:
					events = append(events, Event{Kind: Assigned, Assignment: e.Assignment})
				case CopyShard:
					events = append(events, Event{Kind: Copied, Number: e.Number})
				case SettleShard:
					happened.WriteByte('m')
					events = append(events, Event{Kind: Settled, Number: e.Number})
				case Grant:
					if e.Run.Count > 0 { // an empty grant only acknowledges a join
						happened.WriteByte('g')
						acked = e.Next
					}
				}
			}
		}
		got := happened.String()
		if most := strings.Repeat("m", mostInARow+1); rows && strings.Contains(got, most) {
			t.Errorf("training had no turn between more than %d moves: %s", mostInARow, got)
		}
		if !rows && strings.Contains(got, "g") {
			t.Errorf("there was nothing to train, and something was granted: %s", got)
		}
		t.Logf("rows %v: %s", rows, got)
	}
}

// idleJob drives the core of a job without rows. Its servers answer every request at once.
type idleJob struct {
	*Core
	writes int      // number of writes of the assignment
	from   []string // the owner of each shard whose copy was requested
	fails  int      // number of moves that are yet to fail in their last stage
}

func newIdleJob(shards int, servers ...string) *idleJob {
	j := &idleJob{Core: New(Config{Batch: 10, Every: 1 << 40, Partitions: 1, Shards: shards, Window: 1 << 20})}
	j.settle(
		Event{Kind: Lead, Assignment: tidemill.Assignment{Job: "j", Cut: tidemill.Cut{0}}},
		serversEvent("", servers...),
		Event{Kind: Recovered, Number: 1, Assignment: tidemill.Assignment{Cut: tidemill.Cut{0}}},
	)
	j.writes = 0
	return j
}

func serversEvent(leaving string, staying ...string) Event {
	return Event{Kind: Members, Workers: map[string]int{"w": 1}, PS: staying, Leaving: map[string]bool{leaving: true}}
}

// settle applies events, and all events that follow from them.
func (j *idleJob) settle(events ...Event) {
	for ; len(events) > 0; events = events[1:] {
		answer := Settled
		for _, e := range j.Step(&events[0]) {
			switch a := &e.Assignment; e.Kind {
			case WriteAssignment:
				j.writes++
				joined := wire.Report{Generation: a.Generation, Epoch: a.Partitions[0].Epoch, Routes: a.Routes(), Joined: true, AtEnd: true}
				events = append(events, Event{Kind: Assigned, Assignment: *a}, Event{Kind: ReportIn, Report: joined})
			case CopyShard:
				j.from = append(j.from, j.Assignment().Shards[e.Shard].Member)
				events = append(events, Event{Kind: Copied, Number: e.Number}, Event{Kind: Copied, Number: e.Number})
			case SettleShard:
				if j.fails > 0 && answer == Settled {
					j.fails--
					answer = Unmoved
				}
				events = append(events, Event{Kind: answer, Number: e.Number})
			}
		}
	}
}

func (j *idleJob) hasShardsOn(server string) bool {
	return slices.ContainsFunc(j.Assignment().Shards, func(o tidemill.Owner) bool { return o.Member == server })
}

// A leaving server hands over its first shard alone, and the others in groups.
func TestShardsLeaveTogether(t *testing.T) {
	j := newIdleJob(32, "p1")
	j.settle(serversEvent("p1", "p2"))
	if j.writes != 3 || j.hasShardsOn("p1") {
		t.Errorf("after %d changes of the assignment, the owners are %v", j.writes, j.Assignment().Shards)
	}
}

// A failed move is repeated a few times if a server is leaving, and not at all otherwise.
func TestFailedMovesOfLeavingServerAreRepeated(t *testing.T) {
	j := newIdleJob(64, "p1", "p2")
	j.fails = mostFailures - 1
	j.settle(serversEvent("p1", "p2"))
	if j.hasShardsOn("p1") {
		t.Errorf("the leaving server still has shards: %v", j.Assignment().Shards)
	}
	for leaving, want := range map[string]int{"p1": mostFailures, "": 1} {
		j := newIdleJob(64, "p1")
		j.fails = 100
		if leaving == "" {
			j.settle(serversEvent("", "p1", "p2"))
		} else {
			j.settle(serversEvent("p1", "p2"))
		}
		if got := 100 - j.fails; got != want {
			t.Errorf("leaving %q: %d moves were tried, want %d", leaving, got, want)
		}
	}
}

// The shards of a leaving server move before those that only even out the remaining servers.
func TestLeavingServerGoesFirst(t *testing.T) {
	j := newIdleJob(64, "p1", "p2")
	j.settle(serversEvent("p1", "p2", "p3", "p4"))
	if j.hasShardsOn("p1") || !slices.Contains(j.from, "p2") || !slices.IsSorted(j.from) {
		t.Errorf("shards moved from %v", j.from)
	}
}
