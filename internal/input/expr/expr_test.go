package expr_test

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/input/expr"
)

func matches(s, pattern string) bool {
	var b strings.Builder
	for _, r := range pattern {
		switch r {
		case '%':
			b.WriteString("(?s:.*)")
		case '_':
			b.WriteString("(?s:.)")
		default:
			b.WriteString(regexp.QuoteMeta(string(r)))
		}
	}
	return regexp.MustCompile("^" + b.String() + "$").MatchString(s)
}

func part(name string, micros int64) any {
	t := time.UnixMicro(micros).UTC()
	switch name {
	case "YEAR":
		return int64(t.Year())
	case "QUARTER":
		return int64(t.Month()-1)/3 + 1
	case "MONTH":
		return int64(t.Month())
	case "WEEK":
		_, w := t.ISOWeek()
		return int64(w)
	case "DAY":
		return int64(t.Day())
	case "DOW":
		return int64(t.Weekday())
	case "ISODOW":
		return int64(t.Weekday()+6)%7 + 1
	case "DOY":
		return int64(t.YearDay())
	case "HOUR":
		return int64(t.Hour())
	case "MINUTE":
		return int64(t.Minute())
	}
	return int64(t.Second())
}

func cast(v any, to string) any {
	text := fmt.Sprint(v)
	switch to {
	case "VARCHAR":
		return text
	case "DOUBLE":
		if _, isText := v.(string); !isText {
			return float(v)
		}
		x, err := strconv.ParseFloat(text, 64)
		if err != nil {
			return nil
		}
		return x
	}
	if i, ok := v.(int64); ok {
		return i
	}
	x, ok := cast(v, "DOUBLE").(float64)
	if _, isText := v.(string); isText { // text is rounded like a decimal, with halves away from 0
		x = math.Round(x)
	}
	if x = math.RoundToEven(x); !ok || math.Abs(x) >= 1<<63 {
		return nil
	}
	return int64(x)
}

// letters is a reference implementation of SUBSTRING. It takes count characters from a position, or before it if count
// is negative.
func letters(s []rune, from, count int) string {
	if from < 0 {
		from += len(s) + 1
	}
	var out []rune
	for i, r := range s {
		if at := i + 1; count >= 0 && at >= from && at < from+count || count < 0 && at < from && at >= from+count {
			out = append(out, r)
		}
	}
	return string(out)
}

// The vectorized evaluator and a plain recursive one agree on random expressions over random rows with nulls.
// Formatting an expression and parsing it again gives the same expression.
func TestPlain(t *testing.T) {
	seed := testrun.Seed(t)
	r := rand.New(rand.NewPCG(seed, 0))
	some := 0
	for range 3000 {
		typ := pickType(r, expr.BigInt, expr.Double, expr.Boolean, expr.VarChar, expr.Timestamp)
		text := random(r, typ, 1+r.IntN(4))
		n, err := expr.Parse(text)
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		again, err := expr.Parse(n.String())
		if err != nil || again.String() != n.String() {
			t.Fatalf("%s is written as %s: %v", text, n, err)
		}
		p, err := expr.Compile(n, schema, tidemill.Former{EmptyIsText: true}, "") // the reference is plain SQL
		if err != nil {
			if !strings.Contains(err.Error(), "types") && !strings.Contains(err.Error(), " is ") && !strings.Contains(err.Error(), "always null") {
				t.Fatalf("%s: %v", text, err)
			}
			continue // the random expression has a type error, such as comparing text with a number
		}
		some++
		rows := make([]row, r.IntN(40))
		for i := range rows {
			rows[i] = randomRow(r)
		}
		rec := batch(rows)
		got, _, err := p.NewEvaluator().Column(rec)
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		types := map[*expr.Node]expr.Type{}
		typed := func(n *expr.Node) expr.Type {
			if _, known := types[n]; !known {
				if p, err := expr.Compile(n, schema, tidemill.Former{}, ""); err == nil {
					types[n] = p.Type
				} else {
					types[n] = expr.Null
				}
			}
			return types[n]
		}
		for i, row := range rows {
			want := (&plain{t, row, typed}).eval(again)
			if have := value(got, i); have != want {
				t.Fatalf("seed %d: %s (%s) of %v is %v, want %v", seed, text, p.Type, row, have, want)
			}
		}
	}
	if some < 1000 {
		t.Errorf("only %d expressions had types that fit", some)
	}
}

