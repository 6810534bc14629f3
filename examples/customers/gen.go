//go:build ignore

// Gen writes three files for 90 days of a shop: orders.csv, customers.csv and logins.csv. Whether an order is returned depends on the
// customer's tier at that time, and on the failed logins shortly before. Some customers join later, and some leave.
package main

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"time"
)

const customers, day = 3000, 24 * 60 // times are minutes

var tiers = []string{"basic", "silver", "gold"}

// A row is a line of a file, without its time.
type row struct {
	minute int
	rest   string
}

func main() {
	r := rand.New(rand.NewPCG(1, 2))
	var changes, orders, logins []row
	for id := range customers {
		activity := math.Exp(r.NormFloat64()) // a few customers place most orders
		for from := r.IntN(120*day) - 90*day; from < 90*day; {
			tier, until := r.IntN(len(tiers)), from+day+r.IntN(80*day)
			changes = append(changes, row{from, fmt.Sprintf("%d,%s,false", id, tiers[tier])})
			for at := max(from, 0); ; {
				at += 1 + int(r.ExpFloat64()*20*day/activity)
				if at >= min(until, 90*day) {
					break
				}
				failed := min(r.IntN(4), r.IntN(4))
				for range failed {
					logins = append(logins, row{at - 1 - r.IntN(50), fmt.Sprintf("%d,false", id)})
				}
				logins = append(logins, row{at - 1, fmt.Sprintf("%d,true", id)})
				amount := math.Exp(3.5 + r.NormFloat64()/2)
				returned := r.Float64() < 1/(1+math.Exp(1.6*float64(tier)-0.7*float64(failed)-amount/100+0.6))
				orders = append(orders, row{at, fmt.Sprintf("%d,%.2f,%v", id, amount, returned)})
			}
			from = until
			if from > 0 && from < 90*day && r.IntN(10) == 0 {
				changes = append(changes, row{from, fmt.Sprintf("%d,,true", id)})
				break
			}
		}
	}
	write("customers.csv", "changed,id,tier,__deleted", changes)
	write("orders.csv", "ts,customer,amount,returned", orders)
	write("logins.csv", "ts,customer,ok", logins)
}

// write writes rows in the order of time.
func write(name, header string, rows []row) {
	slices.SortStableFunc(rows, func(a, b row) int { return cmp.Compare(a.minute, b.minute) })
	text := []byte(header + "\n")
	for _, r := range rows {
		text = fmt.Appendf(text, "%s,%s\n", time.Date(2026, 1, 1, 0, r.minute, 0, 0, time.UTC).Format(time.RFC3339), r.rest)
	}
	if err := os.WriteFile(name, text, 0o644); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
