package detector

import (
	"bytes"
	"math"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// This file trains a job with edition.Incidents. Each row is scored and then counted, before the next row is scored. Scores
// therefore depend on the order of the rows, but not on the batches.

const (
	// blockRows is the number of rows after which the clock and the normalizers of the score change.
	blockRows = 64
	// openingRows is the number of first rows by which a replay recognizes the start of a job.
	openingRows = 16
	// The values of only so many rows of a clear burst are counted. More would make ordinary rows look unusual afterwards.
	countedBurstRows = 32
)

// stepInSequence implements Step. The gradients are the new table rows, and the delta is the new state.
func (s *Stepper) stepInSequence(in *engine.Inputs, look []engine.Lookup, p *engine.Params) *engine.Result {
	for t := range s.m.ends {
		s.result.RowGrads[t] = append(s.result.RowGrads[t][:0], p.Rows[t]...)
	}
	s.beginBatch(in.N, s.result.RowGrads)
	s.changed = true
	for i := range in.N {
		s.scoreExample(i, look)
		counted := !s.isLateInBurst(i)
		if counted {
			s.countInTables(i, look)
			s.learnNumbers(i, look)
		}
		s.learnBurst(i)
		s.state.addToBlock(s, i, counted)
		if s.state.seen%blockRows == 0 {
			tick := s.state.tick
			s.state.endBlock()
			s.scoreNormalizers.computeFromState(s.state)
			if s.state.tick != tick {
				s.readCounts()
			}
		}
	}
	for t, rows := range s.result.RowGrads {
		engine.SetTickOfUnadmittedRows(rows, s.m.tableRowLen(t), s.state.tick)
		for row := range slices.Chunk(rows, s.m.tableRowLen(t)) {
			row[engine.FadingHead] = max(row[engine.FadingHead], 0) // the table may have space by now
		}
	}
	s.result.Delta, _ = s.state.AppendBinary(s.result.Delta[:0]) // it cannot fail
	return &s.result
}

// isLateInBurst reports whether example i, which has just been scored, follows the countedBurstRows first rows of a clear burst.
func (s *Stepper) isLateInBurst(i int) bool {
	if !s.m.usualPeaks {
		return s.bursts[i].rows > countedBurstRows && s.bursts[i].term >= quietTerm
	}
	c := s.sources.bursting
	return c >= 0 && s.sources.byKind[c].runRows > countedBurstRows && s.sources.byKind[c].surprise >= smallBurstSurprise
}

// setCount sets the first count of a table row as of a tick, and returns the count as it will be read.
func setCount(row []float32, count float64, tick int64) float64 {
	engine.SetDecayTick(row, tick)
	row[engine.FadingHead] = float32(count)
	row[engine.FadingHead-1] = float32(count - float64(row[engine.FadingHead]))
	return float64(row[engine.FadingHead]) + float64(row[engine.FadingHead-1])
}

// tableRow returns one of the pulled rows of a table.
func (s *Stepper) tableRow(table int, at int32) []float32 {
	n := s.m.tableRowLen(table)
	return s.rows[table][int(at)*n:][:n]
}

// countRow adds 1 to a pulled row, and returns the values after its count. It returns nil if the table has no space for the row.
func (s *Stepper) countRow(table int, at int32) []float32 {
	row, count := s.tableRow(table, at), s.counts[table][at]
	switch {
	case count < 0:
		return nil
	case count == 0:
		clear(row)
	}
	s.counts[table][at] = setCount(row, count+1, s.state.tick)
	return row[engine.FadingHead+1:]
}

// countInTables counts example i in the tables of cells, views and keys.
func (s *Stepper) countInTables(i int, look []engine.Lookup) {
	for p, at := range s.pulledRowIndexes(i, cellTable, look) {
		if s.counts[cellTable][at] < unseen {
			s.state.novel[p]++
		}
		s.countRow(cellTable, at)
	}
	for _, at := range s.pulledRowIndexes(i, viewTable, look) {
		s.countRow(viewTable, at)
	}
	if !s.m.hasKey() {
		return
	}
	at := s.pulledRowIndexes(i, keyTable, look)[0]
	fade := float32(engine.DecayFactor(s.state.tick - engine.DecayTickOf(s.tableRow(keyTable, at))))
	novel := s.countRow(keyTable, at)
	for p, at := range s.pulledRowIndexes(i, keyCellTable, look) {
		if novel != nil {
			novel[p] *= fade
			if s.counts[keyCellTable][at] < unseen {
				novel[p]++
			}
		}
		s.countRow(keyCellTable, at)
	}
}

// compareNumbers compares the numbers of example i with the sample of its key, or with the sample of all rows while the key's is
// too small.
func (s *Stepper) compareNumbers(i int, look []engine.Lookup) {
	m, r := s.m, &s.row
	rows := s.sampleRowIndexes(i, look)
	r.repeated = false
	for k, x := range s.source.Dense[i*m.numbers:][:m.numbers] {
		r.ranges[k] = rangeFinding{}
		for _, at := range slices.Backward(rows) {
			r.uncounted = r.uncounted || s.counts[m.rangeTable][at] < 0
			if x == x && !r.ranges[k].known && s.counts[m.rangeTable][at] > 0 {
				r.ranges[k] = s.state.numbers[k].compare(float64(x), s.tableRow(m.rangeTable, at)[engine.FadingHead+1+k*sampleLen:])
			}
		}
	}
}

// sampleRowIndexes returns the positions of the samples of all rows, and of the key of example i if it has one.
func (s *Stepper) sampleRowIndexes(i int, look []engine.Lookup) []int32 {
	rows := s.pulledRowIndexes(i, s.m.rangeTable, look)
	if s.keyID(i) == 0 {
		return rows[:min(len(rows), 1)]
	}
	return rows
}

// learnNumbers adds the numbers of example i to their samples.
func (s *Stepper) learnNumbers(i int, look []engine.Lookup) {
	m := s.m
	numbers := s.source.Dense[i*m.numbers:][:m.numbers]
	for _, at := range s.sampleRowIndexes(i, look) {
		samples := s.countRow(m.rangeTable, at)
		for k, x := range numbers {
			if x == x && samples != nil {
				addToSample(samples[k*sampleLen:][:sampleLen:sampleLen], x, s.row.ranges[k].repeated, uint64(s.state.seen)*uint64(m.numbers)+uint64(k))
				samples[k*sampleLen+lastExcess] = float32(math.Copysign(s.row.ranges[k].excess, s.row.ranges[k].deviation))
			}
		}
	}
	for k, x := range numbers {
		if x == x {
			s.state.numbers[k].learn(float64(x), s.row.ranges[k])
		}
		if x == x && m.hasMetrics {
			s.state.metrics[k].learn(float64(x))
		}
	}
}

// eventTime returns the time of example i, and whether it has one that bursts can use.
func (s *Stepper) eventTime(i int) (int64, bool) {
	if i >= len(s.source.Times) {
		return engine.NoTime, false
	}
	t := s.source.Times[i]
	return t, -maxRateTime < t && t < maxRateTime
}

// learnBurst counts example i, which has just been scored, in the table of rates.
func (s *Stepper) learnBurst(i int) {
	if s.m.usualPeaks {
		s.storeSources()
	} else if _, timed := s.eventTime(i); timed && s.m.findsBursts() {
		s.finder.learn(s.currentBursts(), &s.bursts[i], s.state.tick)
	}
}

// hashOfExample continues a hash with the cells and the time of example i.
func (s *Stepper) hashOfExample(i int, hash uint64) uint64 {
	for _, id := range s.exampleIDs(i, cellTable) {
		hash = tidemill.Mix(hash + id)
	}
	t, _ := s.eventTime(i)
	return tidemill.Mix(hash + uint64(t))
}

// BeganLike reports whether the states of two Steppers began with the same rows.
func (s *Stepper) BeganLike(other *Stepper) bool { return s.state.opening == other.state.opening }

// openBlock holds the sums of the rows since the last block ended.
type openBlock struct {
	weight, squares float64
	shapes          []float64
	steps           []byte // [rows × numbers]
}

// addToBlock adds example i, which step has just scored. counted is true if its values were counted in the tables.
func (s *state) addToBlock(step *Stepper, i int, counted bool) {
	s.seen++
	if s.seen <= openingRows {
		s.opening = step.hashOfExample(i, s.opening)
	}
	if !counted {
		s.open.steps = append(s.open.steps, bytes.Repeat([]byte{missingStep}, s.m.numbers)...)
		return
	}
	s.total++
	s.open.steps = append(s.open.steps, step.steps[i*s.m.numbers:][:s.m.numbers]...)
	if s.seen <= firstRows {
		return
	}
	// A burst or a changed level is one event however many rows it has, or it would hide the next one.
	const repeatedRows = 20
	weight := 1 / max(step.bursts[i].recent, 1)
	if step.row.repeated {
		weight /= repeatedRows
	}
	if s.weight > 0 { // without the moments, the score lacked its shape terms
		s.block[binOfScore(step.row.histogramScore)] += weight
	}
	total := 0.0
	for j, shape := range step.row.shape {
		s.open.shapes[j] += float64(weight * shape)
		total += shape
	}
	s.open.weight += weight
	s.open.squares += float64(weight * total * total)
}

// endBlock advances the clock, and moves the sums of the open block into the state.
func (s *state) endBlock() {
	const longestPause = 2 * dayMillis // a longer pause shows the job no further days
	event := int64(engine.NoTime)
	if b := &s.bursts; b.rows > 0 {
		event = min(b.times[0], b.times[min(int(b.rows), 2)-1]) // one time far ahead does not move the clock
	}
	next, halvings := s.advance(s.m.spec.Anomalies.Memory, blockRows, event)
	next.span = min(next.span, s.span+longestPause)
	counts := s.setClock(next)
	s.countSteps(s.open.steps)

	factor := kernel.Exp(-math.Ln2 * max(halvings, 2*blockRows/float64(s.seen)))
	for k := range s.numbers {
		s.numbers[k].endBlock(counts, factor)
	}
	if s.seen > firstRows {
		s.decayAndAddScores(nil, factor, s.seen)
		if s.slope > 0 && s.m.hasKey() {
			s.slope = max(s.slope, keyedSlope)
		}
		s.addMoments(factor, s.open.weight, s.open.squares, s.open.shapes)
	}
	clear(s.open.shapes)
	s.open.weight, s.open.squares, s.open.steps = 0, 0, s.open.steps[:0]
}
