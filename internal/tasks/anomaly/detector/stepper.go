package detector

import (
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/jobs"
)

// Stepper scores batches of examples, and in Step also computes their updates of the counts. Each batch is first passed to Derive,
// which computes the ids of the table rows to pull. Scoring always starts from the state that Use last loaded, and never writes
// to the pulled rows that the caller passes. The results are buffers that the next batch overwrites, so a Stepper is not safe for
// concurrent use. It implements engine.StatefulStepper.
type Stepper struct {
	model *Model
	state *state
	// savedStateBytes is the encoded state that Use last loaded. From format 2 on, Step modifies the state in place and sets
	// stateChanged. The next batch then restores the state from savedStateBytes.
	savedStateBytes []byte
	stateChanged    bool
	scoreNormalizers

	batchInputs              *engine.Inputs // the argument of the last Derive
	tableRowIDs              engine.Inputs  // the result of the last Derive: each example's ids in each table
	quantizedNumericFeatures []byte         // the quantized value of each number of each row, [rows × numbers]

	pulledRowsByTable   [][]float32 // the table rows that were pulled from the parameter servers for this batch
	pulledCountsByTable [][]float64 // the decayed count in each fetched table row; negative if the table had no space for that row
	currentExample      exampleScratch
	scoreComponents     []FeatureContribution // the components that add up to each row's score, [rows × components]
	tailProbabilities   []float64
	burstByExample      []burst // the burst that each example is in; zero from format 3 on

	incidentByExample []incidentMembership // the incident that each example is in; only from format 3 on
	currentSubstreams substreamsOfRow      // the row rates of the current example's substreams; only from format 3 on
	burstFinder       burstFinder          // finds the current example's burst in jobs of format 2
	// ratesOfScoredRows counts the rows that Evaluate has scored, so that it finds bursts among them. It is nil until Follow is called.
	ratesOfScoredRows *ratesOverlay
	batchUpdate       stateUpdate
	eventMillisBuffer []int64 // scratch space for sorting a batch's event times
	result            engine.Result
}

func newStepper(m *Model) *Stepper {
	s := &Stepper{model: m, state: newState(m), currentExample: newExampleScratch(m)}
	s.batchUpdate.rawScoreSumByFeature, s.batchUpdate.newValueCountByHistogram = make([]float64, len(m.features)), make([]uint32, len(m.histograms))
	s.result.RowGrads = make([][]float32, len(m.cumulativeIDCountByTable))
	s.pulledCountsByTable = make([][]float64, len(m.cumulativeIDCountByTable))
	s.currentSubstreams.byColumn = make([]substreamOfRow, len(m.scoreIndexBySubstream))
	s.burstFinder.substreamsByColumn = make([]substreamRates, len(m.scoreIndexBySubstream))
	if m.learnsRowByRow {
		s.savedStateBytes, _ = s.state.AppendBinary(nil) // encoding the state never fails
	}
	s.scoreNormalizers.computeFromState(s.state)
	return s
}

// Use implements engine.StatefulStepper.
func (s *Stepper) Use(data []byte) error {
	if err := s.state.decode(data); err != nil {
		return err
	}
	if s.model.learnsRowByRow {
		s.savedStateBytes, s.stateChanged = append(s.savedStateBytes[:0], data...), false
	}
	s.scoreNormalizers.computeFromState(s.state)
	return nil
}

// Frozen implements engine.StatefulStepper.
func (s *Stepper) Frozen() uint64 { return 0 }

// Final implements engine.StatefulStepper.
func (s *Stepper) Final(bool) {}

// Err implements engine.Stepper.
func (s *Stepper) Err() error { return nil }

// Derive implements engine.StatefulStepper. The result has one field for each table.
func (s *Stepper) Derive(in *engine.Inputs) *engine.Inputs {
	m, out := s.model, &s.tableRowIDs
	s.batchInputs = in
	out.Reset(len(m.cumulativeIDCountByTable), 0)
	out.N, out.IDs = in.N, engine.Sized(out.IDs, in.N*m.idsPerExample())
	s.quantizedNumericFeatures = engine.Sized(s.quantizedNumericFeatures, in.N*m.numericFeatureCount)
	for j := range m.features {
		number := &m.features[j]
		for i := number.denseInputIndex; i >= 0 && i < len(s.quantizedNumericFeatures); i += m.numericFeatureCount {
			s.quantizedNumericFeatures[i] = m.stepOfNumber(number, in.Dense[i])
		}
	}
	for i := range in.N {
		from, to := in.Span(i)
		m.writeExampleIDs(out.IDs[i*m.idsPerExample():][:m.idsPerExample()], in.IDs[from:to], s.quantizedNumericFeatures[i*m.numericFeatureCount:])
		for _, end := range m.cumulativeIDCountByTable {
			out.Offsets = append(out.Offsets, int32(i*m.idsPerExample()+end))
		}
	}
	return out
}

