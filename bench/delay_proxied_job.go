package bench

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/delaynet"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/system/process"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// delayProxiedJob is a running job in a fleet that has a delay proxy in front of every RPC port.
type delayProxiedJob struct {
	*fleetJob
	net             *delaynet.Network
	servers, others []*delaynet.Proxy    // proxies for the parameter servers, and proxies for all other nodes
	submitted       clusterCounterSample // counters sampled just before the job was submitted
	checked         time.Time            // when the job's status was last read
}

// withCluster starts a cluster, submits a job over the given number of rows, calls measure, and kills the cluster.
// Every measurement gets new processes, because gRPC adapts its flow-control windows to a connection's history.
func (b *networkBench) withCluster(ctx context.Context, job ClicksJobConfig, rows int64, delay time.Duration, measure func(context.Context, *delayProxiedJob) error) error {
	yaml, err := ClicksJob(job)
	if err != nil {
		return err
	}
	dir := filepath.Join(b.Dir, "cluster")
	defer os.RemoveAll(dir)
	d := &delayProxiedJob{net: delaynet.New(delay)}
	defer d.net.Close()
	counts := map[string]int{node.RoleStream: 1, node.RoleTrainer: 1, node.RolePS: cmp.Or(job.PS, defaultServers), node.RoleWorker: networkWorkers}
	f, err := newFleet(b.Binary, dir, b.Seed, counts, false)
	if err != nil {
		return err
	}
	defer f.close()
	f.slots = b.Slots
	for _, s := range f.nodes {
		p, err := d.net.Listen(s.rpc.Inside)
		if err != nil {
			return err
		}
		s.rpc.Outside = p.Addr()
		if s.role == node.RolePS {
			d.servers = append(d.servers, p)
		} else {
			d.others = append(d.others, p)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, time.Hour)
	defer cancel()
	if d.fleetJob, err = f.startNodesAndFillTopic(ctx, b.Seed, rows, b.Lanes); err != nil {
		return err
	}
	defer d.close()
	if d.submitted, err = d.sampleCounters(ctx); err != nil {
		return err
	}
	if err := d.submit(ctx, yaml); err != nil {
		return err
	}
	d.checked = time.Now()
	return measure(ctx, d)
}

// clusterCounterSample holds the counters of a cluster at one time.
type clusterCounterSample struct {
	at      time.Time
	rows    int64
	cpu     float64 // CPU seconds of all nodes and of this process, which runs the proxies
	servers []int64 // bytes to and from each parameter server
	others  int64   // bytes to and from all other nodes
}

func (d *delayProxiedJob) sampleCounters(ctx context.Context) (clusterCounterSample, error) {
	rows, err := d.trainedRows(ctx)
	s := clusterCounterSample{at: time.Now(), rows: rows, cpu: d.fleet.totalCPUSeconds() + process.CPUSeconds(), others: proxiedBytes(d.others...)}
	for _, p := range d.servers {
		s.servers = append(s.servers, proxiedBytes(p))
	}
	return s, err
}

// proxiedBytes returns the bytes that have passed the proxies in both directions.
func proxiedBytes(proxies ...*delaynet.Proxy) (sum int64) {
	for _, p := range proxies {
		up, down := p.Bytes()
		sum += up + down
	}
	return sum
}

// clusterCounterDiff is the difference between two samples.
type clusterCounterDiff struct {
	seconds, cpu float64
	rows, others int64
	servers      []int64
}

func (s *clusterCounterSample) since(first *clusterCounterSample) clusterCounterDiff {
	d := clusterCounterDiff{seconds: s.at.Sub(first.at).Seconds(), cpu: s.cpu - first.cpu, rows: s.rows - first.rows, others: s.others - first.others}
	for i, n := range s.servers {
		d.servers = append(d.servers, n-first.servers[i])
	}
	return d
}

func (s *clusterCounterDiff) totalPSTrafficBytes() (sum int64) {
	for _, n := range s.servers {
		sum += n
	}
	return sum
}

func (s *clusterCounterDiff) metrics() map[string]float64 {
	rows := float64(s.rows)
	m := map[string]float64{"ns/op": 1e9 * s.seconds / rows, "rows/s": rows / s.seconds, "B/row": float64(s.totalPSTrafficBytes()) / rows, "other-B/row": float64(s.others) / rows}
	if s.cpu > 0 {
		m["cpu-ns/row"] = 1e9 * s.cpu / rows
	}
	return m
}

// checkNotFailed returns an error if the job has failed. It queries the leader only after five seconds without progress.
func (d *delayProxiedJob) checkNotFailed(ctx context.Context, progress bool) error {
	if progress {
		d.checked = time.Now()
	}
	if time.Since(d.checked) < 5*time.Second {
		return nil
	}
	d.checked = time.Now()
	_, err := d.status(ctx)
	return err
}

// shortestPoll is the minimum time between two samples. It limits the accuracy of a span's end time.
const shortestPoll = 4 * time.Millisecond

// measureSteadyState measures from the first trained rows to the last. It leaves out the job's start and its final snapshot.
func (d *delayProxiedJob) measureSteadyState(ctx context.Context) (clusterCounterDiff, error) {
	for {
		first, err := d.sampleCounters(ctx)
		switch {
		case err != nil:
			return clusterCounterDiff{}, err
		case first.rows >= d.rows:
			return clusterCounterDiff{}, tidemill.Invalid("the job trained all %d rows before it could be timed", "give more rounds or rows", d.rows)
		case first.rows > 0:
			return d.measureUntilTrained(ctx, first)
		}
		if err := d.checkNotFailed(ctx, false); err != nil {
			return clusterCounterDiff{}, err
		}
		if !retry.Sleep(ctx, shortestPoll) {
			return clusterCounterDiff{}, wrapContextError(ctx, "the job did not start")
		}
	}
}

// measureUntilTrained measures from a sample until the job has trained its last row.
func (d *delayProxiedJob) measureUntilTrained(ctx context.Context, first clusterCounterSample) (clusterCounterDiff, error) {
	last, wait := first, shortestPoll
	for last.rows < d.rows {
		if !retry.Sleep(ctx, wait) {
			return clusterCounterDiff{}, wrapContextError(ctx, "the job did not end")
		}
		next, err := d.sampleCounters(ctx)
		if err == nil {
			err = d.checkNotFailed(ctx, next.rows > last.rows)
		}
		if err != nil {
			return clusterCounterDiff{}, err
		}
		// Sleep for a quarter of the remaining time at the recent rate, because a job can speed up.
		elapsed := next.at.Sub(last.at)
		left := time.Duration(float64(elapsed) * float64(d.rows-next.rows) / float64(max(1, next.rows-last.rows)))
		last, wait = next, max(shortestPoll, min(left/4, 2*wait, 250*time.Millisecond))
	}
	if last.rows > d.rows {
		return clusterCounterDiff{}, fmt.Errorf("the workers trained %d rows of %d, so the job was rewound; use a quieter machine: %w", last.rows, d.rows, tidemill.ErrUnavailable)
	}
	return last.since(&first), nil
}

// warmRounds and spareRounds are the numbers of rounds that run before and after the measured rounds. They keep the
// job's start and end out of the count of round trips.
const (
	warmRounds  = 8
	spareRounds = 12
)

// countNetworkRoundTrips counts the network round trips and bytes per training round, by holding back the traffic and releasing it
// one step at a time. The argument round is the number of rows per round, and counted is the number of rounds to
// measure.
func (d *delayProxiedJob) countNetworkRoundTrips(ctx context.Context, round, counted int64) (map[string]float64, error) {
	d.net.HoldTraffic()
	var first, last clusterCounterSample
	steps, advanced := 0, time.Now()
	for first.rows == 0 || last.rows < first.rows+counted*round {
		d.net.Release()
		if err := d.awaitBlockedOnProxies(ctx); err != nil {
			return nil, err
		}
		next, err := d.sampleCounters(ctx)
		if err != nil {
			return nil, err
		}
		if next.rows > last.rows {
			advanced = next.at
		}
		// The job's status cannot be requested here, because the leader's reply would wait for the held bytes.
		if next.at.Sub(advanced) > 30*time.Second || next.rows >= d.rows {
			return nil, fmt.Errorf("the job stopped at %d rows of %d before its round trips were counted: %w", next.rows, d.rows, tidemill.ErrUnavailable)
		}
		last = next
		if first.rows > 0 {
			steps++
		} else if last.rows >= warmRounds*round && last.at.Equal(advanced) {
			first = last
		}
	}
	s := last.since(&first)
	rounds := float64(s.rows) / float64(round)
	return map[string]float64{
		"trips/round": float64(steps) / 2 / rounds, "rows/round": float64(round), "B/round": float64(s.totalPSTrafficBytes()) / rounds,
		"other-B/round": float64(s.others) / rounds, "busiest-share": float64(slices.Max(s.servers)) / float64(s.totalPSTrafficBytes()),
	}, nil
}

// awaitBlockedOnProxies waits until the proxies hold bytes and the nodes cannot proceed without them. This is the case when two
// consecutive polls find no running thread and no new bytes.
func (d *delayProxiedJob) awaitBlockedOnProxies(ctx context.Context) error {
	pids := d.fleet.pids()
	slices.Reverse(pids) // check the workers first, because they are most often busy
	for quiet, before := 0, int64(0); quiet < 2; {
		if !retry.Sleep(ctx, settleTime/2) {
			return wrapContextError(ctx, "the nodes did not become idle")
		}
		held, moving := d.net.BytesInFlight()
		quiet++
		if moving > 0 || held == 0 || held != before || slices.ContainsFunc(pids, busy) {
			quiet = 0
		}
		before = held
	}
	return nil
}
