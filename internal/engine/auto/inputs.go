package auto

import (
	"math"
	"slices"

	"github.com/tidemill/tidemill/internal/engine"
	"github.com/tidemill/tidemill/internal/kernel"
)

// logit returns ln(p/(1-p)).
func logit(p float64) float64 { return kernel.Log(p / (1 - p)) }

// logSteps holds 1/c and ln c for the midpoints c of 256 equal intervals between 1 and 2.
var logSteps = func() (steps [256][2]float64) {
	for i := range steps {
		c := 1 + (float64(i)+0.5)/256
		steps[i] = [2]float64{1 / c, kernel.Log(c)}
	}
	return steps
}()

// quickLog returns ln x with an error below 10⁻¹¹. x must be a positive normal number.
func quickLog(x float64) float64 {
	bits := math.Float64bits(x)
	step := &logSteps[uint8(bits>>44)]
	r := math.Float64frombits(bits&(1<<52-1)|1023<<52)*step[0] - 1
	return float64(int(bits>>52)-1023)*math.Ln2 + step[1] + r*(1+r*(r*(1./3)-0.5))
}

// Derive implements engine.Deriver. The result has one field per column, numbers first, then mostPairs fields for
// pairs, then one field per text.
func (s *stepper) Derive(in *engine.Inputs) *engine.Inputs {
	p, v, out := s.plan, s.view, &s.derived
	fields := p.columns + mostPairs + len(p.texts)
	*out = engine.Inputs{
		N: in.N, Fields: fields, Width: in.Width, Dense: in.Dense, Labels: in.Labels, Weights: in.Weights, Keys: in.Keys,
		Times: in.Times, Partition: in.Partition,
		IDs: out.IDs[:0], Offsets: append(out.Offsets[:0], 0),
	}
	s.places = grow(s.places, in.N*p.numbers)
	s.codes = grow(s.codes, p.columns)
	s.treeCodes, s.mixes, s.paired = s.treeCodes[:0], grow(s.mixes, p.columns), s.paired[:0]
	for _, pair := range v.pairs[:v.chosen] {
		s.paired = append(s.paired, pair[:]...)
	}
	slices.Sort(s.paired)
	s.paired = slices.Compact(s.paired)
	for i := range in.N {
		for j := range p.numbers {
			at := v.locate(j, in.Dense[i*p.numbers+j])
			s.places[i*p.numbers+j] = at
			s.codes[j] = uint64(at.code)
			out.IDs = append(out.IDs, p.bucketIDs[j*codes+at.code]^v.salt(j))
			out.Offsets = append(out.Offsets, int32(len(out.IDs)))
		}
		for g := range p.groups {
			ids := in.IDs[in.Offsets[i*p.groups+g]:in.Offsets[i*p.groups+g+1]]
			code := uint64(0)
			for _, id := range ids {
				code = code*31 + id
			}
			s.codes[p.numbers+g] = code
			if s.isText != nil && s.isText[g] {
				ids = ids[:min(len(ids), firstWords)]
			}
			salt := v.salt(p.numbers + g)
			for _, id := range ids {
				out.IDs = append(out.IDs, id^salt)
			}
			out.Offsets = append(out.Offsets, int32(len(out.IDs)))
		}
		for _, g := range p.treeGroups {
			code := s.codes[p.numbers+g]
			s.treeCodes = append(s.treeCodes, uint32(code>>32^code))
		}
		for _, c := range s.paired {
			s.mixes[c] = p.pairHalf(c, s.codes[c]) ^ v.salt(int(c))
		}
		for at, pair := range v.pairs[:v.chosen] {
			if !dropped(pair) {
				out.IDs = append(out.IDs, p.pairID(s.mixes[pair[0]], s.mixes[pair[1]]^v.salt(p.columns+at)))
			}
			out.Offsets = append(out.Offsets, int32(len(out.IDs)))
		}
		for range mostPairs - v.chosen {
			out.Offsets = append(out.Offsets, int32(len(out.IDs)))
		}
		for _, g := range p.texts {
			out.IDs = append(out.IDs, in.IDs[in.Offsets[i*p.groups+g]:in.Offsets[i*p.groups+g+1]]...)
			out.Offsets = append(out.Offsets, int32(len(out.IDs)))
		}
	}
	return out
}

