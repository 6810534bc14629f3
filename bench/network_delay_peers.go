package bench

import (
	"context"
	"fmt"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench/workload"
)

// comparePeers compares DeepFM behind a delay with the distributed training of PyTorch and TensorFlow.
func (b *networkBench) comparePeers(ctx context.Context) error {
	round := int64(b.Lanes * b.Batch)
	rows := b.sizeOrDefault(b.Rows, DefaultPeerRows, 50*round) / round * round
	if rows < 20*round {
		return tidemill.Invalid("%d rows are fewer than 20 rounds of %d", "give more rows or a smaller batch", b.Rows, round)
	}
	env, err := setUpPythonEnv(ctx, b.Venv, b.Python, filepath.Join(b.Dir, "scripts"), b.Only, func(s string) { b.logf("%s", s) })
	if err != nil {
		return err
	}
	arrays := filepath.Join(b.Dir, "rows")
	if err := WritePeerRows(ctx, arrays, &workload.Clicks{Seed: b.Seed}, 0, rows); err != nil {
		return err
	}
	// Predictions can only be read from a node in this process, so train here first. A cluster that ends with the same
	// digest has made the same predictions.
	yaml, err := ClicksJob(b.jobWithFullSizeRounds(tidemill.DeepFM, 0, 0))
	if err != nil {
		return err
	}
	local, err := Train(ctx, TrainConfig{Dir: filepath.Join(b.Dir, "one"), Rows: rows, Seed: b.Seed, Partitions: b.Lanes, Slots: b.report.Machine.Cores, Job: yaml})
	if err != nil {
		return err
	}
	var all []PeerResult
	for _, servers := range listOrDefault(b.Servers, defaultServers) {
		for _, delay := range listOrDefault(b.Delays, defaultDelay) {
			c, tasks := b.comparisonAtDelay(servers, delay)
			results, err := c.run(ctx, b.report, env, trainingPassRunners{
				pairs: b.Pairs, rows: rows, logf: b.logf,
				own: func() (*trainingPassResult, error) { return b.checkClusterDigestMatches(ctx, c.job, local, delay) },
				peer: func(p *peerSystem) (*trainingPassResult, error) {
					return env.runPeerWithNetworkDelay(ctx, p, arrays, tasks[p.lock], delay, rows/round*denseBytes)
				},
			})
			if err != nil {
				return err
			}
			all = append(all, results...)
			if b.Compared != nil {
				b.Compared(results)
			}
		}
	}
	if i := slices.IndexFunc(all, func(p PeerResult) bool { return p.Error != "" }); i >= 0 {
		return fmt.Errorf("%s: %s: %w", all[i].PeerName, all[i].Error, tidemill.ErrUnavailable)
	}
	addSpeedRatios(b.report, all)
	b.report.Note(fmt.Sprintf("peers: every system trains the same %d rows, %d per optimizer step, and is timed from its first step to its last. Tidemill and PyTorch are synchronous, TensorFlow is asynchronous. Tidemill reads a durable stream and hashes; the peers get hashed arrays. max-rss-MB is the sum over all processes at the end of the pass.", rows, round))
	return nil
}

// denseBytes is the size of the weights of DeepFM's two hidden layers. Every optimizer step sends their gradient over the network.
const denseBytes = 4 * ((workload.Categories*16+workload.Numbers)*256 + 256*128)

// comparisonAtDelay returns the comparison at one delay. It also returns each peer's number of processes, keyed by the name of
// its lock file.
func (b *networkBench) comparisonAtDelay(servers int, delay time.Duration) (c *peerTrainingComparison, tasks map[string]int) {
	c = &peerTrainingComparison{name: fmt.Sprintf("deepfm/ps=%d/rtt=%gms", servers, milliseconds(delay)), job: b.jobWithFullSizeRounds(tidemill.DeepFM, servers, 0)}
	setDefault(&servers, defaultServers)
	args := []string{"--batch", fmt.Sprint(c.job.Round), "--threads", fmt.Sprint(max(1, runtime.GOMAXPROCS(0)/networkWorkers))}
	c.peers = slices.DeleteFunc([]peerSystem{
		{name: "TensorFlow, parameter servers", lock: "tensorflow", script: "tf_ps.py", args: append([]string{"--servers", fmt.Sprint(servers)}, args...)},
		{name: "PyTorch, DDP over gloo", lock: "torch", script: "torch_ddp.py", args: args},
	}, func(p peerSystem) bool { return !slices.Contains(b.Only, p.lock) })
	return c, map[string]int{"tensorflow": 1 + networkWorkers + servers, "torch": networkWorkers}
}

// checkClusterDigestMatches repeats the given in-process training pass on a cluster, and checks that the cluster ends with the same
// digest.
func (b *networkBench) checkClusterDigestMatches(ctx context.Context, job ClicksJobConfig, local *TrainResult, delay time.Duration) (p *trainingPassResult, err error) {
	err = b.withCluster(ctx, job, local.Rows, delay, func(ctx context.Context, d *delayProxiedJob) error {
		s, err := d.measureSteadyState(ctx)
		if err != nil {
			return err
		}
		whole := float64(local.Rows) / float64(s.rows) // scale up to all rows, because the measurement omits the first round or two
		p = &trainingPassResult{
			Speed: float64(s.rows) / s.seconds, CPU: s.cpu * whole, Bytes: float64(s.totalPSTrafficBytes()+s.others) * whole,
			RSS: float64(sumOverProcesses(d.fleet.pids(), residentBytesOf)), Quality: local.AUC,
		}
		st, _, err := d.awaitEnd(ctx)
		if err == nil && st.Digest != local.Digest {
			err = fmt.Errorf("the cluster ended with digest %s, one process with %s: %w", st.Digest, local.Digest, tidemill.ErrCorrupt)
		}
		return err
	})
	return p, err
}
