package sql

import (
	"slices"
	"strings"
	"time"

	"github.com/tidemill/tidemill/internal/input/expr"
)

// statement is a parsed statement. All positions are byte offsets in its text.
type statement struct {
	into    bool // whether the statement is an INSERT INTO; the field model then names the output topic
	model   identifier
	options []parsedWithOption
	items   []selectItem
	names   map[string]*selectItem // the items by name, as they were declared
	topic   identifier
	joins   []Join // the joined tables
	source  [2]int // start and end offsets of the FROM clause
	where   *exprWithByteRange
	qualify *exprWithByteRange
	windows map[string]*window
}

// identifier is an identifier with its byte offset.
type identifier struct {
	text string
	at   int
}

// parsedWithOption is a job key and its value, from the WITH clause.
type parsedWithOption struct {
	path  []string
	at    int
	value string // the value, formatted as YAML
	from  int    // byte offset of the value
	to    int    // byte offset of the token after the value
}

// exprWithByteRange is an expression with its byte range in the statement.
type exprWithByteRange struct {
	node     *expr.Node
	from, to int
}

// selectItem is an element of the SELECT list.
type selectItem struct {
	name              identifier
	at                int               // byte offset of the item's start
	exprWithByteRange                   // the item's expression; its node is nil for other items, such as aggregates
	fn                string            // aggregate function, such as COUNT, SUM or AVG
	of                identifier        // the aggregate's column, or *
	arg               exprWithByteRange // the aggregate's argument, if it is an expression instead of a column
	over              *window           // the aggregate's window; nil if fn is empty
	ignoreNulls       bool              // whether the aggregate has IGNORE NULLS
	estimate          bool              // whether the statement asks for an estimate by name, as in APPROX_COUNT_DISTINCT
	n                 identifier        // number of values in a history
	newest            identifier        // the column that orders a history's values, or whose previous time is subtracted
	operand           bool              // whether the item is only part of a later item's expression
	all               bool              // whether the item is *, or the * of one topic
	table             string            // for an item such as c.*, the name before the dot
	model             identifier        // name of the model, for a PREDICT item
	quantile          float64           // level of the quantile that a PREDICT item asks for; 0 for the prediction
	output            string            // output of a graph that a PREDICT item names; "" for the prediction
	late              *DelayedLabel     // the subquery, if the item is a label from another topic
	earlier           *Join             // the subquery, if the item is an aggregate over the earlier rows of another topic
}

// window is the window definition of an aggregate.
type window struct {
	open      int // for a window without a bound, its byte offset plus 1; otherwise 0
	unbounded int // byte offset of UNBOUNDED; 0 if the frame lacks that word
	at        int
	by        []identifier
	order     identifier
	within    time.Duration
	period    time.Duration // how long before the row the frame ends; 0 if it ends at the row
	exclude   int           // byte offset of EXCLUDE CURRENT ROW; 0 if the window includes the row
	key       string        // the PARTITION BY columns as a YAML list, cached on first use
}

// example is a complete window definition, for error messages.
const example = "PARTITION BY card ORDER BY ts RANGE BETWEEN INTERVAL '1' HOUR PRECEDING AND CURRENT ROW"

// parser parses statements.
type parser struct {
	*expr.Parser
	text string
	// named lists the items' references to named windows, which are resolved after the WINDOW clause is parsed.
	named []windowReference
	// qualifiers lists the names of joined tables in subqueries, which are checked after the FROM clause is parsed.
	qualifiers []qualifier
}

type windowReference struct {
	item int
	name identifier
}

func (r *parser) statement() *statement {
	s := &statement{names: map[string]*selectItem{}, windows: map[string]*window{}}
	r.parseCreateOrInsertHead(s)
	if r.Accept("WITH") {
		r.options(s)
	}
	if r.Is("OPTIONS") {
		r.Fail(r.Peek().At, "write WITH (architecture.kind = 'logistic')", "there is no OPTIONS")
	}
	if r.Is("TRANSFORM") {
		r.Fail(r.Peek().At, "leave it out: the expressions of the SELECT list are computed alike for training and predictions", "there is no TRANSFORM")
	}
	if !s.into && (r.Is("PREDICTING") || r.Is("TARGET") || r.Is("FROM")) {
		r.Fail(r.Peek().At, "write AS SELECT amount, fraud AS label FROM payments", "%s is not allowed here", strings.ToUpper(r.Peek().Text))
	}
	form := "write CREATE MODEL fraud AS SELECT …"
	switch {
	case s.into:
		form = intoForm
		r.rejectInsertKeywords()
	case !r.Accept("AS"):
		r.Fail(r.Peek().At, form, "AS is missing before %s", r.Peek())
	}
	if r.Is("(") {
		r.Fail(r.Peek().At, "leave the brackets out", "the query cannot be in brackets")
	}
	from := r.lookAheadTableNames()
	r.Expect("SELECT", form)
	if r.Is("TOP") && r.PeekAt(1).Kind == expr.Number {
		r.Fail(r.Peek().At, unsupportedClauses["LIMIT"], "there is no TOP")
	}
	if r.Is("DISTINCT") || r.Is("ALL") {
		r.Fail(r.Peek().At, "leave it out: each row is an example", "there is no SELECT %s", strings.ToUpper(r.Peek().Text))
	}
	r.Tables = from
	for {
		r.parseSelectItem(s)
		if !r.Accept(",") {
			break
		}
		if r.Is("FROM") {
			r.Fail(r.Peek().At, "leave the last comma out", "nothing follows the comma")
		}
	}
	s.source[0] = r.Peek().At
	r.from(s)
	s.source[1] = r.Peek().At
	r.checkQualifiers(s)
	if r.Accept("WHERE") {
		p := r.parseExpression()
		s.where = &p
	}
	r.parseQualifyClause(s) // BigQuery has QUALIFY before WINDOW, and DuckDB after it
	r.rejectUnknownClause()
	if r.Accept("WINDOW") {
		r.namedWindows(s)
	}
	r.parseQualifyClause(s)
	r.rejectUnknownClause()
	if r.Accept(";") && r.Peek().Kind != expr.End {
		r.Fail(r.Peek().At, "put one job in each file", "the file has a second statement")
	}
	if t := r.Peek(); t.Kind != expr.End {
		r.Fail(t.At, "after FROM come WHERE and WINDOW", "%s is not expected here", t)
	}
	r.resolveWindows(s)
	return s
}

