package sim

import (
	"testing"

	"pgregory.net/rapid"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
	trainercore "github.com/tidemill/tidemill/trainer/core"
	workercore "github.com/tidemill/tidemill/worker/core"
)

// keepers simulates a job whose workers cache parameter rows. It has the state machines of a trainer and of one worker
// per partition, and two parameter servers that only count applied batches. Messages arrive in any order, except within
// one connection. The trainer's grants of batches are sometimes lost or duplicated.
type keepers struct {
	t         *rapid.T
	staleness int
	keep      int
	batches   int64 // number of batches in each partition
	trainer   *trainercore.Core
	members   trainercore.Event
	parts     []*keeper
	applied   [2][]int64 // number of applied batches, indexed by parameter server and partition
	used      int
}

// keeper is the worker state of one partition, with its messages to and from the trainer and its requests in flight.
type keeper struct {
	core     *workercore.Core
	reports  []wire.Report
	grants   []wire.Grant
	requests []workercore.Effect
	copies   [2]kept
}

// kept is the cached result of a pull from one parameter server.
type kept struct {
	number  int64
	applied []int64 // number of batches that the server had applied, indexed by partition
}

const keepStep = 3

func (k *keepers) lead(ev *trainercore.Event) {
	for _, e := range append([]trainercore.Effect(nil), k.trainer.Step(ev)...) {
		switch e.Kind {
		case trainercore.AppendFence:
			k.lead(&trainercore.Event{Kind: trainercore.Recovered, Number: 1, Assignment: tidemill.Assignment{Cut: make(tidemill.Cut, len(k.parts))}})
			k.lead(&k.members)
		case trainercore.WriteAssignment:
			k.lead(&trainercore.Event{Kind: trainercore.Assigned})
		case trainercore.Grant:
			q := k.parts[e.Partition]
			q.grants = append(q.grants, wire.Grant{Partition: e.Partition, Run: e.Run, Next: e.Next})
		}
	}
}

func (k *keepers) report(p int, r wire.Report) {
	a := k.trainer.Assignment()
	r.Partition, r.Generation, r.Epoch, r.Routes = p, a.Generation, a.Partitions[p].Epoch, a.Routes()
	k.parts[p].reports = append(k.parts[p].reports, r)
}

func (k *keepers) step(p int, ev *workercore.Event) {
	q := k.parts[p]
	for _, e := range append([]workercore.Effect(nil), q.core.Step(ev)...) {
		switch e.Kind {
		case workercore.SendFence:
			k.step(p, &workercore.Event{Kind: workercore.Fenced, PS: e.PS})
		case workercore.SendPull:
			if c := &q.copies[e.PS]; c.number >= e.Batch.Oldest && c.number > 0 && rapid.Bool().Draw(k.t, "keeps") {
				k.use(p, e.Batch, c)
				k.step(p, &workercore.Event{Kind: workercore.Pulled, PS: e.PS})
				continue
			}
			q.requests = append(q.requests, e)
		case workercore.SendPush, workercore.Compute:
			q.requests = append(q.requests, e)
		case workercore.Joined:
			k.report(p, wire.Report{Joined: true, Next: e.Next, Acked: e.Next, Offers: []wire.Offer{{Step: keepStep, Count: k.batches}}})
		case workercore.Acked:
			k.report(p, wire.Report{Next: e.Next, Acked: e.Next, AtEnd: e.Next == keepStep*k.batches, End: keepStep * k.batches})
		default:
			k.t.Fatalf("partition %d: effect %d: %v", p, e.Kind, e.Err)
		}
	}
}

// use checks pulled or cached parameter rows against the staleness bound. At staleness n, the rows that batch i uses
// must include the updates of every partition's batches below index i−n. At any staleness, cached rows may be used for
// only a limited number of batches.
func (k *keepers) use(p int, b workercore.Batch, c *kept) {
	k.used++
	index := b.Range.First / keepStep
	for q, n := range c.applied {
		if k.staleness > 0 && n < index-int64(k.staleness) {
			k.t.Fatalf("batch %d of partition %d uses a row with %d batches of partition %d", index, p, n, q)
		}
	}
	if b.Number-c.number > int64(k.keep) || c.applied[p] < index-int64(k.keep) {
		k.t.Fatalf("batch %d uses a row pulled for %d, with %d batches of its own partition; %d may be between", b.Number, c.number, c.applied[p], k.keep)
	}
}

