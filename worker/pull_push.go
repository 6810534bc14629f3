package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/model/progress"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/watermark"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/worker/core"
)

// # One round trip per round
//
// Every round pulls and pushes all dense blocks. Blocks have as few as 1,024 values, so that a small layer spreads over the servers too.
// The blocks' shards are fixed by a hash, so the trainer swaps shards between servers (core/owners.go) until each has about the same number
// of dense parameters.
//
// Rejected:
//   - Larger batches behind a slow network. Results would depend on the network.
//   - Summing the lanes' gradients in the worker. It would save most of the pushed dense bytes, but the order of the additions, and so the
//     bits, would depend on the number of workers.
//
// Limits. A job with windowed aggregates takes two round trips if its ids depend on the aggregates, as those of auto do, and one more at a
// staleness other than 0. A round of a few rows moves all dense parameters twice, like a full one. Load balancing moves shards by their
// sparse rows alone, and may make the dense parameters uneven again.

// rowIDsForServer lists the rows of each table that are pulled from or pushed to one parameter server.
type rowIDsForServer struct {
	ids [][]uint64
	// spans holds, for each table, the positions of those ids in the list of all servers' ids. That list is usually sorted by
	// shard, so the spans are few. They are unused if there is one server.
	spans [][]idSpan
}

// idSpan is the range [from, end) of a list of ids.
type idSpan struct{ from, end int }

func newRowIDsForServer(tables int) rowIDsForServer {
	return rowIDsForServer{make([][]uint64, tables), make([][]idSpan, tables)}
}

// serverRequestsAndReply holds the requests and the reply for one parameter server.
type serverRequestsAndReply struct {
	grads [][]float32
	kept  keptRows
	pull  wire.PullRequest
	reply wire.PullReply
	push  wire.PushRequest
}

func (b *batchProcessor) requestHeader() wire.Header {
	return wire.Header{Job: b.loop.job, Generation: b.loop.generation, Partition: b.loop.partition, Epoch: b.loop.epoch, Round: b.cur.Round, Routes: b.loop.routes}
}

// splitByServer distributes the ids of table t among the per-server lists in its first argument, according to the
// server that owns each id.
func (b *batchProcessor) splitByServer(asks []rowIDsForServer, t int, ids []uint64) {
	if len(asks) == 1 {
		asks[0].ids[t] = ids
		return
	}
	for i := range asks {
		asks[i].ids[t], asks[i].spans[t] = asks[i].ids[t][:0], asks[i].spans[t][:0]
	}
	owners := b.shards
	for from := 0; from < len(ids); {
		owner, end := owners[tidemill.ShardOf(ids[from], len(owners))], from+1
		for end < len(ids) && owners[tidemill.ShardOf(ids[end], len(owners))] == owner {
			end++
		}
		p := &asks[owner]
		p.ids[t], p.spans[t] = append(p.ids[t], ids[from:end]...), append(p.spans[t], idSpan{from, end})
		from = end
	}
}

// pull pulls the batch's rows from server i. It may be called concurrently for different servers.
func (b *batchProcessor) pull(ctx context.Context, i int) error {
	p := b.buildPull(i)
	if shared := b.combinerOf(i); shared != nil {
		return shared.pull(ctx, b.loop.ps[i], b.cur.Members, &p.pull, &p.reply)
	}
	return b.pullUncachedRows(ctx, b.loop.ps[i], i)
}

// pushAndPull sends server i, a wire.Exchanger, the previous batch's push and this batch's pull. It may be called
// concurrently for different servers.
func (b *batchProcessor) pushAndPull(ctx context.Context, i int) error {
	p, server := b.buildPull(i), b.loop.ps[i].(wire.Exchanger)
	if shared := b.combinerOf(i); shared != nil {
		return shared.pushAndPull(ctx, server, b.cur.Members, &p.push, &p.pull, &p.reply)
	}
	return b.pullUncachedRows(ctx, pushBeforePull{server, &p.push}, i)
}

// pushBeforePull is a server whose Pull also carries a push.
type pushBeforePull struct {
	wire.Exchanger
	push *wire.PushRequest
}

func (s pushBeforePull) Pull(ctx context.Context, req *wire.PullRequest, into *wire.PullReply) error {
	return s.Exchange(ctx, []*wire.PushRequest{s.push}, req, into)
}

// combinerOf returns the combiner of the calls to server i, or nil if they are not combined.
func (b *batchProcessor) combinerOf(i int) *laneCallCombiner {
	if i >= len(b.loop.shared) {
		return nil
	}
	return b.loop.shared[i]
}

