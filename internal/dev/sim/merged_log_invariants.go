package sim

import (
	"context"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/order"
	trainercore "github.com/tidemill/tidemill/trainer/core"
)

// mergedLogInvariants holds the state of the invariant checks for jobs that merge their partitions into one log and divide it
// among parallel readers, called lanes.
type mergedLogInvariants struct {
	parents map[int64]*snapshot.Manifest // committed manifests, by snapshot number
	orders  map[string]order.Span        // row orders as they were written, by file name; used only after the store has lost data
	grants  map[uint64][]grantedRound    // training rounds granted so far, in the order of the merged log, by generation
	// These fields count the snapshots of jobs with lanes by the kind of their parent:
	//   - resumed: the parent is from an earlier generation
	//   - widened: the parent has fewer topic partitions
	//   - begun: the parent has no lanes
	resumed, widened, begun int
}

// grantedRound is one training round that the trainer has granted to the lanes, the parallel readers of the merged log.
type grantedRound struct {
	end  int64         // position in the merged log after the round's last row
	next map[int]int64 // offset after each lane's batch, by lane
}

func newMergedLogInvariants() mergedLogInvariants {
	return mergedLogInvariants{parents: map[int64]*snapshot.Manifest{}, orders: map[string]order.Span{}, grants: map[uint64][]grantedRound{}}
}

// mergedLogRows holds the ids of consecutive rows of the log that results from merging a topic's partitions. rank is the
// position of the first of them.
type mergedLogRows struct {
	rank int64
	ids  []uint64
}

// takeFirst removes and returns the first n rows, or all rows if there are fewer.
func (r *mergedLogRows) takeFirst(n int64) []uint64 {
	ids := r.ids[:min(n, int64(len(r.ids)))]
	r.rank, r.ids = r.rank+n, r.ids[len(ids):]
	return ids
}

// assignmentAtSnapshot returns the job's assignment at the time of a snapshot, with only the fields that package order reads.
func assignmentAtSnapshot(m *snapshot.Manifest) *tidemill.Assignment {
	return &tidemill.Assignment{Spec: m.Spec, Origins: m.Origins, Cut: m.Cut, Lanes: m.Lanes}
}

// checkRowOrder checks that the row order recorded with a new snapshot starts at its parent's offsets and ends at its own. It
// returns the rows in between.
func (c *invariants) checkRowOrder(w *World, m *snapshot.Manifest) mergedLogRows {
	c.parents[m.Number] = m
	a := assignmentAtSnapshot(m)
	to := order.ToTopicOffsets(a, m.Cut)
	if merges := w.cfg.Lanes > 1 || w.cfg.Lanes == 1 && len(to) > 1; merges != (len(m.Lanes) > 0) {
		_ = w.fail("snapshot %d of a job with %d lanes and %d partitions has the lanes %v", m.Number, w.cfg.Lanes, len(to), m.Lanes)
	}
	if len(m.Lanes) == 0 || w.broker.lied {
		return mergedLogRows{}
	}
	var before tidemill.Cut
	if parent := c.parents[m.Parent]; parent != nil {
		before = parent.Cut.Clone()
		if parent.Generation < m.Generation {
			c.resumed++
		}
		if len(order.ToTopicOffsets(a, before)) < len(to) {
			c.widened++
		}
		if len(parent.Lanes) == 0 {
			c.begun++
		}
	}
	for p := len(before); p < len(m.Cut); p++ {
		before = append(before, w.partitionStartOffset(p))
	}
	from := order.ToTopicOffsets(a, before)
	span := order.Span{Rank: m.Lanes.Rows(), From: from}
	if m.Order != nil {
		var err error
		if span, err = snapshot.ReadRowOrder(context.Background(), w.disk.bucket, m.Order); err != nil && !w.disk.lied {
			_ = w.fail("snapshot %d is committed, and its order cannot be read: %v", m.Number, err)
		} else if err != nil {
			span = c.orders[m.Order.Name]
		}
	}
	if end := span.CutAt(span.End()); !slices.Equal(span.From, from) || !slices.Equal(end, to) || span.End() != m.Lanes.Rows() {
		_ = w.fail("the order of snapshot %d leads from %v to %v at rank %d, and should lead from %v to %v at rank %d",
			m.Number, span.From, end, span.End(), from, to, m.Lanes.Rows())
		return mergedLogRows{}
	}
	return c.rowsAddedBySnapshot(w, m, span)
}

// rowsAddedBySnapshot returns the rows that a snapshot added, in their recorded training order. It checks that the backlog (the rows
// that existed at submission) comes first, sorted by time.
func (c *invariants) rowsAddedBySnapshot(w *World, m *snapshot.Manifest, span order.Span) mergedLogRows {
	rows, at, backlog := mergedLogRows{rank: span.Rank}, span.From.Clone(), m.Spec.Train.Backlog
	for p, n := range span.Picks.All() {
		for range n {
			if at[p] >= int64(len(w.log[w.topic[p]])) {
				_ = w.fail("the order of snapshot %d takes offset %d of partition %d, after its end", m.Number, at[p], p)
				return rows
			}
			live := p >= len(backlog) || at[p] >= backlog[p]
			for q, end := range backlog {
				if at[q] < end && (live || w.rowTime(q, at[q]) < w.rowTime(p, at[p])) {
					_ = w.fail("the order of snapshot %d takes offset %d of partition %d before the older offset %d of partition %d", m.Number, at[p], p, at[q], q)
				}
			}
			rows.ids = append(rows.ids, w.log[w.topic[p]][at[p]])
			at[p]++
		}
	}
	return rows
}

// checkGrant checks a grant, the trainer's permission to train further rounds of the merged log. Every server must have
// applied the rows that the grant declares as applied everywhere. At a positive staleness s, every server must also
// have applied the round that lies s+1 rounds before each granted one.
func (c *invariants) checkGrant(w *World, a *tidemill.Assignment, e *trainercore.Effect) {
	if e.Partition >= len(a.Lanes) || e.Run.Count == 0 {
		return
	}
	held := func(r grantedRound) bool {
		for lane, next := range r.next {
			if c.floors[partitionGenerationKey{a.Generation, lane}] < next {
				return false
			}
		}
		return true
	}
	rounds := c.grants[a.Generation]
	// record the grant's rounds, unless an earlier grant has already covered them
	if len(rounds) == 0 || rounds[len(rounds)-1].end <= e.Order.Rank {
		for k := int64(1); k <= e.Run.Count; k++ {
			r := grantedRound{e.Order.Rank + k*e.Order.Rows/e.Run.Count, map[int]int64{}}
			for _, p := range e.Run.Parts {
				if p.Partition < len(a.Lanes) {
					r.next[p.Partition] = p.First + k*p.Step
				}
			}
			if s := w.cfg.Staleness; s > 0 && len(rounds) > s && !held(rounds[len(rounds)-s-1]) {
				_ = w.fail("the round that ends at rank %d is granted while the one %d before it is unfinished, at staleness %d", r.end, s+1, s)
			}
			rounds = append(rounds, r)
		}
		c.grants[a.Generation] = rounds
	}
	for _, r := range rounds {
		if r.end <= e.Floor && !held(r) {
			_ = w.fail("a grant has the floor %d, and the round that ends at rank %d is unfinished", e.Floor, r.end)
		}
	}
}
