package bench

import (
	"context"
	"fmt"
	"os"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench/report"
	"github.com/tidemill/tidemill/bench/workload"
	"github.com/tidemill/tidemill/internal/cli/oipclient"
	"github.com/tidemill/tidemill/internal/dev/launch"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/serving"
)

// swapPairs is the number of pairs of equally long periods, one with swaps and one without.
const swapPairs = 5

// ringSize is the number of versions that take turns serving. It exceeds the number that stay loaded, so each swap
// reads and loads its version again.
const ringSize = 6

// versionSwapScenario describes how versions differ from each other and how often they are swapped.
type versionSwapScenario struct {
	name, prefix string // the pattern's name in results, and the prefix of its figures' names
	every, lasts time.Duration
	write        func(ctx context.Context, b *blob.Bucket) error // writes the ringSize versions to the store
}

// versionSwapScenarios returns two patterns: whole versions at the interval cfg.Every, and versions that differ in a few rows,
// ten times as often.
func (cfg *SwapConfig) versionSwapScenarios(clicks *workload.Clicks) []versionSwapScenario {
	return []versionSwapScenario{
		{"whole", "", cfg.Every, cfg.Lasts, func(ctx context.Context, b *blob.Bucket) error {
			for v := int64(1); v <= ringSize; v++ {
				if err := writeSyntheticVersion(ctx, b, clicks, servedModel, ClicksJobConfig{}, v, cfg.Size); err != nil {
					return err
				}
			}
			return nil
		}},
		{"deltas", "delta_", cfg.Every / 10, cfg.Lasts / 2, func(ctx context.Context, b *blob.Bucket) error {
			f, err := syntheticVersionFiles(clicks, servedModel, ClicksJobConfig{}, 1, cfg.Size)
			if err != nil {
				return err
			}
			return writePerturbedVersions(ctx, b, f, ringSize)
		}},
	}
}

