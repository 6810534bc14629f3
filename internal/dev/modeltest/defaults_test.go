package modeltest

import (
	"math"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/model/predict"
)

// With default settings, a version predicts the following rows about as well as the constant baseline, or better. This
// holds for every architecture and data set. If the data has no signal, dozens of weights fitted to few rows are noise,
// so the early bounds are looser.
func TestDefaultsAreNotWorseThanAConstant(t *testing.T) {
	t.Run("500 rows", func(t *testing.T) { compareWithConstant(t, 500, 1.1, true) })
	t.Run("3000 rows", func(t *testing.T) { compareWithConstant(t, 3000, 1.05, false) })
	t.Run("50000 rows", func(t *testing.T) {
		testrun.SkipUnlessSlow(t, "trains each model on 50,000 rows")
		compareWithConstant(t, 50_000, 1.02, testrun.IsLongTier())
	})
}

// compareWithConstant trains models on n rows of each data set. On the following rows, each model's loss must be at most
// bound times that of the constant baseline. The models with embeddings take most of the time, and are included only if
// deep is true.
func compareWithConstant(t *testing.T, n int64, bound float64, deep bool) {
	const ahead = 2000
	for _, s := range GenerateDataSets(int(n+ahead), 1) {
		number := strings.Contains(s.Label, tidemill.Regression)
		linear := tidemill.Logistic
		if number {
			linear = tidemill.Linear
		} else if strings.Contains(s.Label, tidemill.Multiclass) {
			linear = tidemill.Softmax
		}
		kinds := []string{linear, tidemill.Auto}
		if deep {
			kinds = append(kinds, tidemill.FM, tidemill.DeepFM, tidemill.DLRM, tidemill.DCN)
		}
		for _, kind := range kinds {
			t.Run(s.Name+"/"+kind, func(t *testing.T) {
				t.Parallel()
				p := New(t, s.JobYAML(kind), s.Rows.Schema())
				p.TrainOnePass(s.Rows.NewSlice(0, n))
				labels := p.Labels(s.Rows)
				got := loss(p.Predict(s.Rows.NewSlice(n, n+ahead)), labels[n:], number)
				constant := loss(predict.NewConstantBaseline(&p.Model.Spec.Label, labels[:n]).Values(), labels[n:], number)
				t.Logf("loss %.4f, a constant %.4f: %.3f", got, constant, got/constant)
				if !(got <= bound*constant) {
					t.Errorf("loss %v, a constant has %v", got, constant)
				}
			})
		}
	}
}

// loss returns the mean loss of predictions. If predictions holds only one row, that row is used for every label.
func loss(predictions []float32, labels []float64, number bool) float64 {
	k := len(predictions)
	if k%len(labels) == 0 {
		k /= len(labels)
	}
	sum := 0.0
	for i, y := range labels {
		row := predictions
		if len(row) > k {
			row = row[i*k : (i+1)*k]
		}
		switch {
		case number:
			d := float64(row[0]) - y
			sum += d * d / 2
		case k > 1:
			sum -= math.Log(float64(row[int(y)]))
		default:
			sum -= math.Log(math.Abs(1 - y - float64(row[0])))
		}
	}
	return sum / float64(len(labels))
}
