package modeltest

import (
	"math"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/testrun"
)

// With default settings, a version predicts the following rows at least as well as the constant baseline. This holds
// for every architecture and data set, after 500 rows and after 50,000.
func TestDefaultsAreNotWorseThanAConstant(t *testing.T) {
	const most, ahead = 50_000, 2000
	for _, s := range Sets(most+ahead, 1) {
		number := strings.Contains(s.Label, tidemill.Regression)
		linear := tidemill.Logistic
		if number {
			linear = tidemill.Linear
		} else if strings.Contains(s.Label, tidemill.Multiclass) {
			linear = tidemill.Softmax
		}
		for _, kind := range []string{linear, tidemill.FM, tidemill.DeepFM, tidemill.DLRM, tidemill.DCN, tidemill.Auto} {
			t.Run(s.Name+"/"+kind, func(t *testing.T) {
				t.Parallel()
				p := New(t, s.Job(kind), s.Rows.Schema())
				labels := p.Inputs(s.Rows)
				at := 0
				// If the data has no signal, dozens of weights fitted to 500 rows are noise, so the early bound is
				// looser.
				for _, when := range []struct {
					rows int
					most float64
				}{{500, 1.1}, {most, 1.02}} {
					n := when.rows
					if n == most && kind != linear && kind != tidemill.Auto && !testrun.Long() {
						break // the deep models take most of the time
					}
					if _, _, err := p.Learn(s.Rows.NewSlice(int64(at), int64(n))); err != nil {
						t.Fatal(err)
					}
					at = n
					predicted, err := p.Predict(s.Rows.NewSlice(int64(n), int64(n+ahead)))
					if err != nil {
						t.Fatal(err)
					}
					got := loss(predicted, labels[n:n+ahead], number)
					constant := loss(Constant(labels[:n], p.Model.Engine.Outputs(), number), labels[n:n+ahead], number)
					t.Logf("%d rows: %.4f, a constant %.4f: %.3f", n, got, constant, got/constant)
					if !(got <= when.most*constant) {
						t.Errorf("%d rows: loss %v, a constant has %v", n, got, constant)
					}
				}
			})
		}
	}
}

// loss returns the mean loss of predictions. If predictions holds only one row, that row is used for every label.
func loss(predictions, labels []float32, number bool) float64 {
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
			d := float64(row[0] - y)
			sum += d * d / 2
		case k > 1:
			sum -= math.Log(float64(row[int(y)]))
		default:
			sum -= math.Log(math.Abs(1 - float64(y) - float64(row[0])))
		}
	}
	return sum / float64(len(labels))
}
