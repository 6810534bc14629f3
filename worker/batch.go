package worker

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/model/progress"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/worker/core"
)

// batchProcessor computes one batch at a time. It converts rows to inputs, computes the gradient from the parameters, and
// builds the pushes. While one batch is being pushed, the next one is prepared and pulled.
//
// The batchProcessor reuses its buffers, but a parameter server references a push's buffers until the round is applied. The
// gradient buffers are therefore not overwritten until the next batch's parameters have been pulled. The ids are needed
// for that pull, so they alternate between two sets of buffers.
type batchProcessor struct {
	loop   *trainingLoop
	m      *model.Model
	shards []int // index of the owning parameter server, by shard
	home   int   // index of the parameter server that owns the home shard, which holds feature statistics and metrics

	cur            core.Batch
	*preparedBatch                // the current batch
	spare          *preparedBatch // the previous batch, whose ids a push may still use
	state          *feature.State
	hasState       bool          // the learned state, such as feature statistics, has been pulled at least once
	guessed        [][]uint64    // scratch buffers for pullAgainIfIDsChanged, indexed by table
	slots          chan struct{} // semaphore of which the current batch holds a slot while it is computed
	ws             *feature.Workspace
	others         []*feature.Workspace // workspaces of the helper goroutines that compute numeric features
	params         engine.Params
	step           engine.Stepper
	pool           chan struct{}          // semaphore from which the next batch takes its slot
	deriver        engine.StatefulStepper // derives the batch's ids if they depend on the engine's learned state; otherwise nil
	result         *engine.Result
	outs           []progress.Outcome
	outWeights     []float32 // weight of each outcome; empty if all weights are 1
	tag            wire.Tag
	peers          []serverRequestsAndReply
	times          []int64  // scratch buffer for event times
	hot            *hotRows // cache of frequently used rows; nil if the job has none
	tables         int      // number of the engine's tables; the tables with the state of windowed aggregates follow them
	pages          [][]float32
	early          precomputePlan
	raw            feature.RawNumbers // the current batch's part of its blocks' raw numbers
	wholeSums      bool               // windowed sums are rounded; see jobrecord.UsesWholeWindowSums
}

// preparedBatch holds the parts of a batch that can be computed before its parameters are pulled.
type preparedBatch struct {
	rng   tidemill.Range
	from  *readAhead
	parts []rowBlockSlice // the batch's rows, as ranges of blocks that were read ahead
	// The field made is true if the batch's inputs were precomputed when its rows were read. Otherwise the
	// inputs are computed from the rows: first the ids (in batchProcessor.computeAndRouteIDs), then the numbers and labels (in
	// batchProcessor.computeGradient).
	made bool
	// the batch's rows without the bad ones; with precomputed inputs, they are assembled only on demand or for windowed
	// aggregates
	rec       arrow.RecordBatch
	newest    int64     // event time that the batch has reached; set only if the inputs were precomputed
	arrived   time.Time // time at which the newest row was appended to the stream
	rowOf     []int64   // offset of each row; nil while the offsets are consecutive from rng.First
	bad       []snapshot.BadRow
	in        *engine.Inputs // the batch's inputs; points to either preparedBatch.own or preparedBatch.shared
	derived   *engine.Inputs // inputs that the engine receives; they differ from the batch's inputs only if an engine.StatefulStepper computes the ids
	own       engine.Inputs  // inputs whose buffers all belong to the batchProcessor
	shared    engine.Inputs  // inputs that alias a block's buffers, except for keys and offsets
	offsets   []int32        // buffer for shared.Offsets
	lookups   []engine.Lookup
	sparse    bool              // the batch's ids, their lookups and the lists of ids to pull have been computed
	guess     bool              // the ids were computed from the learned state of an earlier round
	requested []rowIDsForServer // ids to pull, indexed by parameter server
	batchWindowPages
}

func newPreparedBatch(ps, tables, pages int) *preparedBatch {
	p := &preparedBatch{requested: make([]rowIDsForServer, ps), batchWindowPages: newBatchWindowPages(ps, tables, pages)}
	p.in = &p.own
	for i := range p.requested {
		p.requested[i] = rowIDsForServer{make([][]uint64, tables), make([][]int32, tables)}
	}
	return p
}

