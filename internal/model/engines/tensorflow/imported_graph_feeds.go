//go:build tensorflow

package tensorflow

import (
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/model/graphfile"
)

// A span holds the examples [lo, hi) of a batch, with the parameters that they need.
type span struct {
	in     *engine.Inputs
	look   []engine.Lookup
	p      *engine.Params
	lo, hi int
}

func (b span) len() int { return b.hi - b.lo }

// part returns the examples [lo, hi) of b's batch.
func (b span) part(lo, hi int) span {
	b.lo, b.hi = lo, hi
	return b
}

// of returns b's part of a matrix with a row for each example of the batch.
func (b span) of(matrix []float32) []float32 {
	width := len(matrix) / b.in.N
	return matrix[b.lo*width : b.hi*width]
}

// feed fills all feeds that a program needs. Those of kind Given come from s.given.
func (s *graphStepper) feed(prog *program, b span) {
	inputs := s.m.file.Manifest.Inputs
	given := s.given
	for _, i := range prog.feeds {
		if k := i - len(inputs); k >= 0 {
			s.run.lend(i, b.p.Dense[k], s.m.tensors[k].Shape...)
			continue
		}
		s.shape = append(s.shape[:0], inputs[i].Shape...)
		s.shape[0] = b.len()
		if inputs[i].Kind == graphfile.Keys {
			fill(s.run, i, uint64s, b.in.Keys[b.lo:b.hi], s.shape...)
			continue
		}
		v := room[float32](s.run, i, float32s, s.shape...)
		switch inputs[i].Kind {
		case graphfile.Numbers:
			s.numbers(v, i, b)
		case graphfile.Rows:
			s.rows(v, i, b)
		case graphfile.Present:
			s.present(v, i, b)
		case graphfile.Label, graphfile.Known:
			s.labels(v, i, b)
		case graphfile.Weight:
			for n := range v {
				v[n] = b.weight(b.lo + n)
			}
		case graphfile.Given:
			given[0].copyTo(v, b)
			given = given[1:]
		}
	}
}

// weight returns the weight of an example of the batch.
func (b span) weight(n int) float32 {
	if len(b.in.Weights) == 0 {
		return 1
	}
	return b.in.Weights[n]
}

// labels fills input i with one of the examples' labels, or with 1 where that label is known. It is 0 where the label is missing.
func (s *graphStepper) labels(v []float32, i int, b span) {
	labels, stride := b.in.Labels, 1
	if k := s.m.bind.Label[i]; k >= 0 {
		labels, stride = b.in.MoreLabels[k:], len(s.m.spec.MoreLabels)
	}
	isKnown := s.m.file.Manifest.Inputs[i].Kind == graphfile.Known
	for n := range v {
		switch y := labels[(b.lo+n)*stride]; {
		case y != y:
			v[n] = 0
		case isKnown:
			v[n] = 1
		default:
			v[n] = y
		}
	}
}

func (s *graphStepper) numbers(v []float32, i int, b span) {
	columns := s.m.bind.Columns[i]
	for n := range b.len() {
		row := b.in.Dense[(b.lo+n)*b.in.Width:]
		for c, at := range columns {
			v[n*len(columns)+c] = row[at]
		}
	}
}

// positions returns the range of example n's ids that fit in input i.
func (s *graphStepper) positions(i, n int, in *engine.Inputs) (lo, hi int32) {
	room, _ := s.m.file.Manifest.Inputs[i].Positions()
	at := n*in.Fields + s.m.bind.Field[i]
	lo, hi = in.Offsets[at], in.Offsets[at+1]
	return lo, min(hi, lo+int32(room))
}

func (s *graphStepper) rows(v []float32, i int, b span) {
	t := s.m.bind.Table[i]
	dim := s.m.tables[t].Dim
	index, rows := b.look[t].Index, b.p.Rows[t]
	room, _ := s.m.file.Manifest.Inputs[i].Positions()
	for n := range b.len() {
		lo, hi := s.positions(i, b.lo+n, b.in)
		own := v[n*room*dim : (n+1)*room*dim]
		clear(own)
		for j := lo; j < hi; j++ {
			if b.in.IDs[j] != engine.NoID {
				copy(own[int(j-lo)*dim:][:dim], rows[int(index[j])*dim:])
			}
		}
	}
}

func (s *graphStepper) present(v []float32, i int, b span) {
	room, _ := s.m.file.Manifest.Inputs[i].Positions()
	clear(v)
	for n := range b.len() {
		lo, hi := s.positions(i, b.lo+n, b.in)
		for q, id := range b.in.IDs[lo:hi] {
			if id != engine.NoID {
				v[n*room+q] = 1
			}
		}
	}
}
