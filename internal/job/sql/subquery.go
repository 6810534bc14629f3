package sql

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/join"
)

// DelayedLabel describes a delayed label, which arrives in another topic after the row that it belongs to.
type DelayedLabel struct {
	Topic           string // name of the topic with the labels
	Key, Time       string // key and time columns of the label topic
	RowKey, RowTime string // key and time columns of the row's topic
	Within          time.Duration
	After           time.Duration // how long after the row the interval begins
	Open            bool          // whether the interval excludes its end
	Query           join.Query    // the condition that a label row must meet, and the value to take from that row
	at              int           // byte offset of the topic's name in the statement
}

// laterForm is an example of a delayed label, for error messages.
const laterForm = "EXISTS (SELECT 1 FROM chargebacks c WHERE c.payment = payments.id AND c.ts BETWEEN payments.ts AND payments.ts + INTERVAL '7' DAY) AS label"

// valueForm is an example of a delayed label with a value, for error messages.
const valueForm = "COALESCE((SELECT SUM(c.amount) FROM chargebacks c WHERE c.payment = payments.id AND c.ts BETWEEN payments.ts AND payments.ts + INTERVAL '7' DAY), 0) AS label"

// laterFunctions maps the aggregate functions that a label subquery may use to their join functions.
var laterFunctions = map[string]join.Function{"COUNT": join.Count, "SUM": join.Sum, "AVG": join.Mean, "MIN": join.Min, "MAX": join.Max}

// A subquery reads the rows of another topic that have an event's key and lie in an interval. An interval after the event makes it a
// delayed label, and one before the event an aggregate. Without an interval, it aggregates all rows of the key.
type subquery struct {
	relation
	at      int // byte offset of the subquery
	topic   identifier
	query   join.Query
	current bool // whether the topic has lookup.CurrentClause
}

// atSubquery reports whether the next tokens begin a subquery.
func (r *parser) atSubquery() bool {
	hasValue := r.Is("(", "SELECT") || r.atSubqueryWithDefault()
	return r.atTimeSinceSubquery() || r.Is("EXISTS", "(") || r.Is("NOT", "EXISTS", "(") || (hasValue && r.nextParensHaveWhere())
}

