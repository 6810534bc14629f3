package zerofill

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// # Rows of 0 are written out
//
// With series.missing: zero, reading absent steps as 0 in the windows would not be enough. The learner, the blend, the quantiles and the
// gate would still see only the days with a sale. So one step function makes the rows, and a pipe stores them. Everything after it reads an
// ordinary topic, with its usual guarantees. The price is a second, larger topic, which the pipe reads once at each start to recover its
// series.
//
// The pipe holds a step's rows until the step is closed, and then writes them among the rows of 0. Passing them on at once would end each
// step with a run of zeros, which an online learner follows. It would also move the horizon to a step whose zeros are missing. A pause
// closes a step that is over, because the horizon would otherwise lag by a step.
//
// With series.sum, the same function adds up the rows that it holds. A late line writes a whole new sum and not a difference, because a
// later row for a step already replaces the earlier one everywhere. For the same reason, a restore can correct what the copy has.
//
// A copy of another day's promotion would erase its effect, and a null gives away the label. So the step function learns from the rows
// (other_columns.go) which columns change, and which part of the key determines them within a step. A column counts as changing after more
// than one change in 20 series, so that a corrected category does not turn it into nulls. A submit runs the same function without output,
// and refuses a job whose inputs would often be null. Leaving such an input out in silence would also erase its effect.
//
// Closed days get zeros too: with few series they cannot be told from days without a sale, and the seasonal forecasts learn them. Event
// time advances only when two consecutive rows agree, and never far into the future. A sorted file has its wrong dates at its ends, so a
// gap of over three times the second longest also needs confirmation (stray_dates.go).

const (
	// A series ends when it has had no label other than 0 for silentSteps steps and for silentDays days.
	silentSteps, silentDays = 1000, 28
	// A time in the future is taken to be wrong if it is more than nearSteps after the newest step.
	nearSteps = 32
	// noStep is earlier than any step.
	noStep = math.MinInt64 / 2
)

// Progress is the state of a Filler apart from its series and the rows that it holds. Steps are numbered as in package series.
type Progress struct {
	Closed   int64 `json:"closed"`   // the last step whose rows have been written
	Newest   int64 `json:"newest"`   // the last step that two consecutive labelled rows have reached
	Previous int64 `json:"previous"` // the step of the last labelled row
	Sample   int64 `json:"sample"`   // local time of a row, which gives the rows of 0 their time of day and day of the month
	Rows     int64 `json:"rows"`     // number of rows that were added to a series
	Late     int64 `json:"late"`     // number of those whose step had been closed
	// Paused is the newest step at the last Pause. Before and After count its rows that came before and after that call.
	Paused int64 `json:"paused"`
	Before int64 `json:"before"`
	After  int64 `json:"after"`
	// InPieces is true if the step before Paused got many rows after its pause.
	InPieces bool `json:"in_pieces,omitempty"`
	// The following fields are used only with series.sum. TooLate counts the late rows that were left out. Reach is the usual time from the
	// start of a step to its last line, in milliseconds. Incomplete is true if the last CloseAll left the newest step open.
	TooLate    int64 `json:"too_late,omitempty"`
	Reach      int64 `json:"reach,omitempty"`
	Incomplete bool  `json:"incomplete,omitempty"`
	// The following fields serve to find stray dates. Steps counts the steps with labels up to Newest, and Gaps holds the two
	// longest distances between them. LeftOut counts the rows with stray dates that belong to no series, and Waiting those that are held.
	Steps   int64    `json:"steps,omitempty"`
	Gaps    [2]int64 `json:"gaps,omitzero"`
	LeftOut Strays   `json:"left_out,omitzero"`
	Waiting Strays   `json:"waiting,omitzero"`
	// Columns describes the other columns by name. The map is replaced and never changed.
	Columns map[string]ColumnHistory `json:"columns,omitempty"`
}

// Start returns the Progress before the first row.
func Start() Progress {
	return Progress{Closed: noStep, Newest: noStep, Previous: noStep, Paused: noStep}
}

// CheckOrder returns an error if so many rows came after their step was closed that the rows of 0 cannot be trusted.
// name describes the input.
func (p *Progress) CheckOrder(name string) error {
	if 10*p.Late <= p.Rows {
		return nil
	}
	return tidemill.Invalid("series.missing needs rows in time order, and %d of the %d rows of %s come after rows of a later step",
		"sort the rows by time, as learn does, or state in time.max_out_of_order how late they come", p.Late, p.Rows, name)
}

