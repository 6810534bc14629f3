package sql

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
)

// parseExpression parses an expression and records its byte range.
func (r *parser) parseExpression() exprWithByteRange {
	from := r.Peek().At
	n := r.Expr()
	r.RejectDialectOperator()
	return exprWithByteRange{n, from, r.Peek().At}
}

// parseSelectItem reads an element of the SELECT list.
func (r *parser) parseSelectItem(s *statement) {
	t := r.Peek()
	var it selectItem
	var operands []*expr.Node
	switch {
	case r.Is("*") && s.into:
		r.Next()
		it.all = true
	case isKeywordOrSymbol(r.PeekAt(1), ".") && isKeywordOrSymbol(r.PeekAt(2), "*") && s.into:
		it.all, it.table = true, r.Next().Text
		r.Accept(".", "*")
	case r.Is("*"), isKeywordOrSymbol(r.PeekAt(1), ".") && isKeywordOrSymbol(r.PeekAt(2), "*"):
		r.Fail(t.At, "name the columns that the model is to learn from", "there is no SELECT *")
	case r.Is("PREDICT", "(") && s.into:
		it.model, it.quantile, it.output = r.parsePredictCall()
	case r.Is("PREDICT", "("):
		r.Fail(t.At, "leave it out; a topic is scored by INSERT INTO scored SELECT *, PREDICT(fraud) AS risk FROM payments", "a model does not learn from predictions")
	default:
		it, operands = r.parseItemWithOperands(s)
		if r.Is("OVER") {
			r.Fail(r.Peek().At, "use COUNT, SUM or AVG", "%s is not computed over a window", strings.TrimSpace(r.text[t.At:it.to]))
		}
	}
	if it.late == nil && it.earlier == nil { // the text of a subquery is copied, without the brackets around it
		it.at = t.At
	}
	if it.all {
		if r.Is("AS") || r.Is("EXCLUDE") || r.Is("REPLACE") {
			r.Fail(r.Peek().At, "name the columns; a computed column replaces the topic's column of the same name", "there is no * %s", strings.ToUpper(r.Peek().Text))
		}
		if slices.ContainsFunc(s.items, func(o selectItem) bool {
			return o.all && (o.table == "" || it.table == "" || strings.EqualFold(o.table, it.table))
		}) {
			r.Fail(t.At, "keep one of them", "* is listed twice")
		}
		s.items = append(s.items, it)
		return
	}
	it.name = r.aliasClause(&it, t)
	r.nameOperands(s, it.name, operands)
	r.declareItem(s, &it)
	s.items = append(s.items, it)
}

// declareItem records the name of an item, which must be new.
func (r *parser) declareItem(s *statement, it *selectItem) {
	if s.names[it.name.text] != nil {
		r.Fail(it.name.at, "give one of them another name", "column %s is already defined", expr.QuoteIdentifier(it.name.text))
	}
	if it.earlier != nil { // the other parts of the statement see a column of the joined events
		it.earlier.Name = it.name.text
		it.node, it.from = &expr.Node{Op: expr.OpColumn, Name: it.name.text}, it.at
	}
	s.names[it.name.text] = it
}

// parsePredictCall parses a call such as PREDICT(fraud), PREDICT(sales, 0.9) or PREDICT(clicks, 'bought'). It returns the
// model's name, the level of the quantile or 0, and the name of the output or "".
func (r *parser) parsePredictCall() (model identifier, level float64, output string) {
	r.Next()
	r.Next()
	if r.Is("MODEL") && r.PeekAt(1).Text != ")" { // other dialects write PREDICT(MODEL fraud, …)
		r.Fail(r.Peek().At, "write PREDICT(fraud)", "PREDICT takes only the name of a model")
	}
	model = r.parseName("the model", "write PREDICT(fraud) AS risk")
	if r.Is(",") && r.PeekAt(1).Kind == expr.Text && r.PeekAt(1).Text != "" {
		r.Next()
		output = r.Next().Text
	} else if r.Is(",") && r.PeekAt(1).Kind == expr.Number {
		r.Next()
		t := r.Next()
		level, _ = strconv.ParseFloat(t.Text, 64)
		if !(level > 0 && level < 1) {
			r.Fail(t.At, "write a share, such as PREDICT(sales, 0.9)", "the quantile %s does not lie between 0 and 1", t.Text)
		}
	}
	if r.Is(",") {
		r.Fail(r.Peek().At, "leave the rest out: the model takes its columns from the row", "PREDICT takes only the name of a model, and a quantile or the name of an output")
	}
	r.Expect(")", "write PREDICT(fraud) AS risk")
	return model, level, output
}

