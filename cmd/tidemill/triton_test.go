package main

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// tritonOutput is the JSON output of testdata/clients/triton.py.
type tritonOutput struct {
	Facts map[string]struct {
		Live, Ready bool
		Server      struct {
			Name       string
			Extensions []string
		}
		Models map[string]struct {
			Ready        bool           `json:"ready"`
			VersionReady bool           `json:"version_ready"`
			Metadata     tritonMetadata `json:"metadata"`
			OfVersion    tritonMetadata `json:"of_version"`
			Tools        []string       `json:"tools"`
		}
	}
	Answers []struct {
		Client, Mode, Model, Version, ID, Datatype string
		AnsweredBy                                 string `json:"answered_by"`
		Shape                                      []int64
		Values                                     []float64
	}
	Refusals []struct{ Client, What, Model, Status, Message string }
}

type tritonMetadata struct {
	Name, Platform string
	Versions       []string
	Inputs         []struct {
		Name, Datatype string
		Shape          []any // the gRPC client writes int64 as text
	}
	Outputs []struct {
		Name, Datatype string
		Shape          []any
	}
}

// runClient runs a script of testdata/clients on the cases, and returns its output.
func (n *liveNode) runClient(t *testing.T, python, script string, cases []*clientCase, kinds *clientCase) *tritonOutput {
	t.Helper()
	task, err := json.Marshal(map[string]any{"grpc": n.Info().GRPC, "http": n.Info().HTTP, "models": cases, "kinds": kinds})
	if err != nil {
		t.Fatal(err)
	}
	text, err := pipe(t, task, python, filepath.Join("testdata", "clients", script))
	if err != nil {
		t.Fatalf("%s: %v", script, err)
	}
	out := new(tritonOutput)
	if err := json.Unmarshal(text, out); err != nil {
		t.Fatalf("%v in %s", err, text)
	}
	return out
}

func testTriton(t *testing.T, n *liveNode, cases []*clientCase, kinds *clientCase) {
	t.Parallel()
	out := n.runClient(t, pythonWith(t, "requirements.txt"), "triton.py", cases, kinds)
	for _, client := range []string{"grpc", "http"} {
		f := out.Facts[client]
		if !f.Live || !f.Ready || f.Server.Name != "tidemill" || !slices.Contains(f.Server.Extensions, "binary_tensor_data") {
			t.Errorf("%s: live %v, ready %v, server %+v", client, f.Live, f.Ready, f.Server)
		}
		for _, c := range cases {
			m := f.Models[c.Name]
			if !slices.Equal(m.Tools, []string{c.Name, c.Name, c.Name}) {
				t.Errorf("%s: configuration, statistics and index name %v, want %s", client, m.Tools, c.Name)
			}
			if !m.Ready || !m.VersionReady {
				t.Errorf("%s: model %s: ready %v, its version %v", client, c.Name, m.Ready, m.VersionReady)
			}
			for _, meta := range []tritonMetadata{m.Metadata, m.OfVersion} {
				checkMetadata(t, client, c, meta)
			}
		}
	}
	// Each model is requested in 7 ways by the gRPC client, in 10 by the HTTP client, and once by each asynchronous client.
	// Then all four clients send each of 12 numeric datatypes, and both HTTP clients send the 10 that JSON supports as
	// JSON.
	if want := len(cases)*(7+10+2) + 4*12 + 2*10; len(out.Answers) != want {
		t.Errorf("%d answers, want %d", len(out.Answers), want)
	}
	byName := map[string]*clientCase{kinds.Name: kinds}
	for _, c := range cases {
		byName[c.Name] = c
	}
	for _, a := range out.Answers {
		who := fmt.Sprintf("%s %s %s", a.Client, a.Model, a.Mode)
		byName[a.Model].check(t, who, a.AnsweredBy, a.Version, a.Shape, a.Values)
		if a.ID != a.Mode || a.Datatype != "float32" {
			t.Errorf("%s: id %q, datatype %s", who, a.ID, a.Datatype)
		}
	}
	checkRefusals(t, cases, out)
}

func checkMetadata(t *testing.T, client string, c *clientCase, m tritonMetadata) {
	t.Helper()
	who := client + " metadata of " + c.Name
	if m.Name != c.Name || m.Platform == "" || !slices.Contains(m.Versions, fmt.Sprint(c.want.Version)) || len(m.Inputs) != len(c.Inputs) {
		t.Errorf("%s: %+v", who, m)
		return
	}
	for i, in := range m.Inputs {
		if in.Name != c.Inputs[i].Name || in.Datatype != c.Inputs[i].Datatype || fmt.Sprint(in.Shape) != "[-1]" {
			t.Errorf("%s: input %d: %+v", who, i, in)
		}
	}
	if len(m.Outputs) != 1 || m.Outputs[0].Name != "prediction" || m.Outputs[0].Datatype != "FP32" || fmt.Sprint(m.Outputs[0].Shape) != "[-1]" {
		t.Errorf("%s: outputs %+v", who, m.Outputs)
	}
}

// refusalTexts holds the expected status and message for each invalid request.
var refusalTexts = map[string]struct{ grpc, http, text string }{
	"misspelt input":    {"StatusCode.INVALID_ARGUMENT", "400", "did you mean"},
	"missing input":     {"StatusCode.INVALID_ARGUMENT", "400", "inputs are missing"},
	"input twice":       {"StatusCode.INVALID_ARGUMENT", "400", "is given twice"},
	"two columns":       {"StatusCode.INVALID_ARGUMENT", "400", "2 elements per row"},
	"fewer rows":        {"StatusCode.INVALID_ARGUMENT", "400", "the same number of rows"},
	"text for a number": {"StatusCode.INVALID_ARGUMENT", "400", "number expected"},
	"a number for text": {"StatusCode.INVALID_ARGUMENT", "400", "datatype FP32"},
	"unknown model":     {"StatusCode.NOT_FOUND", "404", "no_such_model"},
	"unknown version":   {"StatusCode.NOT_FOUND", "404", "987654321"},
	"no version":        {"StatusCode.INVALID_ARGUMENT", "400", "whole number"},
	"unknown output":    {"StatusCode.INVALID_ARGUMENT", "400", "the output is called prediction"},
}

func checkRefusals(t *testing.T, cases []*clientCase, out *tritonOutput) {
	t.Helper()
	seen := map[string]int{}
	for _, r := range out.Refusals {
		want, known := refusalTexts[r.What]
		if !known {
			t.Errorf("%q is not expected", r.What)
			continue
		}
		seen[r.What]++
		status := want.grpc
		if r.Client == "http" {
			status = want.http
		}
		if r.Status != status || !strings.Contains(r.Message, want.text) {
			t.Errorf("%s %s: %s: %s %q, want %s with %q", r.Client, r.Model, r.What, r.Status, r.Message, status, want.text)
		}
	}
	for what := range refusalTexts {
		times := 2 * len(cases)
		if what == "a number for text" {
			times = 2
		}
		if seen[what] != times {
			t.Errorf("%s was tried %d times, want %d", what, seen[what], times)
		}
	}
}
