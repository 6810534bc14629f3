package gatebench

import (
	"cmp"
	"context"
	"math"
	"math/rand/v2"
	"runtime"

	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/trainer/judge/gate"
)

// SteadyStreamResult describes the gate's behaviour on one stationary stream.
type SteadyStreamResult struct {
	Stream string `json:"stream"`
	Rows   int    `json:"rows"`
	// Withdrawals counts how often the baseline replaced the champion, and Rollbacks counts how often an older version
	// did.
	Withdrawals int `json:"withdrawals"`
	Rollbacks   int `json:"rollbacks"`
	// Newest is the share of rows that the newest version answered, from the first published version on.
	Newest float64 `json:"newest_share"`
	// InvertedRows is the number of rows that it takes until the baseline serves, once the labels are inverted at the
	// end of the stream.
	InvertedRows int `json:"inverted_rows"`
	// WorstNats is the largest excess of the served loss over the baseline's loss in any stretch of rows, including the
	// inverted ones.
	WorstNats float64 `json:"worst_nats"`
}

const (
	cells           = 32   // number of kinds of rows in a steady stream
	steadyEvery     = 1000 // number of rows between two versions
	steadyBatch     = 50   // number of rows passed to the gate at a time
	maxInvertedRows = 500_000
)

// steadyStream is a stationary stream with a few kinds of rows. Its versions predict the true value plus an error for
// each kind of row. The errors change from version to version.
type steadyStream struct {
	name   string
	shares []float64 // frequency of each class; nil for a regression on amounts
	// tail selects the distribution of a regression's labels. A positive value is the standard deviation of their
	// logarithm (log-normal). A negative value is the negated index of a Pareto distribution.
	tail float64
	// gain is the share of the baseline's loss that a version saves. noise is the share by which a version is worse
	// than the true predictor.
	gain, noise float64
	frozen      bool // true if the stream has only one version

	// signal is the size of the true effects, and spread is the size of the versions' errors. Both are tuned to produce
	// the configured gain and noise.
	signal, spread  float64
	truth, baseline lossByKindAndClass
	variance        float64 // variance of a regression's labels, divided by their squared mean
}

// lossByKindAndClass holds a predictor's loss for each kind of row and each class. For a regression, the first column holds the
// prediction instead.
type lossByKindAndClass [cells][5]float64

func steadyStreams() []steadyStream {
	two := []float64{.7, .3}
	return []steadyStream{
		{name: "true-1%", shares: two, gain: .01},
		{name: "noisy-1%", shares: two, gain: .01, noise: .005},
		{name: "noisy-5%", shares: two, gain: .05, noise: .01},
		{name: "noisy-30%", shares: two, gain: .3, noise: .01},
		{name: "rare-5%", shares: []float64{.998, .002}, gain: .05, noise: .01},
		{name: "classes-5%", shares: []float64{.4, .25, .2, .1, .05}, gain: .05, noise: .01},
		{name: "lognormal-5%", tail: 1.5, gain: .05, noise: .01},
		{name: "pareto-5%", tail: -2.5, gain: .05, noise: .01},
		{name: "import-30%", shares: two, gain: .3, frozen: true},
	}
}

// RunSteadyStreams runs the gate on the given number of rows of each stationary stream.
func RunSteadyStreams(ctx context.Context, spec tidemill.GateSpec, rows int, seed uint64) ([]SteadyStreamResult, error) {
	streams := steadyStreams()
	results := make([]SteadyStreamResult, len(streams))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(runtime.GOMAXPROCS(0))
	for i := range streams {
		g.Go(func() (err error) {
			streams[i].calibrateSignalAndSpread()
			results[i], err = streams[i].runGate(ctx, spec, rows, rand.New(rand.NewPCG(seed, uint64(i))))
			return err
		})
	}
	return results, g.Wait()
}

// normalQuantile divides the normal distribution into equally likely intervals, one for each kind of row, and returns the
// median of interval k.
func normalQuantile(k int) float64 { return math.Sqrt2 * math.Erfinv(2*(float64(k%cells)+0.5)/cells-1) }

// lossTableForErrors returns the table of a model that predicts the true values plus the given errors.
func (s *steadyStream) lossTableForErrors(errors *lossByKindAndClass) *lossByKindAndClass {
	var out lossByKindAndClass
	for k := range out {
		if s.shares == nil {
			out[k][0] = math.Exp(s.signal*normalQuantile(k)) + s.spread*errors[k][0]
			continue
		}
		sum := 0.0
		for c, share := range s.shares {
			out[k][c] = math.Log(share)
			if c > 0 {
				out[k][c] += s.signal*normalQuantile(k*(6*c-5)+11*(c-1)) + s.spread*errors[k][c]
			}
			sum += math.Exp(out[k][c])
		}
		for c := range s.shares {
			out[k][c] = math.Log(sum) - out[k][c]
		}
	}
	return &out
}

// meanLoss returns the expected loss of a predictor.
func (s *steadyStream) meanLoss(p *lossByKindAndClass) (sum float64) {
	for k, t := range s.truth {
		if s.shares == nil {
			sum += (t[0]*t[0]*s.variance + (t[0]-p[k][0])*(t[0]-p[k][0])) / 2 / cells
		}
		for c := range s.shares {
			sum += math.Exp(-t[c]) * p[k][c] / cells
		}
	}
	return sum
}

// redrawCorrelatedErrors gives standard normal errors their next values, whose correlation with the last ones is rho.
func (t *lossByKindAndClass) redrawCorrelatedErrors(rho float64, rng *rand.Rand) *lossByKindAndClass {
	for k := range t {
		for c := range t[k] {
			t[k][c] = rho*t[k][c] + math.Sqrt(1-rho*rho)*rng.NormFloat64()
		}
	}
	return t
}

