package tidemill

import (
	"strconv"
	"strings"
	"time"
)

// SeriesSpec describes a topic that holds regular series: one row for each key and step of time. A job with series
// forecasts the label up to LabelSpec.Delay after the newest label.
type SeriesSpec struct {
	// columns that identify a [series](docs/guide/forecast.md#series); `series: off` turns the search for series off. Default:
	// inferred
	By []string `json:"by,omitempty" yaml:"by"`
	// time from one row of a series to the next, such as `1h` or `1 month`. Default: inferred
	Step Span `json:"step,omitzero" yaml:"step"`
	// local time of any one step, such as `2024-01-01`. Each row then belongs to the nearest step, and otherwise to the step that contains
	// it. Default: inferred
	Anchor string `json:"anchor,omitempty" yaml:"anchor"`
	// lengths of up to three seasons, such as `[7d, 364d]`. Default: by the step
	//
	// If the slice is nil, they follow from Step.
	Periods []Span `json:"periods,omitzero" yaml:"periods"`
	// the label of [a step without a row](docs/guide/forecast.md#days-without-a-sale): `zero` or `unknown`. Default: [inferred, or
	// required](docs/guide/forecast.md#missing-rows)
	Missing string `json:"missing,omitempty" yaml:"missing"`
	// `true` [sums the rows](docs/guide/forecast.md#till-lines) of each series and step, and implies `series.missing: zero`. Default:
	// `false`
	//
	// A row then belongs to the step that contains it, and Anchor is the beginning of a step.
	Sum bool `json:"sum,omitempty" yaml:"sum"`
	// Off is set by "series: off", which keeps submit from looking for series.
	Off bool `json:"off,omitempty" yaml:"-"`
}

// MissingIsZero is a value of SeriesSpec.Missing.
const MissingIsZero = "zero"

// On reports whether the job has series.
func (s *SeriesSpec) On() bool { return s.Step != Span{} }

// Span is a length of local time: a duration, or a number of calendar months. At most one field is set.
type Span struct {
	Time   time.Duration `json:"time,omitempty"`
	Months int           `json:"months,omitempty"`
}

// String returns the span in the syntax of a job file, such as 30m, 7d or 3 months.
func (s Span) String() string {
	switch {
	case s.Months == 1:
		return "1 month"
	case s.Months != 0:
		return strconv.Itoa(s.Months) + " months"
	}
	text := Delay{Time: s.Time}.String()
	if strings.HasSuffix(text, "m0s") {
		text = strings.TrimSuffix(text, "0s")
	}
	if strings.HasSuffix(text, "h0m") {
		text = strings.TrimSuffix(text, "0m")
	}
	return text
}
