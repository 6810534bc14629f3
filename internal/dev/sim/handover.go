package sim

import (
	"errors"
	"maps"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
	pscore "github.com/tidemill/tidemill/ps/core"
	trainercore "github.com/tidemill/tidemill/trainer/core"
)

// shardTransfer is the data that one parameter server sends to another when a shard moves: the whole shard, or its changed
// rows.
type shardTransfer struct {
	copy   uint64
	whole  bool
	shard  shard
	ledger *wire.Ledger
	since  *changeTracker // the shard's changes since its last snapshot; set only in the final copy, like the field ledger
}

// copyRowsFrom copies the rows of h into s.
func (s shard) copyRowsFrom(h shardTransfer) {
	maps.Copy(s.count, h.shard.count)
	maps.Copy(s.value, h.shard.value)
}

// exportShard returns a copy of a shard for the server that takes it over: the whole shard, or the rows changed since the
// previous copy. It carries out the effects pscore.Give and pscore.GiveRest.
func (p *psNode) exportShard(e pscore.Effect) shardTransfer {
	s := p.shards[e.Shard]
	h := shardTransfer{copy: e.Copy, whole: e.Whole, ledger: e.Ledger}
	if e.Whole {
		h.shard = s.clone()
	} else {
		h.shard = newShard()
		for id := range p.touched[e.Shard] {
			h.shard.count[id], h.shard.value[id] = s.count[id], s.value[id]
		}
	}
	p.touched[e.Shard] = map[uint64]bool{}
	if e.Kind == pscore.GiveRest {
		h.since = p.since[e.Shard].clone()
	}
	return h
}

// fetchShard copies a shard from its current owner. It carries out the effects pscore.Fetch and pscore.FetchRest.
func (p *psNode) fetchShard(e pscore.Effect) {
	a := p.asg
	req := pscore.Event{Kind: pscore.Copy, Generation: a.Generation, Routes: a.Routes(), Shard: e.Shard, Copy: e.Copy, Round: e.Round, Cut: e.Cut}
	done := pscore.Event{Kind: pscore.Fetched, ID: e.ID, Shard: e.Shard, Copy: e.Copy}
	if e.Kind == pscore.FetchRest {
		req.Kind, done.Kind = pscore.CopyRest, pscore.Settled
	} else {
		p.arriving[e.Shard] = newShard()
	}
	into := p.arriving[e.Shard]
	passes := 1 + p.w.rng.IntN(3)
	var pass func()
	pass = func() {
		p.w.sendRequest(p.n, a.Shards[e.Shard].Member, "copy", func(n *node, answer func(any, error)) {
			if n.ps == nil {
				answer(nil, tidemill.ErrUnavailable)
				return
			}
			n.ps.handleRequest(req, nil, answer)
		}, func(v any, err error) {
			done.Err = err
			if h, ok := v.(shardTransfer); ok && err == nil {
				into.copyRowsFrom(h)
				p.stored[e.Shard] = h.since
				done.Copy, done.Ledger, req.Copy = h.copy, h.ledger, h.copy
				if passes--; passes > 0 && req.Kind == pscore.Copy {
					pass()
					return
				}
			}
			p.step(&done)
		})
	}
	pass()
}

// requestShardMove asks a parameter server to copy a shard from its current owner, or to complete that move. It carries out the
// effects trainercore.CopyShard and trainercore.SettleShard.
func (t *trainerNode) requestShardMove(core *trainercore.Core, e trainercore.Effect) {
	a := core.Assignment()
	ev := pscore.Event{Kind: pscore.Adopt, Generation: a.Generation, Routes: a.Routes(), Shard: e.Shard, Round: e.Round, Cut: e.Cut}
	done := trainercore.Event{Kind: trainercore.Copied, Number: e.Number}
	if e.Kind == trainercore.SettleShard {
		ev.Kind, done.Kind = pscore.Settle, trainercore.Settled
	}
	tries := 3
	var try func()
	try = func() {
		t.w.sendRequest(t.n, e.Member, "adopt", func(n *node, answer func(any, error)) {
			if n.ps == nil {
				answer(nil, tidemill.ErrUnavailable)
				return
			}
			n.ps.handleRequest(ev, nil, answer)
		}, func(_ any, err error) {
			if t.core != core {
				return
			}
			if errors.Is(err, tidemill.ErrUnavailable) || errors.Is(err, tidemill.ErrNotReady) {
				if tries--; tries > 0 {
					t.w.runOnNode(t.n, t.n.incarnation, t.w.messageDelay(), try)
					return
				}
			}
			if err != nil {
				t.w.tracef("shard %d does not move to %s: %v", e.Shard, e.Member, err)
				t.postEventToCore(core, trainercore.Event{Kind: trainercore.Unmoved, Number: e.Number})
				return
			}
			t.postEventToCore(core, done)
		})
	}
	try()
}

// installShard makes a received shard one of this parameter server's own.
func (p *psNode) installShard(e pscore.Effect) {
	if len(p.shards) == 0 {
		p.watch.resetOffsets(p, p.asg.Generation, p.core.Cut())
	}
	p.shards[e.Shard], p.since[e.Shard] = p.arriving[e.Shard], p.stored[e.Shard]
	if e.Whole || p.since[e.Shard] == nil {
		p.since[e.Shard] = newChangeTracker()
	}
	delete(p.arriving, e.Shard)
	delete(p.stored, e.Shard)
	delete(p.deltaRows, e.Shard)
	p.w.moved++
	if p.since[e.Shard].known {
		p.w.based++
	}
}

// drainPolls is the maximum number of times that drain checks whether a node still owns work.
const drainPolls = 20

// drainNode shuts a node down gracefully. The node marks its session as leaving, and stops once it owns nothing or the
// polls are used up.
func (w *World) drainNode(n *node, polls int, back func()) {
	s := n.session
	if s == nil || !n.up || s.over {
		return
	}
	if polls == drainPolls {
		s.value = n.id() + leavingMark // other nodes see the mark after the next lease renewal
	}
	owns := false
	for _, owners := range [][]tidemill.Owner{w.records.asg.Partitions, w.records.asg.Shards} {
		for _, o := range owners {
			owns = owns || o.Member == n.id()
		}
	}
	if owns && polls > 0 && !tidemill.JobOver(w.records.asg.State) {
		w.runOnNode(n, n.incarnation, leaseRenew/3, func() {
			if n.session == s {
				w.drainNode(n, polls-1, back)
			}
		})
		return
	}
	if t := n.trainer; t != nil && polls > 0 && t.requestFinalSnapshot(s, func() { w.drainNode(n, polls-1, back) }) {
		return
	}
	w.tracef("%s goes, drained %v", n.id(), !owns)
	if owns {
		w.late++
	} else {
		w.drained++
	}
	w.releaseLeasesAndStopNode(n)
	back()
}

// releaseLeasesAndStopNode releases a node's leases and stops it.
func (w *World) releaseLeasesAndStopNode(n *node) {
	if n.session != nil && n.pausedUntil <= w.now {
		if n.trainer != nil {
			n.trainer.election.release()
		}
		n.session.release()
	}
	w.crash(n)
}
