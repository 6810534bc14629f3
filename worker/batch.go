package worker

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/engine"
	"github.com/tidemill/tidemill/internal/feature"
	"github.com/tidemill/tidemill/internal/jobrecord"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/progress"
	"github.com/tidemill/tidemill/internal/snapshot"
	"github.com/tidemill/tidemill/internal/wire"
	"github.com/tidemill/tidemill/worker/core"
)

// batcher computes one batch at a time: rows to inputs, parameters to gradient, gradient to
// pushes; while a batch is pushed the next one is prepared and pulled. Its buffers are reused. A ps
// keeps what a push refers to until the round is applied: gradients are not touched before the
// next batch's parameters have been pulled, and ids, which are needed for that pull,
// alternate between two sets of buffers.
type batcher struct {
	o      *loop
	m      *model.Model
	shards []int // ps number by shard
	home   int   // ps number of the home shard's owner

	cur       core.Batch
	*prepared           // of the current batch
	spare     *prepared // the previous batch, whose ids a push may still use
	state     *feature.State
	hasState  bool          // a learned state has been pulled
	guessed   [][]uint64    // by table: memory for checkGuess
	slots     chan struct{} // compute holds one of these
	ws        *feature.Workspace
	others    []*feature.Workspace // of the processors that help to make numbers
	params    engine.Params
	step      engine.Stepper
	onGPU     bool           // where step computes
	deriver   engine.Deriver // step, where ids follow from what was learned; or nil
	result    *engine.Result
	outs      []progress.Outcome
	tag       wire.Tag
	peers     []peer
	times     []int64  // scratch: event times
	hot       *hotRows // nil: no row is kept from batch to batch
	tables    int      // of the engine; those of pages follow
	pages     [][]float32
	early     early
	wholeSums bool // windowed sums are rounded, as jobrecord.WholeSums says
}

// prepared is what is known of a batch before its parameters are.
type prepared struct {
	rng   tidemill.Range
	from  *readAhead
	parts []part // of from
	// made: in is of the parts' blocks, with all that a step needs. Otherwise it is made of rec:
	// ids first (identify), and numbers and labels in compute.
	made    bool
	rec     arrow.RecordBatch // the batch's rows without those put aside; with made, nil until asked for, unless columns remember
	newest  int64             // with made, event time
	arrived time.Time         // the newest row
	rowOf   []int64           // offset of each row; nil while dense from rng.First
	bad     []snapshot.BadRow
	in      *engine.Inputs // own or shared
	derived *engine.Inputs // what the engine computes on: in, unless there is a deriver
	own     engine.Inputs  // of which all is the batcher's
	shared  engine.Inputs  // of which all but keys and offsets is a block's
	offsets []int32        // of shared
	look    []engine.Lookup
	sparse  bool  // ids, look and asks are filled in
	guess   bool  // they follow from the learned state of an earlier round
	asks    []ask // by ps
	paged
}

func newPrepared(ps, tables, pages int) *prepared {
	p := &prepared{asks: make([]ask, ps), paged: newPaged(ps, tables, pages)}
	p.in = &p.own
	for i := range p.asks {
		p.asks[i] = ask{make([][]uint64, tables), make([][]int32, tables)}
	}
	return p
}

func newBatcher(o *loop, a *tidemill.Assignment) *batcher {
	b := &batcher{o: o, m: o.m, state: o.m.Plan.NewState(), ws: o.m.Plan.NewWorkspace(), step: o.m.Engine.NewStepper(), early: newEarly(o.m)}
	number := map[string]int{}
	for i, id := range a.PSes() {
		number[id] = i
	}
	b.shards = make([]int, len(a.Shards))
	for s, owner := range a.Shards {
		b.shards[s] = number[owner.Member]
	}
	b.home = b.shards[tidemill.HomeShard(len(b.shards))]
	b.deriver, _ = b.step.(engine.Deriver)
	b.onGPU = strings.HasPrefix(b.m.Engine.Profile(), tidemill.OnGPUs)
	tables, tensors := b.m.Layout.Tables, b.m.Layout.Tensors
	b.tables = len(b.m.Engine.Tables())
	b.wholeSums = jobrecord.WholeSums(a)
	b.pages = make([][]float32, len(tables)-b.tables)
	b.params.Rows = make([][]float32, b.tables)
	b.params.Dense = make([][]float32, len(tensors))
	for k, t := range tensors {
		b.params.Dense[k] = make([]float32, t.Len())
	}
	b.peers = make([]peer, len(number))
	for i := range b.peers {
		b.peers[i].grads = make([][]float32, len(tables))
	}
	b.prepared, b.spare = newPrepared(len(b.peers), len(tables), len(b.pages)), newPrepared(len(b.peers), len(tables), len(b.pages))
	if core.Keeps(&a.Spec.Train) > 0 {
		b.hot = newHotRows(a.Spec.Train.HotRows, len(b.peers), tables)
	}
	return b
}

// kept returns the number of examples of the current batch.
func (b *batcher) kept() int { return b.in.N }

// begin makes cur the current batch and prepares it. The batch before may still be pushed.
func (b *batcher) begin(ctx context.Context, cur core.Batch) error {
	b.cur = cur
	b.prepared.release()
	b.prepared, b.spare = b.spare, b.prepared
	if b.o.crowded() {
		b.inherit(b.spare)
	}
	return b.prepare(ctx, cur.Range)
}

