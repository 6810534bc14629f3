package graphfile

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
)

// quantiles returns a file of format 4. Its outputs read x and the integer hour, and its loss reads y.
func quantiles(t testing.TB) []byte {
	t.Helper()
	data, err := os.ReadFile("testdata/quantiles.graph")
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func completeQuantiles(t *testing.T, change func(*tidemill.Spec)) (*tidemill.Spec, error) {
	t.Helper()
	f, err := Decode(quantiles(t), "")
	if err != nil {
		t.Fatal(err)
	}
	number := arrow.PrimitiveTypes.Float64
	schema := arrow.NewSchema([]arrow.Field{{Name: "x", Type: number}, {Name: "hour", Type: number}, {Name: "y", Type: number}}, nil)
	s := &tidemill.Spec{Architecture: tidemill.Architecture{Kind: tidemill.Graph}}
	change(s)
	_, err = f.CompleteJob(s, schema)
	return s, err
}

func TestAJobNeedsNoSettingsForAGraphsOwnLoss(t *testing.T) {
	for _, label := range []string{"", "y"} {
		s, err := completeQuantiles(t, func(s *tidemill.Spec) { s.Label.Column = label })
		if err != nil {
			t.Fatal(err)
		}
		if a := s.Architecture; a.Loss != engine.LossOwn || a.GraphLoss.Width != 3 || s.Label.Column != "" {
			t.Errorf("the job has %+v and the label %q", a, s.Label.Column)
		}
		if got := s.TargetColumns(); !slices.Equal(got, []string{"y"}) || !s.Features[featureIndex(s, "hour")].Whole {
			t.Errorf("the job has the targets %v and the features %+v", got, s.Features)
		}
	}
}

func TestSettingsThatDoNotFitAnOwnLossAreRefused(t *testing.T) {
	for want, spoil := range map[string]func(*tidemill.Spec){
		"the graph's loss reads y":  func(s *tidemill.Spec) { s.Label.Column = "x" },
		"cannot judge a prediction": func(s *tidemill.Spec) { s.Architecture.Loss = "squared" },
		`of column "y" as they are`: func(s *tidemill.Spec) { s.Label = tidemill.LabelSpec{Column: "y", AtLeast: new(1.0)} },
	} {
		if _, err := completeQuantiles(t, spoil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("the error is %v, want one with %q", err, want)
		}
	}
}

func TestFormat4IsChecked(t *testing.T) {
	for want, spoil := range map[string]func(*archive){
		"members of format 4":   func(a *archive) { a.manifest["format"] = 3 },
		"own_loss needs inputs": func(a *archive) { delete(a.manifest, "own_loss") },
		"does not fit output":   func(a *archive) { a.input(Given)["shape"] = []any{-1, 2} },
		"own loss":              func(a *archive) { a.at("own_loss")["tensor"] = "nothing:0" },
		"depends on":            func(a *archive) { a.at("prediction")["tensor"] = a.at("own_loss")["tensor"] },
		"factors outside":       func(a *archive) { a.at("parameters", 0)["group"] = map[string]any{"rate": 2, "decay": 0} },
	} {
		a := take(t, quantiles(t))
		spoil(a)
		refuses(t, a.pack(t), want)
	}
}

// A recent column begins with the newest value. A model whose lists are padded in front ends with it.
func TestHistoriesGetTheOrderOfTheModel(t *testing.T) {
	for _, c := range []struct{ padFront, trained, reversed, refused bool }{
		{padFront: true, reversed: true}, {padFront: true, trained: true, reversed: true}, {}, {trained: true, refused: true},
	} {
		f, s := shopGraph(), shopJob()
		f.Manifest.Trained, f.Manifest.Inputs[3].Ordered, f.Manifest.Inputs[3].PadFront = c.trained, true, c.padFront
		s.Columns = []tidemill.MemorySpec{{Name: "history", Recent: "item"}}
		_, err := f.CompleteJob(s, shopSchema())
		if reverse := s.Features[featureIndex(s, "history")].MultiHot.Reverse; (err != nil) != c.refused || (reverse != nil) != c.reversed {
			t.Errorf("%+v: reverse is %v, and the error %v", c, reverse, err)
		}
	}
}
