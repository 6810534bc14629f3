package attacklog

import (
	"fmt"
	"math"
)

// The kinds of changed level.
const (
	tripledLatency   = "tripled latency"
	errorsAfterZeros = "errors after zeros"
)

// metrics generates ten days of reports by 24 hosts, whose usual latencies range from 2 ms to 2 s. For one to six hours, six hosts have
// three times their latency, and six hosts that never had an error have some. A few other hosts have errors all the time.
func metrics(g *generator) Log {
	g.length = 10 * day
	for i := range 24 {
		kind := []string{"", tripledLatency, errorsAfterZeros, ""}[i%4]
		g.hostReports(fmt.Sprintf("h%d", i), kind)
	}
	return Log{Name: "metrics", Columns: []string{"host", "requests", "latency_ms", "errors"}, By: "host", Keys: [][]string{{"host"}}}
}

// hostReports adds the reports of one host, with one incident of the given kind unless the kind is empty.
// Latency rises with the load, and on some hosts a nightly batch raises both.
func (g *generator) hostReports(host, kind string) {
	s := g.schedule()
	every := []float64{5, 10, 15, 30}[g.IntN(4)] * minute
	peak := g.magnitude(50, 1e5)
	usualLatency := g.magnitude(2, 2000)
	spread := g.between(0.1, 0.35)
	hasBatch := g.chance(0.3)
	errorRate := 0.0
	if kind == "" && g.chance(0.4) {
		errorRate = g.magnitude(1e-4, 1e-2)
	}

	var times []float64
	for t := g.between(0, every); t < g.length; t += every {
		if s.active(t) {
			times = append(times, t)
		}
	}
	var incident Attack
	if kind != "" {
		incident = g.attack(kind)
	}
	first := int(g.between(0.3, 0.9) * float64(len(times)))
	from := times[first]
	end := from + g.between(1, 6)*hour
	incidentErrors := g.magnitude(3, 1e4)

	for _, t := range times {
		load := s.load(t)
		if hasBatch && int(t/hour)%24 == 1 {
			load = 2
		}
		requests := g.around(peak*load, 0.2)
		latency := g.around(usualLatency*(1+0.3*load), spread)
		errors := math.Floor(g.around(requests*errorRate, 0.7) + g.Float64())
		var attack Attack
		if t >= from && t < end {
			attack = incident
		}
		switch attack.Kind {
		case tripledLatency:
			latency *= 3
		case errorsAfterZeros:
			errors = math.Ceil(g.around(incidentErrors, 0.5))
		}
		g.add(t, attack, host, whole(requests), fmt.Sprintf("%.2f", latency), whole(errors))
	}
}
