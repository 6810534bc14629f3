package sim

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/order"
	pscore "github.com/tidemill/tidemill/ps/core"
	trainercore "github.com/tidemill/tidemill/trainer/core"
)

// trainerNode is a simulated trainer. It takes part in the leader election, and runs the job's real state machine
// (package trainer/core) while it leads. It models the code that trainer.Trainer has around that state machine.
type trainerNode struct {
	w        *World
	n        *node
	election *session
	leads    bool

	workers map[string]int
	pss     []string
	leaving map[string]bool

	core       *trainercore.Core
	seen       assignmentRecord // the job's record, as last delivered by the watch
	rev        uint64           // revision of the record that this leader last wrote or took over
	takingOver bool             // true while the lease is being confirmed before taking over the job
	queue      []func(done func())
	busy       bool
	// parts holds the written snapshot parts, by snapshot number and parameter server.
	parts  map[int64]map[string]snapshotReply
	parent int64
	seq    *sequencer // most recent sequencer; nil if none was started
	val    *simJudge
	left   []*snapshot.Manifest // snapshots that this trainer has committed but not yet offered to the gate

	collecting, collectMore bool
}

func newTrainerNode(w *World, n *node) *trainerNode { return &trainerNode{w: w, n: n} }

// campaignForLeader tries to acquire the leader's lease until it succeeds.
func (t *trainerNode) campaignForLeader() {
	s := &session{w: t.w, n: t.n, key: "leader", value: t.n.id()}
	s.held = func() {
		t.w.tracef("%s leads", t.n.id())
		t.leads = true
	}
	s.lost = func() {
		t.w.tracef("%s no longer leads", t.n.id())
		t.resign()
		if t.n.trainer == t {
			t.campaignForLeader()
		}
	}
	t.election = s
	s.acquire()
}

// resign stops all activities of the leader.
func (t *trainerNode) resign() {
	t.leads, t.core, t.val, t.left = false, nil, nil, nil
	t.queue, t.busy, t.parts = nil, false, nil
	t.takingOver = false
}

// onWatchUpdate receives the current members and the job's record. If this trainer leads and is not running the job yet, it
// takes the job over.
func (t *trainerNode) onWatchUpdate(workers map[string]int, pss []string, leaving map[string]bool, rec assignmentRecord) {
	t.workers, t.pss, t.leaving = workers, pss, leaving
	if rec.rev > t.seen.rev {
		t.seen = rec
	}
	if !t.leads {
		return
	}
	if t.core == nil {
		switch {
		case t.seen.rev == 0:
		case !tidemill.JobOver(t.seen.asg.State) || t.val == nil:
			t.takeOverJob()
		}
		return
	}
	if t.seen.rev > t.rev && t.seen.asg.Leader.ID != t.n.id() {
		t.step(&trainercore.Event{Kind: trainercore.NotAssigned})
		return
	}
	t.step(t.membersEvent()) // the real trainer also reports the members at every lease renewal
	t.reportShardLoad()
	t.requestDelta()
}

// takeOverJob starts running the job from its record once the store has confirmed the lease. Any later leader then writes
// after that record was read, so a compare-and-set on its revision cannot overwrite the later leader's record.
func (t *trainerNode) takeOverJob() {
	if t.takingOver {
		return
	}
	t.takingOver = true
	rec, lease := t.seen, t.election
	lease.confirmLease(func() {
		if t.election != lease || !t.takingOver {
			return
		}
		t.takingOver = false
		switch {
		case t.core != nil:
		case !tidemill.JobOver(rec.asg.State):
			t.lead(rec)
		case t.val == nil:
			t.startJudge(true)
		}
	})
}

func (t *trainerNode) membersEvent() *trainercore.Event {
	workers := map[string]int{}
	for id, slots := range t.workers {
		workers[id] = slots
	}
	return &trainercore.Event{Kind: trainercore.Members, Workers: workers, PS: slices.Clone(t.pss), Leaving: t.leaving}
}

// lead starts running the job as its leader.
func (t *trainerNode) lead(rec assignmentRecord) {
	a := rec.asg
	t.rev = rec.rev
	t.core = trainercore.New(trainercore.Config{
		Staleness: t.w.cfg.Staleness, Batch: t.w.cfg.Batch, Window: 8 * t.w.cfg.Batch, Every: t.w.cfg.Every,
		Partitions: t.w.cfg.Partitions, Shards: t.w.cfg.Shards, End: a.Spec.Train.End, Proofs: []int64{a.Proof},
	})
	t.parts = map[int64]map[string]snapshotReply{}
	t.startJudge(false)
	a.Leader = tidemill.Member{ID: t.n.id()}
	a.Partitions, a.Shards, a.Origins = slices.Clone(a.Partitions), slices.Clone(a.Shards), slices.Clone(a.Origins)
	t.step(&trainercore.Event{Kind: trainercore.Lead, Assignment: a})
	t.step(t.membersEvent())
}

