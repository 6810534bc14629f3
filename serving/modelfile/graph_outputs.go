package modelfile

import (
	"context"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/serving"
)

// Outputs returns all outputs of a model whose graph has several, indexed by output name and then by row. If an output has a value that is
// not finite, all its values in that row are NaN. The rows are treated as consecutive events, as in [Model.Replay].
//
// If the model is not a graph with several outputs, the error wraps [tidemill.ErrInvalid]. To run a graph, the program must be built with
// the tag tensorflow.
func (m *Model) Outputs(ctx context.Context, rows ...Row) (map[string][][]float64, error) {
	var names []string
	for _, f := range predict.GraphOutputFields(m.spec) {
		names = append(names, f.Name)
	}
	if names == nil {
		return nil, tidemill.Invalid("model %s is not a graph with several outputs", "use Predict", m.Name())
	}
	columns, err := m.rowsToColumns(rows)
	if err != nil {
		return nil, err
	}
	if err := m.addReplayedWindows(ctx, columns, len(rows)); err != nil {
		return nil, err
	}
	outputs := map[string][][]float64{}
	err = m.forEachAnswer(ctx, columns, len(rows), names, func(a *serving.Answer) error {
		for _, made := range a.Made {
			values, err := decodeNumbers(&made, a.Rows)
			if err != nil {
				return err
			}
			outputs[made.Name] = slices.AppendSeq(outputs[made.Name], slices.Chunk(values, made.Elements(1)))
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return outputs, nil
}
