package trial

import (
	"math"
	"slices"
)

// Scores holds the results of a model on the rows of a sample. It has predicted each row without having learned it.
type Scores struct {
	Losses []float64 // NaN for a row that is bad or not scored
	From   int       // the first row that counts in a comparison
	// Targets and Predictions have a series of the scored rows for each output of the model, up to maxScoredOutputs. A class has the
	// target 1 in its rows, and 0 in the others.
	Targets, Predictions [][]float32
}

// counted returns the scores as if the rows before From had not been scored.
func (s *Scores) counted() *Scores {
	out, skipped := &Scores{Losses: slices.Clone(s.Losses), From: s.From}, 0
	for i, loss := range s.Losses[:s.From] {
		if !math.IsNaN(loss) {
			out.Losses[i], skipped = math.NaN(), skipped+1
		}
	}
	for k := range s.Targets {
		out.Targets, out.Predictions = append(out.Targets, s.Targets[k][skipped:]), append(out.Predictions, s.Predictions[k][skipped:])
	}
	return out
}

// A Gain describes by how much one model's loss is below another's. The older and the newer half of the rows count equally, even if their
// losses differ greatly.
type Gain struct {
	Share  float64 // share of the other model's loss
	Sure   float64 // the same reduction in standard errors
	Recent float64 // like Share, over the newer half alone
}

// stretches is the number of runs of rows from which a standard error is estimated. Consecutive rows are correlated.
const stretches = 40

// Compare returns the gain of the second model over the first.
func Compare(without, with *Scores) Gain { return CompareFrom(without.From, without, with) }

// CompareFrom is like Compare, over the rows from the given one on.
func CompareFrom(from int, without, with *Scores) (g Gain) {
	var (
		less [stretches]float64
		loss [2]float64 // of each half
	)
	rows := len(without.Losses) - from
	for k := range stretches {
		for i := from + k*rows/stretches; i < from+(k+1)*rows/stretches; i++ {
			if d := without.Losses[i] - with.Losses[i]; !math.IsNaN(d) {
				less[k] += d
				loss[2*k/stretches] += without.Losses[i]
			}
		}
	}
	for k := range less {
		half := 2 * k / stretches
		less[k] /= 2 * max(loss[half], (loss[0]+loss[1])/maxImbalance)
		g.Share += less[k]
		g.Recent += 2 * float64(half) * less[k]
	}
	squares := 0.0
	for _, x := range less {
		squares += (x - g.Share/stretches) * (x - g.Share/stretches)
	}
	if !(squares > 0) {
		return Gain{}
	}
	g.Sure = g.Share / math.Sqrt(squares*stretches/(stretches-1))
	return g
}

// maxImbalance limits the weight of a half that has almost no loss, as one without a positive label has.
const maxImbalance = 10

// A Prior is what speaks for a candidate before its trial. It sets the evidence that the candidate needs.
type Prior uint8

// The priors.
const (
	// Speculative is for a candidate that nobody has asked for, and that costs state and accuracy if it is useless.
	Speculative Prior = iota
	// Understated is for earlier labels, whose several inputs raise the loss of a barely trained model. A gain of LargeGain or more has a low
	// bar. A smaller one counts as speculative, because it may be lost once a version is a little old.
	Understated
	// Plausible is for information that the user has supplied, and that costs little: a table to join, or the time itself.
	Plausible
	// Supported is for a plausible candidate with further evidence, such as the rank of an aggregate.
	Supported
)

// A bar is the evidence that a Prior needs. Each doubling of the gain saves one standard error, between most and least. A rare label
// falls into few stretches, so even a large and true gain has few standard errors.
type bar struct {
	least, most float64 // standard errors
	free        float64 // the gain at which the line reaches 0 standard errors
	minShare    float64
	minRecent   float64
}

var bars = [...]bar{
	Speculative: {least: 2, most: 3, free: 0.25, minShare: 0.01, minRecent: 0},
	Understated: {least: 0.5, most: 2, free: 0.09, minRecent: math.Inf(-1)},
	Plausible:   {least: 0.5, most: 2, free: 0.09, minShare: 0.01, minRecent: math.Inf(-1)},
	Supported:   {least: 0.5, most: 1, free: 0.004, minRecent: math.Inf(-1)},
}

// LargeGain is the share of the loss from which a gain by earlier labels has a low bar.
const LargeGain = 0.05

// A gain of hugeGain needs at most one standard error. It often comes from a few stretches with large losses, which widen the error, and to
// miss it costs far more than a useless input does.
const hugeGain = 0.3

// IsSignificant reports whether a gain is enough to take a candidate. All trials decide by it.
func (g Gain) IsSignificant(p Prior) bool {
	if p == Understated && g.Share < LargeGain {
		p = Speculative
	}
	b := bars[p]
	if g.Share >= hugeGain {
		b.least = min(b.least, 1)
	}
	return g.Share > b.minShare && g.Recent >= b.minRecent && g.Sure >= min(b.most, max(b.least, math.Log2(b.free/g.Share)))
}

// isPromising reports whether a gain on a part of the sample is enough to go on.
func (g Gain) isPromising(p Prior) bool { return g.Sure >= bars[p].least/2 }
