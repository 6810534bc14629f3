package jobfile

import (
	"bytes"
	"regexp"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/spec"
)

// Minimal describes a job by its topic and label. The trainer infers all other settings.
type Minimal struct {
	Topic  string
	Label  string
	Model  string
	Task   string
	Ignore []string
	From   string // value of stream.from; empty for the default
	Delay  Delay
}

// Delay is the value of a flag that sets label.delay.
type Delay struct {
	tidemill.Delay
	Given bool
}

// Set implements pflag.Value.
func (f *Delay) Set(text string) (err error) {
	f.Delay, err = spec.ParseDelay(text)
	f.Given = true
	return err
}

// Type implements pflag.Value.
func (*Delay) Type() string { return "delay" }

// Given reports whether any field that has a flag is set.
func (j *Minimal) Given() bool {
	return j.Topic != "" || j.Label != "" || j.Model != "" || j.Task != "" || len(j.Ignore) > 0 || j.Delay.Given
}

// YAML returns the job as a job file. The file omits the key "rules", so that the trainer picks the newest edition that
// all nodes support.
func (j *Minimal) YAML() []byte {
	write := spec.Write
	if j.Delay.Given && j.Delay.IsZero() {
		write = spec.WriteZeroDelay
	}
	text := write(&tidemill.Spec{
		Model: j.Model, Stream: tidemill.StreamSpec{Topic: j.Topic, From: j.From}, Ignore: j.Ignore,
		Label: tidemill.LabelSpec{Column: j.Label, Type: j.Task, Delay: j.Delay.Delay},
	})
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