// aliasClause parses the AS clause that names an item of the SELECT list. A plain column needs no AS and keeps its own name.
func (r *parser) aliasClause(it *selectItem, first expr.Token) identifier {
	if r.Accept("AS") {
		return r.parseName("the column", "write LN(1 + amount) AS amount")
	}
	t := r.Peek()
	if (t.Kind == expr.Word || t.Kind == expr.Name) && !isClauseKeyword(t.Text) {
		r.Fail(t.At, "write AS "+expr.QuoteIdentifier(t.Text), "AS is missing before the name %s", t)
	}
	if it.node == nil || it.node.Op != expr.OpColumn {
		r.Fail(first.At, "add AS and a name", "the column %s has no name", shortenForMessage(r.text[first.At:t.At]))
	}
	return identifier{it.node.Name, first.At}
}

// shortenForMessage collapses white space and shortens a text for a message.
func shortenForMessage(s string) string {
	s = strings.Join(strings.Fields(s), " ")
	if runes := []rune(s); len(runes) > 40 {
		return string(runes[:40]) + "…"
	}
	return s
}

// aggregate parses a windowed aggregate, such as COUNT(*) OVER h.
func (r *parser) aggregate(s *statement) selectItem {
	fn := r.Next()
	it := selectItem{fn: strings.ToUpper(fn.Text)}
	it.estimate = it.fn == "APPROX_COUNT_DISTINCT"
	r.Next()
	if it.fn == "COUNT" && r.Accept("DISTINCT") {
		it.fn = "APPROX_COUNT_DISTINCT"
	}
	switch {
	case r.Is("DISTINCT"):
		r.Fail(r.Peek().At, "leave it out", "there is no %s(DISTINCT …)", it.fn)
	case r.Is("*") && it.fn != "COUNT":
		r.Fail(r.Peek().At, "name a column, or write COUNT(*)", "%s needs a column, not *", it.fn)
	case r.Is(")"):
		example := it.fn + "(amount)"
		if it.fn == "COUNT" {
			example = "COUNT(*)"
		}
		r.Fail(r.Peek().At, "write "+example, "%s has no argument", it.fn)
	case r.Is("*"):
		it.of = identifier{"*", r.Next().At}
	default:
		p := r.parseExpression()
		if p.node.Op == expr.OpColumn {
			it.of = identifier{p.node.Name, p.from}
		} else {
			it.of, it.arg = identifier{strings.TrimSpace(r.text[p.from:p.to]), p.from}, p
		}
	}
	if valued := measures[it.fn] == tidemill.MeasureFirst || measures[it.fn] == tidemill.MeasureLast || it.fn == "LAG"; valued {
		if r.Is(",") && it.fn == "LAG" && r.PeekAt(1).Text == "1" {
			r.Next()
			r.Next()
		} else if r.Is(",") {
			r.Fail(r.Peek().At, "write LAG(amount) for the previous row's value; for the value one week earlier, give its window the frame "+seasonalFrame, "%s takes one value", it.fn)
		}
		it.ignoreNulls = r.Accept("IGNORE", "NULLS")
		r.Accept("RESPECT", "NULLS")
	}
	if measures[it.fn] == tidemill.MeasureRecent {
		r.historyArguments(&it)
	}
	r.Expect(")", "write COUNT(*) OVER h, or SUM(amount) OVER h")
	if r.Is("FILTER") {
		r.Fail(r.Peek().At, "write "+it.fn+"(CASE WHEN amount > 1 THEN amount END), or filter the whole job by WHERE", "there is no FILTER")
	}
	if r.Is("IGNORE") || r.Is("RESPECT") {
		r.Fail(r.Peek().At, "leave it out: aggregates skip nulls", "there is no %s NULLS", strings.ToUpper(r.Peek().Text))
	}
	r.parseOverClause(s, fn, &it)
	return it
}