// average returns the model input for a table row with total weight n and label sum sum. The input is the label
// average, smoothed towards the prior and expressed relative to it. It is 0 for an unseen value.
func (h *head) average(p *plan, n, sum float64) float64 {
	if n == 0 {
		return 0
	}
	if p.regression {
		return (sum - n*h.prior) / ((n + 1) * h.sd)
	}
	shrink := 1 / h.info
	if p.parts > boosted { // jobs with trees use this shortcut, which equals the formula below within 10⁻¹⁰ and takes a third of the time
		yes := sum + shrink*h.prior
		return quickLog(min(max(yes/max(n+shrink-yes, 1e-9), 1e-9), 1e9)) - h.odds
	}
	q := (sum + shrink*h.prior) / (n + shrink)
	return logit(min(max(q, 1e-9), 1-1e-9)) - h.odds
}

// inputs fills s.x [N × inputs] for class k, and s.alone [N × columns] with the label average of each column.
func (s *stepper) inputs(k int, in *engine.Inputs, look []engine.Lookup, params *engine.Params) {
	p, h := s.plan, &s.view.heads[k]
	dim := p.valueDim()
	stride := dim * p.classes
	s.averages = grow(s.averages, len(look[values].Unique))
	for u := range s.averages {
		row := params.Rows[values][u*stride+k*dim:]
		s.averages[u] = h.average(p, float64(row[0]), float64(row[1]))
	}
	s.x, s.alone = grow(s.x, in.N*p.inputs), grow(s.alone, in.N*p.columns)
	index := look[values].Index
	for i := range in.N {
		x, alone := s.x[i*p.inputs:(i+1)*p.inputs], s.alone[i*p.columns:(i+1)*p.columns]
		at := in.Offsets[i*in.Fields:]
		for c := range alone {
			sum := 0.0
			for _, u := range index[at[c]:at[c+1]] {
				sum += s.averages[u]
			}
			alone[c] = sum
		}
		x[0] = 1
		n := 1
		for j, place := range s.places[i*p.numbers : (i+1)*p.numbers] {
			if p.per == 1 { // the label average is not an input here, so it must not influence the choice of pairs
				x[n], alone[j] = place.z, 0
				n++
				continue
			}
			if p.per == 4 {
				x[n], x[n+1], x[n+2], x[n+3] = place.z, place.rank, place.blank, alone[j]
			} else {
				x[n], x[n+1] = place.z, alone[j]
			}
			n += p.per
		}
		copy(x[n:], alone[p.numbers:])
	}
}

// residuals fills s.z [N × headSize] with the inputs of the pairs learner for class k. A row holds 1, the score of the
// linear base learner (slow), and that learner's mean residual for each column pair.
func (s *stepper) residuals(k int, in *engine.Inputs, look []engine.Lookup, params *engine.Params) {
	h := &s.view.heads[k]
	s.z = grow(s.z, in.N*headSize)
	stride := pairDim * s.plan.classes
	for i := range in.N {
		z := s.z[i*headSize : (i+1)*headSize]
		clear(z)
		z[0], z[1] = 1, s.scores[i][slow]/h.sd
		at := in.Offsets[i*in.Fields+s.plan.columns]
		for pair, columns := range s.view.pairs[:s.view.chosen] {
			if dropped(columns) {
				continue
			}
			row := params.Rows[pairs][int(look[pairs].Index[at])*stride+k*pairDim:]
			at++
			z[2+pair] = float64(row[1]) / (float64(row[0]) + 1) / h.sd
		}
	}
}
