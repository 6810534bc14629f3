package auto

import "github.com/tidemill/tidemill/internal/compute/kernel"

// ensembleVsBaselineLogOdds is the log odds in favour of an ensemble over the constant baseline, given their likelihoods on the rows so
// far. Blending the two by these odds ensures that the loss is barely above the baseline's, even if the columns carry
// no signal.
type ensembleVsBaselineLogOdds float64

const (
	firstTrust = 2
	// mostTrust and leastTrust bound the log odds, so that they can change sign quickly when the stream changes.
	mostTrust, leastTrust = 10, -5
)

// blendWithBaseline returns a score between the ensemble's score and that of the constant baseline.
func (t ensembleVsBaselineLogOdds) blendWithBaseline(p *paramLayout, prior, score float64) float64 {
	if p.plain || t >= mostTrust {
		return score
	}
	share := sigmoid(float64(t))
	if p.regression {
		return prior + share*(score-prior)
	}
	q := prior + share*(sigmoid(score)-prior)
	return logit(min(max(q, 1e-9), 1-1e-9))
}

// updatedWithLabel returns the log odds after observing label y with the given weight.
func (t ensembleVsBaselineLogOdds) updatedWithLabel(p *paramLayout, rows int64, prior, sd, score, y, weight float64) ensembleVsBaselineLogOdds {
	var gain float64
	switch {
	case p.regression:
		was, is := p.clipResidual(y-prior, sd, rows, mixClipRows)/sd, p.clipResidual(y-score, sd, rows, mixClipRows)/sd
		gain = (was*was - is*is) / 2
	case y > 0:
		gain = kernel.Log(max(sigmoid(score), 1e-9) / prior)
	default:
		gain = kernel.Log(max(1-sigmoid(score), 1e-9) / (1 - prior))
	}
	return min(max(t+ensembleVsBaselineLogOdds(weight*gain), leastTrust), mostTrust)
}
