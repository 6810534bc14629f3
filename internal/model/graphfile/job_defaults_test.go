package graphfile

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
)

// shopGraph describes a model with three outputs. The item and the history share one table, the history and the cart another.
func shopGraph() *File {
	readsAll := slices.Repeat([]bool{true}, 6)
	return &File{readByOutput: [][]bool{readsAll, readsAll, readsAll}, Manifest: Manifest{
		Format: Format, Label: LabelType{Type: tidemill.Binary}, Prediction: Prediction{Name: "clicked", Kind: Probability, Width: 1},
		Outputs: []Output{
			{Prediction{Name: "stars", Kind: Classes, Width: 3}, &LabelType{Type: tidemill.Multiclass, Classes: 3}},
			{Prediction{Name: "vector", Kind: Value, Width: 4}, nil},
		},
		Inputs: []Input{
			{Kind: Numbers, Features: []string{"price", "picture[0]", "picture[1]"}},
			{Kind: Rows, Feature: "user", Table: "users", Shape: []int{-1, 1, 4}},
			{Kind: Rows, Feature: "item", Table: "items", Shape: []int{-1, 4}},
			{Kind: Rows, Feature: "history", Table: "items", Shape: []int{-1, 8, 4}, Padding: "0"},
			{Kind: Rows, Feature: "history", Table: "lists", Shape: []int{-1, 8, 4}, Padding: "0"},
			{Kind: Rows, Feature: "cart", Table: "lists", Shape: []int{-1, 3, 4}},
		},
		Tables:     []Table{{Name: "users"}, {Name: "items", Frozen: true}, {Name: "lists"}},
		Parameters: []Parameter{{Kind: Moving}, {Kind: Trained, SmallGradient: "g:0"}},
	}}
}

func shopSchema() *arrow.Schema {
	id, number := arrow.PrimitiveTypes.Int64, arrow.PrimitiveTypes.Float64
	return arrow.NewSchema([]arrow.Field{
		{Name: "clicked", Type: id}, {Name: "stars", Type: id}, {Name: "user", Type: id}, {Name: "item", Type: id},
		{Name: "history", Type: arrow.ListOf(id)}, {Name: "cart", Type: arrow.ListOf(id)},
		{Name: "price", Type: number}, {Name: "picture", Type: arrow.ListOf(number)},
	}, nil)
}

func shopJob() *tidemill.Spec {
	return &tidemill.Spec{Label: tidemill.LabelSpec{Column: "clicked"}, Architecture: tidemill.Architecture{Kind: tidemill.Graph}}
}

// A job that names only its label gets all that the graph needs.
func TestCompleteJob(t *testing.T) {
	f, s := shopGraph(), shopJob()
	if notes, err := f.CompleteJob(s, shopSchema()); err != nil || len(notes) > 0 {
		t.Fatal(notes, err)
	}
	var features []string
	for _, own := range s.Features {
		features = append(features, fmt.Sprintf("%s ids=%s hash=%t length=%d", own.Column, own.IDs, own.Hash != nil, own.Length))
		if own.MultiHot != nil {
			features = append(features, fmt.Sprintf("max=%d padding=%s", own.MultiHot.Max, own.MultiHot.Padding))
		}
	}
	want := "price ids= hash=false length=0, picture ids= hash=false length=2, user ids= hash=true length=0, item ids=item hash=true length=0, " +
		"history ids=item hash=false length=0, max=8 padding=0, cart ids=item hash=false length=0, max=3 padding="
	if got := strings.Join(features, ", "); got != want {
		t.Errorf("the features are\n%s, want\n%s", got, want)
	}
	got := fmt.Sprint(s.Architecture.Outputs, s.MoreLabels[0].Classes, s.Label.Missing, s.Train.MinBatch, s.Optimizer.Tables["items"].Kind)
	if want := fmt.Sprint("[{clicked 1 false []} {stars 3 false []} {vector 4 false []}] [0 1 2]", tidemill.MissingSkip, 32, tidemill.Frozen); got != want {
		t.Errorf("the job has %s, want %s", got, want)
	}
	s.MoreLabels[0].Column = "stars"
	plan, err := feature.Compile(s, shopSchema())
	if err == nil {
		_, err = f.Fit(s, plan.Shape())
	}
	if err != nil {
		t.Error(err)
	}
}

