package bench

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench/report"
	"github.com/tidemill/tidemill/internal/node"
)

// ScaleConfig configures Scale. Binary and Dir are required.
type ScaleConfig struct {
	Binary string
	Dir    string
	Seed   uint64
	Model  string // architecture, one of ClicksModels; default deepfm
	Hidden []int  // widths of the hidden layers; default 1024 and 512 for measurements, and those of a job for projections
	Batch  int    // rows per batch; default 8192 for measurements, and 512 for projections
	Rows   int64  // rows per pass; default 200,000 for measurements, and 524,288 for projections
	// Staleness is the job's train.staleness. At 0 every run must end with the same digest.
	Staleness int
	// Workers lists the numbers of workers, up to 32. By default, 1, 2 and 4 are measured, and 1 to 32 are projected. A
	// measured cluster has as many parameter servers as workers, and a projected one half as many. Each number is also
	// projected as nodes with both roles.
	Workers []int
	Runs    int // repetitions of each measurement; default 3
	Events  func(Event)

	// Shapes, if set, lists the clusters to project: "8" for nodes that are both worker and parameter server, and "8+4"
	// for separate workers and servers. One node is always projected, and nothing else is measured. Workers must be empty.
	Shapes []string
	// Jobs names the jobs to project. The default is all of ProjectedJobs.
	Jobs []string
	// TrainerCores is the number of cores that projections assume for the trainer, and for the stream; default 8.
	TrainerCores int
}

// Scale measures training by several processes over gRPC on this machine, and projects the rates of default jobs on as
// many machines. Each cluster has a stream node, a trainer, workers and parameter servers. The first results are for a
// single process with all roles and one slot per core.
func Scale(ctx context.Context, cfg ScaleConfig) (*report.Report, error) {
	if cfg.Binary == "" || cfg.Dir == "" {
		return nil, tidemill.Invalid("the program or the directory is missing", "set Binary and Dir")
	}
	setDefault(&cfg.Model, tidemill.DeepFM)
	setDefault(&cfg.TrainerCores, projectedTrainerCores)
	cfg.Runs = repetitionsOrDefault(cfg.Runs)
	for _, n := range cfg.Workers {
		if n < 1 || n > maxScaleNodes {
			return nil, tidemill.Invalid("%d workers", "give 1 to 32", n)
		}
	}
	if cfg.Rows < 0 {
		return nil, tidemill.Invalid("%d rows", "give at least 1", cfg.Rows)
	}
	projection, err := newScaleProjection(&cfg)
	if err != nil {
		return nil, err
	}
	r := report.New("scale", "Rates of default jobs on clicks, projected for several machines from processes on this one.")
	if len(cfg.Shapes) == 0 {
		if r, err = measureScale(ctx, cfg); err != nil {
			return nil, err
		}
	}
	if err := projection.addRates(ctx, r); err != nil {
		return nil, err
	}
	return r.Done(), nil
}

// log reports the rate of a run.
func (cfg *ScaleConfig) log(r *report.Report, name string, rate float64) {
	if cfg.Events != nil {
		cfg.Events(Event{time.Since(r.Began), fmt.Sprintf("scale %s: %.0f rows/s", name, rate)})
	}
}

