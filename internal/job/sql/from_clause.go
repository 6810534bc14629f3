package sql

import (
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
)

// joins holds the keywords that begin a join.
var joins = map[string]bool{"JOIN": true, "LEFT": true, "RIGHT": true, "INNER": true, "OUTER": true, "FULL": true, "CROSS": true, "NATURAL": true, "SEMI": true, "ANTI": true, "ASOF": true, "LATERAL": true}

// from parses the FROM clause.
func (r *parser) from(s *statement) {
	const form = "write FROM payments"
	t := r.Peek()
	if !r.Is("FROM") {
		if t.Kind == expr.End {
			r.Fail(t.At, form, "the statement names no topic")
		}
		r.Fail(t.At, "write a comma between columns, and FROM after the last", "%s is not expected here", t)
	}
	r.Next()
	if r.Is("(") {
		r.Fail(r.Peek().At, "name the topic, and filter by WHERE", "FROM cannot contain a query")
	}
	s.topic = r.parseName("the topic", form)
	if r.Is("(") {
		remedy := "name a topic; files are put into one by tidemill produce"
		switch up := strings.ToUpper(s.topic.text); up {
		case "TABLE", "TUMBLE", "HOP", "SESSION", "CUMULATE":
			remedy = "name the topic, and write COUNT(*) OVER a window"
		case "ML.PREDICT", "ML_PREDICT", "AI_PREDICT":
			remedy = "write INSERT INTO scored SELECT *, PREDICT(fraud) AS risk FROM payments"
		}
		r.Fail(s.topic.at, remedy, "there is no function %s", s.topic.text)
	}
	if r.Accept("AS") || r.Peek().Kind == expr.Word && len(r.Tables) > 1 && r.Peek().Text == r.Tables[1] {
		r.parseName("the topic", form)
	}
	for t = r.Peek(); t.Kind == expr.Word && joins[strings.ToUpper(t.Text)]; t = r.Peek() {
		r.parseJoin(s)
	}
	for _, it := range s.items {
		if it.earlier != nil {
			r.refuseOwnTopic(s, it.earlier)
		}
	}
	switch up := strings.ToUpper(t.Text); {
	case r.Is(","):
		r.Fail(t.At, "join the other one: "+joinForm, "only one topic can be listed here")
	case r.Is("FOR"):
		r.Fail(t.At, "leave it out; WITH (stream.from = '2026-01-31T00:00:00Z') begins at a time", "there is no %s", up)
	}
}

// unsupportedClauses maps the query clauses that a job cannot have to their remedies.
var unsupportedClauses = map[string]string{
	"GROUP": "each row is an example: write COUNT(*) OVER a window", "HAVING": "write WHERE", "ORDER": "leave it out: rows are learned from in the order of the topic",
	"LIMIT": "leave it out; tidemill submit --until-end ends with the rows that are there", "OFFSET": "write WITH (stream.from = 'latest'), or a time", "FETCH": "leave it out",
	"UNION": "produce all rows into one topic", "INTERSECT": "filter by WHERE", "EXCEPT": "filter by WHERE", "QUALIFY": "filter by WHERE", "SAMPLE": "leave it out", "USING": "leave it out",
	"DISTRIBUTE": "leave it out; INSERT INTO by_card WITH (key = 'card') SELECT * FROM payments repartitions the rows", "CLUSTER": "leave it out; INSERT INTO by_card WITH (key = 'card') SELECT * FROM payments repartitions the rows",
	"SORT": "leave it out: rows are learned from in the order of the topic", "MATCH_RECOGNIZE": "write COUNT(*) OVER a window", "TABLESAMPLE": "leave it out", "OPTION": "write WITH (…) before AS",
	"EMIT": "leave it out: each row gives its values at once", "SETTINGS": "write WITH (…) before AS", "FORMAT": "leave it out", "PREWHERE": "write WHERE",
}

// rejectUnknownClause reports a syntax error if the next token begins an unsupported, misplaced or misspelled clause.
func (r *parser) rejectUnknownClause() {
	t := r.Peek()
	if t.Kind != expr.Word {
		return
	}
	up := strings.ToUpper(t.Text)
	if remedy := unsupportedClauses[up]; remedy != "" {
		r.Fail(t.At, remedy, "there is no %s here", up)
	}
	if up == "WHERE" {
		r.Fail(t.At, "write it before WINDOW and QUALIFY, and only once", "WHERE is in the wrong place")
	}
	if near := tidemill.Nearest(up, []string{"WHERE", "WINDOW"}); near != "" && up != near {
		r.Fail(t.At, "did you mean "+near+"?", "%s is not expected here", t)
	}
}
