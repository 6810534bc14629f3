package main

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

// fiveKindsOfModel returns the arguments of learn for a classifier with late labels, a regression, a forecast, alerts and a recommender.
func fiveKindsOfModel(t *testing.T) map[string][]string {
	r, start := rand.New(rand.NewPCG(1, 2)), time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC)
	table := func(name, head string, rows int, row func(i int) string) string {
		lines := []string{head}
		for i := range rows {
			lines = append(lines, row(i))
		}
		return tempTextFile(t, name+".csv", strings.Join(lines, "\n")+"\n")
	}
	minute := func(i int) string { return start.Add(time.Duration(5*i) * time.Minute).Format(time.RFC3339) }
	payments := table("payments", "ts,shop,amount,fraud", 16_000, func(i int) string {
		shop, amount := r.IntN(30), 100*r.Float64()
		return fmt.Sprintf("%s,s%d,%.2f,%t", minute(i), shop, amount, r.Float64() < amount/100*float64(shop%6*(shop%6))/30)
	})
	houses := table("houses", "area,"+strings.Repeat("city", 15)+",price", 8000, func(int) string {
		area, city := 30+r.IntN(170), r.IntN(3)
		return fmt.Sprintf("%d,%s%d,%.0f", area, strings.Repeat("long", 20), city, float64(30*area+900*city)+300*r.NormFloat64())
	})
	products := []string{"bread", `"TV 55"""`, "tea", "milk"}
	sales := table("sales", "day,product,sold", 728*len(products), func(i int) string {
		day, product := i/len(products), i%len(products)
		sold := float64(40+10*(day%7)) + []float64{3, 12, 3, 3}[product]*r.NormFloat64()
		return fmt.Sprintf("%s,%s,%.0f", start.AddDate(0, 0, day-364).Format(time.DateOnly), products[product], sold)
	})
	logins := table("logins", "ts,user,country", 6000, func(i int) string {
		user := r.IntN(40)
		return fmt.Sprintf("%s,u%d,c%d", minute(i), user, (user+r.IntN(400)/399)%8)
	})
	return map[string][]string{
		"fraud": {payments, "--label", "fraud", "--delay", "2d"}, "houses": {houses, "--label", "price"},
		"sales": {sales, "--label", "sold", "--delay", "7d"}, "logins": {logins, "--anomalies", "--by", "user"},
		"plays": {playsFile(t, generatePlays(12_000, true)), "--recommend", "item", "--by", "user"},
	}
}
