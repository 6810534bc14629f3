package worker

import (
	"context"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
)

// This file lists the steps in which a worker computes a batch. prepareInputsBeforePull runs those that come before the request to the
// parameter servers (the pull):
//
//  1. Read the rows, and use their precomputed model inputs if possible.
//  2. List the parts (pages) of the windowed aggregates' state that the rows need.
//  3. Compute or guess the ids of the embedding rows, unless they depend on what the pull returns.
//
// The pull then brings the feature transforms' state, the pages, and the embedding rows of step 3. computeGradient runs the other steps:
//
//  4. Load the feature transforms' state, such as vocabularies.
//  5. Compute the windowed aggregates.
//  6. Compute the ids, unless step 3 has, and pull the embedding rows that are missing.
//  7. Run the engine. If it finds bad rows, drop them and return to step 6.
//  8. Build the updates to send to the parameter servers.

// A batchStage says whether a batch already knows the ids of the embedding rows that it must pull from the parameter servers. Dropping
// bad input rows returns a batch to rowsRead.
type batchStage int

const (
	rowsRead    batchStage = iota // the input rows are read, but their embedding ids are not computed yet
	idsGuessed                    // the embedding ids were computed with older vocabularies and statistics, and may change
	idsComputed                   // the embedding ids are final, and have been divided among the parameter servers
)

// An inputSource says whether a batch computes the model's inputs itself, or takes them precomputed.
type inputSource int

const (
	fromRows   inputSource = iota // the inputs are computed from the batch's rows: first the embedding ids, then the numbers and labels
	fromBlocks                    // the inputs were precomputed when the rows were read ahead from the stream
)

// prepareInputsBeforePull reads the rows of a batch, and computes those model inputs that need nothing from the parameter servers.
func (b *batchProcessor) prepareInputsBeforePull(ctx context.Context, rng tidemill.Range) error {
	if err := b.readRows(ctx, rng); err != nil {
		return err
	}
	if b.needsWindows() {
		if err := b.listNeededWindowPages(); err != nil {
			return err
		}
	}
	return b.computeIDsBeforePull()
}

// readRows releases the previous batch, and loads the rows with the offsets rng as the current one. It waits for them if necessary.
func (b *batchProcessor) readRows(ctx context.Context, rng tidemill.Range) (err error) {
	b.preparedBatch.release()
	b.from = b.loop.reader.rows
	if !b.from.isRangeBuffered(rng) {
		b.loop.setActivity(awaitsRows)
	}
	if b.parts, err = b.from.next(ctx, b.parts, rng); err != nil {
		return err
	}
	b.loop.setActivity(computes)
	b.rng, b.bad, b.rowOf = rng, b.bad[:0], nil
	b.stage, b.filled = rowsRead, false
	b.arrived = b.parts[len(b.parts)-1].Appended
	if !b.canUsePrecomputedInputs() {
		return b.assembleUsableRows()
	}
	b.inputSource = fromBlocks
	return b.usePrecomputedInputs()
}

// canUsePrecomputedInputs reports whether the batch can use the model inputs that were computed when its rows were read ahead. The inputs
// must have been computed with the model's current feature plan. A job with windowed aggregates also cannot use them in these cases:
//   - The job caches frequently used embedding rows, so the aggregates' state is pulled separately from the weights.
//   - The batch has warm-up rows, which only update the aggregates.
func (b *batchProcessor) canUsePrecomputedInputs() bool {
	if b.m.Memory != nil && (b.hot != nil || b.hasWarmUpRows()) {
		return false
	}
	return !slices.ContainsFunc(b.parts, func(p rowBlockSlice) bool { return p.plan != b.m.Plan })
}

// computeIDsBeforePull computes or guesses the batch's embedding ids if it can, so that the first request to the parameter servers
// already fetches their embedding rows.
func (b *batchProcessor) computeIDsBeforePull() (err error) {
	switch {
	case b.needsWindows():
		if !b.canComputeIDsBeforePages() {
			return nil
		}
		err = b.computeIDsOfUsableRows()
		b.addWindowPagesToPull()
	case b.idsNeedNoLearnedState():
		err = b.computeAndRouteIDs()
	case b.loop.remote && b.hasState:
		// The ids depend on learned state such as vocabularies, but updates of that state seldom change them. So computing them from the
		// state of the last pull usually saves a round trip to the parameter servers.
		err = b.computeAndRouteIDs()
		b.stage = idsGuessed
	}
	return err
}