func newBatchProcessor(o *trainingLoop, a *tidemill.Assignment) *batchProcessor {
	b := &batchProcessor{loop: o, m: o.m, state: o.m.Plan.NewState(), ws: o.m.Plan.NewWorkspace(), step: o.m.Engine.NewStepper(), early: newPrecomputePlan(o.m)}
	number := map[string]int{}
	for i, id := range a.PSes() {
		number[id] = i
	}
	b.shards = make([]int, len(a.Shards))
	for s, owner := range a.Shards {
		b.shards[s] = number[owner.Member]
	}
	b.home = b.shards[tidemill.HomeShard(len(b.shards))]
	b.deriver, _ = b.step.(engine.StatefulStepper)
	b.pool = o.w.slots.forJob(&a.Spec, b.m.Engine.Profile())
	tables, tensors := b.m.Layout.Tables, b.m.Layout.Tensors
	b.tables = len(b.m.Engine.Tables())
	b.wholeSums = jobrecord.UsesWholeWindowSums(a)
	b.pages = make([][]float32, len(tables)-b.tables)
	b.params.Rows = make([][]float32, b.tables)
	b.params.Dense = make([][]float32, len(tensors))
	for k, t := range tensors {
		b.params.Dense[k] = make([]float32, t.Len())
	}
	b.peers = make([]serverRequestsAndReply, len(number))
	for i := range b.peers {
		b.peers[i].grads = make([][]float32, len(tables))
	}
	b.preparedBatch, b.spare = newPreparedBatch(len(b.peers), len(tables), len(b.pages)), newPreparedBatch(len(b.peers), len(tables), len(b.pages))
	if core.Keeps(&a.Spec.Train) > 0 {
		b.hot = newHotRows(a.Spec.Train.HotRows, len(b.peers), tables)
	}
	return b
}

// exampleCount returns the number of examples of the current batch.
func (b *batchProcessor) exampleCount() int { return b.in.N }

// beginBatch makes cur the current batch and prepares it. The push of the previous batch may still be in progress.
func (b *batchProcessor) beginBatch(ctx context.Context, cur core.Batch) error {
	b.cur = cur
	b.preparedBatch.release()
	b.preparedBatch, b.spare = b.spare, b.preparedBatch
	if b.loop.workerHasManyPartitions() {
		b.reuseBuffers(b.spare)
	}
	return b.prepareInputsBeforePull(ctx, cur.Range)
}

// reuseBuffers takes over the buffers of the previous batch that no push references, so that the partition needs only one
// set of them.
func (p *preparedBatch) reuseBuffers(before *preparedBatch) {
	p.own, before.own = before.own, p.own
	for t := range min(len(p.lookups), len(before.lookups)) {
		p.lookups[t].Index, before.lookups[t].Index = before.lookups[t].Index, nil
	}
}

func (p *preparedBatch) release() {
	if p.rec != nil {
		p.rec.Release()
		p.rec = nil
	}
	for i := range p.parts {
		p.from.releaseBlock(p.parts[i].rowBlock)
	}
	clear(p.parts)
	p.parts, p.made = p.parts[:0], false
}

// prepareInputsBeforePull reads the rows of a batch and computes the inputs that do not depend on the pull.
func (b *batchProcessor) prepareInputsBeforePull(ctx context.Context, rng tidemill.Range) (err error) {
	b.preparedBatch.release()
	b.from = b.loop.reader.rows
	if !b.from.isRangeBuffered(rng) {
		b.loop.setActivity(awaitsRows)
	}
	if b.parts, err = b.from.next(ctx, b.parts, rng); err != nil {
		return err
	}
	b.loop.setActivity(computes)
	b.rng, b.bad, b.rowOf, b.sparse, b.guess, b.filled = rng, b.bad[:0], nil, false, false, false
	b.arrived = b.parts[len(b.parts)-1].Appended
	b.made = !slices.ContainsFunc(b.parts, func(p rowBlockSlice) bool { return p.plan != b.m.Plan })
	if b.m.Memory != nil && (b.hot != nil || b.hasWarmUpRows()) {
		// precomputed inputs are unusable if the state of the windowed aggregates must be pulled separately from the
		// weights, or if some rows only update the aggregates
		b.made = false
	}
	if b.made {
		err = b.usePrecomputedInputs()
	} else {
		err = b.assembleUsableRows()
	}
	if err != nil {
		return err
	}
	return b.buildParameterIDs(false)
}

