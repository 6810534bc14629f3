package sim

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/order"
	pscore "github.com/tidemill/tidemill/ps/core"
)

// invariants holds the state of the invariant checks. The checks use only the data that is stored, applied, acknowledged
// and served. They never trust the internal state of the code under test.
type invariants struct {
	owners           map[string]string // the member that owns a shard or partition in an epoch, keyed by both
	names            map[string]bool   // names of all objects ever created in the store
	manifests        int
	fence            uint64                           // highest job generation that a fence record or an assignment has started
	healedGeneration uint64                           // generation in which the faults ended
	term             uint64                           // leadership term of the last writer of the assignment
	floors           map[partitionGenerationKey]int64 // offset below which every parameter server has acknowledged all rows
	last             *committedSnapshot               // newest committed snapshot
	cut              tidemill.Cut                     // offsets up to which the newest snapshot has trained
	refs             map[int64][]shard                // reference state of each snapshot, from a serial computation of its schedule
	rounds           map[int64]int64
	newest           []*snapshot.Manifest          // the newest snapshots that collectors must retain, oldest first
	kept             map[string]*snapshot.Manifest // snapshot of each acknowledged savepoint, by savepoint name
	layers           int                           // number of blobs that snapshots have reused from older snapshots
	collected        int                           // number of objects that collectors have deleted

	mergedLogInvariants
	gateInvariants

	// view is the state of a simulated replica that applies deltas (the rows changed since a snapshot or an earlier
	// delta). appliedDeltas counts the deltas applied to it. The field missed counts deltas that could not be created,
	// and the field equal counts comparisons with a snapshot at the same offsets.
	view                         replicaState
	appliedDeltas, missed, equal int
}

func newInvariants(w *World) invariants {
	return invariants{
		owners: map[string]string{}, names: map[string]bool{}, floors: map[partitionGenerationKey]int64{}, refs: map[int64][]shard{0: emptyShards(w.cfg.Shards)}, rounds: map[int64]int64{},
		kept:                map[string]*snapshot.Manifest{},
		mergedLogInvariants: newMergedLogInvariants(), gateInvariants: newGateInvariants(),
	}
}

// checkAssignment checks an assignment record that is about to be written.
func (c *invariants) checkAssignment(w *World, a tidemill.Assignment) {
	check := func(what string, i int, o tidemill.Owner) {
		if o.Member == "" {
			return
		}
		key := fmt.Sprintf("%s %d epoch %d", what, i, o.Epoch)
		if was, ok := c.owners[key]; ok && was != o.Member {
			_ = w.fail("%s belongs to %s and to %s", key, was, o.Member)
		}
		c.owners[key] = o.Member
	}
	for i, o := range a.Shards {
		check("shard", i, o)
	}
	for i, o := range a.Partitions {
		check("partition", i, o)
	}
	c.fence = max(c.fence, a.Generation)
	if a.Generation < w.records.asg.Generation {
		_ = w.fail("generation goes back from %d to %d", w.records.asg.Generation, a.Generation)
	}
	if w.closing && !w.hasLostDurableData() && a.Generation > c.healedGeneration+maxRewinds {
		_ = w.fail("the job keeps rewinding to its last cut: it is in generation %d, and was in %d when the faults ended", a.Generation, c.healedGeneration)
	}
}

// maxRewinds limits how often the job may go back to its last snapshot after the faults have ended. Work in flight can
// cause a few such rewinds. Without the limit, a job that rewinds forever would be detected only at the simulation's
// step limit.
const maxRewinds = 20

// checkAssignmentWriter checks that a leader does not overwrite an assignment written by its successor.
func (c *invariants) checkAssignmentWriter(w *World, by string, term uint64) {
	if term < c.term {
		_ = w.fail("%s, the leader of term %d, overwrites an assignment from term %d", by, term, c.term)
	}
	c.term = term
}

