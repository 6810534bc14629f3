package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/start"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/text/errtext"
)

// Exit codes.
const (
	exitOK     = 0
	exitFailed = 1
	exitBad    = 2 // invalid flags, spec or other input
)

// errReported is wrapped by errors whose text has already been shown.
var errReported = errors.New("reported")

// kinds maps each kind of error to its name in JSON. The first match wins.
var kinds = []struct {
	kind error
	name string
}{
	{tidemill.ErrInvalid, "invalid"},
	{tidemill.ErrCorrupt, "corrupt"},
	{tidemill.ErrDenied, "denied"},
	{tidemill.ErrNotFound, "not_found"},
	{tidemill.ErrExists, "exists"},
	{tidemill.ErrFenced, "fenced"},
	{tidemill.ErrConflict, "conflict"},
	{tidemill.ErrFull, "full"},
	{tidemill.ErrNotReady, "not_ready"},
	{tidemill.ErrUnavailable, "unavailable"},
	{context.DeadlineExceeded, "timeout"},
	{context.Canceled, "interrupted"},
}

func errorKind(err error) string {
	for _, k := range kinds {
		if errors.Is(err, k.kind) {
			return k.name
		}
	}
	return "failed"
}

// exitCode maps an error to the exit code of the process.
func exitCode(err error) int {
	switch {
	case err == nil:
		return exitOK
	case errors.Is(err, tidemill.ErrInvalid), errors.As(err, new(start.InvalidSettingError)):
		return exitBad
	}
	return exitFailed
}

// printError prints err on standard error. With --json it also prints an error object on standard output.
func (a *app) printError(err error) {
	text := a.commands.rewrite(errtext.StripErrorKinds(errorMessage(err)))
	fmt.Fprintf(a.err, "tidemill: %s\n", strings.ReplaceAll(text, "\n", "\n  "))
	if a.json {
		_ = json.NewEncoder(a.out).Encode(struct {
			Error string `json:"error"`
			Kind  string `json:"kind"`
		}{text, errorKind(err)})
	}
}

// errorMessage returns the text to print for err.
func errorMessage(err error) string {
	var wire *rpc.Error
	if errors.As(err, &wire) {
		return wire.Message // omit the name of the RPC, which only repeats the command
	}
	if errors.Is(err, context.Canceled) {
		return "interrupted"
	}
	return err.Error()
}

// usageError converts an error of the command-line parser to an InputError with a remedy.
func usageError(cmd *cobra.Command, err error) error {
	if errors.Is(err, tidemill.ErrInvalid) {
		return err
	}
	what, _, _ := strings.Cut(err.Error(), "\n")
	remedy := fmt.Sprintf("see %s --help", cmd.CommandPath())
	if strings.HasPrefix(what, "unknown command") {
		if near := nearestCommand(cmd, what); near != "" {
			remedy = fmt.Sprintf("did you mean %q? see %s --help", near, cmd.CommandPath())
		}
	}
	if flag, ok := strings.CutPrefix(what, "unknown flag: --"); ok {
		if near := tidemill.Nearest(flag, flagNames(cmd)); near != "" {
			remedy = fmt.Sprintf("did you mean --%s? see %s --help", near, cmd.CommandPath())
		}
	}
	return &tidemill.InputError{What: what, Remedy: remedy}
}

// otherCommands maps the commands that users know from other tools to the closest command of this program.
var otherCommands = map[string]string{"models": "jobs", "status": "jobs", "list": "jobs", "stop": "job", "train": "learn", "fit": "learn"}

// nearestCommand returns the command to suggest for an error message of the parser, or "" if there is none.
func nearestCommand(cmd *cobra.Command, what string) string {
	quoted := strings.SplitN(what, `"`, 3)
	if len(quoted) < 3 {
		return ""
	}
	var names []string
	for _, c := range cmd.Commands() {
		if !c.Hidden {
			names = append(names, c.Name())
		}
	}
	if name := otherCommands[quoted[1]]; slices.Contains(names, name) {
		return name
	}
	return tidemill.Nearest(quoted[1], names)
}

// hasJSONFlag reports whether args contains the flag --json.
func hasJSONFlag(args []string) bool {
	if i := slices.Index(args, "--"); i >= 0 {
		args = args[:i]
	}
	return slices.Contains(args, "--json") || slices.Contains(args, "--json=true")
}
