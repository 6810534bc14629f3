package main

import (
	"context"
	"errors"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/system/ram"
)

func main() {
	ram.PaceCollector()
	ram.StopAllocationProfile()
	rpc.EnableBufferReuse()
	rpc.LimitDecompression()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	// The first signal starts a graceful shutdown. Signals then get their default handling back, so that a second one ends
	// the process at once.
	context.AfterFunc(ctx, stop)
	os.Exit(run(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}

// run executes one command line and returns the exit code. When ctx ends, the command shuts down gracefully.
func run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	stdout, stderr = display.ControlCharEscaper{W: stdout}, display.ControlCharEscaper{W: stderr}
	a := &app{in: stdin, out: stdout, err: stderr, commands: commandHintRewriter{program: programName(os.Args[0])}}
	root := newRootCommand(a)
	root.SetArgs(args)
	root.SetIn(stdin)
	root.SetOut(stdout)
	root.SetErr(stderr)
	cmd, err := root.ExecuteContextC(ctx)
	if err == nil {
		return exitOK
	}
	if !a.running {
		err = usageError(cmd, err)
		a.commands.running = cmd
		// The flag parser may have stopped before it came to --json.
		a.json = a.json || hasJSONFlag(args)
	}
	if !errors.Is(err, errReported) {
		a.printError(err)
	}
	return exitCode(err)
}
