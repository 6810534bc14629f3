package trainer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/progress"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/order"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/trainer/core"
)

// requestSnapshotPart requests one parameter server's part of a snapshot. No rows beyond the cut are granted until all servers
// have captured it, so a repeated request gives the same state.
func (r *jobRunner) requestSnapshotPart(ctx context.Context, m tidemill.Member, req *wire.SnapshotRequest) {
	ps, err := r.t.cfg.PS(ctx, m)
	var w wire.Written
	began := time.Now()
	for wait := (retry.Backoff{First: 20 * time.Millisecond, Most: time.Second}); err == nil; {
		w, err = ps.Snapshot(ctx, req, func() { r.postEvent(ctx.Done(), core.Event{Kind: core.Marked, Number: req.Number, Member: m.ID}) })
		if err == nil || !errors.Is(err, tidemill.ErrUnavailable) && !errors.Is(err, tidemill.ErrNotReady) {
			break
		}
		if _, alive := r.t.members.get(m.ID); !alive {
			break // the server is dead, and the next generation reassigns its shards
		}
		if time.Since(began) > stallAfter && ctx.Err() == nil {
			r.failures.recordAttempt(stepSnapshot, err)
			r.log.Warn("will try again", "what", stepSnapshot, "ps", m.ID, "err", err)
		}
		err = nil
		if !wait.Wait(ctx) {
			return
		}
	}
	if ctx.Err() != nil {
		return
	}
	if err != nil {
		if _, alive := r.t.members.get(m.ID); alive && !errors.Is(err, tidemill.ErrFenced) { // otherwise the job is rewinding anyway
			r.failures.recordAttempt(stepSnapshot, err)
		}
		r.log.Warn("snapshot failed", "number", req.Number, "ps", m.ID, "err", err)
		// Pause, so that a full disk is not retried in a tight loop.
		retry.Sleep(ctx, time.Second)
		r.postEvent(ctx.Done(), core.Event{Kind: core.Lost, Number: req.Number, Member: m.ID})
		return
	}
	if w.Home != nil && r.spec.Time.Column != "" && r.spec.Train.Lanes == 0 && r.spec.Train.End == nil {
		brief, cancel := context.WithTimeout(ctx, time.Second)
		_, _, _ = r.cachedTopicInfo(brief) // refresh the partitions' end offsets for the watermark; after a failure, the cached ones are used
		cancel()
	}
	r.postEvent(ctx.Done(), core.Event{Kind: core.Written, Number: req.Number, Member: m.ID, Written: &w})
}

// buildManifest builds a snapshot's manifest from the parts that the servers wrote. It also returns all bad rows, since the
// manifest may list only some of them.
func (r *jobRunner) buildManifest(e *core.Effect) (*snapshot.Manifest, []snapshot.BadRow) {
	a, compiled := r.core.Assignment(), r.model.Load()
	m := &snapshot.Manifest{
		Job: r.job, Model: r.spec.Model, Lineage: a.Lineage, Number: e.Number, Generation: a.Generation, Ancestor: r.origin,
		StreamTopic: r.spec.Stream.Topic, StreamIdentity: a.Identity, Origins: slices.Clone(a.Origins), Cut: e.Offsets.Clone(), Round: e.Round,
		Lanes:    e.Cut[:len(a.Lanes)].Clone(),
		SpecHash: compiled.Spec.Hash(), Spec: *compiled.Spec, Profile: core.ProfileOf(&a, cmp.Or(r.lastView.pool.gpuProfileOf(a.Partitions), compiled.Engine.Profile())), Schema: a.Schema,
		Layout: compiled.Layout, Metrics: map[string]float64{}, Created: time.Now().UTC(),
	}
	for _, run := range e.Schedule {
		s := snapshot.Run{Round: run.Round, Rounds: run.Count}
		for _, p := range run.Parts {
			s.Steps = append(s.Steps, snapshot.Step{Partition: p.Partition, First: p.First, Next: p.First + run.Count*p.Step, Rows: p.Step})
		}
		m.Schedule = append(m.Schedule, s)
	}
	var home *wire.Home
	for _, w := range r.written[e.Number] {
		m.Parts = append(m.Parts, w.Part)
		m.Examples = w.Examples
		if w.Home != nil {
			home = w.Home
		}
	}
	slices.SortFunc(m.Parts, func(a, b snapshot.Part) int {
		if len(a.Shards) == 0 || len(b.Shards) == 0 {
			return len(b.Shards) - len(a.Shards)
		}
		return a.Shards[0] - b.Shards[0]
	})
	m.Digest = snapshot.DigestOfParts(m.Parts)
	if home == nil {
		return m, nil
	}
	m.BadRows, m.BadCounts = home.Bad, home.BadCounts
	if len(m.BadRows) > maxDead { // truncate the manifest's list of bad rows; a parameter server keeps the full list
		m.BadRows = m.BadRows[:maxDead]
	}
	m.WatermarkMS = r.watermark(&a, home.EventMax, e.Offsets)
	if s, err := progress.Load(home.Progress); err == nil {
		s.UseLossOf(compiled.Spec)
		rep := s.Total()
		m.Metrics = map[string]float64{
			"loss": rep.Loss, "prior_loss": rep.PriorLoss, "auc": rep.AUC, "accuracy": rep.Accuracy,
			"no_change_accuracy": rep.NoChangeAccuracy, "normalized_entropy": rep.NE, "bad_rows": float64(m.Bad()),
		}
		m.SetBaselinePrediction(s.Prior(compiled.Engine.Outputs()), s.Weight())
		r.warnIfNotLearning(s, m.BadCounts)
	}
	return m, home.Bad
}

