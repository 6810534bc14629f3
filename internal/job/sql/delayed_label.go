package sql

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/join"
)

// DelayedLabel describes a delayed label, which arrives in another topic after the row that it belongs to.
type DelayedLabel struct {
	Topic           string // name of the topic with the labels
	Key, Time       string // key and time columns of the label topic
	RowKey, RowTime string // key and time columns of the row's topic
	Within          time.Duration
	Query           join.Query // the condition that a label row must meet, and the value to take from that row
	at              int        // byte offset of the topic's name in the statement
}

// laterForm is an example of a delayed label, for error messages.
const laterForm = "EXISTS (SELECT 1 FROM chargebacks c WHERE c.payment = payments.id AND c.ts BETWEEN payments.ts AND payments.ts + INTERVAL '7' DAY) AS label"

// qualifiedColumn is a qualified column in a comparison between the label and the row.
type qualifiedColumn struct {
	at     int
	label  bool // whether the column belongs to the label topic rather than the row's topic
	column string
}

// valueForm is an example of a delayed label with a value, for error messages.
const valueForm = "COALESCE((SELECT SUM(c.amount) FROM chargebacks c WHERE c.payment = payments.id AND c.ts BETWEEN payments.ts AND payments.ts + INTERVAL '7' DAY), 0) AS label"

// laterFunctions maps the aggregate functions that a label subquery may use to their join functions.
var laterFunctions = map[string]join.Function{"COUNT": join.Count, "SUM": join.Sum, "AVG": join.Mean, "MIN": join.Min, "MAX": join.Max}

// atDelayedLabelSubquery reports whether the next tokens begin a subquery that takes a delayed label from another topic.
func (r *parser) atDelayedLabelSubquery() bool {
	return r.Is("EXISTS", "(") || (r.Is("(", "SELECT") || r.Is("COALESCE", "(", "(", "SELECT")) && r.nextParensHaveWhere()
}

// nextParensHaveWhere reports whether the next parentheses contain a WHERE. Subqueries without one are rejected by the expression
// parser.
func (r *parser) nextParensHaveWhere() bool {
	for i, open := 0, 0; ; i++ {
		switch t := r.PeekAt(i); {
		case isKeywordOrSymbol(t, "WHERE"):
			return true
		case isKeywordOrSymbol(t, "("):
			open++
		case t.Kind == expr.End, isKeywordOrSymbol(t, ")") && open == 1:
			return false
		case isKeywordOrSymbol(t, ")"):
			open--
		}
	}
}

// isKeywordOrSymbol reports whether t is a keyword or symbol.
func isKeywordOrSymbol(t expr.Token, text string) bool {
	return (t.Kind == expr.Word || t.Kind == expr.Symbol) && strings.EqualFold(t.Text, text)
}

// parseDelayedLabel parses the subquery of a delayed label: EXISTS (…), (SELECT value …) or COALESCE((SELECT value …), number).
func (r *parser) parseDelayedLabel() *DelayedLabel {
	if !r.Accept("COALESCE", "(") {
		return r.subquery()
	}
	l := r.subquery()
	r.Expect(",", "write "+valueForm)
	sign := ""
	if r.Accept("-") {
		sign = "-"
	}
	t := r.Next()
	v, err := strconv.ParseFloat(sign+strings.ReplaceAll(t.Text, "_", ""), 64)
	if t.Kind != expr.Number || err != nil {
		r.Fail(t.At, "write a number, such as 0", "%s cannot be the label of a row without labels", t)
	}
	r.Expect(")", "write "+valueForm)
	l.Query.Default, l.Query.HasDefault = v, true
	return l
}

// parseLabelSelectList parses the SELECT list of a subquery that returns the value of a delayed label.
func (r *parser) parseLabelSelectList() (q join.Query) {
	tables := r.Tables
	defer func() { r.Tables = tables }()
	own := r.lookAheadTableNames()
	r.Tables = own[max(0, len(own)-1):] // an alias hides the topic's name
	q.Function = join.First
	f, aggregate := laterFunctions[strings.ToUpper(r.Peek().Text)]
	if aggregate = aggregate && isKeywordOrSymbol(r.PeekAt(1), "("); aggregate {
		q.Function = f
		r.Next()
		r.Next()
	}
	if r.Is("DISTINCT") {
		r.Fail(r.Peek().At, "leave it out", "there is no DISTINCT in a label")
	}
	if q.Function != join.Count || !r.Accept("*") {
		if t, found := r.findOtherTopicColumn(r.Tables); found {
			r.Fail(t.At, "write "+valueForm, "the value can read only columns of the label")
		}
		q.Value = r.Expr().String()
	}
	if aggregate {
		r.Expect(")", "write "+valueForm)
	}
	return q
}

