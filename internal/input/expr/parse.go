package expr

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/tidemill/tidemill"
)

const (
	maxDepth = 200     // maximum nesting depth of expressions
	maxText  = 1 << 16 // maximum length of the text, in bytes
	maxNodes = 10_000
)

// Parser parses a text from its beginning. Its methods report errors by calling Fail, which panics, so callers must
// defer RecoverParseError.
type Parser struct {
	text   string
	tokens []Token
	depth  int
	nodes  int
	// Tables lists the names that may qualify a column, as in payments.ts.
	Tables []string
	// Operand, if set, is offered each operand first. It returns the node for the tokens that it has consumed, or nil if it has
	// consumed none.
	Operand func() *Node
}

// NewParser returns a Parser of text.
func NewParser(text string) *Parser {
	if len(text) > maxText {
		fail(0, "keep long lists elsewhere", "the text is longer than %d KiB", maxText>>10)
	}
	return &Parser{text: text, tokens: lex(text)}
}

// Parse reads an expression. The error is an *Error.
func Parse(text string, tables ...string) (n *Node, err error) {
	defer RecoverParseError(&err)
	p := NewParser(text)
	p.Tables = tables
	if p.Peek().Kind == End {
		fail(0, "write one, such as ln(1 + amount)", "there is no expression")
	}
	n = p.Expr()
	if t := p.Peek(); t.Kind != End {
		p.failUnexpectedToken(t)
	}
	return n, nil
}

// ReferencedColumns returns the columns that an expression reads, or nil if it cannot be parsed.
func ReferencedColumns(text string) []string {
	n, err := Parse(text)
	if text == "" || err != nil {
		return nil
	}
	return n.Columns()
}

// Fail aborts parsing with an error at a byte offset, and a remedy.
func (p *Parser) Fail(at int, remedy, what string, args ...any) { fail(at, remedy, what, args...) }

// Peek returns the next token without consuming it.
func (p *Parser) Peek() Token { return p.tokens[0] }

// PeekAt returns the token i positions ahead. PeekAt(0) is the same as Peek.
func (p *Parser) PeekAt(i int) Token { return p.tokens[min(i, len(p.tokens)-1)] }

// Next consumes and returns the next token.
func (p *Parser) Next() Token {
	t := p.tokens[0]
	if t.Kind != End {
		p.tokens = p.tokens[1:]
	}
	return t
}

// Is reports whether the next tokens are these words and symbols.
func (p *Parser) Is(words ...string) bool {
	for i, w := range words {
		if t := p.PeekAt(i); t.Kind != Word && t.Kind != Symbol || !strings.EqualFold(t.Text, w) {
			return false
		}
	}
	return true
}

// Accept consumes the given words and symbols if they come next, and reports whether they did.
func (p *Parser) Accept(words ...string) bool {
	if !p.Is(words...) {
		return false
	}
	p.tokens = p.tokens[min(len(words), len(p.tokens)-1):]
	return true
}

// Expect consumes the given word or symbol, and fails if another token comes next.
func (p *Parser) Expect(word, remedy string) Token {
	t := p.Peek()
	if !p.Is(word) {
		fail(t.At, remedy, "%s is missing before %s", word, t)
	}
	return p.Next()
}

// reserved holds the words that must be quoted to be used as names, here or in DuckDB.
var reserved = func() map[string]bool {
	m := map[string]bool{}
	for w := range strings.FieldsSeq(`ALL ANALYSE ANALYZE AND ANY ARRAY AS ASC ASYMMETRIC BETWEEN BOTH CASE CAST CHECK COLLATE COLUMN CONSTRAINT CREATE CROSS
		CURRENT DATE DEFAULT DEFERRABLE DESC DESCRIBE DISTINCT DO ELSE END EXCEPT EXISTS EXTRACT FALSE FETCH FOR FOREIGN FROM FULL GROUP HAVING IN INITIALLY INNER
		INTERSECT INTERVAL INTO IS JOIN LAMBDA LATERAL LEADING LEFT LIKE LIMIT NATURAL NOT NULL OFFSET ON ONLY OR ORDER OUTER OVER PIVOT PLACING PRIMARY QUALIFY
		REFERENCES RETURNING RIGHT SELECT SHOW SOME SUMMARIZE SYMMETRIC TABLE THEN TIMESTAMP TO TRAILING TRUE UNION UNIQUE UNPIVOT USING VARIADIC WHEN WHERE WINDOW WITH`) {
		m[w] = true
	}
	return m
}()

