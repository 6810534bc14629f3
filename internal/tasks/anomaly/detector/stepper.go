package detector

import (
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/feature"
)

// Stepper scores and counts batches. It implements engine.StatefulStepper.
type Stepper struct {
	m     *Model
	state *state
	// With edition.Incidents, Step changes the state. used then restores it for the next batch, unless Use is called.
	used    []byte
	changed bool
	scoreNormalizers

	source  *engine.Inputs // the argument of the last Derive
	derived engine.Inputs
	steps   []byte // the step of each number, [rows × numbers]

	rows   [][]float32 // the pulled rows of each table
	counts [][]float64 // the first count of each pulled row, as of now; negative if its table had no room
	row    exampleScratch
	terms  []FeatureContribution // the terms of each score, [rows × terms]
	tails  []float64
	bursts []burst
	// members and sources are used with edition.UsualPeaks, and finder before.
	members []incidentMember
	sources rowSources
	finder  burstFinder
	// followed is set by Follow.
	followed *followedRates
	delta    stateUpdate
	times    []int64
	result   engine.Result
}

func newStepper(m *Model) *Stepper {
	s := &Stepper{m: m, state: newState(m), row: newExampleScratch(m)}
	s.delta.shapes, s.delta.novel = make([]float64, len(m.inputs)), make([]uint32, len(m.parts))
	s.result.RowGrads, s.counts = make([][]float32, len(m.ends)), make([][]float64, len(m.ends))
	s.sources.byKind = make([]rowSource, len(m.sourceTerms))
	s.finder.sources = make([]source, len(m.sourceTerms))
	if m.sequential {
		s.used, _ = s.state.AppendBinary(nil) // it cannot fail
	}
	s.scoreNormalizers.computeFromState(s.state)
	return s
}

