package native

import (
	"github.com/tidemill/tidemill/internal/engine"
	"github.com/tidemill/tidemill/internal/kernel"
)

// Many units of a rectified layer are 0 for every example of a block: a third of the first layer's and half of the
// second's in a DeepFM on clicks. So are the gradients by them, and all products of either. Behind a folded first layer they
// are left out, which changes no sum: a block goes forward, then it is known which units live, and gradients are made for
// these alone.

// living says which units of a layer are kept, and has what is kept of them.
type living struct {
	units []int32        // ascending
	of    kernel.Columns // the same
	acts  []float32      // their outputs [B × units]
	sums  []float32      // [Out] by unit, of a block's outputs, which are not negative; then scratch
}

// choose keeps the units of acts[l] that some of n examples have by its sums, and others until products have whole panels.
func (s *stack) choose(l, n int) {
	panel := 16
	if s.level == kernel.AVX512 {
		panel = 32
	}
	v, alive := &s.living[l], 0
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

// prunes reports whether the units that are 0 are left out. Under a layer norm they have gradients.
func (s *stack) prunes() bool {
	for _, layer := range s.layers {
		if layer.Gain >= 0 {
			return false
		}
	}
	return s.begun
}

// units is how many values of an example acts[l] has for the gradients, and grads[l] of these.
func (s *stack) units(l int) int {
	switch {
	case l == 0:
		return s.layers[0].In
	case s.pruned:
		return len(s.living[l].units)
	}
	return s.layers[l-1].Out
}

// outputs is what the gradients need of acts[l], [B × units(l)].
func (s *stack) outputs(l int) []float32 {
	if s.pruned && l > 0 {
		return s.living[l].acts
	}
	return s.acts[l]
}

// keep copies what the living units of acts[l] are for a span.
func (s *stack) keep(l int, sp span) {
	v := &s.living[l]
	s.level.PickColumns(sp.rows(v.acts, len(v.units)), sp.rows(s.acts[l], len(v.sums)), &v.of)
}

// chooseFirst chooses the units of the first layer, whose sums are known where it prunes, for a block of n examples.
func (s *stack) chooseFirst(n int) {
	v := &s.living[1]
	if !s.pruned {
		for u := range v.sums {
			v.sums[u] = 1
		}
	}
	s.choose(1, n)
	s.strips = engine.Sized(s.strips, (len(v.units)+stripUnits-1)/stripUnits)
	for i := range s.strips {
		s.strips[i].Choose(v.units[i*stripUnits:min((i+1)*stripUnits, len(v.units))], len(v.sums))
	}
}

// layFirst are tasks for when these are known: to lay out what the gradients of each embedded field need, and the second
// layer's weight.
func (s *stepper) layFirst(ln *lane, d *engine.Deep, task int) {
	first, layer := &s.deep.living[1], d.Layers[0]
	if task == len(s.folded) {
		if s.deep.pruned && len(d.Layers) > 1 {
			next := d.Layers[1]
			w := &s.deep.weights[1]
			w.Reset(s.level, s.plan.Precision, next.Out, len(first.units))
			w.Pack(ln.rows(s.p.Dense[next.Weight], first.units, next.Out))
		}
		return
	}
	f := &s.folded[task]
	ln.picked = engine.Sized(ln.picked, d.Dim*len(first.units))
	s.level.PickColumns(ln.picked, s.p.Dense[layer.Weight][task*d.Dim*layer.Out:(task+1)*d.Dim*layer.Out], &first.of)
	f.turned.Reset(s.level, kernel.Float32, d.Dim, len(first.units))
	f.turned.PackT(ln.picked)
	parts := 1
	if s.plan.FM != nil && s.deep.begun {
		parts++
	}
	f.grads = engine.Sized(f.grads, parts*len(f.embeddings))
	f.weight = engine.Sized(f.weight, d.Dim*len(first.units))
}

// rows returns the rows of v that units name, each of width values, until the next call.
func (ln *lane) rows(v []float32, units []int32, width int) []float32 {
	ln.picked = engine.Sized(ln.picked, len(units)*width)
	for i, u := range units {
		copy(ln.picked[i*width:(i+1)*width], v[int(u)*width:])
	}
	return ln.picked
}

// backwardLiving chooses the units of the other layers when the block has gone forward, and computes the gradients by the layers'
// products.
func (s *stepper) backwardLiving(alone bool) {
	n, d, last := s.block.n(), s.deep, len(s.deep.layers)
	for l := 2; l <= last; l++ {
		sums := d.living[l].sums
		clear(sums)
		addRows(s.level, sums, d.acts[l][:n*len(sums)])
		d.choose(l, n)
	}
	s.crew.run(last, alone, s.doLayRest)
	s.crew.run((n+chunkRows-1)/chunkRows, alone, s.doBackward)
}

// layRest lays out what the gradients of layer l need, or of the head those by its living units.
func (s *stepper) layRest(ln *lane, l int) {
	d, k := s.deep, s.plan.Outputs
	if l == 0 {
		units := d.living[len(d.layers)].units
		d.head = append(d.head[:0], ln.rows(s.p.Dense[s.plan.Deep.Head], units, k)...)
		return
	}
	from, to := d.living[l].units, &d.living[l+1].of
	d.dense[l] = engine.Sized(d.dense[l], len(from)*to.Len())
	s.level.PickColumns(d.dense[l], ln.rows(s.p.Dense[d.layers[l].Weight], from, d.layers[l].Out), to)
	d.turned[l].Reset(s.level, d.precision, len(from), to.Len())
	d.turned[l].PackT(d.dense[l])
	d.packed[l].Reset(s.level, d.precision, to.Len(), s.block.n())
}

// livingGrad adds the gradient of a layer's weight by living units from … of those before it.
func (s *stack) livingGrad(st *stepper, ln *lane, l, from int) {
	layer, rows, columns := s.layers[l], s.living[l].units, &s.living[l+1].of
	if from >= len(rows) {
		return
	}
	to, n, dw := min(from+weightRows, len(rows)), columns.Len(), st.res.DenseGrads[layer.Weight]
	part := s.dense[l][from*n : to*n]
	clear(part)
	ln.gemm.WeightGrad(s.dense[l], s.living[l].acts[:st.block.n()*len(rows)], &s.packed[l], len(rows), from, to)
	for i, u := range rows[from:to] {
		s.level.SpreadColumns(dw[int(u)*layer.Out:(int(u)+1)*layer.Out], part[i*n:(i+1)*n], columns)
	}
}
