package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill/internal/dev/launch"
	"github.com/tidemill/tidemill/internal/dev/launch/launchtest"
	"github.com/tidemill/tidemill/internal/model/engines/native"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// Processors round differently. These are the relative differences that may result.
const (
	modelTolerance    = 1e-5 // in the outputs of one stored model
	trainingTolerance = 1e-3 // in the loss of a job that is trained under another numeric profile
)

// A transcriptReplayer repeats the commands of a release's transcripts with this program, and compares the answers.
// testdata/releases/README.md has the syntax.
type transcriptReplayer struct {
	t        *testing.T
	commit   string
	unpacked string // directory with the contents of the release's archive
	dataDir  string
	node     *launch.ChildNode // nil while no node runs
}

func (r *transcriptReplayer) startNode() {
	r.node = launchtest.StartChild(r.t, launch.Command{Program: "tidemill", DataDir: r.dataDir}) // TestMain puts this program on the PATH
	launchtest.WaitReady(r.t, r.node)
}

func (r *transcriptReplayer) stopNode() {
	if err := r.node.Stop(r.t.Context()); err != nil {
		r.t.Errorf("the node ended with: %v", err)
	}
	r.node = nil
}

// replay follows a transcript, and ends the test at the first line that fails.
func (r *transcriptReplayer) replay(name string) {
	name = releaseFile(r.commit, name)
	text, err := os.ReadFile(name)
	if err != nil {
		r.t.Fatal(err)
	}
	lines := strings.Split(string(text), "\n")
	for i := 0; i < len(lines); i++ {
		where := fmt.Sprintf("%s:%d: %s", name, i+1, lines[i])
		switch verb, command, _ := strings.Cut(lines[i], " "); verb {
		case "", "#":
		case "restart":
			r.stopNode()
			r.startNode()
		case "$":
			r.insist(where, func() error {
				_, err := r.run(r.arguments(command)...)
				return err
			})
		case "?":
			first := i + 1
			for i+1 < len(lines) && strings.HasPrefix(lines[i+1], "{") {
				i++
			}
			want, err := decodeObjects(strings.Join(lines[first:i+1], "\n"))
			if err != nil {
				r.t.Fatalf("%s: %v", where, err)
			}
			r.insist(where, func() error { return r.ask(command, want) })
		default:
			r.t.Fatalf("%s: the line is neither a command nor the answer to a question", where)
		}
	}
}

// insist repeats a step until it succeeds, because a node needs time to load its models and to read new rows.
func (r *transcriptReplayer) insist(where string, step func() error) {
	end := time.Now().Add(2 * time.Minute)
	for err := step(); err != nil; err = step() {
		if r.node == nil || time.Now().After(end) {
			r.t.Fatalf("%s\n%v", where, err)
		}
		retry.Sleep(r.t.Context(), 200*time.Millisecond)
	}
}

// arguments splits a command line, replaces the names of the release's files with their paths, and adds the data directory.
func (r *transcriptReplayer) arguments(command string) []string {
	args := strings.Fields(command)
	for i, arg := range args {
		for _, path := range []string{releaseFile(r.commit, arg), filepath.Join(r.unpacked, arg)} {
			if fileExists(path) {
				args[i] = path
			}
		}
	}
	return append(args, "--data-dir", r.dataDir)
}

// run runs a command, and returns the objects that it prints.
func (r *transcriptReplayer) run(args ...string) ([]map[string]any, error) {
	var output, stderr bytes.Buffer
	code := run(r.t.Context(), append(args, "--json"), strings.NewReader(""), &output, &stderr)
	if code != exitOK {
		return nil, fmt.Errorf("exit code %d: %s%s", code, &stderr, &output)
	}
	return decodeObjects(output.String())
}

func (r *transcriptReplayer) mustRun(args ...string) {
	r.t.Helper()
	if _, err := r.run(args...); err != nil {
		r.t.Fatalf("%v: %v", args, err)
	}
}

// ask runs a command, and returns an error unless it gives the wanted answers.
func (r *transcriptReplayer) ask(command string, want []map[string]any) error {
	got, err := r.run(r.arguments(command)...)
	if err != nil {
		return err
	}
	return sameAnswers(strings.Fields(command)[0], want, got)
}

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
			if !slices.Contains(native.Profiles(), profile) {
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