// A Filler holds the rows of a step until the step is closed. It then writes them, mixed with a row of 0 for each other
// series, in the order of the keys' hashes. A learner would be misled if all rows of 0 came last.
//
// other_columns.go has the rules for the other columns of a row of 0. A row for a closed step is written at once,
// as is a row that belongs to no series. A Filler is not safe for concurrent use, and must not be used after an error.
type Filler struct {
	Progress
	// OnlyZeros leaves the input's rows out of the output.
	OnlyZeros bool
	Tables    Tables

	def     Definition
	zone    *zone.Converter
	grid    series.Grid
	silence int64 // number of steps without a label other than 0 after which a series ends
	slack   int64 // time.max_out_of_order in steps

	in       rowReader
	out      rowWriter
	held     map[int64][]row // rows of the steps that are not closed
	labelled map[int64]int64 // number of held rows with a label, for the steps that have any
	series   map[uint64]*seriesState
	order    []*seriesState // all series; sorted by id unless added is true
	added    bool

	kept int64                        // number of closed steps whose sums are kept
	sums map[int64]map[uint64]float64 // their sums other than 0, by step and series
	late []row                        // the lines of closed steps that have not been added to those sums

	overlap writtenRows // nil except between BeginOverlap and EndOverlap

	others otherColumns
	counts *InputCheck // if it is not nil, it takes the place of the output
}

// row is an input row that belongs to a series.
type row struct {
	ref   rows.RowRef // position in rowWriter.batches
	id    uint64      // hash of the key
	step  int64       // noStep if the row belongs to no series
	local int64       // local time; with series.sum, that of the step's start
	since int64       // with series.sum, the milliseconds from there to the row
	label float64     // NaN if it is missing
}

type seriesState struct {
	id       uint64
	template rows.RowRef // the last labelled row, which has the key and the constant columns
	last     int64       // the last step with a row
	active   int64       // the last step with a label other than 0, or else the first step
}

// New returns a Filler that passes its output to write, which does not release it. The caller calls Release.
func New(d Definition, write func(arrow.RecordBatch) error) (*Filler, error) {
	clock, err := zone.New(d.Time.Zone)
	if err != nil {
		return nil, err
	}
	step := series.SpanMillis(d.Step)
	if step <= 0 {
		return nil, tidemill.Invalid("series.missing needs the step of the series", "add series.step")
	}
	f := &Filler{
		Progress: Start(), def: d, zone: clock, held: map[int64][]row{}, labelled: map[int64]int64{}, series: map[uint64]*seriesState{},
		silence: max(silentSteps, silentDays*series.DayMillis/step), slack: (d.Time.MaxOutOfOrder.Milliseconds() + step - 1) / step,
		kept: max(keptSteps, keptDays*series.DayMillis/step), sums: map[int64]map[uint64]float64{},
	}
	f.grid = series.GridOf(&tidemill.SeriesSpec{Step: d.Step, Anchor: d.Anchor})
	f.in.filler, f.others = f, newOtherColumns(&d)
	f.out.filler, f.out.write = f, write
	return f, nil
}

// Release frees the rows that f holds.
func (f *Filler) Release() { f.out.release() }

// Add takes the next rows, and closes the steps that their times have passed. now is the current Unix time in milliseconds.
func (f *Filler) Add(batch arrow.RecordBatch, now int64) error {
	tomorrow := f.stepAt(now + series.DayMillis)
	return f.each(batch, func(r row) {
		if r.step == noStep {
			f.pass(r)
			return
		}
		if f.isTooFarAhead(r.step, tomorrow) {
			f.passFarFuture(r)
			return
		}
		f.Rows++
		if r.step == f.Paused {
			f.After++
		}
		switch {
		case r.step > f.Closed:
			f.hold(r)
		case f.def.Sum:
			f.Late++
			f.addLateLine(r)
		default:
			f.Late++
			f.writeRow(r)
		}
		if !math.IsNaN(r.label) { // rows to forecast say nothing about the steps before them
			f.advance(min(r.step, f.Previous))
			f.Previous = r.step
			f.closeThrough(f.Newest - 1 - f.slack)
		}
	})
}

