// Package incident groups the alerts of a job with anomalies into incidents. An incident is a run of alerts with one key or
// one cause, together with the other rows of its burst.
//
// The detector describes each such row as a [Row]. A [Log] takes the rows in the job's order. It does no I/O and reads no
// clock, so a job and a scan of its rows get the same incidents.
package incident

import (
	"cmp"
	"slices"
	"time"

	"github.com/tidemill/tidemill/internal/compute/kernel"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// Kept is the number of the newest incidents that a Log holds.
const Kept = 256

const (
	// An incident ends after quietTime without a row. Without event times, it ends after quietRows other rows.
	quietTime = time.Hour
	quietRows = 16
	// A Row with Vague set joins a burst whose last row is at most vagueTime away.
	vagueTime = time.Minute
)

// Row is an alert, or a row of a burst.
type Row struct {
	Number int64     `json:"number"` // the job's examples are numbered from 1
	Time   time.Time `json:"time,omitzero"`

	// KeyID identifies the row's key, and is 0 if it has none. CauseID identifies the value that is in a burst, or else the
	// row's largest reason.
	KeyID   uint64 `json:"key_id,omitempty"`
	CauseID uint64 `json:"cause_id"`

	// BurstRows is the number of the burst's rows up to this row, and BurstAge the time since the first of them. Both are 0
	// outside a burst.
	BurstRows int64         `json:"burst_rows,omitempty"`
	BurstAge  time.Duration `json:"burst_age,omitempty"`
	// Vague is true if the row is in a burst, but lacks the value that would name the burst best, such as the address.
	Vague bool `json:"vague,omitempty"`

	// The other fields are set only for an alert. Key and Cause describe KeyID and CauseID. Cause may be empty.
	Alert bool    `json:"alert,omitempty"`
	Tail  float64 `json:"tail,omitempty"`
	Key   string  `json:"key,omitempty"`
	Cause string  `json:"cause,omitempty"`
	Why   string  `json:"why,omitempty"`
}

// Incident is a run of alerts. Its texts hold values of rows.
type Incident struct {
	// Key names the key that all its rows have, such as: user "u3". If they have none in common, it names the value that is
	// in a burst, or is empty.
	Key string `json:"key,omitempty"`
	// Start and End are the event times of its first and last rows. They are zero if the rows have no time.
	Start time.Time `json:"start,omitzero"`
	End   time.Time `json:"end,omitzero"`
	// FirstAlert and LastRow are numbers of the job's examples, from 1.
	FirstAlert int64 `json:"first_alert"`
	LastRow    int64 `json:"last_row"`
	// Rows counts its alerts, and the rows of its burst that were no alerts.
	Rows   int64 `json:"rows"`
	Alerts int64 `json:"alerts"`
	Burst  bool  `json:"burst,omitempty"`
	// Tail and Why are the tail and the reasons of its most unusual row.
	Tail float64 `json:"tail"`
	Why  string  `json:"why"`
	// Surprise is the sum of −ln(tail) over its alerts.
	Surprise float64 `json:"surprise"`
}

// Began formats the start of an incident: its time, or the number of its first alert if it has no time.
func (in *Incident) Began() string {
	if in.Start.IsZero() {
		return "row " + numtext.Count(in.FirstAlert)
	}
	return in.Start.Format(time.RFC3339)
}

// Span formats the time from the first row of an incident to its last.
func (in *Incident) Span() string {
	if in.Start.IsZero() || in.Rows == 1 {
		return "-"
	}
	return in.End.Sub(in.Start).Round(time.Second).String()
}

// Compare orders incidents by their Surprise, the most unusual first.
func Compare(a, b Incident) int {
	return cmp.Or(cmp.Compare(b.Surprise, a.Surprise), cmp.Compare(a.FirstAlert, b.FirstAlert))
}

// Entry is an Incident with the state by which later rows join it.
type Entry struct {
	Incident
	KeyID   uint64 `json:"key_id,omitempty"` // 0 unless all rows have this key
	CauseID uint64 `json:"cause_id"`
	Cause   string `json:"cause,omitempty"`
}

// Log holds the newest incidents. Its JSON is stored in snapshots.
type Log struct {
	Count   int64   `json:"count"`   // number of all incidents so far
	Entries []Entry `json:"entries"` // ordered by their last rows
}

// Add adds the job's next Row. If the Log drops its oldest incident to make space, Add returns that incident.
func (l *Log) Add(r *Row) (dropped *Incident) {
	at := l.find(r)
	var e Entry
	switch {
	case at >= 0:
		e = l.Entries[at]
		l.Entries = slices.Delete(l.Entries, at, at+1)
	case !r.Alert:
		return nil
	default:
		e = Entry{Incident: Incident{Key: cmp.Or(r.Key, r.Cause), Start: r.Time, FirstAlert: r.Number, Tail: 1}, KeyID: r.KeyID, CauseID: r.CauseID, Cause: r.Cause}
		l.Count++
	}
	e.add(r)
	if len(l.Entries) >= Kept {
		dropped = new(l.Entries[0].Incident)
		l.Entries = l.Entries[1:]
	}
	l.Entries = append(l.Entries, e)
	return dropped
}

// find returns the index of the incident that a row continues, or -1.
func (l *Log) find(r *Row) int {
	found := -1
	for at := len(l.Entries) - 1; at >= 0; at-- {
		e := &l.Entries[at]
		sameKey, sameCause := r.KeyID != 0 && r.KeyID == e.KeyID, r.CauseID == e.CauseID
		switch {
		case (sameKey || sameCause) && e.isOpen(r, quietTime):
			return at
		case found < 0 && r.Vague && e.Burst && e.isOpen(r, vagueTime):
			found = at
		}
	}
	return found
}

// isOpen reports whether a row is close enough to the incident's last row to continue it.
func (e *Entry) isOpen(r *Row, within time.Duration) bool {
	if r.Time.IsZero() || e.End.IsZero() {
		return r.Number-e.LastRow <= quietRows
	}
	return r.Time.Sub(e.End).Abs() <= within
}

func (e *Entry) add(r *Row) {
	e.Rows++
	e.LastRow = r.Number
	if e.End.IsZero() || r.Time.After(e.End) {
		e.End = r.Time
	}
	if r.BurstRows > 0 && !e.Burst { // the burst's first rows were not yet unusual
		e.Burst, e.Rows = true, max(e.Rows, r.BurstRows)
		if began := r.Time.Add(-r.BurstAge); began.Before(e.Start) {
			e.Start = began
		}
	}
	if r.BurstRows > 0 && r.Alert && !r.Vague {
		e.CauseID, e.Cause = r.CauseID, r.Cause
	}
	if r.KeyID != e.KeyID && r.KeyID != 0 {
		e.KeyID = 0
	}
	if e.KeyID == 0 {
		e.Key = e.Cause
	}
	if !r.Alert {
		return
	}
	e.Alerts++
	e.Surprise -= kernel.Log(max(r.Tail, 1e-300))
	if r.Tail < e.Tail && (!r.Vague || e.Why == "") {
		e.Tail, e.Why = r.Tail, r.Why
	}
}

// Newest returns the incidents, the one with the newest row first. l may be nil.
func (l *Log) Newest() (all []Incident) {
	if l == nil {
		return nil
	}
	for _, e := range slices.Backward(l.Entries) {
		all = append(all, e.Incident)
	}
	return all
}
