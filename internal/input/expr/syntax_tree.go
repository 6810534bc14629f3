package expr

import (
	"strconv"
	"strings"
)

// Op is the operation of a Node.
type Op string

// Values of Op. An infix operator such as + or <= uses its own symbol.
const (
	OpColumn  Op = "column"
	OpNull    Op = "null"
	OpBool    Op = "boolean" // a boolean literal; Node.Name is TRUE or FALSE
	OpWhole   Op = "whole"   // an integer literal; Node.Name holds its digits
	OpNumber  Op = "number"
	OpText    Op = "text"
	OpTime    Op = "time" // a time literal; Node.Name is the text that follows TIMESTAMP
	OpNeg     Op = "neg"
	OpNot     Op = "NOT"
	OpAnd     Op = "AND"
	OpOr      Op = "OR"
	OpIsNull  Op = "IS NULL"
	OpIsValue Op = "IS NOT NULL"
	OpIn      Op = "IN"      // tests whether the first argument equals any of the others
	OpBetween Op = "BETWEEN" // the arguments are the value, the lower bound and the upper bound
	OpLike    Op = "LIKE"
	OpCase    Op = "CASE"    // the arguments are pairs of condition and value, then the ELSE value
	OpCaseOf  Op = "CASE OF" // like OpCase, but with an operand first and an OpWhen in place of each condition
	OpWhen    Op = "WHEN"    // the value that the operand of an OpCaseOf is compared with
	OpCast    Op = "CAST"    // Node.Name is the target type of the cast
	OpExtract Op = "EXTRACT"
	OpZone    Op = "AT TIME ZONE" // Node.Name is the name of the time zone
	OpCall    Op = "call"         // Node.Name is the name of the called function
)

// Node is a node in the syntax tree of an expression.
type Node struct {
	Op   Op
	At   int    // byte offset of the operator, or else of the node's first character
	Name string // name of a column, function, type or time part, or the text of a literal
	Args []*Node

	quoted bool // true if the column's name was written in quotes
}

// Operator precedence levels, from the loosest to the tightest.
const (
	bindOr = 1 + iota
	bindAnd
	bindNot
	bindIs
	bindCompare
	bindIn
	bindConcat
	bindAdd
	bindMul
	bindNeg
	bindZone
	bindCast
)

var binding = map[Op]int{
	OpOr: bindOr, OpAnd: bindAnd, OpNot: bindNot, OpIsNull: bindIs, OpIsValue: bindIs,
	"=": bindCompare, "<>": bindCompare, "<": bindCompare, "<=": bindCompare, ">": bindCompare, ">=": bindCompare,
	OpZone: bindZone, OpIn: bindIn, OpBetween: bindIn, OpLike: bindIn, "||": bindConcat, "+": bindAdd, "-": bindAdd, "*": bindMul, "/": bindMul, "%": bindMul, OpNeg: bindNeg,
}

// maxExpansion is the factor by which an expression may grow when the operand of each CASE is repeated in its conditions.
const maxExpansion = 32

// String formats the expression so that it parses to the same expression. Fingerprints of stored state depend on this
// spelling.
//
// CASE x WHEN 1 … is written as CASE WHEN x = 1 …, unless that makes the expression more than maxExpansion times as
// large. The repetitions multiply at each level of nesting.
func (n *Node) String() string {
	written, expanded := n.estimateTextBytes()
	b := expressionPrinter{short: expanded > maxExpansion*written}
	n.formatTo(&b, 0)
	return b.String()
}

// expressionPrinter collects the text of an expression.
type expressionPrinter struct {
	strings.Builder
	short bool // true to write the operand of a CASE once, instead of in each condition
}

// estimateTextBytes estimates the bytes of the expression's text, with the operand of each CASE once and with it repeated in each condition.
func (n *Node) estimateTextBytes() (written, expanded float64) {
	written = float64(4 + len(n.Name))
	expanded = written
	for i, a := range n.Args {
		w, e := a.estimateTextBytes()
		if i == 0 && n.Op == OpCaseOf {
			e *= float64(len(n.Args)/2 - 1)
		}
		written, expanded = written+w, expanded+e
	}
	return written, expanded
}

