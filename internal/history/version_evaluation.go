package history

import "github.com/tidemill/tidemill/internal/evalmetrics"

// VersionEvaluation has the metrics and curves of a version on rows of its topic that it was not trained on.
type VersionEvaluation struct {
	Version int64 `json:"version"`
	Label   Label `json:"label"`
	evalmetrics.Result
	Curve       evalmetrics.ThresholdCurve `json:"curve,omitempty"` // nil unless the label is binary and both classes occur
	Diagnostics evalmetrics.ChartData      `json:"diagnostics"`
	Notes       []string                   `json:"notes,omitempty"`
}
