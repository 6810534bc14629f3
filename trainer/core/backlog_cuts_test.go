package core

import (
	"slices"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
)

// liveJob drives a core over one partition, with a worker and a server that answer at once.
type liveJob struct {
	c    *Core
	rows int64   // the length of the partition
	cuts []int64 // the cuts since the last call of load
}

func newLiveJob(existing int64) *liveJob {
	j := &liveJob{c: New(Config{Batch: 10, Partitions: 1, Shards: 1, Window: 1024, CutBacklogs: true, Existing: existing, Proofs: []int64{existing}})}
	j.step(Event{Kind: Lead, Assignment: tidemill.Assignment{Job: "j", Cut: tidemill.Cut{0}}})
	j.step(Event{Kind: Members, Workers: map[string]int{"w": 1}, PS: []string{"p"}})
	j.step(Event{Kind: Recovered, Number: 1, Assignment: tidemill.Assignment{Cut: tidemill.Cut{0}}})
	return j
}

func (j *liveJob) step(ev Event) {
	for _, e := range slices.Clone(j.c.Step(&ev)) {
		switch e.Kind {
		case WriteAssignment:
			j.step(Event{Kind: Assigned})
		case TakeSnapshot:
			j.cuts = append(j.cuts, e.Cut[0])
			j.step(Event{Kind: Written, Number: e.Number, Member: "p", Written: &wire.Written{}})
			j.step(Event{Kind: Committed, Number: e.Number})
		}
	}
}

// load appends rows at once and trains them. It returns the number of rows between the cuts, the first counted from the load's start.
func (j *liveJob) load(rows int64) (steps []int64) {
	last := j.rows
	j.rows, j.cuts = j.rows+rows, nil
	for at := int64(-1); at < j.rows; {
		a := j.c.Assignment()
		at = j.c.grantedOffsetSum()
		j.step(Event{Kind: ReportIn, Report: wire.Report{
			Generation: a.Generation, Epoch: a.Partitions[0].Epoch, Routes: a.Routes(), Joined: true, Acked: at, Next: at,
			Offers: []wire.Offer{{First: at, Step: 10, Count: (j.rows - at) / 10}}, AtEnd: true, End: j.rows,
		}})
	}
	for _, cut := range j.cuts {
		steps, last = append(steps, cut-last), cut
	}
	return steps
}

// The cuts within a large load get denser towards its end, at any age of the job. Their number grows with the logarithm
// of the load's size.
func TestCutsInABacklog(t *testing.T) {
	j := newLiveJob(100_000)
	if steps := j.load(100_000); len(steps) != 1 {
		t.Errorf("the rows from before the job have the steps %v", steps)
	}
	for _, c := range []struct{ rows, least, most int64 }{{2000, 0, 0}, {40_000, 11, 14}, {40_000, 11, 14}, {3000, 3, 5}, {2_000_000, 25, 45}} {
		j.step(Event{Kind: Due})
		j.step(Event{Kind: Due}) // an interval without rows
		steps := j.load(c.rows)
		if n := int64(len(steps)); n < c.least || n > c.most || n > 0 && (j.cuts[n-1] != j.rows || steps[n-1] >= 2*lastStep || steps[0] > firstStep) {
			t.Errorf("%d rows have the steps %v", c.rows, steps)
		}
	}
}

// A stream that arrives in large batches does not count as a backlog, except briefly when it has just become fast.
func TestSteadyBatchesAreNoBacklog(t *testing.T) {
	j := newLiveJob(100)
	j.load(100)
	for interval := range 3 {
		cuts := 0
		for range 50 {
			cuts += len(j.load(4000))
		}
		j.step(Event{Kind: Due})
		if cuts > 25 || interval > 0 && cuts > 0 {
			t.Errorf("interval %d has %d planned cuts", interval, cuts)
		}
	}
}

func TestBacklogSpacing(t *testing.T) {
	j := newLiveJob(100_000)
	j.c.cfg.BacklogSpacing = 1000
	j.load(100_000)
	if steps := j.load(40_000); !slices.Equal(steps, []int64{4000, 4000, 8000, 16_000, 6000, 1000, 1000}) {
		t.Errorf("the steps are %v", steps)
	}
}

// A delta waits for the last cut of a long initial backlog, so that it does not carry the backlog's rows.
func TestNoDeltaWithinALongBacklog(t *testing.T) {
	j := newLiveJob(100_000)
	j.c.cfg.Proofs = []int64{50_000, 100_000}
	j.load(60_000)
	j.step(Event{Kind: DeltaDue})
	j.load(39_990)
	if j.c.deltas.open {
		t.Error("a delta is taken within the backlog")
	}
	j.load(10)
	if !j.c.deltas.open {
		t.Error("no delta is taken after the backlog")
	}
}
