package autojoin

import (
	"math"
	"slices"
	"sort"

	"github.com/tidemill/tidemill/internal/job/autospec"
)

// This file ranks aggregates by forward stepwise regression. For several hundred aggregates that takes about a second, whereas
// training a model for each would take minutes. Training on a sample then decides how many of the best are kept.

const (
	maxAggregates = 16 // the largest number of aggregates that are selected for one table
	// minScore is the significance, as a squared z-score, that each aggregate after the first must reach to be selected.
	minScore = 4
)

// A stepwiseRanker ranks columns by how much of a model's remaining error they explain, using forward stepwise regression.
// Call add for each column, and then ranking once.
//
// Each vector has one element for each row that the model has scored. During ranking, all vectors are kept orthogonal to the
// model's predictions and to the columns selected so far.
type stepwiseRanker struct {
	modelScores       *autospec.Scores // the model's targets, predictions and losses
	residualsByOutput [][]float32      // for each output of the model, the part of its target that is not explained yet
	// regressorsByColumn holds, for each candidate column, three transformations that are tested against the model's errors: its centred
	// ranks, their squares, and its values with outliers clipped. The entry is nil if the column has no finite value, or is already
	// selected.
	regressorsByColumn [][][]float32
}

// add registers a candidate column for ranking. column has one value for each sampled row, with NaN for null.
func (s *stepwiseRanker) add(column []float64) {
	var values []float64
	for i, v := range column {
		if !math.IsNaN(s.modelScores.Losses[i]) {
			values = append(values, v)
		}
	}
	sorted := slices.DeleteFunc(slices.Clone(values), func(v float64) bool { return math.IsNaN(v) || math.IsInf(v, 0) })
	slices.Sort(sorted)
	n := len(sorted)
	if n == 0 {
		s.regressorsByColumn = append(s.regressorsByColumn, nil)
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
	s.regressorsByColumn = append(s.regressorsByColumn, [][]float32{normalized(ranks), normalized(distances), normalized(clipped)})
}

// ranking returns the indexes of the columns that explain most of the model's error, the best first. The result is empty if even the best
// column explains no more than could be expected by chance among so many columns.
func (s *stepwiseRanker) ranking() (best []int) {
	for _, target := range s.modelScores.Targets {
		s.residualsByOutput = append(s.residualsByOutput, slices.Clone(target))
	}
	n := len(s.residualsByOutput[0])
	known := [][]float32{slices.Repeat([]float32{1}, n), make([]float32, n)}
	// Regress out the row index too. Otherwise any count that grows over time would seem to explain a trend in the model's errors.
	for i := range n {
		known[1][i] = float32(i)
	}
	for _, predictions := range s.modelScores.Predictions {
		known = append(known, slices.Clone(predictions))
	}
	for _, v := range known {
		normalized(v)
	}
	s.remove(known)

	needed := 2*math.Log(float64(len(s.regressorsByColumn)*len(s.residualsByOutput))) + 2*minScore
	for len(best) < maxAggregates {
		next, largest := -1, 0.0
		for c, forms := range s.regressorsByColumn {
			for _, v := range forms {
				// The columns are ordered from simple to complex aggregates. A later one must explain 2 % more to displace a simpler one.
				if gain, score := s.explainedBy(v); score >= needed && gain > 1.02*largest {
					next, largest = c, gain
				}
			}
		}
		if next < 0 {
			break
		}
		best, needed = append(best, next), minScore
		forms := s.regressorsByColumn[next]
		s.regressorsByColumn[next] = nil
		s.remove(forms)
	}
	return best
}

// minLength is the squared norm below which a regressor is ignored as redundant. Regressors start with norm 1, and shrink as the columns
// already selected are projected out of them.
const minLength = 1e-3

// explainedBy measures how well the regressor v explains the model's remaining errors. gain is the reduction in their sum of squares. score
// is its significance: the largest squared z-score among the model's outputs, robust to unequal error variances.
func (s *stepwiseRanker) explainedBy(v []float32) (gain, score float64) {
	length := dot(v, v)
	if length < minLength {
		return 0, 0
	}
	for _, residual := range s.residualsByOutput {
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

// remove subtracts from the residuals and the regressors their projections onto the given vectors.
func (s *stepwiseRanker) remove(vectors [][]float32) {
	for k, v := range vectors {
		length := dot(v, v)
		if length < minLength {
			continue
		}
		for _, other := range slices.Concat(vectors[k+1:], s.residualsByOutput, slices.Concat(s.regressorsByColumn...)) {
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
