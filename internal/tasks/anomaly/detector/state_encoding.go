package detector

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// This file encodes the learned state and its updates.
//
// # Formats
//
// A job with anomalies stores counts in tables, and its other learned state in place of the transform state. All values are little-endian.
// The job determines the numbers of features (D), histograms (P) and numeric features (K).
//
// New jobs have format 4. A spec of an earlier release names its format in former.anomaly_state, and the job keeps that format's rules:
//
//	format  differs from the next format
//	3       Short bursts among busy keys are missed, and an outage is one incident for each key. A value that is unusual for a key scores
//	        high only in a session's first row
//	2       Most rows of a burst are alerts. Incidents have no id, messages or lines. Metrics have no rule of their own
//	1       A whole batch is scored before it is counted. There are no bursts, ranges or incidents, and pipes score with a stored version
//
// # Table rows
//
// A row of cells, views, keys or key_cells has these f32 values. A gradient has the same layout. From format 2 on it is the new row, and
// there are the tables ranges and rates.
//
//	value          meaning
//	0, 1           the row's time in ticks: the bits above the lowest 24, and those 24. Counts halve in 64 ticks
//	2              the rounding error of the count
//	3              the count as of that time. In a reply, −1 means that the table has no room for the id
//	4 to 3 + P     only in keys: for each histogram, the key's rows whose bin was new for it
//	4 to 6         only in key_cells of format 4, with an event time: the odds against the bin for the key at its last row, and that
//	               row's time in milliseconds, as two values like the ticks
//	4 to 3 + 34·K  only in ranges: for each number, the count of its values up to 256, a sample of 32 in ascending order, and the signed
//	               log distance of the last value. Numbers are in units of their steps' scale
//	4 to 19        only in rates of format 2: the event time of the last row in milliseconds, as two values like the ticks. Then for each
//	               of two time scales: recent rows, the recent gap, the day's peak, the usual peak, and the rows, seconds and bins of the
//	               current busy period
//	4 to 28        only in rates of format 3: recent rows, the half day's peak, the mean peak, the half days, and the incident's usual
//	               rows. Then the ten integers below
//	4 to 34        only in rates of format 4: for the count of 30 seconds, the recent rows, the half day's peak, the mean peak and the
//	               passed peak; the recent rows that joined a shared value's incident, and those with a finer substream above its usual
//	               peak. Then the values of format 3
//
// Each of the ten integers takes two values, like the ticks. They are the time of the last row; the half day's start; the busy period's
// start and rows; and the incident's id, start, end, rows, rows at its last alert, and quiet rows.
//
// # State
//
//	field                                type            meaning
//	format                               u8              1 to 4
//	tick, event, span, seen, last        i64 each        the clock; the event time reached and the event time passed, in milliseconds;
//	                                                     the number of rows; the highest bin whose tail is measured
//	rest, total, weight, squares, slope  f64 each        the fraction of a tick; N; the weight of the moments and their sum of squares;
//	                                                     the scale of the extrapolated tail
//	new values                           P f64           rows whose bin was new
//	by step                              128·K f64       rows at each step of each number
//	raw scores                           D f64           sum of each feature's raw score
//	block, above                         1,024 f64 each  scores in each bin since the last block ended; scores of the ended blocks in
//	                                                     each bin or a higher one
//
// Format 2 continues as follows. S is the number of substreams of bursts: all rows, the key and each category; 0 without an event time. The
// open block has the rows since the last multiple of 64.
//
//   - open raw scores (D f64): the open block's part of raw scores
//   - log distances (64·K f64): rows in each bin of log distance
//   - busy periods (128·S f64): for each substream and time scale, the busy periods that have reached each bin
//   - opening (u64): hash of the first 16 rows
//   - times (2 i64): the last two event times
//   - open weight, open squares, timed rows (f64 each): the open block's part of the moments; rows with a time
//   - numbers (23·K f64): largest normal distance, tail scale, rows with a constant sample, deviations from one, listed values, unlisted
//     rows, the mean log deviation, and 16 values
//   - sources (7·S f64): new values; for each time scale the largest normal log ratio, rows outside bursts, and the sum of their 1/r
//   - open steps (K u8 for each row of the open block): 255 if the number is missing or was not counted
//
// Format 3 is format 2 without busy periods, and with these fields in place of sources. Its substreams are all rows, and the key or else
// each category, also without an event time.
//
//	field            type                                 meaning
//	first half days  2·S f64                              their number, and the sum of their peaks
//	metrics          5·K f64, only in a job with metrics  rows, variance, mean, highest and lowest value
//
// Format 4 is format 3 with first half days twice, the second time for the count of 30 seconds. In a job with a key and an event time, the
// categories follow the key as substreams.
//
// # Update
//
// From format 2 on, a push carries the whole new state. With format 1, it carries the update by one batch of n rows.
//
//	field                type       meaning
//	event                i64        the median event time
//	squares, raw scores  1 + D f64  the batch's part of these sums
//	new values           P u32      the same
//	bins                 n u16      the bin of each score
//	steps                n·K u8     the step of each number; 255 if it is missing

