package drift

import (
	"math"
	"slices"
	"strings"
)

// columnValue is the value of one column in one row.
type columnValue struct {
	missing bool
	x       float64 // the number, or the result of lengthCollapsingDigits for a text
	word    uint64  // hash of a text; 0 for numbers
	text    string  // the text itself, which points into the batch's memory
}

// A binningSample is one of the first values of a column, from which the bins are derived. x is NaN for a missing value.
type binningSample struct {
	x    float64
	word uint64
}

// Indexes of the shares, which are the fractions of rows that are tracked for each block. The histogram bins of numbers
// start at the index named bins. For texts they are followed by the frequent words, the other known words, and the new
// words.
const (
	missing  = iota // fraction of rows without a value
	repeated        // fraction of rows that repeat the previous row's value
	outside         // fraction of numbers far outside the earlier range
	bins
)

const (
	learnBlocks = 10 // number of initial blocks from which the bins are derived, before any comparison
	// learnParts is the number of initial blocks from which the bins are derived if the topic has several partitions.
	// It replaces learnBlocks, because partitions are read in turn and their rows may differ.
	learnParts = 40
	binEdges   = 9    // number of edges between the ten bins
	mostWords  = 10   // number of frequent words that get their own share
	knownWords = 4096 // limit on the words that are remembered in order to recognize new ones

	averageWeight         = 0.1   // weight of the newest block in a moving average
	varianceBlocks        = 100   // number of blocks over which the variance of a share is averaged
	initialVarianceFactor = 2     // safety factor on the variance that was measured in the initial blocks
	priorBlocks           = 20    // weight of the initial variance estimate, in blocks
	varianceDelay         = 5     // blocks before a deviation enters the variance, so that a change cannot mask itself
	largestDeviationUnits = 1.5   // The normal deviation of a share is at least its largest past deviation divided by this number.
	deviationDecay        = 0.999 // factor by which the largest past deviation decays per block
	minVariance           = 1.1   // minimum variance of a share: its sampling variance of 1 plus the variance of its moving average
	cautionFactor         = 4     // factor by which each alarm raises the minimum variance
	maxCaution            = 512   // limit on the total factor by which alarms raise the minimum variance
	cautionDecay          = 0.998 // factor per block by which the accumulated increase of the minimum variance decays
	clip                  = 8     // a deviation is clipped to this multiple of the normal deviation
	maxEvidence           = 1e9   // limit on the accumulated evidence
)

// bets lists the shifts of a tracked fraction that the detector tests for, in units of its normal deviation. Evidence
// is collected separately for each shift.
var bets = [...]float64{1, 2, 4, -1, -2, -4}

// A columnBlockStats holds the statistics of one column and compares each new block with them.
type columnBlockStats struct {
	block         int     // number of rows per block
	learn         int     // number of initial blocks from which the bins are derived
	priorVariance float64 // variance that is assumed for each share before any has been measured

	learned     []binningSample   // initial values, kept until the bins are known
	sampleTexts map[uint64]string // texts of the initial values by hash, for up to knownWords words
	edges       []float64
	words       map[uint64]int // index in names of each frequent word, by hash
	names       []string       // texts of the frequent words
	known       map[uint64]struct{}
	trends      bool // true if the numbers only rise or fall, like ids and times; then only missing values are watched
	texts       bool
	ids         bool    // true if most texts occur only once or a few times; then individual words are not watched
	lo, hi      float64 // range of the numbers seen so far
	last        columnValue

	rows            int
	count           []float64
	sum, present    float64
	low, high       float64 // range of the numbers in the current block
	mean            float64 // moving average of the numbers in earlier blocks
	shares          []rowFractionStats
	waiting         [][]float64 // deviations of the shares in the last blocks, not yet included in the variance
	blocks, caution float64
}

// A rowFractionStats holds the history of one fraction of rows, on a scale on which its sampling variance is always 1.
type rowFractionStats struct {
	mean, variance, maxDeviation float64
	evidence                     [len(bets)]float64
}

// typicalFractionDeviation returns the normal deviation of a tracked fraction from its mean. Changes are measured in this unit.
func (s *columnBlockStats) typicalFractionDeviation(h *rowFractionStats) float64 {
	return max(math.Sqrt(max(h.variance, minVariance*s.caution)), h.maxDeviation/largestDeviationUnits)
}

// add adds a row. At the end of a block it returns the strongest change with its evidence, and otherwise nil.
func (s *columnBlockStats) add(v columnValue) *rowFractionChange {
	if s.shares == nil {
		s.addBinningSample(v)
		return nil
	}
	s.countRow(v)
	if s.rows < s.block {
		return nil
	}
	c := s.compareWithEarlierBlocks()
	s.clear()
	return c
}

