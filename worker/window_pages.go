package worker

import (
	"errors"
	"sync/atomic"

	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/store/wire"
)

// This file computes the windowed aggregates of a batch. Their state is stored in pages, which are rows of extra tables
// after the engine's tables. Updated pages are pushed with the gradient.
//
// If the aggregates feed only numeric inputs, the pages are pulled together with the parameter rows. Otherwise the ids
// of the parameter rows depend on the aggregates, and the pages are pulled first.
//
// Only a partition's owner writes its pages, and a parameter server answers the owner's pull only after applying its
// earlier pushes. The pages therefore reflect exactly the preceding rows of the partition, at any staleness. The
// lanes of a job share one set of pages, and each adds the earlier rows of its round itself (windowed.Asked.Earlier).

// batchWindowPages is the part of a prepared batch that concerns pages, the table rows that hold the state of windowed aggregates.
type batchWindowPages struct {
	asked  windowed.Asked
	reads  []rowIDsForServer // ids of the aggregates' state rows (pages) to pull, indexed by parameter server
	writes []rowIDsForServer // ids of the aggregates' state rows (pages) to push, indexed by parameter server
	ids    [][]uint64
	rows   [][]float32 // the pages of ids, if there is one parameter server
	filled bool        // the windowed aggregates have been added to the rows
}

func newBatchWindowPages(ps, tables, pages int) batchWindowPages {
	g := batchWindowPages{reads: make([]rowIDsForServer, ps), writes: make([]rowIDsForServer, ps), ids: make([][]uint64, pages)}
	g.rows = make([][]float32, pages)
	for i := range ps {
		g.reads[i] = newRowIDsForServer(tables)
		g.writes[i] = newRowIDsForServer(tables)
	}
	return g
}

// needsWindows reports whether the batch's windowed aggregates have yet to be computed.
func (b *batchProcessor) needsWindows() bool { return b.m.Memory != nil && !b.batchWindowPages.filled }

// listNeededWindowPages determines which state rows of the windowed aggregates (pages) the batch needs. Every row of the batch must
// have an event time.
func (b *batchProcessor) listNeededWindowPages() (err error) {
	b.asked.Earlier = nil
	owner := b.loop.partition
	if b.loop.log != nil {
		owner = 0
		if b.asked.Earlier, err = b.loop.reader.lane.earlierRowsInRound(b.rng.First); err != nil {
			return err
		}
	}
	if b.asked.Earlier != nil {
		defer b.asked.Earlier.Release()
	}
	if err := b.m.Memory.Ask(&b.asked, owner, b.rec, len(b.shards)); err != nil {
		return err
	}
	for k, ids := range b.asked.IDs {
		b.splitByServer(b.batchWindowPages.reads, b.tables+k, ids)
	}
	for i := range b.preparedBatch.requested {
		clear(b.preparedBatch.requested[i].ids[b.tables:])
	}
	return nil
}

// canComputeIDsBeforePages reports whether the batch's ids can be computed before its pages are pulled.
func (b *batchProcessor) canComputeIDsBeforePages() bool {
	if b.inputSource == fromBlocks {
		return b.deriver == nil
	}
	return b.early.plan != nil && b.hot == nil && b.idsNeedNoLearnedState() && !b.hasWarmUpRows()
}

// computeIDsOfUsableRows computes the ids of the rows that pass the feature checks. The other rows stay in the batch until the
// windowed aggregates have counted them.
func (b *batchProcessor) computeIDsOfUsableRows() error {
	if b.inputSource == fromBlocks {
		return b.computeAndRouteIDs()
	}
	all := b.rec
	b.rec = feature.DropRows(all, b.m.Plan.CheckAnyLabel(all))
	err := b.computeAndRouteIDs()
	b.rec.Release()
	b.rec = all
	return err
}

// addWindowPagesToPull adds the state rows of the windowed aggregates (pages) to the pull of the parameter rows. The ids of
// the parameter rows must not depend on the aggregates.
func (b *batchProcessor) addWindowPagesToPull() {
	for i := range b.preparedBatch.requested {
		copy(b.preparedBatch.requested[i].ids[b.tables:], b.batchWindowPages.reads[i].ids[b.tables:])
	}
}

