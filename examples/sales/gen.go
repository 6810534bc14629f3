//go:build ignore

// Gen writes two years of daily sales for eight series as CSV. With -next it writes the plan for the following week,
// which has the prices and no sales.
package main

import (
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"time"
)

const days = 730

func main() {
	next := flag.Bool("next", false, "write the plan for the next week")
	flag.Parse()
	if *next {
		fmt.Println("day,store,product,price")
	} else {
		fmt.Println("day,store,product,price,sold")
	}

	r := rand.New(rand.NewPCG(1, 2))
	weekdays := []float64{0.8, 0.8, 0.9, 1, 1.2, 1.6, 0.7}
	var drift [8]float64
	for day := range days + 7 {
		date := time.Date(2024, 1, 1+day, 0, 0, 0, 0, time.UTC).Format(time.DateOnly)
		for id := range drift {
			store, product := []string{"north", "south"}[id/4], []string{"bread", "coffee", "milk", "tea"}[id%4]
			price, demand := 2+float64(id%4), 40+15*float64(id)
			if r.IntN(10) == 0 { // a promotion
				price, demand = 0.8*price, 1.5*demand
			}
			drift[id] += 0.01 * r.NormFloat64()
			demand *= weekdays[day%7] * math.Exp(drift[id]) * (1 + 0.2*math.Sin(2*math.Pi*float64(day)/365))
			sold := max(0, math.Round(demand+math.Sqrt(demand)*r.NormFloat64()))
			switch {
			case *next && day >= days:
				fmt.Printf("%s,%s,%s,%.2f\n", date, store, product, price)
			case !*next && day < days:
				fmt.Printf("%s,%s,%s,%.2f,%.0f\n", date, store, product, price, sold)
			}
		}
	}
}
