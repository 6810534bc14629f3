package main

import (
	"encoding/json"
	"io"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/tidemill/tidemill/internal/rules/task"
)

// The quantiles that the cells request, as a list and as outputs.
const (
	quantileLevels = "0.1,0.9"
	lowQuantile    = "quantile_0.1"
	highQuantile   = "quantile_0.9"
)

// A rowAnswer has the outputs for one row by name, as JSON values.
type rowAnswer map[string]any

func (a rowAnswer) prediction() float64 { return float64(float32(jsonNumber(a["prediction"]))) }

// isNear reports whether the prediction is within the tolerance of the label, and between the quantiles.
func (a rowAnswer) isNear(label, tolerance float64) bool {
	p := a.prediction()
	return math.Abs(p-label) < tolerance && jsonNumber(a[lowQuantile]) < p && p < jsonNumber(a[highQuantile])
}

// output returns an output in a form that does not depend on the entrance.
func (a rowAnswer) output(name string) any {
	if name == "prediction" || slices.Contains(graphOutputs(), name) {
		return float64(float32(jsonNumber(a[name])))
	}
	if list, ok := a[name].([]any); ok && name == task.ProbabilitiesOutput {
		var narrow []float32
		for _, p := range list {
			narrow = append(narrow, float32(jsonNumber(p)))
		}
		return narrow
	}
	var decoded any
	if text, ok := a[name].(string); ok && json.Unmarshal([]byte(text), &decoded) == nil {
		return decoded
	}
	return a[name]
}

// outputNames returns the names of the prediction and of all outputs that can accompany it.
func (m *taskModel) outputNames() []string {
	names := []string{"prediction"}
	if m.task.Has(task.Quantiles) {
		names = append(names, lowQuantile, highQuantile)
	}
	if m.task.Has(task.Horizon) {
		names = append(names, "stale")
	}
	if m.graphFile != "" {
		names = append(names, graphOutputs()...)
	}
	for _, f := range task.UsualOutputs(m.spec) {
		names = append(names, f.Name)
	}
	return names
}

// differingOutput returns the first of the named outputs that is absent or differs in some row, or "" if there is none.
func differingOutput(names []string, got, want []rowAnswer) string {
	if len(got) != len(want) || len(want) == 0 {
		return "the number of rows"
	}
	for _, name := range names {
		for i := range want {
			if got[i][name] == nil || !reflect.DeepEqual(got[i].output(name), want[i].output(name)) {
				return name
			}
		}
	}
	return ""
}

// jsonLines decodes a sequence of JSON objects.
func jsonLines(t *testing.T, text string) []rowAnswer {
	t.Helper()
	var all []rowAnswer
	for d := json.NewDecoder(strings.NewReader(text)); ; {
		var object rowAnswer
		err := d.Decode(&object)
		if err == io.EOF {
			return all
		}
		if err != nil {
			t.Fatalf("%v in %s", err, text)
		}
		all = append(all, object)
	}
}

// jsonMember returns the part of a JSON value at a path such as "rows.0.loss", or nil if there is none.
func jsonMember(v any, path string) any {
	for name := range strings.SplitSeq(path, ".") {
		switch x := v.(type) {
		case rowAnswer:
			v = x[name]
		case map[string]any:
			v = x[name]
		case []any:
			i, err := strconv.Atoi(name)
			if err != nil || i >= len(x) {
				return nil
			}
			v = x[i]
		default:
			return nil
		}
	}
	return v
}

// jsonNumber returns a JSON number, or NaN for any other value.
func jsonNumber(v any) float64 {
	if x, ok := v.(float64); ok {
		return x
	}
	return math.NaN()
}

// jsonNumbers returns numbers as JSON values.
func jsonNumbers[T float32 | float64 | int64](numbers []T) (values []any) {
	for _, v := range numbers {
		values = append(values, float64(v))
	}
	return values
}
