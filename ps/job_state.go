package ps

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/model/progress"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/watermark"
	"github.com/tidemill/tidemill/ps/core"
	"github.com/tidemill/tidemill/ps/optim"
)

// # A panic fails one job
//
// A parameter server that panics while it applies an event marks that job as broken until the next generation. All calls for the job,
// including waiting ones, get a permanent error. No snapshot of the damaged state can be written, and other jobs continue.
//
// Rejected:
//   - Crashing the process. Jobs share no state, and one batch that always panics would rewind every other job again and again.
//   - Rewinding and retrying. The same batch would come again.

// auxNotes is the name under which a snapshot stores a job's event times and bad rows (type notes).
const auxNotes = "notes"

// job is the state of one job in this process. mu guards the fields after it. Every request builds an event, steps the
// core and carries out the effects while it holds mu.
type job struct {
	name   string
	log    *slog.Logger
	record func(job string, ev *core.Event, effects []core.Effect) // Config.Record; nil if events are not recorded

	shape atomic.Pointer[jobShape] // nil while the job has no shards
	// parallel tasks of the goroutine that holds mu, with which waiting goroutines may help; nil if there are none
	sharing        atomic.Pointer[taskGroup]
	mu             sync.RWMutex
	core           *core.Core
	assigned       tidemill.Assignment
	model          *model.Model
	shards         []*shard // indexed by shard number; nil for shards that another server owns
	owned          []*shard
	calls          map[uint64]*waitingCall
	nextID         uint64
	checked        uint64                    // number of pushes whose blocks were validated
	restore        func(generation uint64)   // starts to restore the state to the generation's cut
	stopRestore    func() (interrupted bool) // cancels the last restore and waits for it; nil before the first restore
	pulled, pushed int64                     // row counts over all shards that this server has ever owned
	fetch          func(e core.Effect)       // starts a Fetch or FetchRest effect
	arrivals       map[int]*incomingShard    // shards being copied to this server, by shard number
	handouts       map[int]*outgoingShard    // shards being copied from this server, by shard number
	rowHints       pulledRowNumbers
	sum            *roundSum     // nil until a round of several pushes is summed
	serial         time.Duration // see wire.Status.Serial
	// fault is set if the state of this generation is unusable. Every request then fails with it.
	fault error
}

// shard is the unit of ownership. It holds a part of every table and some dense blocks. The home shard also holds the
// job's learned state other than parameters.
type shard struct {
	number int
	tables []*table
	blocks []*denseBlock
	home   *homeState // nil except in the home shard
	// pulled and pushed count the rows read and updated since this server got the shard.
	pulled atomic.Int64 // atomic because several goroutines may read rows for one pull
	pushed int64

	sweepClocks []sweepClock // indexed by the partition that owns the pages
	sweeps      []pageSweep  // buffer for the sweeps of the current round
}

// homeState is the state other than parameters that the home shard holds.
type homeState struct {
	learned  engine.Learned
	public   []byte // cached encoding of the part of the learned state that workers need; nil if not yet computed
	moving   []byte // cached encoding for workers that already have the frozen part of the learned state; nil if not yet computed
	stale    bool   // the learned state has changed, so its cached encodings are outdated
	progress *progress.State
	notes    eventTimesAndBadRows
	// movingBytes is the size of the last encoding without the frozen part. The next one is about as large.
	movingBytes int
}

// eventTimesAndBadRows holds the event times and bad rows of a job. It is stored in snapshots.
type eventTimesAndBadRows struct {
	EventMax []int64 `json:"event_max,omitempty"` // newest event time, indexed by partition
	// EventTrials lets later batches undo an advance of the newest event time (EventMax).
	EventTrials map[int]watermark.UnconfirmedNewestTime `json:"event_trials,omitempty"`
	// Bad lists the skipped bad rows that are not yet known to be in the dead-letter topic.
	Bad []snapshot.BadRow `json:"bad,omitempty"`
	// BadCounts counts all rows that were ever skipped, by cause.
	BadCounts map[string]int64 `json:"bad_counts,omitempty"`
}

