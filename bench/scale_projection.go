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
)

// # The projection
//
// bench scale runs every node as a process, with one thread except for the stream, and reads its CPU time and bytes. The trainer and the
// stream have priority, so that rows arrive in time. The topic is partitioned by a key. With R rows per round, 10 Gbit/s and round trips of
// 0.5 ms, the time per row is:
//
// text round = busiest node's CPU time (or mean worker's + busiest server's)       + bytes in and out at the busiest of them / bandwidth
// + pulls per round * round-trip time / R      (0 on one node) time  = the largest of: round,         the trainer's or the stream's CPU
// time / --trainer-cores,         their bytes out / bandwidth
//
// The largest term is named as the bound. For processes that share this machine, the time is at least the sum of their CPU times divided by
// its cores, and there is no network.
//
// One machine of N cores runs all roles and N lanes. Its time per row follows from a pass on one node, by Amdahl's law:
//
// text serial = the node's CPU time * the share of the pass for which the server holds          the job's lock and has no parallel tasks
// (tidemill_ps_serial_seconds_total) time   = the larger of: serial + (CPU time of all processes - serial) / N,          the trainer's or
// the stream's CPU time / --trainer-cores
//
// Waking threads, uneven lanes and memory bandwidth are left out, and lower the rate. Sending rows between processes is counted, although
// one process does not need it.
//
// The jobs have their full rounds from the start, and no gate. Workers and servers count after the first quarter of the rows and before the
// only snapshot, less what they spend when idle. The trainer and the stream work far ahead, so they count over the whole job. Runs with
// equal lanes must end with equal digests, which --json prints. --binary measures another program.
//
// Limits. The formula leaves out slow workers, snapshots and TLS, which lower the rate, and the overlap of sending with computing, which
// raises it. Processes that share cores evict each other's caches, so the CPU times of large clusters are too high. Workers receive and
// prepare up to 16 rounds ahead, so a job of few rounds seems too fast. A default job grows its rounds slowly, and has a lower loss than
// these.

// This file projects the rate of a job on many machines from the CPU time and the bytes of each of its processes on this
// one.

