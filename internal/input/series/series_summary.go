package series

import (
	"math"
	"slices"
)

// A row also gets a summary of its own series: the baseline, and how large the series' errors are.

// Indexes of the columns of a summary. They follow the simple forecasts.
const (
	// Baseline is the forecast that a planner would make without a model: the one of the rules below that had the smallest
	// squared error over the series' last long span, at the row's lead. It is NaN if the series has no label.
	Baseline = iota
	// BaselineError is the root mean squared error that the rule had.
	BaselineError
	// Spread is the standard deviation of the series' labels within a long span. It is 0 only if all labels are equal.
	Spread
	// IdleSteps is the number of steps from the series' newest label to the row's origin.
	IdleSteps
	// SummaryLen is the number of columns of a summary.
	SummaryLen
)

var summaryNames = [SummaryLen]string{"baseline", "baseline_error", "spread", "idle_steps"}

// The rules of a baseline. Of equally good ones, the first is chosen.
const (
	ruleLongMean    = iota // the mean of the long span
	ruleLastSeason         // the newest label of the same step in an earlier season (seasonal naive)
	ruleLast               // the newest label
	ruleSeasonMoved        // the label of the last season, plus the change since then
	rules
)

const (
	// A row reads historySpans long spans, or dailyHistory steps of a day. A series without a
	// label in them is new.
	historySpans, dailyHistory = 5, 448
	// mostHistory limits the steps that a long delay or season adds to them.
	mostHistory = 2048
	// meanSpans is the number of long spans in the history mean, and in the spread of a series whose labels vary.
	meanSpans = 4
	// leastTests is the number of earlier steps on which a rule must have been tested.
	leastTests = 3
	// priorTests is the number of steps on which a rule with few tests is taken to have missed by the spread.
	priorTests = 2
)

// States of a series, as State returns them.
const (
	Live   = "live"
	Paused = "paused" // the short span before the row's origin has no label
	New    = "new"    // no label is known
)

// State returns the state of a row's series, given its IdleSteps.
func (l *SimpleForecasts) State(idleSteps float64) string {
	switch {
	case math.IsNaN(idleSteps):
		return New
	case idleSteps >= float64(l.short):
		return Paused
	}
	return Live
}

// HasSummary reports whether rows get a summary of their series. l may be nil.
func (l *SimpleForecasts) HasSummary() bool { return l != nil && l.history > 0 }

// SummaryColumnName returns the name of the column with the given index in a summary.
func (l *SimpleForecasts) SummaryColumnName(index int) string {
	return l.names[l.ForecastCount()+index]
}

// ForecastCount returns the number of simple forecasts, without the summary.
func (l *SimpleForecasts) ForecastCount() int { return l.forecasts }

// historySteps returns the number of steps up to the origin that a summary reads. They hold the seasons of the baseline's period.
func (l *SimpleForecasts) historySteps() int64 {
	steps := historySpans * l.long
	if l.StepMillis() == DayMillis {
		steps = dailyHistory
	}
	needed := l.long + l.mostLead() + max(l.long, seasons*l.season)
	return max(steps, min(needed, mostHistory))
}

// labelHistory holds the labels of one series up to a row's origin. It reads them when they are first needed.
type labelHistory struct {
	from   Labels
	labels []float64 // the last element is the label of the origin
	origin int64
	read   int // number of elements at the end that have been read
}

// span returns the labels of at most n steps that end with the given one. It omits those before the history.
func (h *labelHistory) span(last, n int64) []float64 {
	end := max(0, int64(len(h.labels))-(h.origin-last))
	first := int(max(0, end-n))
	if unread := len(h.labels) - h.read; first < unread {
		h.from.Read(h.labels[first:unread], h.origin-int64(len(h.labels)-1-first))
		h.read = len(h.labels) - first
	}
	return h.labels[first:end]
}

// at returns the label of a step that is not after the origin, or NaN.
func (h *labelHistory) at(step int64) float64 {
	if i := len(h.labels) - 1 - int(h.origin-step); i >= len(h.labels)-h.read {
		return h.labels[i]
	}
	if one := h.span(step, 1); len(one) > 0 {
		return one[0]
	}
	return math.NaN()
}

// newestStep returns the step of the newest label, and whether there is one. It reads chunk steps at a time.
func (h *labelHistory) newestStep(chunk int64) (int64, bool) {
	for last := h.origin; last > h.origin-int64(len(h.labels)); last -= chunk {
		labels := h.span(last, chunk)
		for i, y := range slices.Backward(labels) {
			if !math.IsNaN(y) {
				return last - int64(len(labels)-1-i), true
			}
		}
	}
	return 0, false
}

