package jobfile

import (
	"cmp"
	"regexp"
	"strconv"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// JobFromFlags describes a job by its topic and label. The trainer infers all other settings.
type JobFromFlags struct {
	Topic  string
	Label  string
	Model  string
	Task   string
	Ignore []string
	From   string // value of stream.from; empty for the default
	Delay  LabelDelayFlag
	Time   string // value of time.column
	Zone   string // value of time.zone
	// Missing stands for series.missing, Sum for series.sum, and Step for series.step. If the job gets rows of 0, By is series.by.
	Missing FillZerosFlag
	Sum     bool
	Step    string

	// Anomalies, or the item's column in Recommend, takes the place of Label. By and Alerts are the values of the keys below them.
	Anomalies bool
	Recommend string
	By        []string
	Alerts    string
}

// LabelDelayFlag is the value of a flag that sets label.delay.
type LabelDelayFlag struct {
	tidemill.Delay
	Given bool
}

// Set implements pflag.Value.
func (f *LabelDelayFlag) Set(text string) (err error) {
	f.Delay, err = spec.ParseLabelDelay(text)
	f.Given = true
	return err
}

// Type implements pflag.Value.
func (*LabelDelayFlag) Type() string { return "delay" }

// FillZerosFlag is the value of series.missing as a boolean flag: true is zero, and false is unknown. It is empty without the flag.
type FillZerosFlag string

// Set implements pflag.Value.
func (f *FillZerosFlag) Set(text string) error {
	fills, err := strconv.ParseBool(text)
	*f = spec.MissingIsUnknown
	if fills {
		*f = tidemill.MissingIsZero
	}
	return err
}

// String implements pflag.Value.
func (f *FillZerosFlag) String() string { return strconv.FormatBool(*f == tidemill.MissingIsZero) }

// Type implements pflag.Value.
func (*FillZerosFlag) Type() string { return "bool" }

// IsBoolFlag tells pflag that the flag needs no value.
func (*FillZerosFlag) IsBoolFlag() bool { return true }

// AnyFlagSet reports whether any field that has a flag is set.
func (j *JobFromFlags) AnyFlagSet() bool {
	return j.Topic != "" || j.Label != "" || j.Model != "" || j.Task != "" || len(j.Ignore) > 0 || j.Delay.Given || j.Zone != "" || !j.NeedsLabel() || len(j.By) > 0 || j.Alerts != "" || j.Missing != "" || j.Sum || j.Step != ""
}

// FillsZeros reports whether the job gets rows of 0.
func (j *JobFromFlags) FillsZeros() bool { return j.Missing == tidemill.MissingIsZero || j.Sum }

// Check returns an error if the job has both a label and anomalies, or a setting that goes with the one that it lacks.
// It also refuses an unknown zone.
func (j *JobFromFlags) Check() (err error) {
	if _, err := zone.New(j.Zone); err != nil {
		return err
	}
	_, isStep := spec.ParseTimeSpan(j.Step)
	switch {
	case j.FillsZeros() && j.Delay.Time <= 0:
		return tidemill.Invalid("--fill-zeros and --sum describe the series of a forecast", "state how far ahead to forecast, such as --delay 7d")
	case j.Step != "" && !j.FillsZeros():
		return tidemill.Invalid("--step needs --sum or --fill-zeros", "add one of them, or leave it out")
	case j.Step != "" && !isStep:
		return tidemill.Invalid("--step %q is not a length of time", "write a duration such as 1h or 7d, or months, such as '1 month'", j.Step)
	case j.Time != "" && j.Time == j.Label:
		return tidemill.Invalid("--time and --label both name column %q", "give --time the column with the time of the events", j.Time)
	case j.Recommend != "":
		return j.checkRecommend()
	case j.NeedsLabel() && ((len(j.By) > 0 && !j.FillsZeros()) || j.Alerts != ""):
		return tidemill.Invalid("--by and --alerts need --anomalies", "leave them out, or write --anomalies in place of --label; --by also goes with --recommend, --sum and --fill-zeros")
	case j.NeedsLabel():
	case j.Label != "":
		return tidemill.Invalid("--label and --anomalies exclude each other", "to keep a label out of the scores, write --ignore "+j.Label+"; tidemill evaluate --label measures with it")
	case j.Task != "" || j.Delay.Given:
		return tidemill.Invalid("--task and --delay describe a label, and --anomalies has none", "leave them out")
	case j.Alerts != "":
		_, err = spec.ParseAlertBudget(j.Alerts)
	}
	return err
}

// checkRecommend implements Check for a job that recommends.
func (j *JobFromFlags) checkRecommend() error {
	switch {
	case j.Label != "" || j.Anomalies:
		return tidemill.Invalid("--recommend takes the place of --label and --anomalies", "keep one of them")
	case j.Task != "" || j.Delay.Given || j.Alerts != "":
		return tidemill.Invalid("--task, --delay and --alerts have no meaning with --recommend", "leave them out")
	case len(j.By) == 0:
		return tidemill.Invalid("--recommend needs the column of the user or session", "name it, as in --by user")
	}
	return nil
}

// AlertBudget returns the budget of alerts of a job that has passed Check.
func (j *JobFromFlags) AlertBudget() tidemill.OneIn {
	budget, _ := spec.ParseAlertBudget(j.Alerts)
	return cmp.Or(budget, tidemill.DefaultAlerts)
}

// YAML returns the job as a job file.
func (j *JobFromFlags) YAML() []byte {
	if j.Delay.Given && j.Delay.IsZero() {
		return spec.WriteYAMLWithZeroLabelDelay(j.Spec())
	}
	return spec.Write(j.Spec())
}

// Spec returns the job as the flags state it, without defaults.
func (j *JobFromFlags) Spec() *tidemill.Spec {
	s := &tidemill.Spec{
		Model: j.Model, Stream: tidemill.StreamSpec{Topic: j.Topic, From: j.From}, Ignore: j.Ignore,
		Label: tidemill.LabelSpec{Column: j.Label, Type: j.Task, Delay: j.Delay.Delay}, Time: tidemill.TimeSpec{Column: j.Time, Zone: j.Zone},
	}
	if j.FillsZeros() {
		s.Series = tidemill.SeriesSpec{By: j.By, Missing: tidemill.MissingIsZero, Sum: j.Sum}
		s.Series.Step, _ = spec.ParseTimeSpan(j.Step)
	} else if j.Delay.Time > 0 {
		s.Series.Missing = string(j.Missing)
	}
	if j.Anomalies {
		s.Anomalies = &tidemill.AnomalySpec{By: j.By, Alerts: j.AlertBudget()}
	}
	if j.Recommend != "" {
		s.Recommend = &tidemill.RecommendSpec{Column: j.Recommend, By: j.By}
	}
	return s
}

// NeedsLabel reports whether the job's task has a label.
func (j *JobFromFlags) NeedsLabel() bool { return task.Label.In(j.Spec()) }

// LacksLabel reports whether the job's task has a label, and no flag names it.
func (j *JobFromFlags) LacksLabel() bool { return j.Label == "" && j.NeedsLabel() }

var notInNames = regexp.MustCompile(`[^A-Za-z0-9_.-]+`)

// Name converts any text, such as a file's name, to a valid model and topic name.
func Name(s string) string {
	s = strings.Trim(notInNames.ReplaceAllString(s, "-"), "-._")
	if s == "" {
		return "model"
	}
	return s[:min(len(s), 80)]
}
