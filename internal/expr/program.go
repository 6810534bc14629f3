package expr

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/colname"
	"github.com/tidemill/tidemill/internal/zone"
)

// Type is the type of an expression's values.
type Type uint8

// Expression types, named as in CAST.
const (
	Null   Type = iota // the type of the NULL literal
	BigInt             // a 64-bit integer
	Double             // a 64-bit float
	Boolean
	VarChar
	Timestamp // a time in UTC
)

func (t Type) String() string {
	return [...]string{"NULL", "BIGINT", "DOUBLE", "BOOLEAN", "VARCHAR", "TIMESTAMP"}[t]
}

// words describes the type for messages, as in "x is a number".
func (t Type) words() string {
	return [...]string{"null", "a whole number", "a number", "true or false", "text", "a time"}[t]
}

func (t Type) number() bool { return t == BigInt || t == Double }

// TypeOf returns the expression type for a column's Arrow type. ok is false for unsupported types, such as lists.
func TypeOf(t arrow.DataType) (typ Type, ok bool) {
	switch t.ID() {
	case arrow.INT8, arrow.INT16, arrow.INT32, arrow.INT64, arrow.UINT8, arrow.UINT16, arrow.UINT32, arrow.UINT64:
		return BigInt, true
	case arrow.FLOAT16, arrow.FLOAT32, arrow.FLOAT64:
		return Double, true
	case arrow.BOOL:
		return Boolean, true
	case arrow.TIMESTAMP, arrow.DATE32, arrow.DATE64:
		return Timestamp, true
	case arrow.STRING, arrow.LARGE_STRING, arrow.STRING_VIEW, arrow.BINARY, arrow.LARGE_BINARY, arrow.BINARY_VIEW, arrow.FIXED_SIZE_BINARY:
		return VarChar, true
	case arrow.DICTIONARY:
		return TypeOf(t.(*arrow.DictionaryType).ValueType)
	}
	return Null, false
}

// Arrow returns the Arrow type of a column with values of type t.
func (t Type) Arrow() arrow.DataType {
	switch t {
	case Double:
		return arrow.PrimitiveTypes.Float64
	case Boolean:
		return arrow.FixedWidthTypes.Boolean
	case VarChar:
		return arrow.BinaryTypes.String
	case Timestamp:
		return &arrow.TimestampType{Unit: arrow.Microsecond}
	}
	return arrow.PrimitiveTypes.Int64
}

// timeKind distinguishes the SQL types of Timestamp values.
type timeKind uint8

const (
	localTime    timeKind = iota // a wall-clock time without a zone: TIMESTAMP
	dateOnly                     // a calendar day: DATE
	utcTime                      // a TIMESTAMP without a zone that is known to be in UTC
	absoluteTime                 // an absolute time: TIMESTAMP WITH TIME ZONE
)

// Program computes an expression. It is immutable and safe for concurrent use.
type Program struct {
	Type     Type
	timeKind timeKind
	inputs   []input
	steps    []step
	fixed    []func(v *vector, n int) // for each constant register, the function that fills it; nil for other registers
	result   int                      // index of the register that holds the result
	columns  []string
	node     *Node
	schema   *arrow.Schema
	files    *files
	slow     bool // the program evaluates a model with SCORE
}

// wider recompiles the program for a schema in which some integer columns have been widened to floats. It returns nil
// if the types differ in any other way.
func (p *Program) wider(rows *arrow.Schema) *Program {
	fields := p.schema.Fields()
	for _, name := range p.columns {
		at := rows.FieldIndices(name)
		if len(at) == 0 {
			continue
		}
		i := p.schema.FieldIndices(name)[0]
		f := fields[i]
		was, _ := TypeOf(f.Type)
		if is, _ := TypeOf(rows.Field(at[0]).Type); was != is && !(was == BigInt && is == Double) {
			return nil
		}
		fields[i].Type = rows.Field(at[0]).Type
	}
	again, err := compileFor(p.node, arrow.NewSchema(fields, nil), p.files, false)
	if err != nil {
		return nil
	}
	return again
}

// step computes one register from other registers.
type step func(e *Evaluator)

// input is a column that is loaded into a register.
type input struct {
	name string
	typ  Type
	reg  int
}

