package control

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
)

func TestBounds(t *testing.T) {
	windows := func(s *tidemill.Spec) {
		s.Columns = []tidemill.MemorySpec{{Name: "n", Count: "*", Within: time.Hour}}
	}
	computing, onServers, onRows := wire.WorkerTimeBreakdown{Computing: 7, OnServers: 3}, wire.WorkerTimeBreakdown{Computing: 2, OnServers: 8}, wire.WorkerTimeBreakdown{Computing: 1, OnRows: 9}
	const old, far = 3_000_000, 1_000_000
	for name, c := range map[string]struct {
		lanes, workers int
		rows, behind   int64
		spent          []wire.WorkerTimeBreakdown
		change         func(*tidemill.Spec)
		want           []string // the kind of each bound, and a part of its text
	}{
		"a single node keeps up": {8, 1, 0, 5, nil, nil, []string{"stream: as fast as they arrive"}},
		"workers without a lane": {2, 5, old, 0, nil, nil, []string{"lanes: 3 of 5 workers have no lane, because the job has 2. Submit it with train.lanes: 5", "stream: arrive"}},
		"windows with staleness": {1, 2, old, far, nil, func(s *tidemill.Spec) {
			windows(s)
			s.Train.Staleness = 2
		}, []string{"lanes: without train.staleness"}},
		"parallelism":     {8, 4, old, far, nil, func(s *tidemill.Spec) { s.Train.Parallelism = 2 }, []string{"lanes: train.parallelism: it keeps the job on 2 of 4"}},
		"auto":            {1, 3, old, far, []wire.WorkerTimeBreakdown{computing}, func(s *tidemill.Spec) { s.Architecture.Kind = tidemill.Auto }, []string{"one_node: auto", "workers: faster machine"}},
		"young":           {8, 8, 600_000, far, nil, nil, []string{"young: uses 2 of 8, and all of them after 1497664 more rows"}},
		"the slow worker": {8, 2, old, far, []wire.WorkerTimeBreakdown{onServers, computing}, nil, []string{"workers: 70 % of the time. Add workers"}},
		"every lane busy": {2, 2, old, far, []wire.WorkerTimeBreakdown{computing}, nil, []string{"workers: train.lanes: 4"}},
		"the servers":     {8, 8, old, far, []wire.WorkerTimeBreakdown{onServers}, nil, []string{"servers: 80 % of the time. Add nodes with the role ps, or raise train.batch. Larger rounds cost loss"}},
		"train.ps":        {8, 8, old, far, []wire.WorkerTimeBreakdown{onServers}, func(s *tidemill.Spec) { s.Train.PS = 2 }, []string{"servers: train.ps (now 2)"}},
		"the stream":      {8, 8, old, far, []wire.WorkerTimeBreakdown{onRows}, nil, []string{"stream: wait for rows 90 %"}},
	} {
		t.Run(name, func(t *testing.T) {
			a := &tidemill.Assignment{State: tidemill.JobRunning, Lanes: make(tidemill.Cut, c.lanes)}
			a.Spec.Train = tidemill.TrainSpec{Batch: 512, FirstBatch: 1, Lanes: c.lanes}
			for lane := range c.lanes {
				a.Partitions = append(a.Partitions, tidemill.Owner{Member: fmt.Sprint(lane % c.workers)})
			}
			if c.change != nil {
				c.change(&a.Spec)
			}
			trained := make(tidemill.Cut, c.lanes)
			trained[0] = c.rows
			got := findBottlenecks(a, &wire.JobLive{Workers: c.workers, Spent: c.spent, OneNode: a.Spec.Architecture.Kind == tidemill.Auto, MostWorkers: a.Spec.Train.Parallelism}, trained, []int64{c.behind})
			if len(got) != len(c.want) {
				t.Fatalf("got %+v, want %q", got, c.want)
			}
			for i, want := range c.want {
				if kind, part, _ := strings.Cut(want, ": "); got[i].Kind != kind || !strings.Contains(got[i].What, part) {
					t.Errorf("got %+v, want %q", got[i], want)
				}
			}
		})
	}
}

// A job's lag counts for the workers' autoscaler only if one more worker would make the job faster.
func TestLagForMoreWorkers(t *testing.T) {
	const old = 3_000_000
	spent := func(s wire.WorkerTimeBreakdown) []wire.WorkerTimeBreakdown { return []wire.WorkerTimeBreakdown{s} }
	for name, c := range map[string]struct {
		state string
		rows  int64
		live  wire.JobLive
		want  int64
	}{
		"not measured yet":        {tidemill.JobRunning, old, wire.JobLive{Workers: 2}, 700},
		"the workers compute":     {tidemill.JobRunning, old, wire.JobLive{Workers: 7, Spent: spent(wire.WorkerTimeBreakdown{Computing: 7, OnServers: 3})}, 700},
		"a worker for each lane":  {tidemill.JobRunning, old, wire.JobLive{Workers: 8}, 0},
		"below train.parallelism": {tidemill.JobRunning, old, wire.JobLive{Workers: 2, MostWorkers: 3}, 700},
		"at train.parallelism":    {tidemill.JobRunning, old, wire.JobLive{Workers: 3, MostWorkers: 3}, 0},
		"auto":                    {tidemill.JobRunning, old, wire.JobLive{Workers: 1, OneNode: true}, 0},
		"young":                   {tidemill.JobRunning, 600_000, wire.JobLive{Workers: 2}, 0},
		"the servers":             {tidemill.JobRunning, old, wire.JobLive{Workers: 2, Spent: spent(wire.WorkerTimeBreakdown{Computing: 2, OnServers: 8})}, 0},
		"the stream":              {tidemill.JobRunning, old, wire.JobLive{Workers: 2, Spent: spent(wire.WorkerTimeBreakdown{Computing: 1, OnRows: 9})}, 0},
		"paused":                  {tidemill.JobPaused, old, wire.JobLive{Workers: 2}, 0},
	} {
		a := &tidemill.Assignment{State: c.state, Lanes: make(tidemill.Cut, 8), Partitions: make([]tidemill.Owner, 8)}
		a.Spec.Train = tidemill.TrainSpec{Batch: 512, FirstBatch: 1, Lanes: 8}
		trained := make(tidemill.Cut, 8)
		trained[0] = c.rows
		if got := lagForMoreWorkers(a, &c.live, trained, []int64{300, 400}); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
}
