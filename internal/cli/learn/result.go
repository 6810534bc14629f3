package learn

import (
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/input"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/model/incident"
	"github.com/tidemill/tidemill/internal/model/progress"
	"github.com/tidemill/tidemill/internal/model/upload"
	"github.com/tidemill/tidemill/internal/quality/history"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/tasks/anomaly/scan"
	"github.com/tidemill/tidemill/internal/text/errtext"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer/judge"
	"github.com/tidemill/tidemill/trainer/judge/gate"
)

// Result is the outcome of Run, and the JSON output of the command learn.
type Result struct {
	Model         string            `json:"model"`
	Rows          int64             `json:"rows"`
	Metrics                         // what clients get, as in Served
	ServedVersion int64             `json:"served_version"` // number of the champion; 0 if no version serves
	Decision      string            `json:"decision"`       // the gate's decision on Version; empty if there is no version
	Reason        string            `json:"reason"`         // reason for Decision
	Columns       map[string]string `json:"columns"`        // inferred use of each column, by name
	Notes         []string          `json:"notes"`
	RowsPerSecond float64           `json:"rows_per_second"`
	Task          string            `json:"task"`    // binary, regression, multiclass, anomalies or recommend
	Classes       []string          `json:"classes"` // label values in the order of the predictions; a binary model predicts the second
	Stages        []StageTiming     `json:"stages"`  // the time of each stage, in order
	rowset.Counts

	Served *tidemill.ServedLoss `json:"served"` // null if the rows were too few to score a version
	// Progressive has the means over all rows, each predicted just before it was trained on.
	Progressive Metrics           `json:"progressive"`
	Figures     []tidemill.Figure `json:"figures"` // as in the job's status

	// Alerts, Incidents and Unusual are set for a job without a label, and cover the whole table. The two lists have the
	// most unusual entries. Output names the table of scores.
	Alerts    *jobs.AnomalyAlertStats `json:"alerts,omitempty"`
	Incidents []incident.Incident     `json:"incidents,omitempty"`
	Unusual   []scan.UnusualRow       `json:"unusual,omitempty"`
	Output    string                  `json:"output,omitempty"`

	Status jobs.Status `json:"-"` // final status of the job
	// Version is the champion, or the newest version if none serves. It is nil if the job made no version.
	Version     *judge.VersionStatus `json:"-"`
	RunNotes    []string             `json:"-"` // the notes on how the table was read and which earlier job was reused
	JobFile     string               `json:"-"` // path of the job file; empty if none was written
	Verdict     string               `json:"-"` // a sentence that compares the model with the baseline
	OwnBaseline string               `json:"-"` // name of the baseline that the job's task supplies; empty for the constant baseline
	LeakWarning string               `json:"-"` // warning about columns that may leak the label; empty if there are none
	NodeStops   bool                 `json:"-"` // whether the node stops when Run returns
	Example     ExampleCommands      `json:"-"` // set if Options.Examples is true and a version serves
}

