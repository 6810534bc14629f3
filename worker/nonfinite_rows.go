package worker

import (
	"errors"
	"math"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// This file finds the rows that make a batch's loss or gradient non-finite. The result depends only on the rows and the
// parameters, so recomputing the batch on the same parameters skips the same rows.

const notFiniteReason = "loss or gradient is not finite on the parameters of its round"

// findNonFiniteRows returns, in ascending order, the rows that must be skipped so that the loss and gradient of the remaining
// rows are finite. It returns nil if they are finite for the whole batch.
func (b *batchProcessor) findNonFiniteRows() ([]feature.BadRow, error) {
	var at []int // indexes of the rows to skip
	for i, l := range b.result.Losses {
		if !isFinite(l) {
			at = append(at, i)
		}
	}
	refusal := b.result.Refusal
	// One row can spoil all losses of a batch whose rows the model compares.
	if len(at) == 0 || len(at) == b.in.N && b.m.Spec.Train.MinBatch > 0 && refusal == "" {
		if len(at) == 0 && b.hasFiniteGradients() {
			return nil, nil
		}
		if err := b.detachFromBlocks(); err != nil {
			return nil, err
		}
		params := make([]map[uint64]int, len(b.lookups)) // for each table, the position of each id among the pulled rows
		for t := range b.lookups {
			params[t] = make(map[uint64]int, len(b.lookups[t].Unique))
			for k, id := range b.lookups[t].Unique {
				params[t][id] = k
			}
		}
		var err error
		at = findRowsToOmit(b.in.N, func(idx []int) bool {
			ok, e := b.isFiniteOnRows(idx, params)
			err = errors.Join(err, e)
			return ok
		})
		if err != nil {
			return nil, err
		}
	}
	if err := b.detachFromBlocks(); err != nil {
		return nil, err
	}
	bad := make([]feature.BadRow, len(at))
	for k, i := range at {
		bad[k] = feature.BadRow{Row: i, Column: "row", Cause: tidemill.BadGradient, Reason: notFiniteReason}
		if refusal != "" {
			bad[k].Cause, bad[k].Reason = tidemill.BadValue, "the model fails on it: "+refusal
		}
	}
	return bad, nil
}

// findRowsToOmit selects rows to omit from n rows, so that the predicate ok accepts the rest. The predicate must reject the
// set of all rows and accept the empty set. Going through the rows in order, findRowsToOmit omits each row that makes the
// predicate reject the rows kept so far. That is either a row that is bad by itself, or the row that makes a sum
// overflow. Each omitted row costs about log n calls of the predicate.
func findRowsToOmit(n int, ok func(idx []int) bool) []int {
	kept := make([]int, n)
	for i := range kept {
		kept[i] = i
	}
	var out []int
	fine := 0 // kept[:fine] is known to be acceptable
	for fine < len(kept) {
		if ok(kept) {
			return out
		}
		lo, hi := fine, len(kept) // ok accepts kept[:lo] and rejects kept[:hi]
		for hi-lo > 1 {
			if mid := lo + (hi-lo)/2; ok(kept[:mid]) {
				lo = mid
			} else {
				hi = mid
			}
		}
		out = append(out, kept[lo])
		kept = append(kept[:lo:lo], kept[hi:]...)
		fine = lo
	}
	return out
}

// isFiniteOnRows reports whether the loss and gradient of the batch's rows idx are finite. For each table, pulled maps an
// id to its position among the pulled rows.
func (b *batchProcessor) isFiniteOnRows(idx []int, pulled []map[uint64]int) (bool, error) {
	rec, err := rows.TakeByIndex(b.rec, idx, nil)
	if err != nil {
		return false, err
	}
	defer rec.Release()
	var in engine.Inputs
	var scratch engine.Scratch
	err = errors.Join(b.m.Plan.Sparse(b.ws, &in, rec, b.state), b.m.Plan.Numeric(b.ws, &in, rec, b.state), b.m.Plan.Labels(&in, rec))
	if err != nil {
		return false, err
	}
	derived := &in
	if b.deriver != nil {
		derived = b.deriver.Derive(&in)
	}
	look := engine.Lookups(nil, &scratch, derived, b.m.Engine)
	params := engine.Params{Dense: b.params.Dense, Rows: make([][]float32, len(look))}
	for t := range look {
		dim := b.m.Layout.Tables[t].Dim
		for _, id := range look[t].Unique {
			k := pulled[t][id]
			params.Rows[t] = append(params.Rows[t], b.params.Rows[t][k*dim:(k+1)*dim]...)
		}
	}
	if len(b.in.Keys) > 0 {
		for _, i := range idx {
			in.Keys = append(in.Keys, b.in.Keys[i])
		}
	}
	b.result = b.step.Step(derived, look, &params)
	for _, l := range b.result.Losses {
		if !isFinite(l) {
			return false, nil
		}
	}
	return b.hasFiniteGradients(), nil
}

// hasFiniteGradients reports whether all gradients in the result are finite.
func (b *batchProcessor) hasFiniteGradients() bool {
	level := kernel.Best()
	for _, gs := range [][][]float32{b.result.RowGrads, b.result.DenseGrads} {
		for _, g := range gs {
			// A non-finite value makes the sum of squares non-finite. Large finite values can do that too, so check
			// each value in that case.
			if !isFinite(level.Dot(g, g)) && slices.ContainsFunc(g, func(x float32) bool { return !isFinite(x) }) {
				return false
			}
		}
	}
	return true
}

func isFinite(x float32) bool { return !math.IsNaN(float64(x)) && !math.IsInf(float64(x), 0) }