// recordEventTime records the event time of a partition's next batch.
func (n *eventTimesAndBadRows) recordEventTime(s *tidemill.Spec, p int, ms int64) {
	for len(n.EventMax) <= p {
		n.EventMax = append(n.EventMax, 0)
	}
	if ms == 0 {
		return
	}
	if n.EventTrials == nil {
		n.EventTrials = map[int]watermark.UnconfirmedNewestTime{}
	}
	trial := n.EventTrials[p]
	n.EventMax[p] = trial.Add(n.EventMax[p], ms, s.Time.MaxOutOfOrder)
	n.EventTrials[p] = trial
}

// addBadRows records the skipped rows of one batch. Rows without a label are only counted, not listed.
func (n *eventTimesAndBadRows) addBadRows(bad []snapshot.BadRow) {
	if len(bad) > 0 && n.BadCounts == nil {
		n.BadCounts = map[string]int64{}
	}
	for _, r := range bad {
		n.BadCounts[r.Cause] += 1 + r.More
		if !tidemill.PassedOver(r.Cause) {
			n.Bad = append(n.Bad, r)
		}
	}
}

// dropBadRowsBefore drops the bad rows before the cut, which are now in the dead-letter topic.
func (n *eventTimesAndBadRows) dropBadRowsBefore(cut tidemill.Cut) {
	n.Bad = slices.DeleteFunc(n.Bad, func(r snapshot.BadRow) bool { return cut.Covers(r.Partition, r.Offset) })
}

// shardCounters holds the counters of a shard. Snapshots omit it if all counters are zero.
type shardCounters struct {
	Overflow []int64 `json:"overflow"` // number of ids that found the table full, indexed by table
}

// waitingCall is a request that is waiting for the effect that answers it.
type waitingCall struct {
	done  chan error
	push  *wire.PushRequest
	pull  *wire.PullRequest
	ids   []parallelIDRanges // division of the pull's ids among goroutines, indexed by table
	snap  *wire.SnapshotRequest
	reply *wire.PullReply
	held  wire.Held
	image *snapshotCapture
	// frozen is the result of a Copy request, and changed is the result of a Changes request.
	frozen  *frozenShard
	changed *deltaCapture
}

// Pushed is the payload of a push event: the request, and the division of its ids among goroutines.
type Pushed struct {
	*wire.PushRequest
	parts []parallelIDRanges // division of the ids, indexed by table
}

func newShard(m *model.Model, number, v int) *shard {
	s := &shard{number: number}
	for t, l := range m.Layout.Tables {
		s.tables = append(s.tables, newTable(l, m.Sparse[t].Rule, m.Decay(), m.Spec.Seed, number, v))
	}
	for t, l := range m.Layout.Tensors {
		for b := range l.Blocks() {
			if tidemill.BlockShard(l.Name, b, v) == number {
				s.blocks = append(s.blocks, newDenseBlock(m, t, b))
			}
		}
	}
	if number == tidemill.HomeShard(v) {
		s.home = &homeState{learned: m.NewLearned(), progress: progress.NewForJob(m.Spec), stale: true}
	}
	return s
}

