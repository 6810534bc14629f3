package control

import (
	"slices"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/jobs"
)

func TestIdleCores(t *testing.T) {
	const many = 10_000_000
	for name, c := range map[string]struct {
		lanes, cores int
		behind       int64
		change       func(*tidemill.Spec)
		want         string // a part of the advice; "" if there is none
	}{
		"one lane":           {1, 8, many, nil, "8 batches at once, but a round of the job has only 1. Submit it with train.lanes: 8. Larger rounds cost loss"},
		"two cores":          {1, 2, many, nil, ""},
		"eight lanes":        {8, 32, many, nil, "train.lanes: 32."},
		"two cores per lane": {8, 16, many, nil, ""},
		"a large cluster":    {8, 1024, many, nil, "train.lanes: 32."},
		"the most lanes":     {32, 1024, many, nil, ""},
		"the job keeps up":   {1, 32, 100, nil, ""},
		"too few rows":       {1, 32, 600_000, nil, ""},
		"small batches":      {1, 32, many, func(s *tidemill.Spec) { s.Train.Batch = 16 }, ""},
		"train.round":        {2, 32, many, func(s *tidemill.Spec) { s.Train.Round = 1024 }, "train.lanes: 8"},
		"a short job":        {2, 32, 100_000, func(s *tidemill.Spec) { s.Train.Round, s.Train.FirstBatch = 1024, 1024 }, ""},
		"train.min_batch":    {2, 32, many, func(s *tidemill.Spec) { s.Train.Round, s.Train.MinBatch = 1024, 512 }, ""},
		"train.order":        {2, 32, many, func(s *tidemill.Spec) { s.Train.Order, s.Train.Lanes = tidemill.OrderOff, 0 }, "without train.order and with train.lanes: 32"},
		"staleness":          {1, 32, many, func(s *tidemill.Spec) { s.Train.Staleness = 2 }, ""},
		"clipping":           {1, 32, many, func(s *tidemill.Spec) { s.Optimizer.ClipNorm = 1 }, ""},
		"auto":               {1, 32, many, func(s *tidemill.Spec) { s.Architecture.Kind = tidemill.Auto }, ""},
		"a GPU":              {1, 32, many, func(s *tidemill.Spec) { s.Device = tidemill.DeviceCUDA }, ""},
	} {
		a := &tidemill.Assignment{State: tidemill.JobRunning, Partitions: make([]tidemill.Owner, c.lanes)}
		a.Spec.Architecture.Kind = tidemill.DeepFM
		a.Spec.Train = tidemill.TrainSpec{Batch: 512, FirstBatch: 1, Lanes: c.lanes}
		if c.change != nil {
			c.change(&a.Spec)
		}
		live := &wire.JobLive{Workers: 1, Cores: c.cores, Spent: []wire.WorkerTimeBreakdown{{Computing: 1}}}
		all := findBottlenecks(a, live, make(tidemill.Cut, c.lanes), []int64{c.behind})
		at := slices.IndexFunc(all, func(b jobs.Bottleneck) bool { return b.Kind == jobs.BoundCores })
		switch {
		case (at >= 0) != (c.want != ""):
			t.Errorf("%s: got %+v, want %q", name, all, c.want)
		case at >= 0 && !strings.Contains(all[at].What, c.want):
			t.Errorf("%s: got %q, want %q", name, all[at].What, c.want)
		case at >= 0 && !strings.Contains(all[len(all)-1].What, "More lanes"):
			t.Errorf("%s: the bound of the workers gives other advice: %q", name, all[len(all)-1].What)
		}
	}
}
