package core

import (
	"cmp"
	"slices"

	"github.com/tidemill/tidemill"
)

// Place assigns items 0…n−1 to members by rendezvous hashing (Thaler, Ravishankar 1998) with bounded loads: no member
// gets more than one item above its share. An item stays with its previous owner if that owner is alive and within its
// quota, so as few items as possible move. weight gives each member's share (its slots); nil means equal shares. If
// there are fewer items than members, the job's name, if given, decides which members get one, so that jobs spread over
// a large cluster. The result depends only on the arguments.
func Place(job string, n int, members []string, weight map[string]int, prev []string) []string {
	out := make([]string, n)
	if len(members) == 0 {
		return out
	}
	members = slices.Clone(members)
	slices.Sort(members)
	total := 0
	w := func(m string) int { return max(1, weight[m]) }
	for _, m := range members {
		total += w(m)
	}
	// Compute quotas that add up to n by the largest remainder method, with ties broken by name.
	quota := map[string]int{}
	type rem struct {
		member string
		claim  uint64
	}
	var rems []rem
	left := n
	for _, m := range members {
		q := n * w(m) / total
		quota[m] = q
		left -= q
		claim := uint64(n * w(m) % total)
		if job != "" && n < len(members) {
			claim = Lot(job, m, w(m))
		}
		rems = append(rems, rem{m, claim})
	}
	// The leftover items go first to previous owners that hold more than their quota, and then by largest remainder.
	held := map[string]int{}
	for i, m := range prev {
		if i < n {
			held[m]++
		}
	}
	slices.SortStableFunc(rems, func(a, b rem) int {
		ka, kb := held[a.member] > quota[a.member], held[b.member] > quota[b.member]
		if ka != kb {
			if ka {
				return -1
			}
			return 1
		}
		return cmp.Compare(b.claim, a.claim)
	})
	for i := 0; i < left; i++ {
		quota[rems[i%len(rems)].member]++
	}
	alive := map[string]bool{}
	for _, m := range members {
		alive[m] = true
	}
	used := map[string]int{}
	for i := range out {
		if i < len(prev) && alive[prev[i]] && used[prev[i]] < quota[prev[i]] {
			out[i] = prev[i]
			used[prev[i]]++
		}
	}
	for i := range out {
		if out[i] != "" {
			continue
		}
		best, bestScore := "", uint64(0)
		for _, m := range members {
			if used[m] >= quota[m] {
				continue
			}
			score := tidemill.Mix(tidemill.Hash(m) ^ tidemill.Mix(uint64(i)+1))
			if best == "" || score > bestScore {
				best, bestScore = m, score
			}
		}
		out[i] = best
		used[best]++
	}
	return out
}

// Lot is a member's pseudo-random score for a job: the best of weight draws. A member therefore has the highest score for a
// share of all jobs that equals its share of the weights.
func Lot(job, member string, weight int) (best uint64) {
	seed := tidemill.Hash(member) ^ tidemill.Mix(tidemill.Hash(job))
	for i := range uint64(weight) {
		best = max(best, tidemill.Mix(seed+i))
	}
	return best
}
