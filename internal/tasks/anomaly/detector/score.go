package detector

import (
	"math"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
	"github.com/tidemill/tidemill/internal/input/feature"
)

// The constants of the score; see docs/design/anomalies.md.
const (
	unseen       = 0.05      // a cell with a lower count is new
	viewTrust    = 1.0 / 256 // a view trusts a cell once it holds this share of the rows
	reachWeight  = 1.0 / 8
	reachFloor   = 1.0 / 256 // share of the rows that is assumed on either side of every step
	minDeviation = 0.05
	keyedShape   = 0.25 // weight of the shape terms in a job with a key

	seenWeight, newAbove = 8, 5
	farWeight, farSteps  = 0.5, 16 // a new number gains farWeight for each step beyond farSteps from the centre
	ownAbove             = 1
	// With edition.Incidents, the term for a key competes with the term for bursts.
	sequenceOwnWeight, sequenceOwnAbove = 1.5, 1.3
	// A new number is called high or low from this many steps from the centre on.
	outlyingSteps = 8
	// Every hour is new on a job's first day, and every weekday in its first week. They add nothing for quietCycles days or
	// weeks, and reach their full weight after risingCycles more.
	quietCycles, risingCycles = 2, 4
	// Before edition.Incidents, they add nothing in the first day or week, but only once the job has busyRows rows.
	busyRows = 4096
)

// scoreNormalizers holds what the scores of all rows derive from the state.
type scoreNormalizers struct {
	means []float64 // mean shape term of each feature
	// shapeWeight is the factor of a shape term's difference from its mean; 0 while the moments are unknown.
	shapeWeight float64
	reach       []float64 // the reach term of each step, [numbers × feature.Steps]
	medians     []int     // the step of each number's median
	// calendarWeights holds the factor of each feature's term. It is below 1 for a part of a time that has not recurred often enough.
	calendarWeights []float64
}

func (n *scoreNormalizers) computeFromState(s *state) {
	n.means, n.shapeWeight = engine.Sized(n.means, len(s.shapes)), 0
	mean := 0.0
	for j, sum := range s.shapes {
		n.means[j] = sum / max(s.weight, 1)
		mean += n.means[j]
	}
	if s.weight > 1 {
		n.shapeWeight = 1 / math.Sqrt(max(s.squares/s.weight-mean*mean, minDeviation*minDeviation))
	}
	if s.m.hasKey() {
		n.shapeWeight *= keyedShape
	}

	n.calendarWeights = engine.Sized(n.calendarWeights, len(s.m.inputs))
	for j := range s.m.inputs {
		n.calendarWeights[j] = s.calendarWeight(s.m.inputs[j].cycle)
	}

	n.reach, n.medians = engine.Sized(n.reach, len(s.byStep)), engine.Sized(n.medians, s.m.numbers)
	for k := range n.medians {
		at := k * feature.Steps
		n.medians[k] = fillDistanceFromMedian(n.reach[at:at+feature.Steps], s.byStep[at:at+feature.Steps], reachWeight/float64(len(s.m.inputs)))
	}
}

// calendarWeight returns the weight of a feature that repeats after so many milliseconds, or never if cycle is 0.
func (s *state) calendarWeight(cycle int64) float64 {
	switch {
	case cycle == 0:
		return 1
	case s.m.sequential:
		return min(max(float64(s.span)/float64(cycle)-quietCycles, 0)/risingCycles, 1)
	case s.span < cycle && s.seen >= busyRows:
		return 0
	}
	return 1
}

