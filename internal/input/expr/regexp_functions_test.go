package expr_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
)

func compileAs(text string, former tidemill.Former) (*expr.Program, error) {
	n, err := expr.Parse(text)
	if err != nil {
		return nil, err
	}
	return expr.Compile(n, schema, former, "")
}

// The results of the functions with patterns are the values that DuckDB 2.0.1 returned. python/tests/test_sql.py compares more.
func TestLogFunctions(t *testing.T) {
	rows := batch([]row{{"s": "abc", "u": "a\nb"}})
	for text, want := range map[string]any{
		"REGEXP_EXTRACT(s, 'b.')": "bc", "REGEXP_EXTRACT(s, '(a)(b)', 2)": "b", "REGEXP_EXTRACT(s, '(' || 'b)', 1)": "b", "REGEXP_EXTRACT(s, 'a|ab')": "a",
		"REGEXP_EXTRACT(s, 'x')": "", "REGEXP_EXTRACT(s, '(x)?b', 1)": "", "REGEXP_EXTRACT(s, '(b)', 9)": "", "REGEXP_EXTRACT(s, '(b)', NULL)": "",
		"REGEXP_EXTRACT(s, NULL)": nil, "REGEXP_EXTRACT(NULL, 'a')": nil, "REGEXP_MATCHES(s, NULL)": nil, "REGEXP_MATCHES(NULLIF(s, s), '')": nil,
		"REGEXP_EXTRACT(s, 'B', 'i')": "b", "REGEXP_EXTRACT(s, '(B)', 1, 'c i')": "b", "REGEXP_EXTRACT(s, '(B)', 1, 'ic')": "", "REGEXP_EXTRACT('a.C', '.c', 0, 'li')": ".C",
		"REGEXP_EXTRACT(s, 'x', 'k')": "abc", "REGEXP_EXTRACT(s, '(b)', 2, 'k')": "abc", "REGEXP_EXTRACT(s, '(x)?b', 1, 'k')": "",
		"REGEXP_MATCHES(s, 'b')": true, "REGEXP_MATCHES(s, '^b')": false, "REGEXP_MATCHES('', '')": true, "REGEXP_MATCHES('Ü', 'ü', 'i')": true,
		"REGEXP_MATCHES(u, 'a.b')": false, "REGEXP_MATCHES(u, 'a.b', 's')": true, "REGEXP_MATCHES(u, 'a.b', 'sp')": false, "REGEXP_MATCHES(u, '^b', 'm')": false,
		"LOG_TEMPLATE(s || ' port 22')": "abc port <n>", "LOG_TEMPLATE(NULLIF(s, s))": nil,
	} {
		p, err := compileAs(text, tidemill.Former{})
		if err != nil {
			t.Errorf("%s: %v", text, err)
			continue
		}
		if got, undefined := columnOf(t, p.NewEvaluator(), rows); value(got, 0) != want || undefined != 0 {
			t.Errorf("%s is %#v with %d undefined, want %#v", text, value(got, 0), undefined, want)
		}
	}
}

// An empty text in a column is null. A text that would take too many steps gives null and is counted.
func TestPatternsOnEmptyAndLongTexts(t *testing.T) {
	p, err := compileAs("REGEXP_MATCHES(s, '(a?){500}')", tidemill.Former{})
	if err != nil {
		t.Fatal(err)
	}
	got, undefined := columnOf(t, p.NewEvaluator(), batch([]row{{"s": ""}, {"s": strings.Repeat("a", 1<<20)}, {"s": "a"}}))
	if want := "[(null) (null) true]"; got.String() != want || undefined != 1 {
		t.Errorf("got %v with %d undefined, want %s with 1", got, undefined, want)
	}
}

func TestMistakesInPatterns(t *testing.T) {
	for _, c := range []struct {
		text   string
		column int
		want   string
	}{
		{"REGEXP_MATCHES(s, '(a')", 19, `missing closing ): '(a' (patterns have the syntax of RE2`},
		{"REGEXP_MATCHES(s, '*.log')", 19, `write .* for any characters, or \*`},
		{"REGEXP_MATCHES(s, '*', 'i')", 19, "missing argument to repetition operator"},
		{"REGEXP_MATCHES(s, 'a(?=b)')", 19, "no lookahead"},
		{"REGEXP_MATCHES(s, '(?<=a)b')", 19, "no lookahead or lookbehind"},
		{`REGEXP_MATCHES(s, '(a)\1')`, 19, "no backreferences"},
		{"REGEXP_MATCHES(s, 'a{1001}')", 19, "counts up to 1000"},
		{"REGEXP_MATCHES(s, '(abc){1000}')", 19, "more than 2000 parts"},
		{"REGEXP_MATCHES(s, '" + strings.Repeat("a", 5000) + "')", 19, "longer than 4096 bytes"},
		{"REGEXP_MATCHES(s, 'a' || u)", 26, "takes a constant pattern, not u"},
		{"REGEXP_MATCHES(i, 'a')", 16, "CAST(i AS VARCHAR)"},
		{"REGEXP_MATCHES(s, 'a', 'k')", 24, "no option 'k'"},
		{"REGEXP_MATCHES(s, 'a', NULL)", 24, "letters in single quotes"},
		{"REGEXP_EXTRACT(s, 'a', 'g')", 24, "no option 'g'"},
		{"REGEXP_EXTRACT(s, 'a', '1')", 24, "number without quotes"},
		{"REGEXP_EXTRACT(s, 'a', 10)", 24, "from 0 to 9, not 10"},
		{"REGEXP_EXTRACT(s, 'a', -1)", 24, "from 0 to 9, not -1"},
		{"REGEXP_EXTRACT(s, 'a', i)", 24, "from 0 to 9, not i"},
		{"REGEXP_EXTRACT(s)", 1, "takes 2 to 4 values, not 1"},
		{"s ~ 'a'", 3, "REGEXP_MATCHES"},
	} {
		_, err := compileAs(c.text, tidemill.Former{})
		var e *expr.Error
		if !errors.As(err, &e) || e.At+1 != c.column || !strings.Contains(e.Error(), c.want) {
			t.Errorf("%.50s: %#v; want column %d: %s", c.text, err, c.column, c.want)
		}
	}
}

func TestTemplateOfATracebackNamesItsException(t *testing.T) {
	rows := batch([]row{{"s": "failed\n" + strings.Repeat("  in a function\n", 30) + "KeyError"}})
	for former, want := range map[tidemill.Former]bool{{CutTracebacks: true}: false, {}: true} {
		p, err := compileAs("LOG_TEMPLATE(s)", former)
		if err != nil {
			t.Fatal(err)
		}
		if got, _ := columnOf(t, p.NewEvaluator(), rows); strings.Contains(value(got, 0).(string), "KeyError") != want {
			t.Errorf("%+v gives %q", former, value(got, 0))
		}
	}
}

// A pattern that is accepted can be compiled and applied.
func FuzzPattern(f *testing.F) {
	f.Add(`(\d+)|(x)?`, "is", "port 22")
	f.Add(`\Q(`, "lk", "\xff(")
	f.Fuzz(func(t *testing.T, pattern, options, text string) {
		p, err := compileAs("REGEXP_EXTRACT(s, "+expr.QuoteText(pattern)+", 1, "+expr.QuoteText(options)+")", tidemill.Former{})
		if err != nil {
			return
		}
		got, _ := columnOf(t, p.NewEvaluator(), batch([]row{{"s": text}}))
		if part, _ := value(got, 0).(string); !strings.Contains(text, part) {
			t.Errorf("%q is no part of %q", part, text)
		}
	})
}
