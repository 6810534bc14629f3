package history

import (
	"context"
	"encoding/json"

	"github.com/tidemill/tidemill/internal/evaluate"
)

// MeasureCurves is the value of VerbMatters' argument "measure" that requests an Evaluation.
const MeasureCurves = "curves"

// Evaluation has the metrics and curves of a version on rows of its topic that it was not trained on.
type Evaluation struct {
	Version int64 `json:"version"`
	Label   Label `json:"label"`
	evaluate.Result
	Curve       evaluate.Curve       `json:"curve,omitempty"` // nil unless the label is binary and both classes occur
	Diagnostics evaluate.Diagnostics `json:"diagnostics"`
	Notes       []string             `json:"notes,omitempty"`
}

// AskEvaluation has the judge evaluate a recent version of a model. It returns tidemill.ErrNotFound if no version has enough unseen rows.
func AskEvaluation(ctx context.Context, a Asker, model string) (*Evaluation, error) {
	data, err := a.Command(ctx, "", VerbMatters, map[string]string{"model": model, "measure": MeasureCurves})
	if err != nil {
		return nil, err
	}
	e := new(Evaluation)
	return e, json.Unmarshal(data, e)
}
