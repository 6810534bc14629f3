package ps

import (
	"testing"

	"github.com/tidemill/tidemill/internal/store/wire"
)

// A worker that reports the frozen learned state that it has does not receive that part again. A worker that reports
// any other value receives the whole state.
func TestFrozenIsSentOnce(t *testing.T) {
	seed := uint64(0)
	w := randomWork(t, seed, 0)
	for b := w.spec.Features[1].Bucketize; b == nil || b.Quantiles == 0; b = w.spec.Features[1].Bucketize {
		w.release()
		seed++
		w = randomWork(t, seed, 0)
	}
	defer w.release()
	for _, twin := range twins {
		c := start(t, w.assignment(1), store(t), twin.remote)
		must(t, w.train(t.Context(), c, 0, w.last(), twin.remote))
		state := w.model.Plan.NewState()
		pull := func(known uint64) int {
			var into wire.PullReply
			must(t, c.ps[0].Pull(t.Context(), &wire.PullRequest{Header: c.header(0, w.last()+1), Bare: true, Known: known}, &into))
			must(t, w.model.Plan.ReadState(state, into.Home))
			return len(into.Home)
		}
		all := pull(0)
		if state.Frozen() == 0 {
			t.Fatal("nothing is learned for good")
		}
		if n := pull(state.Frozen()); n >= all {
			t.Errorf("%s: %d bytes of state for who has it, %d for others", twin.name, n, all)
		}
		if n := pull(state.Frozen() + 1); n != all {
			t.Errorf("%s: %d bytes of state for who has something else, %d for others", twin.name, n, all)
		}
	}
}
