package zerofill

import (
	"cmp"
	"maps"
	"math"
	"slices"
)

// With series.sum, the input may have any number of rows for a series and step, such as the lines of receipts. This file calls them
// lines. A Filler writes one row with the sum of their labels. A line that arrives after its step was closed causes another row with the
// new sum, which corrects the first.

const (
	// The sums of closed steps are kept for keptSteps steps or for keptDays days, whichever is longer, so that late lines can correct
	// them. A line of an older step is left out.
	keptSteps, keptDays = 128, 28
	// The newest step of the input is incomplete if its lines cover less than this share of the time that a step's lines usually cover.
	completeShare = 0.8
	// reachMemory is the number of steps in the moving average of the time from the start of a step to its last line.
	reachMemory = 8
)

// IncompleteNote explains Progress.Incomplete to a user.
const IncompleteNote = "the newest step is not summed yet, because it is not over, or its rows end earlier than usual. It is complete once a row of a later step arrives"

// sumLines replaces the lines of each series and step by one row. It reorders the lines, and reuses their memory.
func sumLines(lines []row) []row {
	slices.SortStableFunc(lines, func(a, b row) int { return cmp.Or(cmp.Compare(a.step, b.step), cmp.Compare(a.id, b.id)) })
	sums := lines[:0]
	for _, line := range lines {
		last := len(sums) - 1
		switch {
		case last < 0 || sums[last].id != line.id || sums[last].step != line.step:
			sums = append(sums, line)
		case !hasLabel(sums[last]):
			sums[last] = line
		case hasLabel(line):
			line.label += sums[last].label
			sums[last] = line
		}
	}
	return sums
}

// addLateLine keeps a line of a closed step until WriteLateLines, so that a step's late lines give one row.
func (f *Filler) addLateLine(line row) {
	switch {
	case !hasLabel(line):
	case f.keepsSumsOf(line.step):
		f.late = append(f.late, line)
	default:
		f.TooLate++
	}
}

func (f *Filler) keepsSumsOf(step int64) bool { return step > f.Closed-f.kept }

// WriteLateLines writes the sums that lines have changed after their step was closed. Closing a step does so too.
func (f *Filler) WriteLateLines() error {
	f.correctSums()
	return f.flush()
}

func (f *Filler) correctSums() {
	for _, r := range sumLines(f.late) {
		r.label += f.sums[r.step][r.id]
		f.writeRow(r)
	}
	f.late = f.late[:0]
}

// recordSum remembers the sum in a row that has been written, so that late lines can be added to it.
func (f *Filler) recordSum(r row) {
	switch {
	case !hasLabel(r) || !f.keepsSumsOf(r.step):
	case r.label == 0:
		delete(f.sums[r.step], r.id)
	case f.sums[r.step] == nil:
		f.sums[r.step] = map[uint64]float64{r.id: r.label}
	default:
		f.sums[r.step][r.id] = r.label
	}
}

// writeSum writes the row of a sum, unless an earlier Filler has written one for its series and step.
func (f *Filler) writeSum(r row) {
	if !f.overlap.has(r.id, r.step) {
		f.out.addMade(r.ref, r.local, r.label)
	}
}

// correctOverlap writes again each sum that differs from the last one that an earlier Filler wrote for its series and step. The earlier
// Filler may not have read all lines.
func (f *Filler) correctOverlap() {
	order := func(a, b seriesStep) int {
		return cmp.Or(cmp.Compare(a.step, b.step), cmp.Compare(a.seriesID, b.seriesID))
	}
	for _, at := range slices.SortedFunc(maps.Keys(f.overlap), order) {
		s, written := f.series[at.seriesID], f.overlap[at].lastRow
		sum, hasLines := f.sums[at.step][at.seriesID]
		isRight := sum == written.label || (!hasLines && !hasLabel(written))
		if s != nil && at.step <= f.Closed && f.keepsSumsOf(at.step) && !isRight {
			f.out.addMade(s.template, written.local, sum)
		}
	}
}

// reachOf returns the time from the start of a step to the last of its lines, in milliseconds.
func reachOf(lines []row) (reach int64) {
	for _, line := range lines {
		if hasLabel(line) {
			reach = max(reach, line.since)
		}
	}
	return reach
}

// recordReach updates f.Reach, the moving average of the time from the start of a step to its last line, with a step that is being closed.
func (f *Filler) recordReach(lines []row) {
	switch reach := reachOf(lines); {
	case len(lines) == 0:
	case f.Reach == 0:
		f.Reach = reach
	default:
		f.Reach += (reach - f.Reach) / reachMemory
	}
}

// lastCompleteStep returns the last step that can be closed at the end of the input. Input that is summed may end in the middle of its
// newest step. That step stays open, because its sums would look like a sudden drop.
func (f *Filler) lastCompleteStep(now int64) int64 {
	last := f.lastStep()
	if !f.def.Sum || last <= f.Closed {
		return last
	}
	if last == f.stepAt(now) || float64(reachOf(f.held[last])) < math.Floor(completeShare*float64(f.Reach)) {
		return last - 1
	}
	return last
}