// Columns returns the names of the columns that the program reads.
func (p *Program) Columns() []string { return p.columns }

// Compile type-checks an expression against the columns of a topic. The error is an *Error. If a column name in n
// differs from the topic's only in case, Compile changes it to the topic's spelling.
func Compile(n *Node, schema *arrow.Schema) (p *Program, err error) {
	return compileFor(n, schema, nil, true)
}

// compileFor is like Compile, but lets SCORE use the model files in f. If f is nil, SCORE is not allowed. Unless
// suggest is set, the error for an unknown column has no remedy, which saves a search of the whole schema.
func compileFor(n *Node, schema *arrow.Schema, f *files, suggest bool) (p *Program, err error) {
	defer Catch(&err)
	b := builder{schema: schema, files: f, suggest: suggest, p: &Program{node: n, schema: schema, files: f}}
	v := b.compile(n)
	if v.typ == Null {
		fail(n.At, "cast it: CAST(NULL AS DOUBLE)", "%s is always null", clip(n.String()))
	}
	b.p.Type, b.p.timeKind, b.p.result = v.typ, v.timeKind, v.reg
	for _, in := range b.p.inputs {
		b.p.columns = append(b.p.columns, in.name)
	}
	return b.p, nil
}

// builder compiles nodes into a Program. It must compile each node only once, because compiling a node twice doubles
// the cost at every level of nesting. For the same reason, it formats a node only when it fails.
type builder struct {
	schema  *arrow.Schema
	files   *files
	suggest bool
	p       *Program
	read    map[string]value // columns resolved so far, keyed by both their written name and the topic's spelling
}

// value is a register together with its static type information.
type value struct {
	reg      int
	typ      Type
	n        *Node
	timeKind timeKind
	fraction
	places int // number of decimal places, for a decimal
}

// register allocates a register and returns its index. fill fills a constant register, and is nil for any other.
func (b *builder) register(fill func(v *vector, n int)) int {
	b.p.fixed = append(b.p.fixed, fill)
	return len(b.p.fixed) - 1
}

// step adds a step that computes a new register, and returns that register's value.
func (b *builder) step(n *Node, typ Type, of func(to int) step) value {
	to := b.register(nil)
	b.p.steps = append(b.p.steps, of(to))
	return value{reg: to, typ: typ, n: n}
}

// constant makes a value that is the same in each row.
func constant[T any](b *builder, n *Node, typ Type, v T, of func(*vector) *[]T) value {
	return value{reg: b.register(func(to *vector, rows int) {
		resize(&to.null, rows)
		clear(to.null)
		for i := range resize(of(to), rows) {
			(*of(to))[i] = v
		}
	}), typ: typ, n: n}
}

func (b *builder) null(n *Node, typ Type) value {
	return value{reg: b.register(func(to *vector, rows int) {
		to.resize(typ, rows)
		for i := range to.null {
			to.null[i] = isNull
		}
	}), typ: typ, n: n}
}

