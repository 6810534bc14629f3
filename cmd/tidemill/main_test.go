package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/start"
	"github.com/tidemill/tidemill/internal/net/protomap"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/net/trainerpb"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer/control"
)

// Every command has a description, an example and a check of its arguments.
func TestHelp(t *testing.T) {
	var all []*cobra.Command
	for _, c := range newRootCommand(&app{}).Commands() {
		all = append(append(all, c), c.Commands()...)
	}
	for _, c := range all {
		if c.Name() == "sql" { // a subject of help, which the script help tests
			continue
		}
		if c.Short == "" || c.Args == nil {
			t.Errorf("%s lacks help or a check of its arguments", c.CommandPath())
		}
		// Hidden commands are started by nodes, and need no example.
		if !c.Hidden && !strings.Contains(c.Example, c.CommandPath()) {
			t.Errorf("the example of %s does not show it", c.CommandPath())
		}
		if c.RunE == nil {
			t.Errorf("%s does nothing", c.CommandPath())
		}
	}
}

func TestExitCodes(t *testing.T) {
	for _, c := range []struct {
		err  error
		code int
		kind string
	}{
		{tidemill.Invalid("x", "y"), 2, "invalid"},
		{fmt.Errorf("a: %w", tidemill.ErrNotFound), 1, "not_found"},
		{start.InvalidSettingError{Err: fmt.Errorf("a: %w", tidemill.ErrExists)}, 2, "exists"},
		{fmt.Errorf("a: %w", &rpc.Error{Kind: tidemill.ErrInvalid, Message: "m"}), 2, "invalid"},
		{context.DeadlineExceeded, 1, "timeout"},
		{errors.New("else"), 1, "failed"},
	} {
		if got := exitCode(c.err); got != c.code {
			t.Errorf("%v: exit code %d, want %d", c.err, got, c.code)
		}
		var out, text bytes.Buffer
		a := &app{out: &out, err: &text, json: true}
		a.printError(c.err)
		var o struct{ Error, Kind string }
		if err := json.Unmarshal(out.Bytes(), &o); err != nil || o.Kind != c.kind || o.Error == "" {
			t.Errorf("%v: printed %s, want kind %s", c.err, out.String(), c.kind)
		}
		if !strings.HasPrefix(text.String(), "tidemill: ") {
			t.Errorf("%v: said %q", c.err, text.String())
		}
	}
}

// A command whose context has ended fails with a short message.
func TestInterrupted(t *testing.T) {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	var out, text bytes.Buffer
	if code := run(ctx, []string{"jobs", "--server", "127.0.0.1:1"}, strings.NewReader(""), &out, &text); code != 1 {
		t.Errorf("exit code %d, want 1", code)
	}
	if out.Len() > 0 || text.Len() > 200 {
		t.Errorf("printed %q and %q", out.String(), text.String())
	}
}

// watchedJob is a fake connection to a node. Its streams repeat one job status.
type watchedJob struct {
	grpc.ClientConnInterface
	grpc.ClientStream
	status jobs.Status
}

func (w *watchedJob) NewStream(context.Context, *grpc.StreamDesc, string, ...grpc.CallOption) (grpc.ClientStream, error) {
	return w, nil
}

func (w *watchedJob) SendMsg(any) error   { return nil }
func (w *watchedJob) CloseSend() error    { return nil }
func (w *watchedJob) RecvMsg(m any) error { return protomap.Fill(m.(*trainerpb.Job), w.status) }

func TestWatchSaysWhyAJobStands(t *testing.T) {
	paused := jobs.Status{Job: "stars", State: tidemill.JobPaused, Reason: "11 rows were put aside", Recent: jobs.Report{Examples: 5, Loss: 0.25}}
	var out, errs strings.Builder
	a := &app{out: &out, err: &errs}
	err := a.watchJob(t.Context(), &connect.Cluster{Jobs: control.NewClient(&watchedJob{status: paused}, "somebody")}, "stars")
	if err == nil || !strings.HasPrefix(err.Error(), "job stars is paused: 11 rows were put aside") {
		t.Errorf("watch says %q, %v", errs.String(), err)
	}
	// A regression has a loss, and no accuracy.
	if !strings.Contains(out.String(), "loss 0.25\n") {
		t.Errorf("watch prints %q", out.String())
	}
}

// The error for missing arguments uses their names from the usage line.
func TestUsageArguments(t *testing.T) {
	cmd := &cobra.Command{Use: "c A B…"}
	for n, want := range map[int]string{0: "A and B are missing", 1: "B is missing", 2: ""} {
		err := argCountValidator(2, -1, "A", "B")(cmd, make([]string, n))
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%d arguments: %v, want %q", n, err, want)
		}
	}
}
