package spec

import (
	"fmt"

	"github.com/tidemill/tidemill/internal/expr"
)

// rewriteScoreColumns rewrites each column that uses the score key as the equivalent expression: score: model.txt becomes
// SCORE('model.txt').
func rewriteScoreColumns(d *Document) []problem {
	c := checker{s: d.Spec}
	for i := range d.Spec.Columns {
		m := &d.Spec.Columns[i]
		at := fmt.Sprintf("columns[%d]", i)
		switch {
		case m.Score == "" && (m.Class != "" || len(m.Inputs) > 0):
			c.add(at, "add score: model.txt", "class and inputs have no meaning without score")
		case m.Score != "" && m.Expr != "":
			c.add(at+".score", "move one of them to another column", "a column cannot have both score and expr")
		case m.Score != "":
			m.Expr = expr.ScoreExpression(m.Score, m.Class, m.Inputs)
		}
		m.Score, m.Class, m.Inputs = "", "", nil
	}
	return c.problems
}