// result collects the outcome of a finished job, and writes the job file.
func (l *learnRun) result(ctx context.Context, c *connect.Cluster, st jobs.Status, speed float64) (*Result, error) {
	r := Result{
		Model: st.Model, Rows: st.Examples - l.earlierRows, ServedVersion: st.Champion, Served: st.Served, Figures: st.Figures,
		Columns: map[string]string{}, Notes: []string{}, RowsPerSecond: speed, Stages: l.watch.stages,
	}
	text, err := connect.CallJobService(ctx, c, st.Job, c.Jobs.Spec)
	if err != nil {
		return nil, err
	}
	doc, err := spec.Parse([]byte(text), "the job")
	if err != nil {
		return nil, err
	}
	r.Task, r.Classes = progress.Kind(doc.Spec), classNames(doc.Spec.Label)
	r.OwnBaseline = task.OwnBaselineName(doc.Spec)
	if r.Task != progress.Anomalies {
		r.Metrics, r.Progressive = servedMetrics(st.Served), progressiveMetrics(r.Task, st.Progress)
	} else {
		r.Status = st
		if err := l.addAnomalies(ctx, doc.Spec, &r); err != nil {
			return nil, err
		}
		l.watch.end(stageScore)
		r.Stages = l.watch.stages
	}
	if st.Choice != nil {
		for _, u := range st.Choice.Columns {
			r.Columns[u.Name] = u.As
		}
		r.Notes = append(r.Notes, st.Choice.Notes...)
	}
	for cause, n := range st.Bad.Counts {
		if tidemill.PassedOver(cause) {
			r.LeaveOut(cause, n)
		}
	}
	l.notes = append(l.notes, r.Describe()...)
	r.Notes = append(r.Notes, l.notes...)
	if st.BadRows > 0 {
		l.notes = append(l.notes, fmt.Sprintf("%s rows could not be used; for the causes, run: tidemill job %s", display.Count(st.BadRows), st.Job))
		r.Notes = append(r.Notes, l.notes[len(l.notes)-1])
	}
	versions, err := c.Versions(ctx, st.Model, true)
	if err != nil && !errors.Is(err, tidemill.ErrNotFound) {
		return nil, err
	}
	var judged *judge.VersionStatus
	for i := range versions {
		if v := &versions[i]; judged == nil || !judged.Serves || v.Serves {
			judged = v
		}
	}
	if judged != nil {
		r.Decision, r.Reason = judged.Decision, judged.Reason
		if last := &versions[len(versions)-1]; last != judged {
			l.notes = append(l.notes, earlierVersionServesNote(judged, last, st.Examples))
			r.Notes = append(r.Notes, l.notes[len(l.notes)-1])
		}
	}
	for _, note := range notesOnServedLoss(st.Served, judged) {
		l.notes, r.Notes = append(l.notes, note), append(r.Notes, note)
	}
	file := ""
	if !l.NoJobFile {
		file = jobFileName(l.table.Origin(), st.Model)
		if werr := os.WriteFile(file, []byte(jobFileHead+text), 0o644); werr != nil {
			r.Notes = append(r.Notes, fmt.Sprintf("the job file could not be written: %v; tidemill job %s --yaml prints it", errtext.WithoutPath(werr), st.Job))
			file = ""
		}
	}
	r.Status, r.Version, r.RunNotes, r.JobFile = st, judged, l.notes, file
	r.Verdict, r.LeakWarning, r.NodeStops = l.baselineVerdict(r), l.leakWarning(st.Choice), l.embedded && l.Exit
	if l.Examples && judged != nil && judged.Serves {
		r.Example.Predict, r.Example.Curl, r.Example.Err = l.exampleCommands(ctx, st.Model)
	}

	return &r, nil
}

// notesOnServedLoss returns the reasons why clients may get a higher loss than the served one. Both arguments may be nil.
func notesOnServedLoss(served *tidemill.ServedLoss, v *judge.VersionStatus) (notes []string) {
	if served != nil && !served.AtDelay {
		notes = append(notes, "too few rows are old enough to measure the model at the label delay of "+served.Delay+"; clients may get a higher loss than is shown")
	}
	if v == nil {
		return notes
	}
	for _, c := range v.Evidence {
		if c.Name == history.CheckAgeing {
			notes = append(notes, c.Detail+". The served loss holds only soon after the table. Train again as labels arrive, and give --delay to measure that")
		}
	}
	return notes
}

// earlierVersionServesNote says that a version serves instead of the last one. rows is the number of rows that the job has trained.
func earlierVersionServesNote(serves, last *judge.VersionStatus, rows int64) string {
	return fmt.Sprintf("version %d serves, which was trained on %s of the %s rows. The last version, %d, was %s: %s",
		serves.Number, display.Count(serves.Examples), display.Count(rows), last.Number, last.Decision, last.Reason)
}

// classNames returns the label's values in the order of the predictions, or nil if the job does not list them.
func classNames(l tidemill.LabelSpec) []string {
	if len(l.Positive) > 0 && len(l.Negative) > 0 {
		return []string{l.Negative[0], l.Positive[0]}
	}
	return l.Classes
}

// ModelLoss returns the loss of a job's versions, whether they serve or not.
func ModelLoss(s *tidemill.ServedLoss) float64 {
	if s.Of == tidemill.OfConstant {
		return s.VersionsLoss
	}
	return s.Loss
}

// leakWarning names the columns that may leak the label, and the command that trains without them. It returns "" if there
// are none.
func (l *learnRun) leakWarning(c *tidemill.Choice) string {
	if c == nil {
		return ""
	}
	var names []string
	most := 0.0
	for _, u := range c.Columns {
		if u.Tells > 0 {
			names, most = append(names, u.Name), max(most, u.Tells)
		}
	}
	if len(names) == 0 {
		return ""
	}
	var ignore strings.Builder
	w := csv.NewWriter(&ignore)
	_ = w.Write(append(slices.Clone(l.Job.Ignore), names...))
	w.Flush()
	verb := "explains"
	if len(names) > 1 {
		verb = "explain"
	}
	return fmt.Sprintf("Possible leak: %s alone %s up to %.0f %% of the label.\nIf that information is not available at prediction time, train without it:\n  tidemill learn %s --label %s --ignore %s%s\n",
		strings.Join(names, ", "), verb, 100*most, l.quotedFileNames(), display.ShellQuoteIfNeeded(l.Job.Label), display.ShellQuoteIfNeeded(strings.TrimSuffix(ignore.String(), "\n")), l.flagsOfTheTask())
}

