package zerofill

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tidemill/tidemill/internal/input/series"
)

// This file keeps a wrong date from filling the steps between it and the other rows with zeros. A step after an unusually long gap waits
// until further rows confirm it. Rows before such a gap at the start of the input are left out.

const (
	// A far step is confirmed by nearbySteps steps with labels around it, by farSteps such steps in the gap, or by half the usual number of
	// rows, but at least confirmingRows.
	nearbySteps, farSteps, confirmingRows = 3, 8, 10
	// judgedRows is the number of rows below which the input's last step counts, however far it is.
	judgedRows = 30
	// The first rows are left out if the gap after them is over leadingDays, and over leadingFactor times the gaps that follow.
	leadingDays, leadingFactor = 28, 10
)

// Strays counts rows whose dates are far from all others.
type Strays struct {
	Rows int64 `json:"rows"`
	Time int64 `json:"time"` // local time of one of them
}

// strayNoteStart is the start of every result of StrayNote.
const strayNoteStart = "a date lies far from all others"

// IsStrayNote reports whether a note is the result of StrayNote.
func IsStrayNote(note string) bool { return strings.HasPrefix(note, strayNoteStart) }

// StrayNote names the stray dates of the input. It returns "" if there are none.
func (p *Progress) StrayNote() string {
	var dates []string
	for _, s := range []Strays{p.LeftOut, p.Waiting} {
		if s.Rows > 0 {
			dates = append(dates, time.UnixMilli(s.Time).UTC().Format(time.DateOnly))
		}
	}
	if dates == nil {
		return ""
	}
	note := fmt.Sprintf("%s: %s (rows with such dates: %d). The steps in between get no rows of 0. Correct the date if it is wrong",
		strayNoteStart, strings.Join(dates, " and "), p.LeftOut.Rows+p.Waiting.Rows)
	if p.Waiting.Rows > 0 {
		note += fmt.Sprintf("; a later date counts once %d steps around it have rows", nearbySteps)
	}
	return note
}

// ownTime returns the local time that a row has in the input.
func (r row) ownTime() int64 { return r.local + r.since }

// hold keeps a row until its step is closed.
func (f *Filler) hold(r row) {
	f.held[r.step] = append(f.held[r.step], r)
	if hasLabel(r) {
		f.labelled[r.step]++
	}
}

// longestUsualGap returns the number of steps that may lie between two rows. It ignores the longest gap so far, which may be a closure.
func (f *Filler) longestUsualGap() int64 { return 3*max(1, f.Gaps[1]) + 3 }

// isStray reports whether a step is far after the newest one, and not confirmed.
func (f *Filler) isStray(step int64) bool {
	usual := f.longestUsualGap()
	if f.def.TrustsAllDates || f.Newest == noStep || step <= max(f.Newest, f.Closed)+usual {
		return false
	}
	nearby, inGap := 0, 0
	for other := range f.labelled {
		if other > f.Newest && other <= step {
			inGap++
		}
		if other >= step-usual && other <= step+usual {
			nearby++
		}
	}
	isFull := f.Steps > 1 && f.labelled[step] >= max(confirmingRows, f.Rows/f.Steps/2)
	return nearby < nearbySteps && inGap < farSteps && !isFull
}

// advance makes a step the newest one, unless it is earlier or stray.
func (f *Filler) advance(step int64) {
	if step <= f.Newest || f.isStray(step) {
		return
	}
	if f.Steps == 1 {
		f.dropLeadingStrays(step)
	}
	for _, next := range append(slices.Sorted(maps.Keys(f.labelled)), step) {
		if next <= f.Newest || next > step || f.def.TrustsAllDates {
			continue
		}
		if f.Steps > 0 {
			gap := next - f.Newest
			f.Gaps = [2]int64{max(f.Gaps[0], gap), max(f.Gaps[1], min(f.Gaps[0], gap))}
		}
		f.Newest = next
		f.Steps++
	}
	f.Newest = step
}

// dropLeadingStrays leaves out the held rows before the last long gap up to a step. No step with rows has been closed yet.
func (f *Filler) dropLeadingStrays(through int64) {
	steps := slices.Sorted(maps.Keys(f.labelled))
	steps = slices.DeleteFunc(steps, func(step int64) bool { return step > through+f.longestUsualGap() })
	for i := len(steps) - 2; i > 0; i-- {
		gap, following := steps[i]-steps[i-1], (steps[len(steps)-1]-steps[i])/int64(len(steps)-1-i)
		if gap <= leadingFactor*following || gap <= leadingDays*series.DayMillis/series.SpanMillis(f.def.Step) || steps[i] > through {
			continue
		}
		for step, held := range f.held {
			if step < steps[i] {
				f.LeftOut.Rows += int64(len(held))
				delete(f.labelled, step)
			}
		}
		f.LeftOut.Time = f.held[steps[0]][0].ownTime()
		maps.DeleteFunc(f.held, func(step int64, _ []row) bool { return step < steps[i] })
		f.Closed = steps[i] - 1
		for _, s := range f.order { // these come from the history of a table
			s.last = f.Closed
		}
		return
	}
}

// passFarFuture handles a row for which isTooFarAhead is true. Such a line is no sum, so it is left out.
func (f *Filler) passFarFuture(r row) {
	isCounted := !f.def.TrustsAllDates && hasLabel(r)
	if isCounted {
		f.LeftOut = Strays{f.LeftOut.Rows + 1, r.ownTime()}
	}
	if !isCounted || !f.def.Sum {
		f.pass(r)
	}
}

// countWaitingStrays sets f.Waiting from the held rows.
func (f *Filler) countWaitingStrays() {
	f.Waiting = Strays{}
	for _, step := range slices.Sorted(maps.Keys(f.labelled)) {
		if f.Rows >= judgedRows && f.isStray(step) {
			f.Waiting = Strays{f.Waiting.Rows + f.labelled[step], f.held[step][0].ownTime()}
		}
	}
}
