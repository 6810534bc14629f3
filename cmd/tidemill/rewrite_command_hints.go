package main

import (
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill/internal/cli/display"
)

// commandHintRewriter is a rewriter that adapts the command lines suggested in messages to the way the program was invoked. For
// example, a message, even one from a node, may suggest `tidemill job clicks`. A user who typed `./tidemill submit
// --data-dir d …` then sees `./tidemill job --data-dir d clicks`.
type commandHintRewriter struct {
	program string         // shell words that invoke this program
	running *cobra.Command // the command being run; nil if the command line was not parsed
}

// targetFlagNames lists the flags that select a cluster and the certificates to use for it.
var targetFlagNames = []string{"data-dir", "server", "serving", "stream-url", "tls-cert", "tls-key", "tls-ca"}

// loginInURL matches the user and password of a URL. A suggestion omits them, because it may be written to a log.
var loginInURL = regexp.MustCompile(`://[^/,]*@`)

var commandInText = regexp.MustCompile(`(^|[\s(:"'` + "`" + `])tidemill ([a-z]+)\b`)

// rewrite returns text with the program's name and the connection flags inserted into each suggested command.
func (c commandHintRewriter) rewrite(text string) string {
	if c.running == nil || !strings.Contains(text, "tidemill ") {
		return text
	}
	return commandInText.ReplaceAllStringFunc(text, func(found string) string {
		m := commandInText.FindStringSubmatch(found)
		for _, cmd := range c.running.Root().Commands() {
			if cmd.Name() == m[2] && !cmd.Hidden {
				return m[1] + c.program + " " + m[2] + c.flagsToReachSameCluster(cmd)
			}
		}
		return found
	})
}

// flagsToReachSameCluster returns those flags of the running command that a suggested command needs to reach the same cluster.
func (c commandHintRewriter) flagsToReachSameCluster(other *cobra.Command) string {
	var b strings.Builder
	for _, name := range targetFlagNames {
		given := c.running.Flags().Lookup(name)
		if given != nil && given.Changed && other.Flags().Lookup(name) != nil {
			b.WriteString(" --" + name + " " + display.ShellQuoteIfNeeded(loginInURL.ReplaceAllString(given.Value.String(), "://")))
		}
	}
	return b.String()
}

// programName returns the shell words that invoke this program, given os.Args[0].
func programName(name string) string {
	if !strings.Contains(filepath.ToSlash(name), "/go-build") {
		return display.ShellQuoteIfNeeded(name)
	}
	// The binary is a temporary file of `go run`, so suggest `go run` instead of its path.
	if _, err := os.Stat("cmd/tidemill/main.go"); err == nil {
		return "go run ./cmd/tidemill"
	}
	return "go run github.com/tidemill/tidemill/cmd/tidemill"
}

// textWriter returns the writer for results in text form.
func (a *app) textWriter() io.Writer {
	return display.RewritingWriter{W: a.out, Rewrite: a.commands.rewrite}
}
