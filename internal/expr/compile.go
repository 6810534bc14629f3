package expr

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/colname"
	"github.com/tidemill/tidemill/internal/zone"
)

// builder compiles nodes into a Program. It must compile each node only once, because compiling a node twice doubles
// the cost at every level of nesting. For the same reason, it formats a node only when it fails.
type builder struct {
	schema  *arrow.Schema
	files   *modelFiles
	suggest bool
	p       *Program
	read    map[string]typedRegister // columns resolved so far, keyed by both their written name and the topic's spelling
}

// typedRegister is a register together with its static type information.
type typedRegister struct {
	reg      int
	typ      Type
	n        *Node
	timeKind timeKind
	floatKind
	places int // number of decimal places, for a decimal
}

// register allocates a register and returns its index. For a constant register, the argument is the function that
// writes the constant; for any other register it is nil.
func (b *builder) register(fill func(v *vector, n int)) int {
	b.p.fixed = append(b.p.fixed, fill)
	return len(b.p.fixed) - 1
}

// step adds a step that computes a new register, and returns that register's value.
func (b *builder) step(n *Node, typ Type, of func(to int) step) typedRegister {
	to := b.register(nil)
	b.p.steps = append(b.p.steps, of(to))
	return typedRegister{reg: to, typ: typ, n: n}
}

// constant makes a value that is the same in each row.
func constant[T any](b *builder, n *Node, typ Type, v T, of func(*vector) *[]T) typedRegister {
	return typedRegister{reg: b.register(func(to *vector, rows int) {
		resize(&to.null, rows)
		clear(to.null)
		for i := range resize(of(to), rows) {
			(*of(to))[i] = v
		}
	}), typ: typ, n: n}
}

func (b *builder) null(n *Node, typ Type) typedRegister {
	return typedRegister{reg: b.register(func(to *vector, rows int) {
		to.resize(typ, rows)
		for i := range to.null {
			to.null[i] = isNull
		}
	}), typ: typ, n: n}
}

func (b *builder) compile(n *Node) typedRegister {
	switch n.Op {
	case OpColumn:
		return b.column(n)
	case OpNull:
		return b.null(n, Null)
	case OpBool:
		bit := uint8(0)
		if n.Name == "TRUE" {
			bit = 1
		}
		return constant(b, n, Boolean, bit, bitsOf)
	case OpWhole:
		i, _ := strconv.ParseInt(n.Name, 10, 64)
		return constant(b, n, BigInt, i, intsOf)
	case OpNumber:
		f, _ := strconv.ParseFloat(n.Name, 64)
		v := constant(b, n, Double, f, numsOf)
		v.floatKind, v.places = literalKind(n.Name)
		return v
	case OpText:
		return constant(b, n, VarChar, n.Name, textsOf)
	case OpTime:
		return b.compileTimeLiteral(n)
	case OpNeg:
		v := b.number(n.Args[0], "- takes a number")
		if v.typ == BigInt {
			return b.step(n, BigInt, func(to int) step { return negInts(v.reg, to) })
		}
		neg := b.step(n, Double, func(to int) step { return mapNums(v.reg, to, func(x float64) float64 { return -x }) })
		neg.floatKind, neg.places = v.floatKind, v.places
		return neg
	case OpNot:
		v := b.condition(n.Args[0])
		return b.step(n, Boolean, func(to int) step { return not(v.reg, to) })
	case OpAnd, OpOr:
		x, y := b.condition(n.Args[0]), b.condition(n.Args[1])
		return b.step(n, Boolean, func(to int) step { return logic(x.reg, y.reg, to, n.Op == OpOr) })
	case OpIsNull, OpIsValue:
		v := b.compile(n.Args[0])
		return b.step(n, Boolean, func(to int) step { return isNullStep(v.reg, to, n.Op == OpIsNull) })
	case OpIn:
		return b.compileIn(n)
	case OpBetween:
		x := b.compile(n.Args[0])
		low, high := b.compare(n, x, b.compile(n.Args[1]), ">="), b.compare(n, x, b.compile(n.Args[2]), "<=")
		return b.step(n, Boolean, func(to int) step { return logic(low.reg, high.reg, to, false) })
	case OpLike:
		x, y := b.text(n.Args[0], "LIKE"), b.text(n.Args[1], "LIKE")
		return b.step(n, Boolean, func(to int) step { return likeStep(x.reg, y.reg, to) })
	case OpCase, OpCaseOf:
		return b.compileCase(n)
	case OpCast:
		return b.cast(n, b.compile(n.Args[0]), castTypes[n.Name])
	case OpExtract:
		return b.compileExtract(n)
	case OpZone:
		return b.compileAtTimeZone(n)
	case OpCall:
		return b.call(n)
	case "||":
		parts := b.joinedTexts(nil, n)
		return b.step(n, VarChar, func(to int) step { return joinTexts(parts, to) })
	case "+", "-", "*", "/", "%":
		return b.arithmetic(n)
	}
	return b.compare(n, b.compile(n.Args[0]), b.compile(n.Args[1]), string(n.Op))
}

