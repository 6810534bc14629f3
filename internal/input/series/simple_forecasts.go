package series

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// # A blend is the base
//
// For a row at step t, the origin o is the newest step that is at least one delay older. For each period P, a is the smallest multiple of P
// that is at least t − o, and s(u) is the mean of the labels at u − a, u − a − P, u − a − 2P and u − a − 3P.
//
//	column                 value
//	last                   the newest label in the long span that ends at o
//	short_mean, long_mean  the mean label in that span
//	history_mean           the mean label in the last four long spans
//	P_mean                 s(t)
//	P_mean_moved           s(t) + y(o) − s(o)
//	P_mean_lifted          s(t) + the mean of y(u) − s(u) over the short span
//	P_moved                y(t − a) + y(o) − y(o − a)
//
// The short and the long span are a day and a week for steps under a day, but at most 48 and 336 steps. They are 7 and 28 days, 4 and 52
// weeks, 3 and 12 months, and 2 and 8 longer steps.
//
// A forecast's weight (forecast_blend.go) grows steeply with its recent lead over long_mean, in all series. A useless period thus gets
// little weight, and periods need no search.
//
// auto learns the label minus the base. That carries trends and shifts of level, which buckets and trees cannot extend. The errors below
// are divided by those of the better of statsforecast and LightGBM, as the geometric mean over the six series that the design was chosen
// on.
//
//	rejected                                                                          squared error, where this design has 0.87
//	seasonal lags and means as ordinary inputs                                        1.76
//	all simple forecasts as ordinary inputs                                           1.32
//	a blend of plain lags and means                                                   1.69
//	weights for each series or each rule of the baseline, or a multiplicative season  no gain

// Indexes of the simple forecasts that do not depend on a period. Those of each period follow.
const (
	last = iota
	shortMean
	// LongMean is the forecast against which the others are measured. A row that lacks it is not trained on.
	LongMean
	plainForecasts
)

// Offsets of a period's simple forecasts.
const (
	seasonMean  = iota // the mean of the labels at the same place in the last seasons
	meanMoved          // that mean, plus its error at the origin
	meanLifted         // that mean, plus its mean error over the short span
	seasonMoved        // the label of the last season, plus its error at the origin
	perPeriod
)

const (
	seasons = 4 // number of earlier seasons that a forecast averages
	// MaxPeriods is the largest number of periods of a job.
	MaxPeriods = 3
	// MaxForecasts is the largest number of simple forecasts.
	MaxForecasts = plainForecasts + MaxPeriods*perPeriod + 1
	// The spans of very small steps are cut to these numbers of steps, which bounds the work per row.
	mostShort, mostLong = 48, 336
)

// SimpleForecasts describes the simple forecasts of a job. It is immutable.
type SimpleForecasts struct {
	step        tidemill.Span
	grid        Grid
	periods     []int64 // in steps
	short, long int64   // lengths of the spans that end at a row's origin, in steps
	delay       int64
	zone        *zone.Converter
	names       []string
	forecasts   int   // number of simple forecasts
	nearest     int64 // the largest distance of a row with near columns (near_steps.go); 0 if there are none

	// The following fields are 0 unless rows get a summary of their series (series_summary.go).
	history int64   // number of steps up to the origin that a summary reads
	season  int64   // the SeasonalNaivePeriod
	offset  float64 // the job's label.offset
}