// inherit takes over those buffers of the batch before that no push refers to, so that a partition has only one set of them.
func (p *prepared) inherit(before *prepared) {
	p.own, before.own = before.own, p.own
	for t := range min(len(p.look), len(before.look)) {
		p.look[t].Index, before.look[t].Index = before.look[t].Index, nil
	}
}

func (p *prepared) release() {
	if p.rec != nil {
		p.rec.Release()
		p.rec = nil
	}
	for i := range p.parts {
		p.from.drop(p.parts[i].block)
	}
	clear(p.parts)
	p.parts, p.made = p.parts[:0], false
}

// prepare reads a batch's rows, and makes of them what can be made before the pull.
func (b *batcher) prepare(ctx context.Context, rng tidemill.Range) (err error) {
	b.prepared.release()
	b.from = b.o.in.rows
	if b.parts, err = b.from.next(ctx, b.parts, rng); err != nil {
		return err
	}
	b.rng, b.bad, b.rowOf, b.sparse, b.guess, b.filled = rng, b.bad[:0], nil, false, false, false
	b.arrived = b.parts[len(b.parts)-1].Appended
	b.made = !slices.ContainsFunc(b.parts, func(p part) bool { return p.plan != b.m.Plan })
	if b.m.Memory != nil && (b.hot != nil || rng.First < b.o.first) {
		b.made = false // pages and weights are pulled apart, or rows are remembered alone
	}
	if b.made {
		err = b.share()
	} else {
		err = b.unpack()
	}
	if err != nil {
		return err
	}
	return b.build(false)
}

// build makes the ids of the batch's rows, which say what rows of parameters it needs. Every batch goes through it, whatever its rows
// came as: in prepare, as far as that takes nothing that its round has learned, and in compute (pulled) if ids are still missing or
// have to be made again.
func (b *batcher) build(pulled bool) error {
	if b.lacks() {
		if !pulled {
			if err := b.askPages(); err != nil || !b.made || b.deriver != nil {
				return err
			}
			if err := b.identify(); err != nil { // which takes nothing of the pages
				return err
			}
			b.askTogether()
			return nil
		}
		if err := b.columns(); err != nil {
			return err
		}
	}
	if !pulled && !b.settled() {
		// The state seldom changes a batch's ids from one round to the next, so a guess usually saves a round trip.
		if b.guess = b.o.remote && b.hasState; !b.guess {
			return nil
		}
	}
	return b.identify()
}

// checkGuess makes the ids again with the state of the batch's round, and pulls again if they are not the guessed ones.
func (b *batcher) checkGuess(ctx context.Context) error {
	b.guessed = resized(b.guessed, len(b.look))
	for t := range b.look {
		b.guessed[t] = append(b.guessed[t][:0], b.look[t].Unique...)
	}
	if err := b.identify(); err != nil {
		return err
	}
	if slices.EqualFunc(b.guessed, b.look, func(ids []uint64, l engine.Lookup) bool { return slices.Equal(ids, l.Unique) }) {
		return nil
	}
	return b.pullAgain(ctx)
}

// settled reports whether the ids of rows are known before the state of their round.
func (b *batcher) settled() bool {
	return b.deriver == nil && (!b.m.Plan.Learns() || b.m.Plan.SparseFrozen(b.state))
}

// compute makes predictions, outcomes and the gradient from what was pulled.
func (b *batcher) compute(ctx context.Context) error {
	if err := b.learned(); err != nil {
		return err
	}
	if b.guess {
		if err := b.checkGuess(ctx); err != nil {
			return err
		}
	}
	known := b.sparse
	if known && b.lacks() { // pages came with the parameters
		if err := b.columns(); err != nil {
			return err
		}
		known = b.sparse // false if repeats were dropped
	}
	for {
		if !known {
			if err := b.build(true); err != nil {
				return err
			}
			if err := b.pullAgain(ctx); err != nil {
				return err
			}
			known = true
		}
		if err := b.gather(); err != nil {
			return err
		}
		if !b.made && b.deriver == nil {
			if err := b.numbers(); err != nil {
				return err
			}
		}
		b.m.Plan.Start(b.in, b.state)
		b.keys()
		if b.deriver != nil {
			b.derived.Partition = max(0, b.o.source)
			b.deriver.Final(b.o.rank(b.rng.Next-1)+1 == b.o.final)
		}
		b.result = b.step.Step(b.derived, b.look, &b.params)
		if err := b.step.Err(); err != nil {
			if b.elsewhere(err) {
				continue
			}
			return err
		}
		bad, err := b.notFinite()
		if err != nil {
			return err
		}
		if len(bad) == 0 {
			break
		}
		b.drop(bad)
		known = false // fewer rows need fewer parameters
	}
	if b.m.Spec.Train.Reduction == tidemill.ReduceSum {
		engine.Scale(b.result, float32(b.in.N))
	}
	engine.ClipNorm(b.result, b.m.Spec.Optimizer.ClipNorm)
	b.scatter()
	return b.tell()
}

// elsewhere has the processor go on where the device has failed and the job's bits need not stay the same. It reports whether the
// batch can be computed again.
func (b *batcher) elsewhere(err error) bool {
	if !errors.Is(err, engine.ErrDevice) {
		return false
	}
	if f := b.o.w.cfg.Events.Device; f != nil {
		f(b.o.job, err)
	}
	m, compile := b.m.Spare()
	if m == nil || compile != nil {
		return false
	}
	b.step, b.onGPU = m.NewStepper(), false
	return true
}
