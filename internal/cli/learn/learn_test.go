package learn

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/clitest"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/jobfile"
	"github.com/tidemill/tidemill/internal/cli/tableload"
	"github.com/tidemill/tidemill/jobs"
)

// options returns the options for learning y from a file with the given text.
func options(t *testing.T, target connect.Target, dir, table string) Options {
	return Options{
		Target: target, Node: clitest.NodeOptions(t), Exit: true,
		Table: tableload.Config{Files: []string{clitest.WriteFile(t, dir, "rows.csv", table)}, Seed: 1},
		Job:   jobfile.JobFromFlags{Label: "y", Delay: jobfile.LabelDelayFlag{Delay: tidemill.Delay{Forever: true}}},
	}
}

func mustLearn(t *testing.T, o Options) (result *Result) {
	t.Helper()
	if err := Run(t.Context(), o, func(r *Result) error { result = r; return nil }); err != nil {
		t.Fatal(err)
	}
	return result
}

func hasNote(r *Result, text string) bool {
	return slices.ContainsFunc(r.Notes, func(note string) bool { return strings.Contains(note, text) })
}

func TestStartsANodeIfNoneRuns(t *testing.T) {
	dir := t.TempDir()
	o := options(t, connect.Target{DataDir: filepath.Join(dir, "data")}, dir, clitest.Table(1500))
	o.Examples = true
	r := mustLearn(t, o)
	if r.Model != "rows" || r.Rows != 1500 || r.Task != tidemill.Binary || r.Columns["y"] != tidemill.AsLabel || !r.NodeStops {
		t.Errorf("result: %+v", r)
	}
	if *r.Loss != r.Served.Loss || *r.Loss >= *r.ConstantLoss || *r.Progressive.Loss == *r.Loss || *r.Accuracy < 0.5 || r.ServedVersion == 0 || r.Version == nil || !r.Version.Serves {
		t.Errorf("loss %v, baseline %v, champion %d", *r.Loss, *r.ConstantLoss, r.ServedVersion)
	}
	var stages []string
	for _, s := range r.Stages {
		if s.Seconds > 0 {
			stages = append(stages, s.Name)
		}
	}
	if got := strings.Join(stages, " "); got != "read start store choose train gate" {
		t.Errorf("stages: %+v", r.Stages)
	}
	if e := r.Example; e.Err != nil || !strings.HasPrefix(e.Predict, "tidemill predict rows --row ") || !strings.Contains(e.Curl, "/v2/models/rows/infer") {
		t.Errorf("example: %+v", e)
	}
	if text, err := os.ReadFile(r.JobFile); err != nil || !strings.HasPrefix(string(text), jobFileHead) {
		t.Errorf("job file %q: %v\n%s", r.JobFile, err, text)
	}
}

func TestReusesAnEarlierJob(t *testing.T) {
	target, dir := clitest.StartNode(t), t.TempDir()
	o := options(t, target, dir, clitest.Table(300))
	o.NoJobFile = true
	first := mustLearn(t, o)
	if first.Rows != 300 || first.NodeStops || first.JobFile != "" {
		t.Errorf("first run: %+v", first)
	}
	if r := mustLearn(t, o); r.Status.Digest != first.Status.Digest || !hasNote(r, "nothing is new") {
		t.Errorf("the same table was trained again: %q", r.Notes)
	}
	o = options(t, target, dir, clitest.Table(400))
	if r := mustLearn(t, o); r.Model != "rows" || r.Rows != 400 || !hasNote(r, "the table has grown") {
		t.Errorf("grown table: model %s, %d rows, %q", r.Model, r.Rows, r.Notes)
	}
	o.Job.Label = "x"
	if r := mustLearn(t, o); r.Model != "rows-x" || r.Task != tidemill.Regression || r.Accuracy != nil || r.RelativeError == nil {
		t.Errorf("another label: %+v", r)
	}
}

