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
	unseen       = 0.05      // a category value or bin whose decayed count is below this counts as never seen
	viewTrust    = 1.0 / 256 // smoothing: a combination of values needs this share of all rows before its count outweighs the prior
	reachWeight  = 1.0 / 8
	reachFloor   = 1.0 / 256 // smoothing: this share of the rows is added on both sides of a value, so that its odds stay finite
	minDeviation = 0.05
	keyedShape   = 0.25 // in a job with a key, the weight of the score for rare combinations of values

	seenWeight, newAbove = 8, 5
	farWeight, farSteps  = 0.5, 16 // a rare number scores farWeight more for each quantization level beyond farSteps from the centre
	ownAbove             = 1
	// With edition.Incidents, these are the weight and the threshold of the score component for a value that is unusual for its key.
	sequenceOwnWeight, sequenceOwnAbove = 1.5, 1.3
	// An alert calls a rare number high or low, rather than new, if it lies at least outlyingSteps quantization levels from the centre.
	outlyingSteps = 8
	// A new job has seen no hour or weekday yet, so all would look rare. These features therefore add no score for the first quietCycles days
	// or weeks, and reach their full weight after risingCycles more.
	quietCycles, risingCycles = 2, 4
	// Before edition.Incidents, the hour adds nothing on the first day, and the weekday nothing in the first week. This applies
	// only once the job has busyRows rows.
	busyRows = 4096
)

// scoreNormalizers caches the values that are derived from the learned state and are the same for all rows. computeFromState
// refreshes them when a state is loaded, and after each block of rows.
type scoreNormalizers struct {
	meanRareCombinationScoreByFeature []float64 // each feature's mean raw score for rare combinations of values, subtracted to centre it
	// jointRarityWeight standardizes the score for rare combinations of feature values. It is inversely proportional to that score's standard
	// deviation, and 0 until that is known.
	jointRarityWeight        float64
	distanceFromMedianScores []float64 // the score for distance from the median, for each quantized value; [numbers × feature.Steps]
	quantizedMedians         []int     // the quantized median of each numeric feature
	// timeFeatureWarmupWeights holds the factor of each feature's score. It is below 1 for a part of a time that has not recurred often enough.
	timeFeatureWarmupWeights []float64
}

func (n *scoreNormalizers) computeFromState(s *state) {
	n.meanRareCombinationScoreByFeature, n.jointRarityWeight = engine.Sized(n.meanRareCombinationScoreByFeature, len(s.jointRaritySumByFeature)), 0
	mean := 0.0
	for j, sum := range s.jointRaritySumByFeature {
		n.meanRareCombinationScoreByFeature[j] = sum / max(s.rowWeightSum, 1)
		mean += n.meanRareCombinationScoreByFeature[j]
	}
	if s.rowWeightSum > 1 {
		n.jointRarityWeight = 1 / math.Sqrt(max(s.jointRaritySumOfSquares/s.rowWeightSum-mean*mean, minDeviation*minDeviation))
	}
	if s.model.hasKey() {
		n.jointRarityWeight *= keyedShape
	}

	n.timeFeatureWarmupWeights = engine.Sized(n.timeFeatureWarmupWeights, len(s.model.features))
	for j := range s.model.features {
		n.timeFeatureWarmupWeights[j] = s.calendarWeight(s.model.features[j].calendarCycleMillis)
	}

	n.distanceFromMedianScores = engine.Sized(n.distanceFromMedianScores, len(s.quantizedValueCounts))
	n.quantizedMedians = engine.Sized(n.quantizedMedians, s.model.numericFeatureCount)
	for k := range n.quantizedMedians {
		at := k * feature.Steps
		n.quantizedMedians[k] = fillDistanceFromMedian(n.distanceFromMedianScores[at:at+feature.Steps], s.quantizedValueCounts[at:at+feature.Steps],
			reachWeight/float64(len(s.model.features)))
	}
}

// calendarWeight returns the weight, from 0 to 1, of a feature such as the weekday, whose values recur every cycle milliseconds. The
// weight is low until the job has seen enough cycles. cycle is 0 for other features, whose weight is 1.
func (s *state) calendarWeight(cycle int64) float64 {
	switch {
	case cycle == 0:
		return 1
	case s.model.learnsRowByRow:
		return min(max(float64(s.elapsedEventMillis)/float64(cycle)-quietCycles, 0)/risingCycles, 1)
	case s.elapsedEventMillis < cycle && s.rowsSeen >= busyRows:
		return 0
	}
	return 1
}

