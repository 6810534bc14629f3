package backtest

import (
	"math"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
	"github.com/tidemill/tidemill/internal/quality/logodds"
	"github.com/tidemill/tidemill/trainer/judge/gate"
)

// Indexes of the predictors in a tally: the baselines come first, followed by the contenders.
const (
	constantAt = iota
	lastAt
	naiveAt // seasonal naive; used only for series
	contendersAt
)

// scoreboard sums the losses on the rows that all contenders have answered, overall and by period.
type scoreboard struct {
	r         *backtestRun
	players   []*contenderRun
	baselines *baselines
	period    tidemill.Delay
	all, open *lossSums
	number    int64 // sequence number of the current period
	periods   []MeanLosses
	losses    []float64   // losses on the current row, indexed by predictor
	answers   []rowLosses // answers to the current row, indexed by contender
	// series holds each contender's errors on each series, over all periods. It stays empty unless a contender has series.
	series []evalmetrics.SeriesErrorSums
	// metrics holds the sums of each contender's task metrics, over all periods. An entry is nil if the task has none.
	metrics []evalmetrics.TaskSums
	// distances holds each contender's sums for its near distances, followed by those for the horizon.
	distances [][]distanceSums
	// Without a constant (task.Objective) there are no labels to average or to repeat, and the baseline of one contender takes the place of both.
	// baselineName is its name, or "" for other tasks. baselineOf is the first job, or else the first file.
	baselineName string
	baselineOf   int
	binary       bool              // whether the label is binary
	output       *predictionWriter // nil without Config.Output
}

// A lossSums holds the sums over a range of rows.
type lossSums struct {
	first, last RowNumberAndTime
	rows        int64
	weight      float64
	ownBaseline float64                            // weighted sum of the losses of the baseline that a contender's task supplies; NaN if there is none
	losses      []float64                          // weighted sums of losses, indexed by predictor
	ungated     []float64                          // weighted sums of the losses without the gate, indexed by contender
	servedBy    [][3]int64                         // row counts, indexed by contender and then by byConstant, byAnchor or byNewest
	quantiles   []*evalmetrics.QuantileAccumulator // indexed by contender
	answers     []logodds.Histogram                // indexed by contender; empty unless the label is binary
	leads       [][]gate.Lead                      // for each contender, its loss differences from each predictor listed before it
}

func newScoreboard(r *backtestRun, players []*contenderRun, period tidemill.Delay) *scoreboard {
	n := len(players)
	s := &scoreboard{
		r: r, players: players, baselines: newBaselines(players[0].measured), period: period, all: newLossSums(n),
		losses: make([]float64, contendersAt+n), answers: make([]rowLosses, n), series: make([]evalmetrics.SeriesErrorSums, n),
		metrics: make([]evalmetrics.TaskSums, n), distances: make([][]distanceSums, n), binary: players[0].objective.IsBinary(),
	}
	for k, p := range players {
		if p.measure != nil {
			s.metrics[k] = p.measure.NewSums()
		}
	}
	if o := players[0].objective; !o.HasConstant() {
		s.baselineName = o.Baseline()
		s.baselineOf = max(0, slices.IndexFunc(players, func(p *contenderRun) bool { return p.learner != nil }))
	}
	return s
}

func newLossSums(contenders int) *lossSums {
	t := &lossSums{losses: make([]float64, contendersAt+contenders), ungated: make([]float64, contenders), servedBy: make([][3]int64, contenders)}
	t.answers = make([]logodds.Histogram, contenders)
	for k := range contenders {
		t.leads = append(t.leads, make([]gate.Lead, contendersAt+k))
		t.quantiles = append(t.quantiles, evalmetrics.NewQuantileAccumulator(evalmetrics.DefaultQuantileLevels()))
	}
	return t
}

