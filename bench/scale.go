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

// ScaleConfig says what Scale measures. Binary and Dir are required.
type ScaleConfig struct {
	Binary string
	Dir    string
	Seed   uint64
	Model  string // one of ClicksModels; default deepfm
	Hidden []int  // widths of its layers; default 1024 and 512, which compute much more than they send
	Batch  int    // default 8192
	Rows   int64  // default 200,000
	// Staleness is the job's. At 0 every run must end with the same digest.
	Staleness int
	// Workers are how many workers there are, and as many parameter servers, each a process of its
	// own; default 1, 2, 4.
	Workers []int
	Runs    int // default 3
	Events  func(Event)
}

// Scale measures training by several processes over gRPC on this machine: as many workers as
// parameter servers beside a stream and a trainer. The first results are of one process in all roles
// with as many slots as the machine has cores.
func Scale(ctx context.Context, cfg ScaleConfig) (*report.Report, error) {
	if cfg.Binary == "" || cfg.Dir == "" {
		return nil, tidemill.Invalid("a run without program or directory", "set Binary and Dir")
	}
	or(&cfg.Model, tidemill.DeepFM)
	if cfg.Hidden == nil {
		cfg.Hidden = []int{1024, 512}
	}
	or(&cfg.Batch, 8192)
	or(&cfg.Rows, 200_000)
	cfg.Runs = orRuns(cfg.Runs)
	if len(cfg.Workers) == 0 {
		cfg.Workers = []int{1, 2, 4}
	}
	for _, n := range cfg.Workers {
		if n < 1 || n > 16 {
			return nil, tidemill.Invalid("%d workers", "give 1 to 16", n)
		}
	}
	// One snapshot, in the end: of those between, a slower pass would have more.
	// Every round has a batch for each worker of the largest cluster.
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
	say := func(name string, speed float64) {
		if cfg.Events != nil {
			cfg.Events(Event{time.Since(r.Began), fmt.Sprintf("scale %s: %.0f rows/s", name, speed)})
		}
	}
	for run := range cfg.Runs {
		res, err := Train(ctx, TrainConfig{Dir: filepath.Join(cfg.Dir, "one"), Rows: cfg.Rows, Seed: cfg.Seed, Partitions: most, Slots: r.Machine.Cores, Job: job})
		if err != nil {
			return nil, fmt.Errorf("scale: one process: %w", err)
		}
		r.Add("processes=one", res.Rows, map[string]float64{
			"ns/op": 1e9 * res.Seconds / float64(res.Rows), "rows/s": res.RowsPerSecond, "cpu-ns/row": 1e9 * res.CPUSeconds / float64(res.Rows),
		})
		say("processes=one", res.RowsPerSecond)
		for _, n := range cfg.Workers {
			dir := filepath.Join(cfg.Dir, fmt.Sprintf("scale-%d-%d", n, run))
			name := fmt.Sprintf("workers=%d/ps=%d", n, n)
			m, digest, err := cfg.fleet(ctx, dir, job, n, most)
			if err == nil && cfg.Staleness == 0 && digest != res.Digest {
				err = fmt.Errorf("it ended with digest %s, one process with %s: %w", digest, res.Digest, tidemill.ErrCorrupt)
			}
			if err != nil {
				return nil, fmt.Errorf("scale: %s: %w", name, err)
			}
			m["of-one-process"] = m["rows/s"] / res.RowsPerSecond
			r.Add(name, cfg.Rows, m)
			say(name, m["rows/s"])
			if err := os.RemoveAll(dir); err != nil {
				return nil, err
			}
		}
	}
	p := report.Plot{Title: "Rows a second", YLabel: "rows/s", Categories: []string{"one process"}}
	names := []string{"processes=one"}
	for _, n := range cfg.Workers {
		p.Categories, names = append(p.Categories, fmt.Sprintf("%d workers, %d ps", n, n)), append(names, fmt.Sprintf("workers=%d/ps=%d", n, n))
	}
	p.Series = []report.Series{medians(r, "", names, nil, "rows/s")}
	r.Plots = append(r.Plots, p)
	same := "all ended with the same digest"
	if cfg.Staleness != 0 {
		same = fmt.Sprintf("trained each row once, at staleness %d", cfg.Staleness)
	}
	r.Note(fmt.Sprintf("The topic has %d partitions and the job as many lanes in every run, and %s. More processes than cores share them: this shows what going over gRPC costs, not what more machines bring. loopback-B/row is all that went over the loopback device while training, stream and leases included, and cpu-ns/row the processor time of all processes.", most, same))
	return r.Done(), nil
}

// fleet trains once with n workers and n parameter servers and returns what was measured,
// and the digest that it ended with.
func (cfg *ScaleConfig) fleet(ctx context.Context, dir string, job []byte, n, partitions int) (metrics map[string]float64, digest string, err error) {
	f, err := newFleet(cfg.Binary, dir, cfg.Seed, map[string]int{node.RoleStream: 1, node.RoleTrainer: 1, node.RolePS: n, node.RoleWorker: n}, false)
	if err != nil {
		return nil, "", err
	}
	defer f.close()
	f.processors = max(1, runtime.GOMAXPROCS(0)/n)
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	j, err := f.prepareJob(ctx, cfg.Seed, cfg.Rows, partitions)
	if err != nil {
		return nil, "", err
	}
	defer j.close()
	before, known := loopback()
	spent := f.cpu()
	if err := j.submit(ctx, job); err != nil {
		return nil, "", err
	}
	st, seconds, err := j.awaitEnd(ctx)
	if err != nil {
		return nil, "", err
	}
	spent = f.cpu() - spent
	after, _ := loopback()
	metrics = map[string]float64{"ns/op": 1e9 * seconds / float64(cfg.Rows), "rows/s": float64(cfg.Rows) / seconds}
	if spent > 0 {
		metrics["cpu-ns/row"] = 1e9 * spent / float64(cfg.Rows)
	}
	if known {
		metrics["loopback-B/row"] = float64(after-before) / float64(cfg.Rows)
	}
	return metrics, st.Digest, f.stopAll(ctx)
}

// loopback returns how many bytes went over the loopback device so far; known is false where the
// system does not say.
func loopback() (n int64, known bool) {
	data, err := os.ReadFile("/sys/class/net/lo/statistics/rx_bytes")
	if err != nil {
		return 0, false
	}
	n, err = strconv.ParseInt(string(bytes.TrimSpace(data)), 10, 64)
	return n, err == nil
}
