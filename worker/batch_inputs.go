package worker

import (
	"slices"
	"sync"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/stream/watermark"
)

// usePrecomputedInputs builds the batch's inputs from the precomputed inputs of its blocks. If the job has windowed aggregates, it
// also assembles the batch's rows (b.rec), from which the aggregates are computed.
func (b *batchProcessor) usePrecomputedInputs() (err error) {
	if b.m.Memory != nil {
		if b.rec, err = batchFromBlockSlices(b.parts); err != nil {
			return err
		}
	}
	b.times = b.times[:0]
	for _, p := range b.parts {
		if len(p.times) > 0 {
			b.times = append(b.times, p.times[p.lo:p.hi]...)
		}
	}
	b.newest = watermark.NewestPlausibleTime(b.times, b.m.Spec.Time.MaxOutOfOrder)
	if len(b.parts) == 1 {
		b.in = &b.shared
		b.parts[0].viewInputs(b.in, &b.offsets)
		return nil
	}
	b.in = &b.own
	b.in.Reset(b.parts[0].in.Fields, b.parts[0].in.Width)
	for i := range b.parts {
		b.parts[i].appendInputs(b.in)
	}
	return nil
}

// assembleUsableRows builds b.rec from the batch's parts and drops the unusable rows. If the job has windowed aggregates, the
// feature checks run later, once the aggregates are computed.
func (b *batchProcessor) assembleUsableRows() (err error) {
	pieces := make([]tidemill.Batch, len(b.parts))
	for i := range b.parts {
		pieces[i] = b.parts[i].rowsAsBatch()
	}
	b.markUndecodable(pieces)
	b.in = &b.own
	if b.canSampleBeforeJoining(pieces) {
		return b.sampleAndJoin(pieces)
	}
	if slices.ContainsFunc(pieces, func(p tidemill.Batch) bool { return p.Offsets != nil }) {
		for _, p := range pieces {
			for i := range int(p.Rows.NumRows()) {
				b.rowOf = append(b.rowOf, p.Offset(i))
			}
		}
	}
	if b.rec, err = joinBatches(pieces); err != nil {
		return err
	}
	if b.m.Memory == nil {
		b.dropBadRows(b.m.Plan.CheckAnyLabel(b.rec))
		return b.sampleNegatives()
	}
	b.dropBadRows(b.m.Memory.RowsInHistory(b.rec))
	b.dropBadRows(b.m.Memory.RowsFailingCondition(b.rec))
	b.dropBadRows(b.m.Memory.Check(b.rec))
	return nil
}

// detachFromBlocks detaches the batch from the precomputed inputs of its blocks and builds b.rec, so that rows can be removed.
func (b *batchProcessor) detachFromBlocks() (err error) {
	if b.inputSource == fromRows {
		return nil
	}
	if b.rec == nil { // if the rows are already assembled, keep them, because they contain the windowed aggregates
		if b.rec, err = batchFromBlockSlices(b.parts); err != nil {
			return err
		}
	}
	b.inputSource = fromRows
	if b.in == &b.shared {
		b.own.Reset(b.shared.Fields, b.shared.Width)
		b.parts[0].appendInputs(&b.own)
		b.own.Keys = append(b.own.Keys, b.shared.Keys...)
		b.in = &b.own
	}
	return nil
}

// scratches is a pool of scratch buffers that all partitions share. At most one buffer per processor is in use at a
// time, so the buffers stay in the processor caches.
var scratches = sync.Pool{New: func() any { return new(engine.Scratch) }}

// computeAndRouteIDs computes the ids of the inputs and distributes them among the parameter servers.
func (b *batchProcessor) computeAndRouteIDs() error {
	if b.inputSource == fromRows {
		if err := b.m.Plan.Sparse(b.ws, b.in, b.rec, b.state); err != nil {
			return err
		}
	}
	b.derived = b.in
	if b.deriver != nil {
		if err := b.fillNumbersAndLabels(); err != nil { // derived ids also depend on the numeric inputs
			return err
		}
		b.derived = b.deriver.Derive(b.in)
	}
	scratch, _ := scratches.Get().(*engine.Scratch)
	b.lookups = engine.Lookups(b.lookups, scratch, b.derived, b.m.Engine)
	for t := range b.lookups {
		scratch.SortByShard(&b.lookups[t], len(b.shards))
	}
	scratches.Put(scratch)
	b.stage = idsComputed
	for t := range b.lookups {
		b.splitByServer(b.requested, t, b.lookups[t].Unique)
	}
	return nil
}

// fillNumbersAndLabels fills in the numeric inputs and the labels, unless they were precomputed.
func (b *batchProcessor) fillNumbersAndLabels() error {
	if b.inputSource == fromBlocks {
		return b.standardizePrecomputedNumbers()
	}
	if err := b.m.Plan.Numeric(b.ws, b.in, b.rec, b.state); err != nil {
		return err
	}
	return b.m.Plan.Labels(b.in, b.rec)
}

// standardizePrecomputedNumbers completes precomputed inputs with the numbers that depend on the round's learned state.
func (b *batchProcessor) standardizePrecomputedNumbers() error {
	if !b.early.standardizesLater() {
		return nil
	}
	b.raw.Reset()
	for _, p := range b.parts {
		b.raw.Append(&p.raw, p.lo, p.hi)
	}
	return b.m.Plan.Standardize(b.ws, b.in, &b.raw, b.state)
}

// appendStateDelta appends the batch's contribution to the plan's learned state. It must follow fillNumbersAndLabels.
func (b *batchProcessor) appendStateDelta(dst []byte) ([]byte, error) {
	if b.inputSource == fromBlocks && b.early.standardizesLater() {
		return b.m.Plan.AppendDeltaOfRaw(dst, b.ws, &b.raw, b.in)
	}
	return b.m.Plan.AppendDeltaOf(dst, b.ws, b.rec, b.in)
}

// fillExampleRandomSeeds fills in the key of each example, from which its random numbers are derived.
func (b *batchProcessor) fillExampleRandomSeeds() {
	b.in.Keys = b.in.Keys[:0]
	if !b.m.Keyed() {
		return
	}
	// The key of a row from the merged log depends only on its position there. It equals the key that the row would
	// have in a topic of one partition.
	partition, shift := max(0, b.loop.source), b.loop.rankOfOffset(b.rng.First)-b.rng.First
	for i := range b.in.N {
		off := b.rng.First + int64(i)
		if b.rowOf != nil {
			off = b.rowOf[i]
		}
		b.in.Keys = append(b.in.Keys, engine.Key(b.m.Spec.Seed, partition, off+shift))
	}
}