// The job file's settings are kept.
func TestCompleteJobKeepsSettings(t *testing.T) {
	f, s := shopGraph(), shopJob()
	f.Manifest.Parameters[1].SmallGradient = ""
	s.Train.Batch = 16
	s.Features = []tidemill.FeatureSpec{
		{Column: "item", IDs: "a"},
		{Column: "history", IDs: "b", MultiHot: &tidemill.MultiHot{Max: 2, Padding: "-1"}},
	}
	notes, err := f.CompleteJob(s, shopSchema())
	if err != nil || len(notes) != 1 || !strings.Contains(notes[0], "fewer than 16 rows") {
		t.Errorf("the notes are %q: %v", notes, err)
	}
	if h := s.Features[1]; h.IDs != "b" || h.MultiHot.Max != 2 || h.MultiHot.Padding != "-1" {
		t.Errorf("the history has become %+v, %+v", h, h.MultiHot)
	}
}

func TestCompleteJobRefuses(t *testing.T) {
	for want, spoil := range map[string]func(*tidemill.Spec, *Manifest){
		`judge="stars"`:           func(s *tidemill.Spec, _ *Manifest) { s.Label.Column = "stars" },
		"name: rating, column:":   func(_ *tidemill.Spec, m *Manifest) { m.Outputs[0].Name = "rating" },
		"which is the prediction": func(s *tidemill.Spec, _ *Manifest) { s.MoreLabels = []tidemill.OutputLabel{{Name: "clicked"}} },
		"cannot share its rows": func(s *tidemill.Spec, _ *Manifest) {
			s.Features = []tidemill.FeatureSpec{{Column: "item", Bucketize: &tidemill.Bucketize{Edges: []float64{1}}}}
		},
		"use one of stars": func(s *tidemill.Spec, _ *Manifest) { s.MoreLabels = []tidemill.OutputLabel{{Name: "vector"}} },
	} {
		f, s := shopGraph(), shopJob()
		spoil(s, &f.Manifest)
		if _, err := f.CompleteJob(s, shopSchema()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("the error is %v, want one with %q", err, want)
		}
	}
}

func TestFormat2IsChecked(t *testing.T) {
	further := func(a *archive, tensor string) {
		a.at("prediction")["name"] = "first"
		a.manifest["outputs"] = []any{map[string]any{"name": "second", "tensor": tensor, "kind": Value, "width": 1}}
	}
	for want, spoil := range map[string]func(*archive){
		"members of format 2":        func(a *archive) { a.manifest["format"], a.manifest["trained"] = 1, true },
		"depends on the label":       func(a *archive) { further(a, a.manifest["loss"].(string)) },
		"output second":              func(a *archive) { further(a, "nothing:0") },
		"further outputs":            func(a *archive) { a.at("prediction")["name"] = "first" },
		"which does not exist":       func(a *archive) { a.input(Label)["name"] = "second" },
		"gradient for small batches": func(a *archive) { a.input(Rows)["small_gradient"] = a.input(Rows)["gradient"] },
	} {
		a := take(t, example(t))
		a.manifest["format"] = Format
		spoil(a)
		if _, err := Decode(a.pack(t), ""); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("the error is %v, want one with %q", err, want)
		}
	}
}

// The job judges by the file's loss unless it names another one.
func TestCompleteJobWithAnObjective(t *testing.T) {
	f := shopGraph()
	focal := &tidemill.CrossEntropy{Gamma: 2}
	f.Manifest.Prediction.Objective = &Objective{Loss: "logistic", CrossEntropy: focal}
	for named, want := range map[string]*tidemill.CrossEntropy{"": focal, "logistic": focal, "squared": nil} {
		s := shopJob()
		s.Architecture.Loss = named
		if _, err := f.CompleteJob(s, shopSchema()); err != nil || s.Architecture.CrossEntropy != want {
			t.Errorf("loss %q: the job has %+v, and the error is %v", named, s.Architecture, err)
		}
	}
	focal.ClassWeights = []float64{1, 2, 3}
	if err := checkOutput(f.Manifest.Prediction, &f.Manifest.Label); err == nil {
		t.Error("a binary output may have three class weights")
	}
}
