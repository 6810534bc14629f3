package cli_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/joinfiles"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/job/sql"
	"github.com/tidemill/tidemill/internal/stream/source/file"
)

func hourOf(n int) time.Time { return time.Date(2025, 1, 1, n, 0, 0, 0, time.UTC) }
func hourText(n int) string  { return hourOf(n).Format(time.RFC3339) }
func dayText(n int) string   { return hourOf(24 * n).Format(time.DateOnly) }

// csvOf returns a table with the rows 0 to n-1. It omits those that are nil.
func csvOf(header string, n int, row func(i int) []any) string {
	var text strings.Builder
	for i := range n {
		if fields := row(i); fields != nil {
			text.WriteString(strings.ReplaceAll(fmt.Sprintln(fields...), " ", ","))
		}
	}
	return header + "\n" + text.String()
}

// chance returns a number below n that depends only on i.
func chance(i, n int) int { return rand.New(rand.NewPCG(uint64(i), 1)).IntN(n) }

// inferJoin returns the notes and the features of an inferred join, or its refusal. It checks that a job file gives the same join.
func inferJoin(t *testing.T, events, name, table string, job tidemill.Spec) string {
	t.Helper()
	name, clause, _ := strings.Cut(name, " ")
	files, err := joinfiles.Parse([]string{write(t, name+".csv", table) + " " + clause}, &file.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer files.Close()
	rows := open(t, "", write(t, "orders.csv", events)).InFileOrder()
	j, err := files.Infer(t.Context(), rows, &job)
	if err == nil {
		err = files.Check(t.Context(), j, rows)
	}
	if err != nil {
		return "refused: " + err.Error()
	}
	job.Joins = sql.FormatJoins("orders", j.Lookups)
	again, err := files.ForJobs(t.Context(), nil, []*tidemill.Spec{&job}, rows)
	if err != nil || sql.FormatJoins("orders", again.Lookups) != job.Joins {
		t.Errorf("the job file with %s gives %v, %v", job.Joins, again, err)
	}
	features := slices.DeleteFunc(lookup.ValueColumns(j.Lookups), func(name string) bool { return slices.Contains(j.Useless, name) })
	return fmt.Sprint(strings.Join(files.Notes, "\n"), "\nfeatures ", features)
}

func TestKindsComeFromTheRows(t *testing.T) {
	orders := csvOf("id,ts,customer", 600, func(i int) []any { return []any{i, hourText(3 * i), chance(i, 100)} })
	sales := csvOf("day,store,product", 900, func(i int) []any { return []any{dayText(i / 6), i % 2, i % 3} })
	promotions := csvOf("day,product,discount", 450, func(i int) []any {
		if chance(i, 7) > 0 {
			return nil
		}
		return []any{dayText(i / 3), i % 3, 20}
	})
	sameDay := csvOf("order_id,day,x", 75, func(i int) []any { return []any{8*i + 3, dayText(i), i} })
	warehouse := csvOf("id,plan,a,b,current,state", 150, func(i int) []any {
		switch {
		case i < 50:
			return []any{i, chance(i, 3), hourText(-9), hourText(20 * i), "N", "old"}
		case i < 100:
			return []any{i, chance(i, 3), hourText(-9), "", "Y", "new"}
		}
		return []any{i - 100, 9, hourText(20 * (i - 100)), "", "Y", "new"}
	})
	for name, c := range map[string]struct {
		events, file, table string
		want                string
	}{
		"a birth date":               {orders, "customers", csvOf("id,born", 100, func(i int) []any { return []any{i, dayText(-9000 - 77*i)} }), "features [customers.born]"},
		"a last login":               {orders, "customers", csvOf("id,seen,x", 100, func(i int) []any { return []any{i, hourText(1500 + i), i} }), "features [customers.x]"},
		"duplicates":                 {orders, "customers", csvOf("id,x", 105, func(i int) []any { return []any{i % 100, i} }), "several rows for the key"},
		"a validity":                 {orders, "customers", warehouse, "ts >= customers.a AND (ts < customers.b OR customers.b IS NULL), as a history"},
		"hindsight":                  {orders, "customers AS c ON c.id = customer AND ts >= c.a", warehouse, "features [c.plan]"},
		"an end without a successor": {orders, "customers AS c ON c.id = customer AND ts >= c.a", warehouse[:strings.Index(warehouse, "\n0,9,")], "features [c.plan]"},
		"Unix times": {
			orders, "customers", csvOf("id,updated_at,x", 200, func(i int) []any { return []any{i / 2, hourOf(i % 2 * 900).Unix(), i} }),
			"ts >= customers.updated_at, as a history",
		},
		"numbers that are no times": {orders, "customers AS c ON c.id = customer AND ts >= c.day", "id,day\n1,45658\n", "too small to be Unix times"},
		"promotions":                {sales, "promos", promotions, "day < promos.day + INTERVAL '1' DAY, as a calendar"},
		"months of two keys": {
			sales, "plan", csvOf("month,store,product,x", 36, func(i int) []any { return []any{fmt.Sprintf("2025-%02d-01", 1+i/6), i % 2, i % 3, i} }),
			"plan.product = product AND plan.store = store AND day >= plan.month AND day < plan.month + INTERVAL '1' MONTH",
		},
		"holidays":  {orders, "holidays", "day\n2025-01-01\n2025-01-06\n2025-02-14\n", "features [holidays.count_1d]"},
		"two kinds": {sales, "prices", csvOf("day,product,x", 12, func(i int) []any { return []any{dayText(20 + i*i), i % 3, i} }), "may hold a calendar or a history"},
		"payments by date": {
			orders, "payments", csvOf("day,customer,x", 2000, func(i int) []any { return []any{dayText(i / 25), chance(-i, 100), i % 5} }),
			"p.ts - INTERVAL '1' DAY >= d.day",
		},
		"a date among the keys": {
			sales, "plan USING (product, day)", csvOf("day,product", 900, func(i int) []any { return []any{dayText(i / 6), i % 3} }), "\"plan.count\"\nfeatures",
		},
		"few payments": {
			orders, "payments", csvOf("paid,customer,x", 400, func(i int) []any { return []any{hourText(3*i + 1), chance(-i, 100), i} }), "holds details",
		},
		"many changes": {
			orders, "tiers", csvOf("changed,customer,x", 900, func(i int) []any { return []any{dayText(i / 100 * (2 + i%7)), i % 100, chance(i, 3)} }), "as a history",
		},
		"few orders with a second line": {
			orders, "items", csvOf("order_id,line,x", 610, func(i int) []any { return []any{i % 600, 1 + i/600, i} }),
			"(SELECT COUNT(*) FROM items d WHERE d.order_id = p.id)",
		},
		"outcomes of the same day": {orders, "cancelled", sameDay, "write ON cancelled.order_id = id after"},
		"the advice for them":      {orders, "cancelled ON cancelled.order_id = id", sameDay, "cancelled.x]"},
		"outcomes":                 {orders, "returns", csvOf("order_id,day", 100, func(i int) []any { return []any{6 * i, hourText(18*i + 50)} }), "all events are earlier"},
	} {
		t.Run(name, func(t *testing.T) {
			if got := inferJoin(t, c.events, c.file, c.table, tidemill.Spec{}); !strings.Contains(got, c.want) {
				t.Errorf("got %s\nwant %s", got, c.want)
			}
		})
	}
}

func TestRowsThatRevealTheOutcome(t *testing.T) {
	customer := func(order int) int { return chance(order, 50) }
	orders := csvOf("id,ts,customer", 600, func(i int) []any { return []any{i, hourText(3 * i), customer(i)} })
	totals := map[[2]int]int{}
	for i := range 600 {
		totals[[2]int{i / 8, customer(i)}]++
	}
	const earlierDays = "p.ts - INTERVAL '1' DAY >= d.day"
	for _, c := range []struct{ file, table, want string }{
		{"refunds", csvOf("day,customer", 100, func(i int) []any { return []any{dayText(6 * i / 8), customer(6 * i)} }), earlierDays},
		{"totals", csvOf("day,customer,n", 3750, func(i int) []any { return []any{dayText(i / 50), i % 50, totals[[2]int{i / 50, i % 50}]} }), earlierDays},
		{"plans", csvOf("day,customer,n", 3750, func(i int) []any { return []any{dayText(i / 50), i % 50, chance(-i, 7) / 6} }), "as a calendar"},
		{"failures", csvOf("at,customer", 100, func(i int) []any { return []any{hourText(18 * i), customer(6 * i)} }), "coincide with the events"},
		{"returns", csvOf("order_id,ordered,back", 100, func(i int) []any { return []any{6 * i, hourText(18 * i), hourText(18*i + 50)} }), "all events are earlier"},
		{"customers", csvOf("id,last_login,x", 40, func(i int) []any { return []any{i, hourText(45 * i), i} }), "as attributes"},
	} {
		if got := inferJoin(t, orders, c.file, c.table, tidemill.Spec{}); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %s\nwant %s", c.file, got, c.want)
		}
	}
}