// findOtherTopicColumn searches the next condition or value for a column of another topic. The argument own lists the names that
// do not count as another topic.
func (r *parser) findOtherTopicColumn(own []string) (t expr.Token, found bool) {
	for i, open, between := 0, 0, false; ; i++ {
		switch t = r.PeekAt(i); {
		case t.Kind == expr.End:
			return t, false
		case isKeywordOrSymbol(t, "."): // the name after a dot is neither a topic nor a keyword
			i++
		case isKeywordOrSymbol(r.PeekAt(i+1), "."):
			if !slices.ContainsFunc(own, func(n string) bool { return strings.EqualFold(n, t.Text) }) {
				return t, true
			}
		case isKeywordOrSymbol(t, "("), isKeywordOrSymbol(t, "CASE"):
			open++
		case open > 0 && (isKeywordOrSymbol(t, ")") || isKeywordOrSymbol(t, "END")):
			open--
		case open > 0:
		case isKeywordOrSymbol(t, "BETWEEN"), between && isKeywordOrSymbol(t, "AND"):
			between = !between
		case isKeywordOrSymbol(t, "AND"), isKeywordOrSymbol(t, "OR"), isKeywordOrSymbol(t, ")"), isKeywordOrSymbol(t, "FROM"), isKeywordOrSymbol(t, "ORDER"):
			return t, false
		}
	}
}

// parseLabelTopicCondition parses a condition on the columns of the label topic.
func (r *parser) parseLabelTopicCondition(own string) string {
	tables := r.Tables
	defer func() { r.Tables = tables }()
	r.Tables = []string{own}
	n := r.ParseUntilAndOr()
	if n.Op == expr.OpOr {
		return "(" + n.String() + ")"
	}
	return n.String()
}

// parseLabelOrderBy parses the clause ORDER BY c.ts [ASC | DESC] LIMIT 1, which selects one label if a row has several.
func (r *parser) parseLabelOrderBy(l *DelayedLabel, own string) {
	form := "write ORDER BY " + own + "." + expr.QuoteIdentifier(l.Time) + " LIMIT 1, with DESC for the latest label"
	if by := r.parseQualifiedColumn(own); !by.label || !strings.EqualFold(by.column, l.Time) {
		r.Fail(by.at, form, "labels can be ordered only by their time")
	}
	if !r.Accept("ASC") && r.Accept("DESC") {
		l.Query.Function = join.Last
	}
	if !r.Accept("LIMIT") || r.Next().Text != "1" {
		r.Fail(r.Peek().At, form, "LIMIT 1 is missing")
	}
}

// subquery reads EXISTS (…) or (SELECT value …).
func (r *parser) subquery() *DelayedLabel {
	exists := r.Peek()
	valued := !r.Accept("EXISTS")
	r.Expect("(", "write "+laterForm)
	r.Expect("SELECT", "write "+laterForm)
	var q join.Query
	if valued {
		q = r.parseLabelSelectList()
	} else if !r.Accept("*") {
		if t := r.Next(); t.Kind != expr.Number {
			r.Fail(t.At, "write SELECT 1; for a value of the label, leave out the word EXISTS", "EXISTS does not return a value")
		}
	}
	r.Expect("FROM", "write "+laterForm)
	n := r.parseName("the topic", "write "+laterForm)
	l := &DelayedLabel{Topic: n.text, Query: q, at: n.at}
	own := n.text // an alias, if present, replaces the topic's name
	if r.Accept("AS") || r.Peek().Kind == expr.Word && !r.Is("WHERE") && !canFollowTopicName(r.Peek()) {
		own = r.parseName("the topic", "write "+laterForm).text
	}
	if t := r.Peek(); t.Kind == expr.Word && joins[strings.ToUpper(t.Text)] || r.Is(",") {
		r.Fail(t.At, "name one topic", "only one topic can be read here")
	}
	r.Expect("WHERE", "write "+laterForm)
	var conditions []string
	for more := true; more; more = r.Accept("AND") {
		if _, found := r.findOtherTopicColumn([]string{own}); found {
			r.parseLabelJoinCondition(l, own)
		} else {
			conditions = append(conditions, r.parseLabelTopicCondition(own))
		}
	}
	l.Query.Where = strings.Join(conditions, " AND ")
	if r.Is("OR") {
		r.Fail(r.Peek().At, "write AND, or put the OR of conditions on the label in brackets", "OR cannot be used here, because a label is matched by key and time")
	}
	if q.Function == join.First && l.Time != "" && r.Accept("ORDER", "BY") {
		r.parseLabelOrderBy(l, own)
	}
	r.Expect(")", "write "+laterForm)
	switch {
	case l.Key == "":
		r.Fail(exists.At, "add c.payment = payments.id", "the label has no key that links it to the row")
	case l.Time == "":
		row := r.Tables[len(r.Tables)-1]
		r.Fail(exists.At, "bound it: AND "+own+".ts BETWEEN "+row+".ts AND "+row+".ts + INTERVAL '7' DAY", "the label has no time bound")
	}
	return l
}

