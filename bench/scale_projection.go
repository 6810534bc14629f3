package bench

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench/report"
	"github.com/tidemill/tidemill/bench/workload"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/system/process"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/jobs"
)

// This file projects the rate of a job on many machines from the CPU time and the bytes of each of its processes on this
// one. bench/README.md#projections explains the method.

const (
	// The projected network has links of 10 Gbit/s and round trips of 0.5 ms.
	linkBytesPerSecond = 10e9 / 8
	roundTripSeconds   = 0.5e-3

	projectedPartitions = 8 // which is also the default number of lanes
	projectedBatch      = 512
)

// scaleProjectionJob is a job with default settings on workload.Clicks. The column c10 stands for a user, and c7 for an item.
type scaleProjectionJob struct {
	name, columns, features string
	pulls                   int // pulls per round
}

var projectedJobs = []scaleProjectionJob{
	{name: "plain", pulls: 1},
	{
		name: "windows", pulls: 1, features: "{column: hour}, {column: day}, {column: spent}, ",
		columns: `{name: hour, count: "*", by: [c10], within: 1h}, {name: day, count: "*", by: [c10], within: 1d}, {name: spent, sum: i1, by: [c10], within: 1h}`,
	},
	{
		name: "history", pulls: 2, features: "{column: history, multi_hot: {attend: c7}, ids: c7}, ",
		columns: "{name: history, recent: c7, n: 50, by: [c10], within: 30d}",
	},
}

// cpuAndBytesPerRow holds what the processes of a cluster spend per row, in CPU seconds and bytes.
type cpuAndBytesPerRow struct {
	workerCPU, serverCPU, trainerCPU float64 // of the mean worker, of the busiest server, and of the trainer
	workerBytes, serverBytes         float64 // in and out together
	streamOut, trainerOut            float64
}

// projectRowTime returns the seconds per row if each worker and server had a machine of one core, and the name of the largest
// term. trips is the number of round trips per row.
func (c *cpuAndBytesPerRow) projectRowTime(trips float64) (seconds float64, bound string) {
	network := max(c.workerBytes, c.serverBytes)/linkBytesPerSecond + trips*roundTripSeconds
	seconds = c.workerCPU + c.serverCPU + network
	switch max(c.workerCPU, c.serverCPU, network) {
	case c.workerCPU:
		bound = "the workers"
	case c.serverCPU:
		bound = "the servers"
	default:
		bound = "the network between workers and servers"
	}
	if link := c.streamOut / linkBytesPerSecond; link > seconds {
		seconds, bound = link, "the link of the stream's node"
	}
	if link := c.trainerOut / linkBytesPerSecond; link > seconds {
		seconds, bound = link, "the link of the trainer"
	}
	return seconds, bound
}

// scaleProjection holds the settings and the results of the projections.
type scaleProjection struct {
	cfg    *ScaleConfig
	report *report.Report
	bounds map[string]string // the bound of the last run, by the name of the result
}

func serverCountForWorkers(workers int) int { return max(1, workers/2) }

func projectionResultName(job string, workers int) string {
	return fmt.Sprintf("projected/job=%s/workers=%d/ps=%d", job, workers, serverCountForWorkers(workers))
}

