package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/apache/arrow-go/v18/arrow/ipc"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench/workload"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/system/process"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/jobs"
)

// This file measures the CPU time and the bytes that each process of a cluster spends on a row.

// writeClicksFile writes the first rows of workload.Clicks to an Arrow file.
func writeClicksFile(ctx context.Context, path string, seed uint64, rows int64) (err error) {
	const chunk = 1 << 14
	file, err := os.Create(path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	clicks := &workload.Clicks{Seed: seed}
	w, err := ipc.NewFileWriter(file, ipc.WithSchema(clicks.Schema()))
	if err != nil {
		return err
	}
	for first := int64(0); first < rows && err == nil; first += chunk {
		rec := clicks.Batch(first, int(min(chunk, rows-first)))
		err = errors.Join(w.Write(rec), ctx.Err())
		rec.Release()
	}
	return errors.Join(err, w.Close())
}

// processCounters holds the CPU seconds that a process has used, and the bytes that it has read and written.
type processCounters struct{ cpu, in, out float64 }

// minus returns c - o, but no negative counter.
func (c processCounters) minus(o processCounters) processCounters {
	return processCounters{max(0, c.cpu-o.cpu), max(0, c.in-o.in), max(0, c.out-o.out)}
}

func (c processCounters) times(factor float64) processCounters {
	return processCounters{c.cpu * factor, c.in * factor, c.out * factor}
}

// fleetCounters holds the counters of all nodes at one time.
type fleetCounters struct {
	at      time.Time
	nodes   []processCounters // in the order of fleet.nodes
	trained int64             // the rows that the job had trained
	serial  float64           // the seconds that one of the job's servers had spent on work that several cores cannot share
}

// readCounters returns the counters of each node.
func (f *fleet) readCounters() (fleetCounters, error) {
	all := fleetCounters{at: time.Now()}
	for _, pid := range f.pids() {
		if in, out, known := bytesOfProcess(pid); known {
			all.nodes = append(all.nodes, processCounters{cpuSecondsOf(pid), float64(in), float64(out)})
		}
	}
	if len(all.nodes) != len(f.nodes) {
		return all, fmt.Errorf("a process has ended: %w", tidemill.ErrUnavailable)
	}
	return all, nil
}

// costMeter trains jobs on a fleet, and measures what each process spends.
type costMeter struct {
	*fleetJob
	// idle is what each node spends per second without a job, on gossip and leases. A job takes many times longer here
	// than on the projected machines, so this would otherwise count many times.
	idle  []processCounters
	polls int // the number of times that a server was asked for its progress
}

// startCostMeter starts the nodes of a fleet, and fills its topic with the rows of a file. The caller closes the meter.
func startCostMeter(ctx context.Context, f *fleet, file string, rows int64) (*costMeter, error) {
	// A process with one thread does not spin on an idle core. The stream keeps its threads, because it must renew the
	// leases of all others.
	f.processors = 1
	f.limitTrainer = true
	// With an equal share of the cores, the trainer would fall behind, which it does not on a machine of its own. A lane whose
	// next rows are late cannot send its pull with its push, and so sends twice the messages.
	f.favorSupply = true
	for _, s := range f.nodes { // one at a time and with long leases, because there may be many more processes than cores
		flags := []string{"--keep-placement"} // the loads of servers that share cores are no reason to move shards
		if s.role == node.RoleStream {
			flags = []string{"--lease", "2m"}
		}
		if err := f.launch(s, flags...); err != nil {
			return nil, err
		}
		if err := f.awaitReady(ctx, s); err != nil {
			return nil, err
		}
	}
	// With a key, consecutive rows lie in different partitions, and the trainer has to merge them one by one.
	_, err := f.runCommand(ctx, "produce", topicName, file, "--key", "c10", "--partitions", strconv.Itoa(projectedPartitions),
		"--no-check", "--data-dir", f.dataDir(f.nodes[0].name))
	if err != nil {
		return nil, err
	}
	m := new(costMeter)
	if m.idle, err = f.measureIdleRates(ctx); err != nil {
		return nil, err
	}
	if m.fleetJob, err = f.connectToLeader(rows); err != nil {
		return nil, err
	}
	return m, nil
}

// measureIdleRates returns what each node spends per second. It takes the lower of two samples, because a rate that is
// too high would flatter the projection.
func (f *fleet) measureIdleRates(ctx context.Context) ([]processCounters, error) {
	rates := make([]processCounters, len(f.nodes))
	for sample := range 2 {
		from, err := f.readCounters()
		if err != nil {
			return nil, err
		}
		if !retry.Sleep(ctx, time.Second) {
			return nil, wrapContextError(ctx, "the idle cluster was not measured")
		}
		to, err := f.readCounters()
		if err != nil {
			return nil, err
		}
		for i := range rates {
			rate := to.nodes[i].minus(from.nodes[i]).times(1 / to.at.Sub(from.at).Seconds())
			if sample == 0 || rate.cpu < rates[i].cpu {
				rates[i] = rate
			}
		}
	}
	return rates, nil
}

// measuredPass describes one pass of a job over the topic.
type measuredPass struct {
	cpuAndBytesPerRow
	skippedRows int64   // the job's first rows, which count only for the trainer and the stream
	timedRate   float64 // rows per second on this machine, after the skipped rows
	serialCPU   float64 // CPU seconds per row that several cores cannot share; valid for one node, and 0 for an older program
	loss        float64 // progressive, over all rows
	digest      string
}

// passCounters holds the counters at the stages of a pass.
type passCounters struct {
	first     fleetCounters // before the submission of a job without rows
	submitted fleetCounters // after that, and before the submission of the measured job
	warm      fleetCounters // after the job's first rounds
	end       fleetCounters // after its last row, and before its snapshot
}

// measure trains a job on the whole topic, and then finishes it. plain is the job without its windows.
func (m *costMeter) measure(ctx context.Context, model, yaml, plain string) (pass measuredPass, err error) {
	submit := func(model, from, yaml string) error {
		head := fmt.Sprintf("model: %s\nstream: {topic: %s, from: %s}\n", model, topicName, from)
		_, err := m.leader.Submit(ctx, &jobs.Submission{YAML: []byte(head + yaml), File: "job.yaml"})
		return err
	}
	var c passCounters
	if c.first, err = m.fleet.readCounters(); err != nil {
		return pass, err
	}
	if err := submit(model+"-empty", "latest", plain); err != nil {
		return pass, err
	}
	if _, err := m.leader.Cancel(ctx, model+"-empty"); err != nil {
		return pass, err
	}
	if c.submitted, err = m.fleet.readCounters(); err != nil {
		return pass, err
	}
	if err := submit(model, "earliest", yaml); err != nil {
		return pass, err
	}
	if c.warm, err = m.awaitRows(ctx, model, c.submitted, m.rows/4, 100*time.Millisecond); err != nil {
		return pass, err
	}
	if c.warm.trained > 3*m.rows/4 { // the job is too short to skip a part of it
		c.warm = c.submitted
	}
	if c.end, err = m.awaitRows(ctx, model, c.warm, m.rows, time.Minute); err != nil {
		return pass, err
	}
	st, err := m.finish(ctx, model)
	if err == nil && st.Generation > 1 {
		err = errOverloaded("the job was rewound, and trained some rows twice")
	}
	spent, seconds := c.perRow(m.fleet.nodes, m.idle), c.end.at.Sub(c.warm.at).Seconds()
	// The server reads a clock, which also runs while other processes have its core. Only the share of the time is therefore used.
	serialShare := (c.end.serial - c.warm.serial) / seconds
	return measuredPass{
		cpuAndBytesPerRow: spent,
		skippedRows:       c.warm.trained,
		timedRate:         float64(c.end.trained-c.warm.trained) / seconds,
		serialCPU:         serialShare * spent.nodeCPU,
		loss:              st.Progress.Loss,
		digest:            st.Digest,
	}, err
}

// longestStall is how long a measured job may make no progress.
const longestStall = 3 * time.Minute

// errOverloaded returns the error for a job whose processes got too little CPU time to be measured.
func errOverloaded(what string) error {
	return fmt.Errorf("%s; stop other work on this machine, or project fewer nodes: %w", what, tidemill.ErrUnavailable)
}

// awaitRows waits until a job has trained the given number of rows, and returns the counters at that time. from is an
// earlier state of the job. Each question costs a server CPU time, so the servers take turns, and are asked rarely while
// many rows remain.
func (m *costMeter) awaitRows(ctx context.Context, model string, from fleetCounters, rows int64, longestWait time.Duration) (fleetCounters, error) {
	const shortestWait = 20 * time.Millisecond
	newest := from // the first answer with the highest number of rows
	servers := slices.Concat(m.fleet.nodesWithRole(node.RolePS), m.fleet.nodesWithRole(roleWorkerAndPS))
	for wait := shortestWait; retry.Sleep(ctx, wait); {
		m.polls++
		_, server, _ := servers[m.polls%len(servers)].process()
		asked, err := m.fleet.readCounters()
		if err != nil {
			return asked, err
		}
		metrics, err := process.Scrape(ctx, "http://"+server.HTTP+"/metrics")
		if err != nil {
			return asked, err
		}
		asked.trained = int64(metrics.Sum("tidemill_ps_examples", fmt.Sprintf("job=%q", model)))
		asked.serial = metrics.Sum("tidemill_ps_serial_seconds_total", fmt.Sprintf("job=%q", model))
		switch {
		case asked.trained >= m.rows: // read again, so that no work on the last round is missed
			end, err := m.fleet.readCounters()
			end.trained, end.serial = asked.trained, asked.serial
			return end, err
		case asked.trained >= rows:
			return asked, nil
		case asked.trained > newest.trained:
			newest = asked
		case asked.at.Sub(newest.at) > longestStall:
			return asked, errOverloaded(fmt.Sprintf("the job has trained no row for %v", longestStall))
		}
		elapsed := time.Since(from.at)
		left := float64(elapsed) * float64(rows-asked.trained) / float64(max(1, asked.trained-from.trained))
		wait = max(shortestWait, time.Duration(min(left/2, float64(elapsed), float64(longestWait))))
	}
	return from, wrapContextError(ctx, "the job did not train all rows")
}

// finish ends a job after a snapshot, and waits until the trainer has no more work for it.
func (m *costMeter) finish(ctx context.Context, model string) (st jobs.Status, err error) {
	if _, err := m.leader.Finish(ctx, model); err != nil {
		return st, err
	}
	for st.State != tidemill.JobFinished || st.Judging {
		if !retry.Sleep(ctx, 100*time.Millisecond) {
			return st, wrapContextError(ctx, "the job did not finish")
		}
		if st, err = m.statusOf(ctx, model); err != nil {
			return st, err
		}
	}
	return st, nil
}

// perRow returns what the nodes spent per row.
//
// Workers and servers count after the job's first rounds, less their idle rates. The trainer and the stream work many
// rounds ahead of them, and would seem too cheap in that period. They count over the whole job, less what the samples of a
// submission cost. Their idle rates are too unsteady to subtract.
func (p *passCounters) perRow(nodes []*fleetNode, idle []processCounters) (c cpuAndBytesPerRow) {
	workers := 0.0
	for i, s := range nodes {
		var spent processCounters
		if s.role == node.RoleStream || s.role == node.RoleTrainer {
			samples := p.submitted.nodes[i].minus(p.first.nodes[i])
			spent = p.end.nodes[i].minus(p.submitted.nodes[i]).minus(samples).times(1 / float64(p.end.trained))
		} else {
			idling := idle[i].times(p.end.at.Sub(p.warm.at).Seconds())
			spent = p.end.nodes[i].minus(p.warm.nodes[i]).minus(idling).times(1 / float64(p.end.trained-p.warm.trained))
		}
		c.totalCPU += spent.cpu
		switch s.role {
		case node.RoleWorker:
			workers++
			c.workerCPU += (spent.cpu - c.workerCPU) / workers
			c.workerBytes = max(c.workerBytes, spent.in+spent.out)
		case node.RolePS:
			c.serverCPU = max(c.serverCPU, spent.cpu)
			c.serverBytes = max(c.serverBytes, spent.in+spent.out)
		case roleWorkerAndPS:
			c.nodeCPU = max(c.nodeCPU, spent.cpu)
			c.nodeBytes = max(c.nodeBytes, spent.in+spent.out)
		case node.RoleTrainer:
			c.trainerCPU, c.trainerOut = spent.cpu, spent.out
		case node.RoleStream:
			c.streamCPU, c.streamOut = spent.cpu, spent.out
		}
	}
	return c
}
