package bench

import (
	"math"
	"math/rand/v2"
)

// This file simulates streams for comparing two models whose true losses are known.

// A rowLossSampler is a function that draws one simulated row. It returns the losses of the good and the bad model, and whether
// the label differs from the most common one.
type rowLossSampler func() (good, bad float64, event bool)

// simulatedLossStream simulates the losses of two models: a good one, and a bad one with a flaw of a given strength. If its
// generator is created with truth set to true, it returns the expected losses given the features, with the same noise
// for both models. Few rows then suffice to estimate the true ratio of the mean losses.
type simulatedLossStream struct {
	name string
	rows int // number of rows after which an undecided candidate is abandoned
	make func(r *rand.Rand, s float64, truth bool) rowLossSampler
}

func simulatedLossStreams() []simulatedLossStream {
	return []simulatedLossStream{
		simulatedClickLosses("even", 20000, 0, 1, 0),
		simulatedClickLosses("10%", 20000, -2.6, 1, 0),
		simulatedClickLosses("1%", 50000, -5.1, 1, 0),
		simulatedClickLosses("1% over", 50000, -5.1, -1, 0),
		simulatedClickLosses("0.1%", 200000, -7.4, 1, 0),
		withLognormalRowWeights("10% weighted", simulatedClickLosses("", 20000, -2.6, 1, 0)),
		simulatedFiveClassLosses("softmax", 20000),
		simulatedRegressionLosses("amounts", 20000, 1e4),
		simulatedRevenueLosses("revenue", 50000, 1, -1, 0),
		simulatedRevenueLosses("revenue over", 50000, 1, 1, 0),
		simulatedRevenueLosses("revenue wild", 50000, 1.5, -1, 0),
		simulatedRevenueLosses("revenue huber", 50000, 1, 1, 50),
		simulatedClickLosses("slow 50", 20000, 0, 1, 50),
		burstyAttackStream("attacks", 50000),
	}
}

// sampleLabelAndLogLosses draws a label that is positive with probability sigmoid(t). It returns the log losses of the logits g and
// w, and the label.
func sampleLabelAndLogLosses(r *rand.Rand, t, g, w float64, truth bool) (float64, float64, bool) {
	p := 1 / (1 + math.Exp(-t))
	soft := func(x float64) float64 { return max(x, 0) + math.Log(1+math.Exp(-math.Abs(x))) }
	y := r.Float64() < p
	switch {
	case truth:
		return soft(g) - p*g, soft(w) - p*w, y
	case y:
		return soft(g) - g, soft(w) - w, y
	}
	return soft(g), soft(w), y
}

// simulatedClickLosses returns a stream with binary labels. The bad model's probabilities are too low, or too high if sign is
// -1. If slow is not 0, each model has its own autocorrelated error, which persists for about slow rows.
func simulatedClickLosses(name string, rows int, base, sign, slow float64) simulatedLossStream {
	return simulatedLossStream{name, rows, func(r *rand.Rand, s float64, truth bool) rowLossSampler {
		keep, size := 0.0, 0.2
		if slow > 0 {
			keep, size = math.Exp(-1/slow), 0.5
		}
		step := size * math.Sqrt(1-keep*keep)
		var a, b float64
		return func() (float64, float64, bool) {
			t := base + r.NormFloat64()
			a, b = keep*a+step*r.NormFloat64(), keep*b+step*r.NormFloat64()
			if truth {
				a = size * r.NormFloat64()
				b = a
			}
			g, w, y := sampleLabelAndLogLosses(r, t, t+a, t+b-sign*s, truth)
			return g, w, y == (base <= 0)
		}
	}}
}

// burstyAttackStream returns a stream with bursts of about 200 rows. Each burst is one attack, and each model's skill at
// detecting it is random.
func burstyAttackStream(name string, rows int) simulatedLossStream {
	return simulatedLossStream{name, rows, func(r *rand.Rand, s float64, truth bool) rowLossSampler {
		in := false
		var a, b float64
		return func() (float64, float64, bool) {
			switch {
			case truth:
				in, a = r.Float64() < 0.25, r.NormFloat64()
				b = a
			case in:
				in = r.Float64() >= 1.0/200
			case r.Float64() < 1.0/600:
				in, a, b = true, r.NormFloat64(), r.NormFloat64()
			}
			if in {
				return sampleLabelAndLogLosses(r, 3, 2+a, 2+b-s, truth)
			}
			e := 0.2 * r.NormFloat64()
			return sampleLabelAndLogLosses(r, -6, -6+e, -6-e, truth)
		}
	}}
}