// addChunk accumulates the losses of all compared jobs and model files on a chunk of rows. The baselines learn from the rows
// that the first of them could use.
func (s *scoreboard) addChunk(c *pastRowChunk) error {
	first, at := &s.players[0].out, make([]int, len(s.players))
	ofSeries := s.baselines.series
	if ofSeries != nil {
		if err := ofSeries.PrepareChunk(c.rows); err != nil {
			return err
		}
	}
	for i, rank := range first.ranks {
		label, weight, row := first.labels[i], first.weights[i], int(rank-c.first)
		var place seriesAndStep
		if ofSeries != nil {
			place.key, place.step = ofSeries.KeyAndStep(row, c.times[row])
		}
		s.losses[constantAt], s.losses[lastAt], s.losses[naiveAt] = s.baselines.losses(label, c.known[row], place)
		if !s.r.delay.Forever || rank < s.r.backlog {
			s.baselines.queueLabelUntilArrival(rank, label, weight, place)
		}
		common := rank >= s.r.from
		for k, p := range s.players {
			out := &p.out
			for at[k] < len(out.ranks) && out.ranks[at[k]] < rank {
				at[k]++
			}
			if common = common && at[k] < len(out.ranks) && out.ranks[at[k]] == rank; !common {
				break
			}
			if !labelsEquivalent(&s.players[0].spec.Label, label, &p.spec.Label, out.labels[at[k]]) {
				return tidemill.Invalid("%s and %s predict different labels: they differ in row %d", "backtest them separately", s.players[0].name, p.name, rank+1)
			}
			s.answers[k] = out.scored[at[k]-len(out.ranks)+len(out.scored)]
			s.losses[contendersAt+k] = s.answers[k].served
		}
		if !common {
			continue
		}
		if s.baselineName != "" {
			s.losses[constantAt] = s.answers[s.baselineOf].baselineLoss
			s.losses[lastAt] = s.losses[constantAt]
		}
		for k, a := range s.answers {
			if a.observation != nil {
				s.metrics[k].Add(a.observation)
			}
		}
		actual := s.players[0].spec.Label.Offset + float64(label)
		s.addNearAnswers(actual, float64(weight))
		if err := s.addRow(rank, c.times[row], actual, float64(weight)); err != nil {
			return err
		}
		if s.output != nil {
			s.output.add(row, s.answers)
		}
		if ofSeries != nil && ofSeries.Drawn >= 0 {
			drawn := &s.answers[ofSeries.Drawn]
			ofSeries.AddToTrack(c.rows, row, actual, drawn.forecast, drawn.quantiles)
			errors := evalmetrics.SeriesRow{Label: actual, Weight: float64(weight), BaselineError: s.losses[constantAt]}
			if miss := drawn.baseline - actual; !math.IsNaN(miss) {
				errors.BaselineError = miss * miss
			}
			for k, a := range s.answers {
				errors.Error = (a.forecast - actual) * (a.forecast - actual)
				ofSeries.AddError(&s.series[k], c.rows, row, errors)
			}
		}
	}
	return s.output.flush(c.rows)
}

// labelsEquivalent reports whether the labels of two jobs mean the same.
func labelsEquivalent(a *tidemill.LabelSpec, x float32, b *tidemill.LabelSpec, y float32) bool {
	if a.Type == tidemill.Multiclass {
		return a.Classes[int(x)] == b.Classes[int(y)]
	}
	return math.Abs(a.Offset+float64(x)-b.Offset-float64(y)) <= 1e-6*(math.Abs(float64(x))+math.Abs(float64(y)))
}

// monday is the time of a Monday at midnight UTC, from which periods are counted.
const monday = 4 * 24 * 3600 * 1000

