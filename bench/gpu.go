package bench

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench/report"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/model/engines/cuda"
)

// GPUConfig configures GPU.
type GPUConfig struct {
	Device   string        // GPU to use: cuda or cuda:N
	Batch    int           // rows per batch; default 8192
	Steppers int           // number of batches computed concurrently; default 3
	Least    time.Duration // minimum duration of each measurement; default 100 ms
	Runs     int           // repetitions of each measurement; default 3
	Models   []string      // models to measure, by their names in gpuBenchmarkModels; default all
}

// gpuBenchmarkModel is an architecture with 26 categorical and 13 numeric features. A tenth of the ids in a batch are new.
type gpuBenchmarkModel struct {
	name string
	tidemill.Architecture
}

func gpuBenchmarkModels() []gpuBenchmarkModel {
	deep := tidemill.Architecture{Kind: tidemill.DeepFM, Dim: 16, Hidden: []int{256, 128}}
	tf32, half := deep, deep
	tf32.Precision, half.Precision = tidemill.TF32, tidemill.BFloat16
	return []gpuBenchmarkModel{
		{"logistic", tidemill.Architecture{Kind: tidemill.Logistic}}, {"fm", tidemill.Architecture{Kind: tidemill.FM, Dim: 16}},
		{"deepfm", deep}, {"deepfm-tf32", tf32}, {"deepfm-bfloat16", half},
	}
}

// GPU measures whole training steps on a GPU, from inputs and pulled rows in host memory to gradients in host memory.
// For each model it reports the rows per second and an upper bound. The bound assumes that uploads, downloads and
// kernels overlap fully, so that only the slowest of them takes time.
func GPU(ctx context.Context, cfg GPUConfig) (*report.Report, error) {
	setDefault(&cfg.Least, 100*time.Millisecond)
	setDefault(&cfg.Batch, 8192)
	setDefault(&cfg.Steppers, 3)
	cfg.Runs = repetitionsOrDefault(cfg.Runs)
	d := cuda.Driver()
	if d.Err != nil {
		return nil, d.Err
	}
	r := report.New("gpu", "Steps on "+strings.Join(d.Devices, "; ")+", driver for CUDA "+d.Version+": rows/s including all copies. bound-rows/s is the limit set by the copies or the kernels, whichever are slower.")
	for range cfg.Runs {
		for _, m := range gpuBenchmarkModels() {
			if len(cfg.Models) > 0 && !slices.Contains(cfg.Models, m.name) {
				continue
			}
			if err := wrapContextError(ctx, "gpu"); err != nil {
				return nil, err
			}
			if err := cfg.measure(r, m); err != nil {
				return nil, err
			}
		}
	}
	return r.Done(), nil
}

func (cfg *GPUConfig) measure(r *report.Report, m gpuBenchmarkModel) error {
	const fields, width = 26, 13
	shape := engine.Shape{Fields: fields, Width: width, IsCross: make([]bool, fields), FieldNames: make([]string, fields), DenseNames: make([]string, width), Outputs: 1}
	model, err := cuda.Compile(&tidemill.Spec{Device: cfg.Device, Architecture: m.Architecture}, shape, engine.Options{})
	if err != nil {
		return err
	}
	type work struct {
		st      engine.Stepper
		in      *engine.Inputs
		lookups []engine.Lookup
		p       *engine.Params
	}
	works := make([]work, cfg.Steppers)
	bytes := 0
	for i := range works {
		in, lookups, p := randomBatchAndParams(model, uint64(i+1), cfg.Batch, fields, width)
		works[i] = work{model.NewStepper(), in, lookups, p}
		bytes = 0
		for _, rows := range p.Rows {
			bytes += 8 * len(rows)
		}
	}
	step := func(w *work) error {
		w.st.Step(w.in, w.lookups, w.p)
		return w.st.Err()
	}
	// Time the copies and the kernels while only one batch is computed at a time.
	times, err := cuda.EnableTiming(works[0].st)
	if err != nil {
		return err
	}
	var best cuda.PhaseTimes
	for i := range 5 {
		if err := step(&works[0]); err != nil {
			return err
		}
		now, err := times()
		if err != nil {
			return err
		}
		// skip the first step, which allocates memory
		if i == 1 || i > 1 && now.Upload+now.Compute+now.Download < best.Upload+best.Compute+best.Download {
			best = now
		}
	}
	counts := make([]int, len(works))
	began := time.Now()
	var g errgroup.Group
	for i := range works {
		g.Go(func() error {
			for time.Since(began) < cfg.Least || counts[i] == 0 {
				if err := step(&works[i]); err != nil {
					return err
				}
				counts[i]++
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	seconds, n := time.Since(began).Seconds(), 0
	for _, c := range counts {
		n += c
	}
	rows := float64(n*cfg.Batch) / seconds
	slower := max(best.Upload, best.Download, best.Compute).Seconds()
	bound := 0.0
	if slower > 0 {
		bound = float64(cfg.Batch) / slower
	}
	r.Add(fmt.Sprintf("model=%s/batch=%d", m.name, cfg.Batch), int64(n), map[string]float64{
		"ns/op": 1e9 * seconds / float64(n), "rows/s": rows, "bound-rows/s": bound,
		"upload-us": 1e6 * best.Upload.Seconds(), "kernels-us": 1e6 * best.Compute.Seconds(), "download-us": 1e6 * best.Download.Seconds(),
		"row-bytes": float64(bytes) / float64(cfg.Batch),
	})
	return nil
}

// randomBatchAndParams generates a batch and random parameters. The ids are as skewed as the ids in the workload clicks.
func randomBatchAndParams(m engine.Model, seed uint64, n, fields, width int) (*engine.Inputs, []engine.Lookup, *engine.Params) {
	r := rand.New(rand.NewPCG(seed, 1))
	ids := zipf{n: 1 << 20, s: 1.1}
	in := new(engine.Inputs)
	in.Reset(fields, width)
	in.N = n
	for range n {
		for f := range fields {
			in.IDs = append(in.IDs, hashRankToID(uint64(f)<<32|ids.drawRank(r)))
			in.Offsets = append(in.Offsets, int32(len(in.IDs)))
		}
		for range width {
			in.Dense = append(in.Dense, float32(r.NormFloat64()))
		}
		in.Labels = append(in.Labels, float32(r.IntN(2)))
	}
	lookups := engine.Lookups(nil, new(engine.Scratch), in, m)
	p := new(engine.Params)
	values := func(n int) []float32 {
		v := make([]float32, n)
		for i := range v {
			v[i] = float32(0.05 * r.NormFloat64())
		}
		return v
	}
	for t, table := range m.Tables() {
		p.Rows = append(p.Rows, values(len(lookups[t].Unique)*table.Dim))
	}
	for _, tensor := range m.Tensors() {
		p.Dense = append(p.Dense, values(tensor.Len()))
	}
	return in, lookups, p
}
