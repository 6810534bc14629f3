package detector

import (
	"bytes"
	"math"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// This file trains a job from format 2 on. Each row is scored and then counted, before the next row is scored. Scores
// therefore depend on the order of the rows, but not on the batches.
//
// # One score for each row
//
// Each row is scored and then counted, also within a batch. The clock, the moments and the tail change every 64 rows. A push holds the new
// table rows and the new state, so a job has one lane and no staleness. Scores then depend on the order of the rows, and not on batches,
// which depend on timing.
//
// scan (scan/scan.go) can therefore repeat them from any version, for replays and pipes. learn takes its incidents from the worker of its
// own node, and repeats the scores only for --output, joins, another node or a continued job. A pipe reads its source a second time, in the
// job's order, and holds up to 131,072 scores for its lanes. Without a version before its position, it repeats at most ten million rows
// from the job's start.
//
// Rejected:
//   - Scoring with the newest version, less the row's own count. A burst hides itself: its other rows make it common. This remains the
//     fallback, with the rows of the pipe's own topic counted for bursts.
//   - A topic of the job's scores. It would need retention, backups and rights of its own, and a paused job would stop its pipes.
//
// Limits. A pipe does not count replayed dead letters. They are trained beside the lane, and a push of theirs can replace the counts of one
// batch.

const (
	// blockRows is the number of rows between two updates of the decay clock and of the statistics that normalize scores.
	blockRows = 64
	// openingRows is the number of a job's first rows that are hashed, so that a replay can check that it starts where the job did.
	openingRows = 16
	// Only the first countedBurstRows rows of a strong burst have their values counted. Counting the whole burst would make its values look
	// common, and ordinary rows look unusual afterwards.
	countedBurstRows = 32
)

// stepInSequence implements Step for jobs that learn each row before they score the next. The result has the updated
// table rows in place of gradients, and the whole new state as its Delta.
func (s *Stepper) stepInSequence(in *engine.Inputs, look []engine.Lookup, p *engine.Params) *engine.Result {
	for t := range s.model.cumulativeIDCountByTable {
		s.result.RowGrads[t] = append(s.result.RowGrads[t][:0], p.Rows[t]...)
	}
	s.beginBatch(in.N, s.result.RowGrads)
	s.stateChanged = true
	for i := range in.N {
		s.scoreExample(i, look)
		counted := !s.isLateInBurst(i)
		if counted {
			s.countInTables(i, look)
			s.learnNumbers(i, look)
		}
		s.learnBurst(i)
		s.state.addToBlock(s, i, counted)
		if s.state.rowsSeen%blockRows == 0 {
			tick := s.state.decayTick
			s.state.endBlock()
			s.scoreNormalizers.computeFromState(s.state)
			if s.state.decayTick != tick {
				s.readCounts()
			}
		}
	}
	for t, rows := range s.result.RowGrads {
		engine.SetTickOfUnadmittedRows(rows, s.model.tableRowLen(t), s.state.decayTick)
		for row := range slices.Chunk(rows, s.model.tableRowLen(t)) {
			// A negative count marks a row for which the table had no space. Reset it to 0, so that the server tries again to insert the
			// row.
			row[engine.FadingHead] = max(row[engine.FadingHead], 0)
		}
	}
	s.result.Delta, _ = s.state.AppendBinary(s.result.Delta[:0]) // encoding the state never fails
	return &s.result
}

// isLateInBurst reports whether example i, which has just been scored, is in a strong burst that has more than countedBurstRows rows.
func (s *Stepper) isLateInBurst(i int) bool {
	if !s.model.usesPeakRateRules {
		return s.burstByExample[i].rowCount > countedBurstRows && s.burstByExample[i].addedScore >= quietTerm
	}
	c := s.currentSubstreams.burstingSubstreamIndex
	return c >= 0 && s.currentSubstreams.byColumn[c].busyPeriodRowCount > countedBurstRows && s.currentSubstreams.byColumn[c].burstSurprise >= smallBurstSurprise
}

// setCount stores a count in a table row, with the time (tick) from which it decays. The count is split into two float32 values for
// precision, and setCount returns their sum.
func setCount(row []float32, count float64, tick int64) float64 {
	engine.SetDecayTick(row, tick)
	row[engine.FadingHead] = float32(count)
	row[engine.FadingHead-1] = float32(count - float64(row[engine.FadingHead]))
	return float64(row[engine.FadingHead]) + float64(row[engine.FadingHead-1])
}

// tableRow returns the row at position at among the rows of a table that were fetched for this batch.
func (s *Stepper) tableRow(table int, at int32) []float32 {
	n := s.model.tableRowLen(table)
	return s.pulledRowsByTable[table][int(at)*n:][:n]
}

// countRow adds 1 to the count of a fetched table row, and returns the floats that follow the count in that row. It returns nil if the
// table had no space for the row.
func (s *Stepper) countRow(table int, at int32) []float32 {
	row, count := s.tableRow(table, at), s.pulledCountsByTable[table][at]
	switch {
	case count < 0:
		return nil
	case count == 0:
		clear(row)
	}
	s.pulledCountsByTable[table][at] = setCount(row, count+1, s.state.decayTick)
	return row[engine.FadingHead+1:]
}

// countInTables adds example i to the counts of single values, of combinations of values, and of values per key.
func (s *Stepper) countInTables(i int, look []engine.Lookup) {
	for p, at := range s.pulledRowIndexes(i, binTable, look) {
		if s.pulledCountsByTable[binTable][at] < unseen {
			s.state.newValueCountByHistogram[p]++
		}
		s.countRow(binTable, at)
	}
	for _, at := range s.pulledRowIndexes(i, subsetTable, look) {
		s.countRow(subsetTable, at)
	}
	if !s.model.hasKey() {
		return
	}
	at := s.pulledRowIndexes(i, keyTable, look)[0]
	fade := float32(engine.DecayFactor(s.state.decayTick - engine.DecayTickOf(s.tableRow(keyTable, at))))
	newValues := s.countRow(keyTable, at)
	for p, at := range s.pulledRowIndexes(i, keyBinTable, look) {
		if newValues != nil {
			newValues[p] *= fade
			if s.pulledCountsByTable[keyBinTable][at] < unseen {
				newValues[p]++
			}
		}
		s.rememberOdds(i, s.countRow(keyBinTable, at), s.currentExample.keyOddsByHistogram[p])
	}
}

// compareNumbers compares each number of example i with a sample of earlier values of the same key. If the key's sample is too small, it
// uses the sample of all rows instead.
func (s *Stepper) compareNumbers(i int, look []engine.Lookup) {
	m, r := s.model, &s.currentExample
	rows := s.sampleRowIndexes(i, look)
	r.continuesOutlierRun = false
	for k, x := range s.batchInputs.Dense[i*m.numericFeatureCount:][:m.numericFeatureCount] {
		r.rangeComparisons[k] = rangeComparison{}
		for _, at := range slices.Backward(rows) {
			r.hitFullTable = r.hitFullTable || s.pulledCountsByTable[m.rangeTableIndex][at] < 0
			if x == x && !r.rangeComparisons[k].wasCompared && s.pulledCountsByTable[m.rangeTableIndex][at] > 0 {
				r.rangeComparisons[k] = s.state.numericFeatures[k].compare(float64(x), s.tableRow(m.rangeTableIndex, at)[engine.FadingHead+1+k*sampleLen:])
			}
		}
	}
}

// sampleRowIndexes locates the samples of earlier values with which example i's numbers are compared. It returns positions among the
// batch's rows of the table "ranges": first for the whole stream, and then for the example's key, if it has one.
func (s *Stepper) sampleRowIndexes(i int, look []engine.Lookup) []int32 {
	rows := s.pulledRowIndexes(i, s.model.rangeTableIndex, look)
	if s.keyID(i) == 0 {
		return rows[:min(len(rows), 1)]
	}
	return rows
}

// learnNumbers adds the numbers of example i to the samples of recent values of its key and of all rows, and to each column's statistics.
func (s *Stepper) learnNumbers(i int, look []engine.Lookup) {
	m := s.model
	numbers := s.batchInputs.Dense[i*m.numericFeatureCount:][:m.numericFeatureCount]
	for _, at := range s.sampleRowIndexes(i, look) {
		samples := s.countRow(m.rangeTableIndex, at)
		for k, x := range numbers {
			if x == x && samples != nil {
				found := &s.currentExample.rangeComparisons[k]
				addToSample(samples[k*sampleLen:][:sampleLen:sampleLen], x, found.previousWasOutlierToo, uint64(s.state.rowsSeen)*uint64(m.numericFeatureCount)+uint64(k))
				samples[k*sampleLen+lastLogDistance] = float32(math.Copysign(found.logRelativeDistance, found.distanceFromRange))
			}
		}
	}
	for k, x := range numbers {
		if x == x {
			s.state.numericFeatures[k].learn(float64(x), s.currentExample.rangeComparisons[k])
		}
		if x == x && m.treatsNumbersAsTimeSeries {
			s.state.timeSeries[k].learn(float64(x))
		}
	}
}

// eventTime returns the event time of example i in Unix milliseconds. It reports false if the time is missing or too large to store.
func (s *Stepper) eventTime(i int) (int64, bool) {
	if i >= len(s.batchInputs.Times) {
		return engine.NoTime, false
	}
	t := s.batchInputs.Times[i]
	return t, -maxRateTime < t && t < maxRateTime
}

// learnBurst adds example i, which has just been scored, to the row rates from which bursts are detected.
func (s *Stepper) learnBurst(i int) {
	if s.model.usesPeakRateRules {
		s.storeSubstreams()
	} else if _, timed := s.eventTime(i); timed && s.model.findsBursts() {
		s.burstFinder.learn(s.currentBursts(), &s.burstByExample[i], s.state.decayTick)
	}
}

// hashOfExample mixes the binned feature values and the event time of example i into hash, and returns the result.
func (s *Stepper) hashOfExample(i int, hash uint64) uint64 {
	for _, id := range s.exampleIDs(i, binTable) {
		hash = tidemill.Mix(hash + id)
	}
	t, _ := s.eventTime(i)
	return tidemill.Mix(hash + uint64(t))
}

// BeganLike reports whether the states of two Steppers began with the same rows.
func (s *Stepper) BeganLike(other *Stepper) bool {
	return s.state.firstRowsHash == other.state.firstRowsHash
}

// pendingStats accumulates statistics of up to blockRows rows. They affect scores only after endBlock has added them to the state.
type pendingStats struct {
	rowWeightSum, rawScoreSumOfSquares float64
	rawScoreSumByFeature               []float64
	quantizedNumericFeatures           []byte // the quantized value of each number of each row, [rows × numbers]
}

// addToBlock adds example i, which the Stepper has just scored, to the statistics that the next endBlock will apply. counted is false for a
// row late in a strong burst, whose values are not learned.
func (s *state) addToBlock(step *Stepper, i int, counted bool) {
	s.rowsSeen++
	if s.rowsSeen <= openingRows {
		s.firstRowsHash = step.hashOfExample(i, s.firstRowsHash)
	}
	if !counted {
		s.pendingStats.quantizedNumericFeatures = append(s.pendingStats.quantizedNumericFeatures, bytes.Repeat([]byte{missingStep}, s.model.numericFeatureCount)...)
		return
	}
	s.decayedRowCount++
	s.pendingStats.quantizedNumericFeatures = append(s.pendingStats.quantizedNumericFeatures, step.quantizedNumericFeatures[i*s.model.numericFeatureCount:][:s.model.numericFeatureCount]...)
	if s.rowsSeen <= firstRows {
		return
	}
	// The rows of a burst or of a run of outliers get a low weight. Otherwise one such event would make high scores ordinary, and
	// hide the next event.
	const repeatedRows = 20
	weight := 1 / max(step.burstByExample[i].recentRowCount, 1)
	if step.currentExample.continuesOutlierRun {
		weight /= repeatedRows
	}
	if s.rowWeightSum > 0 { // skip the first scores: they are not yet standardized, so they are not comparable with later ones
		s.pendingRowsByBin[binOfScore(step.currentExample.scoreForCalibration)] += weight
	}
	total := 0.0
	for j, rawScore := range step.currentExample.rawScoreByFeature {
		s.pendingStats.rawScoreSumByFeature[j] += float64(weight * rawScore)
		total += rawScore
	}
	s.pendingStats.rowWeightSum += weight
	s.pendingStats.rawScoreSumOfSquares += float64(weight * total * total)
}

// endBlock runs every blockRows rows. It advances the decay clock, and merges the statistics of those rows into the state.
func (s *state) endBlock() {
	const longestPause = 2 * dayMillis // a longer pause counts as this long, because the job learns nothing during it
	event := int64(engine.NoTime)
	if b := &s.bursts; b.rowsWithEventTime > 0 {
		// Take the earlier of the last two event times, so that a single timestamp far in the future does not advance the clock.
		event = min(b.lastTwoEventMillis[0], b.lastTwoEventMillis[min(int(b.rowsWithEventTime), 2)-1])
	}
	next, halvings := s.advance(s.model.spec.Anomalies.Memory, blockRows, event)
	next.elapsedEventMillis = min(next.elapsedEventMillis, s.elapsedEventMillis+longestPause)
	counts := s.setClock(next)
	s.countSteps(s.pendingStats.quantizedNumericFeatures)

	factor := kernel.Exp(-math.Ln2 * max(halvings, 2*blockRows/float64(s.rowsSeen)))
	for k := range s.numericFeatures {
		s.numericFeatures[k].endBlock(counts, factor)
	}
	if s.rowsSeen > firstRows {
		s.decayAndAddScores(nil, factor, s.rowsSeen)
		if s.exponentialTailScale > 0 && s.model.hasKey() {
			s.exponentialTailScale = max(s.exponentialTailScale, minKeyedTailScale)
		}
		s.addMoments(factor, s.pendingStats.rowWeightSum, s.pendingStats.rawScoreSumOfSquares, s.pendingStats.rawScoreSumByFeature)
	}
	clear(s.pendingStats.rawScoreSumByFeature)
	s.pendingStats.rowWeightSum, s.pendingStats.rawScoreSumOfSquares, s.pendingStats.quantizedNumericFeatures = 0, 0, s.pendingStats.quantizedNumericFeatures[:0]
}
