package history

import "github.com/tidemill/tidemill/internal/quality/evalmetrics"

// Evaluation has the metrics and curves of a version on rows of its topic that it was not trained on.
type Evaluation struct {
	Version int64 `json:"version"`
	Label   Label `json:"label"`
	evalmetrics.Result
	Curve       evalmetrics.Curve       `json:"curve,omitempty"` // nil unless the label is binary and both classes occur
	Diagnostics evalmetrics.Diagnostics `json:"diagnostics"`
	Notes       []string                `json:"notes,omitempty"`
}