// joinedTexts appends the registers of all operands of a chain of ||. One step joins them, so that no prefix is copied repeatedly.
func (b *builder) joinedTexts(regs []int, n *Node) []int {
	if n.Op != "||" {
		return append(regs, b.text(n, "||").reg)
	}
	return b.joinedTexts(b.joinedTexts(regs, n.Args[0]), n.Args[1])
}

// column returns the register for a column of the topic, and changes n.Name to the topic's spelling.
func (b *builder) column(n *Node) typedRegister {
	v, known := b.read[n.Name]
	if !known {
		if b.read == nil {
			b.read = map[string]typedRegister{}
		}
		written, f := n.Name, b.findColumn(n)
		if v, known = b.read[f.Name]; !known {
			v = b.newInput(n, f)
		}
		b.read[written], b.read[f.Name] = v, v
	}
	if n.Name != v.n.Name {
		n.Name = v.n.Name
	}
	v.n = n
	return v
}

// findColumn finds a column of the topic. Without an exact match, it accepts a single name that differs only in case.
func (b *builder) findColumn(n *Node) arrow.Field {
	f, ok := colname.Field(b.schema, n.Name)
	if !ok {
		b.noColumn(n)
	}
	return f
}

// newInput adds a column to those that the program reads.
func (b *builder) newInput(n *Node, f arrow.Field) typedRegister {
	if n.Name != f.Name {
		n.Name = f.Name
	}
	typ, ok := TypeOf(f.Type)
	if !ok {
		fail(n.At, "use a column of numbers, texts or times", "column %q has type %s", f.Name, f.Type)
	}
	is, part := localTime, double
	switch {
	case f.Type.ID() == arrow.TIMESTAMP && !zone.IsLocal(f):
		is = absoluteTime
	case f.Type.ID() == arrow.DATE32 || f.Type.ID() == arrow.DATE64:
		is = dateOnly
	case f.Type.ID() == arrow.FLOAT32 || f.Type.ID() == arrow.FLOAT16:
		part = float
	}
	in := input{f.Name, typ, b.register(nil)}
	b.p.inputs = append(b.p.inputs, in)
	return typedRegister{in.reg, typ, n, is, part, 0}
}

func (b *builder) noColumn(n *Node) {
	if !b.suggest {
		fail(n.At, "", "there is no column %q", clip(n.Name))
	}
	var names []string
	for _, f := range b.schema.Fields() {
		names = append(names, f.Name)
	}
	remedy := "there are " + strings.Join(names[:min(len(names), 12)], ", ")
	if near := tidemill.Nearest(n.Name, names); near != "" {
		remedy = "did you mean " + Quote(near) + "?"
	}
	if n.quoted {
		remedy = fmt.Sprintf("text must be in single quotes, %s; %s", QuoteText(clip(n.Name)), remedy)
	}
	fail(n.At, remedy, "there is no column %q", clip(n.Name))
}

// compileTimeLiteral compiles a time literal.
func (b *builder) compileTimeLiteral(n *Node) typedRegister {
	t, err := tidemill.ParseTime(strings.TrimSpace(n.Name))
	if err != nil {
		fail(n.At, "write '2026-01-31' or '2026-01-31 12:00:00'", "%s is not a valid time", QuoteText(clip(n.Name)))
	}
	return constant(b, n, Timestamp, t.UnixMicro(), intsOf)
}

func (b *builder) number(n *Node, what string) typedRegister {
	return b.asNumber(n, b.compile(n), what)
}