// summarize writes the history mean and the summary of a row's series to dst.
func (l *SimpleForecasts) summarize(dst []float64, w *Scratch, at StepAndOrigin, labels Labels) {
	w.history = slices.Grow(w.history[:0], int(l.history))[:l.history]
	h := &labelHistory{from: labels, labels: w.history, origin: at.Origin}
	newest, found := h.newestStep(l.long)
	if !found {
		for i := range dst {
			dst[i] = math.NaN()
		}
		return
	}
	summary := dst[1:]
	summary[IdleSteps] = float64(at.Origin - newest)
	dst[0] = meanOf(h.span(at.Origin, meanSpans*l.long))
	resumes := at.Origin-newest >= l.long
	if resumes { // forecast the first step after the newest label that has the row's place in the season
		season := max(1, l.season)
		at = StepAndOrigin{Step: newest + 1 + (at.Step-newest-1)%season, Origin: newest}
	}
	summary[Spread] = l.spread(h, at.Origin)
	rule := l.chooseBaseline(summary, h, at, h.at(newest))
	if resumes && (rule == ruleLastSeason || rule == ruleSeasonMoved) { // no model corrects this row, so one label is too few
		var same meanAccumulator
		for step := at.Step - l.season; step > at.Origin-l.long; step -= l.season {
			same.add(h.at(step))
		}
		if same.n > 0 {
			summary[Baseline] = same.value()
		}
	}
}

// spread returns the standard deviation of the labels from the means of their long spans. It goes back further than usual
// until it finds labels that differ, as in a series that is mostly 0. A series with one label is taken to vary by its size.
func (l *SimpleForecasts) spread(h *labelHistory, origin int64) float64 {
	var squares, freedom, size float64
	for k := int64(0); k*l.long < l.history && (k < meanSpans || squares == 0); k++ {
		labels := h.span(origin-k*l.long, l.long)
		var mean, n float64
		for _, y := range labels {
			if !math.IsNaN(y) {
				n++
				from := y - mean
				mean += from / n
				squares += from * (y - mean)
				size = math.Abs(y - l.offset)
			}
		}
		freedom += max(0, n-1)
	}
	if freedom == 0 {
		return size
	}
	return math.Sqrt(squares / freedom)
}

// chooseBaseline tests the rules on the long span that ends at the origin, and writes the best to summary. It returns that
// rule. newest is the newest label.
func (l *SimpleForecasts) chooseBaseline(summary []float64, h *labelHistory, at StepAndOrigin, newest float64) (best int) {
	lead, first := at.Step-at.Origin, at.Origin-l.long+1
	var moving meanAccumulator // of the long span that ends one lead before the tested step
	for _, y := range h.span(first-lead-1, l.long) {
		moving.add(y)
	}
	var misses [rules]meanAccumulator
	for step := first; step <= at.Origin; step++ {
		moving.add(h.at(step - lead))
		moving.remove(h.at(step - lead - l.long))
		y := h.at(step)
		if math.IsNaN(y) {
			continue
		}
		for rule, x := range l.ruleForecasts(h, step, lead, moving.value(), h.at(step-lead)) {
			misses[rule].add((y - x) * (y - x))
		}
	}

	forecasts, least := l.ruleForecasts(h, at.Step, lead, meanOf(h.span(at.Origin, l.long)), newest), math.Inf(1)
	for rule, m := range misses {
		if rule != ruleLongMean && (m.n < leastTests || math.IsNaN(forecasts[rule])) {
			continue
		}
		prior := priorTests * leastTests / max(m.n, leastTests) // a few tests can all be lucky, but many need no help
		square := (m.sum + prior*summary[Spread]*summary[Spread]) / (m.n + prior)
		if square < least || rule == ruleLongMean {
			best, least = rule, square
			summary[Baseline], summary[BaselineError] = forecasts[rule], math.Sqrt(square)
		}
	}
	return best
}

// ruleForecasts returns each rule's forecast of a step from the labels that are lead steps older, or NaN. mean and last
// describe the long span that ends there.
func (l *SimpleForecasts) ruleForecasts(h *labelHistory, step, lead int64, mean, last float64) [rules]float64 {
	out := [rules]float64{ruleLongMean: mean, ruleLast: last, ruleLastSeason: math.NaN(), ruleSeasonMoved: math.NaN()}
	if l.season == 0 {
		return out
	}
	back := seasonalLag(l.season, lead)
	for k := int64(0); k < seasons && math.IsNaN(out[ruleLastSeason]); k++ {
		out[ruleLastSeason] = h.at(step - back - k*l.season)
	}
	out[ruleSeasonMoved] = h.at(step-back) + h.at(step-lead) - h.at(step-lead-back)
	return out
}
