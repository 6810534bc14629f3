package spec

import (
	"fmt"
	"time"

	"github.com/goccy/go-yaml/ast"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/text/timetext"
)

const delayForms = "write 0, a duration such as 7d or 3 months, a number of rows such as 50 rows, or forever"

// ParseLabelDelay reads a value of label.delay.
func ParseLabelDelay(text string) (tidemill.Delay, error) {
	if text == "forever" {
		return tidemill.Delay{Forever: true}, nil
	}
	if span, ok := ParseTimeSpan(text); ok && span.Months > 0 { // a label is that many months old, however short they are
		return tidemill.Delay{Time: series.MinDurationOfMonths(span.Months)}, nil
	}
	if m := rowsPattern.FindStringSubmatch(text); m != nil {
		if rows, ok := parseInteger(m[1]); ok {
			return tidemill.Delay{Rows: rows}, nil
		}
	} else if t, err := timetext.ParseDuration(text); err == nil && t >= 0 {
		return tidemill.Delay{Time: t}, nil
	}
	return tidemill.Delay{}, &tidemill.InputError{What: fmt.Sprintf("%q is not a label delay", text), Remedy: delayForms}
}

func (d *decoder) decodeLabelDelay(path string, n ast.Node, v *tidemill.Delay) {
	s, _ := scalarOf(n)
	delay, err := ParseLabelDelay(s.text)
	if err != nil {
		d.failWrongType(path, n, "a delay", delayForms)
		return
	}
	*v = delay
}

// checkLabelDelay checks label.delay. The time column is required only if withTopic is set, because a submit may still supply it
// from a label join or from the data.
func (c *checker) checkLabelDelay(withTopic bool) {
	const path = "label.delay"
	switch d := c.s.Label.Delay; {
	case d.IsZero():
	case d.Time < 0 || d.Rows < 0 || d.Time != 0 && d.Rows != 0 || d.Forever && (d.Time != 0 || d.Rows != 0):
		c.addProblem(path, delayForms, "label.delay is negative, or has more than one value")
	case d.Time > 0 && d.Time < time.Millisecond:
		c.addProblem(path, "write 1ms or more, or 0", "label.delay is %s, and event times are in milliseconds", d)
	case d.Time > 0 && c.s.Time.Column == "" && withTopic:
		c.addProblem(path, "name the column in time.column, write its values as 2024-01-31, 2024-01 or 2024-Q1, or state the delay in rows, such as 50 rows", "a label.delay of %s needs a column with the rows' event time", d)
	}
}