// step runs one event and carries out its effects. The caller holds mu. A panic in step fails this job but no other.
func (j *job) step(ev *core.Event) {
	var c *waitingCall // the call that is currently being answered
	began := time.Now()
	defer func() {
		j.serial += time.Since(began)
		if p := recover(); p != nil {
			err := j.failAfterPanic(p)
			if c != nil {
				c.done <- err
			}
		}
	}()
	effects := j.core.Step(ev)
	if j.record != nil {
		j.record(j.name, ev, effects)
	}
	first := 0 // index of the current round's first Apply effect
	for i, e := range effects {
		if i == 0 || !effects[i-1].More {
			first = i
		}
		switch e.Kind {
		case core.Restore:
			j.fault = nil // the fault belonged to the previous generation
			j.restore(e.Generation)
		case core.Apply:
			if !e.More {
				j.applyRound(effects[first : i+1])
			}
		case core.Fetch, core.FetchRest:
			j.fetch(e)
		case core.Discard:
			j.discardFetchedShard(e.Shard)
		case core.Install:
			j.installFetchedShard(e.Shard, e.Whole)
		case core.Drop:
			j.setShard(e.Shard, nil)
		case core.Forget:
			j.untrackOutgoingShard(e.Shard)
		case core.ForgetChanges:
			j.stopDeltaTracking()
		default:
			if c = j.calls[e.ID]; c == nil {
				continue // the caller has stopped waiting
			}
			delete(j.calls, e.ID)
			var err error
			switch e.Kind {
			case core.Refuse:
				err = e.Err
			case core.Serve:
				err = j.servePull(c.pull, c.ids, c.reply)
			case core.Fenced:
				c.held = e.Held
			case core.Capture:
				if h := j.homeShard(); h != nil {
					h.notes.dropBadRowsBefore(c.snap.Settled)
				}
				c.image, err = j.captureSnapshot(e.Base, e.Attempt)
			case core.Give, core.GiveRest:
				c.frozen, err = j.freezeOutgoingShard(&e)
			case core.GiveChanges:
				c.changed, err = j.captureDelta(e.Whole)
			}
			c.done <- err
			c = nil
		}
	}
}

// excludeFromSerialTime takes the time since began out of the running step's serial time. The caller holds mu.
func (j *job) excludeFromSerialTime(began time.Time) { j.serial -= time.Since(began) }

// failAfterPanic marks the state of this generation as unusable after an event has panicked. It sends the error to all
// waiting calls and returns it. The caller holds mu.
func (j *job) failAfterPanic(panicked any) error {
	j.log.Error("panic while handling an event; the job is unavailable until it is rewound", "job", j.name, "panic", panicked, "stack", string(debug.Stack()))
	j.fault = fmt.Errorf("ps: the parameter server panicked; this is a bug, see its log for the stack trace: %w: %v", tidemill.ErrCorrupt, panicked)
	for id, c := range j.calls {
		delete(j.calls, id)
		c.done <- j.fault
	}
	return j.fault
}

var calls = sync.Pool{New: func() any { return &waitingCall{done: make(chan error, 1)} }}

// lock acquires mu. If the holder of mu is running parallel tasks, lock first helps with them, which is faster than
// sleeping and being woken.
func (j *job) lock() {
	if j.mu.TryLock() {
		return
	}
	if g := j.sharing.Load(); g != nil {
		g.work()
	}
	j.mu.Lock()
}

// startRequest passes a request's event to the job's state machine, whose answer will be sent to c. If startRequest returns an error,
// c receives no answer.
func (j *job) startRequest(ev *core.Event, c *waitingCall) (err error) {
	j.lock()
	defer j.mu.Unlock()
	if g, _ := j.core.Generation(); j.fault != nil && g == ev.Generation {
		return j.fault
	}
	defer func() {
		if p := recover(); p != nil {
			err = j.failAfterPanic(p)
		}
	}()
	if c.push != nil {
		// Validate under the same lock as the step, so that no restore can happen in between.
		if j.core.Admits(ev.Generation, ev.Routes) {
			if err := j.validatePush(c.push); err != nil {
				return err
			}
		}
	}
	j.nextID++
	ev.ID = j.nextID
	j.calls[ev.ID] = c
	j.step(ev)
	return nil
}

