package predict

import "github.com/apache/arrow-go/v18/arrow"

// PredictWithOutputs returns the predictions of rows, and named outputs that OutputType accepts. The outputs need not be released.
func (s *Scorer) PredictWithOutputs(rows arrow.RecordBatch, names []string) (predictions []float32, outputs []arrow.Array, err error) {
	if predictions, err = s.Predict(nil, rows); err != nil {
		return nil, nil, err
	}
	for _, name := range names {
		column, err := s.m.Output(s, name, rows, predictions)
		if err != nil {
			return nil, nil, err
		}
		outputs = append(outputs, column)
	}
	return predictions, outputs, nil
}