// asNumber checks that v, the value of n, is a number.
func (b *builder) asNumber(n *Node, v typedRegister, what string) typedRegister {
	switch {
	case v.typ == Null:
		return b.null(n, Double)
	case v.typ.isNumeric():
		return v
	case v.typ == Boolean:
		fail(n.At, "write CASE WHEN … THEN 1 ELSE 0 END", "%s, and %s is true or false", what, clip(n.String()))
	case v.typ == Timestamp:
		fail(n.At, fmt.Sprintf("write EXTRACT(EPOCH FROM %s), in seconds", clip(n.String())), "%s, and %s is a time", what, clip(n.String()))
	case n.Op == OpText:
		fail(n.At, "write it without quotes", "%s, and %s is text", what, QuoteText(clip(n.Name)))
	}
	fail(n.At, fmt.Sprintf("write CAST(%s AS DOUBLE)", clip(n.String())), "%s, and %s is text", what, clip(n.String()))
	return v
}

func (b *builder) text(n *Node, what string) typedRegister {
	v := b.compile(n)
	switch {
	case v.typ == Null:
		return b.null(n, VarChar)
	case v.typ == Boolean && what == "||":
		fail(n.At, "write OR between conditions", "|| joins texts, and %s is true or false", clip(n.String()))
	case v.typ != VarChar:
		fail(n.At, fmt.Sprintf("write CAST(%s AS VARCHAR)", clip(n.String())), "%s takes text, and %s is %s", what, clip(n.String()), v.typ.describe())
	}
	return v
}

func (b *builder) condition(n *Node) typedRegister {
	v := b.compile(n)
	switch {
	case v.typ == Null:
		return b.null(n, Boolean)
	case v.typ.isNumeric():
		fail(n.At, fmt.Sprintf("write %s <> 0", clip(n.String())), "a condition is missing, %s is %s", clip(n.String()), v.typ.describe())
	case v.typ != Boolean:
		fail(n.At, fmt.Sprintf("write a comparison, such as %s IS NOT NULL", clip(n.String())), "a condition is missing, %s is %s", clip(n.String()), v.typ.describe())
	}
	return v
}

// toDouble converts a number to type Double.
func (b *builder) toDouble(v typedRegister) typedRegister {
	if v.typ == Double {
		return v
	}
	was := v
	v = b.cast(v.n, v, Double)
	if was.typ == BigInt {
		v.floatKind = decimal
	}
	return v
}

// withType relabels v with another type that has the same representation.
func (v typedRegister) withType(t Type, is timeKind) typedRegister {
	v.typ, v.timeKind = t, is
	return v
}

// cast converts a value to another type. A value that cannot be converted becomes null.
func (b *builder) cast(n *Node, v typedRegister, to Type) typedRegister {
	switch {
	case v.typ == to:
		v.floatKind, v.places = double, 0
		return v
	case v.typ == Null:
		return b.null(n, to)
	case v.typ == Timestamp && to != VarChar:
		fail(n.At, fmt.Sprintf("write EXTRACT(EPOCH FROM %s), in seconds", clip(v.n.String())), "a time cannot be cast to %s", to)
	case to == Timestamp && v.typ != VarChar:
		fail(n.At, "write TO_TIMESTAMP(x) for seconds, or EPOCH_MS(x) for milliseconds", "%s cannot be cast to TIMESTAMP", v.typ.describe())
	}
	return b.step(n, to, func(reg int) step {
		switch {
		case to == BigInt && v.typ == Double && v.floatKind == decimal:
			return conversionStep(v.reg, reg, numsOf, intsOf, wholeAway)
		case to == VarChar && v.typ == Double && v.floatKind == decimal:
			return conversionStep(v.reg, reg, numsOf, textsOf, func(x float64) (string, bool) { return strconv.FormatFloat(x, 'f', v.places, 64), true })
		case to == VarChar && v.typ == Double && v.floatKind == float:
			return conversionStep(v.reg, reg, numsOf, textsOf, func(x float64) (string, bool) { return textOfFloat(x), true })
		case to == VarChar && v.typ == Timestamp && v.timeKind == dateOnly:
			return conversionStep(v.reg, reg, intsOf, textsOf, func(x int64) (string, bool) { return time.UnixMicro(x).UTC().Format(time.DateOnly), true })
		case to == VarChar && v.typ == Timestamp && v.timeKind == absoluteTime:
			return conversionStep(v.reg, reg, intsOf, textsOf, func(x int64) (string, bool) {
				return time.UnixMicro(x).UTC().Format("2006-01-02 15:04:05.999999") + "+00", true
			})
		}
		return castStep(v.reg, reg, v.typ, to)
	})
}
