package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/docs/guide"
	"github.com/tidemill/tidemill/internal/expr"
	"github.com/tidemill/tidemill/internal/progress"
	"github.com/tidemill/tidemill/internal/spec"
	"github.com/tidemill/tidemill/internal/sql"
	"github.com/tidemill/tidemill/internal/wire"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/judge"
)

// jobVerbs are the second argument of job, with what they do.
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

// until is what job NAME wait waits for.
type until struct {
	state    string
	examples int64
	champion int64
	timeout  time.Duration
}

func newJob(a *app) *cobra.Command {
	var (
		p      peer
		u      until
		why    string
		budget string
		replay replayFlags
		yaml   bool
		inSQL  bool
	)
	var verbs []string
	long := &strings.Builder{}
	fmt.Fprint(long, "Show or control a job. VERB is one of the following.\n\n")
	for _, v := range jobVerbs {
		verbs = append(verbs, v.name)
		fmt.Fprintf(long, "  %-16s %s\n", v.name, v.what)
	}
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
		Args: args(1, 3, "NAME"),
		RunE: func(cmd *cobra.Command, given []string) error {
			verb := "show"
			if len(given) > 1 {
				verb = given[1]
			}
			if !slices.Contains(verbs, verb) {
				remedy := "use " + strings.Join(verbs, ", ")
				if near := tidemill.Nearest(verb, verbs); near != "" {
					remedy = fmt.Sprintf("did you mean %q?", near)
				}
				return tidemill.Invalid("unknown verb %q", remedy, verb)
			}
			if err := u.validate(); err != nil {
				return err
			}
			if budget != "" {
				if verb != "resume" {
					return tidemill.Invalid("--max-bad-rows with %s", "it belongs to resume", verb)
				}
				if _, err := tidemill.ParseBadBudget(budget); err != nil {
					return err
				}
			}
			if err := replay.validate(verb); err != nil {
				return err
			}
			label, err := labelOf(verb, given)
			if err != nil {
				return err
			}
			for _, f := range []struct {
				name string
				set  bool
			}{{"yaml", yaml}, {"sql", inSQL}} {
				if f.set && verb != "show" {
					return tidemill.Invalid("--%s with %s", "it belongs to show", f.name, verb)
				}
			}
			for _, f := range [][2]string{{"state", "wait"}, {"examples", "wait"}, {"champion", "wait"}, {"timeout", "wait"}, {"why", "savepoint"}} {
				if cmd.Flags().Changed(f[0]) && verb != f[1] {
					a.say("--%s has no effect with %s: it belongs to %s", f[0], verb, f[1])
				}
			}
			c, err := p.connect()
			if err != nil {
				return err
			}
			defer c.close()
			if yaml || inSQL {
				return a.jobFileOf(cmd.Context(), c, given[0], inSQL)
			}
			if strings.Contains(verb, "savepoint") {
				return a.savepoint(cmd.Context(), c, given[0], verb, label, why)
			}
			if verb == jobs.VerbReplayDead {
				return a.replayDead(cmd.Context(), c, given[0], replay)
			}
			return a.job(cmd.Context(), c, given[0], verb, budget, u)
		},
	}
	p.flags(cmd)
	cmd.Flags().StringVar(&u.state, "state", "", "wait: the state to wait for (default finished, unless another condition is given)")
	cmd.Flags().Int64Var(&u.examples, "examples", 0, "wait: until this many examples are trained")
	cmd.Flags().Int64Var(&u.champion, "champion", 0, "wait: until this version, or a later one, serves")
	cmd.Flags().DurationVar(&u.timeout, "timeout", 0, "wait: fail after this time (default: never)")
	cmd.Flags().BoolVar(&yaml, "yaml", false, "print the job as a YAML spec that can be submitted, including inferred settings and defaults")
	cmd.Flags().BoolVar(&inSQL, "sql", false, "print the job as a SQL statement that can be submitted")
	cmd.MarkFlagsMutuallyExclusive("yaml", "sql")
	cmd.Flags().StringVar(&why, "why", "", "savepoint: a reason to store with it")
	cmd.Flags().StringVar(&replay.reason, "reason", "", "replay-dead: only dead letters with this cause, or whose reason contains this text (default: all)")
	cmd.Flags().IntVar(&replay.limit, "limit", 0, "replay-dead: maximum number of rows (default: all)")
	cmd.Flags().StringVar(&budget, "max-bad-rows", "", "resume: limit on bad rows from now on, such as 1000 or 1% (default: unchanged)")
	_ = cmd.RegisterFlagCompletionFunc("state", cobra.FixedCompletions(jobStates, cobra.ShellCompDirectiveNoFileComp))
	cmd.ValidArgsFunction = func(cmd *cobra.Command, given []string, _ string) ([]string, cobra.ShellCompDirective) {
		if len(given) == 1 {
			return verbs, cobra.ShellCompDirectiveNoFileComp
		}
		return p.names(cmd.Context(), len(given)), cobra.ShellCompDirectiveNoFileComp
	}
	cmd.SetHelpFunc(func(c *cobra.Command, given []string) {
		c.Root().HelpFunc()(c, given)
		fmt.Fprintln(c.OutOrStdout(), "\n"+guide.Job())
	})
	return cmd
}

