package worker

import (
	"context"
	"errors"
	"slices"

	"github.com/tidemill/tidemill/internal/store/wire"
)

// pushGroup is a set of pushes of one round that are sent as one request. It waits for the lanes that have pulled the
// round on this worker. That delays no round, because a server applies a round only when it has all of its pushes.
type pushGroup struct {
	awaited  []int // lanes that have yet to join
	requests []*wire.PushRequest
	full     chan struct{} // closed when no more lanes can join
	// cancel makes the first member give up, and done is closed once it no longer reads the requests.
	cancel   context.CancelFunc
	done     chan struct{}
	accepted bool // the server has accepted all pushes; if false, each member pushes separately
}

// expectPush makes the pushes of a round wait for a lane. The caller holds mu.
func (s *laneCallCombiner) expectPush(round int64, lane int) {
	if s.single {
		return
	}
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
	sending, cancel := context.WithCancel(ctx)
	defer cancel()
	g, leads := s.joinPushGroup(req, cancel)
	if g == nil {
		return ps.Push(ctx, req)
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
	if !g.accepted { // the group's error may concern only another lane, and a repeated push does no harm
		return ps.Push(ctx, req)
	}
	return nil
}

// joinPushGroup adds a push to the group that waits for it, and reports whether it is the first. The group is nil if there
// is none.
func (s *laneCallCombiner) joinPushGroup(req *wire.PushRequest, cancel context.CancelFunc) (g *pushGroup, leads bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	g = s.pushes[req.Round]
	if g == nil || !slices.Contains(g.awaited, req.Partition) {
		return nil, false
	}
	leads = len(g.requests) == 0
	if leads {
		g.cancel = cancel
	}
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
	if len(g.requests) == 1 {
		return
	}
	err := errors.ErrUnsupported
	if server, ok := ps.(wire.MultiPushServer); ok {
		err = server.PushAll(ctx, g.requests)
	}
	g.accepted = err == nil
	if errors.Is(err, errors.ErrUnsupported) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.single = true
	}
}