// formatTo formats n. outer is the precedence of the enclosing operator, and determines whether n needs parentheses.
func (n *Node) formatTo(b *expressionPrinter, outer int) {
	bind, operator := binding[n.Op]
	if operator && bind <= outer {
		b.WriteByte('(')
		defer b.WriteByte(')')
	}
	arg := func(i, outer int) { n.Args[i].formatTo(b, outer) }
	list := func(args []*Node) {
		for i, a := range args {
			if i > 0 {
				b.WriteString(", ")
			}
			a.formatTo(b, 0)
		}
	}
	switch n.Op {
	case OpColumn:
		b.WriteString(QuoteIdentifier(n.Name))
	case OpNull:
		b.WriteString("NULL")
	case OpBool, OpWhole, OpNumber:
		b.WriteString(n.Name)
	case OpText:
		b.WriteString(QuoteText(n.Name))
	case OpTime:
		b.WriteString("TIMESTAMP " + QuoteText(n.Name))
	case OpNeg:
		b.WriteByte('-')
		if a := n.Args[0]; a.Op == OpNeg { // two adjacent dashes would begin a comment
			b.WriteByte(' ')
		}
		arg(0, bind-1)
	case OpNot:
		b.WriteString("NOT ")
		arg(0, bind-1)
	case OpIsNull, OpIsValue:
		arg(0, bind)
		b.WriteString(" " + string(n.Op))
	case OpIn:
		arg(0, bind)
		b.WriteString(" IN (")
		list(n.Args[1:])
		b.WriteByte(')')
	case OpBetween:
		arg(0, bind)
		b.WriteString(" BETWEEN ")
		arg(1, bind)
		b.WriteString(" AND ")
		arg(2, bind)
	case OpCase, OpCaseOf:
		b.WriteString("CASE")
		first := 0
		if n.Op == OpCaseOf {
			first = 1
			if b.short {
				b.WriteByte(' ')
				arg(0, 0)
			}
		}
		for i := first; i+1 < len(n.Args); i += 2 {
			b.WriteString(" WHEN ")
			switch when := n.Args[i]; {
			case n.Op == OpCase:
				when.formatTo(b, 0)
			case b.short:
				when.Args[0].formatTo(b, 0)
			default:
				(&Node{Op: "=", Args: []*Node{n.Args[0], when.Args[0]}}).formatTo(b, 0)
			}
			b.WriteString(" THEN ")
			arg(i+1, 0)
		}
		if last := n.Args[len(n.Args)-1]; last.Op != OpNull {
			b.WriteString(" ELSE ")
			last.formatTo(b, 0)
		}
		b.WriteString(" END")
	case OpCast:
		b.WriteString("CAST(")
		arg(0, 0)
		b.WriteString(" AS " + n.Name + ")")
	case OpExtract:
		b.WriteString("EXTRACT(" + n.Name + " FROM ")
		arg(0, 0)
		b.WriteByte(')')
	case OpZone:
		arg(0, bind-1)
		b.WriteString(" AT TIME ZONE " + QuoteText(n.Name))
	case OpCall:
		b.WriteString(n.Name + "(")
		list(n.Args)
		b.WriteByte(')')
	default: // a binary operator; left-associative, except that comparisons do not associate
		left := bind - 1
		if bind == bindCompare || bind == bindIn {
			left = bind
		}
		arg(0, left)
		b.WriteString(" " + string(n.Op) + " ")
		arg(1, bind)
	}
}

// QuoteIdentifier returns name as an identifier, in double quotes if necessary.
func QuoteIdentifier(name string) string {
	plain := name != ""
	for i, r := range name {
		plain = plain && (isIdentifierLetter(r) || i > 0 && r >= '0' && r <= '9')
	}
	if plain && !reserved[strings.ToUpper(name)] {
		return name
	}
	return `"` + strings.ReplaceAll(name, `"`, `""`) + `"`
}

// QuoteText returns s as a string literal.
func QuoteText(s string) string { return "'" + strings.ReplaceAll(s, "'", "''") + "'" }

// Columns returns the names of the columns that the expression reads, each once.
func (n *Node) Columns() []string {
	var out []string
	seen := map[string]bool{}
	n.Walk(func(n *Node) {
		if n.Op == OpColumn && !seen[n.Name] {
			seen[n.Name] = true
			out = append(out, n.Name)
		}
	})
	return out
}

// Walk calls f for n and then for all its descendants.
func (n *Node) Walk(f func(*Node)) {
	f(n)
	for _, a := range n.Args {
		a.Walk(f)
	}
}

// intLiteral returns the value of n if it is an integer literal, possibly negated.
func (n *Node) intLiteral() (int64, bool) {
	if n.Op == OpNeg {
		v, ok := n.Args[0].intLiteral()
		return -v, ok
	}
	v, err := strconv.ParseInt(strings.ReplaceAll(n.Name, "_", ""), 10, 64)
	return v, n.Op == OpWhole && err == nil
}
