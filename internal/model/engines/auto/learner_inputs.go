package auto

import (
	"math"
	"slices"

	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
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

// fastLog returns ln x with an error below 10⁻¹¹. x must be a positive normal number.
func fastLog(x float64) float64 {
	bits := math.Float64bits(x)
	step := &logSteps[uint8(bits>>44)]
	r := math.Float64frombits(bits&(1<<52-1)|1023<<52)*step[0] - 1
	return float64(int(bits>>52)-1023)*math.Ln2 + step[1] + r*(1+r*(r*(1./3)-0.5))
}

// Derive implements engine.StatefulStepper. The result has one field per column, numbers first, then mostPairs fields for
// pairs, then one field per text, then one per calendar.
func (s *stepper) Derive(in *engine.Inputs) *engine.Inputs {
	p, v, out := s.plan, s.view, &s.derived
	fields := p.firstCalendarField() + len(p.calendars)
	*out = engine.Inputs{
		N: in.N, Fields: fields, Width: in.Width, Dense: in.Dense, Labels: in.Labels, Weights: in.Weights, Keys: in.Keys,
		Times: in.Times, Partition: in.Partition,
		IDs: out.IDs, Offsets: out.Offsets,
	}
	s.places = resizeSlice(s.places, in.N*p.numbers)
	s.codes = resizeSlice(s.codes, p.columns)
	s.mixes, s.paired = resizeSlice(s.mixes, p.columns+1), s.paired[:0]
	for _, pair := range v.pairs[:v.chosen] {
		s.paired = append(s.paired, pair[:]...)
	}
	slices.Sort(s.paired)
	s.paired = slices.DeleteFunc(slices.Compact(s.paired), func(c int32) bool { return c == p.constantColumn() }) // its hash stays 0
	s.salts, s.counts = resizeSlice(s.salts, p.columns+mostPairs), resizeSlice(s.counts, p.numbers)
	for field := range s.salts {
		s.salts[field] = v.idSalt(field)
	}
	// The loop writes through local slices, which stay in registers. A text's ids can occur twice.
	given := int(in.Offsets[in.N*p.groups] - in.Offsets[0])
	ids, offsets := resizeSlice(out.IDs, in.N*(p.numbers+mostPairs)+given*(1+min(1, len(p.texts)))+mostSeasons*len(p.calendars)), resizeSlice(out.Offsets, in.N*fields+1)
	s.treeCodes = resizeSlice(s.treeCodes, in.N*len(p.treeGroups))
	salts, rowCodes, mixes, n := s.salts, s.codes, s.mixes, 0
	offsets[0] = 0
	asleep := v.sleep.copies
	for i := range in.N {
		ends, row, places := offsets[1+i*fields:][:fields], in.Dense[i*p.numbers:][:p.numbers], s.places[i*p.numbers:][:p.numbers]
		countEdgesBelow(s.counts, v.edges, row)
		for j, x := range row {
			places[j] = v.positionInDistribution(j, x, s.counts[j])
			code := places[j].code
			rowCodes[j], ids[n] = uint64(code), p.bucketIDs[j*codes+code]^salts[j]
			n++
			ends[j] = int32(n)
		}
		starts := in.Offsets[i*p.groups:][:p.groups+1]
		for g := range p.groups {
			c, own := p.numbers+g, in.IDs[starts[g]:starts[g+1]]
			if len(own) == 1 {
				rowCodes[c], ids[n] = own[0], own[0]^salts[c]
				if asleep == nil || !asleep[g] {
					n++
				}
				ends[c] = int32(n)
				continue
			}
			code := uint64(0)
			for _, id := range own {
				code = code*31 + id
			}
			rowCodes[c] = code
			if s.isText != nil && s.isText[g] {
				own = own[:min(len(own), firstWords)]
			}
			for _, id := range own {
				ids[n] = id ^ salts[c]
				n++
			}
			ends[c] = int32(n)
		}
		treeCodes := s.treeCodes[i*len(p.treeGroups):]
		for at, g := range p.treeGroups {
			treeCodes[at] = treeCode(rowCodes[p.numbers+g])
		}
		for _, c := range s.paired {
			mixes[c] = p.columnHashForPair(c, rowCodes[c]) ^ salts[c]
		}
		ends = ends[p.columns:]
		for at, pair := range v.pairs[:v.chosen] {
			if !isPairPruned(pair) {
				ids[n] = p.pairID(mixes[pair[0]], mixes[pair[1]]^salts[p.columns+at])
				n++
			}
			ends[at] = int32(n)
		}
		for at := v.chosen; at < mostPairs; at++ {
			ends[at] = int32(n)
		}
		for at, g := range p.texts {
			n += copy(ids[n:], in.IDs[starts[g]:starts[g+1]])
			ends[mostPairs+at] = int32(n)
		}
		for at, calendar := range p.calendars {
			if i == 0 { // the first row asks for the whole year, on behalf of the batch
				for _, id := range calendar.IDs {
					ids[n] = id ^ salts[p.numbers+calendar.Field]
					n++
				}
			}
			ends[mostPairs+len(p.texts)+at] = int32(n)
		}
	}
	out.IDs, out.Offsets = ids[:n], offsets
	return out
}

// clampToPositiveRange limits x to the range from least to most, which are positive. Branches are faster here than min and max,
// because the limits almost never apply.
func clampToPositiveRange(x, least, most float64) float64 {
	if x < least {
		return least
	}
	if x > most {
		return most
	}
	return x
}

// fillLabelAverageInputs computes the model input for each of len(dst) table rows, which are stride values apart and begin with the
// total weight n and the label sum. The input is the label average, smoothed towards the prior and expressed relative
// to it. It is 0 for an unseen value. shrinkage is the prior's weight in rows, for labels of variance 1.
func (h *classFittedWeights) fillLabelAverageInputs(dst []float64, p *paramLayout, rows []float32, stride int, shrinkage float64) {
	shrink, prior, odds := shrinkage/h.info, h.prior, h.odds
	for u := range dst {
		n, sum := float64(rows[u*stride]), float64(rows[u*stride+1])
		var a float64
		switch {
		case p.regression:
			a = (sum - n*prior) / ((n + shrinkage) * h.sd)
		case p.parts > boosted: // jobs with trees use this shortcut, which equals the formula below within 10⁻¹⁰ and takes a third of the time
			yes := sum + shrink*prior
			a = fastLog(clampToPositiveRange(yes/clampToPositiveRange(n+shrink-yes, 1e-9, math.Inf(1)), 1e-9, 1e9)) - odds
		default:
			a = h.labelAverageInput(p, (sum+shrink*prior)/(n+shrink))
		}
		// The processor cannot predict whether a value is unseen, so a mask takes the place of a branch.
		seen := uint64(0)
		if math.Float64bits(n)<<1 != 0 {
			seen = math.MaxUint64
		}
		dst[u] = math.Float64frombits(math.Float64bits(a) & seen)
	}
}

// sumAveragesOfFields writes to dst the sum of the label averages of each field's ids. Field c has the ids index[at[c]:at[c+1]].
func sumAveragesOfFields(dst, averages []float64, index, at []int32) {
	at = at[:len(dst)+1]
	for c := range dst {
		sum := 0.0
		if from, to := at[c], at[c+1]; to-from == 1 {
			sum += averages[index[from]]
		} else {
			for _, u := range index[from:to] {
				sum += averages[u]
			}
		}
		dst[c] = sum
	}
}

// fillLearnerInputs fills s.x [N × inputs] for class k, and s.alone [N × columns] with the label average of each column.
func (s *stepper) fillLearnerInputs(k int, in *engine.Inputs, look []engine.Lookup, params *engine.Params) {
	p, h := s.plan, &s.view.heads[k]
	dim := p.valueEntriesPerClass()
	stride := dim * p.classes
	s.averages = resizeSlice(s.averages, len(look[values].Unique))
	averages, rows := s.averages, params.Rows[values]
	rows = rows[min(len(rows), k*dim):]
	h.fillLabelAverageInputs(averages, p, rows, stride, 1)
	index := look[values].Index
	s.x, s.alone = resizeSlice(s.x, in.N*p.inputs), resizeSlice(s.alone, in.N*p.columns)
	for i := range in.N {
		x, alone := s.x[i*p.inputs:(i+1)*p.inputs], s.alone[i*p.columns:(i+1)*p.columns]
		sumAveragesOfFields(alone, averages, index, in.Offsets[i*in.Fields:])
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
	s.shrinkSeasonsToNeighbours(1+p.per*p.numbers, h, in, index, rows, stride, 1)
	if p.seconds > 0 {
		s.fillSecondAverages(h, in, index, rows, stride)
	}
}

// fillPairInputs fills s.z [N × headSize] with the inputs of the pairs learner for class k. A row holds 1, the score of the
// linear base learner (slow), and that learner's mean residual for each column pair.
func (s *stepper) fillPairInputs(k int, in *engine.Inputs, look []engine.Lookup, params *engine.Params) {
	h := &s.view.heads[k]
	s.z = resizeSlice(s.z, in.N*headSize)
	stride, rows, index := pairDim*s.plan.classes, params.Rows[pairs], look[pairs].Index
	for i := range in.N {
		z := s.z[i*headSize : (i+1)*headSize]
		clear(z)
		z[0], z[1] = 1, s.scores[i][slow]/h.sd
		at := in.Offsets[i*in.Fields+s.plan.columns]
		for pair, columns := range s.view.pairs[:s.view.chosen] {
			if isPairPruned(columns) {
				continue
			}
			row := int(index[at])*stride + k*pairDim
			at++
			z[2+pair] = float64(rows[row+1]) / (float64(rows[row]) + 1)
			if h.sd != 1 {
				z[2+pair] /= h.sd
			}
		}
	}
}
