package main

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/text/errtext"
)

// app holds the streams and the shared flags of one invocation of the program.
type app struct {
	in       io.Reader
	out      io.Writer // standard output, for results
	err      io.Writer // standard error, for notes, progress and logs
	json     bool
	running  bool // whether the command line was parsed successfully
	commands commandHintRewriter
}

// newRootCommand builds the command tree.
func newRootCommand(a *app) *cobra.Command {
	root := &cobra.Command{
		Use:   "tidemill",
		Short: "Train models on event streams and serve the versions that pass a quality gate",
		Long: `Tidemill trains models on event streams and serves the versions that pass a quality gate.

Every command accepts --json. Results are then printed as JSON on standard output, as one object or
one object per line, and human-readable text goes to standard error.

Exit codes: 0 success, 1 failure, 2 invalid input.`,
		Example: `  tidemill demo                               run a demo
  tidemill learn clicks.csv --label clicked   train and serve a model from a table
  tidemill start                              start a node with all roles
  tidemill produce clicks clicks.csv          append rows to a topic
  tidemill submit job.yaml --watch            train a model on the topic`,
		Version:       tidemill.Release,
		SilenceErrors: true,
		SilenceUsage:  true,
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error {
			a.running, a.commands.running = true, cmd
			return checkAddressFlags(cmd)
		},
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	root.PersistentFlags().BoolVar(&a.json, "json", false, "print JSON on stdout and human-readable text on stderr")
	root.SetVersionTemplate("tidemill {{.Version}}\n")
	root.SuggestionsMinimumDistance = 2
	root.SetHelpFunc(printHelp)
	groups := []struct {
		title    string
		commands []*cobra.Command
	}{
		{"Getting started", []*cobra.Command{newDemoCommand(a), newLearnCommand(a), newStartCommand(a)}},
		{"Data and jobs", []*cobra.Command{newProduceCommand(a), newTopicCommand(a), newTopicsCommand(a), newFeaturesCommand(a), newSubmitCommand(a), newJobsCommand(a), newJobCommand(a), newEventsCommand(a)}},
		{"Models", []*cobra.Command{newVersionsCommand(a), newExplainCommand(a), newPredictCommand(a), newEvaluateCommand(a), newReportCommand(a), newBacktestCommand(a), newPromoteCommand(a), newRollbackCommand(a), newImportCommand(a), newExportCommand(a), newServeCommand(a), newRivalsCommand(a), newVersionLabelCommand(a), newRebuildCommand(a)}},
		{"Operations", []*cobra.Command{newInspectCommand(a), newDeleteCommand(a), newDoctorCommand(a), newNodesCommand(a), newBackupCommand(a), newBackupsCommand(a), newRestoreCommand(a), newRecoverCommand(a), newRepairCommand(a), newCertsCommand(a), newTokenCommand(a), newBenchCommand(a), newVersionCommand(a)}},
	}
	for i, g := range groups {
		id := fmt.Sprint(i)
		root.AddGroup(&cobra.Group{ID: id, Title: g.title + ":"})
		for _, c := range g.commands {
			c.GroupID = id
			root.AddCommand(c)
		}
	}
	root.AddCommand(newSQLHelpTopic())
	root.AddCommand(newTestRunGraphCommand(a))
	root.AddCommand(newScorerCommand())
	acceptDaysAndWeeks(root)
	return root
}

// argCountValidator returns a validator for the number of positional arguments, given its minimum and maximum. A negative maximum
// means no limit. The names are those of the arguments in the usage line.
func argCountValidator(least, most int, names ...string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, given []string) error {
		if len(given) < least {
			missing := names[min(len(given), len(names)-1):least]
			verb := "is"
			if len(missing) > 1 {
				verb = "are"
			}
			return tidemill.Invalid("%s %s missing", fmt.Sprintf("usage: %s", cmd.UseLine()), strings.Join(missing, " and "), verb)
		}
		if most >= 0 && len(given) > most {
			return tidemill.Invalid("%q is one argument too many", fmt.Sprintf("usage: %s", cmd.UseLine()), given[most])
		}
		return nil
	}
}

func flagNames(cmd *cobra.Command) []string {
	var names []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			names = append(names, f.Name)
		}
	})
	return names
}

// printResult prints a command's result. With --json it prints v as one line of JSON; otherwise it calls text.
func (a *app) printResult(v any, text func(w io.Writer)) error {
	if !a.json {
		text(a.textWriter())
		return nil
	}
	return a.printJSON(v)
}

// printJSON prints v as one line of JSON.
func (a *app) printJSON(v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	_, err = a.out.Write(append(b, '\n'))
	return err
}

// notef prints a message on standard error.
func (a *app) notef(format string, args ...any) {
	fmt.Fprintln(a.err, a.commands.rewrite(errtext.StripErrorKinds(fmt.Sprintf(format, args...))))
}
