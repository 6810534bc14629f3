package tasks

import (
	"testing"

	"github.com/tidemill/tidemill/internal/quality/chart"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// A task's code matches its row of the table.
func TestEveryTaskHasItsCode(t *testing.T) {
	for _, row := range task.All() {
		code := codes[row]
		if code == nil {
			t.Errorf("task %s has no code", row.Name)
		}
		_, infers := code.(FeatureInferrer)
		_, reports := code.(StatusReporter)
		_, draws := code.(chart.TaskHistory)
		if !row.Has(task.Label) && !infers && row != task.OwnTargets { // a graph's file names its features
			t.Errorf("task %s has no label, so it needs its own inference", row.Name)
		}
		if !row.Has(task.Gate) && (!reports || !draws) {
			t.Errorf("task %s has no loss for a gate, so it needs its own status and charts", row.Name)
		}
		if row.Has(task.Gate) != (row.Baseline != "") {
			t.Errorf("task %s must have both a gate and a baseline, or neither", row.Name)
		}
	}
}