func TestSmallUncertainGainsAreLeftOut(t *testing.T) {
	testrun.SkipUnlessSlow(t, "it runs the trials of 30 tables")
	job := tidemill.Spec{Label: tidemill.LabelSpec{Column: "y"}}
	orders := csvOf("ts,x,customer,y", 1500, func(i int) []any {
		customer := chance(20000+i, 150)
		return []any{hourText(i), i % 97, fmt.Sprint("c", customer), i%97 + chance(5000+customer, 100) + chance(-i, 50)}
	})
	kept := 0
	for seed := 1; seed <= 30; seed++ {
		table := csvOf("customer,a", 150, func(i int) []any { return []any{fmt.Sprint("c", i), chance(100000*seed+i, 50)} })
		if got := inferJoin(t, orders, "noise", table, job); !strings.HasSuffix(got, "features []") {
			kept++
		}
	}
	if kept > 2 {
		t.Errorf("%d of 30 tables of noise are kept", kept)
	}
}

func TestTrialsKeepWhatHelps(t *testing.T) {
	const n = 800
	job := tidemill.Spec{Label: tidemill.LabelSpec{Column: "y"}}
	price := func(line int) float64 { return 0.5 + float64(chance(line, 50)) }
	quantity := func(line int) int { return 1 + chance(-line, 4) }
	orders := csvOf("order_id,ts,customer,y", n, func(i int) []any {
		total := float64(quantity(2*i))*price(2*i) + float64(quantity(2*i+1))*price(2*i+1)
		return []any{i, hourText(i), chance(5000+i, 200), total > 120}
	})
	items := csvOf("order_id,quantity,price", 2*n, func(i int) []any { return []any{i / 2, quantity(i), price(i)} })
	if got := inferJoin(t, orders, "items", items, job); !strings.Contains(got, "features [items.sum_quantity_times_price") {
		t.Error(got)
	}

	noise := func(i int) int { return chance(9000+i, 1000) }
	for kind, table := range map[string]string{
		"attributes": csvOf("customer,x", 200, func(i int) []any { return []any{i, noise(i)} }),
		"a history":  csvOf("customer,changed,x", 400, func(i int) []any { return []any{i / 2, hourText(i % 2 * i), noise(i)} }),
		"a calendar": csvOf("day,x", 40, func(i int) []any { return []any{dayText(i), noise(i)} }),
		"details":    csvOf("customer,paid,x", 4000, func(i int) []any { return []any{chance(-i, 200), hourText(i / 5), noise(i)} }),
	} {
		if got := inferJoin(t, orders, "noise", table, job); !strings.HasSuffix(got, "features []") || !strings.Contains(got, kind) {
			t.Errorf("%s of noise: %s", kind, got)
		}
	}

	// The rows of this table fit a calendar as well as a history, and the label tells which it is.
	changes := csvOf("day,product,price", 60, func(i int) []any { return []any{dayText(10 + 10*(i/3) + i%3), i % 3, price(i)} })
	sales := csvOf("day,product,y", 600, func(i int) []any { return []any{dayText(i / 3), i % 3, price((i/3-10-i%3)/10*3 + i%3)} })
	if got := inferJoin(t, sales, "prices", changes, job); !strings.Contains(got, "as a history") {
		t.Error(got)
	}
}
