package auto

import (
	"math"

	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// firstWords is the number of leading words of a text that get a label average each. The linear learner over words uses
// all words.
const firstWords = 12

// scoreWords computes the scores of the linear learner over words: the baseline plus the weighted sum of the words'
// weights. Rarer words count more:
//
//	xⱼ = 1 + ln((1 + rows) / (1 + rows with j)), divided by the length of x
//
// If learn is true, the weights of a row's words take one implicit step g along x, where g equals label - prediction
// after the step. Each row sees the updates of earlier rows in the batch, in a private copy. table holds one row per
// word, stride values apart.
func (s *stepper) scoreWords(k int, in *engine.Inputs, look []engine.Lookup, table []float32, stride int, learn bool) {
	p, h := s.plan, &s.view.heads[k]
	// The words' counts are the same for every class, so their terms are computed for class 0, which comes first.
	kept := &s.terms[0]
	if learn {
		kept = &s.terms[1]
	}
	*kept = resizeSlice(*kept, len(in.IDs))
	learn = learn && !s.delta.unset
	dim, from, index := 1+p.classes, h.odds, look[words].Index
	if p.regression {
		from = h.prior
	}
	s.word = resizeSlice(s.word, 2*len(look[words].Unique)) // two values per word: its row count and its weight
	for u := range len(s.word) / 2 {
		s.word[2*u], s.word[2*u+1] = float64(table[u*stride]), float64(table[u*stride+1+k])
	}
	for i := range in.N {
		at := &s.scores[i][worded]
		*at = float64(float32(from))
		first, end := in.Offsets[i*in.Fields+p.columns+mostPairs], in.Offsets[i*in.Fields+p.firstCalendarField()]
		ids, terms := index[first:end], (*kept)[first:end]
		if len(ids) == 0 {
			continue
		}
		rows, length, sum := float64(s.view.rows), 0.0, 0.0
		if learn {
			rows += float64(i)
		}
		for j, u := range ids {
			if k == 0 {
				terms[j] = 1 + kernel.Log(max(1, (1+rows)/(1+s.word[2*u])))
			}
			x := terms[j]
			length += x * x
			sum += x * s.word[2*u+1]
		}
		length = math.Sqrt(length)
		sum /= length
		*at = float64(float32(clipMagnitude(from+sum*h.sd, p.maxAbsScore())))
		if !learn {
			continue
		}
		g, y, w := 0.0, p.trainingTarget(in.Labels[i], k)-h.off, s.weights[i]
		if p.regression {
			g = clipMagnitude(w*((y-from)/h.sd-sum)/(1+w), 5)
		} else {
			for range 4 {
				q := sigmoid(from + sum + g)
				g -= (g - w*(y-q)) / (1 + w*q*(1-q))
			}
		}
		for j, u := range ids {
			s.word[2*u]++
			s.word[2*u+1] += g * terms[j] / length
		}
	}
	if !learn {
		return
	}
	grads := s.res.RowGrads[words]
	for u := range len(s.word) / 2 {
		grads[u*dim] = float32(s.word[2*u] - float64(table[u*stride]))
		grads[u*dim+1+k] = float32(s.word[2*u+1] - float64(table[u*stride+1+k]))
	}
}
