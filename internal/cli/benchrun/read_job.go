package benchrun

import (
	"github.com/tidemill/tidemill/bench"
	"github.com/tidemill/tidemill/internal/cli/input"
	"github.com/tidemill/tidemill/internal/cli/jobfile"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/model/upload"
)

// ReadJob reads a job's file, and the model files of its score columns.
func ReadJob(cfg *bench.TrainConfig, file string) (err error) {
	if cfg.Job, err = input.ReadFileWithLimit(file, "a job file", upload.MaxJobBytes); err != nil {
		return err
	}
	doc, err := spec.Parse(cfg.Job, file)
	if err != nil {
		return err
	}
	files, err := jobfile.ReadReferencedModelFiles(doc, file)
	cfg.Models = map[string][]byte{}
	for _, f := range files {
		cfg.Models[f.Name] = f.Data
	}
	return err
}
