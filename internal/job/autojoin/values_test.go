package autojoin

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/lookup"
)

// orders has 600 events of 30 customers in 75 days.
func orders() string {
	return csvOf("ts,customer", 600, func(i int) []any { return []any{hourText(3 * i), chance(i, 30)} })
}

// Each kind of table gives an event the right row on both sides of the row's ends.
func TestValuesOfSingleRows(t *testing.T) {
	tiers := func(start, end func(version int) string) string {
		return csvOf("customer,valid_from,valid_to,x", 60, func(i int) []any { return []any{i / 2, start(i % 2), end(i % 2), i} })
	}
	startDay := func(v int) string { return dayText(10 * v) }
	startHour := func(v int) string { return hourText(240 * v) }
	const aroundEnds = "2025-01-10T23:59:59.5Z,3 2025-01-11T00:00:00Z,3 2025-01-20T23:59:59.5Z,3 2025-01-21T00:00:00Z,3 2024-12-31T23:59:59Z,3"
	for name, c := range map[string]struct {
		table, probes, want string
		kind                Kind
	}{
		"an end date includes its day": {tiers(startDay, func(v int) string { return dayText(10*v + 9) }), aroundEnds, "6 7 7 - -", History},
		"an end that begins the next":  {tiers(startDay, func(v int) string { return dayText(10*v + 10) }), aroundEnds, "6 7 7 - -", History},
		"an open end": {
			tiers(startDay, func(v int) string { return []string{dayText(9), ""}[v] }), aroundEnds, "6 7 7 7 -", History,
		},
		"an end in the last second": {
			tiers(startHour, func(v int) string { return hourOf(240*v + 240).Add(-time.Second).Format(time.RFC3339) }), aroundEnds, "6 7 7 - -", History,
		},
		"an open end after a gap": {
			tiers(startDay, func(v int) string { return []string{dayText(4), ""}[v] }), "2025-01-05T12:00:00Z,3 2025-01-06T00:00:00Z,3 2026-01-01T00:00:00Z,3", "6 - 7", Calendar,
		},
		"changes": {
			csvOf("customer,changed,x", 60, func(i int) []any { return []any{i / 2, hourText(i % 2 * (237 + i/2)), 1 + i%2} }), aroundEnds, "1 2 2 2 -", History,
		},
		"attributes": {csvOf("customer,x", 30, func(i int) []any { return []any{i, 10 * i} }), hourText(0) + ",3 " + hourText(0) + ",77", "30 -", Attributes},
		"days":       {csvOf("day,x", 20, func(i int) []any { return []any{dayText(i), i} }), aroundEnds, "9 10 19 - -", Calendar},
		"weeks":      {csvOf("week,x", 3, func(i int) []any { return []any{dayText(7*i - 1), i} }), aroundEnds, "1 1 2 - 0", Calendar},
		"months": {
			csvOf("month,customer,x", 90, func(i int) []any { return []any{fmt.Sprintf("2025-%02d-01", 1+i/30), i % 30, i} }),
			"2025-02-28T23:59:59Z,3 2025-03-01T00:00:00Z,3 2025-03-31T23:00:00Z,4 2025-04-01T00:00:00Z,4", "33 63 64 -", Calendar,
		},
	} {
		t.Run(name, func(t *testing.T) {
			j := joinCase{events: orders(), table: c.table}
			choice := j.choose(t)
			if choice.TableKind != c.kind {
				t.Errorf("the table holds %s, want %s", choice.TableKind, c.kind)
			}
			j.wantValues(t, choice.Lookups, c.probes, map[string]string{"t.x": c.want})
		})
	}
}

func TestValuesOfHolidays(t *testing.T) {
	j := joinCase{events: orders(), table: "day 2025-01-01 2025-01-06 2025-02-14"}
	const probes = "2025-01-05T23:59:59Z,1 2025-01-06T00:00:00Z,1 2025-01-06T23:59:59.999Z,1 2025-01-07T00:00:00Z,1"
	j.wantValues(t, j.choose(t).Lookups, probes, map[string]string{"t.count_1d": "0 1 1 0"})
}

