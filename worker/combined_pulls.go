package worker

import (
	"context"
	"slices"
	"sync"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/store/wire"
)

// laneCallCombiner combines the calls that this worker's lanes make to one parameter server in one round. At staleness 0 they
// all pull the same parameters, so the dense blocks and each id need to cross the network only once.
//
// A lane waits only for lanes that are certain to make the same call, or to leave. For a round's first pull, these are
// the lanes that have pulled an earlier round on this worker. A lane that has just moved here is not waited for, since
// its former owner may have pushed the round. For a second pull, they are the lanes whose first pull had no weights.
type laneCallCombiner struct {
	shards int

	mu     sync.Mutex
	newest map[int]lanePull            // each lane's newest pull
	open   map[pullGroupKey]*pullGroup // groups that are still waiting for lanes
	free   []*pullGroup
	pushes map[int64]*pushGroup // groups that are still waiting for lanes, by round
}

// pullGroupKey identifies the first or a later pull of a round.
type pullGroupKey struct {
	round int64
	again bool
}

type lanePull struct {
	round   int64
	partial bool // the pull asked for no weights, so another follows in the same round
}

// pullGroup is a set of pulls that are sent as one request.
type pullGroup struct {
	turn    pullGroupKey
	awaited []int         // lanes that have yet to join
	users   int           // number of members that have not yet copied their rows
	full    chan struct{} // closed when no more lanes can join
	done    chan struct{} // closed once the combined pull has ended and its result fields are set
	served  bool          // the combined pull succeeded; if false, each member pulls separately

	ids     [][]uint64      // concatenated ids of all members, indexed by table
	lookups []engine.Lookup // for each table, the distinct ids and the position of each requested id among them
	request wire.PullRequest
	reply   wire.PullReply
}

// newLaneCallCombiners returns a job's shared calls, indexed by parameter server. An element is nil if the staleness is not
// 0, or if the server is in this process, where combining ids costs as much as it saves.
func newLaneCallCombiners(a *tidemill.Assignment, member string) []*laneCallCombiner {
	servers := a.PSes()
	pulls := make([]*laneCallCombiner, len(servers))
	for i, id := range servers {
		if a.Spec.Train.Staleness == 0 && id != member {
			pulls[i] = &laneCallCombiner{shards: len(a.Shards), newest: map[int]lanePull{}, open: map[pullGroupKey]*pullGroup{}, pushes: map[int64]*pushGroup{}}
		}
	}
	return pulls
}

// pull pulls parameters for one lane. If possible, it combines the request with those of the round's other lanes.
func (s *laneCallCombiner) pull(ctx context.Context, ps wire.PS, lanes []int, req *wire.PullRequest, into *wire.PullReply) error {
	g, starts, leads := s.joinPullGroup(lanes, req)
	if g == nil {
		return ps.Pull(ctx, req, into)
	}
	if leads {
		s.sendPulls(ctx, ps, g)
	}
	return s.awaitRows(ctx, ps, g, starts, req, into)
}

// awaitRows waits for a group's pull to end, and fills in the reply to one member's request.
func (s *laneCallCombiner) awaitRows(ctx context.Context, ps wire.PS, g *pullGroup, starts []int, req *wire.PullRequest, into *wire.PullReply) error {
	select {
	case <-g.done:
	case <-ctx.Done():
		return ctx.Err()
	}
	if !g.served { // pull separately, because the combined pull's error may concern only the leading lane
		return ps.Pull(ctx, req, into)
	}
	g.copyTo(into, req, starts)
	s.mu.Lock()
	defer s.mu.Unlock()
	if g.users--; g.users == 0 {
		s.free = append(s.free, g)
	}
	return nil
}

// joinPullGroup adds a pull to the open group of its round. If there is none, it opens one, and the caller becomes the leader,
// which sends the combined request. joinPullGroup also returns the position of the pull's first id in each of the group's
// tables. The group is nil if there is no lane to wait for.
func (s *laneCallCombiner) joinPullGroup(lanes []int, req *wire.PullRequest) (g *pullGroup, starts []int, leads bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	last, known := s.newest[req.Partition]
	now := lanePull{req.Round, req.Bare || req.Apart}
	at := pullGroupKey{req.Round, known && last.round == req.Round && !now.partial}
	s.newest[req.Partition] = now
	s.expectPush(req.Round, req.Partition)
	if g = s.open[at]; g == nil {
		var awaited []int
		for _, lane := range lanes {
			if p, ok := s.newest[lane]; ok && (p.round < req.Round && !at.again || p.round == req.Round && at.again && p.partial) {
				awaited = append(awaited, lane)
			}
		}
		if len(awaited) == 0 {
			return nil, nil, false
		}
		g, leads = s.newGroup(at, req, awaited), true
	}
	g.users++
	all := &g.request
	all.Bare, all.Apart = all.Bare && req.Bare, all.Apart && (req.Apart || req.Bare)
	if all.Known != req.Known {
		all.Known = 0
	}
	if !req.Bare {
		starts = make([]int, len(req.IDs))
		for t, ids := range req.IDs {
			starts[t], g.ids[t] = len(g.ids[t]), append(g.ids[t], ids...)
		}
	}
	s.stopWaitingForLane(g, req.Partition)
	return g, starts, leads
}

