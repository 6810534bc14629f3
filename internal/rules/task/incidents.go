package task

import (
	"cmp"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
)

// These constants name the output columns that describe a row's incident. An incident is a group of related anomalous rows. The columns
// show its state at the time when the row was scored. They are null for a row outside any incident, and in jobs without
// HasIncidentIDs.
const (
	IncidentOutput      = "incident" // the incident's id
	IncidentStartOutput = "incident_start"
	IncidentRowsOutput  = "incident_rows"
	// IncidentUsualRowsOutput is set only if the incident is a burst of rows. It is the number of rows that the incident's key, such as an
	// address, usually has in its busiest ten minutes.
	IncidentUsualRowsOutput = "incident_usual_rows"
)

var incidentOutputs = []arrow.Field{
	{Name: IncidentOutput, Type: arrow.BinaryTypes.String, Nullable: true},
	{Name: IncidentStartOutput, Type: arrow.FixedWidthTypes.Timestamp_ms, Nullable: true},
	{Name: IncidentRowsOutput, Type: arrow.PrimitiveTypes.Int64, Nullable: true},
	{Name: IncidentUsualRowsOutput, Type: arrow.PrimitiveTypes.Int64, Nullable: true},
}

// The formats of a detector's state (detector/state_encoding.go). A detector learns even when it replays rows, so each format keeps
// the rules that go with it.
const (
	BatchFormat     = 1 + iota // a whole batch is scored and then counted
	SequenceFormat             // each row is scored and then counted; it adds ranges, bursts and incidents
	PeakFormat                 // bursts are found by usual peaks, and incidents have ids
	ShortPeakFormat            // it adds short bursts, incidents that keys share, and repeated values
)

// AnomalyFormat returns the format of the state of a job that finds anomalies.
func AnomalyFormat(s *tidemill.Spec) int { return cmp.Or(s.Former.AnomalyState, ShortPeakFormat) }

// HasIncidents reports whether a job scores each row after all earlier rows, and groups its alerts into incidents.
func HasIncidents(s *tidemill.Spec) bool {
	return ValueCounts.In(s) && AnomalyFormat(s) >= SequenceFormat
}

// HasIncidentIDs reports whether a job's model groups anomalous rows into incidents. Such a model does not alert on every anomalous row,
// but only when an incident begins or doubles in size.
func HasIncidentIDs(s *tidemill.Spec) bool {
	return ValueCounts.In(s) && AnomalyFormat(s) >= PeakFormat
}

// IncidentOutputs returns the columns that describe a scored row's incident (its group of anomalous rows), beginning with the incident's
// id. They follow the model's other outputs in a topic of predictions. It returns nil if the job has no incidents.
func IncidentOutputs(s *tidemill.Spec) []arrow.Field {
	if !HasIncidentIDs(s) {
		return nil
	}
	return slices.Clone(incidentOutputs)
}