// solveByBisection sets *x to the value between 0 and 4 at which f reaches want. f must increase with *x.
func solveByBisection(x *float64, want float64, f func() float64) {
	lo, hi := 0.0, 4.0
	for range 22 {
		*x = (lo + hi) / 2
		if f() < want {
			lo = *x
		} else {
			hi = *x
		}
	}
}

// calibrateSignalAndSpread finds the signal and spread that give the stream's gain and noise.
func (s *steadyStream) calibrateSignalAndSpread() {
	s.variance = math.Expm1(s.tail * s.tail)
	if s.tail < 0 {
		s.variance = 1 / (s.tail * (s.tail + 2))
	}
	solveByBisection(&s.signal, s.gain+s.noise, func() float64 {
		s.truth = *s.lossTableForErrors(&lossByKindAndClass{})
		for c := range max(1, len(s.shares)) {
			mean := 0.0
			for _, t := range s.truth {
				if s.shares == nil {
					mean += t[c] / cells
				} else {
					mean += math.Exp(-t[c]) / cells
				}
			}
			if s.shares != nil {
				mean = -math.Log(mean)
			}
			for k := range s.baseline {
				s.baseline[k][c] = mean
			}
		}
		return 1 - s.meanLoss(&s.truth)/s.meanLoss(&s.baseline)
	})
	if s.noise == 0 {
		return
	}
	solveByBisection(&s.spread, s.noise, func() (sum float64) {
		rng := rand.New(rand.NewPCG(1, 1))
		for range 100 {
			sum += s.meanLoss(s.lossTableForErrors(new(lossByKindAndClass).redrawCorrelatedErrors(0, rng))) / 100
		}
		return (sum - s.meanLoss(&s.truth)) / s.meanLoss(&s.baseline)
	})
}

// drawRandomRow returns the kind and the label of a random row. If inverted is set, the classes are reversed, and a regression's
// label is drawn as for the opposite kind of row.
func (s *steadyStream) drawRandomRow(rng *rand.Rand, inverted bool) (kind int, label float64) {
	kind = rng.IntN(cells)
	t := &s.truth[kind]
	if s.shares != nil {
		class := 0
		for u := rng.Float64(); class < len(s.shares)-1; class++ {
			if u -= math.Exp(-t[class]); u < 0 {
				break
			}
		}
		if inverted {
			class = len(s.shares) - 1 - class
		}
		return kind, float64(class)
	}
	if s.tail > 0 {
		label = t[0] * math.Exp(s.tail*rng.NormFloat64()-s.tail*s.tail/2)
	} else {
		label = t[0] * math.Exp(-rng.ExpFloat64()/s.tail) * (s.tail + 1) / s.tail
	}
	if inverted {
		kind = cells - 1 - kind
	}
	return kind, label
}

func (s *steadyStream) rowLoss(p *lossByKindAndClass, kind int, label float64) float64 {
	if s.shares != nil {
		return p[kind][int(label)]
	}
	return (label - p[kind][0]) * (label - p[kind][0]) / 2
}

// maxRowNats caps the amount by which one row's loss can exceed the baseline's, as in the gate.
const maxRowNats = 50

func (s *steadyStream) runGate(ctx context.Context, spec tidemill.GateSpec, rows int, rng *rand.Rand) (SteadyStreamResult, error) {
	d, errors := newGateDriver(spec, tidemill.Delay{}, s.shares != nil), new(lossByKindAndClass).redrawCorrelatedErrors(0, rng)
	versions := map[int64]*lossByKindAndClass{0: &s.baseline}
	var harm maxSubarraySum
	batch := func(n int, inverted bool) {
		newest, anchor, champion, unit := versions[d.Newest().Version], versions[d.Anchor().Version], versions[d.Champion().Version], d.Unit(1)
		for range n {
			kind, y := s.drawRandomRow(rng, inverted)
			baseline := s.rowLoss(&s.baseline, kind, y)
			d.bufferRow(y, baseline, s.rowLoss(newest, kind, y), s.rowLoss(anchor, kind, y))
			harm.add(min(maxRowNats, unit*(s.rowLoss(champion, kind, y)-baseline)))
		}
		d.flushRowsToGate()
	}
	served, byNewest := 0, 0
	for at := 0; at < rows && d.err == nil && ctx.Err() == nil; at += steadyBatch {
		if at%steadyEvery == 0 && (at == 0 || !s.frozen) {
			next := map[int64]*lossByKindAndClass{0: &s.baseline, int64(at/steadyEvery + 1): s.lossTableForErrors(errors.redrawCorrelatedErrors(0.7, rng))}
			d.offerVersion(gate.Offer{Version: int64(at/steadyEvery + 1), Last: true})
			for _, v := range d.Answering() {
				if next[v] == nil {
					next[v] = versions[v]
				}
			}
			versions = next
		}
		if !d.Frozen() {
			byNewest++
		}
		if byNewest > 0 {
			served++
		}
		batch(steadyBatch, false)
	}
	r := SteadyStreamResult{Stream: s.name, Rows: rows, Withdrawals: d.withdrawals, Rollbacks: d.rollbacks, Newest: float64(byNewest) / float64(max(1, served))}
	if err := cmp.Or(d.err, ctx.Err()); err != nil {
		return r, err
	}
	for ; d.Champion().Version != 0 && r.InvertedRows < maxInvertedRows; r.InvertedRows++ {
		batch(1, true)
	}
	r.WorstNats = harm.most
	return r, d.err
}
