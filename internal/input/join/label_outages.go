package join

import (
	"math"
	"slices"
	"sort"
)

// # Detecting outages
//
// For labels that arrive at random, detection starts at about 20 times the mean gap. A gap of 40 times the mean is detected in at least 99
// of 100 cases: 40 minutes at one label a minute. With a stray label inside, it takes twice that length. These gaps are never outages:
//
//   - A gap of up to a 24th of the window, or up to 10 seconds.
//   - A gap with fewer than 20 labels around it.
//   - A gap that is normal for the topic: labels are about as slow next to it, or mostly come in bursts, or also pause at that time on two
//     nearby days or in a nearby week.
//
// The edges have lower limits, because a false alarm there costs only the rows before the first label, or after the last. Labels begin late
// if the time before the first exceeds the window by two typical gaps. In a table or with --until-end, they end early if the time after the
// last exceeds it by six, and at least five ticks have a label. A gap that recurs on other days is normal here too, and labels.silence
// replaces both limits. Once its window is over, a row is written as follows, by the rate of the labels.
//
//   - frequent: 12 of the last 15 gaps between ticks with labels are within 10 minutes, or within a 24th of the window: when two later
//     ticks each have a label. No row is mislabelled by an outage of detectable length
//   - rarer: at once, unless a label is overdue: the present gap is over twice as long as 12 of the last 15. An outage can thus mislabel
//     the rows of its first three labels or so, but waiting for proof would delay every row by two gaps
//   - in 20 or fewer ticks: at once, unless the topic has been silent for a day and for 15 times its usual gap
//
// With labels.silence, the first line applies if it is no longer than the window, and otherwise the second. Without it, rows also wait
// after a long gap until the next labels show whether it was an outage.

// The constants below define outages. The note above and docs/guide/labels.md document them, and must be updated when they change.
const (
	// A gap up to a 24th of the window, or up to 10 seconds, is never an outage.
	shortestShare, shortestGap = 24, 10 * second
	// resolution sets the length of a tick, the timeline's unit of time: the shortest gap between labels that can be an
	// outage has this many ticks.
	resolution = 24
	// fewLabels is the minimum number of gaps from which a topic's label rate counts as known.
	fewLabels = 20
	// surroundings sets the period over which the label rate around a gap is measured. The period extends this many
	// times the gap's length on each side of the gap.
	surroundings = 16
	// A gap between labels is an outage only if labels are much more frequent around it. At least a quarter of the
	// surrounding period must consist of gaps that are outageFactor or more times shorter.
	outageFactor = 20
	// An outage must also be neighbourFactor times as long as the median of the 15 neighbouring gaps on each side.
	neighbours, neighbourFactor = 15, 15
	// Labels count as frequent if most gaps are no longer than frequentGap, or than the shortest possible outage.
	frequentGap = 10 * minute
	// A rare label is overdue once the time since the last one is overdueFactor times as long as most gaps.
	overdueFactor = 2
	// fewLabelsSilence is the shortest silence that holds events back while the label rate is unknown.
	fewLabelsSilence = day
	// The labels begin late if the time before the first one exceeds the window by lateBeginFactor typical gaps. They end early if
	// the time after the last one does so by earlyEndFactor typical gaps, and at least earlyEndTicks ticks have a label.
	lateBeginFactor, earlyEndFactor, earlyEndTicks = 2, 6, 5

	// history is how long before the earliest waiting event the timeline still remembers label times. Regardless of
	// that duration, it keeps at least minKept and at most maxKept entries from before that event.
	history, minKept, maxKept = 15 * day, 256, 1 << 20
)

// A labelTimeline records when the label topic had rows. It rounds times down to fixed intervals, called ticks, so its size
// does not grow with the rate of labels.
//
// Gap k lies between ticks[k-1] and ticks[k]. Gap 0 begins with the first event, and gap n ends at the present.
type labelTimeline struct {
	tick     int64 // length of a tick, in milliseconds
	shortest int64 // gaps of up to this many ticks are never outages
	within   int64 // length of the window, in ticks
	fixed    bool  // true if every gap of more than l.shortest ticks is an outage, regardless of the label rate

	ticks []int64 // ticks that have a label, in ascending order
	added []int64 // ticks added since the last call to advance

	begin, end int64      // ticks of the first event and of the current event time
	n          int        // number of entries of the ticks slice that are not in the future
	long       []labelGap // the gaps, among those numbered 1 to n, that are long enough to be outages

	// These fields cache the outage test for gap 0, the time between the first event and the first label. They hold the
	// longest length of that gap that was found normal, and the shortest that was found to be an outage.
	plausibleStart, lateStart int64

	typical   int64             // result of typicalGap; 0 if it has not been computed
	recurring map[timeSpan]bool // results of isRecurringGap for the gaps at both ends
}