// newGroup opens an empty group for the round of req. The caller holds mu.
func (s *laneCallCombiner) newGroup(at pullGroupKey, req *wire.PullRequest, awaited []int) (g *pullGroup) {
	if n := len(s.free); n > 0 {
		g, s.free = s.free[n-1], s.free[:n-1]
	} else {
		tables := len(req.IDs)
		g = &pullGroup{ids: make([][]uint64, tables), lookups: make([]engine.Lookup, tables), request: wire.PullRequest{IDs: make([][]uint64, tables)}}
	}
	for t := range g.ids {
		g.ids[t] = g.ids[t][:0]
	}
	g.awaited, g.full, g.done, g.served = awaited, make(chan struct{}), make(chan struct{}), false
	g.request = wire.PullRequest{Header: req.Header, IDs: g.request.IDs, Bare: true, Apart: true, Known: req.Known, Pages: req.Pages}
	g.turn, s.open[at] = at, g
	return g
}

// stopWaitingForLane removes lane from the lanes that g waits for, and closes g if none are left. The caller holds mu.
func (s *laneCallCombiner) stopWaitingForLane(g *pullGroup, lane int) {
	if i := slices.Index(g.awaited, lane); i >= 0 {
		g.awaited = slices.Delete(g.awaited, i, i+1)
	}
	if len(g.awaited) == 0 {
		delete(s.open, g.turn)
		close(g.full)
	}
}

// removeLane removes a lane that will make no more calls. s may be nil.
func (s *laneCallCombiner) removeLane(lane int) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.newest, lane)
	for _, g := range s.open {
		s.stopWaitingForLane(g, lane)
	}
	for round := range s.pushes {
		s.pushArrived(round, lane)
	}
}

// sendPulls waits for the lanes of a group and pulls their distinct ids.
func (s *laneCallCombiner) sendPulls(ctx context.Context, ps wire.PS, g *pullGroup) {
	defer close(g.done)
	select {
	case <-g.full:
	case <-ctx.Done():
		return // lanes that join later find the group done and pull separately
	}
	s.listDistinctIDs(g)
	g.recordResult(ps.Pull(ctx, &g.request, &g.reply))
}

// listDistinctIDs completes the request of a full group.
func (s *laneCallCombiner) listDistinctIDs(g *pullGroup) {
	scratch, _ := scratches.Get().(*engine.Scratch)
	for t, ids := range g.ids {
		engine.BuildIDLookup(&g.lookups[t], scratch, &engine.Inputs{Fields: 1, IDs: ids}, func(int) bool { return true })
		scratch.SortByShard(&g.lookups[t], s.shards)
		g.request.IDs[t] = g.lookups[t].Unique
	}
	scratches.Put(scratch)
}

// recordResult records the result of the group's pull.
func (g *pullGroup) recordResult(err error) {
	g.served = err == nil && (g.request.Bare || len(g.reply.Rows) == len(g.ids))
}

// copyTo fills in the reply to a member's request.
func (g *pullGroup) copyTo(into *wire.PullReply, req *wire.PullRequest, starts []int) {
	// the members can share the learned state (Home): each pull returns a new slice, which is only read
	into.Home, into.Packs, into.Sums = g.reply.Home, g.reply.Packs, g.reply.Sums
	if req.Bare {
		return
	}
	into.Rows = resizeSlice(into.Rows, len(req.IDs))
	for t, ids := range req.IDs {
		rows := g.reply.Rows[t]
		dim := len(rows) / max(1, len(g.lookups[t].Unique))
		into.Rows[t] = engine.Sized(into.Rows[t], len(ids)*dim)
		copyRowsAt(into.Rows[t], rows, g.lookups[t].Index[starts[t]:][:len(ids)], dim)
	}
	blocks := g.reply.Blocks
	if req.Apart {
		blocks = nil
	}
	into.Blocks = resizeSlice(into.Blocks, len(blocks))
	for i, b := range blocks {
		b.Values = append(into.Blocks[i].Values[:0], b.Values...)
		into.Blocks[i] = b
	}
}

// copyRowsAt copies the rows of src at the given positions to dst.
func copyRowsAt(dst, src []float32, at []int32, dim int) {
	if dim == 1 {
		for i, k := range at {
			dst[i] = src[k]
		}
		return
	}
	for i, k := range at {
		copy(dst[i*dim:(i+1)*dim], src[int(k)*dim:])
	}
}

// resizeSlice returns s with length n, keeping the existing elements of its backing array.
func resizeSlice[T any](s []T, n int) []T { return slices.Grow(s[:0], n)[:n] }
