package sql

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/join"
)

func joinsOf(t *testing.T, query string) (all []tidemill.Lookup) {
	t.Helper()
	p, err := TranslatePipe([]byte("INSERT INTO out SELECT "+query), "pipe.sql")
	if err != nil {
		t.Fatal(err)
	}
	for _, j := range p.Joins {
		all = append(all, j.Lookup)
	}
	return all
}

// Every spelling of a join gives the same look-up, and so does the ON clause that is printed for it.
func TestSpellingsOfAJoin(t *testing.T) {
	for back, spellings := range map[time.Duration][]string{
		0: {
			"payments p ASOF LEFT JOIN customers c ON c.id = p.customer AND p.ts >= c.changed",
			"payments LEFT ASOF JOIN customers AS c ON (c.changed <= ts) AND (customer = c.id)",
			"shop.payments p asof left outer join customers c on (p.customer = c.id and p.ts >= c.changed)",
			"c AS p ASOF LEFT JOIN customers c ON c.id = p.customer AND p.ts >= c.changed",
		},
		time.Millisecond: {"payments p ASOF LEFT JOIN customers c ON c.id = p.customer AND c.changed < p.ts"},
		48 * time.Hour: {
			"payments p ASOF LEFT JOIN customers c ON c.id = p.customer AND p.ts - INTERVAL '2' DAY >= c.changed",
			"payments p ASOF LEFT JOIN customers c ON c.id = p.customer AND p.ts >= c.changed + INTERVAL '48 hours'",
		},
	} {
		want := tidemill.Lookup{Name: "c", Topic: "customers", Keys: []string{"id"}, By: []string{"customer"}, Time: "changed", At: "ts", Back: back}
		for _, from := range spellings {
			if got := joinsOf(t, "* FROM "+from); !reflect.DeepEqual(got, []tidemill.Lookup{want}) {
				t.Errorf("%s gives %+v", from, got)
			}
		}
		again := tidemill.Lookup{Name: "c", Topic: "customers"}
		if err := ParseJoinCondition(&again, FormatJoinCondition(&want, "")); err != nil || !reflect.DeepEqual(again, want) {
			t.Errorf("%s gives %+v, %v", FormatJoinCondition(&want, ""), again, err)
		}
	}
}

func TestIntervalsOfSubqueries(t *testing.T) {
	const day, ms = 24 * time.Hour, time.Millisecond
	subquery := func(bounds string) string {
		return "NOT EXISTS (SELECT 1 FROM logins l WHERE l.who = p.who AND " + bounds + ") AS label FROM visits p"
	}
	for bounds, want := range map[string][2]time.Duration{ // Back and Within
		"l.ts BETWEEN p.ts - INTERVAL 1 DAY AND p.ts":                  {0, day},
		"l.ts < p.ts AND l.ts > p.ts - INTERVAL 1 DAY":                 {ms, day - 2*ms},
		"p.ts BETWEEN l.ts + INTERVAL 1 DAY AND l.ts + INTERVAL 7 DAY": {day, 6 * day},
	} {
		l := joinsOf(t, subquery(bounds))[0]
		if got := [2]time.Duration{l.Back, l.Aggregate.Within}; got != want || !l.Aggregate.Negate {
			t.Errorf("%s gives %v, want %v", bounds, got, want)
		}
	}
	for bounds, want := range map[string]join.Window{
		"l.ts BETWEEN p.ts AND p.ts + INTERVAL 1 SECOND":                     {Within: 1000},
		"l.ts > p.ts AND l.ts < p.ts + INTERVAL 1 SECOND":                    {Within: 1000, After: 1, Open: true},
		"l.ts BETWEEN p.ts + INTERVAL 1 SECOND AND p.ts + INTERVAL 1 MINUTE": {Within: 60000, After: 1000},
	} {
		p, err := TranslatePipe([]byte("INSERT INTO out SELECT "+subquery(bounds)), "pipe.sql")
		if err != nil {
			t.Fatal(err)
		}
		l := p.Items[0].Later
		if got := l.Window("visits"); got != want || !l.Query.Negate {
			t.Errorf("%s gives %+v, want %+v", bounds, got, want)
		}
		if refused := join.CheckSelfMatch(l.Window("logins"), &l.Query, true) != nil; refused != (want.After == 0) {
			t.Errorf("%s: the refusal of a row that matches itself is %v", bounds, refused)
		}
	}
}