// isTooFarAhead reports whether a step lies in the future, and far after rows that do not.
func (f *Filler) isTooFarAhead(step, tomorrow int64) bool {
	known := f.Newest
	if known == noStep {
		known = f.Previous
	}
	return known != noStep && known <= tomorrow && step > tomorrow && step > known+nearSteps
}

// CanPause reports whether Pause would change anything.
func (f *Filler) CanPause(now int64) bool {
	step := f.lastFinishedStep(now)
	return step > f.Closed && step > f.Paused
}

// Pause reports that no rows are arriving. It closes the newest step if that step is over, because a table is usually appended
// a step at a time. If the previous step came in pieces, the step stays open until rows of a later one arrive.
func (f *Filler) Pause(now int64) error {
	if !f.CanPause(now) {
		return nil
	}
	f.InPieces = f.After > 2 && 4*f.After > f.Before
	f.Paused = f.lastFinishedStep(now)
	f.Before, f.After = int64(len(f.held[f.Paused])), 0
	if !f.InPieces {
		f.closeThrough(f.Paused)
	}
	return f.flush()
}

// lastFinishedStep returns the newest step with rows, but no step for which rows may still come at the time now.
func (f *Filler) lastFinishedStep(now int64) int64 {
	last, over := f.lastStep(), f.stepAt(now-f.def.Time.MaxOutOfOrder.Milliseconds())-1
	if f.def.Sum && last < over { // old lines can pause anywhere, so only a later line completes their step
		return max(noStep, last-1-f.slack)
	}
	return min(last, over)
}

// lastStep returns the newest step with a label. It ignores a lone row whose time is far after those around it.
func (f *Filler) lastStep() int64 {
	known := max(f.Newest, f.Previous)
	if f.Rows >= judgedRows && f.isStray(f.Previous) {
		known = max(f.Newest, f.Closed)
	}
	last := known
	for step, held := range f.held {
		if step > last && step <= known+1+f.slack && slices.ContainsFunc(held, hasLabel) {
			last = step
		}
	}
	return last
}

func hasLabel(r row) bool { return !math.IsNaN(r.label) }

// CloseAll closes the steps up to the newest label, unless its lines are incomplete. More rows may follow.
func (f *Filler) CloseAll(now int64) error {
	f.closeThrough(f.lastStep() - 1)
	f.closeThrough(f.lastCompleteStep(now))
	f.Incomplete = f.Closed < f.lastStep()
	return f.WriteLateLines()
}

// End is like CloseAll, and then writes the rows that are still held. Of lines, it writes only those without a label.
func (f *Filler) End(now int64) error {
	if err := f.CloseAll(now); err != nil {
		return err
	}
	for _, step := range slices.Sorted(maps.Keys(f.held)) {
		for _, r := range f.held[step] {
			if !f.def.Sum || !hasLabel(r) {
				f.pass(r)
			}
		}
	}
	clear(f.held)
	clear(f.labelled)
	return f.flush()
}

// LastHeldStep returns the newest step whose rows are held, or Closed if there is none.
func (f *Filler) LastHeldStep() int64 {
	last := f.Closed
	for step := range f.held {
		last = max(last, step)
	}
	return last
}

// closeThrough closes all steps up to and including last.
func (f *Filler) closeThrough(last int64) {
	for f.Closed < last && f.out.err == nil {
		f.correctSums()
		next := f.Closed + 1
		if len(f.order) == 0 { // skip the steps that have neither a series nor a row
			next = last
			for step := range f.held {
				next = min(next, step)
			}
		}
		f.closeStep(next)
	}
}

func (f *Filler) closeStep(step int64) {
	held := f.held[step]
	delete(f.held, step)
	delete(f.labelled, step)
	if f.def.Sum {
		f.recordReach(held)
		held = sumLines(held)
	}
	if len(held) > 0 {
		f.Sample = held[0].local
		f.counts.addStep(step, len(held))
	}
	f.observeStep(step, held)
	slices.SortStableFunc(held, func(a, b row) int { return cmp.Compare(a.id, b.id) })
	if f.added {
		slices.SortFunc(f.order, func(a, b *seriesState) int { return cmp.Compare(a.id, b.id) })
		f.added = false
	}
	for _, s := range f.order { // series that writeRow appends are not visited, and need no row of 0
		for ; len(held) > 0 && held[0].id <= s.id; held = held[1:] {
			f.writeRow(held[0])
		}
		f.fill(s, step)
	}
	for _, r := range held {
		f.writeRow(r)
	}
	f.order = slices.DeleteFunc(f.order, func(s *seriesState) bool {
		ended := step >= s.active+f.silence
		if ended {
			delete(f.series, s.id)
		}
		return ended
	})
	f.Closed, f.others.groups = step, nil
	delete(f.sums, step-f.kept)
}