// buildPull fills in the batch's pull for server i.
func (b *batchProcessor) buildPull(i int) *serverRequestsAndReply {
	p := &b.peers[i]
	p.pull = wire.PullRequest{Header: b.requestHeader(), IDs: b.requested[i].ids, Bare: b.stage == rowsRead}
	if b.needsWindows() && b.stage == rowsRead {
		p.pull = b.windowPageRequest(i)
	}
	p.pull.After, p.pull.Pages = b.cur.Range.First, len(b.pages)
	switch {
	case i != b.home:
	case b.deriver == nil:
		p.pull.Known = b.state.Frozen()
	default:
		p.pull.Known = b.deriver.Frozen()
	}
	return p
}

// pullUncachedRows sends the pull for server i, without the rows that the cache of hot rows can supply.
func (b *batchProcessor) pullUncachedRows(ctx context.Context, server wire.PS, i int) error {
	p := &b.peers[i]
	if b.hot == nil || p.pull.Bare || p.pull.Apart {
		return server.Pull(ctx, &p.pull, &p.reply)
	}
	kept, err := b.hot.pull(ctx, server, i, &b.cur, &p.pull, &p.reply)
	if f := b.loop.w.cfg.Events.Kept; f != nil && kept > 0 && err == nil {
		f(b.loop.job, kept)
	}
	return err
}

// pullMoreInSameRound pulls more rows in the round whose parameters were just served. At staleness 0 the parameters cannot have
// changed, because this partition has not pushed yet. At another staleness the learned state may have changed, so an
// engine that derives ids from that state keeps the copy that it used.
func (b *batchProcessor) pullMoreInSameRound(ctx context.Context) error {
	if b.loop.remote { // release the slot so that other partitions can compute during the pull
		<-b.slots
		defer func() { b.slots <- struct{}{} }()
	}
	b.loop.setActivity(awaitsServers)
	defer b.loop.setActivity(computes)
	var others errgroup.Group
	for i := 1; i < len(b.peers); i++ {
		others.Go(func() error { return b.pullRetrying(ctx, i) })
	}
	if err := cmp.Or(b.pullRetrying(ctx, 0), others.Wait()); err != nil || b.deriver != nil {
		return err
	}
	return b.loadLearnedState()
}

// pullRetrying repeats a pull after transient errors.
func (b *batchProcessor) pullRetrying(ctx context.Context, i int) error {
	for {
		if err := b.pull(ctx, i); err == nil || !core.Repeats(err) || !retry.Sleep(ctx, retryFirst) {
			return err
		}
	}
}

// loadLearnedState loads the learned state other than parameters, such as feature statistics, from the reply of the server
// that holds it in the home shard.
func (b *batchProcessor) loadLearnedState() error {
	if !b.m.Learns() {
		return nil
	}
	home := b.peers[b.home].reply.Home
	if home == nil {
		return fmt.Errorf("pull: the learned state is missing: %w", tidemill.ErrCorrupt)
	}
	b.hasState = true
	if b.deriver != nil {
		return b.deriver.Use(home)
	}
	return b.m.Plan.ReadState(b.state, home)
}

// arrangeParamsForEngine arranges the pulled rows and blocks in the layout that the engine expects.
func (b *batchProcessor) arrangeParamsForEngine() error {
	for t := range b.lookups {
		if len(b.peers) == 1 {
			b.params.Rows[t] = nil // use the reply's buffer instead of copying
		}
		var err error
		if b.params.Rows[t], err = b.assembleTableRows(b.params.Rows[t], b.requested, t, len(b.lookups[t].Unique)); err != nil {
			return err
		}
	}
	return b.arrangeDenseBlocks()
}

// arrangeDenseBlocks puts the pulled blocks into the engine's tensors, and makes those places the replies' buffers. A server lists
// its blocks in the same order each time, so later pulls write to the tensors directly.
func (b *batchProcessor) arrangeDenseBlocks() error {
	var moves [][2][]float32 // destination and values of each block that is not in its place
	tensors := b.m.Layout.Tensors
	for i := range b.peers {
		for k := range b.peers[i].reply.Blocks {
			blk := &b.peers[i].reply.Blocks[k]
			if blk.Tensor >= len(tensors) || blk.Index >= tensors[blk.Tensor].Blocks() || len(blk.Values) != tensors[blk.Tensor].BlockLen(blk.Index) {
				return fmt.Errorf("pull: block %d of tensor %d does not fit: %w", blk.Index, blk.Tensor, tidemill.ErrCorrupt)
			}
			place := slices.Clip(b.params.Dense[blk.Tensor][tensors[blk.Tensor].BlockStart(blk.Index):][:len(blk.Values)])
			if &place[0] != &blk.Values[0] { // the values are cloned, because they may lie in another block's place
				moves, blk.Values = append(moves, [2][]float32{place, slices.Clone(blk.Values)}), place
			}
		}
	}
	for _, m := range moves {
		copy(m[0], m[1])
	}
	return nil
}

