package warmstart

import (
	"slices"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/jobs"
)

// This file decides how windows cross a warm start onto another topic. They either continue from the snapshot's topic, the history, or
// are computed from the new topic alone.
//
// # A switch of topics
//
// A job that trains on a history and continues on a live topic needs windows over both. Its spec therefore records the history and the
// event time at which it ends (stream.history), and windows read the two topics as one log.
//
//   - The pages are carried into the first snapshot. A reader without a fitting snapshot reads the history's last window
//     (follow/history.go) instead.
//
// Rejected:
//   - Copying the live topic into the history with a pipe. It stores each row twice, and adds the pipe's delay to every window.
//   - Only carrying pages. Snapshots are deleted, and hold only the windows of their own job.

// A Seam describes how the new job's topic meets the history. Times are event times in Unix milliseconds.
type Seam struct {
	// History names the history. The plan completes it.
	History tidemill.History
	Newest  int64 // time of the newest row in the snapshot
	Pause   int64 // result of UsualPause for the rows near the seam

	// The next fields describe the history's topic, and are unset unless it IsReadable.
	IsReadable  bool
	Begins      int64                         // time from which it has all rows
	HasLostRows bool                          // whether retention has dropped its rows before Begins
	Unusable    func(*windowed.Plan) []string // returns the columns of a plan that it cannot supply

	// The next fields describe the new topic. Oldest and Start are unset if it IsEmpty.
	IsEmpty      bool
	Oldest       int64        // time from which it has all rows
	Start        int64        // time of the row at which the spec begins to train
	Resumes      int64        // time of its first row after Newest, or feature.NoTime
	NewRows      tidemill.Cut // offsets after its leading rows that are older than the history's end, or copies
	HasOlderRows bool         // whether it begins before the history's last rows
	HasCopies    bool         // whether it has some of the history's last rows
	HasMoreTies  bool         // whether it has more rows of the time Newest than the history
}

// EndOfTimes returns the last of the ascending times. It ignores up to eight that come from a wrong clock: these lie further ahead of
// the others than a day, and than the others span.
func EndOfTimes(times []int64) int64 {
	const mostWrong, day = 8, 24 * 3600_000
	for i := max(len(times)-mostWrong, 2*mostWrong); i < len(times); i++ {
		if span := times[i-1] - times[mostWrong]; span > 0 && times[i]-times[i-1] > max(span, day) {
			return times[i-1]
		}
	}
	return times[len(times)-1]
}

// UsualPause returns the third longest pause between ascending times, so that two wrong times do not count.
func UsualPause(times []int64) int64 {
	var pauses []int64
	for i := 1; i < len(times); i++ {
		if pause := times[i] - times[i-1]; pause > 0 {
			pauses = append(pauses, pause)
		}
	}
	if len(pauses) == 0 {
		return 0
	}
	slices.Sort(pauses)
	return pauses[max(0, len(pauses)-3)]
}

// hasGap reports whether rows seem to be missing between the topics.
func (s *Seam) hasGap() bool {
	return s.Resumes != feature.NoTime && s.Resumes-s.Newest > 2*s.Pause && (!s.HasCopies || s.Oldest > s.Newest)
}

// hasAllRowsFor reports whether the new topic alone has the rows for the windows of the first trained row.
func (s *Seam) hasAllRowsFor(plan *windowed.Plan) bool {
	return !s.IsEmpty && s.Oldest <= s.Start-reachOf(plan)
}

// repeatsHistory reports whether the new topic reaches as far back as the history ever did.
func (s *Seam) repeatsHistory() bool {
	return !s.IsEmpty && s.IsReadable && !s.HasLostRows && s.History.Stream.History == nil && s.Oldest <= s.Begins
}

// continuesFor reports whether the windows of plan should continue from the history.
func (s *Seam) continuesFor(plan *windowed.Plan) bool {
	switch {
	case s.repeatsHistory():
		return false
	case s.hasAllRowsFor(plan):
		return s.HasCopies && s.Start-reachOf(plan) <= s.Newest
	}
	// Older rows that are no copies may be other events of the same time, unless the job starts after them.
	return !s.HasOlderRows || s.HasCopies || s.Start > s.Newest
}

// reachOf returns how far the windows of plan look back, in milliseconds.
func reachOf(plan *windowed.Plan) int64 { return follow.BackfillSpan(plan.Longest(), 0).Milliseconds() }

