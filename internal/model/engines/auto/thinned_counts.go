package auto

import (
	"math"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
)

// Two rules change how a job with independent rows counts (sleeping_parts.go).
//
// Most rows of the table values belong to values that occur once, and each is stored, written to snapshots and copied into versions.
// If the averages of a field's rare values predict almost nothing, the field is thinned: a value without a row gets one only
// in one of admitOneIn batches, or when it occurs twice in a batch.
//
// A frequent value's average rests on a few thousand rows (memory), and the noise of dozens of such averages adds up. If the
// label delay is forever and the stream is steady, a row that has reached its memory therefore counts new rows less, which lengthens
// that memory. The stream is steady while these averages are not much further from the recent labels than their noise explains.

const (
	rareRows = 8 // maximum count of a rare value
	// A field is thinned if the averages of its rare values, by themselves, save less than this share of the loss.
	thinLoss   = 0.0003
	admitOneIn = 8
	// rareSampleFactor is about the factor by which thinning lowers the number of rare values that have a row.
	rareSampleFactor = 4
	longerMemory     = 4
	// steadyError is the largest mean squared error of frequent values' averages in a steady stream. Noise alone gives 1/(2·memory).
	steadyError = 0.9 / memory
)

// valueOrigin says where a batch has a distinct id of the table values.
type valueOrigin struct {
	field  int32   // sparse field whose only id it is in some row, or -1
	weight float32 // weight of the last such row
}

// findValueOrigins fills s.origins.
func (s *stepper) findValueOrigins(in *engine.Inputs, look *engine.Lookup) {
	s.origins = resizeSlice(s.origins, len(look.Unique))
	origins, index := s.origins, look.Index
	for u := range origins {
		origins[u].field = -1
	}
	for i, w := range s.weights {
		at := in.Offsets[i*in.Fields+s.plan.numbers:][:s.plan.groups+1]
		for g, next := range at[1:] {
			if next-at[g] == 1 {
				origins[index[next-1]] = valueOrigin{int32(g), float32(w)}
			}
		}
	}
}

// addRareValueSums adds two sums per sparse field to the delta, for class k. Over the rows with a rare value, they are the gradient
// and the Hessian of a weight for that value's earlier residuals. The updates of the table values must be complete for the class.
func (s *stepper) addRareValueSums(k int, params *engine.Params) {
	p, h, sums := s.plan, &s.view.heads[k], s.delta.rare
	if len(sums) == 0 {
		return
	}
	stride, rows, grads := p.tableRowLen(values), params.Rows[values], s.res.RowGrads[values]
	for u, from := range s.origins {
		at := u*stride + k*p.valueEntriesPerClass()
		if n := float64(rows[at]); n <= rareRows && from.field >= 0 {
			earlier, count := (float64(rows[at+1])-n*h.prior)/h.sd, float64(grads[at])
			sums[2*from.field] += earlier * (float64(grads[at+1]) - count*h.prior) / h.sd
			sums[2*from.field+1] += earlier * earlier * count * h.info
		}
	}
}

// chooseThinnedFields decides by the window that has ended which fields are thinned in the next. Texts and calendars never are.
func (l *learnedState) chooseThinnedFields() {
	s, r := &l.sleep, &l.review
	for g, was := range s.thinned {
		saved := 0.0
		if sum, squares := r.rare[2*g], r.rare[2*g+1]; sum > 0 && squares > 0 {
			saved = sum * sum / (2 * squares)
		}
		if was {
			saved *= rareSampleFactor
		}
		s.thinned[g] = s.independent && saved < thinLoss*r.loss
	}
	for _, g := range l.plan.texts {
		s.thinned[g] = false
	}
	for _, calendar := range l.plan.calendars {
		s.thinned[calendar.Field] = false
	}
}

// reviewSteadiness decides whether the stream is steady. A job that has been renewed is not. An old job that is steady checks
// only about every fourth window.
func (l *learnedState) reviewSteadiness() {
	s := &l.sleep
	switch {
	case !s.independent || !l.plan.delay.Forever || l.born > 0:
		s.steady = false
	case !s.steady || l.rows < pruneAt || l.rows/windowRows%4 == 0:
		s.steady = l.errorOfFrequentValues() < steadyError
	}
}