// checkStoreChanges checks the objects that a member has just created or deleted in the store.
func (c *invariants) checkStoreChanges(w *World, by string) {
	created, deleted := w.disk.takeChangedBlobNames()
	ctx, b := context.Background(), w.disk.bucket
	for _, name := range created {
		if c.names[name] && isCommitRecord(name) && !w.disk.lied {
			_ = w.fail("%s has replaced the record %s", by, name)
			return
		}
		c.names[name] = true
		parts := strings.Split(name, "/")
		switch {
		case !isCommitRecord(name):
		case parts[0] == "jobs" && len(parts) == 5 && parts[2] == "snapshot":
			chain, _ := snapshot.ManifestChain(b, jobName)
			n, _ := strconv.ParseInt(parts[3], 10, 64)
			m, err := snapshot.ReadManifest(ctx, chain, n)
			if err != nil {
				_ = w.fail("record %s: %v", name, err)
				return
			}
			c.checkSnapshotRecord(w, m, by)
		case parts[0] == "models" && parts[2] == "version" && parts[4] == "manifest.json":
			n, _ := strconv.ParseInt(parts[3], 10, 64)
			c.checkVersion(w, n)
		case parts[0] == "models" && parts[2] == "decision":
			n, _ := strconv.ParseInt(parts[3], 10, 64)
			c.checkDecision(w, n, by)
		case parts[0] == "models" && parts[2] == "champion":
			n, _ := strconv.ParseInt(strings.TrimSuffix(parts[3], ".json"), 10, 64)
			c.checkChampion(w, n, by)
		}
	}
	for _, name := range deleted {
		c.checkDeletedBlobs(w, name)
		c.checkDeletedVersionFile(w, name)
	}
}

// checkSnapshotRecord checks a new record of the snapshot chain.
func (c *invariants) checkSnapshotRecord(w *World, m *snapshot.Manifest, by string) {
	if m.Fence != nil {
		w.tracef("%s fences the snapshots: %d", by, m.Number)
		c.fence = max(c.fence, m.Fence.Generation)
		return
	}
	if m.Generation < c.fence {
		_ = w.fail("%s has committed snapshot %d of generation %d, after generation %d began", by, m.Number, m.Generation, c.fence)
	}
	c.manifests++
	w.tracef("snapshot %d at %v round %d", m.Number, m.Cut, m.Round)
	for p := range c.cut {
		if p < len(m.Cut) && m.Cut[p] < c.cut[p] && !w.hasLostDurableData() {
			_ = w.fail("cut of partition %d goes back from %d to %d", p, c.cut[p], m.Cut[p])
		}
	}
	shards, err := readSnapshotParts(context.Background(), w.disk.bucket, m.Parts, w.cfg.Shards, acceptAllShards)
	// A commit does not verify the blobs that a snapshot reuses from its predecessor. The damage is found when a
	// version is made, and the next snapshot is then written in full.
	torn := w.disk.lied && errors.Is(err, tidemill.ErrCorrupt)
	if err != nil && !torn {
		_ = w.fail("snapshot %d is committed, but one of its blobs is missing: %v", m.Number, err)
		return
	}
	c.expectSnapshotRetained(w, m)
	merged := c.checkRowOrder(w, m)
	if w.err != nil {
		return
	}
	if torn {
		w.tracef("snapshot %d builds on what the store has lost: %v", m.Number, err)
		if w.cfg.Staleness == 0 && !w.broker.lied {
			c.recomputeRounds(w, m, merged, nil)
		}
		c.last, c.cut = &committedSnapshot{m, nil}, m.Cut
		return
	}
	if w.broker.lied {
		c.last, c.cut = &committedSnapshot{m, shards}, m.Cut
		return // the stream has lost rows, so the counts cannot be checked
	}
	c.checkExactlyOnce(w, m, shards)
	c.checkReplicaState(w, m, shards)
	if w.cfg.Staleness == 0 {
		c.recomputeRounds(w, m, merged, shards)
	}
	c.last, c.cut = &committedSnapshot{m, shards}, m.Cut
}