// watermark returns an event time such that all earlier events lie before the given cut, or 0 if it is unknown. The
// slice holds the newest trained event time of each partition, or of each lane (a share of the merged partitions).
func (r *jobRunner) watermark(a *tidemill.Assignment, newest []int64, cut tidemill.Cut) (at int64) {
	// the partitions are merged in time order, so the newest event time of any lane determines the watermark
	if lanes := min(len(a.Lanes), len(newest)); lanes > 0 {
		return max(0, slices.Max(newest[:lanes])-r.spec.Time.MaxOutOfOrder.Milliseconds())
	}
	var end tidemill.Cut
	if known := r.infoCache.end.Load(); known != nil && r.spec.Train.End == nil {
		end = *known
	}
	first, idle := true, int64(0)
	for p, t := range newest {
		// Replayed rows are always late, so they do not hold the watermark back.
		o := a.Origin(p)
		if p >= len(cut) || cut[p] == o.First || o.Topic != r.spec.Stream.Topic {
			continue
		}
		// A partition that is trained to its end does not hold the watermark back either.
		t -= r.spec.Time.MaxOutOfOrder.Milliseconds()
		if o.Partition < len(end) && cut[p] >= end[o.Partition] {
			idle = max(idle, t)
		} else if first || t < at {
			at, first = max(0, t), false
		}
	}
	if first {
		return idle
	}
	return at
}

// setParentSnapshot records m as the parent of the next snapshot. m is nil if there is no snapshot yet.
func (r *jobRunner) setParentSnapshot(m *snapshot.Manifest) {
	var number int64
	var summary *wire.SnapshotSummary
	r.parentCut, r.waitingLabels = nil, nil
	if m != nil {
		number, summary = m.Number, wire.SummarizeManifest(m)
		r.parentCut, r.waitingLabels = m.Cut, m.WaitingLabels
	}
	r.parent.Store(number)
	size := snapshotTableSizesOf(m)
	r.t.mu.Lock()
	r.summary, r.size = summary, size
	r.t.mu.Unlock()
}

func (r *jobRunner) commitSnapshot(ctx context.Context, m *snapshot.Manifest, span order.Span, took, stall time.Duration) {
	m.Format, m.Parent = snapshot.Format, r.parent.Load()
	err := r.retry(ctx, "commit a snapshot", func() error {
		// The order of the rows serves to rebuild a version from the topic. That is possible only at staleness 0, so
		// the order is not stored otherwise.
		if span.Rows > 0 && m.Order == nil && r.spec.Train.Staleness == 0 {
			if err := snapshot.WriteRowOrder(ctx, r.t.cfg.Bucket, m, span); err != nil {
				return err
			}
		}
		return snapshot.CommitManifest(ctx, r.chain, m)
	})
	if errors.Is(err, tidemill.ErrExists) {
		// An earlier attempt may have succeeded although its response was lost.
		var was *snapshot.Manifest
		rerr := retry.DoRead(ctx, r.log, "read a snapshot back", func() (err error) {
			was, err = snapshot.ReadManifest(ctx, r.chain, m.Number)
			return err
		})
		if rerr == nil && was.Fence == nil && was.Generation == m.Generation {
			err = nil
		} else {
			r.postEventFromStoreQueue(core.Event{Kind: core.Beaten, Number: m.Number})
			return
		}
	}
	if err != nil {
		if ctx.Err() == nil {
			r.log.Error("cannot commit a snapshot", "number", m.Number, "err", err)
			reason := fmt.Sprintf("snapshot %d: %v", m.Number, err)
			if errors.Is(err, tidemill.ErrCorrupt) {
				reason += "; " + recoveryAdvice(ctx, r.t.cfg.Bucket, r.job)
			}
			if !wire.IsTransient(err) { // the record is invalid, or the chain is damaged
				r.postEventFromStoreQueue(core.Event{Kind: core.Stop, Final: tidemill.JobFailed, Reason: reason})
				return
			}
			r.postEventFromStoreQueue(core.Event{Kind: core.Lost, Number: m.Number})
		}
		return
	}
	r.failures.recordAttempt(stepSnapshot, nil)
	r.setParentSnapshot(m)
	r.log.Info("snapshot is committed", "number", m.Number, "examples", m.Examples, "took", took.Round(time.Millisecond), "stood_still", stall.Round(time.Millisecond))
	if f := r.t.cfg.Events.Committed; f != nil {
		f(r.job, m.Number, m.Cut, m.Examples, took, stall)
	}
	r.offer.enqueueSnapshot(m)
	r.dead.enqueueBadRows(m)
	r.t.mu.Lock()
	r.t.wakeWaiters()
	r.t.mu.Unlock()
	r.postEventFromStoreQueue(core.Event{Kind: core.Committed, Number: m.Number, Bad: m.Bad(), Read: m.Read(), Reason: r.dead.tooManyBadRowsMessage(m), NoExamples: nothingTrainedReason(&r.spec, m)})
}

// nothingTrainedReason returns the reason for which a job fails if m is its last snapshot: it has trained on no row. Otherwise it returns "".
func nothingTrainedReason(s *tidemill.Spec, m *snapshot.Manifest) string {
	if m.Examples > 0 || m.Ancestor != nil {
		return ""
	}
	return progress.ExplainNoUsableRows(s, m.BadCounts)
}