func (b *builder) compile(n *Node) value {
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
		v.fraction, v.places = literal(n.Name)
		return v
	case OpText:
		return constant(b, n, VarChar, n.Name, textsOf)
	case OpTime:
		return b.moment(n)
	case OpNeg:
		v := b.number(n.Args[0], "- takes a number")
		if v.typ == BigInt {
			return b.step(n, BigInt, func(to int) step { return negInts(v.reg, to) })
		}
		neg := b.step(n, Double, func(to int) step { return mapNums(v.reg, to, func(x float64) float64 { return -x }) })
		neg.fraction, neg.places = v.fraction, v.places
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
		return b.in(n)
	case OpBetween:
		x := b.compile(n.Args[0])
		low, high := b.compare(n, x, b.compile(n.Args[1]), ">="), b.compare(n, x, b.compile(n.Args[2]), "<=")
		return b.step(n, Boolean, func(to int) step { return logic(low.reg, high.reg, to, false) })
	case OpLike:
		x, y := b.text(n.Args[0], "LIKE"), b.text(n.Args[1], "LIKE")
		return b.step(n, Boolean, func(to int) step { return likeStep(x.reg, y.reg, to) })
	case OpCase, OpCaseOf:
		return b.cases(n)
	case OpCast:
		return b.cast(n, b.compile(n.Args[0]), castTypes[n.Name])
	case OpExtract:
		return b.extract(n)
	case OpZone:
		return b.zone(n)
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
func (b *builder) column(n *Node) value {
	v, known := b.read[n.Name]
	if !known {
		if b.read == nil {
			b.read = map[string]value{}
		}
		written, f := n.Name, b.field(n)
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

// field finds a column of the topic. Without an exact match, it accepts a single name that differs only in case.
func (b *builder) field(n *Node) arrow.Field {
	f, ok := colname.Field(b.schema, n.Name)
	if !ok {
		b.noColumn(n)
	}
	return f
}

// newInput adds a column to those that the program reads.
func (b *builder) newInput(n *Node, f arrow.Field) value {
	if n.Name != f.Name {
		n.Name = f.Name
	}
	typ, ok := TypeOf(f.Type)
	if !ok {
		fail(n.At, "use a column of numbers, texts or times", "column %q has type %s", f.Name, f.Type)
	}
	is, part := localTime, double
	switch {
	case f.Type.ID() == arrow.TIMESTAMP && !zone.Local(f):
		is = absoluteTime
	case f.Type.ID() == arrow.DATE32 || f.Type.ID() == arrow.DATE64:
		is = dateOnly
	case f.Type.ID() == arrow.FLOAT32 || f.Type.ID() == arrow.FLOAT16:
		part = float
	}
	in := input{f.Name, typ, b.register(nil)}
	b.p.inputs = append(b.p.inputs, in)
	return value{in.reg, typ, n, is, part, 0}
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

// moment compiles a time literal.
func (b *builder) moment(n *Node) value {
	t, err := tidemill.ParseTime(strings.TrimSpace(n.Name))
	if err != nil {
		fail(n.At, "write '2026-01-31' or '2026-01-31 12:00:00'", "%s is not a valid time", QuoteText(clip(n.Name)))
	}
	return constant(b, n, Timestamp, t.UnixMicro(), intsOf)
}

func (b *builder) number(n *Node, what string) value { return b.asNumber(n, b.compile(n), what) }

// asNumber checks that v, the value of n, is a number.
func (b *builder) asNumber(n *Node, v value, what string) value {
	switch {
	case v.typ == Null:
		return b.null(n, Double)
	case v.typ.number():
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

func (b *builder) text(n *Node, what string) value {
	v := b.compile(n)
	switch {
	case v.typ == Null:
		return b.null(n, VarChar)
	case v.typ == Boolean && what == "||":
		fail(n.At, "write OR between conditions", "|| joins texts, and %s is true or false", clip(n.String()))
	case v.typ != VarChar:
		fail(n.At, fmt.Sprintf("write CAST(%s AS VARCHAR)", clip(n.String())), "%s takes text, and %s is %s", what, clip(n.String()), v.typ.words())
	}
	return v
}

func (b *builder) condition(n *Node) value {
	v := b.compile(n)
	switch {
	case v.typ == Null:
		return b.null(n, Boolean)
	case v.typ.number():
		fail(n.At, fmt.Sprintf("write %s <> 0", clip(n.String())), "a condition is missing, %s is %s", clip(n.String()), v.typ.words())
	case v.typ != Boolean:
		fail(n.At, fmt.Sprintf("write a comparison, such as %s IS NOT NULL", clip(n.String())), "a condition is missing, %s is %s", clip(n.String()), v.typ.words())
	}
	return v
}

// double converts a number to type Double.
func (b *builder) double(v value) value {
	if v.typ == Double {
		return v
	}
	was := v
	v = b.cast(v.n, v, Double)
	if was.typ == BigInt {
		v.fraction = decimal
	}
	return v
}

func (b *builder) arithmetic(n *Node) value {
	x, y := b.compile(n.Args[0]), b.compile(n.Args[1])
	if n.Op == "+" || n.Op == "-" {
		noTimes(n, x, y)
	}
	what := string(n.Op) + " takes numbers"
	x, y = b.asNumber(n.Args[0], x, what), b.asNumber(n.Args[1], y, what)
	if x.typ == BigInt && y.typ == BigInt && n.Op != "/" {
		f := map[Op]func(x, y int64) (int64, bool){"+": addInts, "-": subInts, "*": mulInts, "%": modInts}[n.Op]
		return b.step(n, BigInt, func(to int) step { return mapInts2(x.reg, y.reg, to, f) })
	}
	as, to := common(x, y), places(n.Op, x, y)
	if n.Op == "/" && as == decimal {
		as = double
	}
	x, y = b.kind(x, as, x.places), b.kind(y, as, y.places)
	return b.rounded(b.step(n, Double, func(to int) step { return arithmetic(x.reg, y.reg, to, n.Op) }), as, to)
}

// noTimes rejects arithmetic on two times and + on two texts, with advice on what to write instead.
func noTimes(n *Node, x, y value) {
	switch {
	case x.typ == Timestamp && y.typ == Timestamp:
		fail(n.At, fmt.Sprintf("write EXTRACT(EPOCH FROM %s) - EXTRACT(EPOCH FROM %s), in seconds", clip(x.n.String()), clip(y.n.String())), "times cannot be subtracted")
	case n.Op == "+" && x.typ == VarChar && y.typ == VarChar:
		fail(n.At, "write ||", "+ takes numbers, not text")
	}
}

// compare makes a comparison of two values.
func (b *builder) compare(n *Node, x, y value, op string) value {
	x, y = b.alike(n, x, y, true)
	return b.step(n, Boolean, func(to int) step {
		switch x.typ {
		case Double:
			return compareStep(x.reg, y.reg, to, op, numsOf)
		case VarChar:
			return compareStep(x.reg, y.reg, to, op, textsOf)
		case Boolean:
			return compareStep(x.reg, y.reg, to, op, bitsOf)
		}
		return compareStep(x.reg, y.reg, to, op, intsOf)
	})
}

// alike converts two values to a common type. comparing is set if they will be compared, rather than merged into one
// result.
func (b *builder) alike(n *Node, x, y value, comparing bool) (value, value) {
	if comparing {
		for _, v := range []value{x, y} {
			if v.n.Op == OpNull {
				other := x
				if v == x {
					other = y
				}
				fail(v.n.At, fmt.Sprintf("write %s IS NULL", clip(other.n.String())), "nothing equals NULL")
			}
		}
	}
	switch {
	case x.typ == y.typ && x.typ != Null && (x.typ != Double || x.fraction == y.fraction && x.places == y.places):
		return x, y
	case x.typ == Null && y.typ == Null:
		return b.null(x.n, BigInt), b.null(y.n, BigInt)
	case x.typ == Null:
		return b.null(x.n, y.typ), y
	case y.typ == Null:
		return x, b.null(y.n, x.typ)
	case x.typ.number() && y.typ.number():
		as, to := common(x, y), max(x.places, y.places)
		return b.kind(x, as, to), b.kind(y, as, to)
	case x.typ == Timestamp && y.n.Op == OpText:
		return x, b.moment(y.n)
	case y.typ == Timestamp && x.n.Op == OpText:
		return b.moment(x.n), y
	case comparing && x.typ == Boolean && y.typ.number():
		return b.cast(x.n, x, y.typ), y
	case comparing && y.typ == Boolean && x.typ.number():
		return x, b.cast(y.n, y, x.typ)
	}
	if y.typ == VarChar && x.typ != VarChar && x.n.Op != OpText {
		x, y = y, x // from here on, x is the text value
	}
	remedy := fmt.Sprintf("write CAST(%s AS %s)", clip(x.n.String()), y.typ)
	switch {
	case x.n.Op == OpText && y.typ.number():
		if _, err := strconv.ParseFloat(x.n.Name, 64); err == nil {
			remedy = "write " + x.n.Name + " without quotes"
		} else {
			remedy = fmt.Sprintf("write CAST(%s AS VARCHAR)", clip(y.n.String()))
		}
	case x.typ == VarChar && (y.n.Op == OpWhole || y.n.Op == OpNumber):
		remedy = fmt.Sprintf("write %s, or CAST(%s AS DOUBLE)", QuoteText(y.n.Name), clip(x.n.String()))
	case y.typ == Timestamp && x.typ.number() || x.typ == Timestamp && y.typ.number():
		if x.typ != Timestamp {
			x, y = y, x
		}
		remedy = fmt.Sprintf("write EXTRACT(EPOCH FROM %s), in seconds", clip(x.n.String()))
	}
	what := "%s is %s, and %s is %s"
	if !comparing {
		what = "values of one column have one type: " + what
	}
	fail(n.At, remedy, what, clip(x.n.String()), x.typ.words(), clip(y.n.String()), y.typ.words())
	return x, y
}

func (b *builder) in(n *Node) value {
	x := b.compile(n.Args[0])
	if x.typ == VarChar && !slices.ContainsFunc(n.Args[1:], func(a *Node) bool { return a.Op != OpText }) {
		set := map[string]bool{}
		for _, a := range n.Args[1:] {
			set[a.Name] = true
		}
		return b.step(n, Boolean, func(to int) step { return among(x.reg, to, set, textsOf) })
	}
	if x.typ == BigInt && !slices.ContainsFunc(n.Args[1:], func(a *Node) bool { _, ok := a.whole(); return !ok }) {
		set := map[int64]bool{}
		for _, a := range n.Args[1:] {
			i, _ := a.whole()
			set[i] = true
		}
		return b.step(n, Boolean, func(to int) step { return among(x.reg, to, set, intsOf) })
	}
	var found value
	for i, a := range n.Args[1:] {
		v := b.compile(a)
		same := b.null(a, Boolean)
		if v.typ != Null {
			same = b.compare(n, x, v, "=")
		}
		if i == 0 {
			found = same
			continue
		}
		was := found
		found = b.step(n, Boolean, func(to int) step { return logic(was.reg, same.reg, to, true) })
	}
	return found
}

// cases compiles a CASE expression, nesting its branches from the last to the first.
func (b *builder) cases(n *Node) value {
	args, condition := n.Args, b.condition
	if n.Op == OpCaseOf {
		operand := b.compile(args[0])
		args, condition = args[1:], func(when *Node) value { return b.compare(when, operand, b.compile(when.Args[0]), "=") }
	}
	last := len(args) - 1
	conds := make([]value, 0, last/2)
	results := make([]value, 0, last/2+1)
	for i := 0; i < last; i += 2 {
		conds, results = append(conds, condition(args[i])), append(results, b.compile(args[i+1]))
	}
	results = b.together(n, append(results, b.compile(args[last])))
	out := results[len(results)-1]
	for i := len(conds) - 1; i >= 0; i-- {
		cond, then, otherwise := conds[i], results[i], out
		out = b.step(n, then.typ, func(to int) step { return choose(cond.reg, then.reg, otherwise.reg, to, then.typ) })
		out.timeKind, out.fraction, out.places = then.timeKind, then.fraction, then.places
	}
	return out
}

// together converts the alternative values of one result to a common type.
func (b *builder) together(n *Node, vs []value) []value {
	for i := 1; i < len(vs); i++ { // widen the first value to the common type, then convert the others to it
		vs[0], _ = b.alike(n, vs[0], vs[i], false)
	}
	for i := 1; i < len(vs); i++ {
		vs[0], vs[i] = b.alike(n, vs[0], vs[i], false)
	}
	return vs
}

// clipped formats the beginning of a node lazily, only when a message needs it.
type clipped struct{ n *Node }

func (c clipped) String() string { return clip(c.n.String()) }

func (b *builder) extract(n *Node) value {
	v := b.compile(n.Args[0])
	arg := clipped{n.Args[0]}
	switch {
	case v.typ == Null:
		v = b.null(n, Timestamp)
	case v.typ == BigInt:
		fail(n.Args[0].At, fmt.Sprintf("write TO_TIMESTAMP(%s) for seconds, or EPOCH_MS(%s) for milliseconds", arg, arg), "%s is a whole number, not a time", arg)
	case v.typ == VarChar:
		fail(n.Args[0].At, fmt.Sprintf("write CAST(%s AS TIMESTAMP)", arg), "%s is text, not a time", arg)
	case v.typ != Timestamp:
		fail(n.Args[0].At, "give a column of times", "%s is %s, not a time", arg, v.typ.words())
	}
	if n.Name == "EPOCH" {
		return b.step(n, Double, func(to int) step { return epoch(v.reg, to) })
	}
	return b.step(n, BigInt, func(to int) step { return extractStep(v.reg, to, n.Name) })
}

// zone compiles AT TIME ZONE, which converts absolute times to local times in a zone, and local times to absolute
// times.
func (b *builder) zone(n *Node) value {
	v := b.compile(n.Args[0])
	arg := clipped{n.Args[0]}
	switch {
	case v.typ == Null:
		return b.null(n, Timestamp)
	case v.n.Op == OpText:
		v = b.moment(v.n)
	case v.typ == VarChar:
		fail(n.Args[0].At, fmt.Sprintf("write CAST(%s AS TIMESTAMP)", arg), "%s is text, not a time", arg)
	case v.typ != Timestamp:
		fail(n.Args[0].At, fmt.Sprintf("write TO_TIMESTAMP(%s) for seconds, or EPOCH_MS(%s) for milliseconds", arg, arg), "%s is %s, not a time", arg, v.typ.words())
	}
	clock, err := zone.New(n.Name)
	if err != nil || n.Name == "" {
		fail(n.At, "write one such as 'Europe/Berlin', 'America/New_York' or 'UTC'", "there is no time zone %s", QuoteText(clip(n.Name)))
	}
	if v.timeKind == absoluteTime {
		return b.step(n, Timestamp, func(to int) step { return zoneStep(v.reg, to, clock, (*zone.Clock).Shows) })
	}
	return b.step(n, Timestamp, func(to int) step { return zoneStep(v.reg, to, clock, (*zone.Clock).Moment) }).as(Timestamp, absoluteTime)
}

func zoneStep(x, to int, of *zone.Clock, f func(*zone.Clock, int64) int64) step {
	return func(e *Evaluator) {
		v, z, _ := unary(e, x, to, intsOf, intsOf)
		clock := of.Again()
		for i := range z {
			z[i] = f(clock, v[i])
		}
	}
}

func (b *builder) call(n *Node) value {
	numbers := n.Name + " takes a number"
	switch n.Name {
	case "SCORE":
		return b.score(n)
	case "COALESCE":
		vs := make([]value, len(n.Args))
		for i, a := range n.Args {
			vs[i] = b.compile(a)
		}
		vs = b.together(n, vs)
		out := vs[len(vs)-1]
		for i := len(vs) - 2; i >= 0; i-- {
			first, then := vs[i], out
			out = b.step(n, first.typ, func(to int) step { return coalesce(first.reg, then.reg, to, first.typ) })
			out.timeKind, out.fraction, out.places = first.timeKind, first.fraction, first.places
		}
		return out
	case "NULLIF":
		x, y := b.compile(n.Args[0]), b.compile(n.Args[1])
		same := b.compare(n, x, y, "=")
		none := b.null(n, x.typ)
		out := b.step(n, x.typ, func(to int) step { return choose(same.reg, none.reg, x.reg, to, x.typ) })
		out.timeKind, out.fraction, out.places = x.timeKind, x.fraction, x.places
		return out
	case "LOWER", "UPPER", "TRIM":
		v := b.text(n.Args[0], n.Name)
		return b.step(n, VarChar, func(to int) step { return mapTexts(v.reg, to, textFunctions[n.Name]) })
	case "LENGTH":
		v := b.text(n.Args[0], n.Name)
		return b.step(n, BigInt, func(to int) step { return length(v.reg, to) })
	case "SUBSTRING":
		args := []int{b.text(n.Args[0], n.Name).reg}
		for _, a := range n.Args[1:] {
			v := b.number(a, n.Name+" takes whole numbers after the text")
			if v.typ != BigInt {
				fail(a.At, "characters are counted from 1", "SUBSTRING takes whole numbers after the text, not %s", clip(a.String()))
			}
			args = append(args, v.reg)
		}
		return b.step(n, VarChar, func(to int) step { return substringStep(args, to) })
	case "TO_TIMESTAMP", "EPOCH_MS":
		v := b.number(n.Args[0], numbers)
		scale, is := int64(1_000_000), absoluteTime
		if n.Name == "EPOCH_MS" {
			scale, is = 1000, utcTime
		}
		if v.typ == BigInt {
			by := constant(b, n, BigInt, scale, intsOf)
			return b.step(n, Timestamp, func(to int) step { return mapInts2(v.reg, by.reg, to, mulInts) }).as(Timestamp, is)
		}
		by := constant(b, n, Double, float64(scale), numsOf)
		return b.cast(n, b.step(n, Double, func(to int) step { return arithmetic(v.reg, by.reg, to, "*") }), BigInt).as(Timestamp, is)
	case "POWER":
		x, y := b.double(b.number(n.Args[0], numbers)), b.double(b.number(n.Args[1], numbers))
		return b.step(n, Double, func(to int) step { return arithmetic(x.reg, y.reg, to, "POWER") })
	case "ROUND":
		v, places := b.number(n.Args[0], numbers), int64(0)
		if len(n.Args) > 1 {
			ok := false
			if places, ok = n.Args[1].whole(); !ok || places < -15 || places > 15 {
				fail(n.Args[1].At, "write ROUND(x, 2)", "ROUND takes a number of places from -15 to 15")
			}
		}
		if v.typ == BigInt {
			return b.step(n, BigInt, func(to int) step { return roundInts(v.reg, to, places) })
		}
		round := rounder(places)
		if v.fraction == decimal {
			round = roundPlaces(v.places, int(places))
		}
		out := b.step(n, Double, func(to int) step { return mapNums(v.reg, to, round) })
		if v.fraction == decimal {
			out.fraction, out.places = decimal, max(0, min(v.places, int(places)))
			return out
		}
		return b.rounded(out, v.fraction, 0)
	}
	v := b.number(n.Args[0], numbers)
	if v.typ == BigInt {
		switch n.Name {
		case "ABS":
			return b.step(n, BigInt, func(to int) step { return absInts(v.reg, to) })
		case "FLOOR", "CEIL":
			return v
		}
	}
	v = b.double(v)
	out := b.step(n, Double, func(to int) step { return mapNums(v.reg, to, numberFunctions[n.Name]) })
	switch n.Name {
	case "ABS":
		out.fraction, out.places = v.fraction, v.places
	case "FLOOR", "CEIL":
		out.fraction = v.fraction
	}
	return out
}

// as relabels v with another type that has the same representation.
func (v value) as(t Type, is timeKind) value { v.typ, v.timeKind = t, is; return v }

// cast converts a value to another type. A value that cannot be converted becomes null.
func (b *builder) cast(n *Node, v value, to Type) value {
	switch {
	case v.typ == to:
		v.fraction, v.places = double, 0
		return v
	case v.typ == Null:
		return b.null(n, to)
	case v.typ == Timestamp && to != VarChar:
		fail(n.At, fmt.Sprintf("write EXTRACT(EPOCH FROM %s), in seconds", clip(v.n.String())), "a time cannot be cast to %s", to)
	case to == Timestamp && v.typ != VarChar:
		fail(n.At, "write TO_TIMESTAMP(x) for seconds, or EPOCH_MS(x) for milliseconds", "%s cannot be cast to TIMESTAMP", v.typ.words())
	}
	return b.step(n, to, func(reg int) step {
		switch {
		case to == BigInt && v.typ == Double && v.fraction == decimal:
			return converted(v.reg, reg, numsOf, intsOf, wholeAway)
		case to == VarChar && v.typ == Double && v.fraction == decimal:
			return converted(v.reg, reg, numsOf, textsOf, func(x float64) (string, bool) { return strconv.FormatFloat(x, 'f', v.places, 64), true })
		case to == VarChar && v.typ == Double && v.fraction == float:
			return converted(v.reg, reg, numsOf, textsOf, func(x float64) (string, bool) { return textOfFloat(x), true })
		case to == VarChar && v.typ == Timestamp && v.timeKind == dateOnly:
			return converted(v.reg, reg, intsOf, textsOf, func(x int64) (string, bool) { return time.UnixMicro(x).UTC().Format(time.DateOnly), true })
		case to == VarChar && v.typ == Timestamp && v.timeKind == absoluteTime:
			return converted(v.reg, reg, intsOf, textsOf, func(x int64) (string, bool) {
				return time.UnixMicro(x).UTC().Format("2006-01-02 15:04:05.999999") + "+00", true
			})
		}
		return castStep(v.reg, reg, v.typ, to)
	})
}
