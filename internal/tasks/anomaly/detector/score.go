package detector

import (
	"math"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
	"github.com/tidemill/tidemill/internal/input/feature"
)

// # The score
//
// The score is the sum over the d columns of w·(raw score − μ) / σ + rare value + unusual for key. μ and σ are running moments of the raw
// scores. w is 1, or 1/4 with a key.
//
//	term             asks                                    value
//	raw score        is this combination rare?               the column's mean −ln p in 32 feature subsets of four columns. p is (nᵢ +
//	                                                         a·m) / (nᵢ₋₁ + a), with a = 1 + N/256. A number adds its distance from the
//	                                                         median: the log odds of the rows below and above, summed over the steps from
//	                                                         the median, divided by 8d
//	rare value       was the value hardly ever seen?         ln((N + t) / (8c + t)) − 5, or 0. A new number more than 16 steps from the
//	                                                         centre adds more
//	unusual for key  is the value less likely for this key?  the largest of s − 1, 1.5·(s − 1.3) and 0, where s = ln((Nₖ + tₖ) / (cₖ/m +
//	                                                         tₖ))
//
// Two further terms replace a column's sum if they are larger: the range, and 2·(ln(N / t√d) − 3.5) for a value that was never seen. For a
// number, "never" means not among its last 16 distinct values. A row in a burst gets one more term.
//
// Sessions. Once a session's first row is counted, its values look usual for the key. A row therefore inherits 0.7 of the odds exp(s) from
// the key's last row in the same bin, within an hour. On a generated log of file accesses, that raises the AUC from 0.84 to 0.92.
//
// The calendar. Each hour is new on a job's first day, and each weekday in its first week. Their weight rises from 0 after two cycles to 1
// after six. With full weight from the start, the logins have an average precision of 0.37 instead of 0.44. With a key, the weight also
// applies to their part of μ and σ.
//
//	rejected                                              AUC or average precision on generated logins
//	the row's log loss as the score                       AUC 0.63 on the logins, instead of 0.98
//	−ln P(value given the key)                            average precision 0.10 instead of 0.42: ordinary variety drowns one odd value
//	the key as one more category                          0.71 / 0.01
//	less weight for alerts in learning                    rare usual rows stay odd, and fewer attacks are flagged
//	random projections, larger subsets, quantile buckets  no gain

// The constants of the score.
const (
	unseen = 0.05 // a category value or bin whose decayed count is below this counts as never seen
	// subsetSmoothing smooths the estimate of a conditional probability P(b | a) towards P(b). The observed counts of (a, b) outweigh P(b)
	// only if the value a occurs in more than about this share of all rows.
	subsetSmoothing      = 1.0 / 256
	medianDistanceWeight = 1.0 / 8
	// medianDistanceSmoothing smooths the score for distance from the median, which is computed from the odds (rows at or below a value) /
	// (rows above it). This share of all rows is added to both counts, so that the odds stay finite.
	medianDistanceSmoothing = 1.0 / 256
	minDeviation            = 0.05
	keyedRawScoreWeight     = 0.25 // in a job with a key, the weight of the standardized raw score (see exampleScratch.rawScoreByFeature)

	binCountWeight, rareValueThreshold = 8, 5
	// A rare number scores higher if it lies more than farSteps quantization levels from the middle level. Each further level adds up to
	// farWeight to its score.
	farWeight, farSteps  = 0.5, 16
	keySurpriseThreshold = 1
	// From format 2 on, these are the weight and the threshold of the score component for a value that is unusual for its key.
	rowByRowKeyWeight, rowByRowKeyThreshold = 1.5, 1.3
	// An alert calls a rare number high or low, rather than new, if it lies at least outlyingSteps quantization levels from the centre.
	outlyingSteps = 8
	// To a new job, every hour and every weekday would look rare. A calendar feature therefore adds no score during its first quietCycles
	// cycles (days for the hour, weeks for the weekday). Its weight then rises to 1 over risingCycles more cycles.
	quietCycles, risingCycles = 2, 4
	// In format 1, the hour adds nothing on the first day, and the weekday nothing in the first week. This applies
	// only once the job has busyRows rows.
	busyRows = 4096
)