// parseQualifyClause parses the QUALIFY clause of a pipe, if it comes next.
func (r *parser) parseQualifyClause(s *statement) {
	at := r.Peek().At
	if !s.into || !r.Accept("QUALIFY") {
		return
	}
	if s.qualify != nil {
		r.Fail(at, "join the conditions with AND", "QUALIFY is given twice")
	}
	s.qualify = new(r.parseExpression())
}

// parseCreateOrInsertHead parses CREATE MODEL or INSERT INTO, and the name that follows.
func (r *parser) parseCreateOrInsertHead(s *statement) {
	const form = "write CREATE MODEL fraud AS SELECT …"
	t := r.Next()
	up := strings.ToUpper(t.Text)
	switch {
	case t.Kind == expr.End:
		r.Fail(t.At, form, "the file is empty")
	case up == "SELECT" || up == "WITH" || up == "FROM":
		r.Fail(t.At, "write CREATE MODEL fraud AS before it", "the query has no name")
	case up == "INSERT":
		r.insertTarget(s)
		return
	case up != "CREATE":
		remedy := form
		if other := commands[up]; other != "" {
			remedy = other
		}
		r.Fail(t.At, remedy, "a statement cannot begin with %s", t)
	}
	if r.Is("OR", "REPLACE") {
		r.Fail(r.Peek().At, "leave it out: a changed job is submitted with --from, or after tidemill delete", "there is no OR REPLACE")
	}
	t = r.Next()
	switch up = strings.ToUpper(t.Text); up {
	case "MODEL":
	case "TABLE", "VIEW", "SOURCE", "STREAM", "SINK", "MATERIALIZED", "TEMPORARY":
		r.Fail(t.At, "topics are made by tidemill produce, and a model by CREATE MODEL", "there is no CREATE %s", up)
	case "TEMP", "EXTERNAL":
		r.Fail(t.At, "leave it out", "there is no CREATE %s", up)
	default:
		r.Fail(t.At, form, "MODEL is missing before %s", t)
	}
	if r.Is("IF", "NOT") {
		r.Fail(r.Peek().At, "leave it out", "there is no IF NOT EXISTS")
	}
	s.model = r.parseName("the model", form)
}

// commands maps unsupported statements to advice on what to use instead.
var commands = map[string]string{
	"DROP": "a model is deleted by tidemill delete model fraud", "DELETE": "rows stay as they are; a topic is deleted by tidemill delete topic payments", "TRUNCATE": "a topic is deleted by tidemill delete topic payments",
	"UPDATE": "rows stay as they are; write what changes into a topic of its own, by INSERT INTO", "MERGE": "rows are added to a topic by INSERT INTO",
	"ALTER": "submit the changed statement by tidemill submit --from", "EXPLAIN": "submit reports errors before it starts anything; tidemill explain fraud shows why a version serves",
	"SHOW": "use tidemill jobs, tidemill topics or tidemill versions", "DESCRIBE": "use tidemill topic payments, or tidemill job fraud", "COPY": "files are put into a topic by tidemill produce payments payments.csv",
	"LOAD": "files are put into a topic by tidemill produce payments payments.csv", "SET": "write WITH (…) after the model's name", "USE": "leave it out: the cluster is named by --server", "BEGIN": "leave it out: each file holds one statement",
	"REPLACE": "write CREATE MODEL; a changed job is submitted with --from",
}

// intoForm is the remedy that shows a complete statement for filling a topic.
const intoForm = "write INSERT INTO large SELECT * FROM payments WHERE amount > 100"

