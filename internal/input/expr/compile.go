package expr

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/text/colname"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// programBuilder compiles nodes into a Program. It must compile each node only once, because compiling a node twice doubles
// the cost at every level of nesting. For the same reason, it formats a node only when it fails.
type programBuilder struct {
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
	timeKind timestampKind
	floatKind
	places int // number of decimal places, for a decimal
}

// allocRegister allocates a register and returns its index. For a constant register, the argument is the function that
// writes the constant; for any other register it is nil.
func (b *programBuilder) allocRegister(fill func(v *vector, n int)) int {
	b.p.fixed = append(b.p.fixed, fill)
	return len(b.p.fixed) - 1
}

// addInstruction adds a step that computes a new register, and returns that register's value.
func (b *programBuilder) addInstruction(n *Node, typ Type, of func(to int) instruction) typedRegister {
	to := b.allocRegister(nil)
	b.p.steps = append(b.p.steps, of(to))
	return typedRegister{reg: to, typ: typ, n: n}
}

// constantRegister makes a value that is the same in each row.
func constantRegister[T any](b *programBuilder, n *Node, typ Type, v T, of func(*vector) *[]T) typedRegister {
	return typedRegister{reg: b.allocRegister(func(to *vector, rows int) {
		resize(&to.null, rows)
		clear(to.null)
		for i := range resize(of(to), rows) {
			(*of(to))[i] = v
		}
	}), typ: typ, n: n}
}

func (b *programBuilder) nullRegister(n *Node, typ Type) typedRegister {
	return typedRegister{reg: b.allocRegister(func(to *vector, rows int) {
		to.resize(typ, rows)
		for i := range to.null {
			to.null[i] = isNull
		}
	}), typ: typ, n: n}
}

func (b *programBuilder) compile(n *Node) typedRegister {
	switch n.Op {
	case OpColumn:
		return b.compileColumn(n)
	case OpNull:
		return b.nullRegister(n, Null)
	case OpBool:
		bit := uint8(0)
		if n.Name == "TRUE" {
			bit = 1
		}
		return constantRegister(b, n, Boolean, bit, vectorBools)
	case OpWhole:
		i, _ := strconv.ParseInt(n.Name, 10, 64)
		return constantRegister(b, n, BigInt, i, vectorInts)
	case OpNumber:
		f, _ := strconv.ParseFloat(n.Name, 64)
		v := constantRegister(b, n, Double, f, vectorFloats)
		v.floatKind, v.places = literalKindAndDecimals(n.Name)
		return v
	case OpText:
		return constantRegister(b, n, VarChar, n.Name, vectorTexts)
	case OpTime:
		return b.compileTimeLiteral(n)
	case OpNeg:
		v := b.compileNumericOperand(n.Args[0], "- takes a number")
		if v.typ == BigInt {
			return b.addInstruction(n, BigInt, func(to int) instruction { return negInts(v.reg, to) })
		}
		neg := b.addInstruction(n, Double, func(to int) instruction {
			return mapFloatsInstruction(v.reg, to, func(x float64) float64 { return -x })
		})
		neg.floatKind, neg.places = v.floatKind, v.places
		return neg
	case OpNot:
		v := b.compileCondition(n.Args[0])
		return b.addInstruction(n, Boolean, func(to int) instruction { return notInstruction(v.reg, to) })
	case OpAnd, OpOr:
		x, y := b.compileCondition(n.Args[0]), b.compileCondition(n.Args[1])
		return b.addInstruction(n, Boolean, func(to int) instruction { return andOrInstruction(x.reg, y.reg, to, n.Op == OpOr) })
	case OpIsNull, OpIsValue:
		v := b.compile(n.Args[0])
		return b.addInstruction(n, Boolean, func(to int) instruction { return isNullInstruction(v.reg, to, n.Op == OpIsNull) })
	case OpIn:
		return b.compileIn(n)
	case OpBetween:
		x := b.compile(n.Args[0])
		low, high := b.compileComparison(n, x, b.compile(n.Args[1]), ">="), b.compileComparison(n, x, b.compile(n.Args[2]), "<=")
		return b.addInstruction(n, Boolean, func(to int) instruction { return andOrInstruction(low.reg, high.reg, to, false) })
	case OpLike:
		x, y := b.compileTextOperand(n.Args[0], "LIKE"), b.compileTextOperand(n.Args[1], "LIKE")
		return b.addInstruction(n, Boolean, func(to int) instruction { return likeInstruction(x.reg, y.reg, to) })
	case OpCase, OpCaseOf:
		return b.compileCase(n)
	case OpCast:
		return b.compileCast(n, b.compile(n.Args[0]), castTypes[n.Name])
	case OpExtract:
		return b.compileExtract(n)
	case OpZone:
		return b.compileAtTimeZone(n)
	case OpCall:
		return b.compileCall(n)
	case "||":
		parts := b.appendConcatOperands(nil, n)
		return b.addInstruction(n, VarChar, func(to int) instruction { return concatInstruction(parts, to) })
	case "+", "-", "*", "/", "%":
		return b.compileArithmetic(n)
	}
	return b.compileComparison(n, b.compile(n.Args[0]), b.compile(n.Args[1]), string(n.Op))
}

