package history

import "github.com/tidemill/tidemill/internal/quality/evalmetrics"

// Evaluation has the metrics and curves of a model's served predictions, or of a version on rows of its topic that it was not trained on.
type Evaluation struct {
	Version int64 `json:"version"`
	Label   Label `json:"label"`
	evalmetrics.Result
	Curve       evalmetrics.Curve       `json:"curve,omitempty"` // nil unless the label is binary and both classes occur
	Diagnostics evalmetrics.Diagnostics `json:"diagnostics"`
	Notes       []string                `json:"notes,omitempty"`
	// Served is set if the predictions are those of the served loss. Version is then the champion.
	Served *ServedRows `json:"served,omitempty"`
	// LabelDelay is set if the rows within that delay after the version's training were left out.
	LabelDelay string  `json:"label_delay,omitempty"`
	At         int64   `json:"at_ms"`                  // time of the measurement, in Unix milliseconds
	RowsPerDay float64 `json:"rows_per_day,omitempty"` // rate of the stream, by event time; 0 if it is unknown
}

// ServedRows describes the rows of a binary model's served loss.
type ServedRows struct {
	Delay string `json:"delay"` // the job's label.delay
	// First and Last bound the event times of the rows, in Unix milliseconds. They are 0 if the rows have none.
	First     int64         `json:"first_ms"`
	Last      int64         `json:"last_ms"`
	Threshold float64       `json:"threshold"` // a prediction of at least this probability counts as an alert
	Periods   []AlertPeriod `json:"periods"`   // oldest first; empty unless both classes occur
}

// AlertPeriod holds the alerts among consecutive scored rows.
type AlertPeriod struct {
	Last      int64    `json:"last_ms"` // as in ServedRows
	Rows      int64    `json:"rows"`
	Alerts    int64    `json:"alerts"`
	Precision *float64 `json:"precision,omitempty"` // nil without alerts
}
