package bench

import (
	"context"
	"fmt"
	"io"
	"runtime"
	"runtime/debug"
	"runtime/pprof"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench/workload"
	"github.com/tidemill/tidemill/internal/dev/launch"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/system/ram"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/serving"
	"github.com/tidemill/tidemill/trainer/control"
)

// IdleConfig configures Idle. Dir is required.
type IdleConfig struct {
	Dir string
	// Models is the total number of models, including those that jobs train. Jobs is the number of running jobs, each
	// with its own topic.
	Models, Jobs int
	// Architecture is the architecture of the jobs, one of ClicksModels; default logistic.
	Architecture string
	Rows         int64         // rows in each job's topic; default 2000
	Lasts        time.Duration // duration of the measurement; default 30 s
	// Profile, if set, receives a CPU profile of the measured period. Memory, if set, receives a heap profile taken at
	// its start.
	Profile, Memory io.Writer
	Events          func(Event)
}

// IdleResult holds the resource use of an idle process with all roles, after every row is trained and every version is
// decided.
type IdleResult struct {
	Models  int     `json:"models"`
	Jobs    int     `json:"jobs"`
	Seconds float64 `json:"seconds"`
	// CPUPercent is the CPU use as a percentage of one core. This field and the byte counts are 0 if they are unknown.
	CPUPercent float64 `json:"cpu_percent"`
	// EmptyBytes is the resident memory without models, ServingBytes with only the models that no job trains, and Bytes
	// at the end.
	EmptyBytes   int64 `json:"empty_rss_bytes"`
	ServingBytes int64 `json:"serving_rss_bytes"`
	Bytes        int64 `json:"rss_bytes"`
	// BytesPerModel is the growth from EmptyBytes to Bytes, divided by the number of models. It includes the memory of
	// the jobs.
	BytesPerModel float64 `json:"bytes_per_model"`
	Goroutines    int     `json:"goroutines"`
}

// Idle samples the CPU use in windows of idleWindow until it stops falling, for at most idleTimeout.
const (
	idleWindow  = 3 * time.Second
	idleTimeout = time.Minute
)

// Idle starts a node that serves models and runs jobs, waits until it has no work left, and measures its CPU and memory
// use.
func Idle(ctx context.Context, cfg IdleConfig) (*IdleResult, error) {
	if cfg.Memory != nil {
		ram.ResumeAllocationProfile()
	}
	setDefault(&cfg.Architecture, tidemill.Logistic)
	setDefault(&cfg.Rows, 2000)
	setDefault(&cfg.Lasts, 30*time.Second)
	if cfg.Models < 1 || cfg.Jobs < 0 || cfg.Jobs > cfg.Models || cfg.Rows < 1 || cfg.Lasts <= 0 {
		return nil, tidemill.Invalid("%d models, %d jobs, %d rows and a duration of %v", "give at least one model, no more jobs than models, and time and rows above 0",
			cfg.Models, cfg.Jobs, cfg.Rows, cfg.Lasts)
	}
	began := time.Now()
	logf := func(format string, args ...any) {
		if cfg.Events != nil {
			cfg.Events(Event{time.Since(began), fmt.Sprintf(format, args...)})
		}
	}
	var live modelsWithChampion
	res := &IdleResult{Models: cfg.Models, Jobs: cfg.Jobs}
	err := launch.WithRunningNode(ctx, node.Config{
		DataDir: cfg.Dir, Roles: node.DefaultRoles(),
		Serving: serving.Events{OnLive: func(model string, _ int64, _ tidemill.Cut, _ time.Time) { live.add(model) }},
	}, func(ctx context.Context, n *launch.InProcessNode) error {
		res.EmptyBytes = residentBytesAfterGC()
		if err := cfg.publishModels(ctx, n); err != nil {
			return err
		}
		if err := live.awaitCount(ctx, cfg.Models-cfg.Jobs); err != nil {
			return err
		}
		res.ServingBytes = residentBytesAfterGC()
		logf("%d models serve", cfg.Models-cfg.Jobs)
		if err := cfg.submitAndTrainJobs(ctx, n); err != nil {
			return err
		}
		logf("%d jobs have trained all their rows", cfg.Jobs)
		trained := time.Now()
		for last := 0.0; ; {
			share, err := measureOwnCPUUsage(ctx, idleWindow)
			if err != nil {
				return err
			}
			logf("%.1f %% of a core", 100*share)
			if last > 0 && share > 0.8*last || share == 0 || time.Since(trained) > idleTimeout {
				break
			}
			last = share
		}
		res.Bytes = residentBytesAfterGC()
		res.BytesPerModel = float64(res.Bytes-res.EmptyBytes) / float64(cfg.Models)
		res.Goroutines = runtime.NumGoroutine()
		return cfg.measureCPU(ctx, res)
	})
	if err != nil {
		return nil, err
	}
	return res, nil
}

