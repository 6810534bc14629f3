package native

import (
	"github.com/tidemill/tidemill/internal/engine"
	"github.com/tidemill/tidemill/internal/kernel"
)

// attentive computes engine.Attention around a stepper that knows nothing of it. The inner stepper gets a batch in which each
// attended field and each field of a strength has one row per example, and tables that hold just the rows of that batch. The gradients
// by these rows are then propagated to the rows that they were made of.
type attentive struct {
	inner *stepper
	plan  *engine.Plan
	level kernel.Level

	of    []int // by field: the index in Shape.Attended of the history or strength that it is, or -1
	first []int // by attended field: where its positions begin in their tensor

	// The inner batch.
	in     engine.Inputs
	look   []engine.Lookup
	params engine.Params
	tables []innerTable

	// Results of the forward pass that the gradients need. A is the number of attended fields.
	weights   []float32 // by id of the outer batch: softmax(s)ⱼ
	dots      []float32 // by id of the outer batch: <q,hⱼ>
	strengths []float32 // [N × A]

	dscores []float32 // gradient by the scores of one history
	squares []float32 // the result of SumFactors that attention does not use

	res engine.Result
}

// innerTable maps the rows of a table to those of the inner batch. That has the pooled row and the row of the strength for each
// example and attended field, and then the other fields' rows.
type innerTable struct {
	place  []int32 // by outer row: its inner row, or 0 if it has none
	copied []int32 // the outer rows that have one, in the order of their inner rows
}

func newAttentive(inner *stepper) *attentive {
	p := inner.plan
	s := &attentive{
		inner: inner, plan: p, level: inner.level, of: make([]int, p.Shape.Fields),
		look: make([]engine.Lookup, len(p.Tables)), tables: make([]innerTable, len(p.Tables)),
	}
	s.params.Rows, s.res.RowGrads = make([][]float32, len(p.Tables)), make([][]float32, len(p.Tables))
	for f := range s.of {
		s.of[f] = -1
	}
	positions := 0
	for k, a := range p.Shape.Attended {
		s.of[a.Field], s.of[a.Strength] = k, k
		s.first = append(s.first, positions)
		positions += a.Max
	}
	return s
}

// Predict implements engine.Stepper.
func (s *attentive) Predict(dst []float32, in *engine.Inputs, look []engine.Lookup, p *engine.Params) {
	s.forward(in, look, p)
	s.inner.Predict(dst, &s.in, s.look, &s.params)
}

// Evaluate implements engine.Stepper.
func (s *attentive) Evaluate(in *engine.Inputs, look []engine.Lookup, p *engine.Params) *engine.Result {
	s.forward(in, look, p)
	return s.result(s.inner.Evaluate(&s.in, s.look, &s.params))
}

// Step implements engine.Stepper.
func (s *attentive) Step(in *engine.Inputs, look []engine.Lookup, p *engine.Params) *engine.Result {
	s.forward(in, look, p)
	r := s.inner.Step(&s.in, s.look, &s.params)
	s.backward(in, look, p, r)
	return s.result(r)
}

// Err implements engine.Stepper: nothing here fails.
func (s *attentive) Err() error { return nil }

// result returns the inner result r with the gradients by the outer rows.
func (s *attentive) result(r *engine.Result) *engine.Result {
	s.res.Predictions, s.res.Losses, s.res.DenseGrads = r.Predictions, r.Losses, r.DenseGrads
	return &s.res
}

// forward makes the inner batch.
func (s *attentive) forward(in *engine.Inputs, look []engine.Lookup, p *engine.Params) {
	s.plan.MustFit("native", in, look, p)
	s.layInputs(in)
	for t := range s.tables {
		s.layTable(t, in, &look[t], p.Rows[t])
	}
	s.params.Dense = p.Dense
	fields := s.plan.Shape.Attended
	s.weights, s.dots = engine.Sized(s.weights, len(in.IDs)), engine.Sized(s.dots, len(in.IDs))
	s.strengths = engine.Sized(s.strengths, in.N*len(fields))
	for i := range in.N {
		for k := range fields {
			s.pool(s.historyOf(in, i, k), in, look, p)
		}
	}
}