// buildParameterIDs computes the ids of the parameter rows that the batch needs. batchProcessor.prepareInputsBeforePull calls it for every batch before
// the pull, when it can do only the work that does not need the round's learned state. If ids are still missing or must
// be recomputed after the pull, batchProcessor.computeGradient calls it again with the argument true.
func (b *batchProcessor) buildParameterIDs(pulled bool) error {
	if b.needsWindows() {
		if !pulled {
			if err := b.listNeededWindowPages(); err != nil || !b.canComputeIDsBeforePages() {
				return err
			}
			if err := b.computeIDsOfUsableRows(); err != nil {
				return err
			}
			b.addWindowPagesToPull()
			return nil
		}
		if err := b.computeWindows(); err != nil {
			return err
		}
	}
	if !pulled && !b.idsNeedNoLearnedState() {
		// The learned state seldom changes a batch's ids from one round to the next, so a guess usually saves a round
		// trip.
		if b.guess = b.loop.remote && b.hasState; !b.guess {
			return nil
		}
	}
	return b.computeAndRouteIDs()
}

// pullAgainIfIDsChanged recomputes the ids with the learned state of the batch's round, and pulls again if they differ from the
// guessed ids.
func (b *batchProcessor) pullAgainIfIDsChanged(ctx context.Context) error {
	b.guessed = resizeSlice(b.guessed, len(b.lookups))
	for t := range b.lookups {
		b.guessed[t] = append(b.guessed[t][:0], b.lookups[t].Unique...)
	}
	if err := b.computeAndRouteIDs(); err != nil {
		return err
	}
	if slices.EqualFunc(b.guessed, b.lookups, func(ids []uint64, l engine.Lookup) bool { return slices.Equal(ids, l.Unique) }) {
		return nil
	}
	return b.pullMoreInSameRound(ctx)
}

// idsNeedNoLearnedState reports whether a batch's ids can be computed without the learned state of its round.
func (b *batchProcessor) idsNeedNoLearnedState() bool {
	return b.deriver == nil && (!b.m.Plan.Learns() || b.m.Plan.SparseFrozen(b.state))
}

// computeGradient computes the predictions, outcomes and gradient from the pulled parameters.
func (b *batchProcessor) computeGradient(ctx context.Context) error {
	if err := b.loadLearnedState(); err != nil {
		return err
	}
	if b.guess {
		if err := b.pullAgainIfIDsChanged(ctx); err != nil {
			return err
		}
	}
	known := b.sparse
	if known && b.needsWindows() { // the state of the windowed aggregates was pulled together with the parameters
		if err := b.computeWindows(); err != nil {
			return err
		}
		known = b.sparse // the ids must be recomputed if duplicate rows were dropped
	}
	for {
		if !known {
			if err := b.buildParameterIDs(true); err != nil {
				return err
			}
			if err := b.pullMoreInSameRound(ctx); err != nil {
				return err
			}
			known = true
		}
		if err := b.arrangeParamsForEngine(); err != nil {
			return err
		}
		if b.deriver == nil {
			if err := b.fillNumbersAndLabels(); err != nil {
				return err
			}
		}
		b.m.Plan.Start(b.in, b.state)
		b.fillExampleRandomSeeds()
		if b.deriver != nil {
			b.derived.Partition = max(0, b.loop.source)
			b.deriver.Final(b.loop.rankOfOffset(b.rng.Next-1)+1 == b.loop.final)
		}
		b.result = b.step.Step(b.derived, b.lookups, &b.params)
		if err := b.step.Err(); err != nil {
			if b.fallBackToCPU(err) {
				continue
			}
			return err
		}
		bad, err := b.findNonFiniteRows()
		if err != nil {
			return err
		}
		if len(bad) == 0 {
			break
		}
		b.dropBadRows(bad)
		known = false // the remaining rows need fewer parameters, so recompute the ids
	}
	if b.m.Spec.Train.Reduction == tidemill.ReduceSum {
		engine.Scale(b.result, float32(b.in.N))
	}
	engine.ClipGradientNorm(b.result, b.m.Spec.Optimizer.ClipNorm)
	b.splitGradient()
	return b.buildPushTag()
}

// fallBackToCPU switches to the CPU if err is a device failure and the job does not require identical bits. It reports
// whether the batch can be computed again.
func (b *batchProcessor) fallBackToCPU(err error) bool {
	if !errors.Is(err, engine.ErrDevice) {
		return false
	}
	if f := b.loop.w.cfg.Events.Device; f != nil {
		f(b.loop.job, err)
	}
	m, compile := b.m.Spare()
	if m == nil || compile != nil {
		return false
	}
	b.step, b.pool = m.NewStepper(), b.loop.w.slots.cpu
	return true
}
