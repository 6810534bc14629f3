package control

import (
	"context"
	"fmt"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/merged"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/stream/order"
)

// defaultLanes is the default of train.lanes, the number of parts of a job that workers can train in parallel. A topic
// with fewer partitions gets one lane per partition. The default does not depend on the cluster, so that one node and
// many compute bit-identical models.
const defaultLanes = 8

// setLanes sets train.lanes, the number of parts of the job that workers can train in parallel. It also chooses the
// time column by which the topic's partitions are merged into one log.
func (j *placedJob) setLanes(ctx context.Context) (err error) {
	s, t := j.doc.Spec, &j.doc.Spec.Train
	// No check can show that future rows keep each key in one partition, so a job file cannot ask for state per partition.
	if !merged.UsesTimeOrder(s) && windowed.KeepsStatePerKey(s) && j.doc.Says("train.order") {
		t.Order = tidemill.OrderTime
		j.addUserNote("train.order: off has no effect, because windows and dedup need the rows of all partitions in time order")
	}
	t.OrderBy, t.Backlog = "", nil
	if !merged.UsesTimeOrder(s) {
		return nil
	}
	switch {
	case t.Lanes > 0:
	case s.Architecture.Kind == tidemill.Auto, windowed.NeedsOneLane(s), s.Optimizer.ClipNorm > 0:
		// Architecture auto learns row by row within a batch. Gradient clipping uses the norm of a single push.
		t.Lanes = 1
	default:
		t.Lanes = min(j.info.Partitions, defaultLanes)
		if t.Round > 0 && t.MinBatch > 0 {
			t.Lanes = min(t.Lanes, max(1, t.Round/t.MinBatch))
		}
	}
	j.widenRoundsOfManyLanes()
	if t.Round > 0 && t.Round < t.Lanes*t.MinBatch {
		return &tidemill.InputError{
			Place:  j.doc.Place("train.round"),
			What:   fmt.Sprintf("train.round is %d, and the graph needs %d rows in each of %d lanes (train.min_batch)", t.Round, t.MinBatch, t.Lanes),
			Remedy: fmt.Sprintf("raise train.round to %d, or use fewer lanes", t.Lanes*t.MinBatch),
		}
	}
	switch share := (t.Round + t.Lanes - 1) / t.Lanes; {
	case share > t.Batch && j.doc.Says("train.batch"):
		return &tidemill.InputError{
			Place:  j.doc.Place("train.round"),
			What:   fmt.Sprintf("train.round is %d, and %d lanes with a train.batch of %d hold only %d rows", t.Round, t.Lanes, t.Batch, t.Lanes*t.Batch),
			Remedy: "raise train.lanes or train.batch, or leave train.batch out",
		}
	case share > t.Batch, share > 0 && t.Lanes == 1:
		t.Batch = share
	}
	if round := int(order.MaxRoundSize(t)); t.FirstBatch > max(round, t.Batch) && j.doc.Says("train.first_batch") {
		return &tidemill.InputError{
			Place:  j.doc.Place("train.first_batch"),
			What:   fmt.Sprintf("train.first_batch must be 1 to train.round, which is %d, not %d", round, t.FirstBatch),
			Remedy: "lower it, or raise train.round",
		}
	}
	t.FirstBatch = min(t.FirstBatch, int(order.MaxRoundSize(t)))
	if !order.NeedsMergedLog(t, j.info.Partitions) {
		t.OrderBy = s.Time.Column // the order column is needed if partitions are added later
		return nil
	}
	if t.OrderBy, err = merged.Column(ctx, s, j.topic, j.info); err == nil && t.OrderBy == "" && s.Time.Column != "" {
		j.addUserNote(fmt.Sprintf("the times in column %q do not rise within the topic's partitions, so rows are trained in the order in which they were written", s.Time.Column))
	}
	return err
}

// recordInitialBacklog records the rows that are already in the topic when a job with a merged log starts.
func (j *placedJob) recordInitialBacklog() {
	t := &j.doc.Spec.Train
	if !order.NeedsMergedLog(t, j.info.Partitions) {
		return
	}
	t.Backlog = j.info.Next.Clone()
	for p, end := range t.End[:min(len(t.End), len(t.Backlog))] {
		t.Backlog[p] = min(t.Backlog[p], end)
	}
}
