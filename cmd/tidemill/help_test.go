package main

import (
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tidemill/tidemill/docs/guide"
	"github.com/tidemill/tidemill/internal/cli/display"
)

// help returns the output of a command line that must succeed.
func help(t *testing.T, args ...string) string {
	t.Helper()
	var out, errs strings.Builder
	if code := run(t.Context(), args, nil, &out, &errs); code != exitOK {
		t.Fatalf("%v: exit code %d: %s", args, code, &errs)
	}
	return out.String()
}

// The help of every command fits the width, has the whole text of every flag, and lists no connection flag among the common ones.
func TestHelpFitsAndIsGrouped(t *testing.T) {
	var check func(cmd *cobra.Command)
	check = func(cmd *cobra.Command) {
		text := help(t, append([]string{"help"}, strings.Fields(cmd.CommandPath())[1:]...)...)
		for line := range strings.Lines(text) {
			if n := utf8.RuneCountInString(line) - 1; n > display.Width {
				t.Errorf("%s: a line has %d characters: %s", cmd.CommandPath(), n, line)
			}
		}
		words := strings.Join(strings.Fields(text), " ")
		_, common, _ := strings.Cut(text, "\nFlags:\n")
		common, _, _ = strings.Cut(common, "\n\n")
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if _, usage := pflag.UnquoteUsage(f); !f.Hidden && !strings.Contains(words, usage) {
				t.Errorf("%s: the text of --%s is missing or broken within a word", cmd.CommandPath(), f.Name)
			}
			connection := regexp.MustCompile(`^(tls-|kafka|server$|stream-(url|user|tls|creds|nkey|token|password))`).MatchString(f.Name)
			if connection && strings.Contains("\n"+common, "\n      --"+f.Name+" ") {
				t.Errorf("%s: --%s is not in a group", cmd.CommandPath(), f.Name)
			}
		})
		for _, c := range cmd.Commands() {
			check(c)
		}
	}
	check(newRootCommand(&app{}))
}

func TestHelpOfLearnBeginsWithTheLabel(t *testing.T) {
	order := regexp.MustCompile(`(?s)\nFlags:\n +--label .*\nInput file flags:\n.*\nServer flags:\n.*\nNATS flags:\n.*\nTLS flags:\n +--tls-cert .*\nGlobal Flags:\n +--json `)
	if text := help(t, "learn", "--help"); !order.MatchString(text) {
		t.Errorf("the flags are out of order:\n%s", text)
	}
}

func TestUsageOfLearnNamesEveryForm(t *testing.T) {
	usage := newLearnCommand(&app{}).UseLine()
	for _, flag := range []string{"--label", "--anomalies", "--recommend", "--sum"} {
		if !strings.Contains(usage, flag) {
			t.Errorf("the usage omits %s: %s", flag, usage)
		}
	}
}

func TestOnlyHelpJobListsTheJobKeys(t *testing.T) {
	if text := help(t, "job", "--help"); strings.Contains(text, "stream.topic") || !strings.Contains(text, "tidemill help job") {
		t.Errorf("job --help:\n%s", text)
	}
	got := strings.Join(strings.Fields(help(t, "help", "job")), " ")
	if !strings.HasSuffix(got, strings.Join(strings.Fields(guide.Job()), " ")) {
		t.Errorf("help job lacks a part of the job keys:\n%s", got)
	}
}