// atSubqueryWithDefault reports whether the next tokens are COALESCE((SELECT …), number). Any other COALESCE is an expression.
func (r *parser) atSubqueryWithDefault() bool {
	if !r.Is("COALESCE", "(", "(", "SELECT") {
		return false
	}
	i := 3
	for open := 1; open > 0 && r.PeekAt(i).Kind != expr.End; i++ {
		if isKeywordOrSymbol(r.PeekAt(i), "(") {
			open++
		} else if isKeywordOrSymbol(r.PeekAt(i), ")") {
			open--
		}
	}
	if isKeywordOrSymbol(r.PeekAt(i+1), "-") {
		i++
	}
	return r.PeekAt(i+1).Kind == expr.Number && isKeywordOrSymbol(r.PeekAt(i+2), ")")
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

// parseSubqueryItem parses an item that is a subquery, and sets it.late or it.earlier.
func (r *parser) parseSubqueryItem(it *selectItem) {
	if r.atTimeSinceSubquery() {
		r.parseTimeSinceSubquery(it)
		return
	}
	q := r.parseSubqueryWithDefault()
	if q.upper == nil {
		if r.Is("AS") && strings.EqualFold(r.PeekAt(1).Text, "label") {
			r.failWithoutTimeBound(q)
		}
		it.earlier = q.aggregate(0, 0)
		return
	}
	from, to := q.lower.inclusive(1), q.upper.inclusive(-1)
	switch {
	case from > to:
		r.Fail(q.lower.at, "write "+laterForm, "the time range is empty")
	case from == 0 && to == 0:
		r.Fail(q.upper.at, "add + INTERVAL '7' DAY for a label, or - INTERVAL '1' HOUR to the start for earlier rows", "the time range has no interval")
	case to <= 0:
		it.earlier = q.aggregate(from, to)
	case from < 0:
		r.Fail(q.lower.at, "begin it at the row's time for a label, or end it there for a column", "the time range lies both before and after the row")
	case len(q.keys) > 1:
		r.Fail(q.keyAt[1], "combine both into one column", "a label can have only one key")
	default:
		it.late = &DelayedLabel{
			Topic: q.topic.text, Key: q.keys[0], Time: q.time, RowKey: q.by[0], RowTime: q.rowAt,
			Within: q.upper.offset, After: from, Open: q.upper.strict, Query: q.query, at: q.topic.at,
		}
	}
}

// Window returns the interval in which labels count. events is the topic of the rows.
func (l *DelayedLabel) Window(events string) join.Window {
	return join.Window{Within: l.Within.Milliseconds(), After: l.After.Milliseconds(), Open: l.Open, Own: l.Topic == events}
}

// parseSubqueryWithDefault parses [NOT] EXISTS (…), (SELECT value …) or COALESCE((SELECT value …), number).
func (r *parser) parseSubqueryWithDefault() *subquery {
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
	if err != nil {
		r.Fail(t.At, "write a number, such as 0", "%s cannot be the value for a row that nothing matches", t)
	}
	r.Expect(")", "write "+valueForm)
	l.query.Default, l.query.HasDefault = v, true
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
		r.Fail(r.Peek().At, "leave it out", "there is no DISTINCT in a subquery")
	}
	if q.Function != join.Count || !r.Accept("*") {
		if t, found := r.findOtherTopicColumn(r.Tables); found {
			r.Fail(t.At, "write "+valueForm, "the value can read only columns of the subquery's topic")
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

// parseSubqueryOrder parses the clause ORDER BY c.ts [ASC | DESC] LIMIT 1, which selects one row if several match.
func (r *parser) parseSubqueryOrder(q *subquery) {
	form := "write ORDER BY " + q.alias + "." + expr.QuoteIdentifier(q.time) + " LIMIT 1, with DESC for the latest label"
	if by := r.parseQualifiedColumn(&q.relation); !by.theirs || !strings.EqualFold(by.column, q.time) {
		r.Fail(by.at, form, "labels can be ordered only by their time")
	}
	if !r.Accept("ASC") && r.Accept("DESC") {
		q.query.Function = join.Last
	}
	if !r.Accept("LIMIT") || r.Next().Text != "1" {
		r.Fail(r.Peek().At, form, "LIMIT 1 is missing")
	}
}

// subquery reads [NOT] EXISTS (…) or (SELECT value …). The result has both bounds or none. It has a key, unless it reads earlier rows.
func (r *parser) subquery() *subquery {
	exists := r.Peek()
	negate := r.Accept("NOT")
	valued := !r.Accept("EXISTS")
	r.Expect("(", "write "+laterForm)
	r.Expect("SELECT", "write "+laterForm)
	q := join.Query{Negate: negate}
	if valued {
		q = r.parseLabelSelectList()
	} else if !r.Accept("*") {
		if t := r.Next(); t.Kind != expr.Number {
			r.Fail(t.At, "write SELECT 1; for a value of the label, leave out the word EXISTS", "EXISTS does not return a value")
		}
	}
	r.Expect("FROM", "write "+laterForm)
	n := r.parseName("the topic", "write "+laterForm)
	var current bool
	r.acceptCurrent(&current)
	own := n.text // an alias, if present, replaces the topic's name
	if r.Accept("AS") || r.Peek().Kind == expr.Word && !r.Is("WHERE") && !canFollowTopicName(r.Peek()) {
		own = r.parseName("the topic", "write "+laterForm).text
	}
	if t := r.Peek(); t.Kind == expr.Word && joins[strings.ToUpper(t.Text)] || r.Is(",") {
		r.Fail(t.At, "name one topic", "only one topic can be read here")
	}
	r.Expect("WHERE", "write "+laterForm)
	l := &subquery{relation: relation{alias: own, form: laterForm}, at: exists.At, topic: n, query: q, current: current}
	var conditions []string
	for more := true; more; more = r.Accept("AND") {
		if _, found := r.findOtherTopicColumn([]string{own}); found {
			r.parseCondition(&l.relation)
		} else {
			conditions = append(conditions, r.parseLabelTopicCondition(own))
		}
	}
	l.query.Where = strings.Join(conditions, " AND ")
	if r.Is("OR") {
		r.Fail(r.Peek().At, "write AND, or put the OR of conditions on the label in brackets", "OR cannot be used here, because a label is matched by key and time")
	}
	if q.Function == join.First && l.time != "" && r.Accept("ORDER", "BY") {
		r.parseSubqueryOrder(l)
	}
	r.Expect(")", "write "+laterForm)
	if len(l.keys) == 0 && (l.upper == nil || l.upper.offset > 0) {
		r.Fail(exists.At, "add c.payment = payments.id", "the subquery has no key that links it to the row")
	}
	allRows := l.time == "" && q.Function != join.First
	if !allRows && (l.lower == nil || l.upper == nil) {
		r.failWithoutTimeBound(l)
	}
	return l
}

func (r *parser) failWithoutTimeBound(q *subquery) {
	row := r.Tables[len(r.Tables)-1]
	r.Fail(q.at, fmt.Sprintf("bound it on both sides: %s.ts BETWEEN %[2]s.ts AND %[2]s.ts + INTERVAL '7' DAY for a label, or BETWEEN %[2]s.ts - INTERVAL '365' DAY AND %[2]s.ts "+
		"for earlier rows; for the columns of a table, write LEFT JOIN", q.alias, row), "the subquery has no time bound")
}

// aggregate returns the look-up of a subquery over the rows whose times, relative to the event, lie in [from, to].
func (q *subquery) aggregate(from, to time.Duration) *Join {
	a := &tidemill.LookupAggregate{Within: to - from, Function: string(q.query.Function), Negate: q.query.Negate, Value: q.query.Value, Where: q.query.Where}
	if q.query.HasDefault {
		a.Default = &q.query.Default
	}
	return &Join{tidemill.Lookup{Topic: q.topic.text, Keys: q.keys, By: q.by, Time: q.time, At: q.rowAt, Back: -to, Current: q.current && q.time == "", Aggregate: a}, q.topic.at}
}

// sinceRowForm is an example of the time since another topic's last row, for error messages.
const sinceRowForm = "EXTRACT(EPOCH FROM p.ts - (SELECT MAX(l.ts) FROM logins l WHERE l.card = p.card AND l.ts BETWEEN p.ts - INTERVAL '30' DAY AND p.ts))"

// atTimeSinceSubquery reports whether the next tokens begin like sinceRowForm.
func (r *parser) atTimeSinceSubquery() bool {
	minus := 5
	if isKeywordOrSymbol(r.PeekAt(minus), ".") {
		minus += 2
	}
	return r.Is("EXTRACT", "(", "EPOCH", "FROM") && isKeywordOrSymbol(r.PeekAt(minus), "-") && isKeywordOrSymbol(r.PeekAt(minus+2), "SELECT")
}

// parseTimeSinceSubquery parses an item like sinceRowForm, and sets it.earlier.
func (r *parser) parseTimeSinceSubquery(it *selectItem) {
	r.Accept("EXTRACT", "(", "EPOCH", "FROM")
	clock := r.parseQualifiedColumn(&relation{form: sinceRowForm, bare: true})
	r.Accept("-")
	r.parseSubqueryItem(it)
	r.Expect(")", "write "+sinceRowForm)
	l := it.earlier
	isLastTime := l != nil && join.Function(l.Aggregate.Function) == join.Max && strings.EqualFold(l.Aggregate.Value, expr.QuoteIdentifier(l.Time))
	if !isLastTime || !strings.EqualFold(clock.column, l.At) {
		r.Fail(clock.at, "write "+sinceRowForm, "only the latest time of earlier rows can be subtracted from the row's time")
		return
	}
	l.Aggregate.Function, l.Aggregate.Value = string(join.Since), ""
}
