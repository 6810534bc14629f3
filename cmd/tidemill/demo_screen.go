package main

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/demo"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

const (
	// screenDecisions is the number of recent decisions that the screen shows.
	screenDecisions = 8
	// plainEvery is the interval between progress lines if the output is not a terminal.
	plainEvery = 2 * time.Second
)

// demoScreen shows the progress of a demo. At a terminal it redraws a block of lines in place; elsewhere it prints plain lines.
// It is safe for concurrent use.
type demoScreen struct {
	w     io.Writer
	width int // width of the terminal; 0 if the output is not a terminal
	total int
	name  string
	what  string

	mu        sync.Mutex
	lines     int // number of lines in the block on the screen
	last      demo.Progress
	lastRows  int64
	lastAt    time.Duration
	rate      float64
	printed   time.Duration
	decisions []tidemill.Decision
	counts    map[string]int
	over      bool
}

func newDemoScreen(w io.Writer, cfg demo.Config) *demoScreen {
	s := &demoScreen{w: w, total: cfg.Workload.Rows, name: cfg.Workload.Name, what: cfg.Workload.What, counts: map[string]int{}}
	if cfg.Rows > 0 {
		s.total = min(s.total, cfg.Rows)
	}
	if f, width := terminalFileAndWidth(w); f != nil {
		s.w, s.width = f, width
	} else {
		fmt.Fprintf(w, "%s: %s\n", s.name, s.what)
	}
	return s
}

// showProgress shows the demo's latest progress. It is the callback demo.Config.Progress.
func (s *demoScreen) showProgress(p demo.Progress) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.over {
		return
	}
	if d := p.Elapsed - s.lastAt; d > 0 {
		now := float64(p.Status.Examples-s.lastRows) / d.Seconds()
		s.rate += 0.4 * (now - s.rate)
	}
	s.last, s.lastRows, s.lastAt = p, p.Status.Examples, p.Elapsed
	if s.width > 0 {
		s.draw()
	} else if p.Elapsed-s.printed >= plainEvery {
		s.printed = p.Elapsed
		r := p.Status.Progress
		fmt.Fprintf(s.w, "%5.1f s  %s events, %s/s  accuracy %s  log loss %s  live %s  answered %s, failed %d\n", p.Elapsed.Seconds(), display.Count(p.Status.Examples),
			display.Count(int64(s.rate)), formatMetric(r.Examples, r.Accuracy), formatMetric(r.Examples, r.Loss), display.Version(p.Live), display.Count(p.Requests-p.Failed), p.Failed)
	}
}

// showDecision records and shows a decision of the gate. It is the callback demo.Config.Decided.
func (s *demoScreen) showDecision(d tidemill.Decision) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.over {
		return
	}
	s.counts[d.Decision]++
	s.decisions = append(s.decisions, d)
	if n := len(s.decisions); n > screenDecisions {
		s.decisions = s.decisions[n-screenDecisions:]
	}
	if s.width > 0 {
		s.draw()
	} else {
		fmt.Fprintf(s.w, "  version %d is %s: %s\n", d.Version, d.Decision, briefDecisionReason(d))
	}
}

// end stops all further drawing, and leaves the last block on the screen.
func (s *demoScreen) end() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.over = true
}

// draw redraws the block. The caller holds s.mu.
func (s *demoScreen) draw() {
	p := s.last
	r := p.Status.Progress
	const cells = 30
	done := min(1, float64(p.Status.Examples)/float64(max(1, s.total)))
	full := int(done * cells)
	fresh := "–"
	if p.Freshest > 0 {
		fresh = fmt.Sprintf("%.2f s", p.Freshest)
	}
	lines := []string{
		fmt.Sprintf("\x1b[1mtidemill demo %s\x1b[0m  %s", s.name, s.what),
		"",
		fmt.Sprintf("  %s%s %3.0f%%  %s of %s events  %s/s  %.0f s", strings.Repeat("█", full), strings.Repeat("░", cells-full),
			100*done, display.Count(p.Status.Examples), display.Count(int64(s.total)), display.Count(int64(s.rate)), p.Elapsed.Seconds()),
		"",
		fmt.Sprintf("  accuracy  %s   repeating the last label     %s", formatMetric(r.Examples, r.Accuracy), formatMetric(r.Examples, r.NoChangeAccuracy)),
		fmt.Sprintf("  log loss  %s   constant baseline            %s", formatMetric(r.Examples, r.Loss), formatMetric(r.Examples, r.BaselineLoss)),
		fmt.Sprintf("  live      %-6s   newest event to served in    %s", display.Version(p.Live), fresh),
		fmt.Sprintf("  requests  %s answered, %d failed", display.Count(p.Requests-p.Failed), p.Failed),
		"",
		fmt.Sprintf("  versions  %d published, %d rejected, %d held, %d superseded", s.counts[tidemill.Published], s.counts[tidemill.Rejected], s.counts[tidemill.Held], s.counts[tidemill.Superseded]),
	}
	for i := range screenDecisions {
		line := ""
		if i < len(s.decisions) {
			d := s.decisions[i]
			line = fmt.Sprintf("    %-5s %-10s %s", display.Version(d.Version), d.Decision, display.EscapeCell(briefDecisionReason(d)))
		}
		lines = append(lines, line)
	}
	var b strings.Builder
	if s.lines > 0 {
		fmt.Fprintf(&b, "\x1b[%dA", s.lines)
	}
	for i, l := range lines {
		width := s.width - 1
		if i == 0 {
			width += len("\x1b[1m\x1b[0m")
		}
		fmt.Fprintf(&b, "\r\x1b[2K%s\n", display.TruncateWithEllipsis(l, width))
	}
	s.lines = len(lines)
	fmt.Fprint(s.w, b.String())
}

// briefDecisionReason returns the losses on which the gate published a version, or the reason for any other decision.
func briefDecisionReason(d tidemill.Decision) string {
	v := baselineComparisonEvidence(d.Evidence)
	if v == nil || d.Decision != tidemill.Published || d.Provisional {
		return d.Reason
	}
	u := numtext.LossUnit{Regression: d.Served != nil && d.Served.Regression}
	return fmt.Sprintf("%s %s, baseline %s, on %s rows", u.Name(), display.Short(u.LossForDisplay(v["loss"])), display.Short(u.LossForDisplay(v["constant_loss"])), display.Count(int64(v["rows"])))
}