// SimpleForecastsOf returns the layout of a job's series, or nil if it has none or their settings are invalid.
func SimpleForecastsOf(s *tidemill.Spec) *SimpleForecasts {
	step := s.Series.Step
	if SpanMillis(step) <= 0 {
		return nil
	}
	l := &SimpleForecasts{step: step, delay: (s.Label.Delay.Time + s.Time.MaxOutOfOrder).Milliseconds()}
	l.grid = GridOf(&s.Series)
	l.zone, _ = zone.New(s.Time.Zone) // submit has checked the zone
	l.short, l.long = shortAndLongWindowSteps(step)
	names := []string{last: "last", shortMean: "short_mean", LongMean: "long_mean"}
	for _, period := range s.Series.Periods {
		n, ok := StepsPerPeriod(period, step)
		if !ok {
			return nil
		}
		l.periods = append(l.periods, n)
		text := strings.ReplaceAll(period.String(), " ", "_")
		names = append(names, text+"_mean", text+"_mean_moved", text+"_mean_lifted", text+"_moved")
	}
	l.forecasts = len(names)
	if !s.Former.OneSeriesScale {
		names = append(append(names, "history_mean"), summaryNames[:]...)
		l.forecasts++
		l.season, l.offset = l.SeasonalNaivePeriod(), s.Label.Offset
		l.history = l.historySteps()
	}
	if !s.Former.NoNearSteps && l.delay > 0 {
		names = l.addNearColumns(names)
	}
	for _, name := range names {
		l.names = append(l.names, s.Label.Column+"."+name)
	}
	return l
}

// StepsPerPeriod returns the number of steps in a period, and whether that is a whole number above 1.
func StepsPerPeriod(period, step tidemill.Span) (int64, bool) {
	if (period.Months == 0) != (step.Months == 0) || SpanMillis(step) <= 0 {
		return 0, false
	}
	n := SpanMillis(period) / SpanMillis(step)
	return n, n > 1 && SpanMillis(period)%SpanMillis(step) == 0
}

// DefaultPeriods returns the default periods for a step.
func DefaultPeriods(step tidemill.Span) []tidemill.Span {
	all := []tidemill.Span{{Time: 7 * day}, {Time: 364 * day}, {Months: 12}}
	if step.Months == 0 && step.Time < day {
		all = []tidemill.Span{{Time: day}, {Time: 7 * day}}
	}
	return slices.DeleteFunc(all, func(period tidemill.Span) bool {
		_, ok := StepsPerPeriod(period, step)
		return !ok
	})
}

// shortAndLongWindowSteps returns the lengths of the short and the long span for a step.
func shortAndLongWindowSteps(step tidemill.Span) (short, long int64) {
	switch ms := SpanMillis(step); {
	case ms < DayMillis:
		return min(DayMillis/ms, mostShort), min(7*DayMillis/ms, mostLong)
	case ms < 7*DayMillis:
		return 7, 28
	case ms < 28*DayMillis:
		return 4, 52
	case ms < 56*DayMillis:
		return 3, 12
	}
	return 2, 8
}

// ColumnNames returns the names of the columns that hold the simple forecasts, then the summary, and then the near columns. It returns
// nil if l is nil.
func (l *SimpleForecasts) ColumnNames() []string {
	if l == nil {
		return nil
	}
	return l.names
}

// StepMillis returns the length of a step.
func (l *SimpleForecasts) StepMillis() int64 { return SpanMillis(l.step) }

// LongWindowSteps returns the number of steps in the long span.
func (l *SimpleForecasts) LongWindowSteps() int64 { return l.long }

// MaxLookback returns how far a row looks back at most.
func (l *SimpleForecasts) MaxLookback() time.Duration {
	lead := l.mostLead()
	steps := lead + max(l.long, l.history)
	for _, period := range l.periods {
		steps = max(steps, lead+l.short+seasonalLag(period, lead)+(seasons-1)*period)
	}
	return time.Duration(steps*l.StepMillis()/DayMillis+1) * day
}

// mostLead returns a bound on the number of steps from a row's origin to its own step.
func (l *SimpleForecasts) mostLead() int64 { return l.delay/l.StepMillis() + 2 }

// seasonalLag returns the smallest multiple of a period that is at least lead.
func seasonalLag(period, lead int64) int64 { return (lead + period - 1) / period * period }

// SeasonalNaivePeriod returns the period of the seasonal naive forecast, in steps: a week if that is a period, and otherwise the
// first. It returns 0 without periods.
func (l *SimpleForecasts) SeasonalNaivePeriod() int64 {
	week, _ := StepsPerPeriod(tidemill.Span{Time: 7 * day}, l.step)
	switch {
	case slices.Contains(l.periods, week):
		return week
	case len(l.periods) > 0:
		return l.periods[0]
	}
	return 0
}