// syntax lists the keywords that end an expression or occur inside one. They cannot be column names without quotes.
var syntax = strings.Fields("AND OR NOT IS IN BETWEEN LIKE WHEN THEN ELSE END AS FROM WHERE WINDOW OVER SELECT GROUP HAVING ORDER LIMIT UNION JOIN ON")

// RejectDialectOperator fails if the next token, after an expression, is an operator of another SQL dialect.
func (p *Parser) RejectDialectOperator() {
	t := p.Peek()
	if t.Kind != Word {
		return
	}
	switch up := strings.ToUpper(t.Text); {
	case up == "ILIKE":
		fail(t.At, "write LOWER(name) LIKE 'a%'", "there is no ILIKE")
	case slices.Contains([]string{"REGEXP", "RLIKE", "SIMILAR", "GLOB"}, up):
		fail(t.At, forPatterns, "there is no %s", up)
	case up == "ISNULL":
		fail(t.At, "write IS NULL", "there is no ISNULL")
	case up == "NOTNULL":
		fail(t.At, "write IS NOT NULL", "there is no NOTNULL")
	case up == "COLLATE":
		fail(t.At, "leave it out, or write LOWER(name): texts are compared by their bytes", "there is no COLLATE")
	case up == "DIV":
		fail(t.At, "write FLOOR(a / b)", "there is no DIV")
	case up == "MOD":
		fail(t.At, "write a % b", "there is no MOD between numbers")
	case up == "XOR":
		fail(t.At, "write a <> b", "there is no XOR")
	}
}

// failUnexpectedToken fails with a suitable message for a token that cannot follow an expression.
func (p *Parser) failUnexpectedToken(t Token) {
	p.RejectDialectOperator()
	switch up := strings.ToUpper(t.Text); {
	case t.Kind == Symbol && t.Text == ",":
		fail(t.At, "write one expression", "unexpected comma after the expression")
	case t.Kind == Symbol && t.Text == ")":
		fail(t.At, "leave it out, or write ( where it belongs", "a ) without its (")
	case t.Kind == Symbol && t.Text == ";":
		fail(t.At, "leave it out", "a ; has no meaning here")
	case t.Kind == Word && up == "AS":
		fail(t.At, "leave it out: the column has its name already", "AS has no meaning here")
	case t.Kind == Word && (up == "OVER" || up == "FILTER"):
		fail(t.At, "write it right after an aggregate in the SELECT list: SUM(amount) OVER d", "%s has no meaning inside an expression", up)
	case t.Kind == Word || t.Kind == Name || t.Kind == Number || t.Kind == Text:
		fail(t.At, "put an operator between them, or leave it out", "%s follows a value", t)
	}
	fail(t.At, "operators are + - * / % || = <> < <= > >= AND OR NOT", "%s is not an operator", t)
}

// newNode creates a Node, and fails if the expression has too many nodes.
func (p *Parser) newNode(op Op, at int, name string, args ...*Node) *Node {
	if p.nodes++; p.nodes > maxNodes {
		fail(at, "divide it among several columns", "the expression has more than %d parts", maxNodes)
	}
	return &Node{Op: op, At: at, Name: name, Args: args}
}

// Expr parses the longest possible expression.
func (p *Parser) Expr() *Node { return p.parseAbovePrecedence(0) }

// ParseUntilAndOr reads an expression up to the next AND or OR that is not in brackets.
func (p *Parser) ParseUntilAndOr() *Node { return p.parseAbovePrecedence(bindAnd) }

