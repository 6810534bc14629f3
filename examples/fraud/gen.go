//go:build ignore

// Gen writes synthetic payments as CSV. All values are drawn from one seed, so running it again gives the same bytes.
//
//	go run gen.go [ROWS [CHARGEBACKS.csv]] > payments.csv
//
// One payment in 200 is fraud. A thief uses a stolen card repeatedly within minutes, until it is blocked. The amounts and shops of
// such payments are only slightly unusual, so the card's recent activity predicts fraud much better than a single row does.
//
// Fraud becomes known late, when the card's owner sees it on a bill and claims the money back. The second table holds these
// chargebacks in order of arrival, up to seven days after their payments. A few are duplicated, and a few arrive too late.
package main

import (
	"bufio"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"time"
)

const (
	cards = 4000
	shops = 60
	rate  = 0.005 // share of payments that are fraud
	burst = 10    // mean number of payments with one stolen card
	odd   = 0.02  // probability that a chargeback is duplicated, and also that it is late
	week  = 7 * 24 * time.Hour
)

// theft is a stolen card, with the number of payments left and the time of the next one.
type theft struct {
	card, left int
	next       time.Time
}

// chargeback reports that a payment was fraud.
type chargeback struct {
	payment int
	shop    int
	at      time.Time
}

// back returns the chargebacks for a fraudulent payment: usually one, sometimes two.
func back(r *rand.Rand, payment, shop int, paid time.Time) []chargeback {
	after := time.Duration(r.Float64() * float64(week-time.Minute)).Truncate(time.Second)
	if r.Float64() < odd {
		after += week
	}
	all := []chargeback{{payment, shop, paid.Add(after)}}
	if r.Float64() < odd {
		all = append(all, chargeback{payment, shop, paid.Add(after + time.Hour)})
	}
	return all
}

// write writes the chargebacks in the order of their times.
func write(name string, all []chargeback) error {
	slices.SortStableFunc(all, func(a, b chargeback) int { return a.at.Compare(b.at) })
	text := []byte("ts,payment,shop\n")
	for _, c := range all {
		text = fmt.Appendf(text, "%s,%d,s%02d\n", c.at.Format(time.RFC3339), c.payment, c.shop)
	}
	return os.WriteFile(name, text, 0o644)
}

func main() {
	rows := 200_000
	if len(os.Args) > 1 {
		n, err := strconv.Atoi(os.Args[1])
		if err != nil || n < 1 {
			fmt.Fprintf(os.Stderr, "%q is no number of rows\n", os.Args[1])
			os.Exit(2)
		}
		rows = n
	}
	r := rand.New(rand.NewPCG(2026, 29))
	habits := make([]float64, cards) // logarithm of each card's typical amount
	for i := range habits {
		habits[i] = 3 + 0.7*r.NormFloat64()
	}
	w := bufio.NewWriter(os.Stdout)
	fmt.Fprintln(w, "ts,card,shop,country,amount,fraud,id")
	now := time.Date(2026, 5, 1, 0, 0, 0, 0, time.UTC)
	var stolen []theft
	var backs []chargeback
	later := rand.New(rand.NewPCG(2026, 30)) // separate generator, so that chargebacks do not affect the payments
	for id := range rows {
		now = now.Add(time.Duration(r.ExpFloat64() * float64(6*time.Second)))
		card, shop, fraud := r.IntN(cards), r.IntN(shops), 0
		amount := habits[card] + 0.8*r.NormFloat64()
		if r.Float64() < rate/burst {
			stolen = append(stolen, theft{card: r.IntN(cards), left: burst/2 + r.IntN(burst+1), next: now})
		}
		for i := range stolen {
			if t := &stolen[i]; !t.next.After(now) {
				card, fraud = t.card, 1
				amount = habits[card] + 0.5 + 0.9*r.NormFloat64()
				if r.Float64() < 0.5 { // thieves prefer the quarter of shops with weaker checks
					shop = r.IntN(shops / 4)
				}
				t.left--
				t.next = now.Add(time.Duration((0.5 + r.Float64()) * float64(3*time.Minute)))
				if t.left == 0 {
					stolen = append(stolen[:i], stolen[i+1:]...)
				}
				break
			}
		}
		country := "home"
		if r.Float64() < 0.08+0.12*float64(fraud) {
			country = "abroad"
		}
		fmt.Fprintf(w, "%s,c%04d,s%02d,%s,%.2f,%d,%d\n", now.Format(time.RFC3339), card, shop, country, math.Exp(amount), fraud, id)
		if fraud == 1 {
			backs = append(backs, back(later, id, shop, now)...)
		}
	}
	err := w.Flush()
	if err == nil && len(os.Args) > 2 {
		err = write(os.Args[2], backs)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