// value returns row i of a column in the representation that plain uses.
func value(col arrow.Array, i int) any {
	if col.IsNull(i) {
		return nil
	}
	switch a := col.(type) {
	case *array.Int64:
		return a.Value(i)
	case *array.Float64:
		return a.Value(i) + 0 // adding 0 turns -0 into 0
	case *array.Boolean:
		return a.Value(i)
	case *array.Timestamp:
		return int64(a.Value(i))
	}
	return col.(*array.String).Value(i)
}

// one evaluates an expression for a single row with the test schema.
func one(t *testing.T, text string, of row) (any, int) {
	t.Helper()
	n, err := expr.Parse(text)
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	p, err := expr.Compile(n, schema, tidemill.Former{}, "")
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	col, none, err := p.NewEvaluator().Column(batch([]row{of}))
	if err != nil {
		t.Fatal(err)
	}
	return value(col, 0), none
}

// An invalid result is null and is counted. A result that is null because an input was missing is not counted.
func TestNotNumbers(t *testing.T) {
	of := row{"i": int64(math.MaxInt64), "j": int64(math.MinInt64), "x": 0.0, "y": nil, "s": "no", "t": int64(math.MaxInt64)}
	for text, counted := range map[string]int{
		"1 / x": 1, "LN(x)": 1, "LN(-1)": 1, "SQRT(-1.5)": 1, "EXP(1000)": 1, "POWER(10, 400)": 1, "POWER(-8, 1 / 3)": 1, "5 % x": 1, "i % 0": 1, "1e200 * 1e200": 1,
		"i + 1": 1, "j - 1": 1, "i * 2": 1, "-j": 1, "ABS(j)": 1, "i * j": 1, "CAST(s AS DOUBLE)": 1, "CAST(s AS BIGINT)": 1, "CAST(s || '?' AS BOOLEAN)": 1, "CAST(s AS TIMESTAMP)": 1,
		"CAST(1e19 AS BIGINT)": 1, "CAST('inf' AS DOUBLE)": 1, "EXTRACT(HOUR FROM t)": 1, "TO_TIMESTAMP(i)": 1, "LN(x) > 0": 1, "CASE WHEN TRUE THEN LN(x) END": 1,
		"y": 0, "y + 1": 0, "LN(y)": 0, "CASE WHEN x > 0 THEN LN(x) END": 0, "NULLIF(i, i)": 0,
	} {
		if v, none := one(t, text, of); v != nil || none != counted {
			t.Errorf("%s is %v, counted %d times, want %d", text, v, none, counted)
		}
	}
	for text, want := range map[string]any{
		"COALESCE(LN(x), 7)": 7.0, "CASE WHEN x = 0 THEN 0 ELSE 1 / x END": 0.0, "1 / x > 3 OR TRUE": true, "i - 1": int64(math.MaxInt64 - 1), "j + 1": int64(math.MinInt64 + 1),
		"j % -1": int64(0), "i * -1": int64(math.MinInt64 + 1), "-9223372036854775807 - 1": int64(math.MinInt64),
	} {
		if v, none := one(t, text, of); v != want || none != 0 {
			t.Errorf("%s is %v, counted %d times, want %v", text, v, none, want)
		}
	}
}