// runRequestAndWait runs a request event and waits for its answer.
func (j *job) runRequestAndWait(ctx context.Context, ev *core.Event, c *waitingCall) error {
	if err := j.startRequest(ev, c); err != nil {
		return err
	}
	select {
	case err := <-c.done:
		return err
	default:
	}
	select {
	case err := <-c.done:
		return err
	case <-ctx.Done():
		j.mu.Lock()
		delete(j.calls, ev.ID)
		j.mu.Unlock()
		select { // prefer an answer that has arrived in the meantime
		case err := <-c.done:
			return err
		default:
			return fmt.Errorf("ps: %w: %w", tidemill.ErrUnavailable, ctx.Err())
		}
	}
}

// servePull serves a pull from the current state. The caller holds mu.
func (j *job) servePull(req *wire.PullRequest, parts []parallelIDRanges, into *wire.PullReply) error {
	into.Home, into.Sums = nil, true
	if h := j.homeShard(); h != nil && j.model.Learns() {
		var err error
		if into.Home, err = h.encodeForWorkers(req.Known); err != nil {
			return err
		}
	}
	if req.Bare {
		return nil
	}
	if len(req.IDs) != len(j.model.Layout.Tables) {
		return fmt.Errorf("ps: pull of %d tables, the model has %d: %w", len(req.IDs), len(j.model.Layout.Tables), tidemill.ErrInvalid)
	}
	for len(into.Rows) < len(req.IDs) {
		into.Rows = append(into.Rows, nil)
	}
	into.Rows = into.Rows[:len(req.IDs)]
	n := 0
	for _, s := range j.owned {
		if req.Apart {
			break
		}
		for _, b := range s.blocks {
			if n == len(into.Blocks) {
				into.Blocks = resizeSlice(into.Blocks, n+1)
			}
			d := &into.Blocks[n]
			d.Tensor, d.Index = b.Tensor, b.Block.Block
			d.Values = slices.Grow(d.Values[:0], len(b.Weight))[:len(b.Weight)]
			n++
		}
	}
	into.Blocks = into.Blocks[:n]
	copyBlock := func(i int) {
		d := &into.Blocks[i]
		copy(d.Values, j.findDenseBlock(d.Tensor, d.Index).Weight)
	}
	for t, ids := range req.IDs {
		dim := j.model.Layout.Tables[t].Dim
		rows := slices.Grow(into.Rows[t][:0], len(ids)*dim)[:len(ids)*dim]
		into.Rows[t] = rows
		j.pulled += int64(len(ids))
		if !j.readRowsInParallel(t, rows, ids, &parts[t], j.rowHints.bufferForPull(req.Partition, t, len(ids)), n, copyBlock) {
			return fmt.Errorf("ps: the pull has an id of a shard that another server owns: %w", tidemill.ErrFenced)
		}
		n = 0
	}
	for i := range n {
		copyBlock(i)
	}
	return nil
}

// validatePush validates a push against the model before the push reaches the core, so that a buffered push can always be
// applied.
func (j *job) validatePush(req *wire.PushRequest) error {
	bad := func(format string, args ...any) error {
		return fmt.Errorf("ps: push: "+format+": %w", append(args, tidemill.ErrInvalid)...)
	}
	tables := j.model.Layout.Tables
	if len(req.IDs) != len(tables) || len(req.Grads) != len(tables) {
		return bad("%d tables, the model has %d", len(req.IDs), len(tables))
	}
	if req.Range.Empty() || req.Examples < 0 {
		return bad("range %v with %d examples", req.Range, req.Examples)
	}
	for t, ids := range req.IDs {
		if len(req.Grads[t]) != len(ids)*tables[t].Dim {
			return bad("table %q has %d values for %d rows of %d", tables[t].Name, len(req.Grads[t]), len(ids), tables[t].Dim)
		}
		if len(j.owned) == len(j.shards) {
			continue
		}
		for _, id := range ids {
			if j.shards[tidemill.ShardOf(id, len(j.shards))] == nil {
				return bad("an id belongs to a shard that another server owns")
			}
		}
	}
	j.checked++
	for _, b := range req.Blocks {
		own := j.findDenseBlock(b.Tensor, b.Index)
		if own == nil || len(own.Weight) != len(b.Values) {
			return bad("block %d of tensor %d with %d values", b.Index, b.Tensor, len(b.Values))
		}
		if own.checked == j.checked { // blocks are updated concurrently, so a duplicate would be a data race
			return bad("block %d of tensor %d occurs twice", b.Index, b.Tensor)
		}
		own.checked = j.checked
	}
	if req.Tag != nil && j.homeShard() == nil {
		return bad("the push has a tag, but another server owns the home shard")
	}
	return nil
}