// fillDistanceFromMedian writes the reach of each step, given the rows at each step, and returns the median's step. The reach is 0 at
// the median, and rises with each step outwards, the more so the fewer rows lie beyond.
func fillDistanceFromMedian(reach, rows []float64, weight float64) (median int) {
	all := 0.0
	for _, n := range rows {
		all += n
	}
	floor := reachFloor * (all + 1)
	below, odds := 0.0, 0.0
	reach[0] = 0
	for step, n := range rows[:len(rows)-1] {
		below += n
		if n != 0 || step == 0 {
			odds = kernel.Log((below + floor) / (max(all-below, 0) + floor))
		}
		reach[step+1] = reach[step] + odds
		if reach[step+1] < reach[median] {
			median = step + 1
		}
	}
	lowest := reach[median]
	for step := range reach {
		reach[step] = weight * (reach[step] - lowest)
	}
	return median
}

// exampleScratch holds the intermediate results for one example.
type exampleScratch struct {
	cells  []float64 // count of each part's cell; negative if the table had no room
	shares []float64 // probability of each part's cell
	// A feature's probabilities in all views are multiplied in product, which saves logarithms. shape receives its term.
	product, shape []float64
	ranges         []rangeFinding // comparison of each number with its sample
	repeated       bool           // a number continues a run of values beyond its range
	uncounted      bool
	own            float64 // the example's own count in the tables
	histogramScore float32 // the part of the score that the distribution of scores counts
}

func newExampleScratch(m *Model) exampleScratch {
	parts, inputs := len(m.parts), len(m.inputs)
	return exampleScratch{
		cells: make([]float64, parts), shares: make([]float64, parts), product: make([]float64, inputs), shape: make([]float64, inputs),
		ranges: make([]rangeFinding, m.numbers),
	}
}

// countWithoutSelf returns a count without the example's own. A negative count, from a full table, stays negative.
func (r *exampleScratch) countWithoutSelf(count float64) float64 {
	switch {
	case count < 0:
		r.uncounted = true
		return count
	case count < r.own:
		return 0
	}
	return count - r.own
}

// scoreExample computes the terms, the score and the finding of example i.
func (s *Stepper) scoreExample(i int, look []engine.Lookup) {
	m, r := s.m, &s.row
	r.uncounted, r.own = false, 0
	if i < len(s.source.Counted) && s.source.Counted[i] {
		r.own = 1
	}
	for k, at := range s.pulledRowIndexes(i, cellTable, look) {
		novel := s.state.novel[k] + 1
		r.cells[k] = r.countWithoutSelf(s.counts[cellTable][at])
		r.shares[k] = (max(r.cells[k], 0) + novel*m.parts[k].prior) / (s.state.total + novel)
	}
	s.computeSubsetSurprise(s.pulledRowIndexes(i, viewTable, look))
	key := s.lookupKeyCounts(i, look)
	if m.sequential {
		s.compareNumbers(i, look)
	}
	terms := s.FeatureContributions(i)
	clear(terms)
	for j := range m.inputs {
		terms[j] = s.featureContribution(i, j, &key)
	}

	score, largest := sumOfTerms(terms)
	inIncident := false
	switch {
	case m.usualPeaks:
		r.histogramScore = float32(score)
		s.tails[i] = s.state.cautiousTail(float32(score), false)
		if m.hasMetrics {
			s.addMetricTerm(i)
		}
		s.loadSources(i, look)
		s.addBurstTerm(i)
		score, largest = sumOfTerms(terms)
		s.members[i] = s.assignIncident(i, largest)
		inIncident = s.members[i].id != 0
	case m.sequential:
		s.bursts[i] = s.findBurst(i, look)
		s.addSourceTerm(i, s.bursts[i].source, s.bursts[i].term)
		score, largest = sumOfTerms(terms)
		r.histogramScore = float32(score)
		s.tails[i] = s.state.cautiousTail(float32(score), terms[largest].Kind == Burst)
		inIncident = s.IsAlert(i) || s.bursts[i].term > 0
	default:
		s.tails[i] = s.state.tailProbability(float32(score))
	}

	out := &s.result
	out.Predictions[i], out.Losses[i] = float32(score), 0
	if s.IsAlert(i) {
		out.Losses[i] = 1
	}
	out.Findings[i] = engine.AnomalyFinding{Reason: largest*kindCount(m.spec) + int(terms[largest].Kind), Uncounted: r.uncounted, InIncident: inIncident}
}