// parseLabelJoinCondition parses a condition that joins the label topic to the row's topic by comparing their keys or their times.
func (r *parser) parseLabelJoinCondition(l *DelayedLabel, own string) {
	const remedy = "compare only the key and the time with the row, and write other conditions on the label alone: " + laterForm
	if r.Is("(") || r.Is("NOT") || isKeywordOrSymbol(r.PeekAt(1), "(") {
		r.Fail(r.Peek().At, remedy, "this condition reads the row")
	}
	first := r.parseQualifiedColumn(own)
	switch {
	case r.Accept("="):
		if !first.label && !isKeywordOrSymbol(r.PeekAt(1), ".") && r.Peek().Kind != expr.Word {
			r.Fail(first.at, "put it in the WHERE of the statement", "this condition reads only the row")
		}
		second := r.parseQualifiedColumn(own)
		if first.label == second.label {
			r.Fail(second.at, "compare a column of the label with one of the row: c.payment = payments.id", "both columns belong to the same topic")
		}
		if l.Key != "" {
			r.Fail(first.at, "combine both into one column", "a label can have only one key")
		}
		if !first.label {
			first, second = second, first
		}
		l.Key, l.RowKey = first.column, second.column
	case r.Accept("BETWEEN"):
		r.parseLabelTimeBetween(l, first, own)
	default:
		r.Fail(r.Peek().At, remedy, "%s is not expected here", r.Peek())
	}
}

// parseLabelTimeBetween parses a BETWEEN condition on the label's time, whose first column has been read already. An example is c.ts
// BETWEEN payments.ts AND payments.ts + INTERVAL '7' DAY.
func (r *parser) parseLabelTimeBetween(l *DelayedLabel, first qualifiedColumn, own string) {
	const form = "write c.ts BETWEEN payments.ts AND payments.ts + INTERVAL '7' DAY"
	from := r.parseQualifiedColumn(own)
	r.Expect("AND", form)
	to := r.parseQualifiedColumn(own)
	switch {
	case !first.label || from.label || to.label || from.column != to.column:
		r.Fail(first.at, form, "a label must come within a time after its row")
	case l.Time != "":
		r.Fail(first.at, "keep one of them", "the label has two time bounds")
	case !r.Is("+"):
		r.Fail(r.Peek().At, "add + INTERVAL '7' DAY", "the time range has no interval")
	}
	r.Next()
	if !r.Is("INTERVAL") {
		r.Fail(r.Peek().At, form, "%s is not an interval", r.Peek())
	}
	l.Time, l.RowTime, l.Within = first.column, from.column, r.interval()
}

// parseQualifiedColumn parses a column that is qualified by its topic.
func (r *parser) parseQualifiedColumn(own string) qualifiedColumn {
	t := r.Next()
	if t.Kind != expr.Word && t.Kind != expr.Name || isClauseKeyword(t.Text) {
		r.Fail(t.At, "write "+laterForm, "a column is missing before %s", t)
	}
	if len(r.Tables) == 0 {
		r.Fail(t.At, "add FROM TOPIC after the list of columns", "the statement does not name the topic of its rows")
	}
	if !r.Accept(".") {
		r.Fail(t.At, "write "+own+"."+t.Text+" or "+r.Tables[0]+"."+t.Text, "column %s must be qualified by its topic", t.Text)
	}
	c := r.Next()
	if c.Kind != expr.Word && c.Kind != expr.Name {
		r.Fail(c.At, "write "+laterForm, "a column is missing before %s", c)
	}
	switch {
	case strings.EqualFold(t.Text, own):
		return qualifiedColumn{t.At, true, c.Text}
	case slices.ContainsFunc(r.Tables, func(n string) bool { return strings.EqualFold(n, t.Text) }):
		return qualifiedColumn{t.At, false, c.Text}
	}
	r.Fail(t.At, "there are "+own+" and "+r.Tables[0], "there is no topic %s here", t.Text)
	return qualifiedColumn{}
}
