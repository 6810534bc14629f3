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
	return ownModels[KerasResult](ctx, cfg, "keras")
}

// TorchResult is a KerasResult for a PyTorch model.
type TorchResult struct {
	Model          string  `json:"model"`
	Output         string  `json:"output"`
	TidemillAUC    float64 `json:"auc"`
	TorchAUC       float64 `json:"torch_auc"`
	TorchBatchSize int     `json:"torch_batch"` // the batch size that gave TorchAUC
}

// TorchModels is KerasModels for the models of peers/torch_models.py. The interpreter must have tidemill[torch] installed.
func TorchModels(ctx context.Context, cfg QualityConfig) ([]TorchResult, error) {
	return ownModels[TorchResult](ctx, cfg, "torch")
}

// ownModels runs the script of a framework, which is named as the Python package's module and extra for it.
func ownModels[Result any](ctx context.Context, cfg QualityConfig, framework string) ([]Result, error) {
	data := filepath.Join(cfg.Data, "ml-100k-events.csv")
	if _, err := os.Stat(data); err != nil || cfg.File != "" {
		return nil, tidemill.Invalid("the protocol %s trains on MovieLens", "name a folder with --data that has ml-100k-events.csv, and no FILE", framework)
	}
	python := cmp.Or(cfg.Python, "python3")
	if err := checkExporter(ctx, python, framework); err != nil {
		return nil, err
	}
	if err := peers.Unpack(cfg.Dir); err != nil {
		return nil, err
	}
	args := []string{filepath.Join(cfg.Dir, framework+"_models.py"), "--program", cfg.Binary, "--data", data, "--out", cfg.Dir, "--seeds"}
	for i := range uint64(max(1, cfg.Seeds)) {
		args = append(args, strconv.FormatUint(cfg.Seed+i, 10))
	}
	var results []Result
	err := runAndDecodeJSON(ctx, &results, python, args...)
	return results, err
}

// checkExporter returns an error if a Python interpreter cannot export a framework's models.
func checkExporter(ctx context.Context, python, framework string) error {
	if out, err := exec.CommandContext(ctx, python, "-c", "import tidemill."+framework).CombinedOutput(); err != nil {
		return tidemill.Invalid("%s cannot import tidemill.%s: %s", "run pip install './python["+framework+"]', or name another interpreter with --python",
			python, framework, cmp.Or(peerenv.LastLine(string(out)), err.Error()))
	}
	return nil
}