// A node with a data directory of its own may answer at the addresses that an earlier node left in the default directory.
func TestIgnoresADefaultDirectoryThatNoNodeHolds(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"XDG_CONFIG_HOME", "HOME", "AppData"} {
		t.Setenv(name, dir)
	}
	t.Setenv("TIDEMILL_DATA_DIR", "")
	o := options(t, connect.Target{}, dir, clitest.Table(100))
	o.NoJobFile = true
	if r := mustLearn(t, withTarget(o, connect.DataDir(""))); !r.NodeStops {
		t.Fatal("the first run used another node")
	}
	info, err := os.ReadFile(filepath.Join(clitest.StartNode(t).DataDir, "node.json"))
	if err != nil {
		t.Fatal(err)
	}
	clitest.WriteFile(t, connect.DataDir(""), "node.json", string(info))
	if r := mustLearn(t, o); r.NodeStops || r.Rows != 100 {
		t.Errorf("%d rows; on a node of its own: %v", r.Rows, r.NodeStops)
	}
	if err := Run(t.Context(), withTarget(o, connect.DataDir("")), nil); !errors.Is(err, tidemill.ErrConflict) {
		t.Errorf("with the directory named: %v", err)
	}
}

func withTarget(o Options, dataDir string) Options {
	o.Target.DataDir = dataDir
	return o
}

func TestRefusesBadOptionsBeforeStartingANode(t *testing.T) {
	for want, job := range map[string]jobfile.JobFromFlags{
		"price":        {Label: "price"},
		"unknown task": {Label: "y", Task: "ranking"},
		"town":         {Label: "y", Ignore: []string{"town"}},
		"../m":         {Label: "y", Model: "../m"},
	} {
		dir := t.TempDir()
		o := options(t, connect.Target{DataDir: filepath.Join(dir, "data")}, dir, clitest.Table(50))
		o.Job = job
		if err := Run(t.Context(), o, nil); !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v", job, err)
		}
		if _, err := os.Stat(o.Target.DataDir); err == nil {
			t.Errorf("%+v: the data directory was created", job)
		}
	}
}

func TestVerdict(t *testing.T) {
	progressive := func(loss float64, served *tidemill.ServedLoss) Result {
		r := Result{Served: served}
		r.Status.Progress = jobs.Report{Loss: loss, BaselineLoss: 0.6, PriorLoss: 0.6}
		return r
	}
	for want, r := range map[string]Result{
		"50.0 % smaller":   progressive(0.3, nil),
		"25.0 % smaller":   progressive(0.3, &tidemill.ServedLoss{Loss: 0.45, Baseline: 0.6}),
		"change over time": progressive(0.3, &tidemill.ServedLoss{Loss: 0.6, Baseline: 0.6}),
		"no better":        progressive(0.6, nil),
		"worse":            progressive(0.7, nil),
		"one label":        {},
	} {
		if got := new(learnRun).baselineVerdict(r); !strings.Contains(got, want) {
			t.Errorf("verdict %q lacks %q", got, want)
		}
	}
}

func TestLeakWarningKeepsIgnoredColumns(t *testing.T) {
	l := &learnRun{Options: Options{Table: tableload.Config{Files: []string{"my rows.csv"}}, Job: jobfile.JobFromFlags{Label: "y", Ignore: []string{"id"}}}}
	choice := &tidemill.Choice{Columns: []tidemill.ColumnUse{{Name: "x"}}}
	if got := l.leakWarning(choice); got != "" {
		t.Errorf("warning without a leak: %s", got)
	}
	choice.Columns = append(choice.Columns, tidemill.ColumnUse{Name: "refund", Tells: 0.98})
	if got := l.leakWarning(choice); !strings.Contains(got, "98 %") || !strings.HasSuffix(got, "tidemill learn 'my rows.csv' --label y --ignore id,refund\n") {
		t.Errorf("warning: %s", got)
	}
}

func TestJobFileNeverReplacesAnEditedOne(t *testing.T) {
	dir := t.TempDir()
	data := filepath.Join(dir, "rows.csv")
	if generated := clitest.WriteFile(t, dir, "m.job.yaml", jobFileHead); jobFileName(data, "m") != generated {
		t.Error("a generated job file is not reused")
	}
	clitest.WriteFile(t, dir, "m.job.yaml", "model: m\n")
	if got := filepath.Base(jobFileName(data, "m")); got != "m.job-2.yaml" {
		t.Errorf("the job is written to %s", got)
	}
}
