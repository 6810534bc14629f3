package bench

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench/report"
)

// ParamsConfig configures Params. Dir is required.
type ParamsConfig struct {
	Dir        string
	Seed       uint64
	Rows       int64         // number of parameter rows in the table; default 2,000,000
	Dims       []int         // floats per row, not counting Adagrad's state of the same size; default 1, 16
	Skews      []float64     // Zipf exponents of the ids, where 0 is uniform; default 0, 1.05
	Transports []string      // transports to measure, inproc or grpc; default both
	Batch      int           // distinct ids per request; default 8192
	Workers    int           // number of concurrent workers; default one per core
	Least      time.Duration // minimum duration of each measurement; default 1 s
	Runs       int           // repetitions of each measurement; default 3
	Events     func(Event)
}

// Params measures how many rows per second a parameter server can return and update. On a pre-filled table, workers
// repeatedly pull the rows of a batch and push gradients for them.
func Params(ctx context.Context, cfg ParamsConfig) (*report.Report, error) {
	setDefault(&cfg.Rows, 2_000_000)
	setDefault(&cfg.Batch, 8192)
	setDefault(&cfg.Workers, runtime.GOMAXPROCS(0))
	setDefault(&cfg.Least, time.Second)
	cfg.Runs = repetitionsOrDefault(cfg.Runs)
	if len(cfg.Dims) == 0 {
		cfg.Dims = []int{1, 16}
	}
	if cfg.Skews == nil {
		cfg.Skews = []float64{0, 1.05}
	}
	if len(cfg.Transports) == 0 {
		cfg.Transports = transports
	}
	if err := validateTransportNames(cfg.Transports); err != nil {
		return nil, err
	}
	if cfg.Batch < 1 || cfg.Rows < 4*int64(cfg.Batch) {
		return nil, tidemill.Invalid("batches of %d distinct ids of %d rows", "give at least four times as many rows as a batch has", cfg.Batch, cfg.Rows)
	}
	for _, d := range cfg.Dims {
		if d < 1 || d > 1024 {
			return nil, tidemill.Invalid("rows of %d floats", "give 1 to 1024", d)
		}
	}
	for _, s := range cfg.Skews {
		if s < 0 || s > 3 {
			return nil, tidemill.Invalid("a skew of %v", "give 0 to 3", s)
		}
	}
	r := report.New("ps", fmt.Sprintf("Rows pulled and pushed per second: %d workers, %d distinct ids per request, Adagrad, %d rows resident.", cfg.Workers, cfg.Batch, cfg.Rows))
	began := time.Now()
	for _, dim := range cfg.Dims {
		for _, transport := range cfg.Transports {
			if err := cfg.measureAtRowWidth(ctx, r, dim, transport, began); err != nil {
				return nil, err
			}
		}
	}
	p := report.Plot{Title: "Rows per second, pulled plus pushed", YLabel: "rows/s"}
	for _, dim := range cfg.Dims {
		for _, s := range cfg.Skews {
			p.Categories = append(p.Categories, fmt.Sprintf("dim %d, skew %v", dim, s))
		}
	}
	for _, transport := range cfg.Transports {
		var names []string
		for _, dim := range cfg.Dims {
			for _, s := range cfg.Skews {
				names = append(names, paramsResultName(transport, dim, s))
			}
		}
		p.Series = append(p.Series, plotSeriesOfMedians(r, transport, names, nil, "rows/s"))
	}
	r.Plots = append(r.Plots, p)
	r.Note("rows/s counts each row twice, once pulled and once pushed; pull-rows/s and push-rows/s are based on the time that the workers spent in that call.")
	return r.Done(), nil
}

func paramsResultName(transport string, dim int, skew float64) string {
	return fmt.Sprintf("transport=%s/dim=%d/skew=%v", transport, dim, skew)
}

