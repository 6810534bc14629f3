package bench

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench/peers"
	"github.com/tidemill/tidemill/bench/report"
	"github.com/tidemill/tidemill/internal/compute/kernel"
	"github.com/tidemill/tidemill/internal/dev/peerenv"
)

// Product describes the matrix product C[m × n] += op(A)·op(B) with inner dimension k. Op is NN, TN (A transposed) or
// NT (B transposed).
type Product struct {
	Op      string
	M, N, K int
}

func (p Product) String() string { return fmt.Sprintf("op=%s/shape=%dx%dx%d", p.Op, p.M, p.N, p.K) }

// floatOpCount returns the number of floating-point operations in the product.
func (p Product) floatOpCount() float64 { return 2 * float64(p.M) * float64(p.N) * float64(p.K) }

// Products returns the matrix products in the forward and backward passes of DeepFM (26 fields of 16, 13 numbers,
// layers of 256 and 128) and of DLRM's bottom layers. It includes the shapes for a single row.
func Products() []Product {
	var out []Product
	for _, s := range [][3]int{{512, 256, 429}, {2048, 256, 429}, {2048, 128, 256}, {512, 64, 160}, {2048, 512, 13}, {1, 256, 429}} {
		m, n, k := s[0], s[1], s[2] // dimensions of the forward product
		out = append(out, Product{"NN", m, n, k}, Product{"TN", k, n, m}, Product{"NT", m, k, n})
	}
	return out
}

// KernelsConfig configures Kernels.
type KernelsConfig struct {
	Products []Product      // products to measure; default Products()
	Levels   []kernel.Level // instruction levels to measure; default all that this machine supports
	Least    time.Duration  // minimum duration of each measurement; default 100 ms
	Runs     int            // repetitions of each measurement; default 3
	Python   string         // Python with numpy or scipy, whose OpenBLAS is measured for comparison; empty skips that
	Events   func(Event)
}

// coreTypes maps each instruction level to the OPENBLAS_CORETYPE that selects comparable OpenBLAS kernels.
var coreTypes = map[kernel.Level]string{kernel.AVX2: "Haswell", kernel.AVX512: "SkylakeX"}

// Kernels measures the speed of matrix products on one core, at each instruction level.
func Kernels(ctx context.Context, cfg KernelsConfig) (*report.Report, error) {
	setDefault(&cfg.Least, 100*time.Millisecond)
	cfg.Runs = repetitionsOrDefault(cfg.Runs)
	if len(cfg.Products) == 0 {
		cfg.Products = Products()
	}
	if len(cfg.Levels) == 0 {
		cfg.Levels = kernel.SupportedLevels()
	}
	r := report.New("kernel", "GFLOP/s of float32 matrix products on one core, best of seven spans. The operands are random and in cache, as in training.")
	rng := rand.New(rand.NewPCG(1, 1))
	began := time.Now()
	for range cfg.Runs {
		for _, level := range cfg.Levels {
			for _, p := range cfg.Products {
				if err := wrapContextError(ctx, "kernel"); err != nil {
					return nil, err
				}
				n, seconds := timeMatrixMultiply(kernel.NewGemm(level), p, rng, cfg.Least)
				r.Add(kernelResultName(level.String(), p), n, map[string]float64{"ns/op": 1e9 * seconds / float64(n), "GFLOP/s": p.floatOpCount() * float64(n) / seconds / 1e9})
			}
		}
		if cfg.Python == "" {
			continue
		}
		for _, level := range cfg.Levels {
			if core, ok := coreTypes[level]; ok {
				if err := measureOpenBLAS(ctx, r, &cfg, core); err != nil {
					return nil, err
				}
			}
		}
		if cfg.Events != nil {
			cfg.Events(Event{time.Since(began), "kernel: finished a round"})
		}
	}
	if cfg.Python == "" {
		r.Note("OpenBLAS was not measured. To compare with it, give --venv with the environment that `tidemill bench peers` makes, or --python with a Python that has numpy.")
	}
	r.Plots = append(r.Plots, cfg.plot(r))
	return r.Done(), nil
}

