package detector

import (
	"math"
	"strconv"

	"github.com/tidemill/tidemill"
)

// This file decides, with edition.UsualPeaks, which rows form an incident and which of them are alerts.

const (
	// An incident ends after quietMillis without a row, or after up to maxQuietRows ordinary rows of its source.
	quietMillis  = 60 * 60 * 1000
	maxQuietRows = 16
	// It stays open while the source has risingFactor times its usual peak, so that the first row of a burst is no incident of its own.
	risingFactor = 1.5
)

// openIncident is the current incident of one source, or zero if it has none. An incident opens with a row whose tail is within
// the budget. It takes in the source's further such rows, and all rows of its burst. No row is in two incidents.
//
// It is stored in the table rates, so a scan that continues from a version gives the job's ids and alerts.
type openIncident struct {
	id          int64
	start, end  int64 // times of the first and the last row
	rows        int64
	rowsAtAlert int64   // the value of rows at the last alert
	quietRows   int64   // ordinary rows of the source since the last row
	usualRows   float64 // the source's usual peak when the incident became a burst; 0 if it is none
}

func (in *openIncident) isBurst() bool { return in.usualRows > 0 }

// newIncidentID turns a hash into an id. In base 36 it has nine digits and begins with a letter, so no reader takes it for a number.
func newIncidentID(hash uint64) int64 {
	const firstDigit = 36 * 36 * 36 * 36 * 36 * 36 * 36 * 36
	return int64(10*firstDigit + tidemill.Mix(hash)%(26*firstDigit))
}

func formatIncidentID(id int64) string { return strconv.FormatInt(id, 36) }

// endQuietIncident ends the source's incident if it has been quiet up to time t. A generous budget has unusual rows close together
// by chance, so fewer ordinary rows separate its incidents.
func (s *rowSource) endQuietIncident(t int64, budget tidemill.AlertBudget) {
	in := &s.incident
	if in.id == 0 {
		return
	}
	if in.isBurst() && s.surprise == 0 {
		s.restartRun()
	}
	enough := min(1+int64(budget)/maxQuietRows, maxQuietRows)
	sharesRowsWithRun := s.runRows > in.quietRows
	burstMayFollow := sharesRowsWithRun && s.recentRows > risingFactor*s.usualRows
	if millisBetween(t, in.end) > quietMillis || (in.quietRows >= enough && !burstMayFollow) {
		if sharesRowsWithRun {
			s.restartRun()
		}
		*in = openIncident{}
		return
	}
	in.quietRows++ // joinIncident resets it
}

// joinIncident adds the current row, at time t, to the source's incident. unusual is true if the row's tail is within the budget.
// The row is an alert if it opens the incident, or if it is unusual and the rows have doubled since the last alert.
func (s *rowSource) joinIncident(t int64, unusual bool) (member incidentMember) {
	in := &s.incident
	if in.id == 0 {
		*in = openIncident{id: newIncidentID(tidemill.Mix(s.id+uint64(t)) + math.Float64bits(s.rows)), start: t}
		member.opens = true
	}
	in.rows++
	in.start, in.end, in.quietRows = min(in.start, t), t, 0
	if s.surprise > 0 && !in.isBurst() { // the first rows of the burst were not yet unusual
		in.start, in.rows = min(in.start, s.runStart), max(in.rows, s.runRows)
		in.usualRows = max(math.Round(s.usualRows), 1)
	}
	if unusual && in.rows >= 2*in.rowsAtAlert {
		in.rowsAtAlert, member.alert = in.rows, true
	}
	member.openIncident = *in
	return member
}

// incidentMember describes a row's part in an incident. It is zero for a row outside incidents.
type incidentMember struct {
	openIncident     // with the row added
	source       int // index of the incident's source
	opens, alert bool
}