type labelGap struct {
	k              int
	judged, outage bool
}

// newLabelTimeline returns the timeline for a window. silence is the length above which every gap is an outage; 0 derives it from the labels.
func newLabelTimeline(within, silence int64) labelTimeline {
	shortest := max(within/shortestShare, shortestGap)
	if silence > 0 {
		tick := max(1, min(shortest, silence)/resolution)
		return labelTimeline{tick: tick, shortest: silence/tick + 1, fixed: true}
	}
	tick := shortest / resolution
	return labelTimeline{tick: tick, shortest: resolution, within: within / tick}
}

func (l *labelTimeline) tickOf(t int64) int64 {
	if t < 0 {
		t -= l.tick - 1
	}
	return t / l.tick
}

func (l *labelTimeline) add(t int64) {
	if tick := l.tickOf(t); len(l.added) == 0 || l.added[len(l.added)-1] != tick {
		l.added = append(l.added, tick)
	}
}

// mergeTicksAndSetNow merges the added ticks into the timeline, and sets the times of the first event and of the present.
func (l *labelTimeline) mergeTicksAndSetNow(begin, end int64) {
	if len(l.added) > 0 {
		from, _ := slices.BinarySearch(l.ticks, slices.Min(l.added))
		l.ticks = append(l.ticks, l.added...)
		slices.Sort(l.ticks[from:])
		l.ticks, l.added = l.ticks[:from+len(slices.Compact(l.ticks[from:]))], nil
	}
	l.begin, l.end = l.tickOf(begin), l.tickOf(end)
	l.n, _ = slices.BinarySearch(l.ticks, l.end+1)
	l.long, l.plausibleStart, l.lateStart = l.long[:0], l.shortest, math.MaxInt64
	l.typical, l.recurring = 0, map[timeSpan]bool{}
	for k := 1; k <= l.n; k++ {
		if from, to := l.gapBounds(k); to-from > l.shortest {
			l.long = append(l.long, labelGap{k: k})
		}
	}
}

// dropCountsBefore drops the history that no event from time t on needs. The caller must call advance afterwards.
func (l *labelTimeline) dropCountsBefore(t int64) {
	at, _ := slices.BinarySearch(l.ticks, l.tickOf(t))
	old, _ := slices.BinarySearch(l.ticks, l.tickOf(t-history))
	l.ticks = l.ticks[max(0, at-maxKept, min(old, at-minKept)):]
}

// gapBounds returns the first and last tick of gap k, for k from 1 to n.
func (l *labelTimeline) gapBounds(k int) (from, to int64) {
	if k == l.n {
		return l.ticks[k-1], l.end
	}
	return l.ticks[k-1], l.ticks[k]
}

// gapAt returns the gap that a tick lies in or, if the tick has a label, the gap after it.
func (l *labelTimeline) gapAt(tick int64) int {
	k, _ := slices.BinarySearch(l.ticks[:l.n], tick+1)
	return k
}

// firstOutage returns the number of the first gap between labels, from lo to hi, that is an outage. Gap 0, which
// precedes the first label, begins at the first event or at the tick in the last argument, whichever is earlier.
func (l *labelTimeline) firstOutage(lo, hi int, since int64) (k int, found bool) {
	if lo <= 0 && l.startsWithOutage(min(l.begin, since)) {
		return 0, true
	}
	for i := sort.Search(len(l.long), func(i int) bool { return l.long[i].k >= lo }); i < len(l.long) && l.long[i].k <= hi; i++ {
		g := &l.long[i]
		if !g.judged {
			from, to := l.gapBounds(g.k)
			g.judged, g.outage = true, l.isOutage(g.k, from, to)
		}
		if g.outage {
			return g.k, true
		}
	}
	return 0, false
}

