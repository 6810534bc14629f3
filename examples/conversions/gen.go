//go:build ignore

// Gen writes synthetic ad clicks to clicks.csv, and the orders that follow them to orders.csv. All values are drawn from one seed, so
// running it again gives the same bytes.
//
//	go run gen.go
//
// Each campaign runs for 12 days, and has its own conversion rate. Three orders in four come within a day of their click, and all
// within a week. A model that waits a week for each label therefore knows little about the campaigns that are running.
package main

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"time"
)

const (
	clicks       = 80_000
	days         = 40
	campaignDays = 12
	newPerDay    = 2 // number of campaigns that begin each day
	day          = 24 * time.Hour
)

func main() {
	r := rand.New(rand.NewPCG(1, 2))
	appeal := make([]float64, newPerDay*(days+campaignDays))
	for i := range appeal {
		appeal[i] = 0.9 * r.NormFloat64()
	}
	start := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	out := bytes.NewBufferString("id,ts,campaign,device\n")
	var orders []string
	for id := range clicks {
		at := start.Add(days * day / clicks * time.Duration(id))
		campaign, device := newPerDay*days*id/clicks+r.IntN(newPerDay*campaignDays), r.IntN(3)
		fmt.Fprintf(out, "%d,%s,c%d,d%d\n", id, at.Format(time.RFC3339), campaign, device)
		converts := r.Float64() < 1/(1+math.Exp(2.8-appeal[campaign]-0.3*float64(device)))
		ordered := at.Add(min(time.Duration(6*math.Exp(2*r.NormFloat64())*float64(time.Hour)), 7*day-time.Hour) + time.Second)
		if converts && ordered.Before(start.Add(days*day)) {
			orders = append(orders, fmt.Sprintf("%s,%d,c%d\n", ordered.Format(time.RFC3339), id, campaign))
		}
	}
	write("clicks.csv", out)
	slices.Sort(orders)
	out = bytes.NewBufferString("ts,click,campaign\n")
	for _, line := range orders {
		out.WriteString(line)
	}
	write("orders.csv", out)
}

func write(name string, text *bytes.Buffer) {
	if err := os.WriteFile(name, text.Bytes(), 0o644); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
