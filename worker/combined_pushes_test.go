package worker

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
)

// groupPS records the number of pushes in each call that it accepts.
type groupPS struct {
	roundPS
	refusal error // the result of an Exchange of several pushes
	calls   []int
	carried int // number of pulls that came with pushes
}

func (p *groupPS) Push(ctx context.Context, _ *wire.PushRequest) error { return p.accept(1, ctx.Err()) }

func (p *groupPS) Exchange(ctx context.Context, pushes []*wire.PushRequest, pull *wire.PullRequest, into *wire.PullReply) error {
	err := p.refusal
	if len(pushes) == 1 {
		err = nil
	}
	if err := p.accept(len(pushes), err); err != nil || pull == nil {
		return err
	}
	p.mu.Lock()
	p.carried++
	p.mu.Unlock()
	return p.Pull(ctx, pull, into)
}

func (p *groupPS) accept(n int, err error) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err == nil {
		p.calls = append(p.calls, n)
	}
	return err
}

// The lanes of a round push in one call. If that is impossible, every lane that still runs pushes alone.
func TestSharedPushes(t *testing.T) {
	lanes := []int{0, 1, 2}
	for name, c := range map[string]struct {
		refusal error
		last    string // what happens while lanes 0 and 1 wait for lane 2
		want    []int
	}{
		"all push":             {nil, "push", []int{3}},
		"a lane leaves":        {nil, "leave", []int{2}},
		"the first lane stops": {nil, "stop 0", []int{1, 1}},
		"another lane stops":   {nil, "stop 1", []int{1, 1}},
		"a lane is fenced":     {tidemill.ErrFenced, "push", []int{1, 1, 1}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, server := newTestPulls(), &groupPS{roundPS: roundPS{fenced: -1}, refusal: c.refusal}
				var all sync.WaitGroup
				push := func(lane int) context.CancelFunc {
					ctx, cancel := context.WithCancel(t.Context())
					all.Go(func() {
						if err := s.push(ctx, server, &wire.PushRequest{Header: wire.Header{Partition: lane, Round: 1}}); !errors.Is(err, ctx.Err()) {
							t.Errorf("lane %d: %v", lane, err)
						}
					})
					synctest.Wait()
					return cancel
				}
				for _, lane := range lanes {
					if err := s.pull(t.Context(), server, lanes, &wire.PullRequest{Header: wire.Header{Partition: lane, Round: 1}}, new(wire.PullReply)); err != nil {
						t.Fatal(err)
					}
				}
				stops := map[string]context.CancelFunc{"stop 0": push(0), "stop 1": push(1)}
				if len(server.calls) > 0 {
					t.Fatal("the push did not wait for lane 2")
				}
				if stop := stops[c.last]; stop != nil {
					stop()
					synctest.Wait()
				}
				if c.last == "leave" {
					s.removeLane(2)
				} else {
					defer push(2)()
				}
				all.Wait()
				if !slices.Equal(server.calls, c.want) || len(s.pushes) > 0 {
					t.Errorf("the calls had %v pushes, want %v; %d groups are left", server.calls, c.want, len(s.pushes))
				}
			})
		})
	}
}

