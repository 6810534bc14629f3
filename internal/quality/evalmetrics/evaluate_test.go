package evalmetrics

import (
	"math"
	"slices"
	"testing"

	"github.com/tidemill/tidemill"
)

// The expected values are the results of scikit-learn 1.9.1 for the same predictions, with and without weights.
func TestFiguresOfScikitLearn(t *testing.T) {
	is := func(what string, got *float64, want float64) {
		t.Helper()
		if got == nil || math.Abs(*got-want) > 1e-12 {
			t.Errorf("%s: %v, want %v", what, got, want)
		}
	}
	fill := func(l tidemill.LabelSpec, labels, weights []float64, guesses []float32) Result {
		s := New(l)
		for i, y := range labels {
			w := 1.0
			if weights != nil {
				w = weights[i]
			}
			if err := s.Add(y, w, guesses[i*s.outputs:(i+1)*s.outputs]); err != nil {
				t.Fatal(err)
			}
		}
		return s.Result()
	}
	labels := []float64{0, 1, 1, 0, 1, 0, 0, 1, 1, 0, 0, 1}
	guesses := []float32{.1, .8, .5, .5, .9, .3, .3, .35, .7, .6, 0, 1}
	for _, test := range []struct {
		weights                                                    []float64
		loss, auc, average, brier, accuracy, precision, recall, f1 float64
		confusion                                                  [][]float64
	}{
		{nil, 0.4046913977423751, 0.9027777777777778, 0.9107142857142857, 0.13437500484287754, 0.75, 0.7142857142857143, 0.8333333333333334, 0.7692307692307693, [][]float64{{4, 2}, {1, 5}}},
		{
			[]float64{1, 2, 1, 1, .5, 1, 3, 1, 1, 2, 1, 1},
			0.4294452097847241, 0.905982905982906, 0.8971183615146464, 0.14112903831466567, 0.7419354838709677, 0.6470588235294118, 0.8461538461538461, 0.7333333333333333, [][]float64{{6, 3}, {1, 5.5}},
		},
	} {
		r := fill(tidemill.LabelSpec{Positive: []string{"yes"}, Negative: []string{"no"}}, labels, test.weights, guesses)
		is("log loss", r.LogLoss, test.loss)
		is("AUC", r.AUC, test.auc)
		is("average precision", r.AveragePrecision, test.average)
		is("Brier score", r.Brier, test.brier)
		is("accuracy", r.Accuracy, test.accuracy)
		is("precision", r.Precision, test.precision)
		is("recall", r.Recall, test.recall)
		is("F1", r.F1, test.f1)
		if !slices.EqualFunc(r.Confusion, test.confusion, slices.Equal) || !slices.Equal(r.Labels, []string{"no", "yes"}) {
			t.Errorf("confusion %v of %v", r.Confusion, r.Labels)
		}
		if at := r.Thresholds[4]; at.At != 0.5 || *at.Precision != *r.Precision || *at.Recall != *r.Recall {
			t.Errorf("at 0.5: %+v", at)
		}
	}

	r := fill(tidemill.LabelSpec{Type: tidemill.Multiclass, Classes: []string{"a", "b", "c"}}, []float64{0, 1, 2, 0, 1, 2}, nil,
		[]float32{.5, .3, .2, .1, .72, .18, .2, .2, .6, .25, .5, .25, .6, .28, .12, .3, .4, .3})
	is("log loss of classes", r.LogLoss, 0.8992849315149872)
	is("AUC of classes", r.AUC, 0.75)
	is("accuracy of classes", r.Accuracy, 0.5)
	is("F1 of a class", r.Classes[1].F1, 0.4)

	numbers, near := []float64{1.5, -2, 3.25, 0, 10}, []float32{1, -1, 3, 0.5, 8}
	r = fill(tidemill.LabelSpec{Type: tidemill.Regression}, numbers, nil, near)
	is("RMSE", r.RMSE, 1.0547511554864493)
	is("mean absolute error", r.MAE, 0.85)
	is("R²", r.R2, 0.9340154211150653)
	r = fill(tidemill.LabelSpec{Type: tidemill.Regression}, numbers, []float64{1, 2, 1, 1, .5}, near)
	is("weighted RMSE", r.RMSE, 0.9107938595233581)
	is("weighted R²", r.R2, 0.9295922840859272)
}

// Metrics that are undefined for the rows are left out.
func TestFiguresThatRowsDoNotTell(t *testing.T) {
	s := New(tidemill.LabelSpec{})
	if r := s.Result(); r.Rows != 0 || r.LogLoss != nil {
		t.Errorf("of no row: %+v", r)
	}
	for range 3 {
		if err := s.Add(1, 1, []float32{0.4}); err != nil {
			t.Fatal(err)
		}
	}
	r := s.Result()
	if r.AUC != nil || r.Precision != nil || *r.Recall != 0 || math.Abs(*r.LogLoss+math.Log(float64(float32(0.4)))) > 1e-12 || *r.ConstantLogLoss > 1e-12 {
		t.Errorf("of one class: %+v", r)
	}
	if err := s.Add(1, 1, []float32{0.4, 0.6}); err == nil {
		t.Error("two predictions for one output pass")
	}
}
