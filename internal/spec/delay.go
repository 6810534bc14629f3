package spec

import (
	"fmt"

	"github.com/goccy/go-yaml/ast"

	"github.com/tidemill/tidemill"
)

const delayForms = "write 0, a duration such as 7d, a number of rows such as 50 rows, or forever"

// ParseDelay reads a value of label.delay.
func ParseDelay(text string) (tidemill.Delay, error) {
	if text == "forever" {
		return tidemill.Delay{Forever: true}, nil
	}
	if m := rowsPattern.FindStringSubmatch(text); m != nil {
		if rows, ok := whole(m[1]); ok {
			return tidemill.Delay{Rows: rows}, nil
		}
	} else if t, err := Duration(text); err == nil && t >= 0 {
		return tidemill.Delay{Time: t}, nil
	}
	return tidemill.Delay{}, &tidemill.InputError{What: fmt.Sprintf("%q is not a label delay", text), Remedy: delayForms}
}

func (d *decoder) delay(path string, n ast.Node, v *tidemill.Delay) {
	s, _ := scalarOf(n)
	delay, err := ParseDelay(s.text)
	if err != nil {
		d.wrong(path, n, "a delay", delayForms)
		return
	}
	*v = delay
}
