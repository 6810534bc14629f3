package attacklog

import "fmt"

// transfers generates two weeks of uploads by hosts whose usual sizes range from a kilobyte to ten megabytes. Hosts often contact new
// destinations, and some send a large backup each night. In an attack, a host sends pieces of one to four times its usual size to a new
// destination, every few minutes for hours.
func transfers(g *generator) Log {
	g.length = 14 * day
	destinations := make([]string, 3000)
	for i := range destinations {
		destinations[i] = g.address()
	}
	store := g.address()
	for i := range 60 {
		host := fmt.Sprintf("h%d", i)
		size := g.magnitude(1e3, 1e7)
		s := g.schedule()
		for _, from := range g.arrivals(s, 50/float64(i+2)) {
			destination := destinations[g.popular(len(destinations))]
			for _, t := range g.series(from, 1+g.popular(6), 10) {
				g.add(t, Attack{}, host, destination, whole(g.around(size, 1)))
			}
		}
		for night := g.between(0, 4) * hour; i%10 == 3 && night < g.length; night += day {
			for _, t := range g.series(night, 20+g.IntN(10), 20) {
				g.add(t, Attack{}, host, store, whole(g.around(100*size, 0.3)))
			}
		}
		if i%8 == 1 {
			attack := g.attack("slow exfiltration")
			destination := g.address()
			piece := size * g.between(1, 4)
			gap := g.between(3, 10) * minute
			for _, t := range g.series(g.attackTime(), int(g.between(4, 12)*hour/gap), gap) {
				g.add(t, attack, host, destination, whole(g.around(piece, 0.2)))
			}
		}
	}
	keys := [][]string{{"host"}, {"destination"}, {"host", "destination"}}
	return Log{Name: "transfers", Columns: []string{"host", "destination", "bytes"}, By: "host", Keys: keys}
}
