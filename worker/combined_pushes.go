package worker

import (
	"context"
	"slices"

	"github.com/tidemill/tidemill/internal/store/wire"
)

// pushGroup is a set of pushes of one round that are sent as one request. It waits for the lanes that have pulled the
// round on this worker. That delays no round, because a server applies a round only when it has all of its pushes.
//
// The request also carries the lanes' next pull, if that pull is complete and every member needs it. So no push waits
// for a lane's grant, and no acknowledgement for a round that its lane does not wait for anyway.
type pushGroup struct {
	awaited  []int // lanes that have yet to join
	requests []*wire.PushRequest
	full     chan struct{} // closed when no more lanes can join
	// next is the group of the members' next pulls. It is nil if a member is not in that group.
	next      *pullGroup
	leadsNext bool // a member is the leader of next, so no other lane sends that pull
	// cancel makes the first member give up, and done is closed once it no longer reads the requests.
	cancel   context.CancelFunc
	done     chan struct{}
	accepted bool // the server has accepted all pushes; if false, each member pushes separately
	carried  bool // the request has carried the pull of next, which is therefore done
}

// expectPush makes the pushes of a round wait for a lane. The caller holds mu.
func (s *laneCallCombiner) expectPush(round int64, lane int) {
	g := s.pushes[round]
	if g == nil {
		g = &pushGroup{full: make(chan struct{}), done: make(chan struct{})}
		s.pushes[round] = g
	}
	if !slices.Contains(g.awaited, lane) {
		g.awaited = append(g.awaited, lane)
	}
}

// pushArrived stops waiting for a lane's push, and closes the round's group if no other lane is awaited. The caller
// holds mu.
func (s *laneCallCombiner) pushArrived(round int64, lane int) {
	g := s.pushes[round]
	g.awaited = slices.DeleteFunc(g.awaited, func(l int) bool { return l == lane })
	if len(g.awaited) == 0 {
		delete(s.pushes, round)
		close(g.full)
	}
}

// push pushes one lane's gradient. If possible, it combines the request with those of the round's other lanes.
func (s *laneCallCombiner) push(ctx context.Context, ps wire.PS, req *wire.PushRequest) error {
	if accepted, _ := s.pushInGroup(ctx, ps, req, nil, false); accepted {
		return nil
	}
	return ps.Push(ctx, req) // the group's error may concern only another lane, and a repeated push does no harm
}

// pushAndPull has the effect of push, and then of pull for the lane's next round, which has the given lanes.
func (s *laneCallCombiner) pushAndPull(ctx context.Context, ps wire.Exchanger, lanes []int, push *wire.PushRequest, pull *wire.PullRequest, into *wire.PullReply) error {
	next, starts, leads := s.joinPullGroup(lanes, pull)
	accepted, carried := s.pushInGroup(ctx, ps, push, next, leads)
	switch {
	case next == nil && accepted:
		return ps.Pull(ctx, pull, into)
	case next == nil:
		return ps.Exchange(ctx, []*wire.PushRequest{push}, pull, into)
	}
	var err error
	if !accepted {
		err = ps.Push(ctx, push)
	}
	switch {
	case !leads || carried:
	case err != nil:
		close(next.done) // the other members pull separately
	default:
		s.sendPulls(ctx, ps, next)
	}
	if err != nil {
		return err
	}
	return s.awaitRows(ctx, ps, next, starts, pull, into)
}

// pushInGroup sends a push with those of the round's other lanes, and reports whether the server has accepted it. next is
// the group of the lane's next pull, or nil, and leadsNext is true if the lane leads it. The result carried is true if
// that pull was sent with the pushes.
func (s *laneCallCombiner) pushInGroup(ctx context.Context, ps wire.PS, req *wire.PushRequest, next *pullGroup, leadsNext bool) (accepted, carried bool) {
	sending, cancel := context.WithCancel(ctx)
	defer cancel()
	g, leads := s.joinPushGroup(req, cancel, next, leadsNext)
	if g == nil {
		return false, false
	}
	if leads {
		s.sendPushes(sending, ps, g)
	}
	select {
	case <-g.done:
	case <-ctx.Done():
		g.cancel()
		<-g.done
	}
	return g.accepted, g.carried
}

// joinPushGroup adds a push to the group that waits for it, and reports whether it is the first. The group is nil if there
// is none.
func (s *laneCallCombiner) joinPushGroup(req *wire.PushRequest, cancel context.CancelFunc, next *pullGroup, leadsNext bool) (g *pushGroup, leads bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	g = s.pushes[req.Round]
	if g == nil || !slices.Contains(g.awaited, req.Partition) {
		return nil, false
	}
	leads = len(g.requests) == 0
	switch {
	case leads:
		g.cancel, g.next = cancel, next
	case g.next != next:
		g.next = nil
	}
	g.leadsNext = g.leadsNext || leadsNext
	g.requests = append(g.requests, req)
	s.pushArrived(req.Round, req.Partition)
	return g, leads
}

// sendPushes waits for the lanes of a group, and sends their pushes if there are several.
func (s *laneCallCombiner) sendPushes(ctx context.Context, ps wire.PS, g *pushGroup) {
	defer close(g.done)
	select {
	case <-g.full:
	case <-ctx.Done():
		return // lanes that join later find the group done and push separately
	}
	server, ok := ps.(wire.Exchanger)
	if !ok || len(g.requests) == 1 {
		return
	}
	if !g.canCarryPull() {
		g.accepted = server.Exchange(ctx, g.requests, nil, nil) == nil
		return
	}
	defer close(g.next.done)
	s.listDistinctIDs(g.next)
	err := server.Exchange(ctx, g.requests, &g.next.request, &g.next.reply)
	g.next.recordResult(err)
	g.accepted, g.carried = err == nil, true
}

// canCarryPull reports whether the request of a full group can carry its members' next pull.
func (g *pushGroup) canCarryPull() bool {
	if g.next == nil || !g.leadsNext {
		return false
	}
	select {
	case <-g.next.full:
		return true
	default:
		return false
	}
}
