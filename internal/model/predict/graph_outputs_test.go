package predict_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
)

func loadWithOutputs(t *testing.T, spec tidemill.Spec, engine predicttest.StandIn) *predict.Model {
	t.Helper()
	m, err := predict.LoadWithCrashIsolation(predicttest.WithOutputs(predicttest.RandomVersion(t, spec, 1)), engine)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(m.Close)
	return m
}

// A request that is predicted in parts has the outputs of all its rows, and computes each row once.
func TestGraphOutputsOfParts(t *testing.T) {
	spec := predicttest.Spec("m")
	spec.Architecture = tidemill.Architecture{Kind: tidemill.MLP, Dim: 4, Hidden: []int{1024, 1024}}
	computed, parts := 0, 1
	m := loadWithOutputs(t, spec, predicttest.StandIn{OnPredict: func(rows int) { computed += rows }})
	rows := predicttest.Rows(300, 1)
	defer rows.Release()
	s := m.NewScorer()
	predictions, err := s.PredictInChunks(nil, rows, func(int) error {
		parts++
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for k, o := range m.Spec().Architecture.Outputs {
		column, err := m.Output(s, o.Name, rows, predictions)
		if err != nil || column.Len() != 300 || column.NullN() != 0 {
			t.Fatalf("output %s: %v", o.Name, err)
		}
		if k > 0 && !slices.Equal(s.GraphOutput(k), predicttest.GraphOutput(k, predictions)) {
			t.Errorf("output %s has other values", o.Name)
		}
	}
	if parts < 2 || computed != 300 {
		t.Errorf("%d rows were computed in %d parts", computed, parts)
	}
}

// An output that is not finite fails the check of the probe rows, and is null in an answer.
func TestGraphOutputThatIsNotFinite(t *testing.T) {
	m := loadWithOutputs(t, predicttest.Spec("m"), predicttest.StandIn{ReturnsInfiniteOutput: true})
	if _, _, err := m.CheckProbeRows(); !errors.Is(err, tidemill.ErrCorrupt) || !strings.Contains(err.Error(), `"vector"`) {
		t.Errorf("the probe rows: %v", err)
	}
	rows := predicttest.Rows(2, 1)
	defer rows.Release()
	_, outputs, err := m.NewScorer().PredictWithOutputs(rows, []string{"bought", "vector"})
	if err != nil || outputs[0].NullN() != 0 || fmt.Sprint(outputs[1]) != "[(null) (null)]" {
		t.Errorf("outputs %v: %v", outputs, err)
	}
}
