package sql

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/expr"
	"github.com/tidemill/tidemill/internal/spec"
)

// statement is a parsed statement. All positions are byte offsets in its text.
type statement struct {
	into    bool // the statement is an INSERT INTO; model then names the output topic
	model   name
	options []option
	items   []item
	names   map[string]bool // set of the items' names
	topic   name
	source  [2]int // start and end offsets of the FROM clause
	where   *part
	windows map[string]*window
}

// name is an identifier with its byte offset.
type name struct {
	text string
	at   int
}

// option is a job key and its value, from the WITH clause.
type option struct {
	path  []string
	at    int
	value string // the value, formatted as YAML
	from  int    // byte offset of the value
	to    int    // byte offset of the token after the value
}

// part is an expression with its byte range in the statement.
type part struct {
	node     *expr.Node
	from, to int
}

// item is an element of the SELECT list.
type item struct {
	name        name
	at          int     // byte offset of the item's start
	part                // the item's expression; its node is nil for other items, such as aggregates
	fn          string  // aggregate function, such as COUNT, SUM or AVG
	of          name    // the aggregate's column, or *
	arg         part    // the aggregate's argument, if it is an expression instead of a column
	over        *window // the aggregate's window; nil if fn is empty
	ignoreNulls bool    // the aggregate has IGNORE NULLS
	n           name    // number of values in a history
	newest      name    // the column that orders a history's values
	all         bool    // the item is *
	model       name    // name of the model, for a PREDICT item
	late        *Later  // a label from another topic
}

// window is the window definition of an aggregate.
type window struct {
	open    int // 1 plus the window's byte offset if it has no bound; otherwise 0
	at      int
	by      []name
	order   name
	within  time.Duration
	exclude int    // byte offset of EXCLUDE CURRENT ROW; 0 if the window includes the row
	key     string // the by columns as a YAML list, cached on first use
}

// example is a complete window definition, for error messages.
const example = "PARTITION BY card ORDER BY ts RANGE BETWEEN INTERVAL '1' HOUR PRECEDING AND CURRENT ROW"

// reader parses statements.
type reader struct {
	*expr.Parser
	text string
	// named lists the items' references to named windows, which are resolved after the WINDOW clause is parsed.
	named []reference
}

type reference struct {
	item int
	name name
}

func (r *reader) statement() *statement {
	s := &statement{names: map[string]bool{}, windows: map[string]*window{}}
	r.head(s)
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
		r.rows()
	case !r.Accept("AS"):
		r.Fail(r.Peek().At, form, "AS is missing before %s", r.Peek())
	}
	if r.Is("(") {
		r.Fail(r.Peek().At, "leave the brackets out", "the query cannot be in brackets")
	}
	from := r.tables()
	r.Expect("SELECT", form)
	if r.Is("TOP") && r.PeekAt(1).Kind == expr.Number {
		r.Fail(r.Peek().At, unsupportedClauses["LIMIT"], "there is no TOP")
	}
	if r.Is("DISTINCT") || r.Is("ALL") {
		r.Fail(r.Peek().At, "leave it out: each row is an example", "there is no SELECT %s", strings.ToUpper(r.Peek().Text))
	}
	r.Tables = from
	for {
		r.item(s)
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
	if r.Accept("WHERE") {
		p := r.part()
		s.where = &p
	}
	r.clauses()
	if r.Accept("WINDOW") {
		r.windows(s)
	}
	r.clauses()
	if r.Accept(";") && r.Peek().Kind != expr.End {
		r.Fail(r.Peek().At, "put one job in each file", "the file has a second statement")
	}
	if t := r.Peek(); t.Kind != expr.End {
		r.Fail(t.At, "after FROM come WHERE and WINDOW", "%s is not expected here", t)
	}
	r.resolve(s)
	return s
}