// addBinningSample stores one of the initial values, and derives the bins once there are enough.
func (s *columnBlockStats) addBinningSample(v columnValue) {
	if s.sampleTexts == nil {
		s.sampleTexts = map[uint64]string{}
	}
	if v.missing {
		v.x = math.NaN()
	} else if _, ok := s.sampleTexts[v.word]; v.text != "" && !ok && len(s.sampleTexts) < knownWords {
		s.sampleTexts[v.word] = strings.Clone(v.text[:min(len(v.text), 40)])
	}
	if s.learned = append(s.learned, binningSample{v.x, v.word}); len(s.learned) == s.learn*s.block {
		s.initBins()
	}
}

// initBins derives the bins and the initial statistics from the stored initial values.
func (s *columnBlockStats) initBins() {
	var numbers []float64
	often := map[uint64]int{}
	s.known, s.words, s.names = map[uint64]struct{}{}, map[uint64]int{}, nil
	up, down := 0, 0
	for _, v := range s.learned {
		if v.x != v.x {
			continue
		}
		if n := len(numbers); n > 0 && v.x > numbers[n-1] {
			up++
		} else if n > 0 && v.x < numbers[n-1] {
			down++
		}
		numbers = append(numbers, v.x)
		if v.word != 0 {
			s.texts = true
			often[v.word]++
			s.recordWordIfNew(v.word)
		}
	}
	end := append([]float64(nil), numbers[len(numbers)-len(numbers)/s.learn:]...)
	slices.Sort(end)
	slices.Sort(numbers)
	if n := len(numbers); !s.texts && n > s.block && max(up, down) > 9*min(up, down) {
		// The median of the last block must confirm the trend, because a time of day also rises but then starts over.
		middle := end[len(end)/2]
		s.trends = up > down && middle > numbers[n*4/5] || up < down && middle < numbers[n/5]
	}
	s.edges, s.lo, s.hi = nil, math.Inf(1), math.Inf(-1)
	if n := len(numbers); n > 0 {
		s.lo, s.hi = numbers[0], numbers[n-1]
		for k := range binEdges {
			s.edges = append(s.edges, numbers[(k+1)*(n-1)/(binEdges+1)])
		}
		s.edges = slices.Compact(s.edges)
	}
	frequent := make([]uint64, 0, len(often))
	for w := range often {
		frequent = append(frequent, w)
	}
	slices.SortFunc(frequent, func(a, b uint64) int {
		if often[a] != often[b] {
			return often[b] - often[a]
		}
		if a < b {
			return -1
		}
		return 1
	})
	s.ids = len(often) > len(s.learned)/4
	for _, w := range frequent[:min(mostWords, len(frequent))] {
		s.words[w] = len(s.names)
		s.names = append(s.names, s.sampleTexts[w])
	}
	n := bins + 2*len(s.edges) + 1
	if s.texts && !s.ids {
		n += len(s.names) + 2
	}
	if s.trends {
		n = missing + 1
	}
	s.count, s.shares = make([]float64, n), make([]rowFractionStats, n)
	learned := s.learned
	s.learned, s.sampleTexts, s.waiting, s.blocks, s.mean = nil, nil, nil, priorBlocks, 0
	s.clear()
	clear(s.known)
	squares, blocks := make([]float64, n), float64(s.learn)
	for i, v := range learned {
		s.countRow(columnValue{missing: v.x != v.x, x: v.x, word: v.word})
		if (i+1)%s.block != 0 {
			continue
		}
		for k := range s.shares {
			x := s.varianceStabilizedFraction(k)
			s.shares[k].mean += x / blocks
			squares[k] += x * x
		}
		if s.texts && !s.ids { // at first all words are new, so use only the last block's share of new words
			s.shares[n-1].mean = s.varianceStabilizedFraction(n - 1)
		}
		s.mean += s.blockMean() / blocks
		s.clear()
	}
	for k := range s.shares {
		h := &s.shares[k]
		strayed := (squares[k] - blocks*h.mean*h.mean) / (blocks - 1)
		h.variance = max(s.priorVariance*s.caution, initialVarianceFactor*strayed)
	}
}

// recordWordIfNew records a word, and reports whether it is new. It returns false once knownWords words are recorded.
func (s *columnBlockStats) recordWordIfNew(word uint64) bool {
	if _, ok := s.known[word]; ok || len(s.known) == knownWords {
		return false
	}
	s.known[word] = struct{}{}
	return true
}

