package predict

import (
	"bytes"
	"errors"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/clitest"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/jobctl"
	"github.com/tidemill/tidemill/internal/quality/evaluator"
	"github.com/tidemill/tidemill/jobs"
)

// trained starts a node, trains the model m on 300 rows, and returns once its last version answers.
func trained(t *testing.T) connect.Target {
	ctx, target := t.Context(), clitest.StartNode(t)
	clitest.Produce(t, target, "t", 300)
	c, err := target.Connect()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	s, err := jobctl.PrepareSubmission(jobctl.SubmitOptions{File: "-", Stdin: strings.NewReader(clitest.Job), UntilEnd: true})
	if err == nil {
		_, err = s.Send(ctx, c)
	}
	if err == nil {
		_, err = jobctl.Wait(ctx, c, "m", jobctl.WaitCondition{State: tidemill.JobFinished, Champion: 3}, func(jobs.Status) {})
	}
	if err != nil {
		t.Fatal(err)
	}
	return target
}

func TestWithANode(t *testing.T) {
	target, dir := trained(t), t.TempDir()
	path := clitest.WriteFile(t, dir, "rows.csv", clitest.Table(40))
	run := func(t *testing.T, o Options) (all []Prediction, err error) {
		o.Target = target
		err = Run(t.Context(), o, func(p Prediction) error { all = append(all, p); return nil })
		return all, err
	}
	fromFile, err := run(t, Options{Model: "m@3", Path: path})
	if err != nil || len(fromFile) != 40 || fromFile[39].Row != 39 || fromFile[39].Version != 3 {
		t.Fatalf("predictions of a file: %v, %v", fromFile, err)
	}

	t.Run("rows from flags and from standard input", func(t *testing.T) {
		for _, o := range []Options{
			{Rows: []string{"x=-2,city=Oslo", "city=Oslo,x=2"}},
			{Rows: []string{`{"x": -2, "city": "Oslo"}`, `{"x": 2, "city": "Oslo"}`}},
			{Stdin: strings.NewReader("x,city\n-2,Oslo\n2,Oslo\n")},
		} {
			o.Model = "m"
			if all, err := run(t, o); err != nil || len(all) != 2 || all[0].Prediction.(float32) >= all[1].Prediction.(float32) {
				t.Errorf("%+v: %v, %v", o, all, err)
			}
		}
	})
	t.Run("an event may omit a member, and may not misspell it", func(t *testing.T) {
		want, err := run(t, Options{Model: "m@3", Rows: []string{"x=2,city="}})
		check(t, err)
		for _, o := range []Options{{Rows: []string{`{"x": "2", "y": 1, "more": null, "referrer": "mail"}`}}, {Path: clitest.WriteFile(t, dir, "event.jsonl", `{"x": 2}`+"\n")}} {
			o.Model = "m@3"
			if all, err := run(t, o); err != nil || len(all) != 1 || all[0].Prediction != want[0].Prediction {
				t.Errorf("%+v: %v, %v; want %v", o, all, err, want)
			}
		}
		if _, err := run(t, Options{Model: "m", Rows: []string{`{"x": 2, "cty": "Oslo"}`}}); err == nil || !strings.Contains(err.Error(), `did you mean "city"`) {
			t.Errorf("a misspelled member: %v", err)
		}
	})
	t.Run("errors", func(t *testing.T) {
		for kind, o := range map[error]Options{
			tidemill.ErrInvalid:  {Model: "m", Rows: []string{"x=1"}, Path: path},
			tidemill.ErrNotFound: {Model: "other", Path: path},
		} {
			if all, err := run(t, o); !errors.Is(err, kind) || len(all) > 0 {
				t.Errorf("%+v: %v, %v", o, all, err)
			}
		}
	})
	t.Run("write", func(t *testing.T) {
		out := filepath.Join(dir, "out.csv")
		r, err := Write(t.Context(), Options{Model: "m@3", Target: target, Path: path}, out, nil)
		text, _ := os.ReadFile(out)
		if err != nil || r.Rows != 40 || !bytes.HasPrefix(text, []byte("x,city,y,prediction,version\n")) || bytes.Count(text, []byte(",3\n")) != 40 {
			t.Errorf("%+v, %v\n%s", r, err, text)
		}
	})
	t.Run("explain", func(t *testing.T) {
		rows := 0
		err := Explain(t.Context(), Options{Model: "m@3", Target: target, Path: path}, func(e *Explanation) error {
			s, p := e.Summary, fromFile[e.Row].Prediction.(float32)
			rows++
			if e.Prediction != p || len(s.Columns) != 2 || s.ScoreName != "log-odds" || math.Abs(1/(1+math.Exp(-s.Score))-float64(p)) > 1e-4 {
				t.Errorf("row %d with the prediction %v: %+v", e.Row, p, e)
			}
			return nil
		})
		if err != nil || rows != 40 {
			t.Errorf("%d rows, %v", rows, err)
		}
	})
	t.Run("evaluate", func(t *testing.T) {
		for rows, want := range map[string]int64{path: 40, "t": 300} {
			e, err := Evaluate(t.Context(), Options{Model: "m@3", Target: target, Path: rows}, evaluator.Options{All: true})
			if err != nil || e.Rows != want || *e.AUC < 0.7 {
				t.Errorf("%s: %+v, %v", rows, e, err)
			}
		}
	})
}