// writeExampleIDs writes to ids the ids of all table rows that one example looks up. fields holds the ids of its categorical values, and
// steps its quantized numbers.
func (m *Model) writeExampleIDs(ids, fields []uint64, steps []byte) {
	for j := range m.features {
		in := &m.features[j]
		for p := in.firstHistogramIndex; p < in.firstHistogramIndex+in.histogramCount; p++ {
			ids[p] = tidemill.Mix(in.binOfExample(&m.histograms[p], fields, steps) + m.histograms[p].binHashSalt)
		}
	}
	at := m.cumulativeIDCountByTable[binTable]
	for subset := range slices.Chunk(m.subsetHistogramIndexes, m.featuresPerSubset) {
		id := ids[subset[0]]
		for _, p := range subset[1:] {
			id = tidemill.Mix(id*31 + ids[p])
			ids[at] = id >> (64 - subsetIDBits)
			at++
		}
	}
	var key uint64
	if m.hasKey() {
		for _, f := range m.keyFieldIndexes {
			key = tidemill.Mix(key*31 + fields[f])
		}
		ids[at] = key
		for p := range m.histograms {
			ids[at+1+p] = tidemill.Mix(key + ids[p])
		}
	}
	if !m.learnsRowByRow {
		return
	}

	copy(ids[m.cumulativeIDCountByTable[m.rangeTableIndex-1]:m.cumulativeIDCountByTable[m.rangeTableIndex]], []uint64{allRows, key})
	rates := ids[m.cumulativeIDCountByTable[m.rangeTableIndex]:]
	keyed := m.hasKey() && !slices.Equal(fields[m.keyFieldIndexes[0]:], m.missingKeyIDs)
	for c, term := range m.scoreIndexBySubstream {
		rates[0], rates[1+c] = allRows, noSubstream
		switch {
		case term == m.rateTerm() && keyed && m.usesPeakRateRules:
			// From format 3 on, in a job with a key, the entry at anyRow counts only rows whose key is missing. This row has a key, so the
			// entry is unused. Fill it with the id allRows, which is looked up anyway, to avoid creating another table row.
			rates[1+c] = allRows
		case term == m.rateTerm():
			rates[1+c] = otherRows
		case term == m.keyTerm():
			if keyed {
				rates[1+c] = key
			}
		case fields[m.features[term].fieldIndex] != m.features[term].missingValueID:
			rates[1+c] = ids[m.features[term].firstHistogramIndex]
		}
	}
}

// These ids are reserved in the tables "ranges" and "rates", whose other ids are hashes of keys or category values.
const (
	allRows     = 1
	otherRows   = 2 // the rate of the whole stream, without the rows in bursts of a key or a category value
	noSubstream = 3 // a placeholder for a missing key or category value, whose rate is not counted
)

// stepOfNumber quantizes a number to one of feature.Steps levels, or to missingStep. In format 1, x is already quantized.
func (m *Model) stepOfNumber(in *featureInput, x float32) byte {
	switch {
	case m.learnsRowByRow && x == x:
		return feature.StepOfScaled(in.Steps, float64(x))
	case x >= 0 && x < feature.Steps:
		return byte(x)
	}
	return missingStep
}

// exampleIDs returns the ids of the rows that example i looks up in a table.
func (s *Stepper) exampleIDs(i, table int) []uint64 {
	at := s.tableRowIDs.Offsets[i*len(s.model.cumulativeIDCountByTable)+table:]
	return s.tableRowIDs.IDs[at[0]:at[1]]
}

// hasKey reports whether example i has a value in a column of the job's key.
func (s *Stepper) hasKey(i int) bool {
	from, to := s.batchInputs.Span(i)
	return s.model.hasKey() && !slices.Equal(s.batchInputs.IDs[from:to][s.model.keyFieldIndexes[0]:], s.model.missingKeyIDs)
}

