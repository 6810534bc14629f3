package modelfile

import (
	"context"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill/internal/net/tensor"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/serving"
)

// Recommendation is one item in the answer of a model that recommends.
type Recommendation struct {
	Item        any     // a string, an int64 or a uint64, as the job's recommend.type says
	Probability float64 // the probability that it is the user's next item
	Why         string  // "seen before", "popular", or "follows" and an item of the history
}

// Recommend returns the most probable items for each row, in descending order. A model of another task returns tidemill.ErrInvalid.
//
// A row holds the user's earlier items in "history", newest first. It may hold their times in "history_times", in Unix milliseconds,
// with the time of the request in the job's time column. The optional columns "(top)", "(exclude)", "(among)" and "(repeats)"
// restrict the answer.
func (m *Model) Recommend(ctx context.Context, rows ...Row) ([][]Recommendation, error) {
	return m.recommend(ctx, rows, false)
}

// ReplayRecommend is like Recommend, for rows that are consecutive events. Each row's history is computed from the rows before it, as
// in Replay. A row without an item adds nothing to its user's history.
func (m *Model) ReplayRecommend(ctx context.Context, rows ...Row) ([][]Recommendation, error) {
	return m.recommend(ctx, rows, true)
}

func (m *Model) recommend(ctx context.Context, requests []Row, replay bool) ([][]Recommendation, error) {
	if _, err := task.Output(m.spec, task.ItemsOutput); err != nil {
		return nil, err
	}
	columns, err := m.rowsToColumns(requests)
	if err == nil && replay && columns[task.HistoryColumn] == nil {
		err = m.addReplayedWindows(ctx, columns, len(requests))
	}
	if err != nil {
		return nil, err
	}
	out := make([][]Recommendation, 0, len(requests))
	named := []string{task.ItemsOutput, task.ProbabilitiesOutput, task.WhyOutput}
	err = m.forEachAnswer(ctx, columns, len(requests), named, func(a *serving.Answer) (err error) {
		out, err = appendRecommendations(out, a)
		return err
	})
	return out, err
}

// appendRecommendations appends the items of each row of an answer, whose outputs are the items, their probabilities and their reasons.
func appendRecommendations(out [][]Recommendation, a *serving.Answer) ([][]Recommendation, error) {
	var outputs []arrow.Array
	defer func() { rows.ReleaseAll(outputs) }()
	for _, made := range a.Made {
		col, err := tensor.Decode(made.Datatype, made.Raw, made.Nulls, made.Elements(a.Rows))
		if err != nil {
			return nil, err
		}
		outputs = append(outputs, col)
	}
	items, probabilities, why := outputs[0], outputs[1].(*array.Float32), outputs[2].(*array.String)
	width := a.Made[0].Elements(1)
	for i := range a.Rows {
		list := []Recommendation{}
		for k := i * width; k < (i+1)*width && items.IsValid(k); k++ {
			list = append(list, Recommendation{items.GetOneForMarshal(k), float64(probabilities.Value(k)), why.Value(k)})
		}
		out = append(out, list)
	}
	return out, nil
}
