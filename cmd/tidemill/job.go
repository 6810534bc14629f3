package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/docs/guide"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/jobctl"
	"github.com/tidemill/tidemill/trainer/control"
)

// jobVerbs lists the values of the second argument of job, each with its help text.
var jobVerbs = []struct{ name, what string }{
	{"show", "show the job's status (default)"},
	{"watch", "follow the job until it ends"},
	{"wait", "wait for --state (default finished), --examples or --champion; if the job has finished, also for the decision on its last version"},
	{"pause", "stop training and keep the state"},
	{"resume", "continue after a pause or a failure; bad rows so far are accepted, and --max-bad-rows sets a new limit"},
	{"finish", "take a last snapshot, then end the job"},
	{"savepoint", "take a snapshot now and keep it as LABEL (default snapshot-N) until it is deleted"},
	{"savepoints", "list the savepoints"},
	{"delete-savepoint", "delete the savepoint LABEL"},
	{"replay-dead", "train on rows of the dead-letter topic, each once; select them with --reason and --limit"},
	{"cancel", "end the job without a last snapshot"},
}

// otherVerbs maps the verbs that users know from other tools to the verbs of job.
var otherVerbs = map[string]string{
	"stop": "finish to end the job with a last snapshot, pause to continue later, or cancel",
	"kill": "cancel", "start": "resume", "restart": "resume", "status": "show", "delete": "tidemill delete job NAME",
}

func newJobCommand(a *app) *cobra.Command {
	var (
		p      connect.Target
		u      jobctl.WaitCondition
		why    string
		budget string
		replay replayDeadFlags
		yaml   bool
		inSQL  bool
	)
	var verbs []string
	long := &strings.Builder{}
	fmt.Fprint(long, "Show or control a job. VERB is one of the following.\n\n")
	for _, v := range jobVerbs {
		verbs = append(verbs, v.name)
		display.PrintParagraph(long, fmt.Sprintf("  %-16s ", v.name), v.what)
	}
	fmt.Fprint(long, "\nFor the keys of a job file, run: tidemill help job")
	cmd := &cobra.Command{
		Use:   "job NAME [VERB [LABEL]]",
		Short: "Show, watch, pause, resume, finish or cancel a job",
		Long:  strings.TrimRight(long.String(), "\n"),
		Example: `  tidemill job clicks
  tidemill job clicks watch
  tidemill job clicks --yaml > job.yaml
  tidemill job clicks --sql > job.sql
  tidemill job clicks wait --state finished --timeout 10m
  tidemill job clicks replay-dead --reason label
  tidemill job clicks savepoint before-holidays --why "known good"`,
		Args: argCountValidator(1, 3, "NAME"),
		RunE: func(cmd *cobra.Command, given []string) error {
			verb := "show"
			if len(given) > 1 {
				verb = given[1]
			}
			if !slices.Contains(verbs, verb) {
				remedy := "use " + strings.Join(verbs, ", ")
				if instead := otherVerbs[verb]; instead != "" {
					remedy = "use " + instead
				} else if near := tidemill.Nearest(verb, verbs); near != "" {
					remedy = fmt.Sprintf("did you mean %q?", near)
				}
				return tidemill.Invalid("unknown verb %q", remedy, verb)
			}
			if err := u.Validate(); err != nil {
				return err
			}
			if budget != "" {
				if verb != "resume" {
					return tidemill.Invalid("--max-bad-rows cannot be used with %s", "it belongs to resume", verb)
				}
				if _, err := tidemill.ParseBadBudget(budget); err != nil {
					return err
				}
			}
			if err := replay.validate(verb); err != nil {
				return err
			}
			label, err := savepointNameFromArgs(verb, given)
			if err != nil {
				return err
			}
			for _, f := range []struct {
				name string
				set  bool
			}{{"yaml", yaml}, {"sql", inSQL}} {
				if f.set && verb != "show" {
					return tidemill.Invalid("--%s cannot be used with %s", "it belongs to show", f.name, verb)
				}
			}
			for _, f := range [][2]string{{"state", "wait"}, {"examples", "wait"}, {"champion", "wait"}, {"timeout", "wait"}, {"why", "savepoint"}} {
				if cmd.Flags().Changed(f[0]) && verb != f[1] {
					a.notef("--%s has no effect with %s: it belongs to %s", f[0], verb, f[1])
				}
			}
			c, err := p.Connect()
			if err != nil {
				return err
			}
			defer c.Close()
			switch ctx, name := cmd.Context(), given[0]; {
			case yaml || inSQL:
				return a.printJobFile(ctx, c, name, inSQL)
			case strings.Contains(verb, "savepoint"):
				return a.runSavepointSubcommand(ctx, c, name, verb, label, why)
			case verb == control.VerbReplayDead:
				return a.replayDeadLetters(ctx, c, name, replay)
			case verb == "watch":
				return a.watchJob(ctx, c, name)
			case verb == "wait":
				return a.waitForJobCondition(ctx, &p, c, name, u)
			default:
				return a.controlJob(ctx, c, name, verb, budget)
			}
		},
	}
	addTargetNodeFlags(cmd, &p)
	cmd.Flags().StringVar(&u.State, "state", "", "wait: the state to wait for (default finished, unless another condition is given)")
	cmd.Flags().Int64Var(&u.Examples, "examples", 0, "wait: until this many examples are trained")
	cmd.Flags().Int64Var(&u.Champion, "champion", 0, "wait: until this version, or a later one, serves")
	cmd.Flags().DurationVar(&u.Timeout, "timeout", 0, "wait: fail after this time (default: never)")
	cmd.Flags().BoolVar(&yaml, "yaml", false, "print the job as a YAML spec that can be submitted, including inferred settings and defaults")
	cmd.Flags().BoolVar(&inSQL, "sql", false, "print the job as a SQL statement that can be submitted")
	cmd.MarkFlagsMutuallyExclusive("yaml", "sql")
	cmd.Flags().StringVar(&why, "why", "", "savepoint: a reason to store with it")
	cmd.Flags().StringVar(&replay.reason, "reason", "", "replay-dead: only dead letters with this cause, or whose reason contains this text (default: all)")
	cmd.Flags().IntVar(&replay.limit, "limit", 0, "replay-dead: maximum number of rows (default: all)")
	cmd.Flags().StringVar(&budget, "max-bad-rows", "", "resume: limit on bad rows from now on, such as 1000 or 1% (default: unchanged)")
	_ = cmd.RegisterFlagCompletionFunc("state", cobra.FixedCompletions(jobctl.States, cobra.ShellCompDirectiveNoFileComp))
	cmd.ValidArgsFunction = func(cmd *cobra.Command, given []string, _ string) ([]string, cobra.ShellCompDirective) {
		if len(given) == 1 {
			return verbs, cobra.ShellCompDirectiveNoFileComp
		}
		return jobNameCompleter(&p)(cmd, given, "")
	}
	cmd.Annotations = map[string]string{referenceKey: guide.Job()}
	return cmd
}