// wrongSymbols are operators of other languages.
var wrongSymbols = map[string]string{
	"==": "write =", "=<": "write <=", "=>": "write >=", "&&": "write AND", "//": "write FLOOR(a / b)", "**": "write POWER(a, b)", "^": "write POWER(a, b)",
	"<=>": "write a = b OR (a IS NULL AND b IS NULL)", "&": "write AND between conditions", "|": "write || to join texts, or OR between conditions", "!": "write NOT",
	"~": forPatterns, "->": "each JSON member is a column of its own, named like: \"a.b\"", ":=": "write =", ":": "leave it out",
}

// parseAbovePrecedence reads an expression of operators that bind more tightly than outer.
func (p *Parser) parseAbovePrecedence(outer int) *Node {
	if p.depth++; p.depth > maxDepth {
		fail(p.Peek().At, "divide it among several columns", "expressions are nested more than %d levels deep", maxDepth)
	}
	defer func() { p.depth-- }()
	left := p.parseOperand()
	for {
		t := p.Peek()
		op := ""
		if len(t.Text) <= 16 { // skip long tokens: no operator is longer, and every nesting level examines the same token
			op = strings.ToUpper(t.Text)
		}
		negated := false
		if t.Kind == Word && op == "NOT" {
			next := strings.ToUpper(p.PeekAt(1).Text)
			if next != "IN" && next != "BETWEEN" && next != "LIKE" {
				if next == "ILIKE" {
					p.Next()
					p.failUnexpectedToken(p.Peek())
				}
				p.failUnexpectedToken(t)
			}
			op, negated = next, true
		}
		if t.Kind == Symbol && op == "!=" {
			op = "<>"
		}
		if remedy := wrongSymbols[op]; t.Kind == Symbol && remedy != "" {
			fail(t.At, remedy, "%s is not an operator here", t.Text)
		}
		bind := binding[Op(op)]
		switch {
		case t.Kind == Word && op == "IS":
			bind = bindIs
		case t.Kind == Word && op == "AT" && strings.EqualFold(p.PeekAt(1).Text, "TIME"):
			bind = bindZone
		case t.Kind == Symbol && op == "::":
			bind = bindCast
		case t.Kind != Word && t.Kind != Symbol, op == string(OpNot) && !negated:
			bind = 0
		}
		if bind == 0 || bind <= outer {
			return left
		}
		if negated {
			p.Next()
		}
		p.Next()
		var n *Node
		switch op {
		case "IS":
			n = p.parseIsNull(left, t.At)
		case "AT":
			const form = "write ts AT TIME ZONE 'Europe/Berlin'"
			p.Next()
			p.Expect("ZONE", form)
			n = p.newNode(OpZone, t.At, p.parseTimeZone(form), left)
		case "::":
			n = p.newNode(OpCast, t.At, p.parseCastType(), left)
		case "IN":
			n = p.parseInList(left, t.At)
		case "BETWEEN":
			low := p.parseAbovePrecedence(bindIn)
			if !p.Is("AND") {
				fail(p.Peek().At, "write x BETWEEN 1 AND 9", "BETWEEN takes two values with AND between them")
			}
			p.Next()
			n = p.newNode(OpBetween, t.At, "", left, low, p.parseAbovePrecedence(bindIn))
		default:
			n = p.newNode(Op(op), t.At, "", left, p.parseAbovePrecedence(bind))
			if op == "LIKE" && p.Is("ESCAPE") {
				fail(p.Peek().At, "use SUBSTRING or =, where % or _ stand for themselves", "there is no ESCAPE")
			}
		}
		if negated {
			n = p.newNode(OpNot, t.At, "", n)
		}
		if next := p.Peek(); bind == bindCompare && next.Kind == Symbol && binding[Op(next.Text)] == bindCompare {
			fail(next.At, "write a < b AND b < c", "comparisons cannot be chained")
		}
		left = n
	}
}

// parseTimeZone reads the name of a time zone.
func (p *Parser) parseTimeZone(form string) string {
	t := p.Next()
	if t.Kind != Text {
		fail(t.At, form, "the name of a time zone must be in single quotes")
	}
	return t.Text
}