// measureLargeSwaps measures swaps of large versions. It repeatedly replaces the serving version with one of cfg.Size bytes while
// clients send requests at half the server's capacity. It checks each answer against the expected predictions of its
// version.
func (cfg *SwapConfig) measureLargeSwaps(ctx context.Context, r *report.Report, dir string, clicks *workload.Clicks, w versionSwapScenario) error {
	dir, err := os.MkdirTemp(dir, "large-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	type event struct {
		version int64
		at      time.Time
	}
	live := make(chan event, 1000)
	return launch.WithRunningNode(ctx, node.Config{
		// Polling is in effect disabled. The replica is notified of new versions directly, as with a trainer in the
		// same process.
		DataDir: dir, Roles: []string{node.RoleStream, node.RoleServing}, ServePoll: time.Hour,
		Serving: serving.Events{OnLive: func(_ string, v int64, _ tidemill.Cut, at time.Time) { live <- event{v, at} }},
	}, func(ctx context.Context, n *launch.InProcessNode) error {
		if err := w.write(ctx, n.Bucket()); err != nil {
			return err
		}
		chain, err := registry.ChampionChain(n.Bucket(), servedModel)
		if err != nil {
			return err
		}
		seq := int64(0)
		offer := func(version int64) (time.Time, error) {
			seq++
			if err := promoteVersion(ctx, chain, servedModel, seq, version); err != nil {
				return time.Time{}, err
			}
			at := time.Now()
			n.Serving().Hint(servedModel)
			return at, nil
		}
		await := func(version int64) (time.Time, error) {
			for {
				select {
				case e := <-live:
					if e.version == version {
						return e.at, nil
					}
				case <-time.After(time.Minute):
					return time.Time{}, wrapContextError(ctx, "a version is not served")
				}
			}
		}
		conn, err := rpc.Dial(n.Info().GRPC, rpc.ClientConfig{})
		if err != nil {
			return err
		}
		defer conn.Close()
		rows := clickRequestRows(clicks, 100, 16)
		defer rows.Release()
		client := oipclient.New(conn)
		request, err := oipclient.PrepareRequest(servedModel, "", columnNames(rows), rows)
		if err != nil {
			return err
		}
		// Record each version's predictions without concurrent swaps.
		want := map[int64][]float32{}
		for v := int64(1); v <= ringSize; v++ {
			if _, err := offer(v); err != nil {
				return err
			}
			if _, err := await(v); err != nil {
				return err
			}
			a, err := client.SendPrepared(ctx, request)
			if err != nil {
				return err
			}
			if want[v] = a.Predictions; a.Version != v || v > 1 && slices.Equal(want[v], want[v-1]) {
				return fmt.Errorf("version %d answers for version %d: %w", a.Version, v, tidemill.ErrCorrupt)
			}
		}
		var requests, failed, wrong atomic.Int64
		one := func(ctx context.Context, _ int) (int64, error) {
			a, err := client.SendPrepared(ctx, request)
			requests.Add(1)
			switch {
			case err != nil:
				failed.Add(1)
			case !slices.Equal(a.Predictions, want[a.Version]):
				wrong.Add(1)
			}
			return a.Version, nil
		}
		c, err := (&OverloadConfig{}).runConcurrentCallers(ctx, one, 2*runtime.GOMAXPROCS(0), 2*time.Second, time.Minute)
		if err != nil {
			return err
		}
		requests.Store(0)
		half := c.answersPerSecond() / 2

		var ratios, memory []float64
		offered, served := 0, 0
		next := int64(1)
		for range swapPairs {
			quiet, err := sendAtFixedRate(ctx, one, half, w.lasts/swapPairs)
			if err != nil {
				return err
			}
			swapping, stop := context.WithTimeout(ctx, w.lasts/swapPairs)
			var swaps sync.WaitGroup
			swaps.Go(func() {
				tick := time.NewTicker(w.every)
				defer tick.Stop()
				for {
					if _, err := offer(next); err != nil {
						return
					}
					offered, next = offered+1, next%ringSize+1
					select {
					case <-tick.C:
					case <-swapping.Done():
						return
					}
					memory = append(memory, float64(residentBytes()))
				}
			})
			busy, err := sendAtFixedRate(ctx, one, half, w.lasts/swapPairs)
			stop()
			swaps.Wait()
			if err != nil {
				return err
			}
			ratios = append(ratios, report.Quantile(busy, 0.999)/report.Quantile(quiet, 0.999))
			r.Add("versions="+w.name+"/when=quiet", int64(len(quiet)), mergeMetrics(latencyMetrics(quiet, ""), map[string]float64{"p999-ms": 1e3 * report.Quantile(quiet, 0.999)}))
			r.Add("versions="+w.name+"/when=swapping", int64(len(busy)), mergeMetrics(latencyMetrics(busy, ""), map[string]float64{"p999-ms": 1e3 * report.Quantile(busy, 0.999)}))
			// Wait for the last swap, so that it does not fall into the next quiet period.
			for n.Serving().Live(servedModel) != (next+ringSize-2)%ringSize+1 {
				if !retry.Sleep(ctx, 10*time.Millisecond) {
					return ctx.Err()
				}
			}
			retry.Sleep(ctx, 50*time.Millisecond) // allow time for the OnLive event to arrive
			for ; len(live) > 0; served++ {
				<-live
			}
		}
		// Measure rollbacks to the previous version, which is still loaded.
		var back []float64
		last := (next+ringSize-2)%ringSize + 1
		before := (last+ringSize-2)%ringSize + 1
		for i := range 21 {
			to := []int64{before, last}[i%2]
			from, err := offer(to)
			if err != nil {
				return err
			}
			at, err := await(to)
			if err != nil {
				return err
			}
			back = append(back, 1e3*at.Sub(from).Seconds())
		}
		if r.Figures == nil {
			r.Figures = map[string]float64{}
		}
		for name, v := range map[string]float64{
			"requests": float64(requests.Load()), "failed": float64(failed.Load()), "wrong_version": float64(wrong.Load()), "p999_ratio": report.Median(ratios),
			"offered": float64(offered), "swaps": float64(served), "rss_slope_bytes_per_swap": leastSquaresSlope(memory[len(memory)/3:]), "rollback_ms": report.Median(back),
			"asked_per_second": half,
		} {
			r.Figures[w.prefix+name] = v
		}
		r.Note(fmt.Sprintf("Versions of %d MB, %s: %d of %d served, %d requests at %.0f a second.", cfg.Size>>20, w.name, served, offered, requests.Load(), half))
		return nil
	})
}

// sendAtFixedRate sends requests at a fixed rate without waiting for answers. It returns the latency of each in seconds, counted
// from its scheduled time.
func sendAtFixedRate(ctx context.Context, send requestFunc, rate float64, lasts time.Duration) ([]float64, error) {
	var mu sync.Mutex
	var took []float64
	var g sync.WaitGroup
	const senders = 64 // number of sending goroutines; if a stall blocks them all, later latencies include the wait
	start := time.Now()
	var sent atomic.Int64
	for range senders {
		g.Go(func() {
			var own []float64
			for {
				i := sent.Add(1)
				due := start.Add(time.Duration(float64(i) / rate * float64(time.Second)))
				if due.Sub(start) > lasts || !sleepUntil(ctx, due) {
					break
				}
				if _, err := send(ctx, int(i)); err == nil {
					own = append(own, time.Since(due).Seconds())
				}
			}
			mu.Lock()
			defer mu.Unlock()
			took = append(took, own...)
		})
	}
	g.Wait()
	return took, ctx.Err()
}

func sleepUntil(ctx context.Context, at time.Time) bool {
	if d := time.Until(at); d > 0 {
		return retry.Sleep(ctx, d)
	}
	return ctx.Err() == nil
}

// leastSquaresSlope returns the least-squares slope of y over its index.
func leastSquaresSlope(y []float64) float64 {
	if len(y) < 2 {
		return 0
	}
	mid, mean := float64(len(y)-1)/2, 0.0
	for _, v := range y {
		mean += v / float64(len(y))
	}
	up, down := 0.0, 0.0
	for i, v := range y {
		up += (float64(i) - mid) * (v - mean)
		down += (float64(i) - mid) * (float64(i) - mid)
	}
	return up / down
}
