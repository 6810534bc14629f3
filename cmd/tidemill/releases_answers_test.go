package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/model/engines/native"
)

// Processors round differently. These are the relative differences that may result.
const (
	modelTolerance    = 1e-5 // in the outputs of one stored model
	trainingTolerance = 1e-3 // in the loss of a job that is trained under another numeric profile
)

func decodeObjects(text string) ([]map[string]any, error) {
	var objects []map[string]any
	for d := json.NewDecoder(strings.NewReader(text)); d.More(); {
		var object map[string]any
		if err := d.Decode(&object); err != nil {
			return nil, err
		}
		objects = append(objects, object)
	}
	return objects, nil
}

// sameAnswers compares the answers of a subcommand with the recorded ones. It may reorder got.
func sameAnswers(subcommand string, want, got []map[string]any) error {
	if len(got) != len(want) {
		return fmt.Errorf("there are %d answers, and there were %d", len(got), len(want))
	}
	for i, w := range want {
		tolerance := 0.0
		if subcommand == "predict" || subcommand == "topic" { // a topic can hold a pipe's predictions
			tolerance = modelTolerance
		}
		if profile, trained := w["trained_under"].(string); trained {
			w = maps.Clone(w)
			delete(w, "trained_under")
			tolerance = trainingTolerance
			if !slices.Contains(model.CPUNumericProfiles(), profile) {
				delete(w, "digest")
			}
		}
		if subcommand == "topic" { // the rows of several partitions have no fixed order
			next := slices.IndexFunc(got[i:], func(g map[string]any) bool { return differs(w, g, tolerance) == "" })
			match := i + max(next, 0)
			got[i], got[match] = got[match], got[i]
		}
		if where := differs(w, got[i], tolerance); where != "" {
			return fmt.Errorf("answer %d%s\nwas %v\nis  %v", i+1, where, w, got[i])
		}
	}
	return nil
}

// differs returns the path of a JSON value of want that is missing or different in got, or "" if there is none. Numbers
// may differ by the tolerance, which is relative above 1, unless both are whole.
func differs(want, got any, tolerance float64) string {
	switch w := want.(type) {
	case map[string]any:
		g, ok := got.(map[string]any)
		if !ok {
			return ": no object"
		}
		for name, v := range w {
			if at := differs(v, g[name], tolerance); at != "" {
				return "." + name + at
			}
		}
		return ""
	case []any:
		g, ok := got.([]any)
		if !ok || len(g) != len(w) {
			return ": another list"
		}
		for i := range w {
			if at := differs(w[i], g[i], tolerance); at != "" {
				return fmt.Sprintf("[%d]%s", i, at)
			}
		}
		return ""
	case float64:
		g, ok := got.(float64)
		whole := w == math.Trunc(w) && g == math.Trunc(g)
		if ok && !whole && math.Abs(w-g) <= tolerance*max(1, math.Abs(w)) {
			return ""
		}
	case string:
		// The reasons for an alert are a JSON list within a text.
		g, _ := got.(string)
		var wantList, gotList []any
		if strings.HasPrefix(w, "[{") && json.Unmarshal([]byte(w), &wantList) == nil && json.Unmarshal([]byte(g), &gotList) == nil {
			return differs(wantList, gotList, tolerance)
		}
	}
	if want != got {
		return fmt.Sprintf(": was %v, is %v", want, got)
	}
	return ""
}

func TestSameAnswers(t *testing.T) {
	here := `{"trained_under":"` + native.Profiles()[0] + `",`
	for _, c := range []struct {
		subcommand, want, got string
		same                  bool
	}{
		{"job", `{"a":1}`, `{"a":1,"b":2}`, true},
		{"job", `{"a":1,"b":2}`, `{"a":1}`, false},
		{"job", ``, `{}`, false},
		{"job", `{"loss":0.5}`, `{"loss":0.500001}`, false},
		{"job", here + `"digest":"a"}`, `{"digest":"a"}`, true},
		{"job", here + `"digest":"a"}`, `{"digest":"b"}`, false},
		{"job", `{"trained_under":"other","digest":"a","loss":0.5}`, `{"digest":"b","loss":0.5001}`, true},
		{"job", `{"trained_under":"other","loss":0.5}`, `{"loss":0.51}`, false},
		{"job", `{"trained_under":"other","examples":9000}`, `{"examples":9001}`, false},
		{"predict", `{"p":[0.5]}`, `{"p":[0.500001]}`, true},
		{"predict", `{"p":[0.5]}`, `{"p":[0.5001]}`, false},
		{"predict", `{"why":"[{\"x\":0.5}]"}`, `{"why":"[{\"x\":0.500001}]"}`, true},
		{"predict", `{"why":"[{\"x\":0.5}]"}`, `{"why":"[{\"x\":0.6}]"}`, false},
		{"predict", `{"a":1}{"a":2}`, `{"a":2}{"a":1}`, false},
		{"topic", `{"a":1}{"a":2}`, `{"a":2}{"a":1}`, true},
		{"topic", `{"a":1}{"a":1}`, `{"a":2}{"a":1}`, false},
	} {
		want, wantErr := decodeObjects(c.want)
		got, gotErr := decodeObjects(c.got)
		if wantErr != nil || gotErr != nil {
			t.Fatal(wantErr, gotErr)
		}
		if err := sameAnswers(c.subcommand, want, got); (err == nil) != c.same {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
