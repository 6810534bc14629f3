package feature

import "math"

const (
	// momentRows is the effective number of rows in running moments. Older rows fade, so the moments follow a drifting
	// stream, and a column that starts late is learned quickly.
	momentRows = 10_000
	// maxStandardized is the largest magnitude of a standardized value, in standard deviations.
	maxStandardized = 5
	// Once the moments cover warmupRows rows, values are clipped to outlierLimit standard deviations from the mean
	// before they update the moments.
	outlierLimit, warmupRows = 10, 50
)

// moments holds the count, total weight, mean and sum of squared deviations of a set of rows (Chan, Golub and LeVeque,
// "Algorithms for computing the sample variance", 1983).
type moments struct {
	n      float64 // number of rows; fractional only after old rows have faded
	weight float64 // total weight of the rows; equal to n if rows have no weights
	mean   float64
	m2     float64
}

// scaler standardizes the values of one number.
type scaler struct {
	mean  float64
	inv   float64 // inverse of the standard deviation; 0 if the deviation is zero or no row was seen
	limit float64 // largest magnitude of a result
}

// scaler returns the scaler of standardized number k.
func (s *State) scaler(k int) scaler {
	m := &s.moments[k]
	c := scaler{mean: m.mean, limit: math.Inf(1)}
	if m.n != 0 && m.m2 > 0 {
		c.inv = 1 / math.Sqrt(m.m2/m.weight)
	}
	if s.plan.starts {
		c.limit = maxStandardized
	}
	return c
}

func (c scaler) standardize(v float64) float64 { return clamp((v-c.mean)*c.inv, -c.limit, c.limit) }

// clamp limits v to [low, high]. NaN stays NaN. Its branches are faster than min and max where the limits seldom apply.
func clamp(v, low, high float64) float64 {
	if v > high {
		return high
	}
	if v < low {
		return low
	}
	return v
}

// merge adds the rows of b to m. If both hold the same constant value, the variance stays exactly 0.
func (m *moments) merge(b moments) {
	if b.n == 0 {
		return
	}
	if m.n == 0 {
		*m = b
		return
	}
	d := b.mean - m.mean
	w := m.weight + b.weight
	m.mean += d * (b.weight / w)
	m.m2 += b.m2 + d*d*(m.weight*b.weight/w)
	m.n += b.n
	m.weight = w
}

// capRowCount scales the moments down so that they count as at most n rows.
func (m *moments) capRowCount(n float64) {
	if m.n > n {
		f := n / m.n
		m.n, m.weight, m.m2 = n, m.weight*f, m.m2*f
	}
}

// clipOutliers returns the values of x, clipped to outlierLimit standard deviations from the mean, in the memory of buf. It
// returns x itself until the moments cover warmupRows rows.
func (m *moments) clipOutliers(buf *[]float64, x []float64) []float64 {
	if m.n < warmupRows || m.m2 <= 0 {
		return x
	}
	far := outlierLimit * math.Sqrt(m.m2/m.weight)
	low, high, clipped := m.mean-far, m.mean+far, grow(buf, len(x))
	for i, v := range x {
		clipped[i] = clamp(v, low, high)
	}
	return clipped
}

// momentsOf returns the moments of the values in x that have a non-zero weight. Empty weights means that all weigh 1.
// Sums are taken relative to the first value, so a constant column has m2 exactly 0.
func momentsOf(x []float64, weights []float32) moments {
	if len(weights) == 0 {
		return unweightedMomentsOf(x)
	}
	var m moments
	var first, sum float64
	for i, v := range x {
		w := float64(weights[i])
		if w == 0 {
			continue
		}
		if m.n == 0 {
			first = v
		}
		m.n++
		m.weight += w
		sum += w * (v - first)
	}
	if m.n == 0 {
		return m
	}
	m.mean = first + sum/m.weight
	for i, v := range x {
		d := v - m.mean
		m.m2 += float64(weights[i]) * (d * d)
	}
	return m
}

func unweightedMomentsOf(x []float64) moments {
	if len(x) == 0 {
		return moments{}
	}
	var sum, squares float64
	first, n := x[0], float64(len(x))
	for _, v := range x {
		sum += v - first
	}
	mean := first + sum/n
	for _, v := range x {
		squares += (v - mean) * (v - mean)
	}
	return moments{n: n, weight: n, mean: mean, m2: squares}
}
