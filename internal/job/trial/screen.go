package trial

import (
	"math"
	"slices"
	"sort"
)

// This file tests columns against the errors of a model. For several hundred columns that takes about a second, whereas training a
// model for each would take minutes.

const (
	maxRanked = 16 // the largest number of columns in a ranking
	// minScore is the significance, as a squared z-score, that each column after the first must reach to be ranked.
	minScore = 4
	// screenScore is the squared z-score from which a candidate's column is worth a trial. A gain that a trial can prove gives several
	// times as much.
	screenScore = 9
)

// A Ranker ranks columns by how much of a model's remaining error they explain, using forward stepwise regression.
// Call Add for each column, and then Ranking once.
//
// Each vector has one element for each row that the model has scored. During ranking, all vectors are kept orthogonal to the
// model's predictions and to the columns selected so far.
type Ranker struct {
	Scores            *Scores     // the model's targets, predictions and losses
	residualsByOutput [][]float32 // for each output of the model, the part of its target that is not explained yet
	// regressorsByColumn holds, for each candidate column, three transformations that are tested against the model's errors: its centred
	// ranks, their squares, and its values with outliers clipped. The entry is nil if the column has no finite value, or is already
	// selected.
	regressorsByColumn [][][]float32
}

// Add registers a candidate column for ranking. column has one value for each sampled row, with NaN for null.
func (s *Ranker) Add(column []float64) {
	var values []float64
	for i, v := range column {
		if !math.IsNaN(s.Scores.Losses[i]) {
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

// Ranking returns the indexes of the columns that explain most of the model's error, the best first. The result is empty if even the best
// column explains no more than could be expected by chance among so many columns.
func (s *Ranker) Ranking() (best []int) {
	s.removeKnown()
	needed := 2*math.Log(float64(len(s.regressorsByColumn)*len(s.residualsByOutput))) + 2*minScore
	for len(best) < maxRanked {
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

// explainsErrors reports whether some column explains the model's errors well enough for a trial. It takes the place of Ranking.
func (s *Ranker) explainsErrors() bool {
	if len(s.Scores.Targets) == 0 || len(s.Scores.Targets[0]) == 0 {
		return false
	}
	s.addTreeForms()
	s.removeKnown()
	// The errors must be explained by the plain test too. The robust one is fooled by a few rows that all lack a rare label.
	variance := math.Inf(1)
	for _, residual := range s.residualsByOutput {
		variance = min(variance, dot(residual, residual)/float64(len(residual)))
	}
	return slices.ContainsFunc(slices.Concat(s.regressorsByColumn...), func(v []float32) bool {
		gain, score := s.explainedBy(v)
		return score >= screenScore && gain >= screenScore*variance
	})
}

// addTreeForms adds regressors for the effects that trees find, and that the smooth forms miss: those of extreme values, and those of single
// values.
func (s *Ranker) addTreeForms() {
	for c, forms := range s.regressorsByColumn {
		if forms == nil {
			continue
		}
		ranks := forms[0]
		forms = slices.Concat(forms, tailsOf(ranks, 0.01), tailsOf(ranks, 0.05))
		for k, target := range s.Scores.Targets {
			forms = append(forms, earlierErrorsOfBin(ranks, target, s.Scores.Predictions[k]))
		}
		s.regressorsByColumn[c] = forms
	}
}

// earlierErrorsOfBin returns, for each row, the mean error of the earlier rows with a similar rank, less that of all earlier rows.
func earlierErrorsOfBin(ranks, targets, predictions []float32) []float32 {
	const bins, priorRows = 64, 8
	var sums, counts [bins + 1]float32
	var all float32
	low, high, out := slices.Min(ranks), slices.Max(ranks), make([]float32, len(ranks))
	for i := 0; i < len(ranks) && low < high; i++ {
		bin, miss := int(bins*(ranks[i]-low)/(high-low)), targets[i]-predictions[i]-all/float32(i+priorRows)
		out[i] = sums[bin] / (counts[bin] + priorRows)
		sums[bin], counts[bin], all = sums[bin]+miss, counts[bin]+1, all+targets[i]-predictions[i]
	}
	return normalized(out)
}

// tailsOf returns the indicators of the given share of the smallest values, and of the largest.
func tailsOf(values []float32, share float64) [][]float32 {
	sorted, n := slices.Sorted(slices.Values(values)), int(share*float64(len(values)))
	low, high := make([]float32, len(values)), make([]float32, len(values))
	for i, x := range values {
		if x <= sorted[n] {
			low[i] = 1
		}
		if x >= sorted[len(sorted)-1-n] {
			high[i] = 1
		}
	}
	return [][]float32{normalized(low), normalized(high)}
}

// removeKnown computes the residuals, and removes from all vectors what the model's predictions explain.
func (s *Ranker) removeKnown() {
	for _, target := range s.Scores.Targets {
		s.residualsByOutput = append(s.residualsByOutput, slices.Clone(target))
	}
	n := len(s.residualsByOutput[0])
	known := [][]float32{slices.Repeat([]float32{1}, n), make([]float32, n)}
	// Regress out the row index too. Otherwise any count that grows over time would seem to explain a trend in the model's errors.
	for i := range n {
		known[1][i] = float32(i)
	}
	for _, predictions := range s.Scores.Predictions {
		known = append(known, slices.Clone(predictions))
	}
	for _, v := range known {
		normalized(v)
	}
	s.remove(known)
}

// minLength is the squared norm below which a regressor is ignored as redundant. Regressors start with norm 1, and shrink as the columns
// already selected are projected out of them.
const minLength = 1e-3

// explainedBy measures how well the regressor v explains the model's remaining errors. gain is the reduction in their sum of squares. score
// is its significance: the largest squared z-score among the model's outputs, robust to unequal error variances.
func (s *Ranker) explainedBy(v []float32) (gain, score float64) {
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
func (s *Ranker) remove(vectors [][]float32) {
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