// names lists jobs for completion; nothing when no node answers at once.
func (p *peer) names(ctx context.Context, given int) []string {
	c, err := p.connect()
	if err != nil || given > 0 {
		return nil
	}
	defer c.close()
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	list, err := asked(ctx, c, c.jobs.List)
	if err != nil {
		return nil
	}
	var names []string
	for _, j := range list {
		names = append(names, j.Job)
	}
	return names
}

var jobStates = []string{
	tidemill.JobSubmitted, tidemill.JobValidating, tidemill.JobRunning, tidemill.JobPaused,
	tidemill.JobFinished, tidemill.JobFailed, tidemill.JobCancelled,
}

func (u *until) validate() error {
	if u.state != "" && !slices.Contains(jobStates, u.state) {
		remedy := "use " + strings.Join(jobStates, ", ")
		if near := tidemill.Nearest(u.state, jobStates); near != "" {
			remedy = fmt.Sprintf("did you mean %q?", near)
		}
		return tidemill.Invalid("unknown state %q", remedy, u.state)
	}
	if u.examples < 0 || u.champion < 0 || u.timeout < 0 {
		return tidemill.Invalid("--examples, --champion and --timeout are not negative", "leave them out")
	}
	if u.state == "" && u.examples == 0 && u.champion == 0 {
		u.state = tidemill.JobFinished
	}
	return nil
}

// met reports whether st is what was waited for, and never when it cannot become so. A job that has finished meets no condition until
// its last version is judged.
func (u *until) met(st jobs.Status) (ok, never bool) {
	trained := (u.state == "" || st.State == u.state) && st.Examples >= u.examples
	ok = trained && st.Champion >= u.champion
	if st.State == tidemill.JobFinished { // the champion may still change; the state and the examples cannot
		return ok && (!st.Judging || st.Trouble != ""), !trained
	}
	return ok, tidemill.JobOver(st.State) && !ok
}

// mayChange reports whether a model whose job has ended may still get a champion of at least this number: a version is under test, or
// the model has a rival. It also reports true if that cannot be found out.
func (c *cluster) mayChange(ctx context.Context, model string, champion int64) bool {
	versions, err := c.versions(ctx, model, false)
	if err != nil && !errors.Is(err, tidemill.ErrNotFound) {
		return true
	}
	if slices.ContainsFunc(versions, func(v judge.VersionStatus) bool {
		return v.Number >= champion && (v.Serves || v.Waits != "" || v.Outside() && v.Decision == tidemill.Held)
	}) {
		return true
	}
	var all []wire.Contender
	if err := c.do(ctx, "", judge.VerbRivals, map[string]string{"model": model}, &all); err != nil && !errors.Is(err, tidemill.ErrNotFound) {
		return true
	}
	return slices.ContainsFunc(all, func(c wire.Contender) bool { return c.Kind == wire.ContenderRival })
}

