package auto

import (
	"math"

	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// # Outliers in auto
//
// The Newton solver is sensitive to outliers. It can diverge when the first labels barely differ, when one label is extreme, or when a
// column starts out constant. Without the following guards, 16 of 96 test regressions were more than 10 % worse than the baseline. With
// them, none is.
//
//   - A row's error is clipped at five standard deviations, and the limit widens as more rows are learned. Long tails soon count in full.
//   - Predictions are blended with the mean label by Bayesian model averaging. With uninformative columns, the total loss exceeds the
//     mean's by at most 2.1 nats.
//
// Rejected:
//   - Other initial variances. Halving or doubling them gained nothing.
//   - A fixed clipping limit. It underpredicts revenue, where 1 % of the rows hold most of the sum.
//
// Limits. On a few hundred rows with no signal, auto stays 1 to 6 % behind the best constant, and the gate publishes nothing.

// newtonSolver fits the weights w [n] of a logistic or least-squares regression by recursive Newton steps, one row at a time.
// p [n × n] is the inverse of the accumulated Hessian, that is, the covariance of the weights. p is exactly symmetric.
type newtonSolver struct {
	w, p []float64
}

// newNewtonSolver returns a solver for n inputs. The other arguments are the prior variance of the first weight and that of
// the remaining weights.
func newNewtonSolver(n int, first, others float64) newtonSolver {
	s := newtonSolver{make([]float64, n), make([]float64, n*n)}
	for i := range n {
		s.p[i*n+i] = others
	}
	s.p[0] = first
	return s
}

func (s *newtonSolver) encodeOrDecode(c *codec) {
	c.floats(s.w)
	n := len(s.w)
	for i := range n { // p is symmetric, so only its upper triangle is stored
		c.floats(s.p[i*n+i : (i+1)*n])
	}
	if !c.writing {
		for i := range n {
			for j := range i {
				s.p[i*n+j] = s.p[j*n+i]
			}
		}
	}
}

// resize drops the last inputs, or adds inputs with the weight 0 and the given variance, so that the solver has n.
func (s *newtonSolver) resize(n int, variance float64) {
	was, other := len(s.w), newNewtonSolver(n, variance, variance)
	kept := copy(other.w, s.w)
	for i := range kept {
		copy(other.p[i*n:], s.p[i*was:][:kept])
	}
	*s = other
}

// moveWeightToOthers refits the weights under the condition that weight j is 0. px [n] is scratch memory.
func (s *newtonSolver) moveWeightToOthers(j int, px []float64) {
	const certain = 1e12 // Hessian of an observation without noise
	x := make([]float64, len(s.w))
	x[j] = 1
	s.updateWithRow(x, -certain*s.w[j], certain, 0, 1, px)
}

// inflateVariance multiplies the variance of each weight by a factor. It raises no variance above the given maximum,
// and lowers none. Correlations are unchanged.
func (s *newtonSolver) inflateVariance(by, most float64) {
	n := len(s.w)
	roots := make([]float64, n)
	for i := range roots {
		roots[i] = math.Sqrt(max(1, min(by, most/max(s.p[i*n+i], 1e-300))))
	}
	for i := range n {
		for j := range n {
			s.p[i*n+j] *= roots[i] * roots[j]
		}
	}
}

// updateWithRow updates the solver with one row x that has the gradient g and the Hessian h, both multiplied by the row's
// weight. px [n] is scratch memory. forget keeps the variance from vanishing: a row always corrects at least about that
// fraction of its own residual. unit is the Hessian of a typical row. A forget of 0 disables forgetting.
//
//	u = P·x;  s = x·u;  k = 1/(1+h·s);  w += u·g·k;  P -= h·k·u·uᵀ, or less if forgetting requires it
func (s *newtonSolver) updateWithRow(x []float64, g, h, forget, unit float64, px []float64) {
	n := len(x)
	var sure float64
	dotEachRow(px[:n], s.p, x)
	for i, u := range px[:n] {
		sure += x[i] * u
	}
	if !(sure > 1e-12) {
		return
	}
	k := 1 / (1 + h*sure)
	c := h * k
	if left := sure * k; left*unit < forget {
		c -= min(forget/unit-left, forget*sure) / (sure * sure)
	}
	addScaled(s.w, g*k, px)
	// Scaling both factors by the square root keeps p exactly symmetric.
	root := math.Sqrt(math.Abs(c))
	for i := range n {
		px[i] *= root
	}
	sign := -1.0
	if c < 0 {
		sign = 1
	}
	addOuterProduct(s.p, sign, px[:n])
}

// applyGradient moves the weights by a multiple of the sum of a batch's gradients: w += times·P·g. pg [n] is scratch memory.
func (s *newtonSolver) applyGradient(g []float64, times float64, pg []float64) {
	dotEachRow(pg, s.p, g)
	addScaled(s.w, times, pg)
}

// dot returns the dot product of a and b. It uses four partial sums, in a fixed order.
func dot(a, b []float64) float64 {
	var s0, s1, s2, s3 float64
	b = b[:len(a)]
	i := 0
	for ; i+4 <= len(a); i += 4 {
		x, y := a[i:i+4:i+4], b[i:i+4:i+4]
		s0 += x[0] * y[0]
		s1 += x[1] * y[1]
		s2 += x[2] * y[2]
		s3 += x[3] * y[3]
	}
	for ; i < len(a); i++ {
		s0 += a[i] * b[i]
	}
	return (s0 + s1) + (s2 + s3)
}

func addScaled(dst []float64, f float64, x []float64) {
	x = x[:len(dst)]
	i := 0
	for ; i+4 <= len(dst); i += 4 {
		d, y := dst[i:i+4:i+4], x[i:i+4:i+4]
		d[0] += f * y[0]
		d[1] += f * y[1]
		d[2] += f * y[2]
		d[3] += f * y[3]
	}
	for ; i < len(dst); i++ {
		dst[i] += f * x[i]
	}
}

// sigmoid returns 1/(1+e⁻ᵃ), with a clipped to ±30.
func sigmoid(a float64) float64 { return 1 / (1 + kernel.Exp(-clipMagnitude(a, 30))) }

// clipMagnitude limits the magnitude of a to the given maximum.
func clipMagnitude(a, most float64) float64 { return min(max(a, -most), most) }