// addProjectedRates adds the projected rates of each job on each number of workers to r.
func addProjectedRates(ctx context.Context, cfg *ScaleConfig, r *report.Report) error {
	switch _, _, known := bytesOfProcess(os.Getpid()); {
	case cfg.Model == tidemill.Auto:
		r.Note("There are no projections for architecture auto, whose rounds are too small to share. It stays on one node.")
		return nil
	case !known:
		r.Note("There are no projections, because this system does not report the bytes of each process.")
		return nil
	}
	counts := []int{1, 2, 4, 8, 16, 32}
	if len(cfg.Workers) > 0 {
		counts = slices.Compact(slices.Sorted(slices.Values(append([]int{1}, cfg.Workers...))))
	}
	p := &scaleProjection{cfg: cfg, report: r, bounds: map[string]string{}}
	for _, workers := range counts {
		if err := p.measureCluster(ctx, workers); err != nil {
			return fmt.Errorf("scale: projection for %d workers: %w", workers, err)
		}
	}
	plot := report.Plot{Title: "Projected rows per second", YLabel: "rows/s"}
	for _, workers := range counts {
		plot.Categories = append(plot.Categories, fmt.Sprintf("%d workers, %d ps", workers, serverCountForWorkers(workers)))
	}
	for _, job := range projectedJobs {
		var names []string
		for _, workers := range counts {
			name := projectionResultName(job.name, workers)
			names = append(names, name)
			rate := r.Median(name, "rows/s")
			r.Note(fmt.Sprintf("%s: %.0f rows/s, %.1f times one worker; bound by %s.", name, rate, rate/r.Median(names[0], "rows/s"), p.bounds[name]))
		}
		plot.Series = append(plot.Series, plotSeriesOfMedians(r, job.name, names, nil, "rows/s"))
	}
	r.Plots = append(r.Plots, plot)
	r.Note("The projected rates were not measured. They follow from each process's CPU time and bytes, for one core per worker and server, " +
		"10 Gbit/s and round trips of 0.5 ms. The jobs have their full rounds from the start, no gate and no snapshots.")
	return nil
}

// measureCluster starts a cluster with a number of workers, and runs each job on it.
func (p *scaleProjection) measureCluster(ctx context.Context, workers int) error {
	dir := filepath.Join(p.cfg.Dir, "projection")
	defer os.RemoveAll(dir)
	counts := map[string]int{node.RoleStream: 1, node.RoleTrainer: 1, node.RolePS: serverCountForWorkers(workers), node.RoleWorker: workers}
	f, err := newFleet(p.cfg.Binary, dir, p.cfg.Seed, counts, false)
	if err != nil {
		return err
	}
	defer f.close()
	f.processors = 1 // so that no process spins on an idle core
	ctx, cancel := context.WithTimeout(ctx, time.Hour)
	defer cancel()
	for _, s := range f.nodes { // one at a time and with long leases, because there may be many more processes than cores
		var flags []string
		if s.role == node.RoleStream {
			flags = []string{"--lease", "2m"}
		}
		if err := f.launch(s, flags...); err != nil {
			return err
		}
		if err := f.awaitReady(ctx, s); err != nil {
			return err
		}
	}
	j, err := f.startNodesAndFillTopic(ctx, p.cfg.Seed, p.cfg.Rows, projectedPartitions)
	if err != nil {
		return err
	}
	defer j.close()
	lanes := max(workers, projectedPartitions)
	for run := range p.cfg.Runs {
		for _, job := range projectedJobs {
			model := fmt.Sprintf("%s-%d", job.name, run)
			c, err := j.measureCPUAndBytesPerRow(ctx, model, p.yaml(&job, lanes), p.yaml(&projectedJobs[0], lanes))
			if err != nil {
				return fmt.Errorf("%s: %w", job.name, err)
			}
			name := projectionResultName(job.name, workers)
			seconds, bound := c.projectRowTime(float64(job.pulls) / float64(lanes*cmp.Or(p.cfg.Batch, projectedBatch)))
			p.bounds[name] = bound
			p.report.Add(name, p.cfg.Rows, map[string]float64{
				"ns/op": 1e9 * seconds, "rows/s": 1 / seconds,
				"worker-cpu-ns/row": 1e9 * c.workerCPU, "server-cpu-ns/row": 1e9 * c.serverCPU, "trainer-cpu-ns/row": 1e9 * c.trainerCPU,
				"worker-B/row": c.workerBytes, "server-B/row": c.serverBytes, "stream-B/row": c.streamOut, "trainer-B/row": c.trainerOut,
			})
			p.cfg.log(p.report, name, 1/seconds)
		}
	}
	return nil
}