// missingStep is the quantized value of a missing number.
const missingStep = 255

// stateUpdate holds the sums that one batch adds to the state. Only jobs of format 1 use it; others send the whole new
// state.
type stateUpdate struct {
	medianEventMillis        int64     // the median event time of the rows, or engine.NoTime
	rawScoreSumOfSquares     float64   // sum of the squares of each row's total raw score, before standardization
	rawScoreSumByFeature     []float64 // for each feature, the sum of its raw scores over the rows
	newValueCountByHistogram []uint32  // for each histogram, the number of rows that fell into a bin that was empty until then
	scoreBinByRow            []uint16  // the histogram bin of each row's score
	quantizedNumericFeatures []byte    // the quantized value of each number of each row, [rows × numbers]
}

var order = binary.LittleEndian

func appendFloats(dst []byte, values ...float64) []byte {
	dst = slices.Grow(dst, 8*len(values))
	for _, x := range values {
		dst = order.AppendUint64(dst, math.Float64bits(x))
	}
	return dst
}

// readFloats fills dst from the front of data, which must be long enough, and returns the rest. It returns nil if a value
// is negative or not finite.
func readFloats(dst []float64, data []byte) []byte {
	if data == nil {
		return nil
	}
	for i := range dst {
		dst[i] = math.Float64frombits(order.Uint64(data[8*i:]))
		if !(dst[i] >= 0 && dst[i] < 1e100) {
			return nil
		}
	}
	return data[8*len(dst):]
}

func isValidTime(ms int64) bool { return ms == engine.NoTime || -maxTime <= ms && ms <= maxTime }

func corruptError(what string) error {
	return fmt.Errorf("anomalies: %s: %w", what, tidemill.ErrCorrupt)
}

func (d *stateUpdate) appendEncoded(dst []byte) []byte {
	dst = order.AppendUint64(dst, uint64(d.medianEventMillis))
	dst = appendFloats(appendFloats(dst, d.rawScoreSumOfSquares), d.rawScoreSumByFeature...)
	for _, n := range d.newValueCountByHistogram {
		dst = order.AppendUint32(dst, n)
	}
	for _, bin := range d.scoreBinByRow {
		dst = order.AppendUint16(dst, bin)
	}
	return append(dst, d.quantizedNumericFeatures...)
}

// decodeStateUpdate reads the output of stateUpdate.appendEncoded. The result refers to data.
func decodeStateUpdate(m *Model, data []byte) (*stateUpdate, error) {
	head, perRow := 16+8*len(m.features)+4*len(m.histograms), 2+m.numericFeatureCount
	if len(data) < head || (len(data)-head)%perRow != 0 {
		return nil, corruptError(fmt.Sprintf("an update has %d bytes", len(data)))
	}
	d := &stateUpdate{
		medianEventMillis: int64(order.Uint64(data)), newValueCountByHistogram: make([]uint32, len(m.histograms)),
		scoreBinByRow: make([]uint16, (len(data)-head)/perRow),
	}
	sums := make([]float64, 1+len(m.features))
	data = readFloats(sums, data[8:])
	if data == nil || !isValidTime(d.medianEventMillis) {
		return nil, corruptError("an update has an invalid sum or time")
	}
	d.rawScoreSumOfSquares, d.rawScoreSumByFeature = sums[0], sums[1:]
	for p := range d.newValueCountByHistogram {
		d.newValueCountByHistogram[p], data = order.Uint32(data), data[4:]
	}
	for i := range d.scoreBinByRow {
		d.scoreBinByRow[i], data = order.Uint16(data), data[2:]
	}
	d.quantizedNumericFeatures = data
	if slices.ContainsFunc(d.scoreBinByRow, func(bin uint16) bool { return bin >= bins }) || slices.ContainsFunc(d.quantizedNumericFeatures, isInvalidStep) {
		return nil, corruptError("an update has an invalid score or step")
	}
	return d, nil
}

