package gate

import (
	"fmt"

	"github.com/tidemill/tidemill"
)

// This file handles history: old events that are appended to a live topic. The job trains on them, so its newest
// versions fit the past. The gate keeps serving the version from before the history until the later versions have
// caught up with it on current rows.
//
// # History
//
// Old events in a live topic mislead the gate as much as the learner: a version that fits last year wins on last year's rows. The judge
// leaves such rows out, and the gate makes the serving version its anchor. The usual account then decides when the line returns, but it
// counts only versions that were trained on all of the history.
//
// Rejected:
//   - Skipping old rows in the worker. Only arrival times tell history from right rows that follow a wrong clock, and bits must not depend
//     on those. A mistake would also lose rows for good.
//   - A limit that is fixed at submit. It would not protect an old job from last month's rows.
//   - Applying the rule to every topic. A shuffled table, or a file that is replayed twice, would be held for ever.
//
//	term               rule
//	live topic         the last rows of some version of the job were at most two days old when it was made, apart from label.delay
//	history            later rows that are older than those by more than a day plus time.max_out_of_order
//	start of the hold  rows of history outnumber current ones by 100. In a large topic that is a thousandth of its rows, at most 2,000
//
// Live updates stop when the judge has read the first rows of history, so a few of them may serve for a moment.

// CheckHistory is the name of the check that reports old events in a live topic.
const CheckHistory = "history"

// Present is the event time that a live topic has reached at certain offsets. Later rows with much older times are
// treated as a backfill of old events (history).
type Present struct {
	Time int64        `json:"time,omitempty"` // Unix milliseconds; 0 if the topic is not known to be live
	Cut  tidemill.Cut `json:"cut,omitempty"`  // the cut at which Time was measured; never modified in place
}

// History is an event that reports a backfill: most of the newest rows are old events. It must reach a Line before any
// version that was trained on these rows.
type History struct {
	Rows int64        // number of backfilled rows since the last report
	End  tidemill.Cut // all of the backfilled rows lie before these offsets
}

func (History) event() {}

// backfillState is the state of a Line that holds its versions back because old events were appended. Otherwise it is zero.
type backfillState struct {
	Rows    int64        `json:"rows,omitempty"`
	End     tidemill.Cut `json:"end,omitempty"`     // the backfilled rows lie before these offsets; never modified in place
	Learned int64        `json:"learned,omitempty"` // the first version whose cut is at or after End; 0 if there is none yet
}

// versionLacksBackfill reports whether old events were backfilled and the given version has not been trained on all of them.
func (h *backfillState) versionLacksBackfill(version int64) bool {
	return h.Rows > 0 && (h.Learned == 0 || version < h.Learned)
}

// noteOfferedVersion records the offered version if it is the first that was trained on all backfilled events.
func (h *backfillState) noteOfferedVersion(e *Offer) {
	if h.Rows > 0 && h.Learned == 0 && e.Cut.Max(h.End).Rows() == e.Cut.Rows() {
		h.Learned = e.Version
	}
}

// Present returns the event time that the topic had reached when the newest version was offered.
func (l *Line) Present() Present { return l.s.Present }

// handleBackfill reacts to a backfill of old events. If the newest version serves, it keeps serving as the anchor, without
// live updates. Later versions must then beat it on new rows before they serve.
func (l *Line) handleBackfill(e History) {
	s := &l.s
	s.History = backfillState{Rows: s.History.Rows + e.Rows, End: e.End.Clone()}
	s.resetExcessLoss(byNewest)
	if s.Serves != byNewest {
		return
	}
	l.setAnchor(s.Newest)
	l.switchChampion(byKept)
	l.emitChampionTakeover(s.Kept, tidemill.Check{Name: CheckHistory, Status: Passed, Detail: l.describeBackfillHold()})
}

func (l *Line) describeBackfillHold() string {
	return fmt.Sprintf("history was appended to the topic: at least %s rows are more than a day older than the rows before them. "+
		"The job trains on them, but %s serves until the newest versions prove themselves on current rows. "+
		"To serve the newest versions now, run `tidemill promote %s --newest`; to always serve them, set gate.history: serve",
		formatThousands(l.s.History.Rows), l.predictorDisplayName(l.s.Serves), l.cfg.Model)
}