func (j *job) findDenseBlock(tensor, index int) *denseBlock {
	if tensor < 0 || tensor >= len(j.model.Layout.Tensors) {
		return nil
	}
	s := j.shards[tidemill.BlockShard(j.model.Layout.Tensors[tensor].Name, index, len(j.shards))]
	if s == nil {
		return nil
	}
	for _, b := range s.blocks {
		if b.Tensor == tensor && b.Block.Block == index {
			return b
		}
	}
	return nil
}

func (j *job) homeShard() *homeState {
	if s := j.shards[tidemill.HomeShard(len(j.shards))]; s != nil {
		return s.home
	}
	return nil
}

// applyRound applies the pushes of a round, given as their Apply effects. At a staleness other than 0, each push is its
// own round. The caller holds mu, and the pushes have passed check.
func (j *job) applyRound(round []core.Effect) {
	summed := len(round) > 1
	if summed {
		if j.sum == nil || j.sum.model != j.model {
			j.sum = newRoundSum(j)
		}
		j.sum.apply(round)
	}
	scans, sweeps := j.dueExpiryScans(round), j.sweepInputs(round) // the pushes may be reused once they are applied
	for i := range round {
		p := round[i].Payload.(*Pushed)
		if !summed || j.sum.partial {
			j.applyPush(p, round[i].Before, summed)
		} else if p.Tag != nil {
			if err := j.mergeTag(p.PushRequest); err != nil {
				j.fault = err
			}
		}
		if p.Done != nil {
			p.Done()
		}
	}
	j.runPageSweeps(sweeps)
	j.runPageExpiryScans(scans)
}

// applyPush applies a push. If its round was summed, it skips the tables and tensors that the sum has updated. The caller
// holds mu.
func (j *job) applyPush(req *Pushed, before int64, summed bool) {
	k := req.Examples
	dense, decay := j.model.Dense.Scale(before, k), j.model.DecayAt(before)
	// Besides the table updates, there is one task for each dense block, and one for the push's updates to state other
	// than parameters (wire.Tag).
	others := len(req.Blocks) + 1
	var failed error
	other := func(i int) {
		if i == len(req.Blocks) {
			if req.Tag != nil {
				failed = j.mergeTag(req.PushRequest)
			}
			return
		}
		b := req.Blocks[i]
		rule := j.model.TensorRule(b.Tensor)
		if summed && isSummedPerRound(rule) {
			return
		}
		if _, moving := rule.(optim.Moving); moving && k == 0 {
			return // an empty batch must not decay the moving statistics
		}
		j.findDenseBlock(b.Tensor, b.Index).apply(rule, b.Values, dense, decay, before, k)
	}
	for t, ids := range req.IDs {
		if summed && isSummedPerRound(j.model.Sparse[t].Rule) {
			continue
		}
		scale := j.model.Sparse[t].Scale(before, k)
		j.pushed += int64(len(ids))
		j.updateRowsInParallel(t, ids, &req.parts[t], req.Grads[t], j.rowHints.forPush(req.Partition, t, len(ids), j.model.Sparse[t].Rule), scale, before, k, others, other)
		others = 0
	}
	for i := range others {
		other(i)
	}
	for t := range j.model.Sparse {
		if !summed || !isSummedPerRound(j.model.Sparse[t].Rule) {
			j.removeRarelyUsedRows(t, before, k)
		}
	}
	if failed != nil {
		j.fault = failed
	}
}

