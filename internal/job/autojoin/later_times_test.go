package autojoin

import (
	"errors"
	"fmt"
	"maps"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill/internal/input/tables"
)

// reviewHour is the time of the events that the tests compare, and never is later than all rows.
const reviewHour, never = 1000, 1 << 20

// reviews has an event at reviewHour for each of 100 customers, and another one later.
func reviews(n int) string {
	return csvOf("ts,customer", n, func(i int) []any { return []any{hourText(reviewHour + i/100*(300+i)), i % 100} })
}

// purchase holds the hours at which something happens to a row. later is never if nothing follows.
type purchase struct{ customer, ordered, later, total int }

// purchaseOf returns row i, of which percent in 100 have a later time.
func purchaseOf(i, percent int) purchase {
	p := purchase{customer: chance(i, 100), ordered: chance(i+5000, 1500), later: never, total: 10 + chance(i+10000, 90)}
	if chance(i+15000, 100) < percent {
		p.later = p.ordered + 1 + chance(i+20000, 500)
	}
	return p
}

func minuteText(hour int) string { return hourOf(hour).Add(17 * time.Minute).Format(time.RFC3339) }

// refunds returns the table as it is at a given hour. An order without a refund has the time unset, or with "=" its own.
func refunds(column string, percent int, format func(hour int) string, unset string) func(now int) string {
	return func(now int) string {
		return csvOf("ordered_at,customer,total,"+column+",refund,status", 1500, func(i int) []any {
			switch p := purchaseOf(i, percent); {
			case p.ordered >= now:
				return nil
			case p.later < now:
				return []any{format(p.ordered), p.customer, p.total, format(p.later), 1 + i%40, "refunded"}
			default:
				return []any{format(p.ordered), p.customer, p.total, strings.Replace(unset, "=", format(p.ordered), 1), 0, []string{"paid", "sent"}[i%2]}
			}
		})
	}
}

// No join that a trial could choose gives an event other values than the table had at the event's time.
func TestJoinsDoNotDependOnTheFuture(t *testing.T) {
	unix := func(hour int) string { return fmt.Sprint(hourOf(hour).Unix() + 1000) }
	date := func(hour int) string { return dayText(hour / 24) }
	shipments := func(now int) string { // payment and shipment come in either order, and each fills in a column
		return csvOf("paid_at,shipped_at,customer,fee,postage", 1500, func(i int) []any {
			p := purchaseOf(i, 0)
			shipped := p.ordered + chance(-i, 400) - 150
			row := []any{minuteText(p.ordered), minuteText(shipped), p.customer, p.total, i % 30}
			if p.ordered >= now {
				row[0], row[3] = "", ""
			}
			if shipped >= now {
				row[1], row[4] = "", ""
			}
			return row
		})
	}
	const all = "t.sum_total t.sum_refund t.count_refunded_at t.sum_status_refunded"
	for name, c := range map[string]struct {
		table func(now int) string
		on    string
		want  string // the beginnings of features that must remain
	}{
		"nulls":               {refunds("refunded_at", 15, minuteText, ""), "", all + " t.mean_seconds_until_refunded_at"},
		"rare refunds":        {refunds("refunded_at", 1, minuteText, ""), "", "t.sum_total t.sum_refund"},
		"most are refunded":   {refunds("refunded_at", 80, minuteText, ""), "", all},
		"a far placeholder":   {refunds("refunded_at", 15, minuteText, "9999-12-31T00:00:00Z"), "", all},
		"an early one":        {refunds("refunded_at", 15, minuteText, "1970-01-01T00:00:00Z"), "", all},
		"Unix times":          {refunds("refunded_at", 15, unix, "0"), "", all},
		"dates":               {refunds("refunded_at", 15, date, ""), "", all},
		"a time of change":    {refunds("updated_at", 15, minuteText, "="), "", "t.sum_total"},
		"most have changed":   {refunds("updated_at", 80, minuteText, "="), "", "t.sum_total"},
		"a stated key":        {refunds("refunded_at", 15, minuteText, ""), "USING (customer)", all},
		"a stated time":       {refunds("refunded_at", 15, minuteText, ""), "ON t.customer = customer AND ts > t.ordered_at", all + " t.total"},
		"times in each order": {shipments, "", "t.sum_fee t.sum_postage t.count_paid_at"},
	} {
		t.Run(name, func(t *testing.T) {
			j := joinCase{events: reviews(200), table: c.table(never), on: c.on}
			events, final := parse(t, reviews(100), nil), parse(t, j.table, nil)
			then := parse(t, c.table(reviewHour), final.Schema())
			var names []string
			for _, lookups := range j.everyJoin(t) {
				got, want := joinedValues(t, lookups, events, final), joinedValues(t, lookups, events, then)
				for name := range maps.Keys(got) {
					if got[name] != want[name] {
						t.Errorf("%s depends on later rows:\n got %s\nwant %s", name, got[name], want[name])
					}
					if strings.Trim(got[name], "-0 ") != "" {
						names = append(names, name)
					}
				}
			}
			for prefix := range strings.FieldsSeq(c.want) {
				if !slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, prefix) }) {
					t.Errorf("no feature with values begins with %s: %v", prefix, names)
				}
			}
		})
	}
}

