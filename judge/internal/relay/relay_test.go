package relay

import "testing"

// A replica may subscribe after the champion record is written and before the judge ends its shadow. It must then be woken, or it would
// answer with the stored version until the next delta.
func TestEndOfShadowWakesFollowers(t *testing.T) {
	r := New(Config{Model: "m"})
	r.SetJudging(Judging{Shadow: 3, Wanted: true})
	r.changed.Store(false)
	news := r.wakeup
	r.SetJudging(Judging{Wanted: true})
	select {
	case <-news:
	default:
		t.Error("followers are not woken")
	}
	if !r.changed.Load() {
		t.Error("the champion record will not be read again")
	}
}