// fillDistanceFromMedian writes to reach the score for each quantized value of a number, and returns the quantized median. rows holds the
// count of rows with each value. The score is 0 at the median, and rises outwards, the more so the fewer rows lie beyond.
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
	binCountByHistogram       []float64 // for each histogram, the count in the example's bin; negative if the table had no space to count it
	binProbabilityByHistogram []float64 // for each histogram of a feature, the smoothed probability of the example's bin
	// probabilityProductByFeature multiplies each feature's conditional probabilities over all random feature subsets, so that few
	// logarithms are needed. The feature's score for rare combinations of values is computed from that product.
	probabilityProductByFeature []float64
	jointRarityByFeature        []float64

	rangeComparisons        []rangeComparison // how far each number lies outside the range of its earlier values
	continuesOutlierRun     bool              // a number is beyond its range, and its previous value was too
	hitFullTable            bool              // a table had no space for one of the example's ids
	ownContributionToCounts float64           // 1 if the tables have already counted this example, and otherwise 0
	scoreForHistogram       float32           // the score from which tail probabilities are learned; with edition.UsualPeaks, without bursts and spikes
}

func newExampleScratch(m *Model) exampleScratch {
	parts, inputs := len(m.histograms), len(m.features)
	return exampleScratch{
		binCountByHistogram:         make([]float64, parts),
		binProbabilityByHistogram:   make([]float64, parts),
		probabilityProductByFeature: make([]float64, inputs),
		jointRarityByFeature:        make([]float64, inputs),
		rangeComparisons:            make([]rangeComparison, m.numericFeatureCount),
	}
}

// countWithoutSelf returns a count without the example's own. A negative count, from a full table, stays negative.
func (r *exampleScratch) countWithoutSelf(count float64) float64 {
	switch {
	case count < 0:
		r.hitFullTable = true
		return count
	case count < r.ownContributionToCounts:
		return 0
	}
	return count - r.ownContributionToCounts
}

// scoreExample computes the score of example i, its components, its tail probability and its main reason, and stores them in the Stepper.
func (s *Stepper) scoreExample(i int, look []engine.Lookup) {
	m, r := s.model, &s.currentExample
	r.hitFullTable, r.ownContributionToCounts = false, 0
	if i < len(s.batchInputs.Counted) && s.batchInputs.Counted[i] {
		r.ownContributionToCounts = 1
	}
	for k, at := range s.pulledRowIndexes(i, binTable, look) {
		novel := s.state.emptyBinHitsByHistogram[k] + 1
		r.binCountByHistogram[k] = r.countWithoutSelf(s.pulledCountsByTable[binTable][at])
		r.binProbabilityByHistogram[k] = (max(r.binCountByHistogram[k], 0) + novel*m.histograms[k].binPriorProbability) / (s.state.decayedRowCount + novel)
	}
	s.computeSubsetSurprise(s.pulledRowIndexes(i, viewTable, look))
	key := s.lookupKeyCounts(i, look)
	if m.learnsRowByRow {
		s.compareNumbers(i, look)
	}
	terms := s.FeatureContributions(i)
	clear(terms)
	for j := range m.features {
		terms[j] = s.featureContribution(i, j, &key)
	}

	score, largest := sumOfTerms(terms)
	inIncident := false
	switch {
	case m.hasUsualPeaksEdition:
		r.scoreForHistogram = float32(score)
		s.tailProbabilities[i] = s.state.cautiousTail(float32(score), false)
		if m.treatsNumbersAsTimeSeries {
			s.addTimeSeriesScore(i)
		}
		s.loadSubstreams(i, look)
		s.addBurstTerm(i)
		score, largest = sumOfTerms(terms)
		s.incidentMembers[i] = s.assignIncident(i, largest)
		inIncident = s.incidentMembers[i].id != 0
	case m.learnsRowByRow:
		s.burstByExample[i] = s.findBurst(i, look)
		s.addSubstreamScore(i, s.burstByExample[i].substreamIndex, s.burstByExample[i].addedScore)
		score, largest = sumOfTerms(terms)
		r.scoreForHistogram = float32(score)
		s.tailProbabilities[i] = s.state.cautiousTail(float32(score), terms[largest].Kind == Burst)
		inIncident = s.IsAlert(i) || s.burstByExample[i].addedScore > 0
	default:
		s.tailProbabilities[i] = s.state.tailProbability(float32(score))
	}

	out := &s.result
	out.Predictions[i], out.Losses[i] = float32(score), 0
	if s.IsAlert(i) {
		out.Losses[i] = 1
	}
	out.Findings[i] = engine.AnomalyFinding{Reason: largest*kindCount(m.spec) + int(terms[largest].Kind), Uncounted: r.hitFullTable, InIncident: inIncident}
}

// sumOfTerms returns a score, and the index of its largest component.
func sumOfTerms(terms []FeatureContribution) (score float64, largest int) {
	for j, t := range terms {
		score += t.Score
		if t.Score > terms[largest].Score {
			largest = j
		}
	}
	return score, largest
}

