package native

import (
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// Many units of a ReLU layer are 0 for every example of a block. In a DeepFM on click data, that holds for a third of
// the first layer and half of the second. Their gradients and all products with them are 0 too. After a folded first
// layer these inactive units are skipped, which changes no sum. The forward pass of a block determines the active
// units, and the backward pass computes gradients only for them.
//
// # Inactive units are skipped
//
// In a DeepFM on clicks, a quarter to a half of the ReLU units are 0 for a whole batch. The engine computes the second layer and the
// gradients for the other units only. Only zeros are omitted, so no sum changes.
//
// Rejected:
//   - Skipping zeros individually or per chunk. Finding them and repacking the weights costs as much as it saves.
//   - Predicting inactive units from the previous batch. A wrong guess would change the result.
//
// Limits. This applies only with a folded first layer, and without dropout or layer norm. A normalised unit has a gradient even when it is
// 0.

// activeLayerUnits lists the units of a layer that are not skipped, and holds their compacted outputs.
type activeLayerUnits struct {
	units []int32        // indexes of the active units, in ascending order
	of    kernel.Columns // the active units in the form that the kernels use to select matrix columns
	acts  []float32      // outputs of the active units, [B × units]
	sums  []float32      // each unit's sum of non-negative outputs over the block; later reused as scratch
}

// selectActiveUnits selects the active units of layer output acts[l]: those whose sum over the n examples is not 0. It pads the
// list with inactive units to a multiple of the matrix kernels' panel width, 16 or 32.
func (s *layerStack) selectActiveUnits(l, n int) {
	panel := 16
	if s.level == kernel.AVX512 {
		panel = 32
	}
	v, alive := &s.active[l], 0
	for _, sum := range v.sums {
		if sum != 0 {
			alive++
		}
	}
	spare := (max(alive, 1)+panel-1)/panel*panel - alive
	v.units = v.units[:0]
	for u, sum := range v.sums {
		if sum == 0 {
			if spare == 0 {
				continue
			}
			spare--
		}
		v.units = append(v.units, int32(u))
	}
	v.of.Choose(v.units, len(v.sums))
	if s.pruned {
		v.acts = engine.Sized(v.acts, n*len(v.units))
	}
}

// skipsInactiveUnits reports whether inactive units are skipped. With layer norm they cannot be, because they have gradients.
func (s *layerStack) skipsInactiveUnits() bool {
	for _, layer := range s.layers {
		if layer.Gain >= 0 {
			return false
		}
	}
	return s.foldedForward
}

// gradientWidth returns the width of activation l in the backward pass, which is also the width of its gradient. If inactive
// units are skipped, only the active ones count.
func (s *layerStack) gradientWidth(l int) int {
	switch {
	case l == 0:
		return s.layers[0].In
	case s.pruned:
		return len(s.active[l].units)
	}
	return s.layers[l-1].Out
}

// backwardActivations returns the values of acts[l] that the backward pass needs, [B × units(l)].
func (s *layerStack) backwardActivations(l int) []float32 {
	if s.pruned && l > 0 {
		return s.active[l].acts
	}
	return s.acts[l]
}

// compactActivations copies the active units' outputs for the examples in sp from acts[l] to a matrix without the inactive units.
func (s *layerStack) compactActivations(l int, sp exampleRange) {
	v := &s.active[l]
	s.level.PickColumns(sp.sliceBlockBuffer(v.acts, len(v.units)), sp.sliceBlockBuffer(s.acts[l], len(v.sums)), &v.of)
}

// selectFirstLayerUnits selects the first layer's active units for a block of n examples. If inactive units are skipped, each
// unit's sum of outputs must already be computed. Otherwise all units are selected.
func (s *layerStack) selectFirstLayerUnits(n int) {
	v := &s.active[1]
	if !s.pruned {
		for u := range v.sums {
			v.sums[u] = 1
		}
	}
	s.selectActiveUnits(1, n)
	s.strips = engine.Sized(s.strips, (len(v.units)+stripUnits-1)/stripUnits)
	for i := range s.strips {
		s.strips[i].Choose(v.units[i*stripUnits:min((i+1)*stripUnits, len(v.units))], len(v.sums))
	}
}

// packWeightsForActiveUnits is a task that runs once the first layer's active units are known. There is one task per embedded field,
// which prepares that field's backward pass, and a last task that packs the second layer's weight.
func (s *stepper) packWeightsForActiveUnits(ln *goroutineScratch, d *engine.Deep, task int) {
	first, layer := &s.deep.active[1], d.Layers[0]
	if task == len(s.folded) {
		if s.deep.pruned && len(d.Layers) > 1 {
			next := d.Layers[1]
			w := &s.deep.weights[1]
			w.Reset(s.level, s.plan.Precision, next.Out, len(first.units))
			w.Pack(ln.copyRowsOfUnits(s.p.Dense[next.Weight], first.units, next.Out))
		}
		return
	}
	f := &s.folded[task]
	ln.picked = engine.Sized(ln.picked, d.Dim*len(first.units))
	s.level.PickColumns(ln.picked, s.p.Dense[layer.Weight][task*d.Dim*layer.Out:(task+1)*d.Dim*layer.Out], &first.of)
	f.transposed.Reset(s.level, kernel.Float32, d.Dim, len(first.units))
	f.transposed.PackTransposed(ln.picked)
	parts := 1
	if s.plan.FM != nil && s.deep.foldedForward {
		parts++
	}
	f.grads = engine.Sized(f.grads, parts*len(f.embeddings))
	f.weight = engine.Sized(f.weight, d.Dim*len(first.units))
}

// copyRowsOfUnits returns a copy of the rows of v that units lists, each with width values. The result is valid until the next
// call.
func (ln *goroutineScratch) copyRowsOfUnits(v []float32, units []int32, width int) []float32 {
	ln.picked = engine.Sized(ln.picked, len(units)*width)
	for i, u := range units {
		copy(ln.picked[i*width:(i+1)*width], v[int(u)*width:])
	}
	return ln.picked
}

// backwardOverActiveUnits runs after a block's forward pass. It selects the active units of the remaining layers, and computes
// the gradients of the layers' products.
func (s *stepper) backwardOverActiveUnits(alone bool) {
	n, d, last := s.block.count(), s.deep, len(s.deep.layers)
	for l := 2; l <= last; l++ {
		sums := d.active[l].sums
		clear(sums)
		addRowsToSums(s.level, sums, d.acts[l][:n*len(sums)])
		d.selectActiveUnits(l, n)
	}
	s.runner.runAllAndWait(last, alone, s.doPackRest)
	s.runner.runAllAndWait((n+chunkRows-1)/chunkRows, alone, s.doBackward)
}

// packBackwardWeights packs the weights that the backward pass of layer l needs, restricted to the active units. Task 0 does this
// for the head.
func (s *stepper) packBackwardWeights(ln *goroutineScratch, l int) {
	d, k := s.deep, s.plan.Outputs
	if l == 0 {
		units := d.active[len(d.layers)].units
		d.head = append(d.head[:0], ln.copyRowsOfUnits(s.p.Dense[s.plan.Deep.Head], units, k)...)
		return
	}
	from, to := d.active[l].units, &d.active[l+1].of
	d.dense[l] = engine.Sized(d.dense[l], len(from)*to.Len())
	s.level.PickColumns(d.dense[l], ln.copyRowsOfUnits(s.p.Dense[d.layers[l].Weight], from, d.layers[l].Out), to)
	d.transposed[l].Reset(s.level, d.precision, len(from), to.Len())
	d.transposed[l].PackTransposed(d.dense[l])
	d.packed[l].Reset(s.level, d.precision, to.Len(), s.block.count())
}

// addActiveUnitWeightGrad adds the gradient of layer l's weight for up to weightRows active input units, starting at the given unit.
func (s *layerStack) addActiveUnitWeightGrad(st *stepper, ln *goroutineScratch, l, from int) {
	layer, rows, columns := s.layers[l], s.active[l].units, &s.active[l+1].of
	if from >= len(rows) {
		return
	}
	to, n, dw := min(from+weightRows, len(rows)), columns.Len(), st.res.DenseGrads[layer.Weight]
	part := s.dense[l][from*n : to*n]
	clear(part)
	ln.gemm.WeightGrad(s.dense[l], s.active[l].acts[:st.block.count()*len(rows)], &s.packed[l], len(rows), from, to)
	for i, u := range rows[from:to] {
		s.level.SpreadColumns(dw[int(u)*layer.Out:(int(u)+1)*layer.Out], part[i*n:(i+1)*n], columns)
	}
}