// keyID returns the id of the key of example i, or 0 if it has none.
func (s *Stepper) keyID(i int) uint64 {
	if !s.hasKey(i) {
		return 0
	}
	return s.exampleIDs(i, keyTable)[0]
}

// binOfExample returns the bin of an example's value in the feature's histogram p. For a category, that is the value's id.
func (in *featureInput) binOfExample(p *featureHistogram, fields []uint64, steps []byte) uint64 {
	if in.denseInputIndex >= 0 {
		return uint64((uint32(steps[in.denseInputIndex]) + uint32(p.binOffset)) / uint32(p.binWidth))
	}
	if in.halfHourOfDayByID != nil {
		if n, known := in.halfHourOfDayByID[fields[in.fieldIndex]]; known {
			return uint64((n + p.binOffset) % halfHours / p.binWidth)
		}
	}
	return fields[in.fieldIndex]
}

// Predict implements engine.Stepper.
func (s *Stepper) Predict(dst []float32, in *engine.Inputs, look []engine.Lookup, p *engine.Params) {
	copy(dst, s.Evaluate(in, look, p).Predictions)
}

// Evaluate implements engine.Stepper.
func (s *Stepper) Evaluate(in *engine.Inputs, look []engine.Lookup, p *engine.Params) *engine.Result {
	f := s.ratesOfScoredRows
	if f == nil {
		s.beginBatch(in.N, p.Rows)
		for i := range in.N {
			s.scoreExample(i, look)
		}
		return &s.result
	}

	rows, ids := slices.Clone(p.Rows), look[s.model.rateTableIndex].Unique
	rows[s.model.rateTableIndex] = f.read(ids, rows[s.model.rateTableIndex])
	s.beginBatch(in.N, rows)
	for i := range in.N {
		s.scoreExample(i, look)
		s.learnBurst(i)
	}
	f.write(ids)
	return &s.result
}

// Step implements engine.Stepper. The detector has no real gradients, so the result's RowGrads hold the amounts to add to the counts in the
// tables. Later formats return whole table rows instead; see stepInSequence.
func (s *Stepper) Step(in *engine.Inputs, look []engine.Lookup, p *engine.Params) *engine.Result {
	m, d := s.model, &s.batchUpdate
	if m.learnsRowByRow {
		return s.stepInSequence(in, look, p)
	}
	d.medianEventMillis, d.rawScoreSumOfSquares, d.scoreBinByRow, d.quantizedNumericFeatures = s.medianEventTime(), 0, d.scoreBinByRow[:0], s.quantizedNumericFeatures
	clear(d.rawScoreSumByFeature)
	clear(d.newValueCountByHistogram)
	next, _ := s.state.advance(m.spec.Anomalies.Memory, in.N, d.medianEventMillis)
	for t := range m.cumulativeIDCountByTable {
		grads := engine.Sized(s.result.RowGrads[t], len(p.Rows[t]))
		clear(grads)
		for row := range slices.Chunk(grads, m.tableRowLen(t)) {
			engine.SetDecayTick(row, next.decayTick)
		}
		s.result.RowGrads[t] = grads
	}

	s.beginBatch(in.N, p.Rows)
	for i := range in.N {
		s.scoreExample(i, look)
		s.learnExample(i, look)
	}
	s.result.Delta = d.appendEncoded(s.result.Delta[:0])
	return &s.result
}

// medianEventTime returns the median event time of the batch, or engine.NoTime if no row has a valid time. It takes the median so that a
// few wrong timestamps have no effect.
func (s *Stepper) medianEventTime() int64 {
	s.eventMillisBuffer = append(s.eventMillisBuffer[:0], s.batchInputs.Times...)
	s.eventMillisBuffer = slices.DeleteFunc(s.eventMillisBuffer, func(ms int64) bool { return ms == engine.NoTime || !isValidTime(ms) })
	if len(s.eventMillisBuffer) == 0 {
		return engine.NoTime
	}
	slices.Sort(s.eventMillisBuffer)
	return s.eventMillisBuffer[len(s.eventMillisBuffer)/2]
}