// The lanes' pushes and their next pulls travel in one message. No push waits for a lane that has yet to pull.
func TestSharedExchanges(t *testing.T) {
	for name, c := range map[string]struct {
		refusal error
		pushing []int // lanes of round 1
		pulling []int // lanes whose pull of round 2 comes with their push
		late    []int // lanes that pull round 2 only after all pushes are accepted
		calls   []int
		carried int
	}{
		"one lane":               {nil, []int{0}, []int{0}, nil, []int{1}, 1},
		"all lanes":              {nil, []int{0, 1, 2}, []int{0, 1, 2}, nil, []int{3}, 1},
		"a grant is late":        {nil, []int{0, 1, 2}, []int{0, 1}, []int{2}, []int{3}, 0},
		"a lane leaves":          {nil, []int{0, 1, 2}, []int{0, 1}, nil, []int{3}, 0},
		"an idle lane returns":   {nil, []int{0, 1}, []int{0, 1}, []int{2}, []int{2}, 0},
		"the exchange is broken": {tidemill.ErrUnavailable, []int{0, 1, 2}, []int{0, 1, 2}, nil, []int{1, 1, 1}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, server := newTestPulls(), &groupPS{roundPS: roundPS{fenced: -1}, refusal: c.refusal}
				request := func(lane int, round int64) *wire.PullRequest {
					return &wire.PullRequest{Header: wire.Header{Partition: lane, Round: round}, IDs: [][]uint64{{7, uint64(10 + lane)}}}
				}
				var all sync.WaitGroup
				check := func(req *wire.PullRequest, call func(into *wire.PullReply) error) {
					all.Go(func() {
						var got, want wire.PullReply
						err := errors.Join(call(&got), (&roundPS{fenced: -1}).Pull(t.Context(), req, &want))
						if err != nil || !reflect.DeepEqual(got.Rows, want.Rows) {
							t.Errorf("lane %d got %v and %v, want %v", req.Partition, got.Rows, err, want.Rows)
						}
					})
					synctest.Wait()
				}
				pull := func(lane int, round int64, lanes []int) {
					req := request(lane, round)
					check(req, func(into *wire.PullReply) error { return s.pull(t.Context(), server, lanes, req, into) })
				}
				next := slices.Concat(c.pulling, c.late)
				for _, lane := range c.late {
					pull(lane, 0, nil)
				}
				for _, lane := range c.pushing {
					pull(lane, 1, c.pushing)
				}
				for _, lane := range c.pushing {
					push, req := &wire.PushRequest{Header: wire.Header{Partition: lane, Round: 1}}, request(lane, 2)
					if slices.Contains(c.pulling, lane) {
						check(req, func(into *wire.PullReply) error { return s.pushAndPull(t.Context(), server, next, push, req, into) })
					} else if err := s.push(t.Context(), server, push); err != nil {
						t.Error(err)
					}
				}
				synctest.Wait()
				if !slices.Equal(server.calls, c.calls) || server.carried != c.carried {
					t.Errorf("the calls had %v pushes and %d pulls, want %v and %d", server.calls, server.carried, c.calls, c.carried)
				}
				for _, lane := range c.late {
					pull(lane, 2, next)
				}
				all.Wait()
			})
		})
	}
}

// Lanes that first pull their pages also share the pull of the weights, without waiting for a lane that has pulled both.
func TestSharedSecondPulls(t *testing.T) {
	s, server, lanes := newTestPulls(), &roundPS{fenced: -1}, []int{0, 1, 2}
	for round := range int64(3) {
		server.pulls = nil
		var all sync.WaitGroup
		for _, lane := range lanes {
			all.Go(func() {
				for _, apart := range []bool{true, false}[lane/2:] {
					req := wire.PullRequest{Header: wire.Header{Partition: lane, Round: round + 1}, IDs: [][]uint64{{1}}, Apart: apart}
					if err := s.pull(t.Context(), server, lanes, &req, new(wire.PullReply)); err != nil {
						t.Error(err)
					}
				}
			})
		}
		all.Wait()
		if round > 0 && len(server.pulls) != 2 {
			t.Errorf("round %d took %d pulls", round, len(server.pulls))
		}
	}
}

// A worker computes while any of its lanes does, and a long pause in the stream counts little.
func TestStopwatch(t *testing.T) {
	var s activityStopwatch
	now := time.Now()
	for _, step := range []struct {
		after    time.Duration
		from, to loopActivity
	}{
		{time.Hour, awaitsRows, computes}, {0, awaitsRows, awaitsServers},
		{300 * time.Millisecond, computes, awaitsRows}, {200 * time.Millisecond, awaitsServers, awaitsRows},
	} {
		now = now.Add(step.after)
		s.switchActivity(step.from, step.to, now)
	}
	if got, want := s.recentTimes(), (wire.WorkerTimeBreakdown{Computing: 300 * time.Millisecond, OnServers: 200 * time.Millisecond, OnRows: longestIdle}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