// idsNeedNoLearnedState reports whether a batch's embedding ids can be computed without pulling the current state of the feature
// transforms, such as vocabularies.
func (b *batchProcessor) idsNeedNoLearnedState() bool {
	return b.deriver == nil && (!b.m.Plan.Learns() || b.m.Plan.SparseFrozen(b.state))
}

// computeGradient computes the batch's predictions, losses and gradient, once the parameter servers have replied to its pull.
func (b *batchProcessor) computeGradient(ctx context.Context) error {
	if err := b.loadLearnedState(); err != nil {
		return err
	}
	if b.needsWindows() {
		if err := b.computeWindows(); err != nil {
			return err
		}
	}
	for done := false; !done; {
		err := b.pullMissingParameters(ctx)
		if err == nil {
			done, err = b.runEngine()
		}
		if err != nil {
			return err
		}
	}
	if b.m.Spec.Train.Reduction == tidemill.ReduceSum {
		engine.Scale(b.result, float32(b.in.N))
	}
	engine.ClipGradientNorm(b.result, b.m.Spec.Optimizer.ClipNorm)
	if b.m.Spec.Train.Reduction == tidemill.ReduceSumTables { // after the clipping, whose limit is for the mean, as in Keras
		engine.Scale(&engine.Result{RowGrads: b.result.RowGrads}, float32(b.in.N))
	}
	b.splitGradient()
	return b.buildPushTag()
}

// pullMissingParameters makes the batch's embedding ids final, and pulls their rows from the parameter servers unless the last pull
// already did.
func (b *batchProcessor) pullMissingParameters(ctx context.Context) error {
	switch b.stage {
	case rowsRead:
		if err := b.computeAndRouteIDs(); err != nil {
			return err
		}
		return b.pullMoreInSameRound(ctx)
	case idsGuessed:
		return b.pullAgainIfIDsChanged(ctx)
	case idsComputed:
	}
	return nil
}

// pullAgainIfIDsChanged recomputes the embedding ids with the feature transforms' state that has just been pulled. If they differ from
// the ids guessed before, it pulls the embedding rows again.
func (b *batchProcessor) pullAgainIfIDsChanged(ctx context.Context) error {
	b.guessedIDs = resizeSlice(b.guessedIDs, len(b.lookups))
	for t := range b.lookups {
		b.guessedIDs[t] = append(b.guessedIDs[t][:0], b.lookups[t].Unique...)
	}
	if err := b.computeAndRouteIDs(); err != nil {
		return err
	}
	if slices.EqualFunc(b.guessedIDs, b.lookups, func(ids []uint64, l engine.Lookup) bool { return slices.Equal(ids, l.Unique) }) {
		return nil
	}
	return b.pullMoreInSameRound(ctx)
}

// runEngine computes the gradient from the pulled parameters. It reports false if the batch must be computed again, because rows
// with values that are not finite have been dropped, or because the CPU has replaced a failed device.
func (b *batchProcessor) runEngine() (done bool, err error) {
	if err := b.arrangeParamsForEngine(); err != nil {
		return false, err
	}
	if b.deriver == nil {
		if err := b.fillNumbersAndLabels(); err != nil {
			return false, err
		}
	}
	b.m.Plan.Start(b.in, b.state)
	b.fillExampleRandomSeeds()
	if b.deriver != nil {
		b.derived.Partition = max(0, b.loop.source)
		b.deriver.Final(b.loop.rankOfOffset(b.rng.Next-1)+1 == b.loop.final)
	}
	b.result = b.step.Step(b.inputsForGradient(), b.lookups, &b.params)
	if err := b.step.Err(); err != nil {
		if b.fallBackToCPU(err) {
			return false, nil
		}
		return false, err
	}
	bad, err := b.findNonFiniteRows()
	if err != nil {
		return false, err
	}
	b.dropBadRows(bad)
	return len(bad) == 0, nil
}