// checkExactlyOnce checks that a snapshot's counts include every row below its offsets exactly once.
func (c *invariants) checkExactlyOnce(w *World, m *snapshot.Manifest, shards []shard) {
	if m.Examples != w.countRowsBelowOffsets(m.Cut) {
		_ = w.fail("snapshot %d at %v has %d examples", m.Number, m.Cut, m.Examples)
	}
	want := map[uint64]int64{}
	for p := range m.Cut {
		if m.Cut[p] > int64(len(w.partitionLog(p))) {
			_ = w.fail("snapshot %d cuts partition %d at %d, after its end", m.Number, p, m.Cut[p])
			return
		}
		for _, id := range w.partitionLog(p)[w.partitionStartOffset(p):m.Cut[p]] {
			want[id]++
		}
	}
	got := map[uint64]int64{}
	for i, s := range shards {
		for id, n := range s.count {
			if tidemill.ShardOf(id, w.cfg.Shards) != i {
				_ = w.fail("id %d lies in shard %d", id, i)
			}
			if !isWindowPageID(id) {
				got[id] += n
			}
		}
	}
	if maps.Equal(got, want) {
		return
	}
	for _, id := range sortedKeys(want) {
		if got[id] != want[id] {
			_ = w.fail("ledger of snapshot %d at %v: id %d was counted %d times and seen %d times", m.Number, m.Cut, id, got[id], want[id])
		}
	}
	_ = w.fail("ledger of snapshot %d at %v counts ids that were never seen", m.Number, m.Cut)
}

// recomputeRounds recomputes the training rounds that a manifest lists, one after the other, starting from the parent snapshot's
// state. It compares the results with the values in shards, if any are given. For a job that merges its partitions into
// one log, the argument merged holds the rows of that log.
func (c *invariants) recomputeRounds(w *World, m *snapshot.Manifest, merged mergedLogRows, shards []shard) {
	parent, ok := c.refs[m.Parent]
	if !ok {
		_ = w.fail("snapshot %d has the parent %d, which is not a snapshot", m.Number, m.Parent)
		return
	}
	ref := make([]shard, len(parent))
	for i := range parent {
		ref[i] = parent[i].clone()
	}
	of := func(id uint64) shard { return ref[tidemill.ShardOf(id, len(ref))] }
	round, parts := c.rounds[m.Parent], order.NewPartitionLaneMap(assignmentAtSnapshot(m))
	for _, run := range m.Schedule {
		if run.Round != round+1 {
			_ = w.fail("the schedule of snapshot %d goes from round %d to %d", m.Number, round, run.Round)
		}
		for k := range run.Rounds {
			sum := gradientSum{}
			for _, s := range run.Steps {
				var ids []uint64
				p, first := parts.Partition(s.Partition), s.First+k*s.Rows
				if p >= 0 {
					ids = w.partitionLog(p)[first : first+s.Rows]
				} else {
					p, first = 0, merged.rank
					ids = merged.takeFirst(s.Rows)
				}
				if int64(len(ids)) < s.Rows {
					_ = w.fail("the schedule of snapshot %d has more rows than its order", m.Number)
					return
				}
				var pulled uint64
				for _, id := range ids {
					pulled += of(id).paramHash(id)
				}
				if w.cfg.hasWindowedAggregate() && parts.Partition(s.Partition) < 0 { // each lane sees the pages that the one before it has left
					own := windowPagesOfRows(ids, func(id uint64) (shard, bool) { return of(id), true })
					pulled += own.add(ids)
					for id, value := range own {
						of(id).storeWindowPage(id, value)
					}
				}
				sum.add(ids, gradientOf(pulled, first, p))
			}
			for id, row := range sum {
				of(id).optimizerStep(id, row)
			}
		}
		round = run.Round + run.Rounds - 1
	}
	if round != m.Round {
		_ = w.fail("snapshot %d is of round %d, its schedule ends with %d", m.Number, m.Round, round)
	}
	for i := range shards {
		if !maps.Equal(ref[i].value, shards[i].value) {
			_ = w.fail("snapshot %d: the values of shard %d are not those of its schedule", m.Number, i)
			return
		}
	}
	c.refs[m.Number], c.rounds[m.Number] = ref, round
}

