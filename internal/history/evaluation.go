package history

import "github.com/tidemill/tidemill/internal/evaluate"

// Evaluation has the metrics and curves of a version on rows of its topic that it was not trained on.
type Evaluation struct {
	Version int64 `json:"version"`
	Label   Label `json:"label"`
	evaluate.Result
	Curve       evaluate.Curve       `json:"curve,omitempty"` // nil unless the label is binary and both classes occur
	Diagnostics evaluate.Diagnostics `json:"diagnostics"`
	Notes       []string             `json:"notes,omitempty"`
}