// scoreNormalizers caches the values that are derived from the learned state and are the same for all rows. computeFromState
// refreshes them when a state is loaded, and after each block of rows.
type scoreNormalizers struct {
	// meanRawScoreByFeature holds the running mean of each feature's raw score. The mean is subtracted to centre the raw score.
	meanRawScoreByFeature []float64
	// rawScoreScaleFactor is the factor that standardizes the centred raw scores. It is inversely proportional to the standard deviation of
	// a row's total raw score, and is 0 until that deviation is known.
	rawScoreScaleFactor      float64
	distanceFromMedianScores []float64 // the score for distance from the median, for each quantized value; [numbers × feature.Steps]
	quantizedMedians         []int     // the quantized median of each numeric feature
	// timeFeatureWarmupWeights holds a weight from 0 to 1 for each feature's score. The weight of a calendar feature, such as the weekday,
	// is below 1 until the job has seen enough of its cycles. All other features have the weight 1.
	timeFeatureWarmupWeights []float64
}

func (n *scoreNormalizers) computeFromState(s *state) {
	n.meanRawScoreByFeature, n.rawScoreScaleFactor = engine.Sized(n.meanRawScoreByFeature, len(s.rawScoreSumByFeature)), 0
	mean := 0.0
	for j, sum := range s.rawScoreSumByFeature {
		n.meanRawScoreByFeature[j] = sum / max(s.rowWeightSum, 1)
		mean += n.meanRawScoreByFeature[j]
	}
	if s.rowWeightSum > 1 {
		n.rawScoreScaleFactor = 1 / math.Sqrt(max(s.rawScoreSumOfSquares/s.rowWeightSum-mean*mean, minDeviation*minDeviation))
	}
	if s.model.hasKey() {
		n.rawScoreScaleFactor *= keyedRawScoreWeight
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
			medianDistanceWeight/float64(len(s.model.features)))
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

// fillDistanceFromMedian computes the score for distance from the median of one numeric feature, and returns the quantized median. rows[q]
// is the count of rows with the quantized value q, and scores[q] receives the score of q. The score is 0 at the median and rises in both
// directions. It rises fastest where few rows lie further out.
func fillDistanceFromMedian(scores, rows []float64, weight float64) (median int) {
	all := 0.0
	for _, n := range rows {
		all += n
	}
	floor := medianDistanceSmoothing * (all + 1)
	below, odds := 0.0, 0.0
	scores[0] = 0
	for step, n := range rows[:len(rows)-1] {
		below += n
		if n != 0 || step == 0 {
			odds = kernel.Log((below + floor) / (max(all-below, 0) + floor))
		}
		scores[step+1] = scores[step] + odds
		if scores[step+1] < scores[median] {
			median = step + 1
		}
	}
	lowest := scores[median]
	for step := range scores {
		scores[step] = weight * (scores[step] - lowest)
	}
	return median
}

// exampleScratch holds the intermediate results for one example.
type exampleScratch struct {
	binCountByHistogram       []float64 // for each histogram, the count in the example's bin; negative if the table had no space for it
	binProbabilityByHistogram []float64 // for each histogram of a feature, the smoothed probability of the example's bin
	// likelihoodByFeature holds, for each feature, the product of its conditional probabilities in the random feature subsets. Multiplying
	// first saves most of the logarithms that the raw score needs.
	likelihoodByFeature []float64
	// rawScoreByFeature holds each feature's raw score: the score for a rare combination of values plus the score for distance from the
	// median, before standardization.
	rawScoreByFeature []float64

	// keyOddsByHistogram holds, for each histogram, how many times less likely the example's bin is for its key than for all rows. It is 0
	// if that is unknown.
	keyOddsByHistogram []float64

	rangeComparisons    []rangeComparison // how far each number lies outside the range of its earlier values
	continuesOutlierRun bool              // a number is beyond its range, and its previous value was too
	hitFullTable        bool              // a table had no space for one of the example's ids
	timesAlreadyCounted float64           // 1 if the tables have already counted this example, and otherwise 0
	// scoreForCalibration is the score that is added to the histogram of recent scores, which turns scores into tail probabilities. From
	// format 3 on, it excludes the components for bursts and for spikes in time series.
	scoreForCalibration float32
}

func newExampleScratch(m *Model) exampleScratch {
	histograms, features := len(m.histograms), len(m.features)
	return exampleScratch{
		binCountByHistogram:       make([]float64, histograms),
		binProbabilityByHistogram: make([]float64, histograms),
		likelihoodByFeature:       make([]float64, features),
		rawScoreByFeature:         make([]float64, features),
		keyOddsByHistogram:        make([]float64, histograms),
		rangeComparisons:          make([]rangeComparison, m.numericFeatureCount),
	}
}

// countWithoutSelf returns the leave-one-out count: it subtracts 1 from count if the tables have already counted the example. A negative
// count means that the table was full, and is returned unchanged.
func (r *exampleScratch) countWithoutSelf(count float64) float64 {
	switch {
	case count < 0:
		r.hitFullTable = true
		return count
	case count < r.timesAlreadyCounted:
		return 0
	}
	return count - r.timesAlreadyCounted
}

// scoreExample computes the score of example i, its components, its tail probability and its main reason, and stores them in the Stepper.
func (s *Stepper) scoreExample(i int, look []engine.Lookup) {
	m, r := s.model, &s.currentExample
	r.hitFullTable, r.timesAlreadyCounted = false, 0
	if i < len(s.batchInputs.Counted) && s.batchInputs.Counted[i] {
		r.timesAlreadyCounted = 1
	}
	for k, at := range s.pulledRowIndexes(i, binTable, look) {
		newValues := s.state.newValueCountByHistogram[k] + 1
		r.binCountByHistogram[k] = r.countWithoutSelf(s.pulledCountsByTable[binTable][at])
		r.binProbabilityByHistogram[k] = (max(r.binCountByHistogram[k], 0) + newValues*m.histograms[k].binPriorProbability) / (s.state.decayedRowCount + newValues)
	}
	s.computeSubsetSurprise(s.pulledRowIndexes(i, subsetTable, look))
	key := s.lookupKeyCounts(i, look)
	clear(r.keyOddsByHistogram)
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
	case m.usesPeakRateRules:
		r.scoreForCalibration = float32(score)
		s.tailProbabilities[i] = s.state.cautiousTail(float32(score), false)
		if m.treatsNumbersAsTimeSeries {
			s.addTimeSeriesScore(i)
		}
		s.loadSubstreams(i, look)
		tailOfValues := s.tailProbabilities[i]
		s.addBurstTerm(i)
		score, largest = sumOfTerms(terms)
		s.incidentByExample[i] = s.assignIncident(i, largest, tailOfValues, look)
		inIncident = s.incidentByExample[i].id != 0
	case m.learnsRowByRow:
		s.burstByExample[i] = s.findBurst(i, look)
		s.addSubstreamScore(i, s.burstByExample[i].substreamIndex, s.burstByExample[i].addedScore)
		score, largest = sumOfTerms(terms)
		r.scoreForCalibration = float32(score)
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

// computeSubsetSurprise scores how rare each feature's value is in combination with other values, and stores the result in
// rawScoreByFeature. Within a random subset of features, a feature contributes −ln P(its bin | the bins of the features before it in the
// subset). Each feature's contributions are summed, and divided by the total size of all subsets. joint holds the positions of the
// example's joint counts among the pulled rows of subsetTable.
func (s *Stepper) computeSubsetSurprise(joint []int32) {
	// A product that falls below smallest is converted to a logarithm and restarted at 1, so that it cannot underflow.
	const smallest = 1e-200
	m, r := s.model, &s.currentExample
	for j := range r.likelihoodByFeature {
		r.likelihoodByFeature[j], r.rawScoreByFeature[j] = 1, 0
	}
	smoothing := 1 + subsetSmoothing*s.state.decayedRowCount
	for subset := range slices.Chunk(m.subsetHistogramIndexes, m.featuresPerSubset) {
		before := r.binCountByHistogram[subset[0]]
		for k, histogram := range subset {
			p := r.binProbabilityByHistogram[histogram]
			if k > 0 {
				n := r.countWithoutSelf(s.pulledCountsByTable[subsetTable][joint[k-1]])
				// The count of (a, b, c) can exceed the count of (a, b) only through a hash collision, so cap it.
				if n > before {
					n = before
				}
				if n >= 0 {
					p = (n + smoothing*p) / (before + smoothing)
				}
				before = n
			}
			j := m.histograms[histogram].featureIndex
			r.likelihoodByFeature[j] *= p
			if r.likelihoodByFeature[j] < smallest {
				r.rawScoreByFeature[j] -= kernel.Log(r.likelihoodByFeature[j])
				r.likelihoodByFeature[j] = 1
			}
		}
		joint = joint[m.featuresPerSubset-1:]
	}
	for j, product := range r.likelihoodByFeature {
		r.rawScoreByFeature[j] = max(r.rawScoreByFeature[j]-kernel.Log(product), 0) / float64(len(m.subsetHistogramIndexes))
	}
}

// pastCountsOfKey holds the counts of the earlier rows that had the same key as an example.
type pastCountsOfKey struct {
	earlierRowCount          float64   // decayed count of the key's earlier rows; 0 or negative if none are known
	newValueCountByHistogram []float32 // for each histogram, how often the key had a value in a bin that was new for it; not yet decayed
	decayFactor              float64   // the factor by which newValueCountByHistogram has decayed since it was stored
	tableRowIndexByHistogram []int32   // for each histogram, the index of the fetched table row that counts this key in the example's bin
}

func (s *Stepper) lookupKeyCounts(i int, look []engine.Lookup) pastCountsOfKey {
	if !s.hasKey(i) { // rows without a key have nothing in common
		return pastCountsOfKey{}
	}
	at := s.pulledRowIndexes(i, keyTable, look)[0]
	row := s.tableRow(keyTable, at)
	return pastCountsOfKey{
		earlierRowCount:          s.currentExample.countWithoutSelf(s.pulledCountsByTable[keyTable][at]),
		newValueCountByHistogram: row[engine.FadingHead+1:],
		decayFactor:              engine.DecayFactor(s.state.decayTick - engine.DecayTickOf(row)),
		tableRowIndexByHistogram: s.pulledRowIndexes(i, keyBinTable, look),
	}
}

// featureContribution returns the contribution of feature j to the score of example i. It also adds the score for distance from the median
// to rawScoreByFeature[j]. Training uses that raw score to update the mean and the variance of raw scores.
func (s *Stepper) featureContribution(i, j int, key *pastCountsOfKey) FeatureContribution {
	in, r, steps := &s.model.features[j], &s.currentExample, s.quantizedNumericFeatures[i*s.model.numericFeatureCount:]
	// Nothing is known about a value that could not be counted.
	if slices.Min(r.binCountByHistogram[in.firstHistogramIndex:in.firstHistogramIndex+in.histogramCount]) < 0 {
		r.rawScoreByFeature[j] = s.meanRawScoreByFeature[j]
		return FeatureContribution{}
	}
	var medianScore float64
	distance, side := 0, New
	if in.denseInputIndex >= 0 && steps[in.denseInputIndex] != missingStep {
		step := int(steps[in.denseInputIndex])
		medianScore = s.distanceFromMedianScores[in.denseInputIndex*feature.Steps+step]
		distance, side = max(step-feature.MiddleStep, feature.MiddleStep-step), High
		if step < s.quantizedMedians[in.denseInputIndex] {
			side = Low
		}
	}
	r.rawScoreByFeature[j] += medianScore
	// Scale down the raw score of a calendar feature that is still warming up. In a new job, hours that were never seen would otherwise
	// inflate the variance of raw scores.
	if s.model.usesPeakRateRules && s.model.hasKey() {
		r.rawScoreByFeature[j] = float64(r.rawScoreByFeature[j] * s.timeFeatureWarmupWeights[j])
	}
	if s.timeFeatureWarmupWeights[j] == 0 {
		return FeatureContribution{}
	}

	standardized := s.rawScoreScaleFactor * (r.rawScoreByFeature[j] - s.meanRawScoreByFeature[j])
	rareValue := s.rareValueScoreTerm(in, distance)
	unusualForKey := s.unusualForKeyTerm(i, in, key)
	t := FeatureContribution{Score: standardized + rareValue + unusualForKey, Kind: RareCombination}
	switch {
	case unusualForKey > max(standardized, rareValue, 0):
		t.Kind = UnusualForKey
	case rareValue > max(standardized, 0) && distance < outlyingSteps:
		t.Kind = New
	case rareValue > max(standardized, 0), medianScore > 0 && 2*s.rawScoreScaleFactor*medianScore > standardized:
		t.Kind = side
	}
	if s.model.learnsRowByRow {
		if far := s.outlierTerm(i, in); far.Score > 0 && far.Score+min(standardized, 0) > t.Score {
			t = FeatureContribution{Score: far.Score + min(standardized, 0), Kind: far.Kind}
		}
		t.Score *= s.timeFeatureWarmupWeights[j]
	}
	return t
}

// outlierTerm returns the score component for a number outside its key's range, or for a new value in a column that rarely has new values.
func (s *Stepper) outlierTerm(i int, in *featureInput) FeatureContribution {
	t := FeatureContribution{Kind: New}
	if in.denseInputIndex < 0 {
		if in.Part == "" && s.currentExample.binCountByHistogram[in.firstHistogramIndex] == 0 {
			t.Score = unseenTerm(s.state.decayedRowCount, s.state.newValueCountByHistogram[in.firstHistogramIndex], len(s.model.features))
		}
		return t
	}
	n := &s.state.numericFeatures[in.denseInputIndex]
	found := s.currentExample.rangeComparisons[in.denseInputIndex]
	x := s.batchInputs.Dense[i*s.model.numericFeatureCount+in.denseInputIndex]
	if s.state.decayedRowCount > 64*n.rowsWithUnseenValue && x == x && !n.isRecentValue(float64(x)) {
		t.Score = unseenTerm(s.state.decayedRowCount, n.rowsWithUnseenValue, len(s.model.features))
	}
	if term := n.rangeTerm(found.logRelativeDistance, s.model.numericFeatureCount); term > t.Score {
		t = FeatureContribution{Score: term, Kind: High}
		s.currentExample.continuesOutlierRun = s.currentExample.continuesOutlierRun || found.previousWasOutlierToo
		if found.distanceFromRange < 0 {
			t.Kind = Low
		}
	}
	return t
}

// rareValueScoreTerm returns the score component for a value that was hardly ever seen. distance is the number of quantization steps
// between a number and the middle step; it is 0 for other features.
func (s *Stepper) rareValueScoreTerm(in *featureInput, distance int) float64 {
	odds, rarity := 1.0, 0.0
	for p := in.firstHistogramIndex; p < in.firstHistogramIndex+in.histogramCount; p++ {
		newValues, count := s.state.newValueCountByHistogram[p]+1, s.currentExample.binCountByHistogram[p]
		odds *= (s.state.decayedRowCount + newValues) / (binCountWeight*count + newValues)
		rarity += 1 / (1 + count)
	}
	far := farWeight * float64(max(distance-farSteps, 0)) * rarity
	return max((kernel.Log(odds)+far)/float64(in.histogramCount)-rareValueThreshold, 0)
}

// unusualForKeyTerm returns the score component for a value that is less likely for the key of example i than for all rows.
func (s *Stepper) unusualForKeyTerm(i int, in *featureInput, key *pastCountsOfKey) float64 {
	if key.earlierRowCount <= 0 {
		return 0
	}
	odds := 1.0
	for p := in.firstHistogramIndex; p < in.firstHistogramIndex+in.histogramCount; p++ {
		count := s.currentExample.countWithoutSelf(s.pulledCountsByTable[keyBinTable][key.tableRowIndexByHistogram[p]])
		if count < 0 {
			return 0
		}
		newValues := max(float64(key.newValueCountByHistogram[p])*key.decayFactor, 1)
		binOdds := (key.earlierRowCount + newValues) / (count/s.currentExample.binProbabilityByHistogram[p] + newValues)
		if count > 0 {
			binOdds = max(binOdds, s.repeatedOdds(i, key.tableRowIndexByHistogram[p]))
		}
		s.currentExample.keyOddsByHistogram[p] = binOdds
		odds *= binOdds
	}
	if odds <= math.E {
		return 0
	}
	surprise := kernel.Log(odds) / float64(in.histogramCount)
	switch {
	case s.model.usesPeakRateRules:
		return max(rowByRowKeyWeight*(surprise-rowByRowKeyThreshold), surprise-keySurpriseThreshold, 0)
	case s.model.learnsRowByRow:
		return rowByRowKeyWeight * max(surprise-rowByRowKeyThreshold, 0)
	}
	return max(surprise-keySurpriseThreshold, 0)
}
