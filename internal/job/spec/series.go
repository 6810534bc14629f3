package spec

import (
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/goccy/go-yaml/ast"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/text/timetext"
)

var (
	typeSeries = reflect.TypeFor[tidemill.SeriesSpec]()
	typeSpan   = reflect.TypeFor[tidemill.Span]()

	monthsPattern = regexp.MustCompile(`^([1-9][0-9]{0,2})\s*(month|year)s?$`)
)

// seriesOff is the value of the key series that turns the search for series off.
const seriesOff = "off"

// MissingIsUnknown is a value of series.missing. It means the same as none, but keeps a submit from asking.
const MissingIsUnknown = "unknown"

// longestSpan is the limit of a step, a period and the delay of a job with series. A row looks back several of them.
const longestSpan = 3660 * 24 * time.Hour

// ParseTimeSpan reads a duration, or a number of months or years.
func ParseTimeSpan(text string) (tidemill.Span, bool) {
	if m := monthsPattern.FindStringSubmatch(text); m != nil {
		months, err := strconv.Atoi(m[1])
		if m[2] == "year" {
			months *= 12
		}
		return tidemill.Span{Months: months}, err == nil && months < 1000
	}
	t, err := timetext.ParseDuration(text)
	return tidemill.Span{Time: t}, err == nil && t > 0
}

func (d *decoder) decodeTimeSpan(path string, n ast.Node, v reflect.Value) {
	s, _ := scalarOf(n)
	span, ok := ParseTimeSpan(s.text)
	if !ok {
		d.failWrongType(path, n, "a length of time", "write a duration such as 1h or 7d, or months, such as 1 month")
		return
	}
	v.Set(reflect.ValueOf(span))
}

// series decodes a mapping, or the word off. YAML 1.1 writes that word as false.
func (d *decoder) series(path string, n ast.Node, v reflect.Value) {
	s, scalar := scalarOf(n)
	switch {
	case !scalar:
		d.mapping(path, n, v, nil)
	case s.text == seriesOff || s.text == "false":
		v.Set(reflect.ValueOf(tidemill.SeriesSpec{Off: true}))
	default:
		d.failWrongType(path, n, "a mapping or off", "write {by: [store], step: 1d}")
	}
}

// StatesSeries reports whether the section series says that there are series. missing: unknown alone does not.
func StatesSeries(s *tidemill.SeriesSpec) bool {
	return s.Step != tidemill.Span{} || s.By != nil || s.Periods != nil || s.Anchor != "" || s.Missing == tidemill.MissingIsZero || s.Sum
}

// SeriesImplyRegression reports whether the label's type needs no inference, because s has series and names no classes.
func SeriesImplyRegression(s *tidemill.Spec) bool {
	l := &s.Label
	return StatesSeries(&s.Series) && l.Column != "" && len(l.Positive)+len(l.Negative)+len(l.Classes) == 0 && l.AtLeast == nil
}

// checkSeriesSection checks the key series. Its step is required only if withTopic is set, because a submit may still infer it.
func (c *checker) checkSeriesSection(withTopic bool) {
	const path = "series"
	s, step := c.s, c.s.Series.Step
	hasStep := step != tidemill.Span{}
	c.checkMissingSteps()
	switch {
	case !StatesSeries(&s.Series):
		return
	case s.Label.Delay.Time <= 0 || s.Label.Delay.Time > longestSpan:
		c.addProblem(path, "state in label.delay how far ahead to forecast, such as 7d", "series needs a label.delay that is a duration of at most ten years")
	case !hasStep:
		if withTopic {
			c.addProblem(path, "add the time between two rows of a series, such as step: 1d", "series has no step")
		}
		return
	case s.Label.Type != tidemill.Regression || s.Architecture.Kind != tidemill.Auto:
		if s.Features != nil {
			c.addProblem(path, "write label.type: regression and architecture.kind: auto, or leave series out", "series needs a regression by architecture auto")
		}
	case series.SpanMillis(step) < time.Second.Milliseconds() || series.SpanMillis(step) > longestSpan.Milliseconds() || step.Time%time.Millisecond != 0:
		c.addProblem(path+".step", "write 1s or more, and at most ten years", "a step of %s is out of range", step)
	}

	if _, valid := series.ParseAnchor(s.Series.Anchor); s.Series.Anchor != "" && !valid {
		c.addProblem(path+".anchor", "write the time of one step without an offset, such as 2024-01-01 or 2024-01-01T06:00", "%q is not a local time", s.Series.Anchor)
	}
	for i, period := range s.Series.Periods {
		at := fmt.Sprintf("%s.periods[%d]", path, i)
		_, whole := series.StepsPerPeriod(period, step)
		switch {
		case !whole || series.SpanMillis(period) > longestSpan.Milliseconds():
			c.addProblem(at, "write two or more whole steps, and at most ten years", "a period of %s does not fit a step of %s", period, step)
		case slices.Contains(s.Series.Periods[:i], period):
			c.addProblem(at, "name it once", "the period %s is given twice", period)
		}
	}
}

// checkMissingSteps checks the keys series.missing and series.sum.
func (c *checker) checkMissingSteps() {
	const path = "series.missing"
	s := c.s
	_, periods := series.PeriodColumnOf(s)
	computed := slices.IndexFunc(s.Columns, func(m tidemill.MemorySpec) bool {
		return m.Name == s.Label.Column || m.Name == s.Time.Column && periods == nil || slices.Contains(s.Series.By, m.Name)
	})
	switch {
	case s.Series.Missing == MissingIsUnknown && s.Series.Sum:
		c.addProblem(path, "leave it out", "with series.sum, a step without a row is 0")
	case s.Series.Missing == "" || s.Series.Missing == MissingIsUnknown:
	case s.Series.Sum && (s.Weight != "" || slices.Contains(expr.ReferencedColumns(s.Where), s.Label.Column)):
		c.addProblem("series.sum", "filter and weight the rows in a pipe before the job", "a weight, or a condition on the label, could mean a row or a sum")
	case s.Series.Missing != tidemill.MissingIsZero:
		c.addProblem(path, "write zero, or unknown if the label of a step without a row is unknown", "unknown value %q", s.Series.Missing)
	case s.Label.Type != tidemill.Regression:
		c.addProblem(path, "write label.type: regression", "series.missing needs a regression")
	case computed >= 0:
		c.addProblem(path, "compute it in a pipe before the job", "series.missing needs the label, the time and the key in the topic, and the job computes %q", s.Columns[computed].Name)
	case s.Dedup.Column != "" || s.Updates.ID != nil:
		c.addProblem(path, "leave out dedup and updates; a later row for a step replaces the earlier label", "a row of 0 has no id of its own")
	}
}

// seriesDefaults fills in the defaults of the key series.
func seriesDefaults(s *tidemill.Spec) {
	if s.Series.Sum && s.Series.Missing == "" {
		s.Series.Missing = tidemill.MissingIsZero
	}
	if s.Series.Periods == nil {
		s.Series.Periods = series.DefaultPeriods(s.Series.Step)
	}
}
