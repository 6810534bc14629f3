package model

import (
	"testing"

	"github.com/tidemill/tidemill"
)

func TestRateOfLargeSteps(t *testing.T) {
	usual := tidemill.OptimizerChoice{Kind: tidemill.Adagrad, Memory: 1000}
	scheduled := usual
	scheduled.Schedule = &tidemill.Schedule{Kind: "cosine", Over: 1, Factor: 0.5}
	for name, c := range map[string]struct {
		choice           tidemill.OptimizerChoice
		before, examples int64
		want             float32
	}{
		"a small first step":      {usual, 0, 256, 1},
		"a large first step":      {usual, 0, 16384, 0.125},
		"the fourth large step":   {usual, 3 * 16384, 16384, 0.25},
		"eight lanes":             {usual, 1 << 21, 4096, 1},
		"32 lanes":                {usual, 1 << 23, 16384, 0.5},
		"a schedule":              {scheduled, 1 << 23, 16384, 0.25},
		"a step without examples": {usual, 0, 0, 1},
		"plain Adagrad":           {tidemill.OptimizerChoice{Kind: tidemill.Adagrad}, 0, 16384, 1},
	} {
		o, err := newOptimizer("optimizer.dense", c.choice)
		if err != nil {
			t.Fatal(err)
		}
		if got := o.Scale(c.before, c.examples); got != c.want {
			t.Errorf("%s: the factor is %v, want %v", name, got, c.want)
		}
	}
}