// flagsOfTheTask returns the flags of this run that decide which rows the job gets and how far ahead it predicts, each after a space.
func (l *learnRun) flagsOfTheTask() string {
	var b strings.Builder
	add := func(flag string, values ...string) {
		for _, value := range values {
			if value != "" {
				fmt.Fprintf(&b, " --%s %s", flag, display.ShellQuoteIfNeeded(value))
			}
		}
	}
	j := &l.Job
	if j.Delay.Given {
		add("delay", j.Delay.String())
	}
	if j.Sum {
		b.WriteString(" --sum")
	}
	switch j.Missing {
	case tidemill.MissingIsZero:
		b.WriteString(" --fill-zeros")
	case spec.MissingIsUnknown:
		b.WriteString(" --fill-zeros=false")
	}
	add("by", j.By...)
	add("step", j.Step)
	add("zone", j.Zone)
	add("join", l.Join...)
	return b.String()
}

// quotedFileNames returns the names of the input files as shell words.
func (l *learnRun) quotedFileNames() string {
	var words []string
	for _, f := range l.Table.Files {
		words = append(words, display.ShellQuoteIfNeeded(f))
	}
	return strings.Join(words, " ")
}

// baselineVerdict returns a sentence that compares the model with the baseline. It uses the loss of the job's versions
// (r.Served), or the progressive loss if no version was scored.
func (l *learnRun) baselineVerdict(r Result) string {
	const worth = 0.005 // a relative difference in loss below this counts as no difference
	p, u := r.Status.Progress, r.Status.ProgressiveUnit()
	loss, baseline := p.Loss, p.BaselineLoss
	if s := r.Served; s.HasLosses() {
		loss, baseline = ModelLoss(s), s.Baseline
		u = s.Unit()
	}
	switch gain := 1 - loss/baseline; {
	case !(p.PriorLoss > 0 && baseline > 0):
		return "The baseline makes no error, because all rows have one label."
	case r.Served != nil && r.Served.Withheld != "":
		return "It is not known whether the model is better than the baseline: " + r.Served.Withheld + "."
	case r.OwnBaseline != "" && gain < worth:
		named := "a " + u.Name()
		if u.Regression {
			named = "an " + u.Name()
		}
		return fmt.Sprintf("The model is no better than the %s, which has %s of %s against %s.", r.OwnBaseline, named, display.Short(u.LossForDisplay(baseline)), display.Short(u.LossForDisplay(loss)))
	case gain >= worth && (r.Served == nil || !r.Served.AtDelay) && gate.Lag(l.Job.Delay.Delay) > 0:
		return "It is not known whether the model is better than the baseline at the label delay."
	case gain >= worth:
		return fmt.Sprintf("The model is better than the baseline: its %s is %s smaller.", u.Name(), display.Percent(u.Gain(gain)))
	case p.Loss < 0.8*p.BaselineLoss: // the progressive loss is good, so the columns do predict the next row's label
		return "The model is no better than the baseline on later rows, although it predicts the next row well: the data change over time. A job that keeps training may do better."
	case gain > -worth:
		return fmt.Sprintf("The model is no better than the baseline: the columns do not predict %q, or there are too few rows.", l.Job.Label)
	default:
		return fmt.Sprintf("The model is worse than the baseline: its %s is %s higher. The columns do not predict %q, or there are too few rows.", u.Name(), display.Percent(-u.Gain(gain)), l.Job.Label)
	}
}

// jobFileName returns the path for the job file, next to the data file or folder. It never returns the name of a file that learn did
// not write.
func jobFileName(data, model string) string {
	dir := filepath.Dir(filepath.Clean(data))
	if input.IsBucket(data) {
		dir = "."
	}
	for i := 1; ; i++ {
		name := filepath.Join(dir, model+".job.yaml")
		if i > 1 {
			name = filepath.Join(dir, fmt.Sprintf("%s.job-%d.yaml", model, i))
		}
		was, err := input.ReadFileWithLimit(name, "a job file", upload.MaxJobBytes)
		if _, serr := os.Stat(name); serr != nil || err == nil && strings.HasPrefix(string(was), jobFileHead) {
			return name
		}
	}
}

const jobFileHead = "# Written by tidemill learn; it is written anew each time. To keep changes, save it under another name.\n"
