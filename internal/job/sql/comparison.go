package sql

import (
	"slices"
	"strings"
	"time"

	"github.com/tidemill/tidemill/internal/input/expr"
)

// This file parses the conditions that relate an event to the rows of another topic, in ON and in the WHERE of a subquery.

// An operand is a column in such a condition, with the interval that is added to it.
type operand struct {
	at     int
	theirs bool // whether the column belongs to the other topic, and not to the event
	column string
	offset time.Duration
	months int // months that are added besides offset
}

// A bound limits the time of the other topic's rows, relative to the event's time.
type bound struct {
	at     int
	column string // the other topic's column
	offset time.Duration
	months int // months that are added to the column
	strict bool
}

// A relation collects the conditions between an event and the rows of one other topic.
type relation struct {
	alias string // the name that qualifies the other topic's columns
	form  string // an example, for error messages
	// bare is true if a column without a qualifier is the event's.
	bare bool

	keys, by     []string
	keyAt        []int
	time, rowAt  string // the time columns of the other topic and of the event
	lower, upper *bound
	mayBeNull    identifier // the column in a condition such as OR c.valid_to IS NULL; its text is "" if there is none
}

// parseCondition parses one comparison of keys or of times, and adds it to the relation.
func (r *parser) parseCondition(to *relation) {
	remedy := "compare only keys and the time with the row, and write other conditions on " + to.alias + " alone: " + to.form
	if to.bare {
		remedy = "compare only keys and the time in ON, and write other conditions in WHERE or CASE: " + to.form
	}
	if r.Is("(") || r.Is("NOT") || r.atFunctionCall(to) {
		r.Fail(r.Peek().At, remedy, "this condition is not a comparison of two columns")
	}
	first := r.parseOperand(to)
	if r.Accept("BETWEEN") {
		from := r.parseOperand(to)
		r.Expect("AND", "write "+to.form)
		r.addBound(to, first, ">=", from)
		r.addBound(to, first, "<=", r.parseOperand(to))
		return
	}
	op := r.Peek()
	if op.Kind != expr.Symbol || !slices.Contains([]string{"=", "<", "<=", ">", ">="}, op.Text) {
		r.Fail(op.At, remedy, "%s is not expected here", op)
	}
	r.Next()
	if next := r.Peek(); next.Kind != expr.Word && next.Kind != expr.Name || r.Is("TRUE") || r.Is("FALSE") || r.atFunctionCall(to) {
		if !first.theirs {
			r.Fail(first.at, "put it in the WHERE of the statement", "this condition reads only the row")
		}
		r.Fail(next.At, remedy, "%s is not a column", next)
	}
	second := r.parseOperand(to)
	if op.Text != "=" {
		r.addBound(to, first, op.Text, second)
		return
	}
	r.checkBothSides(to, first, second)
	if first.offset != 0 || second.offset != 0 || first.months+second.months != 0 {
		r.Fail(first.at, "compare times with >= or BETWEEN", "a key cannot have an interval")
	}
	to.keyAt = append(to.keyAt, first.at)
	if !first.theirs {
		first, second = second, first
	}
	to.keys, to.by = append(to.keys, first.column), append(to.by, second.column)
}

// atFunctionCall reports whether the next tokens call a function that a condition cannot have.
func (r *parser) atFunctionCall(to *relation) bool {
	return isKeywordOrSymbol(r.PeekAt(1), "(") && !(to.bare && r.Is("COALESCE"))
}

func (r *parser) checkBothSides(to *relation, a, b operand) {
	if a.theirs != b.theirs {
		return
	}
	remedy := "compare a column of " + to.alias + " with one of the row: " + to.form
	for _, o := range []operand{a, b} {
		if qualifier, _, ok := strings.Cut(o.column, "."); ok && !o.theirs {
			r.Fail(o.at, remedy, "%s is not the topic that is joined here", qualifier)
		}
	}
	r.Fail(b.at, remedy, "both columns belong to the same topic")
}

