package task

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/rules/edition"
)

// These constants name the output columns that describe a row's incident. An incident is a group of related anomalous rows. The columns
// show its state at the time when the row was scored. They are null for a row outside any incident, and in jobs from releases before
// edition.UsualPeaks.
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

// HasIncidentIDs reports whether a job's model groups anomalous rows into incidents. Such a model does not alert on every anomalous row,
// but only when an incident begins or doubles in size.
func HasIncidentIDs(s *tidemill.Spec) bool {
	return ValueCounts.In(s) && edition.UsualPeaks.In(s.Rules)
}

// SameCountLayout reports whether the editions of two jobs store the counts of anomalies in the same way, so that one job can continue
// the other. It is true for jobs of other tasks.
func SameCountLayout(a, b *tidemill.Spec) bool {
	for _, c := range []edition.Capability{edition.Incidents, edition.UsualPeaks, edition.RepeatedValues} {
		if ValueCounts.In(a) && c.In(a.Rules) != c.In(b.Rules) {
			return false
		}
	}
	return true
}

// IncidentOutputs returns the columns that describe a scored row's incident (its group of anomalous rows), beginning with the incident's
// id. They follow the model's other outputs in a topic of predictions. It returns nil if the job has no incidents.
func IncidentOutputs(s *tidemill.Spec) []arrow.Field {
	if !HasIncidentIDs(s) {
		return nil
	}
	return slices.Clone(incidentOutputs)
}
