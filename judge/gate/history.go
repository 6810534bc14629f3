package gate

import (
	"fmt"

	"github.com/tidemill/tidemill"
)

// A job trains on history that is appended to its live topic, and its newest versions then fit the past. The gate keeps the version
// from before the history, until the later ones have caught up with it on current rows.

// CheckHistory names the check that has found history.
const CheckHistory = "history"

// Present is an event time that a live topic has reached at a cut. Rows after the cut that are much older are history.
type Present struct {
	Time int64        `json:"time,omitempty"` // Unix milliseconds; 0 if the topic is not known to be live
	Cut  tidemill.Cut `json:"cut,omitempty"`  // never changed in place
}

// History reports that most of the newest rows are history. It must reach a Line before any version that was trained on them.
type History struct {
	Rows int64        // the rows of history since the last report
	End  tidemill.Cut // they lie before this cut
}

func (History) event() {}

// history is the state of a Line that holds its versions back. It is zero otherwise.
type history struct {
	Rows    int64        `json:"rows,omitempty"`
	End     tidemill.Cut `json:"end,omitempty"`     // never changed in place
	Learned int64        `json:"learned,omitempty"` // the first version whose cut is at or after End; 0 if there is none yet
}

// hides reports whether a version was made too early to show the effect of the history.
func (h *history) hides(version int64) bool {
	return h.Rows > 0 && (h.Learned == 0 || version < h.Learned)
}

// offered notes a version that joins the line.
func (h *history) offered(e *Offer) {
	if h.Rows > 0 && h.Learned == 0 && e.Cut.Max(h.End).Rows() == e.Cut.Rows() {
		h.Learned = e.Version
	}
}

// Present returns the newest Offer.Present.
func (l *Line) Present() Present { return l.s.Present }

// holdBack makes the serving version the anchor, which gets no live updates, and restarts the account of the newest versions.
func (l *Line) holdBack(e History) {
	s := &l.s
	s.History = history{Rows: s.History.Rows + e.Rows, End: e.End.Clone()}
	if s.clearLost(byNewest); s.Serves != byNewest {
		return
	}
	l.setAnchor(s.Newest)
	l.serve(byKept)
	l.announce(s.Kept, tidemill.Check{Name: CheckHistory, Status: Passed, Detail: l.heldBack()})
}

func (l *Line) heldBack() string {
	return fmt.Sprintf("history was appended to the topic: at least %s rows are over a day older than the events that came before them. "+
		"The job trains on them, but %s serves until the newest versions prove themselves on current rows. "+
		"`tidemill promote %s --newest` serves them now, and a job with gate.history: serve always does",
		number(l.s.History.Rows), l.name(l.s.Serves), l.cfg.Model)
}