// appendConcatOperands appends the registers of all operands of a chain of ||. One step joins them, so that no prefix is copied repeatedly.
func (b *programBuilder) appendConcatOperands(regs []int, n *Node) []int {
	if n.Op != "||" {
		return append(regs, b.compileTextOperand(n, "||").reg)
	}
	return b.appendConcatOperands(b.appendConcatOperands(regs, n.Args[0]), n.Args[1])
}

// compileColumn returns the register for a column of the topic, and changes n.Name to the topic's spelling.
func (b *programBuilder) compileColumn(n *Node) typedRegister {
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
func (b *programBuilder) findColumn(n *Node) arrow.Field {
	f, ok := colname.Field(b.schema, n.Name)
	if !ok {
		b.failUnknownColumn(n)
	}
	return f
}

// newInput adds a column to those that the program reads.
func (b *programBuilder) newInput(n *Node, f arrow.Field) typedRegister {
	if n.Name != f.Name {
		n.Name = f.Name
	}
	typ, ok := TypeOf(f.Type)
	if !ok {
		fail(n.At, "use a column of numbers, texts or times", "column %q has type %s", f.Name, f.Type)
	}
	is, part := localTime, double
	switch {
	case f.Type.ID() == arrow.TIMESTAMP && !zone.IsLocalTimeColumn(f):
		is = absoluteTime
	case f.Type.ID() == arrow.DATE32 || f.Type.ID() == arrow.DATE64:
		is = dateOnly
	case f.Type.ID() == arrow.FLOAT32 || f.Type.ID() == arrow.FLOAT16:
		part = float
	}
	in := inputColumn{f.Name, typ, b.allocRegister(nil)}
	b.p.inputs = append(b.p.inputs, in)
	return b.withMarkedPrecision(typedRegister{in.reg, typ, n, is, part, 0}, f)
}

func (b *programBuilder) failUnknownColumn(n *Node) {
	if !b.suggest {
		fail(n.At, "", "there is no column %q", truncateForMessage(n.Name))
	}
	var names []string
	for _, f := range b.schema.Fields() {
		names = append(names, f.Name)
	}
	remedy := "there are " + strings.Join(names[:min(len(names), 12)], ", ")
	if near := tidemill.Nearest(n.Name, names); near != "" {
		remedy = "did you mean " + QuoteIdentifier(near) + "?"
	}
	if n.quoted {
		remedy = fmt.Sprintf("text must be in single quotes, %s; %s", QuoteText(truncateForMessage(n.Name)), remedy)
	}
	fail(n.At, remedy, "there is no column %q", truncateForMessage(n.Name))
}

// compileTimeLiteral compiles a time literal.
func (b *programBuilder) compileTimeLiteral(n *Node) typedRegister {
	t, zoned, err := zone.ParseText(strings.TrimSpace(n.Name), true)
	if err != nil {
		fail(n.At, "write '2026-01-31' or '2026-01-31 12:00:00'", "%s is not a valid time", QuoteText(truncateForMessage(n.Name)))
	}
	v := constantRegister(b, n, Timestamp, t.UnixMicro(), vectorInts)
	if zoned && b.hasZone() {
		v.timeKind = utcTime
	}
	return v
}

func (b *programBuilder) compileNumericOperand(n *Node, what string) typedRegister {
	return b.requireNumeric(n, b.compile(n), what)
}

// requireNumeric checks that v, the value of n, is a number.
func (b *programBuilder) requireNumeric(n *Node, v typedRegister, what string) typedRegister {
	switch {
	case v.typ == Null:
		return b.nullRegister(n, Double)
	case v.typ.isNumeric():
		return v
	case v.typ == Boolean:
		fail(n.At, "write CASE WHEN … THEN 1 ELSE 0 END", "%s, and %s is true or false", what, truncateForMessage(n.String()))
	case v.typ == Timestamp:
		fail(n.At, fmt.Sprintf("write EXTRACT(EPOCH FROM %s), in seconds", truncateForMessage(n.String())), "%s, and %s is a time", what, truncateForMessage(n.String()))
	case n.Op == OpText:
		fail(n.At, "write it without quotes", "%s, and %s is text", what, QuoteText(truncateForMessage(n.Name)))
	}
	fail(n.At, fmt.Sprintf("write CAST(%s AS DOUBLE)", truncateForMessage(n.String())), "%s, and %s is text", what, truncateForMessage(n.String()))
	return v
}

func (b *programBuilder) compileTextOperand(n *Node, what string) typedRegister {
	v := b.compile(n)
	switch {
	case v.typ == Null:
		return b.nullRegister(n, VarChar)
	case v.typ == Boolean && what == "||":
		fail(n.At, "write OR between conditions", "|| joins texts, and %s is true or false", truncateForMessage(n.String()))
	case v.typ != VarChar:
		fail(n.At, fmt.Sprintf("write CAST(%s AS VARCHAR)", truncateForMessage(n.String())), "%s takes text, and %s is %s", what, truncateForMessage(n.String()), v.typ.describe())
	}
	return v
}

func (b *programBuilder) compileCondition(n *Node) typedRegister {
	v := b.compile(n)
	switch {
	case v.typ == Null:
		return b.nullRegister(n, Boolean)
	case v.typ.isNumeric():
		fail(n.At, fmt.Sprintf("write %s <> 0", truncateForMessage(n.String())), "a condition is missing, %s is %s", truncateForMessage(n.String()), v.typ.describe())
	case v.typ != Boolean:
		fail(n.At, fmt.Sprintf("write a comparison, such as %s IS NOT NULL", truncateForMessage(n.String())), "a condition is missing, %s is %s", truncateForMessage(n.String()), v.typ.describe())
	}
	return v
}

// toDouble converts a number to type Double.
func (b *programBuilder) toDouble(v typedRegister) typedRegister {
	if v.typ == Double {
		return v
	}
	was := v
	v = b.compileCast(v.n, v, Double)
	if was.typ == BigInt {
		v.floatKind = decimal
	}
	return v
}

// withType relabels v with another type that has the same representation.
func (v typedRegister) withType(t Type, is timestampKind) typedRegister {
	v.typ, v.timeKind = t, is
	return v
}

// compileCast converts a value to another type. A value that cannot be converted becomes null.
func (b *programBuilder) compileCast(n *Node, v typedRegister, to Type) typedRegister {
	switch {
	case v.typ == to:
		v.floatKind, v.places = double, 0
		return v
	case v.typ == Null:
		return b.nullRegister(n, to)
	case v.typ == Timestamp && to != VarChar:
		fail(n.At, fmt.Sprintf("write EXTRACT(EPOCH FROM %s), in seconds", truncateForMessage(v.n.String())), "a time cannot be cast to %s", to)
	case to == Timestamp && v.typ != VarChar:
		fail(n.At, adviceForNumberAsTime(v.n), "%s cannot be cast to TIMESTAMP", v.typ.describe())
	}
	return b.addInstruction(n, to, func(reg int) instruction {
		switch {
		case to == BigInt && v.typ == Double && v.floatKind == decimal:
			return conversionInstruction(v.reg, reg, vectorFloats, vectorInts, roundHalfAwayFromZero)
		case to == Timestamp && !b.p.former.DaysAsSeconds:
			return parseTimeInstruction(v.reg, reg, true)
		case to == VarChar && v.typ == Double && v.floatKind == decimal:
			return conversionInstruction(v.reg, reg, vectorFloats, vectorTexts, func(x float64) (string, bool) { return strconv.FormatFloat(x, 'f', v.places, 64), true })
		case to == VarChar && v.typ == Double && v.floatKind == float:
			return conversionInstruction(v.reg, reg, vectorFloats, vectorTexts, func(x float64) (string, bool) { return formatFloat32(x), true })
		case to == VarChar && v.typ == Timestamp && v.timeKind == dateOnly:
			return conversionInstruction(v.reg, reg, vectorInts, vectorTexts, func(x int64) (string, bool) { return time.UnixMicro(x).UTC().Format(time.DateOnly), true })
		case to == VarChar && v.typ == Timestamp && v.timeKind == absoluteTime:
			return conversionInstruction(v.reg, reg, vectorInts, vectorTexts, func(x int64) (string, bool) {
				return time.UnixMicro(x).UTC().Format("2006-01-02 15:04:05.999999") + "+00", true
			})
		}
		return castInstruction(v.reg, reg, v.typ, to)
	})
}
