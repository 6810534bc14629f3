package control

import (
	"context"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/model/graphfile"
	"github.com/tidemill/tidemill/internal/model/warmstart"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// This file starts a job from the trained weights in its graph file.

// trainedGraph holds the state that a submission needs if its graph file has trained weights. Otherwise it is the zero
// value.
type trainedGraph struct {
	file      *graphfile.File       // the decoded graph file
	warmStart *warmstart.GraphStart // writes the job's first snapshot from the file; nil if the job starts from an existing snapshot
}

// planTrainedGraphStart checks that the job can start from the trained weights in its graph file, if there are any.
func (j *checkedJob) planTrainedGraphStart(m *model.Model) error {
	if j.graph == nil {
		return nil
	}
	s := j.doc.Spec
	f, err := graphfile.Decode(j.graph, s.Architecture.File)
	if err != nil || (!f.Manifest.Trained && !f.Manifest.HasRows()) {
		return err
	}
	j.trained.file = f
	switch {
	case j.origin != nil:
		j.addUserNote("the job starts from the snapshot's state. The graph file's trained weights are used only for dense parameters that the snapshot lacks, " +
			"and its trained rows are not used. To start from the file, leave --from out")
		return nil
	case j.offline && f.Manifest.HasRows():
		return j.doc.ErrorAt("architecture.file", tidemill.Invalid("a backtest cannot start from the trained embeddings in the graph file",
			"submit the job and use tidemill evaluate, or backtest an export of the untrained model"))
	}
	if j.trained.warmStart, err = warmstart.NewGraphStart(f, m); err != nil {
		return j.doc.ErrorAt("architecture.file", err)
	}
	j.notes = append(j.notes, j.trained.warmStart.Notes...)
	return nil
}

// coverageRows is the size of the sample in which noteStoredRowCoverage counts values.
const coverageRows = 5000

// noteStoredRowCoverage says what share of the topic's values finds one of the graph file's embedding rows.
func (j *placedJob) noteStoredRowCoverage(ctx context.Context) ([]string, error) {
	if j.trained.warmStart == nil || !j.trained.file.Manifest.HasRows() {
		return nil, nil
	}
	plan, windows, err := model.CompileFeaturesAndWindows(j.doc.Spec, j.info.Schema)
	if err != nil {
		return nil, err
	}
	coverage := j.trained.warmStart.NewCoverage(plan)
	err = j.sampleEachPartition(ctx, coverageRows, func(rows arrow.RecordBatch) {
		if windows == nil {
			coverage.Add(rows)
			return
		}
		rows.Retain()
		if b, err := windows.Follow(windows.Pages(), tidemill.Batch{Rows: rows}); err == nil { // each batch begins with empty histories
			coverage.Add(b.Rows)
			b.Rows.Release()
		}
	})
	return coverage.Notes(), err
}

// warnOfRowsSeenBeforeExport warns that an exported model may already have been trained on the topic's rows. It is silent if the job
// file says where in the topic to start.
func (j *placedJob) warnOfRowsSeenBeforeExport() string {
	s := j.doc.Spec
	saysStart := j.offsets || j.doc.Says("stream.from") || s.Stream.FromEventTime != ""
	hasBacklog := j.info.Next.Rows() > tidemill.Cut(s.Stream.Offsets).Rows()
	if j.trained.warmStart != nil && j.trained.file.Manifest.Trained && hasBacklog && !saysStart {
		return "the model is already trained, and the job reads the topic from its first row. Rows on which it was trained are not unseen, " +
			"so their losses are too low. To start after them, set stream.from_event_time, or stream.from: latest"
	}
	return ""
}

// storeGraphWithoutRows stores a copy of the graph file without its trained embedding rows, and makes the job refer to that copy.
// Workers, servers and scorers therefore never load the rows from the file.
func (j *placedJob) storeGraphWithoutRows(ctx context.Context) (err error) {
	if f := j.trained.file; f == nil || !f.Manifest.HasRows() {
		return nil
	}
	if j.graph, err = j.trained.file.EncodeWithoutRows(); err != nil {
		return err
	}
	sum, err := snapshot.WriteGraph(ctx, j.svc.cfg.Bucket, j.graph)
	if err != nil {
		return err
	}
	j.svc.uploads.Note(sum)
	j.doc.Spec.Architecture.Graph = sum // changed in place, so that a warm start that already holds a pointer to this spec uses the copy too
	j.a.Spec.Architecture.Graph = sum
	return nil
}

// writeTrainedGraphSnapshot writes the first snapshot of a job that starts from the trained weights in its graph file.
func (j *placedJob) writeTrainedGraphSnapshot(ctx context.Context) error {
	m, err := model.CompileWithOptions(&j.a.Spec, j.info.Schema, engine.Options{Graph: j.graph})
	if err != nil {
		return err
	}
	defer m.Close()
	_, err = j.svc.commitFirstSnapshot(ctx, &j.a, func(name snapshot.PartBlobNaming) (*snapshot.Manifest, error) {
		first, err := j.trained.warmStart.Write(ctx, j.svc.cfg.Bucket, m, name)
		if err == nil {
			first.StreamTopic, first.StreamIdentity = j.a.Spec.Stream.Topic, j.a.Identity
		}
		return first, err
	})
	return err
}