// checkVersion checks that a new model version is readable, and that its counts include exactly the rows below its offsets.
func (c *invariants) checkVersion(w *World, n int64) {
	files, err := snapshot.ReadVersion(context.Background(), w.disk.bucket, modelName, n)
	if err != nil {
		_ = w.fail("version %d exists and cannot be read: %v", n, err)
		return
	}
	if w.broker.lied {
		return
	}
	want := map[uint64]float32{}
	for p, next := range files.Version.Cut {
		for _, id := range w.partitionLog(p)[w.partitionStartOffset(p):next] {
			want[id]++
		}
	}
	got := map[uint64]float32{}
	for i, id := range files.Tables[0].IDs {
		if !isWindowPageID(id) {
			got[id] = files.Tables[0].Weights[i]
		}
	}
	if !maps.Equal(got, want) {
		_ = w.fail("version %d at %v does not count the rows below its cut", n, files.Version.Cut)
	}
}

// recordFinalSnapshot records the newest snapshot as the job's result, once the gate has decided on every candidate version. It
// reports whether the simulation is over.
func (c *invariants) recordFinalSnapshot(w *World) bool {
	if c.last == nil {
		_ = w.fail("the job has finished without a snapshot")
		return true
	}
	for _, n := range w.runningNodes("t") {
		if n.trainer != nil && n.trainer.val != nil && n.trainer.val.done {
			w.final = c.last
			return true
		}
	}
	return false
}

// checkEndOfRun checks the conditions that must hold at the end of a run.
func (c *invariants) checkEndOfRun(w *World) {
	if w.disk.lied || w.broker.lied || w.final == nil {
		return
	}
	for p := range c.cut {
		if c.cut[p] != int64(len(w.partitionLog(p))) && !w.cfg.Bounded {
			_ = w.fail("the job has finished at %v, and partition %d has %d rows", c.cut, p, len(w.partitionLog(p)))
		}
	}
	for _, key := range sortedKeys(w.clients.produced) {
		a := w.clients.produced[key]
		if r := a.rng; r.Next > int64(len(w.log[a.partition])) || !slices.Equal(w.log[a.partition][r.First:r.Next], a.rows) {
			_ = w.fail("rows %v of partition %d were acknowledged and are not there", r, a.partition)
		}
	}
	for _, why := range sortedKeys(w.clients.promoted) {
		if !c.why[why] {
			_ = w.fail("an operator's order was acknowledged and is in no champion record: %s", why)
		}
	}
	for _, name := range sortedKeys(w.clients.submitted) {
		if _, ok := w.kv.other[name]; !ok && name != jobName {
			_ = w.fail("job %s was acknowledged and has no record", name)
		}
	}
	for _, name := range sortedKeys(c.kept) {
		c.checkSnapshotIntact(w, c.kept[name], "savepoint "+name+" was acknowledged")
	}
	for _, m := range c.newest {
		c.checkSnapshotIntact(w, m, "it is one of the newest")
	}
	ctx, b := context.Background(), w.disk.bucket
	numbers, err := registry.ListVersions(ctx, b, modelName)
	if err != nil {
		_ = w.fail("versions cannot be listed: %v", err)
	}
	offered := int64(0)
	for _, n := range numbers {
		v, err := registry.ReadVersionMetadata(ctx, b, modelName, n)
		if err != nil {
			_ = w.fail("version %d: %v", n, err)
		}
		offered = max(offered, v.Snapshot)
		if _, err := registry.ReadDecision(ctx, b, modelName, n); err != nil {
			_ = w.fail("version %d has no decision: %v", n, err)
		}
	}
	// The final snapshot must become a version, even if the leader changed in between.
	if m := c.last.manifest; m.Examples > 0 && offered != m.Number {
		_ = w.fail("the last snapshot is %d, the last version was made of %d", c.last.manifest.Number, offered)
	}
}

