package native

import (
	"github.com/tidemill/tidemill/internal/engine"
	"github.com/tidemill/tidemill/internal/kernel"
)

// A category has few values, and a few of them make up most of a batch. What the first layer's
// gradients need of examples that share an id is the sum of their gradients g by the layer's product,
// so these are added up first, and each id is multiplied once: with e its embedding, W its field's rows
// of the weight and G = Σ g over its examples, dW += eᵀ·G and de = G·Wᵀ, in place of the same for
// each example. The layer's product itself is made likewise: each id's e·W once, then for each example the
// sum of those of its ids.
//
// Tasks take one strip of units after the other, so that what their fields read of it stays in the cache.

const (
	stripUnits = 64
	// stripIDs are summed and multiplied before the next, so that the sums stay in the first-level cache.
	stripIDs = 48
	// sharedFields are multiplied before their products are added to the examples', which then are in the
	// second-level cache.
	sharedFields = 4
)

// foldedField is what an embedded field's products and gradients need.
type foldedField struct {
	turned kernel.Panels // Wᵀ [units × Dim]
	// Of a block: its distinct ids, which examples have them, their rows of the table and embeddings, and the
	// gradients by these.
	ids        kernel.Groups
	rows       []int32   // [distinct]
	embeddings []float32 // [distinct × Dim]
	grads      []float32 // [distinct × Dim], after them what a factorisation machine adds
	weight     []float32 // by strip, the gradient of the field's rows of the weight by its units [Dim × units]
	// Of a factorisation machine: what each id adds to a logit, and minus the gradient by its linear weight.
	terms, slopes []float32 // [distinct × K]
}

// folds reports whether the batch's first layer is folded: where ids repeat enough for the sums to cost
// less than they save, and an example's embeddings are nothing but rows of the table. A folded layer has factors in
// float32, whatever the model's precision.
func (s *stepper) folds() bool {
	d := s.plan.Deep
	if d == nil || d.Table < 0 || s.plan.Cross != nil {
		return false
	}
	if !s.learn || s.direct || !s.single || len(s.in.Values) > 0 {
		return false
	}
	return 2*len(s.look[d.Table].Unique) <= s.in.N*len(d.Fields)
}

// planFolds adds the tasks of a folded first layer.
func (s *stepper) planFolds(d *engine.Deep) {
	layer, width := d.Layers[0], s.plan.Shape.Width
	s.folded = make([]foldedField, len(d.Fields))
	s.doLayFirst = func(ln *lane, task int) { s.layFirst(ln, d, task) }
	s.doUnfold = func(_ *lane, at int) { s.unfoldField(d, at) }
	s.doDistinct = func(ln *lane, at int) { s.distinct(ln, d, at) }
	if fm := s.plan.FM; fm != nil {
		s.products = append(s.products, func(ln *lane) { s.sumFactors(ln, fm) })
	}
	for unit := 0; unit < layer.Out; unit += stripUnits {
		s.products = append(s.products, func(ln *lane) { s.multiplyStrip(ln, d, unit) })
	}
	each := (len(d.Fields) + s.crew.cores.N() - 1) / s.crew.cores.N() // fields of a task
	for first := 0; first < len(d.Fields); first += each {
		last := min(first+each, len(d.Fields))
		s.grads = append(s.grads, func(ln *lane) {
			for unit := 0; s.deep.folding && unit < len(s.deep.living[1].units); unit += stripUnits {
				for at := first; at < last; at++ {
					s.foldStrip(ln, d, at, unit)
				}
			}
		})
	}
	if fm := s.plan.FM; fm != nil {
		for first := 0; first < len(d.Fields); first += each {
			last := min(first+each, len(d.Fields))
			s.grads = append(s.grads, func(*lane) {
				for at := first; s.deep.begun && at < last; at++ {
					s.factorGrads(&s.folded[at], fm)
				}
			})
		}
		s.grads = append(s.grads, func(ln *lane) {
			if s.deep.begun {
				s.numberGrads(ln, fm)
			}
		})
	}
	s.grads = append(s.grads, func(ln *lane) {
		if s.deep.folding && width > 0 {
			units, n := &s.deep.living[1].of, s.block.n()
			ln.picked = engine.Sized(ln.picked, width*units.Len())
			clear(ln.picked)
			ln.gemm.TN(ln.picked, s.block.all(s.in.Dense, width), s.deep.grads[1][:n*units.Len()], width, units.Len(), n)
			s.level.SpreadColumns(s.res.DenseGrads[layer.Weight][len(d.Fields)*d.Dim*layer.Out:], ln.picked, units)
		}
	})
}

// fold prepares the block's folded first layer, and computes its product where that is folded too.
func (s *stepper) fold(alone bool) {
	s.crew.run(len(s.folded), alone, s.doDistinct)
	if s.deep.begun {
		s.crew.run(len(s.products), alone, s.doProducts)
	}
	s.deep.chooseFirst(s.block.n())
	s.crew.run(len(s.folded)+1, alone, s.doLayFirst)
}

