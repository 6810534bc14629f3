package modeltest

import (
	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/model/warmstart"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
)

// WarmStart takes a snapshot, and returns a job that goes on from it with the same spec but other former meanings. It fails the test if
// the warm start is refused, drops anything, or needs earlier rows for its windows. It can be called only once.
func (p *MemoryTrainer) WarmStart(former tidemill.Former) *MemoryTrainer {
	p.tb.Helper()
	ctx, cut := p.tb.Context(), tidemill.Cut{p.worker.Added()}
	written, err := p.server.Snapshot(ctx, &wire.SnapshotRequest{
		Job: p.assigned.Job, Generation: p.assigned.Generation, Number: 1, Round: p.rounds, Cut: cut, Routes: p.assigned.Routes(),
	}, func() {})
	p.must(err)

	next := &MemoryTrainer{tb: p.tb, bucket: p.bucket, assigned: p.assigned, rounds: p.rounds}
	a := &next.assigned
	a.Job, a.Spec.Former, a.Snapshot, a.Cut, a.Round, a.Examples = "next", former, 1, cut, p.rounds, written.Examples
	next.Model, err = model.Compile(&a.Spec, p.Model.Schema)
	p.must(err)
	topic := a.Spec.Stream.Topic
	plan := warmstart.New(warmstart.Source{Model: p.Model, Topic: topic, Cut: cut}, warmstart.TargetJob{Model: next.Model, Topic: topic, First: tidemill.Cut{0}, Next: cut})
	if plan.Err() != nil || len(plan.Losses()) > 0 || plan.WindowsToBackfill() != nil {
		p.tb.Fatalf("the warm start does not keep everything: %v", plan.Items)
	}

	old := &snapshot.Manifest{Job: p.assigned.Job, Number: 1, Round: p.rounds, Examples: written.Examples, Layout: p.Model.Layout, Parts: []snapshot.Part{written.Part}}
	parts, err := plan.Write(ctx, p.bucket, old, snapshot.PartBlobNaming{Job: a.Job, Number: 1, Generation: 1, Member: "test"})
	p.must(err)
	first := plan.Manifest(old, parts)
	first.Job, first.Lineage, first.Number, first.Generation, first.Schema = a.Job, "next", 1, 1, a.Schema
	chain, err := snapshot.ManifestChain(p.bucket, a.Job)
	p.must(err)
	p.must(snapshot.CommitManifest(ctx, chain, first))
	next.start()
	return next
}
