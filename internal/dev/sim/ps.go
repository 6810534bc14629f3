package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/order"
	pscore "github.com/tidemill/tidemill/ps/core"
)

// psNode is a simulated parameter server. It runs the real state machine (package ps/core) over shards of counts, and
// models the code that ps.Server has around it.
type psNode struct {
	w      *World
	n      *node
	core   *pscore.Core
	asg    tidemill.Assignment
	shards map[int]shard
	since  map[int]*changeTracker // changes since the last snapshots, by shard
	// arriving holds the shards that are being copied to this server. touched holds the changed rows of the shards that
	// another server is copying.
	arriving  map[int]shard
	stored    map[int]*changeTracker // changes since the last snapshots of the shards that are being copied to this server
	touched   map[int]map[uint64]bool
	deltaRows map[int]map[uint64]bool // ids changed since the last delta, by shard; nil for a shard whose deltas are not requested
	nextID    uint64
	calls     map[uint64]*psCall
	sum       gradientSum // the sum of the pushes since the last optimizer step
	fault     error       // restore error, returned for every request of the generation in which it occurred
	watch     psBatchTracker
}

type psCall struct {
	ev     pscore.Event
	answer func(any, error)
	ids    []uint64
}

type psSnapshotCapture struct {
	shards   map[int]capturedShard
	examples int64
	attempt  int64
}

// gradient is a push's payload.
type gradient struct {
	ids        []uint64
	grad       uint64
	generation uint64
	pages      windowPages
}

// pullReply holds a hash of the pulled parameters, and the pages of the pulled rows.
type pullReply struct {
	sum   uint64
	pages windowPages
}

func newPSNode(w *World, n *node) *psNode {
	return &psNode{
		w: w, n: n, core: pscore.New(w.cfg.Staleness), calls: map[uint64]*psCall{}, sum: gradientSum{},
		shards: map[int]shard{}, since: map[int]*changeTracker{}, arriving: map[int]shard{}, stored: map[int]*changeTracker{}, touched: map[int]map[uint64]bool{}, deltaRows: map[int]map[uint64]bool{},
	}
}

func (p *psNode) onAssignment(a tidemill.Assignment) {
	if a.Seq <= p.asg.Seq {
		return
	}
	p.asg = a
	if a.State != tidemill.JobRunning && a.State != tidemill.JobPaused {
		// The job no longer runs, so drop its state. Starting a new generation fails the requests that still wait for a
		// round.
		p.step(&pscore.Event{Kind: pscore.Assign, Generation: a.Generation + 1})
		p.core, p.fault = pscore.New(p.w.cfg.Staleness), nil
		clear(p.shards)
		clear(p.since)
		clear(p.arriving)
		clear(p.touched)
		clear(p.deltaRows)
		clear(p.calls)
		return
	}
	epochs := make([]uint64, len(a.Partitions))
	for i, o := range a.Partitions {
		epochs[i] = o.Epoch
	}
	mine := make([]bool, len(a.Shards))
	for i, o := range a.Shards {
		mine[i] = o.Member == p.n.id()
	}
	p.step(&pscore.Event{Kind: pscore.Assign, Seq: a.Seq, Generation: a.Generation, Epochs: epochs, Routes: a.Routes(), Shards: mine, Cut: order.Start(&a)})
}

func (p *psNode) step(ev *pscore.Event) {
	for _, e := range slices.Clone(p.core.Step(ev)) {
		switch e.Kind {
		case pscore.Restore:
			p.fault = nil
			if slices.ContainsFunc(p.asg.Shards, func(o tidemill.Owner) bool { return o.Member == p.n.id() }) {
				p.restoreShards(p.asg)
			} else {
				p.shards, p.since = map[int]shard{}, map[int]*changeTracker{}
			}
		case pscore.Apply:
			g := e.Payload.(gradient)
			p.watch.onPushApplied(p, &e, g)
			p.sum.add(g.ids, g.grad)
			for id, value := range g.pages {
				p.updateRow(id, func(s shard) { s.storeWindowPage(id, value) })
			}
			if !e.More {
				p.optimizerStep()
			}
		case pscore.Fetch, pscore.FetchRest:
			p.fetchShard(e)
		case pscore.Discard:
			delete(p.arriving, e.Shard)
		case pscore.Install:
			p.installShard(e)
		case pscore.Drop:
			delete(p.shards, e.Shard)
			delete(p.since, e.Shard)
			delete(p.deltaRows, e.Shard)
		case pscore.Forget:
			delete(p.touched, e.Shard)
		case pscore.ForgetChanges:
			clear(p.deltaRows)
		default:
			c := p.calls[e.ID]
			if c == nil {
				continue
			}
			delete(p.calls, e.ID)
			switch e.Kind {
			case pscore.Refuse:
				c.answer(nil, e.Err)
			case pscore.Serve:
				p.watch.onPullAnswered(p, &c.ev)
				var sum uint64
				for _, id := range c.ids {
					if s, ok := p.ownedShardOfID(id); ok {
						sum += s.paramHash(id)
					}
				}
				c.answer(pullReply{sum, windowPagesOfRows(c.ids, p.ownedShardOfID)}, nil)
			case pscore.Accept:
				if c.ev.Kind == pscore.Push {
					p.watch.onPushAccepted(p, &c.ev)
				}
				c.answer(nil, nil)
			case pscore.Fenced:
				p.watch.onFence(p, &c.ev)
				c.answer(e.Held, nil)
			case pscore.Give, pscore.GiveRest:
				c.answer(p.exportShard(e), nil)
			case pscore.GiveChanges:
				d, err := p.changedRows(e.Whole)
				if err != nil {
					c.answer(nil, err)
					continue
				}
				c.answer(d, nil)
			case pscore.Capture:
				p.watch.onSnapshotCapture(p, &c.ev)
				m := psSnapshotCapture{map[int]capturedShard{}, p.core.Examples(), e.Attempt}
				for i, s := range p.shards {
					p.since[i].applySnapshotOutcome(e.Base)
					m.shards[i] = p.since[i].captureForSnapshot(s)
				}
				c.answer(m, nil)
			}
		}
	}
}