// postEventToCore sends an event to the given state machine, unless the trainer has replaced it in the meantime.
func (t *trainerNode) postEventToCore(core *trainercore.Core, ev trainercore.Event) {
	t.w.runOnNode(t.n, t.n.incarnation, 0, func() {
		if t.core == core {
			t.step(&ev)
		}
	})
}

// enqueueTask runs f after all previously enqueued functions. All accesses to the store and the records go through this
// queue, in order. f must call done when it has finished.
func (t *trainerNode) enqueueTask(f func(done func())) {
	t.queue = append(t.queue, f)
	if !t.busy {
		t.runNextTask()
	}
}

func (t *trainerNode) runNextTask() {
	if len(t.queue) == 0 {
		t.busy = false
		return
	}
	f := t.queue[0]
	t.queue, t.busy = t.queue[1:], true
	core, once := t.core, false
	f(func() {
		if t.core == core && !once {
			once = true
			t.runNextTask()
		}
	})
}

// runOnStoreWithRetry runs f on the object store. It retries f for as long as this trainer runs the job with the given state machine.
func (t *trainerNode) runOnStoreWithRetry(core *trainercore.Core, f func(ctx context.Context, b *blob.Bucket) error, done func(error)) {
	t.w.retryOnStore(t.n, func() bool { return t.core == core }, t.w.runOnStore, f, func(err error) {
		if t.core == core {
			done(err)
		}
	})
}

func (t *trainerNode) step(ev *trainercore.Event) {
	if t.core == nil {
		return
	}
	core := t.core
	for _, e := range slices.Clone(core.Step(ev)) {
		switch e.Kind {
		case trainercore.AppendFence:
			gen := core.Assignment().Generation
			t.enqueueTask(func(done func()) { t.appendFenceRecord(core, gen, done) })
		case trainercore.WriteAssignment:
			t.enqueueTask(func(done func()) { t.writeAssignment(core, e.Assignment, done) })
		case trainercore.Sequence:
			t.startSequencer(core, &e)
		case trainercore.Grant:
			a := core.Assignment()
			t.w.checks.checkGrant(t.w, &a, &e)
			t.sendGrant(e.Member, wire.Grant{
				Generation: a.Generation, Partition: e.Partition, Epoch: a.Partitions[e.Partition].Epoch, Routes: a.Routes(), Run: e.Run, Next: e.Next,
				Order: e.Order, Floor: e.Floor,
			})
		case trainercore.CopyShard, trainercore.SettleShard:
			t.requestShardMove(core, e)
		case trainercore.TakeSnapshot:
			t.parts[e.Number] = map[string]snapshotReply{}
			for _, id := range e.PS {
				t.requestSnapshotPart(core, id, e)
			}
		case trainercore.TakeDelta:
			t.collectDeltaParts(core, e)
		case trainercore.Commit:
			m := t.buildManifest(core, &e)
			t.enqueueTask(func(done func()) { t.commitSnapshot(core, m, e.Order, done) })
		case trainercore.Depose:
			t.w.tracef("%s is deposed", t.n.id())
			t.resign()
			// The run has ended, but the trainer may still lead. It takes the job over again when it next sees the
			// job's record.
			t.leads = t.election.isLeaseValid()
		}
		if t.core != core {
			return
		}
	}
	if core.Over() && t.core == core {
		// Training is over; the last candidates still wait for their decision.
		t.core, t.queue, t.busy = nil, nil, false
		if t.val != nil {
			t.val.final = true
			t.val.notify()
		}
	}
}

