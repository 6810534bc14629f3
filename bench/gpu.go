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
	"github.com/tidemill/tidemill/internal/engine"
	"github.com/tidemill/tidemill/internal/engine/cuda"
)

// GPUConfig says what GPU measures.
type GPUConfig struct {
	Device   string        // cuda or cuda:N
	Batch    int           // rows; default 8192
	Steppers int           // batches under way at the same time; default 3
	Least    time.Duration // of each measurement; default 100 ms
	Runs     int           // default 3
	Models   []string      // of gpuModels; default all
}

// gpuModel is an architecture over 26 categories, a tenth of whose ids in a batch are new, and 13 numbers.
type gpuModel struct {
	name string
	tidemill.Architecture
}

func gpuModels() []gpuModel {
	deep := tidemill.Architecture{Kind: tidemill.DeepFM, Dim: 16, Hidden: []int{256, 128}}
	tf32, half := deep, deep
	tf32.Precision, half.Precision = tidemill.TF32, tidemill.BFloat16
	return []gpuModel{
		{"logistic", tidemill.Architecture{Kind: tidemill.Logistic}}, {"fm", tidemill.Architecture{Kind: tidemill.FM, Dim: 16}},
		{"deepfm", deep}, {"deepfm-tf32", tf32}, {"deepfm-bfloat16", half},
	}
}

// GPU measures whole steps on a GPU: from inputs and pulled rows in memory to gradients in memory. Of each model it says how many
// rows/s that are, and how many there would be if the slower of copies (one way while the other way is used too) and kernels
// were all that takes time.
func GPU(ctx context.Context, cfg GPUConfig) (*report.Report, error) {
	or(&cfg.Least, 100*time.Millisecond)
	or(&cfg.Batch, 8192)
	or(&cfg.Steppers, 3)
	cfg.Runs = orRuns(cfg.Runs)
	d := cuda.Driver()
	if d.Err != nil {
		return nil, d.Err
	}
	r := report.New("gpu", "Steps on "+strings.Join(d.Devices, "; ")+", driver for CUDA "+d.Version+": rows/s with all copies. bound-rows/s is of the slower of copies and kernels alone.")
	for range cfg.Runs {
		for _, m := range gpuModels() {
			if len(cfg.Models) > 0 && !slices.Contains(cfg.Models, m.name) {
				continue
			}
			if err := over(ctx, "gpu"); err != nil {
				return nil, err
			}
			if err := cfg.measure(r, m); err != nil {
				return nil, err
			}
		}
	}
	return r.Done(), nil
}

func (cfg *GPUConfig) measure(r *report.Report, m gpuModel) error {
	const fields, width = 26, 13
	shape := engine.Shape{Fields: fields, Width: width, IsCross: make([]bool, fields), FieldNames: make([]string, fields), DenseNames: make([]string, width), Outputs: 1}
	model, err := cuda.Compile(&tidemill.Spec{Device: cfg.Device, Architecture: m.Architecture}, shape, engine.Options{})
	if err != nil {
		return err
	}
	type work struct {
		st   engine.Stepper
		in   *engine.Inputs
		look []engine.Lookup
		p    *engine.Params
	}
	works := make([]work, cfg.Steppers)
	bytes := 0
	for i := range works {
		in, look, p := gpuBatch(model, uint64(i+1), cfg.Batch, fields, width)
		works[i] = work{model.NewStepper(), in, look, p}
		bytes = 0
		for _, rows := range p.Rows {
			bytes += 8 * len(rows)
		}
	}
	step := func(w *work) error {
		w.st.Step(w.in, w.look, w.p)
		return w.st.Err()
	}
	// One alone says what copies and kernels take.
	times, err := cuda.Timed(works[0].st)
	if err != nil {
		return err
	}
	var best cuda.Times
	for i := range 5 {
		if err := step(&works[0]); err != nil {
			return err
		}
		now, err := times()
		if err != nil {
			return err
		}
		if i == 1 || i > 1 && now.Upload+now.Compute+now.Download < best.Upload+best.Compute+best.Download { // the first one makes room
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

// gpuBatch makes a batch whose ids are as skewed as those of clicks, and parameters.
func gpuBatch(m engine.Model, seed uint64, n, fields, width int) (*engine.Inputs, []engine.Lookup, *engine.Params) {
	r := rand.New(rand.NewPCG(seed, 1))
	ids := zipf{n: 1 << 20, s: 1.1}
	in := new(engine.Inputs)
	in.Reset(fields, width)
	in.N = n
	for range n {
		for f := range fields {
			in.IDs = append(in.IDs, id(uint64(f)<<32|ids.rank(r)))
			in.Offsets = append(in.Offsets, int32(len(in.IDs)))
		}
		for range width {
			in.Dense = append(in.Dense, float32(r.NormFloat64()))
		}
		in.Labels = append(in.Labels, float32(r.IntN(2)))
	}
	look := engine.Lookups(nil, new(engine.Scratch), in, m)
	p := new(engine.Params)
	values := func(n int) []float32 {
		v := make([]float32, n)
		for i := range v {
			v[i] = float32(0.05 * r.NormFloat64())
		}
		return v
	}
	for t, table := range m.Tables() {
		p.Rows = append(p.Rows, values(len(look[t].Unique)*table.Dim))
	}
	for _, tensor := range m.Tensors() {
		p.Dense = append(p.Dense, values(tensor.Len()))
	}
	return in, look, p
}
