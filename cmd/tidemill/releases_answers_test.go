package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"
)

const (
	modelTolerance = 1e-5 // the relative difference in the outputs of one stored model, because processors round differently
	maxLossRise    = 0.03 // the share by which the loss after new training may exceed that of the release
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

// compatibleAnswers compares the answers that follow new training with the recorded ones. Each recorded answer must be
// among them, but its loss may be lower, or slightly higher.
func compatibleAnswers(want, got []map[string]any) error {
	for _, w := range want {
		exact := maps.Clone(w)
		delete(exact, "progress")
		i := slices.IndexFunc(got, func(g map[string]any) bool { return differs(exact, g, 0) == "" })
		if i < 0 {
			return fmt.Errorf("the answer %v is not among %v", exact, got)
		}
		was, recorded := progressiveLoss(w)
		is, reported := progressiveLoss(got[i])
		if recorded && (!reported || is > was*(1+maxLossRise)) {
			return fmt.Errorf("the loss was %v, and is %v", was, is)
		}
	}
	return nil
}

func progressiveLoss(status map[string]any) (loss float64, ok bool) {
	progress, _ := status["progress"].(map[string]any)
	loss, ok = progress["loss"].(float64)
	return loss, ok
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
	for _, c := range []struct {
		subcommand, want, got string
		same                  bool
	}{
		{"job", `{"a":1}`, `{"a":1,"b":2}`, true},
		{"job", `{"a":1,"b":2}`, `{"a":1}`, false},
		{"job", ``, `{}`, false},
		{"job", `{"loss":0.5}`, `{"loss":0.500001}`, false},
		{"predict", `{"p":[0.5]}`, `{"p":[0.500001]}`, true},
		{"predict", `{"p":[0.5]}`, `{"p":[0.5001]}`, false},
		{"predict", `{"why":"[{\"x\":0.5}]"}`, `{"why":"[{\"x\":0.500001}]"}`, true},
		{"predict", `{"why":"[{\"x\":0.5}]"}`, `{"why":"[{\"x\":0.6}]"}`, false},
		{"predict", `{"a":1}{"a":2}`, `{"a":2}{"a":1}`, false},
		{"topic", `{"a":1}{"a":2}`, `{"a":2}{"a":1}`, true},
		{"topic", `{"a":1}{"a":1}`, `{"a":2}{"a":1}`, false},
	} {
		if err := sameAnswers(c.subcommand, mustDecodeObjects(t, c.want), mustDecodeObjects(t, c.got)); (err == nil) != c.same {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestCompatibleAnswers(t *testing.T) {
	for _, c := range []struct {
		want, got  string
		compatible bool
	}{
		{`{"progress":{"loss":0.5}}`, `{"progress":{"loss":0.514}}`, true},
		{`{"progress":{"loss":0.5}}`, `{"progress":{"loss":0.1}}`, true},
		{`{"progress":{"loss":0.5}}`, `{"progress":{"loss":0.516}}`, false},
		{`{"progress":{"loss":0.5}}`, `{}`, false},
		{`{"examples":9000}`, `{"examples":9001}`, false},
		{`{"name":"a"}`, `{"name":"b"}{"name":"a"}`, true},
		{`{"name":"a"}`, `{"name":"b"}`, false},
	} {
		if err := compatibleAnswers(mustDecodeObjects(t, c.want), mustDecodeObjects(t, c.got)); (err == nil) != c.compatible {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func mustDecodeObjects(t *testing.T, text string) []map[string]any {
	t.Helper()
	objects, err := decodeObjects(text)
	if err != nil {
		t.Fatalf("%v: %s", err, text)
	}
	return objects
}
