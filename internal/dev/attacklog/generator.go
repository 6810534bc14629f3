package attacklog

import (
	"fmt"
	"math"
	"math/rand/v2"
	"time"
)

// The generators measure time in seconds since the start of the log.
const (
	minute = 60.0
	hour   = 60 * minute
	day    = 24 * hour
)

// start is the start of every log: a Monday, at midnight.
var start = time.Date(2025, time.March, 3, 0, 0, 0, 0, time.UTC)

// generator collects the rows of one log, in any order.
type generator struct {
	*rand.Rand
	length    float64 // rows from this time on are dropped
	incidents int
	rows      []Row
}

// add adds a row.
func (g *generator) add(t float64, attack Attack, values ...string) {
	if t < g.length {
		g.rows = append(g.rows, Row{start.Add(time.Duration(t) * time.Second), values, attack})
	}
}

// attack numbers a new attack.
func (g *generator) attack(kind string) Attack {
	g.incidents++
	return Attack{kind, g.incidents}
}

// attackTime returns a start for an attack, at any hour, after the first tenth of the log and before the last.
func (g *generator) attackTime() float64 { return g.between(0.1, 0.9) * g.length }

// chance returns true with probability p.
func (g *generator) chance(p float64) bool { return g.Float64() < p }

// between returns a uniform number from low to high.
func (g *generator) between(low, high float64) float64 { return low + (high-low)*g.Float64() }

// magnitude returns a number from low to high whose logarithm is uniform.
func (g *generator) magnitude(low, high float64) float64 {
	return low * math.Pow(high/low, g.Float64())
}

// around returns a log-normal number with the given median. One number in 50 has three times the spread, which makes the tails heavy.
func (g *generator) around(median, spread float64) float64 {
	if g.chance(0.02) {
		spread *= 3
	}
	return median * math.Exp(spread*g.NormFloat64())
}

// popular returns an index below n. Index i has a probability of about 1/(i+1), up to a factor.
func (g *generator) popular(n int) int { return int(g.magnitude(1, float64(n+1))) - 1 }

// address returns a random address. Attackers and ordinary clients share the range, which is reserved for benchmarks.
func (g *generator) address() string {
	return fmt.Sprintf("198.%d.%d.%d", 18+g.IntN(2), g.IntN(256), 1+g.IntN(254))
}

// schedule says when a key is active.
type schedule struct {
	from                float64
	pauseFrom, pauseEnd float64
	zone                float64 // offset of the key's local time
}

// schedule returns a random schedule. A quarter of the keys start late, a third pause, and a tenth are in another time zone.
func (g *generator) schedule() schedule {
	var s schedule
	if g.chance(0.25) {
		s.from = g.between(0, 0.8) * g.length
	}
	if g.chance(0.33) {
		s.pauseFrom = g.between(0, g.length)
		s.pauseEnd = s.pauseFrom + g.between(0.05, 0.3)*g.length
	}
	if g.chance(0.1) {
		s.zone = g.between(5, 19) * hour
	}
	return s
}

// active reports whether the key has started and does not pause.
func (s schedule) active(t float64) bool {
	return t >= s.from && (t < s.pauseFrom || t >= s.pauseEnd)
}

// load returns the key's activity as a share of its peak, which is at 13:00 on a working day.
func (s schedule) load(t float64) float64 {
	t += s.zone
	daylight := (1 + math.Cos(2*math.Pi*(t-13*hour)/day)) / 2
	load := 0.04 + 0.96*daylight*daylight
	if int(t/day)%7 >= 5 {
		load *= 0.3
	}
	return load
}

// arrivals returns the times of a Poisson process that follows the schedule, and has the given rate per hour at its peak.
func (g *generator) arrivals(s schedule, perHour float64) []float64 {
	var times []float64
	for t := g.ExpFloat64() * hour / perHour; t < g.length; t += g.ExpFloat64() * hour / perHour {
		if s.active(t) && g.chance(s.load(t)) {
			times = append(times, t)
		}
	}
	return times
}

// series returns n times, the first of which is t. The gaps vary by half of their mean.
func (g *generator) series(t float64, n int, gap float64) []float64 {
	times := make([]float64, n)
	for i := range times {
		times[i] = t
		t += gap * g.between(0.5, 1.5)
	}
	return times
}

// whole formats a number without a fraction.
func whole(x float64) string { return fmt.Sprintf("%.0f", x) }