// addBound adds a comparison of times to the relation.
func (r *parser) addBound(to *relation, left operand, op string, right operand) {
	r.checkBothSides(to, left, right)
	b := &bound{at: left.at, strict: len(op) == 1}
	isLower := op[0] == '>'
	if !left.theirs {
		left, right, isLower = right, left, !isLower
	}
	b.column, b.offset, b.months = left.column, right.offset-left.offset, left.months
	if right.months != 0 || (left.months != 0 && !isLower) {
		r.Fail(b.at, "write INTERVAL '30' DAY; months can be added only to the end of a row", "a month has no fixed length")
	}
	sameColumn := to.bare || strings.EqualFold(to.time, left.column) // in ON, another column may hold the end of a row
	if to.time != "" && (!sameColumn || !strings.EqualFold(to.rowAt, right.column)) {
		r.Fail(b.at, "bound one time of "+to.alias+" by one time of the row: "+to.form, "the conditions compare different times")
	}
	to.time, to.rowAt = left.column, right.column
	slot := &to.upper
	if isLower {
		slot = &to.lower
	}
	if *slot != nil {
		r.Fail(b.at, "keep one of them", "%s has two time bounds on one side", to.alias)
	}
	*slot = b
}

// inclusive returns the offset of the outermost millisecond that a bound admits. sign is 1 for a lower bound, and -1 for an upper one.
func (b *bound) inclusive(sign int) time.Duration {
	if b.strict {
		return b.offset + time.Duration(sign)*time.Millisecond
	}
	return b.offset
}

// parseOperand parses a column, and an interval that is added or subtracted.
func (r *parser) parseOperand(to *relation) operand {
	var o operand
	if to.bare && r.Accept("COALESCE", "(") {
		o = r.parseEndWithDefault(to)
	} else {
		o = r.parseQualifiedColumn(to)
	}
	earlier := r.Accept("-")
	if !earlier && !r.Accept("+") {
		return o
	}
	if !r.Is("INTERVAL") {
		r.Fail(r.Peek().At, "write INTERVAL '7' DAY", "%s is not an interval", r.Peek())
	}
	if to.bare && !earlier {
		if o.months = r.acceptMonths(); o.months > 0 {
			return o
		}
	}
	o.offset = r.interval()
	if earlier {
		o.offset = -o.offset
	}
	return o
}

// parseQualifiedColumn parses a column of the other topic, of the events, or of a joined table.
func (r *parser) parseQualifiedColumn(to *relation) operand {
	t := r.Peek()
	var parts []string
	for more := true; more; more = r.Accept(".") {
		part := r.Next()
		if part.Kind != expr.Word && part.Kind != expr.Name || len(parts) == 0 && part.Kind == expr.Word && isClauseKeyword(part.Text) {
			r.Fail(part.At, "write "+to.form, "a column is missing before %s", part)
		}
		parts = append(parts, part.Text)
	}
	if len(r.Tables) == 0 {
		r.Fail(t.At, "add FROM TOPIC after the list of columns", "the statement does not name the topic of its rows")
	}
	o := operand{at: t.At, column: strings.Join(parts[1:], ".")}
	switch {
	case len(parts) == 1 && !to.bare:
		r.Fail(t.At, "write "+to.alias+"."+t.Text+" or "+r.Tables[0]+"."+t.Text, "column %s must be qualified by its topic", t.Text)
	case len(parts) == 1:
		o.column = t.Text
	case strings.EqualFold(t.Text, to.alias):
		o.theirs = true
	case !r.namesEvents(t.Text):
		o.column = strings.Join(parts, ".")
		if !to.bare {
			r.qualifiers = append(r.qualifiers, qualifier{identifier{t.Text, t.At}, to.alias})
		}
	}
	return o
}

// namesEvents reports whether a qualifier is the name or the alias of the statement's own topic.
func (r *parser) namesEvents(name string) bool {
	return slices.ContainsFunc(r.Tables, func(n string) bool { return strings.EqualFold(n, name) })
}

// A qualifier is a name before a dot in a subquery, which must be the alias of a joined table.
type qualifier struct {
	identifier
	subquery string // the alias of the subquery's own topic
}

// checkQualifiers refuses a subquery that names a table which the FROM clause lacks.
func (r *parser) checkQualifiers(s *statement) {
	for _, q := range r.qualifiers {
		if !slices.ContainsFunc(s.joins, func(j Join) bool { return strings.EqualFold(j.Name, q.text) }) {
			r.Fail(q.at, "there are "+q.subquery+" and "+r.Tables[0], "there is no topic %s here", q.text)
		}
	}
}
