package serving

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/quality/attribution"
)

// wordsName is the name of an optional output, unless the version computes a column of that name. For each row, it
// holds a JSON array with the contribution of each word of the row's texts.
const wordsName = "word_contributions"

// wordContribution is one element of the JSON array in the output wordsName.
type wordContribution struct {
	Column string `json:"column"`
	Word   string `json:"word"`
	Value  any    `json:"contribution"` // a single number, or one number per class
}

// textFeatures returns one feature for each input column that the model splits into words.
func (v *version) textFeatures() []tidemill.FeatureSpec {
	var out []tidemill.FeatureSpec
	for _, f := range v.model.Spec().Features {
		at := v.columnIndex(f.Column)
		if f.MultiHot != nil && at >= 0 && v.columns[at].batch.ID() == arrow.STRING && v.constant == nil &&
			!slices.ContainsFunc(out, func(o tidemill.FeatureSpec) bool { return o.Column == f.Column }) {
			out = append(out, f)
		}
	}
	return out
}

// computeWordContributions computes the output wordsName. It leaves out the columns that fail the check.
func (v *version) computeWordContributions(ctx context.Context, check readCheck, rows arrow.RecordBatch, s *predict.Scorer, t *queuedRequest) (*Made, error) {
	m, texts := &Made{Name: wordsName, Datatype: "BYTES"}, v.textFeatures()
	texts = slices.DeleteFunc(texts, func(f tidemill.FeatureSpec) bool { return check(f.Column) != nil })
	if len(texts) > 0 {
		var err error
		if rows, err = v.prepareRowsForContributions(rows); err != nil {
			return nil, err
		}
		defer rows.Release()
	}
	for i := range int(rows.NumRows()) {
		list := []wordContribution{}
		for _, f := range texts {
			at := rows.Schema().FieldIndices(f.Column)
			if len(at) == 0 || rows.Column(at[0]).IsNull(i) {
				continue
			}
			parts, separator := feature.Split(f.MultiHot, rows.Column(at[0]).(*array.String).Value(i))
			row := rows.NewSlice(int64(i), int64(i+1))
			words, err := attribution.WordContributions(row, at[0], parts, separator, s.AppendRawScores, func(scored int) error { return t.yieldBetweenParts(ctx, scored) })
			row.Release()
			if err != nil {
				return nil, err
			}
			for _, w := range words {
				c := wordContribution{f.Column, w.Word, w.Values}
				if len(w.Values) == 1 {
					c.Value = w.Values[0]
				}
				list = append(list, c)
			}
		}
		text, err := json.Marshal(list)
		if err != nil {
			return nil, tidemill.Invalid("the contributions of the words of row %d are not finite", "its input values are too large for the model", i)
		}
		m.Raw = append(binary.LittleEndian.AppendUint32(m.Raw, uint32(len(text))), text...) //nolint:gosec // a request is smaller
	}
	return m, nil
}
