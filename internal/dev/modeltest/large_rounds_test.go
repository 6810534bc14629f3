package modeltest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tidemill/tidemill/bench/workload"
	"github.com/tidemill/tidemill/internal/dev/testrun"
)

// clicksPart is the number of rows that are generated and scored at a time. It is a multiple of the largest round.
const clicksPart = 1 << 16

// trainDeepFMOnClicks trains a default DeepFM with the given train section. It returns the mean progressive loss of
// each part of the rows.
func trainDeepFMOnClicks(t *testing.T, seed uint64, train string, parts int) (losses []float64) {
	t.Helper()
	clicks := &workload.Clicks{Seed: seed}
	var features []string
	for _, f := range clicks.Schema().Fields()[2:] {
		features = append(features, "{column: "+f.Name+"}")
	}
	p := New(t, fmt.Sprintf("model: m\nseed: %d\nstream: {topic: t}\nlabel: {column: clicked, positive: 1}\nfeatures: [%s]\narchitecture: {kind: deepfm}\ntrain: {%s}\n",
		seed, strings.Join(features, ", "), train), clicks.Schema())
	for i := range parts {
		rows := clicks.Batch(int64(i)*clicksPart, clicksPart)
		losses = append(losses, p.TrainOnePass(rows)/clicksPart)
		rows.Release()
	}
	return losses
}

// constantLossOnClicks returns the log loss of the best constant prediction.
func constantLossOnClicks(seed uint64) float64 {
	clicks := &workload.Clicks{Seed: seed}
	var row workload.Click
	labels, clicked := make([]float64, clicksPart), 0
	for i := range labels {
		clicks.Row(int64(i), &row)
		if row.Clicked {
			labels[i] = 1
			clicked++
		}
	}
	return loss([]float32{float32(clicked) / clicksPart}, labels, false)
}

// A job with 32 lanes whose rounds have their full size from the first row is never far behind a constant prediction,
// and then beats it.
func TestFullRoundsFromTheStartDoNotDiverge(t *testing.T) {
	for seed := range testrun.Size[uint64](1, 5) {
		losses := trainDeepFMOnClicks(t, seed+1, "lanes: 32, first_batch: 16384", testrun.Size(3, 32))
		constant := constantLossOnClicks(seed + 1)
		t.Logf("seed %d: a constant has %.4f, the parts have %.4f", seed+1, constant, losses)
		for i, l := range losses {
			if !(l < 1.1*constant) || i >= 2 && l >= constant {
				t.Errorf("seed %d: part %d has a loss of %.4f, and a constant has %.4f", seed+1, i, l, constant)
			}
		}
	}
}

// With default settings, 32 lanes are within 1 % of one lane's loss in every part of the first two million rows.
func TestManyLanesLearnAsWellAsOne(t *testing.T) {
	testrun.SkipUnlessLong(t, "trains ten models on two million rows each")
	for seed := uint64(1); seed <= 5; seed++ {
		one, many := trainDeepFMOnClicks(t, seed, "lanes: 1", 32), trainDeepFMOnClicks(t, seed, "lanes: 32", 32)
		t.Logf("seed %d: the last part has %.4f with one lane, and %.4f with 32", seed, one[31], many[31])
		for i := range one {
			if !(many[i] < 1.01*one[i]) {
				t.Errorf("seed %d: part %d has a loss of %.4f, and %.4f with one lane", seed, i, many[i], one[i])
			}
		}
	}
}
