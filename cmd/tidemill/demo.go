package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/demo"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/start"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/text/errtext"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

func newDemoCommand(a *app) *cobra.Command {
	var (
		exit       bool
		rows, rate int
		logLevel   string
	)
	var names []string
	long := &strings.Builder{}
	fmt.Fprint(long, `Replay bundled events through a complete node in this process. The serving version predicts each
event first; then the event is appended to the stream and trained on. The gate publishes or rejects
the new versions. No data is kept.

`)
	for _, w := range demo.Workloads() {
		names = append(names, w.Name)
		fmt.Fprintf(long, "  %-10s %s\n", w.Name, w.What)
	}
	fmt.Fprint(long, `
In a terminal, the node keeps running after the last event until you press Ctrl-C. Otherwise, for
example in a script, the demo exits after the last event unless you pass --exit=false.`)
	cmd := &cobra.Command{
		Use:   "demo [" + strings.Join(names, "|") + "]",
		Short: "Run a demo: replay bundled events, train, gate and serve in one process",
		Long:  long.String(),
		Example: `  tidemill demo
  tidemill demo power --rows 5000 --exit --json`,
		Args: argCountValidator(0, 1, "NAME"),
		RunE: func(cmd *cobra.Command, given []string) error {
			w, err := demo.FindWorkload(strings.Join(given, ""))
			if err != nil {
				return err
			}
			if rows < 0 || rate < 0 {
				return tidemill.Invalid("--rows and --rate must not be negative", "leave them out for the whole stream at its own pace")
			}
			log := slog.New(slog.DiscardHandler)
			if logLevel != "" {
				if log, err = start.NewLogger(a.err, logLevel, "text"); err != nil {
					return err
				}
			}
			_, width := terminalFileAndWidth(a.out)
			if !cmd.Flags().Changed("exit") {
				exit = width == 0 // without a terminal, no user could press Ctrl-C
			}
			return a.demo(cmd.Context(), demo.Config{Workload: w, Rows: rows, Rate: rate, Version: tidemill.Release, Logger: log}, exit)
		},
	}
	fl := cmd.Flags()
	fl.BoolVar(&exit, "exit", false, "exit after the last event (default: true unless the output is a terminal)")
	fl.IntVar(&rows, "rows", 0, "number of events to replay (default all)")
	fl.IntVar(&rate, "rate", 0, "events per second (default the workload's)")
	fl.StringVar(&logLevel, "log-level", "", "show the node's log: debug, info, warn or error (default: none)")
	_ = cmd.RegisterFlagCompletionFunc("log-level", cobra.FixedCompletions(start.LogLevels, cobra.ShellCompDirectiveNoFileComp))
	cmd.ValidArgs = names
	return cmd
}

// demo runs a demo in a temporary directory, which it removes afterwards.
func (a *app) demo(ctx context.Context, cfg demo.Config, exit bool) (err error) {
	dir, err := os.MkdirTemp("", "tidemill-demo-")
	if err != nil {
		return fmt.Errorf("cannot create a temporary directory; free space or set TMPDIR: %w", errtext.WithoutPath(err))
	}
	defer func() {
		if rerr := os.RemoveAll(dir); rerr != nil && err == nil {
			err = fmt.Errorf("cannot remove the temporary directory: %w", errtext.WithoutPath(rerr))
		}
	}()
	cfg.DataDir = dir
	out := a.out
	if a.json {
		out = a.err
	}
	s := newDemoScreen(out, cfg)
	cfg.Progress, cfg.Decided = s.showProgress, s.showDecision
	shown := false
	cfg.Ended = func(ctx context.Context, n *node.Node, r *demo.Result) error {
		s.end()
		shown = true
		if err := a.printResult(r, func(w io.Writer) { showDemoResult(w, r) }); err != nil {
			return err
		}
		if exit {
			return nil
		}
		showNextSteps(display.RewritingWriter{W: out, Rewrite: a.commands.rewrite}, r)
		<-ctx.Done()
		return nil
	}
	_, err = demo.Run(ctx, cfg)
	s.end()
	if ctx.Err() != nil && (err == nil || errors.Is(err, context.Canceled)) {
		if !shown {
			a.notef("stopped before the end of the stream")
			if exit || a.json {
				return ctx.Err() // a script that expects the result must see a failure
			}
		}
		return nil
	}
	return err
}

// showDemoResult prints the quality, the versions and the freshness of a finished demo.
func showDemoResult(w io.Writer, r *demo.Result) {
	fmt.Fprintf(w, "\n%s: %s events in %.1f s\n", r.Demo, display.Count(r.Examples), r.Seconds)
	display.Table(w, "  PREDICTOR ACCURACY LOG-LOSS", [][]string{
		{"  model in training (progressive)", display.Number(r.Accuracy), display.Number(r.LogLoss)},
		{"  served predictions", display.Number(r.ServedAccuracy), display.Number(r.ServedLogLoss)},
		{"  newest version, without the gate", display.Number(r.NewestAccuracy), display.Number(r.NewestLogLoss)},
		{"  repeating the last label", display.Number(r.NoChangeAccuracy), ""},
		{"  constant baseline", "", display.Number(r.PriorLogLoss)},
	})
	fmt.Fprintf(w, "  %d versions, of which %d passed the gate; version %d serves\n", len(r.Versions), r.Published, r.Champion)
	fmt.Fprintf(w, "  %s requests answered, %d failed", display.Count(r.Requests-r.RequestsFailed), r.RequestsFailed)
	if r.FirstError != "" {
		fmt.Fprintf(w, " (%s)", r.FirstError)
	}
	fmt.Fprintln(w)
	fresh := "  time until a version trained on an event serves: "
	if r.FreshnessP50 != nil {
		fresh += fmt.Sprintf("median %s s", numtext.Rounded(*r.FreshnessP50, 2))
	} else {
		fresh += "unknown, as fewer than half of the events reached a serving version"
	}
	if r.FreshnessP90 != nil {
		fresh += fmt.Sprintf(", 90th percentile %s s", numtext.Rounded(*r.FreshnessP90, 2))
	}
	fmt.Fprintln(w, fresh)
	if r.BehindP50 != nil {
		fmt.Fprintf(w, "  the same delay in events: median %s", display.Count(*r.BehindP50))
		if r.BehindP90 != nil {
			fmt.Fprintf(w, ", 90th percentile %s", display.Count(*r.BehindP90))
		}
		fmt.Fprintln(w)
	}
}

// showNextSteps suggests commands to try while the demo's node is running.
func showNextSteps(w io.Writer, r *demo.Result) {
	fmt.Fprintf(w, `
The demo is over, and its node runs until you press Ctrl-C.
Open http://%[3]s/ in a browser, or try these commands in another terminal:
  tidemill explain %[1]s --server %[2]s
  tidemill versions %[1]s --server %[2]s
  tidemill job %[1]s --server %[2]s
  curl http://%[3]s/v2/models/%[1]s
  curl http://%[3]s/metrics
  grpcurl -plaintext -d '{"name": "%[1]s"}' %[4]s inference.GRPCInferenceService/ModelMetadata
`, r.Demo, r.RPC, r.HTTP, r.GRPC)
}
