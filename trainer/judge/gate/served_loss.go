package gate

import (
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/quality/logodds"
	"github.com/tidemill/tidemill/internal/quality/rarelabel"
)

// This file computes a model's headline figure, tidemill.ServedLoss.
//
// # The served loss
//
//	label.delay                     each row is scored with
//	0                               the newest version that was not trained on it, with the live updates that clients had
//	a duration or a number of rows  a version that is about one delay older than the row. Until the job has one, the figure says "soon
//	                                after training, not at the label delay", and clients may get a higher loss
//	forever, as in learn            the version at the last cut for the gate. Each scores all rows up to the next cut, or a sample spread
//	                                over them
//
// If an earlier version or an import serves, the figure is that version's own, once it has scored enough rows at the delay. If no version
// serves, the loss is the baseline's, and that of the job's versions is given too. With gate.prove: not_worse or harm, the figure comes
// from the serving version's test, ignores the delay, and has no interval. With gate.mode: off there is none.
//
// The interval of the loss ratio is the wider of two (served_evidence.go), from single rows and from about twelve blocks of rows. That of
// the AUC is Hanley and McNeil's, and ignores weights. Both describe the scored rows, and foresee no change in the data. The gate withholds
// an uncertain figure itself, so that all outputs agree.
//
// For a binary label, the average precision, the AUC and the page's curves come from histograms of the predicted log-odds of the same rows.
// A sample of the same size would hold too few rows of a rare class.

const (
	// The served loss covers the newest third of the scored stream, which leaves out a job's weak first versions. It
	// covers at least minReportRows rows if that many exist, and at most about maxFigureRows once these have figureRare rare labels.
	figureShare   = 3
	maxFigureRows = 50_000
	figureRare    = 300
	// figureBlocks is the number of blocks into which the rows of the served loss are divided. Old rows are dropped a
	// block at a time.
	figureBlocks = 12
	// To reach minReportRare rare labels, the served loss covers up to maxFigureBlocks blocks.
	maxFigureBlocks = 3 * figureBlocks
)

// servedLossState holds the losses from which a Line computes the served loss.
type servedLossState struct {
	Fresh   recentMeanLosses `json:"fresh,omitzero"`   // losses of the newest versions, each on the rows that followed it
	Delayed recentMeanLosses `json:"delayed,omitzero"` // losses at the label delay
	Kept    recentMeanLosses `json:"kept,omitzero"`    // losses of the anchor
	// Series and Metrics are only reported, and affect no decision. They are replaced, and never modified in place.
	Series  *tidemill.SeriesErrors `json:"series,omitempty"`
	Metrics *tidemill.TaskMetrics  `json:"metrics,omitempty"`
}

// recentMeanLosses has the mean losses of a predictor and the baseline on the newest rows.
type recentMeanLosses struct {
	Span float64 `json:"span,omitempty"` // number of stream rows that the scored rows so far represent
	// finished blocks, oldest first; never modified in place, because earlier states share the slice
	Closed []recentLossBlock `json:"closed,omitempty"`
	Open   recentLossBlock   `json:"open,omitzero"`
	Label  rarelabel.Usual   `json:"label,omitzero"`
}

// recentLossBlock is a block of consecutive rows.
type recentLossBlock struct {
	lossVersusBaseline
	blockEvidence
	*logodds.Block         // nil if no prediction is kept
	Span           float64 `json:"span,omitempty"`
}

// add adds a row that stands for stride rows of the stream.
func (w *recentMeanLosses) add(weight, loss, constant, stride float64) {
	w.Open.add(weight, loss, constant)
	w.Open.addProducts(weight*loss, weight*constant)
	w.Span, w.Open.Span = w.Span+stride, w.Open.Span+stride
	wanted := max(minReportRows, w.Span/figureShare)
	full := w.Open.Rows*figureBlocks >= maxFigureRows && w.Open.rare()*figureBlocks >= figureRare
	if w.Open.Span*figureBlocks < wanted && !full {
		return
	}
	parts := slices.Concat(w.Closed, []recentLossBlock{w.Open})
	first, rows, rare, span := len(parts), int64(0), int64(0), 0.0
	for first > 0 && (rows < maxFigureRows || rare < figureRare) {
		tooFew := rows < minReportRows || (rare < minReportRare && len(parts)-first < maxFigureBlocks)
		if !tooFew && span+parts[first-1].Span/2 >= wanted {
			break
		}
		first--
		rows, rare, span = rows+parts[first].Rows, rare+parts[first].rare(), span+parts[first].Span
	}
	w.Closed, w.Open = parts[first:], recentLossBlock{}
}

func (w *recentMeanLosses) means() lossVersusBaseline {
	m := w.Open.lossVersusBaseline
	for _, p := range w.Closed {
		m.Rows += p.Rows
		m.Weight += p.Weight
		m.Newest += p.Weight / m.Weight * (p.Newest - m.Newest)
		m.Constant += p.Weight / m.Weight * (p.Constant - m.Constant)
	}
	return m
}

// servedRowLoss returns a row's loss as it counts in the served loss. It is not clipped, but a non-finite loss is replaced.
func servedRowLoss(loss float32, prior, unit float64) float64 {
	switch {
	case isFinite(float64(loss)):
		return float64(loss)
	case unit > 0:
		return prior + maxExcess/unit
	}
	return prior
}