// head parses CREATE MODEL or INSERT INTO, and the name that follows.
func (r *reader) head(s *statement) {
	const form = "write CREATE MODEL fraud AS SELECT …"
	t := r.Next()
	up := strings.ToUpper(t.Text)
	switch {
	case t.Kind == expr.End:
		r.Fail(t.At, form, "the file is empty")
	case up == "SELECT" || up == "WITH" || up == "FROM":
		r.Fail(t.At, "write CREATE MODEL fraud AS before it", "the query has no name")
	case up == "INSERT":
		r.insert(s)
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
	s.model = r.name("the model", form)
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

// insert reads INTO and the topic.
func (r *reader) insert(s *statement) {
	if r.Is("OVERWRITE") || r.Is("OR") || r.Is("IGNORE") {
		r.Fail(r.Peek().At, "leave it out: rows are always appended to the topic", "there is no INSERT %s", strings.ToUpper(r.Peek().Text))
	}
	r.Expect("INTO", intoForm)
	if r.Is("TABLE") {
		r.Fail(r.Peek().At, "leave it out", "TABLE has no meaning here")
	}
	s.into, s.model = true, r.name("the topic", intoForm)
	if r.Is("(") {
		r.Fail(r.Peek().At, "leave it out: the columns are those of the SELECT list, by their names", "INSERT INTO takes no list of columns")
	}
}

// rows rejects the keywords that other SQL dialects allow before the SELECT of an INSERT.
func (r *reader) rows() {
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

// name parses a name, which may be quoted. Names of models and topics may contain dots and dashes.
func (r *reader) name(what, remedy string) name {
	t := r.Next()
	if t.Kind == expr.Text {
		r.Fail(t.At, "write "+expr.Quote(t.Text), "a name must be unquoted or in double quotes")
	}
	if t.Kind != expr.Word && t.Kind != expr.Name || t.Kind == expr.Word && clause(t.Text) {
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
	return name{strings.Join(parts, ""), at}
}

// clause reports whether a word begins a clause of the statement.
func clause(word string) bool {
	return slices.Contains([]string{"AS", "WITH", "SELECT", "FROM", "WHERE", "WINDOW", "OVER", "ORDER", "RANGE", "PARTITION"}, strings.ToUpper(word))
}

// tables looks ahead to the FROM clause for the names that may qualify columns, because the SELECT list is parsed
// first.
func (r *reader) tables() []string {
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
		as := strings.EqualFold(r.PeekAt(i+2).Text, "AS")
		if as {
			i++
		}
		alias, next := r.PeekAt(i+2), r.PeekAt(i+3)
		if alias.Kind == expr.Word && (as || !follows(alias) && (next.Kind != expr.Word || follows(next)) && next.Kind != expr.Number) {
			names = append(names, alias.Text)
		}
		return names
	}
}

// follows reports whether a token is a keyword that can follow a topic's name, in this or another SQL dialect.
func follows(t expr.Token) bool {
	up := strings.ToUpper(t.Text)
	return t.Kind == expr.Word && (clause(up) || joins[up] || unsupportedClauses[up] != "")
}

// maxPath is the maximum number of parts in an option's key. No job key has nearly as many.
const maxPath = 16

// options reads ( path = value, … ).
func (r *reader) options(s *statement) {
	const form = "write WITH (architecture.kind = 'deepfm', gate.margin = 0.01)"
	r.Expect("(", form)
	for {
		t := r.Next()
		o := option{at: t.At}
		for {
			if t.Kind == expr.Text {
				r.Fail(t.At, "write it without quotes: architecture.kind = 'deepfm'", "a key cannot be in single quotes")
			}
			if t.Kind != expr.Word && t.Kind != expr.Name {
				r.Fail(t.At, form, "a key of the job is missing before %s", t)
			}
			if o.path = append(o.path, t.Text); len(o.path) > maxPath {
				r.Fail(o.at, form, "the key has more than %d parts", maxPath)
			}
			if !r.Accept(".") {
				break
			}
			t = r.Next()
		}
		if r.Is(":") || r.Is("=>") || r.Is("==") || r.Is(":=") {
			r.Fail(r.Peek().At, "write =", "%s cannot separate a key from its value", r.Peek())
		}
		r.Expect("=", form)
		r.value(&o)
		o.to = r.Peek().At
		s.options = append(s.options, o)
		if r.Accept(")") {
			return
		}
		if !r.Is(",") {
			r.Fail(r.Peek().At, "write a comma between two options, and ) after the last", "%s follows a value", r.Peek())
		}
		if r.Next(); r.Is(")") {
			r.Fail(r.Peek().At, "leave the last comma out", "nothing follows the comma")
		}
	}
}

// value parses the value of an option. A string that begins with { or [ is passed on as a YAML mapping or list.
func (r *reader) value(o *option) {
	t := r.Next()
	o.from = t.At
	up := strings.ToUpper(t.Text)
	switch {
	case t.Kind == expr.Text:
		if strings.ContainsAny(t.Text, "\n\r") {
			r.Fail(t.At, "write it in one line", "the text has several lines")
		}
		o.value = spec.Quote(t.Text)
		if strings.HasPrefix(t.Text, "{") || strings.HasPrefix(t.Text, "[") {
			o.value = t.Text
		}
	case t.Kind == expr.Number:
		o.value = t.Text
	case t.Kind == expr.Symbol && (t.Text == "-" || t.Text == "+") && r.Peek().Kind == expr.Number:
		o.value = strings.TrimPrefix(t.Text, "+") + r.Next().Text
	case t.Kind == expr.Word && (up == "TRUE" || up == "FALSE"):
		o.value = strings.ToLower(up)
	case t.Kind == expr.Word || t.Kind == expr.Name:
		r.Fail(t.At, "write "+expr.QuoteText(t.Text), "text must be in single quotes")
	default:
		r.Fail(t.At, "write a number, a text in single quotes, TRUE or FALSE", "a value is missing before %s", t)
	}
	if r.Is("%") {
		r.Fail(t.At, "write '"+o.value+"%'", "a percentage must be in quotes")
	}
}

// part parses an expression and records its byte range.
func (r *reader) part() part {
	from := r.Peek().At
	n := r.Expr()
	r.Foreign()
	return part{n, from, r.Peek().At}
}

// item reads an element of the SELECT list.
func (r *reader) item(s *statement) {
	t := r.Peek()
	var it item
	switch remedy, over := expr.Aggregate(t.Text); {
	case r.Is("*") && s.into:
		r.Next()
		it.all = true
	case r.Is("*"):
		r.Fail(t.At, "name the columns that the model is to learn from", "there is no SELECT *")
	case r.Is("PREDICT", "(") && s.into:
		it.model = r.predict()
	case r.Is("PREDICT", "("):
		r.Fail(t.At, "leave it out; a topic is scored by INSERT INTO scored SELECT *, PREDICT(fraud) AS risk FROM payments", "a model does not learn from predictions")
	case r.atLater():
		it.late = r.later()
		it.to = r.Peek().At
	case r.Is("EXTRACT", "(", "EPOCH", "FROM") && strings.EqualFold(r.PeekAt(6).Text, "LAG") && r.PeekAt(5).Text == "-":
		it = r.since(s)
	case t.Kind == expr.Word && over && r.PeekAt(1).Text == "(" && remedy != "":
		r.Fail(t.At, remedy, "there is no %s", strings.ToUpper(t.Text))
	case t.Kind == expr.Word && over && r.PeekAt(1).Text == "(":
		it = r.aggregate(s)
	default:
		it.part = r.part()
		if r.Is("OVER") {
			r.Fail(r.Peek().At, "use COUNT, SUM or AVG", "%s is not computed over a window", strings.TrimSpace(r.text[t.At:it.to]))
		}
	}
	it.at = t.At
	if it.all {
		if r.Is("AS") || r.Is("EXCLUDE") || r.Is("REPLACE") {
			r.Fail(r.Peek().At, "name the columns; a computed column replaces the topic's column of the same name", "there is no * %s", strings.ToUpper(r.Peek().Text))
		}
		if slices.ContainsFunc(s.items, func(o item) bool { return o.all }) {
			r.Fail(t.At, "keep one of them", "* is listed twice")
		}
		s.items = append(s.items, it)
		return
	}
	it.name = r.as(&it, t)
	if s.names[it.name.text] {
		r.Fail(it.name.at, "give one of them another name", "column %s is already defined", expr.Quote(it.name.text))
	}
	s.names[it.name.text] = true
	s.items = append(s.items, it)
}

// predict reads PREDICT(fraud), and returns the model.
func (r *reader) predict() name {
	r.Next()
	r.Next()
	if r.Is("MODEL") && r.PeekAt(1).Text != ")" { // other dialects write PREDICT(MODEL fraud, …)
		r.Fail(r.Peek().At, "write PREDICT(fraud)", "PREDICT takes only the name of a model")
	}
	n := r.name("the model", "write PREDICT(fraud) AS risk")
	if r.Is(",") {
		r.Fail(r.Peek().At, "leave the rest out: the model takes its columns from the row", "PREDICT takes only the name of a model")
	}
	r.Expect(")", "write PREDICT(fraud) AS risk")
	return n
}

// as parses the name of an item. A plain column needs no AS and keeps its own name.
func (r *reader) as(it *item, first expr.Token) name {
	if r.Accept("AS") {
		return r.name("the column", "write LN(1 + amount) AS amount")
	}
	t := r.Peek()
	if (t.Kind == expr.Word || t.Kind == expr.Name) && !clause(t.Text) {
		r.Fail(t.At, "write AS "+expr.Quote(t.Text), "AS is missing before the name %s", t)
	}
	if it.node == nil || it.node.Op != expr.OpColumn {
		r.Fail(first.At, "add AS and a name", "the column %s has no name", short(r.text[first.At:t.At]))
	}
	return name{it.node.Name, first.At}
}

// short collapses white space and shortens a text for a message.
func short(s string) string {
	s = strings.Join(strings.Fields(s), " ")
	if runes := []rune(s); len(runes) > 40 {
		return string(runes[:40]) + "…"
	}
	return s
}

// aggregate parses a windowed aggregate, such as COUNT(*) OVER h.
func (r *reader) aggregate(s *statement) item {
	fn := r.Next()
	it := item{fn: strings.ToUpper(fn.Text)}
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
		r.Fail(r.Peek().At, "write "+map[string]string{"COUNT": "COUNT(*)"}[it.fn]+map[string]string{"SUM": "SUM(amount)", "AVG": "AVG(amount)"}[it.fn], "%s has no argument", it.fn)
	case r.Is("*"):
		it.of = name{"*", r.Next().At}
	default:
		p := r.part()
		if p.node.Op == expr.OpColumn {
			it.of = name{p.node.Name, p.from}
		} else {
			it.of, it.arg = name{strings.TrimSpace(r.text[p.from:p.to]), p.from}, p
		}
	}
	if valued := measures[it.fn] == tidemill.MeasureFirst || measures[it.fn] == tidemill.MeasureLast || it.fn == "LAG"; valued {
		if r.Is(",") && it.fn == "LAG" && r.PeekAt(1).Text == "1" {
			r.Next()
			r.Next()
		} else if r.Is(",") {
			r.Fail(r.Peek().At, "write LAG(amount): it returns the previous row's value", "%s takes one value", it.fn)
		}
		it.ignoreNulls = r.Accept("IGNORE", "NULLS")
		r.Accept("RESPECT", "NULLS")
	}
	if measures[it.fn] == tidemill.MeasureRecent {
		r.history(&it)
	}
	r.Expect(")", "write COUNT(*) OVER h, or SUM(amount) OVER h")
	if r.Is("FILTER") {
		r.Fail(r.Peek().At, "write "+it.fn+"(CASE WHEN amount > 1 THEN amount END), or filter the whole job by WHERE", "there is no FILTER")
	}
	if r.Is("IGNORE") || r.Is("RESPECT") {
		r.Fail(r.Peek().At, "leave it out: aggregates skip nulls", "there is no %s NULLS", strings.ToUpper(r.Peek().Text))
	}
	r.over(s, fn, &it)
	return it
}

// historyForm is the remedy for a malformed history.
const historyForm = "write MAX_BY(item, ts, 20) OVER h for the last 20 items"

// history reads the arguments of MAX_BY that follow the value.
func (r *reader) history(it *item) {
	r.Expect(",", historyForm)
	p := r.part()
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
	it.newest, it.n = name{p.node.Name, p.from}, name{cmp.Or(strings.TrimLeft(n.Text, "0"), "0"), n.At}
	if r.Is(")") && strings.EqualFold(r.PeekAt(1).Text, "FILTER") {
		r.Fail(r.PeekAt(1).At, "write MAX_BY(CASE WHEN clicked = 1 THEN item END, ts, 20)", "there is no FILTER")
	}
}

// since is the internal function name for the time since a key's previous row, written EXTRACT(EPOCH FROM ts - LAG(ts)
// OVER h).
const since = "SINCE"

func (r *reader) since(s *statement) item {
	const form = "write EXTRACT(EPOCH FROM ts - LAG(ts) OVER h) for the seconds since the row before"
	fn := r.Peek()
	r.Accept("EXTRACT", "(", "EPOCH", "FROM")
	clock := r.Next()
	r.Accept("-", "LAG", "(")
	if before := r.Next(); !strings.EqualFold(before.Text, clock.Text) {
		r.Fail(before.At, form, "%s is subtracted from %s", before, clock)
	}
	r.Expect(")", form)
	it := item{fn: since, of: name{"*", fn.At}}
	r.over(s, fn, &it)
	r.Expect(")", form)
	return it
}

// over reads the window of an item.
func (r *reader) over(s *statement, fn expr.Token, it *item) {
	if !r.Accept("OVER") {
		r.Fail(fn.At, "write "+it.fn+"("+it.of.text+") OVER ("+example+")", "%s has no window: an aggregate needs an OVER clause", it.fn)
	}
	if r.Accept("(") {
		it.over = r.window(fn.At)
		return
	}
	t := r.Peek()
	r.named = append(r.named, reference{len(s.items), r.name("the window", "write OVER h, and WINDOW h AS ("+example+") at the end")})
	it.over = &window{at: t.At}
}

// window parses a window definition, up to and including its closing parenthesis.
func (r *reader) window(at int) *window {
	w := &window{at: r.Peek().At}
	if r.Is(")") {
		r.Fail(at, "write OVER ("+example+")", "the window is empty")
	}
	if r.Accept("PARTITION") {
		r.Expect("BY", "write PARTITION BY card")
		for {
			p := r.part()
			if p.node.Op != expr.OpColumn {
				r.Fail(p.from, "produce it as a column of its own", "PARTITION BY takes columns of the topic, not expressions")
			}
			w.by = append(w.by, name{p.node.Name, p.from})
			if !r.Accept(",") {
				break
			}
		}
	}
	if !r.Accept("ORDER") {
		r.Fail(r.Peek().At, "write "+example, "the window has no order")
	}
	r.Expect("BY", "write ORDER BY ts")
	p := r.part()
	if p.node.Op != expr.OpColumn {
		r.Fail(p.from, "write ORDER BY and the column with the event's time", "a window must be ordered by a column, not an expression")
	}
	w.order = name{p.node.Name, p.from}
	switch t := r.Peek(); {
	case r.Is("DESC"):
		r.Fail(t.At, "leave it out: a window looks back", "there is no DESC")
	case r.Is("ASC"):
		r.Next()
	case r.Is(","):
		r.Fail(t.At, "name only the event-time column", "a window can be ordered by only one column")
	case r.Is("NULLS"):
		r.Fail(t.At, "leave it out: rows without a time are in no window", "there is no NULLS FIRST or LAST")
	}
	r.frame(w, at)
	return w
}

// frame parses a window's frame, which sets how far it looks back.
func (r *reader) frame(w *window, at int) {
	const form = "RANGE BETWEEN INTERVAL '1' HOUR PRECEDING AND CURRENT ROW"
	t := r.Peek()
	switch {
	case r.Accept(")"):
		w.open = at + 1
		return
	case r.Is("ROWS") || r.Is("GROUPS"):
		r.Fail(t.At, "write "+form, "a window's length must be a time interval, not a number of rows")
	case !r.Is("RANGE"):
		r.Fail(t.At, "write "+form, "%s is not expected here", t)
	}
	r.Next()
	between := r.Accept("BETWEEN")
	if t = r.Peek(); r.Is("UNBOUNDED") {
		r.Fail(t.At, "write INTERVAL '7' DAY PRECEDING, or as far as it matters", "a window without a bound would keep every row forever")
	}
	if r.Is("CURRENT") {
		r.Fail(t.At, "write "+form, "the window would hold only the current row")
	}
	if !r.Is("INTERVAL") {
		r.Fail(t.At, "write INTERVAL '1' HOUR", "a window's length must be a time interval, not %s", t)
	}
	w.within = r.interval()
	if t = r.Peek(); r.Is("FOLLOWING") {
		r.Fail(t.At, "write PRECEDING", "a window cannot include future rows")
	}
	r.Expect("PRECEDING", "write "+form)
	if between {
		r.Expect("AND", "write "+form)
		if t = r.Peek(); !r.Accept("CURRENT", "ROW") {
			if t.Kind == expr.Word && strings.EqualFold(t.Text, "INTERVAL") {
				r.Fail(t.At, "write AND CURRENT ROW", "a window must end at the current row")
			}
			r.Fail(t.At, "write AND CURRENT ROW", "a window cannot include future rows")
		}
	}
	if t = r.Peek(); r.Accept("EXCLUDE", "CURRENT", "ROW") {
		w.exclude = t.At
	} else if r.Is("EXCLUDE") {
		r.Fail(t.At, "leave it out; only the window of a history has EXCLUDE CURRENT ROW", "there is no EXCLUDE %s", strings.ToUpper(r.PeekAt(1).Text))
	}
	r.Expect(")", "write "+form+")")
}

// units maps the units of an interval to their durations.
var units = map[string]time.Duration{"SECOND": time.Second, "MINUTE": time.Minute, "HOUR": time.Hour, "DAY": 24 * time.Hour, "WEEK": 7 * 24 * time.Hour}

// interval reads INTERVAL '1' HOUR, also as INTERVAL 1 HOUR and INTERVAL '1 hour'.
func (r *reader) interval() time.Duration {
	const form = "write INTERVAL '1' HOUR"
	r.Next()
	t := r.Next()
	if t.Kind != expr.Text && t.Kind != expr.Number {
		r.Fail(t.At, form, "an interval is a number and its unit, not %s", t)
	}
	words := strings.Fields(t.Text)
	at := t.At
	if len(words) == 1 {
		u := r.Next()
		if u.Kind != expr.Word {
			r.Fail(u.At, form, "the interval has no unit")
		}
		words, at = append(words, u.Text), u.At
	}
	if len(words) != 2 {
		r.Fail(t.At, form, "an interval is a number and its unit")
	}
	unit := strings.TrimSuffix(strings.ToUpper(words[1]), "S")
	by, known := units[unit]
	switch {
	case unit == "MONTH" || unit == "YEAR" || unit == "QUARTER":
		r.Fail(at, "write INTERVAL '30' DAY", "a %s has no fixed length", strings.ToLower(unit))
	case !known:
		r.Fail(at, "use SECOND, MINUTE, HOUR, DAY or WEEK", "unknown unit %s", words[1])
	}
	n := 0
	for _, c := range words[0] {
		if c < '0' || c > '9' || n > 1_000_000 {
			r.Fail(t.At, form, "%s is not a valid whole number of units", words[0])
		}
		n = 10*n + int(c-'0')
	}
	if n == 0 {
		r.Fail(t.At, form, "the interval is zero")
	}
	return time.Duration(n) * by
}

// joins holds the keywords that begin a join.
var joins = map[string]bool{"JOIN": true, "LEFT": true, "RIGHT": true, "INNER": true, "OUTER": true, "FULL": true, "CROSS": true, "NATURAL": true, "SEMI": true, "ANTI": true, "ASOF": true, "LATERAL": true}

// from parses the FROM clause.
func (r *reader) from(s *statement) {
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
	s.topic = r.name("the topic", form)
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
		r.name("the topic", form)
	}
	t = r.Peek()
	switch up := strings.ToUpper(t.Text); {
	case r.Is(","):
		r.Fail(t.At, "name one topic: its rows have to hold all columns that the model needs", "only one topic can be read here")
	case t.Kind == expr.Word && joins[up]:
		remedy := "produce rows that hold all columns that the model needs"
		if up == "LEFT" || s.into {
			remedy = "a row with two matches would appear twice; for a label that comes later write " + laterForm
		}
		r.Fail(t.At, remedy, "there is no JOIN")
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

// clauses fails if an unsupported, misplaced or misspelled clause comes next.
func (r *reader) clauses() {
	t := r.Peek()
	if t.Kind != expr.Word {
		return
	}
	up := strings.ToUpper(t.Text)
	if remedy := unsupportedClauses[up]; remedy != "" {
		r.Fail(t.At, remedy, "there is no %s here", up)
	}
	if up == "WHERE" {
		r.Fail(t.At, "write it before WINDOW, and only once", "WHERE is in the wrong place")
	}
	if near := tidemill.Nearest(up, []string{"WHERE", "WINDOW"}); near != "" && up != near {
		r.Fail(t.At, "did you mean "+near+"?", "%s is not expected here", t)
	}
}

// windows parses the list of named windows after WINDOW.
func (r *reader) windows(s *statement) {
	for {
		n := r.name("the window", "write WINDOW h AS ("+example+")")
		if s.windows[n.text] != nil {
			r.Fail(n.at, "give one of them another name", "window %s is already defined", n.text)
		}
		r.Expect("AS", "write WINDOW h AS ("+example+")")
		r.Expect("(", "write WINDOW h AS ("+example+")")
		s.windows[n.text] = r.window(n.at)
		if !r.Accept(",") {
			return
		}
	}
}

// resolve links items to the named windows that they use, and checks that all windows are ordered by the same column.
func (r *reader) resolve(s *statement) {
	for _, ref := range r.named {
		w := s.windows[ref.name.text]
		if w == nil {
			names := slices.Sorted(maps.Keys(s.windows))
			remedy := "add WINDOW " + expr.Quote(ref.name.text) + " AS (" + example + ")"
			if near := tidemill.Nearest(ref.name.text, names); near != "" {
				remedy = "did you mean " + near + "?"
			}
			r.Fail(ref.name.at, remedy, "there is no window %s", ref.name.text)
		}
		s.items[ref.item].over = w
	}
	var order name
	for _, it := range s.items {
		if it.over == nil {
			continue
		}
		if it.over.open > 0 && it.fn != "LAG" && it.fn != since {
			r.Fail(it.over.open-1, "add RANGE BETWEEN INTERVAL '1' HOUR PRECEDING AND CURRENT ROW", "this window has no bound")
		}
		switch history := measures[it.fn] == tidemill.MeasureRecent; {
		case !history && it.over.exclude > 0:
			r.Fail(it.over.exclude, "leave it out: an aggregate includes the current row", "EXCLUDE is only for the window of MAX_BY")
		case history && it.over.exclude == 0:
			r.Fail(it.over.at, "add EXCLUDE CURRENT ROW at the end of the window", "a history holds the values before the row, and this window includes the row")
		case history && it.newest.text != it.over.order.text:
			r.Fail(it.newest.at, "write "+expr.Quote(it.over.order.text), "a history is ordered by the time of its window")
		}
		if order.text != "" && it.over.order.text != order.text {
			r.Fail(it.over.order.at, "order all by "+order.text, "the windows are ordered by different columns")
		}
		order = it.over.order
	}
}
