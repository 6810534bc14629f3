package predict

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// A Request is one caller's part of PredictTogether.
type Request struct {
	Scorer *Scorer // afterwards, its method GraphOutput has the outputs for Rows
	Rows   arrow.RecordBatch

	// Predictions and Err are the results of Scorer.Predict.
	Predictions []float32
	Err         error
}

// PredictTogether answers requests to one Model, with one call of its engine for all that have the same columns. If that call
// fails, each of them gets a call of its own, so that a bad row fails only its request.
func PredictTogether(requests []*Request) {
	for len(requests) > 0 {
		var same, others []*Request
		for _, r := range requests {
			if rows.Same(r.Rows.Schema(), requests[0].Rows.Schema()) {
				same = append(same, r)
			} else {
				others = append(others, r)
			}
		}
		if len(same) == 1 || predictInOneCall(same) != nil {
			for _, r := range same {
				r.Predictions, r.Err = r.Scorer.Predict(nil, r.Rows)
			}
		}
		requests = others
	}
}

// predictInOneCall answers requests that have the same columns. After an error it has answered none.
func predictInOneCall(requests []*Request) error {
	parts := make([]arrow.RecordBatch, len(requests))
	for i, r := range requests {
		parts[i] = r.Rows
	}
	all, err := rows.Concat(parts, nil)
	if err != nil {
		return err
	}
	defer all.Release()
	by := requests[0].Scorer
	predictions, err := by.Predict(nil, all)
	if err != nil {
		return err
	}
	further, outputs := slices.Clone(by.further), by.m.Spec().Architecture.Outputs
	for _, r := range requests {
		n := int(r.Rows.NumRows())
		r.Predictions, r.Err = cutFront(&predictions, n*by.m.Outputs()), nil
		r.Scorer.clearGraphOutputs()
		for k := range further {
			r.Scorer.further[k] = append(r.Scorer.further[k], cutFront(&further[k], n*outputs[k+1].Width)...)
		}
	}
	return nil
}

// cutFront removes the first n values from a slice, and returns them.
func cutFront(values *[]float32, n int) []float32 {
	front := (*values)[:n:n]
	*values = (*values)[n:]
	return front
}