// startsWithOutage reports whether the time from the given tick to the first label is long enough to be an outage. If there
// is no label yet, it measures up to the present.
func (l *labelTimeline) startsWithOutage(from int64) bool {
	to := l.end
	if l.n > 0 {
		to = l.ticks[0]
	}
	switch length := to - from; {
	case length <= l.plausibleStart:
		return false
	case length >= l.lateStart:
	case l.isOutage(0, from, to):
		l.lateStart = length
	default:
		l.plausibleStart = length
		return false
	}
	return true
}

// isBeforeLabels reports whether time t precedes the first label, and the labels begin late. Unlike isOutage, this needs no known
// rate, and it accepts more false alarms: they cost only the events before one label.
func (l *labelTimeline) isBeforeLabels(t int64) bool {
	return l.n > 0 && l.tickOf(t) <= l.ticks[0] && l.isUnusualAtEdge(timeSpan{min(l.begin, l.tickOf(t)), l.ticks[0]}, lateBeginFactor)
}

// isAfterLabels reports whether time t follows the last label of a bounded join, and the labels end early.
func (l *labelTimeline) isAfterLabels(t int64) bool {
	return l.n >= earlyEndTicks && l.tickOf(t) >= l.ticks[l.n-1] && l.isUnusualAtEdge(timeSpan{l.ticks[l.n-1], l.end}, earlyEndFactor)
}

// isUnusualAtEdge reports whether a gap, in ticks, exceeds the window by factor typical gaps, and does not recur.
func (l *labelTimeline) isUnusualAtEdge(gap timeSpan, factor int64) bool {
	excess := gap.to - gap.from - l.within
	if l.fixed || excess <= l.shortest || excess <= factor*l.typicalGap() {
		return false
	}
	recurring, ok := l.recurring[gap]
	if !ok {
		recurring = l.isRecurringGap(gap.from, gap.to)
		l.recurring[gap] = recurring
	}
	return !recurring
}

// typicalGap returns the median length of the gaps between labels, weighted by their lengths so that bursts do not shorten it. With
// very few labels, the time since the last one counts as a gap.
func (l *labelTimeline) typicalGap() int64 {
	if l.typical > 0 {
		return l.typical
	}
	first, _ := slices.BinarySearch(l.ticks, l.begin) // a label before the events may have a wrong time
	gaps := l.sortedGapLengths(first+1, l.n-1)
	if l.n < earlyEndTicks {
		gaps = append(gaps, l.end-l.ticks[l.n-1])
		slices.Sort(gaps)
	}
	var total, sum int64
	for _, g := range gaps {
		total += g
	}
	l.typical = 1
	for i := 0; 2*sum < total; i++ {
		sum, l.typical = sum+gaps[i], gaps[i]
	}
	return l.typical
}

// isOutage reports whether gap k, which lies between the two given ticks, is far longer than the label rate makes
// plausible.
func (l *labelTimeline) isOutage(k int, from, to int64) bool {
	length := to - from
	if length <= l.shortest {
		return false
	}
	return l.fixed || !l.hasSparseLabelsNearGap(k, length) && l.hasDenseLabelsAroundGap(k, from, to) && !l.isRecurringGap(from, to)
}

// sortedGapLengths returns the lengths of the gaps numbered lo to hi, in ascending order.
func (l *labelTimeline) sortedGapLengths(lo, hi int) []int64 {
	var out []int64
	for k := max(lo, 1); k <= min(hi, len(l.ticks)-1); k++ {
		out = append(out, l.ticks[k]-l.ticks[k-1])
	}
	slices.Sort(out)
	return out
}

// hasSparseLabelsNearGap reports whether labels are also infrequent on at least one side of gap k, as they are at night.
func (l *labelTimeline) hasSparseLabelsNearGap(k int, length int64) bool {
	for _, side := range [][]int64{l.sortedGapLengths(k-neighbours, k-1), l.sortedGapLengths(k+1, k+neighbours)} {
		if len(side) > neighbours/2 && length/neighbourFactor <= side[(len(side)-1)/2] {
			return true
		}
	}
	return false
}