func TestValuesCountFromTheirOwnTime(t *testing.T) {
	j := joinCase{events: reviews(200), table: refunds("refunded_at", 15, minuteText, "")(never) + " 2025-01-08T12:00:00Z,999,70,2025-01-09T12:00:00Z,25,refunded"}
	lookups := j.everyJoin(t)[0]
	j.wantValues(t, lookups, "2025-01-08T12:00:00Z,999 2025-01-09T12:00:00Z,999 2025-01-09T12:00:01Z,999", map[string]string{
		"t.sum_total_30d": "0 70 70", "t.sum_refund_30d": "0 0 25", "t.count_refunded_at_30d": "0 0 1", "t.max_seconds_until_refunded_at_30d": "- - 86400",
	})

	choice := j.choose(t)
	if notes := strings.Join(choice.UserNotes, "\n"); !strings.Contains(notes, "refund and status are filled in at t.refunded_at") {
		t.Errorf("the notes are %s", notes)
	}
	for _, l := range lookups {
		if choice.ReadsTooEarly(&l) {
			t.Errorf("%s is said to read too early", l.Name)
		}
		l.Time = "ordered_at"
		if l.Name == "t.sum_refund_30d" && !choice.ReadsTooEarly(&l) {
			t.Error("refunds may be summed by the time of the order")
		}
	}
}

// If every order has been shipped, the row counts from then on.
func TestValuesOfTwoTimes(t *testing.T) {
	j := joinCase{events: reviews(200), table: csvOf("ordered_at,shipped_at,customer,total", 1500, func(i int) []any {
		p := purchaseOf(i, 100)
		return []any{minuteText(p.ordered), minuteText(p.later), p.customer, p.total}
	}) + " 2025-01-08T12:00:00Z,2025-01-08T14:00:00Z,999,70"}
	j.wantValues(t, j.choose(t).Lookups, "2025-01-08T14:00:00Z,999 2025-01-08T14:00:01Z,999", map[string]string{
		"t.sum_total_90d": "0 70", "t.mean_seconds_after_ordered_at_90d": "- 7200",
	})
}

// The returns of an order's own items, and the reason for a customer's later cancellation, are no features.
func TestJoinsWithoutTimesHideLaterValues(t *testing.T) {
	events := csvOf("id,ts", 400, func(i int) []any { return []any{i, hourText(i)} })
	items := joinCase{events: events, table: csvOf("order_id,total,returned_at,refund", 1200, func(i int) []any {
		if chance(i, 10) == 0 {
			return []any{i / 3, 10 + i%7, hourText(i/3 + 100), 5 + i%20}
		}
		return []any{i / 3, 10 + i%7, "", 0}
	})}
	customers := joinCase{events: reviews(200), table: csvOf("customer,total,cancelled_at,refund", 100, func(i int) []any {
		if i%4 == 0 {
			return []any{i, 10 + i%7, hourText(3000 + i), i}
		}
		return []any{i, 10 + i%7, "", ""}
	})}
	for _, j := range []joinCase{items, customers} {
		names := fmt.Sprint(slices.Collect(maps.Keys(joinedValues(t, j.everyJoin(t)[0], parse(t, j.events, nil), parse(t, j.table, nil)))))
		if !strings.Contains(names, "total") || strings.Contains(names, "refund") || strings.Contains(names, "_at") {
			t.Errorf("the features are %s", names)
		}
	}
}

func TestDetailsBeyondTheMemoryAreRefused(t *testing.T) {
	j := joinCase{events: reviews(200), table: refunds("refunded_at", 15, minuteText, "")(never)}
	chooser, table := j.open(t)
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(1))
	if _, err := chooser.Join(t.Context(), table); !errors.Is(err, tables.ErrTooLarge) {
		t.Errorf("the error is %v", err)
	}
}
