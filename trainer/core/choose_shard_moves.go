package core

import "slices"

// # Load balancing
//
// Hashing spreads ids evenly, but not requests. At staleness 0, every round waits for the busiest server. Servers count the rows read and
// applied per shard, and the leading trainer polls these counts every 2 s. Dense blocks are not counted, since every request uses them all.
//
// A pure function takes shards from a server with more than 1.25 times its share of the load, if the total is at least 10,000 rows/s. Under
// constant load the moves end, and never cycle. No server gets more than 1.5 times the average number of shards, which roughly bounds its
// memory.
//
// The trainer acts after five consecutive reports of overload with no other change under way, and then moves at most four shards. Moves
// happen at quiet points, so they do not affect the digest. The ordinary placement, which balances the number of shards, runs only when the
// set of servers changes or the job rewinds, so the two mechanisms do not fight.
//
// Rejected:
//   - Load as a weight in placement. Every small change of load would move shards.
//
// Limits. All servers count as equally large. A shard that exceeds a share by itself stays where it is; caching hot rows helps there.

// Move reassigns a shard to another parameter server.
type Move struct {
	Shard int
	To    string
}

// Thresholds for rebalancing shards. Loads are in rows per second.
const (
	overload  = 1.25   // a server is overloaded above this multiple of its fair share
	minGain   = 0.02   // minimum gain of a move for the more loaded server, as a fraction of its fair share
	leastLoad = 10_000 // total load of all shards below which no shard moves
	mostMoves = 4      // maximum number of moves per call of Relieve
	mostOwned = 1.5    // multiple of its share of the shards that a server may hold, to bound its memory
)

// Relieve returns up to mostMoves moves that take the busiest shards from overloaded servers to servers with spare
// capacity. load and owners are indexed by shard, and loads are not negative. weight gives each server's share; nil
// means equal shares. No shard moves unless every owner is in members.
//
// The moves must be made in order. Each lowers the higher load of its two servers, so repeated calls with constant
// loads eventually return none. A shard whose load alone exceeds a server's share is not moved, and no server is left
// without a shard. The result depends only on the arguments.
func Relieve(load []int64, owners, members []string, weight map[string]int) []Move {
	if len(load) != len(owners) || len(members) < 2 {
		return nil
	}
	members = slices.Clone(members)
	slices.Sort(members)
	members = slices.Compact(members)
	at := make([]int, len(owners)) // index of each shard's owner in members
	share := make([]float64, len(members))
	sum, held := make([]int64, len(members)), make([]int, len(members))
	var total int64
	var shares float64
	for i, m := range members {
		share[i] = float64(max(1, weight[m]))
		shares += share[i]
	}
	for s, m := range owners {
		i, ok := slices.BinarySearch(members, m)
		if !ok {
			return nil
		}
		at[s] = i
		sum[i] += load[s]
		held[i]++
		total += load[s]
	}
	if total < leastLoad {
		return nil
	}
	fair := float64(total) / shares // load per unit of weight
	per := func(i int, l int64) float64 { return float64(l) / share[i] }
	room := func(i int) bool { return float64(held[i]+1) <= mostOwned*float64(len(owners))*share[i]/shares }

	// best returns the move from server b that minimizes the higher load of the two servers, or -1 if no move gains
	// enough.
	best := func(b int) (shard, to int) {
		shard, to = -1, -1
		least := per(b, sum[b]) - minGain*fair
		for s, i := range at {
			if i != b || load[s] == 0 || held[b] < 2 {
				continue
			}
			for a := range members {
				if a == b || !room(a) {
					continue
				}
				after := max(per(b, sum[b]-load[s]), per(a, sum[a]+load[s]))
				if after < least || shard >= 0 && after == least && load[s] > load[shard] {
					shard, to, least = s, a, after
				}
			}
		}
		return shard, to
	}
	var moves []Move
	for len(moves) < mostMoves {
		busiest := make([]int, len(members))
		for i := range busiest {
			busiest[i] = i
		}
		slices.SortStableFunc(busiest, func(i, k int) int {
			switch a, b := per(i, sum[i]), per(k, sum[k]); {
			case a > b:
				return -1
			case a < b:
				return 1
			}
			return 0
		})
		shard, to := -1, -1
		for _, b := range busiest {
			if per(b, sum[b]) <= overload*fair {
				break
			}
			if shard, to = best(b); shard >= 0 {
				break
			}
		}
		if shard < 0 {
			break
		}
		from := at[shard]
		sum[from], sum[to] = sum[from]-load[shard], sum[to]+load[shard]
		held[from], held[to] = held[from]-1, held[to]+1
		at[shard] = to
		moves = append(moves, Move{Shard: shard, To: members[to]})
	}
	return moves
}
