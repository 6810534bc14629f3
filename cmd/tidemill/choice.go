package main

import (
	"bytes"
	"fmt"
	"io"
	"regexp"
	"strings"

	"github.com/spf13/pflag"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/spec"
)

// mostShown is how many columns are listed one by one.
const mostShown = 40

// showChoice says what the columns of a job without features were taken for; nothing for another one.
func showChoice(w io.Writer, c *tidemill.Choice) {
	if c == nil {
		return
	}
	fmt.Fprintf(w, "\nColumns, inferred from %s rows\n", count(int64(c.Rows)))
	var rows [][]string
	shown, rest := c.Columns, map[string]int{}
	if len(shown) > mostShown {
		for _, u := range shown[mostShown:] {
			rest[u.As]++
		}
		shown = shown[:mostShown]
	}
	for _, u := range shown {
		rows = append(rows, []string{"  " + clip(u.Name, 40), u.As, u.Why})
	}
	table(w, "  COLUMN USED-AS WHY", rows)
	if len(rest) > 0 {
		var parts []string
		for _, as := range []string{
			tidemill.AsNumber, tidemill.AsBoth, tidemill.AsCategory, tidemill.AsWords, tidemill.AsNamed, tidemill.AsVector, tidemill.AsTime, tidemill.AsDate,
			tidemill.AsCount, tidemill.AsEarlier, tidemill.AsLabel, tidemill.AsWeight, tidemill.AsLeftOut,
		} {
			if rest[as] > 0 {
				parts = append(parts, fmt.Sprintf("%s: %d", as, rest[as]))
			}
		}
		fmt.Fprintf(w, "  … and %d more (%s)\n", len(c.Columns)-mostShown, strings.Join(parts, ", "))
	}
	for _, n := range c.Notes {
		fmt.Fprintf(w, "  note: %s\n", n)
	}
}

// wanted is a job that is described by its label alone, as flags.
type wanted struct {
	topic  string
	label  string
	model  string
	task   string
	ignore []string
	from   string // where in the topic to begin; "": where the job's start says
	delay  labelDelayFlag
}

// labelDelayFlag is the value of a flag that sets label.delay.
type labelDelayFlag struct {
	tidemill.Delay
	given bool
}

// Set implements pflag.Value.
func (f *labelDelayFlag) Set(text string) (err error) {
	f.Delay, err = spec.ParseDelay(text)
	f.given = true
	return err
}

// Type implements pflag.Value.
func (*labelDelayFlag) Type() string { return "delay" }

func (j *wanted) flags(f *pflag.FlagSet) {
	f.StringVar(&j.label, "label", "", "column to predict; all other settings are inferred from the data")
	f.StringVar(&j.model, "model", "", "name of the model")
	f.StringVar(&j.task, "task", "", "type of task: binary, regression or multiclass (default: inferred from the label's values)")
	f.StringSliceVar(&j.ignore, "ignore", nil, "columns to leave out, such as one that leaks the label")
	f.Var(&j.delay, "delay", "how late labels arrive (label.delay): 0, a duration such as 7d, a number of rows such as '50 rows', or forever")
}

// given reports whether any of the flags was used.
func (j *wanted) given() bool {
	return j.topic != "" || j.label != "" || j.model != "" || j.task != "" || len(j.ignore) > 0 || j.delay.given
}

// yaml writes the job. It names no rules: the trainer picks the newest edition that all nodes know.
func (j *wanted) yaml() []byte {
	write := spec.Write
	if j.delay.given && j.delay.IsZero() {
		write = spec.WriteZeroDelay
	}
	text := write(&tidemill.Spec{
		Model: j.model, Stream: tidemill.StreamSpec{Topic: j.topic, From: j.from}, Ignore: j.ignore,
		Label: tidemill.LabelSpec{Column: j.label, Type: j.task, Delay: j.delay.Delay},
	})
	return bytes.Replace(text, []byte("\nrules: 0\n"), []byte("\n"), 1)
}

var notInNames = regexp.MustCompile(`[^A-Za-z0-9_.-]+`)

// nameOf makes a name for a model and a topic of text such as a file's name.
func nameOf(s string) string {
	s = strings.Trim(notInNames.ReplaceAllString(s, "-"), "-._")
	if s == "" {
		return "model"
	}
	return s[:min(len(s), 80)]
}
