package expr_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill/internal/compute/kernel"
	"github.com/tidemill/tidemill/internal/input/expr"
)

var schema = arrow.NewSchema([]arrow.Field{
	{Name: "i", Type: arrow.PrimitiveTypes.Int64, Nullable: true},
	{Name: "j", Type: arrow.PrimitiveTypes.Int64, Nullable: true},
	{Name: "x", Type: arrow.PrimitiveTypes.Float64, Nullable: true},
	{Name: "y", Type: arrow.PrimitiveTypes.Float64, Nullable: true},
	{Name: "b", Type: arrow.FixedWidthTypes.Boolean, Nullable: true},
	{Name: "s", Type: arrow.BinaryTypes.String, Nullable: true},
	{Name: "u", Type: arrow.BinaryTypes.String, Nullable: true},
	{Name: "t", Type: arrow.FixedWidthTypes.Timestamp_ms, Nullable: true},
}, nil)

// row is one row of a test batch, in which nil means null. Times are in milliseconds.
type row map[string]any

func randomRow(r *rand.Rand) row {
	out := row{
		"i": r.Int64N(21) - 10, "j": r.Int64N(2000) - 1000, "x": math.Round(r.NormFloat64()*1000) / 100, "y": float64(r.IntN(7) - 3), "b": r.IntN(2) == 1,
		"s": []string{"", "a", "B", " ab ", "Grüße", "a%c", "12", "-3.5", "true", "x_y"}[r.IntN(10)], "u": []string{"a", "ab", "b", "2026-01-31"}[r.IntN(4)],
		"t": r.Int64N(4e12) - 1e12,
	}
	for name := range out {
		if r.IntN(6) == 0 {
			out[name] = nil
		}
	}
	return out
}

func batch(rows []row) arrow.RecordBatch {
	b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
	defer b.Release()
	for _, row := range rows {
		for i, f := range schema.Fields() {
			switch v := row[f.Name].(type) {
			case nil:
				b.Field(i).AppendNull()
			case int64:
				if t, ok := b.Field(i).(*array.TimestampBuilder); ok {
					t.Append(arrow.Timestamp(v))
				} else {
					b.Field(i).(*array.Int64Builder).Append(v)
				}
			case float64:
				b.Field(i).(*array.Float64Builder).Append(v)
			case bool:
				b.Field(i).(*array.BooleanBuilder).Append(v)
			case string:
				b.Field(i).(*array.StringBuilder).Append(v)
			}
		}
	}
	return b.NewRecordBatch()
}