// partitionGenerationKey is the key of invariants.floors: one partition in one generation of the job.
type partitionGenerationKey struct {
	generation uint64
	partition  int
}

// checkAckedBatch checks that every parameter server holds a batch that a worker considers acknowledged.
func (c *invariants) checkAckedBatch(w *World, l *workerLoop, p int, next int64) {
	at := partitionGenerationKey{l.generation, p}
	c.floors[at] = max(c.floors[at], next)
	for _, id := range l.pss {
		n, incarnation := w.lookupMember(id)
		if n == nil || n.ps == nil || n.incarnation != incarnation {
			continue
		}
		if g, ready := n.ps.core.Generation(); g != l.generation || !ready {
			continue
		}
		if have := max(l.first, n.ps.watch.next[p], n.ps.watch.held[p]); have < next {
			_ = w.fail("offsets of partition %d below %d are acknowledged, and %s has those below %d", p, next, id, have)
		}
	}
}

// strayTries is how many times, a millisecond apart, World.sendOverlappingPush looks for a batch that its invalid push can overlap.
const strayTries = 200

// sendOverlappingPush sends a parameter server an invalid push that overlaps the last batch it applied. The server must not
// acknowledge it. The push is delayed until there is a batch that some server may still lack, because servers skip
// older pushes without checking them.
func (w *World) sendOverlappingPush(n *node, partition, tries int) {
	if n.ps == nil || partition >= len(n.ps.asg.Partitions) {
		return
	}
	all := n.ps.watch.ranges[partition]
	if len(all) == 0 || all[len(all)-1].Next <= w.checks.floors[partitionGenerationKey{n.ps.watch.generation, partition}] {
		if tries > 1 {
			w.runOnNode(n, n.incarnation, ms, func() { w.sendOverlappingPush(n, partition, tries-1) })
		}
		return
	}
	r := all[len(all)-1]
	switch w.rng.IntN(3) {
	case 0:
		r.Next++
	case 1:
		r.First--
	default:
		r.Next--
	}
	if r.Empty() || r.First < 0 {
		return
	}
	n.ps.handleRequest(pscore.Event{
		Kind: pscore.Push, Generation: n.ps.asg.Generation, Partition: partition, Routes: n.ps.asg.Routes(), Epoch: n.ps.asg.Partitions[partition].Epoch,
		Round: n.ps.core.Round() + 1, Range: r, Floor: r.First, Examples: r.Next - r.First,
		Payload: gradient{generation: n.ps.asg.Generation},
	}, nil, func(any, error) {})
}

// psBatchTracker tracks the batches that one parameter server applies and acknowledges in its current generation.
type psBatchTracker struct {
	generation uint64
	next       map[int]int64  // offset below which all rows are applied, by partition
	held       map[int]int64  // offset below which all rows are acknowledged, by partition
	epochs     map[int]uint64 // newest epoch that has fenced its predecessors, by partition
	ranges     map[int][]tidemill.Range
}

func (x *psBatchTracker) onRestore(p *psNode, a tidemill.Assignment) {
	x.resetOffsets(p, a.Generation, order.Start(&a))
}

// resetOffsets resets the tracked offsets to those at which server p starts, after a restore or when it takes over its first
// shard.
func (x *psBatchTracker) resetOffsets(p *psNode, generation uint64, cut tidemill.Cut) {
	*x = psBatchTracker{generation, map[int]int64{}, map[int]int64{}, map[int]uint64{}, map[int][]tidemill.Range{}}
	for i, next := range cut {
		x.next[i], x.held[i] = next, next
	}
}