// An option may repeat the time column that a window, a join and a label name.
func TestTimeColumnMayBeRepeated(t *testing.T) {
	tr, err := Translate([]byte(`CREATE MODEL m WITH (time.column = 'ts') AS SELECT c.tier, COUNT(*) OVER (`+example+`) AS n, `+laterForm+`
		FROM payments ASOF LEFT JOIN customers c ON c.id = customer AND ts >= c.changed`), "job.sql")
	if err != nil || strings.Count(string(tr.YAML), `column: "ts"`) != 1 {
		t.Fatal(err)
	}
}

func TestSpellingsOfAnEnd(t *testing.T) {
	for want, spellings := range map[tidemill.LookupEnd][]string{
		{Column: "b"}: {
			"p.ts >= c.a AND p.ts < c.b", "c.b > ts AND c.a <= ts", "p.ts >= c.a AND (p.ts < c.b OR c.b IS NULL)",
			"(c.b IS NULL OR ts < c.b) AND ts >= c.a", "ts >= c.a AND ts < COALESCE(c.b, TIMESTAMP '9999-12-31 00:00:00')",
		},
		{Column: "b", Offset: time.Millisecond}: {"ts BETWEEN c.a AND c.b", "ts BETWEEN c.a AND COALESCE(c.b, '2999-01-01')"},
		{Column: "a", Offset: 24 * time.Hour}:   {"ts >= c.a AND ts < c.a + INTERVAL 1 DAY", "ts >= c.a AND c.a > ts - INTERVAL '24 hours'"},
		{Column: "a", Months: 12}:               {"ts >= c.a AND ts < c.a + INTERVAL '1 year'"},
	} {
		for _, on := range spellings {
			if l := joinsOf(t, "* FROM orders p LEFT JOIN c ON c.id = p.id AND "+on)[0]; l.End != want || l.Time != "a" || l.Back != 0 {
				t.Errorf("%s gives %+v", on, l)
			}
		}
	}
	for _, on := range []string{
		"ts >= c.a AND ts < c.b OR c.b IS NULL", "ts >= c.a AND (ts < c.b OR c.x IS NULL)", "(ts >= c.a OR c.a IS NULL)", "ts >= c.a AND ts < c.a",
		"ts >= c.a AND ts + INTERVAL 1 DAY < c.b", "ts >= c.a AND ts < COALESCE(c.b, '2020-01-01')", "ts >= c.a + INTERVAL 1 MONTH",
	} {
		if ParseJoinCondition(&tidemill.Lookup{Name: "c"}, "ON c.id = id AND "+on) == nil {
			t.Errorf("%s is accepted", on)
		}
	}
}

// The query in a job file gives the look-ups from which it was printed.
func TestJoinsSurviveTheJobFile(t *testing.T) {
	const rows = "FROM logins l WHERE l.who = o.who AND l.ts < o.ts AND l.ts > o.ts - INTERVAL 7 DAY"
	want := joinsOf(t, `*, NOT EXISTS (SELECT 1 `+rows+` AND (l.a OR l.b)) AS a, (SELECT l.x `+rows+` ORDER BY l.ts DESC LIMIT 1) AS b,
		EXTRACT(EPOCH FROM o.ts - (SELECT MAX(l.ts) `+rows+`)) AS "c d", COALESCE((SELECT AVG(i.x * 2) FROM items i WHERE i.id = p.id), -1.5) AS e
		FROM orders o LEFT JOIN plans p ON p.who = o.who AND o.ts BETWEEN p.a AND p.b
		LEFT JOIN months m ON o.ts - INTERVAL 31 DAY >= m.a AND o.ts - INTERVAL 31 DAY < m.a + INTERVAL 1 MONTH`)
	query := FormatJoins("orders", want)
	if got, err := ParseJoins(query, ""); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%s gives %+v, %v", query, got, err)
	}
	if _, err := ParseJoins(query+" WHERE x > 1", ""); err == nil {
		t.Error("a filter is accepted, and would be ignored")
	}
}