// The days of a calendar and of details are those of the job's zone, whether they are text or have the type of a date.
func TestValuesInAZone(t *testing.T) {
	dates := arrow.NewSchema([]arrow.Field{{Name: "day", Type: arrow.FixedWidthTypes.Date32}, {Name: "paid", Type: arrow.FixedWidthTypes.Date32}}, nil)
	for _, types := range []*arrow.Schema{nil, dates} {
		j := joinCase{events: orders(), table: csvOf("day,x", 20, func(i int) []any { return []any{dayText(i), i} }), tableTypes: types}
		j.job.Time.Zone = "America/New_York"
		j.wantValues(t, j.choose(t).Lookups, "2025-01-06T04:59:59Z,1 2025-01-06T05:00:00Z,1", map[string]string{"t.x": "4 5"})

		j.table = payments(func(hour int) string { return dayText(hour / 24) }, "2025-01-08,99,40,cash")
		j.wantValues(t, j.everyJoin(t)[0], "2025-01-09T04:59:59Z,99 2025-01-09T05:00:01Z,99", map[string]string{"t.count_90d": "0 1"})
	}
}

// payments returns 2,000 rows of the customers of orders, and the given rows.
func payments(when func(hour int) string, more string) string {
	return csvOf("paid,customer,amount,kind", 2000, func(i int) []any {
		return []any{when(chance(i+7000, 1800)), chance(-i, 30), 1 + i%50, []string{"card", "cash"}[i%2]}
	}) + " " + more
}

func TestValuesOfAggregates(t *testing.T) {
	halfPast := func(hour int) string { return hourOf(hour).Add(31 * time.Minute).Format(time.RFC3339) }
	j := joinCase{events: orders(), table: payments(halfPast,
		"2025-01-01T12:00:00Z,99,10,card 2025-01-08T12:00:00Z,99,40,cash 2025-01-08T13:00:00Z,99,4,card")}
	const probes = "2025-01-01T12:00:00Z,99 2025-01-08T12:00:00Z,99 2025-01-08T13:00:01Z,99"
	j.wantValues(t, j.everyJoin(t)[0], probes, map[string]string{
		"t.count_90d": "0 1 3", "t.count_7d": "0 1 2", "t.count_1h": "0 0 1", "t.since_90d": "- 604800 1",
		"t.sum_amount_90d": "0 10 54", "t.mean_amount_90d": "- 10 18", "t.max_amount_7d": "- 10 40", "t.min_amount_7d": "- 10 4", "t.last_amount_90d": "- 10 4",
		"t.sum_kind_card_90d": "0 1 2", "t.mean_kind_cash_7d": "- 0 0.5",
	})

	usual := lookup.ValueColumns(j.choose(t).Lookups)
	if want := "t.count_90d t.since_90d t.mean_amount_90d t.sum_amount_90d t.mean_kind_card_90d t.sum_kind_card_90d t.mean_kind_cash_90d t.sum_kind_cash_90d"; strings.Join(usual, " ") != want {
		t.Errorf("without a label, the aggregates are %v", usual)
	}
	j.job.Ignore = []string{"t.amount"}
	if names := fmt.Sprint(lookup.ValueColumns(j.everyJoin(t)[0])); strings.Contains(names, "amount") {
		t.Errorf("an ignored column gives %s", names)
	}
}

// A row with only a date may be from any hour of its day. One row with a time of day does not change that.
func TestDatesCountFromTheNextDay(t *testing.T) {
	for _, more := range []string{"", " 2025-01-20T09:30:00,5,1,card"} {
		j := joinCase{events: orders(), table: payments(func(hour int) string { return dayText(hour / 24) }, "2025-01-08,99,10,card"+more)}
		j.wantValues(t, j.choose(t).Lookups, "2025-01-08T23:59:59Z,99 2025-01-09T00:00:00Z,99", map[string]string{"t.count_90d": "0 1"})
	}
}

// A forecast for a day is made a week earlier, when that earlier day has ended.
func TestForecastSeesRowsUpToItsOrigin(t *testing.T) {
	j := joinCase{
		events: csvOf("day,customer", 150, func(i int) []any { return []any{dayText(i / 2), i % 2} }),
		table:  payments(minuteText, "2025-01-08T23:00:00Z,99,10,card"),
		job:    tidemill.Spec{Label: tidemill.LabelSpec{Type: tidemill.Regression, Delay: tidemill.Delay{Time: 7 * day}}},
	}
	j.wantValues(t, j.choose(t).Lookups, "2025-01-14,99 2025-01-15,99", map[string]string{"t.count_90d": "0 1"})
}