// encodeForWorkers encodes the part of the learned state that workers need. It omits the frozen part if its argument shows that
// the worker already has that part. Replies share the cached result, so the cache is replaced and never modified in
// place.
func (h *homeState) encodeForWorkers(known uint64) (_ []byte, err error) {
	if h.stale {
		h.public, h.moving, h.stale = nil, nil, false
	}
	if f, ok := h.learned.(engine.PartlyFrozenState); ok && known != 0 && known == f.Frozen() {
		if h.moving == nil {
			h.moving, err = f.AppendPublicSince(make([]byte, 0, h.movingBytes), known)
			h.movingBytes = len(h.moving)
		}
		return h.moving, err
	}
	if h.public == nil {
		h.public, err = h.learned.AppendPublic(nil)
	}
	return h.public, err
}

// stateForServing returns the part of the learned state that predictions need.
func (h *homeState) stateForServing() ([]byte, error) {
	if _, ok := h.learned.(engine.StateWithTrainingData); ok {
		return h.learned.AppendPublic(nil)
	}
	return h.learned.AppendBinary(nil)
}

// mergeTag applies a push's updates to state other than parameters: feature statistics, metrics, event time and bad
// rows. The home shard holds that state. The caller holds mu.
func (j *job) mergeTag(req *wire.PushRequest) error {
	h, tag := j.homeShard(), req.Tag
	log, position := req.Partition, req.Range.First
	// Metrics are kept by position in the merged log of all partitions. That position is the sum of the offsets of the
	// job's parallel parts (lanes).
	if lanes := len(j.assigned.Lanes); lanes > 1 && log < lanes {
		log, position = 0, max(0, j.core.Cut()[:lanes].Rows()-req.Examples)
	}
	if len(tag.Transforms) > 0 {
		if err := h.learned.Merge(tag.Transforms); err != nil {
			return fmt.Errorf("ps: learned state: %w", err)
		}
		h.stale = true
	}
	if err := h.progress.AddIncidentRows(tag.Incidents); err != nil {
		return err
	}
	var err error
	if len(tag.Sums) > 0 {
		err = h.progress.AddBatchSums(log, position, tag.Sums)
	} else {
		err = h.progress.Add(log, position, tag.Outcomes, tag.Weights)
	}
	if err != nil {
		return err
	}
	h.notes.recordEventTime(&j.assigned.Spec, req.Partition, tag.EventMax)
	h.notes.addBadRows(tag.Bad)
	return nil
}

func (h *homeState) capture() (map[string][]byte, *wire.Home, error) {
	state, err := h.learned.AppendBinary(nil)
	if err != nil {
		return nil, nil, err
	}
	public, err := h.learned.AppendPublic(nil)
	if err != nil {
		return nil, nil, err
	}
	prog, err := h.progress.AppendBinary(nil)
	if err != nil {
		return nil, nil, err
	}
	facts, err := json.Marshal(&h.notes)
	if err != nil {
		return nil, nil, err
	}
	bad := slices.Clone(h.notes.Bad)
	slices.SortFunc(bad, func(a, b snapshot.BadRow) int {
		return cmp.Or(cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Offset, b.Offset))
	})
	aux := map[string][]byte{snapshot.AuxTransforms: state, snapshot.AuxProgress: prog, auxNotes: facts}
	if r, ok := h.learned.(engine.StateWithTrainingData); ok {
		recent, err := r.AppendRecent(nil)
		if err != nil {
			return nil, nil, err
		}
		if len(recent) > 0 {
			aux[snapshot.AuxRecent] = recent
		}
	}
	return aux, &wire.Home{
		Progress: prog, Transforms: public,
		EventMax: slices.Clone(h.notes.EventMax), Bad: bad, BadCounts: maps.Clone(h.notes.BadCounts),
	}, nil
}