func kernelResultName(level string, p Product) string { return fmt.Sprintf("level=%s/%s", level, p) }

// timeMatrixMultiply repeats a multiplication for at least the given time, in several spans. It returns the count and duration of
// the fastest span.
func timeMatrixMultiply(g *kernel.Gemm, p Product, rng *rand.Rand, least time.Duration) (n int64, seconds float64) {
	random := func(n int) []float32 {
		v := make([]float32, n)
		for i := range v {
			v[i] = float32(rng.NormFloat64())
		}
		return v
	}
	a, b, c := random(p.M*p.K), random(p.K*p.N), make([]float32, p.M*p.N)
	do := func() {
		switch p.Op {
		case "NN":
			g.AddProduct(c, a, b, p.M, p.N, p.K)
		case "TN":
			g.AddProductTransA(c, a, b, p.M, p.N, p.K)
		case "NT":
			g.AddProductTransB(c, a, b, p.M, p.N, p.K)
		default:
			panic("bench: unknown product " + p.Op)
		}
	}
	do() // warm up, which allocates the packing buffers
	// The OpenBLAS script also takes the best of seven spans, so other load on the machine affects neither result.
	const spans = 7
	for range spans {
		count, began := int64(0), time.Now()
		for time.Since(began) < least/spans {
			do()
			count++
		}
		if d := time.Since(began).Seconds(); n == 0 || d/float64(count) < seconds/float64(n) {
			n, seconds = count, d
		}
	}
	return n, seconds
}

// measureOpenBLAS measures the OpenBLAS library of Python's numpy or scipy, with the kernels that core selects.
func measureOpenBLAS(ctx context.Context, r *report.Report, cfg *KernelsConfig, core string) error {
	dir, err := os.MkdirTemp("", "tidemill-openblas-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := peers.Unpack(dir); err != nil {
		return err
	}
	args := []string{filepath.Join(dir, "openblas.py")}
	for _, p := range cfg.Products {
		args = append(args, fmt.Sprintf("%s,%d,%d,%d", p.Op, p.M, p.N, p.K))
	}
	cmd := exec.CommandContext(ctx, cfg.Python, args...)
	cmd.Env = append(os.Environ(), "OPENBLAS_CORETYPE="+core)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		return fmt.Errorf("OpenBLAS cannot be measured: %s: %w", peerenv.LastLine(stderr.String()), tidemill.ErrUnavailable)
	}
	for line := range strings.Lines(string(out)) {
		var x struct {
			Op      string
			M, N, K int
			Gflops  float64
			Core    string
		}
		if err := json.Unmarshal([]byte(line), &x); err != nil {
			return fmt.Errorf("unexpected output from the OpenBLAS script: %q: %w", line, tidemill.ErrCorrupt)
		}
		p := Product{x.Op, x.M, x.N, x.K}
		r.Add(kernelResultName("openblas-"+strings.ToLower(x.Core), p), 1, map[string]float64{"ns/op": p.floatOpCount() / x.Gflops, "GFLOP/s": x.Gflops})
	}
	return nil
}

func (cfg *KernelsConfig) plot(r *report.Report) report.Plot {
	p := report.Plot{Title: "Products on one core", YLabel: "GFLOP/s"}
	for _, x := range cfg.Products {
		p.Categories = append(p.Categories, fmt.Sprintf("%s %d·%d·%d", x.Op, x.M, x.N, x.K))
	}
	var series []string
	for _, l := range cfg.Levels {
		series = append(series, l.String())
		if core, ok := coreTypes[l]; ok && cfg.Python != "" {
			series = append(series, "openblas-"+strings.ToLower(core))
		}
	}
	for _, s := range series {
		var names []string
		for _, x := range cfg.Products {
			names = append(names, kernelResultName(s, x))
		}
		if m := plotSeriesOfMedians(r, s, names, nil, "GFLOP/s"); len(m.Y) == len(names) {
			p.Series = append(p.Series, m)
		}
	}
	return p
}
