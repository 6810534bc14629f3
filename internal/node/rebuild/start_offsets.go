package rebuild

import (
	"context"
	"errors"
	"slices"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/order"
)

// This file determines the offsets at which a replay starts and, for a job with lanes, the recorded order of its rows.

// assignmentAtSnapshot returns a job's Assignment as of snapshot m. It has the spec and the offsets, but names no workers or
// servers.
func assignmentAtSnapshot(m *snapshot.Manifest) *tidemill.Assignment {
	return &tidemill.Assignment{Spec: m.Spec, Origins: m.Origins, Cut: m.Cut, Lanes: m.Lanes}
}

// startCut returns the offsets at which the replay begins. They cover only the partitions that the job had at that time.
func (p *snapshotRange) startCut() tidemill.Cut {
	if p.base != nil {
		return p.base.Cut.Clone()
	}
	return tidemill.Cut(p.lastManifest().Spec.Stream.Offsets).Clone()
}

// startAssignment returns the Assignment with which the replay of a job with lanes begins. It includes partitions that were
// added later.
func (p *snapshotRange) startAssignment() *tidemill.Assignment {
	a := assignmentAtSnapshot(p.lastManifest())
	for a.Cut = p.startCut(); len(a.Cut) < len(p.lastManifest().Cut); {
		a.Cut = append(a.Cut, a.Origin(len(a.Cut)).First)
	}
	a.Lanes = a.Lanes.Clone()
	for _, m := range p.manifests {
		for _, run := range m.Schedule {
			for _, s := range run.Steps {
				if s.Partition < len(a.Lanes) {
					a.Lanes[s.Partition] -= s.Next - s.First
				}
			}
		}
	}
	return a
}

// readStartOffsets returns the offset from which to read each of the job's partitions, including those that were added during
// the replayed period.
func (p *snapshotRange) readStartOffsets() (tidemill.Cut, error) {
	from, err := p.trainingStartOffsets()
	if err == nil && len(p.lastManifest().Lanes) > 0 {
		from = p.startAssignment().Cut
	}
	return from, err
}

// loadRowOrder loads the recorded order of the rows into p.order, and checks that this order leads to the offsets in each
// snapshot's manifest.
func (p *snapshotRange) loadRowOrder(ctx context.Context, b *blob.Bucket) error {
	if len(p.lastManifest().Lanes) == 0 {
		return nil
	}
	a := p.startAssignment()
	all := order.Span{Rank: a.Lanes.Rows(), From: order.ToTopicOffsets(a, a.Cut)}
	p.order = order.NewSpanQueue(all.Rank, all.From)
	for _, m := range p.manifests {
		var span order.Span
		var err error
		cut := order.ToTopicOffsets(assignmentAtSnapshot(m), m.Cut)
		if m.Order != nil {
			span, err = snapshot.ReadRowOrder(ctx, b, m.Order)
		} else if n := cut[0] - all.From[0]; len(m.Lanes) == 0 && n > 0 { // a snapshot without lanes: the topic had only one partition at that time
			span.Picks, span.Rows = span.Picks.Append(0, n), n
		}
		if errors.Is(err, tidemill.ErrNotFound) || errors.Is(err, tidemill.ErrCorrupt) {
			return notRebuildablef("the order of the rows of snapshot %d cannot be read: %v", m.Number, err)
		} else if err != nil {
			return err
		}
		if len(span.From) > len(all.From) {
			return notRebuildablef("the order of the rows of snapshot %d has more partitions than the job", m.Number)
		}
		all.Picks, all.Rows = span.Picks, span.Rows
		if all.From, all.Rank = all.CutAt(all.End()), all.End(); len(cut) > len(all.From) || !slices.Equal(all.From[:len(cut)], cut) {
			return notRebuildablef("the row order of snapshot %d ends at %v, but its cut is %v", m.Number, []int64(all.From), []int64(cut))
		}
		p.order.Add(span.Picks)
	}
	if rank := p.lastManifest().Lanes.Rows(); all.Rank != rank {
		return notRebuildablef("the row order ends at rank %d, but the schedule ends at %d", all.Rank, rank)
	}
	return nil
}