// writeRow writes a row, after any rows of 0 that its series lacks before it.
func (f *Filler) writeRow(r row) {
	if s := f.series[r.id]; s != nil {
		f.fill(s, r.step-1)
	}
	if f.def.Sum {
		f.writeSum(r)
	} else {
		f.pass(r)
	}
	f.record(r)
}

// pass writes a row of the input.
func (f *Filler) pass(r row) {
	if !f.OnlyZeros && !f.overlap.take(r) {
		f.out.addRow(r.ref)
	}
}

// record updates the series of a row that has been written. A row without a label takes its step, whose label stays unknown.
func (f *Filler) record(r row) {
	if f.def.Sum {
		f.recordSum(r)
	}
	s := f.series[r.id]
	if s == nil && !hasLabel(r) {
		return
	}
	if s == nil {
		s = &seriesState{id: r.id, last: r.step, active: r.step}
		f.series[r.id], f.order, f.added = s, append(f.order, s), true
	}
	if hasLabel(r) && r.step >= s.last {
		s.template = r.ref
	}
	if hasLabel(r) && (r.label != 0 || r.step > s.active+f.silence) {
		s.active = max(s.active, r.step)
	}
	s.last = max(s.last, r.step)
}

// fill writes the rows of 0 that a series lacks up to and including a step.
func (f *Filler) fill(s *seriesState, through int64) {
	for through = min(through, s.active+f.silence); s.last < through; {
		s.last++
		if f.overlap.has(s.id, s.last) {
			continue
		}
		local := f.grid.Snap(series.AddTimeSteps(f.def.Step, f.Sample, s.last-series.StepNumberAt(f.def.Step, f.Sample)))
		if f.stepAt(f.instant(local)) == s.last { // otherwise the clocks have skipped the step
			f.writeFilled(s, s.last, local, 0)
		}
	}
}

// stepAt returns the step of a Unix time in milliseconds.
func (f *Filler) stepAt(ms int64) int64 {
	return series.StepNumberAt(f.def.Step, f.localTime(ms))
}

// localTime returns the local time that the output has for a Unix time.
func (f *Filler) localTime(ms int64) int64 {
	if f.def.Sum {
		return f.grid.Start(series.ToLocalMillis(f.zone, ms))
	}
	return f.grid.NominalLocal(f.zone, ms)
}

// instant converts a local time to Unix milliseconds.
func (f *Filler) instant(local int64) int64 {
	return series.FloorDiv(f.zone.ToInstant(local*1000), 1000)
}

// each calls visit with the rows of a batch, and then writes the output that is due.
func (f *Filler) each(batch arrow.RecordBatch, visit func(row)) error {
	if batch.NumRows() == 0 {
		return nil
	}
	all, err := f.in.read(batch, len(f.out.batches))
	if err != nil {
		return err
	}
	if f.def.Sum {
		if batch, err = f.withColumnsOfSums(batch, all); err != nil {
			return err
		}
	} else {
		batch = array.NewRecordBatch(f.def.Schema(batch.Schema()), batch.Columns(), batch.NumRows())
	}
	defer batch.Release()
	f.out.retain(batch)
	for _, r := range all {
		visit(r)
	}
	return f.flush()
}

// flush writes the buffered output, and frees the input rows that are no longer needed.
func (f *Filler) flush() error {
	f.out.flush()
	needed := len(f.order) + len(f.late)
	for _, held := range f.held {
		needed += len(held)
	}
	if f.out.err != nil || !f.out.isWasteful(needed) {
		return f.out.err
	}
	return f.compact()
}

// compact copies the rows that are still needed into one batch.
func (f *Filler) compact() error {
	var refs []*rows.RowRef
	for _, s := range f.order {
		refs = append(refs, &s.template)
	}
	for _, held := range f.held {
		for i := range held {
			refs = append(refs, &held[i].ref)
		}
	}
	for i := range f.late {
		refs = append(refs, &f.late[i].ref)
	}
	return f.out.keepOnly(refs)
}
