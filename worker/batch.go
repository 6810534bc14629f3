package worker

import (
	"context"
	"errors"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/model/progress"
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
	guessedIDs     [][]uint64    // scratch buffers for pullAgainIfIDsChanged, indexed by table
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
	sample         sampleBuffers
}

// preparedBatch holds the parts of a batch that can be computed before its parameters are pulled.
type preparedBatch struct {
	rng         tidemill.Range
	from        *readAhead
	parts       []rowBlockSlice // the batch's rows, as ranges of blocks that were read ahead
	inputSource inputSource
	stage       batchStage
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
	requested []rowIDsForServer // ids to pull, indexed by parameter server
	batchWindowPages
}

func newPreparedBatch(ps, tables, pages int) *preparedBatch {
	p := &preparedBatch{requested: make([]rowIDsForServer, ps), batchWindowPages: newBatchWindowPages(ps, tables, pages)}
	p.in = &p.own
	for i := range p.requested {
		p.requested[i] = newRowIDsForServer(tables)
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
	p.parts, p.inputSource = p.parts[:0], fromRows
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
	b.step, b.pool = m.NewStepper(), b.loop.w.slots.cpuSlots
	return true
}
