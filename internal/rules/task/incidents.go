package task

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/rules/edition"
)

// The outputs that describe a row's incident as of that row. They are null for a row outside incidents, and for all rows
// before edition.UsualPeaks.
const (
	IncidentOutput          = "incident" // the id
	IncidentStartOutput     = "incident_start"
	IncidentRowsOutput      = "incident_rows"
	IncidentUsualRowsOutput = "incident_usual_rows" // for a burst, the usual peak of its key's rows in ten minutes
)

var incidentOutputs = []arrow.Field{
	{Name: IncidentOutput, Type: arrow.BinaryTypes.String, Nullable: true},
	{Name: IncidentStartOutput, Type: arrow.FixedWidthTypes.Timestamp_ms, Nullable: true},
	{Name: IncidentRowsOutput, Type: arrow.PrimitiveTypes.Int64, Nullable: true},
	{Name: IncidentUsualRowsOutput, Type: arrow.PrimitiveTypes.Int64, Nullable: true},
}

// HasIncidentIDs reports whether a job's model assigns rows to incidents, and alerts only when one opens or doubles.
func HasIncidentIDs(s *tidemill.Spec) bool {
	return ValueCounts.In(s) && edition.UsualPeaks.In(s.Rules)
}

// IncidentOutputs returns the outputs that a pipe writes after the usual ones. The id comes first.
func IncidentOutputs(s *tidemill.Spec) []arrow.Field {
	if !HasIncidentIDs(s) {
		return nil
	}
	return slices.Clone(incidentOutputs)
}
