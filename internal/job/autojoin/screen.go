package autojoin

import (
	"math"
	"slices"
	"sort"

	"github.com/tidemill/tidemill/internal/job/autospec"
)

// A trial for each of several hundred aggregates would take minutes. A forward stepwise regression ranks them in a second, and trials
// then decide how many of the best are kept.

const (
	maxAggregates = 16 // for each table
	// minScore is the square of the z-score that a further aggregate needs.
	minScore = 4
)

// A screen ranks columns by the part of the label that they explain beyond a model's predictions. All its vectors have an element for each
// scored row, and are orthogonal to the predictions and to the columns that have been selected.
type screen struct {
	scores    *autospec.Scores
	residuals [][]float32   // for each output, the part of its target that is not explained yet
	forms     [][][]float32 // for each column, its ranks, their distances from the middle, and its values
}

// add adds a column, which has NaN for null.
func (s *screen) add(column []float64) {
	var values []float64
	for i, v := range column {
		if !math.IsNaN(s.scores.Losses[i]) {
			values = append(values, v)
		}
	}
	sorted := slices.DeleteFunc(slices.Clone(values), func(v float64) bool { return math.IsNaN(v) || math.IsInf(v, 0) })
	slices.Sort(sorted)
	n := len(sorted)
	if n == 0 {
		s.forms = append(s.forms, nil)
		return
	}
	low, median, high := sorted[n/500], sorted[n/2], sorted[n-1-n/500]
	ranks, distances, clipped := make([]float32, len(values)), make([]float32, len(values)), make([]float32, len(values))
	for i, v := range values {
		if math.IsNaN(v) {
			continue
		}
		below := sort.SearchFloat64s(sorted, v)
		upTo := sort.SearchFloat64s(sorted, math.Nextafter(v, math.Inf(1)))
		ranks[i] = float32(below+upTo)/float32(n) - 1
		distances[i] = ranks[i] * ranks[i]
		clipped[i] = float32(min(max(v, low), high) - median)
	}
	s.forms = append(s.forms, [][]float32{normalized(ranks), normalized(distances), normalized(clipped)})
}

// ranking returns the numbers of the best columns, in order. It is empty unless the first explains more than the best of as many
// columns of noise would.
func (s *screen) ranking() (best []int) {
	for _, target := range s.scores.Targets {
		s.residuals = append(s.residuals, slices.Clone(target))
	}
	n := len(s.residuals[0])
	known := [][]float32{slices.Repeat([]float32{1}, n), make([]float32, n)}
	for i := range n { // a count that only grows with the time must not explain a trend
		known[1][i] = float32(i)
	}
	for _, predictions := range s.scores.Predictions {
		known = append(known, slices.Clone(predictions))
	}
	for _, v := range known {
		normalized(v)
	}
	s.remove(known)

	needed := 2*math.Log(float64(len(s.forms)*len(s.residuals))) + 2*minScore
	for len(best) < maxAggregates {
		next, largest := -1, 0.0
		for c, forms := range s.forms {
			for _, v := range forms {
				// Simpler aggregates come first, so a later column must be clearly better.
				if gain, score := s.explainedBy(v); score >= needed && gain > 1.02*largest {
					next, largest = c, gain
				}
			}
		}
		if next < 0 {
			break
		}
		best, needed = append(best, next), minScore
		forms := s.forms[next]
		s.forms[next] = nil
		s.remove(forms)
	}
	return best
}

// minLength is the squared length below which a unit vector counts as a combination of the removed vectors.
const minLength = 1e-3

// explainedBy returns by how much a vector lowers the squared residuals, and the largest squared z-score among the outputs. The
// z-score allows for errors of unequal size.
func (s *screen) explainedBy(v []float32) (gain, score float64) {
	length := dot(v, v)
	if length < minLength {
		return 0, 0
	}
	for _, residual := range s.residuals {
		var sum, squares float64
		for i, x := range v {
			product := float64(x) * float64(residual[i])
			sum += product
			squares += product * product
		}
		if squares > 0 {
			gain += sum * sum / length
			score = max(score, sum*sum/squares)
		}
	}
	return gain, score
}

// remove makes the screen's vectors orthogonal to the given ones.
func (s *screen) remove(vectors [][]float32) {
	for k, v := range vectors {
		length := dot(v, v)
		if length < minLength {
			continue
		}
		for _, other := range slices.Concat(vectors[k+1:], s.residuals, slices.Concat(s.forms...)) {
			part := float32(dot(v, other) / length)
			for i, x := range v {
				other[i] -= part * x
			}
		}
	}
}

func dot(a, b []float32) (sum float64) {
	for i, x := range a {
		sum += float64(x) * float64(b[i])
	}
	return sum
}

// normalized scales a vector to length 1 unless it is zero, and returns it.
func normalized(v []float32) []float32 {
	if length := math.Sqrt(dot(v, v)); length > 0 {
		for i, x := range v {
			v[i] = float32(float64(x) / length)
		}
	}
	return v
}