// simulatedRevenueLosses returns a stream whose labels are 0 in 19 of 20 rows, and lognormal otherwise. The bad model's
// predictions are too high, or too low if sign is -1. The loss is the squared error, or Huber loss if huber is
// positive.
func simulatedRevenueLosses(name string, rows int, sigma, sign, huber float64) simulatedLossStream {
	loss := func(e float64) float64 {
		if e = math.Abs(e); huber > 0 && e > huber {
			return huber * (e - huber/2)
		}
		return e * e / 2
	}
	return simulatedLossStream{name, rows, func(r *rand.Rand, s float64, truth bool) rowLossSampler {
		return func() (float64, float64, bool) {
			x := math.Exp(4 + 0.5*r.NormFloat64())
			m := 0.05 * x * math.Exp(sigma*sigma/2)
			a, b := 1+0.2*r.NormFloat64(), 1+0.2*r.NormFloat64()
			if truth {
				b = a
			}
			g, w := m*a, m*(b+sign*s)
			pays := r.Float64() < 0.05
			switch {
			case truth && huber == 0:
				v := 0.05*x*x*math.Exp(2*sigma*sigma) - m*m
				return ((g-m)*(g-m) + v) / 2, ((w-m)*(w-m) + v) / 2, true
			case truth:
				y := x * math.Exp(sigma*r.NormFloat64())
				return 0.95*loss(g) + 0.05*loss(y-g), 0.95*loss(w) + 0.05*loss(y-w), true
			case pays:
				y := x * math.Exp(sigma*r.NormFloat64())
				return loss(y - g), loss(y - w), true
			}
			return loss(g), loss(w), false
		}
	}}
}

// simulatedRegressionLosses returns a regression stream with labels of the given scale and normally distributed errors.
func simulatedRegressionLosses(name string, rows int, scale float64) simulatedLossStream {
	return simulatedLossStream{name, rows, func(r *rand.Rand, s float64, truth bool) rowLossSampler {
		q := scale * scale / 2
		return func() (float64, float64, bool) {
			if truth {
				return q * 1.04, q * (1.04 + s*s), true
			}
			e, g, w := r.NormFloat64(), 0.2*r.NormFloat64(), 0.2*r.NormFloat64()+s
			return q * (e - g) * (e - g), q * (e - w) * (e - w), true
		}
	}}
}

// simulatedFiveClassLosses returns a stream with five classes, the rarest of which has 1 % of the rows. The bad model underestimates
// the three rarest classes.
func simulatedFiveClassLosses(name string, rows int) simulatedLossStream {
	share := [5]float64{0.6, 0.25, 0.1, 0.04, 0.01}
	return simulatedLossStream{name, rows, func(r *rand.Rand, s float64, truth bool) rowLossSampler {
		return func() (good, bad float64, event bool) {
			var p, g, w [5]float64
			var all, zg, zw float64
			for k := range p {
				t := math.Log(share[k]) + r.NormFloat64()
				a, b := 0.2*r.NormFloat64(), 0.2*r.NormFloat64()
				if truth {
					b = a
				}
				g[k], w[k] = t+a, t+b
				if k > 1 {
					w[k] -= s
				}
				p[k] = math.Exp(t)
				all, zg, zw = all+p[k], zg+math.Exp(g[k]), zw+math.Exp(w[k])
			}
			zg, zw = math.Log(zg), math.Log(zw)
			u, y := r.Float64()*all, 4
			for k := range p {
				good += p[k] / all * (zg - g[k])
				bad += p[k] / all * (zw - w[k])
				if u -= p[k]; u < 0 {
					y = min(y, k)
				}
			}
			if truth {
				return good, bad, true
			}
			return zg - g[y], zw - w[y], y != 0
		}
	}}
}

// withLognormalRowWeights gives the rows of s widely varying, lognormal weights.
func withLognormalRowWeights(name string, s simulatedLossStream) simulatedLossStream {
	return simulatedLossStream{name, s.rows, func(r *rand.Rand, x float64, truth bool) rowLossSampler {
		next := s.make(r, x, truth)
		return func() (float64, float64, bool) {
			g, w, event := next()
			if truth {
				return g, w, event
			}
			weight := math.Exp(r.NormFloat64())
			return weight * g, weight * w, event
		}
	}}
}

// flawStrengthForLossGap finds the flaw strength at which the bad model's true mean loss is 1+gap times that of the good model.
func (s *simulatedLossStream) flawStrengthForLossGap(gap float64) float64 {
	ratio := func(x float64) float64 {
		next := s.make(rand.New(rand.NewPCG(1, 1)), x, true)
		var a, b float64
		for range 100000 {
			g, w, _ := next()
			a += g
			b += w
		}
		return b / a
	}
	low, high := 0.0, 1.0
	for ratio(high) < 1+gap && high < 1e4 {
		low, high = high, 2*high
	}
	for range 12 {
		if mid := (low + high) / 2; ratio(mid) < 1+gap {
			low = mid
		} else {
			high = mid
		}
	}
	return (low + high) / 2
}