// errorOfFrequentValues estimates the mean squared error of the label averages that have reached their memory, from the kept rows. It
// is infinite if there are none.
func (l *learnedState) errorOfFrequentValues() float64 {
	type value struct {
		code                uint32
		average             float32
		predicted, hessian  float64 // for that average
		miss, squares, info float64 // sums over the value's rows
	}
	p, kept := l.plan, &l.schedule.recentRowBuffer
	const slots = 256
	n, groups := int(min(kept.seen-l.schedule.born, int64(kept.capacity))), len(p.treeGroups)
	table, excess, total := make([]value, groups*slots), 0.0, 0.0
	for k := range p.classes {
		h := &l.heads[k]
		clear(table)
		for i := range n {
			at := int((kept.seen - 1 - int64(i)) % int64(kept.capacity))
			row, w, y := kept.row(at, k), float64(kept.weights[at]), p.trainingTarget(kept.labels[at], k)-h.off
			for g, code := range row.codes {
				// A slot belongs to the first value that asks for it. Frequent values come early.
				v := &table[g*slots+int(firstHashSlot(code))]
				if v.hessian != 0 && v.code != code {
					continue
				}
				if a := row.averages[g]; v.hessian == 0 || a != v.average {
					v.code, v.average, v.predicted, v.hessian = code, a, h.prior+float64(a)*h.sd, 1
					if !p.regression {
						v.predicted = sigmoid(h.odds + float64(a))
						v.hessian = v.predicted * (1 - v.predicted)
					}
				}
				miss := w * (y - v.predicted) / h.sd
				v.miss, v.squares, v.info = v.miss+miss, v.squares+miss*miss, v.info+w*v.hessian
			}
		}
		for _, v := range table {
			if v.info*float64(l.rows-l.born) > memory*float64(n) {
				excess, total = excess+(v.miss*v.miss-v.squares)/v.info, total+v.info
			}
		}
	}
	if total == 0 {
		return math.Inf(1)
	}
	return excess / total
}

// thinCounts applies both rules to the batch's updates of the table values. ids holds its distinct ids, and rows their stored rows.
func (s *stepper) thinCounts(ids []uint64, rows []float32) {
	s.res.Omitted = s.res.Omitted[:0]
	if slices.Contains(s.view.sleep.thinned, true) {
		s.omitNewValues(ids, rows)
	}
	if s.view.sleep.steady {
		s.lengthenMemory(rows)
	}
}

// omitNewValues takes most values out of the push that have no row yet, and occur once in the batch and in a thinned field.
func (s *stepper) omitNewValues(ids []uint64, rows []float32) {
	thinned, grads, whole, salt := s.view.sleep.thinned, s.res.RowGrads[values], s.plan.storedRowLen(values), uint64(s.view.rows)*golden
	s.omitted = resizeSlice(s.omitted, len(ids))
	for u, from := range s.origins {
		isNewAndSingle := rows[u*whole] == 0 && from.field >= 0 && grads[u*whole] <= from.weight
		s.omitted[u] = isNewAndSingle && thinned[from.field] && tidemill.Mix(ids[u]+salt)%admitOneIn != 0
	}
	s.res.Omitted = append(s.res.Omitted, s.omitted)
}

// lengthenMemory scales down the updates of the rows that have reached their memory.
func (s *stepper) lengthenMemory(rows []float32) {
	p, grads, whole, dim := s.plan, s.res.RowGrads[values], s.plan.storedRowLen(values), s.plan.valueEntriesPerClass()
	for u := range len(rows) / whole {
		if rows[u*whole] < 0.9*memory {
			continue
		}
		for at := u * whole; at < u*whole+p.classes*dim; at += dim {
			info := rows[at]
			if !p.regression {
				info = rows[at+1] * (1 - rows[at+1]/rows[at])
			}
			if info >= 0.9*memory {
				grads[at] /= longerMemory
				grads[at+1] /= longerMemory
			}
		}
	}
}
