package gate

import (
	"fmt"
	"math"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/quality/logodds"
)

// This file says how much evidence the served loss rests on, and withholds a figure that would mislead.

const (
	// minReportRare is the number of rare labels below which the served loss is withheld. Even its interval would be unreliable.
	minReportRare = 20
	// maxAUCMargin is the half-width of the AUC's interval above which the AUC and the average precision are withheld.
	maxAUCMargin = 0.08
	// maxUnsampledRows is the number of rows in the served loss at which LacksEvidence stops asking for more.
	maxUnsampledRows = 500_000
	// z95 is the half-width of a 95 % interval, in standard errors.
	z95 = 1.96
)

// blockEvidence holds the counts and sums of a block of rows from which the certainty of the served loss follows.
type blockEvidence struct {
	Usual     int64 `json:"usual,omitempty"`     // number of rows with the usual label
	Positives int64 `json:"positives,omitempty"` // number of positive rows, if the label is binary
	// Hits is the weight of the rows that were classified rightly, among rows of the weight Classified.
	Hits       float64 `json:"hits,omitempty"`
	Classified float64 `json:"classified,omitempty"`
	// Products sums the products of each row's weighted losses: the predictor's squared, the predictor's times the baseline's, and the
	// baseline's squared.
	Products [3]float64 `json:"products,omitzero"`
}

func (b *blockEvidence) addProducts(loss, constant float64) {
	b.Products[0] += loss * loss
	b.Products[1] += loss * constant
	b.Products[2] += constant * constant
}

// rare returns the number of the block's rows with a rare label.
func (b *recentLossBlock) rare() int64 { return b.Rows - b.Usual }

// positives returns the number of the block's positive rows. Earlier releases stored it only in the histogram.
func (b *recentLossBlock) positives() int64 {
	if b.Block == nil {
		return b.Positives
	}
	return max(b.Positives, b.Predictions.Positives)
}

// countLabel counts a row's label in the open block of w. Call it before add, which may close the block.
func (l *Line) countLabel(w *recentMeanLosses, label float32) {
	if l.cfg.needsRareLabels() && w.Label.Vote(label) {
		w.Open.Usual++
	}
	if l.cfg.Binary && label >= 0.5 {
		w.Open.Positives++
	}
}

// countHit counts whether a row was classified rightly. Call it before add, which may close the block.
func (w *recentMeanLosses) countHit(a *Answers, row int, weight float64) {
	if row < len(a.Hits) {
		w.Open.Hits, w.Open.Classified = w.Open.Hits+weight*float64(a.Hits[row]), w.Open.Classified+weight
	}
}

// accuracy returns the share of the rows that were classified rightly, or nil if none was classified.
func (w *recentMeanLosses) accuracy() *float64 {
	var hits, all float64
	for _, b := range w.blocks() {
		hits, all = hits+b.Hits, all+b.Classified
	}
	if all == 0 {
		return nil
	}
	return new(hits / all)
}

// blocks returns the finished blocks and the open one.
func (w *recentMeanLosses) blocks() []recentLossBlock { return append(slices.Clip(w.Closed), w.Open) }

// count returns the number of rows, of those with a rare label, and of the positive ones.
func (w *recentMeanLosses) count() (rows, rare, positives int64) {
	rows, rare, positives = w.Open.Rows, w.Open.rare(), w.Open.positives()
	for i := range w.Closed {
		b := &w.Closed[i]
		rows, rare, positives = rows+b.Rows, rare+b.rare(), positives+b.positives()
	}
	return rows, rare, positives
}

// LacksEvidence reports whether the served loss has so few rare labels that the caller should score all rows, not a sample. That ends
// at some number of rows, since the rare labels may never come.
func (l *Line) LacksEvidence() bool {
	rows, rare, _ := l.s.servedWindow().count()
	return rare < figureRare && rows < maxUnsampledRows && l.cfg.GraphLoss == nil
}

// qualifyByEvidence adds the number of positives and the interval to a served loss from the rows of w, or withholds its losses.
func (l *Line) qualifyByEvidence(s *tidemill.ServedLoss, w *recentMeanLosses) {
	rows, rare, positives := w.count()
	which := "have another label than the most frequent one"
	if l.cfg.Binary {
		s.Positives = &positives
		switch {
		case rare >= minReportRare && positives == 0: // the labels are fractions, or the rows were counted by an earlier release
			s.Positives = nil
		case 2*positives <= rows:
			rare, which = positives, "are positive"
		default:
			rare, which = rows-positives, "are negative"
		}
	}
	if rare >= minReportRare || !l.cfg.needsRareLabels() {
		s.RatioLow, s.RatioHigh = w.ratioInterval()
		return
	}
	s.Loss, s.Baseline, s.VersionsLoss, s.Accuracy = 0, 0, 0, nil
	s.Withheld = fmt.Sprintf("%d of %s unseen rows %s, and a figure needs %d", rare, formatThousands(rows), which, minReportRare)
}

// ratioInterval returns the 95 % interval of the ratio of the mean losses, or zeros. Its variance is estimated from single rows and
// from whole blocks, by the delta method. The larger estimate counts, because neighbouring rows may share their luck.
func (w *recentMeanLosses) ratioInterval() (low, high float64) {
	m := w.means()
	ratio, blocks := m.Newest/m.Constant, w.blocks()
	var byRows, byBlocks float64
	for _, b := range blocks {
		byRows += b.Products[0] - 2*ratio*b.Products[1] + ratio*ratio*b.Products[2]
		excess := b.Weight * (b.Newest - ratio*b.Constant)
		byBlocks += excess * excess
	}
	byBlocks *= float64(len(blocks)) / float64(max(1, len(blocks)-1))
	margin := z95 * math.Sqrt(max(byRows, byBlocks)) / (m.Weight * m.Constant)
	if !(margin > 0) || !isFinite(margin) {
		return 0, 0
	}
	return max(0, ratio-margin), ratio + margin
}

// CanRank reports whether the predictions are enough for an AUC and an average precision.
func CanRank(h *logodds.Histogram) bool {
	auc, _, _, ok := h.Ranking()
	return ok && aucMargin(auc, h.Positives, h.Rows-h.Positives) <= maxAUCMargin
}

// aucMargin returns the half-width of the 95 % interval of an AUC, by the formula of Hanley and McNeil. It takes the smaller class for
// the positive one, which gives the wider interval. The result is infinite if that class has too few rows for the formula.
func aucMargin(auc float64, positives, negatives int64) float64 {
	few, many := float64(min(positives, negatives)), float64(max(positives, negatives))
	if few < minReportRare {
		return math.Inf(1)
	}
	a := max(auc, 1-auc)
	variance := a*(1-a) + (many-1)*(2*a*a/(1+a)-a*a) + (few-1)*(a/(2-a)-a*a)
	return z95 * math.Sqrt(max(0, variance)/(few*many))
}

// needsRareLabels is evidence.NeedsRareLabels for the gate's job.
func (c *Config) needsRareLabels() bool { return c.OwnBaseline == "" && c.GraphLoss == nil }