// historyForm is the advice in the error for a malformed MAX_BY call, which lists a key's last n values.
const historyForm = "write MAX_BY(item, ts, 20) OVER h for the last 20 items"

// historyArguments parses the second and third arguments of MAX_BY(value, time, n), which lists a key's last n values.
func (r *parser) historyArguments(it *selectItem) {
	r.Expect(",", historyForm)
	p := r.parseExpression()
	if p.node.Op != expr.OpColumn {
		r.Fail(p.from, historyForm, "a history is ordered by the column with the event's time")
	}
	if !r.Accept(",") {
		r.Fail(r.Peek().At, historyForm+", or LAG(item) OVER h for one", "%s needs the number of values", it.fn)
	}
	n := r.Next()
	if n.Kind != expr.Number || strings.Trim(n.Text, "0123456789") != "" {
		r.Fail(n.At, historyForm, "%s is not a valid number of values", n)
	}
	it.newest, it.n = identifier{p.node.Name, p.from}, identifier{cmp.Or(strings.TrimLeft(n.Text, "0"), "0"), n.At}
	if r.Is(")") && strings.EqualFold(r.PeekAt(1).Text, "FILTER") {
		r.Fail(r.PeekAt(1).At, "write MAX_BY(CASE WHEN clicked = 1 THEN item END, ts, 20)", "there is no FILTER")
	}
}

// since is the internal function name for the time since a key's previous row, written EXTRACT(EPOCH FROM ts - LAG(ts)
// OVER h).
const since = "SINCE"

// sinceForm is the advice in the errors about the time since the previous row.
const sinceForm = "write EXTRACT(EPOCH FROM ts - LAG(ts) OVER h) for the seconds since the row before"

// subtractsLag reports whether a column, a minus sign and a call of LAG come i tokens ahead. The difference may be in brackets.
func (r *parser) subtractsLag(i int) bool {
	for isKeywordOrSymbol(r.PeekAt(i), "(") {
		i++
	}
	for isKeywordOrSymbol(r.PeekAt(i+1), ".") {
		i += 2
	}
	return isKeywordOrSymbol(r.PeekAt(i+1), "-") && isKeywordOrSymbol(r.PeekAt(i+2), "LAG") && isKeywordOrSymbol(r.PeekAt(i+3), "(")
}

func (r *parser) parseTimeSincePreviousRow(s *statement) selectItem {
	fn := r.Peek()
	r.Accept("EXTRACT", "(", "EPOCH", "FROM")
	open := 1
	for r.Accept("(") {
		open++
	}
	clock := r.ColumnName()
	r.Accept("-", "LAG", "(")
	at := r.Peek().At
	if before := r.ColumnName(); !strings.EqualFold(before, clock) {
		r.Fail(at, sinceForm, "%s is subtracted from %s", expr.QuoteIdentifier(before), expr.QuoteIdentifier(clock))
	}
	if r.Is(",") && r.PeekAt(1).Text == "1" {
		r.Next()
		r.Next()
	}
	r.Expect(")", sinceForm)
	it := selectItem{fn: since, of: identifier{"*", fn.At}, newest: identifier{clock, at}}
	r.parseOverClause(s, fn, &it)
	for range open {
		r.Expect(")", sinceForm)
	}
	return it
}
