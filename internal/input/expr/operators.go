package expr

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/text/zone"
)

func (b *programBuilder) compileArithmetic(n *Node) typedRegister {
	x, y := b.compile(n.Args[0]), b.compile(n.Args[1])
	if n.Op == "+" || n.Op == "-" {
		rejectTimeOrTextArithmetic(n, x, y)
	}
	what := string(n.Op) + " takes numbers"
	x, y = b.requireNumeric(n.Args[0], x, what), b.requireNumeric(n.Args[1], y, what)
	if x.typ == BigInt && y.typ == BigInt && n.Op != "/" {
		f := map[Op]func(x, y int64) (int64, bool){"+": addInts, "-": subInts, "*": mulInts, "%": modInts}[n.Op]
		return b.addInstruction(n, BigInt, func(to int) instruction { return binaryIntInstruction(x.reg, y.reg, to, f) })
	}
	as, to := commonFloatKind(x, y), resultDecimalPlaces(n.Op, x, y)
	if n.Op == "/" && as == decimal {
		as = double
	}
	x, y = b.toFloatKind(x, as, x.places), b.toFloatKind(y, as, y.places)
	return b.roundToPrecision(b.addInstruction(n, Double, func(to int) instruction { return arithmeticInstruction(x.reg, y.reg, to, n.Op) }), as, to)
}

// rejectTimeOrTextArithmetic rejects arithmetic on two times and + on two texts, with advice on what to write instead.
func rejectTimeOrTextArithmetic(n *Node, x, y typedRegister) {
	switch {
	case x.typ == Timestamp && y.typ == Timestamp:
		fail(n.At, fmt.Sprintf("write EXTRACT(EPOCH FROM %s) - EXTRACT(EPOCH FROM %s), in seconds", truncateForMessage(x.n.String()), truncateForMessage(y.n.String())), "times cannot be subtracted")
	case n.Op == "+" && x.typ == VarChar && y.typ == VarChar:
		fail(n.At, "write ||", "+ takes numbers, not text")
	}
}

// compileComparison makes a comparison of two values.
func (b *programBuilder) compileComparison(n *Node, x, y typedRegister, op string) typedRegister {
	x, y = b.toCommonType(n, x, y, true)
	if op == "=" || op == "<>" {
		x, y = b.nullAsEmptyForEquality(n, x, y), b.nullAsEmptyForEquality(n, y, x)
	}
	return b.compareAlike(n, x, y, op)
}

// compareAlike makes a comparison of two values of one type.
func (b *programBuilder) compareAlike(n *Node, x, y typedRegister, op string) typedRegister {
	return b.addInstruction(n, Boolean, func(to int) instruction {
		switch x.typ {
		case Double:
			return compareInstruction(x.reg, y.reg, to, op, vectorFloats)
		case VarChar:
			return compareInstruction(x.reg, y.reg, to, op, vectorTexts)
		case Boolean:
			return compareInstruction(x.reg, y.reg, to, op, vectorBools)
		}
		return compareInstruction(x.reg, y.reg, to, op, vectorInts)
	})
}

// nullAsEmptyForEquality prepares v for a test of equality with other. An empty text is read as null, so the test
// against the empty literal could never be true. A null then counts as empty, and the test finds the missing texts.
func (b *programBuilder) nullAsEmptyForEquality(n *Node, v, other typedRegister) typedRegister {
	if b.p.former.EmptyIsText || v.typ != VarChar || v.n.Op == OpNull || other.n.Op != OpText || other.n.Name != "" {
		return v
	}
	return b.addInstruction(n, VarChar, func(to int) instruction { return coalesce(v.reg, other.reg, to, VarChar) })
}

// toCommonType converts two values to a common type. comparing is set if they will be compared, rather than merged into one
// result.
func (b *programBuilder) toCommonType(n *Node, x, y typedRegister, comparing bool) (typedRegister, typedRegister) {
	if comparing {
		for _, v := range []typedRegister{x, y} {
			if v.n.Op == OpNull {
				other := x
				if v == x {
					other = y
				}
				fail(v.n.At, fmt.Sprintf("write %s IS NULL", truncateForMessage(other.n.String())), "nothing equals NULL")
			}
		}
	}
	switch {
	case x.typ == Timestamp && y.typ == Timestamp:
		return b.toCommonTimeKind(x, y)
	case x.typ == y.typ && x.typ != Null && (x.typ != Double || x.floatKind == y.floatKind && x.places == y.places):
		return x, y
	case x.typ == Null && y.typ == Null:
		return b.nullRegister(x.n, BigInt), b.nullRegister(y.n, BigInt)
	case x.typ == Null:
		return b.nullRegister(x.n, y.typ), y
	case y.typ == Null:
		return x, b.nullRegister(y.n, x.typ)
	case x.typ.isNumeric() && y.typ.isNumeric():
		as, to := commonFloatKind(x, y), max(x.places, y.places)
		return b.toFloatKind(x, as, to), b.toFloatKind(y, as, to)
	case x.typ == Timestamp && y.n.Op == OpText:
		return b.toCommonTimeKind(x, b.compileTimeLiteral(y.n))
	case y.typ == Timestamp && x.n.Op == OpText:
		return b.toCommonTimeKind(b.compileTimeLiteral(x.n), y)
	case comparing && x.typ == Boolean && y.typ.isNumeric():
		return b.compileCast(x.n, x, y.typ), y
	case comparing && y.typ == Boolean && x.typ.isNumeric():
		return x, b.compileCast(y.n, y, x.typ)
	}
	if y.typ == VarChar && x.typ != VarChar && x.n.Op != OpText {
		x, y = y, x // swap the operands, so that x is the one of type text
	}
	remedy := fmt.Sprintf("write CAST(%s AS %s)", truncateForMessage(x.n.String()), y.typ)
	switch {
	case x.n.Op == OpText && y.typ.isNumeric():
		if _, err := strconv.ParseFloat(x.n.Name, 64); err == nil {
			remedy = "write " + x.n.Name + " without quotes"
		} else if _, err := tidemill.ParseTime(x.n.Name); err == nil {
			remedy = adviceForNumberAsTime(y.n)
		} else {
			remedy = fmt.Sprintf("write CAST(%s AS VARCHAR)", truncateForMessage(y.n.String()))
		}
	case x.typ == VarChar && (y.n.Op == OpWhole || y.n.Op == OpNumber):
		remedy = fmt.Sprintf("write %s, or CAST(%s AS DOUBLE)", QuoteText(y.n.Name), truncateForMessage(x.n.String()))
	case y.typ == Timestamp && x.typ.isNumeric() || x.typ == Timestamp && y.typ.isNumeric():
		if x.typ != Timestamp {
			x, y = y, x
		}
		remedy = fmt.Sprintf("write EXTRACT(EPOCH FROM %s), in seconds", truncateForMessage(x.n.String()))
	}
	what := "%s is %s, and %s is %s"
	if !comparing {
		what = "values of one column have one type: " + what
	}
	fail(n.At, remedy, what, truncateForMessage(x.n.String()), x.typ.describe(), truncateForMessage(y.n.String()), y.typ.describe())
	return x, y
}

