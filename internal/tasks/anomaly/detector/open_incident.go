package detector

import (
	"math"
	"strconv"

	"github.com/tidemill/tidemill"
)

// This file decides which rows form an incident and which of them are alerts.

const (
	// An incident ends when no row has joined it for quietMillis. It also ends after a series of normal rows in its substream. The required
	// length of that series depends on the job's alert budget, and is at most maxQuietRows.
	quietMillis  = 60 * 60 * 1000
	maxQuietRows = 16
	// An incident stays open while the rate is more than risingFactor times its usual peak, even if the rows look normal. Otherwise the
	// first row of a burst could become a separate incident.
	risingFactor = 1.5
)

// openIncident is the current incident of one substream, or zero if it has none. An incident opens with an unusual row, which is a row
// whose tail probability is within the job's budget of alerts. The substream's further unusual rows join it, and so do all rows of
// its burst. No row is in two incidents.
//
// It is stored in the table rates, so a scan that continues from a published version gives the same ids and alerts as the job.
type openIncident struct {
	id                            int64
	firstRowMillis, lastRowMillis int64 // event times of the incident's first and last row
	rowCount                      int64
	rowCountAtLastAlert           int64
	consecutiveNormalRows         int64   // number of the substream's rows since the last one that joined the incident
	usualPeakRowCount             float64 // the usual peak count of recent rows when the incident became a burst; 0 if it is no burst
}

func (in *openIncident) isBurst() bool { return in.usualPeakRowCount > 0 }

// newIncidentID turns a hash into an id. Written in base 36, the id has nine digits and begins with a letter, so that it cannot be mistaken
// for a number.
func newIncidentID(hash uint64) int64 {
	const firstDigit = 36 * 36 * 36 * 36 * 36 * 36 * 36 * 36
	return int64(10*firstDigit + tidemill.Mix(hash)%(26*firstDigit))
}

func formatIncidentID(id int64) string { return strconv.FormatInt(id, 36) }

// endQuietIncident ends the substream's incident if no row has joined it for quietMillis before time t, or if enough normal rows have
// followed it. If the job may alert on a large share of its rows (budget), unusual rows often lie close together by chance. Fewer normal
// rows then suffice to end an incident.
func (s *substreamOfRow) endQuietIncident(t int64, budget tidemill.OneIn) {
	in := &s.incident
	if in.id == 0 {
		return
	}
	if in.isBurst() && s.burstSurprise == 0 {
		s.restartBusyPeriod()
	}
	enough := min(1+int64(budget)/maxQuietRows, maxQuietRows)
	sharesRowsWithBusyPeriod := s.busyPeriodRowCount > in.consecutiveNormalRows
	burstMayFollow := sharesRowsWithBusyPeriod && s.recentRowCount > risingFactor*s.usualPeakRowCount
	if millisBetween(t, in.lastRowMillis) > quietMillis || (in.consecutiveNormalRows >= enough && !burstMayFollow) {
		if sharesRowsWithBusyPeriod {
			s.restartBusyPeriod()
		}
		*in = openIncident{}
		return
	}
	in.consecutiveNormalRows++ // joinIncident resets the count if the current row joins the incident
}

// joinIncident adds the current row, at time t, to the substream's incident. unusual is true if the row's tail probability is low enough
// for an alert. The row that opens the incident is an alert. A later row is an alert if it is unusual and the incident's number of rows has
// doubled since the last alert.
func (s *substreamOfRow) joinIncident(t int64, unusual bool) (member incidentMembership) {
	in := &s.incident
	if in.id == 0 {
		*in = openIncident{id: newIncidentID(tidemill.Mix(s.tableRowID+uint64(t)) + math.Float64bits(s.decayedRowCount)), firstRowMillis: t}
		member.opensIncident = true
	}
	in.rowCount++
	in.firstRowMillis, in.lastRowMillis, in.consecutiveNormalRows = min(in.firstRowMillis, t), t, 0
	if s.burstSurprise > 0 && !in.isBurst() { // include the burst's first rows, which came before it was detected
		in.firstRowMillis, in.rowCount = min(in.firstRowMillis, s.busyPeriodStartMillis), max(in.rowCount, s.busyPeriodRowCount)
		in.usualPeakRowCount = max(math.Round(s.usualPeakRowCount), 1)
	}
	if unusual && in.rowCount >= 2*in.rowCountAtLastAlert {
		in.rowCountAtLastAlert, member.isAlert = in.rowCount, true
	}
	member.openIncident = *in
	return member
}

// incidentMembership describes the incident that a row belongs to, and the row's role in it. It is zero for a row outside incidents.
type incidentMembership struct {
	openIncident               // the incident just after the row has joined it
	substreamIndex         int // index in substreamsOfRow.byColumn of the key, category value or whole stream that has the incident
	opensIncident, isAlert bool
}