// appendFenceRecord appends a fence record to the chain of snapshots, so that a former leader cannot commit. It then tells the
// trainer's state machine from which snapshot to restart.
func (t *trainerNode) appendFenceRecord(core *trainercore.Core, generation uint64, done func()) {
	var f snapshot.Manifest
	var last *snapshot.Manifest
	var chain *snapshot.Chain
	t.runOnStoreWithRetry(core, func(ctx context.Context, b *blob.Bucket) (err error) {
		if chain, err = snapshot.ManifestChain(b, jobName); err != nil {
			return err
		}
		n, m, err := snapshot.LatestRecordNumber(ctx, chain)
		if err != nil {
			return err
		}
		last = m
		f = snapshot.Manifest{Format: snapshot.Format, Job: jobName, Number: n + 1, Generation: generation}
		if n > 0 {
			top, err := snapshot.ReadManifest(ctx, chain, n)
			if err != nil {
				return err
			}
			f.Generation = max(f.Generation, top.Generation)
			if top.Fence != nil {
				f.Generation = max(f.Generation, top.Fence.Generation)
			}
		}
		f.Fence = &snapshot.FenceRecord{Generation: f.Generation + 1, Holder: t.n.id(), Since: snapshot.FirstFenceAfter(m)}
		return nil
	}, func(err error) {
		if err != nil {
			t.postEventToCore(core, trainercore.Event{Kind: trainercore.Stop, Final: tidemill.JobFailed, Reason: err.Error()})
			done()
			return
		}
		t.runOnStoreWithRetry(core, func(ctx context.Context, b *blob.Bucket) error {
			return snapshot.CommitManifest(ctx, chain, &f)
		}, func(err error) {
			if errors.Is(err, tidemill.ErrExists) {
				t.appendFenceRecord(core, f.Generation, done) // another trainer appended first, so read the last manifest again
				return
			}
			if errors.Is(err, tidemill.ErrCorrupt) { // the store has lost a record that was readable a moment ago
				t.postEventToCore(core, trainercore.Event{Kind: trainercore.Stop, Final: tidemill.JobFailed, Reason: err.Error()})
				done()
				return
			}
			if err != nil {
				t.w.fail("%s cannot append a fence record: %v", t.n.id(), err)
				return
			}
			from := tidemill.Assignment{Generation: f.Generation, Cut: make(tidemill.Cut, t.w.cfg.Partitions)}
			t.parent = 0
			if last != nil {
				from.Snapshot, from.Cut, from.Lanes, from.Round, from.Examples = last.Number, last.Cut, last.Lanes, last.Round, last.Examples
				t.parent = last.Number
				t.queueSnapshotForGate(last)
			}
			t.postEventToCore(core, trainercore.Event{Kind: trainercore.Recovered, Number: f.Number + 1, Assignment: from})
			t.collectGarbage()
			done()
		})
	})
}

// writeAssignment writes the job's record by compare-and-set.
func (t *trainerNode) writeAssignment(core *trainercore.Core, a tidemill.Assignment, done func()) {
	w := t.w
	rev, term := t.rev, t.election.epoch
	w.sendRequest(t.n, "kv", "kv", func(_ *node, answer func(any, error)) {
		if w.records.rev != rev {
			answer(nil, tidemill.ErrConflict)
			return
		}
		w.checks.checkAssignmentWriter(w, t.n.id(), term)
		w.storeAssignment(a)
		answer(w.records.rev, nil)
	}, func(v any, err error) {
		if t.core != core {
			return
		}
		switch {
		case err == nil:
			t.rev = v.(uint64)
			t.postEventToCore(core, trainercore.Event{Kind: trainercore.Assigned})
			done()
		case errors.Is(err, tidemill.ErrConflict):
			// An earlier attempt may have succeeded although its reply was lost.
			if reflect.DeepEqual(w.records.asg, a) {
				t.rev = w.records.rev
				t.postEventToCore(core, trainercore.Event{Kind: trainercore.Assigned})
			} else {
				t.postEventToCore(core, trainercore.Event{Kind: trainercore.NotAssigned})
			}
			done()
		default:
			w.runOnNode(t.n, t.n.incarnation, 20*ms, func() {
				if t.core == core {
					t.writeAssignment(core, a, done)
				}
			})
		}
	})
}

// sendGrant sends a grant over the link to a worker. If the grant is lost, the link breaks, and the worker rejoins over a
// new link.
func (t *trainerNode) sendGrant(member string, g wire.Grant) {
	dst, incarnation := t.w.lookupMember(member)
	if dst == nil {
		return
	}
	if !t.w.decideMessageDelivery(t.n.name, dst.name, "grant") {
		// A lost grant breaks the link. The worker reconnects only once, however many messages were in flight.
		if dst.worker == nil {
			return
		}
		l := dst.worker.loops[g.Partition]
		if l == nil || l.relinks {
			return
		}
		l.relinks = true
		t.w.runOnNode(dst, incarnation, rpcLimit/2, func() {
			l.relinks = false
			if dst.worker != nil && dst.worker.loops[g.Partition] == l && l.joined {
				dst.worker.reportPositionAndOffer(g.Partition, l, true)
			}
		})
		return
	}
	t.w.runOnNode(dst, incarnation, t.w.messageDelay(), func() {
		if dst.worker != nil {
			dst.worker.onGrant(g)
		}
	})
}

