package tableload

import (
	"bufio"
	"context"
	"encoding/csv"
	"fmt"
	"os"
	"slices"
	"strconv"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/job/autospec"
	"github.com/tidemill/tidemill/internal/model/predict"
)

// Numbers returns the labels of rows as numbers: 0 or 1, the numeric value, or the class index from 0. A missing label
// is NaN.
func Numbers(label *tidemill.LabelSpec, rec arrow.RecordBatch) []float64 {
	return autospec.Numbers(label, rec)
}

// BaselinePrediction returns the constant baseline's prediction for each output: the share of the positive class, the mean, or
// the share of each class.
func (t *Table) BaselinePrediction(label *tidemill.LabelSpec) []float64 {
	var labels []float64
	_ = t.Set().Scan(context.Background(), func(rec arrow.RecordBatch) error {
		labels = append(labels, Numbers(label, rec)...)
		return nil
	})
	return predict.NewConstantBaseline(label, labels).UnsmoothedMeans()
}

// WriteNumericLabelCSV writes the labelled rows to a CSV file, in order. The column "label" holds the result of Numbers, and
// the other columns are named c0, c1 and so on. The columns in t.Counting are left out.
func (t *Table) WriteNumericLabelCSV(ctx context.Context, name string, label *tidemill.LabelSpec) error {
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	defer f.Close()
	b := bufio.NewWriter(f)
	w := csv.NewWriter(b)
	header, from := []string{"label"}, []int{}
	for i, c := range t.schema.Fields() {
		if c.Name != label.Column && !slices.Contains(t.Counting, c.Name) {
			header, from = append(header, fmt.Sprintf("c%d", i)), append(from, i)
		}
	}
	if err := w.Write(header); err != nil {
		return err
	}
	line := make([]string, len(header))
	err = t.Set().Scan(ctx, func(rec arrow.RecordBatch) error {
		for i, y := range Numbers(label, rec) {
			if y != y {
				continue
			}
			line[0] = strconv.FormatFloat(y, 'g', -1, 64)
			for k, c := range from {
				line[k+1] = ""
				if c < int(rec.NumCols()) && !rec.Column(c).IsNull(i) {
					line[k+1] = rec.Column(c).ValueStr(i)
				}
			}
			if err := w.Write(line); err != nil {
				return err
			}
		}
		return nil
	})
	w.Flush()
	if err == nil {
		err = w.Error()
	}
	if err == nil {
		err = b.Flush()
	}
	if err == nil {
		err = f.Close()
	}
	return err
}
