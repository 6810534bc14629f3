package main

import (
	"bytes"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/demo"
	"github.com/tidemill/tidemill/jobs"
)

// On a terminal that is 60 characters wide, every frame of a demo has the same number of lines, and no line is too long.
func TestScreen(t *testing.T) {
	w, err := demo.FindWorkload("power")
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	s := newDemoScreen(io.Discard, demo.Config{Workload: w})
	s.w, s.width = &out, 60
	for i := range 3 {
		s.showProgress(demo.Progress{Elapsed: time.Duration(i) * time.Second, Status: jobs.Status{Examples: int64(i) * 9000}})
		s.showDecision(tidemill.Decision{Version: int64(i), Decision: tidemill.Published, Reason: strings.Repeat("long ", 40)})
	}
	s.end()
	shown := out.Len()
	s.showProgress(demo.Progress{Elapsed: time.Hour})
	if out.Len() != shown {
		t.Error("the screen is drawn after its end")
	}
	lines := strings.Split(strings.TrimSuffix(out.String(), "\n"), "\n")
	if len(lines)%6 != 0 {
		t.Errorf("6 frames have %d lines", len(lines))
	}
	plain := strings.NewReplacer("\r", "", "\x1b[2K", "", "\x1b[1m", "", "\x1b[0m", "")
	for _, l := range lines {
		l = plain.Replace(l)
		if strings.HasPrefix(l, "\x1b[") { // strip the cursor-up sequence at the start of a frame
			l = l[strings.IndexByte(l, 'A')+1:]
		}
		if n := len([]rune(l)); n >= 60 {
			t.Errorf("a line has %d characters: %q", n, l)
		}
	}
	if !strings.Contains(out.String(), "18,000 of") {
		t.Error("the last frame does not say how far the demo is")
	}
}