func TestValuesOfItems(t *testing.T) {
	j := joinCase{
		events: csvOf("id,ts", 100, func(i int) []any { return []any{i, hourText(i)} }),
		table:  csvOf("order_id,quantity,price", 200, func(i int) []any { return []any{i / 2, 2 + i%2, float64(i) + 0.5} }),
	}
	j.wantValues(t, j.everyJoin(t)[0], "0,"+hourText(0)+" 3,"+hourText(0)+" 777,"+hourText(0), map[string]string{
		"t.count": "2 2 0", "t.sum_quantity_times_price": "5.5 35.5 0", "t.max_price": "1.5 7.5 -",
	})
}

func TestCompositeKey(t *testing.T) {
	j := joinCase{
		events: csvOf("store,product", 300, func(i int) []any { return []any{i % 3, i % 20} }),
		table:  csvOf("store,product,x", 60, func(i int) []any { return []any{i / 20, i % 20, i} }),
	}
	j.wantValues(t, j.choose(t).Lookups, "0,7 2,7 3,7", map[string]string{"t.x": "7 47 -"})
}

// Without a label, no trial can choose between two keys.
func TestTwoKeysAreRefused(t *testing.T) {
	rows := csvOf("customer,card", 50, func(i int) []any { return []any{i, 100 + i} })
	chooser, table := joinCase{events: rows, table: rows}.open(t)
	if _, err := chooser.Join(t.Context(), table); err == nil || !strings.Contains(err.Error(), "by customer, or by card") {
		t.Errorf("the error is %v", err)
	}
}

// A day's total is caused by that day's events, so it counts only on later days.
func TestResultsCountAfterTheirPeriod(t *testing.T) {
	totals := map[[2]int]int{}
	for i := range 600 {
		totals[[2]int{i / 8, chance(i, 30)}]++
	}
	j := joinCase{events: orders(), table: csvOf("day,customer,n", 2250, func(i int) []any {
		return []any{dayText(i / 30), i % 30, totals[[2]int{i / 30, i % 30}]}
	}) + " 2025-01-08,99,5"}
	for _, lookups := range j.everyJoin(t) {
		name := lookups[0].Columns[len(lookups[0].Columns)-1].Name
		want := map[string]string{"t.count_90d": "0 1", "t.n": "- 5"}
		j.wantValues(t, lookups, "2025-01-08T23:59:59Z,99 2025-01-09T00:00:00Z,99", map[string]string{name: want[name]})
	}
}

// A trial finds the aggregate that the label depends on, and leaves out a table of noise.
func TestTrialChoosesTheAggregate(t *testing.T) {
	amount := func(row int) int { return chance(row, 100) }
	j := joinCase{
		events: csvOf("id,ts,y", 600, func(i int) []any { return []any{i, hourText(i), max(amount(3*i), amount(3*i+1), amount(3*i+2))} }),
		table:  csvOf("order_id,noise,amount", 1800, func(i int) []any { return []any{i / 3, chance(-i, 100), amount(i)} }),
		job:    tidemill.Spec{Label: tidemill.LabelSpec{Column: "y"}},
	}
	choice := j.choose(t)
	names := lookup.ValueColumns(choice.Lookups)
	if choice.FailsToLowerLoss || names[0] != "t.max_amount" || len(names) > 2 {
		t.Errorf("the aggregates are %v; %v", names, choice.UserNotes)
	}
	if !slices.ContainsFunc(choice.UserNotes, func(note string) bool {
		return strings.Contains(note, "no history") && strings.Contains(note, "amount")
	}) {
		t.Errorf("no note warns of overwritten values: %v", choice.UserNotes)
	}
	j.table = csvOf("order_id,noise", 1800, func(i int) []any { return []any{i / 3, chance(-i, 100)} })
	if choice := j.choose(t); !choice.FailsToLowerLoss {
		t.Errorf("noise is kept: %v", choice.UserNotes)
	}
}