// addRow adds one row, whose losses are in s.losses and s.answers, to the overall tally and to that of its period.
func (s *scoreboard) addRow(rank, time int64, label, weight float64) error {
	var number int64
	if s.period.Rows > 0 {
		number = (rank - s.r.from) / s.period.Rows
	} else {
		number = int64(math.Floor(float64(time-monday) / float64(s.period.Time.Milliseconds())))
	}
	if s.open == nil || number != s.number {
		s.closePeriod()
		if len(s.periods) == mostPeriods {
			return tidemill.Invalid("a period of %s makes more than %d periods", "give a longer --period", s.period, mostPeriods)
		}
		s.open, s.number = newLossSums(len(s.players)), number
	}
	place, ownBaseline := s.r.rowNumberAndTime(rank, time), math.NaN()
	if b, job := s.baselines.series, s.players[0].measured; b != nil && b.Drawn >= 0 {
		ownBaseline = reportedLoss(job, []float32{float32(s.answers[b.Drawn].baseline - job.Label.Offset)}, float32(label-job.Label.Offset))
	}
	for _, t := range []*lossSums{s.all, s.open} {
		if t.rows == 0 {
			t.first = place
		}
		t.last, t.rows, t.weight = place, t.rows+1, t.weight+weight
		t.ownBaseline += weight * ownBaseline
		for k, loss := range s.losses {
			t.losses[k] += weight * loss
		}
		for k, a := range s.answers {
			t.ungated[k] += weight * a.ungated
			t.servedBy[k][a.by]++
			if s.binary {
				t.answers[k].Add(logodds.FromProbability(a.forecast), label >= 0.5, weight)
				t.answers[k].Limit(histogramBins)
			}
			if a.quantiles != nil {
				t.quantiles[k].Add(label, weight, a.quantiles)
			}
			for other := range t.leads[k] {
				t.leads[k][other].Add(weight * (a.served - s.losses[other]))
			}
		}
	}
	return nil
}

// closePeriod ends the open period, if there is one.
func (s *scoreboard) closePeriod() {
	if s.open != nil && s.open.weight > 0 {
		s.periods = append(s.periods, s.meanLosses(s.open))
	}
	s.open = nil
}

// meanLosses returns the means of a tally.
func (s *scoreboard) meanLosses(t *lossSums) MeanLosses {
	mean := func(k int) float64 { return t.losses[k] / t.weight }
	out := MeanLosses{First: t.first, Last: t.last, Rows: t.rows, Constant: mean(constantAt), LastLabel: mean(lastAt)}
	names := []string{constantAt: AgainstConstant, lastAt: AgainstLastLabel, naiveAt: AgainstSeasonalNaive}
	if s.baselines.series.HasSeasonalForecast() {
		naive := mean(naiveAt)
		out.SeasonalNaive = &naive
	}
	if own := t.ownBaseline / t.weight; !math.IsNaN(own) {
		out.Baseline = &own
	}
	if s.baselineName != "" {
		out.Baseline, out.onlyOwnBaseline, names[constantAt] = new(out.Constant), true, s.baselineName
	}
	for k, p := range s.players {
		l := Loss{
			Name: p.name, Loss: mean(contendersAt + k), Ungated: t.ungated[k] / t.weight, Quantiles: t.quantiles[k].Result(),
			ConstantShare: float64(t.servedBy[k][byConstant]) / float64(t.rows), EarlierShare: float64(t.servedBy[k][byAnchor]) / float64(t.rows),
			AlertMetrics: s.alertMetrics(&t.answers[k]),
		}
		for other, name := range names {
			d := LossDifference{Against: name, Mean: l.Loss - mean(other)}
			if margin, ok := t.leads[k][other].Margin(); ok {
				d.Interval = []float64{d.Mean - margin/t.weight, d.Mean + margin/t.weight}
			}
			l.Differences = append(l.Differences, d)
		}
		naive := l.Differences[naiveAt]
		l.Differences = slices.Delete(l.Differences, naiveAt, naiveAt+1)
		if out.SeasonalNaive != nil {
			l.Differences = append(l.Differences, naive)
		}
		if out.onlyOwnBaseline {
			l.Differences = slices.Delete(l.Differences, lastAt, lastAt+1)
		}
		out.Contenders, names = append(out.Contenders, l), append(names, p.name)
	}
	return out
}