// sumOfTerms returns a score, and the index of its largest term.
func sumOfTerms(terms []FeatureContribution) (score float64, largest int) {
	for j, t := range terms {
		score += t.Score
		if t.Score > terms[largest].Score {
			largest = j
		}
	}
	return score, largest
}

// IsWithinBudget reports whether a row with the given tail is within the job's budget of alerts.
func IsWithinBudget(s *tidemill.Spec, tail float64) bool { return tail <= s.Anomalies.Alerts.Share() }

// computeSubsetSurprise computes each feature's mean surprise in the views. joint holds the positions of the views' rows.
func (s *Stepper) computeSubsetSurprise(joint []int32) {
	const smallest = 1e-200 // further factors cannot make a product underflow from here
	m, r := s.m, &s.row
	for j := range r.product {
		r.product[j], r.shape[j] = 1, 0
	}
	trust := 1 + viewTrust*s.state.total
	for view := range slices.Chunk(m.views, m.depth) {
		before := r.cells[view[0]]
		for k, part := range view {
			p := r.shares[part]
			if k > 0 {
				n := r.countWithoutSelf(s.counts[viewTable][joint[k-1]])
				if n > before { // cells of views may share an id
					n = before
				}
				if n >= 0 {
					p = (n + trust*p) / (before + trust)
				}
				before = n
			}
			j := m.parts[part].input
			r.product[j] *= p
			if r.product[j] < smallest {
				r.shape[j] -= kernel.Log(r.product[j])
				r.product[j] = 1
			}
		}
		joint = joint[m.depth-1:]
	}
	for j, product := range r.product {
		r.shape[j] = max(r.shape[j]-kernel.Log(product), 0) / float64(len(m.views))
	}
}

// pastCountsOfKey holds the past of an example's key.
type pastCountsOfKey struct {
	rows  float64   // not above 0 if the key has no past
	novel []float32 // for each part, the rows whose cell was new for the key, before fading
	fade  float64
	cells []int32 // positions of the key's cells among the pulled rows
}

func (s *Stepper) lookupKeyCounts(i int, look []engine.Lookup) pastCountsOfKey {
	if !s.hasKey(i) { // rows without a key have nothing in common
		return pastCountsOfKey{}
	}
	at := s.pulledRowIndexes(i, keyTable, look)[0]
	row := s.tableRow(keyTable, at)
	return pastCountsOfKey{
		rows: s.row.countWithoutSelf(s.counts[keyTable][at]), novel: row[engine.FadingHead+1:],
		fade: engine.DecayFactor(s.state.tick - engine.DecayTickOf(row)), cells: s.pulledRowIndexes(i, keyCellTable, look),
	}
}

