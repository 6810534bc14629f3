package core

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/tidemill/tidemill/jobs"
)

func TestWithin(t *testing.T) {
	for _, c := range []struct {
		name, workers, ps string
		cut               Unreached
		keepW, keepPS     string
		links             int
	}{
		{"nobody is cut off", "a b", "p q", nil, "a b", "p q", 0},
		{"a worker misses a server", "a b", "p q", Unreached{"a": {"q"}}, "b", "p q", 1},
		{"one's word is enough, whoever says it", "a b", "p q", Unreached{"q": {"a"}}, "b", "p q", 1},
		{"no worker reaches a server", "a b", "p q", Unreached{"a": {"q"}, "b": {"q"}}, "a b", "p", 2},
		{"each worker misses one", "a b", "p q", Unreached{"a": {"p"}, "b": {"q"}}, "a", "q", 2},
		{"a new machine and an old one", "2 3 4 8", "2 3 4 8", Unreached{"8": {"4"}, "4": {"8"}}, "2 3", "2 3 4 8", 2},
		{"the leader misses a server", "a b", "p q", Unreached{"lead": {"q"}}, "a b", "p", 1},
		{"a worker misses the leader", "a b", "p q", Unreached{"a": {"lead"}}, "b", "p q", 1},
		{"a server misses the store", "a b", "p q", Unreached{"q": {jobs.StoreNode}}, "a b", "p", 1},
		{"all miss the store", "a", "p q", Unreached{"a": {jobs.StoreNode}, "p": {jobs.StoreNode}, "q": {jobs.StoreNode}}, "a", "p q", 2},
		{"nobody would be left", "a", "p", Unreached{"a": {"p"}}, "a", "p", 1},
		{"others' troubles", "a b", "p q", Unreached{"serving": {"p"}, "a": {"serving"}}, "a b", "p q", 0},
	} {
		workers := map[string]int{}
		for _, w := range strings.Fields(c.workers) {
			workers[w] = 1
		}
		w, p, links := Within("lead", workers, strings.Fields(c.ps), c.cut)
		if got := strings.Join(slices.Sorted(maps.Keys(w)), " "); got != c.keepW || strings.Join(p, " ") != c.keepPS || len(links) != c.links {
			t.Errorf("%s: workers %s, servers %s, links %v", c.name, got, p, links)
		}
	}
}

// Either all remaining members reach each other, or no member was dropped.
func TestWithinReaches(t *testing.T) {
	for seed := range uint64(2000) {
		r := rand.New(rand.NewPCG(seed, 1))
		workers, ps, all := map[string]int{}, []string{}, []string{"lead"}
		for i := range 1 + r.IntN(6) {
			workers["w"+strconv.Itoa(i)], all = 1, append(all, "w"+strconv.Itoa(i))
		}
		for i := range 1 + r.IntN(6) {
			ps, all = append(ps, "p"+strconv.Itoa(i)), append(all, "p"+strconv.Itoa(i))
		}
		cut := Unreached{}
		for range r.IntN(12) {
			from := all[r.IntN(len(all))]
			cut[from] = append(cut[from], all[r.IntN(len(all))])
		}
		w, p, _ := Within("lead", workers, ps, cut)
		if len(w) == 0 || len(p) == 0 {
			t.Fatalf("seed %d: nobody is left", seed)
		}
		if len(w) == len(workers) && len(p) == len(ps) {
			continue
		}
		for id := range w {
			for _, s := range p {
				if cut.areDisconnected(id, s) {
					t.Fatalf("seed %d: %s and %s are given work together, of %v", seed, id, s, cut)
				}
			}
		}
	}
}