// parseIsNull parses the remainder of an IS NULL or IS NOT NULL test, after the keyword IS.
func (p *Parser) parseIsNull(left *Node, at int) *Node {
	op := OpIsNull
	if p.Accept("NOT") {
		op = OpIsValue
	}
	t := p.Peek()
	switch {
	case p.Accept("NULL"):
		return p.newNode(op, at, "", left)
	case p.Is("DISTINCT"):
		fail(t.At, "write a <> b, with COALESCE where one may be null", "there is no IS DISTINCT FROM")
	}
	fail(t.At, "write the condition itself, or COALESCE(condition, FALSE)", "IS takes only NULL or NOT NULL, not %s", t)
	return nil
}

// parseInList parses the list of values that follows the keyword IN.
func (p *Parser) parseInList(left *Node, at int) *Node {
	if !p.Accept("(") {
		fail(p.Peek().At, "write x IN (1, 2)", "IN takes a list in brackets")
	}
	if p.Is("SELECT") {
		fail(p.Peek().At, "write the values out", "there are no queries inside an expression")
	}
	if p.Is(")") {
		fail(p.Peek().At, "name a value", "the list after IN is empty")
	}
	return p.newNode(OpIn, at, "", append([]*Node{left}, p.parseArgs(")")...)...)
}

// parseArgs parses a comma-separated list of expressions, and the closing symbol end.
func (p *Parser) parseArgs(end string) []*Node {
	var out []*Node
	for {
		if p.Is(end) && len(out) > 0 {
			fail(p.Peek().At, "leave the last comma out", "nothing follows the comma")
		}
		out = append(out, p.parseAbovePrecedence(0))
		if p.Accept(end) {
			return out
		}
		if !p.Accept(",") {
			t := p.Peek()
			if t.Kind == End {
				fail(t.At, "write )", "a ( has no )")
			}
			p.failUnexpectedToken(t)
		}
	}
}

// parseOperand parses an operand: a literal, a column, a call, a unary operation or an expression in parentheses.
func (p *Parser) parseOperand() *Node {
	if p.Operand != nil {
		if n := p.Operand(); n != nil {
			return n
		}
	}
	t := p.Next()
	switch t.Kind {
	case Number:
		return p.parseNumberLiteral(t)
	case Text:
		return p.newNode(OpText, t.At, t.Text)
	case Name:
		return p.parseColumnName(t)
	case Word:
		return p.parseWordOperand(t)
	case End:
		fail(t.At, "", "a value is missing at the end")
	}
	switch t.Text {
	case "-":
		return p.newNode(OpNeg, t.At, "", p.parseAbovePrecedence(bindNeg-1))
	case "+":
		return p.parseAbovePrecedence(bindNeg - 1)
	case "(":
		if p.Is("SELECT") {
			fail(t.At, "read one topic, and give what comes from another a column of its own", "there are no queries inside an expression")
		}
		n := p.parseAbovePrecedence(0)
		switch {
		case p.Accept(")"):
			return n
		case p.Is(","):
			fail(p.Peek().At, "compare columns one by one, with AND between", "a list is allowed only after IN")
		case p.Peek().Kind == End:
			fail(t.At, "write )", "this ( has no )")
		}
		p.failUnexpectedToken(p.Peek())
	case "*":
		fail(t.At, "name a column", "* is not a value")
	case "!":
		fail(t.At, "write NOT", "! is not an operator here")
	}
	fail(t.At, "", "a value is missing before %s", t)
	return nil
}

func (p *Parser) parseNumberLiteral(t Token) *Node {
	text := strings.ReplaceAll(t.Text, "_", "")
	if _, err := strconv.ParseInt(text, 10, 64); err == nil {
		return p.newNode(OpWhole, t.At, text)
	}
	if _, err := strconv.ParseFloat(text, 64); err != nil {
		fail(t.At, "", "%s is out of range for a 64-bit number", truncateForMessage(t.Text))
	}
	return p.newNode(OpNumber, t.At, text)
}

// ColumnName parses the name of a column, and returns it without a qualifier from Tables.
func (p *Parser) ColumnName() string { return p.parseColumnName(p.Next()).Name }