// TestValues checks edge cases of the operators and functions.
func TestValues(t *testing.T) {
	of := row{"i": int64(7), "j": int64(-2), "x": 2.5, "b": true, "s": "Grüße", "t": int64(1769862615123)}
	for text, want := range map[string]any{
		"7 / 2": 3.5, "i % j": int64(1), "-i % 4": int64(-3), "ROUND(x)": 3.0, "ROUND(-2.5)": -3.0, "ROUND(1234, -2)": int64(1200), "ROUND(2.345, 2)": 2.35, "CAST(x AS BIGINT)": int64(2),
		"1 + 2 * 3": int64(7), "(1 + 2) * 3": int64(9), "2 - 3 - 4": int64(-5), "2 - (3 - 4)": int64(3), "- - 2": int64(2), "NOT b OR b": true, "NOT (b OR b)": false, "NOT i = 7": false,
		"TRUE OR FALSE AND FALSE": true, "i = 7 IS NULL": false, "b = 1": true, "1 < x": true, "i BETWEEN 1 AND 7 AND b": true, "s LIKE 'Gr__e'": true, "s LIKE 'Gr___e'": false, "s LIKE 'Gr__ß%'": false, "s LIKE 'Gr_ß_'": true,
		"LENGTH(s)": int64(5), "UPPER(s)": "GRÜẞE", "SUBSTRING(s, 3, 1)": "ü", "SUBSTRING(s FROM 4)": "ße", "SUBSTRING(s, -2, 2)": "ße", "SUBSTRING(s, -7, 3)": "G", "SUBSTRING(s, 0, 2)": "G", "SUBSTRING(s, -9, 2)": "", "s || '!' = 'Grüße!'": true,
		"CAST(x AS VARCHAR)": "2.5", "CAST(1e16 AS VARCHAR)": "1e+16", "CAST(100.0 AS VARCHAR)": "100.0", "CAST(1e-5 AS VARCHAR)": "1e-05", "CAST(t AS VARCHAR)": "2026-01-31 12:30:15.123+00", "i::VARCHAR || ''": "7",
		"EXTRACT(EPOCH FROM t)": 1769862615.123, "EXTRACT(HOUR FROM t)": int64(12), "t > '2026-01-31'": true, "t = TO_TIMESTAMP(1769862615.123)": true, "EXTRACT(DOW FROM TIMESTAMP '1969-12-31')": int64(3),
		"CASE i WHEN 7 THEN 'seven' ELSE 'other' END": "seven", "POWER(2, 10)": 1024.0, "POWER(2, -1)": 0.5, "i IN (1, 7)": true, "i NOT IN (1, NULL)": nil, "x IN (1, 2.5)": true, "payments.i": int64(7), "I": int64(7), `"i"`: int64(7),
		"1 /* one */ + 1 -- two": int64(2), "1_000": int64(1000), "TRIM('  a  ')": "a", "NULLIF(i, 7)": nil,
	} {
		n, err := expr.Parse(text, "payments")
		if err != nil {
			t.Errorf("%s: %v", text, err)
			continue
		}
		if v, _ := one(t, n.String(), of); v != want {
			t.Errorf("%s is %v, want %v", text, v, want)
		}
	}
}

// Error messages give the position of the mistake and a remedy.
func TestMistakes(t *testing.T) {
	for _, c := range []struct {
		text   string
		column int
		want   string
	}{
		{"", 1, "there is no expression"},
		{"amount +", 9, "a value is missing at the end"},
		{"1 = = 2", 5, "a value is missing before ="},
		{"i == 1", 3, "write ="},
		{"i > 0 && b", 7, "write AND"},
		{"log(x)", 1, "write LN(x)"},
		{"lnn(x)", 1, "did you mean LN(1 + amount)?"},
		{"ln(x", 5, "a ( has no )"},
		{"(i + 1", 1, "this ( has no )"},
		{"if(i > 1, 1, 0)", 1, "CASE WHEN"},
		{"ifnull(i, 0)", 1, "COALESCE"},
		{"s = \"a\"", 5, "'a'"},
		{"s = ‘a’", 5, "typographic quote"},
		{"`i` + 1", 1, `write "i"`},
		{"s = 'a", 5, "has no end"},
		{"s + u", 3, "write ||"},
		{"s > 5", 3, "write '5', or CAST(s AS DOUBLE)"},
		{"i = '5'", 3, "write 5 without quotes"},
		{"t > 5", 3, "EXTRACT(EPOCH FROM t)"},
		{"t - t", 3, "EXTRACT(EPOCH FROM t) - EXTRACT(EPOCH FROM t)"},
		{"i AND b", 1, "write i <> 0"},
		{"i = NULL", 5, "write i IS NULL"},
		{"i IN 1", 6, "IN takes a list in brackets"},
		{"i IN ()", 7, "the list after IN is empty"},
		{"i BETWEEN 1, 2", 12, "x BETWEEN 1 AND 9"},
		{"CASE WHEN b THEN 1", 19, "CASE has no END"},
		{"CASE WHEN b THEN 1 ELSE 'a' END", 1, "values of one column have one type"},
		{"hour(t)", 1, "EXTRACT(HOUR FROM t"},
		{"EXTRACT(HOUR FROM i)", 19, "TO_TIMESTAMP(i)"},
		{"EXTRACT(HOURS FROM t)", 9, "did you mean HOUR?"},
		{"CAST(i AS STRNG)", 11, "use VARCHAR"},
		{"sum(x)", 1, "a column of its own, over a window"},
		{"now()", 1, "at any time"},
		{"i\n  + z", 5, "there is no column"},
		{"amount", 1, "there are i, j, x, y, b, s, u, t"},
		{"1 < i < 3", 7, "a < b AND b < c"},
		{"i i", 3, "i follows a value"},
		{"ln(1, 2)", 1, "LN takes one value, not 2"},
		{"s ILIKE 'a'", 3, "LOWER(name) LIKE"},
		{"7up", 1, "double quotes"},
		{"*", 1, "* is not a value"},
		{strings.Repeat("(", 500) + "1", 201, "levels deep"},
		{"NULL", 1, "always null"},
	} {
		n, err := expr.Parse(c.text)
		if err == nil {
			_, err = expr.Compile(n, schema, tidemill.Former{}, "")
		}
		var e *expr.Error
		if !errors.As(err, &e) {
			t.Errorf("%s: %v", c.text, err)
			continue
		}
		if _, column := expr.LineAndColumn(c.text, e.At); column != c.column || !strings.Contains(e.Error(), c.want) {
			t.Errorf("%s: column %d: %v; want %d: %s", c.text, column, e, c.column, c.want)
		}
	}
}