// requestSnapshotPart requests one parameter server's part of a snapshot. No rows beyond the snapshot's offsets are trained until
// all servers have captured their state, so a repeated request returns the same state.
func (t *trainerNode) requestSnapshotPart(core *trainercore.Core, id string, e trainercore.Effect) {
	a := core.Assignment()
	gen := a.Generation
	ev := pscore.Event{Kind: pscore.Snapshot, Generation: gen, Routes: a.Routes(), Number: e.Number, Base: e.Base, Round: e.Round, Cut: e.Cut}
	me := t.n.id()
	t.w.sendRequest(t.n, id, "snapshot", func(n *node, answer func(any, error)) {
		if n.ps == nil {
			answer(nil, tidemill.ErrUnavailable)
			return
		}
		n.ps.captureAndWriteShards(ev, e.Number, func() {
			t.w.send(n, me, "snapshot", func(*node) {
				t.postEventToCore(core, trainercore.Event{Kind: trainercore.Marked, Number: e.Number, Member: id})
			})
		}, answer)
	}, func(v any, err error) {
		if t.core != core {
			return
		}
		switch {
		case err == nil:
			if parts := t.parts[e.Number]; parts != nil {
				parts[id] = v.(snapshotReply)
			}
			t.postEventToCore(core, trainercore.Event{Kind: trainercore.Written, Number: e.Number, Member: id})
		case errors.Is(err, tidemill.ErrUnavailable) || errors.Is(err, tidemill.ErrNotReady):
			t.w.runOnNode(t.n, t.n.incarnation, 20*ms, func() {
				if t.core == core && core.Assignment().Generation == gen && slices.Contains(t.pss, id) {
					t.requestSnapshotPart(core, id, e)
				}
			})
		default:
			t.w.runOnNode(t.n, t.n.incarnation, leaseRenew, func() {
				t.postEventToCore(core, trainercore.Event{Kind: trainercore.Lost, Number: e.Number, Member: id})
			})
		}
	})
}

// buildManifest builds a snapshot's manifest from the parts that were written for it.
func (t *trainerNode) buildManifest(core *trainercore.Core, e *trainercore.Effect) *snapshot.Manifest {
	a := core.Assignment()
	m := &snapshot.Manifest{
		Format: snapshot.Format, Job: jobName, Model: modelName, Lineage: "only", Number: e.Number, Generation: a.Generation,
		StreamTopic: topicName, Origins: slices.Clone(a.Origins), Cut: e.Offsets.Clone(), Lanes: e.Cut[:len(a.Lanes)].Clone(), Round: e.Round, Spec: a.Spec,
	}
	for _, run := range e.Schedule {
		s := snapshot.Run{Round: run.Round, Rounds: run.Count}
		for _, p := range run.Parts {
			s.Steps = append(s.Steps, snapshot.Step{Partition: p.Partition, First: p.First, Next: p.First + run.Count*p.Step, Rows: p.Step})
		}
		m.Schedule = append(m.Schedule, s)
	}
	for _, id := range sortedKeys(t.parts[e.Number]) {
		x := t.parts[e.Number][id]
		m.Parts = append(m.Parts, x.part)
		m.Examples = x.examples
	}
	m.Digest = snapshot.DigestOfParts(m.Parts)
	delete(t.parts, e.Number)
	return m
}

// commitSnapshot commits a snapshot by creating its manifest. It first writes the order in which the rows since the parent
// snapshot were trained. The real trainer does that only at staleness 0, but the checks need the order at every
// staleness.
func (t *trainerNode) commitSnapshot(core *trainercore.Core, m *snapshot.Manifest, span order.Span, done func()) {
	m.Parent = t.parent
	taken := false
	t.runOnStoreWithRetry(core, func(ctx context.Context, b *blob.Bucket) error {
		chain, err := snapshot.ManifestChain(b, jobName)
		if err != nil {
			return err
		}
		if span.Rows > 0 && m.Order == nil {
			if err := snapshot.WriteRowOrder(ctx, b, m, span); err != nil {
				return err
			}
			t.w.checks.orders[m.Order.Name] = span
		}
		err = snapshot.CommitManifest(ctx, chain, m)
		if errors.Is(err, tidemill.ErrExists) {
			// An earlier attempt may have succeeded although its reply was lost.
			was, rerr := snapshot.ReadManifest(ctx, chain, m.Number)
			if taken = rerr != nil || was.Fence != nil || was.Generation != m.Generation; !taken {
				return nil
			}
		}
		return err
	}, func(err error) {
		defer done()
		switch {
		case taken:
			t.postEventToCore(core, trainercore.Event{Kind: trainercore.Beaten, Number: m.Number})
		case errors.Is(err, tidemill.ErrInvalid):
			t.postEventToCore(core, trainercore.Event{Kind: trainercore.Stop, Final: tidemill.JobFailed, Reason: fmt.Sprintf("snapshot %d: %v", m.Number, err)})
		case err != nil:
			t.postEventToCore(core, trainercore.Event{Kind: trainercore.Lost, Number: m.Number})
		default:
			t.parent = m.Number
			t.queueSnapshotForGate(m)
			t.postEventToCore(core, trainercore.Event{Kind: trainercore.Committed, Number: m.Number})
			t.collectGarbage()
		}
	})
}
