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

// commands writes the commands that texts name as they have to be typed where this program was called. Texts, also those of nodes, say
// `tidemill job clicks`; a person who typed `./tidemill submit --data-dir d …` reads `./tidemill job --data-dir d clicks`.
type commands struct {
	program string         // a word of a shell, or several
	running *cobra.Command // nil: none was understood
}

// targetFlagNames say which cluster a command talks to, and how.
var targetFlagNames = []string{"data-dir", "server", "serving", "stream-url", "tls-cert", "tls-key", "tls-ca"}

var commandInText = regexp.MustCompile(`(^|[\s(:"'` + "`" + `])tidemill ([a-z]+)\b`)

// rewrite returns a text with its commands as they have to be typed.
func (c commands) rewrite(text string) string {
	if c.running == nil || !strings.Contains(text, "tidemill ") {
		return text
	}
	return commandInText.ReplaceAllStringFunc(text, func(found string) string {
		m := commandInText.FindStringSubmatch(found)
		for _, cmd := range c.running.Root().Commands() {
			if cmd.Name() == m[2] && !cmd.Hidden {
				return m[1] + c.program + " " + m[2] + c.targetFlags(cmd)
			}
		}
		return found
	})
}

// targetFlags returns the flags of the running command that another one needs to find the same cluster.
func (c commands) targetFlags(other *cobra.Command) string {
	var b strings.Builder
	for _, name := range targetFlagNames {
		given := c.running.Flags().Lookup(name)
		if given != nil && given.Changed && other.Flags().Lookup(name) != nil {
			b.WriteString(" --" + name + " " + display.ShellWord(given.Value.String()))
		}
	}
	return b.String()
}

// programName returns how a shell calls the program whose arguments begin with name.
func programName(name string) string {
	if !strings.Contains(filepath.ToSlash(name), "/go-build") {
		return display.ShellWord(name)
	}
	// `go run` has made the program, and nobody types where it lies.
	if _, err := os.Stat("cmd/tidemill/main.go"); err == nil {
		return "go run ./cmd/tidemill"
	}
	return "go run github.com/tidemill/tidemill/cmd/tidemill"
}

// text is where results for people go.
func (a *app) text() io.Writer { return commandWriter{a.out, a.commands} }

// commandWriter writes texts with their commands as they have to be typed. A command has to be in one call.
type commandWriter struct {
	w        io.Writer
	commands commands
}

func (c commandWriter) Write(p []byte) (int, error) {
	if _, err := io.WriteString(c.w, c.commands.rewrite(string(p))); err != nil {
		return 0, err
	}
	return len(p), nil
}
