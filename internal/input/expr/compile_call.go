package expr

import (
	"fmt"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/text/logtemplate"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// truncatedExprStringer is a fmt.Stringer that prints an expression, shortened for an error message. It defers the formatting until a
// message needs it.
type truncatedExprStringer struct{ n *Node }

func (c truncatedExprStringer) String() string { return truncateForMessage(c.n.String()) }

func adviceForNumberAsTime(n *Node) string {
	return fmt.Sprintf("write TO_TIMESTAMP(%[1]s) for seconds, EPOCH_MS(%[1]s) for milliseconds, or (%[1]s)::VARCHAR::TIMESTAMP for dates such as 20260301", truncatedExprStringer{n})
}

func (b *programBuilder) compileExtract(n *Node) typedRegister {
	v := b.compile(n.Args[0])
	arg := truncatedExprStringer{n.Args[0]}
	switch {
	case v.typ == Null:
		v = b.nullRegister(n, Timestamp)
	case v.typ == BigInt:
		fail(n.Args[0].At, adviceForNumberAsTime(n.Args[0]), "%s is a whole number, not a time", arg)
	case v.typ == VarChar:
		fail(n.Args[0].At, fmt.Sprintf("write CAST(%s AS TIMESTAMP)", arg), "%s is text, not a time", arg)
	case v.typ != Timestamp:
		fail(n.Args[0].At, "give a column of times", "%s is %s, not a time", arg, v.typ.describe())
	}
	if n.Name == "EPOCH" {
		return b.addInstruction(n, Double, func(to int) instruction { return epochSecondsInstruction(v.reg, to) })
	}
	return b.addInstruction(n, BigInt, func(to int) instruction { return extractInstruction(v.reg, to, n.Name) })
}

// compileAtTimeZone compiles AT TIME ZONE, which converts absolute times to local times in a zone, and local times to absolute
// times.
func (b *programBuilder) compileAtTimeZone(n *Node) typedRegister {
	v := b.compile(n.Args[0])
	arg := truncatedExprStringer{n.Args[0]}
	switch {
	case v.typ == Null:
		return b.nullRegister(n, Timestamp)
	case v.n.Op == OpText:
		v = b.compileTimeLiteral(v.n)
	case v.typ == VarChar:
		fail(n.Args[0].At, fmt.Sprintf("write CAST(%s AS TIMESTAMP)", arg), "%s is text, not a time", arg)
	case v.typ != Timestamp:
		fail(n.Args[0].At, adviceForNumberAsTime(n.Args[0]), "%s is %s, not a time", arg, v.typ.describe())
	}
	clock, err := zone.New(n.Name)
	if err != nil || n.Name == "" {
		fail(n.At, "write one such as 'Europe/Berlin', 'America/New_York' or 'UTC'", "there is no time zone %s", QuoteText(truncateForMessage(n.Name)))
	}
	if v.timeKind == absoluteTime {
		return b.addInstruction(n, Timestamp, func(to int) instruction { return timeZoneInstruction(v.reg, to, clock, (*zone.Converter).ToWallClock) })
	}
	return b.addInstruction(n, Timestamp, func(to int) instruction { return timeZoneInstruction(v.reg, to, clock, (*zone.Converter).ToInstant) }).withType(Timestamp, absoluteTime)
}

func timeZoneInstruction(x, to int, of *zone.Converter, f func(*zone.Converter, int64) int64) instruction {
	return func(e *Evaluator) {
		v, z, _ := unaryOperandAndResult(e, x, to, vectorInts, vectorInts)
		clock := of.Again()
		for i := range z {
			z[i] = f(clock, v[i])
		}
	}
}

// compileLogFunction compiles REGEXP_EXTRACT, REGEXP_MATCHES or LOG_TEMPLATE.
func (b *programBuilder) compileLogFunction(n *Node) typedRegister {
	b.p.slow = true
	switch n.Name {
	case "REGEXP_EXTRACT":
		return b.compileRegexpExtract(n)
	case "REGEXP_MATCHES":
		return b.compileRegexpMatches(n)
	}
	v := b.compileTextOperand(n.Args[0], n.Name)
	template := LogTemplateFunction(b.p.former)
	return b.addInstruction(n, VarChar, func(to int) instruction { return mapTextsInstruction(v.reg, to, template) })
}

// LogTemplateFunction returns the function that LOG_TEMPLATE computes.
func LogTemplateFunction(former tidemill.Former) func(message string) string {
	if former.CutTracebacks {
		return logtemplate.Of
	}
	return logtemplate.WithException
}

// compileChoice compiles COALESCE, GREATEST or LEAST. Each returns one of its arguments, and null only if all are null.
func (b *programBuilder) compileChoice(n *Node) typedRegister {
	vs := make([]typedRegister, len(n.Args))
	for i, a := range n.Args {
		vs[i] = b.compile(a)
	}
	vs = b.unifyResultTypes(n, vs)
	out := vs[len(vs)-1]
	for _, first := range slices.Backward(vs[:len(vs)-1]) {
		then := out
		out = b.addInstruction(n, first.typ, func(to int) instruction { return coalesce(first.reg, then.reg, to, first.typ) })
		if op := map[string]string{"GREATEST": ">", "LEAST": "<"}[n.Name]; op != "" {
			wins, otherwise := b.compareAlike(n, then, first, op), out
			out = b.addInstruction(n, first.typ, func(to int) instruction { return ifElseInstruction(wins.reg, then.reg, otherwise.reg, to, first.typ) })
		}
		out.timeKind, out.floatKind, out.places = first.timeKind, first.floatKind, first.places
	}
	return out
}

func (b *programBuilder) compileCall(n *Node) typedRegister {
	numbers := n.Name + " takes a number"
	switch n.Name {
	case "REGEXP_EXTRACT", "REGEXP_MATCHES", "LOG_TEMPLATE":
		return b.compileLogFunction(n)
	case "SCORE":
		return b.compileScore(n)
	case "COALESCE", "GREATEST", "LEAST":
		return b.compileChoice(n)
	case "NULLIF":
		x, y := b.compile(n.Args[0]), b.compile(n.Args[1])
		same := b.compileComparison(n, x, y, "=")
		none := b.nullRegister(n, x.typ)
		out := b.addInstruction(n, x.typ, func(to int) instruction { return ifElseInstruction(same.reg, none.reg, x.reg, to, x.typ) })
		out.timeKind, out.floatKind, out.places = x.timeKind, x.floatKind, x.places
		return out
	case "LOWER", "UPPER", "TRIM":
		v := b.compileTextOperand(n.Args[0], n.Name)
		return b.addInstruction(n, VarChar, func(to int) instruction { return mapTextsInstruction(v.reg, to, textFunctions[n.Name]) })
	case "LENGTH":
		v := b.compileTextOperand(n.Args[0], n.Name)
		return b.addInstruction(n, BigInt, func(to int) instruction { return lengthInstruction(v.reg, to) })
	case "SUBSTRING":
		args := []int{b.compileTextOperand(n.Args[0], n.Name).reg}
		for _, a := range n.Args[1:] {
			v := b.compileNumericOperand(a, n.Name+" takes whole numbers after the text")
			if v.typ != BigInt {
				fail(a.At, "characters are counted from 1", "SUBSTRING takes whole numbers after the text, not %s", truncateForMessage(a.String()))
			}
			args = append(args, v.reg)
		}
		return b.addInstruction(n, VarChar, func(to int) instruction { return substringInstruction(args, to) })
	case "TO_TIMESTAMP", "EPOCH_MS":
		v := b.compileNumericOperand(n.Args[0], numbers)
		scale, is := int64(1_000_000), absoluteTime
		if n.Name == "EPOCH_MS" {
			scale, is = 1000, utcTime
		}
		if v.typ == BigInt {
			by := constantRegister(b, n, BigInt, scale, vectorInts)
			return b.addInstruction(n, Timestamp, func(to int) instruction { return binaryIntInstruction(v.reg, by.reg, to, mulInts) }).withType(Timestamp, is)
		}
		by := constantRegister(b, n, Double, float64(scale), vectorFloats)
		return b.compileCast(n, b.addInstruction(n, Double, func(to int) instruction { return arithmeticInstruction(v.reg, by.reg, to, "*") }), BigInt).withType(Timestamp, is)
	case "POWER":
		x, y := b.toDouble(b.compileNumericOperand(n.Args[0], numbers)), b.toDouble(b.compileNumericOperand(n.Args[1], numbers))
		return b.addInstruction(n, Double, func(to int) instruction { return arithmeticInstruction(x.reg, y.reg, to, "POWER") })
	case "ROUND":
		v, places := b.compileNumericOperand(n.Args[0], numbers), int64(0)
		if len(n.Args) > 1 {
			ok := false
			if places, ok = n.Args[1].intLiteral(); !ok || places < -15 || places > 15 {
				fail(n.Args[1].At, "write ROUND(x, 2)", "ROUND takes a number of places from -15 to 15")
			}
		}
		if v.typ == BigInt {
			return b.addInstruction(n, BigInt, func(to int) instruction { return roundInts(v.reg, to, places) })
		}
		round := roundToPlacesFunc(places)
		if v.floatKind == decimal {
			round = decimalRounder(v.places, int(places))
		}
		out := b.addInstruction(n, Double, func(to int) instruction { return mapFloatsInstruction(v.reg, to, round) })
		if v.floatKind == decimal {
			out.floatKind, out.places = decimal, max(0, min(v.places, int(places)))
			return out
		}
		return b.roundToPrecision(out, v.floatKind, 0)
	}
	v := b.compileNumericOperand(n.Args[0], numbers)
	if v.typ == BigInt {
		switch n.Name {
		case "ABS":
			return b.addInstruction(n, BigInt, func(to int) instruction { return absInts(v.reg, to) })
		case "FLOOR", "CEIL":
			return v
		}
	}
	v = b.toDouble(v)
	out := b.addInstruction(n, Double, func(to int) instruction { return mapFloatsInstruction(v.reg, to, numberFunctions[n.Name]) })
	switch n.Name {
	case "ABS":
		out.floatKind, out.places = v.floatKind, v.places
	case "FLOOR", "CEIL":
		out.floatKind = v.floatKind
	}
	return out
}