// IsWithinBudget reports whether a tail probability is at most the share of rows on which the job may alert (anomalies.alerts).
func IsWithinBudget(s *tidemill.Spec, tail float64) bool { return tail <= s.Anomalies.Alerts.Share() }

// computeSubsetSurprise scores how rare each feature's value is in combination with others. It averages −ln P(the feature's bin | the bins
// of the preceding features) over the random feature subsets. joint locates the example's joint counts in viewTable.
func (s *Stepper) computeSubsetSurprise(joint []int32) {
	const smallest = 1e-200 // further factors cannot make a product underflow from here
	m, r := s.model, &s.currentExample
	for j := range r.probabilityProductByFeature {
		r.probabilityProductByFeature[j], r.jointRarityByFeature[j] = 1, 0
	}
	trust := 1 + viewTrust*s.state.decayedRowCount
	for view := range slices.Chunk(m.histogramsOfFeatureSubsets, m.featuresPerSubset) {
		before := r.binCountByHistogram[view[0]]
		for k, part := range view {
			p := r.binProbabilityByHistogram[part]
			if k > 0 {
				n := r.countWithoutSelf(s.pulledCountsByTable[viewTable][joint[k-1]])
				if n > before { // a joint count can exceed the count of its prefix only by a hash collision
					n = before
				}
				if n >= 0 {
					p = (n + trust*p) / (before + trust)
				}
				before = n
			}
			j := m.histograms[part].featureIndex
			r.probabilityProductByFeature[j] *= p
			if r.probabilityProductByFeature[j] < smallest {
				r.jointRarityByFeature[j] -= kernel.Log(r.probabilityProductByFeature[j])
				r.probabilityProductByFeature[j] = 1
			}
		}
		joint = joint[m.featuresPerSubset-1:]
	}
	for j, product := range r.probabilityProductByFeature {
		r.jointRarityByFeature[j] = max(r.jointRarityByFeature[j]-kernel.Log(product), 0) / float64(len(m.histogramsOfFeatureSubsets))
	}
}

// pastCountsOfKey holds the counts of the earlier rows that had the same key as an example.
type pastCountsOfKey struct {
	earlierRowCount         float64   // decayed count of the key's earlier rows; 0 or negative if none are known
	emptyBinHitsByHistogram []float32 // for each histogram, how often the key had a value in a bin that was new for it; not yet decayed
	decayFactor             float64   // the factor by which emptyBinHitsByHistogram has decayed since it was stored
	binTableRowIndexes      []int32   // for each histogram, the index of the fetched table row that counts this key in the example's bin
}

func (s *Stepper) lookupKeyCounts(i int, look []engine.Lookup) pastCountsOfKey {
	if !s.hasKey(i) { // rows without a key have nothing in common
		return pastCountsOfKey{}
	}
	at := s.pulledRowIndexes(i, keyTable, look)[0]
	row := s.tableRow(keyTable, at)
	return pastCountsOfKey{
		earlierRowCount: s.currentExample.countWithoutSelf(s.pulledCountsByTable[keyTable][at]), emptyBinHitsByHistogram: row[engine.FadingHead+1:],
		decayFactor: engine.DecayFactor(s.state.decayTick - engine.DecayTickOf(row)), binTableRowIndexes: s.pulledRowIndexes(i, keyBinTable, look),
	}
}

// featureContribution returns the contribution of feature j to the score of example i. It also completes the feature's entry in
// jointRarityByFeature, from which training learns how to standardize scores.
func (s *Stepper) featureContribution(i, j int, key *pastCountsOfKey) FeatureContribution {
	in, r, steps := &s.model.features[j], &s.currentExample, s.quantizedNumericFeatures[i*s.model.numericFeatureCount:]
	if slices.Min(r.binCountByHistogram[in.firstHistogramIndex:in.firstHistogramIndex+in.histogramCount]) < 0 { // nothing is known about a value that could not be counted
		r.jointRarityByFeature[j] = s.meanRareCombinationScoreByFeature[j]
		return FeatureContribution{}
	}
	var reach float64
	distance, side := 0, New
	if in.numberIndex >= 0 && steps[in.numberIndex] != missingStep {
		step := int(steps[in.numberIndex])
		reach = s.distanceFromMedianScores[in.numberIndex*feature.Steps+step]
		distance, side = max(step-feature.MiddleStep, feature.MiddleStep-step), High
		if step < s.quantizedMedians[in.numberIndex] {
			side = Low
		}
	}
	r.jointRarityByFeature[j] += reach
	if s.model.hasUsualPeaksEdition && s.model.hasKey() { // otherwise the unseen hours of a young job would inflate the variance
		r.jointRarityByFeature[j] = float64(r.jointRarityByFeature[j] * s.timeFeatureWarmupWeights[j])
	}
	if s.timeFeatureWarmupWeights[j] == 0 {
		return FeatureContribution{}
	}

	shape := s.jointRarityWeight * (r.jointRarityByFeature[j] - s.meanRareCombinationScoreByFeature[j])
	fresh := s.rareValueScoreTerm(in, distance)
	own := s.unusualForKeyTerm(in, key)
	t := FeatureContribution{Score: shape + fresh + own, Kind: RareCombination}
	switch {
	case own > max(shape, fresh, 0):
		t.Kind = UnusualForKey
	case fresh > max(shape, 0) && distance < outlyingSteps:
		t.Kind = New
	case fresh > max(shape, 0), reach > 0 && 2*s.jointRarityWeight*reach > shape:
		t.Kind = side
	}
	if s.model.learnsRowByRow {
		if far := s.outlierTerm(i, in); far.Score > 0 && far.Score+min(shape, 0) > t.Score {
			t = FeatureContribution{Score: far.Score + min(shape, 0), Kind: far.Kind}
		}
		t.Score *= s.timeFeatureWarmupWeights[j]
	}
	return t
}