// Use implements engine.StatefulStepper.
func (s *Stepper) Use(data []byte) error {
	if err := s.state.decode(data); err != nil {
		return err
	}
	if s.m.sequential {
		s.used, s.changed = append(s.used[:0], data...), false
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
	m, out := s.m, &s.derived
	s.source = in
	out.Reset(len(m.ends), 0)
	out.N, out.IDs = in.N, engine.Sized(out.IDs, in.N*m.idsPerExample())
	s.steps = engine.Sized(s.steps, in.N*m.numbers)
	for j := range m.inputs {
		number := &m.inputs[j]
		for i := number.number; i >= 0 && i < len(s.steps); i += m.numbers {
			s.steps[i] = m.stepOfNumber(number, in.Dense[i])
		}
	}
	for i := range in.N {
		from, to := in.Span(i)
		m.writeExampleIDs(out.IDs[i*m.idsPerExample():][:m.idsPerExample()], in.IDs[from:to], s.steps[i*m.numbers:])
		for _, end := range m.ends {
			out.Offsets = append(out.Offsets, int32(i*m.idsPerExample()+end))
		}
	}
	return out
}

// writeExampleIDs writes the ids of one example, given the ids of its fields and the steps of its numbers.
func (m *Model) writeExampleIDs(ids, fields []uint64, steps []byte) {
	for j := range m.inputs {
		in := &m.inputs[j]
		for p := in.first; p < in.first+in.parts; p++ {
			ids[p] = tidemill.Mix(in.gridCellOfExample(&m.parts[p], fields, steps) + m.parts[p].salt)
		}
	}
	at := m.ends[cellTable]
	for view := range slices.Chunk(m.views, m.depth) {
		id := ids[view[0]]
		for _, p := range view[1:] {
			id = tidemill.Mix(id*31 + ids[p])
			ids[at] = id >> (64 - viewBits)
			at++
		}
	}
	var key uint64
	if m.hasKey() {
		for _, f := range m.keys {
			key = tidemill.Mix(key*31 + fields[f])
		}
		ids[at] = key
		for p := range m.parts {
			ids[at+1+p] = tidemill.Mix(key + ids[p])
		}
	}
	if !m.sequential {
		return
	}

	copy(ids[m.ends[m.rangeTable-1]:m.ends[m.rangeTable]], []uint64{allRows, key})
	rates := ids[m.ends[m.rangeTable]:]
	keyed := m.hasKey() && !slices.Equal(fields[m.keys[0]:], m.noKey)
	for c, term := range m.sourceTerms {
		rates[0], rates[1+c] = allRows, noSource
		switch {
		case term == m.rateTerm() && keyed && m.usualPeaks: // the source is not read, and an id of its own would add an empty row
			rates[1+c] = allRows
		case term == m.rateTerm():
			rates[1+c] = otherRows
		case term == m.keyTerm():
			if keyed {
				rates[1+c] = key
			}
		case fields[m.inputs[term].field] != m.inputs[term].null:
			rates[1+c] = ids[m.inputs[term].first]
		}
	}
}

// Fixed ids in the tables ranges and rates.
const (
	allRows   = 1
	otherRows = 2 // the source anyRow
	noSource  = 3 // stands for a missing value
)

// stepOfNumber returns the step of a dense number. Before edition.Incidents, the number is its step.
func (m *Model) stepOfNumber(in *featureInput, x float32) byte {
	switch {
	case m.sequential && x == x:
		return feature.StepOfScaled(in.Steps, float64(x))
	case x >= 0 && x < feature.Steps:
		return byte(x)
	}
	return missingStep
}

// exampleIDs returns the ids of example i in a table.
func (s *Stepper) exampleIDs(i, table int) []uint64 {
	at := s.derived.Offsets[i*len(s.m.ends)+table:]
	return s.derived.IDs[at[0]:at[1]]
}

// hasKey reports whether example i has a value in a column of the job's key.
func (s *Stepper) hasKey(i int) bool {
	from, to := s.source.Span(i)
	return s.m.hasKey() && !slices.Equal(s.source.IDs[from:to][s.m.keys[0]:], s.m.noKey)
}

// keyID returns the id of the key of example i, or 0 if it has none.
func (s *Stepper) keyID(i int) uint64 {
	if !s.hasKey(i) {
		return 0
	}
	return s.exampleIDs(i, keyTable)[0]
}

// gridCellOfExample returns the cell of an example in one part of a feature.
func (in *featureInput) gridCellOfExample(p *featureGrid, fields []uint64, steps []byte) uint64 {
	if in.number >= 0 {
		return uint64((uint32(steps[in.number]) + uint32(p.shift)) / uint32(p.width))
	}
	if in.halfHour != nil {
		if n, known := in.halfHour[fields[in.field]]; known {
			return uint64((n + p.shift) % halfHours / p.width)
		}
	}
	return fields[in.field]
}

// Predict implements engine.Stepper.
func (s *Stepper) Predict(dst []float32, in *engine.Inputs, look []engine.Lookup, p *engine.Params) {
	copy(dst, s.Evaluate(in, look, p).Predictions)
}

// Evaluate implements engine.Stepper.
func (s *Stepper) Evaluate(in *engine.Inputs, look []engine.Lookup, p *engine.Params) *engine.Result {
	f := s.followed
	if f == nil {
		s.beginBatch(in.N, p.Rows)
		for i := range in.N {
			s.scoreExample(i, look)
		}
		return &s.result
	}

	rows, ids := slices.Clone(p.Rows), look[s.m.rateTable].Unique
	rows[s.m.rateTable] = f.read(ids, rows[s.m.rateTable])
	s.beginBatch(in.N, rows)
	for i := range in.N {
		s.scoreExample(i, look)
		s.learnBurst(i)
	}
	f.write(ids)
	return &s.result
}

// Step implements engine.Stepper. The gradients are the batch's counts.
func (s *Stepper) Step(in *engine.Inputs, look []engine.Lookup, p *engine.Params) *engine.Result {
	m, d := s.m, &s.delta
	if m.sequential {
		return s.stepInSequence(in, look, p)
	}
	d.event, d.squares, d.bins, d.steps = s.medianEventTime(), 0, d.bins[:0], s.steps
	clear(d.shapes)
	clear(d.novel)
	next, _ := s.state.advance(m.spec.Anomalies.Memory, in.N, d.event)
	for t := range m.ends {
		grads := engine.Sized(s.result.RowGrads[t], len(p.Rows[t]))
		clear(grads)
		for row := range slices.Chunk(grads, m.tableRowLen(t)) {
			engine.SetDecayTick(row, next.tick)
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

// medianEventTime returns the median event time of the batch, which a few wrong clocks do not move, or engine.NoTime.
func (s *Stepper) medianEventTime() int64 {
	s.times = append(s.times[:0], s.source.Times...)
	s.times = slices.DeleteFunc(s.times, func(ms int64) bool { return ms == engine.NoTime || !isValidTime(ms) })
	if len(s.times) == 0 {
		return engine.NoTime
	}
	slices.Sort(s.times)
	return s.times[len(s.times)/2]
}

// beginBatch fades the pulled rows to the present, and sizes the results for n examples.
func (s *Stepper) beginBatch(n int, rows [][]float32) {
	if s.changed {
		_ = s.Use(s.used) // it has accepted these bytes before
	}
	s.rows = rows
	s.readCounts()
	r := &s.result
	r.Predictions, r.Losses, r.Findings = engine.Sized(r.Predictions, n), engine.Sized(r.Losses, n), engine.Sized(r.Findings, n)
	s.terms, s.tails, s.bursts = engine.Sized(s.terms, n*len(s.m.openings)), engine.Sized(s.tails, n), engine.Sized(s.bursts, n)
	s.members = engine.Sized(s.members, n)
	clear(s.bursts)
}

// readCounts fades the counts of the pulled rows to the present.
func (s *Stepper) readCounts() {
	for t := range s.m.ends {
		s.counts[t] = s.counts[t][:0]
		for row := range slices.Chunk(s.rows[t], s.m.tableRowLen(t)) {
			s.counts[t] = append(s.counts[t], s.countOfRow(row))
		}
	}
}

// countOfRow returns the first count of a table row as of now. With edition.Incidents, a row that has faded away reads as empty,
// so that it does not matter when a server removes it.
func (s *Stepper) countOfRow(row []float32) float64 {
	count := engine.DecayedCountAt(row, s.state.tick)
	if s.m.sequential && count > 0 && count < engine.Forgotten {
		return 0
	}
	return count
}

// pulledRowIndexes returns the positions, among the pulled rows of a table, of the rows of example i.
func (s *Stepper) pulledRowIndexes(i, table int, look []engine.Lookup) []int32 {
	at := s.derived.Offsets[i*len(s.m.ends)+table:]
	return look[table].Index[at[0]:at[1]]
}

// learnExample adds example i, which has just been scored, to the gradients and the delta.
func (s *Stepper) learnExample(i int, look []engine.Lookup) {
	m, d := s.m, &s.delta
	for t := range m.ends {
		grads, dim := s.result.RowGrads[t], m.tableRowLen(t)
		for _, at := range s.pulledRowIndexes(i, t, look) {
			grads[int(at)*dim+engine.FadingHead]++
		}
	}
	for p, at := range s.pulledRowIndexes(i, cellTable, look) {
		if s.counts[cellTable][at] < unseen {
			d.novel[p]++
		}
	}
	if m.hasKey() {
		novel := s.result.RowGrads[keyTable][int(s.pulledRowIndexes(i, keyTable, look)[0])*m.tableRowLen(keyTable)+engine.FadingHead+1:]
		for p, at := range s.pulledRowIndexes(i, keyCellTable, look) {
			if s.counts[keyCellTable][at] < unseen {
				novel[p]++
			}
		}
	}
	total := 0.0
	for j, shape := range s.row.shape {
		d.shapes[j] += shape
		total += shape
	}
	d.squares += total * total
	d.bins = append(d.bins, binOfScore(s.result.Predictions[i]))
}

// Tail returns the share of recent rows that scored at least as high as example i of the last batch.
func (s *Stepper) Tail(i int) float64 { return s.tails[i] }

// IsAlert reports whether example i of the last batch is an alert.
func (s *Stepper) IsAlert(i int) bool {
	if s.m.usualPeaks {
		return s.members[i].alert
	}
	return IsWithinBudget(s.m.spec, s.tails[i])
}

// Scores returns the scores of the last batch. They are valid until the next batch.
func (s *Stepper) Scores() []float32 { return s.result.Predictions }

// FeatureContributions returns the terms of example i of the last batch, in the order of termFeatures. They add up to its score.
func (s *Stepper) FeatureContributions(i int) []FeatureContribution {
	return s.terms[i*len(s.m.openings):][:len(s.m.openings)]
}

// LargestCause returns the largest reason of example i of the last batch.
func (s *Stepper) LargestCause(i int) AlertCause {
	cause, _ := DecodeAlertCause(s.m.spec, s.result.Findings[i].Reason)
	return cause
}
