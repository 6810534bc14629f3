//go:build tensorflow

package tensorflow

import (
	"slices"

	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// forward fills all feeds that predictions depend on.
func (s *stepper) forward(in *engine.Inputs, look []engine.Lookup, p *engine.Params) {
	m := s.m
	plan, k := m.plan, m.plan.Outputs
	for i, f := range m.tensors {
		fill(s.run, f, float32s, p.Dense[i], plan.Tensors[i].Shape...)
	}
	if m.dense != none {
		fill(s.run, m.dense, float32s, in.Dense, in.N, in.Width)
	}
	if m.linear != none {
		s.addUp(room[float32](s.run, m.linear, float32s, in.N, k), in, look, p)
	}
	var deep, embedded []float32
	if plan.Deep != nil {
		deep = room[float32](s.run, m.input, float32s, in.N, plan.Deep.In)
		if s.embedsFactors(in) {
			embedded = deep
		}
	}
	if m.sums != none {
		width := k * plan.FM.Dim
		s.addFactors(room[float32](s.run, m.sums, float32s, in.N, width), room[float32](s.run, m.squares, float32s, in.N, width), embedded, in, look, p)
	}
	if deep != nil {
		s.embed(deep, embedded != nil, in, look, p)
	}
}

// linearTable returns the table whose rows begin with linear weights. The model must have such a table.
func (s *stepper) linearTable() int {
	if s.m.plan.Wide != nil {
		return s.m.plan.Wide.Table
	}
	return s.m.plan.FM.Table
}

// embedsFactors reports whether the deep part's input begins with the factors of each example's ids, in order. That is
// the case if it embeds the FM's factors for every field, and every field has exactly one id.
func (s *stepper) embedsFactors(in *engine.Inputs) bool {
	d, f := s.m.plan.Deep, s.m.plan.FM
	if d == nil || f == nil || f.Table < 0 || d.Table != f.Table || d.Skip != s.m.plan.Outputs || d.Dim != s.m.plan.Outputs*f.Dim ||
		len(d.Fields) != in.Fields || !slices.IsSorted(d.Fields) {
		return false
	}
	for i, o := range in.Offsets {
		if int(o) != i {
			return false
		}
	}
	return true
}

// values returns the values of ids [lo, hi).
func (s *stepper) values(in *engine.Inputs, lo, hi int32) []float32 {
	if len(in.Values) > 0 {
		return in.Values[lo:hi]
	}
	for len(s.ones) < int(hi-lo) {
		s.ones = append(s.ones, 1)
	}
	return s.ones[:hi-lo]
}

// addUp writes each example's Σⱼ xⱼ·r[:K], summed over all its ids, to linear.
func (s *stepper) addUp(linear []float32, in *engine.Inputs, look []engine.Lookup, p *engine.Params) {
	table := s.linearTable()
	k, dim := s.m.plan.Outputs, s.m.plan.Tables[table].Dim
	rows, index := p.Rows[table], look[table].Index
	clear(linear)
	for i := range in.N {
		z := linear[i*k : (i+1)*k]
		lo, hi := in.Span(i)
		if k == 1 {
			sum := z[0]
			for j := lo; j < hi; j++ {
				sum += float32(in.Value(j) * rows[int(index[j])*dim])
			}
			z[0] = sum
			continue
		}
		for j := lo; j < hi; j++ {
			s.m.level.Axpy(z, in.Value(j), rows[int(index[j])*dim:][:k])
		}
	}
}

// factors returns the factors of example i's ids in v, which has the layout of the table's rows.
func (s *stepper) factors(f *engine.FM, i int, v []float32, in *engine.Inputs, look []engine.Lookup) kernel.Rows {
	k := s.m.plan.Outputs
	lo, hi := in.Span(i)
	r := kernel.Rows{Index: look[f.Table].Index[lo:hi], X: s.values(in, lo, hi), Stride: k * (1 + f.Dim), Dim: k * f.Dim}
	if len(v) > 0 {
		r.V = v[k:]
	}
	return r
}

// addFactors computes the sums and the sums of squares of each example's factors. If deep is not nil, it also copies
// the factors into the deep part's input.
func (s *stepper) addFactors(sums, squares, deep []float32, in *engine.Inputs, look []engine.Lookup, p *engine.Params) {
	f := s.m.plan.FM
	width := s.m.plan.Outputs * f.Dim
	clear(sums)
	clear(squares)
	for i := range in.N {
		var embedded []float32
		if deep != nil {
			embedded = deep[i*s.m.plan.Deep.In:][:in.Fields*width]
		}
		s.m.level.SumFactors(sums[i*width:(i+1)*width], squares[i*width:(i+1)*width], embedded, s.factors(f, i, p.Rows[f.Table], in, look))
	}
}

// embed computes the deep part's input: Σⱼ xⱼ·embedding for each field, then the dense numbers. If embedded is true,
// the embeddings are already in place.
func (s *stepper) embed(deep []float32, embedded bool, in *engine.Inputs, look []engine.Lookup, p *engine.Params) {
	d := s.m.plan.Deep
	at := len(d.Fields) * d.Dim
	for i := range in.N {
		h := deep[i*d.In : (i+1)*d.In]
		copy(h[at:], in.Dense[i*in.Width:(i+1)*in.Width])
		if embedded || d.Table < 0 {
			continue
		}
		clear(h[:at])
		dim := s.m.plan.Tables[d.Table].Dim
		rows, index := p.Rows[d.Table], look[d.Table].Index
		for x, f := range d.Fields {
			sum := h[x*d.Dim : (x+1)*d.Dim]
			for j := in.Offsets[i*in.Fields+f]; j < in.Offsets[i*in.Fields+f+1]; j++ {
				s.m.level.Axpy(sum, in.Value(j), rows[int(index[j])*dim+d.Skip:][:d.Dim])
			}
		}
	}
}

// spread backpropagates the last step's feed gradients to the gradients of the table rows, example by example.
func (s *stepper) spread(in *engine.Inputs, look []engine.Lookup, p *engine.Params) error {
	m, plan, k := s.m, s.m.plan, s.m.plan.Outputs
	var dz, sums, dh []float32
	for i, f := range m.by {
		var err error
		switch at := i + len(m.evaluate.fetches); f {
		case m.linear:
			dz, err = s.run.fetched(&m.step, at, in.N*k)
		case m.input:
			dh, err = s.run.fetched(&m.step, at, in.N*plan.Deep.In)
		}
		if err != nil {
			return err
		}
	}
	if dz != nil {
		s.spreadLinear(dz, in, look)
	}
	if m.total != none {
		var err error
		if sums, err = s.run.fetched(&m.step, m.total, in.N*k*plan.FM.Dim); err != nil {
			return err
		}
		embedded := dh
		if !s.embedsFactors(in) {
			embedded = nil
		}
		s.spreadFactors(dz, sums, embedded, in, look, p)
		if embedded != nil {
			return nil
		}
	}
	if dh != nil {
		s.spreadDeep(dh, in, look)
	}
	return nil
}

func (s *stepper) spreadDeep(dh []float32, in *engine.Inputs, look []engine.Lookup) {
	d := s.m.plan.Deep
	dim := s.m.plan.Tables[d.Table].Dim
	grads, index := s.res.RowGrads[d.Table], look[d.Table].Index
	for i := range in.N {
		for x, f := range d.Fields {
			g := dh[i*d.In+x*d.Dim:][:d.Dim]
			for j := in.Offsets[i*in.Fields+f]; j < in.Offsets[i*in.Fields+f+1]; j++ {
				s.m.level.Axpy(grads[int(index[j])*dim+d.Skip:][:d.Dim], in.Value(j), g)
			}
		}
	}
}

// spreadLinear adds xⱼ·dz to the gradient of each row's linear weights.
func (s *stepper) spreadLinear(dz []float32, in *engine.Inputs, look []engine.Lookup) {
	table := s.linearTable()
	k, dim := s.m.plan.Outputs, s.m.plan.Tables[table].Dim
	grads, index := s.res.RowGrads[table], look[table].Index
	for i := range in.N {
		lo, hi := in.Span(i)
		if k == 1 {
			d := dz[i]
			for j := lo; j < hi; j++ {
				grads[int(index[j])*dim] += float32(in.Value(j) * d)
			}
			continue
		}
		for j := lo; j < hi; j++ {
			s.m.level.Axpy(grads[int(index[j])*dim:][:k], in.Value(j), dz[i*k:(i+1)*k])
		}
	}
}

// spreadFactors adds dz[c]·x·(S - x·v) to the gradient of each id's factors v, where x is the id's value and S the
// example's sums. If dh, the gradient of the deep part's input, is not nil, it also adds x·dh.
func (s *stepper) spreadFactors(dz, sums, dh []float32, in *engine.Inputs, look []engine.Lookup, p *engine.Params) {
	f, k := s.m.plan.FM, s.m.plan.Outputs
	width := k * f.Dim
	grads := s.res.RowGrads[f.Table]
	for i := range in.N {
		r := s.factors(f, i, p.Rows[f.Table], in, look)
		if len(r.Index) == 0 {
			continue
		}
		r.Dim = f.Dim
		v := r.V
		for c := range k {
			r.V = v[c*f.Dim:]
			var d []float32
			if dh != nil {
				d = dh[i*s.m.plan.Deep.In+c*f.Dim:][:in.Fields*width-c*f.Dim]
			}
			s.m.level.ScatterFactors(grads[k+c*f.Dim:], r, sums[i*width+c*f.Dim:][:f.Dim], dz[i*k+c], d, width)
		}
	}
}