// planSwitch decides whether the windows continue from the history. It sets p.history, and moves the job's first offsets past the rows
// that the history has.
func (p *Plan) planSwitch(from Source, to TargetJob) {
	s, plan := to.Seam, p.to.Memory
	if s != nil && s.HasCopies && !s.repeatsHistory() && plan == nil {
		p.begin = p.begin.Max(s.NewRows)
	}
	if plan == nil {
		plan = p.from.Memory
	}
	if plan == nil {
		return
	}
	if !plan.Timed() {
		to.Seam, s = nil, nil
	}
	hasOneState := len(to.First) == 1 || p.to.Spec.Train.Lanes > 0
	if s == nil || !hasOneState || !s.continuesFor(plan) {
		p.planWindowsOfNewTopic(from, to)
		return
	}
	h := s.History
	h.Until, h.Overlaps = s.Newest+1, s.IsEmpty || s.HasOlderRows || s.HasCopies || !s.IsReadable
	if s.HasMoreTies {
		h.Until = s.Newest
	}
	p.history = &h
	if p.to.Memory == nil {
		return
	}
	if s.hasGap() {
		p.addDecision(jobs.Dropped, "rows of the windowed aggregates", "topic %s ends at %s, and topic %s goes on at %s; windows lack the rows in between, unless you load and train them first",
			from.Topic, formatTime(s.Newest), to.Topic, formatTime(s.Resumes))
	}
	p.readFrom, h.Cut = s.NewRows.Clone(), s.NewRows
	p.begin = p.begin.Max(p.readFrom)
}

// planWindowsOfNewTopic lists the windows of a job that computes them from its own topic alone.
func (p *Plan) planWindowsOfNewTopic(from Source, to TargetJob) {
	s, plan := to.Seam, p.to.Memory
	if s != nil && s.Resumes != feature.NoTime { // the topic has newer rows, so earlier versions read it too
		p.history = &s.History
	}
	if plan == nil {
		return
	}
	what, why := "windowed aggregates", "their event times are unknown"
	isComplete := !plan.Timed() && p.begin.Rows()-to.First.Rows() >= plan.RowsBack()
	if s != nil {
		isComplete = s.repeatsHistory() || s.hasAllRowsFor(plan)
		why = "the job would count the rows up to " + formatTime(s.Newest) + " again; to keep them, set stream.from_event_time to a later time"
		if s.continuesFor(plan) {
			why = "the job keeps them by partition"
		}
	}
	if isComplete || p.from.Memory == nil {
		p.addDecision(jobs.Initialised, what, "computed from the rows of topic %s", to.Topic)
		return
	}
	p.addDecision(jobs.Dropped, what, "they start again without the rows of topic %s, because %s", from.Topic, why)
}

// changedColumns returns the columns whose values the pages of the snapshot hold in another form than the new job reads them.
func (p *Plan) changedColumns() (names []string) {
	for _, f := range p.to.Memory.Needs() {
		if was, _ := p.from.Schema.FieldsByName(f.Name); len(was) > 0 && f.Name != p.to.Spec.Label.Column && !p.to.Memory.ReadsAlike(f, was[0]) {
			names = append(names, f.Name)
		}
	}
	return names
}

// whyHistoryFails returns the reason why the history's topic cannot supply the rows for the windows of plan, or "" if it can.
func (s *Seam) whyHistoryFails(topic string, plan *windowed.Plan) string {
	switch {
	case !s.IsReadable:
		return "the snapshot's topic " + topic + " cannot be read, or lacks the time column"
	case len(s.Unusable(plan)) > 0:
		return "topic " + topic + " lacks these columns, or has them with another type: " + strings.Join(s.Unusable(plan), ", ")
	case s.HasLostRows && s.Begins > s.Newest-plan.Longest().Milliseconds():
		return "topic " + topic + " no longer holds the rows before " + formatTime(s.Begins)
	}
	return ""
}

func formatTime(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339Nano) }

// History returns the value of the new job's StreamSpec.History.
func (p *Plan) History() *tidemill.History { return p.history }

// ReadFrom returns the cut from which the new job reads, if its windows continue from another topic, and otherwise nil. The rows
// between that cut and Begin only fill the windows.
func (p *Plan) ReadFrom() tidemill.Cut { return p.readFrom }