// assembleTableRows assembles the n pulled rows of table t in dst, at the positions that the per-server id lists give. If dst is
// nil and there is only one server, it returns the reply's buffer without copying.
func (b *batchProcessor) assembleTableRows(dst []float32, asks []rowIDsForServer, t, n int) ([]float32, error) {
	dim := b.m.Layout.Tables[t].Dim
	wrong := func(got []float32, rows int) error {
		return fmt.Errorf("pull: %d values for %d rows of %d: %w", len(got), rows, dim, tidemill.ErrCorrupt)
	}
	if len(b.peers) == 1 {
		got := b.peers[0].reply.Rows[t]
		if len(got) != n*dim {
			return dst, wrong(got, n)
		}
		if dst == nil {
			return got, nil
		}
		return append(dst[:0], got...), nil
	}
	dst = growFloats(dst, n*dim)
	for i := range b.peers {
		got := b.peers[i].reply.Rows[t]
		if asked := len(asks[i].ids[t]); len(got) != asked*dim {
			return dst, wrong(got, asked)
		}
		for _, s := range asks[i].spans[t] {
			got = got[copy(dst[s.from*dim:s.end*dim], got):]
		}
	}
	return dst, nil
}

// splitGradient splits the gradient into one push per parameter server.
func (b *batchProcessor) splitGradient() {
	for i := range b.peers {
		p := &b.peers[i]
		for t := range b.lookups {
			if len(b.peers) == 1 {
				p.grads[t] = b.result.RowGrads[t]
				continue
			}
			dim := b.m.Layout.Tables[t].Dim
			p.grads[t] = p.grads[t][:0]
			for _, s := range b.requested[i].spans[t] {
				p.grads[t] = append(p.grads[t], b.result.RowGrads[t][s.from*dim:s.end*dim]...)
			}
		}
		p.push = wire.PushRequest{
			Header: b.requestHeader(), Range: b.cur.Range, Floor: b.cur.Range.First, Members: b.cur.Members,
			Examples: int64(b.in.N), IDs: b.requested[i].ids, Grads: p.grads, Blocks: p.push.Blocks[:0],
		}
		b.addWindowPagesToPush(i, &p.push)
		if len(b.result.Omitted) > 0 {
			b.omitRowsFromPush(i)
		}
		for _, blk := range p.reply.Blocks {
			if b.result.KeepsStatistics && b.result.Moving[blk.Tensor] {
				continue
			}
			from := b.m.Layout.Tensors[blk.Tensor].BlockStart(blk.Index)
			p.push.Blocks = append(p.push.Blocks, wire.Block{
				Tensor: blk.Tensor, Index: blk.Index, Values: b.result.DenseGrads[blk.Tensor][from : from+len(blk.Values)],
			})
		}
	}
}

