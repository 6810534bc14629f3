package predict

import (
	"cmp"
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/oipclient"
	"github.com/tidemill/tidemill/internal/source/file"
	"github.com/tidemill/tidemill/internal/source/rows"
)

// Summary is an explanation reduced to one score: for a multiclass model, the score of the likeliest class.
type Summary struct {
	Computed    []Term // the computed columns, without contributions
	Prediction  string
	Probability float32 // probability of Explanation.Class
	// Columns holds the contribution of each column, the largest first. It is nil if the node sent no contributions.
	Columns   []Term
	Base      float64 // the base value
	Score     float64 // sum of the base value and the contributions
	ScoreName string  // name of the score's scale, such as "log-odds"
	// Words holds the contribution of each word that changes the score, the largest first.
	Words []Term
}

// Term is a value of a column, or a word of a text column, and its contribution to the score.
type Term struct {
	Column, Value string
	Contribution  float64
}

// summarize returns the summary of row i of a chunk.
func summarize(e *oipclient.Explained, c file.Chunk, i int) Summary {
	best := likeliestOutput(e, i)
	s := Summary{Prediction: formatPrediction(e.Answer, i), Probability: e.Predictions[i*e.Outputs+best], Words: wordTerms(e, i)}
	for k, col := range e.Made.Columns() {
		s.Computed = append(s.Computed, Term{Column: e.Made.ColumnName(k), Value: string(rows.AppendJSONValue(nil, col, i))})
	}
	all, base := contributionsOf(e, i)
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
		// The value defaults to "now": a column that is neither computed nor in the input is a time that the serving
		// node filled in.
		t := Term{Column: one.Column, Value: "now", Contribution: number(one.Value)}
		for _, batch := range []arrow.RecordBatch{e.Made, c.Rows} {
			if has := batch.Schema().FieldIndices(one.Column); len(has) > 0 {
				t.Value = display.Value(batch.Column(has[0]), i)
				break
			}
		}
		s.Columns = append(s.Columns, t)
	}
	sortTerms(s.Columns)
	s.Base = number(base)
	s.Score = s.Base
	for _, t := range s.Columns {
		s.Score += t.Contribution
	}
	s.ScoreName = scoreName(e.Predictions[i*e.Outputs:(i+1)*e.Outputs], s.Score, className(e, i))
	return s
}

// wordTerms returns the words of row i that change its score, the largest contribution first.
func wordTerms(e *oipclient.Explained, i int) (terms []Term) {
	if e.Words == nil {
		return nil
	}
	for _, w := range e.Words[i] {
		if byClass, ok := w.Value.([]any); ok && len(byClass) == e.Outputs {
			w.Value = byClass[likeliestOutput(e, i)]
		}
		if x, _ := w.Value.(float64); math.Abs(x) >= 1e-5 {
			terms = append(terms, Term{Column: w.Column, Value: w.Word, Contribution: x})
		}
	}
	sortTerms(terms)
	return terms
}

// sortTerms sorts by absolute contribution, the largest first.
func sortTerms(terms []Term) {
	slices.SortStableFunc(terms, func(a, b Term) int { return cmp.Compare(math.Abs(b.Contribution), math.Abs(a.Contribution)) })
}

// scoreName names the scale of the score sum, which it derives by comparing sum with the prediction.
func scoreName(prediction []float32, sum float64, class string) string {
	p := float64(prediction[0])
	switch {
	case len(prediction) > 1 && class != "":
		return "score of class " + display.Clip(class, 40)
	case len(prediction) > 1:
		return "score of the likeliest class"
	case math.Abs(1/(1+math.Exp(-sum))-p) < 1e-5 && math.Abs(sum-p) > 1e-5:
		return "log-odds"
	}
	return "prediction"
}
