package core

import (
	"maps"
	"slices"
	"strings"

	"github.com/tidemill/tidemill/jobs"
)

// # Placement follows reachability
//
// Every worker pushes to every parameter server, so one blocked port could stop a job while all leases are held. Each node therefore lists
// in its session lease the peers that it needs and has not reached for 4 s, or for the lease time plus 1 s if that is more. That is longer
// than a dead process's lease lasts.
//
// A pure function selects the members that can work together. The protocol treats the other members as dead and refuses their requests by
// epoch and generation. A pair counts as connected again after its connection has been up for 5 s.
//
// A leader that is cut off hands over only to a trainer that is not known to be cut off too, so two of them do not pass the lead back and
// forth.
//
// Rejected:
//   - Relaying pushes through a third node. It hides the fault and halves the speed.
//   - Probing every pair continuously. The number of connections grows with the square of the cluster's size.

// Link is a pair of processes in which From has reported that it cannot reach To.
type Link struct {
	From string `json:"from"` // ID of the process that reported the failure
	To   string `json:"to"`
}

// Unreached maps the ID of each process to the IDs of the processes that it cannot reach.
type Unreached map[string][]string

// areDisconnected reports whether either of two processes cannot reach the other.
func (u Unreached) areDisconnected(a, b string) bool {
	return slices.Contains(u[a], b) || slices.Contains(u[b], a)
}

// Within returns a subset of a job's workers and parameter servers that can all reach each other and the leader,
// according to u. A worker pushes to every server, so it must reach all of them. Workers that do not are dropped, as
// long as one worker remains; otherwise the server that the fewest workers reach is dropped. A server that cannot reach
// the object store is dropped too. If no member would remain, all stay, since the job can then only wait for the
// network. links lists the unreachable pairs behind the result. Within does not modify its arguments.
func Within(leader string, workers map[string]int, ps []string, u Unreached) (w map[string]int, p []string, links []Link) {
	if len(u) == 0 {
		return workers, ps, nil
	}
	links = u.blockedPairs(leader, workers, ps)
	if len(links) == 0 {
		return workers, ps, nil
	}
	p = slices.DeleteFunc(slices.Clone(ps), func(id string) bool { return u.areDisconnected(leader, id) || u.areDisconnected(id, jobs.StoreNode) })
	w = maps.Clone(workers)
	maps.DeleteFunc(w, func(id string, _ int) bool { return u.areDisconnected(leader, id) })
	if len(p) == 0 {
		p = slices.Clone(ps)
	}
	if len(w) == 0 {
		w = maps.Clone(workers)
	}
	for len(p) > 0 {
		whole := maps.Clone(w)
		maps.DeleteFunc(whole, func(id string, _ int) bool {
			return slices.ContainsFunc(p, func(s string) bool { return u.areDisconnected(id, s) })
		})
		if len(whole) > 0 {
			return whole, p, links
		}
		worst, most := 0, -1
		for i, s := range p {
			n := 0
			for id := range w {
				if u.areDisconnected(id, s) {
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

// blockedPairs lists the pairs among the leader, workers and ps that cannot work together, sorted.
func (u Unreached) blockedPairs(leader string, workers map[string]int, ps []string) []Link {
	var out []Link
	for from, all := range u {
		_, works := workers[from]
		serves := slices.Contains(ps, from)
		for _, to := range all {
			_, worker := workers[to]
			server := slices.Contains(ps, to)
			if from != to && (works && (server || to == leader) || serves && (worker || to == jobs.StoreNode) || from == leader && (server || worker)) {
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