// outlierTerm returns the score component for a number outside its key's range, or for a new value in a column that rarely has new values.
func (s *Stepper) outlierTerm(i int, in *featureInput) FeatureContribution {
	t := FeatureContribution{Kind: New}
	if in.numberIndex < 0 {
		if in.Part == "" && s.currentExample.binCountByHistogram[in.firstHistogramIndex] == 0 {
			t.Score = unseenTerm(s.state.decayedRowCount, s.state.emptyBinHitsByHistogram[in.firstHistogramIndex], len(s.model.features))
		}
		return t
	}
	n := &s.state.numericFeatures[in.numberIndex]
	found := s.currentExample.rangeComparisons[in.numberIndex]
	x := s.batchInputs.Dense[i*s.model.numericFeatureCount+in.numberIndex]
	if s.state.decayedRowCount > 64*n.rowsWithUnseenValue && x == x && !n.isListed(float64(x)) {
		t.Score = unseenTerm(s.state.decayedRowCount, n.rowsWithUnseenValue, len(s.model.features))
	}
	if term := n.rangeTerm(found.logDistanceInRangeWidths, s.model.numericFeatureCount); term > t.Score {
		t = FeatureContribution{Score: term, Kind: High}
		s.currentExample.continuesOutlierRun = s.currentExample.continuesOutlierRun || found.previousWasOutlierToo
		if found.distanceFromRange < 0 {
			t.Kind = Low
		}
	}
	return t
}

// rareValueScoreTerm returns the score component for a value that was hardly ever seen. distance is the number of quantization steps between a
// number and the middle step; it is 0 for other features.
func (s *Stepper) rareValueScoreTerm(in *featureInput, distance int) float64 {
	odds, rarity := 1.0, 0.0
	for p := in.firstHistogramIndex; p < in.firstHistogramIndex+in.histogramCount; p++ {
		novel, count := s.state.emptyBinHitsByHistogram[p]+1, s.currentExample.binCountByHistogram[p]
		odds *= (s.state.decayedRowCount + novel) / (seenWeight*count + novel)
		rarity += 1 / (1 + count)
	}
	far := farWeight * float64(max(distance-farSteps, 0)) * rarity
	return max((kernel.Log(odds)+far)/float64(in.histogramCount)-newAbove, 0)
}

// unusualForKeyTerm returns the score component for a value that is less likely for the example's key than for all rows.
func (s *Stepper) unusualForKeyTerm(in *featureInput, key *pastCountsOfKey) float64 {
	if key.earlierRowCount <= 0 {
		return 0
	}
	odds := 1.0
	for p := in.firstHistogramIndex; p < in.firstHistogramIndex+in.histogramCount; p++ {
		count := s.currentExample.countWithoutSelf(s.pulledCountsByTable[keyBinTable][key.binTableRowIndexes[p]])
		if count < 0 {
			return 0
		}
		novel := max(float64(key.emptyBinHitsByHistogram[p])*key.decayFactor, 1)
		odds *= (key.earlierRowCount + novel) / (count/s.currentExample.binProbabilityByHistogram[p] + novel)
	}
	if odds <= math.E {
		return 0
	}
	surprise := kernel.Log(odds) / float64(in.histogramCount)
	switch {
	case s.model.hasUsualPeaksEdition:
		return max(sequenceOwnWeight*(surprise-sequenceOwnAbove), surprise-ownAbove, 0)
	case s.model.learnsRowByRow:
		return sequenceOwnWeight * max(surprise-sequenceOwnAbove, 0)
	}
	return max(surprise-ownAbove, 0)
}
