package jobs

import (
	"cmp"
	"context"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/model/graphfile"
	"github.com/tidemill/tidemill/internal/model/progress"
)

// applyGraphSettings adds the settings that follow from the job's graph file: the features, the labels, the minimum batch size, which
// features share embedding ids, which embedding tables are frozen (not trained), the loss and the optimizer.
func (j *pendingJob) applyGraphSettings(ctx context.Context) error {
	s := j.doc.Spec
	if s.Architecture.Kind != tidemill.Graph {
		return nil
	}
	f, _, err := j.svc.readUploadedGraph(ctx, j.doc)
	if err != nil {
		return err
	}
	schema := feature.SchemaWithComputedColumns(s, windowed.ExtendSchema(s, j.info.Schema))
	err = j.doc.Amend(func(s *tidemill.Spec) error {
		notes, err := f.CompleteJob(s, schema)
		j.out.Notes = append(j.out.Notes, notes...)
		j.useCompiledOptimizer(s, f.Manifest.Optimizer)
		return err
	})
	if s = j.doc.Spec; s.Architecture.UnknownLoss != "" && s.Gate.Mode != tidemill.GateOff {
		j.addUserNote(progress.UnknownLossAdvice(s))
	}
	return j.doc.ErrorAt("architecture.file", err)
}

// useCompiledOptimizer adds the optimizer of a graph file to s, where the job file has no settings of its own. compiled may be nil.
func (j *pendingJob) useCompiledOptimizer(s *tidemill.Spec, compiled *graphfile.Optimizer) {
	if compiled == nil || s.Optimizer.Dense.Kind != "" {
		return
	}
	spec.UseCompiledOptimizer(s, compiled.Dense)
	if !j.doc.Says("optimizer.clip_norm") {
		s.Optimizer.ClipNorm = cmp.Or(s.Optimizer.ClipNorm, compiled.ClipNorm)
	}
}