const (
	// The projected network has links of 10 Gbit/s and round trips of 0.5 ms.
	linkBytesPerSecond = 10e9 / 8
	roundTripSeconds   = 0.5e-3

	projectedPartitions   = 8 // which is also the default number of lanes
	projectedBatch        = 512
	projectedRows         = 1 << 19
	projectedTrainerCores = 8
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

// ProjectedJobs returns the names of the jobs whose rates Scale can project.
func ProjectedJobs() []string {
	var names []string
	for _, job := range projectedJobs {
		names = append(names, job.name)
	}
	return names
}

// cpuAndBytesPerRow holds what the processes of a cluster spend per row, in CPU seconds and bytes.
type cpuAndBytesPerRow struct {
	// These are the CPU times of the mean worker, the busiest server and the busiest node with both roles. Each is 0 in
	// a cluster without such a process.
	workerCPU, serverCPU, nodeCPU float64
	// These are the most bytes that one such process received and sent together.
	workerBytes, serverBytes, nodeBytes float64

	trainerCPU, streamCPU float64
	trainerOut, streamOut float64
	totalCPU              float64 // CPU time of all processes
}

// roundCPU returns the CPU seconds per row that a round waits for.
func (c *cpuAndBytesPerRow) roundCPU() float64 { return c.workerCPU + c.serverCPU + c.nodeCPU }

// roundTime returns the seconds per row that rounds take if their rows are there in time, and the name of the largest
// term. trips is the number of round trips per row.
func (c *cpuAndBytesPerRow) roundTime(trips float64) (seconds float64, bound string) {
	network := max(c.workerBytes, c.serverBytes, c.nodeBytes)/linkBytesPerSecond + trips*roundTripSeconds
	switch max(c.workerCPU, c.serverCPU, c.nodeCPU, network) {
	case c.workerCPU:
		bound = "the workers"
	case c.serverCPU:
		bound = "the servers"
	case c.nodeCPU:
		bound = "the nodes"
	default:
		bound = "the network between workers and servers"
	}
	return c.roundCPU() + network, bound
}

// projectRowTime returns the seconds per row if each process had a machine of its own, and the name of the bound. The
// machines of the trainer and the stream have the given number of cores, and all others have one.
func (c *cpuAndBytesPerRow) projectRowTime(trips float64, cores int) (seconds float64, bound string) {
	seconds, bound = c.roundTime(trips)
	for _, supply := range []struct {
		seconds float64
		name    string
	}{
		{c.trainerCPU / float64(cores), "the trainer"},
		{c.streamCPU / float64(cores), "the stream's node"},
		{c.trainerOut / linkBytesPerSecond, "the link of the trainer"},
		{c.streamOut / linkBytesPerSecond, "the link of the stream's node"},
	} {
		if supply.seconds > seconds {
			seconds, bound = supply.seconds, supply.name
		}
	}
	return seconds, bound
}

// sharedRowTime returns the seconds per row if all processes share one machine with the given number of cores.
func (c *cpuAndBytesPerRow) sharedRowTime(cores int) float64 {
	return max(c.roundCPU(), c.trainerCPU, c.streamCPU, c.totalCPU/float64(cores))
}

// scaleProjection holds the settings and the results of the projections.
type scaleProjection struct {
	cfg    *ScaleConfig
	shapes []clusterShape // oneNode comes first
	jobs   []scaleProjectionJob
	rows   int64

	report  *report.Report
	bounds  map[string]string // the bound of the last run, by the name of the result
	digests map[jobWithLanes]string
}

// jobWithLanes identifies the runs that must end with the same digest.
type jobWithLanes struct {
	job   string
	lanes int
}

// newScaleProjection checks the settings of the projections.
func newScaleProjection(cfg *ScaleConfig) (*scaleProjection, error) {
	shapes, err := shapesToProject(cfg)
	if err != nil {
		return nil, err
	}
	if cfg.TrainerCores < 1 {
		return nil, tidemill.Invalid("a trainer with %d cores", "give at least 1", cfg.TrainerCores)
	}
	for _, name := range cfg.Jobs {
		if !slices.Contains(ProjectedJobs(), name) {
			return nil, tidemill.Invalid("there is no job %q to project", "use "+strings.Join(ProjectedJobs(), ", "), name)
		}
	}
	p := &scaleProjection{
		cfg: cfg, shapes: shapes, rows: cmp.Or(cfg.Rows, projectedRows),
		bounds: map[string]string{}, digests: map[jobWithLanes]string{},
	}
	for _, job := range projectedJobs {
		if len(cfg.Jobs) == 0 || slices.Contains(cfg.Jobs, job.name) {
			p.jobs = append(p.jobs, job)
		}
	}
	return p, nil
}

// addRates adds the projected rates of each job on each shape to r.
func (p *scaleProjection) addRates(ctx context.Context, r *report.Report) error {
	switch _, _, known := bytesOfProcess(os.Getpid()); {
	case p.cfg.Model == tidemill.Auto:
		r.Note("There are no projections for architecture auto, whose rounds are too small to share. It stays on one node.")
		return nil
	case !known:
		r.Note("There are no projections, because this system does not report the bytes of each process.")
		return nil
	}
	p.report = r
	file := filepath.Join(p.cfg.Dir, "projection.arrow")
	defer os.Remove(file)
	if err := writeClicksFile(ctx, file, p.cfg.Seed, p.rows); err != nil {
		return fmt.Errorf("scale: the rows cannot be written: %w", err)
	}
	for _, shape := range p.shapes {
		if err := p.measureCluster(ctx, shape, file); err != nil {
			return fmt.Errorf("scale: projection for %v: %w", shape, err)
		}
	}
	p.addNotesAndPlot()
	return nil
}

// measureCluster starts a cluster, fills its topic from a file, and runs each job on it.
func (p *scaleProjection) measureCluster(ctx context.Context, shape clusterShape, file string) error {
	dir := filepath.Join(p.cfg.Dir, "projection")
	defer os.RemoveAll(dir)
	f, err := newFleet(p.cfg.Binary, dir, p.cfg.Seed, shape.nodesByRole(), false)
	if err != nil {
		return err
	}
	defer f.close()
	ctx, cancel := context.WithTimeout(ctx, time.Hour)
	defer cancel()
	meter, err := startCostMeter(ctx, f, file, p.rows)
	if err != nil {
		return err
	}
	defer meter.close()
	for run := range p.cfg.Runs {
		for _, job := range p.jobs {
			if err := p.measureJob(ctx, meter, &job, shape, run); err != nil {
				return fmt.Errorf("%s: %w", job.name, err)
			}
		}
	}
	return nil
}

// measureJob runs a job on a cluster, and adds its projections. One node also runs it with a lane for each of projectedCores.
func (p *scaleProjection) measureJob(ctx context.Context, meter *costMeter, job *scaleProjectionJob, shape clusterShape, run int) error {
	measure := func(lanes int) (measuredPass, error) {
		model := fmt.Sprintf("%s-%d-%d", job.name, lanes, run)
		return meter.measure(ctx, model, p.yaml(job, lanes), p.yaml(&projectedJobs[0], lanes))
	}
	pass, err := measure(shape.lanes())
	if err != nil {
		return err
	}
	if err := p.addResult(job, shape, &pass); err != nil || shape != oneNode {
		return err
	}
	for _, cores := range projectedCores {
		if cores != shape.lanes() {
			if pass, err = measure(cores); err != nil {
				return err
			}
		}
		if err := p.addResultForCores(job, cores, &pass); err != nil {
			return err
		}
	}
	return nil
}

// checkDigest fails if an earlier pass of a job with the same lanes had another digest.
func (p *scaleProjection) checkDigest(job *scaleProjectionJob, lanes int, digest string) error {
	key := jobWithLanes{job.name, lanes}
	if earlier, found := p.digests[key]; found && earlier != digest {
		return fmt.Errorf("it ended with digest %s, an earlier run with %s: %w", digest, earlier, tidemill.ErrCorrupt)
	}
	p.digests[key] = digest
	return nil
}

// record adds a result to the report. metrics holds its rows/s.
func (p *scaleProjection) record(name, bound, digest string, metrics map[string]float64) {
	p.bounds[name] = bound
	p.report.Add(name, p.rows, metrics)
	p.report.Results[len(p.report.Results)-1].Digest = digest
	p.cfg.log(p.report, name, metrics["rows/s"])
}

// addResult adds the projection of one pass to the report. It fails if an earlier pass of the same job had another digest.
func (p *scaleProjection) addResult(job *scaleProjectionJob, shape clusterShape, pass *measuredPass) error {
	if err := p.checkDigest(job, shape.lanes(), pass.digest); err != nil {
		return err
	}
	trips := float64(job.pulls) / float64(shape.lanes()*cmp.Or(p.cfg.Batch, projectedBatch))
	if shape == oneNode {
		trips = 0
	}
	c := &pass.cpuAndBytesPerRow
	round, _ := c.roundTime(trips)
	seconds, bound := c.projectRowTime(trips, p.cfg.TrainerCores)
	metrics := map[string]float64{
		"ns/op": 1e9 * seconds, "rows/s": 1 / seconds, "loss": pass.loss,
		"machines": float64(shape.machines()), "trainer-cores": float64(p.cfg.TrainerCores),
		"round-ns/row": 1e9 * round, "cpu-ns/row": 1e9 * c.totalCPU, "skipped-rows": float64(pass.skippedRows),
		"trainer-cpu-ns/row": 1e9 * c.trainerCPU, "trainer-B/row": c.trainerOut,
		"stream-cpu-ns/row": 1e9 * c.streamCPU, "stream-B/row": c.streamOut,
		"here-projected-rows/s": 1 / c.sharedRowTime(p.report.Machine.Cores), "here-timed-rows/s": pass.timedRate,
	}
	if shape.hasBothRoles() {
		metrics["node-cpu-ns/row"] = 1e9 * c.nodeCPU
		metrics["node-B/row"] = c.nodeBytes
	} else {
		metrics["worker-cpu-ns/row"] = 1e9 * c.workerCPU
		metrics["worker-B/row"] = c.workerBytes
		metrics["server-cpu-ns/row"] = 1e9 * c.serverCPU
		metrics["server-B/row"] = c.serverBytes
	}
	p.record(shape.resultName(job.name), bound, pass.digest, metrics)
	return nil
}

// addNotesAndPlot compares the median rate of each shape with that of one node.
func (p *scaleProjection) addNotesAndPlot() {
	r := p.report
	plot := report.Plot{Title: "Projected rows per second", YLabel: "rows/s"}
	for _, shape := range p.shapes {
		plot.Categories = append(plot.Categories, shape.String())
	}
	for _, job := range p.jobs {
		base := r.Median(oneNode.resultName(job.name), "rows/s")
		var names []string
		for _, shape := range p.shapes {
			name := shape.resultName(job.name)
			names = append(names, name)
			rate := r.Median(name, "rows/s")
			r.Note(fmt.Sprintf("%s: %.0f rows/s at a loss of %.4f, %.1f times one node, on %d machines; bound by %s. On this machine: %.0f rows/s projected, %.0f timed.",
				name, rate, r.Median(name, "loss"), rate/base, shape.machines(), p.bounds[name],
				r.Median(name, "here-projected-rows/s"), r.Median(name, "here-timed-rows/s")))
		}
		p.addNotesOnCores(&job, base)
		plot.Series = append(plot.Series, plotSeriesOfMedians(r, job.name, names, nil, "rows/s"))
	}
	r.Plots = append(r.Plots, plot)
	r.Note(fmt.Sprintf("The projected rates were not measured. They follow from each process's CPU time and bytes, for 10 Gbit/s and round trips of 0.5 ms. "+
		"The machines include one for the trainer and one for the stream, with %d cores each; all others have one core. "+
		"The jobs have their full rounds from the start, no gate and only a last snapshot. The loss is progressive, over all %d rows. "+
		"Runs of a job with equal lanes ended with equal digests.", p.cfg.TrainerCores, p.rows))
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