// toCommonTimeKind converts a date or local time to an instant in the job's zone if the other time is an instant. A cast text stays as
// it is, because it may have had an offset.
func (b *programBuilder) toCommonTimeKind(x, y typedRegister) (typedRegister, typedRegister) {
	if !b.hasZone() || x.timeKind.isInstant() == y.timeKind.isInstant() {
		return x, y
	}
	clock, _ := zone.New(b.p.timeZone) // the check of the job reports an unknown zone
	toInstant := func(v typedRegister) typedRegister {
		if v.timeKind.isInstant() || v.n.Op == OpCast {
			return v
		}
		return b.addInstruction(v.n, Timestamp, func(to int) instruction {
			return timeZoneInstruction(v.reg, to, clock, (*zone.Converter).ToInstant)
		}).withType(Timestamp, absoluteTime)
	}
	return toInstant(x), toInstant(y)
}

// hasZone reports whether local times differ from instants.
func (b *programBuilder) hasZone() bool { return b.p.timeZone != "" && !b.p.former.UTCDates }

func (b *programBuilder) compileIn(n *Node) typedRegister {
	x := b.compile(n.Args[0])
	if x.typ == VarChar && !slices.ContainsFunc(n.Args[1:], func(a *Node) bool { return a.Op != OpText }) {
		set := map[string]bool{}
		for _, a := range n.Args[1:] {
			set[a.Name] = true
		}
		if empty := slices.IndexFunc(n.Args[1:], func(a *Node) bool { return a.Name == "" }); empty >= 0 {
			x = b.nullAsEmptyForEquality(n, x, b.compile(n.Args[1+empty]))
		}
		return b.addInstruction(n, Boolean, func(to int) instruction { return inSetInstruction(x.reg, to, set, vectorTexts) })
	}
	if x.typ == BigInt && !slices.ContainsFunc(n.Args[1:], func(a *Node) bool { _, ok := a.intLiteral(); return !ok }) {
		set := map[int64]bool{}
		for _, a := range n.Args[1:] {
			i, _ := a.intLiteral()
			set[i] = true
		}
		return b.addInstruction(n, Boolean, func(to int) instruction { return inSetInstruction(x.reg, to, set, vectorInts) })
	}
	var found typedRegister
	for i, a := range n.Args[1:] {
		v := b.compile(a)
		same := b.nullRegister(a, Boolean)
		if v.typ != Null {
			same = b.compileComparison(n, x, v, "=")
		}
		if i == 0 {
			found = same
			continue
		}
		was := found
		found = b.addInstruction(n, Boolean, func(to int) instruction { return andOrInstruction(was.reg, same.reg, to, true) })
	}
	return found
}

// compileCase compiles a CASE expression, nesting its branches from the last to the first.
func (b *programBuilder) compileCase(n *Node) typedRegister {
	args, condition := n.Args, b.compileCondition
	if n.Op == OpCaseOf {
		operand := b.compile(args[0])
		args, condition = args[1:], func(when *Node) typedRegister {
			return b.compileComparison(when, operand, b.compile(when.Args[0]), "=")
		}
	}
	last := len(args) - 1
	conds := make([]typedRegister, 0, last/2)
	results := make([]typedRegister, 0, last/2+1)
	for i := 0; i < last; i += 2 {
		conds, results = append(conds, condition(args[i])), append(results, b.compile(args[i+1]))
	}
	results = b.unifyResultTypes(n, append(results, b.compile(args[last])))
	out := results[len(results)-1]
	for i := len(conds) - 1; i >= 0; i-- {
		cond, then, otherwise := conds[i], results[i], out
		out = b.addInstruction(n, then.typ, func(to int) instruction { return ifElseInstruction(cond.reg, then.reg, otherwise.reg, to, then.typ) })
		out.timeKind, out.floatKind, out.places = then.timeKind, then.floatKind, then.places
	}
	return out
}

// unifyResultTypes converts the alternative values of one result to a common type.
func (b *programBuilder) unifyResultTypes(n *Node, vs []typedRegister) []typedRegister {
	for i := 1; i < len(vs); i++ { // widen the first value to the common type, then convert the others to it
		vs[0], _ = b.toCommonType(n, vs[0], vs[i], false)
	}
	for i := 1; i < len(vs); i++ {
		vs[0], vs[i] = b.toCommonType(n, vs[0], vs[i], false)
	}
	return vs
}
