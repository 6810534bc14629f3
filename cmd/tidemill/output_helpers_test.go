package main

import (
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/status"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/start"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/text/numtext"
	"github.com/tidemill/tidemill/trainer/judge"
)

func TestNodeLogsOnlyWarningsAtATerminal(t *testing.T) {
	pty, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	if err != nil {
		t.Skipf("this system has no pseudo-terminals: %v", err)
	}
	defer pty.Close()
	for _, c := range []struct {
		stderr io.Writer
		flags  []string
		want   string
	}{
		{display.ControlCharEscaper{W: pty}, nil, "warn"},
		{display.ControlCharEscaper{W: pty}, []string{"--log-level", "info"}, "info"},
		{io.Discard, nil, "info"},
		{io.Discard, []string{"--log-level", "error"}, "error"},
	} {
		var o start.Options
		cmd := &cobra.Command{}
		addServingFlags(cmd, &o)
		if err := cmd.ParseFlags(c.flags); err != nil {
			t.Fatal(err)
		}
		(&app{err: c.stderr}).applyNodeOptionDefaults(cmd, &o)
		if o.LogLevel != c.want {
			t.Errorf("%T with %v: level %q, want %q", c.stderr, c.flags, o.LogLevel, c.want)
		}
	}
}

// An error ends with its remedy, also after it has crossed an RPC. Its kind is kept in the JSON object.
func TestErrorsEndWithTheirRemedy(t *testing.T) {
	const text = "job m is running; cancel it first"
	local := fmt.Errorf("%s: %w", text, tidemill.ErrConflict)
	if got := status.Convert(rpc.ToStatus(local)).Message(); got != text {
		t.Errorf("clients receive %q", got)
	}
	fromOlderNode := &rpc.Error{Kind: tidemill.ErrConflict, Message: local.Error()}
	for _, err := range []error{local, rpc.FromStatus(rpc.ToStatus(local)), fromOlderNode} {
		var out, errs strings.Builder
		(&app{out: &out, err: &errs, json: true}).printError(err)
		if errs.String() != "tidemill: "+text+"\n" || out.String() != `{"error":"`+text+`","kind":"conflict"}`+"\n" {
			t.Errorf("%v is printed as %q and %q", err, &errs, &out)
		}
	}
}

func TestVersionsHaveAColumnForTheLoss(t *testing.T) {
	evidence := []tidemill.Check{{Name: "line", Values: map[string]float64{"loss": 0.25, "constant_loss": 0.5, "rows": 1200}}}
	var out strings.Builder
	listVersions(&out, []judge.VersionStatus{
		{Version: tidemill.Version{Number: 1}, Decision: tidemill.Published, By: "gate", Reason: "the usual sentence", Evidence: evidence},
		{Version: tidemill.Version{Number: 2}, Decision: tidemill.Published, By: "ann", Reason: "holidays", Evidence: evidence, Serves: true},
		{Version: tidemill.Version{Number: 3}, Decision: tidemill.Rejected, By: "gate", Reason: "damaged"},
	}, numtext.LossUnit{})
	want := regexp.MustCompile(`LOSS +BASELINE +ROWS +NOTE\nv1 .* 0.25 +0.5 +1,200\nv2← .* 1,200 +holidays\nv3 +rejected .* – +– +– +damaged\n$`)
	if !want.MatchString(out.String()) {
		t.Errorf("got\n%s", &out)
	}
}
