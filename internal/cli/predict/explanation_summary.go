package predict

import (
	"cmp"
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/oipclient"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// ExplanationSummary is an explanation reduced to one score: for a multiclass model, the score of the likeliest class.
type ExplanationSummary struct {
	Computed    []ScoreContribution // the computed columns, without contributions
	Prediction  string
	Probability float32 // probability of Explanation.Class
	// Columns holds the contribution of each column, the largest first. It is nil if the node sent no contributions.
	Columns   []ScoreContribution
	Base      float64 // the base value
	Score     float64 // sum of the base value and the contributions
	ScoreName string  // name of the score's scale, such as "log-odds"
	// Words holds the contribution of each word that changes the score, the largest first.
	Words []ScoreContribution
}

// ScoreContribution is a value of a column, or a word of a text column, and its contribution to the score.
type ScoreContribution struct {
	Column, Value string
	Contribution  float64
}

// summarizeExplanation returns the summary of row i of a chunk. timeColumn names the model's optional event time, if it has one.
func summarizeExplanation(e *oipclient.ExplainedPredictions, c file.Chunk, i int, timeColumn string) ExplanationSummary {
	best := likeliestClassIndex(e, i)
	s := ExplanationSummary{Prediction: formatPrediction(e.PredictionResponse, i), Probability: e.Predictions[i*e.Outputs+best], Words: wordContributions(e, i)}
	for k, col := range e.Made.Columns() {
		s.Computed = append(s.Computed, ScoreContribution{Column: e.Made.ColumnName(k), Value: string(rows.AppendJSONValue(nil, col, i))})
	}
	all, base := rowScoreContributions(e, i)
	if all == nil {
		return s
	}
	number := func(v any) float64 {
		if byClass, ok := v.([]float64); ok {
			return byClass[best]
		}
		return v.(float64)
	}
	for _, one := range all {
		// The serving node has filled in a column that is neither computed nor in the input.
		t := ScoreContribution{Column: one.Column, Value: "as served", Contribution: number(one.Value)}
		if one.Column == timeColumn {
			t.Value = "now"
		}
		for _, batch := range []arrow.RecordBatch{e.Made, c.Rows} {
			if has := batch.Schema().FieldIndices(one.Column); len(has) > 0 {
				t.Value = display.Value(batch.Column(has[0]), i)
				break
			}
		}
		s.Columns = append(s.Columns, t)
	}
	sortContributions(s.Columns)
	s.Base = number(base)
	s.Score = s.Base
	for _, t := range s.Columns {
		s.Score += t.Contribution
	}
	s.ScoreName = scoreScaleName(e.Predictions[i*e.Outputs:(i+1)*e.Outputs], s.Score, explainedClass(e, i))
	return s
}

// wordContributions returns the words of row i that change its score, the largest contribution first.
func wordContributions(e *oipclient.ExplainedPredictions, i int) (terms []ScoreContribution) {
	if e.Words == nil {
		return nil
	}
	for _, w := range e.Words[i] {
		if byClass, ok := w.Value.([]any); ok && len(byClass) == e.Outputs {
			w.Value = byClass[likeliestClassIndex(e, i)]
		}
		if x, _ := w.Value.(float64); math.Abs(x) >= 1e-5 {
			terms = append(terms, ScoreContribution{Column: w.Column, Value: w.Word, Contribution: x})
		}
	}
	sortContributions(terms)
	return terms
}

// sortContributions sorts by absolute contribution, the largest first.
func sortContributions(terms []ScoreContribution) {
	slices.SortStableFunc(terms, func(a, b ScoreContribution) int {
		return cmp.Compare(math.Abs(b.Contribution), math.Abs(a.Contribution))
	})
}

// scoreScaleName names the scale of the score sum, which it derives by comparing sum with the prediction.
func scoreScaleName(prediction []float32, sum float64, class string) string {
	p := float64(prediction[0])
	switch {
	case len(prediction) > 1 && class != "":
		return "score of class " + display.TruncateWithEllipsis(class, 40)
	case len(prediction) > 1:
		return "score of the likeliest class"
	case math.Abs(1/(1+math.Exp(-sum))-p) < 1e-5 && math.Abs(sum-p) > 1e-5:
		return "log-odds"
	}
	return "prediction"
}
