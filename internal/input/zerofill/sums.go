package zerofill

import (
	"cmp"
	"maps"
	"math"
	"slices"
)

// With series.sum, the input has lines, any number for a series and step. A Filler writes one row with their sum. A line that comes after
// its step was closed gives another row with the new sum, which corrects the first.

const (
	// The sums of closed steps are kept for keptSteps steps and for keptDays days. An older line is left out.
	keptSteps, keptDays = 128, 28
	// The last step of a table is incomplete if its lines end before this share of the time that they usually span.
	completeShare = 0.8
	// reachMemory is the number of steps that determine that usual time.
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

// recordSum keeps the sum of a row that has been written.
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

// correctOverlap writes the sums that differ from the last ones that an earlier Filler has written. That one may have lacked some lines.
func (f *Filler) correctOverlap() {
	order := func(a, b seriesStep) int { return cmp.Or(cmp.Compare(a.step, b.step), cmp.Compare(a.id, b.id)) }
	for _, at := range slices.SortedFunc(maps.Keys(f.overlap), order) {
		s, written := f.series[at.id], f.overlap[at].last
		sum, hasLines := f.sums[at.step][at.id]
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

// recordReach updates the usual reach with the lines of a step that is being closed.
func (f *Filler) recordReach(lines []row) {
	switch reach := reachOf(lines); {
	case len(lines) == 0:
	case f.Reach == 0:
		f.Reach = reach
	default:
		f.Reach += (reach - f.Reach) / reachMemory
	}
}

// lastCompleteStep returns the last step that the end of a table closes. A table of lines may end in the middle of its newest step, whose
// sums would look like a sudden drop.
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
