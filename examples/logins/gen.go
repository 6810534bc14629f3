//go:build ignore

// Gen writes eight weeks of logins as CSV. A few of them are by someone who has stolen the account. Every value of such a
// login is common among the other users. Trips and new devices look similar, and are harmless.
//
// With -truth it adds the column attack. With -verdicts it plays the analysts: it reads alerts as JSON lines, and writes
// a verdict on each.
package main

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"time"
)

const users, days = 300, 56

var (
	countries = []string{"us", "de", "in", "br", "jp", "gb", "fr", "sg"}
	devices   = []string{"windows", "mac", "iphone", "android", "linux", "ipad"}
	apps      = []string{"mail", "chat", "wiki", "calendar", "code", "crm", "files", "billing"}
)

type login struct {
	at                         time.Time
	user, country, device, app int
	bytes                      float64
	attack                     int
}

func main() {
	truth := flag.Bool("truth", false, "add the column attack")
	verdicts := flag.Bool("verdicts", false, "read alerts, and write verdicts")
	flag.Parse()
	all := logins()
	if *verdicts {
		review(all)
		return
	}

	fmt.Print("id,ts,user,country,device,app,bytes")
	if *truth {
		fmt.Print(",attack")
	}
	for id, l := range all {
		fmt.Printf("\n%d,%s,u%03d,%s,%s,%s,%.0f", id, l.at.Format(time.DateTime), l.user, countries[l.country], devices[l.device], apps[l.app], l.bytes)
		if *truth {
			fmt.Printf(",%d", l.attack)
		}
	}
	fmt.Println()
}

// logins returns all logins in the order of time.
func logins() (all []login) {
	r := rand.New(rand.NewPCG(1, 2))
	other := func(own, n int) int { return (own + 1 + r.IntN(n-1)) % n }
	for user := range users {
		home, device, size := r.IntN(len(countries)), r.IntN(len(devices)), 9+r.NormFloat64()
		country := home
		for day := range days {
			switch luck := r.Float64(); {
			case luck < 0.005: // a trip
				country = other(home, len(countries))
			case luck < 0.007:
				device = other(device, len(devices))
			case luck > 0.7:
				country = home
			}
			for range r.IntN(6) {
				hour := math.Mod(36+3*float64(home)+2*r.NormFloat64(), 24)
				l := login{user: user, country: country, device: device, app: min(r.IntN(len(apps)), r.IntN(len(apps))), bytes: math.Exp(size + r.NormFloat64()/2)}
				if day >= 7 && r.Float64() < 0.006 { // thieves go for files and billing
					l.attack, l.country, l.app = 1, other(home, len(countries)), len(apps)-1-r.IntN(2)
					if r.IntN(2) == 0 {
						l.device = other(device, len(devices))
					}
				}
				l.at = time.Date(2026, 1, 5+day, 0, 0, int(3600*hour), 0, time.UTC)
				all = append(all, l)
			}
		}
	}
	slices.SortStableFunc(all, func(a, b login) int { return cmp.Compare(a.at.Unix(), b.at.Unix()) })
	return all
}

// review writes a verdict on each alert, an hour after its login.
func review(all []login) {
	fmt.Println("login,ts,verdict")
	for alerts := json.NewDecoder(os.Stdin); alerts.More(); {
		var alert struct{ ID int }
		if err := alerts.Decode(&alert); err != nil || alert.ID < 0 || alert.ID >= len(all) {
			fmt.Fprintln(os.Stderr, "an alert has no id of a login:", err)
			os.Exit(1)
		}
		l := all[alert.ID]
		fmt.Printf("%d,%s,%s\n", alert.ID, l.at.Add(time.Hour).Format(time.DateTime), []string{"good", "bad"}[l.attack])
	}
}