// A computed column replaces the topic's column of the same name, while expressions still read the topic's column.
func TestColumns(t *testing.T) {
	s := &tidemill.Spec{Where: "b", Columns: []tidemill.MemorySpec{
		{Name: "x", Expr: "x * 2"}, {Name: "n", Expr: "x + i"}, {Name: "seen", Count: "*"},
	}}
	c, err := expr.CompileSpec(s, schema)
	if err != nil {
		t.Fatal(err)
	}
	rec := batch([]row{{"x": 1.0, "i": int64(1), "b": true}, {"x": 2.0, "i": int64(2)}, {"x": 3.0, "i": int64(3), "b": false}})
	m := c.NewMaker()
	if out, err := m.Excluded(rec); err != nil || !slices.Equal(out, []int{1, 2}) {
		t.Errorf("excluded: %v %v", out, err)
	}
	view, err := m.View(rec)
	if err != nil {
		t.Fatal(err)
	}
	columns, _, err := m.Made(rec)
	if err != nil {
		t.Fatal(err)
	}
	for _, got := range []arrow.RecordBatch{view, c.Join(rec, columns)} {
		if text := fmt.Sprintf("%v %v %s", got.Column(2), got.Column(8), got.Schema().Field(8).Name); text != "[2 4 6] [2 4 6] n" || got.NumCols() != 9 {
			t.Errorf("%s", text)
		}
	}
	if again, _ := m.View(rec); again != view {
		t.Error("the same rows were computed twice")
	}
	if reads, made := c.Reads("n"); !made || !slices.Equal(reads, []string{"x", "i"}) {
		t.Errorf("n is made of %v", reads)
	}
	for _, bad := range []struct {
		change func(s *tidemill.Spec)
		want   string
	}{
		{func(s *tidemill.Spec) { s.Where = "i" }, "where:0:0: the condition is a whole number"},
		{func(s *tidemill.Spec) { s.Where = "seen > 1" }, "where:1:1: there is no column \"seen\" (seen is a window, which"},
		{func(s *tidemill.Spec) { s.Columns[0].Expr = "n + 1" }, "columns[0].expr:1:1: there is no column \"n\" (n is computed by this job: write ("},
		{func(s *tidemill.Spec) { s.Columns[1].Expr = "1 +\n y y" }, "columns[1].expr:2:4: y follows a value"},
		{func(s *tidemill.Spec) { s.Columns[1].Name = "x" }, "already defined, as columns[0]"},
		{func(s *tidemill.Spec) { s.Columns[0].Within = time.Hour }, "an expression cannot have count"},
		{func(s *tidemill.Spec) { s.Columns[0].Name = "" }, "has no name"},
	} {
		c := *s
		c.Columns = slices.Clone(s.Columns)
		bad.change(&c)
		if _, err := expr.CompileSpec(&c, schema); !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), bad.want) {
			t.Errorf("%v, want %s", err, bad.want)
		}
	}
}

