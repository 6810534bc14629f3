package bench

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/examples"
	"github.com/tidemill/tidemill/internal/cli/demo"
	"github.com/tidemill/tidemill/internal/dev/launch"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/stream/produce"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/jobs"
)

// mostStalenessLanes is the largest value of train.lanes.
const mostStalenessLanes = 256

// StalenessConfig configures Staleness.
type StalenessConfig struct {
	Dir        string   // directory for data; created if missing, and removed by the caller
	Data       []string // names of the demo streams to train on
	Staleness  []int    // values of train.staleness to compare
	Partitions int      // the number of partitions and of lanes; at least 1
	Slots      int      // number of batches computed concurrently; at least 1
	Batch      int      // rows per batch; 0 uses the value in the example's job
	Rows       int      // number of initial rows to train on; 0 means all
	Runs       int      // repetitions of each measurement; at least 1
	// Done, if set, is called with each result as soon as it is available.
	Done func(StalenessResult)
}

// StalenessResult is the result for one staleness on one data set. Its figures come from the run with the median speed.
type StalenessResult struct {
	Data       string `json:"data"`
	Staleness  int    `json:"staleness"`
	Batch      int    `json:"batch"`
	Partitions int    `json:"partitions"`
	Slots      int    `json:"slots"`
	Runs       int    `json:"runs"`
	// Rows is the number of rows trained. It does not depend on the staleness.
	Rows          int64   `json:"rows"`
	Seconds       float64 `json:"seconds"` // time from the submission to the end of the job
	RowsPerSecond float64 `json:"rows_per_second"`
	Slowest       float64 `json:"rows_per_second_slowest"`
	Fastest       float64 `json:"rows_per_second_fastest"`
	// Loss is the progressive loss over all rows, and LastLoss over roughly the last 5000. PriorLoss is the constant
	// baseline's loss. LossSpread is the largest Loss among the runs minus the smallest.
	Loss       float64 `json:"loss"`
	LossSpread float64 `json:"loss_spread"`
	LastLoss   float64 `json:"loss_last_5000"`
	Accuracy   float64 `json:"accuracy"`
	PriorLoss  float64 `json:"prior_loss"`
	// Digests is the number of distinct final digests among the runs.
	Digests int `json:"digests"`
}

// Staleness trains on the demo's streams with each staleness and returns a result for each. It uses one process with
// all roles, and fills the topics before training starts. Only training is measured: there is no gate, and only a final
// snapshot.
func Staleness(ctx context.Context, cfg StalenessConfig) ([]StalenessResult, error) {
	cfg.Partitions, cfg.Slots, cfg.Runs = max(1, cfg.Partitions), max(1, cfg.Slots), max(1, cfg.Runs)
	var out []StalenessResult
	for _, name := range cfg.Data {
		w, err := demo.FindWorkload(name)
		if err != nil {
			return out, err
		}
		for _, staleness := range cfg.Staleness {
			var runs []stalenessRunResult
			for run := range cfg.Runs {
				dir := filepath.Join(cfg.Dir, fmt.Sprintf("%s-%d-%d", w.Name, staleness, run))
				r, err := trainOnPrefilledTopic(ctx, &cfg, w, staleness, dir)
				if err != nil {
					return out, fmt.Errorf("%s at staleness %d: %w", w.Name, staleness, err)
				}
				_ = os.RemoveAll(dir) // the caller removes any leftovers
				runs = append(runs, r)
			}
			r := medianRun(runs)
			r.Data, r.Staleness, r.Partitions, r.Slots, r.Runs = w.Name, staleness, cfg.Partitions, cfg.Slots, cfg.Runs
			out = append(out, r)
			if cfg.Done != nil {
				cfg.Done(r)
			}
		}
	}
	return out, nil
}

// stalenessRunResult is the outcome of one training run.
type stalenessRunResult struct {
	status  jobs.Status
	batch   int
	seconds float64
}

func (r *stalenessRunResult) rowsPerSecond() float64 { return float64(r.status.Examples) / r.seconds }

// medianRun returns the result of the run with the median speed, together with the range of speed and loss over all runs.
func medianRun(runs []stalenessRunResult) StalenessResult {
	slices.SortFunc(runs, func(a, b stalenessRunResult) int {
		if a.rowsPerSecond() < b.rowsPerSecond() {
			return -1
		}
		return 1
	})
	digests := map[string]bool{}
	least, most := runs[0].status.Progress.Loss, runs[0].status.Progress.Loss
	for _, r := range runs {
		digests[r.status.Digest] = true
		least, most = min(least, r.status.Progress.Loss), max(most, r.status.Progress.Loss)
	}
	m := runs[len(runs)/2]
	p := m.status.Progress
	return StalenessResult{
		Batch: m.batch, Rows: m.status.Examples, Seconds: m.seconds, RowsPerSecond: m.rowsPerSecond(), Slowest: runs[0].rowsPerSecond(), Fastest: runs[len(runs)-1].rowsPerSecond(),
		Loss: p.Loss, LossSpread: most - least, LastLoss: m.status.Recent.Loss, Accuracy: p.Accuracy, PriorLoss: p.PriorLoss, Digests: len(digests),
	}
}