// insertTarget parses the keyword INTO and the topic name that follow INSERT.
func (r *parser) insertTarget(s *statement) {
	if r.Is("OVERWRITE") || r.Is("OR") || r.Is("IGNORE") {
		r.Fail(r.Peek().At, "leave it out: rows are always appended to the topic", "there is no INSERT %s", strings.ToUpper(r.Peek().Text))
	}
	r.Expect("INTO", intoForm)
	if r.Is("TABLE") {
		r.Fail(r.Peek().At, "leave it out", "TABLE has no meaning here")
	}
	s.into, s.model = true, r.parseName("the topic", intoForm)
	if r.Is("(") {
		r.Fail(r.Peek().At, "leave it out: the columns are those of the SELECT list, by their names", "INSERT INTO takes no list of columns")
	}
}

// rejectInsertKeywords reports a syntax error for the keywords that other SQL dialects allow before the SELECT of an INSERT.
func (r *parser) rejectInsertKeywords() {
	t := r.Peek()
	switch {
	case r.Is("VALUES"):
		r.Fail(t.At, "put rows into a topic by tidemill produce", "there is no VALUES")
	case r.Is("AS"):
		r.Fail(t.At, "leave it out", "AS has no meaning here")
	case r.Is("BY", "NAME"):
		r.Fail(t.At, "leave it out: columns are matched by name", "there is no BY NAME")
	}
}

// parseName parses a name, which may be quoted. Names of models and topics may contain dots and dashes.
func (r *parser) parseName(what, remedy string) identifier {
	t := r.Next()
	if t.Kind == expr.Text {
		r.Fail(t.At, "write "+expr.QuoteIdentifier(t.Text), "a name must be unquoted or in double quotes")
	}
	if t.Kind != expr.Word && t.Kind != expr.Name || t.Kind == expr.Word && isClauseKeyword(t.Text) {
		r.Fail(t.At, remedy, "the name of %s is missing before %s", what, t)
	}
	at, parts := t.At, []string{t.Text}
	for t.Kind == expr.Word && r.Peek().At == t.Next && (r.Is(".") || r.Is("-")) {
		sep := r.Next()
		if t = r.Next(); t.At != sep.Next || t.Kind != expr.Word && t.Kind != expr.Number {
			r.Fail(sep.At, `a name with characters other than a-z, 0-9 and _ must be in double quotes: "click-log"`, "a name cannot end with %s", sep)
		}
		parts = append(parts, sep.Text, t.Text)
	}
	return identifier{strings.Join(parts, ""), at}
}

// isClauseKeyword reports whether a word begins a clause of the statement.
func isClauseKeyword(word string) bool {
	return slices.Contains([]string{"AS", "WITH", "SELECT", "FROM", "WHERE", "WINDOW", "OVER", "ORDER", "RANGE", "PARTITION"}, strings.ToUpper(word))
}

// lookAheadTableNames looks ahead to the FROM clause for the names that may qualify columns, because the SELECT list is parsed
// first.
func (r *parser) lookAheadTableNames() []string {
	open := 0 // depth of parentheses; FROM also occurs in EXTRACT(HOUR FROM ts)
	for i := 0; ; i++ {
		t := r.PeekAt(i)
		switch {
		case t.Kind == expr.End:
			return nil
		case t.Kind == expr.Symbol && t.Text == "(":
			open++
		case t.Kind == expr.Symbol && t.Text == ")":
			open--
		}
		if t.Kind != expr.Word || !strings.EqualFold(t.Text, "FROM") || open > 0 {
			continue
		}
		names := []string{r.PeekAt(i + 1).Text}
		for next := r.PeekAt(i + 2); next.At == r.PeekAt(i+1).Next && (isKeywordOrSymbol(next, ".") || isKeywordOrSymbol(next, "-")); next = r.PeekAt(i + 2) {
			i += 2 // the topic's name has several parts
		}
		as := strings.EqualFold(r.PeekAt(i+2).Text, "AS")
		if as {
			i++
		}
		alias, next := r.PeekAt(i+2), r.PeekAt(i+3)
		if alias.Kind == expr.Word && (as || !canFollowTopicName(alias) && (next.Kind != expr.Word || canFollowTopicName(next)) && next.Kind != expr.Number) {
			names = append(names, alias.Text)
			if r.isAliasOfJoin(names[0], i+3) {
				names[0] = alias.Text
			}
		}
		return names
	}
}

// isAliasOfJoin reports whether a name precedes ON or USING in the tokens from position i on.
func (r *parser) isAliasOfJoin(name string, i int) bool {
	for ; r.PeekAt(i).Kind != expr.End; i++ {
		if next := r.PeekAt(i + 1); strings.EqualFold(r.PeekAt(i).Text, name) && (isKeywordOrSymbol(next, "ON") || isKeywordOrSymbol(next, "USING")) {
			return true
		}
	}
	return false
}

// canFollowTopicName reports whether a token is a keyword that can follow a topic's name, in this or another SQL dialect.
func canFollowTopicName(t expr.Token) bool {
	up := strings.ToUpper(t.Text)
	return t.Kind == expr.Word && (isClauseKeyword(up) || joins[up] || unsupportedClauses[up] != "")
}
