package zerofill

import (
	"cmp"
	"maps"
	"math"
	"slices"
)

// These constants apply to jobs with series.sum, which add up the labels of all input rows of a series and time step into one output row.
// The input rows are called lines here, like the lines of a receipt. A line that arrives late causes another row with the corrected sum.

const (
	// The sums of time steps that were already written are kept for keptSteps steps or for keptDays days, whichever is longer, so that late
	// rows can correct them. A row of an older step is left out.
	keptSteps, keptDays = 128, 28
	// completeShare decides whether the input's newest time step is complete. The time from the start of the step to its last row must be
	// at least this fraction of the usual time. For example, if a day's rows usually end at 20:00, they must reach 16:00.
	completeShare = 0.8
	// reachMemory is the number of recent time steps that are averaged to estimate how far into a step its last input row usually lies.
	reachMemory = 8
)

// IncompleteNote tells a user why the output has no sums for the newest time step.
const IncompleteNote = "the newest step is not summed yet, because it is not over, or its rows end earlier than usual. It is complete once a row of a later step arrives"

// sumLines replaces the input rows of each series and time step by one row with the sum of their labels. It reorders lines, and reuses its
// memory.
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

// addLateLine buffers an input row whose time step has already been summed, so that several late rows give one corrected sum. It drops a
// row that is too old to correct.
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

// WriteLateLines writes a corrected sum for each series and time step that got more input rows after its sum was written. The Filler also
// writes these corrections by itself whenever it completes a time step.
func (f *Filler) WriteLateLines() error {
	f.correctSums()
	f.countWaitingStrays()
	return f.flush()
}

func (f *Filler) correctSums() {
	for _, r := range sumLines(f.late) {
		r.label += f.sums[r.step][r.id]
		f.writeRow(r)
	}
	f.late = f.late[:0]
}

// recordSum remembers the sum in a row that has been written, so that input rows that arrive late can be added to it.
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

// writeSum writes the summed row of one series and time step, unless one was written before a restart.
func (f *Filler) writeSum(r row) {
	if !f.OnlyZeros && !f.overlap.has(r.id, r.step) {
		f.out.addMade(r.ref, r.local, r.label)
	}
}

// correctOverlap compares the sums that were written before a restart with the sums of the replayed input, and writes a corrected row where
// they differ. A sum from before the restart may lack some input rows.
func (f *Filler) correctOverlap() {
	order := func(a, b seriesTimeStep) int {
		return cmp.Or(cmp.Compare(a.step, b.step), cmp.Compare(a.seriesID, b.seriesID))
	}
	for _, at := range slices.SortedFunc(maps.Keys(f.overlap), order) {
		s, written := f.series[at.seriesID], f.overlap[at].lastRow
		sum, hasLines := f.sums[at.step][at.seriesID]
		isRight := sum == written.label || (!hasLines && !hasLabel(written))
		if s != nil && at.step <= f.Closed && f.keepsSumsOf(at.step) && !isRight {
			f.writeFilled(s, at.step, written.local, sum)
		}
	}
}

// reachOf returns the time from the start of a time step to the last of its labelled input rows, in milliseconds.
func reachOf(lines []row) (reach int64) {
	for _, line := range lines {
		if hasLabel(line) {
			reach = max(reach, line.since)
		}
	}
	return reach
}

// recordReach updates f.Reach, the estimate of how far into a time step its last row usually lies, with the rows of a completed step.
func (f *Filler) recordReach(lines []row) {
	switch reach := reachOf(lines); {
	case len(lines) == 0:
	case f.Reach == 0:
		f.Reach = reach
	default:
		f.Reach += (reach - f.Reach) / reachMemory
	}
}

// lastCompleteStep returns the last time step that can be written at the end of the input. Input that is summed may end in the middle of
// its newest step. That step is held back, because its partial sums would look like a sudden drop.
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