// deliver delivers one pending message, and reports whether there was any.
func (k *keepers) deliver() bool {
	var can []func()
	for p, q := range k.parts {
		if len(q.reports) > 0 {
			can = append(can, func() {
				r := q.reports[0]
				q.reports = q.reports[1:]
				k.lead(&trainercore.Event{Kind: trainercore.ReportIn, Report: r})
			})
		}
		if len(q.grants) > 0 {
			can = append(can, func() {
				g := q.grants[0]
				switch n := rapid.IntRange(0, 9).Draw(k.t, "fate"); {
				case n == 0 && len(q.grants) > 1: // lose the grant; the worker notices the gap at the next one, and asks for all grants again
					q.grants = q.grants[1:]
					return
				case n == 1: // deliver the grant twice
				default:
					q.grants = q.grants[1:]
				}
				k.step(p, &workercore.Event{Kind: workercore.Granted, Run: g.Run})
			})
		}
		for i := range q.requests {
			can = append(can, func() {
				e := q.requests[i]
				q.requests = append(q.requests[:i:i], q.requests[i+1:]...)
				switch e.Kind {
				case workercore.SendPull:
					q.copies[e.PS] = kept{e.Batch.Number, append([]int64(nil), k.applied[e.PS]...)}
					k.use(p, e.Batch, &q.copies[e.PS])
					k.step(p, &workercore.Event{Kind: workercore.Pulled, PS: e.PS})
				case workercore.SendPush:
					k.applied[e.PS][p]++
					k.step(p, &workercore.Event{Kind: workercore.Pushed, PS: e.PS})
				default:
					k.step(p, &workercore.Event{Kind: workercore.Computed})
				}
			})
		}
	}
	if len(can) == 0 {
		return false
	}
	can[rapid.IntRange(0, len(can)-1).Draw(k.t, "next")]()
	return true
}

// The parameter rows that workers cache stay within the staleness bound, in any order of message delivery.
func TestKeptRowsAreWithinTheStaleness(t *testing.T) {
	used := 0
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.SampledFrom([]int{1, 2, 4, 8, -1}).Draw(t, "staleness")
		keep := n
		if n < 0 {
			keep = rapid.IntRange(1, 5).Draw(t, "keep")
		} else if rapid.Bool().Draw(t, "less") {
			keep = rapid.IntRange(1, n).Draw(t, "keep")
		}
		k := &keepers{
			t: t, staleness: n, keep: keep, batches: int64(rapid.IntRange(1, 25).Draw(t, "batches")),
			parts: make([]*keeper, rapid.IntRange(1, 3).Draw(t, "partitions")),
			trainer: trainercore.New(trainercore.Config{
				Staleness: n, Batch: keepStep, Window: keepStep * int64(rapid.IntRange(2, 12).Draw(t, "window")), Partitions: 0, Shards: 4,
			}),
			members: trainercore.Event{Kind: trainercore.Members, Workers: map[string]int{"w": 1}, PS: []string{"p1", "p2"}},
		}
		for p := range k.parts {
			k.parts[p] = &keeper{core: workercore.New(workercore.Config{Partition: p, Staleness: n, PS: 2, Keep: keep})}
			for i := range k.applied {
				k.applied[i] = append(k.applied[i], 0)
			}
		}
		k.lead(&trainercore.Event{Kind: trainercore.Lead, Assignment: tidemill.Assignment{Job: "job", Cut: make(tidemill.Cut, len(k.parts))}})
		for p := range k.parts {
			k.step(p, &workercore.Event{Kind: workercore.Begin})
		}
		// The bound applies only to partitions that have joined, so let all of them join before the first batch.
		for _, q := range k.parts {
			for _, r := range q.reports {
				k.lead(&trainercore.Event{Kind: trainercore.ReportIn, Report: r})
			}
			q.reports = nil
		}
		for k.deliver() {
		}
		for _, applied := range k.applied {
			for p, got := range applied {
				if got != k.batches {
					t.Fatalf("partition %d: %d of %d batches were pushed", p, got, k.batches)
				}
			}
		}
		used += k.used
	})
	if used == 0 {
		t.Error("no row was used again")
	}
	t.Logf("%d rows were used again", used)
}