func (x *psBatchTracker) onFence(p *psNode, ev *pscore.Event) {
	if ev.Generation != x.generation {
		_ = p.w.fail("%s lets generation %d fence, and is in %d", p.n.id(), ev.Generation, x.generation)
	}
	if ev.Epoch < x.epochs[ev.Partition] {
		_ = p.w.fail("%s lets epoch %d of partition %d fence, after epoch %d had", p.n.id(), ev.Epoch, ev.Partition, x.epochs[ev.Partition])
	}
	x.epochs[ev.Partition] = ev.Epoch
}

// onPullAnswered checks that the answer to a pull reflects all earlier pushes of the same partition, even if the pull overtook
// them.
func (x *psBatchTracker) onPullAnswered(p *psNode, ev *pscore.Event) {
	if next, known := x.next[ev.Partition]; known && next < ev.After {
		_ = p.w.fail("%s serves partition %d a pull for offset %d, and has applied it only below %d", p.n.id(), ev.Partition, ev.After, next)
	}
}

func (x *psBatchTracker) onPushAccepted(p *psNode, ev *pscore.Event) {
	if ev.Generation != x.generation {
		_ = p.w.fail("%s accepts a push of generation %d in generation %d", p.n.id(), ev.Generation, x.generation)
	}
	if ev.Epoch < x.epochs[ev.Partition] {
		_ = p.w.fail("%s accepts a push of epoch %d of partition %d, after epoch %d had fenced it", p.n.id(), ev.Epoch, ev.Partition, x.epochs[ev.Partition])
	}
	// A push that is acknowledged as already applied must match an applied range exactly, unless every server has moved
	// past it.
	if r := ev.Range; r.First < x.next[ev.Partition] && !slices.Contains(x.ranges[ev.Partition], r) && r.Next > p.w.checks.floors[partitionGenerationKey{x.generation, ev.Partition}] {
		_ = p.w.fail("%s acknowledges %v of partition %d, and has applied %v", p.n.id(), r, ev.Partition, x.ranges[ev.Partition])
	}
	x.held[ev.Partition] = max(x.held[ev.Partition], ev.Range.Next)
}

func (x *psBatchTracker) onPushApplied(p *psNode, e *pscore.Effect, g gradient) {
	if g.generation != x.generation {
		_ = p.w.fail("%s applies a push of generation %d in generation %d", p.n.id(), g.generation, x.generation)
	}
	if _, known := x.next[e.Partition]; !known { // the partition was added after the generation began
		x.next[e.Partition] = partitionOrLaneStart(&p.asg, e.Partition)
	}
	if rows := e.Range.Next - e.Range.First; rows > p.w.cfg.Batch {
		_ = p.w.fail("%s applies a push of %d rows, and train.batch is %d", p.n.id(), rows, p.w.cfg.Batch)
	}
	if e.Range.First != x.next[e.Partition] {
		_ = p.w.fail("%s applies %v of partition %d, and had applied everything below %d", p.n.id(), e.Range, e.Partition, x.next[e.Partition])
	}
	x.next[e.Partition] = e.Range.Next
	x.ranges[e.Partition] = append(x.ranges[e.Partition], e.Range)
}

func (x *psBatchTracker) onSnapshotCapture(p *psNode, ev *pscore.Event) {
	if ev.Generation != x.generation {
		_ = p.w.fail("%s captures a snapshot of generation %d in generation %d", p.n.id(), ev.Generation, x.generation)
	}
	for i, next := range ev.Cut {
		if have, known := x.next[i]; known && have != next || !known && next != partitionOrLaneStart(&p.asg, i) {
			_ = p.w.fail("%s captures a snapshot at %v, and has applied partition %d below %d", p.n.id(), ev.Cut, i, x.next[i])
		}
	}
}
