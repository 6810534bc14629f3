package core

import (
	"maps"
	"slices"
	"strings"

	"github.com/tidemill/tidemill/internal/wire"
)

// Link is a pair of processes of which one has said that it cannot call the other.
type Link struct {
	From string `json:"from"` // who said so
	To   string `json:"to"`
}

// Unreached is what processes say of whom they cannot call, by id.
type Unreached map[string][]string

// apart reports whether one of two processes cannot call the other.
func (u Unreached) apart(a, b string) bool {
	return slices.Contains(u[a], b) || slices.Contains(u[b], a)
}

// Within returns those of a job's workers and parameter servers who can all work with each other and with the leader, as far
// as processes say. A partition is pushed to every parameter server, so a worker that does not reach one of them is of no use
// beside it: it goes as long as another worker reaches all, and else the parameter server does that fewest workers reach.
// A parameter server that does not reach the object store goes too. Where nobody would be left all stay, since waiting for
// the network is then all that can be done. links are the pairs that this was decided by.
// It is a pure function; neither argument is changed.
func Within(leader string, workers map[string]int, ps []string, u Unreached) (w map[string]int, p []string, links []Link) {
	if len(u) == 0 {
		return workers, ps, nil
	}
	links = u.links(leader, workers, ps)
	if len(links) == 0 {
		return workers, ps, nil
	}
	p = slices.DeleteFunc(slices.Clone(ps), func(id string) bool { return u.apart(leader, id) || u.apart(id, wire.StoreNode) })
	w = maps.Clone(workers)
	maps.DeleteFunc(w, func(id string, _ int) bool { return u.apart(leader, id) })
	if len(p) == 0 {
		p = slices.Clone(ps)
	}
	if len(w) == 0 {
		w = maps.Clone(workers)
	}
	for len(p) > 0 {
		whole := maps.Clone(w)
		maps.DeleteFunc(whole, func(id string, _ int) bool {
			return slices.ContainsFunc(p, func(s string) bool { return u.apart(id, s) })
		})
		if len(whole) > 0 {
			return whole, p, links
		}
		worst, most := 0, -1
		for i, s := range p {
			n := 0
			for id := range w {
				if u.apart(id, s) {
					n++
				}
			}
			if n > most {
				worst, most = i, n
			}
		}
		p = slices.Delete(p, worst, worst+1)
	}
	return workers, ps, links
}

// links lists the pairs among the leader, workers and ps that cannot work together, sorted.
func (u Unreached) links(leader string, workers map[string]int, ps []string) []Link {
	var out []Link
	for from, all := range u {
		_, works := workers[from]
		serves := slices.Contains(ps, from)
		for _, to := range all {
			_, worker := workers[to]
			server := slices.Contains(ps, to)
			if from != to && (works && (server || to == leader) || serves && (worker || to == wire.StoreNode) || from == leader && (server || worker)) {
				out = append(out, Link{from, to})
			}
		}
	}
	slices.SortFunc(out, func(a, b Link) int {
		if c := strings.Compare(a.From, b.From); c != 0 {
			return c
		}
		return strings.Compare(a.To, b.To)
	})
	return out
}