// computeWindows computes the windowed aggregates from the pulled pages, and prepares the updated pages for the push.
// Rows that fail the feature checks are dropped only afterwards, because they still count in the aggregates of other
// rows.
func (b *batchProcessor) computeWindows() error {
	for k, ids := range b.asked.IDs {
		t, into := b.tables+k, b.pages[k]
		if len(b.peers) == 1 {
			into = nil // update the pages in the reply's buffer, and give the reply another buffer below
		}
		pages, err := b.assembleTableRows(into, b.batchWindowPages.reads, t, len(ids))
		if err != nil {
			return err
		}
		if len(b.peers) == 1 {
			b.peers[0].reply.Rows[t] = b.pages[k]
		}
		b.pages[k] = pages
	}
	b.asked.Cores = b.loop.w.cores
	rec, err := b.m.Memory.Answer(&b.asked, b.pages, b.rec)
	if err != nil {
		return err
	}
	b.rec.Release()
	b.rec, b.filled = rec, true
	for k, written := range b.asked.Written {
		t := b.tables + k
		dim, n := b.m.Layout.Tables[t].Dim, len(written)
		if len(b.peers) == 1 && (n == 0 || int(written[n-1]) == n-1) { // usually the written pages are the first n of the pulled pages
			b.splitByServer(b.writes, t, b.asked.IDs[k][:n])
			b.peers[0].grads[t] = b.pages[k][:n*dim]
			continue
		}
		b.ids[k] = b.ids[k][:0]
		for _, at := range written {
			b.ids[k] = append(b.ids[k], b.asked.IDs[k][at])
		}
		b.splitByServer(b.writes, t, b.ids[k])
		for i := range b.peers {
			var g []float32
			if len(b.peers) == 1 {
				g = b.batchWindowPages.rows[k][:0]
				for _, at := range written {
					g = append(g, b.pages[k][int(at)*dim:][:dim]...)
				}
				b.batchWindowPages.rows[k] = g
			} else {
				g = b.peers[i].grads[t][:0]
				for _, s := range b.writes[i].spans[t] {
					for _, at := range written[s.from:s.end] {
						g = append(g, b.pages[k][int(at)*dim:][:dim]...)
					}
				}
			}
			b.peers[i].grads[t] = g
		}
	}
	for i := range b.preparedBatch.requested { // a repeated pull does not need the state of the windowed aggregates again
		clear(b.preparedBatch.requested[i].ids[b.tables:])
	}
	hadIDs := b.stage == idsComputed
	if b.inputSource == fromBlocks {
		if len(feature.DuplicateRows(b.rec)) == 0 {
			return b.fillWindowedNumericInputs()
		}
		if err := b.detachFromBlocks(); err != nil {
			return err
		}
	}
	b.dropWarmUpRows()
	b.dropBadRows(b.m.Plan.CheckAnyLabel(b.rec))
	b.stage = rowsRead
	if hadIDs && b.in.N == int(b.rec.NumRows()) { // the ids hold if only the expected rows were dropped
		b.stage = idsComputed
	}
	return b.sampleNegatives()
}

// shareNumbers is the number of numeric input values to compute that justifies one more goroutine.
const shareNumbers = 8192

// fillWindowedNumericInputs fills in the numeric inputs that depend on windowed aggregates. The batch's other inputs were
// precomputed.
func (b *batchProcessor) fillWindowedNumericInputs() error {
	all := b.early.late
	parts := max(1, min(len(all), b.loop.w.cores.N(), len(all)*b.in.N/shareNumbers))
	for len(b.others) < parts-1 {
		b.others = append(b.others, b.m.Plan.NewWorkspace())
	}
	errs := make([]error, parts)
	var next atomic.Int32
	b.loop.w.cores.Spread(parts, func(hand int) {
		w := b.ws
		if hand > 0 {
			w = b.others[hand-1]
		}
		for i := int(next.Add(1)) - 1; i < parts; i = int(next.Add(1)) - 1 {
			errs[i] = b.m.Plan.Late(w, b.in, b.rec, b.state, all[i*len(all)/parts:(i+1)*len(all)/parts])
		}
	})
	return errors.Join(errs...)
}

// hasWarmUpRows reports whether the batch has rows before the job's first offset.
func (b *batchProcessor) hasWarmUpRows() bool { return b.loop.rankOfOffset(b.rng.First) < b.loop.first }

// dropWarmUpRows removes the rows before the job's first offset. They are read only to fill the windowed aggregates.
func (b *batchProcessor) dropWarmUpRows() {
	if !b.hasWarmUpRows() {
		return
	}
	shift := b.loop.rankOfOffset(b.rng.First) - b.rng.First
	b.fillRowOffsets()
	var before []feature.BadRow
	for i, off := range b.rowOf {
		if off+shift < b.loop.first {
			before = append(before, feature.BadRow{Row: i})
		}
	}
	if len(before) > 0 {
		b.removeRows(before)
	}
}

// windowPageRequest returns the request for those state rows of the windowed aggregates (pages) that server i owns.
func (b *batchProcessor) windowPageRequest(i int) wire.PullRequest {
	return wire.PullRequest{Header: b.requestHeader(), IDs: b.batchWindowPages.reads[i].ids, Apart: true}
}

// addWindowPagesToPush adds the updated state rows of the windowed aggregates (pages) to the push for server i.
func (b *batchProcessor) addWindowPagesToPush(i int, push *wire.PushRequest) {
	if b.m.Memory == nil {
		return
	}
	copy(push.IDs[b.tables:], b.writes[i].ids[b.tables:])
	push.Clock, push.Earliest = b.asked.Clock, b.asked.Earliest
	if b.peers[i].reply.Packs {
		push.Pages = len(b.pages)
	}
}