// jobFileOf prints a job's file, or the same job in SQL.
func (a *app) jobFileOf(ctx context.Context, c *cluster, name string, inSQL bool) error {
	text, err := about(ctx, c, name, c.jobs.Spec)
	if err != nil {
		return err
	}
	if sql.Fills([]byte(text)) {
		if !inSQL {
			return tidemill.Invalid("%s is a pipe, which has no spelling in YAML", "print it by `tidemill job "+name+" --sql`", name)
		}
		return a.result(struct {
			SQL string `json:"sql"`
		}{text}, func(io.Writer) { fmt.Fprint(a.out, text) })
	}
	if inSQL {
		doc, err := spec.Parse([]byte(text), name)
		if err != nil {
			return err
		}
		if text, err = sql.Write(doc.Spec); err != nil {
			return err
		}
		return a.result(struct {
			SQL string `json:"sql"`
		}{text}, func(io.Writer) { fmt.Fprint(a.out, text) })
	}
	return a.result(struct {
		YAML string `json:"yaml"`
	}{text}, func(io.Writer) { fmt.Fprint(a.out, text) })
}

func (a *app) job(ctx context.Context, c *cluster, name, verb, budget string, u until) error {
	call := c.jobs.Get
	switch verb {
	case "watch":
		return a.watch(ctx, c, name)
	case "wait":
		return a.wait(ctx, c, name, u)
	case jobs.VerbPause:
		call = c.jobs.Pause
	case jobs.VerbResume:
		call = func(ctx context.Context, job string) (jobs.Status, error) {
			return c.jobs.Resume(ctx, job, budget)
		}
	case jobs.VerbFinish:
		call = c.jobs.Finish
	case jobs.VerbCancel:
		call = c.jobs.Cancel
	}
	st, err := about(ctx, c, name, call)
	if err != nil {
		return err
	}
	return a.result(st, func(w io.Writer) {
		showJob(w, st)
		showChoice(w, st.Choice)
	})
}

// wait follows the job until it is what u says.
func (a *app) wait(ctx context.Context, c *cluster, name string, u until) error {
	wctx := ctx
	if u.timeout > 0 {
		// Not a deadline, which would travel with the call: the server could end it before the time is over here, and its
		// answer would be taken for a failure.
		var cancel context.CancelFunc
		wctx, cancel = context.WithCancel(ctx)
		defer cancel()
		defer time.AfterFunc(u.timeout, cancel).Stop()
	}
	b := newBar(a.err)
	defer b.done()
	var st jobs.Status
	err := c.follow(wctx, name, func(now jobs.Status) (bool, error) {
		st = now
		ok, never := u.met(st)
		switch {
		case ok:
			return true, nil
		case st.State == tidemill.JobFinished && !st.Judging && !never:
			if never = !c.mayChange(wctx, st.Model, u.champion); never {
				// A decision may have come since st was taken.
				now, err := about(wctx, c, name, c.jobs.Get)
				if err != nil {
					return false, err
				}
				st = now
				if ok, _ := u.met(st); ok {
					return true, nil
				}
			}
		}
		switch {
		case st.State == tidemill.JobPaused && u.state != tidemill.JobPaused:
			return false, fmt.Errorf("job %q is paused after %d examples, and goes on only when it is resumed: %s", name, st.Examples, orElse(st.Reason, "nobody said why"))
		case never:
			why := ""
			if st.Reason != "" {
				why = ": " + st.Reason
			}
			return false, fmt.Errorf("job %q is %s after %d examples, champion %s, and will not be what was waited for%s", name, st.State, st.Examples, version(st.Champion), why)
		}
		b.show(-1, jobLine(st))
		return false, nil
	})
	b.done()
	switch {
	case err == nil:
		return a.result(st, func(w io.Writer) { showJob(w, st) })
	case ctx.Err() != nil:
		return ctx.Err()
	case wctx.Err() != nil && st.State == "":
		return fmt.Errorf("nobody said within %s how job %q is: %w", u.timeout, name, context.DeadlineExceeded)
	case wctx.Err() != nil && st.State == tidemill.JobFinished && st.Judging:
		return fmt.Errorf("job %q is finished, and its last version is still being judged after %s: %w", name, u.timeout, context.DeadlineExceeded)
	case wctx.Err() != nil:
		return fmt.Errorf("job %q is %s after %s, with %d examples, champion %s: %w", name, st.State, u.timeout, st.Examples, version(st.Champion), context.DeadlineExceeded)
	}
	return err
}

