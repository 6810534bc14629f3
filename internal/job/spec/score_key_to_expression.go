package spec

import (
	"fmt"

	"github.com/tidemill/tidemill/internal/input/expr"
)

// scoreKeysToExpressions rewrites each column that uses the score key as the equivalent expression: score: model.txt becomes
// SCORE('model.txt').
func scoreKeysToExpressions(d *Document) []problem {
	c := checker{s: d.Spec}
	for i := range d.Spec.Columns {
		m := &d.Spec.Columns[i]
		at := fmt.Sprintf("columns[%d]", i)
		switch {
		case m.Score == "" && (m.Class != "" || len(m.Inputs) > 0):
			c.addProblem(at, "add score: model.txt", "class and inputs have no meaning without score")
		case m.Score != "" && m.Expr != "":
			c.addProblem(at+".score", "move one of them to another column", "a column cannot have both score and expr")
		case m.Score != "":
			m.Expr = expr.FormatScoreCall(m.Score, m.Class, m.Inputs)
		}
		m.Score, m.Class, m.Inputs = "", "", nil
	}
	return c.problems
}