// distinct finds the distinct ids of an embedded field in the block, in order of their first examples.
func (s *stepper) distinct(ln *lane, d *engine.Deep, at int) {
	f := &s.folded[at]
	table, index := s.p.Rows[d.Table], s.look[d.Table].Index
	stride := s.plan.Tables[d.Table].Dim
	if n := len(s.look[d.Table].Unique); len(ln.places) < n {
		ln.places = make([]int32, n+n/4)
	}
	n, places := s.block.n(), ln.places
	of := f.ids.Reset(n)
	rows := engine.Sized(f.rows, n)
	found, step := int32(0), s.in.Fields
	index = index[s.block.lo*step+d.Fields[at]:]
	for i := range of {
		// Whether an id is new is as good as random, so there is no branch on it.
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
	if s.plan.FM != nil && s.deep.begun {
		s.terms(f, s.plan.FM)
	}
}

// multiplyStrip computes a strip of the layer's product and bias for the block: that of the numbers by example, that
// of embeddings by id. Sums are in the order of fields, after the numbers.
func (s *stepper) multiplyStrip(ln *lane, d *engine.Deep, unit int) {
	layer, weight := d.Layers[0], &s.deep.weights[0]
	n := min(stripUnits, layer.Out-unit)
	out := s.deep.acts[1][unit:]
	numbers := kernel.Part{Row: len(d.Fields) * d.Dim, Rows: s.in.Width, Column: unit, Columns: n}
	ln.gemm.PartNN(out, layer.Out, s.block.all(s.in.Dense, s.in.Width), weight, s.block.n(), numbers, s.p.Dense[layer.Bias][unit:unit+n])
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
			ln.gemm.PartNN(own, n, f.embeddings, weight, len(f.rows), part, nil)
			ln.shared = append(ln.shared, kernel.Shared{V: own, Of: &f.ids})
		}
		s.level.AddShared(out, layer.Out, n, ln.shared)
	}
	if !s.deep.pruned {
		return
	}
	sums := s.deep.living[1].sums[unit : unit+n]
	clear(sums)
	for i := range s.block.n() {
		h := out[i*layer.Out:][:n]
		s.level.ReLU(h, h)
		s.level.Add(sums, h)
	}
}

// foldStrip computes the gradient of a field's rows of the weight by a strip of living units, and what these contribute
// to the gradients by its embeddings. Sums are in order of examples, then of distinct ids.
func (s *stepper) foldStrip(ln *lane, d *engine.Deep, at, unit int) {
	f, n := &s.folded[at], s.deep.strips[unit/stripUnits].Len()
	ids, weight := len(f.rows), f.weight[d.Dim*unit:][:d.Dim*n]
	clear(weight)
	for from := 0; from < ids; from += stripIDs {
		to := min(from+stripIDs, ids)
		ln.sums = engine.Sized(ln.sums, (to-from)*n)
		s.level.SumGroups(ln.sums, s.strip(unit), &f.ids, from, to, n)
		ln.gemm.ColumnsTN(weight, n, f.embeddings[from*d.Dim:to*d.Dim], ln.sums, d.Dim, n, to-from)
		grads := f.grads[from*d.Dim : to*d.Dim]
		part := grads
		if unit > 0 {
			ln.partial = engine.Sized(ln.partial, len(grads))
			part = ln.partial
		}
		ln.gemm.PartNN(part, d.Dim, ln.sums, &f.turned, to-from, kernel.Part{Row: unit, Rows: n, Columns: d.Dim}, nil)
		if unit > 0 {
			s.level.Add(grads, part)
		}
	}
}

// strip is the part of the block's gradients by the first layer's product that begins with a living unit, [B × its units].
func (s *stepper) strip(unit int) []float32 {
	n := s.block.n()
	return s.strips[unit*n:][:min(stripUnits, len(s.deep.living[1].units)-unit)*n]
}

// putStrips copies a span's gradients g by the first layer's product to its strips.
func (s *stepper) putStrips(sp span, g []float32) {
	units := len(s.deep.living[1].units)
	for unit := 0; unit < units; unit += stripUnits {
		n := min(stripUnits, units-unit)
		dst := sp.rows(s.strip(unit), n)
		for i := range sp.n() {
			copy(dst[i*n:(i+1)*n], g[i*units+unit:])
		}
	}
}

// unfold adds what the strips computed to the gradients of the weight and of the table's rows.
func (s *stepper) unfold(d *engine.Deep, alone bool) {
	rows := 0
	for i := range s.folded {
		rows += len(s.folded[i].rows)
	}
	// Fields go side by side if no two of them share an id: if all together have as many as the batch has.
	apart := s.block.n() == s.in.N && len(s.folded) == s.in.Fields && rows == len(s.look[d.Table].Unique)
	s.crew.run(len(s.folded), alone || !apart, s.doUnfold)
}

// unfoldField is unfold for a field. Strips meet within vectors of the weight's rows, which SpreadColumns writes whole:
// one goroutine does all of a field's.
func (s *stepper) unfoldField(d *engine.Deep, at int) {
	f, layer := &s.folded[at], d.Layers[0]
	weight := s.res.DenseGrads[layer.Weight][at*d.Dim*layer.Out : (at+1)*d.Dim*layer.Out]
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
	if s.plan.FM != nil && s.deep.begun {
		s.addSlopes(grads, stride, f)
	}
}