// AppendBinary implements engine.Learned.
func (s *state) AppendBinary(dst []byte) ([]byte, error) {
	dst = append(slices.Grow(dst, s.encodedSize()), s.format())
	for _, n := range []int64{s.decayTick, s.latestEventMillis, s.elapsedEventMillis, s.rowsSeen, int64(s.lastBinBeforeExtrapolation)} {
		dst = order.AppendUint64(dst, uint64(n))
	}
	dst = appendFloats(dst, s.fractionOfTick, s.decayedRowCount, s.rowWeightSum, s.rawScoreSumOfSquares, s.exponentialTailScale)
	for _, list := range s.floatSlices() {
		dst = appendFloats(dst, list...)
	}
	if !s.model.learnsRowByRow {
		return dst, nil
	}
	dst = order.AppendUint64(dst, s.firstRowsHash)
	dst = order.AppendUint64(order.AppendUint64(dst, uint64(s.bursts.lastTwoEventMillis[0])), uint64(s.bursts.lastTwoEventMillis[1]))
	s.eachSequenceValue(func(x *float64, _ bool) { dst = order.AppendUint64(dst, math.Float64bits(*x)) })
	return append(dst, s.pendingStats.quantizedNumericFeatures...), nil
}

// format returns the first byte of the encoded state.
func (s *state) format() byte { return byte(task.AnomalyFormat(s.model.spec)) }

// eachSequenceValue calls f for each float of the state that format 1 lacks. The calls come in the stored order, so
// the encoder and the decoder both use this method. signed is true if the value may be negative.
func (s *state) eachSequenceValue(f func(x *float64, signed bool)) {
	for _, x := range [...]*float64{&s.pendingStats.rowWeightSum, &s.pendingStats.rawScoreSumOfSquares, &s.bursts.rowsWithEventTime} {
		f(x, false)
	}
	for k := range s.numericFeatures {
		n := &s.numericFeatures[k]
		for _, x := range [...]*float64{
			&n.maxNormalOutlierDistance, &n.outlierDistanceTailScale, &n.comparisonsWithConstantSample, &n.deviationsFromConstantSample,
			&n.distinctValueCount, &n.rowsWithUnseenValue,
		} {
			f(x, false)
		}
		f(&n.meanLogDeviation, true)
		for i := range n.recentDistinctValues {
			f(&n.recentDistinctValues[i], true)
		}
	}
	for _, peaks := range [...][]newSubstreamPeakRates{s.bursts.newSubstreamPeaksByColumn, s.bursts.newSubstreamShortPeaksByColumn} {
		for c := range peaks {
			f(&peaks[c].substreamCount, false)
			f(&peaks[c].sumOfPeakLogRates, false)
		}
	}
	for k := range s.timeSeries {
		m := &s.timeSeries[k]
		f(&m.valueCount, false)
		f(&m.variance, false)
		for _, x := range [...]*float64{&m.mean, &m.recordHigh, &m.recordLow} {
			f(x, true)
		}
	}
	for c := range s.bursts.rateStatsByColumn {
		substream := &s.bursts.rateStatsByColumn[c]
		f(&substream.distinctValueCount, false)
		for k := range timeScales {
			f(&substream.byTimeScale[k].maxNormalLogRateRatio, false)
			f(&substream.byTimeScale[k].typicalRecentRows.valueCount, false)
			f(&substream.byTimeScale[k].typicalRecentRows.sumOfReciprocals, false)
		}
	}
}

// AppendPublic implements engine.Learned. Steppers need nearly all of the state.
func (s *state) AppendPublic(dst []byte) ([]byte, error) { return s.AppendBinary(dst) }

