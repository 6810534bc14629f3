package trainer

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/trainer/core"
)

// step applies one event to the core and carries out its effects.
func (r *jobRunner) step(ctx context.Context, ev *core.Event) {
	if ev.Kind == core.Written {
		if w := r.written[ev.Number]; w != nil {
			w[ev.Member] = *ev.Written
		}
	}
	if ev.Kind == core.Marked {
		if at, ok := r.began[ev.Number]; ok {
			r.stall[ev.Number] = time.Since(at)
		}
	}
	if ev.Kind == core.ReportIn && ev.Report.Fault != "" {
		r.log.Error("training failed", "partition", ev.Report.Partition, "err", ev.Report.Fault)
	}
	switch ev.Kind {
	// these events are periodic, so they do not count as activity
	case core.Loaded, core.Due, core.Members, core.DeltaDue, core.DeltaFrozen, core.DeltaTaken, core.DeltaMissed:
	default:
		r.activity.increment()
	}
	owners, origins := r.core.Assignment().Shards, len(r.core.Assignment().Origins)
	effects := r.core.Step(ev)
	if slices.ContainsFunc(effects, func(e core.Effect) bool { return e.Kind == core.AppendFence }) {
		r.cause = rewindCause(ev, owners)
		// The core adds partitions at the next quiet point, so any event may be the one that rewinds for them. Lead loads the record.
		if ev.Kind != core.Lead && len(r.core.Assignment().Origins) > origins {
			r.cause = "the topic has gained partitions, which are merged from here on"
		}
	}
	if f := r.t.cfg.Record; f != nil {
		f(r.job, r.core.Config(), ev, effects)
	}
	if slices.ContainsFunc(effects, func(e core.Effect) bool { return e.Kind == core.Sequence || e.Kind == core.Grant }) {
		r.shareLaneOffsetMapping()
	}
	if trained := r.core.Trained(); trained != nil {
		r.sequenced.Drop(trained)
	}
	for _, e := range effects {
		switch e.Kind {
		case core.Sequence:
			r.startSequencer(ctx, &e)
		case core.AppendFence:
			gen := r.core.Assignment().Generation
			r.enqueueStoreOp(ctx, func(ctx context.Context) { r.appendFenceRecord(ctx, gen) })
		case core.WriteAssignment:
			a, why := e.Assignment, r.cause
			r.enqueueStoreOp(ctx, func(ctx context.Context) { r.writeAssignment(ctx, a, why) })
		case core.Grant:
			a := r.core.Assignment()
			if a.Unconverted && e.Run.Count > 0 {
				r.withholdGrant()
				continue
			}
			r.t.sendGrant(e.Member, wire.Grant{
				Job: r.job, Generation: a.Generation, Partition: e.Partition,
				Epoch: a.Partitions[e.Partition].Epoch, Routes: a.Routes(), Run: e.Run, Next: e.Next, Order: e.Order, Floor: e.Floor,
				Pack: r.rowReaderForGrant(&e, len(a.Lanes)),
			})
		case core.CopyShard, core.SettleShard:
			go r.requestShardCopy(ctx, e, r.core.Assignment())
		case core.TakeSnapshot:
			// Only one snapshot is taken at a time, so any remaining entries belong to failed snapshots.
			clear(r.began)
			clear(r.stall)
			clear(r.written)
			r.began[e.Number] = time.Now()
			r.written[e.Number] = map[string]wire.Written{}
			asg := r.core.Assignment()
			r.t.mu.Lock()
			members := r.asg.Members
			r.t.mu.Unlock()
			settled := r.dead.appendedCut()
			for _, id := range e.PS {
				go r.requestSnapshotPart(ctx, members[id], &wire.SnapshotRequest{
					Job: r.job, Generation: asg.Generation, Routes: asg.Routes(), Number: e.Number, Round: e.Round, Cut: e.Cut.Clone(), Base: e.Base,
					Settled: settled,
				})
			}
		case core.TakeDelta:
			r.fetchAndForwardDelta(ctx, e)
		case core.Commit:
			m, bad := r.buildManifest(&e)
			took, stall := time.Since(r.began[e.Number]), r.stall[e.Number]
			delete(r.written, e.Number)
			delete(r.began, e.Number)
			delete(r.stall, e.Number)
			r.enqueueStoreOp(ctx, func(ctx context.Context) {
				if !r.rewindIfNewClasses(ctx, m, bad) {
					r.commitSnapshot(ctx, m, e.Order, took, stall)
				}
			})
		case core.Depose:
		}
	}
}

// shareLaneOffsetMapping lets other goroutines convert the cuts that parameter servers report.
func (r *jobRunner) shareLaneOffsetMapping() {
	if a := r.core.Assignment(); len(a.Lanes) > 0 {
		offsets := r.core.Offsets()
		r.t.mu.Lock()
		r.offsets, r.offsetsOf = offsets, a.Generation
		r.t.mu.Unlock()
	}
}

func (r *jobRunner) enqueueStoreOp(ctx context.Context, f func(context.Context)) {
	select {
	case r.stores <- f:
	case <-ctx.Done():
	}
}

// appendFenceRecord appends a fence record to the snapshot chain, so that no earlier commit can still succeed. It then reports to
// the core the snapshot to rewind to. A permanent error fails the job.
func (r *jobRunner) appendFenceRecord(ctx context.Context, generation uint64) {
	for wait := (retry.Backoff{First: 20 * time.Millisecond, Most: 2 * time.Second}); ; {
		err := r.tryAppendFenceRecord(ctx, generation)
		switch {
		case err == nil || ctx.Err() != nil:
			return
		case errors.Is(err, tidemill.ErrExists): // the record number is taken, so read the chain again
		case wire.IsTransient(err):
			r.log.Warn("will try again", "what", "rewind the job", "err", err)
			wait.Wait(ctx)
		default:
			r.log.Error("cannot rewind the job", "err", err)
			r.postEventFromStoreQueue(core.Event{Kind: core.Stop, Final: tidemill.JobFailed, Reason: err.Error() + "; " + recoveryAdvice(ctx, r.t.cfg.Bucket, r.job)})
			return
		}
	}
}