// parseColumnName parses the rest of a column's name. A member of a JSON object is a column named like a.b.
func (p *Parser) parseColumnName(t Token) *Node {
	name := []string{t.Text}
	table := slices.ContainsFunc(p.Tables, func(s string) bool { return strings.EqualFold(s, t.Text) })
	for p.Is(".") {
		next := p.PeekAt(1)
		if next.Kind != Word && next.Kind != Name {
			fail(next.At, "write the column's name", "%s cannot follow a dot", next)
		}
		p.Accept(".")
		p.Next()
		if table {
			name[0], table = next.Text, next.Text == t.Text
		} else {
			name = append(name, next.Text)
		}
	}
	n := p.newNode(OpColumn, t.At, strings.Join(name, "."))
	n.quoted = t.Kind == Name
	return n
}

// parseWordOperand parses an operand that begins with the unquoted word t.
func (p *Parser) parseWordOperand(t Token) *Node {
	up := strings.ToUpper(t.Text)
	call := p.Is("(")
	switch {
	case up == "NOT":
		return p.newNode(OpNot, t.At, "", p.parseAbovePrecedence(bindNot-1))
	case up == "NULL":
		return p.newNode(OpNull, t.At, "")
	case up == "TRUE" || up == "FALSE":
		return p.newNode(OpBool, t.At, up)
	case up == "CASE":
		return p.parseCase(t)
	case (up == "TIMESTAMP" || up == "DATE" || up == "TIMESTAMPTZ") && p.Peek().Kind == Text:
		return p.newNode(OpTime, t.At, p.Next().Text)
	case up == "INTERVAL":
		fail(t.At, "compare EXTRACT(EPOCH FROM ts), which counts seconds", "an interval is allowed only in a window")
	case up == "EXISTS":
		fail(t.At, "give it a column of its own: EXISTS (SELECT 1 FROM …) AS label", "EXISTS has no meaning inside an expression")
	case up == "ARRAY" || up == "STRUCT" || up == "ROW" || up == "MAP":
		fail(t.At, "give each value a column of its own", "there are no lists and structures")
	case slices.Contains(syntax, up) && !(call && up == "LEFT"):
		fail(t.At, fmt.Sprintf(`put a column of this name in double quotes: "%s"`, t.Text), "a value is missing before %s", up)
	case !call:
		if remedy := withoutCall[up]; remedy != "" {
			fail(t.At, remedy, "there is no %s: the same row has to give the same value at any time", up)
		}
		return p.parseColumnName(t)
	}
	p.Next()
	switch up {
	case "CAST", "TRY_CAST":
		n := p.newNode(OpCast, t.At, "", p.parseAbovePrecedence(0))
		p.Expect("AS", "write CAST(card AS VARCHAR)")
		n.Name = p.parseCastType()
		p.Expect(")", "write CAST(card AS VARCHAR)")
		return n
	case "TIMEZONE":
		const form = "write TIMEZONE('Europe/Berlin', ts)"
		name := p.parseTimeZone(form)
		p.Expect(",", form)
		n := p.newNode(OpZone, t.At, name, p.parseAbovePrecedence(0))
		p.Expect(")", form)
		return n
	case "EXTRACT":
		part := p.Next()
		if part.Kind != Word && part.Kind != Text || !p.Is("FROM") {
			fail(part.At, "write EXTRACT(HOUR FROM ts)", "EXTRACT takes a part of a time, FROM and the time")
		}
		p.Next()
		n := p.newNode(OpExtract, t.At, parseTimePart(part), p.parseAbovePrecedence(0))
		p.Expect(")", "write EXTRACT(HOUR FROM ts)")
		return n
	}
	f, known := functions[up]
	if !known {
		failUnknownFunction(t, up)
	}
	var args []*Node
	if !p.Accept(")") {
		if up == "SUBSTRING" {
			args = p.parseSubstring()
		} else {
			args = p.parseArgs(")")
		}
	}
	if len(args) < f.minArgs || f.maxArgs > 0 && len(args) > f.maxArgs {
		fail(t.At, "write "+f.form, "%s takes %s, not %d", up, f.describeArgCount(), len(args))
	}
	return p.newNode(OpCall, t.At, up, args...)
}