// layInputs copies the inputs, with a single id in each field that attention replaces. The inner stepper only counts ids.
func (s *attentive) layInputs(in *engine.Inputs) {
	ids, values, offsets := s.in.IDs, s.in.Values[:0], append(s.in.Offsets[:0], 0)
	n, at := int32(0), 0
	for range in.N {
		for _, k := range s.of {
			lo, hi := in.Offsets[at], in.Offsets[at+1]
			at++
			switch {
			case len(in.Values) == 0:
			case k >= 0:
				values = append(values, 1)
			default:
				values = append(values, in.Values[lo:hi]...)
			}
			if k >= 0 {
				n++
			} else {
				n += hi - lo
			}
			offsets = append(offsets, n)
		}
	}
	s.in = *in
	s.in.IDs, s.in.Values, s.in.Offsets = engine.Sized(ids, int(n)), values, offsets
}

// layTable fills the inner lookup of table t and copies the rows that stay as they are. The rows that attention makes are cleared.
func (s *attentive) layTable(t int, in *engine.Inputs, look *engine.Lookup, rows []float32) {
	x, dim, fields := &s.tables[t], s.plan.Tables[t].Dim, s.plan.Shape.Attended
	made := 2 * in.N * len(fields)
	x.place, x.copied = engine.Sized(x.place, len(look.Unique)), x.copied[:0]
	clear(x.place)
	index := s.look[t].Index[:0]
	for i := range in.N {
		offsets := in.Offsets[i*in.Fields:]
		for f, k := range s.of {
			if k >= 0 {
				row := int32(2 * (i*len(fields) + k))
				if f == fields[k].Strength {
					row++
				}
				index = append(index, row)
				continue
			}
			for _, row := range look.Index[offsets[f]:offsets[f+1]] {
				if row < 0 {
					index = append(index, row)
					continue
				}
				if x.place[row] == 0 {
					x.place[row] = int32(made + len(x.copied))
					x.copied = append(x.copied, row)
				}
				index = append(index, x.place[row])
			}
		}
	}
	s.look[t].Index, s.look[t].Unique = index, engine.Sized(s.look[t].Unique, made+len(x.copied))
	inner := engine.Sized(s.params.Rows[t], len(s.look[t].Unique)*dim)
	clear(inner[:made*dim])
	for k, row := range x.copied {
		copy(rowOf(inner, int32(made+k), dim), rowOf(rows, row, dim))
	}
	s.params.Rows[t] = inner
}

func rowOf(rows []float32, row int32, dim int) []float32 { return rows[int(row)*dim:][:dim] }

// history locates one attended field of one example in the outer batch.
type history struct {
	k                int   // index in Shape.Attended
	slot             int32 // index in strengths; the inner rows are 2·slot and 2·slot+1
	lo, hi           int32 // its ids; empty if the target or the strength has no id
	target, strength int32 // positions of the ids of these fields
}

func (s *attentive) historyOf(in *engine.Inputs, i, k int) history {
	a, offsets := &s.plan.Shape.Attended[k], in.Offsets[i*in.Fields:]
	h := history{k: k, slot: int32(i*len(s.first) + k), lo: offsets[a.Field], target: offsets[a.Target], strength: offsets[a.Strength]}
	h.hi = min(offsets[a.Field+1], h.lo+int32(a.Max))
	if h.target == offsets[a.Target+1] || h.strength == offsets[a.Strength+1] {
		h.hi = h.lo
	}
	return h
}

// embedding returns the part of a row that relevance is computed from, in rows or in their gradients.
func (s *attentive) embedding(rows []float32, row int32) []float32 {
	a := s.plan.Attention
	return rows[int(row)*s.plan.Tables[a.Table].Dim+a.Skip:][:a.Dim]
}

// pool computes the weights of a history's ids, and from these its two inner rows in each table.
func (s *attentive) pool(h history, in *engine.Inputs, look []engine.Lookup, p *engine.Params) {
	if h.lo == h.hi {
		return
	}
	a := s.plan.Attention
	rows, index := p.Rows[a.Table], look[a.Table].Index
	q, target := s.embedding(rows, index[h.target]), in.IDs[h.target]
	gamma, beta, positions := p.Dense[a.Weights][2*h.k], p.Dense[a.Weights][2*h.k+1], p.Dense[a.Positions][s.first[h.k]:]
	weights, dots := s.weights[h.lo:h.hi], s.dots[h.lo:h.hi]
	var top float32
	for j, row := range index[h.lo:h.hi] {
		dots[j] = s.level.Dot(q, s.embedding(rows, row))
		score := float32(gamma*dots[j]) + positions[j]
		if in.IDs[int(h.lo)+j] == target {
			score += beta
		}
		if weights[j] = score; j == 0 || score > top {
			top = score
		}
	}
	var total float64
	for j, score := range weights {
		e := kernel.Exp(float64(score - top))
		weights[j] = float32(e)
		total += e
	}
	s.level.Scale(weights, float32(1/total))
	strength := float32(float64(top) + kernel.Log(total/float64(len(weights))))
	s.strengths[h.slot] = strength
	for t := range s.tables {
		dim, index := s.plan.Tables[t].Dim, look[t].Index
		s.squares = engine.Sized(s.squares, dim)
		clear(s.squares)
		r := kernel.Rows{V: p.Rows[t], Index: index[h.lo:h.hi], X: weights, Stride: dim, Dim: dim}
		s.level.SumFactors(rowOf(s.params.Rows[t], 2*h.slot, dim), s.squares, nil, r)
		s.level.Axpy(rowOf(s.params.Rows[t], 2*h.slot+1, dim), strength, rowOf(p.Rows[t], index[h.strength], dim))
	}
}