// random returns the text of a random expression of type t.
func random(r *rand.Rand, t expr.Type, depth int) string {
	e := func(t expr.Type) string { return random(r, t, depth-1) }
	pick := func(of ...string) string { return of[r.IntN(len(of))] }
	if depth == 0 || r.IntN(8) == 0 {
		switch t {
		case expr.BigInt:
			return pick("i", "j", "0", "1", "-7", "13")
		case expr.Double:
			return pick("x", "y", "5e-1", "-2.25e0", "1e2", ".5e0") // generate only doubles here; TestKinds covers the other kinds of numbers
		case expr.Boolean:
			return pick("b", "TRUE", "FALSE", "i > 0", "s IS NULL", "x IS NOT NULL")
		case expr.VarChar:
			return pick("s", "u", "'a'", "'it''s'", "''")
		}
		return pick("t", "TIMESTAMP '2026-01-31 12:30:15'")
	}
	number := []expr.Type{expr.BigInt, expr.Double}[r.IntN(2)]
	any := []expr.Type{expr.BigInt, expr.Double, expr.VarChar, expr.Timestamp}[r.IntN(4)]
	switch r.IntN(5) {
	case 0:
		return fmt.Sprintf("CASE WHEN %s THEN %s WHEN %s THEN %s ELSE %s END", e(expr.Boolean), e(t), e(expr.Boolean), e(t), pick(e(t), "NULL"))
	case 1:
		return fmt.Sprintf("COALESCE(%s, %s)", e(t), e(t))
	case 2:
		return fmt.Sprintf("NULLIF(%s, %s)", e(t), e(t))
	}
	switch t {
	case expr.BigInt:
		switch r.IntN(5) {
		case 0:
			return fmt.Sprintf("LENGTH(%s)", e(expr.VarChar))
		case 1:
			return fmt.Sprintf("EXTRACT(%s FROM %s)", pick("YEAR", "QUARTER", "MONTH", "WEEK", "DAY", "DOW", "ISODOW", "DOY", "HOUR", "MINUTE", "SECOND"), e(expr.Timestamp))
		case 2:
			return fmt.Sprintf("CAST(%s AS BIGINT)", e(pickType(r, expr.BigInt, expr.Double, expr.Boolean, expr.VarChar)))
		case 3:
			return fmt.Sprintf("%s(%s)", pick("ABS", "ROUND", "-", "FLOOR"), e(t))
		}
		return fmt.Sprintf("(%s) %s (%s)", e(t), pick("+", "-", "*", "%"), e(t))
	case expr.Double:
		switch r.IntN(5) {
		case 0:
			return fmt.Sprintf("%s(%s)", pick("ABS", "SQRT", "FLOOR", "CEIL", "ROUND", "LN", "EXP"), e(t))
		case 1:
			return fmt.Sprintf("ROUND(%s, 2)", e(t))
		case 2:
			return fmt.Sprintf("CAST(%s AS DOUBLE)", e(pickType(r, expr.BigInt, expr.Double, expr.Boolean, expr.VarChar)))
		case 3:
			return fmt.Sprintf("(%s) / (%s)", e(number), e(number))
		}
		return fmt.Sprintf("(%s) %s (%s)", e(t), pick("+", "-", "*", "%"), e(number))
	case expr.Boolean:
		switch r.IntN(9) {
		case 0:
			return fmt.Sprintf("(%s) %s (%s)", e(t), pick("AND", "OR"), e(t))
		case 1:
			return fmt.Sprintf("NOT (%s)", e(t))
		case 2:
			return fmt.Sprintf("(%s) IS %s", e(any), pick("NULL", "NOT NULL"))
		case 3:
			return fmt.Sprintf("(%s) %sBETWEEN (%s) AND (%s)", e(any), pick("", "NOT "), e(any), e(any))
		case 4:
			return fmt.Sprintf("(%s) %sIN (%s, %s)", e(any), pick("", "NOT "), e(any), e(any))
		case 5:
			return fmt.Sprintf("(%s) %sIN (%s)", e(expr.BigInt), pick("", "NOT "), pick("1, 2, -3", "0"))
		case 6:
			return fmt.Sprintf("(%s) %sLIKE %s", e(expr.VarChar), pick("", "NOT "), pick("'%a%'", "'a_'", "'%'", "''", "'_%e'", "'%a%b%'", "s"))
		}
		return fmt.Sprintf("(%s) %s (%s)", e(any), pick("=", "<>", "<", "<=", ">", ">="), e(any))
	case expr.VarChar:
		switch r.IntN(4) {
		case 0:
			return fmt.Sprintf("%s(%s)", pick("LOWER", "UPPER", "TRIM"), e(t))
		case 1:
			return fmt.Sprintf("SUBSTRING(%s, %s, %s)", e(t), pick("1", "2", "0", "-2", "i"), pick("1", "3", "-1", "0"))
		case 2:
			return fmt.Sprintf("CAST(%s AS VARCHAR)", e(pickType(r, expr.BigInt, expr.Boolean, expr.VarChar)))
		}
		return fmt.Sprintf("(%s) || (%s)", e(t), e(t))
	}
	return fmt.Sprintf("EPOCH_MS(%s)", e(expr.BigInt))
}

func pickType(r *rand.Rand, of ...expr.Type) expr.Type { return of[r.IntN(len(of))] }

// plain is a reference evaluator that computes an expression for one row recursively, without vectors. nil means null.
type plain struct {
	t   *testing.T
	row row
	typ func(*expr.Node) expr.Type
}

func finite(x float64) any {
	if math.IsNaN(x) || math.IsInf(x, 0) {
		return nil
	}
	return x
}

func float(v any) float64 {
	switch v := v.(type) {
	case int64:
		return float64(v)
	case bool:
		if v {
			return 1
		}
		return 0
	}
	return v.(float64)
}

// less orders two values of one kind.
func less(a, b any) bool {
	if s, ok := a.(string); ok {
		return s < b.(string)
	}
	x, whole := a.(int64)
	y, too := b.(int64)
	if whole && too {
		return x < y
	}
	return float(a) < float(b)
}

func and(a, b any) any {
	switch {
	case a == false || b == false:
		return false
	case a == nil || b == nil:
		return nil
	}
	return true
}

func negated(a any) any {
	if a == nil {
		return nil
	}
	return !a.(bool)
}

func (p *plain) compare(op string, a, b any) any {
	if a == nil || b == nil {
		return nil
	}
	switch op {
	case "<":
		return less(a, b)
	case ">":
		return less(b, a)
	case "<=":
		return !less(b, a)
	case ">=":
		return !less(a, b)
	case "=":
		return !less(a, b) && !less(b, a)
	}
	return less(a, b) || less(b, a)
}

// eval returns the value of n, converted to its static type.
func (p *plain) eval(n *expr.Node) any {
	v := p.value(n)
	if i, ok := v.(int64); ok && p.typ(n) == expr.Double {
		return float64(i)
	}
	return v
}

