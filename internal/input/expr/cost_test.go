package expr_test

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
)

// The cost of parsing and evaluating expressions is tested in internal/job/sql, together with that of statements. The tests
// in this file check that the cost limits do not change any result.

func evaluatorOf(t *testing.T, text string) *expr.Evaluator {
	t.Helper()
	n, err := expr.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	p, err := expr.Compile(n, schema, tidemill.Former{}, "")
	if err != nil {
		t.Fatal(err)
	}
	return p.NewEvaluator()
}

func columnOf(t *testing.T, e *expr.Evaluator, rows arrow.RecordBatch) (arrow.Array, int) {
	t.Helper()
	column, none, err := e.Column(rows)
	if err != nil {
		t.Fatal(err)
	}
	return column, none
}

// A large expression is evaluated in blocks of rows. Each row gets the same value as when it is evaluated alone.
func TestBlocksKeepValues(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	rows := make([]row, 300)
	for i := range rows {
		rows[i] = randomRow(r)
	}
	all := batch(rows)
	for _, text := range []string{
		strings.Repeat("x / 3 + ", 1000) + "i", strings.Repeat("1 + ", 1500) + "i", strings.Repeat("i > 1 OR ", 1000) + "b", strings.Repeat("UPPER(s) || 'a' || ", 1000) + "s",
	} {
		e := evaluatorOf(t, text)
		whole, none := columnOf(t, e, all)
		for i := range int64(len(rows)) {
			one, n := columnOf(t, e, all.NewSlice(i, i+1))
			none -= n
			if !array.SliceEqual(whole, i, i+1, one, 0, 1) {
				t.Fatalf("%.20s…: row %d is %s in the batch and %s alone", text, i, whole.ValueStr(int(i)), one.ValueStr(0))
			}
		}
		if none != 0 {
			t.Errorf("%.20s…: the counts of undefined values differ by %d", text, none)
		}
	}
}

// A row that needs too much text gives null and is counted. Its neighbours keep their values.
func TestTooMuchText(t *testing.T) {
	e := evaluatorOf(t, "LENGTH("+strings.Repeat("s || ", 999)+"s)")
	got, none := columnOf(t, e, batch([]row{{"s": "ab"}, {"s": strings.Repeat("a", 1<<20)}, {}, {"s": "c"}}))
	if want := "[2000 (null) (null) 1000]"; got.String() != want || none != 1 {
		t.Errorf("got %v with %d undefined, want %s with 1", got, none, want)
	}
}

func TestLikeAgreesWithRegexp(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	word := func(letters string, most int) string {
		var out []rune
		for range r.IntN(most) {
			out = append(out, []rune(letters)[r.IntN(len([]rune(letters)))])
		}
		return string(out)
	}
	rows := make([]row, 60)
	for i := range rows {
		rows[i] = row{"s": word("aabä", 9)}
	}
	all := batch(rows)
	for range 300 {
		pattern := word("aabä%%_", 7)
		got, _ := columnOf(t, evaluatorOf(t, "s LIKE '"+pattern+"'"), all)
		for i, row := range rows {
			if s := row["s"].(string); got.IsNull(i) != (s == "") || s != "" && got.(*array.Boolean).Value(i) != matches(s, pattern) {
				t.Fatalf("%q LIKE %q is %s", s, pattern, got.ValueStr(i))
			}
		}
	}
}

// Fingerprints of stored state use the spelling of CASE that repeats the operand. The short spelling is used only if
// the repetitions would make the text too large.
func TestSpellingOfCase(t *testing.T) {
	nested := strings.Repeat("CASE ", 30) + "i" + strings.Repeat(" WHEN 1 THEN 2 WHEN 2 THEN 1 ELSE 3 END", 30)
	for text, want := range map[string]string{
		"case i + 1 when 1 then 'a' when i then 'b' end": "CASE WHEN i + 1 = 1 THEN 'a' WHEN i + 1 = i THEN 'b' END",
		"case b or b when i > 1 then 1 else 2 end":       "CASE WHEN (b OR b) = (i > 1) THEN 1 ELSE 2 END",
		nested: nested,
	} {
		if n, err := expr.Parse(text); err != nil || n.String() != want {
			t.Errorf("%s is written as %v: %v", text, n, err)
		}
	}
	if got, _ := columnOf(t, evaluatorOf(t, nested), batch([]row{{"i": int64(1)}, {"i": int64(2)}, {}})); got.String() != "[1 2 3]" {
		t.Errorf("an even number of swaps gives %v", got)
	}
}
