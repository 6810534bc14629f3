package sim

import (
	"fmt"
	"maps"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/delta"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	pscore "github.com/tidemill/tidemill/ps/core"
	trainercore "github.com/tidemill/tidemill/trainer/core"
)

// deltaPart is one parameter server's part of a delta: the current values of the changed rows, by shard.
type deltaPart struct {
	shards   map[int]shard
	examples int64
}

// changedRows returns the parameter rows that changed since the last delta or, if the argument whole is true, since the
// last snapshot. It models the method job.changes of package ps.
func (p *psNode) changedRows(whole bool) (deltaPart, error) {
	out := deltaPart{map[int]shard{}, p.core.Examples()}
	for k := range p.shards {
		if s := p.since[k]; whole && !s.known && s.tried == nil || !whole && p.deltaRows[k] == nil {
			return out, fmt.Errorf("ps: the changes in shard %d are not known: %w", k, tidemill.ErrConflict)
		}
	}
	for k, s := range p.shards {
		ids := p.deltaRows[k]
		if whole {
			ids = p.since[k].rows
		}
		rows := newShard()
		for id := range ids {
			rows.count[id], rows.value[id] = s.count[id], s.value[id]
		}
		out.shards[k], p.deltaRows[k] = rows, map[uint64]bool{}
	}
	return out, nil
}

// deltaEvery is the delay between the end of one delta and the request for the next.
const deltaEvery = 15 * ms

// requestDelta requests a delta from the core, if deltas are enabled.
func (t *trainerNode) requestDelta() {
	if t.w.cfg.Deltas && t.core != nil {
		t.step(&trainercore.Event{Kind: trainercore.DeltaDue})
	}
}

// onDeltaDone reports the outcome of a delta to the core, and schedules the next request.
func (t *trainerNode) onDeltaDone(core *trainercore.Core, ev trainercore.Event) {
	t.postEventToCore(core, ev)
	t.w.runOnNode(t.n, t.n.incarnation, deltaEvery, func() {
		if t.core == core {
			t.requestDelta()
		}
	})
}

// collectDeltaParts requests each parameter server's part of a delta, like the real trainer's jobRunner.fetchAndForwardDelta, and checks the result.
func (t *trainerNode) collectDeltaParts(core *trainercore.Core, e trainercore.Effect) {
	a := core.Assignment()
	ev := pscore.Event{Kind: pscore.Changes, Generation: a.Generation, Routes: a.Routes(), Number: e.Number, Base: e.Base, Since: e.Since, Round: e.Round, Cut: e.Cut}
	parts, over := []deltaPart{}, false
	for _, id := range e.PS {
		t.w.sendRequest(t.n, id, "delta", func(n *node, answer func(any, error)) {
			if n.ps == nil {
				answer(nil, tidemill.ErrUnavailable)
				return
			}
			n.ps.handleRequest(ev, nil, answer)
		}, func(v any, err error) {
			if t.core != core || over {
				return
			}
			if over = err != nil; over {
				t.w.checks.missed++
				t.onDeltaDone(core, trainercore.Event{Kind: trainercore.DeltaMissed, Number: e.Number})
				return
			}
			if parts = append(parts, v.(deltaPart)); len(parts) == len(e.PS) {
				t.w.checks.applyAndCheckDelta(t.w, a.Generation, &e, parts)
				t.onDeltaDone(core, trainercore.Event{Kind: trainercore.DeltaTaken, Number: e.Number})
			}
		})
	}
}

// replicaState is the state of a replica that has applied deltas to a snapshot.
type replicaState struct {
	generation uint64 // generation of the applied deltas; 0 for a snapshot without deltas
	cut        tidemill.Cut
	shards     []shard
}

// applyAndCheckDelta applies a delta to the replica's state and to the last snapshot, skipping either if the delta does not continue
// from its offsets. Each result must count every row below the delta's end offsets exactly once.
func (c *invariants) applyAndCheckDelta(w *World, generation uint64, e *trainercore.Effect, parts []deltaPart) {
	if w.hasLostDurableData() || w.broker.lied {
		return
	}
	states := []replicaState{c.view}
	if c.last != nil && c.last.shards != nil {
		states = append(states, replicaState{0, c.last.manifest.Cut, c.last.shards})
	}
	for _, v := range states {
		if v.shards == nil || v.generation != 0 && v.generation != generation || !delta.IsCutBetween(e.FromOffsets, v.cut, e.Offsets) {
			continue
		}
		next := replicaState{generation, e.Offsets.Clone(), make([]shard, len(v.shards))}
		for i, s := range v.shards {
			next.shards[i] = s.clone()
		}
		for _, p := range parts {
			for k, rows := range p.shards {
				maps.Copy(next.shards[k].count, rows.count)
				maps.Copy(next.shards[k].value, rows.value)
			}
		}
		c.checkExactlyOnce(w, &snapshot.Manifest{Number: -e.Number, Cut: e.Offsets, Examples: parts[0].examples}, next.shards)
		c.view = next
		c.appliedDeltas++
	}
}

// checkReplicaState compares the replica's state with a snapshot, value by value, if both have reached the same offsets.
func (c *invariants) checkReplicaState(w *World, m *snapshot.Manifest, shards []shard) {
	if c.view.generation != m.Generation || !slices.Equal(c.view.cut, m.Cut) {
		return
	}
	for i, s := range shards {
		if !maps.Equal(s.value, c.view.shards[i].value) {
			_ = w.fail("snapshot %d at %v: the values of shard %d differ from the result of the deltas", m.Number, m.Cut, i)
		}
	}
	c.equal++
}
