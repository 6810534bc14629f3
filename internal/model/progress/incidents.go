package progress

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/model/incident"
)

// This file keeps the incidents of a job with task.HasIncidents, and the exact numbers of its alerts.

// An IncidentStepper is the stepper of a job with incidents.
type IncidentStepper interface {
	// IncidentRows describes the examples of the last Step whose finding has InIncident set. Their numbers count from
	// the batch's first example. rows are the rows of that batch.
	IncidentRows(plan *feature.Plan, rows arrow.RecordBatch) ([]incident.Row, error)
}

// incidentState is stored as JSON.
type incidentState struct {
	incident.Log
	// Marks holds the number of alerts up to some examples. Older marks lie farther apart.
	Marks []alertMark `json:"marks"`
}

type alertMark struct {
	Examples int64 `json:"examples"`
	Alerts   int64 `json:"alerts"`
}

const (
	markRows = 1000 // number of examples between the newest marks
	// A mark is kept for markLife times the largest power of two that divides its number.
	markLife = 32
)

// mark records the number of alerts after an example, if a mark is due.
func (s *incidentState) mark(examples, alerts int64) {
	if examples%markRows != 0 {
		return
	}
	s.Marks = append(slices.DeleteFunc(s.Marks, func(m alertMark) bool {
		n := m.Examples / markRows
		return examples/markRows-n > markLife*(n&-n)
	}), alertMark{examples, alerts})
}

// markBefore returns the newest mark at or before an example.
func (s *incidentState) markBefore(example int64) (found alertMark) {
	for _, m := range s.Marks {
		if m.Examples <= example {
			found = m
		}
	}
	return found
}

// EncodeIncidentRows returns the wire form of the result of IncidentRows.
func EncodeIncidentRows(rows []incident.Row) ([]byte, error) { return json.Marshal(rows) }

// AddIncidentRows adds the output of EncodeIncidentRows, which may be empty. It must precede the Add of the same batch.
func (s *State) AddIncidentRows(data []byte) error {
	if len(data) == 0 || s.incidents == nil {
		return nil
	}
	var rows []incident.Row
	if err := json.Unmarshal(data, &rows); err != nil {
		return fmt.Errorf("progress: rows of incidents: %w: %w", err, tidemill.ErrCorrupt)
	}
	for i := range rows {
		rows[i].Number += s.total.N
		s.incidents.Add(&rows[i])
	}
	return nil
}

// Incidents returns the job's newest incidents, at most incident.Kept, the newest first. s may be nil.
func (s *State) Incidents() []incident.Incident {
	if s == nil || s.incidents == nil {
		return nil
	}
	return s.incidents.Newest()
}

func (s *incidentState) appendEncoded(dst []byte) ([]byte, error) {
	data, err := json.Marshal(s)
	return append(binary.AppendUvarint(dst, uint64(len(data))), data...), err
}

func (r *stateDecoder) incidentState() *incidentState {
	s := new(incidentState)
	if json.Unmarshal(r.bytes(r.uint(math.MaxInt32)), s) != nil || len(s.Entries) > incident.Kept {
		r.fail()
	}
	return s
}
