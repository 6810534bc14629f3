package jobfile

import (
	"bytes"
	"cmp"
	"regexp"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/spec"
)

// MinimalJob describes a job by its topic and label. The trainer infers all other settings.
type MinimalJob struct {
	Topic  string
	Label  string
	Model  string
	Task   string
	Ignore []string
	From   string // value of stream.from; empty for the default
	Delay  DelayFlag

	// Anomalies takes the place of Label. By and Alerts are the values of the keys below anomalies.
	Anomalies bool
	By        []string
	Alerts    string
}

// DelayFlag is the value of a flag that sets label.delay.
type DelayFlag struct {
	tidemill.Delay
	Given bool
}

// Set implements pflag.Value.
func (f *DelayFlag) Set(text string) (err error) {
	f.Delay, err = spec.ParseLabelDelay(text)
	f.Given = true
	return err
}

// Type implements pflag.Value.
func (*DelayFlag) Type() string { return "delay" }

// AnyFlagSet reports whether any field that has a flag is set.
func (j *MinimalJob) AnyFlagSet() bool {
	return j.Topic != "" || j.Label != "" || j.Model != "" || j.Task != "" || len(j.Ignore) > 0 || j.Delay.Given || j.Anomalies || len(j.By) > 0 || j.Alerts != ""
}

// Check returns an error unless the job has either a label or anomalies, and only the settings that go with that.
func (j *MinimalJob) Check() (err error) {
	switch {
	case j.Label == "" && !j.Anomalies:
		return tidemill.Invalid("--label is missing", "name the column to predict with --label COLUMN, or find unusual rows without a label with --anomalies")
	case !j.Anomalies && (len(j.By) > 0 || j.Alerts != ""):
		return tidemill.Invalid("--by and --alerts need --anomalies", "leave them out, or write --anomalies in place of --label")
	case !j.Anomalies:
	case j.Label != "":
		return tidemill.Invalid("--label and --anomalies exclude each other", "to keep a label out of the scores, write --ignore "+j.Label+"; tidemill evaluate --label measures with it")
	case j.Task != "" || j.Delay.Given:
		return tidemill.Invalid("--task and --delay describe a label, and --anomalies has none", "leave them out")
	case j.Alerts != "":
		_, err = spec.ParseAlertBudget(j.Alerts)
	}
	return err
}

// AlertBudget returns the budget of alerts of a job that has passed Check.
func (j *MinimalJob) AlertBudget() tidemill.AlertBudget {
	budget, _ := spec.ParseAlertBudget(j.Alerts)
	return cmp.Or(budget, tidemill.DefaultAlerts)
}

// YAML returns the job as a job file. The file omits the key "rules", so that the trainer picks the newest edition that
// all nodes support.
func (j *MinimalJob) YAML() []byte {
	write := spec.Write
	if j.Delay.Given && j.Delay.IsZero() {
		write = spec.WriteWithZeroLabelDelay
	}
	s := &tidemill.Spec{
		Model: j.Model, Stream: tidemill.StreamSpec{Topic: j.Topic, From: j.From}, Ignore: j.Ignore,
		Label: tidemill.LabelSpec{Column: j.Label, Type: j.Task, Delay: j.Delay.Delay},
	}
	if j.Anomalies {
		s.Anomalies = &tidemill.AnomalySpec{By: j.By, Alerts: j.AlertBudget()}
	}
	text := write(s)
	return bytes.Replace(text, []byte("\nrules: 0\n"), []byte("\n"), 1)
}

var notInNames = regexp.MustCompile(`[^A-Za-z0-9_.-]+`)

// Name converts any text, such as a file's name, to a valid model and topic name.
func Name(s string) string {
	s = strings.Trim(notInNames.ReplaceAllString(s, "-"), "-._")
	if s == "" {
		return "model"
	}
	return s[:min(len(s), 80)]
}
