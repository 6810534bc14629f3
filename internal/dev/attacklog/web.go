package attacklog

import "fmt"

// site holds the size of each page and each asset of a web site.
type site struct{ pages, assets []float64 }

// web generates a week of requests to a web site. A page view is a harmless burst, and so is the nightly visit of a crawler.
// The attacks are bursts too: scans for files that do not exist, and floods of requests for one ordinary page.
func web(g *generator) Log {
	g.length = 7 * day
	s := site{make([]float64, 60), make([]float64, 80)}
	for i := range s.pages {
		s.pages[i] = g.magnitude(3e3, 1e5)
	}
	for i := range s.assets {
		s.assets[i] = g.magnitude(200, 2e6)
	}
	for i := range 1200 {
		address := g.address()
		for _, t := range g.arrivals(g.schedule(), 4/float64(i+2)) {
			g.visit(s, t, address)
		}
	}
	crawler := g.address()
	for night := 3 * hour; night < g.length; night += day {
		for page, t := range g.series(night, len(s.pages), 5) {
			g.requestPage(s, t, Attack{}, crawler, page)
		}
	}

	for range 6 {
		attack := g.attack("path scan")
		address := g.address()
		for _, t := range g.series(g.attackTime(), int(g.magnitude(15, 200)), g.magnitude(0.2, 3)) {
			g.requestMissingFile(t, attack, address)
		}
	}
	for range 4 {
		attack := g.attack("request flood")
		address := g.address()
		page := g.popular(len(s.pages))
		for _, t := range g.series(g.attackTime(), int(g.magnitude(100, 400)), g.magnitude(0.1, 2)) {
			g.requestPage(s, t, attack, address, page)
		}
	}
	return Log{Name: "web", Columns: []string{"ip", "path", "status", "bytes"}, By: "ip", Keys: [][]string{{"ip"}, {"ip", "status=404"}, {"ip", "path"}}}
}

// visit adds a few page views. The first loads many assets, and the later ones load few. Some links are broken.
func (g *generator) visit(s site, from float64, address string) {
	assets := 5 + g.IntN(25)
	for _, view := range g.series(from, 1+g.popular(8), 40) {
		page := g.popular(len(s.pages))
		g.requestPage(s, view, Attack{}, address, page)
		for i, t := range g.series(view, assets, 0.1) {
			asset := (page + i) % len(s.assets)
			path := fmt.Sprintf("/static/%d", asset)
			switch {
			case g.chance(0.015):
				g.requestMissingFile(t, Attack{}, address)
			case g.chance(0.2):
				g.add(t, Attack{}, address, path, "304", "0")
			default:
				g.add(t, Attack{}, address, path, "200", whole(s.assets[asset]))
			}
		}
		assets = g.IntN(5)
	}
}

// requestPage adds a request for a page.
func (g *generator) requestPage(s site, t float64, attack Attack, address string, page int) {
	g.add(t, attack, address, fmt.Sprintf("/page/%d", page), "200", whole(g.around(s.pages[page], 0.05)))
}

// requestMissingFile adds a request for a file that does not exist.
func (g *generator) requestMissingFile(t float64, attack Attack, address string) {
	g.add(t, attack, address, fmt.Sprintf("/files/%d", g.popular(2000)), "404", "153")
}
