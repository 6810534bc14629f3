package bench

import (
	"cmp"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench/peers"
	"github.com/tidemill/tidemill/internal/dev/peerenv"
)

// KerasResult holds two AUCs for one output of a Keras model: one after training by Tidemill, and one after training by Keras. Both are
// means over the seeds.
type KerasResult struct {
	Model          string  `json:"model"`
	Output         string  `json:"output"`
	TidemillAUC    float64 `json:"auc"`
	KerasAUC       float64 `json:"keras_auc"`
	KerasBatchSize int     `json:"keras_batch"` // the batch size that gave KerasAUC
}

// KerasModels trains the models of peers/keras_models.py on MovieLens, both in a Tidemill cluster and with Keras. The
// interpreter cfg.Python must have tidemill[keras] installed, and cfg.Binary must be built with TensorFlow. The other fields
// of cfg that it uses are Data, Dir, Seed and Seeds.
func KerasModels(ctx context.Context, cfg QualityConfig) ([]KerasResult, error) {
	data := filepath.Join(cfg.Data, "ml-100k-events.csv")
	if _, err := os.Stat(data); err != nil || cfg.File != "" {
		return nil, tidemill.Invalid("the protocol keras trains on MovieLens", "name a folder with --data that has ml-100k-events.csv, and no FILE")
	}
	python := cmp.Or(cfg.Python, "python3")
	if err := checkKerasExport(ctx, python); err != nil {
		return nil, err
	}
	if err := peers.Unpack(cfg.Dir); err != nil {
		return nil, err
	}
	args := []string{filepath.Join(cfg.Dir, "keras_models.py"), "--program", cfg.Binary, "--data", data, "--out", cfg.Dir, "--seeds"}
	for i := range uint64(max(1, cfg.Seeds)) {
		args = append(args, strconv.FormatUint(cfg.Seed+i, 10))
	}
	var results []KerasResult
	err := runAndDecodeJSON(ctx, &results, python, args...)
	return results, err
}

// checkKerasExport returns an error if a Python interpreter cannot export Keras models.
func checkKerasExport(ctx context.Context, python string) error {
	if out, err := exec.CommandContext(ctx, python, "-c", "import tidemill.keras").CombinedOutput(); err != nil {
		return tidemill.Invalid("%s cannot export Keras models: %s", "run pip install './python[keras]', or name another interpreter with --python",
			python, cmp.Or(peerenv.LastLine(string(out)), err.Error()))
	}
	return nil
}
