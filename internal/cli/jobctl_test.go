package cli_test

import (
	"bytes"
	"context"
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/clitest"
	"github.com/tidemill/tidemill/internal/cli/jobctl"
	"github.com/tidemill/tidemill/internal/cli/jobfile"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer/control"
)

func TestPrepare(t *testing.T) {
	dir := t.TempDir()
	yaml := clitest.WriteFile(t, dir, "job.yaml", clitest.Job)
	pipe := clitest.WriteFile(t, dir, "pipe.sql", "INSERT INTO u SELECT * FROM t WHERE x > 0")
	for want, o := range map[string]jobctl.SubmitOptions{
		"--topic TOPIC --label COLUMN": {},
		"give --topic with one of":     {Job: jobfile.JobFromFlags{Topic: "t"}},
		"leave the file out":           {File: yaml, Job: jobfile.JobFromFlags{Label: "y"}},
		"--rival-of":                   {File: pipe, RivalOf: "m"},
		"--from":                       {File: pipe, From: jobs.From{Name: "m/1"}},
		"bad.yaml:1":                   {File: clitest.WriteFile(t, dir, "bad.yaml", "modle: m\n")},
		"missing.yaml":                 {File: filepath.Join(dir, "missing.yaml")},
	} {
		if _, err := jobctl.PrepareSubmission(o); !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want %q", o, err, want)
		}
	}
	if s, err := jobctl.PrepareSubmission(jobctl.SubmitOptions{File: pipe}); err != nil || !s.Pipe {
		t.Errorf("pipe: %+v, %v", s, err)
	}
	if s, err := jobctl.PrepareSubmission(jobctl.SubmitOptions{Job: jobfile.JobFromFlags{Topic: "clicks", Label: "y"}}); err != nil || !bytes.Contains(s.Job.YAML, []byte("model: clicks")) {
		t.Errorf("job from flags: %+v, %v", s, err)
	}
}

func TestLifeOfAJob(t *testing.T) {
	ctx, target := t.Context(), clitest.StartNode(t)
	clitest.Produce(t, target, "t", 300)
	c, err := target.Connect()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	s, err := jobctl.PrepareSubmission(jobctl.SubmitOptions{File: "-", Stdin: strings.NewReader(clitest.Job)})
	if err == nil {
		_, err = s.Send(ctx, c)
	}
	if err != nil {
		t.Fatal(err)
	}
	wait := func(until jobctl.WaitCondition) (jobs.Status, error) {
		return jobctl.Wait(ctx, c, "m", until, func(jobs.Status) {})
	}
	order := func(verb string) {
		t.Helper()
		if _, err := jobctl.ChangeJobState(ctx, c, "m", verb, ""); err != nil {
			t.Fatalf("%s: %v", verb, err)
		}
	}

	if st, err := wait(jobctl.WaitCondition{Examples: 300, Champion: 1}); err != nil || st.State != tidemill.JobRunning {
		t.Fatalf("waiting for 300 examples: %s, %v", st.State, err)
	}
	if _, err := wait(jobctl.WaitCondition{Examples: 301, Timeout: 50 * time.Millisecond}); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("waiting for more examples than there are: %v", err)
	}
	for inSQL, want := range map[bool]string{false: "model: m", true: "CREATE MODEL m"} {
		if text, err := jobctl.Source(ctx, c, "m", inSQL); err != nil || !strings.Contains(text, want) {
			t.Errorf("source lacks %q: %v\n%s", want, err, text)
		}
	}

	order(control.VerbPause)
	if _, err := wait(jobctl.WaitCondition{State: tidemill.JobFinished}); err == nil || !strings.Contains(err.Error(), "paused") {
		t.Errorf("waiting for a paused job: %v", err)
	}
	order(control.VerbResume)
	order(control.VerbFinish)
	updates := 0
	st, err := jobctl.Watch(ctx, c, "m", func(jobs.Status) error { updates++; return nil }, func(jobs.Status, string) {})
	if err != nil || st.State != tidemill.JobFinished || st.Judging || updates == 0 {
		t.Errorf("watch: %s after %d updates, %v", st.State, updates, err)
	}
	if _, err := wait(jobctl.WaitCondition{Champion: 1000}); err == nil || errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("waiting for a version that the finished job did not make: %v", err)
	}
	if _, err := jobctl.ChangeJobState(ctx, c, "other", "show", ""); !errors.Is(err, tidemill.ErrNotFound) {
		t.Errorf("unknown job: %v", err)
	}
}
