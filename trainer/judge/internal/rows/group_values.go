package rows

import (
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
)

// Slices returns the values of rec for gate.Answered.Slices. They are valid as long as rec is.
func (r *Reader) Slices(rec arrow.RecordBatch) ([][]string, error) {
	return r.columnTexts(rec, r.Spec.Gate.Slices)
}

// Groups returns a text for each row of rec that identifies its values in some columns. It returns nil if there are no columns.
func (r *Reader) Groups(rec arrow.RecordBatch, columns []string) ([]string, error) {
	texts, err := r.columnTexts(rec, columns)
	if texts == nil {
		return nil, err
	}
	groups, values := make([]string, rec.NumRows()), make([]string, len(columns)+1) // the last value makes Join copy a single one
	for i := range groups {
		for c := range texts {
			values[c] = texts[c][i]
		}
		groups[i] = strings.Join(values, "\x00")
	}
	return groups, nil
}

func (r *Reader) columnTexts(rec arrow.RecordBatch, columns []string) (all [][]string, err error) {
	for _, name := range columns {
		texts, err := r.plan.ColumnTexts(rec, name)
		if err != nil {
			return nil, err
		}
		all = append(all, texts)
	}
	return all, nil
}
