package native

import (
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// This file implements folding, which computes the first layer per distinct id instead of per example. That saves work
// because a few values of a category make up most of a batch.
//
// Let e be an id's embedding, W its field's rows of the weight, and g an example's gradient of the layer's product. The
// backward pass first sums G = Σ g over the examples that have the id. It then multiplies once per id: dW += eᵀ·G and
// de = G·Wᵀ. Likewise, the forward pass computes e·W once per id, and each example sums the products of its ids.
//
// Tasks process the layer's units in strips of stripUnits adjacent units, so that a strip's data stays in the cache for
// all fields.
//
// # The first layer is computed per id
//
// Limits. Batches with weighted ids, or several ids in a field, are not folded. With dropout, a batch takes two forward passes. A folded
// layer always multiplies in float32, even in a bfloat16 model. A training loss can therefore differ slightly from the loss that the gate
// and serving compute for the same row.

const (
	stripUnits = 64
	// stripIDs is the number of ids that are summed and multiplied at a time, so that the sums stay in the L1 cache.
	stripIDs = 96
	// sharedFields is the number of fields that are multiplied before their products are added to the examples, so that
	// the products stay in the L2 cache.
	sharedFields = 4
)

// distinctIDBuffers holds one embedded field's buffers for folding, that is, for computing the first layer once per distinct
// id.
type distinctIDBuffers struct {
	transposed kernel.Panels // the field's rows of the weight, transposed and packed, [units × Dim]
	// ids groups the current block's examples by their id in this field. The next fields hold data for each distinct
	// id.
	ids        kernel.Groups
	rows       []int32   // table row of each distinct id
	embeddings []float32 // embedding of each distinct id, [distinct × Dim]
	grads      []float32 // embedding gradients [distinct × Dim], followed by those from the factorisation machine, if any
	weight     []float32 // gradient of the field's rows of the weight, [Dim × units], stored strip by strip
	// For a factorisation machine, the slice terms holds each id's contribution to a logit, and the slice slopes holds
	// the negated gradient of the id's linear weight.
	terms, slopes []float32 // both have one value per distinct id and model output
}

// canComputeFirstLayerPerID reports whether the first layer is folded for this batch, that is, computed once per distinct id. That requires
// ids that repeat often enough for folding to pay off, and embeddings that are plain table rows. A folded layer
// multiplies in float32, regardless of the model's precision.
func (s *stepper) canComputeFirstLayerPerID() bool {
	d := s.plan.Deep
	if d == nil || d.Table < 0 || s.plan.Cross != nil {
		return false
	}
	if !s.learn || s.direct || !s.single || len(s.in.Values) > 0 {
		return false
	}
	return 2*len(s.look[d.Table].Unique) <= s.in.N*len(d.Fields)
}

// planPerIDFirstLayer adds the tasks that compute the first layer once per distinct id.
func (s *stepper) planPerIDFirstLayer(d *engine.Deep) {
	layer, width := d.Layers[0], s.plan.Shape.Width
	s.folded = make([]distinctIDBuffers, len(d.Fields))
	s.doPackFirst = func(ln *goroutineScratch, task int) { s.packWeightsForActiveUnits(ln, d, task) }
	s.doUnfold = func(_ *goroutineScratch, at int) { s.addPerIDGradients(d, at) }
	s.doDistinct = func(ln *goroutineScratch, at int) { s.findDistinctIDs(ln, d, at) }
	if fm := s.plan.FM; fm != nil {
		s.products = append(s.products, func(ln *goroutineScratch) { s.sumFMFactors(ln, fm) })
	}
	for unit := 0; unit < layer.Out; unit += stripUnits {
		s.products = append(s.products, func(ln *goroutineScratch) { s.forwardFirstLayerUnitGroup(ln, d, unit) })
	}
	each := (len(d.Fields) + s.runner.cores.N() - 1) / s.runner.cores.N() // number of fields per task
	for first := 0; first < len(d.Fields); first += each {
		last := min(first+each, len(d.Fields))
		s.grads = append(s.grads, func(ln *goroutineScratch) {
			for unit := 0; s.deep.folding && unit < len(s.deep.active[1].units); unit += stripUnits {
				for at := first; at < last; at++ {
					s.backwardFirstLayerUnitGroup(ln, d, at, unit)
				}
			}
		})
	}
	if fm := s.plan.FM; fm != nil {
		for first := 0; first < len(d.Fields); first += each {
			last := min(first+each, len(d.Fields))
			s.grads = append(s.grads, func(*goroutineScratch) {
				for at := first; s.deep.foldedForward && at < last; at++ {
					s.fmGradientsPerID(&s.folded[at], fm)
				}
			})
		}
		s.grads = append(s.grads, func(ln *goroutineScratch) {
			if s.deep.foldedForward {
				s.addDenseNumberGradients(ln, fm)
			}
		})
	}
	s.grads = append(s.grads, func(ln *goroutineScratch) {
		if s.deep.folding && width > 0 {
			units, n := &s.deep.active[1].of, s.block.count()
			ln.picked = engine.Sized(ln.picked, width*units.Len())
			clear(ln.picked)
			ln.gemm.AddProductTransA(ln.picked, s.block.sliceBatchBuffer(s.in.Dense, width), s.deep.grads[1][:n*units.Len()], width, units.Len(), n)
			s.level.SpreadColumns(s.res.DenseGrads[layer.Weight][len(d.Fields)*d.Dim*layer.Out:], ln.picked, units)
		}
	})
}

// preparePerIDFirstLayer finds the current block's distinct ids and the first layer's active units, and packs the weights for them. If
// the forward pass is computed per distinct id too, preparePerIDFirstLayer also computes the first layer's matrix product.
func (s *stepper) preparePerIDFirstLayer(alone bool) {
	s.runner.runAllAndWait(len(s.folded), alone, s.doDistinct)
	if s.deep.foldedForward {
		s.runner.runAllAndWait(len(s.products), alone, s.doProducts)
	}
	s.deep.selectFirstLayerUnits(s.block.count())
	s.runner.runAllAndWait(len(s.folded)+1, alone, s.doPackFirst)
}

// findDistinctIDs finds the distinct ids of an embedded field in the block, in order of first occurrence.
func (s *stepper) findDistinctIDs(ln *goroutineScratch, d *engine.Deep, at int) {
	f := &s.folded[at]
	table, index := s.p.Rows[d.Table], s.look[d.Table].Index
	stride := s.plan.Tables[d.Table].Dim
	if n := len(s.look[d.Table].Unique); len(ln.places) < n {
		ln.places = make([]int32, n+n/4)
	}
	n, places := s.block.count(), ln.places
	of := f.ids.Reset(n)
	rows := engine.Sized(f.rows, n)
	found, step := int32(0), s.in.Fields
	index = index[s.block.lo*step+d.Fields[at]:]
	for i := range of {
		// The CPU cannot predict whether an id is new, so this code avoids branching on it.
		row := index[i*step]
		place := places[row]
		rows[found] = row
		if place == 0 {
			place = found + 1
		}
		places[row] = place
		of[i] = place - 1
		found = max(found, place)
	}
	f.rows = rows[:found]
	f.ids.Finish(len(f.rows))
	for _, row := range f.rows {
		ln.places[row] = 0
	}
	f.embeddings = engine.Sized(f.embeddings, len(f.rows)*d.Dim)
	s.level.GatherRows(f.embeddings, kernel.Rows{V: table[d.Skip:], Index: f.rows, X: s.ones[:len(f.rows)], Stride: stride, Dim: d.Dim})
	if s.plan.FM != nil && s.deep.foldedForward {
		s.computePerIDLogitTerms(f, s.plan.FM)
	}
}

// forwardFirstLayerUnitGroup computes one strip of the first layer's product and bias for the block. It multiplies dense numbers per
// example and embeddings per id. Each sum starts with the numbers and continues in field order.
func (s *stepper) forwardFirstLayerUnitGroup(ln *goroutineScratch, d *engine.Deep, unit int) {
	layer, weight := d.Layers[0], &s.deep.weights[0]
	n := min(stripUnits, layer.Out-unit)
	out := s.deep.acts[1][unit:]
	numbers := kernel.Part{Row: len(d.Fields) * d.Dim, Rows: s.in.Width, Column: unit, Columns: n}
	ln.gemm.MultiplySubmatrix(out, layer.Out, s.block.sliceBatchBuffer(s.in.Dense, s.in.Width), weight, s.block.count(), numbers, s.p.Dense[layer.Bias][unit:unit+n])
	for from := 0; from < len(s.folded); from += sharedFields {
		some := s.folded[from:min(from+sharedFields, len(s.folded))]
		ids := 0
		for i := range some {
			ids += len(some[i].rows)
		}
		ln.products, ln.shared = engine.Sized(ln.products, ids*n), ln.shared[:0]
		products := ln.products
		for i := range some {
			f := &some[i]
			own := products[:len(f.rows)*n]
			products = products[len(own):]
			part := kernel.Part{Row: (from + i) * d.Dim, Rows: d.Dim, Column: unit, Columns: n}
			ln.gemm.MultiplySubmatrix(own, n, f.embeddings, weight, len(f.rows), part, nil)
			ln.shared = append(ln.shared, kernel.Shared{V: own, Of: &f.ids})
		}
		s.level.AddShared(out, layer.Out, n, ln.shared)
	}
	if !s.deep.pruned {
		return
	}
	sums := s.deep.active[1].sums[unit : unit+n]
	clear(sums)
	for i := range s.block.count() {
		h := out[i*layer.Out:][:n]
		s.level.ReLU(h, h)
		s.level.Add(sums, h)
	}
}

// backwardFirstLayerUnitGroup backpropagates through the first layer for one field and one strip (a group of adjacent active units). It
// computes the weight's gradient, and the strip's contribution to the embedding gradients. Sums run in order of
// examples, then of distinct ids.
func (s *stepper) backwardFirstLayerUnitGroup(ln *goroutineScratch, d *engine.Deep, at, unit int) {
	f, n := &s.folded[at], s.deep.strips[unit/stripUnits].Len()
	ids, weight := len(f.rows), f.weight[d.Dim*unit:][:d.Dim*n]
	clear(weight)
	for from := 0; from < ids; from += stripIDs {
		to := min(from+stripIDs, ids)
		ln.sums = engine.Sized(ln.sums, (to-from)*n)
		s.level.SumGroups(ln.sums, s.unitGroupGradients(unit), &f.ids, from, to, n)
		ln.gemm.AddProductTransAToColumns(weight, n, f.embeddings[from*d.Dim:to*d.Dim], ln.sums, d.Dim, n, to-from)
		grads := f.grads[from*d.Dim : to*d.Dim]
		part := grads
		if unit > 0 {
			ln.partial = engine.Sized(ln.partial, len(grads))
			part = ln.partial
		}
		ln.gemm.MultiplySubmatrix(part, d.Dim, ln.sums, &f.transposed, to-from, kernel.Part{Row: unit, Rows: n, Columns: d.Dim}, nil)
		if unit > 0 {
			s.level.Add(grads, part)
		}
	}
}

// unitGroupGradients returns the block's gradients of the first layer's product for the strip that starts at the given active unit,
// [B × units in the strip].
func (s *stepper) unitGroupGradients(unit int) []float32 {
	n := s.block.count()
	return s.strips[unit*n:][:min(stripUnits, len(s.deep.active[1].units)-unit)*n]
}

// copyGradientsByUnitGroup copies g, the gradients of the first layer's product for the examples in sp, to a buffer that is laid out
// in strips of stripUnits columns.
func (s *stepper) copyGradientsByUnitGroup(sp exampleRange, g []float32) {
	units := len(s.deep.active[1].units)
	for unit := 0; unit < units; unit += stripUnits {
		n := min(stripUnits, units-unit)
		dst := sp.sliceBlockBuffer(s.unitGroupGradients(unit), n)
		for i := range sp.count() {
			copy(dst[i*n:(i+1)*n], g[i*units+unit:])
		}
	}
}

// clearsGradientsLate reports whether addPerIDFirstLayerGradients is the only writer of the gradients of the embeddings and of
// their rows of the first layer's weight. It then clears them itself, so that they are still in the cache when it adds to them.
func (s *stepper) clearsGradientsLate() bool {
	return s.in.N > 0 && s.deep != nil && s.deep.foldedForward
}

// addPerIDFirstLayerGradients adds the first layer's gradients, which were computed per distinct id, to the gradients of the layer's weight
// and of the embedding table's rows.
func (s *stepper) addPerIDFirstLayerGradients(d *engine.Deep, alone bool) {
	rows := 0
	for i := range s.folded {
		rows += len(s.folded[i].rows)
	}
	if s.clearsGradientsLate() && s.block.lo == 0 {
		clear(s.res.RowGrads[d.Table])
	}
	// Fields can run in parallel if they share no id, that is, if their distinct ids add up to those of the batch.
	apart := s.block.count() == s.in.N && len(s.folded) == s.in.Fields && rows == len(s.look[d.Table].Unique)
	s.runner.runAllAndWait(len(s.folded), alone || !apart, s.doUnfold)
}

// addPerIDGradients adds one field's per-id gradients to the gradients of the weight and of the table's rows. One goroutine
// handles all the field's strips of units, because SpreadColumns writes whole SIMD vectors, and adjacent strips can
// share a vector.
func (s *stepper) addPerIDGradients(d *engine.Deep, at int) {
	f, layer := &s.folded[at], d.Layers[0]
	weight := s.res.DenseGrads[layer.Weight][at*d.Dim*layer.Out : (at+1)*d.Dim*layer.Out]
	if s.clearsGradientsLate() && s.block.lo == 0 {
		clear(weight)
	}
	for k := range s.deep.strips {
		units := &s.deep.strips[k]
		s.level.SpreadColumns(weight, f.weight[k*stripUnits*d.Dim:][:units.Len()*d.Dim], units)
	}
	grads, stride := s.res.RowGrads[d.Table], s.plan.Tables[d.Table].Dim
	n := len(f.rows) * d.Dim
	if len(f.grads) > n {
		s.level.Add(f.grads[:n], f.grads[n:])
	}
	rows := kernel.Rows{Index: f.rows, X: s.ones[:len(f.rows)], Stride: stride, Dim: d.Dim}
	s.level.ScatterRows(grads[d.Skip:], rows, f.grads[:n], d.Dim)
	if s.plan.FM != nil && s.deep.foldedForward {
		s.addLinearWeightGradients(grads, stride, f)
	}
}