// buildPushTag builds the extra data (the tag) of the push to the home shard, which holds the job's statistics and metrics.
// The tag carries the batch's outcomes, updates of learned state, event time and bad rows.
func (b *batchProcessor) buildPushTag() error {
	outputs := b.m.Engine.Outputs()
	squares := b.m.Spec.Label.Type == tidemill.Regression && !engine.ShowsRMSE(b.m.Spec)
	b.outs, b.outWeights = b.outs[:0], b.outWeights[:0]
	for i := range b.in.N {
		if y := b.in.Labels[i]; y != y { // the row has only further labels
			continue
		}
		if t := &b.m.Spec.Train; len(b.in.Weights) > 0 || t.SamplesNegatives() {
			b.outWeights = append(b.outWeights, b.in.WeightInLog(i, t.Negatives))
		}
		if found := b.result.Findings; found != nil {
			b.outs = append(b.outs, progress.NewAnomalyOutcome(b.result.Predictions[i], b.result.Losses[i], found[i]))
			continue
		}
		if b.m.Spec.Architecture.GraphLoss != nil {
			b.outs = append(b.outs, progress.Outcome{Loss: b.result.Losses[i]})
			continue
		}
		b.outs = append(b.outs, progress.NewOutcome(b.m.Spec.Label.Type, b.result.Predictions[i*outputs:(i+1)*outputs], b.in.Labels[i], b.result.Losses[i]))
		if squares { // the progressive loss of a regression is reported as the RMSE, whatever the model is trained for
			miss := b.result.Predictions[i] - b.in.Labels[i]
			b.outs[len(b.outs)-1].Loss = min(miss*miss/2, math.MaxFloat32)
		}
		if own := b.result.BaselineLosses; own != nil {
			b.outs[len(b.outs)-1].Score = own[i]
		}
	}
	b.tag.Outcomes = progress.AppendEncodedOutcomes(b.tag.Outcomes[:0], b.outs)
	b.tag.Weights = progress.AppendExampleWeights(b.tag.Weights[:0], b.outWeights)
	if err := b.sumOutcomes(); err != nil {
		return err
	}
	if err := errors.Join(b.describeIncidentRows(), b.reportScores()); err != nil {
		return err
	}
	var err error
	if b.tag.Transforms, err = b.appendStateDelta(append(b.tag.Transforms[:0], b.result.Delta...)); err != nil {
		return err
	}
	b.tag.EventMax = 0
	if b.inputSource == fromBlocks {
		b.tag.EventMax = b.newest
	} else if b.in.N > 0 {
		b.times = clearFutureTimes(b.m.Plan.Times(b.times, b.rec), b.arrived)
		b.tag.EventMax = watermark.NewestPlausibleTime(b.times, b.m.Spec.Time.MaxOutOfOrder)
	}
	b.tag.Bad = append([]snapshot.BadRow(nil), b.bad...)
	slices.SortFunc(b.tag.Bad, func(x, y snapshot.BadRow) int { return cmp.Compare(x.Offset, y.Offset) })
	if b.loop.log != nil {
		b.loop.reader.lane.locateBadRows(b.tag.Bad)
	}
	b.peers[b.home].push.Tag = &b.tag
	return nil
}

// sumOutcomes puts the sums of the batch's outcomes into the tag if several lanes share the round. Otherwise the home shard
// would add all rows of the round while the lanes wait.
func (b *batchProcessor) sumOutcomes() (err error) {
	b.tag.Sums = b.tag.Sums[:0]
	shared := len(b.cur.Members) > 1
	if shared && len(b.outs) > 0 && b.peers[b.home].reply.Sums && progress.CanSumBatches(b.m.Spec) {
		b.tag.Sums, err = progress.AppendBatchSums(b.tag.Sums, b.m.Spec, b.outs, b.outWeights)
	}
	return err
}

// describeIncidentRows puts the batch's alerts and its rows of bursts into the tag.
func (b *batchProcessor) describeIncidentRows() (err error) {
	b.tag.Incidents = nil
	if !slices.ContainsFunc(b.result.Findings, func(f engine.AnomalyFinding) bool { return f.InIncident }) {
		return nil
	}
	if err := b.assembleRows(); err != nil {
		return err
	}
	rows, err := b.step.(progress.IncidentStepper).IncidentRows(b.m.Plan, b.rec)
	if err != nil {
		return err
	}
	b.tag.Incidents, err = progress.EncodeIncidentRows(rows)
	return err
}

// assembleRows sets b.rec, unless it is set.
func (b *batchProcessor) assembleRows() (err error) {
	if b.rec == nil {
		b.rec, err = batchFromBlockSlices(b.parts)
	}
	return err
}

// reportScores calls Events.Scored, if the job has no label.
func (b *batchProcessor) reportScores() error {
	report := b.loop.w.cfg.Events.Scored
	if report == nil || b.result.Findings == nil {
		return nil
	}
	if err := b.assembleRows(); err != nil {
		return err
	}
	b.fillRowOffsets()
	ranks := make([]int64, len(b.rowOf))
	for i, offset := range b.rowOf {
		ranks[i] = b.loop.rankOfOffset(offset)
	}
	report(b.loop.job, ScoredBatch{Plan: b.m.Plan, Stepper: b.step, Rows: b.rec, Ranks: ranks})
	return nil
}

// push sends server i its part of the gradient. It may be called concurrently for different servers.
func (b *batchProcessor) push(ctx context.Context, i int) error {
	if shared := b.combinerOf(i); shared != nil {
		return shared.push(ctx, b.loop.ps[i], &b.peers[i].push)
	}
	return b.loop.ps[i].Push(ctx, &b.peers[i].push)
}