func (p *plain) value(n *expr.Node) any {
	var args []any
	for _, a := range n.Args {
		args = append(args, p.eval(a))
	}
	missing := false
	for _, a := range args {
		missing = missing || a == nil
	}
	switch n.Op {
	case expr.OpColumn:
		if v, ok := p.row[n.Name].(int64); ok && n.Name == "t" {
			return v * 1000
		}
		return p.row[n.Name]
	case expr.OpNull:
		return nil
	case expr.OpBool:
		return n.Name == "TRUE"
	case expr.OpWhole, expr.OpNumber:
		var i int64
		var x float64
		if _, err := fmt.Sscan(n.Name, &i); err == nil && fmt.Sprint(i) == n.Name {
			return i
		}
		_, _ = fmt.Sscan(n.Name, &x)
		return x
	case expr.OpText:
		return n.Name
	case expr.OpTime:
		return int64(1769862615) * 1e6 // the time 2026-01-31 12:30:15, in microseconds
	case expr.OpAnd:
		return and(args[0], args[1])
	case expr.OpOr:
		return negated(and(negated(args[0]), negated(args[1])))
	case expr.OpNot:
		return negated(args[0])
	case expr.OpIsNull:
		return args[0] == nil
	case expr.OpIsValue:
		return args[0] != nil
	case expr.OpIn:
		any := any(false)
		for _, a := range args[1:] {
			any = negated(and(negated(any), negated(p.compare("=", args[0], a))))
		}
		return any
	case expr.OpBetween:
		return and(p.compare(">=", args[0], args[1]), p.compare("<=", args[0], args[2]))
	case expr.OpCase:
		for i := 0; i+1 < len(args); i += 2 {
			if args[i] == true {
				return args[i+1]
			}
		}
		return args[len(args)-1]
	case "=", "<>", "<", "<=", ">", ">=":
		return p.compare(string(n.Op), args[0], args[1])
	}
	if n.Name == "COALESCE" {
		for _, a := range args {
			if a != nil {
				return a
			}
		}
		return nil
	}
	if n.Name == "NULLIF" {
		if p.compare("=", args[0], args[1]) == true {
			return nil
		}
		return args[0]
	}
	if missing {
		return nil
	}
	return p.strict(n, args)
}

// strict evaluates the operations whose result is null if any argument is null.
func (p *plain) strict(n *expr.Node, args []any) any {
	switch n.Op {
	case expr.OpNeg:
		if i, ok := args[0].(int64); ok {
			return -i
		}
		return -float(args[0])
	case "+", "-", "*", "/", "%":
		a, whole := args[0].(int64)
		b, too := args[1].(int64)
		if whole && too && n.Op != "/" {
			switch big := float64(a) * float64(b); {
			case n.Op == "+":
				return a + b
			case n.Op == "-":
				return a - b
			case n.Op == "%" && b == 0, n.Op == "*" && math.Abs(big) > 9e18:
				return nil
			case n.Op == "%":
				return a % b
			}
			return a * b
		}
		x, y := float(args[0]), float(args[1])
		return finite(map[expr.Op]float64{"+": x + y, "-": x - y, "*": x * y, "/": x / y, "%": math.Mod(x, y)}[n.Op])
	case "||":
		return args[0].(string) + args[1].(string)
	case expr.OpLike:
		return matches(args[0].(string), args[1].(string))
	case expr.OpExtract:
		return part(n.Name, args[0].(int64))
	case expr.OpCast:
		return cast(args[0], n.Name)
	}
	switch n.Name {
	case "LENGTH":
		return int64(len([]rune(args[0].(string))))
	case "LOWER":
		return strings.ToLower(args[0].(string))
	case "UPPER":
		return strings.ReplaceAll(strings.ToUpper(args[0].(string)), "ß", "ẞ")
	case "TRIM":
		return strings.Trim(args[0].(string), " ")
	case "SUBSTRING":
		return letters([]rune(args[0].(string)), int(args[1].(int64)), int(args[2].(int64)))
	case "EPOCH_MS":
		if v := args[0].(int64); math.Abs(float64(v)) < 9e15 {
			return v * 1000
		}
		return nil
	}
	if i, ok := args[0].(int64); ok && p.typ(n) == expr.BigInt {
		if n.Name == "ABS" && i < 0 {
			return -i
		}
		return i
	}
	x := float(args[0])
	switch n.Name {
	case "ABS":
		return math.Abs(x)
	case "SQRT":
		return finite(math.Sqrt(x))
	case "FLOOR":
		return math.Floor(x)
	case "CEIL":
		return math.Ceil(x)
	case "LN":
		return finite(kernel.Log(x))
	case "EXP":
		return finite(kernel.Exp(x))
	case "ROUND":
		if len(args) == 1 {
			return math.Round(x)
		}
		if r := math.Round(x*100) / 100; finite(r) != nil {
			return r
		}
		return x
	}
	p.t.Fatalf("the plain evaluator lacks %s %s", n.Op, n.Name)
	return nil
}