// backward computes the gradients by the outer rows and by the tensors of attention from the inner result r.
func (s *attentive) backward(in *engine.Inputs, look []engine.Lookup, p *engine.Params, r *engine.Result) {
	made := 2 * in.N * len(s.first)
	for t := range s.tables {
		dim := s.plan.Tables[t].Dim
		grads := engine.Sized(s.res.RowGrads[t], len(p.Rows[t]))
		clear(grads)
		for k, row := range s.tables[t].copied {
			copy(rowOf(grads, row, dim), rowOf(r.RowGrads[t], int32(made+k), dim))
		}
		s.res.RowGrads[t] = grads
	}
	for i := range in.N {
		for k := range s.first {
			if h := s.historyOf(in, i, k); h.lo < h.hi {
				s.poolGrad(h, look, p, r)
				s.scoreGrad(h, in, look, p, r)
			}
		}
	}
}

// poolGrad adds the gradients by the rows that were pooled, and leaves the gradient by the scores in dscores. With g the gradient by
// the pooled row and m that by the strength, it is softmax(s)ⱼ·(<g, rⱼ - pooled row> + m).
func (s *attentive) poolGrad(h history, look []engine.Lookup, p *engine.Params, r *engine.Result) {
	weights := s.weights[h.lo:h.hi]
	s.dscores = engine.Sized(s.dscores, len(weights))
	clear(s.dscores)
	var common float32
	for t := range s.tables {
		dim, index, grads := s.plan.Tables[t].Dim, look[t].Index, s.res.RowGrads[t]
		g, gStrength := rowOf(r.RowGrads[t], 2*h.slot, dim), rowOf(r.RowGrads[t], 2*h.slot+1, dim)
		for j, row := range index[h.lo:h.hi] {
			s.dscores[j] += s.level.Dot(g, rowOf(p.Rows[t], row, dim))
		}
		common += s.level.Dot(gStrength, rowOf(p.Rows[t], index[h.strength], dim)) - s.level.Dot(g, rowOf(s.params.Rows[t], 2*h.slot, dim))
		s.level.ScatterRows(grads, kernel.Rows{Index: index[h.lo:h.hi], X: weights, Stride: dim, Dim: dim}, g, 0)
		s.level.Axpy(rowOf(grads, index[h.strength], dim), s.strengths[h.slot], gStrength)
	}
	for j, w := range weights {
		s.dscores[j] = w * (s.dscores[j] + common)
	}
}

// scoreGrad adds the gradients by the parameters that the scores were computed from.
func (s *attentive) scoreGrad(h history, in *engine.Inputs, look []engine.Lookup, p *engine.Params, r *engine.Result) {
	a := s.plan.Attention
	gamma, dweights, dpositions := p.Dense[a.Weights][2*h.k], r.DenseGrads[a.Weights][2*h.k:], r.DenseGrads[a.Positions][s.first[h.k]:]
	for j, d := range s.dscores {
		dweights[0] += float32(d * s.dots[int(h.lo)+j])
		if in.IDs[int(h.lo)+j] == in.IDs[h.target] {
			dweights[1] += d
		}
		dpositions[j] += d
	}
	s.level.Scale(s.dscores, gamma)
	rows, grads, index := p.Rows[a.Table], s.res.RowGrads[a.Table], look[a.Table].Index
	keys := kernel.Rows{V: rows[a.Skip:], Index: index[h.lo:h.hi], X: s.dscores, Stride: s.plan.Tables[a.Table].Dim, Dim: a.Dim}
	s.level.ScatterRows(grads[a.Skip:], keys, s.embedding(rows, index[h.target]), 0)
	s.squares = engine.Sized(s.squares, a.Dim)
	clear(s.squares)
	s.level.SumFactors(s.embedding(grads, index[h.target]), s.squares, nil, keys)
}
