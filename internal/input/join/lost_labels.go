package join

import (
	"cmp"
	"slices"
	"sort"
)

// LabelClockSkew is how far the clock of a label's producer may be ahead, in milliseconds.
const LabelClockSkew = hour

// A loss is a run of records in a label partition that have expired or cannot be read. Their times are taken to lie between those
// of the labels around them.
type loss struct {
	partition int
	from      int64   // time of the labels before the records; -farthest if none was read
	after     []int64 // times of the first labels after the records, at most labelsAfterLoss
	noticed   int64   // wall clock time at which the loss was noticed
}

// labelsAfterLoss is the number of labels whose median time ends a loss, so that one wrong time has no effect.
const labelsAfterLoss = 3

// A timeSpan includes both of its ends.
type timeSpan struct{ from, to int64 }

// lostLabels holds the times at which labels are known to be missing.
type lostLabels struct {
	open  []loss     // losses whose end may still change
	ended []timeSpan // the other losses, as spans that mergeSpans has made
	all   []timeSpan // the spans of both kinds at the last call to update
}

// LoseLabels records that the next records of label partition p have expired or cannot be read. now is the wall clock time.
func (j *Join) LoseLabels(p int, now int64) {
	from := int64(-farthest)
	if p < len(j.feeds) {
		last := j.feeds[p].last
		from = min(last[0], last[1])
		if last[0] == -farthest {
			from = last[1]
		}
	}
	if at := slices.IndexFunc(j.lost.open, func(l loss) bool { return l.partition == p }); at >= 0 {
		j.lost.open[at].after, j.lost.open[at].noticed = nil, now
		return
	}
	j.lost.open = append(j.lost.open, loss{partition: p, from: from, noticed: now})
}

// add takes the time of the next label of partition p.
func (l *lostLabels) add(p int, t int64) {
	at := slices.IndexFunc(l.open, func(l loss) bool { return l.partition == p })
	if at < 0 {
		return
	}
	o := &l.open[at]
	if o.after = append(o.after, t); len(o.after) == labelsAfterLoss {
		l.ended = append(l.ended, o.span())
		l.open = slices.Delete(l.open, at, at+1)
	}
}

// span returns the times of the lost labels. They were appended before the loss was noticed.
func (l *loss) span() timeSpan {
	to := l.noticed + LabelClockSkew
	if t, n := MedianTime(l.after); n > 0 {
		to = min(to, t)
	}
	return timeSpan{min(l.from, to), max(min(l.from, l.noticed), to)}
}

// update prepares the calls to touches.
func (l *lostLabels) update() {
	l.ended = mergeSpans(l.ended)
	l.all = slices.Clone(l.ended)
	// Retention removes the same period from all partitions. One that it has emptied says nothing about that period, but the others do.
	startIsKnown := (len(l.ended) > 0 && l.ended[0].from == -farthest) ||
		slices.ContainsFunc(l.open, func(o loss) bool { return o.from == -farthest && len(o.after) > 0 })
	for _, o := range l.open {
		if emptied := o.from == -farthest && len(o.after) == 0; !emptied || !startIsKnown {
			l.all = append(l.all, o.span())
		}
	}
	if startIsKnown {
		l.open = slices.DeleteFunc(l.open, func(o loss) bool { return o.from == -farthest && len(o.after) == 0 })
	}
	l.all = mergeSpans(l.all)
}

// dropBefore forgets the losses that ended before t.
func (l *lostLabels) dropBefore(t int64) {
	l.ended = slices.DeleteFunc(l.ended, func(s timeSpan) bool { return s.to < t })
}

// touches reports whether a label with a time between from and to may have been lost.
func (l *lostLabels) touches(from, to int64) bool {
	i := sort.Search(len(l.all), func(i int) bool { return l.all[i].to >= from })
	return i < len(l.all) && l.all[i].from <= to
}

// mergeSpans sorts spans, and joins those that overlap. It reuses their memory.
func mergeSpans(spans []timeSpan) []timeSpan {
	slices.SortFunc(spans, func(a, b timeSpan) int { return cmp.Compare(a.from, b.from) })
	out := spans[:0]
	for _, s := range spans {
		if n := len(out); n > 0 && s.from <= out[n-1].to {
			out[n-1].to = max(out[n-1].to, s.to)
		} else {
			out = append(out, s)
		}
	}
	return out
}
