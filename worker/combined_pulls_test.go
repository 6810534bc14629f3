package worker

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"pgregory.net/rapid"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
)

// roundPS answers pulls with values that depend on the round and the id. Table t has rows of t+1 values.
type roundPS struct {
	wire.PS
	fenced int // partition whose pulls are refused; -1 if none

	mu    sync.Mutex
	pulls []wire.PullRequest
}

func (p *roundPS) Pull(_ context.Context, req *wire.PullRequest, into *wire.PullReply) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if req.Partition == p.fenced {
		return tidemill.ErrFenced
	}
	seen := *req
	seen.IDs = nil
	into.Home = []byte{byte(req.Round)}
	if !req.Bare {
		into.Rows, into.Blocks = make([][]float32, len(req.IDs)), nil
		for t, ids := range req.IDs {
			seen.IDs = append(seen.IDs, slices.Clone(ids))
			for _, id := range ids {
				for k := range t + 1 {
					into.Rows[t] = append(into.Rows[t], float32(1000*req.Round)+float32(10*id)+float32(k))
				}
			}
		}
		if !req.Apart {
			into.Blocks = []wire.Block{{Tensor: 1, Index: 2, Values: []float32{float32(req.Round)}}}
		}
	}
	p.pulls = append(p.pulls, seen)
	return nil
}

func newTestPulls() *laneCallCombiner {
	return newLaneCallCombiners(&tidemill.Assignment{Shards: slices.Repeat([]tidemill.Owner{{Member: "ps"}}, 4)}, "worker")[0]
}

// Each lane gets the rows that it would have pulled alone, and the server sees one pull per round, without duplicate
// ids.
func TestSharedPulls(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s, server := newTestPulls(), &roundPS{fenced: -1}
		lanes := []int{0, 1, 2, 3}[:rapid.IntRange(1, 4).Draw(t, "lanes")]
		replies := make([]wire.PullReply, len(lanes))
		for round := range int64(4) {
			server.pulls = nil
			requests := make([]wire.PullRequest, len(lanes))
			errs := make([]error, len(lanes))
			for _, lane := range lanes {
				kind := rapid.IntRange(0, 5).Draw(t, "kind")
				requests[lane] = wire.PullRequest{
					Header: wire.Header{Partition: lane, Round: round + 1}, Bare: kind == 0, Apart: kind == 1,
					IDs: rapid.SliceOfN(rapid.SliceOfDistinct(rapid.Uint64Range(0, 20), rapid.ID), 3, 3).Draw(t, "ids"),
				}
			}
			var all sync.WaitGroup
			for _, lane := range lanes {
				all.Go(func() { errs[lane] = s.pull(context.Background(), server, lanes, &requests[lane], &replies[lane]) })
			}
			all.Wait()
			if err := errors.Join(errs...); err != nil {
				t.Fatal(err)
			}
			if round > 0 && len(server.pulls) != 1 {
				t.Fatalf("round %d took %d pulls", round, len(server.pulls))
			}
			for _, ids := range server.pulls[0].IDs {
				if len(slices.Compact(slices.Sorted(slices.Values(ids)))) != len(ids) {
					t.Fatalf("an id was pulled twice: %v", ids)
				}
			}
			for lane, got := range replies {
				var want wire.PullReply
				if err := server.Pull(context.Background(), &requests[lane], &want); err != nil {
					t.Fatal(err)
				}
				sameBlocks := len(got.Blocks)+len(want.Blocks) == 0 || reflect.DeepEqual(got.Blocks, want.Blocks)
				if !slices.Equal(got.Home, want.Home) || !requests[lane].Bare && (!sameBlocks || !slices.EqualFunc(got.Rows, want.Rows, slices.Equal)) {
					t.Fatalf("lane %d got %v, want %v", lane, got, want)
				}
			}
		}
	})
}

// A lane's pull succeeds even if another lane leaves, stops or is fenced.
func TestSharedPullsOutliveALane(t *testing.T) {
	lanes := []int{0, 1, 2}
	for name, c := range map[string]struct {
		fenced int
		then   func(s *laneCallCombiner, pull func(int), cancelFirst func())
		want   error // expected error of lane 0, the leader
	}{
		"an awaited lane leaves": {-1, func(s *laneCallCombiner, _ func(int), _ func()) { s.removeLane(2) }, nil},
		"the leader stops":       {-1, func(_ *laneCallCombiner, _ func(int), cancel func()) { cancel() }, context.Canceled},
		"the leader is fenced":   {0, func(_ *laneCallCombiner, pull func(int), _ func()) { pull(2) }, tidemill.ErrFenced},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, server := newTestPulls(), &roundPS{fenced: -1}
				errs := make([]error, len(lanes))
				pull := func(ctx context.Context, lane int, round int64) {
					req := wire.PullRequest{Header: wire.Header{Partition: lane, Round: round}, IDs: [][]uint64{{1}}}
					if errs[lane] = s.pull(ctx, server, lanes, &req, new(wire.PullReply)); errs[lane] == nil {
						errs[lane] = ctx.Err()
					}
				}
				for _, lane := range lanes { // a lane's first pull waits for no other
					pull(t.Context(), lane, 1)
				}
				server.fenced, server.pulls = c.fenced, nil
				first, cancel := context.WithCancel(t.Context())
				defer cancel()
				var all sync.WaitGroup
				all.Go(func() { pull(first, 0, 2) })
				synctest.Wait()
				all.Go(func() { pull(t.Context(), 1, 2) })
				synctest.Wait()
				if len(server.pulls) != 0 {
					t.Fatal("the pull did not wait for lane 2")
				}
				c.then(s, func(lane int) { pull(t.Context(), lane, 2) }, cancel)
				all.Wait()
				if !errors.Is(errs[0], c.want) || errs[1] != nil || errs[2] != nil {
					t.Errorf("the pulls returned %v", errs)
				}
			})
		})
	}
}