// addServedLoss adds a row of e to the means from which the served loss is computed. For a job with a label delay it skips the
// initial backlog, which arrives as a more even sample in Delayed events.
func (l *Line) addServedLoss(e *Answered, row int, weight, prior, unit float64) {
	f := &l.s.Figures
	if e.Live || l.cfg.Delay.IsZero() {
		if l.cfg.Binary && Lag(l.cfg.Delay) == 0 {
			f.Fresh.addPrediction(row, e.OfNewest.ranked(e.Newest), e.Labels, e.Times, weight)
		}
		l.countLabel(&f.Fresh, e.Labels[row])
		f.Fresh.countHit(&e.OfNewest, row, weight)
		l.addSliceFigures(&f.Fresh, &e.OfNewest, e.Labels, row, weight, servedRowLoss(e.Newest[row], prior, unit), prior, 1)
		f.Fresh.add(weight, servedRowLoss(e.Newest[row], prior, unit), prior, 1)
	}
	// With a label delay, clients get a version only one delay after its last training row. So skip the rows that an
	// anchor from the model's own job would not have answered yet.
	if s := &l.s; e.Kept != nil && (Lag(l.cfg.Delay) == 0 || s.Outside || s.Kept <= s.Delayed.By) {
		if l.cfg.Binary && s.Serves == byKept { // an anchor that only waits would double the size of the stored state
			f.Kept.addPrediction(row, e.OfKept.ranked(e.Kept), e.Labels, e.Times, weight)
		}
		l.countLabel(&f.Kept, e.Labels[row])
		f.Kept.countHit(&e.OfKept, row, weight)
		l.addSliceFigures(&f.Kept, &e.OfKept, e.Labels, row, weight, servedRowLoss(e.Kept[row], prior, unit), prior, 1)
		f.Kept.add(weight, servedRowLoss(e.Kept[row], prior, unit), prior, 1)
	}
}

// servedWindow returns the rows of the served loss. While the anchor serves but has too few rows of its own, they are the
// line's. The anchor's first rows would be biased, because it took over by doing well on them. An operator's choice has only its own.
func (s *LineState) servedWindow() *recentMeanLosses {
	f := &s.Figures
	late := f.Delayed.means().Rows
	switch {
	case s.Serves == byKept && (s.Outside || s.ByHand && s.Kept != s.Newest || f.Kept.means().Rows >= max(minReportRows, late/figureShare)):
		return &f.Kept
	case late > 0 && late >= min(minReportRows, f.Fresh.means().Rows):
		return &f.Delayed
	}
	return &f.Fresh
}

// Served returns the model's served loss, or nil if no row has been scored.
func (l *Line) Served() *tidemill.ServedLoss {
	s := &l.s
	out := &tidemill.ServedLoss{Version: l.servingVersion(), Of: tidemill.OfVersions, Delay: l.cfg.Delay.String(), AtDelay: Lag(l.cfg.Delay) == 0, Regression: l.cfg.Regression, Name: l.cfg.LossName}
	w := s.servedWindow()
	switch w {
	case &s.Figures.Kept:
		out.Of, out.AtDelay = tidemill.OfVersion, true
	case &s.Figures.Delayed:
		out.AtDelay = true
	}
	m := w.means()
	if m.Rows == 0 {
		return nil
	}
	out.Loss, out.Baseline, out.Rows = m.Newest, m.Constant, m.Rows
	out.Series, out.Metrics = s.Figures.Series, l.servedMetrics()
	if s.Serves == byConstant {
		out.Of, out.Loss, out.VersionsLoss = tidemill.OfConstant, m.Constant, m.Newest
		out.Metrics = metricsOfBaseline(out.Metrics)
	} else {
		out.Slices, out.Accuracy = l.servedSlices(w), w.accuracy()
	}
	l.qualifyByEvidence(out, w)
	return out
}

// metricsOfBaseline returns the metrics as they are while the baseline serves. m may be nil.
func metricsOfBaseline(m *tidemill.TaskMetrics) *tidemill.TaskMetrics {
	if m == nil {
		return nil
	}
	values := slices.Clone(m.Values)
	for i := range values {
		values[i].Value, values[i].Low, values[i].High = values[i].Baseline, 0, 0
	}
	return &tidemill.TaskMetrics{Baseline: m.Baseline, Values: values}
}

// SetTaskMetrics sets the metrics that Served returns. The caller must not change them afterwards.
func (l *Line) SetTaskMetrics(m *tidemill.TaskMetrics) { l.s.Figures.Metrics = m }

// TaskMetrics returns the metrics that were last set, or nil.
func (l *Line) TaskMetrics() *tidemill.TaskMetrics { return l.s.Figures.Metrics }

// SetTaskMetrics is like that of a Line.
func (b *Book) SetTaskMetrics(m *tidemill.TaskMetrics) { b.metrics = m }

// SetSeriesErrors sets the errors of the job's series that Served returns. The caller must not change them afterwards.
func (l *Line) SetSeriesErrors(s *tidemill.SeriesErrors) { l.s.Figures.Series = s }

// SeriesErrors returns the errors that were last set, or nil.
func (l *Line) SeriesErrors() *tidemill.SeriesErrors { return l.s.Figures.Series }

// Served returns the model's served loss, or nil if no version serves or the champion was not scored. The loss comes
// from the champion's test until the champion has been monitored on enough later rows.
func (b *Book) Served() *tidemill.ServedLoss {
	r, watched := b.Live()
	if proof := &b.monitor.proof; proof.weight > 0 && (!watched || r.Rows < min(watchRows, proof.rows) && b.monitor.past.Rows == 0) {
		r = proof.championLosses(b.champion.Version)
	}
	if r.Version == 0 || !isFinite(r.Loss) || !isFinite(r.Constant) {
		return nil
	}
	return &tidemill.ServedLoss{
		Loss: r.Loss, Baseline: r.Constant, Rows: r.Rows, Version: r.Version, Of: tidemill.OfVersion, Delay: b.cfg.Delay.String(), AtDelay: Lag(b.cfg.Delay) == 0,
		Regression: b.cfg.Regression, Name: b.cfg.LossName, Metrics: b.metrics,
	}
}
