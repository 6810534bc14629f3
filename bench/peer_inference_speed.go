package bench

import (
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench/workload"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// predictModel names the comparison of DeepFM inference, without training.
const predictModel = "deepfm-predict"

// predictRows is the number of rows per request in the inference comparison.
const predictRows = 128

// predictFor is the duration of one inference measurement.
const predictFor = 2 * time.Second

// includesInference reports whether the run includes the inference comparison.
func (cfg *PeersConfig) includesInference() bool {
	return slices.Contains(cfg.Models, predictModel) && slices.Contains(cfg.Only, "onnx")
}

// compareInference compares DeepFM inference with ONNX Runtime, using the same weights and number of threads. Both are
// called in-process, without a server. Tidemill gets raw columns, including text. ONNX Runtime gets row indices into
// its embedding table.
func (cfg *PeersConfig) compareInference(ctx context.Context, env *pythonEnv, logf func(string, ...any)) ([]PeerResult, error) {
	name := fmt.Sprintf("%s/rows=%d", predictModel, predictRows)
	res := PeerResult{Workload: name, Metric: "rows/s", PeerName: "ONNX Runtime"}
	if err := env.missing["onnx"]; err != nil {
		res.Error = err.Error()
		return []PeerResult{res}, nil
	}
	clicks := &workload.Clicks{Seed: cfg.Seed}
	files, err := syntheticVersionFiles(clicks, "clicks", ClicksJobConfig{Model: tidemill.DeepFM}, 1, 64<<20)
	if err != nil {
		return nil, err
	}
	m, err := predict.Load(files)
	if err != nil {
		return nil, err
	}
	defer m.Close()
	var requests []arrow.RecordBatch
	defer func() {
		for _, r := range requests {
			r.Release()
		}
	}()
	for first := int64(0); first+predictRows <= knownRows; first += predictRows {
		requests = append(requests, clickRequestRows(clicks, first, predictRows))
	}
	dir := filepath.Join(cfg.Dir, "predictions")
	if err := writePeerInferenceFiles(dir, files, m, requests); err != nil {
		return nil, err
	}
	rival := &peerSystem{"ONNX Runtime", "onnx", "onnx_peer.py", []string{"--threads", fmt.Sprint(runtime.GOMAXPROCS(0)), "--seconds", fmt.Sprint(predictFor.Seconds())}}
	var own, other []*trainingPassResult
	for round := range cfg.Pairs {
		speed, err := measurePredictRate(ctx, m, requests)
		if err != nil {
			return nil, err
		}
		p, err := env.runPeerTrainingPass(ctx, rival, dir)
		if err != nil {
			if ctx.Err() != nil {
				return nil, err
			}
			res.Error = err.Error()
			return []PeerResult{res}, nil
		}
		own, other = append(own, &trainingPassResult{Speed: speed}), append(other, p)
		logf("%s: round %d of %d: %.0f rows/s, ONNX Runtime %.0f", name, round+1, cfg.Pairs, speed, p.Speed)
	}
	out := compareTrainingPasses(own, other)
	out.Workload, out.Metric, out.PeerName = res.Workload, res.Metric, res.PeerName
	out.QualityMetric, out.TidemillQuality = "furthest from the other's predictions", nil
	out.TidemillRSS, out.PeerRSS, out.TidemillCPU, out.PeerCPU = nil, nil, nil, nil
	return []PeerResult{out}, nil
}

// measurePredictRate runs one caller per processor and returns the total number of rows predicted per second.
func measurePredictRate(ctx context.Context, m *predict.Model, requests []arrow.RecordBatch) (float64, error) {
	var g errgroup.Group
	callers := runtime.GOMAXPROCS(0)
	rows := make([]int64, callers)
	start := time.Now()
	for k := range callers {
		g.Go(func() error {
			s := m.NewScorer()
			var dst []float32
			var err error
			for i := k; time.Since(start) < predictFor && ctx.Err() == nil; i += callers {
				if dst, err = s.Predict(dst[:0], requests[i%len(requests)]); err != nil {
					return err
				}
				rows[k] += int64(len(dst))
			}
			return ctx.Err()
		})
	}
	err := g.Wait()
	all := int64(0)
	for _, n := range rows {
		all += n
	}
	return float64(all) / time.Since(start).Seconds(), err
}

// writePeerInferenceFiles writes the files that the peer needs to compute the same predictions:
//   - one file for each table and tensor of weights, under its name
//   - ids.npy, [requests × rows × fields] int64, the row of factors.npy for each categorical value
//   - x.npy, the numeric features after the transforms
//   - want.npy, Tidemill's predictions
func writePeerInferenceFiles(dir string, files *snapshot.VersionFiles, m *predict.Model, requests []arrow.RecordBatch) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("the rows for peers cannot be written: %w", err)
	}
	w := &peerDataWriter{dir: dir}
	err := w.writeInferenceData(files, m, requests)
	err2 := w.close()
	if err == nil {
		err = err2
	}
	if err != nil {
		return fmt.Errorf("the rows for peers cannot be written: %w", err)
	}
	return nil
}

func (w *peerDataWriter) writeInferenceData(files *snapshot.VersionFiles, m *predict.Model, requests []arrow.RecordBatch) error {
	table := &files.Tables[0]
	if err := w.writeFloatArray(table.Name, []int{len(table.IDs), table.Dim}, table.Weights); err != nil {
		return err
	}
	for _, t := range files.Tensors {
		if err := w.writeFloatArray(t.Name, t.Shape, t.Values); err != nil {
			return err
		}
	}
	at := make(map[uint64]int64, len(table.IDs))
	for i, id := range table.IDs {
		at[id] = int64(i)
	}
	plan, scorer := m.Features(), m.NewScorer()
	work, state := plan.NewWorkspace(), plan.NewState()
	var places []byte
	var numbers, want []float32
	for _, rows := range requests {
		var in engine.Inputs
		err := plan.Sparse(work, &in, rows, state)
		if err == nil {
			err = plan.Numeric(work, &in, rows, state)
		}
		if err == nil {
			want, err = scorer.Predict(want, rows)
		}
		if err != nil {
			return err
		}
		for _, id := range in.IDs {
			i, known := at[id]
			if !known {
				return fmt.Errorf("an id of the requests has no weights: %w", tidemill.ErrCorrupt)
			}
			places = binary.LittleEndian.AppendUint64(places, uint64(i))
		}
		numbers = append(numbers, in.Dense...)
	}
	n := len(requests)
	out, err := w.open("ids.npy", npyHeader("i8", formatNumPyShape(n, predictRows, workload.Categories)))
	if err != nil {
		return err
	}
	if _, err := out.Write(places); err != nil {
		return err
	}
	if err := w.writeFloatArray("x", []int{n, predictRows, workload.Numbers}, numbers); err != nil {
		return err
	}
	return w.writeFloatArray("want", []int{n, predictRows}, want)
}

// writeFloatArray writes a float32 array to the file name.npy.
func (w *peerDataWriter) writeFloatArray(name string, shape []int, values []float32) error {
	out, err := w.open(name+".npy", npyHeader("f4", formatNumPyShape(shape...)))
	if err != nil {
		return err
	}
	var b []byte
	for _, v := range values {
		b = binary.LittleEndian.AppendUint32(b[:0], math.Float32bits(v))
		if _, err := out.Write(b); err != nil {
			return err
		}
	}
	return nil
}

// formatNumPyShape formats a shape as the contents of a Python tuple.
func formatNumPyShape(n ...int) string {
	var b strings.Builder
	for _, n := range n {
		fmt.Fprintf(&b, "%d,", n)
	}
	return b.String()
}