// watch follows a job until it ends, or pauses, which is an error: one line that changes on a terminal, a line per change
// elsewhere. The end of ctx is the end of watching, not an error.
func (a *app) watch(ctx context.Context, c *cluster, name string) error {
	b := newBar(a.out)
	defer b.done()
	last, why := "", ""
	err := c.follow(ctx, name, func(st jobs.Status) (bool, error) {
		line := jobLine(st)
		switch {
		case line == last:
		case a.json:
			if err := a.line(st); err != nil {
				return false, err
			}
		case b.w != nil:
			b.show(-1, line)
		default:
			fmt.Fprintln(a.text(), line)
		}
		last = line
		if st.State == tidemill.JobPaused { // nothing more happens until somebody comes
			return false, fmt.Errorf("job %s is paused: %s. It goes on with `tidemill job %s resume`", st.Job, orElse(st.Reason, "nobody said why"), st.Job)
		}
		if r := orElse(st.Reason, st.Trouble); r != why && !tidemill.JobOver(st.State) {
			if why = r; r != "" {
				b.done()
				a.say("job %s is %s: %s", st.Job, st.State, r)
			}
		}
		if !tidemill.JobOver(st.State) {
			return false, nil
		}
		b.done()
		if !a.json {
			showJob(a.text(), st)
		}
		if st.State == tidemill.JobFailed {
			return false, errors.New("the job failed: " + st.Reason)
		}
		return true, nil
	})
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// jobLine is a job in one line.
func jobLine(st jobs.Status) string {
	if p := st.Pipe; p != nil {
		s := fmt.Sprintf("%s %s  %s rows read, %s written to %s", st.Job, st.State, count(st.Examples), count(p.Written), p.Into)
		for _, text := range wire.DescribeLeftOut(p.LeftOut) {
			s += "; left out " + text
		}
		return s
	}
	s := fmt.Sprintf("%s %s  %s examples  snapshot %d  live %s", st.Job, st.State, count(st.Examples), st.Snapshot, version(st.Champion))
	if f := st.Served; f != nil {
		s += fmt.Sprintf("  served loss %s, baseline %s", short(f.Loss), short(f.Baseline))
		if !f.AtDelay {
			s += " (not at the label delay)"
		}
	}
	if r := st.Recent; r.Examples > 0 {
		s += "  progressive loss " + number(r.Loss)
		if r.Accuracy > 0 {
			s += "  accuracy " + number(r.Accuracy)
		}
	}
	return s
}

// auc writes a report's AUC, which only binary labels have; accuracy is 0 for regression.
func auc(p progress.Report) string {
	if p.AUC == 0 {
		return ""
	}
	return ", AUC " + number(p.AUC)
}

// worst returns the rows that a job is behind, and for how long at most.
func worst(all []wire.Lag) (rows int64, seconds float64) {
	for _, l := range all {
		rows, seconds = rows+l.Rows, max(seconds, l.Seconds)
	}
	return rows, seconds
}

// showPipe shows what a job without a model reads and writes.
func showPipe(row func(name, format string, args ...any), st jobs.Status) {
	row("reads", "topic %s, %s rows", st.Topic, count(st.Examples))
	if rows, seconds := worst(st.Lag); rows > 0 {
		row("behind", "%s rows, the oldest for %.0f s", count(rows), seconds)
	}
	row("fills", "topic %s, %s rows", st.Pipe.Into, count(st.Pipe.Written))
	if st.Pipe.Labels != "" {
		row("labels", "topic %s", st.Pipe.Labels)
	}
	if n := st.Pipe.Waiting; n > 0 {
		row("waiting", "%s rows, whose labels may still come", count(n))
	}
	for _, text := range wire.DescribeLeftOut(st.Pipe.LeftOut) {
		row("left out", "%s", text)
	}
	for _, why := range slices.Sorted(maps.Keys(st.Pipe.OddLabels)) {
		row("odd labels", "%s %s", count(st.Pipe.OddLabels[why]), map[string]string{
			"early": "came before their row", "outside": "came after its time was over", "late": "came when it was settled", "lone": "have no row",
		}[why])
	}
	for _, column := range slices.Sorted(maps.Keys(st.Pipe.NotNumbers)) {
		row("missing", "%s values of %s, as what was computed is no number", count(st.Pipe.NotNumbers[column]), expr.Quote(column))
	}
	for _, model := range slices.Sorted(maps.Keys(st.Pipe.Versions)) {
		by := version(st.Pipe.Versions[model])
		if st.Pipe.Versions[model] == 0 {
			by = "a constant, since no version does better"
		}
		row("scores", "by %s: %s", model, by)
	}
	if len(st.Partitions) > 0 {
		row("runs", "on %s", st.Partitions[0])
	}
}

// showProgressive shows the losses of progressive validation, in which each row is predicted just before it is trained on.
func showProgressive(row func(name, format string, args ...any), st jobs.Status) {
	if p := st.Progress; p.Examples > 0 {
		s := fmt.Sprintf("loss %s (baseline %s)", number(p.Loss), number(p.PriorLoss))
		if p.Accuracy > 0 {
			s += fmt.Sprintf(", accuracy %s (repeating the last label %s)", number(p.Accuracy), number(p.NoChangeAccuracy))
		}
		row("progressive", "%s%s over all examples", s, auc(p))
	}
	if p := st.Recent; p.Examples > 0 {
		s := "loss " + number(p.Loss)
		if p.Accuracy > 0 {
			s += ", accuracy " + number(p.Accuracy)
		}
		row("", "%s%s over the last %s", s, auc(p), count(p.Examples))
	}
}

func showJob(w io.Writer, st jobs.Status) {
	fmt.Fprintf(w, "job %s is %s", st.Job, st.State)
	if st.Reason != "" {
		fmt.Fprintf(w, ": %s", st.Reason)
	}
	fmt.Fprintln(w)
	if st.State == tidemill.JobFailed {
		fmt.Fprintf(w, "  Remove the cause, then continue with: tidemill job %s resume\n", st.Job)
	}
	row := func(name, format string, args ...any) {
		fmt.Fprintf(w, "  %-11s %s\n", name, fmt.Sprintf(format, args...))
	}
	if st.Trouble != "" {
		row("trouble", "%s", st.Trouble)
	}
	for _, n := range st.Notices {
		row("notice", "%s", n.What)
	}
	if st.Pipe != nil {
		showPipe(row, st)
		return
	}
	if st.Waits != "" {
		row("waits for", "%s", st.Waits)
	}
	for _, b := range st.Blocked {
		row("blocked", "%s", b)
	}
	row("model", "%s, live %s", st.Model, version(st.Champion))
	if st.Served != nil {
		row("served", "%s", st.Served)
	}
	showProgressive(row, st)
	for _, s := range st.Gate {
		row("gate", "%s", s)
	}
	row("topic", "%s, partitions: %d", st.Topic, max(len(st.Cut), len(st.Partitions))) // there is no cut before the first snapshot
	if rows, seconds := worst(st.Lag); rows > 0 {
		row("behind", "%s rows, the oldest for %.0f s", count(rows), seconds)
	}
	if st.Gradients != "" {
		row("gradients", "%s", st.Gradients)
	}
	row("examples", "%s, bad rows: %s", count(st.Examples), count(st.BadRows))
	showBad(row, st)
	taken := ""
	if !st.SnapshotAt.IsZero() {
		taken = ", taken " + stamp(st.SnapshotAt)
	}
	row("snapshot", "%d of %s examples, generation %d%s", st.Snapshot, count(st.SnapshotExamples), st.Generation, taken)
	if st.Digest != "" {
		row("digest", "%s", st.Digest)
	}
	var lanes, partitions []string
	for i, m := range st.Lanes {
		lanes = append(lanes, fmt.Sprintf("%d on %s", i, m))
	}
	for i, m := range st.Partitions {
		if len(lanes) == 0 || i < len(st.Origins) && st.Origins[i].Topic != "" && st.Origins[i].Topic != st.Topic {
			partitions = append(partitions, fmt.Sprintf("%d%s on %s", i, reads(st, i), m))
		}
	}
	if len(lanes) > 0 {
		row("lanes", "%s", strings.Join(lanes, ", "))
	}
	if len(partitions) > 0 {
		row("partitions", "%s", strings.Join(partitions, ", "))
	}
	if len(st.PSLoads) > 0 {
		showLoad(w, st.PSLoads)
		return
	}
	var on []string
	for _, m := range slices.Sorted(maps.Keys(st.Shards)) {
		on = append(on, fmt.Sprintf("%d on %s", st.Shards[m], m))
	}
	if len(on) > 0 {
		row("shards", "%s", strings.Join(on, ", "))
	}
}