// measureScale measures the rates on this machine. Its default model is so large that computation far outweighs traffic.
func measureScale(ctx context.Context, cfg ScaleConfig) (*report.Report, error) {
	if cfg.Hidden == nil {
		cfg.Hidden = []int{1024, 512}
	}
	setDefault(&cfg.Batch, 8192)
	setDefault(&cfg.Rows, 200_000)
	if len(cfg.Workers) == 0 {
		cfg.Workers = []int{1, 2, 4}
	}
	// Take only a final snapshot, because a slower pass would take more periodic ones. Every round has a batch for each
	// worker of the largest cluster.
	most := slices.Max(cfg.Workers)
	job, err := ClicksJob(ClicksJobConfig{Model: cfg.Model, Hidden: cfg.Hidden, Batch: cfg.Batch, Lanes: most, Round: most * cfg.Batch, Staleness: cfg.Staleness, Snapshots: "1h"})
	if err != nil {
		return nil, err
	}
	model := cfg.Model
	if model == tidemill.DeepFM {
		model += fmt.Sprintf(" with layers of %v", cfg.Hidden)
	}
	r := report.New("scale", fmt.Sprintf("%s over %d rows of clicks in batches of %d: one process, and workers and parameter servers as processes, all on this machine.", model, cfg.Rows, cfg.Batch))

	for run := range cfg.Runs {
		res, err := Train(ctx, TrainConfig{Dir: filepath.Join(cfg.Dir, "one"), Rows: cfg.Rows, Seed: cfg.Seed, Partitions: most, Slots: r.Machine.Cores, Job: job})
		if err != nil {
			return nil, fmt.Errorf("scale: one process: %w", err)
		}
		r.Add("processes=one", res.Rows, map[string]float64{
			"ns/op": 1e9 * res.Seconds / float64(res.Rows), "rows/s": res.RowsPerSecond, "cpu-ns/row": 1e9 * res.CPUSeconds / float64(res.Rows),
			"loss": res.Loss,
		})
		r.Results[len(r.Results)-1].Digest = res.Digest
		cfg.log(r, "processes=one", res.RowsPerSecond)
		for _, n := range cfg.Workers {
			dir := filepath.Join(cfg.Dir, fmt.Sprintf("scale-%d-%d", n, run))
			name := fmt.Sprintf("workers=%d/ps=%d", n, n)
			m, digest, err := cfg.measureFleet(ctx, dir, job, n, most)
			if err == nil && cfg.Staleness == 0 && digest != res.Digest {
				err = fmt.Errorf("it ended with digest %s, one process with %s: %w", digest, res.Digest, tidemill.ErrCorrupt)
			}
			if err != nil {
				return nil, fmt.Errorf("scale: %s: %w", name, err)
			}
			m["of-one-process"] = m["rows/s"] / res.RowsPerSecond
			r.Add(name, cfg.Rows, m)
			r.Results[len(r.Results)-1].Digest = digest
			cfg.log(r, name, m["rows/s"])
			if err := os.RemoveAll(dir); err != nil {
				return nil, err
			}
		}
	}
	p := report.Plot{Title: "Rows per second", YLabel: "rows/s", Categories: []string{"one process"}}
	names := []string{"processes=one"}
	for _, n := range cfg.Workers {
		p.Categories, names = append(p.Categories, fmt.Sprintf("%d workers, %d ps", n, n)), append(names, fmt.Sprintf("workers=%d/ps=%d", n, n))
	}
	p.Series = []report.Series{plotSeriesOfMedians(r, "", names, nil, "rows/s")}
	r.Plots = append(r.Plots, p)
	same := "all ended with the same digest"
	if cfg.Staleness != 0 {
		same = fmt.Sprintf("trained each row once, at staleness %d", cfg.Staleness)
	}
	r.Note(fmt.Sprintf("In every run the topic has %d partitions and the job has as many lanes; the runs %s. The processes share this machine's cores, so the results show the cost of gRPC, not the gain from more machines. loopback-B/row is all loopback traffic during training, including the stream and leases. cpu-ns/row is the CPU time of all processes.", most, same))
	return r, nil
}

// measureFleet runs one pass with n workers and n parameter servers. It returns the measurements and the final digest.
func (cfg *ScaleConfig) measureFleet(ctx context.Context, dir string, job []byte, n, partitions int) (metrics map[string]float64, digest string, err error) {
	f, err := newFleet(cfg.Binary, dir, cfg.Seed, map[string]int{node.RoleStream: 1, node.RoleTrainer: 1, node.RolePS: n, node.RoleWorker: n}, false)
	if err != nil {
		return nil, "", err
	}
	defer f.close()
	f.processors = max(1, runtime.GOMAXPROCS(0)/n)
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	j, err := f.startNodesAndFillTopic(ctx, cfg.Seed, cfg.Rows, partitions)
	if err != nil {
		return nil, "", err
	}
	defer j.close()
	before, known := loopbackBytes()
	spent := f.totalCPUSeconds()
	if err := j.submit(ctx, job); err != nil {
		return nil, "", err
	}
	st, seconds, err := j.awaitEnd(ctx)
	if err != nil {
		return nil, "", err
	}
	spent = f.totalCPUSeconds() - spent
	after, _ := loopbackBytes()
	metrics = map[string]float64{"ns/op": 1e9 * seconds / float64(cfg.Rows), "rows/s": float64(cfg.Rows) / seconds, "loss": st.Progress.Loss}
	if spent > 0 {
		metrics["cpu-ns/row"] = 1e9 * spent / float64(cfg.Rows)
	}
	if known {
		metrics["loopback-B/row"] = float64(after-before) / float64(cfg.Rows)
	}
	return metrics, st.Digest, f.stopAll(ctx)
}

// loopbackBytes returns the number of bytes that have passed the loopback device so far. known is false if the system does
// not report it.
func loopbackBytes() (n int64, known bool) {
	data, err := os.ReadFile("/sys/class/net/lo/statistics/rx_bytes")
	if err != nil {
		return 0, false
	}
	n, err = strconv.ParseInt(string(bytes.TrimSpace(data)), 10, 64)
	return n, err == nil
}