// trainOnPrefilledTopic runs one job over a pre-filled topic.
func trainOnPrefilledTopic(ctx context.Context, cfg *StalenessConfig, w demo.Workload, staleness int, dir string) (out stalenessRunResult, err error) {
	over := make(chan jobStateChange, 1)
	err = launch.WithRunningNode(ctx, node.Config{
		Trainer: jobStateEventHandlers(over),
		DataDir: dir, Roles: []string{node.RoleStream, node.RoleTrainer, node.RolePS, node.RoleWorker}, Slots: cfg.Slots,
	}, func(ctx context.Context, n *launch.InProcessNode) error {
		doc, err := fill(ctx, cfg, n, w, staleness)
		if err != nil {
			return err
		}
		out, err = submitAndWait(ctx, n, doc, over)
		return err
	})
	return out, err
}

// fill appends the workload's rows to its topic and returns the job.
func fill(ctx context.Context, cfg *StalenessConfig, n *launch.InProcessNode, w demo.Workload, staleness int) (*spec.Document, error) {
	yaml, err := examples.FS.ReadFile(w.Job)
	if err != nil {
		return nil, err
	}
	doc, err := spec.Parse(yaml, w.Job)
	if err != nil {
		return nil, err
	}
	s := doc.Spec
	s.Train.Staleness, s.Train.UntilEnd, s.Gate.Mode = staleness, true, tidemill.GateOff
	s.Train.Snapshot = tidemill.Interval{Rows: int64(w.Rows) + 1}
	if cfg.Batch > 0 {
		s.Train.Batch = cfg.Batch
	}
	// Give each round its full number of parallel batches from the first row on. With one batch per round, no batch
	// could be stale.
	s.Train.Lanes = min(cfg.Partitions, mostStalenessLanes)
	s.Train.Round = s.Train.Lanes * s.Train.Batch
	s.Train.FirstBatch = s.Train.Round
	data, err := readCompressedExample(w.File)
	if err != nil {
		return nil, err
	}
	if _, err = produce.Run(ctx, n.Stream(), produce.Config{
		Topic: s.Stream.Topic, Partitions: cfg.Partitions, Stdin: bytes.NewReader(data), ID: w.Name, Read: file.Options{Format: file.CSV},
	}); err != nil {
		return nil, err
	}
	if cfg.Rows > 0 {
		// The rows are distributed round-robin over the partitions.
		s.Train.End = make(tidemill.Cut, cfg.Partitions)
		for p := range s.Train.End {
			s.Train.End[p] = int64((min(cfg.Rows, w.Rows) + cfg.Partitions - 1 - p) / cfg.Partitions)
		}
	}
	return doc, nil
}

// readCompressedExample returns the content of a compressed file in examples.FS.
func readCompressedExample(name string) ([]byte, error) {
	f, err := examples.FS.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	z, err := gzip.NewReader(f)
	if err != nil {
		return nil, fmt.Errorf("%s: %w: %w", name, tidemill.ErrCorrupt, err)
	}
	defer z.Close()
	return io.ReadAll(z)
}

// jobStateChange records a job's change of state, normally its end.
type jobStateChange struct {
	state, reason string
	at            time.Time
}

// submitAndWait submits the job, waits for its end, and returns its status and duration.
func submitAndWait(ctx context.Context, n *launch.InProcessNode, doc *spec.Document, over <-chan jobStateChange) (stalenessRunResult, error) {
	out := stalenessRunResult{batch: doc.Spec.Train.Batch}
	t, err := n.Leader(ctx)
	if err != nil {
		return out, err
	}
	begin := time.Now()
	if _, err := t.SubmitSpec(ctx, doc); err != nil {
		return out, err
	}
	select {
	case <-ctx.Done():
		return out, ctx.Err()
	case e := <-over:
		if e.state != tidemill.JobFinished {
			return out, fmt.Errorf("the job is %s: %s", e.state, e.reason)
		}
		out.seconds = e.at.Sub(begin).Seconds()
	}
	st, err := t.Status(ctx, doc.Spec.Model)
	out.status = st
	return out, err
}