// countRow adds a row to the counts of the current block.
func (s *columnBlockStats) countRow(v columnValue) {
	s.rows++
	if v.missing {
		s.count[missing]++
		return
	}
	s.sum, s.present = s.sum+v.x, s.present+1
	s.low, s.high = min(s.low, v.x), max(s.high, v.x)
	if s.trends {
		return
	}
	if s.last.word == v.word && s.last.x == v.x && !s.last.missing {
		s.count[repeated]++
	}
	s.last = v
	if width := (s.hi - s.lo) / 2; v.x > s.hi+width || v.x < s.lo-width {
		s.count[outside]++
	}
	at, exact := slices.BinarySearch(s.edges, v.x)
	at *= 2
	if exact {
		at++
	}
	s.count[bins+at]++
	if !s.texts || s.ids {
		return
	}
	at = bins + 2*len(s.edges) + 1
	if k, ok := s.words[v.word]; ok {
		s.count[at+k]++
	} else if s.recordWordIfNew(v.word) {
		s.count[at+len(s.names)+1]++
	} else {
		s.count[at+len(s.names)]++
	}
}

func (s *columnBlockStats) clear() {
	clear(s.count)
	s.rows, s.sum, s.present, s.low, s.high = 0, 0, 0, math.Inf(1), math.Inf(-1)
}

// varianceStabilizedFraction returns the k-th tracked fraction of the current block, transformed so that its sampling error is 1 whatever
// its value.
func (s *columnBlockStats) varianceStabilizedFraction(k int) float64 {
	return stabilizeVariance(s.count[k]/float64(s.rows), s.rows)
}

func stabilizeVariance(share float64, rows int) float64 {
	return 2 * math.Sqrt(float64(rows)) * math.Asin(math.Sqrt(share))
}

// blockMean returns the mean of the current block, or the mean of earlier blocks if this one has no values.
func (s *columnBlockStats) blockMean() float64 {
	if s.present == 0 {
		return s.mean
	}
	return s.sum / s.present
}

// compareWithEarlierBlocks compares the current block with earlier blocks, and updates the evidence and the moving averages.
func (s *columnBlockStats) compareWithEarlierBlocks() *rowFractionChange {
	strayed := make([]float64, len(s.shares))
	s.caution = max(1, s.caution*cautionDecay)
	total, sums := 0.0, make([]float64, len(s.shares))
	for k := range s.shares {
		h := &s.shares[k]
		strayed[k] = s.varianceStabilizedFraction(k) - h.mean
		z := min(max(strayed[k]/s.typicalFractionDeviation(h), -clip), clip)
		for i, b := range bets {
			h.evidence[i] = min(maxEvidence, (h.evidence[i]+1)*math.Exp(b*z-b*b/2))
			sums[k] += h.evidence[i] / float64(len(bets))
		}
		total += sums[k] / float64(len(s.shares))
	}
	reported, strongest := 0, slices.Max(sums)
	for k, sum := range sums { // among shares with similar evidence, report the one that is easiest to understand
		if sum > strongest/10 && (sums[reported] <= strongest/10 || s.fractionReportPriority(k) > s.fractionReportPriority(reported)) {
			reported = k
		}
	}
	c := s.compareFractionWithPast(reported)
	c.evidence = total
	if s.waiting = append(s.waiting, strayed); len(s.waiting) > varianceDelay {
		s.blocks = min(s.blocks+1, varianceBlocks)
		for k, d := range s.waiting[0] {
			h := &s.shares[k]
			h.variance += (d*d - h.variance) / s.blocks
			h.maxDeviation = max(h.maxDeviation*deviationDecay, math.Abs(d))
		}
		s.waiting = s.waiting[1:]
	}
	for k, d := range strayed {
		s.shares[k].mean += averageWeight * d
	}
	s.mean += averageWeight * (s.blockMean() - s.mean)
	// The range grows by at most half in each direction, so that one wild value does not hide later ones.
	if width := (s.hi - s.lo) / 2; width > 0 {
		s.low, s.high = max(s.low, s.lo-width), min(s.high, s.hi+width)
	}
	s.lo, s.hi = min(s.lo, s.low), max(s.hi, s.high)
	return c
}

// fractionReportPriority ranks the k-th tracked fraction by how well it explains a change to a user. A higher rank is better.
func (s *columnBlockStats) fractionReportPriority(k int) int {
	switch words := bins + 2*len(s.edges) + 1; {
	case k == missing:
		return 5
	case s.texts && k >= words+len(s.names):
		return 4
	case k == outside:
		return 3
	case k >= words:
		return 2
	case k == repeated:
		return 1
	}
	return 0
}

// resetAfterAlarm starts to learn the column from scratch after an alarm. It makes the next alarm harder to raise, because a
// column that has changed once may change back.
func (s *columnBlockStats) resetAfterAlarm() {
	s.shares, s.caution = nil, min(cautionFactor*s.caution, maxCaution)
	s.learned = make([]binningSample, 0, s.learn*s.block)
}