// featureContribution returns the contribution of feature j to the score of example i. It completes the feature's shape term.
func (s *Stepper) featureContribution(i, j int, key *pastCountsOfKey) FeatureContribution {
	in, r, steps := &s.m.inputs[j], &s.row, s.steps[i*s.m.numbers:]
	if slices.Min(r.cells[in.first:in.first+in.parts]) < 0 { // nothing is known about a value that could not be counted
		r.shape[j] = s.means[j]
		return FeatureContribution{}
	}
	var reach float64
	distance, side := 0, New
	if in.number >= 0 && steps[in.number] != missingStep {
		step := int(steps[in.number])
		reach = s.reach[in.number*feature.Steps+step]
		distance, side = max(step-feature.MiddleStep, feature.MiddleStep-step), High
		if step < s.medians[in.number] {
			side = Low
		}
	}
	r.shape[j] += reach
	if s.m.usualPeaks && s.m.hasKey() { // otherwise the new hours of a young job would widen the moments
		r.shape[j] = float64(r.shape[j] * s.calendarWeights[j])
	}
	if s.calendarWeights[j] == 0 {
		return FeatureContribution{}
	}

	shape, fresh, own := s.shapeWeight*(r.shape[j]-s.means[j]), s.rareValueScoreTerm(in, distance), s.unusualForKeyTerm(in, key)
	t := FeatureContribution{Score: shape + fresh + own, Kind: RareCombination}
	switch {
	case own > max(shape, fresh, 0):
		t.Kind = UnusualForKey
	case fresh > max(shape, 0) && distance < outlyingSteps:
		t.Kind = New
	case fresh > max(shape, 0), reach > 0 && 2*s.shapeWeight*reach > shape:
		t.Kind = side
	}
	if s.m.sequential {
		if far := s.outlierTerm(i, in); far.Score > 0 && far.Score+min(shape, 0) > t.Score {
			t = FeatureContribution{Score: far.Score + min(shape, 0), Kind: far.Kind}
		}
		t.Score *= s.calendarWeights[j]
	}
	return t
}

// outlierTerm returns the term for a number beyond its key's range, or for a value that a column which hardly varies never had.
func (s *Stepper) outlierTerm(i int, in *featureInput) FeatureContribution {
	t := FeatureContribution{Kind: New}
	if in.number < 0 {
		if in.Part == "" && s.row.cells[in.first] == 0 {
			t.Score = unseenTerm(s.state.total, s.state.novel[in.first], len(s.m.inputs))
		}
		return t
	}
	n, found, x := &s.state.numbers[in.number], s.row.ranges[in.number], s.source.Dense[i*s.m.numbers+in.number]
	if s.state.total > 64*n.unseen && x == x && !n.isListed(float64(x)) {
		t.Score = unseenTerm(s.state.total, n.unseen, len(s.m.inputs))
	}
	if term := n.rangeTerm(found.excess, s.m.numbers); term > t.Score {
		t = FeatureContribution{Score: term, Kind: High}
		s.row.repeated = s.row.repeated || found.repeated
		if found.deviation < 0 {
			t.Kind = Low
		}
	}
	return t
}

// rareValueScoreTerm returns the term for a value that was hardly ever seen. distance is a number's distance from its centre, in steps.
func (s *Stepper) rareValueScoreTerm(in *featureInput, distance int) float64 {
	odds, rarity := 1.0, 0.0
	for p := in.first; p < in.first+in.parts; p++ {
		novel, count := s.state.novel[p]+1, s.row.cells[p]
		odds *= (s.state.total + novel) / (seenWeight*count + novel)
		rarity += 1 / (1 + count)
	}
	far := farWeight * float64(max(distance-farSteps, 0)) * rarity
	return max((kernel.Log(odds)+far)/float64(in.parts)-newAbove, 0)
}

// unusualForKeyTerm returns the term for a value that is less likely for the example's key than for all rows.
func (s *Stepper) unusualForKeyTerm(in *featureInput, key *pastCountsOfKey) float64 {
	if key.rows <= 0 {
		return 0
	}
	odds := 1.0
	for p := in.first; p < in.first+in.parts; p++ {
		count := s.row.countWithoutSelf(s.counts[keyCellTable][key.cells[p]])
		if count < 0 {
			return 0
		}
		novel := max(float64(key.novel[p])*key.fade, 1)
		odds *= (key.rows + novel) / (count/s.row.shares[p] + novel)
	}
	if odds <= math.E {
		return 0
	}
	surprise := kernel.Log(odds) / float64(in.parts)
	switch {
	case s.m.usualPeaks:
		return max(sequenceOwnWeight*(surprise-sequenceOwnAbove), surprise-ownAbove, 0)
	case s.m.sequential:
		return sequenceOwnWeight * max(surprise-sequenceOwnAbove, 0)
	}
	return max(surprise-ownAbove, 0)
}
