package worker

import (
	"context"
	"errors"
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
	refusal error // the result of PushAll
	calls   []int
}

func (p *groupPS) Push(ctx context.Context, _ *wire.PushRequest) error { return p.accept(1, ctx.Err()) }

func (p *groupPS) PushAll(_ context.Context, all []*wire.PushRequest) error {
	return p.accept(len(all), p.refusal)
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
		"an earlier release":   {errors.ErrUnsupported, "push", []int{1, 1, 1}},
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
				if !slices.Equal(server.calls, c.want) || len(s.pushes) > 0 || s.single != errors.Is(c.refusal, errors.ErrUnsupported) {
					t.Errorf("the calls had %v pushes, want %v; %d groups are left", server.calls, c.want, len(s.pushes))
				}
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