// Expressions accept every column type that a stream can have.
func TestTypes(t *testing.T) {
	dictionary := &arrow.DictionaryType{IndexType: arrow.PrimitiveTypes.Int8, ValueType: arrow.BinaryTypes.String}
	for _, c := range []struct {
		typ              arrow.DataType
		json, text, want string
	}{
		{arrow.PrimitiveTypes.Int8, "[1,null]", "c + 1", "[2 (null)]"},
		{arrow.PrimitiveTypes.Uint64, "[1,18446744073709551615]", "c + 1", "[2 (null)]"},
		{arrow.PrimitiveTypes.Float32, "[0.5,null]", "c * 2", "[1 (null)]"},
		{arrow.FixedWidthTypes.Boolean, "[true,null]", "NOT c", "[false (null)]"},
		{arrow.BinaryTypes.LargeString, `["a",null]`, "c || 'b'", `["ab" (null)]`},
		{arrow.BinaryTypes.Binary, `["YQ==",null]`, "c || 'b'", `["ab" (null)]`},
		{dictionary, `["a",null]`, "c || 'b'", `["ab" (null)]`},
		{arrow.FixedWidthTypes.Date32, `["2026-01-31",null]`, "EXTRACT(DAY FROM c)", "[31 (null)]"},
		{arrow.FixedWidthTypes.Date64, `["2026-01-31",null]`, "EXTRACT(DAY FROM c)", "[31 (null)]"},
		{arrow.FixedWidthTypes.Timestamp_s, `["2026-01-31 10:00:00Z",null]`, "EXTRACT(HOUR FROM c)", "[10 (null)]"},
		{arrow.FixedWidthTypes.Timestamp_ns, `["1969-12-31 23:59:59.999999999Z",null]`, "EXTRACT(SECOND FROM c)", "[59 (null)]"},
	} {
		col, _, err := array.FromJSON(memory.DefaultAllocator, c.typ, strings.NewReader(c.json))
		if err != nil {
			t.Fatal(err)
		}
		schema := arrow.NewSchema([]arrow.Field{{Name: "c", Type: c.typ, Nullable: true}}, nil)
		n, err := expr.Parse(c.text)
		if err != nil {
			t.Fatal(err)
		}
		p, err := expr.Compile(n, schema, tidemill.Former{}, "")
		if err != nil {
			t.Errorf("%s: %v", c.typ, err)
			continue
		}
		rec := array.NewRecordBatch(schema, []arrow.Array{col}, 2)
		e := p.NewEvaluator()
		if got, _, err := e.Column(rec); err != nil || got.String() != c.want {
			t.Errorf("%s: %v %v, want %s", c.typ, got, err, c.want)
		}
		if got, _, err := e.Column(rec.NewSlice(1, 2)); err != nil || got.String() != "[(null)]" {
			t.Errorf("%s, the second row: %v %v", c.typ, got, err)
		}
	}
}

// Every parsed expression formats to text that parses to the same expression. Every parse error has a position.
func FuzzParse(f *testing.F) {
	for _, s := range []string{"ln(1 + amount)", "a.b = 'it''s' AND NOT x IS NULL OR y IN (1, -2.5e3)", "CASE WHEN a THEN b END", "CAST(a AS VARCHAR) || \"b c\"", "- -1", "x NOT BETWEEN 1 AND 2",
		"EXTRACT(hour FROM ts) % 2", "substring(a from 1 for 2)", "((((1", "a::text like '%_'", "TIMESTAMP '2026-01-01' < t", "1 /* */ -- x"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, text string) {
		n, err := expr.Parse(text)
		if err != nil {
			var e *expr.Error
			if !errors.As(err, &e) || e.At < 0 || e.At > len(text) || e.What == "" {
				t.Fatalf("%#v", err)
			}
			return
		}
		again, err := expr.Parse(n.String())
		if err != nil || again.String() != n.String() {
			t.Fatalf("%q is written as %q, and that as %v: %v", text, n, again, err)
		}
		if p, err := expr.Compile(n, schema, tidemill.Former{}, ""); err == nil {
			if _, _, err := p.NewEvaluator().Column(batch([]row{{}, {"i": int64(3), "x": 1.5, "s": "a", "b": true, "t": int64(5)}})); err != nil {
				t.Fatal(err)
			}
		}
	})
}

func BenchmarkColumn(b *testing.B) {
	rows := make([]row, 2048)
	r := rand.New(rand.NewPCG(1, 1))
	for i := range rows {
		rows[i] = randomRow(r)
	}
	rec := batch(rows)
	for _, text := range []string{"LN(1 + ABS(x))", "i * 2 + j", "LOWER(s) = 'a' AND x > 0", "EXTRACT(HOUR FROM t)"} {
		b.Run(text, func(b *testing.B) {
			n, err := expr.Parse(text)
			if err != nil {
				b.Fatal(err)
			}
			p, err := expr.Compile(n, schema, tidemill.Former{}, "")
			if err != nil {
				b.Fatal(err)
			}
			e := p.NewEvaluator()
			for b.Loop() {
				if _, _, err := e.Column(rec); err != nil {
					b.Fatal(err)
				}
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/2048, "ns/row")
		})
	}
}
