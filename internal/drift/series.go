package drift

import (
	"math"
	"slices"
	"strings"
)

// value is one row's of a column.
type value struct {
	missing bool
	x       float64 // a number, or how long a text is
	word    uint64  // of texts: their hash
	text    string  // that was hashed, of the batch's memory
}

// first is a row that bins are to be taken from; x is NaN where there is no value.
type first struct {
	x    float64
	word uint64
}

// Shares of each block, by index. Behind them come bins of numbers, and of texts frequent words, other known ones and new ones.
const (
	missing  = iota // rows without a value
	repeated        // rows with the value of the row before
	outside         // numbers far outside of those before
	bins
)

const (
	learnBlocks = 10   // from which the bins are taken, before anything is compared
	learnParts  = 40   // where partitions are read by turns, whose rows may differ
	tenths      = 9    // edges between bins
	mostWords   = 10   // that have a share each
	knownWords  = 4096 // that are told from new ones

	follow   = 0.1   // of its distance to a new share an average goes
	steady   = 100   // blocks that the variance of a share is an average of
	unsure   = 2     // times the variance within the first blocks is taken for that of those to come
	before   = 20    // blocks that what is taken for its variance before any came counts for
	late     = 5     // blocks after which it counts for the variance: a change must not be its own measure
	farthest = 1.5   // a share that strays as far as ever before is at most so many deviations away
	forget   = 0.999 // of the farthest remains after a block
	chance   = 1.1   // variance of a share by chance alone, which is 1, with that of its average
	wary     = 4     // after an alarm the variance is taken for so much larger at first,
	waryMost = 512   // at most,
	calm     = 0.998 // and what remains of that after a block
	clip     = 8     // deviations that count
	most     = 1e9   // evidence that is kept
)

// bets are the numbers of deviations by which a share may stray: evidence is collected for each.
var bets = [...]float64{1, 2, 4, -1, -2, -4}

// series watches one column.
type series struct {
	block int     // rows
	learn int     // blocks that bins are taken from
	usual float64 // variance that shares are taken for to have before any came

	learned []first           // while bins are not known
	spelled map[uint64]string // texts of these, as many as are known
	edges   []float64
	words   map[uint64]int // of the frequent ones: their share
	names   []string       // of these
	known   map[uint64]struct{}
	trends  bool // numbers that only rise or fall, as ids and times do: nothing but missing ones is watched
	texts   bool
	ids     bool    // texts of which most come once or a few times: nothing is told of single ones
	lo, hi  float64 // of the numbers so far
	last    value

	rows            int
	count           []float64
	sum, present    float64
	low, high       float64 // of the block
	mean            float64 // of the blocks so far
	shares          []share
	waiting         [][]float64 // how far shares strayed in the last blocks
	blocks, caution float64
}

// share is how one share has gone so far, on a scale where chance has the variance 1 whatever the share is.
type share struct {
	mean, variance, far float64
	evidence            [len(bets)]float64
}

// unit returns the deviation that is normal for a share.
func (s *series) unit(h *share) float64 {
	return max(math.Sqrt(max(h.variance, chance*s.caution)), h.far/farthest)
}

// add takes a row, and at a block's end returns what has changed, if anything has.
func (s *series) add(v value) *change {
	if s.shares == nil {
		s.keep(v)
		return nil
	}
	s.tally(v)
	if s.rows < s.block {
		return nil
	}
	c := s.weigh()
	s.clear()
	return c
}

// keep keeps one of the first rows.
func (s *series) keep(v value) {
	if s.spelled == nil {
		s.spelled = map[uint64]string{}
	}
	if v.missing {
		v.x = math.NaN()
	} else if _, ok := s.spelled[v.word]; v.text != "" && !ok && len(s.spelled) < knownWords {
		s.spelled[v.word] = strings.Clone(v.text[:min(len(v.text), 40)])
	}
	if s.learned = append(s.learned, first{v.x, v.word}); len(s.learned) == s.learn*s.block {
		s.begin()
	}
}