// yaml returns the file of a job, without the keys model and stream.
func (p *scaleProjection) yaml(job *scaleProjectionJob, lanes int) string {
	var b strings.Builder
	b.WriteString("label: {column: clicked, positive: 1}\ntime: {column: ts}\n")
	fmt.Fprintf(&b, "columns: [%s]\nfeatures: [%s", job.columns, job.features)
	for i := range workload.Numbers {
		fmt.Fprintf(&b, "{column: i%d}, ", i+1)
	}
	for i := range workload.Categories {
		fmt.Fprintf(&b, "{column: c%d}, ", i+1)
	}
	architecture := p.cfg.Model
	if job.name == "history" { // attention needs embeddings
		architecture = tidemill.DeepFM
	}
	if architecture == tidemill.DeepFM && p.cfg.Hidden != nil {
		architecture += ", hidden: " + strings.ReplaceAll(fmt.Sprint(p.cfg.Hidden), " ", ", ")
	}
	batch := cmp.Or(p.cfg.Batch, projectedBatch)
	fmt.Fprintf(&b, "]\narchitecture: {kind: %s}\ngate: {mode: off, every: 1h}\n", architecture)
	fmt.Fprintf(&b, "train: {lanes: %d, batch: %d, round: %d, first_batch: %[3]d, snapshot: {every: 1h}}\n", lanes, batch, lanes*batch)
	return b.String()
}

// processCounters holds the CPU seconds that a process has used, and the bytes that it has read and written.
type processCounters struct{ cpu, in, out float64 }

func (c processCounters) minus(o processCounters) processCounters {
	return processCounters{c.cpu - o.cpu, c.in - o.in, c.out - o.out}
}

// readProcessCounters returns the counters of each node.
func (f *fleet) readProcessCounters() []processCounters {
	var all []processCounters
	for _, pid := range f.pids() {
		in, out, _ := bytesOfProcess(pid)
		all = append(all, processCounters{cpuSecondsOf(pid), float64(in), float64(out)})
	}
	return all
}

// measureCPUAndBytesPerRow trains a job on the whole topic, and cancels it before it takes a snapshot. plain is the job without
// its windows.
func (j *fleetJob) measureCPUAndBytesPerRow(ctx context.Context, model, yaml, plain string) (c cpuAndBytesPerRow, err error) {
	f := j.fleet
	submit := func(model, from, yaml string) error {
		head := fmt.Sprintf("model: %s\nstream: {topic: %s, from: %s}\n", model, topicName, from)
		_, err := j.leader.Command(ctx, "", jobs.VerbSubmit, map[string]string{"yaml": head + yaml, "file": "job.yaml"})
		return err
	}

	// A job without rows shows what the samples of submit cost.
	first := f.readProcessCounters()
	if err := submit(model+"-empty", "latest", plain); err != nil {
		return c, err
	}
	if _, err := j.leader.Command(ctx, model+"-empty", jobs.VerbCancel, nil); err != nil {
		return c, err
	}
	before := f.readProcessCounters()
	if err := submit(model, "earliest", yaml); err != nil {
		return c, err
	}

	_, server, _ := f.nodesWithRole(node.RolePS)[0].process()
	for examples := 0.0; examples < float64(j.rows); {
		if !retry.Sleep(ctx, 250*time.Millisecond) {
			return c, wrapContextError(ctx, "the job did not train all rows")
		}
		m, err := process.Scrape(ctx, "http://"+server.HTTP+"/metrics")
		if err != nil {
			return c, err
		}
		examples = m.Sum("tidemill_ps_examples", fmt.Sprintf("job=%q", model))
	}
	after, rows := f.readProcessCounters(), float64(j.rows)
	if min(len(first), len(before), len(after)) != len(f.nodes) {
		return c, fmt.Errorf("a process has ended: %w", tidemill.ErrUnavailable)
	}
	workers := float64(len(f.nodesWithRole(node.RoleWorker)))
	for i, s := range f.nodes {
		spent := after[i].minus(before[i])
		if s.role == node.RoleStream || s.role == node.RoleTrainer {
			spent = spent.minus(before[i].minus(first[i]))
		}
		cpu, in, out := spent.cpu/rows, spent.in/rows, spent.out/rows
		switch s.role {
		case node.RoleWorker:
			c.workerCPU, c.workerBytes = c.workerCPU+cpu/workers, max(c.workerBytes, in+out)
		case node.RolePS:
			c.serverCPU, c.serverBytes = max(c.serverCPU, cpu), max(c.serverBytes, in+out)
		case node.RoleTrainer:
			c.trainerCPU, c.trainerOut = cpu, out
		case node.RoleStream:
			c.streamOut = out
		}
	}
	_, err = j.leader.Command(ctx, model, jobs.VerbCancel, nil)
	return c, err
}
