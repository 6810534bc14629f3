package jobs

import (
	"context"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/windowed"
)

// applyGraphSettings adds the settings that follow from the job's graph file: the features, the labels, the minimum batch size, which
// features share embedding ids, and which embedding tables are frozen (not trained).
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
		return err
	})
	return j.doc.ErrorAt("architecture.file", err)
}
