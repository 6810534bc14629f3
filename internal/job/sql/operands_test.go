package sql

import (
	"slices"
	"strings"
	"testing"

	"github.com/tidemill/tidemill/internal/job/spec"
)

const (
	cardWindow = " FROM payments p WINDOW w AS (PARTITION BY card ORDER BY ts RANGE BETWEEN INTERVAL '30' DAY PRECEDING AND CURRENT ROW)"
	meanLogin  = "(SELECT AVG(l.x) FROM logins l WHERE l.card = p.card AND l.ts BETWEEN p.ts - INTERVAL '1' DAY AND p.ts)"
)

// An operand is a column of the job and no feature, and the job can be written as a statement again.
func TestOperands(t *testing.T) {
	for item, want := range map[string]string{
		"amount / AVG(amount) OVER w":                                                      "amount / v_window_1",
		"(amount - MIN(amount) OVER w) / MAX(amount) OVER w":                               "(amount - v_window_1) / v_window_2",
		"amount - LAG(amount) OVER w":                                                      "amount - v_window_1",
		"LN(1 + EXTRACT(EPOCH FROM ts - LAG(ts) OVER w) / 60)":                             "LN(1 + v_window_1 / 60)",
		"CASE WHEN COUNT(*) OVER w > 3 THEN SUM(amount * 2) OVER w END":                    "CASE WHEN v_window_1 > 3 THEN v_window_2 END",
		meanLogin + " / COUNT(*) OVER w":                                                   "v_subquery_1 / v_window_1",
		"COALESCE(" + meanLogin + ", amount) + COUNT(*) OVER w":                            "COALESCE(v_subquery_1, amount) + v_window_1",
		"COUNT(*) OVER w * COALESCE(" + meanLogin + ", -1)":                                "v_window_1 * v_subquery_1",
		"COUNT(*) OVER w > 1 AND EXISTS " + strings.Replace(meanLogin, "AVG(l.x)", "1", 1): "v_window_1 > 1 AND v_subquery_1",
	} {
		translated, err := Translate([]byte("CREATE MODEL m AS SELECT "+item+" AS v, fraud AS label"+cardWindow), "job.sql")
		if err != nil {
			t.Fatalf("%s: %v", item, err)
		}
		doc, err := spec.Parse(translated.YAML, "job.sql")
		if err != nil {
			t.Fatalf("%s: %v", item, err)
		}
		s := doc.Spec
		if got := s.Columns[len(s.Columns)-1].Expr; got != want || len(s.Features) != 1 || s.Features[0].Column != "v" {
			t.Errorf("%s: the expression is %s, want %s; the features are %v", item, got, want, s.Features)
		}
		if rows := translated.Rows(); rows != nil {
			if pipe, err := rows.Pipe(); err != nil || len(pipe.Joins) != 1 || pipe.Joins[0].Name != "v_subquery_1" {
				t.Errorf("%s: the pipe is %s: %v", item, rows.SQL, err)
			}
		}
		if _, err := Write(s); err != nil {
			t.Errorf("%s: %v", item, err)
		}
	}
}

func TestPipeDoesNotSelectOperands(t *testing.T) {
	p, err := TranslatePipe([]byte("INSERT INTO o SELECT "+meanLogin+" / COUNT(*) OVER w AS v, (COUNT(*) OVER w) AS n"+cardWindow), "p.sql")
	if err != nil {
		t.Fatal(err)
	}
	if len(p.Items) != 2 || !slices.Equal(p.Operands, []string{"v_subquery_1", "v_window_1"}) {
		t.Errorf("the items are %v, and the operands %v", p.Items, p.Operands)
	}
}