// measureAtRowWidth measures one row width over one transport.
func (cfg *ParamsConfig) measureAtRowWidth(ctx context.Context, r *report.Report, dim int, transport string, began time.Time) error {
	dir, err := os.MkdirTemp(cfg.Dir, "ps-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	before := liveHeapBytes()
	t, err := newPSFixture(ctx, dir, dim, cfg.Workers, transport == "grpc")
	if err != nil {
		return err
	}
	defer t.close()
	if err := t.fill(ctx, uint64(cfg.Rows)); err != nil {
		return err
	}
	// Compare the memory per row with its payload: the key, the values and the optimizer state.
	perRow := float64(liveHeapBytes()-before) / float64(cfg.Rows)
	r.Add(fmt.Sprintf("memory/transport=%s/dim=%d", transport, dim), cfg.Rows, map[string]float64{"B/row": perRow, "of-payload": perRow / float64(8+8*dim)})
	for _, skew := range cfg.Skews {
		for run := range cfg.Runs {
			m, n, err := cfg.measurePullPush(ctx, t, zipf{uint64(cfg.Rows), skew}, uint64(run))
			if err != nil {
				return err
			}
			r.Add(paramsResultName(transport, dim, skew), n, m)
			if cfg.Events != nil {
				cfg.Events(Event{time.Since(began), fmt.Sprintf("ps %s: %.2f M rows/s", paramsResultName(transport, dim, skew), m["rows/s"]/1e6)})
			}
		}
	}
	return nil
}

// liveHeapBytes returns the bytes in use after garbage collection. It collects twice, because a sync.Pool releases its contents
// only in the second cycle.
func liveHeapBytes() uint64 {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

// measurePullPush lets all workers pull and push for at least cfg.Least. n is the number of rows pulled.
func (cfg *ParamsConfig) measurePullPush(ctx context.Context, t *psFixture, z zipf, run uint64) (metrics map[string]float64, n int64, err error) {
	const prepared = 16 // number of batches drawn in advance, so that drawing ids is not timed
	type share struct {
		rows       int64
		pull, push time.Duration
	}
	shares := make([]share, cfg.Workers)
	batches := make([][][]uint64, cfg.Workers)
	seen := make(map[uint64]struct{}, cfg.Batch)
	for p := range batches {
		rng := rand.New(rand.NewPCG(cfg.Seed, run<<8|uint64(p)))
		for range prepared {
			ids := make([]uint64, cfg.Batch)
			z.drawDistinct(rng, ids, seen)
			// Real workers send their ids sorted by shard.
			slices.SortStableFunc(ids, func(a, b uint64) int {
				return cmp.Compare(tidemill.ShardOf(a, tidemill.DefaultShards), tidemill.ShardOf(b, tidemill.DefaultShards))
			})
			batches[p] = append(batches[p], ids)
		}
	}
	var gc0, gc1 processResourceUsage
	c, err := measureWallAndCPUTime(func() error {
		gc0 = readProcessResourceUsage()
		g, ctx := errgroup.WithContext(ctx)
		start := time.Now()
		for p := range shares {
			g.Go(func() error {
				w, s := t.newWorker(p, cfg.Batch, rand.New(rand.NewPCG(run, uint64(p)))), &shares[p]
				for k := 0; time.Since(start) < cfg.Least || k == 0; k++ {
					w.ids[0] = batches[p][k%prepared]
					at := time.Now()
					if err := w.pull(ctx); err != nil {
						return err
					}
					mid := time.Now()
					if err := w.push(ctx); err != nil {
						return err
					}
					s.pull, s.push, s.rows = s.pull+mid.Sub(at), s.push+time.Since(mid), s.rows+int64(cfg.Batch)
				}
				return nil
			})
		}
		err := g.Wait()
		gc1 = readProcessResourceUsage()
		return err
	})
	if err != nil {
		return nil, 0, fmt.Errorf("pulling and pushing: %w", err)
	}
	var pull, push float64
	for _, s := range shares {
		n += s.rows
		pull, push = pull+s.pull.Seconds(), push+s.push.Seconds()
	}
	metrics = c.metrics(2*n, "rows")
	workers := float64(cfg.Workers)
	metrics["pull-rows/s"], metrics["push-rows/s"] = float64(n)/pull*workers, float64(n)/push*workers
	if c.cpu > 0 {
		metrics["gc-cpu-share"] = (gc1.gc - gc0.gc) / c.cpu
	}
	return metrics, n, nil
}