func (s *state) floatSlices() [][]float64 {
	all := [][]float64{
		s.newValueCountByHistogram, s.quantizedValueCounts, s.rawScoreSumByFeature, s.pendingRowsByBin[:], s.rowsAtOrAboveBin[:],
		s.pendingStats.rawScoreSumByFeature,
	}
	for k := range s.numericFeatures {
		all = append(all, s.numericFeatures[k].outlierDistanceHistogram[:])
	}
	for c := range s.bursts.rateStatsByColumn {
		substream := &s.bursts.rateStatsByColumn[c]
		for k := range timeScales {
			all = append(all, substream.byTimeScale[k].cumulativeLogRatioHistogram[:])
		}
	}
	return all
}

// encodedSize returns the length of the encoded state without its only variable part, the quantized numbers of the newest rows.
func (s *state) encodedSize() int {
	n := 1 + 10*8
	for _, list := range s.floatSlices() {
		n += 8 * len(list)
	}
	if s.model.learnsRowByRow {
		n += 3 * 8
		s.eachSequenceValue(func(*float64, bool) { n += 8 })
	}
	return n
}

// decode reads the output of AppendBinary.
func (s *state) decode(data []byte) error {
	size := s.encodedSize()
	if len(data) < size || len(data) > size && !s.model.learnsRowByRow || data[0] != s.format() {
		return corruptError(fmt.Sprintf("the state has %d bytes instead of %d, or an unknown format", len(data), size))
	}
	var whole [5]int64
	for i := range whole {
		whole[i] = int64(order.Uint64(data[1+8*i:]))
	}
	s.decayTick, s.latestEventMillis, s.elapsedEventMillis, s.rowsSeen, s.lastBinBeforeExtrapolation = whole[0], whole[1], whole[2], whole[3], int(whole[4])
	var sums [5]float64
	data = readFloats(sums[:], data[1+8*len(whole):])
	s.fractionOfTick, s.decayedRowCount, s.rowWeightSum, s.rawScoreSumOfSquares, s.exponentialTailScale = sums[0], sums[1], sums[2], sums[3], sums[4]
	for _, list := range s.floatSlices() {
		data = readFloats(list, data)
	}
	if data == nil || !isValidTime(s.latestEventMillis) || min(s.decayTick, s.elapsedEventMillis, s.rowsSeen, whole[4]) < 0 ||
		max(s.decayTick, s.elapsedEventMillis, s.rowsSeen) > maxTime || whole[4] >= bins || s.fractionOfTick >= 1 {
		return corruptError("the state has an invalid count or time")
	}
	for bin := 1; bin < bins; bin++ {
		if s.rowsAtOrAboveBin[bin] > s.rowsAtOrAboveBin[bin-1] {
			return corruptError("the state has an invalid histogram")
		}
	}
	if s.model.learnsRowByRow {
		return s.decodeSequenceValues(data)
	}
	return nil
}

// decodeSequenceValues reads and validates the last part of an encoded state, which format 1 lacks.
func (s *state) decodeSequenceValues(data []byte) error {
	valid := true
	s.firstRowsHash, data = order.Uint64(data), data[8:]
	for i := range s.bursts.lastTwoEventMillis {
		s.bursts.lastTwoEventMillis[i], data = int64(order.Uint64(data)), data[8:]
		valid = valid && -maxRateTime < s.bursts.lastTwoEventMillis[i] && s.bursts.lastTwoEventMillis[i] < maxRateTime
	}
	s.eachSequenceValue(func(x *float64, signed bool) {
		*x, data = math.Float64frombits(order.Uint64(data)), data[8:]
		valid = valid && math.Abs(*x) < 1e100 && (signed || *x >= 0)
	})
	s.pendingStats.quantizedNumericFeatures = append(s.pendingStats.quantizedNumericFeatures[:0], data...)
	if !valid || int64(len(data)) != s.rowsSeen%blockRows*int64(s.model.numericFeatureCount) || slices.ContainsFunc(data, isInvalidStep) ||
		slices.ContainsFunc(s.numericFeatures, func(n numericFeatureStats) bool { return n.distinctValueCount > maxDistinctValues }) {
		return corruptError("the state has an invalid value or step")
	}
	return nil
}

func isInvalidStep(step byte) bool { return step >= feature.Steps && step != missingStep }