// parseSubstring reads SUBSTRING(text, 1, 3) and SUBSTRING(text FROM 1 FOR 3).
func (p *Parser) parseSubstring() []*Node {
	args := []*Node{p.parseAbovePrecedence(0)}
	for _, word := range []string{"FROM", "FOR"} {
		if p.Accept(word) || p.Accept(",") {
			args = append(args, p.parseAbovePrecedence(0))
		}
	}
	p.Expect(")", "write SUBSTRING(name, 1, 3)")
	return args
}

// parseCase parses a CASE expression, in the form CASE WHEN … or CASE x WHEN ….
func (p *Parser) parseCase(t Token) *Node {
	const form = "write CASE WHEN amount > 100 THEN 'high' ELSE 'low' END"
	n := p.newNode(OpCase, t.At, "")
	if !p.Is("WHEN") {
		n.Op, n.Args = OpCaseOf, []*Node{p.parseAbovePrecedence(0)}
	}
	if !p.Is("WHEN") {
		fail(p.Peek().At, form, "CASE has no WHEN")
	}
	for p.Is("WHEN") {
		when := p.Next()
		cond := p.parseAbovePrecedence(0)
		if n.Op == OpCaseOf {
			cond = p.newNode(OpWhen, when.At, "", cond)
		}
		p.Expect("THEN", form)
		n.Args = append(n.Args, cond, p.parseAbovePrecedence(0))
	}
	if p.Accept("ELSE") {
		n.Args = append(n.Args, p.parseAbovePrecedence(0))
	} else {
		n.Args = append(n.Args, p.newNode(OpNull, t.At, ""))
	}
	if !p.Accept("END") {
		fail(p.Peek().At, form, "CASE has no END")
	}
	return n
}

// castTypes maps the type names that CAST accepts to their types.
var castTypes = map[string]Type{
	"VARCHAR": VarChar, "TEXT": VarChar, "STRING": VarChar, "CHAR": VarChar, "BIGINT": BigInt, "INTEGER": BigInt, "INT": BigInt, "LONG": BigInt, "INT8": BigInt, "INT64": BigInt,
	"DOUBLE": Double, "FLOAT8": Double, "BOOLEAN": Boolean, "BOOL": Boolean, "TIMESTAMP": Timestamp, "DATETIME": Timestamp,
}

func (p *Parser) parseCastType() string {
	const remedy = "use VARCHAR, BIGINT, DOUBLE, BOOLEAN or TIMESTAMP"
	t := p.Next()
	to, known := castTypes[strings.ToUpper(t.Text)]
	switch up := strings.ToUpper(t.Text); {
	case t.Kind != Word:
		fail(t.At, remedy, "a type is missing before %s", t)
	case up == "FLOAT" || up == "REAL" || up == "DECIMAL" || up == "NUMERIC" || up == "NUMBER" || up == "FLOAT4" || up == "FLOAT64":
		fail(t.At, "write DOUBLE", "numbers have 64 bits, there is no %s", up)
	case up == "DATE":
		fail(t.At, "write TIMESTAMP, or EXTRACT(DAY FROM ts)", "there is no DATE type")
	case !known:
		fail(t.At, remedy, "unknown type %s", t)
	}
	if to == Double {
		p.Accept("PRECISION")
	}
	if p.Is("(") {
		fail(p.Peek().At, "write "+to.String(), "types have no length")
	}
	return to.String()
}

// parts lists the parts of a time that EXTRACT accepts.
var parts = []string{"YEAR", "QUARTER", "MONTH", "WEEK", "DAY", "DOW", "ISODOW", "DOY", "HOUR", "MINUTE", "SECOND", "EPOCH"}

func parseTimePart(t Token) string {
	up := strings.ToUpper(t.Text)
	if slices.Contains(parts, up) {
		return up
	}
	remedy := "use " + strings.Join(parts, ", ")
	switch near := tidemill.Nearest(up, parts); {
	case strings.Contains(up, "WEEKDAY") || strings.Contains(up, "DAYOFWEEK"):
		remedy = "use DOW: 0 is Sunday"
	case near != "":
		remedy = "did you mean " + near + "?"
	}
	fail(t.At, remedy, "a time has no part %s", t)
	return ""
}