// beginBatch restores the state if Step has changed it, reads the counts of the pulled rows, and sizes the results for n examples.
func (s *Stepper) beginBatch(n int, rows [][]float32) {
	if s.stateChanged {
		_ = s.Use(s.savedStateBytes) // cannot fail: these bytes were decoded before
	}
	s.pulledRowsByTable = rows
	s.readCounts()
	r := &s.result
	r.Predictions, r.Losses, r.Findings = engine.Sized(r.Predictions, n), engine.Sized(r.Losses, n), engine.Sized(r.Findings, n)
	s.scoreComponents = engine.Sized(s.scoreComponents, n*len(s.model.reasonJSONPrefixes))
	s.tailProbabilities = engine.Sized(s.tailProbabilities, n)
	s.burstByExample = engine.Sized(s.burstByExample, n)
	s.incidentByExample = engine.Sized(s.incidentByExample, n)
	clear(s.burstByExample)
}

// readCounts fills pulledCountsByTable with the count of each table row fetched for the batch, decayed to the present.
func (s *Stepper) readCounts() {
	for t := range s.model.cumulativeIDCountByTable {
		s.pulledCountsByTable[t] = s.pulledCountsByTable[t][:0]
		for row := range slices.Chunk(s.pulledRowsByTable[t], s.model.tableRowLen(t)) {
			s.pulledCountsByTable[t] = append(s.pulledCountsByTable[t], s.countOfRow(row))
		}
	}
}

// countOfRow returns the count of a table row, decayed to the current tick. From format 2 on, a count below engine.Forgotten
// reads as 0, so that scores do not depend on when a server removes such a row.
func (s *Stepper) countOfRow(row []float32) float64 {
	count := engine.DecayedCountAt(row, s.state.decayTick)
	if s.model.learnsRowByRow && count > 0 && count < engine.Forgotten {
		return 0
	}
	return count
}

// pulledRowIndexes returns the positions of example i's table rows among the rows of that table that were fetched for the batch.
func (s *Stepper) pulledRowIndexes(i, table int, look []engine.Lookup) []int32 {
	at := s.tableRowIDs.Offsets[i*len(s.model.cumulativeIDCountByTable)+table:]
	return look[table].Index[at[0]:at[1]]
}

// learnExample adds example i, which has just been scored, to the batch's count increments (sent as gradients) and its state update.
func (s *Stepper) learnExample(i int, look []engine.Lookup) {
	m, d := s.model, &s.batchUpdate
	for t := range m.cumulativeIDCountByTable {
		grads, dim := s.result.RowGrads[t], m.tableRowLen(t)
		for _, at := range s.pulledRowIndexes(i, t, look) {
			grads[int(at)*dim+engine.FadingHead]++
		}
	}
	for p, at := range s.pulledRowIndexes(i, binTable, look) {
		if s.pulledCountsByTable[binTable][at] < unseen {
			d.newValueCountByHistogram[p]++
		}
	}
	if m.hasKey() {
		newValues := s.result.RowGrads[keyTable][int(s.pulledRowIndexes(i, keyTable, look)[0])*m.tableRowLen(keyTable)+engine.FadingHead+1:]
		for p, at := range s.pulledRowIndexes(i, keyBinTable, look) {
			if s.pulledCountsByTable[keyBinTable][at] < unseen {
				newValues[p]++
			}
		}
	}
	total := 0.0
	for j, rawScore := range s.currentExample.rawScoreByFeature {
		d.rawScoreSumByFeature[j] += rawScore
		total += rawScore
	}
	d.rawScoreSumOfSquares += total * total
	d.scoreBinByRow = append(d.scoreBinByRow, binOfScore(s.result.Predictions[i]))
}

// Tail returns the share of recent rows that scored at least as high as example i of the last batch.
func (s *Stepper) Tail(i int) float64 { return s.tailProbabilities[i] }

// IsAlert reports whether example i of the last batch is an alert.
func (s *Stepper) IsAlert(i int) bool {
	if s.model.usesPeakRateRules {
		return s.incidentByExample[i].isAlert
	}
	return IsWithinBudget(s.model.spec, s.tailProbabilities[i])
}

// Scores returns the scores of the last batch. They are valid until the next batch.
func (s *Stepper) Scores() []float32 { return s.result.Predictions }

// FeatureContributions returns the score components of example i of the last batch, in the order of termFeatures. They add up to its score.
func (s *Stepper) FeatureContributions(i int) []FeatureContribution {
	return s.scoreComponents[i*len(s.model.reasonJSONPrefixes):][:len(s.model.reasonJSONPrefixes)]
}

// LargestCause returns the cause of the largest score component of example i of the last batch.
func (s *Stepper) LargestCause(i int) jobs.AlertCause {
	cause, _ := DecodeAlertCause(s.model.spec, s.result.Findings[i].Reason)
	return cause
}