// ownedShardOfID returns the shard of an id, if this server has it.
func (p *psNode) ownedShardOfID(id uint64) (shard, bool) {
	s, ok := p.shards[tidemill.ShardOf(id, p.w.cfg.Shards)]
	return s, ok
}

// optimizerStep takes one optimizer step on the summed pushes.
func (p *psNode) optimizerStep() {
	for id, u := range p.sum {
		p.updateRow(id, func(s shard) { s.optimizerStep(id, u) })
	}
	clear(p.sum)
}

// updateRow calls f with the shard of an id, if this server has it, and records that the id's row has changed.
func (p *psNode) updateRow(id uint64, f func(shard)) {
	k := tidemill.ShardOf(id, p.w.cfg.Shards)
	if s, ok := p.shards[k]; ok {
		f(s)
		p.since[k].rows[id] = true
		if p.deltaRows[k] != nil {
			p.deltaRows[k][id] = true
		}
	}
	if t := p.touched[k]; t != nil {
		t[id] = true
	}
}

// restoreShards loads this member's shards from the assignment's snapshot, unless a newer generation begins in the meantime.
func (p *psNode) restoreShards(a tidemill.Assignment) {
	active := func() bool {
		g, ready := p.core.Generation()
		return p.n.ps == p && g == a.Generation && !ready
	}
	mine := func(i int) bool { return i < len(a.Shards) && a.Shards[i].Member == p.n.id() }
	var shards []shard
	var parts []snapshot.Part
	p.w.retryOnStore(p.n, active, p.w.startStoreProcess, func(ctx context.Context, b *blob.Bucket) error {
		shards = emptyShards(len(a.Shards))
		if a.Snapshot == 0 {
			return nil
		}
		chain, err := snapshot.ManifestChain(b, jobName)
		if err != nil {
			return err
		}
		m, err := snapshot.ReadManifest(ctx, chain, a.Snapshot)
		if err != nil {
			return err
		}
		parts = m.Parts
		shards, err = readSnapshotParts(ctx, b, m.Parts, len(a.Shards), mine)
		return err
	}, func(err error) {
		if err != nil {
			p.fault = fmt.Errorf("ps: restore snapshot %d: %w", a.Snapshot, err)
			return
		}
		p.shards, p.since = map[int]shard{}, map[int]*changeTracker{}
		clear(p.deltaRows)
		for i := range shards {
			if mine(i) {
				p.shards[i], p.since[i] = shards[i], newChangeTracker()
			}
		}
		for _, part := range parts {
			for _, i := range part.Shards {
				if mine(i) {
					p.since[i] = trackerForLoadedShard(part.Base(i, tableName))
				}
			}
		}
		p.watch.onRestore(p, a)
		p.step(&pscore.Event{Kind: pscore.Restored, Generation: a.Generation, Number: a.Snapshot, Cut: order.Start(&a), Round: a.Round, Examples: a.Examples})
	})
}

// handleRequest passes a request to the core, which calls answer with the reply. It refuses the request if this process has
// lost its session lease.
func (p *psNode) handleRequest(ev pscore.Event, ids []uint64, answer func(any, error)) {
	if !p.n.holdsLease() {
		answer(nil, fmt.Errorf("ps: this process has lost its session lease: %w", tidemill.ErrFenced))
		return
	}
	if g, _ := p.core.Generation(); p.fault != nil && ev.Generation == g {
		answer(nil, p.fault)
		return
	}
	p.nextID++
	ev.ID = p.nextID
	p.calls[ev.ID] = &psCall{ev, answer, ids}
	p.step(&ev)
}

// captureAndWriteShards captures the shards, and reports that by calling the function marked. It then writes the captured state to
// the store, and replies with a description of the written blobs.
func (p *psNode) captureAndWriteShards(ev pscore.Event, number int64, marked func(), answer func(any, error)) {
	p.handleRequest(ev, nil, func(v any, err error) {
		if err != nil {
			answer(nil, err)
			return
		}
		m := v.(psSnapshotCapture)
		marked()
		if !p.n.holdsLease() {
			answer(nil, fmt.Errorf("ps: this process has lost its session lease: %w", tidemill.ErrFenced))
			return
		}
		prefix, err := snapshot.PartBlobNaming{
			Job: jobName, Number: number, Generation: ev.Generation, Epoch: p.asg.Seq, Attempt: m.attempt, Member: p.n.id(),
		}.Prefix()
		if err != nil {
			answer(nil, err)
			return
		}
		var part snapshot.Part
		p.w.runOnStore(p.n, func(ctx context.Context, b *blob.Bucket) (err error) {
			part, err = writeSnapshotPart(ctx, b, prefix, m.shards)
			return err
		}, func(err error) {
			if errors.Is(err, tidemill.ErrUnavailable) {
				// The outcome of the write is unknown, so report it as failed.
				err = fmt.Errorf("ps: write snapshot %d: %w", number, tidemill.ErrFull)
			}
			if err == nil {
				for i, x := range m.shards {
					x.tried.wrote, x.tried.done = part.Base(i, tableName), true
				}
			}
			answer(snapshotReply{part, m.examples}, err)
		})
	})
}

// snapshotReply is a parameter server's reply to a snapshot request.
type snapshotReply struct {
	part     snapshot.Part
	examples int64
}