// ForEachInputStepRange calls f with each range of steps, from first to last, that Forecast and ForecastNear read for a row.
func (l *SimpleForecasts) ForEachInputStepRange(at StepAndOrigin, f func(first, last int64)) {
	f(at.Origin-max(l.long, l.history)+1, at.Origin)
	for _, period := range l.periods {
		for k := range int64(seasons) {
			back := seasonalLag(period, at.Step-at.Origin) + k*period
			f(at.Origin-back-l.short+1, at.Origin-back)
			f(at.Step-back, at.Step-back)
		}
	}
	if l.nearest > 0 {
		l.forEachNearStepRange(at.Step, f)
	}
}

// Labels gives access to the labels of one series.
type Labels interface {
	// Read fills dst with the labels of consecutive steps that begin at first. A missing label is NaN.
	Read(dst []float64, first int64)
}

// Scratch is the working memory of Forecast.
type Scratch struct {
	recent [mostLong]float64
	// Each season has the labels of the short span, shifted back by whole periods, and then the label of the row's own
	// step, shifted likewise.
	past    [seasons][mostShort + 1]float64
	history []float64
}

// Forecast writes the simple forecasts and the summary of a row to dst, in the order of ColumnNames. A forecast that lacks a label is NaN.
func (l *SimpleForecasts) Forecast(dst []float64, w *Scratch, at StepAndOrigin, labels Labels) {
	long := w.recent[:l.long]
	labels.Read(long, at.Origin-l.long+1)
	short := long[l.long-l.short:]
	dst[last], dst[shortMean], dst[LongMean] = lastNonNaN(long), meanOf(short), meanOf(long)
	origin, own := l.short-1, l.short
	for p, period := range l.periods {
		for k := range w.past {
			back := seasonalLag(period, at.Step-at.Origin) + int64(k)*period
			labels.Read(w.past[k][:own], at.Origin-back-l.short+1)
			labels.Read(w.past[k][own:own+1], at.Step-back)
		}
		var lift meanAccumulator
		for i, y := range short {
			lift.add(y - w.seasonMean(int64(i)))
		}
		out := dst[plainForecasts+p*perPeriod:]
		out[seasonMean] = w.seasonMean(own)
		out[meanMoved] = out[seasonMean] + short[origin] - w.seasonMean(origin)
		out[meanLifted] = out[seasonMean] + lift.value()
		out[seasonMoved] = w.past[0][own] + short[origin] - w.past[0][origin]
	}
	if l.HasSummary() {
		l.summarize(dst[l.forecasts-1:l.forecasts+SummaryLen], w, at, labels)
	}
}

// seasonMean returns the mean of position i over the seasons.
func (w *Scratch) seasonMean(i int64) float64 {
	var m meanAccumulator
	for k := range w.past {
		m.add(w.past[k][i])
	}
	return m.value()
}

// meanAccumulator averages the numbers that are not NaN. The mean of none is NaN.
type meanAccumulator struct{ sum, n float64 }

func (m *meanAccumulator) add(x float64) {
	if !math.IsNaN(x) {
		m.sum += x
		m.n++
	}
}

// remove takes back an earlier call of add.
func (m *meanAccumulator) remove(x float64) {
	if !math.IsNaN(x) {
		m.sum -= x
		m.n--
	}
	if m.n == 0 {
		m.sum = 0
	}
}

func (m *meanAccumulator) value() float64 { return m.sum / m.n }

func meanOf(values []float64) float64 {
	var m meanAccumulator
	for _, x := range values {
		m.add(x)
	}
	return m.value()
}

// lastNonNaN returns the last value that is not NaN, or NaN.
func lastNonNaN(values []float64) float64 {
	for _, x := range slices.Backward(values) {
		if !math.IsNaN(x) {
			return x
		}
	}
	return math.NaN()
}
