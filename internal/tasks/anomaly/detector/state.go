package detector

import (
	"math"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// firstRows is the number of a job's first rows whose scores mean nothing, and are left out of the statistics of scores.
const firstRows = 128

// decayClock measures the time by which counts decay. It advances with the event time or with the number of rows, depending on
// anomalies.memory. Its tick never goes back, even if the event time does.
type decayClock struct {
	decayTick      int64   // the time in ticks; counts halve in engine.TicksPerHalving ticks
	fractionOfTick float64 // the part of a tick that has passed since decayTick; below 1
	// latestEventMillis is the event time to which the clock has advanced, in Unix milliseconds. It is engine.NoTime until a row has an
	// event time.
	latestEventMillis int64
	// elapsedEventMillis is the event time that has passed since the first row.
	elapsedEventMillis int64
}

// advance returns the clock after a batch of rows whose median event time is event, and the number of half-lives that have passed.
func (c decayClock) advance(memory tidemill.HalfLife, rows int, event int64) (next decayClock, halvings float64) {
	var passed int64
	switch {
	case event == engine.NoTime:
	case c.latestEventMillis == engine.NoTime:
		c.latestEventMillis = event
	case event > c.latestEventMillis:
		passed, c.latestEventMillis = event-c.latestEventMillis, event
	case c.latestEventMillis-event > max(memory.Time, 24*time.Hour).Milliseconds():
		// The event time has jumped far back: either earlier timestamps were wrong, or old events are being replayed.
		c.latestEventMillis = event
	}
	c.elapsedEventMillis = min(c.elapsedEventMillis+passed, maxTime)

	switch n := float64(rows); {
	case memory.Rows > 0:
		halvings = n / float64(memory.Rows)
	case event == engine.NoTime:
		halvings = n / task.UntimedHalfLife
	default:
		halvings = min(float64(passed)/float64(memory.Time.Milliseconds()), n/task.MinHalfLife)
	}
	whole, rest := math.Modf(c.fractionOfTick + float64(halvings*engine.TicksPerHalving))
	c.decayTick, c.fractionOfTick = c.decayTick+int64(whole), rest
	return c, halvings
}

// maxTime bounds event times, so that their differences cannot overflow.
const maxTime = 1 << 60

// state is everything that a job has learned besides its tables: the clock, the totals that turn the tables' counts into
// probabilities, and the distribution of scores. The sizes of its lists follow from the Model, so an encoded state can be decoded only
// with a Model of the same layout. It implements engine.Learned.
type state struct {
	model *Model
	decayClock
	rowsSeen int64 // number of all rows so far; this count does not decay

	// These counts of rows are decayed to the clock's current tick.
	decayedRowCount          float64
	newValueCountByHistogram []float64 // for each histogram, the number of rows that fell into a bin that was empty until then
	quantizedValueCounts     []float64 // a histogram of each number's quantized values; [numbers × feature.Steps]

	// These running sums give the mean and the variance with which raw scores are standardized. A feature's raw score measures how rare its
	// value is in combination with other values, and how far a number lies from the median.
	rowWeightSum, rawScoreSumOfSquares float64
	rawScoreSumByFeature               []float64

	scoreDistribution

	// These fields are used only from format 2 on.
	firstRowsHash   uint64 // hash of the first openingRows rows
	pendingStats    pendingStats
	numericFeatures []numericFeatureStats
	bursts          burstState
	timeSeries      []timeSeriesStats // recent statistics of each number, if the job treats its numbers as time series
}

func newState(m *Model) *state {
	s := &state{
		model: m, decayClock: decayClock{latestEventMillis: engine.NoTime},
		newValueCountByHistogram: make([]float64, len(m.histograms)),
		quantizedValueCounts:     make([]float64, m.numericFeatureCount*feature.Steps),
		rawScoreSumByFeature:     make([]float64, len(m.features)),
	}
	if m.learnsRowByRow {
		s.pendingStats.rawScoreSumByFeature, s.numericFeatures = make([]float64, len(m.features)), make([]numericFeatureStats, m.numericFeatureCount)
	}
	if m.usesPeakRateRules {
		s.bursts.newSubstreamPeaksByColumn = make([]newSubstreamPeakRates, len(m.scoreIndexBySubstream))
	} else {
		s.bursts.rateStatsByColumn = make([]columnRateStats, len(m.scoreIndexBySubstream))
	}
	if m.findsShortBursts {
		s.bursts.newSubstreamShortPeaksByColumn = make([]newSubstreamPeakRates, len(m.scoreIndexBySubstream))
	}
	if m.treatsNumbersAsTimeSeries {
		s.timeSeries = make([]timeSeriesStats, m.numericFeatureCount)
	}
	return s
}

// Merge implements engine.Learned.
func (s *state) Merge(data []byte) error {
	if s.model.learnsRowByRow { // such a job sends its whole new state, not a difference
		next := newState(s.model)
		err := next.decode(data)
		if err == nil {
			*s = *next
		}
		return err
	}
	d, err := decodeStateUpdate(s.model, data)
	if err != nil || len(d.scoreBinByRow) == 0 {
		return err
	}
	rows := len(d.scoreBinByRow)
	next, halvings := s.advance(s.model.spec.Anomalies.Memory, rows, d.medianEventMillis)
	s.setClock(next)
	s.rowsSeen += int64(rows)
	s.decayedRowCount += float64(rows)
	for p, n := range d.newValueCountByHistogram {
		s.newValueCountByHistogram[p] += float64(n)
	}
	s.countSteps(d.quantizedNumericFeatures)
	if s.rowsSeen <= firstRows {
		return nil
	}

	// In a new job, the statistics of scores decay faster than anomalies.memory says, because the first scores were based on few rows.
	factor := kernel.Exp(-math.Ln2 * max(halvings, 2*float64(rows)/float64(s.rowsSeen)))
	if s.rowWeightSum > 0 { // skip the first scores: they are not yet standardized, so they are not comparable with later ones
		s.decayAndAddScores(d.scoreBinByRow, factor, s.rowsSeen)
	}
	s.addMoments(factor, float64(rows), d.rawScoreSumOfSquares, d.rawScoreSumByFeature)
	return nil
}

// setClock advances the clock to next, and decays the counts accordingly. It returns the factor by which they were multiplied.
func (s *state) setClock(next decayClock) (factor float64) {
	factor = engine.DecayFactor(next.decayTick - s.decayTick)
	if factor < 1 {
		s.decayedRowCount *= factor
		scaleCounts(s.newValueCountByHistogram, factor)
		scaleCounts(s.quantizedValueCounts, factor)
	}
	s.decayClock = next
	return factor
}

// countSteps counts the quantized numbers of some rows in quantizedValueCounts. steps has the layout [rows × numbers].
func (s *state) countSteps(steps []byte) {
	for i, step := range steps {
		if step != missingStep {
			s.quantizedValueCounts[i%s.model.numericFeatureCount*feature.Steps+int(step)]++
		}
	}
}

// addMoments decays the running sums of raw scores by factor, and then adds the sums of some new rows. weight is the total weight of the
// new rows. squares is the sum of their squared raw scores. rawScoreSums holds the sum of their raw scores for each feature.
func (s *state) addMoments(factor, weight, squares float64, rawScoreSums []float64) {
	s.rowWeightSum = float64(s.rowWeightSum*factor) + weight
	s.rawScoreSumOfSquares = float64(s.rawScoreSumOfSquares*factor) + squares
	for j, sum := range rawScoreSums {
		s.rawScoreSumByFeature[j] = float64(s.rawScoreSumByFeature[j]*factor) + sum
	}
}

// scaleCounts multiplies counts by a factor. It drops those that become tiny, because arithmetic on denormal numbers is slow.
func scaleCounts(counts []float64, factor float64) {
	for i, n := range counts {
		counts[i] = n * factor
		if counts[i] < 1e-30 {
			counts[i] = 0
		}
	}
}
