package evaluator

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict"
)

// graphEvaluator returns an Evaluator of a graph with further outputs. The output first ranks the rows by their
// ids, and the output half always gives the classes 0 and 1 the same probability.
func graphEvaluator(t *testing.T, output string) *Evaluator {
	t.Helper()
	e := evaluator(newReplay(t, job), nil)
	e.Output = output
	e.Spec.Architecture.Outputs = []tidemill.GraphOutput{{Name: "paid", Width: 1}, {Name: "first", Width: 1}, {Name: "half", Width: 2}, {Name: "vector", Width: 2}}
	e.Spec.MoreLabels = []tidemill.OutputLabel{
		{Name: "first", Column: "id", Type: tidemill.Binary, Positive: []string{"1", "2"}, Negative: []string{"3", "4", "5"}},
		{Name: "half", Column: "y", Type: tidemill.Multiclass, Classes: []string{"0", "1"}},
	}
	e.Named = func(_ context.Context, rows arrow.RecordBatch, names []string) ([]float32, []arrow.Array, error) {
		n := int(rows.NumRows())
		values := slices.Repeat([]float32{0.5}, 2*n)
		if names[0] == "first" {
			for i, id := range ints(rows, "id") {
				values[i] = 1 / float32(1+id)
			}
		}
		kind, err := predict.OutputType(e.Spec, names[0])
		return nil, []arrow.Array{predict.GraphOutputColumn(kind, n, values, 0)}, err
	}
	return e
}

func TestEvaluateAnOutput(t *testing.T) {
	all := payments(50, 1)
	for i := range all {
		all[i].id, all[i].country = int64(i+1), "de"
	}
	out, err := graphEvaluator(t, "first").EvaluateTable(t.Context(), tableOf(all, "y"))
	must(t, err)
	if out.Output != "first" || out.Label != "id" || out.Rows != 5 || out.Unlabelled != 45 || *out.AUC != 1 || *out.PositiveRate != 0.4 {
		t.Errorf("a binary output: %+v", out)
	}
	out, err = graphEvaluator(t, "half").EvaluateTable(t.Context(), tableOf(all))
	must(t, err)
	if len(out.Classes) != 2 || *out.LogLoss < 0.693 || *out.LogLoss > 0.694 {
		t.Errorf("an output with classes: %+v", out)
	}

	out, err = graphEvaluator(t, "").EvaluateTable(t.Context(), tableOf(all))
	must(t, err)
	if !slices.ContainsFunc(out.Notes, func(note string) bool { return strings.HasSuffix(note, "first, half") }) {
		t.Errorf("the notes are %q", out.Notes)
	}
	judged, err := graphEvaluator(t, "paid").EvaluateTable(t.Context(), tableOf(all))
	must(t, err)
	if *judged.LogLoss != *out.LogLoss {
		t.Errorf("the judged output has the loss %v, and the prediction %v", *judged.LogLoss, *out.LogLoss)
	}

	for output, want := range map[string]string{"sold": "paid, first, half, vector", "vector": "has no label", "first": "m@3"} {
		e := graphEvaluator(t, output)
		e.Constant = true
		if _, err := e.EvaluateTable(t.Context(), tableOf(all)); !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("output %s: %v", output, err)
		}
	}
}
