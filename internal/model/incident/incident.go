// Package incident lists the incidents of a job with anomalies. An incident is a burst or a run of unusual rows, of one key or
// one value.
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

// Status is the state of an incident after one of its rows. Its fields are described at [Incident].
type Status struct {
	ID        string    `json:"id"`
	Start     time.Time `json:"start,omitzero"`
	Rows      int64     `json:"rows"`
	UsualRows int64     `json:"usual_rows,omitempty"`
}

// Row is a row of an incident. From format 3 of its state on, the detector names the incident. Format 2 sets the fields from
// KeyID to Vague instead, by which a Log groups the rows.
type Row struct {
	Number int64     `json:"number"` // the job's examples are numbered from 1
	Time   time.Time `json:"time,omitzero"`

	Incident Status `json:"incident,omitzero"`
	Opens    bool   `json:"opens,omitempty"` // the row is its incident's first alert
	Message  string `json:"message,omitempty"`
	Line     string `json:"line,omitempty"` // empty unless the row is in the incident's sample of lines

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

	// The other fields are set only for an alert, and Tail also with Incident. Key and Cause describe KeyID and CauseID.
	// Cause may be empty.
	Alert bool    `json:"alert,omitempty"`
	Tail  float64 `json:"tail,omitempty"`
	Key   string  `json:"key,omitempty"`
	Cause string  `json:"cause,omitempty"`
	Why   string  `json:"why,omitempty"`
}

// Incident is one event for an analyst to review: a burst, or a run of unusual rows. Its texts hold values of rows. It is a
// comparable value of bounded size, and a copy shares nothing that changes.
//
// ID, UsualRows, Messages and Lines are zero for a detector of format 2.
type Incident struct {
	// ID is also the output incident of its rows.
	ID string `json:"id,omitempty"`
	// Key names the key that all its rows have, such as: user "u3". If they have none in common, it names the value that is
	// in a burst, or is empty.
	Key string `json:"key,omitempty"`
	// Start and End are the event times of its first and last rows. They are zero if the rows have no time.
	Start time.Time `json:"start,omitzero"`
	End   time.Time `json:"end,omitzero"`
	// FirstAlert and LastRow are numbers of the job's examples, from 1.
	FirstAlert int64 `json:"first_alert"`
	LastRow    int64 `json:"last_row"`
	// Rows counts its unusual rows, and all rows of its burst.
	Rows   int64 `json:"rows"`
	Alerts int64 `json:"alerts"`
	Burst  bool  `json:"burst,omitempty"`
	// Tail is the tail of its most unusual row, and Why has the reasons of its most unusual alert.
	Tail float64 `json:"tail"`
	Why  string  `json:"why"`
	// Surprise is −ln(Tail). For a detector of format 2, it is the sum of −ln(tail) over its alerts.
	Surprise float64 `json:"surprise"`
	// UsualRows is the number of rows that the key usually has in its busiest ten minutes. It is 0 unless Burst is set.
	UsualRows int64    `json:"usual_rows,omitempty"`
	Messages  Messages `json:"messages,omitzero"`
	Lines     Lines    `json:"lines,omitzero"`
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

// Describe returns the reasons of an incident. For a burst it adds the usual count and the most frequent message.
func (in *Incident) Describe() string {
	if in.UsualRows == 0 {
		return in.Why
	}
	text := in.Why + " (usual peak: " + numtext.Count(in.UsualRows) + " in 10m)"
	if message := in.Messages[0].Text; message != "" {
		text += ": " + message
	}
	return text
}

// Compare orders incidents by their Surprise, the most unusual first.
func Compare(a, b Incident) int {
	return cmp.Or(cmp.Compare(b.Surprise, a.Surprise), cmp.Compare(a.FirstAlert, b.FirstAlert))
}

// Entry is an Incident with the state by which later rows join it.
type Entry struct {
	Incident
	KeyID   uint64  `json:"key_id,omitempty"` // 0 unless all rows have this key
	CauseID uint64  `json:"cause_id"`
	Cause   string  `json:"cause,omitempty"`
	WhyTail float64 `json:"why_tail,omitempty"` // the tail of the alert that Why describes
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
		if r.Incident.ID == "" || r.Opens || l.Count < Kept { // otherwise the Log has counted and dropped the incident before
			l.Count++
		}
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
	if r.Incident.ID == "" {
		return l.findByCause(r)
	}
	at := len(l.Entries) - 1
	for at >= 0 && l.Entries[at].ID != r.Incident.ID {
		at--
	}
	return at
}

func (e *Entry) add(r *Row) {
	e.LastRow = r.Number
	if e.End.IsZero() || r.Time.After(e.End) {
		e.End = r.Time
	}
	now := &r.Incident
	if now.ID == "" {
		e.addByCause(r)
		return
	}
	e.ID, e.Rows, e.UsualRows, e.Burst = now.ID, now.Rows, now.UsualRows, now.UsualRows > 0
	if !now.Start.IsZero() {
		e.Start = now.Start
	}
	if r.Alert {
		e.Alerts++
		if e.Why == "" || r.Tail < e.WhyTail {
			e.Why, e.WhyTail = r.Why, r.Tail
		}
	}
	e.Tail = min(e.Tail, r.Tail)
	e.Surprise = -kernel.Log(max(e.Tail, 1e-300))
	e.Messages.add(r.Message)
	e.Lines.add(r.Line)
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