// forEachOverlappingGap calls f for each gap between labels that overlaps the ticks lo to hi, with the length of the overlap.
func (l *labelTimeline) forEachOverlappingGap(lo, hi int64, f func(k int, length, overlap int64)) {
	k, _ := slices.BinarySearch(l.ticks, lo+1)
	for k = max(k, 1); k < len(l.ticks) && l.ticks[k-1] < hi; k++ {
		f(k, l.ticks[k]-l.ticks[k-1], min(hi, l.ticks[k])-max(lo, l.ticks[k-1]))
	}
}

// hasDenseLabelsAroundGap reports whether labels were far more frequent during a quarter of the time around a gap. Gaps are weighted by their
// length, so labels that come in bursts or batches do not make a topic busy.
func (l *labelTimeline) hasDenseLabelsAroundGap(gap int, from, to int64) bool {
	own := to - from
	var busy, all, longest int64
	gaps := 0
	l.forEachOverlappingGap(from-surroundings*own, to+surroundings*own, func(k int, length, overlap int64) {
		switch outside := l.ticks[k-1] < l.begin || l.ticks[k] > l.end; {
		case k == gap, outside && length > own/outageFactor: // a label outside the events' time range may have a wrong time
			return
		case length <= own/outageFactor:
			busy += overlap
		default:
			longest = max(longest, overlap)
		}
		all += overlap
		gaps++
	})
	return gaps >= fewLabels && 4*busy >= all-longest // ignore the longest gap, which may be another outage
}

// isRecurringGap reports whether the topic was also quiet at the same time on two nearby days, or in a nearby week.
func (l *labelTimeline) isRecurringGap(from, to int64) bool {
	own, votes := to-from, 0
	for _, days := range []int64{-1, 1, -2, 2, -7, 7, -14, 14} {
		shift := days * day / l.tick
		if max(shift, -shift) < own {
			continue
		}
		quiet := int64(0)
		l.forEachOverlappingGap(from+shift, to+shift, func(k int, length, overlap int64) {
			if length > own/8 && length < 4*own && l.ticks[k-1] >= l.begin && l.ticks[k] <= l.end {
				quiet += overlap
			}
		})
		switch {
		case 4*quiet < 3*own:
		case days%7 == 0:
			votes += 2
		default:
			votes++
		}
	}
	return votes >= 2
}

// hasUnconfirmedOutage reports whether it is too early to tell if one of the gaps lo to hi was an outage. That is the case if the
// gap has only just ended, and labels have been frequent since then. A topic that starts late has no earlier label rate
// to compare with.
func (l *labelTimeline) hasUnconfirmedOutage(lo, hi int) bool {
	for k := max(lo, 0, l.n-fewLabels-1); !l.fixed && k <= min(hi, l.n-1); k++ {
		length := l.ticks[k] - l.begin
		if k > 0 {
			length = l.ticks[k] - l.ticks[k-1]
		}
		const spare = 3 // allowance for labels that are delayed by chance
		if length > l.shortest && l.end-l.ticks[k] < int64(l.n-k+spare)*min(length/outageFactor, l.maxGapForFrequentLabels()) {
			return true
		}
	}
	return false
}

// maxGapForFrequentLabels returns the longest gap, in ticks, at which labels still count as frequent.
func (l *labelTimeline) maxGapForFrequentLabels() int64 { return max(l.shortest, frequentGap/l.tick) }

// isLabelDue reports whether the next label can be expected soon or is overdue, based on the latest labels.
func (l *labelTimeline) isLabelDue() bool {
	if l.n <= fewLabels {
		return false
	}
	usual := l.sortedGapLengths(l.n-neighbours, l.n-1)[neighbours*3/4]
	return usual <= l.maxGapForFrequentLabels() || l.end-l.ticks[l.n-1] > overdueFactor*usual
}

// inOutage reports whether the topic is currently in an outage.
func (l *labelTimeline) inOutage() bool {
	if len(l.ticks) == 0 || l.n == 0 && !l.fixed {
		return true
	}
	if _, out := l.firstOutage(l.n, l.n, l.begin); out {
		return true
	}
	if l.fixed || l.n > fewLabels {
		return false
	}
	from, to := l.gapBounds(l.n)
	medianGap, _ := MedianTime(l.sortedGapLengths(1, l.n-1))
	return to-from > fewLabelsSilence/l.tick && (to-from)/neighbourFactor > medianGap
}