// tryAppendFenceRecord makes one attempt to append a fence record; see jobRunner.appendFenceRecord. If it returns nil, it has replied to the core.
func (r *jobRunner) tryAppendFenceRecord(ctx context.Context, generation uint64) error {
	var last int64
	var m, top *snapshot.Manifest
	err := r.retry(ctx, "read the snapshot chain", func() (err error) {
		if last, m, err = snapshot.LatestRecordNumber(ctx, r.chain); err != nil || last == 0 {
			return err
		}
		top, err = snapshot.ReadManifest(ctx, r.chain, last)
		return err
	})
	if errors.Is(err, tidemill.ErrInvalid) && ctx.Err() == nil { // a newer release wrote the chain
		r.t.markJobUnsupported(r.job, err)
		r.postEventFromStoreQueue(core.Event{Kind: core.NotAssigned, Reason: leftAlone})
		return nil
	}
	if err != nil {
		return err
	}
	since := snapshot.FirstFenceAfter(m)
	if m != nil && m.Lineage != r.line { // the snapshot belongs to an earlier job with the same name
		if m, err = r.lastOwnSnapshot(ctx); err != nil {
			return err
		}
	}
	if top != nil {
		generation = max(generation, top.Generation)
		if top.Fence != nil {
			generation = max(generation, top.Fence.Generation)
		}
	}
	if err := r.syncClassesWithSnapshot(ctx, m, snapshot.PartBlobNaming{Job: r.job, Number: last + 1, Generation: generation}); err != nil {
		return err
	}
	f := &snapshot.Manifest{
		Format: snapshot.Format, Job: r.job, Number: last + 1, Generation: generation, Created: time.Now().UTC(),
		Fence: &snapshot.FenceRecord{Generation: generation + 1, Holder: r.t.cfg.Member.ID, Since: since},
	}
	if err := r.retry(ctx, "append a fence record", func() error { return snapshot.CommitManifest(ctx, r.chain, f) }); err != nil {
		return err
	}
	from := tidemill.Assignment{Generation: generation, Cut: r.initialCut()}
	if r.spec.Label.MaxClasses > 0 {
		from.Spec = *r.model.Load().Spec
	}
	r.setParentSnapshot(m)
	if m != nil {
		r.origin = m.Ancestor
		from.Snapshot, from.Cut, from.Lanes, from.Round, from.Examples = m.Number, m.Cut, m.Lanes, m.Round, m.Examples
		r.offer.enqueueSnapshot(m)
		r.dead.enqueueBadRows(m)
		if mayHaveNewClassDeadLetters(m) {
			trySignal(r.rewound)
		}
	}
	if f := r.t.cfg.Events.Rewound; f != nil {
		f(r.job, generation+1)
	}
	ev := core.Event{Kind: core.Recovered, Number: last + 2, Assignment: from}
	if m != nil {
		ev.Bad, ev.Read = m.Bad(), m.Read()
	}
	r.postEventFromStoreQueue(ev)
	return nil
}

// sourceOfPartition returns the log that one of the job's partitions reads.
func (r *jobRunner) sourceOfPartition(partition int) tidemill.Origin {
	r.t.mu.Lock()
	defer r.t.mu.Unlock()
	return r.asg.Origin(partition)
}

// initialCut is the cut at which the job began.
func (r *jobRunner) initialCut() tidemill.Cut { return tidemill.Cut(r.spec.Stream.Offsets).Clone() }

// writeAssignment writes the job's record by compare-and-set. why is the cause of the current generation, for the job's events.
func (r *jobRunner) writeAssignment(ctx context.Context, a tidemill.Assignment, why string) {
	a.Members = map[string]tidemill.Member{}
	for _, owners := range [][]tidemill.Owner{a.Partitions, a.Shards} {
		for _, o := range owners {
			if m, ok := r.t.members.get(o.Member); ok {
				a.Members[o.Member] = m
			}
		}
	}
	value, err := json.Marshal(&a)
	if err == nil {
		err = r.retry(ctx, "write the assignment", func() error {
			rev, err := r.t.cfg.Records.Update(ctx, wire.JobPrefix+r.job, value, r.wrote.Load())
			if err == nil {
				r.wrote.Store(rev)
			}
			return err
		})
	}
	if errors.Is(err, tidemill.ErrConflict) {
		// An earlier attempt may have succeeded although its response was lost.
		if e, gerr := r.t.cfg.Records.Get(ctx, wire.JobPrefix+r.job); gerr == nil && string(e.Value) == string(value) {
			r.wrote.Store(e.Revision)
			err = nil
		}
	}
	if err != nil {
		if ctx.Err() == nil {
			r.log.Warn("the assignment could not be written", "err", err)
			r.postEventFromStoreQueue(core.Event{Kind: core.NotAssigned})
		}
		return
	}
	r.t.mu.Lock()
	was := r.asg
	r.asg, r.asgRevision = a, r.wrote.Load()
	r.t.wakeWaiters()
	r.t.mu.Unlock()
	r.postEventFromStoreQueue(core.Event{Kind: core.Assigned, Assignment: a})
	r.logRecordChanges(ctx, &was, &a, why)
}