// measureCPU stores the process's CPU use in res and writes the profiles.
func (cfg *IdleConfig) measureCPU(ctx context.Context, res *IdleResult) error {
	if cfg.Memory != nil {
		if err := pprof.Lookup("heap").WriteTo(cfg.Memory, 0); err != nil {
			return fmt.Errorf("memory profile: %w", err)
		}
	}
	if cfg.Profile != nil {
		if err := pprof.StartCPUProfile(cfg.Profile); err != nil {
			return fmt.Errorf("profile: %w: %w", tidemill.ErrConflict, err)
		}
		defer pprof.StopCPUProfile()
	}
	start := time.Now()
	share, err := measureOwnCPUUsage(ctx, cfg.Lasts)
	res.CPUPercent, res.Seconds = 100*share, time.Since(start).Seconds()
	return err
}

// measureOwnCPUUsage returns the fraction of one core that this process uses during the given time.
func measureOwnCPUUsage(ctx context.Context, lasts time.Duration) (float64, error) {
	c, err := measureWallAndCPUTime(func() error {
		if !retry.Sleep(ctx, lasts) {
			return wrapContextError(ctx, "measuring CPU use")
		}
		return nil
	})
	return c.cpu / c.seconds, err
}

// residentBytesAfterGC returns the resident memory after freed memory has been returned to the operating system. The runtime
// would do that by itself within minutes.
func residentBytesAfterGC() int64 {
	debug.FreeOSMemory()
	return residentBytes()
}

// idleModelName returns the name of model i, which is also the name of its topic.
func idleModelName(i int) string { return fmt.Sprintf("idle-%04d", i) }

// publishModels creates the models that have no job, and publishes them.
func (cfg *IdleConfig) publishModels(ctx context.Context, n *launch.InProcessNode) error {
	clicks := &workload.Clicks{Seed: 1}
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(16) // run several at once, because each mostly waits for the disk
	for i := cfg.Jobs; i < cfg.Models; i++ {
		g.Go(func() error {
			name := idleModelName(i)
			if err := writeSyntheticVersion(gctx, n.Bucket(), clicks, name, ClicksJobConfig{Buckets: 100}, 1, 0); err != nil {
				return err
			}
			if _, err := registry.WriteDecision(gctx, n.Bucket(), tidemill.Decision{Model: name, Version: 1, Decision: tidemill.Published, By: "bench", Reason: "first version", At: time.Now()}); err != nil {
				return err
			}
			chain, err := registry.ChampionChain(n.Bucket(), name)
			if err != nil {
				return err
			}
			if err := promoteVersion(gctx, chain, name, 1, 1); err != nil {
				return err
			}
			n.Serving().Hint(name)
			return nil
		})
	}
	return g.Wait()
}

// submitAndTrainJobs fills a topic for each job, submits it, and waits until its rows are trained.
func (cfg *IdleConfig) submitAndTrainJobs(ctx context.Context, n *launch.InProcessNode) error {
	if cfg.Jobs == 0 {
		return nil
	}
	t, err := n.Leader(ctx)
	if err != nil {
		return err
	}
	yaml, err := ClicksJob(ClicksJobConfig{Model: cfg.Architecture, Buckets: 100})
	if err != nil {
		return err
	}
	// Enable the gate, as in a typical user's job.
	text := strings.Replace(string(yaml), "gate: {mode: off}\n", "", 1)
	clicks := &workload.Clicks{Seed: 1}
	rows := clicks.Batch(0, int(cfg.Rows))
	defer rows.Release()
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(16)
	for i := range cfg.Jobs {
		g.Go(func() error {
			name := idleModelName(i)
			topic, err := n.Stream().Create(gctx, name, 1, clicks.Schema())
			if err != nil {
				return err
			}
			defer topic.Close()
			if _, err := topic.Append(gctx, 0, rows, "bench/1"); err != nil {
				return err
			}
			doc, err := spec.Parse([]byte(text), "job")
			if err != nil {
				return err
			}
			doc.Spec.Model, doc.Spec.Stream.Topic = name, name
			if _, err := t.SubmitSpec(gctx, doc); err != nil {
				return err
			}
			return awaitRowsInSnapshot(gctx, t, name, cfg.Rows)
		})
	}
	return g.Wait()
}

// awaitRowsInSnapshot waits until a snapshot of the job has at least the given number of rows.
func awaitRowsInSnapshot(ctx context.Context, t *control.Service, job string, rows int64) error {
	for {
		st, err := t.Status(ctx, job)
		if err != nil {
			return err
		}
		if st.State == tidemill.JobFailed {
			return fmt.Errorf("job %s failed: %s: %w", job, st.Reason, tidemill.ErrInvalid)
		}
		if st.SnapshotExamples >= rows {
			return nil
		}
		if !retry.Sleep(ctx, 500*time.Millisecond) {
			return wrapContextError(ctx, "a job has not trained its rows")
		}
	}
}

// modelsWithChampion is the set of models that have a serving version.
type modelsWithChampion struct {
	mu    sync.Mutex
	names map[string]bool // guarded by mu
}

func (l *modelsWithChampion) add(name string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.names == nil {
		l.names = map[string]bool{}
	}
	l.names[name] = true
}

// awaitCount waits until n models serve.
func (l *modelsWithChampion) awaitCount(ctx context.Context, n int) error {
	for {
		l.mu.Lock()
		have := len(l.names)
		l.mu.Unlock()
		if have >= n {
			return nil
		}
		if !retry.Sleep(ctx, 50*time.Millisecond) {
			return fmt.Errorf("%d of %d models serve: %w", have, n, ctx.Err())
		}
	}
}
