package control

import (
	"cmp"
	"context"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/job/autospec"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/model/graphfile"
	"github.com/tidemill/tidemill/internal/model/progress"
)

// applyGraphSettings adds the settings that follow from the job's graph file: the features, the labels, the minimum batch size, which
// features share embedding ids, which embedding tables are frozen (not trained), the loss and the optimizer.
func (j *inferredJob) applyGraphSettings(ctx context.Context) error {
	s := j.doc.Spec
	if s.Architecture.Kind != tidemill.Graph {
		return nil
	}
	f, _, err := j.svc.readUploadedGraph(ctx, j.doc)
	if err != nil {
		return err
	}
	isSoft := false
	if f.TakesProbabilities() && autospec.NeedsLabelInference(j.doc) {
		if isSoft, err = j.labelsAreProbabilities(ctx); err != nil {
			return err
		}
	}
	schema := feature.SchemaWithComputedColumns(s, windowed.ExtendSchema(s, j.info.Schema))
	err = j.doc.Amend(func(s *tidemill.Spec) error {
		if isSoft {
			s.Label.Type = tidemill.Regression
		}
		notes, err := f.CompleteJob(s, schema)
		j.notes = append(j.notes, notes...)
		j.useModelTraining(s, f.Manifest.Optimizer)
		return err
	})
	if s = j.doc.Spec; s.Architecture.UnknownLoss != "" && s.Gate.Mode != tidemill.GateOff {
		j.addUserNote(progress.UnknownLossAdvice(s))
	}
	return j.doc.ErrorAt("architecture.file", err)
}

// labelsAreProbabilities reports whether a sample of the labels lies from 0 to 1, and has fractions.
func (j *inferredJob) labelsAreProbabilities(ctx context.Context) (bool, error) {
	numeric := *j.doc.Spec
	numeric.Label.Type = tidemill.Regression
	reader, err := feature.NewLabelReader(&numeric, j.info.Schema)
	if err != nil {
		return false, nil //nolint:nilerr // the labels are no numbers, or a later check reports the error
	}
	hasFraction, hasOther := false, false
	err = j.sampleEachPartition(ctx, coverageRows, func(rows arrow.RecordBatch) {
		labels, _, _ := reader.Read(rows)
		for _, y := range labels {
			hasFraction, hasOther = hasFraction || y > 0 && y < 1, hasOther || y < 0 || y > 1
		}
	})
	return hasFraction && !hasOther, err
}

// useModelTraining adds the optimizer of a graph file to s, where the job file has no settings of its own. model may be nil.
func (j *inferredJob) useModelTraining(s *tidemill.Spec, model *graphfile.Optimizer) {
	if model == nil {
		return
	}
	if s.Optimizer.Dense.Kind == "" && !j.doc.Says("optimizer.clip_norm") {
		s.Optimizer.ClipNorm = cmp.Or(s.Optimizer.ClipNorm, model.ClipNorm)
	}
	spec.UseModelTraining(s, spec.ModelTraining{Dense: model.Dense, Tables: model.Tables, Batch: model.Batch})
}
