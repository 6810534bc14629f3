package gate

import (
	"encoding/json"
	"math"
	"reflect"
	"slices"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/quality/logodds"
)

// The reported predictions are those of the served loss: none from before the delay, and the same after a restart.
func TestServedPredictions(t *testing.T) {
	cfg := Config{Model: "m", Partitions: 1, Binary: true, Delay: tidemill.Delay{Rows: 50}, Champion: Serving{Version: 1}}
	l, err := NewLine(cfg, true, &LineState{Serves: byNewest, Newest: 1})
	if err != nil {
		t.Fatal(err)
	}
	// The version predicts 0.8 for two positive rows and a negative one, and 0.1 for five negative ones.
	labels := []float32{1, 1, 0, 0, 0, 0, 0, 0}
	var losses []float32
	for _, p := range []float64{0.8, 0.8, 0.2, 0.9, 0.9, 0.9, 0.9, 0.9} {
		losses = append(losses, float32(-math.Log(p)))
	}
	feed := func(times int, early bool) {
		for i := range times {
			e := Delayed{By: 1, Early: early, Loss: losses, Labels: labels, Prior: slices.Repeat([]float32{1}, 8), Times: slices.Repeat([]int64{int64(1 + i)}, 8)}
			if _, err := l.Step(e); err != nil {
				t.Fatal(err)
			}
		}
	}
	feed(100, true)
	if s := l.Served(); s.AtDelay || s.Metrics != nil || l.ServedPredictions() != nil {
		t.Errorf("before the delay: %+v", s)
	}
	feed(1001, false)
	s, blocks := l.Served(), l.ServedPredictions()
	all := logodds.Join(blocks...)
	if all.Predictions.Rows != s.Rows || all.Last != 1001 || all.First != 1002-(s.Rows+7)/8 {
		t.Errorf("%d rows from %d to %d, and %d in the served loss", all.Predictions.Rows, all.First, all.Last, s.Rows)
	}
	if v := s.Metrics.Values; math.Abs(v[0].Value-2.0/3) > 0.005 || math.Abs(v[1].Value-11.0/12) > 0.005 {
		t.Errorf("the metrics are %+v", v)
	}
	var stored LineState
	text, err := json.Marshal(l.s)
	if err == nil {
		err = json.Unmarshal(text, &stored)
	}
	feed(3, false)
	if err != nil || !reflect.DeepEqual(stored.ServedPredictions(), blocks) {
		t.Errorf("the stored predictions differ: %v", err)
	}
}