// begin takes the bins from the first rows.
func (s *series) begin() {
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
			s.remember(v.word)
		}
	}
	end := append([]float64(nil), numbers[len(numbers)-len(numbers)/s.learn:]...)
	slices.Sort(end)
	slices.Sort(numbers)
	if n := len(numbers); !s.texts && n > s.block && max(up, down) > 9*min(up, down) {
		middle := end[len(end)/2] // a time of day rises, too, and begins again
		s.trends = up > down && middle > numbers[n*4/5] || up < down && middle < numbers[n/5]
	}
	s.edges, s.lo, s.hi = nil, math.Inf(1), math.Inf(-1)
	if n := len(numbers); n > 0 {
		s.lo, s.hi = numbers[0], numbers[n-1]
		for k := range tenths {
			s.edges = append(s.edges, numbers[(k+1)*(n-1)/(tenths+1)])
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
		s.names = append(s.names, s.spelled[w])
	}
	n := bins + 2*len(s.edges) + 1
	if s.texts && !s.ids {
		n += len(s.names) + 2
	}
	if s.trends {
		n = missing + 1
	}
	s.count, s.shares = make([]float64, n), make([]share, n)
	learned := s.learned
	s.learned, s.spelled, s.waiting, s.blocks, s.mean = nil, nil, nil, before, 0
	s.clear()
	clear(s.known)
	squares, blocks := make([]float64, n), float64(s.learn)
	for i, v := range learned {
		if s.tally(value{missing: v.x != v.x, x: v.x, word: v.word}); (i+1)%s.block != 0 {
			continue
		}
		for k := range s.shares {
			x := s.scaled(k)
			s.shares[k].mean += x / blocks
			squares[k] += x * x
		}
		if s.texts && !s.ids { // at first all words are new
			s.shares[n-1].mean = s.scaled(n - 1)
		}
		s.mean += s.average() / blocks
		s.clear()
	}
	for k := range s.shares {
		h := &s.shares[k]
		strayed := (squares[k] - blocks*h.mean*h.mean) / (blocks - 1)
		h.variance = max(s.usual*s.caution, unsure*strayed)
	}
}

// remember notes that a word has come, and reports whether it had not before.
func (s *series) remember(word uint64) bool {
	if _, ok := s.known[word]; ok || len(s.known) == knownWords {
		return false
	}
	s.known[word] = struct{}{}
	return true
}

// tally counts a row.
func (s *series) tally(v value) {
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
	if at *= 2; exact {
		at++
	}
	s.count[bins+at]++
	if !s.texts || s.ids {
		return
	}
	at = bins + 2*len(s.edges) + 1
	if k, ok := s.words[v.word]; ok {
		s.count[at+k]++
	} else if s.remember(v.word) {
		s.count[at+len(s.names)+1]++
	} else {
		s.count[at+len(s.names)]++
	}
}

func (s *series) clear() {
	clear(s.count)
	s.rows, s.sum, s.present, s.low, s.high = 0, 0, 0, math.Inf(1), math.Inf(-1)
}

// scaled returns a share of the block: chance moves it by 1, however large it is.
func (s *series) scaled(k int) float64 { return scale(s.count[k]/float64(s.rows), s.rows) }

func scale(share float64, rows int) float64 {
	return 2 * math.Sqrt(float64(rows)) * math.Asin(math.Sqrt(share))
}

// average returns the mean of the block, or that of those before where it has no value.
func (s *series) average() float64 {
	if s.present == 0 {
		return s.mean
	}
	return s.sum / s.present
}

// weigh compares a block with those before.
func (s *series) weigh() *change {
	strayed := make([]float64, len(s.shares))
	s.caution = max(1, s.caution*calm)
	total, sums := 0.0, make([]float64, len(s.shares))
	for k := range s.shares {
		h := &s.shares[k]
		strayed[k] = s.scaled(k) - h.mean
		z := min(max(strayed[k]/s.unit(h), -clip), clip)
		for i, b := range bets {
			h.evidence[i] = min(most, (h.evidence[i]+1)*math.Exp(b*z-b*b/2))
			sums[k] += h.evidence[i] / float64(len(bets))
		}
		total += sums[k] / float64(len(s.shares))
	}
	tells, strongest := 0, slices.Max(sums)
	for k, sum := range sums { // of those that say about as much, the one that people understand best
		if sum > strongest/10 && (sums[tells] <= strongest/10 || s.plain(k) > s.plain(tells)) {
			tells = k
		}
	}
	c := s.changed(tells)
	c.evidence = total
	if s.waiting = append(s.waiting, strayed); len(s.waiting) > late {
		s.blocks = min(s.blocks+1, steady)
		for k, d := range s.waiting[0] {
			h := &s.shares[k]
			h.variance += (d*d - h.variance) / s.blocks
			h.far = max(h.far*forget, math.Abs(d))
		}
		s.waiting = s.waiting[1:]
	}
	for k, d := range strayed {
		s.shares[k].mean += follow * d
	}
	s.mean += follow * (s.average() - s.mean)
	// The range grows by at most half in each direction, so that one wild value does not hide later ones.
	if width := (s.hi - s.lo) / 2; width > 0 {
		s.low, s.high = max(s.low, s.lo-width), min(s.high, s.hi+width)
	}
	s.lo, s.hi = min(s.lo, s.low), max(s.hi, s.high)
	return c
}

// plain orders shares by how well they tell what has changed.
func (s *series) plain(k int) int {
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

// again learns the column anew, after an alarm. What has changed once may change back: the next one takes more.
func (s *series) again() {
	s.shares, s.caution = nil, min(wary*s.caution, waryMost)
	s.learned = make([]first, 0, s.learn*s.block)
}
